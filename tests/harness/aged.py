"""Many consumers read old records from the disk of a broker with a memory limit, beside live traffic.

`bench/run --aged` runs this load at full size, and the suite `aged` at a small one.
"""

import contextlib
import multiprocessing
import os
import pathlib
import struct
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.connection import Connection
from typing import NamedTuple

from harness import wire
from harness.broker import Broker
from harness.memory_limit import LimitedBroker, counter, evict, limited_group
from harness.mirrors import create
from harness.waiting import LIMIT, until

OLD, LIVE = "old", "live"
# The defaults of Java and librdkafka.
PARTITION_BYTES, FETCH_BYTES = 1 << 20, 50 << 20
# A batch of Java's default size.
RECORDS, RECORD_BYTES = 16, 1000
LIVE_RATE = 500


class Size(NamedTuple):
    total_bytes: int
    partitions: int
    readers: int

    def tenth(self) -> Size:
        return Size(*(it // 10 for it in self))


class Outcome(NamedTuple):
    """What happened from the first cold read to the last."""

    stored_bytes: int
    delivered_bytes: int
    device_bytes: int
    seconds: float
    resident_bytes: int
    descriptors: int
    p99_alone_ms: float
    p99_beside_ms: float
    # Of a producer to another broker, without readers: what the load costs the whole machine.
    p99_neighbour_ms: float


class Killed(Exception):
    """The kernel has ended the broker."""


class Consumer:
    """Reads only the headers of batches, so that it costs little."""

    def __init__(self, peer: wire.Peer, topic: str, partitions: range) -> None:
        self.peer, self.topic, self.buffer = peer, topic, bytearray()
        self.offsets = dict.fromkeys(partitions, 0)
        self.bytes = 0

    def read_until(self, end: int) -> int:
        """Returns the bytes of all batches."""
        # Or the live clients would wait for these threads, and not for the broker.
        os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), 19)
        # As in real clients, the partitions take turns at being first.
        while behind := [it for it in sorted(self.offsets, key=self.offsets.__getitem__) if self.offsets[it] < end]:
            until(lambda: self.fetch(behind), "a consumer gets no records", every=0)
        return self.bytes

    def fetch(self, partitions: list[int]) -> int:
        """Returns the bytes of its batches."""
        asked = [
            {"partition": it, "fetch_offset": self.offsets[it], "partition_max_bytes": PARTITION_BYTES}
            for it in partitions
        ]
        topics = [{"topic": self.topic, "partitions": asked}]
        self.peer.send("Fetch", 4, max_wait_ms=500, min_bytes=1, max_bytes=FETCH_BYTES, topics=topics)
        answer, at, before = self.receive(), 18 + len(self.topic), self.bytes
        while at < len(answer):
            partition, error, _, _, aborted, length = struct.unpack_from(">ihqqii", answer, at)
            assert error == 0 and aborted <= 0, f"{self.topic}-{partition}: error {error}"
            self.take(partition, answer[at + 30 : at + 30 + length])
            at += 30 + length
        return self.bytes - before

    def receive(self) -> memoryview:
        size = int.from_bytes(self.peer.exactly(4))
        if size > len(self.buffer):
            self.buffer = bytearray(size)
        answer = rest = memoryview(self.buffer)[:size]
        while rest:
            if not (count := self.peer.socket.recv_into(rest)):
                raise wire.Refused("closed within a response")
            rest = rest[count:]
        return answer

    def take(self, partition: int, batches: memoryview) -> None:
        offset, at = self.offsets[partition], 0
        while at < len(batches):
            base, length, last_delta = struct.unpack_from(">qi11xi", batches, at)
            assert base == offset, f"{self.topic}-{partition}: offset {base} in place of {offset}"
            offset, at = base + last_delta + 1, at + 12 + length
        self.offsets[partition], self.bytes = offset, self.bytes + at


def run(folder: pathlib.Path, size: Size, limit_bytes: int, alone_seconds: float) -> Outcome:
    """Each reader has partitions of its own, so each byte is delivered once. Raises `Killed` or `Unsuitable`."""
    broker = LimitedBroker(folder)
    with limited_group(limit_bytes) as group:
        with broker:
            end, stored_bytes = fill(broker, size)
        evict(broker.data)
        broker.group = group
        with broker:
            try:
                return measure(broker, size, (end, stored_bytes), alone_seconds)
            except OSError, EOFError:
                # Its sockets close before it has ended.
                time.sleep(2)
                if not broker.alive() and broker.process.returncode == -9:
                    raise Killed(f"the broker was killed at a limit of {limit_bytes >> 20} MiB") from None
                raise


