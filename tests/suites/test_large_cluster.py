# suite: large-cluster, part cluster, alone, covers cluster liveness peer replica host random
"""Clusters in which most brokers do not vote, and so learn of each other from the controller."""

import pathlib
import re
import time

import pytest
from harness import network
from harness.broker import KIND, SHORT
from harness.cluster import Cluster, Load, judged
from harness.drivers import BY_NAME
from harness.waiting import until
from harness.wire import Peer, create_topic

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Milena's own failure detection")

SIZE = 7 if SHORT else 30
LAST = SIZE


def found(cluster, pattern, since=None):
    """The matches in the logs of all brokers, after the positions `since`."""
    logs = {node: broker.log.read_text()[(since or {}).get(node, 0) :] for node, broker in cluster.brokers.items()}
    return [match for log in logs.values() for match in re.findall(pattern, log)]


def log_ends(cluster):
    return {node: len(broker.log.read_text()) for node, broker in cluster.brokers.items()}


def unfenced(cluster, asked):
    """The brokers that are not fenced, as one broker knows them."""
    answer = cluster.ask("DescribeCluster", 0, to=asked, include_cluster_authorized_operations=False)
    return {it["broker_id"] for it in answer["brokers"]}


@pytest.fixture(scope="module")
def large(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("large"), {"min.insync.replicas": "2"}, count=SIZE, voters=3) as cluster:
        cluster.wait_all_alive()
        yield cluster


def test_broker_has_connections_only_to_the_voters(large):
    def peers():
        sockets = {link.readlink().name for link in pathlib.Path(f"/proc/{large.brokers[LAST].pid}/fd").iterdir()}
        rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:]]
        ports = {int(row[2].split(":")[1], 16) for row in rows if f"socket:[{row[9]}]" in sockets}
        return {node for node, broker in large.brokers.items() if broker.port + 1 in ports}

    # Sooner than idle connections would be closed.
    until(lambda: peers() == {1, 2, 3}, peers, within=10)


def test_new_topic_is_known_to_all_brokers_when_its_creation_is_answered(large):
    peers = [Peer(broker.address) for broker in large.brokers.values()]
    for number in range(20):
        name = f"known-{number}"
        assert create_topic(peers[-1], name)["error_code"] == 0
        for peer in reversed(peers):
            (topic,) = peer.ask("Metadata", 7, topics=[{"name": name}], allow_auto_topic_creation=False)["topics"]
            assert topic["error_code"] == 0


@pytest.mark.full
def test_kills_a_pause_and_a_rolling_restart_lose_nothing(large):
    large.create("load", assignment=[[node, node % SIZE + 1, (node + 1) % SIZE + 1] for node in large.brokers])
    load = Load(BY_NAME["confluent-kafka"], large, "load", SIZE, every_ms=100)
    everybody = set(large.brokers)
    try:
        for victim, fault in ((LAST, "kill"), (large.controller(), "kill"), (LAST - 1, "freeze")):
            load.wait_acked(3)
            getattr(large.brokers[victim], fault)()
            # A failure must be noticed within seconds.
            until(lambda rest=everybody - {victim}: unfenced(large, 4) == rest, lambda: unfenced(large, 4), within=20)
            large.make_whole()
            large.wait_whole("load")
        for broker in large.brokers.values():
            broker.stop()
            broker.start()
            large.wait_whole("load")
        load.wait_acked(3)
        assert judged(large, load) == []
    finally:
        load.kill()


def test_cluster_that_was_killed_as_a_whole_comes_back(large):
    large.create("whole", partitions=SIZE)
    large.stop()
    large.make_whole()
    large.wait_whole("whole")


@pytest.mark.full
@pytest.mark.skipif(not network.can_lose_packets(), reason="needs network namespaces and iptables")
def test_lost_packets_fence_no_broker_and_shrink_no_isr_but_a_cut_does(tmp_path):
    with network.NamespacedCluster(tmp_path, {"min.insync.replicas": "2"}, count=7) as cluster:
        cluster.create("load", partitions=14)
        load = Load(BY_NAME["confluent-kafka"], cluster, "load", 14, every_ms=20)
        try:
            load.wait_acked(100)
            before = log_ends(cluster)
            cluster.lose_packets(0.05)
            time.sleep(45)
            load.wait_acked(10)
            assert found(cluster, r".*(?:broker fenced|ISR changed).*", before) == []
            cluster.cut_off(7)
            # A cut must be noticed within seconds.
            until(lambda: 7 not in unfenced(cluster, 4), "the broker is not fenced", within=10)
            cluster.make_whole()
            cluster.wait_whole("load")
            assert judged(cluster, load) == []
        finally:
            load.kill()
