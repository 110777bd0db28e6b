# suite: standby, part migration, beside others
"""A standby on the bad day: failovers, the way back, and sources that are slow, old or a provider's."""

import contextlib
import os
import re
import shutil
import socket
import threading
import time
import types

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AclBinding, AdminClient
from harness import mirrors, tiers
from harness.broker import KIND, Broker
from harness.cluster import Cluster, Load, read_all
from harness.drivers import BY_NAME
from harness.mirrors import EARLIEST, Mirror, begin, commit, create, offset, read, transactional, write
from harness.monitoring import PATIENT, milena
from harness.renaming import renamed
from harness.waiting import LIMIT, until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="mirrors are Milena's")

SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "group.initial.rebalance.delay.ms": "0",
}
SELDOM = {"remote.log.manager.task.interval.ms": "1000", "milena.tier.backup.interval.ms": "60000"}
QUICKLY = ("--quiet-time", "200ms")


@pytest.fixture
def main(tmp_path):
    with Broker(tmp_path / "main", SETTINGS) as broker:
        create(broker, "t")
        write(broker, "t", *"abc")
        yield broker


@pytest.fixture
def standby(tmp_path):
    with Broker(tmp_path / "standby", SETTINGS) as broker:
        yield broker


def right(broker, verb, user, topic="t"):
    words = ("--allow-principal", f"User:{user}", "--operation", "Read", "--topic", topic)
    milena(broker, "kafka-acls", f"--{verb}", "--force", *words)


def users(broker):
    return set(re.findall(r"principal=User:(\w+)", milena(broker, "kafka-acls", "--list").stdout))


def member(address):
    consumer = Consumer({"bootstrap.servers": address, "group.id": "g", "auto.offset.reset": "earliest"})
    consumer.subscribe(["t"])
    return contextlib.closing(consumer)


def consume_one(address):
    """The offset at which the group goes on."""
    with member(address) as consumer:
        record = consumer.poll(LIMIT)
        assert not record.error(), record.error()
        return record.offset()


@pytest.mark.parametrize("was_renamed", [False, pytest.param(True, marks=pytest.mark.full)])
def test_way_back_returns_offsets_and_rights_and_drops_no_record_unasked(main, standby, was_renamed):
    if was_renamed:
        milena(main, "topic", "delete", "t", "--purge")
        with renamed("t"):
            create(main, "t")
        write(main, "t", *"abc")
    for user in ("former", "stays"):
        right(main, "add", user)
    assert consume_one(main.address) == 0
    there, back = Mirror(standby).create(main.address, "--acls"), Mirror(main)
    mirrors.wait_committed(standby, "g", "t", 1)
    flags = ("--source", standby.address, *QUICKLY)
    assert "has not taken over t" in back.run("failback", *flags, code=1).stderr
    assert "is this cluster" in back.run("failback", "--source", main.address, code=1).stderr
    done = there.json("failover")
    assert ([it["offset"] for it in done["ends"]], done["repeated"]) == ([3], [])
    write(standby, "t", *"xyz")
    assert consume_one(standby.address) == 1
    right(standby, "remove", "former")
    assert back.json("failback", *flags, "--dry-run")["only_here"] == []

    write(main, "t", "late", "too")
    create(main, "own")
    right(main, "add", "local", "own")
    assert "(offsets 3 to 4)" in there.wait_topic("t", lambda it: it["has_late_records"])["reason"]
    refused = back.run("failback", *flags, code=1)
    assert "offsets 3 to 4 of t-0" in refused.stdout and "former" in users(main)
    assert "--save" in refused.stderr and offset(standby, "t.saved") == -1

    back.run("failback", *flags, "--save")
    assert [value for _, value in read(standby, "t.saved")] == ["late", "too"]
    assert users(main) == {"stays", "local"}
    assert back.run("promote", *QUICKLY).stderr == ""
    assert read(main, "t") == list(enumerate("abcxyz")) and offset(main, "own") == 0
    assert consume_one(main.address) == 2


