# suite: balance, part cluster, alone, covers balance
"""The balancer on real brokers under load: the cluster grows, drains a broker and loses one, and keeps every record."""

import contextlib
import json
import threading
import time

import confluent_kafka
import pytest

from harness import commands, mirrors, monitoring, tiers
from harness.broker import KIND, Broker
from harness.cluster import MILENA, Cluster, Load, judged, read_all
from harness.drivers import BY_NAME
from harness.waiting import until
from harness.wire import batch

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka has no balancer")

QUICK = {
    "milena.balance.interval.ms": "200",
    "milena.balance.settle.ms": "500",
    # The brokers share the disk of this machine, which may be nearly full.
    "milena.balance.disk.percent": "100",
    # A busy machine must not count as an incident.
    "broker.session.timeout.ms": "5000",
    "leader.imbalance.check.interval.seconds": "1",
}


@pytest.fixture
def cluster(tmp_path):
    with Cluster(tmp_path, QUICK, count=1) as cluster:
        yield cluster


def add(cluster, node, settings=QUICK):
    broker = cluster.brokers[node] = Broker(cluster.directory / f"broker-{node}")
    broker.settings = settings | {
        "node.id": str(node),
        "controller.quorum.bootstrap.servers": f"127.0.0.1:{cluster.brokers[1].port + 1}",
        "milena.peer.listener": f"127.0.0.1:{broker.port + 1}",
    }
    broker.start()


def run(address, words, code=0):
    done = commands.run(MILENA, *words.split(), "-b", address, code=code, timeout=90)
    return done.stderr if code else done.stdout


def milena(cluster, words, code=0):
    return run(",".join(it.address for it in cluster.brokers.values() if it.alive()), words, code)


def report(cluster):
    return json.loads(milena(cluster, "cluster balance --format json"))


def moves(cluster, stage):
    return [it for it in report(cluster)["moves"] if it["stage"] == stage]


def wait(cluster, condition):
    def holds():
        # Each look starts a process, which takes time from the brokers.
        time.sleep(0.2)
        return condition()

    # Sooner than with the default settling time, or with a throttle that was not lifted.
    until(holds, lambda: milena(cluster, "cluster balance"), within=60)


def balanced(cluster):
    """The number of replicas on each broker, once the balancer has nothing left to do."""
    wait(cluster, lambda: report(cluster)["state"] == "balanced")
    return {it["id"]: it["replicas"] for it in report(cluster)["brokers"]}


def replicas(cluster, topic):
    return {index: it["replica_nodes"] for index, it in cluster.partitions(topic).items()}


def voters(cluster):
    members = json.loads(milena(cluster, "cluster describe --format json"))["quorum"]["members"]
    return sorted(it["id"] for it in members if it["voter"])


def decisions(cluster):
    return [
        line for it in cluster.brokers.values() for line in it.log.read_text().splitlines() if 'event="move"' in line
    ]


@contextlib.contextmanager
def loaded(cluster, topic, partitions):
    """Under an idempotent producer, none of whose records may fail, get lost, or be repeated or reordered."""
    load = Load(BY_NAME["confluent-kafka"], cluster, topic, partitions, every_ms=100)
    try:
        load.wait_acked(1)
        yield
        load.wait_acked(1)
        assert judged(cluster, load) == []
    finally:
        load.kill()


@contextlib.contextmanager
def loaded_with_acks_1(cluster, topic, partitions):
    producer = confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap, "acks": 1, "linger.ms": 0})
    acknowledged, ended = set(), threading.Event()

    def note(error, message):
        if not error:
            acknowledged.add((message.partition(), message.offset(), int(message.value())))

    def write():
        for number in range(90_000):
            if ended.wait(0.001):
                return
            producer.produce(topic, b"%d" % number, partition=number % partitions, on_delivery=note)
            producer.poll(0)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        ended.set()
        writer.join()
    assert producer.flush(30) == 0 and acknowledged
    assert acknowledged - set(read_all(cluster.bootstrap, topic)) == set()


def test_cluster_grows_from_one_broker_to_four_and_loses_one(cluster):
    cluster.create("early", 6, replication=1)
    cluster.create("placed", assignment=[[1], [1]])
    with loaded(cluster, "early", 6), contextlib.ExitStack() as stack:
        for node in (2, 3):
            add(cluster, node)
            milena(cluster, f"cluster add-voter {node}")
        assert min(balanced(cluster).values()) >= 2
        assert replicas(cluster, "placed") == {0: [1], 1: [1]}
        milena(cluster, "topic delete placed")

        # More replicas are the operator's decision; the balancer keeps their number.
        three = [{"partition_index": index, "replicas": [1, 2, 3]} for index in range(6)]
        cluster.ask(
            "AlterPartitionReassignments", 0, timeout_ms=15_000, topics=[{"name": "early", "partitions": three}]
        )
        cluster.wait_whole("early")
        cluster.create("late", 12, min_insync_replicas=2)
        stack.enter_context(loaded(cluster, "late", 12))
        assert "no other broker can take a replica" in milena(cluster, "cluster drain 3", code=1)

        add(cluster, 4)
        assert balanced(cluster)[4] == 9, "a quarter of the replicas of `late`"
        assert any(it["leader_id"] == 4 for it in cluster.partitions("late").values())
        assert list(replicas(cluster, "early").values()) == [[1, 2, 3]] * 6

        before = decisions(cluster)
        for broker in cluster.brokers.values():
            broker.stop()
            broker.start()
            cluster.wait_whole("early")
            cluster.wait_whole("late")
        balanced(cluster)
        assert decisions(cluster) == before != [], "a rolling restart moves nothing"

        lost = cluster.controller()
        left = sorted(cluster.brokers.keys() - {lost})
        assert f"broker {lost} is running" in milena(cluster, f"cluster replace {lost}", code=1)
        milena(cluster, "config alter broker default --set milena.balance.dead.after.ms=1000")
        cluster.brokers[lost].kill()
        wait(cluster, lambda: balanced(cluster) == {lost: 0} | dict.fromkeys(left, 18))
        assert any('cause="dead"' in line for line in decisions(cluster))
        if lost == 1:
            assert "offline (placed)" in milena(cluster, "cluster replace 1", code=1)
            milena(cluster, "topic delete placed --purge --only-deleted")
        assert milena(cluster, f"cluster replace {lost}").endswith(f"broker {lost} is replaced and forgotten\n")
        assert sorted(balanced(cluster)) == voters(cluster) == left


