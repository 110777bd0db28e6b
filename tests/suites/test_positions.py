# suite: positions, part groups, needs java, needs kcat, beside others, covers group coordinators monitoring
"""Consumers with default settings pass no record in silence: docs/internals/positions.md."""

import contextlib
import json
import re
import shutil
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import kafka
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic
from harness import mirrors, tiers, wire
from harness.broker import KIND, Broker
from harness.cluster import Cluster
from harness.commands import run
from harness.mirrors import Mirror, create, write
from harness.monitoring import PATIENT, findings, milena, milena_json, scrape, tool, values, with_http
from harness.plain_consumers import consuming
from harness.waiting import LIMIT, until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka's groups skip such records")

UNKNOWN_TOPIC_OR_PARTITION = 3
UNKNOWN_MEMBER_ID = 25
CLIENTS = ["confluent-kafka", "confluent-kafka-848", "java", "java-848", "kafka-python", "aiokafka"]
EAGER = {
    "log.retention.check.interval.ms": "200",
    "log.initial.task.delay.ms": "0",
    "offsets.retention.check.interval.ms": "200",
}
all_clients = pytest.mark.parametrize(
    "client", [CLIENTS[0], *(pytest.param(it, marks=pytest.mark.full) for it in CLIENTS[1:])]
)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    with with_http(Broker(tmp_path_factory.mktemp("node"), EAGER)) as node:
        yield node


def wait_reading(node: Broker, topic: str, consumer, partition: int = 0) -> None:
    until(lambda: write(node, topic, "probe", partition=partition, **{"linger.ms": 0}) or "probe" in consumer.values)


def groups(node: Broker) -> dict[str, dict]:
    return {it["group"]: it for it in milena_json(node, "group", "list")}


def missed(node: Broker, group: str) -> list[str]:
    events = milena_json(node, "cluster", "events", "--kind", "missed")["events"]
    return [it["details"]["offsets"] for it in events if it["details"]["group"] == group]


@all_clients
def test_added_partitions_are_read_from_their_first_record(node: Broker, topic: str, client: str) -> None:
    create(node, topic)
    write(node, topic, "earlier")
    refresh = "topic.metadata.refresh.interval.ms" if "confluent" in client else "metadata.max.age.ms"
    with consuming(client, node.address, topic, f"{refresh}=2000") as running:
        wait_reading(node, topic, running)
        running.process.send_signal(signal.SIGSTOP)
        tool(node, f"topic alter {topic} -p 2")
        write(node, topic, "first", partition=1)
        running.process.send_signal(signal.SIGCONT)
        running.wait_read(["first"])
        running.close()
    mirrors.commit(node, f"{topic}-assigning", topic, 1)
    tool(node, f"topic alter {topic} -p 3")
    write(node, topic, "second", partition=2)
    until(lambda: groups(node)[topic]["lag"] > 0)
    with consuming(client, node.address, topic) as restarted:
        restarted.wait_read(["second"])
    assert "earlier" not in running.values + restarted.values
    with wire.Peer(node.address) as peer:
        (of_topic,) = peer.ask("OffsetFetch", 5, group_id=f"{topic}-assigning", topics=None)["topics"]
    assert len(of_topic["partitions"]) == 1


@all_clients
def test_group_keeps_its_place_in_a_quiet_partition_when_it_is_killed(node: Broker, topic: str, client: str) -> None:
    create(node, topic, 2)
    write(node, topic, "earlier", partition=1)
    settings = [
        "auto.commit.interval.ms=600000",
        *["session.timeout.ms=6000", "heartbeat.interval.ms=500"] * ("848" not in client),
    ]
    with consuming(client, node.address, topic, *settings) as first:
        wait_reading(node, topic, first)
    write(node, topic, "meanwhile", partition=1)
    with consuming(client, node.address, topic) as second:
        second.wait_read(["probe", "meanwhile"])
    assert "earlier" not in second.values


