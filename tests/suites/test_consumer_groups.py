# suite: consumer-groups, part groups, needs java, needs go, beside others, covers group coordinators
"""Java's client, librdkafka and franz-go with the consumer protocol (KIP-848), in one group, on three brokers."""

import re
import shlex
import signal
import subprocess
import time

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from harness.broker import KIND, REPO
from harness.cluster import MILENA, Cluster, Load
from harness.drivers import NEUTRAL, lately
from harness.monitoring import all_with_http, milena_json, scrape, values
from harness.subscribers import Subscribers
from harness.tools import Tools
from harness.waiting import LIMIT, until

CLIENTS = ("java", "confluent-kafka", "franz-go")
PARTITIONS = 12

pytestmark = [
    pytest.mark.skipif(KIND == "apache", reason="needs Milena's tools"),
    pytest.mark.usefixtures("whole_again"),
]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with all_with_http(Cluster(tmp_path_factory.mktemp("cluster"))) as cluster:
        yield cluster


@pytest.fixture
def group(cluster, topic):
    """The group has the name of its topic."""
    cluster.create(topic, PARTITIONS)
    group = Subscribers(cluster.bootstrap, topic)
    yield group
    for member in group.all:
        member.kill()


@pytest.fixture
def load(cluster, topic, group):
    load = Load(NEUTRAL, cluster, topic, PARTITIONS, every_ms=250)
    yield load
    load.kill()


def written(load):
    load.wait_acked(2)
    load.finish()
    return {(it["partition"], it["offset"]) for it in load.acked()}


def described(cluster, group):
    broker = next(it for it in cluster.brokers.values() if it.alive())
    return milena_json(broker, "group", "describe", group)[0]


def pause_coordinator(cluster, group):
    """Until another broker has taken over."""
    paused = cluster.coordinator(group)

    def named():
        answer = cluster.ask(
            "FindCoordinator", 3, to=paused % 3 + 1, key=group, key_type=0
        )
        return answer["node_id"]

    cluster.brokers[paused].freeze()
    until(lambda: named() not in (paused, -1), named)
    cluster.brokers[paused].freeze(False)


def test_partitions_move_once_and_stay_when_the_coordinator_dies_or_hangs(
    cluster, topic, group, load
):
    members = []
    for client in CLIENTS:
        members.append(group.start(client, topic))
        group.wait_shared({topic: PARTITIONS}, *members)
    # The second member took 6 partitions and the third 4; no other partition was touched.
    changes = [len(it.changes) for it in members]
    assert changes == [12 + 6 + 2, 6 + 2, 4]
    before = described(cluster, topic)

    cluster.brokers[cluster.coordinator(topic)].kill()
    records = written(load)
    until(
        lambda: (
            sum(
                it["committed_offset"] or 0
                for it in described(cluster, topic)["partitions"]
            )
            == len(records)
        ),
        lambda: described(cluster, topic),
    )
    after = described(cluster, topic)
    assert after["coordinator"] != before["coordinator"]
    assert (after["group_epoch"], after["members"]) == (
        before["group_epoch"],
        before["members"],
    )
    assert [len(it.changes) for it in members] == changes

    cluster.make_whole()
    members.pop(1).close()
    pause_coordinator(cluster, topic)
    group.wait_shared({topic: PARTITIONS}, *members)
    group.check_single_owners()
    assert group.read_twice(records) == 0


@pytest.mark.parametrize("classic", ["eager", "cooperative"])
@pytest.mark.full
def test_group_migrates_there_and_back_under_load(cluster, topic, group, load, classic):
    members = [group.start(client, topic, classic) for client in CLIENTS]
    group.wait_shared({topic: PARTITIONS}, *members)
    types = []
    for protocol in ("consumer", classic):
        for at, client in enumerate(CLIENTS):
            members[at].close()
            members[at] = group.start(client, topic, protocol)
            group.wait_shared({topic: PARTITIONS}, *members)
            types.append(described(cluster, topic)["type"])
    assert types[:5] == ["consumer"] * 5
    until(
        lambda: described(cluster, topic)["type"] == "classic", lambda: types
    )
    group.check_single_owners()
    assert group.read_twice(written(load)) == 0


def test_members_that_wait_in_a_rebalance_keep_their_partitions_when_the_group_migrates(
    cluster, topic, group
):
    clients = (*CLIENTS, "franz-go", "franz-go")
    *members, slow, leaving = [group.start(it, topic, "cooperative") for it in clients]
    group.wait_shared({topic: PARTITIONS}, *members, slow, leaving)
    slow.process.send_signal(signal.SIGSTOP)
    leaving.close()
    # The others join at their next heartbeat; no answer shows that they wait.
    time.sleep(1)
    members.append(group.start("confluent-kafka", topic))
    until(
        lambda: described(cluster, topic)["type"] == "consumer",
        lambda: members,
    )
    slow.process.send_signal(signal.SIGCONT)
    group.wait_shared({topic: PARTITIONS}, *members, slow)
    group.check_single_owners()


