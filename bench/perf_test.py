"""Kafka's own `kafka-producer-perf-test` with default settings, beside a bare program with a journal."""

import contextlib
import pathlib
import re
import subprocess
from collections.abc import Iterator
from statistics import median
from typing import NamedTuple

import device
from cluster import Cluster
from harness.broker import REPO, Broker
from harness.jvm import CURRENT, libraries
from host import back_memory, cpu_seconds
from rounds import Figures, Side
from table import Bench, prompt_deletion

PARTITIONS = 12
RECORD_BYTES = 1024
# For all brokers together.
RECORDS = 900_000


class Bare(NamedTuple):
    address: str
    pids: list[int]


def run(bench: Bench, folder: pathlib.Path) -> None:
    subprocess.run(["cc", "-O2", "-pthread", "-o", folder / "bare_bulk", REPO / "bench/bare_bulk.c"], check=True)
    for name, brokers in (("perf test one", 1), ("perf test three", 3)):
        if bench.wanted(name):
            with contextlib.ExitStack() as running:
                compare(bench, [running.enter_context(side(bench, it, brokers)) for it in bench.kinds], brokers)


def side(bench: Bench, kind: str, brokers: int) -> Side:
    if brokers > 1:
        return Cluster(bench.folder, kind, bench.binary(kind))
    return Broker(bench.folder / kind, prompt_deletion(kind), kind=kind, binary=bench.binary(kind))


def compare(bench: Bench, sides: list[Side], brokers: int) -> None:
    def measure(side: Side) -> Figures:
        topic = bench.fresh_topic(side, PARTITIONS, brokers)
        figures = produce(bench, side, topic)
        bench.forget_topic(side, topic)
        if side.kind != "milena":
            return figures
        with bare_brokers(bench, brokers) as bare:
            return figures | {f"bare {name}": it for name, it in produce(bench, bare, topic).items()}

    what = f"perf test, {RECORDS // brokers:,} records, replication factor {brokers}"
    figures = bench.alternate(what, sides, measure)
    for name, unit in (("records", "/s"), ("CPU", "s")):
        bench.add(f"{what}: {name}", unit, figures[name], larger_is_better=name == "records")
        ours, floor = (median(figures[it]["milena"]) for it in (name, f"bare {name}"))
        bench.judge("  a bare program", unit, floor)
        bench.judge("  Milena's cost beside it", "times", floor / ours if name == "records" else ours / floor, 1.3)


def produce(bench: Bench, side: Side, topic: str) -> Figures:
    java = ["java", "-XX:+UseSerialGC", "-Xmx512m", f"-Dlog4j2.configurationFile={REPO}/tests/java/log4j2.xml"]
    tool = ["-cp", libraries(CURRENT), "org.apache.kafka.tools.ProducerPerformance", "--topic", topic]
    load = [f"--num-records={RECORDS // len(side.pids)}", f"--record-size={RECORD_BYTES}", "--throughput=-1"]
    back_memory(RECORDS * RECORD_BYTES)
    with device.limited(bench.folder, side.pids, bench.writes_a_second):
        before = cpu_seconds(side)
        said = subprocess.check_output(
            [*java, *tool, *load, "--bootstrap-server", side.address], text=True, timeout=300
        )
        cpu = cpu_seconds(side) - before
    sent, rate = re.findall(r"(\d+) records sent, ([\d.]+) records/sec", said)[-1]
    assert int(sent) == RECORDS // len(side.pids), said
    return {"records": float(rate), "CPU": cpu}


@contextlib.contextmanager
def bare_brokers(bench: Bench, brokers: int) -> Iterator[Bare]:
    words = [f"{bench.folder}/bare_bulk", str(bench.folder), str(brokers), str(PARTITIONS)]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as bare:
        assert bare.stdout
        port, *pids = map(int, bare.stdout.readline().split())
        yield Bare(f"127.0.0.1:{port}", pids)
