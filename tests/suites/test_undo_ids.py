# suite: undo, part storage, needs java, beside others
"""A topic that is restored under another name has a new id, because clients keep the former one for the former name."""

import contextlib
import re
import struct
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer
from harness import streams_groups, tiers, wire
from harness.broker import KIND, Broker
from harness.mirrors import begin, commit, committed, read, transactional, write
from harness.renaming import renamed
from harness.share_sessions import ACCEPT, fetch_fields, partition_fields
from harness.waiting import until
from test_undo import UNKNOWN_TOPIC_ID, ask, delete, deleted, make, run, topic_id

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka has no undo")

SCHEMAS = Path(__file__).parents[2] / "crates/wire/schema"
TOPIC_AUTHORIZATION_FAILED = 29
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}
# The version and the fields of each API, in the order of their use.
Requests = dict[str, tuple[int, dict[str, Any]]]


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Broker]:
    with Broker(tmp_path, SETTINGS) as broker:
        make(broker, "t", "a", "b")
        yield broker


def rename(node: Broker) -> tuple[uuid.UUID, uuid.UUID]:
    former = topic_id(node, "t")
    delete(node, "t")
    run(node, "topic restore t --as t-old")
    return former, topic_id(node, "t-old")


def ids_in(answer: object) -> set[uuid.UUID]:
    return set(map(uuid.UUID, re.findall(r"UUID\('(.*?)'\)", str(answer))))


def outcomes(node: Broker, requests: Requests) -> dict[str, tuple[int, set[uuid.UUID]]]:
    """The highest error code and the ids in each response."""
    with wire.Peer(node.address) as peer:
        answers = {api: peer.ask(api, version, **fields) for api, (version, fields) in requests.items()}
    return {
        api: (max(map(int, re.findall(r"error_code': (-?\d+)", str(it))), key=abs), ids_in(it))
        for api, it in answers.items()
    }


def by_id(node: Broker, id: uuid.UUID) -> Requests:
    producer = until(
        lambda: ask(node, "InitProducerId", 4, transactional_id="x", transaction_timeout_ms=60_000),
        meets=lambda it: it["error_code"] == 0,
    )
    transaction = {"transactional_id": "x"} | {key: producer[key] for key in ("producer_id", "producer_epoch")}
    topic, member = {"topic_id": id}, {"group_id": "queue", "member_id": "m"}
    offsets = {"group_id": "g", "topics": [topic | {"partitions": [{"partition_index": 0, "committed_offset": 1}]}]}
    return {
        "Metadata": (12, {"topics": [topic | {"name": None}]}),
        "Produce": (
            13,
            {"acks": 1, "topic_data": [topic | {"partition_data": [{"index": 0, "records": wire.batch()}]}]},
        ),
        "Fetch": (13, {"topics": [topic | {"partitions": [{"partition": 0}]}]}),
        "OffsetCommit": (10, offsets),
        "OffsetFetch": (10, {"groups": [{"group_id": "g", "topics": [topic | {"partition_indexes": [0]}]}]}),
        "TxnOffsetCommit": (6, offsets | transaction | {"member_id": ""}),
        "ShareFetch": (
            1,
            member | fetch_fields(topics=partition_fields(id), share_session_epoch=0, max_wait_ms=15_000),
        ),
        "ShareAcknowledge": (1, member | {"topics": partition_fields(id, [(0, 0, ACCEPT)]), "share_session_epoch": 1}),
        "DeleteTopics": (6, {"topics": [topic | {"name": None}], "timeout_ms": 15_000}),
    }


