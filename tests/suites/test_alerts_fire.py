# suite: alerts, part cluster, needs promtool, needs go, full only, covers deploy/monitoring
"""Each shipped alert fires for its real fault, and ends with it. A real Prometheus scrapes real brokers."""

import contextlib
import os
import re
import time
from pathlib import Path

import pytest
from confluent_kafka import Producer
from harness import damage, disks, many_groups, mirrors, tiers, wire
from harness.broker import KIND, Broker
from harness.certificates import Authority
from harness.cluster import Cluster, Isolated, start_together
from harness.commands import run
from harness.mirrors import Mirror, create, write
from harness.monitoring import PATIENT, all_with_http, findings, milena, problems, tool, with_http
from harness.object_stores import FaultyS3
from harness.prometheus import RULES, watching
from harness.share_groups import ShareGroup
from harness.waiting import LIMIT, until
from test_closed import add_listener, joining
from test_share_queues import DAY_MS, DELAYED, ORDERED, Job
from test_share_queues import write as write_jobs

pytestmark = pytest.mark.skipif(KIND == "apache", reason="the metrics are Milena's")

MEBIBYTE = 1 << 20


def test_each_alert_has_a_test():
    tested = re.findall(r"Milena\w+", " ".join(re.findall(r"\.fires\(([^)]*)", Path(__file__).read_text())))
    assert set(re.findall(r"alert: (\w+)", RULES.read_text())) == set(tested)


def test_brokers_that_are_killed_stopped_or_drained(tmp_path):
    with all_with_http(Cluster(tmp_path, PATIENT, count=4, voters=3)) as cluster:
        first, last = cluster.brokers[1], cluster.brokers[4]
        cluster.create("wide", assignment=[[1, 2, 4]])
        cluster.create("strict", assignment=[[1, 4]], min_insync_replicas=2)
        cluster.create("alone", assignment=[[4]])
        with watching(tmp_path, *cluster.brokers.values()) as alerts:
            last.kill()
            alerts.fires("MilenaBrokerDown", "MilenaFencedBrokers", "MilenaOfflinePartitions")
            alerts.fires("MilenaUnderMinIsr", "MilenaUnderReplicated")
            last.start()
            alerts.rests()
            last.stop()
            alerts.fires("MilenaBrokerStopped")
            until(lambda: "MilenaBrokerDown" not in alerts.firing())
            last.start()
            tool(first, "cluster drain 4")
            until(lambda: not list(last.data.glob("[wsa]*-0")))
            last.stop()
            alerts.fires("MilenaBrokerDrained")
            last.start()


def test_voters_that_are_lost(tmp_path):
    cluster = Isolated(tmp_path, PATIENT, controllers=1)
    nodes = [with_http(it) for it in cluster.nodes]
    with cluster, watching(tmp_path, *nodes) as alerts:
        until(lambda: len(re.findall("coordination.*1,2,3", tool(nodes[1], "cluster describe").replace(" ", ""))) == 1)
        for lost, check in (
            (nodes[:1], lambda: alerts.fires("MilenaNoController")),
            (nodes[1:3], lambda: alerts.fires("MilenaNoRaftLeader")),
        ):
            for node in lost:
                node.kill()
            check()
            start_together(*lost)
            alerts.rests()


def test_unclean_election_and_slow_producers(tmp_path):
    patient = {"broker.session.timeout.ms": "5000"}
    with all_with_http(Cluster(tmp_path, patient, voters=1)) as cluster:
        _, second, third = cluster.brokers.values()
        cluster.create("slow", assignment=[[1, 2]])
        cluster.create("risky", assignment=[[2, 3]], unclean_leader_election_enable="true")
        with watching(tmp_path, *cluster.brokers.values()) as alerts:
            second.freeze()
            producer = Producer({"bootstrap.servers": cluster.brokers[1].address})
            producer.produce("slow", b"waits for the follower")
            assert producer.flush(LIMIT) == 0
            second.freeze(False)
            alerts.fires("MilenaSlowProduce")
            cluster.wait_whole("risky")
            third.stop()
            cluster.produce("risky", wire.batch())
            second.kill()
            third.start()
            alerts.fires("MilenaUncleanElection")
            second.start()


def test_disk_that_fills(tmp_path):
    cluster = all_with_http(Cluster(tmp_path, PATIENT))
    data = cluster.brokers[3].data
    with disks.small_disk(data, 400), cluster, watching(tmp_path, *cluster.brokers.values()) as alerts:
        cluster.create("orders")
        filler = disks.fill(data)
        alerts.fires("MilenaDiskFullInHours", "MilenaDiskFullInDays", "MilenaDiskIsShort")
        alerts.fires("MilenaDiskFillsUp", "MilenaBrokerDiskFull")
        filler.unlink()


