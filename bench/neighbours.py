"""What a careful client notices of a careless one that has a budget. Started by `bench/run --neighbours`.

The careful client sends a record with acks=all every 5 ms, and commits an offset after every tenth. The careless one
has an address of its own, and leaks over four connections as fast as the brokers let it. Rounds with and without it
alternate.
"""

import contextlib
import itertools
import multiprocessing
import pathlib
import statistics
import sys
import tempfile
import threading
import time
import uuid
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests"))

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from harness import wire
from harness.cluster import Cluster
from harness.monitoring import PATIENT

CARELESS = "127.0.0.2"
BUDGETS = {
    "milena.budget.producer.ids.per.hour": "*:1000",
    "milena.budget.groups.per.hour": "*:100",
    "milena.budget.connections": "*:100",
    "milena.budget.bytes": "careless-:4MiB",
    "milena.budget.partitions": "careless-:50",
}
ROUNDS, SECONDS, CONNECTIONS, GOAL = 3, 5, 4, 2
BATCH = wire.batch([(None, b"x" * 1024)] * 16)
held: list[wire.Peer] = []


def producer_ids(peer: wire.Peer) -> None:
    peer.ask("InitProducerId", 1, transactional_id=None, transaction_timeout_ms=1)


def groups(peer: wire.Peer) -> None:
    partitions = [{"partition_index": 0, "committed_offset": 1, "committed_metadata": ""}]
    topics = [{"name": "careless-t", "partitions": partitions}]
    peer.ask("OffsetCommit", 7, group_id=str(uuid.uuid4()), generation_id_or_member_epoch=-1, topics=topics)


def connections(peer: wire.Peer) -> None:
    """Waits as long as Java's reconnect.backoff.ms after a refusal."""
    new = wire.Peer("{}:{}".format(*peer.socket.getpeername()), source=CARELESS)
    try:
        new.ask("Metadata", 9, topics=[])
        held.append(new)
    except ConnectionError:
        new.socket.close()
        time.sleep(0.05)


def stored_bytes(peer: wire.Peer) -> None:
    wire.produce(peer, "careless-t", BATCH)


def topics(peer: wire.Peer) -> None:
    wire.create_topic(peer, f"careless-{uuid.uuid4()}", 1, 3)


def leak(step: Callable[[wire.Peer], None], address: str) -> None:
    def repeat() -> None:
        with wire.Peer(address, source=CARELESS) as peer:
            while True:
                step(peer)

    for _ in range(CONNECTIONS):
        threading.Thread(target=repeat).start()


def careful(producer: Producer, consumer: Consumer, errors: list[KafkaError]) -> list[float]:
    """The milliseconds of each write and commit."""
    times, end = [], time.monotonic() + SECONDS
    for number in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count()):
        began = time.monotonic()
        if number % 10:
            producer.produce("careful", b"x" * 200, on_delivery=lambda error, _: errors.extend(filter(None, [error])))
            producer.flush()
        else:
            try:
                consumer.commit(offsets=[TopicPartition("careful", 0, number)], asynchronous=False)
            except KafkaException as error:
                errors.append(error.args[0])
        times.append((time.monotonic() - began) * 1000)
        time.sleep(0.005)
    return times


def measure(step: Callable[[wire.Peer], None]) -> bool:
    with tempfile.TemporaryDirectory() as folder, Cluster(pathlib.Path(folder), PATIENT | BUDGETS) as cluster:
        cluster.create("careful", 3)
        cluster.create("careless-t", 1)
        node = cluster.coordinator("any") if step is groups else cluster.leader("careless-t")
        errors: list[KafkaError] = []
        settings = {"bootstrap.servers": cluster.bootstrap, "error_cb": errors.append}
        producer = Producer(settings | {"enable.idempotence": True, "linger.ms": 0})
        alone, beside = [], []
        with contextlib.closing(Consumer(settings | {"group.id": "careful"})) as consumer:
            careful(producer, consumer, errors)
            for _ in range(ROUNDS):
                alone += careful(producer, consumer, errors)
                careless = multiprocessing.get_context("spawn").Process(
                    target=leak, args=(step, cluster.brokers[node].address)
                )
                careless.start()
                try:
                    # Its start, and the part of the leak that the budget allows.
                    time.sleep(2)
                    beside += careful(producer, consumer, errors)
                    assert careless.is_alive(), "the careless client has ended"
                finally:
                    careless.kill()
                    careless.join()
        assert any("budget exceeded" in it.log.read_text() for it in cluster.brokers.values()) or step is topics
    before, after = (statistics.quantiles(it, n=100)[-1] for it in (alone, beside))
    print(f"{step.__name__}: p99 {before:.1f} ms alone, {after:.1f} ms beside it, {after / before:.2f} times", end="")
    print(f"; {len(errors)} errors")
    return not errors and after <= GOAL * before


if __name__ == "__main__":
    results = [measure(it) for it in (producer_ids, groups, connections, stored_bytes, topics)]
    print(f"goal: no error, and at most {GOAL} times: {'reached' if all(results) else 'missed'}")
