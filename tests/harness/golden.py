"""Data directories that hold a little of everything, and the brokers that open them."""

import functools
import json
import pathlib
import subprocess
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from harness.broker import Broker
from harness.cluster import MILENA, Cluster, Isolated
from harness.configs import alter
from harness.inventory import COMPACTED
from harness.renaming import first_name
from harness.share_groups import ShareGroup
from harness.waiting import until

DAY_MS = 86_400_000
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
RANGE = "127.0.0.0/8"
# The directories grow old, and nothing in them may expire.
SETTINGS = {
    "log.retention.ms": "-1",
    "offsets.retention.minutes": "52560000",
    "group.consumer.session.timeout.ms": "600000",
}


def brokers(folder: pathlib.Path, count: int, controllers: int = 0) -> Cluster:
    """Brokers that are not started yet. One alone has no settings of a cluster, as most begin."""
    if controllers:
        return Isolated(folder, SETTINGS, count, controllers)
    cluster = Cluster(folder, SETTINGS, count)
    if count == 1:
        cluster.brokers[1].settings = dict(SETTINGS)
    return cluster


def nodes(cluster: Cluster) -> dict[int, Broker]:
    """Brokers and dedicated controllers by their ids."""
    return cluster.brokers | getattr(cluster, "controllers", {})


def enable_authorizer(cluster: Cluster) -> None:
    """Only with it do brokers answer requests about access control lists."""
    for node in nodes(cluster).values():
        node.settings |= {
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS",
        }


def tool(cluster: Cluster, line: str) -> list[str]:
    command = [MILENA, *line.split(), "--bootstrap-server", cluster.bootstrap]
    return sorted(subprocess.check_output(command, text=True, timeout=60).splitlines())


def add_security(cluster: Cluster) -> None:
    """A user with a quota and permissions."""
    user = "kafka-configs --alter --entity-type users --entity-name shop --add-config"
    tool(cluster, f"{user} SCRAM-SHA-512=[password=golden]")
    tool(cluster, f"{user} producer_byte_rate=1048576")
    tool(cluster, "kafka-acls --add --allow-principal User:shop --producer --topic a")
    tool(cluster, "kafka-acls --add --deny-principal User:shop --group b")


def add_ranges(cluster: Cluster) -> None:
    """Below level 9 these hosts match no client: `codecs` is closed to all, and `grown` is open."""
    add = "kafka-acls --add --operation All"
    tool(cluster, f"{add} --topic codecs --allow-principal User:* --allow-host {RANGE}")
    tool(cluster, f"{add} --topic grown --allow-principal User:*")
    tool(cluster, f"{add} --topic grown --deny-principal User:* --deny-host {RANGE}")


def security(cluster: Cluster) -> list[str]:
    """Users, quotas and permissions as the tools print them."""
    users = tool(cluster, "kafka-configs --describe --entity-type users")
    return users + tool(cluster, "kafka-acls --list")


def static_consumer(cluster: Cluster, instance: str) -> Consumer:
    """A member of a group of the consumer protocol, by name and by regular expression."""
    consumer = Consumer(
        {
            "bootstrap.servers": cluster.bootstrap,
            "group.id": "assigned",
            "group.protocol": "consumer",
            "group.instance.id": instance,
        }
    )
    consumer.subscribe(["codecs", "^gro.*"])
    return consumer


def add_consumer_group(cluster: Cluster) -> None:
    """Two static members that are away and keep their partitions."""
    members = [static_consumer(cluster, instance) for instance in ("one", "two")]

    def shares() -> list[int]:
        for member in members:
            member.poll(0.05)
        return sorted(len(member.assignment()) for member in members)

    until(lambda: shares() == [3, 4], shares)
    members[0].commit(offsets=[TopicPartition("codecs", 0, 11)], asynchronous=False)
    for member in members:
        member.close()


def consumer_group(cluster: Cluster) -> dict[str, object]:
    """Its epochs, members and assignments."""
    words = [
        "group",
        "describe",
        "assigned",
        "--format",
        "json",
        "-b",
        cluster.bootstrap,
    ]
    (group,) = json.loads(subprocess.check_output([MILENA, *words], timeout=60))
    return {key: group[key] for key in ("group_epoch", "assignment_epoch", "members")}


def share_group(cluster: Cluster) -> ShareGroup:
    """On a topic whose first records are deleted."""
    return ShareGroup(cluster, "queue", "trimmed")


