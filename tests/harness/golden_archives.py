"""The archives in tests/upgrades/golden, as clusters that can be started."""

import json
import pathlib
import subprocess
from collections.abc import Iterable
from typing import Any

from harness.archives import extract
from harness.broker import MILENA, REPO
from harness.cluster import Cluster
from harness.golden import brokers, nodes, tool

ARCHIVES = sorted((REPO / "tests/upgrades/golden").glob("*.tar.gz"))


def archive_of(commit: str, state: str = "cluster-killed") -> pathlib.Path:
    """The archive that this commit has written, by default that of three brokers."""
    (archive,) = (path for path in ARCHIVES if path.name.endswith(f"-{commit}-{state}.tar.gz"))
    return archive


def unpacked(archive: pathlib.Path, folder: pathlib.Path) -> tuple[Cluster, dict[str, Any]]:
    """The brokers of an archive, not started, and what must be read there."""
    extract(archive, folder)
    expected = json.loads((folder / "expected.json").read_text())
    cluster = brokers(folder, expected.pop("nodes"), expected.pop("controllers", 0))
    for node, broker in nodes(cluster).items():
        (folder / f"node{node}").rename(broker.data)
        if (folder / "store").exists():
            broker.settings["milena.tier.store"] = f"file://{folder}/store"
    del expected["killed"], expected["build"]
    return cluster, expected


def schemas(cluster: Cluster, subjects: Iterable[str]) -> dict[str, str]:
    """The latest schema of each subject, as `schemas` in expected.json."""
    command = [MILENA, "schema", "get", "-b", cluster.bootstrap]
    return {subject: subprocess.check_output([*command, subject], text=True, timeout=60) for subject in subjects}


def access(cluster: Cluster) -> dict[str, list[Any]]:
    """Users, permissions, groups and the start offsets of the share group `jobs`, as `access` in expected.json."""

    def lines(command: str) -> list[str]:
        return sorted(" ".join(line.split()) for line in tool(cluster, command) if line.strip())

    offsets = lines("kafka-share-groups --describe --group jobs")
    return {
        "users": lines("kafka-configs --describe --entity-type users"),
        "acls": lines("kafka-acls --list"),
        "groups": lines("kafka-groups --list"),
        "share": [line.split()[:4] for line in offsets if line.startswith("jobs ")],
    }
