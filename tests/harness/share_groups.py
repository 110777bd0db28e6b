"""A share group in a cluster: its settings and offsets, real clients as its members, and what they have reported."""

import collections
import json
import uuid
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple, Self

from harness.cluster import Cluster
from harness.jar_messages import Fields
from harness.share_sessions import (
    ACCEPT,
    GROUP_RESOURCE,
    REJECT,
    RELEASE,
    Range,
    ShareSession,
    acquired,
    partitions_of,
    settings_fields,
)
from harness.subscribers import Subscriber
from harness.waiting import until

# Partition and offset.
Place = tuple[int, int]
# COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR.
NO_COORDINATOR = (14, 15, 16)


class Delivery(NamedTuple):
    place: Place
    count: int
    at_us: int


class ShareMember(Subscriber):
    """One process of the drivers' command `share`."""

    COMMAND = "share"

    def __init__(self, client: str, *arguments: str) -> None:
        self.deliveries: list[Delivery] = []
        # When the broker first confirmed the acceptance, in microseconds.
        self.accepted: dict[Place, int] = {}
        super().__init__(client, *arguments)

    def listen(self) -> None:
        for line in self.process.stdout:
            told = json.loads(line) if line.startswith("{") else {}
            place = (told.get("partition"), told.get("offset"))
            if "delivery" in told:
                self.deliveries.append(Delivery(place, told["delivery"], told["at"]))
            elif "accepted" in told:
                self.accepted.setdefault(place, told["at"])
            else:
                self.other_lines.append(line)

    def __repr__(self) -> str:
        last = [(it.place, it.count) for it in self.deliveries[-3:]]
        return f"{self.client} (exit {self.process.poll()}) accepted {len(self.accepted)}, last got {last}: {list(self.other_lines)}"


