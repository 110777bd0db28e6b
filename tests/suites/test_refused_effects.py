# suite: strangers, part security, beside others
"""A request that is refused for a missing permission changes no log, no Raft state and no share session."""

import hashlib
import struct
import time
import uuid

import pytest
from harness.broker import KIND, Broker
from harness.share_sessions import ACCEPT, fetch_fields, partition_fields
from harness.streams_groups import counting, processors
from harness.streams_groups import joining as streams_join
from harness.streams_wire import StreamsPeer
from harness.waiting import until
from harness.wire import Peer, Refused, batch, create_topic, produce, produce_fields
from test_refusals import (
    CLUSTER,
    GROUP,
    OPERATIONS,
    SETTINGS,
    STRANGER,
    TOPIC,
    TRANSACTION,
    change,
    entry,
    of_cluster,
    of_group,
    of_share_offsets,
    of_topic,
    of_transaction,
)

pytestmark = pytest.mark.skipif(KIND == "apache", reason="it reads Milena's files")

# SaslHandshake, ApiVersions and SaslAuthenticate need no permission. The APIs of delegation tokens are refused to every
# client without a login, before permissions are looked at.
WITHOUT_PERMISSIONS = {17, 18, 36, 38, 39, 40, 41}
TOPIC_AUTHORIZATION_FAILED, SHARE_SESSION_NOT_FOUND = 29, 122
TRANSACTIONAL = 0x10


@pytest.fixture
def guarded(tmp_path):
    """A broker with records, offsets and a topic id that the stranger has no permission for, and its administrator."""
    with Broker(tmp_path, SETTINGS) as broker, Peer(broker.address) as administrator:
        kinds = ((TOPIC, "*"), (GROUP, "*"), (CLUSTER, "kafka-cluster"), (TRANSACTION, "*"))
        change(administrator, "CreateAcls", creations=[entry(kind, name, 2, "127.0.0.1") for kind, name in kinds])
        for topic in ("topic-none", "topic-all", "topic-write", "topic-read"):
            create_topic(administrator, topic)
            assert produce(administrator, topic, batch())["error_code"] == 0
        for group in ("group-all", "group-none"):
            name, version, fields = next(it for it in of_group(group) if it[0] == "OffsetCommit")
            assert administrator.ask(name, version, **fields)["topics"][0]["partitions"][0]["error_code"] == 0
        yield broker, administrator


def stored(broker):
    """The digests of all partition logs and Raft logs."""
    files = [*broker.data.glob("*/*.log"), *broker.data.glob("raft/*")]
    assert any(path.parent.name == "raft" for path in files) and any(path.suffix == ".log" for path in files)
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in files}


def at_rest(broker):
    """The digests of `stored`, once earlier requests have had all their effects."""
    digests = [stored(broker)]

    def is_unchanged():
        time.sleep(0.5)
        digests.append(stored(broker))
        return digests[-1] == digests[-2]

    until(is_unchanged, "the broker goes on writing")
    return digests[-1]


def topic_id(peer, name):
    answer = peer.ask("Metadata", 12, topics=[{"name": name}], allow_auto_topic_creation=False)
    return answer["topics"][0]["topic_id"]


