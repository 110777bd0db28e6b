"""A mirror as an operator sees it, and what two clusters must have in common."""

import itertools
import re
import struct
from collections.abc import Callable
from subprocess import CompletedProcess
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource

from harness import wire
from harness.monitoring import milena, milena_json
from harness.producing import send
from harness.waiting import LIMIT, until

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
EARLIEST, LATEST = -2, -1
numbers = itertools.count(1)


class Mirror:
    """A mirror on `target`, which is anything with an `address`. `login` are flags of every command."""

    def __init__(self, target: Any, login: tuple[object, ...] = ()) -> None:
        self.target, self.login, self.name = target, login, f"m{next(numbers)}"

    def create(self, source: str, *flags: object) -> Mirror:
        self.run("create", "--source", source, *flags)
        return self

    def run(self, verb: str, *flags: object, code: int | None = 0) -> CompletedProcess[str]:
        return milena(self.target, "mirror", verb, self.name, *flags, *self.login, code=code)

    def json(self, verb: str, *flags: object, code: int = 0) -> Any:
        return milena_json(self.target, "mirror", verb, self.name, *flags, *self.login, code=code)

    def status(self) -> Any:
        return self.json("status")[0]

    def wait(self, condition: Callable[[Any], object]) -> Any:
        """The first status that meets the condition."""
        return until(self.status, f"the status of mirror {self.name}", meets=condition)

    def wait_topic(self, name: str, condition: Callable[[Any], object]) -> Any:
        def matching(status: Any) -> list[Any]:
            return [it for it in status["topics"] if it["name"] == name and condition(it)]

        return matching(self.wait(matching))[0]

    def wait_state(self, name: str, state: str) -> Any:
        return self.wait_topic(name, lambda it: it["state"] == state)

    def wait_ends(self, name: str, *ends: int) -> Any:
        """Until the partitions of a topic end there, and the source is known to have nothing more."""

        def is_copied(topic: Any) -> bool:
            here = [(it["progress"] or {}).get("high_watermark") for it in topic["partitions"]]
            return here == list(ends) and topic["lag"] == {"records": 0, "seconds": 0, "is_current": True}

        return self.wait_topic(name, is_copied)

    def findings(self) -> dict[str, str]:
        """What the doctor says about this mirror, by check."""
        found = milena_json(self.target, "doctor", *self.login, code=None)["findings"]
        names_it = re.compile(rf"mirror {re.escape(self.name)}[ ,]")
        return {it["check"]: it["problem"] for it in found if names_it.search(it["problem"])}


def create(broker: Any, topic: str, partitions: int = 1, **settings: object) -> None:
    configs = {name.replace("_", "."): str(value) for name, value in settings.items()}
    with wire.Peer(broker.address) as peer:
        assert wire.create_topic(peer, topic, partitions, configs=configs, version=5)["error_code"] == 0
    until(lambda: offset(broker, topic, partition=partitions - 1) == 0, lambda: f"{topic} has no leader")


def write(broker: Any, topic: str, *values: object, partition: int = 0, **settings: object) -> None:
    """One batch of librdkafka."""
    producer = Producer({"bootstrap.servers": broker.address, "linger.ms": 1000} | settings)
    producer.list_topics(topic, LIMIT)
    errors = send(producer, topic, ({"value": str(it)} for it in values), key=b"key", partition=partition)
    assert errors == [None] * len(values), errors


def protect(broker: Any, topic: str, value: str = "true") -> None:
    milena(broker, "topic", "alter", topic, "--set", f"milena.protected={value}")


def transactional(broker: Any, name: str) -> Producer:
    producer = Producer({"bootstrap.servers": broker.address, "transactional.id": name})
    producer.init_transactions(LIMIT)
    return producer


def begin(producer: Producer, topic: str, *values: str) -> Producer:
    """Writes the records of a transaction to the first partition, and leaves it open."""
    producer.begin_transaction()
    producer.list_topics(topic, LIMIT)
    for value in values:
        producer.produce(topic, value, b"key", 0)
    assert producer.flush(LIMIT) == 0
    return producer


def offset(broker: Any, topic: str, time: int = LATEST, partition: int = 0) -> int:
    """-1 if the broker has none."""
    asked = [{"name": topic, "partitions": [{"partition_index": partition, "timestamp": time}]}]
    with wire.Peer(broker.address) as peer:
        return peer.ask("ListOffsets", 5, replica_id=-1, topics=asked)["topics"][0]["partitions"][0]["offset"]


def batches(broker: Any, topic: str, partition: int = 0) -> list[bytes]:
    """The stored bytes of every batch: offsets, times, epochs, producers, markers and compressed records."""
    found, (at, end) = [], (offset(broker, topic, time, partition) for time in (EARLIEST, LATEST))
    with wire.Peer(broker.address) as peer:
        while at < end:
            answer = wire.fetch(peer, topic, at, partition=partition)["responses"][0]["partitions"][0]
            rest = bytes(answer["records"] or b"")
            assert answer["error_code"] == 0 and rest, answer
            while len(rest) >= 12 and len(rest) >= (size := 12 + struct.unpack_from(">i", rest, 8)[0]):
                base, last_delta = struct.unpack_from(">q15xi", rest)
                found.append(rest[:size])
                at, rest = base + last_delta + 1, rest[size:]
    return found


