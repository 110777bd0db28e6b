# suite: streams, part groups, needs java, beside others, covers group
"""The rules of streams groups, request by request. The full run holds Apache Kafka to the same tests.

`Differs` marks each answer in which the two differ; docs/internals/differences.md lists them.
"""

from typing import Any, NamedTuple

import pytest
from harness.broker import Broker
from harness.streams_groups import (
    MISSING_INTERNAL,
    MISSING_SOURCE,
    NO_TASKS,
    PROMPT,
    SHUTDOWN,
    WRONG_PARTITIONS,
    Member,
    committed,
    configure,
    counting,
    create,
    describe,
    internal,
    joining,
    partition_counts,
    processors,
    settle,
    subtopology,
    topology,
)
from harness.streams_wire import StreamsPeer
from harness.waiting import until
from test_refusals import CLUSTER, GROUP, OPERATIONS, SETTINGS, STRANGER, TOPIC, change, entry

SERVER_ERROR, UNKNOWN_MEMBER, TOPIC_DENIED, GROUP_DENIED, UNSUPPORTED, INVALID = -1, 25, 29, 30, 35, 42
NOT_EMPTY, NOT_FOUND, FULL, SUBSCRIBED, FENCED, UNRELEASED, STALE, INVALID_TOPOLOGY = 68, 69, 81, 86, 110, 111, 113, 130


class Differs(NamedTuple):
    milena: Any
    apache: Any


def on(node, wanted):
    return getattr(wanted, node.kind) if isinstance(wanted, Differs) else wanted


@pytest.fixture(scope="module", params=["milena", pytest.param("apache", marks=pytest.mark.full)])
def node(request, tmp_path_factory):
    settings = SETTINGS | PROMPT | {"group.streams.max.size": "3"}
    settings |= {"group.streams.min.heartbeat.interval.ms": "500", "group.streams.heartbeat.interval.ms": "500"}
    with (
        Broker(tmp_path_factory.mktemp("rules"), settings, kind=request.param) as node,
        StreamsPeer(node.address) as peer,
    ):
        kinds = ((TOPIC, "*"), (GROUP, "*"), (CLUSTER, "kafka-cluster"))
        change(
            peer, "CreateAcls", creations=[entry(kind, name, OPERATIONS["all"], "127.0.0.1") for kind, name in kinds]
        )
        create(peer, "any", {"in": 2})
        peer.ask("FindCoordinator", 4, key_type=0, coordinator_keys=["any"])
        until(lambda: describe(peer, "any")["error_code"] == NOT_FOUND, "no coordinator")
        yield node


@pytest.fixture
def peer(node):
    with StreamsPeer(node.address) as peer:
        yield peer


@pytest.fixture
def group(topic):
    return topic


@pytest.fixture
def member(peer, group):
    """The only member of a word count with two partitions."""
    create(peer, group, {"in": 2})
    member = Member(peer, group, counting(group))
    settle(member)
    return member


def join(peer, group, shape, member="b", **fields):
    return peer.ask("StreamsGroupHeartbeat", 1, **joining(group, shape, member) | fields)["error_code"]


def shaped(*subtopologies):
    return {"topology": topology(*subtopologies)}


def task(number, partition):
    return [{"subtopology_id": str(number), "partitions": [partition]}]


