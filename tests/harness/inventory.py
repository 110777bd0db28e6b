"""All that clients can read of a cluster, in a form that can be kept and compared."""

import hashlib
from collections.abc import Callable
from typing import Any, TypeVar

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    TopicPartition,
)
from confluent_kafka.admin import (
    AdminClient,
    ConfigResource,
    ConsumerGroupListing,
    ResourceType,
)

from harness.waiting import until
from harness.wire import Peer

# Numbers that DescribeConfigs gives to the origin of a setting.
TOPIC_CONFIG = 1
# Cleaning goes on in topics of this name, so only the last record of each key stays.
COMPACTED = "compacted"
# Topics of the brokers themselves, which come and go with the builds.
INTERNAL = "__"

Answer = TypeVar("Answer")


def inventory(bootstrap: str) -> dict[str, Any]:
    """Topics with their settings, committed offsets, and the records of all partitions."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    topics = topic_names(admin)
    return {
        "topics": topics,
        "configs": topic_configs(admin, topics),
        "offsets": committed_offsets(admin),
        "uncommitted": partitions(bootstrap, "read_uncommitted"),
        "committed": partitions(bootstrap, "read_committed"),
    }


def topic_names(client: AdminClient | Consumer) -> list[str]:
    """All topics of applications."""
    names = client.list_topics(timeout=30).topics
    return sorted(name for name in names if not name.startswith(INTERNAL))


def topic_configs(admin: AdminClient, topics: list[str]) -> dict[str, dict[str, str]]:
    """What was set for each topic itself."""
    asked = [ConfigResource(ResourceType.TOPIC, name) for name in topics]
    configs = {}
    for resource, future in admin.describe_configs(asked).items():
        entries = sorted(future.result(30).items())
        configs[resource.name] = {
            key: entry.value for key, entry in entries if entry.source == TOPIC_CONFIG
        }
    return configs


def committed_offsets(admin: AdminClient) -> dict[str, list[list[Any]]]:
    """Topic, partition, offset and metadata of all that each group has committed."""
    offsets = {}
    groups = insist(all_groups, admin)
    for group in sorted(each.group_id for each in groups):
        if committed := insist(offsets_of, admin, group):
            offsets[group] = committed
    return offsets


def all_groups(admin: AdminClient) -> list[ConsumerGroupListing]:
    listed = admin.list_consumer_groups().result(30)
    # Without the coordinator's answer the list is not whole.
    if listed.errors:
        raise KafkaException(listed.errors[0])
    return listed.valid


def offsets_of(admin: AdminClient, group: str) -> list[list[Any]]:
    """Not by librdkafka's admin client, which crashes on NOT_COORDINATOR (its issue 5040). Every broker is asked."""
    for broker in admin.list_topics(timeout=30).brokers.values():
        try:
            with Peer(f"{broker.host}:{broker.port}") as peer:
                answer = peer.ask("OffsetFetch", 5, group_id=group, topics=None)
        except OSError:
            continue
        found = [(topic["name"], it) for topic in answer["topics"] for it in topic["partitions"]]
        if answer["error_code"] == 0 and not any(it["error_code"] for _, it in found):
            # confluent-kafka stores the zero byte at the end of a text, and does not show it.
            return sorted(
                [name, it["partition_index"], it["committed_offset"], it["metadata"].removesuffix("\0") or None]
                for name, it in found
                if it["committed_offset"] >= 0
            )
    raise KafkaException(KafkaError(KafkaError.NOT_COORDINATOR))


def partitions(bootstrap: str, isolation: str) -> dict:
    """Start, end, number of records and a digest of all records of each partition."""
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "unused",
            "enable.auto.commit": False,
            "auto.offset.reset": "error",
            "isolation.level": isolation,
            "enable.partition.eof": True,
            "check.crcs": True,
        }
    )
    try:
        bounds = {}
        topics = consumer.list_topics(timeout=30).topics
        for name in topic_names(consumer):
            for number in topics[name].partitions:
                where = TopicPartition(name, number)
                bounds[name, number] = insist(watermarks, consumer, where)
        contents = {where: Contents(where[0]) for where in bounds}
        consumer.assign(
            [TopicPartition(*where, start) for where, (start, _) in bounds.items()]
        )
        unfinished = set(bounds)

        def has_all() -> bool:
            for message in consumer.consume(1000, 0.2):
                where = message.topic(), message.partition()
                if message.error() is None:
                    contents[where].add(message)
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(where)
                elif not message.error().retriable():
                    raise KafkaException(message.error())
            return not unfinished

        until(has_all, lambda: f"no end of {sorted(unfinished)}", every=0)
    finally:
        consumer.close()
    return {
        f"{name}-{number}": [start, end, *contents[name, number].summary()]
        for (name, number), (start, end) in sorted(bounds.items())
    }


class Contents:
    """The records of one partition, without those that compaction may remove."""

    def __init__(self, topic: str) -> None:
        self.compacted = topic.endswith(COMPACTED)
        self.records: dict[Any, tuple] = {}

    def add(self, message: Message) -> None:
        record = (
            message.offset(),
            message.timestamp(),
            message.key(),
            message.value(),
            message.headers(),
        )
        if not self.compacted:
            self.records[message.offset()] = record
            return
        self.records.pop(message.key(), None)
        if message.value() is not None:
            self.records[message.key()] = record

    def summary(self) -> tuple[int, str]:
        digest = hashlib.sha256()
        for record in self.records.values():
            digest.update(repr(record).encode())
        return len(self.records), digest.hexdigest()[:16]


def watermarks(consumer: Consumer, where: TopicPartition) -> tuple[int, int]:
    try:
        return consumer.get_watermark_offsets(where, 30)
    except KafkaException as error:
        # librdkafka would go on with metadata from before the partition had a leader.
        consumer.list_topics(where.topic, timeout=30)
        raise KafkaException(f"{where}: {error}") from error


def insist(ask: Callable[..., Answer], *arguments: Any) -> Answer:
    """Asks until there is an answer: leaders and coordinators may still be moving."""
    return until(
        lambda: ask(*arguments),
        meets=lambda _: True,
        ignoring=KafkaException,
        every=0.2,
    )


def differences(want: Any, have: Any, path: str = "") -> list[str]:
    """A line for each value of `want` that is another in `have`, or missing in one."""
    if isinstance(want, dict) and isinstance(have, dict):
        return [
            line
            for key in sorted(set(want) | set(have))
            for line in differences(want.get(key), have.get(key), f"{path}/{key}")
        ]
    return [] if want == have else [f"{path}: {want} is now {have}"]
