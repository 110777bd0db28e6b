"""Many consumers that wait at the end of one partition: each record wakes them all."""

import time
from collections.abc import Sequence

from host import cpu_seconds
from rounds import Figures, Side
from table import Bench

CONSUMERS = 50
RATE = 200


def run(bench: Bench, sides: Sequence[Side]) -> None:
    def measure(side: Side) -> Figures:
        topic = bench.fresh_topic(side)
        before, began = cpu_seconds(side), time.monotonic()
        done = bench.drive("fan-out", side, topic, consumers=CONSUMERS, rate=RATE, seconds=bench.short_seconds)
        spent = cpu_seconds(side) - before
        done |= {"CPU": spent / (time.monotonic() - began) * 100, "CPU for a fetch": spent / done["fetches"] * 1e6}
        bench.forget_topic(side, topic)
        return done

    what = f"{CONSUMERS} consumers at the end of a partition, {RATE}/s"
    figures = bench.alternate(what, sides, measure, costs=["CPU for a fetch"])
    bench.add(f"{what}: end to end p50", "ms", figures["p50_ms"])
    bench.add("  end to end p99", "ms", figures["p99_ms"])
    bench.add("  broker CPU", "% core", figures["CPU"])
    bench.add("  broker CPU for each fetch", "us", figures["CPU for a fetch"])