READER = subtopology(0, ["any-in"])
SIMPLE = topology(READER)
JOINS = {
    "valid": ({}, 0),
    "invalid name of a topic": (shaped(subtopology(0, ["a b"])), INVALID_TOPOLOGY),
    "internal topic of Kafka": (shaped(subtopology(0, ["__consumer_offsets"])), INVALID_TOPOLOGY),
    "names before fields": (shaped(subtopology(0, ["a b"])) | {"member_id": ""}, INVALID_TOPOLOGY),
    "pattern": (shaped(subtopology(0, patterns=["any-.*"])), INVALID),
    "empty group": ({"group_id": ""}, INVALID),
    "empty member": ({"member_id": ""}, INVALID),
    "empty instance": ({"instance_id": ""}, INVALID),
    "empty rack": ({"rack_id": ""}, INVALID),
    "epoch -3": ({"member_epoch": -3, "topology": None}, INVALID),
    "pause without instance": ({"member_epoch": -2, "topology": None}, INVALID),
    "no timeout": ({"rebalance_timeout_ms": -1}, INVALID),
    "no topology": ({"topology": None}, INVALID),
    **{f"no {role}": ({role: None}, INVALID) for role in NO_TASKS},
    **{f"has {role}": ({role: task(0, 0)}, INVALID) for role in NO_TASKS},
    "changelog with a count": (shaped(subtopology(0, ["any-in"], changelogs=[internal("c", 2)])), INVALID_TOPOLOGY),
    "epoch without a group": ({"member_epoch": 5, "topology": None}, Differs(UNKNOWN_MEMBER, NOT_FOUND)),
    "no source": (shaped(subtopology(0)), INVALID_TOPOLOGY),
    "no writer": (shaped(READER, subtopology(1, reads=["r"])), INVALID_TOPOLOGY),
    "loop": (
        shaped(subtopology(0, reads=["r"], writes=["s"]), subtopology(1, reads=["s"], writes=["r"])),
        INVALID_TOPOLOGY,
    ),
    "no process": ({"process_id": None}, 0),
    "subtopology twice": (shaped(READER, READER), Differs(INVALID_TOPOLOGY, SERVER_ERROR)),
    "tag twice": ({"client_tags": [{"key": "zone", "value": it} for it in "ab"]}, Differs(INVALID, SERVER_ERROR)),
    "index out of range": (
        shaped(subtopology(0, ["any-in"], joins=[([0, 1], [])])),
        Differs(INVALID_TOPOLOGY, SERVER_ERROR),
    ),
}


@pytest.mark.parametrize("version", [0, 1])
def test_joins_are_checked(node, peer, group, version):
    codes = {
        name: peer.ask("StreamsGroupHeartbeat", version, **joining(f"{group} {name}", SIMPLE) | fields)["error_code"]
        for name, (fields, _) in JOINS.items()
    }
    assert codes == {name: on(node, code) for name, (_, code) in JOINS.items()}
    assert {describe(peer, f"{group} {name}")["error_code"] for name, code in codes.items() if code} == {NOT_FOUND}


def test_heartbeats_are_checked(member, group):
    cases = {
        "topology": ({"topology": counting(group)}, INVALID),
        "some lists": ({"standby_tasks": None}, INVALID),
        "unknown member": ({"member_id": "other"}, UNKNOWN_MEMBER),
        "higher epoch": ({"member_epoch": member.epoch + 1}, FENCED),
        "unknown subtopology": ({"active_tasks": task(7, 0)}, INVALID),
        "beyond the count": ({"active_tasks": task(0, 2)}, INVALID),
        "negative partition": ({"standby_tasks": task(1, -1)}, INVALID),
        "task offsets": ({"task_offsets": [{"subtopology_id": "1", "partition": 0, "offset": 7}]}, 0),
        "no lists": (dict.fromkeys(NO_TASKS), 0),
    }
    codes = {name: member.ask(**fields)["error_code"] for name, (fields, _) in cases.items()}
    assert codes == {name: code for name, (_, code) in cases.items()}
    assert member.beat()["status"] == [] and member.active == ["0_0", "0_1", "1_0", "1_1"]


