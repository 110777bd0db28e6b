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
from warmth import MOST_ROUNDS, is_warm

PARTITIONS = 4
ROUNDS = 3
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


def warm_up(broker: Broker, prefix: str, load: tuple[int, int, int]) -> bool:
    """Milena gets one round, Kafka as many as it needs. Returns whether the broker is warm."""
    costs = []
    while len(costs) < MOST_ROUNDS:
        costs.append(drain(broker, f"{prefix}-{len(costs)}", load)[1])
        if broker.kind != "apache" or is_warm(costs):
            print(f"... {broker.kind} is warm after round {len(costs)}", file=sys.stderr)
            return True
    return False


def measure(folder: pathlib.Path, kind: str) -> tuple[list[float], list[bool]]:
    """The figures, and for each load whether the broker was warm."""
    figures, warm = [], []
    with Broker(folder, kind=kind) as broker:
        for at, load in enumerate(LOADS):
            warm.append(warm_up(broker, f"warm-up-{at}", load))
            rounds = [drain(broker, f"jobs-{at}-{n}", load) for n in range(ROUNDS)]
            figures += map(statistics.median, zip(*rounds, strict=True))
    return figures, warm


def ratio(times: float, is_fair: bool) -> str:
    return f"{times:.1f}" if is_fair else "none: Kafka is not warm"


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="bench-shares-") as folder:
        (ours, _), (theirs, warm) = (
            measure(pathlib.Path(folder, kind), kind) for kind in ("milena", "apache")
        )
    print("| measure | Kafka | Milena | ratio |\n|---|---|---|---|")
    for at, (members, per_fetch, _) in enumerate(LOADS):
        rate, cpu = 2 * at, 2 * at + 1
        print(
            f"| {members} members, {per_fetch} records at a time: accepted per second",
            f"| {theirs[rate]:,.0f} | {ours[rate]:,.0f} | {ratio(ours[rate] / theirs[rate], warm[at])} |",
        )
        print(
            "| broker CPU for it, microseconds per record",
            f"| {theirs[cpu]:.3g} | {ours[cpu]:.3g} | {ratio(theirs[cpu] / ours[cpu], warm[at])} |",
        )


if __name__ == "__main__":
    main()