def test_twins_on_three_brokers_each_keep_their_own_start_and_tools_see_none(tmp_path: Path) -> None:
    with Cluster(tmp_path, PATIENT) as cluster, contextlib.ExitStack() as stack:
        node, resets = cluster.brokers[1], {"late": "latest", "early": "earliest"}
        cluster.create("t", assignment=[[1], [2], [3]])
        for partition in range(3):
            write(node, "t", "earlier", partition=partition, **{"linger.ms": 0})

        def join(group: str) -> Consumer:
            settings = {"bootstrap.servers": cluster.bootstrap, "group.id": group, "enable.auto.commit": False}
            consumer = Consumer(settings | {"auto.offset.reset": resets[group]})
            consumer.subscribe(["t"])
            return stack.enter_context(contextlib.closing(consumer))

        def starts(group: str) -> list[int]:
            with contextlib.closing(
                Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": group})
            ) as next_member:
                return [it.offset for it in next_member.committed([TopicPartition("t", it) for it in range(3)], LIMIT)]

        members = [join("late")]
        until(lambda: [it.poll(0) for it in members] and starts("late"), meets=lambda it: it == [1] * 3)
        members.append(join("early"))
        until(lambda: [it.poll(0) for it in members] and starts("early"), meets=lambda it: it == [0] * 3)
        assert all(it.offset < 0 for member in members for it in member.committed(member.assignment(), LIMIT))
        assert [cluster.committed(it, "t") for it in resets] == [-1, -1]


def test_subscriber_reads_a_topic_that_is_created_later_from_its_start(node: Broker, topic: str) -> None:
    with consuming("confluent-kafka-848", node.address, topic) as consumer:
        until(lambda: groups(node).get(topic, {}).get("state") == "Stable")
        consumer.process.send_signal(signal.SIGSTOP)
        create(node, topic)
        write(node, topic, "first")
        consumer.process.send_signal(signal.SIGCONT)
        consumer.wait_read(["first"])


@all_clients
def test_running_and_stopped_groups_read_a_topic_that_is_created_again_from_its_start(
    node: Broker, topic: str, client: str
) -> None:
    create(node, topic)
    with consuming(client, node.address, topic, group=f"{topic}-stopped") as stopped:
        wait_reading(node, topic, stopped)
        stopped.close()
    with consuming(client, node.address, topic) as running:
        wait_reading(node, topic, running)
        running.process.send_signal(signal.SIGSTOP)
        end = mirrors.offset(node, topic)
        tool(node, f"topic delete {topic}")
        create(node, topic)
        write(node, topic, *(new := [f"new{it}" for it in range(end + 10)]))
        running.process.send_signal(signal.SIGCONT)
        running.wait_read(new)
    with consuming(client, node.address, topic, group=f"{topic}-stopped") as restarted:
        restarted.wait_read(new)


@pytest.mark.full
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_member_without_any_offset_reads_a_topic_that_is_created_again(node: Broker, topic: str, protocol: str) -> None:
    def begin_at_start(consumer: Consumer, partitions: list[TopicPartition]) -> None:
        """The group gets no start, as if the deletion had come before it was stored."""
        if not read:
            assign = consumer.assign if protocol == "classic" else consumer.incremental_assign
            assign([TopicPartition(topic, 0, 0)])

    def poll() -> list[bytes]:
        read.extend(it.value() for it in consumer.consume(20, 0.1) if not it.error())
        return read

    create(node, topic)
    write(node, topic, "a", "b")
    settings = {"bootstrap.servers": node.address, "group.id": topic, "enable.auto.commit": False}
    with contextlib.closing(Consumer(settings | {"group.protocol": protocol})) as consumer:
        read: list[bytes] = []
        consumer.subscribe([topic], on_assign=begin_at_start)
        until(poll, meets=lambda it: len(it) == 2)
        tool(node, f"topic delete {topic}")
        create(node, topic)
        write(node, topic, "c", "d", "e")
        until(poll, meets=lambda it: {b"c", b"d", b"e"} <= set(it))


