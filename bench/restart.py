"""A start of one broker after kill -9, with 200 logs of 20 MiB."""

import pathlib
import shutil
import time
from functools import partial

from harness.broker import Broker
from host import io_bytes
from rounds import Figures
from table import Bench

LOGS = 200
KIB_EACH = 20 << 10
# Seconds between the last record and the kill. An idle log gets a producer snapshot.
PAUSES = {"at once": 0, "when idle": 12}


def run(bench: Bench, folder: pathlib.Path) -> None:
    figures = bench.once_with_each_milena("start after a kill", partial(measure, bench, folder))
    for when in PAUSES:
        bench.add(f"start after a kill {when}, {LOGS} logs of 20 MiB", "s", figures[when])
        bench.add("  read of each log", "MiB", figures[f"{when} read"])


def measure(bench: Bench, folder: pathlib.Path, kind: str) -> Figures:
    figures: Figures = {}
    with Broker(folder / kind, kind=kind, binary=bench.binary(kind)) as broker:
        bench.drive("ready-made", broker, bench.fresh_topic(broker, LOGS), size=1024, count=LOGS * KIB_EACH)
        for when, pause in PAUSES.items():
            time.sleep(pause)
            broker.kill()
            began = time.monotonic()
            broker.start()
            figures |= {when: time.monotonic() - began, f"{when} read": io_bytes(broker, "rchar") / LOGS / (1 << 20)}
    shutil.rmtree(folder / kind)
    return figures