def test_previous_epoch_counts_only_for_tasks_that_the_member_has_kept(node, peer, group):
    first = Member(peer, group, SIMPLE)
    settle(first)
    epoch, tasks = first.epoch, first.tasks
    settle(first, Member(peer, group, SIMPLE, "b"))
    (kept,) = first.tasks["active_tasks"][0]["partitions"]
    assert first.commit("any-in", kept, 1) == 0
    assert first.commit("any-in", kept, 2, epoch=epoch) == 0
    assert first.commit("any-in", 1 - kept, 3, epoch=epoch) == STALE
    assert first.commit("any-in", kept, 4, epoch=first.epoch + 1) == STALE
    assert first.commit("any-in", kept, 5, version=8) == UNSUPPORTED
    assert committed(peer, group) == {("any-in", kept): 2}
    assert first.commit("any-in", 1 - kept, 6) == on(node, Differs(STALE, 0))
    assert first.ask(member_epoch=epoch)["error_code"] == 0
    assert first.ask(member_epoch=epoch, **tasks)["error_code"] == FENCED


def test_full_group_takes_only_its_members_back(peer, group):
    assert [join(peer, group, SIMPLE, it) for it in "abcda"] == [0, 0, 0, FULL, 0]


def test_only_an_empty_group_takes_another_topology(node, peer, group, member):
    assert member.commit(f"{group}-in", 0, 7) == 0
    assert join(peer, group, SIMPLE) == INVALID
    member.leave()
    assert join(peer, group, SIMPLE) == on(node, Differs(0, INVALID))
    # Milena also gives the group the start of the repartition topic, which was created while it subscribed.
    starts = {(f"{group}-repartition", it): 0 for it in range(2)}
    assert starts | committed(peer, group) == starts | {(f"{group}-in", 0): 7}


def test_only_an_empty_consumer_group_becomes_a_streams_group(node, peer, group):
    consumer = {"group_id": group, "member_id": "c"}
    fields = {"rebalance_timeout_ms": 9000, "subscribed_topic_names": ["any-in"], "topic_partitions": []}
    assert peer.ask("ConsumerGroupHeartbeat", 1, **consumer, **fields)["error_code"] == 0
    assert join(peer, group, SIMPLE) == describe(peer, group)["error_code"] == NOT_FOUND
    assert peer.ask("ConsumerGroupHeartbeat", 1, **consumer, member_epoch=-1)["error_code"] == 0
    assert join(peer, group, SIMPLE) == on(node, Differs(0, NOT_FOUND))


def test_running_group_and_its_offsets_are_not_deleted(peer, group, member):
    topics = [{"name": f"{group}-{it}", "partitions": [{"partition_index": 0}]} for it in ("in", "repartition")]
    answer = peer.ask("OffsetDelete", 0, group_id=group, topics=topics)
    assert [it["partitions"][0]["error_code"] for it in answer["topics"]] == [SUBSCRIBED] * 2
    assert peer.ask("DeleteGroups", 2, groups_names=[group])["results"][0]["error_code"] == NOT_EMPTY
    listed = peer.ask("ListGroups", 5, states_filter=[], types_filter=["streams"])["groups"]
    assert {"group_id": group, "protocol_type": "streams", "group_state": "Stable", "group_type": "streams"} in listed


def prefixed(group, part):
    """The subtopology with topics of this group's own."""
    plain = {key: [f"{group}-{it}" for it in part[key]] for key in ("source_topics", "repartition_sink_topics")}
    keys = ("state_changelog_topics", "repartition_source_topics")
    return part | plain | {key: [it | {"name": f"{group}-{it['name']}"} for it in part[key]] for key in keys}


