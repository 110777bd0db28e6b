# suite: consumer-groups, part groups, needs java, beside others
"""What programs that read `__consumer_offsets` see of groups and their members."""

import base64
import io
import json
import struct

import pytest
from harness.broker import KIND
from harness.pairs import Connection, create, fetch, found, request
from harness.tools import Tools
from harness.waiting import until
from kafka.record import MemoryRecords

OFFSETS = "__consumer_offsets"
HOST = "/127.0.0.1"
BROKER_SETTINGS = {"offsets.topic.num.partitions": "1", "group.initial.rebalance.delay.ms": "0"}


class Fields(io.BytesIO):
    def number(self, size):
        return int.from_bytes(self.read(size), signed=True)

    def text(self):
        return self.read(max(self.number(2), 0)).decode()

    def blob(self):
        return Fields(self.read(self.number(4)))


class Watcher:
    """Keeps what Burrow 1.9 keeps. It ignores the tombstones of offsets, and forgets a group at that of its own key."""

    def __init__(self, peer):
        self.peer, self.position, self.marks = peer, 0, 0
        # By group, and then by topic and partition. An owner is a host and a client id.
        self.offsets, self.owners = {}, {}
        self.forgotten = []

    def catch_up(self):
        """Reads all that has happened so far: a new commit comes after it."""
        self.marks += 1
        self.peer.prepare(commit("marks", "marks", self.marks))

        def has_mark():
            (content,) = found(self.peer.prepare(fetch(OFFSETS, self.position, 100)), "records")
            for batch in MemoryRecords(content or b""):
                for it in batch:
                    self.note(Fields(it.key), it.value)
                    self.position = it.offset + 1
            return self.offsets.get("marks") == {("marks", 0): self.marks}

        until(has_mark)
        return self

    def note(self, key, value):
        version, group = key.number(2), key.text()
        if version == 1 and value:
            self.offsets.setdefault(group, {})[key.text(), key.number(4)] = int.from_bytes(value[2:10])
        elif version == 2 and value:
            self.note_members(group, Fields(value))
        elif version == 2:
            self.forgotten.append(group)
            self.offsets.pop(group, None)
            self.owners.pop(group, None)

    def note_members(self, group, value):
        assert (value.number(2), value.text()) == (3, "consumer")
        _generation, _protocol, _leader, _time = value.number(4), value.text(), value.text(), value.number(8)
        count = value.number(4)
        if count == 0:
            self.owners[group] = {}
        for _ in range(count):
            _member, _instance, client, host = (value.text() for _ in range(4))
            _timeouts, _subscription, assignment = value.read(8), value.blob(), value.blob()
            assignment.number(2)
            for _ in range(assignment.number(4)):
                topic = assignment.text()
                for _ in range(assignment.number(4)):
                    self.owners.setdefault(group, {})[topic, assignment.number(4)] = host, client
        assert not value.read()


class Member(Connection):
    """Of a classic group that has the name of its topic."""

    def __init__(self, broker, group, client, instance=None):
        super().__init__(broker.address)
        self.client = client
        self.names = {"group_id": group, "member_id": "", "group_instance_id": instance}
        self.generation = -1

    def encode(self, name, version, **fields):
        return super().encode(name, version, **fields).replace(b"\0\3raw", b"\0\3" + self.client.encode(), 1)

    def join(self):
        """Does not wait for the answer."""
        subscription = b"\0\0\0\0\0\1" + text(self.names["group_id"]) + b"\xff" * 4
        protocols = [{"name": "range", "metadata": subscription}, {"name": "other", "metadata": b""}]
        fields = {"session_timeout_ms": 600_000, "rebalance_timeout_ms": 500_000, "protocol_type": "consumer"}
        if not any((self.names["member_id"], self.names["group_instance_id"])):
            given = self.ask("JoinGroup", 5, **self.names, **fields, protocols=protocols)
            self.names["member_id"] = given["member_id"]
        self.send("JoinGroup", 5, **self.names, **fields, protocols=protocols)

    def joined(self):
        answer = self.receive("JoinGroup", 5)
        assert answer["error_code"] == 0, answer
        self.names["member_id"], self.generation = answer["member_id"], answer["generation_id"]

    def assign(self, *members):
        """Gives partition 0 to the first member, and so on."""
        topic = b"\0\0\0\0\0\1" + text(self.names["group_id"])
        assignments = [
            {"member_id": it.names["member_id"], "assignment": topic + struct.pack(">iii", 1, partition, -1)}
            for partition, it in enumerate(members)
        ]
        self.prepare(request("SyncGroup", 3, **self.names, generation_id=self.generation, assignments=assignments))

    def join_alone(self):
        self.join()
        self.joined()
        self.assign(self)

    def leave(self):
        member = {name: self.names[name] for name in ("member_id", "group_instance_id")}
        self.prepare(request("LeaveGroup", 3, group_id=self.names["group_id"], members=[member]))


def text(value):
    return len(value).to_bytes(2) + value.encode()