def fill(broker: LimitedBroker, size: Size) -> tuple[int, int]:
    """Writes to all partitions in turn. Returns the end offset of each, and the bytes of all."""
    create(broker, LIVE)
    create(broker, OLD, size.partitions)
    batch = wire.batch([(None, os.urandom(RECORD_BYTES)) for _ in range(RECORDS)])
    batches = size.total_bytes // size.partitions // len(batch)
    data = [{"name": OLD, "partition_data": [{"index": it, "records": batch} for it in range(size.partitions)]}]
    with wire.Peer(broker.address, LIMIT) as peer:
        request = peer.encode("Produce", 3, transactional_id=None, acks=1, timeout_ms=60_000, topic_data=data)
        for _ in range(batches):
            peer.socket.sendall(request)
            check_produced(peer.frame(), OLD)
    return batches * RECORDS, batches * len(batch) * size.partitions


def check_produced(answer: bytes, topic: str) -> None:
    errors = {error for _, error, _, _ in struct.iter_unpack(">ihqq", answer[14 + len(topic) : -4])}
    assert errors == {0}, f"{topic}: errors {errors}"


def measure(broker: LimitedBroker, size: Size, stored: tuple[int, int], alone_seconds: float) -> Outcome:
    (end, stored_bytes), descriptors = stored, 0
    with contextlib.ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor(size.readers + 1))
        neighbour = stack.enter_context(Broker(pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))))
        create(neighbour, LIVE)
        live, control = (stack.enter_context(live_producer(it.address)) for it in (broker, neighbour))

        def consumer(topic: str, partitions: range) -> Consumer:
            return Consumer(stack.enter_context(wire.Peer(broker.address, LIMIT)), topic, partitions)

        def latencies(producer: Connection = live) -> list[float]:
            producer.send(None)
            return sorted(producer.recv())

        def follow() -> None:
            while not is_over.is_set():
                at_end.fetch([0])

        at_end, is_over = consumer(LIVE, range(1)), threading.Event()
        cold = [consumer(OLD, range(it, size.partitions, size.readers)) for it in range(size.readers)]
        following = pool.submit(follow)
        stack.callback(is_over.set)
        # The first records open the log's files.
        time.sleep(0.5)
        first = latencies()
        time.sleep(alone_seconds)
        latencies(control)
        alone, device_bytes, began = latencies(), counter(broker.pid, "read_bytes"), time.monotonic()
        reading = [pool.submit(it.read_until, end) for it in cold]
        while not all(it.done() for it in reading):
            descriptors = max(descriptors, len(os.listdir(f"/proc/{broker.pid}/fd")))
            time.sleep(0.02)
        delivered_bytes, seconds = sum(it.result() for it in reading), time.monotonic() - began
        device_bytes, beside = counter(broker.pid, "read_bytes") - device_bytes, latencies()
        p99s = [p99(it) for it in (alone, beside, latencies(control))]
        written = len(first + alone + beside)
        until(lambda: following.done() or at_end.offsets[0] >= written, "the live consumer stays behind")
        is_over.set()
        following.result()
        resident_bytes = counter(broker.pid, "VmHWM")
    return Outcome(stored_bytes, delivered_bytes, device_bytes, seconds, resident_bytes, descriptors, *p99s)


def p99(ordered: list[float]) -> float:
    return ordered[len(ordered) * 99 // 100]


@contextlib.contextmanager
def live_producer(address: str) -> Iterator[Connection]:
    """A process of its own, so that it does not wait for the readers' threads. Call this before they begin."""
    ours, its = multiprocessing.Pipe()
    process = multiprocessing.get_context("fork").Process(target=produce, args=(address, its), daemon=True)
    process.start()
    its.close()
    try:
        yield ours
    finally:
        process.kill()
        process.join()


def produce(address: str, parent: Connection) -> None:
    """Answers each message with the milliseconds of the records since the last one.

    A record's time begins when it was due, so a stall counts for each record that it has held up.
    """
    with wire.Peer(address, LIMIT) as peer, contextlib.suppress(ConnectionError):
        fields = wire.produce_fields(LIVE, wire.batch([(None, bytes(RECORD_BYTES))]), acks=1)
        request, due, taken = peer.encode("Produce", 3, **fields), time.monotonic(), []
        while True:
            time.sleep(max(0, due - time.monotonic()))
            peer.socket.sendall(request)
            check_produced(peer.frame(), LIVE)
            taken.append((time.monotonic() - due) * 1000)
            due += 1 / LIVE_RATE
            if parent.poll():
                parent.recv()
                parent.send(taken)
                taken = []