@pytest.mark.full
def test_way_back_refuses_clients_deleted_records_and_another_topic_of_the_name(main, standby):
    Mirror(standby).create(main.address).run("promote", *QUICKLY)
    back, flags = Mirror(main), ("--source", standby.address, "--dry-run", *QUICKLY)
    with member(main.address) as consumer:
        consumer.poll(LIMIT)
        assert "group g still reads t-0" in back.run("failback", *flags, code=1).stderr
    commit(standby, "g", "t", 3)
    assert mirrors.delete_records(standby, "t", 2) == 0
    assert "offsets 0 to 1 of t-0, which the source has deleted" in back.run("failback", *flags, code=1).stdout
    back.run("failback", *flags, "--accept-loss")
    assert mirrors.delete_records(standby, "t", 3) == 0
    back.run("failback", *flags, "--accept-loss")
    milena(standby, "topic", "delete", "t")
    create(standby, "t")
    write(standby, "t", *"vwxyz")
    assert "offsets 0 to 2 of t-0" in back.run("failback", *flags, code=1).stdout


@pytest.mark.full
def test_there_and_back_twice_under_load_with_a_tiered_topic_and_a_broker_down(tmp_path):
    def site(name):
        (tmp_path / name).mkdir()
        return Cluster(tmp_path / name, PATIENT | SETTINGS | tiers.in_folder(tmp_path / f"{name}-store") | SELDOM)

    def mirror_on(cluster):
        mirror = Mirror(types.SimpleNamespace(address=cluster.bootstrap))
        mirror.name = "other"
        return mirror

    def lead_by_third(cluster):
        plan, broker = tmp_path / "plan.json", cluster.brokers[1]
        plan.write_text('{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[3,1,2]}]}')
        milena(broker, "kafka-reassign-partitions", "--execute", "--reassignment-json-file", plan)
        election = ("kafka-leader-election", "--election-type", "preferred", "--all-topic-partitions")
        until(lambda: milena(broker, *election, code=None) and cluster.leader("t") == 3)

    with site("a") as active, site("b") as passive:
        active.create("t", 1, min_insync_replicas=2, **tiers.TIERED)
        first, acked = active, set()
        for trip in range(4):
            load = Load(BY_NAME["confluent-kafka"], active, "t", 1, every_ms=25)
            try:
                load.wait_acked(20)
                mirror = mirror_on(passive)
                if trip == 0:
                    mirror.create(active.bootstrap, "--replication-factor", 3)
                else:
                    if passive is first:
                        tiers.wait_remote(passive.brokers[passive.leader("t")], "t")
                    passive.brokers[3].stop()
                    mirror.run("failback", "--source", active.bootstrap, *QUICKLY)
                assert consume_one(active.bootstrap) == trip
                load.wait_acked(20)
                load.finish()
            finally:
                load.kill()
            acked |= {(0, it["offset"], it["value"]) for it in load.acked()}
            mirror.run("promote", *QUICKLY)
            passive.make_whole()
            passive.wait_whole("t")
            lead_by_third(passive)
            assert set(read_all(passive.bootstrap, "t")) == acked
            active, passive = passive, active
        kept = {"remote.storage.enable": "true", "min.insync.replicas": "2"}
        assert mirrors.settings_of(first.brokers[1], "t", *kept) == kept
        assert len(first.partitions("t")[0]["replica_nodes"]) == 3


def test_consistent_failover_cuts_later_transactions_and_keeps_their_purged_input(main, standby):
    def process(at):
        begin(job, "out", f"result {at}")
        job.send_offsets_to_transaction([TopicPartition("t", 0, at + 1)], group.consumer_group_metadata())
        job.commit_transaction(LIMIT)
        assert mirrors.delete_records(main, "t", at + 1) == 0

    for name in ("out", "slow"):
        create(main, name)
    job, group = transactional(main, "job"), Consumer({"bootstrap.servers": main.address, "group.id": "g"})
    mirror = Mirror(standby).create(main.address)
    process(0)
    mirror.wait_topic("out", lambda it: it["partitions"][0]["consistent_end"] == 2)
    tiers.wait_offset(standby, "t", EARLIEST, 1)
    # An open transaction holds all later offsets back.
    _open = begin(transactional(main, "slow"), "slow", "open")
    process(1)
    write(main, "t", "d")
    for name in ("out", "t"):
        mirror.wait_ends(name, 4)
    group.close()
    main.kill()
    standby.stop()
    standby.start()
    mirror.wait(lambda it: it["no_consistent_point"] is None)
    assert re.search("repeated +offsets 2 to 3 of out-0", mirror.run("failover", "--dry-run").stdout)
    done = mirror.json("failover", "--consistent")
    assert done["cut"] == [{"topic": "out", "partition": 0, "first_offset": 3, "last_offset": 3}]
    assert read(standby, "out") == [(0, "result 0")] and read(standby, "t") == list(enumerate("bcd", 1))
    mirrors.wait_committed(standby, "g", "t", 1)


