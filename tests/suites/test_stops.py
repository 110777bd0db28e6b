# suite: stops, part cluster, beside others, covers controller
"""Planned stops: the controller grants them in turn, and clients are kept from a broker that they cannot reach."""

import re
import signal
import time

import pytest
from harness import wire
from harness.broker import KIND
from harness.cluster import Cluster, Isolated
from harness.damage import assert_all_is_read, fill
from harness.monitoring import PATIENT
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka grants no stops")

SETTINGS = PATIENT | {"min.insync.replicas": "2", "milena.stop.wait.ms": "600000"}
WAITS, NO_GRANT = "the stop waits for other nodes", "stops without a grant"


def terminate(*nodes):
    for node in nodes:
        node.process.send_signal(signal.SIGTERM)


def await_log(node, text):
    until(lambda: text in node.log.read_text(), node.log.read_text)


def await_end(node):
    until(lambda: not node.alive(), node.log.read_text)
    node.log_end = node.log.stat().st_size
    assert node.process.returncode == 0


def assert_they_take_turns(cluster, nodes, replicas):
    waiting = list(nodes)
    for turn in range(len(waiting)):
        cluster.create(f"t{turn}", assignment=[replicas])
    terminate(*waiting)
    while waiting:
        (gone,) = until(lambda: [it for it in waiting if not it.alive()])
        await_end(gone)
        waiting.remove(gone)
        for node in waiting:
            await_log(node, WAITS)
        # This needs the quorum, and two of the replicas.
        wanted = fill(cluster.bootstrap, f"t{len(waiting)}", 1)
        assert_all_is_read(cluster.bootstrap, f"t{len(waiting)}", wanted)
        assert all(it.alive() for it in waiting)
        gone.start()
    assert not any(NO_GRANT in it.log.read_text() for it in nodes)


def test_all_voters_at_once(tmp_path):
    with Cluster(tmp_path, SETTINGS) as cluster:
        assert_they_take_turns(cluster, cluster.brokers.values(), [1, 2, 3])


@pytest.mark.full
def test_two_replicas_that_do_not_vote(tmp_path):
    with Cluster(tmp_path, SETTINGS, count=5, voters=3) as cluster:
        assert_they_take_turns(cluster, [cluster.brokers[4], cluster.brokers[5]], [4, 5, 1])


@pytest.mark.full
def test_dedicated_controllers(tmp_path):
    with Isolated(tmp_path, SETTINGS) as cluster:
        assert_they_take_turns(cluster, cluster.controllers.values(), [1, 2, 3])


@pytest.mark.full
@pytest.mark.parametrize(
    ("wait_ms", "act", "reason"),
    [
        (600_000, lambda waiting, _: terminate(waiting), "SIGTERM"),
        (600_000, lambda _, other: other.kill(), "no controller answers"),
        (100_000, lambda _, other: terminate(other), "all nodes were told to stop|no controller answers"),
        (2_000, lambda *_: None, "milena.stop.wait.ms has passed"),
    ],
    ids=["second signal", "no quorum", "whole cluster", "time-out"],
)
def test_wait_ends_without_a_grant(tmp_path, wait_ms, act, reason):
    with Cluster(tmp_path, SETTINGS | {"milena.stop.wait.ms": str(wait_ms)}) as cluster:
        first, second, third = cluster.brokers.values()
        first.stop()
        terminate(second)
        await_log(second, WAITS)
        act(second, third)
        await_end(second)
        assert re.search(f"{NO_GRANT}.*({reason})", second.log.read_text())


@pytest.mark.full
def test_all_brokers_stop_before_their_controllers(tmp_path):
    with Isolated(tmp_path, SETTINGS) as cluster:
        cluster.create("t")
        terminate(*cluster.brokers.values())
        for broker in cluster.brokers.values():
            await_end(broker)


def named(broker, software):
    with wire.Peer(broker.address) as peer:
        peer.ask("ApiVersions", 3, client_software_name=software, client_software_version="1")
        return sorted(it["node_id"] for it in peer.ask("Metadata", 1, topics=[])["brokers"])


def test_restarted_broker_is_kept_from_java_until_a_partition_needs_it(tmp_path):
    with Cluster(tmp_path, SETTINGS | {"milena.restart.delay.ms": "600000"}) as cluster:
        first, second, third = cluster.brokers.values()
        cluster.create("t")
        cluster.create("one-replica", assignment=[[3]], min_insync_replicas=1)
        terminate(third)
        until(lambda: named(first, "apache-kafka-java") == [1, 2])
        assert named(first, "librdkafka") == [1, 2, 3]
        await_end(third)
        third.start()
        wanted = fill(third.address, "t", 3)
        assert named(first, "apache-kafka-java") == named(third, "apache-kafka-java") == [1, 2]
        second.kill()
        until(lambda: all(sorted(it["isr_nodes"]) == [1, 3] for it in cluster.partitions("t").values()))
        assert_all_is_read(third.address, "t", wanted)
        # A crash is followed by no delay.
        second.start()
        cluster.wait_whole("t")


@pytest.mark.full
def test_restart_delay_ends(tmp_path):
    with Cluster(tmp_path, SETTINGS | {"milena.restart.delay.ms": "5000"}) as cluster:
        cluster.create("t")
        began = time.monotonic()
        cluster.brokers[3].stop()
        cluster.brokers[3].start()
        cluster.wait_whole("t")
        assert time.monotonic() - began >= 5