def test_every_request_knows_only_the_new_id(node: Broker) -> None:
    commit(node, "g", "t", 2)
    former, new = rename(node)
    node.stop()
    node.start()
    topic = {"topic_name": "t-old"}
    start = {"group_id": "queue", "topics": [topic | {"partitions": [{"partition_index": 0, "start_offset": 0}]}]}
    by_name: Requests = {
        "DescribeTopicPartitions": (0, {"topics": [{"name": "t-old"}], "cursor": None}),
        "OffsetFetch": (10, {"groups": [{"group_id": "g", "topics": None}]}),
        "AlterShareGroupOffsets": (0, start),
        "DescribeShareGroupOffsets": (1, {"groups": [{"group_id": "queue", "topics": None}]}),
        "DeleteShareGroupOffsets": (0, {"group_id": "queue", "topics": [topic]}),
    }
    assert outcomes(node, by_name) == dict.fromkeys(by_name, (0, {new}))
    ask(node, "AlterShareGroupOffsets", 0, **start)

    requests = by_id(node, former)
    assert outcomes(node, requests) == dict.fromkeys(requests, (UNKNOWN_TOPIC_ID, {former}))
    assert (read(node, "t-old"), committed(node, "g", "t-old")[0]) == ([(0, "a"), (1, "b")], 2)
    assert "'committed_offset': 2" in str(ask(node, "OffsetFetch", 10, **by_id(node, new)["OffsetFetch"][1]))
    assert outcomes(node, by_id(node, new)) == dict.fromkeys(requests, (0, {new}))
    assert deleted(node) == ["t-old"]
    run(node, "topic restore t-old")
    assert topic_id(node, "t-old") == new

    of_members = {f"{kind}Group{it}" for kind in ("Consumer", "Share") for it in ("Heartbeat", "Describe")}
    with_ids = {it.stem.title().replace("_", "") for it in SCHEMAS.glob("*.kafka") if "topic_id:" in it.read_text()}
    assert with_ids == {*requests, *by_name, *of_members, "CreateTopics"}


def test_the_new_id_needs_the_rights_of_the_new_name(node: Broker) -> None:
    _, new = rename(node)
    run(node, "kafka-acls --add --allow-principal User:other --operation All --topic t-old --cluster")
    requests = by_id(node, new)
    assert outcomes(node, requests) == dict.fromkeys(requests, (TOPIC_AUTHORIZATION_FAILED, {new}))


def test_offset_of_a_transaction_with_a_deleted_id_counts_for_the_namesake_and_needs_its_rights(node: Broker) -> None:
    def code() -> int:
        return outcomes(node, {"TxnOffsetCommit": by_id(node, former)["TxnOffsetCommit"]})["TxnOffsetCommit"][0]

    former = topic_id(node, "t")
    delete(node, "t")
    assert code() == UNKNOWN_TOPIC_ID
    make(node, "t", "c")
    assert code() == 0
    run(node, "kafka-acls --add --allow-principal User:other --operation All --topic t")
    assert code() == TOPIC_AUTHORIZATION_FAILED


@pytest.mark.parametrize("kind", ["Consumer", "Share"])
def test_a_member_that_has_missed_the_deletion_is_assigned_the_new_id(node: Broker, kind: str) -> None:
    member = {"group_id": "g", "member_id": "m", "member_epoch": 0}

    def assigned(**fields: Any) -> set[uuid.UUID]:
        answer = ask(node, f"{kind}GroupHeartbeat", 1, **member, **fields)
        assert answer["error_code"] == 0, answer
        member["member_epoch"] = answer["member_epoch"]
        if kind == "Consumer" and ids_in(answer):
            assert not assigned(**answer["assignment"])
        return ids_in(answer)

    join = {"rebalance_timeout_ms": 60_000, "topic_partitions": []} if kind == "Consumer" else {}
    first = assigned(subscribed_topic_names=["t", "t-old"], **join) or until(assigned)
    former, new = rename(node)
    assert (first, until(assigned), assigned()) == ({former}, {new}, set())
    assert ids_in(ask(node, f"{kind}GroupDescribe", 1, group_ids=["g"])) == {new}
    delete(node, "t-old")
    run(node, "topic restore t-old --as t")
    assert (topic_id(node, "t"), until(assigned)) == (former, {former})


