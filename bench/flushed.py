"""What flushing costs: the load `keyed` on a flushed topic and on one that caches, beside a bare program with a journal."""

from collections.abc import Callable, Sequence
from statistics import median
from typing import NamedTuple

import device
import measures
from bare_usual import bare_brokers
from harness.memory_limit import Unsuitable
from host import cpu_seconds
from java_client import Load, java_client
from rounds import SHARE_OF_RATE, Figures, Series, Side, paused
from table import Bench
from usual import CLIENT, FLUSHED, LOW_RATE, PARTITIONS, RATE


class Case(NamedTuple):
    # The most for a figure of `flushed`, in times that of `keyed`; for the writes, of the bare program.
    aims: dict[str, float]
    partitions: int = PARTITIONS
    writes_a_second: int | None = None
    configs: dict[str, str] | None = None


CASES = {
    "plain": Case({"p50": 1.3, "p99": 2, "CPU": 1.4, "device writes": 1.5}),
    "rolls": Case({"p50": 1.3, "p99": 2}, configs={"segment.ms": "20000", "segment.jitter.ms": "10000"}),
    "wide": Case({"p50": 2}, partitions=3_000),
    "limited": Case({"p50": 2}, writes_a_second=device.CLOUD_WRITES),
}
CACHING = {"milena.write.caching": "true"}
UNITS = {"p50": "ms", "p99": "ms", "CPU": "% core", "device writes": "/s"}


def run(bench: Bench, sides: Sequence[Side]) -> None:
    def is_wanted(name: str) -> bool:
        return bench.wanted(f"usual flushed {name}") and (name == "plain" or bool(bench.only))

    for name in filter(is_wanted, CASES):
        try:
            with java_client(*CLIENT) as load:
                compare(bench, sides, load, name)
        except Unsuitable as reason:
            bench.note(f"usual flushed {name} was not measured: {reason}")
    if is_wanted("full speed"):
        full_speed(bench, sides)


def compare(bench: Bench, sides: Sequence[Side], load: Load, name: str) -> None:
    case, brokers = CASES[name], len(sides[0].pids)
    case = case._replace(writes_a_second=case.writes_a_second or bench.writes_a_second)
    rate = LOW_RATE if bench.other == "apache" and brokers > 1 else RATE

    def fresh_topics(side: Side) -> dict[str, str]:
        settings = {"keyed": {} if side.kind == "apache" else CACHING, "flushed": FLUSHED}
        return {
            name: bench.fresh_topic(side, case.partitions, brokers, (case.configs or {}) | configs)
            for name, configs in settings.items()
        }

    # The loads must not begin on a machine that is unsuitable.
    with device.limited(bench.folder, sides[-1].pids, case.writes_a_second):
        device.writes(bench.folder)
    topics = {side.kind: fresh_topics(side) for side in sides}

    def one_load(side: Side, topic: str) -> Figures:
        done = costs(bench, case, side, lambda: load("keyed", side.address, bench.seconds, rate, topic))
        return done | {"p50": done["p50_ms"], "p99": done["p99_ms"]}

    def measure(side: Side) -> Figures:
        done = {it: one_load(side, topic) for it, topic in topics[side.kind].items()}
        both = {f"{it} {figure}": value for it, figures in done.items() for figure, value in figures.items()}
        times = {f"times {it}": done["flushed"][it] / done["keyed"][it] for it in ("p50", "p99", "CPU")}
        return both | times | {SHARE_OF_RATE: bench.seconds / max(it["seconds"] for it in done.values())}

    what = f"{name}, {rate:,}/s to {case.partitions:,} partitions"
    figures = bench.alternate(f"flushed, {what}", sides, measure, costs=["flushed CPU"])
    for figure, unit in UNITS.items():
        bench.add(f"flushed, {what}: {figure}", unit, figures[f"flushed {figure}"])
        bench.add("  keyed", unit, figures[f"keyed {figure}"])
        if f"times {figure}" in figures:
            bench.add("  flushed beside keyed", "times", figures[f"times {figure}"], aim=case.aims.get(figure))
    load("close")
    with paused(it for it in sides if it.kind != "apache"):
        beside_bare(bench, case, brokers, figures)
    for side in sides:
        for topic in topics[side.kind].values():
            bench.forget_topic(side, topic)


def costs(bench: Bench, case: Case, side: Side, work: Callable[[], Figures]) -> Figures:
    """Adds the CPU time and the device's writes to the figures of `work`, which include its seconds."""
    device.write_back(bench.folder)
    with device.limited(bench.folder, side.pids, case.writes_a_second):
        cpu, writes = cpu_seconds(side), device.writes(bench.folder)
        done = work()
        cpu, writes = cpu_seconds(side) - cpu, device.writes(bench.folder) - writes
    return done | {"CPU": cpu / done["seconds"] * 100, "device writes": writes / done["seconds"]}


def beside_bare(bench: Bench, case: Case, brokers: int, figures: dict[str, Series]) -> None:
    """The bare program gets as many requests and batches as Java has sent to Milena's flushed topic."""
    ours = {name.removeprefix("flushed "): median(series["milena"]) for name, series in figures.items()}
    rate, batches = ours["requests"] / ours["seconds"], ours["batches"] / ours["requests"]

    def one_round() -> Figures:
        with bare_brokers(bench, rate, batches, bench.seconds, case.partitions, brokers, has_journal=True) as bare:
            return costs(bench, case, bare, lambda: {"p50": bare.run(), "seconds": bench.seconds})

    rounds = [one_round() for _ in range(bench.rounds)]
    floor = {name: median(it[name] for it in rounds) for name in rounds[0]}
    bench.judge(f"  a bare journal, {rate:.0f} requests/s of {batches:.0f} batches: p50", "ms", floor["p50"])
    for figure in ("CPU", "device writes"):
        bench.judge(f"    {figure}", UNITS[figure], floor[figure])
    times = ours["device writes"] / floor["device writes"]
    bench.judge("  Milena's device writes beside it", "times", times, case.aims.get("device writes"))


def full_speed(bench: Bench, sides: Sequence[Side]) -> None:
    common = {"partitions": 6, "replicas": len(sides[0].pids), "acks": "all", "configs": FLUSHED}
    each = measures.produce_as_much_as_goes
    each(bench, sides, 1024, "none", command="produce", label="flushed, 2 producers", producers=2, **common)
    each(bench, sides, 1024, "none", command="ready-made", label="flushed, ready-made requests", **common)
