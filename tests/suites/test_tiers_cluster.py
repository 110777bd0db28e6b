# suite: tiers-cluster, part storage, needs garage in full, beside others
"""Tiered topics on three brokers, while brokers, disks and the store are lost."""

import os
import shutil
import subprocess
import time
import types
import zlib

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import mirrors, tiers
from harness.broker import KIND, Broker
from harness.cluster import Cluster, Load, read_all, verdict
from harness.drivers import BY_NAME
from harness.mirrors import EARLIEST, read, write
from harness.monitoring import PATIENT, milena
from harness.object_stores import BUCKET, FaultyS3, Garage
from harness.tiers import EAGER, EARLIEST_LOCAL, TIERED, in_folder, listed, wait_remote
from harness.waiting import LIMIT, until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka needs a plug-in")

PARTITIONS = 3
AIVEN = {
    "milena.tier.store": "",
    "remote.log.storage.system.enable": "true",
    "remote.log.storage.manager.class.name": "io.aiven.kafka.tieredstorage.RemoteStorageManager",
    "remote.log.storage.manager.class.path": "/plugins/core/*:/plugins/s3/*",
    "rsm.config.storage.backend.class": "io.aiven.kafka.tieredstorage.storage.s3.S3Storage",
    "rsm.config.storage.s3.bucket.name": BUCKET,
    "rsm.config.storage.s3.path.style.access.enabled": "true",
    "rsm.config.key.prefix": "kafka/",
    "rsm.config.chunk.size": "4194304",
}


def leader(cluster, partition=0):
    return cluster.brokers[cluster.leader("t", partition)]


def check_kills_and_restore(folder, store, outage):
    """`outage` makes the store fail, or work again."""
    settings = PATIENT | EAGER | store.settings
    with Cluster(folder / "old", settings | AIVEN) as cluster:
        cluster.create("t", PARTITIONS, min_insync_replicas=2, segment_ms=500, **TIERED)
        load = Load(BY_NAME["confluent-kafka"], cluster, "t", PARTITIONS, every_ms=10)
        try:
            for partition in range(PARTITIONS):
                end = mirrors.offset(leader(cluster), "t")
                until(lambda: listed(leader(cluster), "t", EARLIEST_LOCAL)[0], meets=lambda it, end=end: it > end)
                if partition == 1:
                    outage(True)
                leader(cluster, partition).kill()
                load.wait_acked(100)
                if partition == 1:
                    outage(False)
                cluster.make_whole()
                cluster.wait_whole("t")
            load.finish()
        finally:
            load.kill()
        records = sorted(read_all(cluster.bootstrap, "t"))
        assert verdict(load, records, folder)["acked"] == len(load.acked()) > 0
        mirrors.commit(cluster.brokers[cluster.coordinator("billing")], "billing", "t", 120)
        changed = time.monotonic()
        tiers.wait_backed_up(leader(cluster), lambda: time.monotonic() - changed)
    for broker in cluster.brokers.values():
        shutil.rmtree(broker.data)
    outage(True)
    outage(False)
    with Cluster(folder / "new", settings) as cluster:
        # The faulty store may refuse all three attempts of a request.
        restored = until(
            lambda: milena(
                cluster.brokers[1], "cluster", "restore", "--from", settings["milena.tier.store"], code=None
            ),
            meets=lambda it: "run the command again" not in it.stderr,
        )
        assert restored.returncode == 0, restored.stderr
        assert sorted(read_all(cluster.bootstrap, "t")) == records
        assert mirrors.committed(cluster.brokers[cluster.coordinator("billing")], "billing", "t")[0] == 120
        write(types.SimpleNamespace(address=cluster.bootstrap), "t", 7)
        leader(cluster).kill()
        end = sum(partition == 0 for partition, *_ in records)
        assert sorted(read_all(cluster.bootstrap, "t")) == sorted([*records, (0, end, 7)])


def test_every_record_survives_kills_a_faulty_store_and_the_loss_of_all_disks(tmp_path):
    with FaultyS3() as store:
        store.faults = 0.02
        check_kills_and_restore(tmp_path, store, lambda is_away: store.go_away() if is_away else store.refusals.clear())
        assert store.overwritten == []


@pytest.mark.full
def test_the_same_in_garage(tmp_path):
    with Garage(tmp_path) as garage:
        check_kills_and_restore(tmp_path, garage, lambda is_away: garage.kill() if is_away else garage.start())
        wrong = Broker(tmp_path / "wrong", garage.settings | {"rsm.config.storage.aws.secret.access.key": "wrong"})
        with pytest.raises(RuntimeError, match="cannot write an object.*403"), wrong:
            pass


def test_unclean_leader_and_new_replica_go_on_at_the_end_of_the_tier(tmp_path):
    with Cluster(tmp_path, PATIENT | in_folder(tmp_path / "store"), count=5, voters=3) as cluster:
        first, second, anybody = cluster.brokers[4], cluster.brokers[5], cluster.brokers[1]
        cluster.create("t", assignment=[[4, 5]], unclean_leader_election_enable="true", min_insync_replicas=1, **TIERED)
        write(anybody, "t", "a")
        second.stop()
        write(anybody, "t", "b", "c")
        wait_remote(first, "t")
        first.kill()
        second.start()
        until(lambda: cluster.leader("t"), meets=lambda it: it == 5)
        write(anybody, "t", "d")
        assert read(anybody, "t") == list(enumerate("abcd"))
        wait_remote(second, "t")
        moved = [{"name": "t", "partitions": [{"partition_index": 0, "replicas": [1]}]}]
        cluster.ask("AlterPartitionReassignments", 0, timeout_ms=10_000, topics=moved)
        until(lambda: cluster.leader("t"), meets=lambda it: it == 1)
        assert read(anybody, "t") == list(enumerate("abcd"))
        assert "log begins at the end of tiered storage" in anybody.log.read_text()


@pytest.mark.full
def test_ten_times_the_disk_is_written_and_health_says_how_long_it_lasts_without_the_store(tmp_path):
    with FaultyS3() as store:
        node = Broker(tmp_path, store.settings)
        node.data.mkdir()
        if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "none", node.data], check=False).returncode:
            pytest.skip("containers mostly may not mount")
        try:
            with node:
                check_small_disk(node, store)
        finally:
            subprocess.run(["umount", node.data], check=True)


def check_small_disk(node, store):
    mirrors.create(node, "t", remote_storage_enable="true", segment_bytes=4 << 20, local_retention_bytes=4 << 20)
    producer, written = Producer({"bootstrap.servers": node.address, "enable.idempotence": True}), []

    def send(count):
        for _ in range(count):
            producer.produce("t", value := os.urandom(100_000))
            written.append(zlib.crc32(value))
        assert producer.flush(LIMIT) == 0

    def health():
        send(2)
        time.sleep(0.5)
        return str(milena(node, "cluster", "health", code=None))

    store.go_away()
    send(50)
    until(health, meets=lambda it: "its disk is full in" in it)
    store.refusals.clear()
    while len(written) < 6_800:
        send(100)
    consumer = Consumer({"bootstrap.servers": node.address, "group.id": "none", "enable.auto.commit": False})
    consumer.assign([TopicPartition("t", 0, EARLIEST)])
    assert [zlib.crc32(consumer.poll(LIMIT).value()) for _ in written] == written
    consumer.close()
