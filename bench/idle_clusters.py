"""Idle clusters of Milena: three voters, the rest plain brokers, ten partitions of three replicas for each."""

import pathlib
import re
import shutil
import statistics
import time
from functools import partial

from goals import AIMS
from harness.cluster import Cluster
from host import cpu_seconds_of, memory_mib
from rounds import Figures, LogWatch
from table import Bench

VOTERS = 3
PARTITIONS_EACH = 10
ALARMS = re.compile(rb"found dead|broker fenced")


class GrownCluster(Cluster):
    def __init__(self, folder: pathlib.Path, count: int, binary: str | None) -> None:
        super().__init__(folder, {"milena.http.listener": ""}, count, "milena", binary)
        self.address, self.nodes = self.bootstrap, list(self.brokers.values())
        for node in self.nodes:
            # A node that is not among the voters is then a plain broker.
            del node.settings["process.roles"]
            voters = node.settings["controller.quorum.voters"].split(",")[:VOTERS]
            node.settings["controller.quorum.voters"] = ",".join(voters)


def run(bench: Bench, folder: pathlib.Path) -> None:
    for count in bench.broker_counts:
        figures = bench.once_with_each_milena(f"{count} idle brokers", partial(measure, bench, folder, count))
        aim = AIMS.get(f"{count} idle brokers, % core")
        bench.add(f"{count} idle brokers, CPU of all", "% core", figures["all"], aim=aim)
        bench.add("  the busiest voter", "% core", figures["voter"])
        if count > VOTERS:
            bench.add("  a plain broker, mean", "% core", figures["plain"])
        bench.add("  resident memory of a broker, mean", "MiB", figures["memory"])
        bench.add("  log lines about dead or fenced brokers", "", figures["alarms"], aim=0)


def measure(bench: Bench, folder: pathlib.Path, count: int, kind: str) -> Figures:
    with GrownCluster(folder / kind, count, bench.binary(kind)) as cluster:
        bench.fresh_topic(cluster, count * PARTITIONS_EACH, 3)
        logs = LogWatch(cluster.nodes)
        time.sleep(bench.seconds)
        before, began = [cpu_seconds_of(node.pid) for node in cluster.nodes], time.monotonic()
        time.sleep(bench.seconds)
        if ended := [number for number, node in cluster.brokers.items() if not node.alive()]:
            raise RuntimeError(f"of {count} brokers these have ended: {ended}")
        seconds = time.monotonic() - began
        shares = [(cpu_seconds_of(node.pid) - it) / seconds * 100 for node, it in zip(cluster.nodes, before)]
        figures = {
            "all": sum(shares),
            "voter": max(shares[:VOTERS]),
            "plain": statistics.mean(shares[VOTERS:] or [0]),
            "memory": statistics.mean(memory_mib(node, "VmRSS") for node in cluster.nodes),
            "alarms": logs.count(ALARMS),
        }
    shutil.rmtree(folder / kind)
    return figures