A_TO_R, B_TO_S = subtopology(0, "a", writes="r"), subtopology(1, "b", writes="s")
# With the topics a and b of 2 and 3 partitions: the topology, the topics that are made, and the number of tasks.
LAYOUTS = {
    "largest input": (
        [subtopology(0, "ab", writes="r", changelogs="c"), subtopology(1, reads="r")],
        {"r": 3, "c": 3},
        6,
    ),
    "fixed count": ([A_TO_R, subtopology(1, reads=[internal("r", 4)], changelogs="c")], {"r": 4, "c": 4}, 6),
    "chain": ([subtopology(2, reads="s"), subtopology(1, reads="r", writes="s"), A_TO_R], {"r": 2, "s": 2}, 6),
    "joined with a source": ([A_TO_R, subtopology(1, "b", reads="r", joins=[([0], [0])])], {"r": 3}, 5),
    "joined with each other": ([A_TO_R, B_TO_S, subtopology(2, reads="rs", joins=[([], [0, 1])])], {"r": 3, "s": 3}, 8),
    "joined with a fixed one": (
        [A_TO_R, B_TO_S, subtopology(2, reads=[internal("r", 1), "s"], joins=[([], [0, 1])])],
        {"r": 1, "s": 1},
        6,
    ),
    "join by foreign key": (
        [
            subtopology(0, "a", reads="s", writes="r", joins=[([0], [0])]),
            subtopology(1, "b", reads="r", writes="s", joins=[([0], [0])]),
        ],
        {"r": 3, "s": 2},
        5,
    ),
    "source as changelog": ([subtopology(0, "a", changelogs="a")], {}, 2),
}
FAULTS = {
    "source missing": ([subtopology(0, "ax", changelogs="c")], MISSING_SOURCE, "x"),
    "joined sources differ": ([subtopology(0, "ab", changelogs="c", joins=[([0, 1], [])])], WRONG_PARTITIONS, "b"),
    "fixed count differs": (
        [A_TO_R, subtopology(1, "b", reads=[internal("r", 2)], joins=[([0], [0])])],
        WRONG_PARTITIONS,
        "r",
    ),
    "changelog too small": ([subtopology(0, "b", changelogs="a")], WRONG_PARTITIONS, "a"),
    "too many replicas": ([subtopology(0, "a", changelogs=[internal("c", replicas=5)])], MISSING_INTERNAL, "c"),
}


@pytest.mark.parametrize(("parts", "made", "tasks"), LAYOUTS.values(), ids=LAYOUTS)
def test_internal_topics_get_their_partition_counts(peer, group, parts, made, tasks):
    create(peer, group, {"a": 2, "b": 3})
    member = Member(peer, group, topology(*(prefixed(group, it) for it in parts)))
    settle(member)
    assert (partition_counts(peer, group), len(member.active)) == ({"a": 2, "b": 3} | made, tasks)


@pytest.mark.parametrize(("parts", "status", "named"), FAULTS.values(), ids=FAULTS)
def test_status_names_the_topic_that_keeps_a_group_from_running(peer, group, parts, status, named):
    create(peer, group, {"a": 2, "b": 3})
    member = Member(peer, group, topology(*(prefixed(group, it) for it in parts)))
    member.await_status(status, f"{group}-{named}")
    assert (describe(peer, group)["group_state"], member.active) == ("NotReady", [])
    assert partition_counts(peer, group) == {"a": 2, "b": 3}


def test_group_runs_once_its_source_exists_and_stops_when_it_grows(peer, group):
    changelog = internal(f"{group}-changelog", configs={"cleanup.policy": "compact"})
    member = Member(peer, group, topology(subtopology(0, [f"{group}-in"], changelogs=[changelog])))
    member.await_status(MISSING_SOURCE)
    # The client gives up after two of these intervals.
    assert member.beat()["heartbeat_interval_ms"] == 500
    create(peer, group, {"in": 2})
    settle(member)
    assert (member.active, member.statuses) == (["0_0", "0_1"], {})
    resource = {"resource_type": 2, "resource_name": changelog["name"], "configuration_keys": ["cleanup.policy"]}
    assert peer.ask("DescribeConfigs", 4, resources=[resource])["results"][0]["configs"][0]["value"] == "compact"
    peer.ask("CreatePartitions", 2, topics=[{"name": f"{group}-in", "count": 3, "assignments": None}], timeout_ms=9000)
    member.await_status(WRONG_PARTITIONS, changelog["name"])
    assert partition_counts(peer, group) == {"in": 3, "changelog": 2}


