"""An operator's routine beside groups whose consumers have default settings. Each step has a topic of its own."""

import contextlib
import json
import random
from collections.abc import Iterator

from clients import USUAL, closing
from confluent_kafka import Consumer, KafkaError, Producer
from confluent_kafka.admin import NewPartitions, NewTopic
from model import judge_passed
from operators import ALONE, operator
from sites import expect, insist
from world import World


class Routine:
    """A group that has read a topic, and has stopped."""

    def __init__(self, world: World, draw: random.Random) -> None:
        self.world, self.name = world, f"routine-{draw.getrandbits(32)}"
        self.settings = USUAL | {"bootstrap.servers": world.site.bootstrap}
        self.protocol = draw.choice(["classic", "consumer"])
        # By partition, the offsets that were written since the group first read the topic, and those that it got.
        self.written: set[tuple[int, int]] = set()
        self.delivered: set[tuple[int, int]] = set()
        world.change(lambda it: it.create_topics([NewTopic(self.name, 2)]), KafkaError.TOPIC_ALREADY_EXISTS)
        self.write(1)
        self.read(0)
        self.written.clear()

    def write(self, partition: int) -> None:
        producer = Producer(self.settings | {"enable.idempotence": True})
        producer.list_topics(self.name, 30)

        def note(error: KafkaError | None, message) -> None:
            expect(not error, error)
            self.written.add((partition, message.offset()))

        producer.produce(self.name, b"routine", partition=partition, on_delivery=note)
        expect(producer.flush(30) == 0, f"{self.name} takes no record")

    def read(self, *partitions: int) -> None:
        """A consumer runs until it has got a record of each of these partitions that was written meanwhile."""
        with closing(Consumer(self.settings | {"group.id": self.name, "group.protocol": self.protocol})) as consumer:
            consumer.subscribe([self.name])
            before = set(self.written)

            def get_on() -> None:
                for partition in partitions:
                    self.write(partition)
                self.delivered |= {(it.partition(), it.offset()) for it in consumer.consume(100, 1) if not it.error()}
                expect({it for it, _ in self.delivered & self.written - before} >= set(partitions), "no new record")

            insist("applications get on after a fault", get_on)

    def judge(self) -> None:
        events = json.loads(self.world.site.do("cluster", "events", "--format", "json"))["events"]
        told = [
            it["details"]["offsets"] for it in events if it["kind"] == "missed" and it["details"]["group"] == self.name
        ]
        judge_passed(self.written, self.delivered, told)


@contextlib.contextmanager
def routine(world: World, draw: random.Random) -> Iterator[Routine]:
    yield (it := Routine(world, draw))
    insist("no group passes records in silence", it.judge, 20)


@operator(ALONE, lambda has: "routine" in has)
def add_partition_for_stopped_group(world: World, draw: random.Random) -> None:
    with routine(world, draw) as it:
        world.change(lambda admin: admin.create_partitions([NewPartitions(it.name, 3)]), KafkaError.INVALID_PARTITIONS)
        for partition in (1, 2):
            it.write(partition)
        it.read(1, 2)


@operator(ALONE, lambda has: "routine" in has)
def let_group_expire(world: World, draw: random.Random) -> None:
    with routine(world, draw) as it:
        # This version of the request names its own retention.
        end = max(offset for partition, offset in it.delivered if partition == 0) + 1
        topics = [{"name": it.name, "partitions": [{"partition_index": 0, "committed_offset": end}]}]

        def expire() -> None:
            to = world.site.coordinator(it.name)
            answer = world.site.ask("OffsetCommit", 2, to, group_id=it.name, retention_time_ms=1, topics=topics)
            expect(answer["topics"][0]["partitions"][0]["error_code"] == 0, answer)

        def is_expired() -> None:
            answer = world.site.ask("OffsetFetch", 5, world.site.coordinator(it.name), group_id=it.name, topics=None)
            expect(all(at["partition_index"] != 0 for topic in answer["topics"] for at in topic["partitions"]), answer)

        insist("an operator's request succeeds", expire)
        insist("an offset expires", is_expired)
        it.write(0)
        it.read(0)


@operator(ALONE, lambda has: "routine" in has)
def let_retention_overtake_group(world: World, draw: random.Random) -> None:
    with routine(world, draw) as it:
        it.write(0)
        world.site.do("topic", "alter", it.name, "--set", "retention.ms=1")
        empty = ["consume", it.name, "--from-beginning", "--exit-at-end"]
        insist("retention removes records", lambda: expect(not world.site.do(*empty), "records are left"))
        world.site.do("topic", "alter", it.name, "--set", "retention.ms=-1")
        it.write(0)
        it.read(0)
