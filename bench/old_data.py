"""A consumer that reads old data from the disk, and whether a paced producer of another topic notices it."""

import os
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from host import GIB, back_memory, cpu_seconds, disk_read_bytes
from measures import PACED
from rounds import SHARE_OF_RATE, Figures, Side
from table import Bench


def run(bench: Bench, sides: Sequence[Side]) -> None:
    old = {side.kind: bench.fresh_topic(side) for side in sides}
    for side in sides:
        bench.drive("ready-made", side, old[side.kind], count=2 * bench.megabytes * 1_000)

    def measure(side: Side) -> Figures:
        topic = bench.fresh_topic(side)
        evict(side, old[side.kind])
        back_memory(2 * bench.megabytes << 20)
        alone = bench.drive("latency", side, topic, seconds=bench.short_seconds, **PACED)
        before, from_disk, began, read = cpu_seconds(side), disk_read_bytes(side), time.monotonic(), 0
        with ThreadPoolExecutor(1) as pool:
            producer = pool.submit(bench.drive, "latency", side, topic, seconds=bench.short_seconds, **PACED)
            while not producer.done():
                read += bench.drive("ready-made-fetch", side, old[side.kind])["bytes"]
                evict(side, old[side.kind])
        beside = producer.result()
        figures = {
            "alone": alone["p99_ms"],
            "beside": beside["p99_ms"],
            "rate": read / (time.monotonic() - began) / 1e6,
            "from disk": (disk_read_bytes(side) - from_disk) / read * 100,
            "CPU": (cpu_seconds(side) - before) / (read / GIB),
            SHARE_OF_RATE: beside[SHARE_OF_RATE],
        }
        bench.forget_topic(side, topic)
        return figures

    figures = bench.alternate("old data", sides, measure, costs=["CPU"])
    bench.add("a consumer reads old data, ready-made requests", "MB/s", figures["rate"], True)
    bench.add("  share that the broker read from the disk", "%", figures["from disk"], True)
    bench.add(f"  produce latency p99 at {PACED['rate']:,}/s, without that consumer", "ms", figures["alone"])
    bench.add("  the same beside it", "ms", figures["beside"])
    for side in sides:
        bench.forget_topic(side, old[side.kind])


def evict(broker: Side, topic: str) -> None:
    """Drops the topic's segments from the page cache. Only pages that are written back can go."""
    for path in broker.data.glob(f"{topic}-0/*.log"):
        with path.open("rb") as segment:
            os.fdatasync(segment)
            os.posix_fadvise(segment.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
