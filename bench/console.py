"""The console at 10,000 partitions and 1,000 groups: the time of each page, and what ten viewers cost their broker.

MILENA_BIN=target/release/milena .cache/venv-current/bin/python bench/console.py
"""

import argparse
import concurrent.futures
import pathlib
import statistics
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests"))

from harness.cluster import Cluster
from harness.console import QUESTIONS, console_of, fill, request, with_consoles
from host import cpu_seconds, memory_mib

VIEWERS = 10
# As often as a page refreshes itself.
INTERVAL_S = 5
PAGES = list(QUESTIONS.values())


def load_ms(console: str, path: str, words: str) -> float:
    began = time.monotonic()
    status, text = request(console + path)
    assert status == 200 and words in text, (path, text)
    return (time.monotonic() - began) * 1000


def view(console: str, viewer: int, began: float, seconds: int) -> list[float]:
    """Each viewer goes from page to page."""
    times = []
    for step in range(seconds // INTERVAL_S):
        time.sleep(max(0, began + (step + viewer / VIEWERS) * INTERVAL_S - time.monotonic()))
        times.append(load_ms(console, *PAGES[(viewer + 5 * step) % len(PAGES)]))
    return times


def cost(cluster: Cluster, name: str, viewers: int, seconds: int) -> str:
    """A row with CPU and memory of the broker that serves the console, and of another one."""
    brokers = [cluster.brokers[1], cluster.brokers[2]]
    began, before, memory = time.monotonic(), [cpu_seconds(it) for it in brokers], []
    with concurrent.futures.ThreadPoolExecutor(VIEWERS) as pool:
        views = [pool.submit(view, console_of(brokers[0]), it, began, seconds) for it in range(viewers)]
        while time.monotonic() < began + seconds:
            memory.append([memory_mib(it, "VmRSS") for it in brokers])
            time.sleep(0.1)
        times = [ms for it in views for ms in it.result()]
    took = time.monotonic() - began
    cells = [
        f"{100 * (cpu_seconds(it) - cpu) / took:.1f} % | {max(mib):.0f} MiB"
        for it, cpu, mib in zip(brokers, before, zip(*memory))
    ]
    return f"| {name} | {' | '.join(cells)} | {f'{max(times):.0f} ms' if times else ''} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--replicas", type=int, default=3)
    replicas = parser.parse_args().replicas
    with tempfile.TemporaryDirectory() as folder, with_consoles(pathlib.Path(folder)) as cluster:
        fill(cluster, replicas)
        time.sleep(INTERVAL_S)
        idle = cost(cluster, "no viewer", 0, 10)
        print("| page | median | slowest of 5 |\n|---|---|---|")
        for question, page in QUESTIONS.items():
            times = [load_ms(console_of(cluster.brokers[1]), *page) for _ in range(5)]
            print(f"| {question} | {statistics.median(times):.0f} ms | {max(times):.0f} ms |", flush=True)
        print(
            "\n| | serving broker: one core | most memory | other broker: one core | most memory | slowest page |\n|---|---|---|---|---|---|"
        )
        print(idle, cost(cluster, "ten viewers", VIEWERS, 25), sep="\n")


if __name__ == "__main__":
    main()
