# suite: networks, part cluster, needs namespaces, beside others, covers peer transport
"""Slow name servers, slow links and lost packets between nodes."""

import random
import shutil
import signal
from datetime import datetime

import pytest
from confluent_kafka import Consumer, TopicPartition
from harness import wire
from harness.broker import KIND
from harness.damage import assert_all_is_read, fill
from harness.monitoring import PATIENT, answers, milena, problems
from harness.names import NamedCluster
from harness.network import NamespacedCluster, can_lose_packets, host
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="the namespaces start Milena")

SETTINGS = PATIENT | {"min.insync.replicas": "2"}
PARTITIONS = 50
SNAPSHOT = "receiving a snapshot"
LONG = "-m length --length 1400:65535"
# A connection for records begins with a packet that has only the letter B.
RECORDS = "-p tcp -m length --length 53 -m u32 --u32 49&0xff=0x42"
needs_iptables = pytest.mark.skipif(not can_lose_packets(), reason="iptables cannot drop packets here")


@pytest.mark.parametrize("delay", [2, pytest.param(10, marks=pytest.mark.full)])
def test_cluster_forms_and_finds_a_moved_controller_with_slow_names(tmp_path, delay):
    with NamedCluster(tmp_path, SETTINGS, delay) as cluster:
        cluster.create("t")
        wanted = fill(cluster.bootstrap, "t", 3)
        node = cluster.controller()
        cluster.brokers[node].stop()
        cluster.move(node, 10 + node)
        cluster.brokers[node].start()
        cluster.wait_whole("t")
        assert_all_is_read(cluster.bootstrap, "t", wanted)
        assert "the look-up of node" in problems(cluster.brokers[node])["slow-names"]


@pytest.mark.full
def test_node_returns_while_the_others_cannot_look_up_its_name(tmp_path):
    with NamedCluster(tmp_path, SETTINGS) as cluster:
        cluster.create("t")
        node = cluster.controller()
        cluster.brokers[node].kill()
        del cluster.addresses[f"node{node}"]
        cluster.brokers[node].start()
        cluster.wait_whole("t")


@needs_iptables
@pytest.mark.parametrize("is_incoming", [False, pytest.param(True, marks=pytest.mark.full)])
def test_controller_whose_long_packets_are_lost_gives_way(tmp_path, is_incoming):
    with NamespacedCluster(tmp_path, SETTINGS) as cluster:
        cluster.create("t")
        node = cluster.controller()
        sound = cluster.brokers[node % 3 + 1]
        assert not {"long-packets", "bandwidth", "slow-names", "stalled"} & problems(sound).keys()
        cluster.drop(node, LONG, is_incoming)
        until(lambda: "1 broker fenced" in milena(sound, "cluster", "health", code=None).stdout)
        # Either end of the link may report it.
        link, said, _ = problems(sound)["long-packets"].partition("loses long packets")
        assert said and f"node {node} " in link
        milena(sound, "topic", "create", "wide", "--partitions", 60, "--replication-factor", 2)
        wanted = fill(sound.address, "t", 3)
        cluster.stop_dropping()
        milena(sound, "cluster", "health", "--wait")
        assert_all_is_read(cluster.bootstrap, "t", wanted)


@needs_iptables
@pytest.mark.full
def test_leader_whose_followers_cannot_fetch_gives_way_while_its_heartbeats_pass(tmp_path):
    with NamespacedCluster(tmp_path, SETTINGS) as cluster:
        cluster.create("t", assignment=[[1, 2, 3]] * 3)
        wanted = fill(cluster.bootstrap, "t", 3)
        cluster.drop(1, RECORDS, is_incoming=True)
        for node in (2, 3):
            cluster.brokers[node].kill()
            cluster.brokers[node].start()
        until(lambda: cluster.leader("t", to=2) != 1)
        assert_all_is_read(cluster.brokers[2].address, "t", wanted)
        fill(cluster.brokers[2].address, "t", 3)