@pytest.mark.full
def test_member_that_keeps_its_position_over_a_rebalance_reads_a_topic_that_is_created_again(
    node: Broker, topic: str
) -> None:
    create(node, topic, 2)
    with consuming("kafka-python", node.address, topic, "metadata.max.age.ms=200") as running:
        wait_reading(node, topic, running)
        end = mirrors.offset(node, topic)
        mirrors.wait_committed(node, topic, topic, end)
        with wire.Peer(node.address) as peer:
            peer.ask("DeleteTopics", 3, topic_names=[topic], timeout_ms=10_000)
        create(node, topic, 4)
        write(node, topic, *(new := [f"new{it}" for it in range(end + 10)]))
        running.wait_read(new)


@pytest.mark.full
def test_member_that_keeps_its_position_and_has_no_offset_reads_a_topic_that_is_created_again(
    node: Broker, topic: str
) -> None:
    class BeginAtStart(kafka.ConsumerRebalanceListener):
        """The group gets no start, as if the deletion had come before it was stored."""

        def on_partitions_revoked(self, revoked) -> None:
            pass

        def on_partitions_assigned(self, assigned) -> None:
            if assigned and not read:
                consumer.seek(kafka.TopicPartition(topic, 0), 0)

    def poll() -> list[bytes]:
        read.extend(it.value for records in consumer.poll(100).values() for it in records)
        return read

    create(node, topic)
    write(node, topic, "a", "b")
    with contextlib.closing(kafka.KafkaConsumer(bootstrap_servers=node.address, group_id=topic)) as consumer:
        read: list[bytes] = []
        # Without the metadata kafka-python joins twice, and can miss its second assignment (docs/delivery.md).
        consumer.partitions_for_topic(topic)
        consumer.subscribe([topic], listener=BeginAtStart())
        until(poll, meets=lambda it: len(it) == 2)
        with wire.Peer(node.address) as peer:
            peer.ask("DeleteTopics", 3, topic_names=[topic], timeout_ms=10_000)
        create(node, topic)
        write(node, topic, "c", "d", "e")
        until(poll, meets=lambda it: {b"c", b"d", b"e"} <= set(it))