@pytest.mark.full
def test_source_that_hides_its_transactions_allows_no_consistent_failover(standby, tmp_path):
    settings = SETTINGS | {"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"}
    with Broker(tmp_path / "source", settings) as source:
        create(source, "t")
        begin(transactional(source, "job"), "t", "a").commit_transaction(LIMIT)
        milena(source, "kafka-acls", "--add", "--allow-principal", "User:job", "--transactional-id", "*")
        mirror = Mirror(standby).create(source.address)
        mirror.wait(lambda it: "needs Describe" in str(it["no_consistent_point"]))
        assert "needs Describe" in mirror.run("failover", "--consistent", code=1).stderr
        assert re.search("repeated +the last transactions of t-0", mirror.run("failover").stdout)


@pytest.mark.full
def test_offsets_wait_for_a_paused_topic_until_it_is_excluded(main, standby):
    create(main, "out")
    mirror = Mirror(standby).create(main.address)
    mirror.run("pause", "--topics", "out")
    commit(main, "g", "t", 1)
    mirrors.wait_committed(standby, "g", "t", 1)
    write(main, "out", "result")
    commit(main, "g", "t", 2)
    mirror.wait(lambda it: it["supervision"]["offsets_wait_for"] == "out-0")
    assert mirrors.committed(standby, "g", "t")[0] == 1
    mirror.run("update", "--exclude-topics", "out")
    mirrors.wait_committed(standby, "g", "t", 2)


@pytest.mark.full
def test_promotion_follows_the_last_deletion(main, standby):
    mirror = Mirror(standby).create(main.address)
    mirror.wait_ends("t", 3)
    commit(main, "g", "t", 2)
    assert mirrors.delete_records(main, "t", 2) == 0
    mirror.run("promote")
    assert read(standby, "t") == [(2, "c")]


@pytest.mark.full
def test_many_acls_follow_after_the_failover_of_one_topic_and_own_rights_are_named(main, standby):
    admin, names = AdminClient({"bootstrap.servers": main.address}), [f"u{it:0100}" for it in range(40_000)]
    for at in range(0, len(names), 4000):
        acls = [
            AclBinding("topic", it[-6:], "literal", f"User:{it}", "*", "read", "allow") for it in names[at : at + 4000]
        ]
        for done in admin.create_acls(acls).values():
            done.result(LIMIT)
    create(main, "scratch")
    right(main, "add", "former")
    right(standby, "add", "own")
    right(standby, "add", "unrelated", "other")
    mirror = Mirror(standby).create(main.address, "--acls")
    status = mirror.wait(lambda it: "User:own" in str(it["supervision"]))
    assert status["copied_acls"] == 40_001 and "unrelated" not in str(status)
    mirror.run("failover", "--topics", "scratch")
    right(main, "remove", "former")
    mirror.wait(lambda it: it["copied_acls"] == 40_000)
    mirror.run("failover")
    mirror.run("delete")
    assert users(standby) == {*names, "own", "unrelated"}


def test_topics_of_a_provider_are_left_out_and_the_selection_can_be_changed(main, standby):
    canary = "__amazon_msk_canary"
    for name in (canary, "busy", "later"):
        create(main, name)
    mirror = Mirror(standby)
    assert list(mirror.json("check", "--source", main.address, "--topics", canary)["topics"]) == [canary]
    assert canary in str(mirror.json("create", "--source", main.address, "--exclude-topics", "later")["left_out"])
    mirror.run("update", "--exclude-topics", "busy", "--topics", "later")
    write(standby, "busy", "own")
    mirror.wait(lambda it: [topic["name"] for topic in it["topics"]] == ["later", "t"])