def test_each_permission_lets_a_member_one_step_further(node, peer, group):
    def allow(kind, operation, *names):
        change(peer, "CreateAcls", creations=[entry(kind, it, OPERATIONS[operation]) for it in names])

    create(peer, group, {"in": 2})
    shape = counting(group)
    with StreamsPeer(node.address, source=STRANGER) as stranger:
        assert join(stranger, group, shape) == describe(stranger, group)["error_code"] == GROUP_DENIED
        allow(GROUP, "describe", group)
        until(lambda: describe(stranger, group)["error_code"] == NOT_FOUND, "Describe on the group")
        assert join(stranger, group, shape) == GROUP_DENIED
        allow(TOPIC, "describe", f"{group}-in", f"{group}-repartition")
        allow(GROUP, "read", group, f"{group}-other")
        until(lambda: join(stranger, group, shape) == TOPIC_DENIED, "Read on the group")
        assert join(peer, f"{group}-other", SIMPLE) == 0
        hidden = describe(stranger, f"{group}-other")
        assert (hidden["error_code"], hidden["members"], hidden["topology"]) == (TOPIC_DENIED, [], None)
        allow(TOPIC, "describe", f"{group}-changelog")
        until(lambda: join(stranger, group, shape, "a") == 0, "Describe on the topics")
        member = Member(stranger, group, shape)
        member.await_status(MISSING_INTERNAL, "CREATE")
        assert f"{group}-changelog" in member.statuses[MISSING_INTERNAL]
        assert partition_counts(peer, group) == {"in": 2}
        allow(TOPIC, "create", f"{group}-repartition", f"{group}-changelog")
        settle(member)
    assert partition_counts(peer, group) == {"in": 2, "repartition": 2, "changelog": 2}


def test_standbys_are_in_other_processes_and_endpoints_name_them(node, peer, group):
    configure(peer, group, "streams.num.standby.replicas", 1)
    # Apache Kafka fails to list the endpoints of a group that is not ready.
    create(peer, group, {"in": 3, "repartition": 3, "changelog": 3})
    members = [
        Member(peer, group, counting(group), name, process_id=str(port), user_endpoint={"host": "here", "port": port})
        for name, port in (("a", 40_001), ("b", 40_001), ("c", 40_002))
    ]
    settle(*members)
    a, b, c = members
    assert [len(it.active) for it in members] == [2, 2, 2]
    for process in ([a, b], [c]):
        stateful = [task for it in process for task in it.active + it.standby if task.startswith("1_")]
        assert sorted(stateful) == ["1_0", "1_1", "1_2"]
    ports = sorted(it["user_endpoint"]["port"] for it in a.endpoints)
    assert ports == on(node, Differs([40_001, 40_002], [40_001, 40_001, 40_002]))
    (of_c,) = (it for it in a.endpoints if it["user_endpoint"]["port"] == 40_002)
    assert sorted(f"1_{at}" for it in of_c["standby_partitions"] for at in it["partitions"]) == c.standby


def test_static_member_comes_back_to_its_tasks(peer, group):
    static, other = Member(peer, group, SIMPLE, instance_id="one"), Member(peer, group, SIMPLE, "b")
    settle(static, other)
    before = static.active, other.epoch
    assert join(peer, group, SIMPLE, "c", instance_id="one") == UNRELEASED
    static.beat(member_epoch=-2, instance_id="one")
    again = Member(peer, group, SIMPLE, "c", instance_id="one", process_id="process-a")
    settle(again, other)
    assert (again.active, other.epoch) == before


def test_request_to_shut_down_holds_until_the_group_is_empty(peer, group):
    first, second = (Member(peer, group, SIMPLE, it) for it in "ab")
    first.beat(member_epoch=-1, shutdown_application=True)
    second.await_status(SHUTDOWN)
    second.leave()
    assert SHUTDOWN not in Member(peer, group, SIMPLE).statuses


def test_processors_are_stored_without_a_plugin(node, peer, group, member):
    assert member.send_processors(processors(group)) == on(node, Differs(0, UNSUPPORTED))
    assert describe(peer, group)["topology_description"] is None
    stored = describe(peer, group, include_topology_description=True)["topology_description"]
    assert stored == on(node, Differs(processors(group), None))
