# suite: undo, part storage, needs java, beside others, covers metadata
"""Deleted topics and earlier offsets come back, and protected topics keep their records."""

import contextlib
import re
import shutil
import struct
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from harness import mirrors, tiers, wire
from harness.broker import KIND, Broker
from harness.cluster import Cluster
from harness.disks import small_disk
from harness.drivers import await_line
from harness.mirrors import EARLIEST, begin, commit, committed, create, offset, read, transactional, write
from harness.monitoring import PATIENT, milena, milena_json, scrape, values, with_http
from harness.share_groups import ShareGroup
from harness.tools import Tools
from harness.waiting import LIMIT, until
from test_delegation_tokens import Node
from test_disk import fill

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka has no undo")

UNKNOWN_TOPIC, INVALID_TOPIC, POLICY_VIOLATION, UNKNOWN_TOPIC_ID = 3, 17, 44, 100
REBALANCE_IN_PROGRESS = 27
TOPIC, BROKER = 2, 4
MIB = 1 << 20


@pytest.fixture(scope="module")
def single(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("single")
    with Cluster(folder, tiers.in_folder(folder / "store"), count=1) as single:
        yield single


@pytest.fixture
def node(single: Cluster) -> Broker:
    return single.brokers[1]


@pytest.fixture
def three(tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(
        tmp_path, PATIENT | {"milena.balance.enable": "false", "auto.create.topics.enable": "false"}
    ) as cluster:
        yield cluster


def run(broker: Broker, line: str, code: int = 0) -> str:
    done = milena(broker, *line.split(), code=code)
    return done.stdout + done.stderr


def ask(broker: Broker, api: str, version: int, **fields: Any) -> Any:
    with wire.Peer(broker.address) as peer:
        return peer.ask(api, version, **fields)


def delete(broker: Broker, *topics: str) -> None:
    answer = ask(broker, "DeleteTopics", 5, topic_names=list(topics), timeout_ms=15_000)
    assert [it["error_code"] for it in answer["responses"]] == [0] * len(topics), answer


def deleted(broker: Broker, prefix: str = "", field: str = "name") -> list[Any]:
    """The oldest first."""
    return [it[field] for it in milena_json(broker, "topic", "list", "--deleted") if it["name"].startswith(prefix)]


def make(broker: Broker, topic: str, *records: object, **settings: object) -> None:
    create(broker, topic, **settings)
    write(broker, topic, *records)


def topic_id(broker: Broker, topic: str) -> Any:
    return ask(broker, "Metadata", 12, topics=[{"name": topic}], allow_auto_topic_creation=False)["topics"][0][
        "topic_id"
    ]


def alter(broker: Broker, topic: str, setting: str) -> tuple[int, str]:
    """Sets `name=value` or removes `name`; without a topic in the brokers' defaults."""
    name, _, value = setting.partition("=")
    configs = [{"name": name, "config_operation": int(not value), "value": value or None}]
    resource = {"resource_type": TOPIC if topic else BROKER, "resource_name": topic, "configs": configs}
    (answer,) = ask(broker, "IncrementalAlterConfigs", 1, resources=[resource])["responses"]
    return answer["error_code"], answer["error_message"]


def files_with(folder: Path, text: str) -> list[Path]:
    while True:
        with contextlib.suppress(FileNotFoundError):
            return [it for it in folder.rglob("*") if it.is_file() and text.encode() in it.read_bytes()]


def wait_erased(folder: Path, text: str) -> None:
    # Sooner than the default delay before files are deleted.
    until(lambda: files_with(folder, text), meets=lambda it: not it, within=60)


def take_down(cluster: Cluster, node: int) -> None:
    cluster.brokers[node].kill()
    until(lambda: cluster.ask("DescribeCluster", 0)["brokers"], meets=lambda it: len(it) == 2)


def restart_all(cluster: Cluster) -> None:
    cluster.stop()
    cluster.make_whole()


def each_as_leader(cluster: Cluster, topic: str) -> Iterator[Broker]:
    """Clients read only the leader's copy, so each replica leads in turn."""
    for node, broker in cluster.brokers.items():
        cluster.wait_whole(topic)
        order = [{"partition_index": 0, "replicas": [node, *cluster.brokers.keys() - {node}]}]
        ask(broker, "AlterPartitionReassignments", 0, topics=[{"name": topic, "partitions": order}])
        ask(broker, "ElectLeaders", 2, topic_partitions=[{"topic": topic, "partitions": [0]}])
        until(lambda broker=broker: offset(broker, topic) >= 0)
        yield broker


def coordinator(cluster: Cluster, group: str) -> Broker:
    return until(lambda: cluster.brokers[cluster.coordinator(group)], meets=Broker.alive)


def test_a_topic_returns_after_open_transactions_an_absent_broker_a_namesake_and_a_crash(three: Cluster) -> None:
    first, settings = three.brokers[1], {"retention.ms": "123456789", "max.message.bytes": "54321"}
    three.create("orders", assignment=[[1, 2, 3]], **settings)
    old_id = topic_id(first, "orders")
    write(first, "orders", *"abcd")
    assert mirrors.delete_records(first, "orders", 2) == 0
    commit(coordinator(three, "billing"), "billing", "orders", 3, "old")
    take_down(three, 3)
    kept, dropped = (begin(transactional(first, it), "orders", it) for it in ("kept", "dropped"))
    write(first, "orders", "last")
    records, batches = read(first, "orders", "read_uncommitted"), mirrors.batches(first, "orders")
    assert records == list(enumerate(["c", "d", "kept", "dropped", "last"], 2))

    delete(first, "orders")
    three.create("orders", assignment=[[1, 2]])
    write(first, "orders", "new")
    assert committed(coordinator(three, "billing"), "billing", "orders") == (-1, "")
    commit(coordinator(three, "billing"), "billing", "orders", 1, "new")
    kept.commit_transaction(LIMIT)
    dropped.abort_transaction(LIMIT)
    restart_all(three)

    until(lambda: deleted(first, "orders", "offline") == [0])
    run(first, "topic restore orders --replace")
    assert topic_id(first, "orders") == old_id
    until(lambda: (6, "last") in read(first, "orders"))
    # A crash may repeat a marker.
    markers = mirrors.batches(three.brokers[three.leader("orders")], "orders")[len(batches) :]
    for broker in each_as_leader(three, "orders"):
        assert offset(broker, "orders", EARLIEST) == 2
        assert read(broker, "orders", "read_uncommitted") == records
        assert read(broker, "orders") == [it for it in records if it[1] != "dropped"]
        assert mirrors.batches(broker, "orders") == batches + markers
        assert mirrors.settings_of(broker, "orders", *settings) == settings
    run(first, "topic restore orders --as namesake")
    assert read(first, "namesake", "read_uncommitted") == [(0, "new")]
    positions = [committed(coordinator(three, "billing"), "billing", it) for it in ("orders", "namesake")]
    assert positions == [(3, "old"), (1, "new")]
    write(first, "orders", "more")
    assert read(first, "orders")[-1] == (7 + len(markers), "more") and deleted(first) == []


@pytest.mark.full
def test_two_topics_exchange_their_names_while_a_broker_is_down(three: Cluster) -> None:
    first = three.brokers[1]
    for name in "ab":
        three.create(name, assignment=[[1, 2, 3]])
        three.create(f"only-{name}", assignment=[[3]])
        for topic in (name, f"only-{name}"):
            write(first, topic, name, name, name)
    assert [mirrors.delete_records(*it, 2) for it in ((first, "a"), (three.brokers[3], "only-a"))] == [0, 0]
    take_down(three, 3)
    delete(first, "a", "b", "only-a", "only-b")
    for old, new in ("ab", "ba"):
        run(first, f"topic restore {old} --as {new}")
        run(first, f"topic restore only-{old} --as only-{new} --timeout 3s")
    three.make_whole()
    for name, want in (("a", list(enumerate("bbb"))), ("b", [(2, "a")])):
        assert [read(it, name) for it in each_as_leader(three, name)] == [want] * 3
        assert read(first, f"only-{name}") == want


@pytest.mark.full
def test_a_transaction_commits_although_its_deleted_topic_is_offline(three: Cluster) -> None:
    first = three.brokers[1]
    three.create("gone", assignment=[[3]])
    three.create("stays", assignment=[[1, 2]])
    producer = begin(transactional(first, "both"), "gone", "one")
    producer.produce("stays", "one")
    assert producer.flush(LIMIT) == 0
    take_down(three, 3)
    delete(first, "gone")
    assert deleted(first, field="offline") == [1]
    producer.commit_transaction(LIMIT)
    begin(producer, "stays", "two").commit_transaction(LIMIT)
    until(lambda: read(first, "stays"), meets=lambda it: it == [(0, "one"), (2, "two")])
    assert "lacks the end of a transaction" in run(first, "topic restore gone", code=1)
    restart_all(three)
    run(first, "topic restore gone")
    assert read(first, "gone") == [(0, "one")]


@pytest.mark.full
def test_all_acknowledged_records_return_after_apaches_tool_deletes_under_load(three: Cluster) -> None:
    first, acknowledged = three.brokers[1], set()
    three.create("busy", 1)
    producer = Producer({"bootstrap.servers": three.bootstrap, "enable.idempotence": True})

    def note(error: Any, record: Any) -> None:
        if not error:
            acknowledged.add((record.offset(), record.value().decode()))

    with ThreadPoolExecutor(1) as pool, contextlib.suppress(KafkaException):
        tool = pool.submit(
            Tools().run, "kafka-topics", "--bootstrap-server", first.address, "--delete", "--topic", "busy"
        )
        while not tool.done():
            producer.produce("busy", str(len(acknowledged)), on_delivery=note)
            producer.poll(0.1)
    tool.result()
    producer.purge()
    producer.flush(LIMIT)
    assert deleted(first) == ["busy"]
    run(first, "topic restore busy")
    assert acknowledged and acknowledged <= set(read(first, "busy"))


def test_no_request_sees_a_deleted_topic(node: Broker, topic: str) -> None:
    make(node, topic, "a", retention_ms=123456789)
    commit(node, "watchers", topic, 1)
    by_id = {"topic_id": topic_id(node, topic)}
    lists = {
        ("Metadata", 12): {"topics": None},
        ("DescribeTopicPartitions", 0): {"topics": [], "cursor": None},
        ("OffsetFetch", 7): {"group_id": "watchers", "topics": None},
        ("DescribeLogDirs", 4): {"topics": None},
        ("ListConfigResources", 1): {"resource_types": [TOPIC]},
    }

    def listing() -> list[tuple[str, int]]:
        return [api for api, fields in lists.items() if topic in str(ask(node, *api, **fields))]

    def code(api: str, version: int, **fields: Any) -> int:
        return max(map(int, re.findall(r"'error_code': (-?\d+)", str(ask(node, api, version, **fields)))))

    assert listing() == list(lists)
    delete(node, topic)
    assert listing() == []
    (folder,) = until(lambda: list(node.data.glob(f"{topic}~*-0")))
    fetched, produced = {"partitions": [{"partition": 0}]}, {"partition_data": [{"index": 0, "records": wire.batch()}]}
    for name, bad_name in ((topic, UNKNOWN_TOPIC), (folder.name.removesuffix("-0"), INVALID_TOPIC)):
        resources = [{"resource_type": TOPIC, "resource_name": name}]
        assert code("Metadata", 12, topics=[{"name": name}], allow_auto_topic_creation=False) == bad_name
        assert code("DescribeConfigs", 4, resources=resources) == bad_name
        assert code("Fetch", 11, topics=[{"topic": name} | fetched]) == UNKNOWN_TOPIC
        assert code("Produce", 9, acks=1, topic_data=[{"name": name} | produced]) == UNKNOWN_TOPIC
        assert code("DeleteTopics", 5, topic_names=[name], timeout_ms=5000) == UNKNOWN_TOPIC
        assert alter(node, name, "retention.ms=1")[0] == bad_name
        assert mirrors.delete_records(node, name, 1) == UNKNOWN_TOPIC
        assert offset(node, name) == committed(node, "watchers", name)[0] == -1
        assert topic not in str(ask(node, "DescribeLogDirs", 4, topics=[{"topic": name, "partitions": [0]}]))
    group = {"group_id": "watchers", "topics": [by_id | {"partition_indexes": [0]}]}
    assert code("Metadata", 12, topics=[by_id | {"name": None}]) == UNKNOWN_TOPIC_ID
    assert code("Fetch", 13, topics=[by_id | fetched]) == UNKNOWN_TOPIC_ID
    assert code("Produce", 13, acks=1, topic_data=[by_id | produced]) == UNKNOWN_TOPIC_ID
    assert code("OffsetFetch", 10, groups=[group]) == UNKNOWN_TOPIC_ID
    assert code("DeleteTopics", 6, topics=[by_id | {"name": None}], timeout_ms=5000) == UNKNOWN_TOPIC_ID
    run(node, f"topic restore {topic}")
    assert listing() == list(lists) and read(node, topic) == [(0, "a")]


def test_flags_choose_among_topics_of_one_name(node: Broker, topic: str) -> None:
    for records in (["first"], ["second"], ["third"], []):
        make(node, topic, *records)
        told = rf"topic {topic} deleted\nnote: `milena topic restore {topic}` brings it back until \S+\n"
        assert re.fullmatch(told, run(node, f"topic delete {topic}"))
    first, second, _, empty = deleted(node, topic, "topic_id")
    make(node, topic, "present")
    create(node, f"taken-{topic}")
    assert "exists" in run(node, f"topic restore {topic} --as taken-{topic}", code=1)
    assert f"--id {second}" in run(node, f"topic restore {topic} --as {topic}-latest")
    assert "with its 1 record;" in run(node, f"topic restore {topic} --id {first} --replace")
    run(node, f"topic restore {topic} --as {topic}-replaced")
    found = [read(node, topic + it) for it in ("", "-latest", "-replaced")]
    assert found == [[(0, "first")], [(0, "third")], [(0, "present")]]
    assert first in run(node, f"topic restore {topic} --id {first} --as other", code=1)
    assert deleted(node, topic, "topic_id") == [second, empty]


def test_a_replacement_waits_for_consumers_and_is_not_repeated(node: Broker, topic: str) -> None:
    make(node, topic, "old")
    make(node, f"{topic}-too", "other")
    delete(node, topic, f"{topic}-too")
    make(node, topic, "new")
    consumer = Consumer({"bootstrap.servers": node.address, "group.id": topic, "auto.offset.reset": "earliest"})
    with contextlib.closing(consumer):
        consumer.subscribe([topic])
        assert consumer.poll(LIMIT).value() == b"new"
        assert "stop its consumers" in run(node, f"topic restore {topic} {topic}-too --replace", code=1)
    run(node, f"topic restore {topic} --replace")
    assert "an earlier --replace" in run(node, f"topic restore {topic} --replace", code=1)
    assert [read(node, topic + it) for it in ("", "-too")] == [[(0, "old")], [(0, "other")]]


def test_only_the_subscribers_of_a_restored_topic_rejoin(node: Broker, topic: str) -> None:
    make(node, topic, "kept")
    delete(node, topic)
    members = []
    for name in (topic, f"{topic}-other"):
        subscription = struct.pack(f">hih{len(name)}si", 0, 1, len(name), name.encode(), -1)
        offer = {"protocol_type": "consumer", "protocols": [{"name": "range", "metadata": subscription}]}
        joined = ask(node, "JoinGroup", 0, group_id=name, session_timeout_ms=60_000, **offer)
        members.append({"group_id": name, "member_id": joined["member_id"], "generation_id": joined["generation_id"]})
        ask(node, "SyncGroup", 0, **members[-1])

    def heartbeats() -> list[int]:
        return [ask(node, "Heartbeat", 0, **it)["error_code"] for it in members]

    assert heartbeats() == [0, 0]
    run(node, f"topic restore {topic}")
    assert heartbeats() == [REBALANCE_IN_PROGRESS, 0]


def test_a_topic_without_a_leader_replaces_none(three: Cluster) -> None:
    node = three.brokers[1]
    three.create("t", assignment=[[3]])
    delete(node, "t")
    three.create("t", assignment=[[1]])
    three.create("live", assignment=[[3]])
    take_down(three, 3)
    run(node, "cluster remove-voter 3")
    assert "replicas of topics that are offline (live)" in run(node, "cluster unregister 3", code=1)
    run(node, "topic delete live --purge")
    assert "deleted topics that are offline (t)" in run(node, "cluster unregister 3", code=1)
    assert "lose their replicas on broker 3 (t)" in run(node, "cluster unregister 3 --accept-loss")
    assert "has no leader" in run(node, "topic restore t --replace", code=1)


def test_a_purge_leaves_no_byte_on_the_disk_or_in_the_store(single: Cluster, node: Broker, topic: str) -> None:
    make(node, topic, "earlier secret", **tiers.BACKUP)
    until(lambda: files_with(single.directory / "store", "earlier secret"))
    delete(node, topic)
    make(node, topic, "later secret")
    assert files_with(node.data, "earlier secret")
    run(node, f"topic delete {topic} --purge --only-deleted")
    wait_erased(single.directory, "earlier secret")
    assert read(node, topic) == [(0, "later secret")]
    run(node, f"topic delete {topic} --purge")
    wait_erased(single.directory, "later secret")
    until(lambda: not list(node.data.glob(f"{topic}*")), within=60)
    assert deleted(node, topic) == [] and "no disk has" in run(node, f"topic restore {topic}", code=1)
    assert "nothing to erase" in run(node, f"topic delete {topic} --purge", code=1)


def test_deleted_topics_expire_and_zero_turns_the_undo_off(tmp_path: Path) -> None:
    with Broker(tmp_path) as node:
        for undo_ms in (1000, 0):
            assert alter(node, "", "milena.undo.ms")[0] == 0
            make(node, "old", "a secret")
            delete(node, "old")
            assert deleted(node) == ["old"] and files_with(node.data, "a secret")
            assert alter(node, "", f"milena.undo.ms={undo_ms}")[0] == 0
            wait_erased(node.data, "a secret")
            assert deleted(node) == []
        make(node, "new", "a secret")
        commit(node, "billing", "new", 1)
        run(node, "group reset-offsets billing --to start")
        assert "resets are final" in run(node, "group reset-offsets billing --undo", code=1)
        assert re.search("is final: .*milena.undo.ms", run(node, "topic delete new"))
        wait_erased(node.data, "a secret")


def test_the_latest_topics_within_the_bound_are_kept_and_health_shows_them(tmp_path: Path) -> None:
    with Broker(tmp_path, {"milena.undo.max.topics": "2"}) as node:
        for name in "cba":
            make(node, name, f"record of {name}")
            size = len(mirrors.batches(node, name)[0])
            delete(node, name)
        assert deleted(node) == ["b", "a"]
        wait_erased(node.data, "record of c")
        health = milena_json(node, "cluster", "health")
        assert (health["deleted_topics"], health["deleted_bytes"]) == (2, 2 * size)
        assert re.search(r"DELETED-TOPICS.*\n +2 ", run(node, "cluster health"))
        create(node, "wide", 20)
        delete(node, "wide")
        assert deleted(node) == ["wide"]


@pytest.fixture
def cramped(tmp_path: Path) -> Iterator[Broker]:
    """Its reserve is 4 MiB."""
    with small_disk(tmp_path / "data", 64), with_http(Broker(tmp_path)) as node:
        yield node


def pour(node: Broker, topic: str, mebibytes: int) -> None:
    """Fails if the disk gets past its warning, where deleted topics give way."""
    for _ in range(mebibytes * 2):
        answer = ask(node, "Produce", 9, **wire.produce_fields(topic, wire.batch([(None, bytes(MIB // 2))])))
        assert answer["responses"][0]["partition_responses"][0]["error_code"] == answer["throttle_time_ms"] == 0
        assert values(scrape([node]), "milena_disk_level") <= [1]


def test_the_oldest_topic_gives_way_before_a_producer_is_slowed(cramped: Broker) -> None:
    for name in ("older", "newer"):
        create(cramped, name)
        pour(cramped, name, 12)
        delete(cramped, name)
    create(cramped, "live")
    pour(cramped, "live", shutil.disk_usage(cramped.data).free // MIB - 19)
    assert deleted(cramped) == ["older", "newer"]
    pour(cramped, "live", 7)
    await_line(cramped, "a disk needs their space")
    until(lambda: not list(cramped.data.glob("older*")))
    pour(cramped, "live", 4)
    assert deleted(cramped) == ["newer"]
    run(cramped, "topic restore newer")
    assert len(mirrors.batches(cramped, "newer")) == 24


def test_a_short_disk_promises_no_undo_and_allows_no_replacement(cramped: Broker) -> None:
    make(cramped, "small", "old")
    create(cramped, "live")
    pour(cramped, "live", shutil.disk_usage(cramped.data).free // MIB - 14)
    await_line(cramped, "the disk is filling up")
    assert "can be erased at any moment" in run(cramped, "topic delete small")
    make(cramped, "small", "new")
    assert "nearly full" in run(cramped, "topic restore small --replace", code=1)
    run(cramped, "topic restore small --as before")
    assert [read(cramped, it) for it in ("before", "small")] == [[(0, "old")], [(0, "new")]]


def test_a_deletion_makes_room_on_a_full_disk(cramped: Broker) -> None:
    create(cramped, "large")
    make(cramped, "live", "before")
    pour(cramped, "large", 20)
    fill(cramped.data)
    await_line(cramped, "the disk is full")
    delete(cramped, "large")
    write(cramped, "live", "after")
    assert deleted(cramped) == [] and read(cramped, "live") == [(0, "before"), (1, "after")]


def test_each_step_needs_its_rights(tmp_path: Path) -> None:
    (tmp_path / "password").write_text("alice-secret")
    with Node(tmp_path) as node:
        milena(node, "security", "user", "add", "alice", stdin="alice-secret\n")

        def alice(line: str, code: int = 1) -> str:
            login = f"--user alice --password-file {tmp_path}/password"
            return run(SimpleNamespace(address=node.logins), f"{line} {login}", code)

        def allow(operation: str, resource: str) -> None:
            run(node, f"kafka-acls --add --allow-principal User:alice --operation {operation} {resource}")

        make(node, "wages", "a")
        create(node, "mine")
        commit(node, "payroll", "wages", 1)
        run(node, "group reset-offsets payroll --to start")
        delete(node, "wages")
        assert "wages" not in alice("topic list --deleted", 0)
        assert "no disk has" in alice("topic restore wages")
        allow("Describe", "--topic wages")
        assert "wages" in alice("topic list --deleted", 0)
        assert "delete on the topic wages" in alice("topic delete wages --purge --only-deleted").lower()
        for operation, name in (("read", "wages"), ("delete", "wages"), ("create", "mine"), ("delete", "mine")):
            assert f"{operation} on the topic {name}" in alice("topic restore wages --as mine --replace").lower()
            allow(operation, f"--topic {name}")
        alice("topic restore wages --as mine --replace", 0)
        assert read(node, "mine") == [(0, "a")]
        for operation, resource in (
            ("Describe", "--group payroll"),
            ("Read", "--group payroll"),
            ("Read", "--topic mine"),
        ):
            assert "AUTHORIZATION_FAILED" in alice("group reset-offsets payroll --undo")
            assert committed(node, "payroll", "mine")[0] == 0
            allow(operation, resource)
        alice("group reset-offsets payroll --undo", 0)
        assert committed(node, "payroll", "mine")[0] == 1


def test_a_tiered_topic_returns_with_uploaded_and_local_records(single: Cluster, node: Broker, topic: str) -> None:
    make(node, topic, "only in the store", **tiers.TIERED | {"milena.tier.max.delay.ms": 0})
    tiers.wait_remote(node, topic)
    wait_erased(node.data, "only in the store")
    run(node, f"topic alter {topic} --set milena.tier.max.delay.ms=3600000 --set local.retention.ms=3600000")
    write(node, topic, "not uploaded")
    delete(node, topic)
    restart_all(single)
    assert deleted(node, topic, "remote_bytes")[0] > 0 and not files_with(single.directory / "store", "not uploaded")
    run(node, f"topic restore {topic} --as {topic}-back")
    want = [(0, "only in the store"), (1, "not uploaded")]
    assert read(node, f"{topic}-back") == want
    run(node, f"topic alter {topic}-back --set milena.tier.max.delay.ms=0 --set local.retention.ms=0")
    tiers.wait_remote(node, f"{topic}-back")
    assert read(node, f"{topic}-back") == want and deleted(node, topic) == []


def check_protected(code: int, message: str) -> None:
    assert code == POLICY_VIOLATION and "--set milena.protected=false" in message, (code, message)


def test_a_protected_topic_keeps_its_records_until_that_is_lifted(node: Broker, topic: str) -> None:
    make(node, topic, "earlier")
    delete(node, topic)
    make(node, topic, "kept", milena_protected="true")
    for named in ({"name": topic}, {"name": None, "topic_id": topic_id(node, topic)}):
        (answer,) = ask(node, "DeleteTopics", 6, topics=[named], timeout_ms=5000)["responses"]
        check_protected(answer["error_code"], answer["error_message"])
    assert mirrors.delete_records(node, topic, 1) == POLICY_VIOLATION
    for default in ("log.retention.ms=3600000", "log.retention.bytes=1000000", "log.cleanup.policy=compact"):
        check_protected(*alter(node, "", default))
    for line in (f"topic delete {topic} --purge", f"topic restore {topic} --replace"):
        assert "is protected" in run(node, line, code=1)
    assert read(node, topic) == [(0, "kept")] and deleted(node, topic) == [topic]
    run(node, f"topic alter {topic} --set milena.protected=false")
    assert mirrors.delete_records(node, topic, 1) == 0
    delete(node, topic)


@pytest.mark.parametrize(
    ("present", "refused", "harmless"),
    [
        ("retention.ms=9000000", "retention.ms=8999999", "retention.ms=9000001"),
        ("retention.ms=-1", "retention.ms", "max.message.bytes=1000"),
        ("retention.bytes=-1", "retention.bytes=1000", "retention.ms=-1"),
        ("retention.bytes=1000", "retention.bytes=999", "retention.bytes"),
        ("cleanup.policy=delete", "cleanup.policy=compact", "delete.retention.ms=1"),
        ("cleanup.policy=compact", "cleanup.policy=compact,delete", "min.compaction.lag.ms=5"),
        ("cleanup.policy=compact,delete", "delete.retention.ms=1", "cleanup.policy=compact"),
        ("cleanup.policy=compact min.compaction.lag.ms=5", "min.compaction.lag.ms=4", "segment.ms=60000"),
        ("milena.tier.backup=true remote.log.delete.on.disable=true", "milena.tier.backup=false", "flush.ms=5"),
        (
            "remote.storage.enable=true remote.log.delete.on.disable=true",
            "remote.storage.enable=false",
            "local.retention.ms=1",
        ),
        ("", "milena.protected", "milena.protected=true"),
    ],
)
def test_protection_refuses_only_harmful_settings(
    node: Broker, topic: str, present: str, refused: str, harmless: str
) -> None:
    create(node, topic, milena_protected="true", **dict(it.split("=") for it in present.split()))
    check_protected(*alter(node, topic, refused))
    assert [alter(node, topic, it)[0] for it in (harmless, "milena.protected=false", refused)] == [0, 0, 0]


def test_a_tool_that_rewrites_all_settings_leaves_the_protection(node: Broker, topic: str) -> None:
    create(node, topic, milena_protected="true", retention_ms=-1)
    for configs, want in (([], POLICY_VIOLATION), ([{"name": "retention.ms", "value": "-1"}], 0)):
        resource = {"resource_type": TOPIC, "resource_name": topic, "configs": configs}
        assert ask(node, "AlterConfigs", 2, resources=[resource])["responses"][0]["error_code"] == want
    assert mirrors.settings_of(node, topic, "milena.protected") == {"milena.protected": "true"}
    assert "is protected" in run(node, f"topic delete {topic}", code=1)


@pytest.fixture
def group(node: Broker, topic: str) -> str:
    """It is at offset 5 of the 50 in `topic`."""
    make(node, topic, *range(50))
    commit(node, f"of-{topic}", topic, 5, "note")
    return f"of-{topic}"


@pytest.mark.parametrize(
    ("slip", "after"),
    [
        ("group reset-offsets {group} --to start", 0),
        ("kafka-consumer-groups --reset-offsets --group {group} --all-topics --to-latest --execute", 50),
        ("group delete-offsets {group} --topic {topic}", -1),
        ("group delete {group}", -1),
    ],
)
def test_offsets_return_as_previewed(node: Broker, topic: str, group: str, slip: str, after: int) -> None:
    run(node, slip.format(group=group, topic=topic))
    preview = milena_json(node, "group", "reset-offsets", group, "--undo", "--dry-run")
    assert [(it["topic"], it["new_offset"]) for it in preview] == [(topic, 5)]
    assert committed(node, group, topic)[0] == after
    assert milena_json(node, "group", "reset-offsets", group, "--undo") == preview
    assert committed(node, group, topic) == (5, "note")


def test_an_undo_goes_back_several_resets_and_can_be_undone(node: Broker, topic: str, group: str) -> None:
    assert "has 0 changes to undo" in run(node, f"group reset-offsets {group} --undo", code=1)
    for flags, want in (("--to 9", 9), ("--to 20", 20), ("--to 1", 1), ("--undo=2", 9), ("--undo", 1), ("--undo=5", 5)):
        run(node, f"group reset-offsets {group} {flags}")
        assert committed(node, group, topic)[0] == want, flags


@pytest.mark.parametrize(("to", "epoch"), [(0, -1), (99, -1), (99, 0)])
def test_a_script_that_moves_each_partition_by_itself_is_undone(node: Broker, topic: str, to: int, epoch: int) -> None:
    create(node, topic, 40)
    with wire.Peer(node.address) as peer:
        for indexes, at in [(range(40), 10), *(([it], to) for it in range(40))]:
            fields = {"committed_offset": at, "committed_leader_epoch": epoch}
            topics = [{"name": topic, "partitions": [fields | {"partition_index": it} for it in indexes]}]
            peer.ask("OffsetCommit", 8, group_id=topic, topics=topics)
    for flags, count in ((["--undo", "--topic", f"{topic}:0", "--dry-run"], 1), (["--undo=40"], 40)):
        undone = milena_json(node, "group", "reset-offsets", topic, *flags)
        assert [(it["old_offset"], it["new_offset"]) for it in undone] == [(to, 10)] * count


def test_a_consumer_that_assigns_itself_leaves_a_reset_in_the_list(node: Broker, topic: str, group: str) -> None:
    run(node, f"group reset-offsets {group} --to start")
    consumer = Consumer({"bootstrap.servers": node.address, "group.id": group, "enable.auto.commit": False})
    with contextlib.closing(consumer):
        consumer.assign([TopicPartition(topic, 0)])
        for _ in range(50):
            consumer.commit(consumer.poll(LIMIT), asynchronous=False)
    assert committed(node, group, topic)[0] == 50
    run(node, f"group reset-offsets {group} --undo")
    assert committed(node, group, topic) == (5, "note")


@pytest.mark.parametrize("slip", ["reset-offsets {0} --to end", "delete-offsets {0} --topic {0}", "delete {0}"])
def test_a_share_group_returns_to_its_start(single: Cluster, node: Broker, topic: str, slip: str) -> None:
    make(node, topic, *range(9))
    group = ShareGroup(single, topic, topic)
    group.start_at(4)
    run(node, f"group {slip.format(topic)}")
    assert group.offsets().get(0) != (4, 5)
    run(node, f"group reset-offsets {topic} --undo")
    session, ranges = group.acquire()
    session.disconnect()
    assert ranges == [(4, 8, 1)]


@pytest.mark.full
def test_the_next_coordinator_undoes_a_reset_and_a_deletion(three: Cluster) -> None:
    three.create("orders", 1)
    old = coordinator(three, "billing")
    write(old, "orders", *range(9))
    commit(old, "billing", "orders", 5, "note")
    run(old, "group reset-offsets billing --to end")
    run(old, "group delete billing")
    old.kill()
    run(coordinator(three, "billing"), "group reset-offsets billing --undo=2")
    assert committed(coordinator(three, "billing"), "billing", "orders") == (5, "note")