@pytest.mark.full
def test_copy_loses_its_tiering_when_the_source_compacts(main, tmp_path):
    settings = SETTINGS | {"milena.tier.store": f"file://{tmp_path}/store", "milena.tier.default": "true"}
    with Broker(tmp_path / "target", settings) as target:
        for name in ("changed", "same"):
            create(main, name)
        mirror = Mirror(target).create(main.address)
        milena(main, "config", "alter", "topic", "changed", "--set", "cleanup.policy=compact")
        mirror.run("promote", *QUICKLY)
        for name, wanted in (("changed", ["compact", "false"]), ("same", ["delete", "true"])):
            assert list(mirrors.settings_of(target, name, "cleanup.policy", "remote.storage.enable").values()) == wanted


@contextlib.contextmanager
def behind_relay(folder, fetch_version=12, bytes_per_second=1e9):
    """A broker whose answers are slow, and that seems to serve Fetch only up to a version."""

    def pump(source, sink, is_answer):
        with contextlib.suppress(OSError), source, sink:
            lists_versions = is_answer
            while data := source.recv(16384):
                if lists_versions:
                    data = re.sub(b"(?s)(?<=\0\1\0\4\0).", bytes([fetch_version]), data, count=1)
                lists_versions = False
                sink.sendall(data)
                time.sleep(is_answer * len(data) / bytes_per_second)
            sink.shutdown(socket.SHUT_RDWR)

    def accept():
        with contextlib.suppress(OSError):
            while near := server.accept()[0]:
                try:
                    far = socket.create_connection(tuple(broker.address.split(":")))
                except OSError:
                    near.close()
                    continue
                for ends in ((near, far, False), (far, near, True)):
                    threading.Thread(target=pump, args=ends, daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as server:
        broker = Broker(folder, {"advertised.listeners": f"PLAINTEXT://127.0.0.1:{server.getsockname()[1]}"})
        threading.Thread(target=accept, daemon=True).start()
        with broker:
            create(broker, "t")
            yield broker
        server.shutdown(socket.SHUT_RDWR)


@pytest.mark.full
@pytest.mark.parametrize(("version", "rewritten"), [(6, ""), (11, "xy")])
def test_source_with_an_old_fetch_is_copied_and_its_loss_is_noticed(standby, tmp_path, version, rewritten):
    with behind_relay(tmp_path / "source", version) as source:
        write(source, "t", "a")
        source.stop()
        shutil.copytree(source.data, tmp_path / "earlier")
        source.start()
        write(source, "t", "lost")
        mirror = Mirror(standby).create(source.address)
        mirror.wait_ends("t", 2)
        mirror.run("pause")
        source.stop()
        shutil.rmtree(source.data)
        shutil.move(tmp_path / "earlier", source.data)
        source.start()
        for value in rewritten:
            write(source, "t", value)
        mirror.run("resume")
        assert "offsets 1 to 1" in mirror.wait_state("t", "failed")["reason"]
        mirror.run("resync")
        mirror.run("promote", *QUICKLY)
        assert read(standby, "t") == list(enumerate("a" + rewritten))


@pytest.mark.full
def test_batch_that_takes_longer_than_the_timeout_of_a_fetch_is_copied(standby, tmp_path):
    with behind_relay(tmp_path / "source", bytes_per_second=25_000) as source:
        write(source, "t", os.urandom(410_000).hex())
        Mirror(standby).create(source.address).wait_ends("t", 1)


@pytest.mark.full
def test_failback_names_a_transaction_that_the_failover_has_aborted_and_groups_of_its_own(main, standby):
    commit(main, "local", "t", 1)
    mirror = Mirror(standby).create(main.address, "--exclude-groups", "local")
    producer = begin(transactional(main, "till"), "t", "paid", "too")
    mirror.wait_ends("t", 5)
    mirror.run("failover")
    producer.commit_transaction()
    until(lambda: offset(main, "t") == 6)
    found = Mirror(main).json("failback", "--source", standby.address, *QUICKLY, code=1)
    assert [(it["first_offset"], it["last_offset"]) for it in found["only_here"]] == [(3, 5)]
    assert "offsets of group local in t-0" in str(found["problems"])
