"""One round of a measure, with what was seen beside its figures that makes a comparison unfair."""

import contextlib
import os
import pathlib
import re
import signal
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import host

# A broker or a cluster: it has a `kind`, an `address` and `pids`.
Side = Any
Figures = dict[str, float]
Measure = Callable[[Side], Figures]

# Figures that a measure may return to have them judged: failures at the client, and the kept share of a paced rate.
ERRORS = "errors"
SHARE_OF_RATE = "share_of_rate"
LEAST_SHARE_OF_RATE = 0.9
# Of all cores. The kernel's own threads, which write files back, take a part of it.
MOST_FOR_OTHERS = 0.25
# In Kafka's words and in Milena's.
ISR_LINES = re.compile(rb"Shrinking ISR|ISR changed")


class Series(dict[str, list[float]]):
    """The rounds of one figure by the kind of the side, and the reasons why the sides cannot be compared."""

    def __init__(self, rounds: dict[str, list[float]], objections: Sequence[str]) -> None:
        super().__init__(rounds)
        self.objections = objections


class Round(NamedTuple):
    figures: Figures
    cpu_seconds: float
    # The part of it that a JVM spent on compiling.
    compiling_seconds: float
    objections: list[str]


class LogWatch:
    """What the brokers log from now on."""

    def __init__(self, nodes: Iterable[Any]) -> None:
        self.ends: dict[pathlib.Path, int] = {node.log: node.log.stat().st_size for node in nodes}

    def count(self, pattern: re.Pattern[bytes]) -> int:
        return sum(len(pattern.findall(log.read_bytes()[end:])) for log, end in self.ends.items())


def nodes_of(side: Side) -> list[Any]:
    return getattr(side, "nodes", [side])


@contextlib.contextmanager
def paused(sides: Iterable[Side]) -> Iterator[None]:
    """Idle clusters differ by a tenth of a core, which the measured side would pay for."""
    pids = [pid for it in sides for pid in it.pids]
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)
    # Their nodes find each other again.
    time.sleep(1 if pids else 0)


def take(measure: Measure, side: Side, sides: Sequence[Side], moves_replicas: bool) -> Round:
    pids = [pid for it in sides for pid in it.pids]
    logs, began, foreign = LogWatch(nodes_of(side)), time.monotonic(), host.foreign_cpu_seconds(pids)
    cpu, compiling = host.cpu_seconds(side), host.compiling_seconds(side)
    figures = measure(side)
    others = (host.foreign_cpu_seconds(pids) - foreign) / (time.monotonic() - began) / (os.cpu_count() or 1)
    seen = {
        "other processes took much of the machine": others > MOST_FOR_OTHERS,
        "a replica left the ISR": not moves_replicas and logs.count(ISR_LINES) > 0,
        "the client saw errors": figures.get(ERRORS, 0) > 0,
        "the paced rate was not kept": figures.get(SHARE_OF_RATE, 1) < LEAST_SHARE_OF_RATE,
    }
    objections = [what for what, is_so in seen.items() if is_so]
    return Round(figures, host.cpu_seconds(side) - cpu, host.compiling_seconds(side) - compiling, objections)
