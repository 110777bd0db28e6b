"""The ceiling of the coordinator: requests a second from clients that never let it wait."""

from collections.abc import Sequence
from typing import NamedTuple

from host import cpu_seconds_of
from rounds import Figures, Side
from table import Bench

CLIENTS = 64
GROUPS = {"connections": CLIENTS, "in_flight": 16}
TRANSACTION_PARTITIONS = 4


class Load(NamedTuple):
    what: str
    command: str
    # The figure of the driver that counts them.
    counted: str
    options: dict[str, object]


# By the word that follows `coordinator` in --only.
LOADS = {
    "commits": Load("offset commits", "commits", "commits", {**GROUPS}),
    "heartbeats classic": Load(
        "classic heartbeats", "heartbeats", "heartbeats", {**GROUPS, "group_protocol": "classic"}
    ),
    "heartbeats consumer": Load(
        "heartbeats of KIP-848", "heartbeats", "heartbeats", {**GROUPS, "group_protocol": "consumer"}
    ),
    "transactions": Load(
        "transactions of one record",
        "ready-made-transactions",
        "transactions",
        {"producers": CLIENTS, "records": 1, "size": 100},
    ),
}


def run(bench: Bench, sides: Sequence[Side], replicas: int = 1) -> None:
    for word, load in LOADS.items():
        if bench.wanted(f"coordinator {word}"):
            saturate(bench, sides, replicas, load)


def saturate(bench: Bench, sides: Sequence[Side], replicas: int, load: Load) -> None:
    def measure(side: Side) -> Figures:
        topic = bench.fresh_topic(side, TRANSACTION_PARTITIONS, replicas)
        before = {pid: cpu_seconds_of(pid) for pid in side.pids}
        done = bench.drive(load.command, side, topic, seconds=bench.short_seconds, **load.options)
        spent = [cpu_seconds_of(pid) - before[pid] for pid in side.pids]
        bench.forget_topic(side, topic)
        return {
            "rate": done[load.counted] / done["seconds"] / 1000,
            "CPU": sum(spent) / done[load.counted] * 1e6,
            "busiest": max(spent) / done["seconds"],
            "client": done["client_cpu_seconds"] / done["seconds"],
        }

    what = f"coordinator, {CLIENTS} clients: {load.what}"
    figures = bench.alternate(what, sides, measure, costs=["CPU"])
    bench.add(what, "k/s", figures["rate"], True)
    bench.add("  CPU of all brokers for each", "us", figures["CPU"])
    bench.add("  cores busy, busiest broker", "cores", figures["busiest"])
    bench.add("  cores busy, client", "cores", figures["client"])
