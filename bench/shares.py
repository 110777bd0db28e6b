"""Share groups: how many records a broker hands out and stores as accepted, and what that costs it.

Started by `bench/run --shares`. The brokers run one after the other, with their default settings.
"""

import pathlib
import statistics
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests"))

from confluent_kafka import Producer
from harness.broker import CACHE, Broker
from harness.wire import Peer, create_topic
from host import cpu_seconds

PARTITIONS = 4
# The first round warms Kafka's virtual machine up, and does not count.
ROUNDS = 4
# Members, records of one fetch, records in all.
LOADS = [(8, 500, 1_000_000), (32, 1, 20_000)]


def fill(broker: Broker, topic: str, records: int) -> None:
    """Records of 100 B, and a group of the topic's name that starts before them."""
    with Peer(broker.address, patience=60) as peer:
        create_topic(peer, topic, PARTITIONS)
        reset = {"name": "share.auto.offset.reset", "value": "earliest"}
        group = {"resource_type": 32, "resource_name": topic, "configs": [reset]}
        answer = peer.ask("IncrementalAlterConfigs", 1, resources=[group])
        assert answer["responses"][0]["error_code"] == 0, answer
    producer = Producer(
        {
            "bootstrap.servers": broker.address,
            "queue.buffering.max.messages": records,
            "batch.size": 16_384,
        }
    )
    for number in range(records):
        producer.produce(topic, bytes(100), partition=number % PARTITIONS)
    assert producer.flush(120) == 0


def drain(
    broker: Broker, topic: str, load: tuple[int, int, int]
) -> tuple[float, float]:
    """Records per second, and microseconds of the broker's CPU time per record."""
    records = load[2]
    fill(broker, topic, records)
    before = cpu_seconds(broker)
    words = [CACHE / "bench-workers", broker.address, topic, *map(str, load)]
    seconds = float(subprocess.check_output(words))
    return records / seconds, (cpu_seconds(broker) - before) / records * 1e6


def measure(folder: pathlib.Path, kind: str) -> list[float]:
    figures = []
    with Broker(folder, kind=kind) as broker:
        for at, load in enumerate(LOADS):
            rounds = [drain(broker, f"jobs-{at}-{n}", load) for n in range(ROUNDS)]
            figures += map(statistics.median, zip(*rounds[1:], strict=True))
    return figures


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="bench-shares-") as folder:
        ours, theirs = (
            measure(pathlib.Path(folder, kind), kind) for kind in ("milena", "apache")
        )
    print("| measure | Kafka | Milena | ratio |\n|---|---|---|---|")
    for at, (members, per_fetch, _) in enumerate(LOADS):
        rate, cpu = 2 * at, 2 * at + 1
        print(
            f"| {members} members, {per_fetch} records at a time: accepted per second",
            f"| {theirs[rate]:,.0f} | {ours[rate]:,.0f} | {ours[rate] / theirs[rate]:.1f} |",
        )
        print(
            "| broker CPU for it, microseconds per record",
            f"| {theirs[cpu]:.3g} | {ours[cpu]:.3g} | {theirs[cpu] / ours[cpu]:.1f} |",
        )


if __name__ == "__main__":
    main()
