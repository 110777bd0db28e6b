# suite: disk, part storage, alone
"""Other replicas take over from one disk that stands still. A stall of most disks costs only time.

Three brokers, each on an ext4 image that `fsfreeze` holds still.
"""

import contextlib
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Producer,
    TopicPartition,
)
from harness.broker import KIND, MILENA
from harness.cluster import Cluster, Load, judged
from harness.disks import ext4_disk, held_still
from harness.drivers import NEUTRAL
from harness.waiting import until
from harness.wire import Peer, create_topic

pytestmark = pytest.mark.skipif(
    KIND == "apache", reason="it is about Milena's own detection of dead disks"
)

RECORD = b"%010d" + b"x" * 20_000


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    root = tmp_path_factory.mktemp("stall")
    cluster = Cluster(root)
    with contextlib.ExitStack() as disks:
        for id, broker in cluster.brokers.items():
            disks.enter_context(ext4_disk(root / f"image-{id}", broker.data, 1 << 30))
        with cluster:
            yield cluster


def hold_still(directories, seconds):
    with held_still(directories):
        time.sleep(seconds)


def read_all(bootstrap, topic):
    """The number of each record, in the order of the log."""
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "unused",
            "enable.partition.eof": True,
        }
    )
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    numbers = []
    while message := consumer.poll(30):
        if message.error():
            assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
            break
        numbers.append(int(message.value()[:10]))
    consumer.close()
    return numbers


@pytest.mark.parametrize("count", [2, 3])
def test_stall_of_most_disks_costs_time_only(cluster, count):
    """The producer asks for the leader's answer only, and would send a record twice if a connection broke."""
    topic, seconds = f"stall-{count}", 2
    cluster.create(topic, assignment=[[1, 2, 3]])
    before = cluster.partitions(topic)[0]
    controller = cluster.controller()
    disks = [broker.data for broker in cluster.brokers.values()][:count]
    errors, sent, acked = [], 0, []
    producer = Producer(
        {
            "bootstrap.servers": cluster.bootstrap,
            "acks": 1,
            "linger.ms": 1,
            "error_cb": lambda error: errors.append(str(error)),
        }
    )

    def delivered(error, message):
        if error:
            errors.append(str(error))
        else:
            acked.append(int(message.value()[:10]))

    holding = threading.Thread(target=hold_still, args=(disks, seconds))
    holding.start()
    # For as long again when the disks are free: what a late reaction breaks would show there.
    ends = time.monotonic() + 2 * seconds
    while time.monotonic() < ends:
        producer.produce(topic, RECORD % sent, partition=0, on_delivery=delivered)
        sent += 1
        producer.poll(0.002)
    holding.join()
    assert producer.flush(30) == 0
    assert errors == []
    assert acked == list(range(sent))
    assert read_all(cluster.bootstrap, topic) == acked
    after = cluster.partitions(topic)[0]
    assert (after["leader_id"], after["leader_epoch"]) == (
        before["leader_id"],
        before["leader_epoch"],
    )
    assert cluster.controller() == controller


def test_change_of_metadata_on_disks_that_stand_still_ends_no_lease(cluster):
    """Only a leader with a lease tells the latest offset, and it needs no disk for that."""
    cluster.create("leased", assignment=[[1], [2], [3]])
    disks = [broker.data for broker in cluster.brokers.values()]

    def latest_offset_error(id):
        partition = {"partition_index": id - 1, "timestamp": -1}
        with Peer(cluster.brokers[id].address) as peer:
            answer = peer.ask("ListOffsets", 1, replica_id=-1, topics=[{"name": "leased", "partitions": [partition]}])
        return answer["topics"][0]["partitions"][0]["error_code"]

    with ThreadPoolExecutor() as pool:
        with held_still(disks):
            creating = pool.submit(cluster.create, "unflushed", partitions=1)
            time.sleep(2)
            for id in cluster.brokers:
                until(lambda: latest_offset_error(id) == 0, lambda: f"broker {id} has no lease", within=2)
            assert not creating.done()
        creating.result()


@pytest.mark.parametrize("whose", ["controller", "another"])
def test_writes_go_on_without_one_stalled_disk(cluster, topic, whose):
    """The broker leads one partition and follows two. Only the controller would be missed for the metadata."""
    cluster.create(topic, assignment=[[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    cluster.wait_whole(topic)
    controller = cluster.controller()
    stalled = controller if whose == "controller" else controller % 3 + 1
    others = sorted(cluster.brokers.keys() - {stalled})
    load = Load(NEUTRAL, cluster, topic, 3, every_ms=5)
    try:
        load.wait_acked(20)
        with held_still([cluster.brokers[stalled].data]):
            load.wait_acked(100)
            with Peer(cluster.brokers[others[0]].address) as peer:
                assert create_topic(peer, f"{topic}-new", 1, 3)["error_code"] == 0
            seen = cluster.metadata([topic], to=others[0])
            assert [sorted(it["isr_nodes"]) for it in seen["topics"][0]["partitions"]] == [others] * 3
            assert len(seen["brokers"]) == 3, "it is fenced"
            for command in (["cluster", "health"], ["doctor"]):
                words = [MILENA, *command, "-b", cluster.brokers[others[0]].address]
                said = subprocess.run(words, capture_output=True, text=True, timeout=60).stdout
                assert re.search(f"disk of broker {stalled} stands still|broker {stalled} serves no client", said), said
        load.wait_acked(20)
        cluster.wait_whole(topic)
        assert judged(cluster, load) == []
    finally:
        load.kill()


def test_stalled_disk_stays_where_the_minimum_needs_it(cluster, topic):
    cluster.create(topic, assignment=[[1, 2, 3]], min_insync_replicas=3)
    cluster.create(spare := f"{topic}-spare", assignment=[[1, 2, 3]])
    cluster.wait_whole(topic)
    cluster.wait_whole(spare)
    producer, outcomes = Producer({"bootstrap.servers": cluster.brokers[1].address}), []
    with held_still([cluster.brokers[3].data]):
        producer.produce(topic, RECORD % 0, on_delivery=lambda error, _: outcomes.append(error))
        until(lambda: 3 not in cluster.partitions(spare, to=1)[0]["isr_nodes"], "broker 3 does not give way")
        assert sorted(cluster.partitions(topic, to=1)[0]["isr_nodes"]) == [1, 2, 3]
        assert producer.flush(0.5) == 1
    assert (producer.flush(30), outcomes) == (0, [None])


def test_second_stall_right_after_the_first(cluster, topic):
    """The first broker is still out of sync. It must return, also to the partition that the second one leads."""
    cluster.create(topic, assignment=[[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    load = Load(NEUTRAL, cluster, topic, 3, every_ms=20)
    try:
        for stalled, others in [(1, [2, 3]), (2, [1, 3])]:
            with held_still([cluster.brokers[stalled].data]):
                until(
                    lambda: [sorted(it["isr_nodes"]) for it in cluster.partitions(topic, to=3).values()] == [others] * 3,
                    f"broker {stalled} stays in sync",
                )
                load.wait_acked(20)
                assert len(cluster.metadata([], to=3)["brokers"]) == 3, "it is fenced"
        cluster.wait_whole(topic)
        assert judged(cluster, load) == []
    finally:
        load.kill()
