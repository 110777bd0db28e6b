"""The part of the probe about share groups (KIP-932): members, offsets and settings."""

from collections.abc import Callable
from typing import Any

from harness import probe_share_records
from harness.probe_consumer_groups import TOPIC, joining
from harness.probed_share_group import ProbedShareGroup, first_records
from harness.share_sessions import (
    ACCEPT,
    settings_fields,
)


def share_groups(o: Any, make: Callable[..., None]) -> None:
    for scenario in SCENARIOS:
        group = ProbedShareGroup(
            o, scenario.__name__, make, 2 if scenario is membership else 1
        )
        scenario(group)
        for session in group.sessions.values():
            session.disconnect()


def malformed_heartbeats(g: ProbedShareGroup) -> None:
    for name, value in [
        ("group_id", ""),
        ("member_id", ""),
        ("member_id", "m" * 37),
        ("rack_id", ""),
        ("subscribed_topic_names", None),
        ("subscribed_topic_names", []),
        *(("member_epoch", epoch) for epoch in (-2, -1, 1)),
    ]:
        g.join(f"{name}={value}", "a", **{name: value})
    g.describe("nothing was created")
    g.ask("empty id", "ShareGroupDescribe", 1, group_ids=[""])


def membership(g: ProbedShareGroup) -> None:
    g.configure(assignment_interval_ms=0, heartbeat_interval_ms=7_000)
    g.join("first answer", "a", rack_id="r1")
    g.settle(a=2)
    g.beat("at rest", "a")
    g.join("joins again", "a", rack_id="r1")
    g.describe("alone")
    first = g.epochs["a"]
    for member, counts in (
        ("b", {"a": 1, "b": 1}),
        ("c", {}),
        ("d", {"a": 1, "b": 1, "c": 1, "d": 1}),
    ):
        g.heartbeat(member, member_epoch=0, subscribed_topic_names=[g.name])
        g.settle(**counts)
        g.heartbeat("a")
    g.note("two members for each partition", sorted(g.assigned.values()))
    g.note("epoch long past", g.heartbeat("a", member_epoch=first)["error_code"])
    g.beat("future epoch", "a", member_epoch=99)
    g.beat("stranger", "x")
    g.beat("stranger leaves", "x", member_epoch=-1)
    for member in "bcd":
        g.beat(f"{member} leaves", member, member_epoch=-1)
    g.settle(a=2)
    g.beat("missing topic", "a", subscribed_topic_names=["never-made"])
    g.describe("without partitions")
    g.beat("no topics", "a", subscribed_topic_names=[])
    g.ask("delete with members", "DeleteGroups", 2, groups_names=[g.name])
    g.beat("a leaves", "a", member_epoch=-1)
    g.describe("empty")
    g.offsets("offsets stay")
    g.ask("delete", "DeleteGroups", 2, groups_names=[g.name])
    g.describe("deleted")
    g.offsets("offsets are gone")


def offsets(g: ProbedShareGroup) -> None:
    named = [{"topic_name": g.name, "partitions": [0]}]
    g.offsets("no group")
    g.offsets("no group, by name", named)
    g.delete_offsets("delete, no group")
    g.alter_offset("alter, empty id", 0, group_id="")
    g.delete_offsets("delete, empty id", group_id="")
    g.ask(
        "describe, empty id",
        "DescribeShareGroupOffsets",
        1,
        groups=[{"group_id": "", "topics": None}],
    )
    g.write(5, 5)
    g.alter_offset("alter creates the group", 3)
    g.describe("created")
    g.offsets("altered")
    g.offsets("by name", named)
    g.offsets("unknown topic", [{"topic_name": "never-made", "partitions": [0]}])
    g.offsets("no topics", [])
    g.alter_offset("alter, unknown topic", 0, topic="never-made")
    g.alter_offset("alter, unknown partition", 0, partition=7)
    g.start()
    g.fetch("from inside a batch", "a")
    g.acknowledge("accepted", "a", (3, 6, ACCEPT), (8, 8, ACCEPT))
    g.alter_offset("alter with members", 0)
    g.delete_offsets("delete with members")
    g.leave("a")
    g.alter_offset("alter back", 1)
    g.offsets("altered back")
    g.start()
    g.note("counts start afresh", str(first_records(g)))
    g.leave("a")
    g.delete_offsets("delete, unknown topic", "never-made")
    g.delete_offsets("delete, topic that the group never read", TOPIC)
    g.delete_offsets("delete")
    g.offsets("deleted")
    g.describe("group stays")
    g.start()
    g.note("starts as a new group", str(first_records(g)))
    g.o.answer("DeleteTopics", 5, topic_names=[g.name], timeout_ms=30_000)
    g.settle(a=0)
    g.offsets("topic is deleted")