def commit(group, topic, offset):
    topics = [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": offset}]}]
    return request("OffsetCommit", 8, group_id=group, topics=topics)


def heartbeat(group, epoch):
    """Of a member of the consumer protocol, which reads another topic than that of the group's offsets."""
    joining = {"rebalance_timeout_ms": 60_000, "subscribed_topic_names": ["marks"], "topic_partitions": []}
    fields = joining if epoch == 0 else {}
    return request("ConsumerGroupHeartbeat", 1, group_id=group, member_id="a", member_epoch=epoch, **fields)


@pytest.fixture(scope="module")
def peer(broker):
    with Connection(broker.address) as peer:
        peer.prepare(create("marks"))
        peer.prepare(request("FindCoordinator", 3, key="marks"))
        peer.prepare(request("Metadata", 12, topics=[{"name": OFFSETS}]))
        yield peer


@pytest.fixture(scope="module")
def watcher(peer):
    return Watcher(peer)


@pytest.fixture
def group(peer, topic):
    """A group without members that has committed an offset in the topic of its name."""
    peer.prepare(create(topic, 2))
    peer.prepare(commit(topic, topic, 7))
    return topic


def test_owners_are_those_of_the_last_completed_rebalance(broker, peer, watcher, group):
    with Member(broker, group, "one") as one, Member(broker, group, "two") as two:
        one.join_alone()
        assert watcher.catch_up().owners[group] == {(group, 0): (HOST, "one")}
        two.join()
        until(lambda: found(peer.ask("DescribeGroups", 5, groups=[group]), "group_state") == ["PreparingRebalance"])
        one.join()
        one.joined()
        two.joined()
        assert watcher.catch_up().owners[group] == {(group, 0): (HOST, "one")}
        one.assign(two, one)
        assert watcher.catch_up().owners[group] == {(group, 0): (HOST, "two"), (group, 1): (HOST, "one")}
        two.leave()
        one.leave()
    assert watcher.catch_up().owners[group] == {}
    assert watcher.offsets[group] == {(group, 0): 7} and group not in watcher.forgotten


@pytest.mark.parametrize("members", ("none", "classic", "consumer"))
def test_deleted_group_is_forgotten(broker, peer, watcher, group, members):
    if members == "classic":
        with Member(broker, group, "one") as member:
            member.join_alone()
            member.leave()
    elif members == "consumer":
        if KIND == "apache":
            pytest.skip("Apache Kafka ends such a group with keys that Burrow does not know")
        peer.prepare(heartbeat(group, 0))
        peer.prepare(heartbeat(group, -1))
    assert watcher.catch_up().offsets[group] == {(group, 0): 7} and group not in watcher.forgotten
    peer.prepare(request("DeleteGroups", 2, groups_names=[group]))
    assert watcher.catch_up().forgotten.count(group) == 1
    assert group not in watcher.offsets and group not in watcher.owners


@pytest.mark.parametrize("members", ("classic", "consumer"))
def test_group_with_a_member_outlives_its_last_offset(broker, peer, watcher, group, members):
    with Member(broker, group, "one") as member:
        if members == "classic":
            member.join_alone()
        else:
            peer.prepare(heartbeat(group, 0))
        before = watcher.catch_up().forgotten.count(group)
        peer.prepare(request("DeleteTopics", 5, topic_names=[group], timeout_ms=60_000))
        until(lambda: peer.ask("OffsetFetch", 7, group_id=group, topics=None)["topics"] == [])
        assert watcher.catch_up().forgotten.count(group) == before


@pytest.mark.full
def test_formatter_of_apache_kafka_shows_members_and_the_end_of_a_group(broker, peer, watcher, group):
    with Member(broker, group, "one", instance="first") as member:
        member.join_alone()
        watcher.catch_up()
        member.leave()
    watcher.catch_up()
    peer.prepare(request("DeleteGroups", 2, groups_names=[group]))
    printed = Tools().run(
        *("kafka-console-consumer", "--bootstrap-server", broker.address, "--topic", OFFSETS, "--partition", 0),
        *("--offset", "earliest", "--max-messages", watcher.catch_up().position),
        *("--formatter", "org.apache.kafka.tools.consumer.GroupMetadataMessageFormatter"),
    )
    records = json.loads("[" + printed.replace('}{"key"', '},{"key"') + "]")
    stable, empty, deleted = (it["value"] for it in records if it["key"]["data"]["group"] == group)
    (shown,) = stable["data"].pop("members")
    assert stable["data"].pop("currentStateTimestamp") > 0
    member_id = member.names["member_id"]
    assert stable["data"] == {"protocolType": "consumer", "generation": 1, "protocol": "range", "leader": member_id}
    assert {name: base64.b64decode(shown.pop(name)) for name in ("subscription", "assignment")} == {
        "subscription": b"\0\0\0\0\0\1" + text(group) + b"\xff" * 4,
        "assignment": b"\0\0\0\0\0\1" + text(group) + struct.pack(">iii", 1, 0, -1),
    }
    names = {"memberId": member_id, "groupInstanceId": "first", "clientId": "one", "clientHost": HOST}
    assert shown == names | {"rebalanceTimeout": 500_000, "sessionTimeout": 600_000}
    assert [empty["data"][it] for it in ("generation", "protocol", "leader", "members")] == [2, None, None, []]
    assert deleted is None
