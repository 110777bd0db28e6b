# suite: consumer-groups, part groups, needs java, needs go, beside others
"""No group skips the records that get the offsets of lost ones, and no group reads again without a loss."""

import contextlib
import os
import shutil
import signal

import pytest
from confluent_kafka import Consumer, TopicPartition
from harness import mirrors
from harness.broker import KIND
from harness.cluster import Cluster, Isolated
from harness.drivers import BY_NAME
from harness.monitoring import PATIENT, milena, milena_json
from harness.share_groups import ShareGroup
from harness.subscribers import Subscribers
from harness.waiting import LIMIT, until
from harness.wire import Peer

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka's groups skip such records")

# The log has these many records before the loss, after it, and at the end of a test.
READ, KEPT, END = 20, 10, 25
COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR = 14, 15, 16
SEGMENT = "t-0/00000000000000000000.log"


def write(broker, first, end):
    mirrors.write(broker, "t", *range(first, end), **{"linger.ms": 20})


def fill(cluster, **settings):
    """Creates a topic that caches on all brokers. Returns the size of the records that are kept."""
    first = cluster.brokers[1]
    cluster.create("t", assignment=[list(cluster.brokers)], milena_write_caching="true", **settings)
    write(first, 0, KEPT)
    size = (first.data / SEGMENT).stat().st_size
    write(first, KEPT, READ)
    return size


def lose_power(cluster, size):
    """The logs keep `size` bytes. Without its mark, a broker takes its machine for restarted."""
    cluster.crash()
    for broker in cluster.brokers.values():
        os.truncate(broker.data / SEGMENT, size)
        (broker.data / "running").unlink()
    cluster.start()


def committed(cluster, group):
    return cluster.committed(group, "t")


def commit(cluster, group, offset, leader_epoch=-1):
    """As a tool, or a consumer without a group that has connected again. Returns the offset that the group has then."""
    cluster.commit(group, "t", offset, committed_leader_epoch=leader_epoch)
    return committed(cluster, group)


def coordinators(broker):
    return next(
        it["voters"] for it in milena_json(broker, "cluster", "describe")["raft_groups"] if it["name"] == "coordination"
    )


@contextlib.contextmanager
def paused(*processes):
    """The producers are back first."""
    for it in processes:
        it.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for it in processes:
            it.send_signal(signal.SIGCONT)


@pytest.mark.full(unless="1")
@pytest.mark.parametrize("count", ["1", "3"])
def test_offsets_are_lowered_once_and_lost_positions_are_ignored(tmp_path, count):
    with Cluster(tmp_path, PATIENT, count=int(count)) as cluster:
        broker, size = cluster.brokers[1], fill(cluster)
        before = {
            "with-epoch": (READ, 0),
            "without": (READ, -1),
            "behind": (5, 0),
            "moved": (READ, -1),
            "reset": (READ, -1),
        }
        for group, position in before.items():
            commit(cluster, group, *position)
        producer = mirrors.begin(mirrors.transactional(broker, "open"), "t")
        with contextlib.closing(Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "pending"})) as consumer:
            producer.send_offsets_to_transaction(
                [TopicPartition("t", 0, READ)], consumer.consumer_group_metadata(), LIMIT
            )
        lose_power(cluster, size)
        write(broker, KEPT, END)
        assert [committed(cluster, it) for it in before] == [KEPT, KEPT, 5, KEPT, KEPT]
        assert (
            commit(cluster, "with-epoch", READ, 0)
            == commit(cluster, "without", READ)
            == commit(cluster, "behind", READ, 0)
            == KEPT
        )
        assert [commit(cluster, "moved", it) for it in (15, 1000)] == [15, 1000]
        milena(broker, "group", "reset-offsets", "reset", "--topic", "t", "--to", READ)
        if count == "1":
            producer.commit_transaction(LIMIT)
            assert committed(cluster, "pending") == KEPT
        events = str(milena_json(broker, "cluster", "events", "--kind", "truncation"))
        assert f"t-0 from {READ} to {KEPT}" in events and "with-epoch" in events and "behind" not in events
        for end in ("kill", "stop"):
            for it in cluster.brokers.values():
                getattr(it, end)()
            cluster.start()
            cluster.wait_whole("t")
            assert [committed(cluster, it) for it in ("moved", "reset")] == [1000, READ]
        assert commit(cluster, "without", READ) == KEPT