@pytest.mark.full
def test_an_open_transaction_is_described_with_the_present_name(node: Broker) -> None:
    def described() -> list[str]:
        (state,) = ask(node, "DescribeTransactions", 0, transactional_ids=["x"])["transaction_states"]
        return [it["topic"] for it in state["topics"]]

    producer = begin(transactional(node, "x"), "t", "open")
    assert described() == ["t"]
    rename(node)
    assert described() == ["t-old"]
    delete(node, "t-old")
    assert described() == []
    producer.abort_transaction()


@pytest.mark.full
def test_offsets_expire_unless_members_read_the_renamed_topic_or_may_return_to_it(tmp_path: Path) -> None:
    def offsets_of(group: str) -> dict[tuple[str, int], int]:
        """A request that names a partition would bring its expired offset back."""
        with wire.Peer(node.address) as peer:
            return streams_groups.committed(peer, group)

    settings = {"offsets.retention.check.interval.ms": "100", "group.initial.rebalance.delay.ms": "0"}
    with Broker(tmp_path, settings) as node:
        make(node, "t", "a")
        make(node, "hidden", "a")
        for group, topic, reads in (("reads", "t", "t-old"), ("returns", "hidden", "other"), ("left", "t", "other")):
            commit(node, group, topic, 0)
            subscription = struct.pack(f">hih{len(reads)}si", 0, 1, len(reads), reads.encode(), -1)
            offer = {"protocol_type": "consumer", "protocols": [{"name": "range", "metadata": subscription}]}
            offsets = [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": 1}]}]
            ask(node, "OffsetCommit", 2, group_id=group, retention_time_ms=8_000, topics=offsets)
            joined = ask(node, "JoinGroup", 0, group_id=group, session_timeout_ms=300_000, **offer)
            sync = {key: joined[key] for key in ("member_id", "generation_id")}
            ask(node, "SyncGroup", 0, group_id=group, **sync)
            if group == "reads":
                member = {"group_id": group, "member_id": joined["member_id"]}
                rejoin = member | offer
        delete(node, "hidden")
        rename(node)
        # Offsets expire only in a stable group.
        joined = ask(node, "JoinGroup", 0, session_timeout_ms=300_000, **rejoin)
        assert ask(node, "SyncGroup", 0, generation_id=joined["generation_id"], **member)["error_code"] == 0
        until(lambda: not offsets_of("left"))
        assert offsets_of("reads") == {("t-old", 0): 1}
        node.stop()
        node.settings["offsets.retention.check.interval.ms"] = "600000"
        node.start()
        run(node, "topic restore hidden")
        assert offsets_of("returns") == {("hidden", 0): 1}


@pytest.mark.full
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_consumer_of_a_pattern_goes_on_under_the_new_name(node: Broker, protocol: str) -> None:
    settings = {"bootstrap.servers": node.address, "group.id": "g", "group.protocol": protocol}
    settings |= {"auto.offset.reset": "earliest", "topic.metadata.refresh.interval.ms": "1000"}
    with contextlib.closing(Consumer(settings)) as consumer:

        def next_record() -> tuple[str, bytes]:
            record = until(lambda: consumer.poll(0.1), meets=lambda it: it is not None and not it.error())
            return record.topic(), record.value()

        consumer.subscribe(["^t.*"])
        assert [next_record(), next_record()] == [("t", b"a"), ("t", b"b")]
        consumer.commit(asynchronous=False)
        rename(node)
        write(node, "t-old", "c")
        assert next_record() == ("t-old", b"c")


def test_a_backup_keeps_the_new_id(tmp_path: Path) -> None:
    settings = tiers.in_folder(tmp_path / "store") | tiers.BACKUP
    with Broker(tmp_path / "old", settings) as old:
        with renamed("t"):
            make(old, "t", "a")
        id = topic_id(old, "t")
    with Broker(tmp_path / "new", settings) as new:
        run(new, f"cluster restore --from {settings['milena.tier.store']}")
        assert (topic_id(new, "t"), read(new, "t")) == (id, [(0, "a")])
