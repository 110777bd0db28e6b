"""One Java consumer of many partitions, of which few get records: what the quiet partitions cost."""

from collections.abc import Sequence

from goals import TARGETS
from host import cpu_seconds
from java_client import Load, java_client
from rounds import SHARE_OF_RATE, Figures, Side
from table import Bench

WIDTHS = (100, 3_000)
RATE = 200
# At RATE a JVM would need minutes to call its code often enough to compile it. This warms the client too.
OPENING_RATE = 3_000


def run(bench: Bench, sides: Sequence[Side]) -> None:
    with java_client("Wide") as client:
        for width in WIDTHS:
            if bench.wanted(f"wide {width}"):
                compare(bench, sides, client, width)


def compare(bench: Bench, sides: Sequence[Side], client: Load, width: int) -> None:
    topics = {side.kind: bench.fresh_topic(side, width) for side in sides}

    def load(side: Side, rate: int, seconds: int) -> Figures:
        return client(side.address, topics[side.kind], rate, seconds)

    def measure(side: Side) -> Figures:
        before = cpu_seconds(side)
        done = load(side, RATE, bench.short_seconds)
        spent = cpu_seconds(side) - before
        return done | {
            "traffic": (done["sent"] + done["received"]) / done["seconds"] / 1000,
            "CPU": spent / done["seconds"] * 100,
            # A slow broker gets fewer fetches, so its share of a core stays the same while it warms up.
            "CPU for a fetch": spent / done["requests"] * 1e6,
            SHARE_OF_RATE: bench.short_seconds / done["seconds"],
        }

    what = f"Java consumer of {width:,} partitions, {RATE}/s"
    for side in sides:
        bench.say(f"{what}: {side.kind}, at first {OPENING_RATE:,}/s")
        load(side, OPENING_RATE, bench.seconds)
    figures = bench.alternate(what, sides, measure, costs=["CPU for a fetch"])
    bench.add(f"{what}: sent and received", "kB/s", figures["traffic"], target=TARGETS["wide consumer, traffic"])
    bench.add("  end to end p50", "ms", figures["p50_ms"], target=TARGETS.get(f"wide consumer of {width:,}, p50"))
    bench.add("  end to end p99", "ms", figures["p99_ms"])
    bench.add("  broker CPU", "% core", figures["CPU"])
    bench.add("  broker CPU for each fetch", "us", figures["CPU for a fetch"])