def read(broker: Any, topic: str, isolation: str = "read_committed") -> list[tuple[int, str | None]]:
    """Offsets and values of the first partition, as librdkafka reads them."""
    settings = {"group.id": "none", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10}
    consumer = Consumer({"bootstrap.servers": broker.address, "isolation.level": isolation} | settings)
    consumer.assign([TopicPartition(topic, 0, EARLIEST)])
    found = []
    while not (record := consumer.poll(LIMIT)).error():
        found.append((record.offset(), record.value() and record.value().decode()))
    consumer.close()
    assert record.error().name() == "_PARTITION_EOF"
    return found


def settings_of(broker: Any, topic: str, *names: str) -> dict[str, str]:
    admin = AdminClient({"bootstrap.servers": broker.address})
    (answer,) = admin.describe_configs([ConfigResource("topic", topic)]).values()
    return {name: answer.result(LIMIT)[name].value for name in names}


def delete_records(broker: Any, topic: str, before: int) -> int:
    """The error code."""
    asked = [{"name": topic, "partitions": [{"partition_index": 0, "offset": before}]}]
    with wire.Peer(broker.address) as peer:
        return peer.ask("DeleteRecords", 1, topics=asked, timeout_ms=10_000)["topics"][0]["partitions"][0]["error_code"]


def commit(broker: Any, group: str, topic: str, at: int, metadata: str = "") -> None:
    partitions = [{"partition_index": 0, "committed_offset": at, "committed_metadata": metadata}]

    def is_stored() -> bool:
        with wire.Peer(broker.address) as peer:
            peer.ask("FindCoordinator", 2, key=group)
            answer = peer.ask("OffsetCommit", 7, group_id=group, topics=[{"name": topic, "partitions": partitions}])
        return answer["topics"][0]["partitions"][0]["error_code"] == 0

    until(is_stored, lambda: f"{group} cannot commit")


def committed(broker: Any, group: str, topic: str) -> tuple[int, str]:
    """Offset and metadata in the first partition; -1 if there is none."""
    with wire.Peer(broker.address) as peer:
        answer = peer.ask("OffsetFetch", 5, group_id=group, topics=[{"name": topic, "partition_indexes": [0]}])
    found = answer["topics"][0]["partitions"][0]
    return found["committed_offset"], found["metadata"]


def wait_committed(broker: Any, group: str, topic: str, at: int, metadata: str = "") -> None:
    wanted = (at, metadata)
    until(lambda: committed(broker, group, topic) == wanted, lambda: str(committed(broker, group, topic)))


def check_exact_copy(source: Any, target: Any, topic: str) -> Mirror:
    """All codecs, transactions, a deletion into a batch, settings and new partitions, before and after the creation."""
    settings = {"retention.ms": "123456789", "max.message.bytes": "2000000", "segment.bytes": "5000000"}
    create(source, topic, **settings)
    for codec in CODECS:
        write(source, topic, *(f"{codec} {it} " * 30 for it in range(10)), **{"compression.type": codec})
    assert delete_records(source, topic, 3) == 0
    mirror = Mirror(target).create(source.address, "--topics", f"{topic}*")
    producer = transactional(source, topic)
    begin(producer, topic, "kept").commit_transaction(LIMIT)
    begin(producer, topic, "dropped").abort_transaction(LIMIT)
    begin(producer, topic, "open")
    mirror.wait_ends(topic, 55)
    assert offset(target, topic, EARLIEST) == 3
    assert {it[22] & 7 for it in batches(target, topic)} == set(range(len(CODECS)))
    assert batches(target, topic) == batches(source, topic)
    assert read(target, topic)[-1] == (50, "kept") and read(target, topic, "read_uncommitted")[-1] == (54, "open")
    assert settings_of(target, topic, *settings) == settings

    producer.commit_transaction(LIMIT)
    assert delete_records(source, topic, 25) == 0
    with wire.Peer(source.address) as peer:
        peer.ask("CreatePartitions", 1, topics=[{"name": topic, "count": 2, "assignments": None}], timeout_ms=10_000)
    create(source, f"{topic}-later", message_timestamp_type="LogAppendTime")
    write(source, f"{topic}-later", "stamped by the source")
    mirror.wait_ends(topic, 56, 0)
    mirror.wait_ends(f"{topic}-later", 1)
    until(lambda: offset(target, topic, EARLIEST) == 25, "the log start does not follow")
    assert read(target, topic) == read(source, topic) and read(target, topic)[-1] == (54, "open")
    assert batches(target, f"{topic}-later") == batches(source, f"{topic}-later")
    return mirror