@pytest.mark.full(unless="confluent-kafka")
@pytest.mark.parametrize(
    "client",
    ["confluent-kafka", "java", "franz-go", "kafka-python", "kafka-python-2.0.2", "aiokafka", "sarama", "kafkajs"],
)
def test_running_member_reads_the_new_records(tmp_path, client):
    with Cluster(tmp_path, PATIENT, count=1) as cluster:
        broker, size = cluster.brokers[1], fill(cluster)
        member = BY_NAME[client].start("member", cluster.bootstrap, "t", "g")

        def has_read_all():
            if member.errors:
                pytest.fail(member.state())
            values = {value for _, _, value in member.read}
            return values >= {str(100 + it) for it in range(KEPT, END)} and committed(cluster, "g") == END

        try:
            until(lambda: member.committed.get(0) == READ, member.state)
            with paused(member.process):
                lose_power(cluster, size)
                write(broker, 100 + KEPT, 100 + END)
            until(has_read_all, member.state)
        finally:
            member.kill()


@pytest.mark.full(unless="java-consumer|franz-go-eager")
@pytest.mark.parametrize(
    "case", ["java-consumer", "confluent-kafka-consumer", "franz-go-consumer", "java-cooperative", "franz-go-eager"]
)
@pytest.mark.parametrize("commits", ["committed", pytest.param("uncommitted", marks=pytest.mark.full)])
def test_member_reads_the_new_records_and_is_removed_by_no_restart(tmp_path, case, commits):
    client, protocol = case.rsplit("-", 1)
    with Cluster(tmp_path, PATIENT, count=1) as cluster:
        broker, size = cluster.brokers[1], fill(cluster)
        member = Subscribers(cluster.bootstrap, "g").start(client, "t", protocol)
        try:
            until(lambda: len(member.records) == READ, lambda: member)
            broker.kill()
            broker.start()
            write(broker, READ, READ + 1)
            until(lambda: len(member.records) > READ, lambda: member)
            assert member.records == [(0, it) for it in range(READ + 1)] and len(member.changes) == 1
            until(lambda: commits == "uncommitted" or committed(cluster, "g") == READ + 1)
            with paused(member.process):
                is_committed = committed(cluster, "g") >= 0
                lose_power(cluster, size)
                write(broker, KEPT, END)
            until(lambda: {it for _, it in member.records[READ + 1 :]} >= set(range(KEPT, END)), lambda: member)
            # Without a commit it stays, and finds the loss by its leader epoch.
            until(lambda: ("lost" in [it["change"] for it in member.changes]) == is_committed, lambda: member)
            until(lambda: member.owned, lambda: member)
            member.close()
        finally:
            member.kill()


@pytest.mark.full(unless="1")
@pytest.mark.parametrize("count", ["1", "3"])
@pytest.mark.parametrize("how", ["logs", "volume"])
def test_offsets_are_lowered_after_a_backup_was_put_back(tmp_path, how, count):
    cluster = Cluster(tmp_path, PATIENT, count=int(count))
    brokers = cluster.brokers.values()
    for broker in brokers if how == "logs" else ():
        broker.settings["metadata.log.dir"] = str(broker.directory / "metadata")
    with cluster:
        first = cluster.brokers[1]
        cluster.create("t", assignment=[list(cluster.brokers)])
        write(first, 0, KEPT)
        commit(cluster, "g", KEPT, 0)
        with paused(*(it.process for it in brokers)):
            until(lambda: not any(it.has_running_thread() for it in brokers))
            backups = [shutil.copytree(it.data, it.directory / "backup") for it in brokers]
        cluster.wait_whole("t")
        write(first, KEPT, READ)
        commit(cluster, "g", READ, 0)
        cluster.stop()
        for broker, backup in zip(brokers, backups, strict=True):
            shutil.rmtree(broker.data)
            backup.rename(broker.data)
        cluster.start()
        write(first, KEPT, END)
        assert committed(cluster, "g") == commit(cluster, "g", READ, 0) == KEPT


