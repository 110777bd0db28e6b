# suite: half-alive, part repair, beside others, covers liveness host
"""A node runs, but its clock is wrong or some of its connections do not work."""

import subprocess
import time

import pytest
from confluent_kafka import Producer
from harness import network
from harness.broker import KIND
from harness.clocks import FAKETIME, shifted_by
from harness.cluster import Cluster, Load, judged
from harness.damage import SMALL_SEGMENTS, assert_all_is_read, fill
from harness.drivers import BY_NAME, await_line
from harness.monitoring import PATIENT, milena
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka notices neither")
cuts = pytest.mark.skipif(not network.can_lose_packets(), reason="needs network namespaces and iptables")

SETTINGS = PATIENT | {
    "min.insync.replicas": "2",
    "log.retention.check.interval.ms": "200",
    "log.initial.task.delay.ms": "0",
}


def iptables(cluster, node, words):
    subprocess.run([*cluster.brokers[node].namespace.prefix, "iptables", *words.split()], check=True)


@pytest.mark.skipif(not FAKETIME, reason="needs faketime")
@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=pytest.mark.full)])
def test_wrong_clock_of_a_leader_deletes_only_what_is_old(tmp_path, restarts):
    cluster, shift = Cluster(tmp_path, SETTINGS), tmp_path / "shift"
    wrong = cluster.brokers[1]
    shift.write_text("+0")
    command = [*shifted_by(shift), *wrong.milena_command()]
    wrong.milena_command = lambda: command
    with cluster:
        for topic, replicas in {"fresh": [1, 2, 3], "single": [1], "old": [1]}.items():
            cluster.create(topic, assignment=[replicas], retention_ms=3_600_000, **SMALL_SEGMENTS)
        wanted = {topic: fill(cluster.bootstrap, topic, 1) for topic in ("fresh", "single", "old")}
        if restarts:
            wrong.stop()
        shift.write_text("+3h")
        cluster.make_whole()
        await_line(wrong, "the clock of this machine differs")
        milena(wrong, "config", "alter", "topic", "old", "--set", "retention.ms=1")
        until(lambda: not (wrong.data / f"old-0/{0:020}.log").exists(), "retention does not run")
        for topic in ("fresh", "single"):
            assert_all_is_read(cluster.bootstrap, topic, wanted[topic])
        shift.write_text("+0")
        await_line(wrong, "agrees with the other nodes' clocks again")


@cuts
@pytest.mark.parametrize("count", [3, pytest.param(6, marks=pytest.mark.full)], ids=["by all", "by its followers"])
def test_leader_that_cannot_be_dialled_gives_way_and_comes_back(tmp_path, count):
    with network.NamespacedCluster(tmp_path, SETTINGS, count) as cluster:
        controller = cluster.controller()
        sick, *followers = sorted(range(count - 2, count + 1), key=lambda node: node == controller)
        healthy = cluster.brokers[controller]
        cluster.create("t", assignment=[[sick, *followers]])
        load = Load(BY_NAME["confluent-kafka"], cluster, "t", 1, every_ms=20)
        try:
            load.wait_acked(10)
            iptables(cluster, sick, f"-A INPUT -s {','.join(map(network.host, followers))} -p tcp --dport 9093 -j DROP")
            # Sooner than replica.lag.time.max.ms.
            until(lambda: cluster.leader("t", to=controller) != sick, "it still leads", within=30)
            load.wait_acked(10)
            link = f"node {sick} runs, but cannot be reached from node"
            until(lambda: link in milena(healthy, "doctor", code=1).stdout, "the link is not named")
            assert link in milena(healthy, "explain", "partition", "t", 0).stdout
            iptables(cluster, sick, "-F")
            cluster.wait_whole("t")
            judged(cluster, load)
        finally:
            load.kill()


@cuts
@pytest.mark.full
def test_controller_that_alone_misses_three_brokers_hands_over(tmp_path):
    with network.NamespacedCluster(tmp_path, SETTINGS, 6) as cluster:
        cluster.create("t", assignment=[[4, 5, 6]])
        deaf = cluster.controller()
        iptables(cluster, deaf, f"-A INPUT -s {','.join(map(network.host, (4, 5, 6)))} -j DROP")
        until(lambda: cluster.controller() != deaf, "it is still the controller", within=30)
        cluster.wait_whole("t")
        successor = cluster.controller()
        time.sleep(15)
        assert cluster.controller() == successor and cluster.is_whole("t")


@pytest.mark.full
def test_producer_that_knows_a_deleted_topic_finds_the_leader_of_the_new_one(tmp_path):
    with Cluster(tmp_path, SETTINGS) as cluster:
        cluster.create("t", assignment=[[1, 2, 3]])
        cluster.brokers[1].stop()
        cluster.make_whole()
        producer, errors = Producer({"bootstrap.servers": cluster.bootstrap, "allow.auto.create.topics": False}), []
        for is_new in False, True:
            if is_new:
                milena(cluster.brokers[2], "topic", "delete", "t")
                cluster.create("t", assignment=[[3, 2, 1]])
            producer.produce("t", "x", on_delivery=lambda error, _: errors.append(error))
            assert producer.flush(30) == 0
        assert errors == [None, None]
