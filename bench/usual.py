"""What most applications do on three brokers: small keyed records to many partitions, and short transactions, from Java."""

from collections.abc import Sequence

from host import cpu_seconds
from java_client import Load, java_client
from rounds import SHARE_OF_RATE, Figures, Side
from table import Bench

PARTITIONS = 100
RATE = 5_000
# Three JVMs starve at RATE on two cores, and two loads at once would measure the client.
LOW_RATE = 500
FLUSHED = {"flush.messages": "1"}
# The rate, and the settings of the topics that get it. The first topic is measured.
KEYED: dict[str, tuple[int, list[dict[str, str]]]] = {
    "keyed": (RATE, [{}]),
    "flushed": (RATE, [FLUSHED]),
    "beside an ordinary topic": (LOW_RATE, [{}, {}]),
    "beside a flushed topic": (LOW_RATE, [{}, FLUSHED]),
}


def run(bench: Bench, sides: Sequence[Side]) -> None:
    # The optimising compiler would take one of two cores for minutes.
    with java_client("Usual", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1") as load:
        for name in KEYED:
            if bench.wanted(f"usual {name}"):
                keyed(bench, sides, load, name)
        for clients in (1, 16):
            if bench.wanted(f"usual transactions {clients}"):
                transactions(bench, sides, load, clients)


def keyed(bench: Bench, sides: Sequence[Side], load: Load, name: str) -> None:
    rate, settings = KEYED[name]
    rate = LOW_RATE if bench.other == "apache" else rate
    topics = {side.kind: [bench.fresh_topic(side, PARTITIONS, 3, it) for it in settings] for side in sides}

    def measure(side: Side) -> Figures:
        before = cpu_seconds(side)
        done = load("keyed", side.address, bench.short_seconds, rate, *topics[side.kind])
        share = (cpu_seconds(side) - before) / done["seconds"]
        return done | {"CPU": share * 100, SHARE_OF_RATE: bench.short_seconds / done["seconds"]}

    what = f"{name}, {rate:,}/s to {PARTITIONS} partitions"
    figures = bench.alternate(what, sides, measure, costs=["CPU"])
    bench.add(f"{what}: end to end p50", "ms", figures["p50_ms"])
    bench.add("  p99", "ms", figures["p99_ms"])
    bench.add("  broker CPU", "% core", figures["CPU"])
    load("close")
    for side in sides:
        for topic in topics[side.kind]:
            bench.forget_topic(side, topic)


def transactions(bench: Bench, sides: Sequence[Side], load: Load, clients: int) -> None:
    topics = {side.kind: bench.fresh_topic(side, 3, 3) for side in sides}

    def measure(side: Side) -> Figures:
        before = cpu_seconds(side)
        done = load("transactions", side.address, bench.short_seconds, clients, topics[side.kind])
        count = done["transactions"]
        return {"rate": count / done["seconds"], "CPU": (cpu_seconds(side) - before) / count * 1000}

    what = f"transactions over 3 partitions, {clients} at a time"
    figures = bench.alternate(what, sides, measure, costs=["CPU"])
    bench.add(what, "/s", figures["rate"], True)
    bench.add("  broker CPU for each", "ms", figures["CPU"])