@pytest.mark.full(unless="3")
@pytest.mark.parametrize("count", ["1", "3"])
def test_running_member_goes_on_after_a_restore_whose_first_start_was_stopped(tmp_path, count):
    with Cluster(tmp_path, PATIENT, count=int(count)) as cluster:
        first, brokers = cluster.brokers[1], cluster.brokers.values()
        cluster.create("t", assignment=[list(cluster.brokers)])
        write(first, 0, KEPT)
        member = Subscribers(cluster.bootstrap, "g").start("confluent-kafka", "t")
        try:
            until(lambda: len(member.records) == KEPT and committed(cluster, "g") == KEPT, lambda: member)
            for broker in brokers:
                broker.stop()
            backups = [shutil.copytree(it.data, it.directory / "backup") for it in brokers]
            for _ in range(3):
                cluster.stop()
                cluster.start()
                cluster.wait_whole("t")
            write(first, KEPT, READ)
            until(lambda: len(member.records) == READ, lambda: member)
            with paused(member.process):
                cluster.stop()
                for broker, backup in zip(brokers, backups, strict=True):
                    shutil.rmtree(broker.data)
                    backup.rename(broker.data)
                # Without a quorum, the node does not register.
                for broker in brokers if count == "3" else ():
                    broker.launch()
                    until(lambda broker=broker: (broker.data / "running").exists())
                    broker.stop()
                cluster.start()
                write(first, KEPT, END)
            until(lambda: {it for _, it in member.records[READ:]} >= set(range(KEPT, END)), lambda: member, within=60)
        finally:
            member.kill()


@pytest.mark.full(unless="1")
@pytest.mark.parametrize("count", ["1", "3"])
def test_empty_replica_lowers_offsets_only_if_it_is_the_only_one(tmp_path, count):
    with Cluster(tmp_path, PATIENT, count=int(count)) as cluster:
        broker = cluster.brokers[1]
        fill(cluster)
        commit(cluster, "g", READ)
        broker.stop()
        shutil.rmtree(broker.data / "t-0")
        broker.start()
        write(broker, 0, END)
        cluster.wait_whole("t")
        assert committed(cluster, "g") == (0 if count == "1" else READ)


def test_commit_of_a_member_shows_a_loss_that_left_no_other_sign(tmp_path):
    with Cluster(tmp_path, PATIENT, count=1) as cluster:
        broker, size = cluster.brokers[1], fill(cluster)
        member = Subscribers(cluster.bootstrap, "member").start("confluent-kafka", "t")
        until(lambda: len(member.records) == READ, lambda: member)
        member.close()
        assert committed(cluster, "member") == commit(cluster, "tool", READ) == READ
        broker.kill()
        os.truncate(broker.data / SEGMENT, size)
        broker.start()
        write(broker, KEPT, END)
        assert committed(cluster, "member") == committed(cluster, "tool") == KEPT


def test_failover_lowers_nothing_and_an_unclean_election_does(tmp_path):
    with Cluster(tmp_path, PATIENT) as cluster:
        first, second, third = cluster.brokers.values()
        cluster.create("t", assignment=[[1, 2]], min_insync_replicas=1)
        write(first, 0, KEPT)
        commit(cluster, "ahead", 1000)
        first.kill()
        write(second, KEPT, READ)
        assert (commit(cluster, "g", READ), committed(cluster, "ahead")) == (READ, 1000)
        second.kill()
        first.start()
        milena(third, "config", "alter", "topic", "t", "--set", "unclean.leader.election.enable=true")
        write(first, KEPT, END)
        assert committed(cluster, "g") == commit(cluster, "g", READ) == KEPT


@pytest.mark.full
def test_producers_go_on_without_a_coordinator_and_a_crash_forgets_no_loss(tmp_path):
    with Isolated(tmp_path, PATIENT, controllers=1) as cluster:
        first = cluster.brokers[1]
        cluster.create("t", assignment=[[1]])
        write(first, 0, KEPT)
        size = (first.data / SEGMENT).stat().st_size
        write(first, KEPT, READ)
        until(lambda: coordinators(first) == [1, 2, 3])
        commit(cluster, "g", READ)
        for broker in cluster.brokers.values():
            broker.kill()
        os.truncate(first.data / SEGMENT, size)
        (first.data / "running").unlink()
        first.start()
        write(first, KEPT, END)
        assert "offsets of a group lowered" not in first.log.read_text()
        first.kill()
        cluster.make_whole()
        assert committed(cluster, "g") == KEPT


