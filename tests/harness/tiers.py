"""Tiered topics as clients and operators see them."""

import pathlib
from collections.abc import Callable
from time import monotonic
from typing import Any

from harness import wire
from harness.mirrors import LATEST
from harness.monitoring import milena_json
from harness.waiting import until

LARGEST_TIME, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING = -3, -4, -5, -6
# Brokers that upload, back up and delete at once.
EAGER = {
    "remote.log.manager.task.interval.ms": "200",
    "milena.tier.backup.interval.ms": "300",
    "milena.tier.delete.delay.ms": "1000",
    "log.initial.task.delay.ms": "0",
    "log.retention.check.interval.ms": "200",
    "log.cleaner.backoff.ms": "200",
}
BACKUP = {"milena.tier.backup": "true", "milena.tier.max.delay.ms": "0"}
# A topic that keeps nothing on the disk. Retention runs as often as the flushes.
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "0", "file.delete.delay.ms": "0", "flush.ms": "200"}


def in_folder(folder: pathlib.Path) -> dict[str, str]:
    return EAGER | {"milena.tier.store": f"file://{folder}"}


def listed(broker: Any, topic: str, time: int, partition: int = 0) -> tuple[int, int, int]:
    """Offset, timestamp and leader epoch; -1 for each that the broker does not know."""
    asked = [{"name": topic, "partitions": [{"partition_index": partition, "timestamp": time}]}]
    with wire.Peer(broker.address) as peer:
        found = peer.ask("ListOffsets", 11, replica_id=-1, topics=asked)["topics"][0]["partitions"][0]
    return found["offset"], found["timestamp"], found["leader_epoch"]


def wait_offset(broker: Any, topic: str, time: int, wanted: int, partition: int = 0) -> None:
    until(lambda: listed(broker, topic, time, partition)[0], meets=lambda it: it == wanted)


def wait_remote(broker: Any, topic: str, partition: int = 0) -> None:
    """Until no record is left on the leader's disk."""
    times = (EARLIEST_LOCAL, LATEST)
    until(lambda: [listed(broker, topic, it, partition)[0] for it in times], meets=lambda it: it[0] == it[1] > 0)


def status(broker: Any) -> Any:
    return milena_json(broker, "tier", "status")


def wait_backed_up(broker: Any, since: Callable[[], float]) -> None:
    """Until all records are uploaded, and settings and offsets are backed up as they were `since()` seconds ago."""

    def is_current(answer: tuple[float, Any]) -> bool:
        seconds, found = answer
        has_records = all(it["pending_bytes"] == it["unknown_partitions"] == 0 for it in found["topics"].values())
        return has_records and (found["backup_age_seconds"] or seconds) < seconds

    until(lambda: (since(), status(broker)), meets=is_current)


def backed_up(broker: Any) -> None:
    """Waits until all that has happened so far is backed up."""
    changed = monotonic()
    wait_backed_up(broker, lambda: monotonic() - changed)