class Writer:
    """Fills a cluster with a little of everything that a data directory can hold.

    All topics begin with `prefix`.
    """

    def __init__(self, bootstrap: str, replicas: int, prefix: str = "") -> None:
        self.bootstrap, self.replicas, self.prefix = bootstrap, replicas, prefix
        self.admin = AdminClient({"bootstrap.servers": bootstrap})
        self.now_ms = int(time.time() * 1000)

    def create(self, name: str, partitions: int = 1, **configs: object) -> str:
        """The name of the new topic."""
        name = self.prefix + name
        named = {key.replace("_", "."): str(value) for key, value in configs.items()}
        with first_name(self.bootstrap, name) as first:
            self.admin.create_topics([NewTopic(first, partitions, self.replicas, config=named)])[first].result(30)
        return name

    def producer(self, **settings: object) -> Producer:
        named = {key.replace("_", "."): value for key, value in settings.items()}
        return Producer({"bootstrap.servers": self.bootstrap, "acks": "all", **named})

    def consumer(self, group: str) -> Consumer:
        return Consumer({"bootstrap.servers": self.bootstrap, "group.id": group, "enable.auto.commit": False})

    def fill(self) -> None:
        self.every_codec()
        self.several_segments()
        self.compaction()
        self.transactions()
        self.deleted_records()
        self.time_of_the_broker()
        self.topic_made_again()
        self.more_partitions()
        self.committed_offsets()

    def every_codec(self) -> None:
        """Records with and without key, value and headers, by an idempotent producer."""
        topic = self.create("codecs", 3, retention_ms=-1)
        headers = [("n", b"1"), ("empty", b""), ("none", None)]
        for codec in CODECS:
            producer = self.producer(
                compression_type=codec, enable_idempotence=True, linger_ms=50
            )
            for i in range(60):
                producer.produce(
                    topic,
                    value=None if i % 20 == 7 else f"{codec} {i} \u00e4\u4e2d".encode(),
                    key=None if i % 10 == 3 else f"k{i % 9}".encode(),
                    partition=i % 3,
                    headers=headers if i % 4 == 0 else None,
                    timestamp=self.now_ms - i * 1000,
                )
            producer.flush(30)

    def several_segments(self) -> None:
        topic = self.create(
            "segments",
            retention_ms=-1,
            segment_bytes=1_048_576,
            index_interval_bytes=4096,
        )
        producer = self.producer(batch_num_messages=20)
        for i in range(2500):
            producer.produce(
                topic,
                value=(f"{i} " * 300).encode()[:1000],
                key=str(i).encode(),
                timestamp=self.now_ms - DAY_MS + i * 10_000,
            )
        producer.flush(30)

    def compaction(self) -> None:
        """One key in 25 ends with a tombstone. Segments are short, so some are cleaned."""
        topic = self.create(
            COMPACTED,
            2,
            cleanup_policy="compact",
            min_cleanable_dirty_ratio=0.01,
            segment_ms=1000,
            delete_retention_ms=DAY_MS * 100,
        )
        producer = self.producer()
        for i in range(600):
            key = i % 25
            value = None if key == 24 else f"value {i}".encode()
            producer.produce(
                topic, key=f"key{key}".encode(), value=value, partition=key % 2
            )
            if i % 100 == 99:
                producer.flush(30)
                time.sleep(0.3)

    def transactions(self) -> None:
        """Every third one is aborted."""
        topic = self.create("transactions", 2, retention_ms=-1)
        producer = self.producer(transactional_id="golden-writer")
        producer.init_transactions(30)
        for number in range(12):
            producer.begin_transaction()
            for i in range(5):
                value = f"t{number} r{i}".encode()
                producer.produce(topic, value=value, partition=i % 2)
            producer.flush(30)
            if number % 3 == 2:
                producer.abort_transaction(30)
            else:
                producer.commit_transaction(30)

    def deleted_records(self) -> None:
        topic = self.create("trimmed", retention_ms=-1)
        producer = self.producer()
        for i in range(50):
            producer.produce(topic, value=str(i).encode())
        producer.flush(30)
        deleted = self.admin.delete_records([TopicPartition(topic, 0, 20)])
        next(iter(deleted.values())).result(30)

    def time_of_the_broker(self) -> None:
        topic = self.create(
            "appended-time", message_timestamp_type="LogAppendTime", retention_ms=-1
        )
        producer = self.producer()
        producer.produce(
            topic,
            value=b"stamped by the broker",
            timestamp=self.now_ms - DAY_MS,
        )
        producer.flush(30)

    def topic_made_again(self) -> None:
        """A topic that has the name of a deleted one, and another id."""
        topic = self.create("again", retention_ms=-1)
        self.write_one(topic, 0, b"of the first life")
        self.admin.delete_topics([topic])[topic].result(30)
        self.create("again", 2, retention_ms=-1)
        self.write_one(topic, 1, b"of the second life")

    def write_one(self, topic: str, partition: int, value: bytes) -> None:
        # Its own producer: one that is older knows the partitions of the first life.
        producer = self.producer()
        producer.produce(topic, value=value, partition=partition)
        producer.flush(30)

    def more_partitions(self) -> None:
        topic = self.create("grown", retention_ms=-1)
        self.admin.create_partitions([NewPartitions(topic, 4)])[topic].result(30)
        alter(self.admin, topic, max_message_bytes=54321)

    def committed_offsets(self) -> None:
        for group, offset in (("readers", 7), ("writers-\u00fc", 31)):
            consumer = self.consumer(group)
            positions = [
                TopicPartition(
                    f"{self.prefix}codecs", p, offset + p, metadata=f"note {p}"
                )
                for p in range(3)
            ]
            # A new Apache Kafka may still be loading its coordinator.
            commit = functools.partial(consumer.commit, offsets=positions, asynchronous=False)
            until(commit, ignoring=KafkaException)
            consumer.close()