@pytest.mark.full
def test_regular_expression_follows_the_topics(cluster, topic, group):
    members = [group.start(client, f"^{topic}(-[0-9]+)?$") for client in CLIENTS]
    group.wait_shared({topic: PARTITIONS}, *members)
    cluster.create(f"{topic}-other")
    cluster.create(f"{topic}-1", 3)
    group.wait_shared({topic: PARTITIONS, f"{topic}-1": 3}, *members)
    grown = {"name": f"{topic}-1", "count": 6, "assignments": None}
    cluster.ask(
        "CreatePartitions", 2, topics=[grown], timeout_ms=30_000, validate_only=False
    )
    group.wait_shared({topic: PARTITIONS, f"{topic}-1": 6}, *members)
    cluster.ask("DeleteTopics", 4, topic_names=[f"{topic}-1"], timeout_ms=30_000)
    group.wait_shared({topic: PARTITIONS}, *members)
    until(
        lambda: described(cluster, topic)["state"] == "Stable",
        lambda: described(cluster, topic),
    )


@pytest.mark.full
def test_static_members_restart_without_a_rebalance(cluster, topic, group):
    members = [group.start(client, topic, "consumer", client) for client in CLIENTS]
    group.wait_shared({topic: PARTITIONS}, *members)
    before = ([it.owned for it in members], described(cluster, topic)["group_epoch"])
    for at, client in enumerate(CLIENTS):
        members[at].close()
        members[at] = group.start(client, topic, "consumer", client)
    group.wait_shared({topic: PARTITIONS}, *members)
    assert (
        [it.owned for it in members],
        described(cluster, topic)["group_epoch"],
    ) == before


def test_transaction_commits_offsets_only_for_the_present_owner(cluster, topic, group):
    common = {"bootstrap.servers": cluster.bootstrap}
    consumer = Consumer({**common, "group.id": topic, "group.protocol": "consumer"})
    producer = Producer({**common, "transactional.id": topic})
    producer.init_transactions(LIMIT)

    def owned(count):
        until(
            lambda: consumer.poll(0.05) is None and len(consumer.assignment()) == count,
            consumer.assignment,
        )
        return {it.partition for it in consumer.assignment()}

    def commit(partition):
        producer.begin_transaction()
        producer.send_offsets_to_transaction(
            [TopicPartition(topic, partition, 7)], earlier, LIMIT
        )
        producer.commit_transaction(LIMIT)

    consumer.subscribe([topic])
    everything, earlier = owned(PARTITIONS), consumer.consumer_group_metadata()
    other = group.start("franz-go", topic)
    kept = owned(PARTITIONS // 2)
    until(lambda: other.owned, lambda: other)
    commit(min(kept))
    with pytest.raises(KafkaException, match="ILLEGAL_GENERATION"):
        commit(min(everything - kept))
    partitions = described(cluster, topic)["partitions"]
    assert [it["partition"] for it in partitions if it["committed_offset"] == 7] == [
        min(kept)
    ]
    consumer.close()


@pytest.mark.full
def test_tools_metrics_and_events_show_a_group_that_migrates(cluster, topic, group):
    old = group.start("confluent-kafka", topic, "cooperative")
    group.wait_shared({topic: PARTITIONS}, old)
    group.wait_shared(
        {topic: PARTITIONS}, old, group.start("franz-go", topic, "consumer", "static")
    )
    at = ("--bootstrap-server", cluster.bootstrap)

    def ours(*words):
        text = subprocess.check_output(
            [MILENA, *words, *at], text=True, timeout=LIMIT
        )
        return sorted(text.splitlines())

    def apaches(*words):
        return sorted(Tools().run(*words, *at).splitlines())

    describe = ("kafka-consumer-groups", "--describe", "--group", topic, "--verbose")
    for words in (describe, (*describe, "--members"), (*describe, "--state")):
        assert ours(*words) == apaches(*words)
    # A group of an earlier test may change its type meanwhile, when its killed members time out.
    for _ in range(3):
        before, want, after = (
            tool("kafka-groups", "--list") for tool in (ours, apaches, ours)
        )
        if before == after:
            break
    assert before == want == after

    shown = described(cluster, topic)
    assert (shown["type"], shown["state"], shown["assignor"]) == (
        "consumer",
        "Stable",
        "uniform",
    )
    assert sorted(
        (it["protocol"], it["epoch"], it["partitions"]) for it in shown["members"]
    ) == [(protocol, shown["group_epoch"], 6) for protocol in ("classic", "consumer")]
    samples = scrape(list(cluster.brokers.values()))
    assert values(samples, "kafka_consumergroup_members", consumergroup=topic) == [2]
    assert (
        sum(
            values(
                samples,
                "kafka_server_group_coordinator_metrics_consumer_group_count",
                state="stable",
            )
        )
        >= 1
    )


def test_examples_of_the_manual_run(cluster):
    groups = (REPO / "docs/groups.md").read_text().split("\n## Kafka Streams\n")[0]
    shares = (REPO / "docs/share-groups.md").read_text().split("\n## Order by key\n")[0]
    page = (groups + shares).replace("localhost:9092", cluster.bootstrap)
    cluster.create("orders", 4)
    NEUTRAL.run("produce", cluster.bootstrap, "orders", "none", "all", 0, 1, lately())
    blocks = re.findall(r"```(python|sh)\n(.*?)```", page, re.DOTALL)
    assert {language for language, _ in blocks} == {"python", "sh"}
    for language, text in blocks:
        if language == "python":
            read = subprocess.check_output(
                [NEUTRAL.command[0], "-c", text], text=True, timeout=LIMIT
            )
            assert "value-0" in read
            continue
        for line in text.replace("\\\n", "").splitlines():
            words = shlex.split(line, comments=True)[1:]
            subprocess.run([MILENA, *words], check=True, timeout=LIMIT)
