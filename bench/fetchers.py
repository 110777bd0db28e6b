"""Replication with one fetcher and with four, where each connection is limited."""

import pathlib
import statistics
import subprocess

import delay
from table import Bench

BYTES_PER_SECOND = 20_000_000
# Each has five requests of 64 KiB under way. With fewer partitions the producers would be the limit.
PARTITIONS = 32


def run(bench: Bench, folder: pathlib.Path) -> None:
    if delay.is_possible(bench):
        one, four = (megabytes_per_second(bench, folder / str(count), count) for count in (1, 4))
        bench.judge("replicated over limited connections, one fetcher", "MB/s", one)
        bench.judge("  four fetchers", "MB/s", four)
        bench.judge("  four beside one", "times", four / one)


def megabytes_per_second(bench: Bench, folder: pathlib.Path, fetchers: int) -> float:
    with delay.cluster(bench, folder, "milena", {"num.replica.fetchers": str(fetchers)}) as side:
        # A connection carries one buffer in each round trip. The fetchers connect when the topic is created.
        size = BYTES_PER_SECOND * bench.round_trip_ms // 1000
        limit = [*side.brokers[1].namespace.prefix, "tee", "/proc/sys/net/ipv4/tcp_wmem"]
        subprocess.run(limit, input=f"4096 {size} {size}", text=True, capture_output=True, check=True)
        side.enter()
        side.create("t", assignment=[[1, 2]] * PARTITIONS)
        rounds = [bench.drive("ready-made", side, "t", size=1024, count=100_000, acks="all") for _ in range(3)]
    return statistics.median(it["records"] * 1024 / it["seconds"] / 1e6 for it in rounds)
