#!/usr/bin/env python3
"""Writes a golden archive: data directories of one build, and what must be read in them.

Run it with the tests' own Python, which has confluent-kafka:

    .cache/venv-current/bin/python tests/upgrades/make_golden.py BINARY tests/upgrades/golden/NAME.tar.gz
"""

import argparse
import json
import pathlib
import subprocess
import sys
import tarfile
import tempfile
import time
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from harness import golden
from harness.cluster import MILENA, Cluster
from harness.commands import run
from harness.golden_archives import unpacked
from harness.golden_queues import add_delayed_records, add_streams_group, streams_group
from harness.golden_teams import add_teams
from harness.golden_undo import add_replacement, add_slips
from harness.inventory import inventory
from harness.journal import journalled, lose_power
from harness.levels import MANUAL, stored_level
from harness.waiting import until

SWITCHES = {
    "killed": "end the brokers by kill -9",
    "users": "add a user, a quota and permissions",
    "consumers": "add a group of the consumer protocol",
    "shares": "add a share group with accepted and released records",
    "queues": "add a share group with order and delays, and a streams group",
    "undo": "add a deleted topic, a protected topic and a reset that can be undone",
    "teams": "with --users: add budgets, and permissions for the groups of tokens",
    "journal": "with --killed and one broker: add records that only the journal has",
    "replaced": "add a restored topic that has replaced one with a group's offset",
    "ranges": "below level 9, without --users: add ACLs whose host is a range of addresses",
}


def fill(cluster: Cluster, asked: argparse.Namespace) -> dict[str, Any]:
    """Adds all that the inventory shows, and returns what must be read."""
    golden.Writer(cluster.bootstrap, len(cluster.brokers), "later-" if asked.earlier else "").fill()
    expected: dict[str, Any] = {}
    if asked.undo:
        expected["undone"] = add_slips(cluster)
    if asked.replaced:
        add_replacement(cluster)
        expected["replaced"] = True
    if asked.consumers:
        golden.add_consumer_group(cluster)
    if asked.queues:
        add_delayed_records(cluster)
        add_streams_group(cluster)
        expected["delayed_records"] = True
    # Cleaning and the snapshots of producers run a moment later.
    time.sleep(3)
    return expected


def groups_and_users(cluster: Cluster, asked: argparse.Namespace) -> dict[str, Any]:
    """Adds the rest, and returns what must be read."""
    expected: dict[str, Any] = {}
    if asked.consumers:
        expected["consumer_group"] = golden.consumer_group(cluster)
    if asked.queues:
        expected["streams_group"] = streams_group(cluster)
    if asked.shares:
        expected["share_group"] = golden.share_group(cluster).leave_unfinished()
    if asked.ranges:
        golden.add_ranges(cluster)
    if asked.users:
        golden.add_security(cluster)
        if asked.teams:
            add_teams(cluster)
            expected["teams"] = True
        expected["security"] = golden.security(cluster)
    return expected


def make(root: pathlib.Path, asked: argparse.Namespace) -> None:
    if asked.earlier:
        cluster, expected = unpacked(asked.earlier, root)
    else:
        cluster, expected = golden.brokers(root, asked.nodes, asked.controllers), {}
    nodes = golden.nodes(cluster)
    for node in nodes.values():
        node.binary = asked.binary.resolve()
        node.settings |= MANUAL if asked.earlier else {}
    if asked.users or asked.ranges:
        golden.enable_authorizer(cluster)
    with cluster:
        if asked.level:
            feature = f"milena.level={asked.level}"
            run(MILENA, "kafka-features", "--bootstrap-server", cluster.bootstrap, "upgrade", "--feature", feature)
            until(lambda: {stored_level(it) for it in nodes.values()}, meets=lambda it: it == {asked.level})
        expected |= fill(cluster, asked)
        synced = journalled(cluster.brokers[1], "journalled") if asked.journal else {}
        expected |= inventory(cluster.bootstrap)
        expected |= groups_and_users(cluster, asked)
        if not asked.killed:
            for node in nodes.values():
                node.stop()
    if asked.journal:
        lose_power(cluster.brokers[1], synced)

    version = subprocess.check_output([asked.binary.resolve(), "--version"], text=True).strip()
    expected |= {"nodes": len(cluster.brokers), "killed": asked.killed, "build": version}
    if controllers := len(nodes) - len(cluster.brokers):
        expected["controllers"] = controllers
    (root / "expected.json").write_text(json.dumps(expected, indent=1, ensure_ascii=False))
    with tarfile.open(asked.archive, "w:gz") as packed:
        for number, node in nodes.items():
            packed.add(node.data, f"node{number}")
        if (root / "store").exists():
            packed.add(root / "store", "store")
        packed.add(root / "expected.json", "expected.json")
    print(f"{asked.archive}: {asked.archive.stat().st_size // 1024} KiB, {len(expected['uncommitted'])} partitions")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=pathlib.Path, help="build that writes the data")
    parser.add_argument("archive", type=pathlib.Path, help="file to be written")
    parser.add_argument("--nodes", type=int, default=1, help="brokers (default 1)")
    parser.add_argument("--controllers", type=int, default=0, help="dedicated controllers (default none)")
    parser.add_argument("--from", dest="earlier", type=pathlib.Path, help="begin with the nodes of this archive")
    parser.add_argument("--level", type=int, help="with --from: raise the level to this one first")
    for name, effect in SWITCHES.items():
        parser.add_argument(f"--{name}", action="store_true", help=effect)
    with tempfile.TemporaryDirectory(prefix="golden-") as folder:
        make(pathlib.Path(folder), parser.parse_args())