class ShareGroup:
    """A group that reads one topic. As a context manager it kills its members at the end."""

    def __init__(self, cluster: Cluster, name: str, topic: str) -> None:
        self.cluster, self.name, self.topic = cluster, name, topic
        self.members: list[ShareMember] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for member in self.members:
            member.kill()

    def start(self, client: str, mode: str = "explicit") -> ShareMember:
        self.members.append(
            ShareMember(client, self.cluster.bootstrap, self.topic, self.name, mode)
        )
        return self.members[-1]

    def wait(
        self, condition: Callable[[], object], state: Callable[[], object] = str
    ) -> None:
        def holds() -> bool:
            # A member that has failed ends with 1.
            assert all(it.process.poll() != 1 for it in self.members), self.members
            return bool(condition())

        # Conditions ask the broker, and a JVM that starts needs the CPU.
        until(holds, lambda: (self.name, state(), self.members), every=0.12)

    def deliveries(self) -> list[Delivery]:
        return sorted(
            (it for member in self.members for it in member.deliveries),
            key=lambda it: it.at_us,
        )

    def counts(self, places: Iterable[Place]) -> list[list[int]]:
        """For each of these records, the delivery counts with which it came."""
        counts = collections.defaultdict(list)
        for it in self.deliveries():
            counts[it.place].append(it.count)
        return [counts[it] for it in places]

    def accepted(self) -> dict[Place, int]:
        """When each acceptance was first confirmed."""
        confirmed = [
            it for member in self.members for it in member.accepted.copy().items()
        ]
        return dict(sorted(confirmed, key=lambda it: -it[1]))

    def wait_accepted(self, places: Iterable[Place]) -> None:
        wanted = set(places)
        self.wait(
            lambda: wanted <= self.accepted().keys(),
            lambda: sorted(wanted - self.accepted().keys())[:9],
        )

    def wait_finished(self) -> None:
        """Until no record is left to deliver."""
        self.wait(
            lambda: {lag for _, lag in self.offsets().values()} == {0}, self.offsets
        )

    def ask(self, name: str, version: int, **fields: Any) -> Fields:
        """The coordinator's answer, or its part about this group."""
        answer: Fields = {}

        def answered() -> bool:
            nonlocal answer
            try:
                answer = self.cluster.ask(
                    name, version, to=self.cluster.coordinator(self.name), **fields
                )
            except OSError:
                return False
            (answer,) = answer.get("groups", [answer])
            return answer["error_code"] not in NO_COORDINATOR

        until(answered, lambda: answer)
        assert answer["error_code"] == 0, answer
        return answer

    def describe(self) -> Fields:
        return self.ask("ShareGroupDescribe", 1, group_ids=[self.name])

    def offsets(self) -> dict[int, tuple[int, int]]:
        """Start offset and lag of each partition."""
        group = self.ask(
            "DescribeShareGroupOffsets",
            1,
            groups=[{"group_id": self.name, "topics": None}],
        )
        return {
            it["partition_index"]: (it["start_offset"], it["lag"])
            for topic in group["topics"]
            for it in topic["partitions"]
        }

    def start_at(self, offset: int) -> None:
        """Sets the start offset of partition 0."""
        topic = {
            "topic_name": self.topic,
            "partitions": [{"partition_index": 0, "start_offset": offset}],
        }

        def codes() -> list[int]:
            answer = self.ask(
                "AlterShareGroupOffsets", 0, group_id=self.name, topics=[topic]
            )
            return [it["error_code"] for it in partitions_of(answer)]

        # The coordinator may not know a new topic yet.
        until(lambda: codes() == [0], codes)

    def configure(self, settings: dict[str, object]) -> None:
        """Returns when every broker knows the settings."""
        (answer,) = self.cluster.ask(
            "IncrementalAlterConfigs", 1, **settings_fields(self.name, settings)
        )["responses"]
        assert answer["error_code"] == 0, answer
        resource = {
            "resource_type": GROUP_RESOURCE,
            "resource_name": self.name,
            "configuration_keys": list(settings),
        }
        wanted = {name: str(it) for name, it in settings.items()}

        def known(broker: int) -> dict[str, str]:
            (result,) = self.cluster.ask(
                "DescribeConfigs", 4, to=broker, resources=[resource]
            )["results"]
            return {it["name"]: it["value"] for it in result["configs"]}

        until(
            lambda: all(known(it) == wanted for it in self.cluster.brokers),
            lambda: wanted,
        )

    def topic_id(self) -> uuid.UUID:
        return self.cluster.metadata([self.topic])["topics"][0]["topic_id"]

    def acquire(self) -> tuple[ShareSession, list[Range]]:
        """A session with the leader of partition 0 that holds all records that were available."""
        found: list[tuple[ShareSession, list[Range]]] = []

        def fetch(session: ShareSession, max_wait_ms: int) -> list[Range]:
            answer = session.ask("ShareFetch", max_wait_ms=max_wait_ms)
            return [
                it for partition in partitions_of(answer) for it in acquired(partition)
            ]

        def holds_records() -> bool:
            try:
                leader = self.cluster.brokers[self.cluster.leader(self.topic)]
                session = ShareSession(
                    leader.address, self.name, "by-hand", self.topic_id()
                )
            except OSError:
                return False
            ranges = fetch(session, 5_000)
            if not ranges:
                session.disconnect()
                return False
            while more := fetch(session, 0):
                ranges += more
            found.append((session, ranges))
            return True

        until(holds_records, lambda: f"{self.name} gets no records")
        return found[0]

    def leave_unfinished(self) -> Fields:
        """Finishes some of the last 20 records of partition 0 and releases the others.

        Returns what `take_unfinished` must find.
        """
        asked = {
            "name": self.topic,
            "partitions": [{"partition_index": 0, "timestamp": -1}],
        }
        listed = self.cluster.ask(
            "ListOffsets",
            5,
            to=self.cluster.leader(self.topic),
            replica_id=-1,
            topics=[asked],
        )
        first = listed["topics"][0]["partitions"][0]["offset"] - 20
        self.start_at(first)
        session, _ = self.acquire()
        types = [ACCEPT] * 5 + [RELEASE] * 3 + [REJECT] + [ACCEPT] * 9 + [RELEASE] * 2
        answer = session.ask("ShareAcknowledge", (first, first + 19, *types))
        assert [it["error_code"] for it in partitions_of(answer)] == [0], answer
        session.disconnect()
        return {
            "start_offset": first + 5,
            "lag": 5,
            "deliveries": [[first + it, 2] for it in (5, 6, 7, 18, 19)],
        }

    def take_unfinished(self) -> Fields:
        """Start offset and lag of partition 0, and each available offset with its delivery count."""
        session, ranges = self.acquire()
        self.wait(lambda: self.offsets()[0][1] >= 0, self.offsets)
        start_offset, lag = self.offsets()[0]
        session.disconnect()
        deliveries = [
            [it, count]
            for first, last, count in ranges
            for it in range(first, last + 1)
        ]
        return {"start_offset": start_offset, "lag": lag, "deliveries": deliveries}