def test_disk_that_stands_still_and_fails(tmp_path):
    cluster = all_with_http(Cluster(tmp_path, PATIENT))
    broker, second, image = cluster.brokers[3], tmp_path / "second", tmp_path / "image"
    broker.settings["log.dirs"] = f"{broker.data},{second}"
    disk = disks.ext4_disk(image, second, 1024 * MEBIBYTE)
    with disk, cluster, watching(tmp_path, *cluster.brokers.values()) as alerts:
        cluster.create("orders", assignment=[[3, 1, 2]] * 2)
        producer = Producer({"bootstrap.servers": broker.address, "log_level": 0})

        def produce():
            for partition in range(2):
                producer.produce("orders", b"record", partition=partition)

        def is_reported_by_another():
            return alerts.query('ALERTS{alertname="MilenaDiskStandsStill",id="3"}')

        with disks.held_still([second]):
            produce()
            alerts.fires("MilenaDiskStandsStill")
            until(is_reported_by_another)
        assert producer.flush(LIMIT) == 0
        run("mount", "-o", "remount,abort", second)
        produce()
        alerts.fires("MilenaDirectoryFailed")
        producer.purge()
        broker.kill()
        run("umount", second)
        run("e2fsck", "-fy", image, code=None)
        run("mount", "-o", "loop", image, second)
        broker.start()


def test_damaged_logs(tmp_path):
    with all_with_http(Cluster(tmp_path, PATIENT)) as cluster:
        brokers = list(cluster.brokers.values())
        cluster.create("t", 1, **damage.SMALL_SEGMENTS)
        cluster.create("cached", assignment=[[1, 2, 3]], milena_write_caching="true")
        damage.fill(cluster.bootstrap, "t", 1)
        for _ in range(9):
            cluster.produce("cached", wire.batch())
        segments = [min(it.data.glob("t-0/*.log")) for it in brokers]
        with watching(tmp_path, *brokers) as alerts:
            for segment in segments:
                damage.flip(segment, 70)
            milena(brokers[0], "cluster", "verify", code=1)
            alerts.fires("MilenaDamagedSegment")
            damage.flip(segments[2], 70)
            milena(brokers[0], "cluster", "verify", code=None)
            alerts.fires("MilenaRepairedSegment")
            brokers[2].kill()
            damage.flip(min(brokers[2].data.glob("cached-0/*.log")), 68)
            brokers[2].start()
            alerts.fires("MilenaDamagedLog")


def test_partition_that_cannot_be_cleaned(tmp_path):
    with with_http(Broker(tmp_path, tiers.EAGER)) as broker, watching(tmp_path, broker) as alerts:
        create(broker, "table", retention_ms=-1, **damage.SMALL_SEGMENTS)
        with wire.Peer(broker.address) as peer:
            for _ in range(30):
                wire.produce(peer, "table", wire.batch())
        damage.flip(min(broker.data.glob("table-0/*.log")), 68)
        tool(broker, "topic alter table --set cleanup.policy=compact")
        alerts.fires("MilenaUncleanablePartitions")
        tool(broker, "topic delete table --purge")


def test_groups_that_are_behind_overtaken_or_too_many(tmp_path):
    with with_http(Broker(tmp_path)) as broker, watching(tmp_path, broker) as alerts:
        create(broker, "orders", retention_ms=3_600_000)
        producer = Producer({"bootstrap.servers": broker.address})
        producer.produce("orders", b"record", timestamp=int(time.time() - 40 * 60) * 1000)
        assert producer.flush(LIMIT) == 0
        mirrors.commit(broker, "billing", "orders", 0)
        alerts.fires("MilenaGroupFallsBehind", "MilenaRetentionOvertakesGroup")
        assert mirrors.delete_records(broker, "orders", 1) == 0
        alerts.fires("MilenaGroupMissedRecords")
        mirrors.commit(broker, "billing", "orders", 1)
        alerts.rests()
        create(broker, "leaked", many_groups.PARTITIONS)
        with wire.Peer(broker.address) as peer:
            many_groups.fill(peer, "leaked", many_groups.names(5_100))
        alerts.fires("MilenaGroupsOmitted")
        tool(broker, "topic delete leaked --purge")


def test_transaction_that_no_coordinator_knows(tmp_path):
    settings = {
        "transaction.max.timeout.ms": "1000",
        "transaction.abort.timed.out.transaction.cleanup.interval.ms": "500",
        "transaction.partition.verification.enable": "false",
    }
    with with_http(Broker(tmp_path, settings)) as broker, watching(tmp_path, broker) as alerts:
        create(broker, "orders")
        fields = wire.produce_fields("orders", wire.batch(producer=(7, 0, 0), attributes=0x10))
        with wire.Peer(broker.address) as peer:
            peer.ask("Produce", 9, **fields | {"transactional_id": "lost"})
        alerts.fires("MilenaLateTransaction")
        assert problems(broker)["late-transaction"].endswith("consumers in orders-0")
        abort = ("abort", "--topic", "orders", "--partition", 0, "--start-offset", 0)
        run(broker.milena_command()[0], "kafka-transactions", "--bootstrap-server", broker.address, *abort)
        until(lambda: not findings(broker, "late-transaction"))