@needs_iptables
@pytest.mark.full
def test_tools_report_a_partition_that_commits_nothing_with_all_replicas_in_sync(tmp_path):
    cluster = NamespacedCluster(tmp_path, SETTINGS | {"replica.lag.time.max.ms": "600000"})
    leader, stalled = cluster.brokers[1], "broker 1 has committed no record of t-0"
    leader.settings["milena.http.listener"] = f"{host(1)}:9644"
    with cluster:
        cluster.drop(1, RECORDS, is_incoming=True)
        cluster.create("t", assignment=[[1, 2]])
        assert answers(leader, "/safe-to-stop")
        cluster.produce("t", wire.batch(), acks=1)
        until(lambda: stalled in milena(leader, "cluster", "health", code=None).stdout)
        assert cluster.is_whole("t")
        assert "acks=all gets no answer" in milena(leader, "explain", "partition", "t", 0).stdout
        assert stalled in problems(leader)["stalled"]
        assert not answers(leader, "/safe-to-stop")
        cluster.stop_dropping()
        milena(leader, "cluster", "health", "--wait")
        assert answers(leader, "/safe-to-stop")


@pytest.mark.full
def test_doctor_names_a_narrow_link(tmp_path):
    with NamespacedCluster(tmp_path, SETTINGS) as cluster:
        cluster.narrow(3, megabits=1, queue_ms=300)
        assert "node 3" in problems(cluster.brokers[1])["bandwidth"]


def commit(cluster, group, times=1, partitions=PARTITIONS):
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": group, "log_level": 0})
    for offset in range(times):
        offsets = [TopicPartition("t", it, offset, metadata=random.randbytes(2000).hex()) for it in range(partitions)]
        assert not any(it.error for it in consumer.commit(offsets=offsets, asynchronous=False))
    consumer.close()


def fall_behind_on_a_slow_link(cluster):
    """Stops a voter, which then needs a snapshot of 8 MB at 5 Mbit/s. Returns it and the other follower."""
    cluster.create("t", assignment=[[1, 2, 3]] * PARTITIONS)
    node, other = cluster.brokers.keys() - {cluster.controller()}
    cluster.brokers[node].stop()
    for group in range(40):
        commit(cluster, f"g{group}")
    # The others purge their logs after so many entries and bytes.
    commit(cluster, "busy", times=1100, partitions=1)
    commit(cluster, "busy", times=120)
    cluster.narrow(node, megabits=5, queue_ms=300)
    return cluster.brokers[node], cluster.brokers[other]


@pytest.mark.full
def test_snapshot_is_sent_once_and_another_voter_stops_only_after_it(tmp_path):
    with NamespacedCluster(tmp_path, SETTINGS | {"milena.stop.wait.ms": "600000"}) as cluster:
        behind, other = fall_behind_on_a_slow_link(cluster)
        snapshot = behind.data / "raft/coordination.snapshot"
        assert not snapshot.exists()
        behind.start()
        other.process.send_signal(signal.SIGTERM)
        until(lambda: not other.alive(), other.log.read_text)
        assert snapshot.exists()
        assert "the Raft group coordination" in other.log.read_text()
        assert "stops without a grant" not in other.log.read_text()
        assert behind.log.read_text().count(SNAPSHOT) == 1


@pytest.mark.full
def test_registration_outlasts_its_time_out_while_a_snapshot_arrives(tmp_path):
    with NamespacedCluster(tmp_path, SETTINGS) as cluster:
        behind, _ = fall_behind_on_a_slow_link(cluster)
        shutil.rmtree(behind.data)
        behind.settings["initial.broker.registration.timeout.ms"] = "5000"
        assert behind.start() > 10
        # Both Raft groups may need one. openraft begins it once more if it learns only then that the log is lost.
        lines = behind.log.read_text().splitlines()
        began = [datetime.fromisoformat(it.split()[0]) for it in lines if SNAPSHOT in it]
        assert len(began) <= 4 and (began[-1] - began[0]).total_seconds() < 2
        size = (behind.data / "raft/coordination.snapshot").stat().st_size
        # The log behind the snapshot adds a third. A second whole transfer would not fit.
        assert size < cluster.bytes_through(int(behind.settings["node.id"])) < 1.6 * size
        cluster.wait_whole("t")