def other_apis(g: ProbedShareGroup) -> None:
    """Requests of the other kinds of group, to a share group with a member and without."""
    g.start()
    member = {"group_id": g.name, "member_id": "a", "generation_id": 1}
    offsets = [{"name": TOPIC, "partitions": [{"partition_index": 0}]}]
    for state in ("stable", "empty"):
        for version in (5, 6):
            g.ask(
                f"{state}/DescribeGroups {version}",
                "DescribeGroups",
                version,
                groups=[g.name],
            )
        g.ask(
            f"{state}/ConsumerGroupDescribe",
            "ConsumerGroupDescribe",
            1,
            group_ids=[g.name],
        )
        g.ask(
            f"{state}/ConsumerGroupHeartbeat",
            "ConsumerGroupHeartbeat",
            1,
            group_id=g.name,
            member_id="c",
            **joining(),
        )
        g.classic_join(f"{state}/JoinGroup", "")
        g.ask(f"{state}/Heartbeat", "Heartbeat", 2, **member)
        g.ask(f"{state}/SyncGroup", "SyncGroup", 2, assignments=[], **member)
        g.ask(f"{state}/LeaveGroup", "LeaveGroup", 2, group_id=g.name, member_id="a")
        g.commit(f"{state}, tool", "", -1, 0)
        g.commit(f"{state}, member", "a", g.epochs["a"], 0)
        g.ask(
            f"{state}/OffsetFetch",
            "OffsetFetch",
            9,
            groups=[{"group_id": g.name, "member_epoch": -1, "topics": None}],
            require_stable=False,
        )
        g.ask(
            f"{state}/OffsetDelete", "OffsetDelete", 0, group_id=g.name, topics=offsets
        )
        g.heartbeat("a", member_epoch=-1)
    listed = g.o.answer("ListGroups", 4, states_filter=["Empty"])["groups"]
    g.note("listed without types", [it for it in listed if it["group_id"] == g.name])


def other_groups(g: ProbedShareGroup) -> None:
    """Requests of share groups, to groups of the other kinds."""
    for kind in ("classic", "consumer", "offsets only"):
        g.name = f"share-meets-{kind}"
        if kind == "classic":
            g.classic_start()
        elif kind == "consumer":
            g.o.answer(
                "ConsumerGroupHeartbeat", 1, group_id=g.name, member_id="c", **joining()
            )
        else:
            g.commit(kind, "", -1, 0)
        g.join(f"{kind}/join", "a", subscribed_topic_names=[TOPIC])
        g.beat(f"{kind}/heartbeat", "a")
        g.beat(f"{kind}/leave", "a", member_epoch=-1)
        g.describe(f"{kind}/describe")
        g.offsets(f"{kind}/describe offsets")
        g.alter_offset(f"{kind}/alter offsets", 0, topic=TOPIC)
        g.delete_offsets(f"{kind}/delete offsets", TOPIC)


def settings(g: ProbedShareGroup) -> None:
    g.note("defaults", g.settings())
    for name, values in {
        "session.timeout.ms": (44_999, 45_000, 60_000, 60_001),
        "heartbeat.interval.ms": (4_999, 5_000, 15_000, 15_001),
        "assignment.interval.ms": (-2, 0, 15_000, 15_001),
        "record.lock.duration.ms": (999, 1_000, 60_000, 60_001, "x"),
        "delivery.count.limit": (1, 2, 10, 11),
        "partition.max.record.locks": (99, 100, 4_000, 4_001),
        "auto.offset.reset": (
            "none",
            "EARLIEST",
            "by_duration",
            "by_duration:",
            "by_duration:1h",
            "by_duration:-PT1H",
            "by_duration:P1M",
            "by_duration:P2DT3H4M5.5S",
            "by_duration:pt1h",
        ),
        "isolation.level": ("read_committed", "READ_COMMITTED", "x"),
        "renew.acknowledge.enable": ("FALSE", "x"),
        "no.such": (1,),
    }.items():
        for value in values:
            fields = settings_fields(g.name, {f"share.{name}": value}) | {
                "validate_only": True
            }
            (answer,) = g.o.answer("IncrementalAlterConfigs", 1, **fields)["responses"]
            g.note(f"{name}={value}", answer["error_code"])


SCENARIOS = (
    malformed_heartbeats,
    membership,
    offsets,
    other_apis,
    other_groups,
    settings,
    *probe_share_records.SCENARIOS,
)