def test_broker_with_another_file(tmp_path):
    settings = PATIENT | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT"
    }
    cluster = all_with_http(Cluster(tmp_path, settings, count=1))
    new = with_http(joining(cluster, 2, settings))
    for broker in (cluster.brokers[1], new):
        add_listener(broker, "OUTSIDE")
    right = dict(new.settings)
    with cluster, new, watching(tmp_path, cluster.brokers[1], new) as alerts:
        new.stop()
        new.settings = {key: it for key, it in right.items() if "listeners" not in key} | {"log.retention.hours": "1"}
        new.start()
        alerts.fires("MilenaListenerIsWrong", "MilenaSettingsDiffer")
        new.stop()
        new.settings = right
        new.start()


def test_certificate_that_expires_or_is_refused(tmp_path):
    authority = Authority(tmp_path / "tls")
    file = authority.issue("broker")
    broker = with_http(Broker(tmp_path, {"ssl.keystore.location": str(file)}))
    add_listener(broker, "SSL")

    def renew(days):
        names = ("-subj", "/O=Acme/CN=broker", "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1")
        own = run("openssl", "req", "-x509", "-key", file, *names, "-addext", "basicConstraints=CA:FALSE").stdout
        certificate = run(
            "openssl", "x509", "-CA", authority.pem, "-CAkey", authority.key, "-days", days, stdin=own
        ).stdout
        file.write_text(run("openssl", "pkey", "-in", file).stdout + certificate)

    with broker, watching(tmp_path, broker) as alerts:
        renew(5)
        alerts.fires("MilenaCertificateExpires")
        renew(-1)
        alerts.fires("MilenaRenewalRefused")
        renew(50)


def test_mirror_that_is_cut_off_loses_records_or_is_passed_by(tmp_path):
    with Broker(tmp_path / "main") as main, with_http(Broker(tmp_path / "standby")) as standby:
        create(main, "orders")
        write(main, "orders", "a")
        mirror = Mirror(standby).create(main.address)
        mirror.wait(lambda it: it["failover"]["is_ready"])
        with watching(tmp_path, standby) as alerts:
            main.kill()
            alerts.fires("MilenaMirrorIsBehind")
            main.start()
            alerts.rests()
            mirror.run("pause")
            alerts.fires("MilenaStandbyNotReady")
            write(main, "orders", "b", "c")
            assert mirrors.delete_records(main, "orders", 3) == 0
            mirror.run("resume")
            alerts.fires("MilenaMirrorNeedsDecision")
            mirror.run("promote", "--accept-loss", "--quiet-time", "200ms")
            alerts.rests()
            write(main, "orders", "late")
            alerts.fires("MilenaMirrorLateRecords")
            mirror.run("delete")


def test_store_that_is_away(tmp_path):
    with contextlib.ExitStack() as stack:
        store = stack.enter_context(FaultyS3())
        broker = with_http(Broker(tmp_path, tiers.EAGER | tiers.BACKUP | store.settings))
        stack.enter_context(disks.small_disk(broker.data, 800))
        stack.enter_context(broker)
        create(broker, "orders")
        tiers.backed_up(broker)
        alerts = stack.enter_context(watching(tmp_path, broker))
        store.go_away()
        write(broker, "orders", "a")
        mirrors.commit(broker, "billing", "orders", 1)
        alerts.fires("MilenaTierFails", "MilenaUploadsWait", "MilenaBackupIsOld")
        write(broker, "orders", *(os.urandom(250_000).hex() for _ in range(100)))
        alerts.fires("MilenaTierDiskFills")
        store.refusals = {}


def test_share_group_that_waits(tmp_path):
    with all_with_http(Cluster(tmp_path, tiers.EAGER, count=1)) as cluster:
        broker = cluster.brokers[1]
        for topic in ("keys", "times"):
            cluster.create(topic, 1, 1)
        with (
            watching(tmp_path, broker) as alerts,
            ShareGroup(cluster, "keys", "keys") as keys,
            ShareGroup(cluster, "times", "times") as times,
        ):
            pauses = {"milena.share.redelivery.backoff.ms": 300_000, "share.partition.max.record.locks": 100}
            for group, settings in ((keys, ORDERED | pauses), (times, DELAYED)):
                group.start_at(0)
                group.configure(settings)
                group.start("franz-go")
            write_jobs(keys, [Job("bad", "release-once"), *[Job("bad")] * 120])
            tool(broker, "topic alter times --set segment.ms=1 --set retention.ms=1000")
            for at_ms in (int(time.time()) * 1000 + 30 * DAY_MS, None, None):
                write_jobs(times, [Job("a", at_ms=at_ms)])
            alerts.fires("MilenaShareKeyIsStuck", "MilenaShareGroupKeepsRecords")
            for topic in ("keys", "times"):
                assert mirrors.delete_records(broker, topic, mirrors.offset(broker, topic)) == 0
            alerts.fires("MilenaShareRecordsDeleted")
