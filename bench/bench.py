"""Runs the load of bench/driver against both sides in turn, reads their CPU time and memory, prints the table.

Each measure is taken several times, the two sides taking turns, and the median is shown: on a shared machine the neighbours'
load is part of every figure, so trust the ratio more than either side of it.
"""

import argparse
import json
import os
import pathlib
import shutil
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests"))

import bare  # noqa: E402
import cluster  # noqa: E402
import delay  # noqa: E402
import device  # noqa: E402
import encrypted  # noqa: E402
import fetchers  # noqa: E402
import full_load  # noqa: E402
import idle_clusters  # noqa: E402
import partitions  # noqa: E402
import perf_test  # noqa: E402
import restart  # noqa: E402
import single  # noqa: E402
import tail  # noqa: E402
import transactions  # noqa: E402
from harness.broker import REPO  # noqa: E402
from table import Bench  # noqa: E402
from warmth import MOST_ROUNDS  # noqa: E402

# Parts that start what they need themselves, by their word for --only.
SEPARATE = {"full load": full_load, "delay": delay, "fetchers": fetchers, "bare": bare, "brokers": idle_clusters, "partitions": partitions, "perf test": perf_test, "restart": restart, "tail": tail}


def numbers(least, step=1):
    """The type of an argument that lists sizes."""

    def sizes(text):
        found = [int(word) for word in text.split(",")]
        if any(it < least or it % step for it in found):
            raise argparse.ArgumentTypeError(f"each must be at least {least}" + (f" and a multiple of {step}" if step > 1 else ""))
        return found

    return sizes


def main():
    parser = argparse.ArgumentParser(prog="bench/run")
    parser.add_argument("driver")
    parser.add_argument("--quick", action="store_true", help="one round of each, less data")
    parser.add_argument("--cluster", action="store_true", help="three brokers on each side instead of one, replication factor 3, acks=all")
    parser.add_argument("--transactions", action="store_true", help="one broker on each side: transactions, the cleaner, many producer ids")
    parser.add_argument("--tls", action="store_true", help="one broker on each side: the same load with and without TLS, the memory of encrypted connections")
    parser.add_argument("--all", action="store_true", help="one broker, then three, then transactions, then TLS")
    parser.add_argument("--only", help="only measures whose name begins so, separated by commas; the top of bench/run lists the names")
    parser.add_argument("--against", default="apache", help="the other side: apache, none, or the path of another binary of Milena")
    parser.add_argument("--seconds", type=int, help="length of a round of latency and commits (10)")
    parser.add_argument("--rounds", type=int, help="rounds of each measure (3); a difference of a few percent needs many")
    parser.add_argument("--warm-up-rounds", type=int, help=f"most rounds in which Kafka may get warm, for each load ({MOST_ROUNDS})")
    parser.add_argument("--brokers", type=numbers(idle_clusters.VOTERS), help="sizes of the idle clusters (3,9,18,30)")
    parser.add_argument("--partitions", type=numbers(partitions.PER_TOPIC, partitions.PER_TOPIC), help="numbers of partitions on one broker (10000,100000)")
    parser.add_argument("--round-trip-ms", type=int, default=20, help="between two brokers, for the measure delay (20)")
    parser.add_argument("--cloud-disk", action="store_true", help="2 ms for each sync; for the measures perf test and usual flushed, 3,000 writes a second too")
    parser.add_argument("--out", default=str(REPO / "target/bench.json"))
    arguments = parser.parse_args()
    if arguments.against != "apache" and (arguments.all or arguments.transactions or arguments.tls):
        parser.error("--against works with one broker and with --cluster")
    if arguments.against not in ("apache", "none") and not os.access(arguments.against, os.X_OK):
        parser.error(f"--against: {arguments.against} is not a program; a relative path begins at the repository")
    bench = Bench(arguments.driver, arguments)
    if arguments.all:
        parts = (single, tail, cluster, delay, full_load, transactions, encrypted)
    elif arguments.cluster:
        parts = (cluster, delay, full_load)
    elif arguments.transactions or arguments.tls:
        parts = (transactions if arguments.transactions else encrypted,)
    else:
        parts = (single, tail)
    if arguments.only:
        parts = [part for part in parts if part not in SEPARATE.values() and bench.wanted_beyond(*SEPARATE)]
        parts += [part for word, part in SEPARATE.items() if any(word.startswith(it) or it.startswith(word) for it in bench.only)]
    if arguments.cloud_disk:
        device.slow_down_syncs()
        bench.writes_a_second = device.CLOUD_WRITES
    bench.head()
    for part in parts:
        folder = bench.folder = pathlib.Path(tempfile.mkdtemp(prefix="milena-bench-"))
        bench.say(f"{part.__doc__} Load average {os.getloadavg()[0]:.1f}.")
        try:
            part.run(bench, folder)
        finally:
            shutil.rmtree(folder, ignore_errors=True)
    out = pathlib.Path(arguments.out)
    out.parent.mkdir(parents=True, exist_ok=True)
    machine = {"load_average": os.getloadavg(), "cores": os.cpu_count(), "kernel": os.uname().release, "seconds_since_epoch": int(time.time())}
    out.write_text(json.dumps({"machine": machine, "against": arguments.against, "profile": bench.profile, "rounds": bench.rounds, "notes": bench.notes, "rows": bench.rows}, indent=1))
    print(f"written to {out}")


if __name__ == "__main__":
    main()