def requests(secret_id):
    yield from of_topic("topic-none")
    yield from of_group("group-none")
    yield from of_share_offsets("share-none", "topic-none")
    yield from of_transaction("transaction-none")
    yield from of_cluster()
    yield "Metadata", 12, {"topics": [{"name": "topic-new"}], "allow_auto_topic_creation": True}
    yield "DeleteTopics", 6, {"topics": [{"name": None, "topic_id": secret_id}], "timeout_ms": 5000}
    yield "CreateAcls", 2, {"creations": [entry(TOPIC, "topic-none", OPERATIONS["all"])]}
    joining = {"member_id": "m", "member_epoch": 0, "subscribed_topic_names": ["topic-none"]}
    yield "ShareGroupHeartbeat", 1, {"group_id": "share-none", **joining}
    joining |= {"rebalance_timeout_ms": 10_000, "topic_partitions": []}
    yield "ConsumerGroupHeartbeat", 1, {"group_id": "group-new", **joining}
    yield "StreamsGroupHeartbeat", 1, streams_join("streams-none", counting("topic-none"))
    yield "StreamsGroupDescribe", 1, {"group_ids": ["streams-none"]}
    described = {"group_id": "streams-none", "member_id": "a", "topology_description": processors("topic-none")}
    yield "StreamsGroupTopologyDescriptionUpdate", 0, described
    member = {"group_id": "share-none", "member_id": "m"}
    yield "ShareFetch", 2, fetch_fields(**member, share_session_epoch=0, topics=partition_fields(secret_id))
    accepted = partition_fields(secret_id, [(0, 0, ACCEPT)])
    yield "ShareAcknowledge", 2, {**member, "share_session_epoch": 1, "topics": accepted}
    update = {"feature": "group.version", "max_version_level": 0, "upgrade_type": 2}
    yield "UpdateFeatures", 1, {"timeout_ms": 5000, "feature_updates": [update]}
    metadata = {"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}
    yield "DescribeQuorum", 1, {"topics": [metadata]}


def frames(peer, secret_id):
    """Name and frame of each request."""
    for name, version, fields in requests(secret_id):
        fields |= {"validate_only": False} if "validate_only" in fields else {}
        yield name, peer.encode(name, version, **fields)
    # kafka-python has no classes for these. Each is version 0, without a cluster id and without tagged fields.
    for name, key, body in (
        ("UnregisterBroker", 64, struct.pack(">i", 1)),
        ("AddRaftVoter", 80, struct.pack(">Bii16sB", 0, 5000, 2, uuid.uuid4().bytes, 1)),
        ("RemoveRaftVoter", 81, struct.pack(">Bi16s", 0, 1, uuid.uuid4().bytes)),
    ):
        request = struct.pack(">hhihB", key, 0, 1, -1, 0) + body + b"\0"
        yield name, struct.pack(">i", len(request)) + request


def test_requests_of_every_api_change_nothing_without_permission(guarded):
    broker, administrator = guarded
    before, asked = at_rest(broker), set()
    with StreamsPeer(broker.address, source=STRANGER) as stranger:
        for name, frame in frames(stranger, topic_id(administrator, "topic-none")):
            stranger.socket.sendall(frame)
            try:
                stranger.frame()
            except Refused:
                pytest.fail(f"{name} has closed the connection")
            asked.add(int.from_bytes(frame[4:6], "big"))
            assert stored(broker) == before, name
        next_fetch = fetch_fields(group_id="share-none", member_id="m", share_session_epoch=1, topics=[])
        assert administrator.ask("ShareFetch", 2, **next_fetch)["error_code"] == SHARE_SESSION_NOT_FOUND
    assert at_rest(broker) == before
    served = administrator.ask("ApiVersions", 4, client_software_name="a", client_software_version="1")["api_keys"]
    assert {api["api_key"] for api in served} - asked == WITHOUT_PERMISSIONS


def test_transaction_writes_no_marker_into_a_topic_without_write(guarded):
    broker, administrator = guarded
    rights = [entry(TRANSACTION, "own", OPERATIONS["write"]), entry(TOPIC, "topic-write", OPERATIONS["write"])]
    change(administrator, "CreateAcls", creations=rights)
    logs = {topic: next(broker.data.glob(f"{topic}-0/*.log")) for topic in ("topic-none", "topic-write")}
    before = {topic: log.read_bytes() for topic, log in logs.items()}
    with Peer(broker.address, source=STRANGER) as stranger:
        new = {"transactional_id": "own", "transaction_timeout_ms": 60_000, "producer_id": -1, "producer_epoch": -1}
        given = stranger.ask("InitProducerId", 5, **new)
        producer = {key: given[key] for key in ("producer_id", "producer_epoch")}
        records = batch(producer=(*producer.values(), 0), attributes=TRANSACTIONAL)
        for topic, want in (("topic-none", TOPIC_AUTHORIZATION_FAILED), ("topic-write", 0)):
            answer = stranger.ask("Produce", 12, **produce_fields(topic, records) | {"transactional_id": "own"})
            assert answer["responses"][0]["partition_responses"][0]["error_code"] == want
        written = logs["topic-write"].stat().st_size
        assert stranger.ask("EndTxn", 5, transactional_id="own", **producer, committed=True)["error_code"] == 0
    # Sooner than the transaction's time-out would do it.
    until(lambda: logs["topic-write"].stat().st_size > written, "no marker in the permitted topic", within=10)
    at_rest(broker)
    assert logs["topic-none"].read_bytes() == before["topic-none"]


def test_topic_that_would_be_created_names_the_missing_permission(guarded):
    broker, administrator = guarded
    change(administrator, "CreateAcls", creations=[entry(TOPIC, "topic-new", OPERATIONS["describe"])])
    with Peer(broker.address, source=STRANGER) as stranger:
        for creates, want in ((True, TOPIC_AUTHORIZATION_FAILED), (False, 3)):
            answer = stranger.ask("Metadata", 12, topics=[{"name": "topic-new"}], allow_auto_topic_creation=creates)
            assert answer["topics"][0]["error_code"] == want
