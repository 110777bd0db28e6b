# suite: upgrades, part upgrades, needs release, beside others, full only
"""Three brokers of the last release are replaced one by one by this build, go back, and are replaced again.

Clients write, read and commit all the time. In each mix of builds the controller is killed, and topics and settings are
changed. Nothing acknowledged may be lost, repeated or out of order, and in the end all brokers know the same.
"""

import hashlib
import time

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic
from harness.cluster import MILENA, Cluster, Load, judged
from harness.committed import Tail
from harness.configs import alter
from harness.drivers import BY_NAME
from harness.golden_archives import archive_of, unpacked
from harness.histories import (
    PARTITIONS,
    Moved,
    Numbers,
    Writer,
    judge_history,
    stable,
)
from harness.inventory import inventory
from harness.levels import FLOOR, level
from harness.releases import BELOW_FLOOR, LAST, released
from harness.waiting import until

DRIVER = "confluent-kafka"
LOADS = [name for name in (DRIVER, "java") if BY_NAME[name].available()]
HISTORY = "history"


class Work:
    """Clients of all kinds, and what they have done so far."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.topics = [
            *(f"load-{name}" for name in LOADS),
            f"{DRIVER}-in",
            f"{DRIVER}-out",
            HISTORY,
        ]
        for topic in self.topics:
            cluster.create(topic, PARTITIONS, min_insync_replicas=2)
        self.loads = [
            Load(BY_NAME[name], cluster, f"load-{name}", PARTITIONS, every_ms=5)
            for name in LOADS
        ]
        self.numbers = Numbers(cluster, [f"{DRIVER}-in"])
        self.moved = Moved(cluster, DRIVER)
        self.tail = Tail(cluster.bootstrap, HISTORY, PARTITIONS)
        self.writer = Writer(cluster, DRIVER, DRIVER, HISTORY)

    def goes_on(self):
        """Waits until each client has done more."""
        committed = self.writer.committed()
        self.moved.tail.wait_more(10, self.moved.words)
        until(
            lambda: self.writer.committed() > committed + 3, self.writer.words
        )
        for load in self.loads:
            load.wait_acked(10)

    def judge(self):
        for load in self.loads:
            assert judged(self.cluster, load) == []
        self.numbers.finish()
        self.moved.finish()
        self.writer.kill()
        # Its last transaction is nobody's, and ends by its time-out.
        until(
            lambda: stable(self.cluster, HISTORY),
            "a transaction stays open",
            within=60,
        )
        assert (
            judge_history(
                [self.writer], self.tail.finish(self.cluster.bootstrap, lambda _: True)
            )
            == []
        )

    def stop(self):
        for load in self.loads:
            load.kill()
        for tail in (self.tail, self.moved.tail):
            tail.stopped.set()
        self.numbers.stopped.set()
        for loop in self.moved.loops:
            loop.kill()
        self.writer.kill()


class Operator:
    """Creates, changes and deletes topics, and remembers what must be there."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        self.expected = {}
        self.number = 0

    def works(self):
        self.number += 1
        topic = f"made-{self.number}"
        new = NewTopic(topic, 1, 3, config={"retention.ms": str(10**9)})
        self.admin.create_topics([new])[topic].result(30)
        self.admin.create_partitions([NewPartitions(topic, 2)])[topic].result(30)
        alter(
            self.admin,
            topic,
            retention_ms=10**9 + self.number,
            max_message_bytes=54_321,
        )
        producer = Producer(
            {"bootstrap.servers": self.cluster.bootstrap, "acks": "all"}
        )
        for value in range(10):
            producer.produce(topic, b"%d" % value, partition=1)
        assert producer.flush(30) == 0
        deleted = self.admin.delete_records([TopicPartition(topic, 1, 3)])
        next(iter(deleted.values())).result(30)
        self.expected[topic] = {
            "retention.ms": str(10**9 + self.number),
            "max.message.bytes": "54321",
        }
        if self.number % 3 == 0:
            victim = f"made-{self.number - 1}"
            self.admin.delete_topics([victim])[victim].result(30)
            del self.expected[victim]

    def judge(self):
        found = inventory(self.cluster.bootstrap)
        made = {
            name: configs
            for name, configs in found["configs"].items()
            if name.startswith("made-")
        }
        assert made == self.expected
        for topic in self.expected:
            assert found["uncommitted"][f"{topic}-0"][:3] == [0, 0, 0]
            assert found["uncommitted"][f"{topic}-1"][:3] == [3, 10, 7]


def images(cluster):
    """What each broker says of all topics."""
    answers = {}
    for broker in cluster.brokers:
        answer = cluster.metadata(None, to=broker)
        answers[broker] = sorted(answer["topics"], key=lambda topic: topic["name"])
        for topic in answers[broker]:
            topic["partitions"].sort(key=lambda partition: partition["partition_index"])
    return answers


def replicas(cluster, topics):
    """The digest of each partition's records, by broker."""
    digests = {}
    for number, broker in cluster.brokers.items():
        for topic in topics:
            for folder in sorted(broker.data.glob(f"{topic}-[0-9]")):
                digest = hashlib.sha256()
                for segment in sorted(folder.glob("*.log")):
                    digest.update(segment.read_bytes())
                digests.setdefault(folder.name, {})[number] = digest.hexdigest()
    return digests


def all_equal(values):
    values = list(values)
    return all(value == values[0] for value in values)


@pytest.mark.full
@pytest.mark.parametrize("is_below_floor", [False, True])
def test_rolls_up_down_and_up_again_under_load(tmp_path, is_below_floor):
    """Below the floor, the last release has taken over an earlier cluster. The first new node raises the level."""
    release = released(LAST)
    cluster = unpacked(archive_of(BELOW_FLOOR), tmp_path)[0] if is_below_floor else Cluster(tmp_path)
    for broker in cluster.brokers.values():
        broker.binary = release
    with cluster:
        assert (level(cluster.brokers[1]) < FLOOR) == is_below_floor
        work = Work(cluster)
        try:
            operator = Operator(cluster)
            work.goes_on()
            for binary in (MILENA, release, MILENA):
                for number, broker in cluster.brokers.items():
                    began = time.monotonic()
                    broker.stop()
                    broker.binary = binary
                    broker.start()
                    assert level(broker) >= FLOOR
                    cluster.wait_all_alive()
                    operator.works()
                    controller = cluster.brokers[cluster.controller()]
                    controller.kill()
                    work.goes_on()
                    controller.start()
                    for topic in work.topics:
                        cluster.wait_whole(topic)
                    print(
                        f"broker {number} is {binary}: {time.monotonic() - began:.1f} s"
                    )
            work.judge()
            operator.judge()
        finally:
            work.stop()
        until(lambda: all_equal(images(cluster).values()), lambda: images(cluster))
        topics = [*work.topics, *operator.expected]

        def agree():
            return all(
                len(each) == 3 and all_equal(each.values())
                for each in replicas(cluster, topics).values()
            )

        until(agree, lambda: replicas(cluster, topics))
