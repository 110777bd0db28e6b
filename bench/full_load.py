"""Three brokers of Milena under writes as fast as the disk takes them: whether anything breaks, and the memory that it takes."""

import os
import time

import cluster
from goals import AIMS
from host import memory_mib

PARTITIONS = 6
# Enough per partition that the disk has to take it before it is deleted.
SETTINGS = {
    "log.retention.bytes": 512 << 20,
    "log.segment.bytes": 128 << 20,
    "log.retention.check.interval.ms": 2_000,
    "log.segment.delete.delay.ms": 1_000,
}


def run(bench, folder):
    side = cluster.Cluster(folder, "milena")
    for node in side.nodes:
        node.settings |= SETTINGS
    with side:
        topic = bench.fresh_topic(side, PARTITIONS, 3)
        before = standing(side, topic)
        records, errors, waited, began = 0, 0, 0.0, time.monotonic()
        while time.monotonic() < began + bench.full_load_seconds:
            bench.say(
                f"full load: {time.monotonic() - began:.0f} of {bench.full_load_seconds} s"
            )
            stalls = disk_wait_seconds()
            sent = bench.drive(
                "produce", side, topic, size=32_768, count=200_000, acks="all"
            )
            waited += disk_wait_seconds() - stalls
            records += sent["records"]
            errors += sent["connection_errors"]
        took = time.monotonic() - began
        after = standing(side, topic)
        bench.judge(
            "full load, 1 producer, 32 KiB, acks=all", "MiB/s", records * 32 / 1024 / took
        )
        bench.judge(
            "  share of the time in which a task waited for the disk",
            "%",
            waited / took * 100,
        )
        bench.judge(
            "  leader epochs and controllers that changed",
            "",
            changes(before, after),
            aim=0,
        )
        bench.judge("  connections that the producer lost", "", errors, aim=0)
        peak = memory_mib(side, "VmHWM")
        bench.judge(
            "  resident memory, highest, sum of three",
            "MiB",
            peak,
            aim=AIMS["memory under full load, MiB"],
        )


def standing(side, topic):
    """Who leads the quorum and each partition, with the epochs: a change that was taken back shows as well."""
    asked = [
        {"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}
    ]
    quorum = ask(side, "DescribeQuorum", 1, topics=asked)["topics"][0]["partitions"][0]
    (found,) = ask(
        side, "Metadata", 7, topics=[{"name": topic}], allow_auto_topic_creation=False
    )["topics"]
    leaders = {
        it["partition_index"]: (it["leader_id"], it["leader_epoch"])
        for it in found["partitions"]
    }
    return leaders | {"controller": (quorum["leader_id"], quorum["leader_epoch"])}


def ask(side, name, version, **fields):
    with cluster.Peer(side.nodes[0].address, patience=60) as peer:
        return peer.ask(name, version, **fields)


def changes(before, after):
    return sum(before[key] != after[key] for key in before)


def disk_wait_seconds():
    """Time in which at least one task of this machine waited for a disk, as the kernel counts it."""
    if not os.path.exists("/proc/pressure/io"):
        return 0.0
    with open("/proc/pressure/io") as pressure:
        some = next(line for line in pressure if line.startswith("some"))
    return int(some.rsplit("total=", 1)[1]) / 1e6