@pytest.mark.full
@pytest.mark.parametrize("in_transaction", [False, True])
def test_offset_of_a_new_record_is_not_lowered_by_a_late_coordinator(tmp_path, in_transaction):
    with Isolated(tmp_path, PATIENT, controllers=1) as cluster:
        first, second = cluster.brokers[1], cluster.brokers[2]
        cluster.create("t", assignment=[[1]])
        write(first, 0, KEPT)
        until(lambda: coordinators(first) == [1, 2, 3])
        commit(cluster, "g", KEPT)
        asked = {
            "group_id": "g",
            "topics": [{"name": "t", "partitions": [{"partition_index": 0, "committed_offset": END}]}],
        }
        producer = {"transactional_id": "x"}

        def ask(api, version, **fields):
            return cluster.ask(api, version, to=cluster.coordinator("g"), **fields)

        def commit_code():
            answer = (
                ask("TxnOffsetCommit", 5, **producer, **asked) if in_transaction else ask("OffsetCommit", 7, **asked)
            )
            return answer["topics"][0]["partitions"][0]["error_code"]

        given = until(
            lambda: ask("InitProducerId", 4, **producer, transaction_timeout_ms=600_000),
            meets=lambda it: it["error_code"] == 0,
        )
        producer |= {"producer_id": given["producer_id"], "producer_epoch": given["producer_epoch"]}
        for broker in cluster.brokers.values():
            broker.kill()
        (first.data / "running").unlink()
        first.start()
        write(first, KEPT, END)
        # Two brokers elect a coordinator, which lowers nothing without the controller.
        with paused(first.process):
            second.start()
            cluster.controllers[101].process.send_signal(signal.SIGSTOP)
        with paused(cluster.controllers[101].process):
            early = until(
                commit_code, meets=lambda it: it not in (COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR), ignoring=OSError
            )
        committed(cluster, "g")
        if early != 0:
            until(commit_code, meets=lambda it: it == 0, ignoring=OSError)
        if in_transaction:
            until(lambda: ask("EndTxn", 5, **producer, committed=True), meets=lambda it: it["error_code"] == 0)
        assert (committed(cluster, "g"), early) == (END, COORDINATOR_LOAD_IN_PROGRESS)


@pytest.mark.full
def test_commits_for_a_partition_without_a_leader_keep_their_order(tmp_path):
    """Each waits for the latest metadata, which may have a leader and the note of its loss."""
    with Isolated(tmp_path, PATIENT, brokers=2, controllers=1) as cluster:
        commit_to = cluster.coordinator("g")
        (other,) = cluster.brokers.keys() - {commit_to}
        cluster.create("t", assignment=[[other]])
        cluster.brokers[other].stop()
        with Peer(cluster.brokers[commit_to].address) as peer:
            for end in range(50, 1001, 50):
                for offset in range(end - 49, end + 1):
                    topics = [{"name": "t", "partitions": [{"partition_index": 0, "committed_offset": offset}]}]
                    peer.send("OffsetCommit", 7, group_id="g", topics=topics)
                for _ in range(50):
                    peer.frame()
                assert committed(cluster, "g") == end


@pytest.mark.parametrize("start", [0, READ], ids=["progress", "chosen-start"])
def test_share_group_gets_the_new_records(tmp_path, start):
    with Cluster(tmp_path, PATIENT, count=1) as cluster, ShareGroup(cluster, "g", "t") as group:
        broker, size = cluster.brokers[1], fill(cluster)
        group.start_at(start)
        if start < READ:
            member = group.start("confluent-kafka")
            group.wait_accepted((0, it) for it in range(READ))
            member.close()
            group.members.clear()
        lose_power(cluster, size)
        write(broker, KEPT, END)
        group.start("confluent-kafka")
        group.wait_accepted((0, it) for it in range(KEPT, END))
        assert sorted(it.place for it in group.deliveries()) == [(0, it) for it in range(KEPT, END)]