def test_member_that_has_joined_again_commits_in_a_transaction_only_after_it_has_fetched(
    node: Broker, topic: str
) -> None:
    """As Java's consumer does in the background, while its application works on records of the deleted topic."""

    def join() -> int:
        fields = {"group_id": topic, "member_id": "m", "subscribed_topic_names": [topic], "topic_partitions": []}
        answer = member.ask("ConsumerGroupHeartbeat", 1, member_epoch=0, rebalance_timeout_ms=60_000, **fields)
        return answer["member_epoch"] if answer["error_code"] == 0 else 0

    def commit(epoch: int) -> int:
        offsets = [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": 1}]}]
        fields = {"group_id": topic, "member_id": "m", "generation_id": epoch, "topics": offsets}
        return producer.ask("TxnOffsetCommit", 5, **identity, **fields)["topics"][0]["partitions"][0]["error_code"]

    def members() -> list[object]:
        return member.ask("ConsumerGroupDescribe", 1, group_ids=[topic])["groups"][0]["members"]

    create(node, topic)
    write(node, topic, "a", **{"linger.ms": 0})
    mirrors.commit(node, topic, topic, 0)
    with wire.Peer(node.address) as member, wire.Peer(node.address) as producer:
        begun = producer.ask("InitProducerId", 4, transactional_id=topic, transaction_timeout_ms=60_000)
        identity = {"transactional_id": topic} | {key: begun[key] for key in ("producer_id", "producer_epoch")}
        assert commit(until(join)) == 0
        tool(node, f"topic delete {topic}")
        create(node, topic)
        until(lambda: not members())
        assert commit(epoch := until(join)) == UNKNOWN_MEMBER_ID
        assert mirrors.committed(node, topic, topic)[0] == 0
        assert commit(epoch) == 0


def test_first_transaction_that_names_only_its_group_commits_only_after_a_fetch(node: Broker, topic: str) -> None:
    """As those of aiokafka do. The producer's connection shows nothing about the deleted topic."""

    def commit() -> int:
        offsets = [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": 10}]}]
        answer = producer.ask("TxnOffsetCommit", 5, group_id=topic, topics=offsets, **identity)
        return answer["topics"][0]["partitions"][0]["error_code"]

    create(node, topic)
    mirrors.commit(node, topic, topic, 0)
    with wire.Peer(node.address) as member, wire.Peer(node.address) as producer:
        fields = {"group_id": topic, "member_id": "m", "subscribed_topic_names": [topic], "topic_partitions": []}
        member.ask("ConsumerGroupHeartbeat", 1, member_epoch=0, rebalance_timeout_ms=60_000, **fields)
        tool(node, f"topic delete {topic}")
        create(node, topic)
        begun = producer.ask("InitProducerId", 4, transactional_id=topic, transaction_timeout_ms=60_000)
        identity = {"transactional_id": topic} | {key: begun[key] for key in ("producer_id", "producer_epoch")}
        assert commit() == UNKNOWN_MEMBER_ID
        assert mirrors.committed(node, topic, topic)[0] == 0
        with wire.Peer(node.address) as producer:
            assert commit() == 0


def test_transaction_that_repeats_its_offsets_commits_none_to_a_topic_that_is_created_again(
    node: Broker, topic: str
) -> None:
    """Java's producer repeats the request while the topic is missing, so it can arrive before the member is removed."""

    def attempt(name: str, member: wire.Peer, producer: wire.Peer, admin: AdminClient) -> int:
        create(node, name)
        mirrors.commit(node, name, name, 0)
        fields = {"group_id": name, "member_id": "m"}
        asked = {"subscribed_topic_names": [name], "topic_partitions": [], "rebalance_timeout_ms": 60_000}
        epoch = member.ask("ConsumerGroupHeartbeat", 1, member_epoch=0, **fields, **asked)["member_epoch"]
        begun = producer.ask("InitProducerId", 4, transactional_id=name, transaction_timeout_ms=60_000)
        fields |= {"transactional_id": name} | {key: begun[key] for key in ("producer_id", "producer_epoch")}
        offsets = [{"name": name, "partitions": [{"partition_index": 0, "committed_offset": 10}]}]

        def commit() -> int:
            answer = producer.ask("TxnOffsetCommit", 5, generation_id=epoch, topics=offsets, **fields)
            return answer["topics"][0]["partitions"][0]["error_code"]

        admin.delete_topics([name])[name].result(LIMIT)
        created = admin.create_topics([NewTopic(name, 1, 1)])[name]
        code = until(commit, meets=lambda it: it != UNKNOWN_TOPIC_OR_PARTITION, every=0)
        created.result(LIMIT)
        return code

    admin = AdminClient({"bootstrap.servers": node.address})
    with wire.Peer(node.address) as member, wire.Peer(node.address) as producer:
        assert 0 not in [attempt(f"{topic}-{it}", member, producer, admin) for it in range(20)]


def test_another_reader_of_the_same_host_gives_a_paused_member_no_start(node: Broker, topic: str) -> None:
    create(node, topic)
    write(node, topic, "first", "second")
    settings = {"bootstrap.servers": node.address, "group.id": topic, "auto.offset.reset": "earliest"}
    with contextlib.closing(Consumer(settings)) as member:
        member.subscribe([topic], on_assign=lambda _, assigned: (member.assign(assigned), member.pause(assigned)))
        until(lambda: member.poll(0.1) or member.assignment())
        run("kcat", "-C", "-e", "-b", node.address, "-t", topic, "-o", "end")
    with consuming("confluent-kafka", node.address, topic, "auto.offset.reset=earliest") as restarted:
        restarted.wait_read(["first", "second"])


@pytest.mark.full
def test_short_runs_of_an_overtaken_group_are_counted_and_a_purge_after_a_commit_is_not(
    node: Broker, topic: str
) -> None:
    def jump(group: str) -> None:
        settings = {"bootstrap.servers": node.address, "group.id": group, "enable.partition.eof": True}
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.subscribe([topic])
            assert consumer.poll(LIMIT).error()

    create(node, topic)
    write(node, topic, *range(5))
    jump(started := f"{topic}-started")
    write(node, topic, *range(95))
    for group, at in ((topic, 10), (f"{topic}-purged", 1)):
        mirrors.commit(node, group, topic, at)
    until(lambda: values(scrape([node]), "kafka_consumergroup_lag", consumergroup=f"{topic}-purged") == [99])
    mirrors.commit(node, f"{topic}-purged", topic, 100)
    assert mirrors.delete_records(node, topic, 50) == 0
    for group in (topic, started, f"{topic}-new"):
        jump(group)
    until(
        lambda: [missed(node, it)[-1:] for it in (topic, started)],
        meets=lambda it: it == [[f"{topic}-0 from {at} to 100"] for at in (10, 5)],
    )
    assert missed(node, f"{topic}-purged") == missed(node, f"{topic}-new") == []


def test_commit_deletion_and_jump_between_two_measurements_are_told(node: Broker, topic: str) -> None:
    """A measurement may fall into one of the runs."""
    names = [f"{topic}-{it}" for it in "abc"]
    for name in names:
        create(node, name)
        write(node, name, *range(100), **{"linger.ms": 0})
        mirrors.commit(node, name, name, 10)
        assert mirrors.delete_records(node, name, 50) == 0
        settings = {"bootstrap.servers": node.address, "group.id": name, "enable.partition.eof": True}
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.subscribe([name])
            assert consumer.poll(LIMIT).error()
            consumer.commit(offsets=[TopicPartition(name, 0, 100)], asynchronous=False)
    told = [[f"{it}-0 from 10 to 100"] for it in names]
    until(lambda: [missed(node, it)[-1:] for it in names], meets=lambda it: it == told)
    # A finding names only the first groups.
    tool(node, f"group delete {' '.join(names)}")


@pytest.mark.full
def test_two_jumps_between_two_measurements_are_both_told(node: Broker, topic: str) -> None:
    create(node, topic)
    write(node, topic, *range(10), **{"linger.ms": 0})
    mirrors.commit(node, topic, topic, 0)
    settings = {"bootstrap.servers": node.address, "group.id": topic, "enable.auto.commit": False}
    with contextlib.closing(Consumer(settings | {"enable.partition.eof": True, "fetch.wait.max.ms": 10})) as consumer:
        consumer.subscribe([topic])
        assert len(consumer.consume(11, LIMIT)) == 11
        for end in (100, 190):
            consumer.commit(offsets=[TopicPartition(topic, 0, end - 90)], asynchronous=False)
            consumer.pause(consumer.assignment())
            consumer.seek(TopicPartition(topic, 0, end - 90))
            write(node, topic, *range(90), **{"linger.ms": 0})
            assert mirrors.delete_records(node, topic, end - 50) == 0
            consumer.resume(consumer.assignment())
            assert consumer.poll(LIMIT).offset() == end
        consumer.commit(offsets=[TopicPartition(topic, 0, 190)], asynchronous=False)
    until(lambda: values(scrape([node]), "milena_consumergroup_missed_records_total", group=topic) == [180])
    tool(node, f"group delete {topic}")


@pytest.mark.full
@pytest.mark.parametrize("assigns", [False, True])
def test_jump_of_a_consumer_that_had_read_beyond_its_commit_is_told(node: Broker, topic: str, assigns: bool) -> None:
    create(node, topic)
    write(node, topic, *range(20))
    mirrors.commit(node, topic, topic, 10)
    settings = {"bootstrap.servers": node.address, "group.id": topic, "enable.auto.commit": False}
    with contextlib.closing(Consumer(settings | {"enable.partition.eof": True})) as consumer:
        consumer.assign([TopicPartition(topic, 0)]) if assigns else consumer.subscribe([topic])
        assert len(consumer.consume(11, LIMIT)) == 11
        consumer.pause(consumer.assignment())
        write(node, topic, *range(80))
        assert mirrors.delete_records(node, topic, 50) == 0
        consumer.resume(consumer.assignment())
        assert consumer.poll(LIMIT).error()
        consumer.commit(offsets=[TopicPartition(topic, 0, 100)], asynchronous=False)
    until(lambda: missed(node, topic)[-1:], meets=lambda it: it == [f"{topic}-0 from 10 to 100"])


def expire(node: Broker, group: str, topic: str, at: int) -> None:
    """This version of the request names its own retention."""
    topics = [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": at}]}]
    with wire.Peer(node.address) as peer:
        peer.ask("OffsetCommit", 2, group_id=group, retention_time_ms=1, topics=topics)
    until(lambda: group not in groups(node))


@all_clients
def test_expired_group_goes_on_where_it_was_unless_it_was_deleted(node: Broker, topic: str, client: str) -> None:
    create(node, topic)
    write(node, topic, "read", "unread")
    for group in (topic, f"{topic}-deleted"):
        expire(node, group, topic, 1)
    tool(node, f"group delete {topic}-deleted")
    assert mirrors.committed(node, f"{topic}-deleted", topic)[0] == -1
    with consuming(client, node.address, topic) as consumer:
        consumer.wait_read(["unread"])
    assert consumer.values == ["unread"]


@pytest.mark.parametrize(
    "way", ["failover", *(pytest.param(it, marks=pytest.mark.full) for it in ("promote", "restore"))]
)
def test_positions_that_no_list_shows_reach_the_next_cluster(tmp_path: Path, way: str) -> None:
    def run_to_end(broker: Broker, group: str, partitions: int = 1) -> list[str]:
        settings = {"bootstrap.servers": broker.address, "group.id": group, "enable.partition.eof": True}
        read = []
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.subscribe(["t"])
            while partitions:
                if (record := consumer.poll(LIMIT)).error():
                    partitions -= 1
                else:
                    read.append(record.value().decode())
        return sorted(read)

    def followed() -> None:
        since = time.monotonic()
        mirror.wait(
            lambda it: ((it["supervision"] or {}).get("offsets_age_seconds") or LIMIT) < time.monotonic() - since - 1
        )

    store = tiers.in_folder(tmp_path / "store") | tiers.BACKUP if way == "restore" else {}
    with Broker(tmp_path / "old", EAGER | store) as old, Broker(tmp_path / "new", EAGER | store) as new:
        create(old, "t")
        write(old, "t", "a", "b")
        mirror = Mirror(new)
        if way != "restore":
            mirror.create(old.address)
        for group in ("expired", "stopped", "assigning"):
            mirrors.commit(old, group, "t", 1)
        assert [run_to_end(old, it) for it in ("stopped", "quiet")] == [["b"], []]
        expire(old, "deleted", "t", 1)
        way == "restore" or followed()
        expire(old, "expired", "t", 1)
        tool(old, "group delete deleted")
        write(old, "t", "c")
        if way != "restore":
            # The standby's own expired offset stays, and a question there is no use of the group.
            mirror.wait_ends("t", 3)
            expire(new, "both", "t", 0)
            for group in ("both", "asked"):
                expire(old, group, "t", 2)
            mirrors.wait_committed(new, "asked", "t", 2)
            mirrors.commit(old, "asked", "t", 3)
            mirrors.wait_committed(new, "asked", "t", 3)
        if way == "restore":
            tiers.backed_up(old)
            said = milena(new, "cluster", "restore", "--from", store["milena.tier.store"]).stderr
        else:
            way == "promote" or followed()
            said = mirror.run(way).stderr
        assert re.findall("They commit as (.*)", said) == {
            "failover": ["asked, assigning"],
            "restore": ["assigning"],
        }.get(way, []), said
        assert {name for name, it in groups(new).items() if it["lag"]} == {"stopped", "assigning"}
        assert way == "restore" or run_to_end(new, "both") == ["a", "b", "c"]
        tool(new, "topic alter t -p 2")
        write(new, "t", "d", partition=1)
        read = {it: run_to_end(new, it, 2) for it in ("expired", "stopped", "quiet", "deleted")}
        assert read == {"expired": ["b", "c"], "stopped": ["c", "d"], "quiet": ["c", "d"], "deleted": []}


def test_deleted_records_stay_in_the_lag_and_count_up_to_where_the_group_goes_on(node: Broker, topic: str) -> None:
    create(node, topic)
    write(node, topic, *range(100))
    for group in (topic, f"{topic}-shell"):
        mirrors.commit(node, group, topic, 10)
    assert mirrors.delete_records(node, topic, 60) == 0

    def count() -> list[float]:
        return values(scrape([node]), "milena_consumergroup_missed_records_total", group=topic)

    until(count, meets=lambda it: it == [50])
    assert (
        values(scrape([node]), "kafka_consumergroup_lag", consumergroup=topic) == [groups(node)[topic]["lag"]] == [90]
    )
    assert f"{topic} (50 records)" in findings(node, "missed-records")[0]["problem"]
    with consuming("confluent-kafka", node.address, topic):
        until(count, meets=lambda it: it == [90])
    until(lambda: missed(node, topic), meets=lambda it: it == [f"{topic}-0 from 10 to {end}" for end in (60, 100)])
    shell = milena(node, "consume", topic, "-g", f"{topic}-shell", "-e")
    assert shell.stdout.split() == [str(it) for it in range(60, 100)] and "50 records" in shell.stderr


@pytest.mark.full
def test_reset_says_when_it_does_something_else_than_was_asked(node: Broker, topic: str) -> None:
    def said(to: object) -> str:
        return milena(node, "group", "reset-offsets", topic, "--topic", topic, "--to", to).stderr

    create(node, topic)
    write(node, topic, "a", "b")
    assert "has had no offsets" in said(1)
    assert said(2) == ""
    assert f"outside the log of {topic}-0" in said(5000)


def test_retention_is_announced_before_it_overtakes_a_group(node: Broker, topic: str) -> None:
    create(node, topic, retention_ms=3_600_000)
    producer, now_ms = Producer({"bootstrap.servers": node.address}), int(time.time() * 1000)
    for minutes in (40, 20):
        producer.produce(topic, b"record", timestamp=now_ms - minutes * 60_000)
    assert producer.flush(LIMIT) == 0
    for group, at in ((topic, 0), (f"{topic}-safe", 1)):
        mirrors.commit(node, group, topic, at)
    (finding,) = until(lambda: findings(node, "retention-overtakes"))
    assert topic in finding["problem"] and "-safe" not in finding["problem"]
    (seconds,) = values(scrape([node]), "milena_consumergroup_seconds_until_loss", group=topic)
    assert 900 < seconds < 1500
    tool(node, f"topic delete {topic} --purge")


@pytest.mark.filterwarnings("ignore:alter_configs has been deprecated")
@pytest.mark.parametrize("setting", ["cleanup.policy=compact", "retention.ms=-1"])
def test_omitted_setting_keeps_its_records_until_a_retention_is_named(
    node: Broker, tmp_path: Path, topic: str, setting: str
) -> None:
    names = [topic, f"{topic}-witness"]
    producer, admin = (kind({"bootstrap.servers": node.address}) for kind in (Producer, AdminClient))
    for name in names:
        tool(node, f"topic create {name} -p 1 -c {setting}")
        for key in range(10):
            producer.produce(name, b"value", str(key), timestamp=int(time.time() - 30 * 86_400) * 1000)
    assert producer.flush(LIMIT) == 0
    for answer in admin.alter_configs(
        [ConfigResource("topic", it, {"segment.ms": "9000000"}) for it in names]
    ).values():
        answer.result(LIMIT)
    assert mirrors.settings_of(node, topic, "cleanup.policy", "retention.ms") == {
        "cleanup.policy": "delete",
        "retention.ms": "604800000",
    }
    assert "warning" not in milena(node, "topic", "alter", topic, "--set", "retention.bytes=-1").stderr
    spec = {"topicName": names[1], "config": {"retention.ms": 86_400_000}}
    manifest = {"apiVersion": "kafka.strimzi.io/v1", "kind": "KafkaTopic", "metadata": {"name": "t"}, "spec": spec}
    (file := tmp_path / "topic.json").write_text(json.dumps(manifest))
    assert "will delete up to 10 of the 10 records" in milena(node, "apply", file, "--dry-run", code=3).stderr
    said = milena(node, "topic", "alter", names[1], "--set", "retention.ms=86400000").stderr
    assert "will delete up to 10 of the 10 records" in said
    # Retention passes all topics, twice.
    until(lambda: mirrors.offset(node, names[1], -2) == 10)
    producer.produce(names[1], b"later", timestamp=int(time.time() - 30 * 86_400) * 1000)
    assert producer.flush(LIMIT) == 0
    until(lambda: mirrors.offset(node, names[1], -2) == 11)
    assert mirrors.offset(node, topic, -2) == 0
    assert [it["fix"].split(";")[0] for it in findings(node, "omitted-setting")] == [
        f"milena topic alter {topic} --set {setting}"
    ]
    assert "warning" not in milena(node, "topic", "alter", topic, "--set", setting).stderr
    assert findings(node, "omitted-setting") == []


@pytest.mark.full
@pytest.mark.filterwarnings("ignore:alter_configs has been deprecated")
def test_omitted_setting_keeps_nothing_beyond_the_time_for_an_undo(tmp_path: Path) -> None:
    with Broker(tmp_path, EAGER | {"milena.undo.ms": "2000"}) as node:
        producer, admin = (kind({"bootstrap.servers": node.address}) for kind in (Producer, AdminClient))
        create(node, "t", retention_ms=-1)
        producer.produce("t", b"value", timestamp=int(time.time() - 30 * 86_400) * 1000)
        assert producer.flush(LIMIT) == 0
        for answer in admin.alter_configs([ConfigResource("topic", "t", {"segment.ms": "9000000"})]).values():
            answer.result(LIMIT)
        until(lambda: mirrors.offset(node, "t", -2) == 1)
        assert "milena.undo.ms is over" in node.log.read_text()


@pytest.mark.full(unless="confluent-kafka")
@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.full)])
@pytest.mark.parametrize("client", ["confluent-kafka", "java-848"])
def test_running_consumer_notices_a_volume_that_was_put_back(tmp_path: Path, client: str, count: int) -> None:
    with Cluster(tmp_path, PATIENT, count=count) as cluster, consuming(client, cluster.bootstrap, "t") as consumer:
        node, brokers = cluster.brokers[1], cluster.brokers.values()
        cluster.create("t", assignment=[list(cluster.brokers)])
        wait_reading(node, "t", consumer)
        cluster.stop()
        # These files get new times, so nothing shows that they are copies.
        copies = [shutil.copytree(it.data, it.directory / "copy", copy_function=shutil.copy) for it in brokers]
        cluster.start()
        write(node, "t", *(f"lost{it}" for it in range(10)))
        consumer.wait_read(["lost9"])
        consumer.process.send_signal(signal.SIGSTOP)
        cluster.stop()
        for broker, copy in zip(brokers, copies, strict=True):
            shutil.rmtree(broker.data)
            copy.rename(broker.data)
        # Each second of a downtime counts as one epoch.
        time.sleep(3)
        cluster.start()
        write(node, "t", *(new := [f"new{it}" for it in range(15)]))
        consumer.process.send_signal(signal.SIGCONT)
        consumer.wait_read(new)
