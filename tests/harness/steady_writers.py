"""Idempotent producers that repeat each request until it is acknowledged, so a test knows what each log must hold.

They use the protocol directly, because librdkafka sometimes writes a record twice after a change of leaders.
"""

import collections
import contextlib
import random
import threading
from collections.abc import Callable, Iterator
from typing import NamedTuple

from kafka.errors import for_code

from harness import wire
from harness.cluster import Cluster
from harness.waiting import LIMIT, until
from harness.wire import Peer

CONCURRENT_TRANSACTIONS = 51
TRANSACTIONAL = 0x10
PADDING = b"."


class Record(NamedTuple):
    offset: int
    key: bytes
    # Without its padding.
    value: bytes
    size: int

    @classmethod
    def of(cls, offset: int, key: bytes, value: bytes) -> Record:
        return cls(offset, key, value.partition(PADDING)[0], len(value))


def is_accepted(code: int, what: str) -> bool:
    assert code in (0, CONCURRENT_TRANSACTIONS) or for_code(code).retriable, f"{what}: {for_code(code).__name__}"
    return code == 0


class Writer:
    """Writes a batch to each partition in each step. `sizes` are drawn for the records; with `keys` most keys repeat."""

    def __init__(self, cluster: Cluster, topic: str, name: str, sizes: list[int], pause: float, keys: int = 0) -> None:
        self.cluster, self.topic, self.name = cluster, topic, name
        self.sizes, self.pause, self.keys = sizes, pause, keys
        self.chance, self.peers = random.Random(name), {}
        self.leaders = self.find_leaders()
        self.partitions = list(self.leaders)
        self.transactional_id: str | None = None
        self.producer: tuple[int, int] | None = None
        self.sequences = collections.Counter()
        # By partition. A reader of committed records must not see those in `aborted`.
        self.acked: dict[int, list[Record]] = {it: [] for it in self.partitions}
        self.aborted: set[bytes] = set()
        self.records = self.steps = self.bytes = 0
        self.failure: BaseException | None = None

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """The last step is complete when the block is left."""
        stop = threading.Event()

        def work() -> None:
            try:
                self.producer = self.producer or self.init()
                while not stop.wait(self.pause):
                    self.step()
                    self.steps += 1
            except BaseException as error:  # noqa: BLE001  The test's thread raises it.
                self.failure = error

        thread = threading.Thread(target=work, daemon=True)
        thread.start()
        try:
            yield
        finally:
            stop.set()
        thread.join()
        self.check()

    def check(self) -> None:
        if self.failure:
            raise self.failure

    def wait_for(self, condition: Callable[[], bool]) -> None:
        until(lambda: self.check() or condition(), f"{self.name} makes no progress")

    def step(self) -> None:
        self.write()

    def write(self) -> list[bytes]:
        """Returns the values without their padding."""
        left = {it: [self.record() for _ in range(self.chance.randint(1, 3))] for it in self.partitions}
        values = [value.partition(PADDING)[0] for records in left.values() for _, value in records]
        attributes = TRANSACTIONAL if self.transactional_id else 0
        batches = {
            it: wire.batch(records, producer=(*self.producer, self.sequences[it]), attributes=attributes)
            for it, records in left.items()
        }

        def attempt() -> bool:
            for leader in {self.leaders.get(it, -1) for it in left} - {-1}:
                data = [{"index": it, "records": batches[it]} for it in left if self.leaders.get(it) == leader]
                with contextlib.suppress(OSError):
                    for answer in self.produce(leader, data):
                        if is_accepted(answer["error_code"], f"{self.name} to {self.topic}-{answer['index']}"):
                            self.note(answer["index"], answer["base_offset"], left.pop(answer["index"]))
            if left:
                self.leaders = self.find_leaders()
            return not left

        until(attempt, lambda: f"{self.topic} {list(left)} takes no records", ignoring=OSError)
        return values

    def record(self) -> tuple[bytes, bytes]:
        self.records += 1
        value = f"{self.name} {self.records}".encode()
        key = (
            f"{self.name} key {self.chance.randrange(self.keys)}".encode() if self.keys and self.records % 9 else value
        )
        return key, value.ljust(self.chance.choice(self.sizes), PADDING)

    def note(self, partition: int, base_offset: int, records: list[tuple[bytes, bytes]]) -> None:
        self.acked[partition] += [Record.of(offset, *it) for offset, it in enumerate(records, base_offset)]
        self.sequences[partition] += len(records)
        self.bytes += sum(len(value) for _, value in records)

    def produce(self, leader: int, data: list[dict]) -> list[dict]:
        peer = self.peers.pop(leader, None) or Peer(self.cluster.brokers[leader].address)
        topics = [{"name": self.topic, "partition_data": data}]
        answer = peer.ask(
            "Produce", 12, transactional_id=self.transactional_id, acks=-1, timeout_ms=10_000, topic_data=topics
        )
        self.peers[leader] = peer
        return answer["responses"][0]["partition_responses"]

    def find_leaders(self) -> dict[int, int]:
        return {index: it["leader_id"] for index, it in self.cluster.partitions(self.topic).items()}

    def init(self) -> tuple[int, int]:
        return self.coordinate("InitProducerId", transaction_timeout_ms=LIMIT * 2000, producer_id=-1, producer_epoch=-1)

    def coordinate(self, request: str, **fields: object) -> tuple[int, int]:
        """Returns the producer's id and its next epoch."""

        def ask() -> dict:
            to = self.transactional_id and self.cluster.coordinator(self.transactional_id, key_type=1)
            return self.cluster.ask(request, 5, to=to, transactional_id=self.transactional_id, **fields)

        what = f"{request} of {self.name}"
        answer = until(ask, what, meets=lambda it: is_accepted(it["error_code"], what), ignoring=OSError)
        return answer["producer_id"], answer["producer_epoch"]


class Transactor(Writer):
    """Each step is a transaction, and about every third one is aborted."""

    def init(self) -> tuple[int, int]:
        self.transactional_id = self.name
        return super().init()

    def step(self) -> None:
        values, is_committed = self.write() + self.write(), self.chance.random() > 1 / 3
        producer_id, epoch = self.producer
        self.producer = self.coordinate("EndTxn", producer_id=producer_id, producer_epoch=epoch, committed=is_committed)
        self.sequences.clear()
        self.aborted.update([] if is_committed else values)