def test_drain_is_throttled_can_be_taken_back_and_keeps_records_of_acks_1(cluster):
    cluster.create("large", assignment=[[1]])
    for _ in range(40):
        cluster.produce("large", batch([(None, b"x" * 20_000)]))
    milena(cluster, "config alter broker default --set milena.balance.bandwidth.bytes=100000")
    milena(cluster, "cluster balance pause")
    add(cluster, 2)
    assert "the balancer is paused" in milena(cluster, "cluster drain 1", code=1)
    milena(cluster, "cluster balance resume")
    milena(cluster, "cluster drain 1 --no-wait")
    # Without a limit, the whole log would travel in one message.
    wait(cluster, lambda: any(0 < it["bytes"] < 760_000 for it in moves(cluster, "running")))
    milena(cluster, "cluster undrain 1")
    assert balanced(cluster) == {1: 1, 2: 0}

    milena(cluster, "config alter broker default --unset milena.balance.bandwidth.bytes")
    cluster.create("hasty", assignment=[[1]] * 4)
    with loaded_with_acks_1(cluster, "hasty", 4):
        assert "broker 1 is empty and may be switched off" in milena(cluster, "cluster drain 1")
        cluster.brokers[1].kill()
    assert (balanced(cluster), voters(cluster)) == ({1: 0, 2: 5}, [2])


def test_drain_takes_deleted_topics_along_and_passes_over_a_spare_replica(tmp_path):
    settings = QUICK | tiers.in_folder(tmp_path / "store")
    with Cluster(tmp_path, settings, count=1) as cluster:
        old, topics = cluster.brokers[1], ("plain", "tiered", "on-both")
        mirrors.create(old, "plain")
        mirrors.create(old, "tiered", **tiers.TIERED | {"milena.tier.max.delay.ms": 0})
        mirrors.write(old, "plain", "plain")
        mirrors.write(old, "tiered", "tiered")
        tiers.wait_remote(old, "tiered")
        milena(cluster, "topic alter plain --set min.insync.replicas=2")
        milena(cluster, "topic delete plain tiered")
        add(cluster, 2, settings)
        cluster.create("on-both", assignment=[[1, 2]])
        mirrors.write(old, "on-both", "on-both")
        milena(cluster, "topic delete on-both")
        assert balanced(cluster) == {1: 0, 2: 0} and moves(cluster, "past") == []
        assert "plain~" in milena(cluster, "cluster balance --if-drained 1")

        assert "lose their replicas on broker 1 (on-both)" in monitoring.milena(old, "cluster", "drain", "1").stderr
        old.stop()
        for topic in topics:
            milena(cluster, f"topic restore {topic}")
            assert mirrors.read(cluster.brokers[2], topic) == [(0, topic)]


def test_drain_keeps_the_last_replica_of_a_deleted_topic(tmp_path):
    with Cluster(tmp_path, QUICK, count=1) as cluster:
        first = cluster.brokers[1]
        add(cluster, 2, QUICK)
        add(cluster, 3, QUICK)
        for topic, replicas in {"last-in-sync": [2, 3], "offline": [3], "moving": [2]}.items():
            cluster.create(topic, assignment=[replicas])
            mirrors.write(first, topic, topic)
        cluster.brokers[3].stop()
        to_absent = [{"name": "moving", "partitions": [{"partition_index": 0, "replicas": [2, 3]}]}]
        cluster.ask("AlterPartitionReassignments", 0, topics=to_absent)
        milena(cluster, "topic delete last-in-sync offline moving")

        refusal = run(first.address, "cluster drain 2", code=1)
        assert "cannot be emptied: moving~" in refusal and "--purge --only-deleted" in refusal
        milena(cluster, "topic delete moving --purge --only-deleted")
        assert "deleted topics that are offline (offline)" in run(first.address, "cluster drain 3", code=1)
        assert "offline~" in milena(cluster, "cluster balance")
        assert "1 broker fenced" in monitoring.milena(first, "cluster", "health", code=1).stdout
        assert "--accept-loss" in run(first.address, "cluster replace 3", code=1)
        assert "replaced and forgotten" in milena(cluster, "cluster replace 3 --accept-loss")
        assert "may be switched off" in milena(cluster, "cluster drain 2")
        cluster.brokers[2].stop()
        milena(cluster, "topic restore last-in-sync")
        assert mirrors.read(first, "last-in-sync") == [(0, "last-in-sync")]


def test_commands_need_permissions_on_the_cluster(tmp_path):
    with Broker(
        tmp_path, {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    ) as broker:
        for words in (
            "cluster balance",
            "cluster drain 1",
            "config alter broker default --set milena.balance.drain.brokers=1",
        ):
            assert "CLUSTER_AUTHORIZATION_FAILED" in run(broker.address, words, code=1)
