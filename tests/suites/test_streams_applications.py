# suite: streams, part groups, needs java, needs ecosystem, alone, full only
"""Kafka Streams with `group.protocol=streams` on three brokers, while instances and the coordinator are killed."""

import collections
import contextlib
import time
import urllib.request

import pytest
from confluent_kafka import Producer
from harness.broker import free_port
from harness.cluster import Cluster
from harness.committed import Tail, read
from harness.console import console_of, request
from harness.monitoring import PATIENT, milena, with_http
from harness.programs import STREAMS_VERSIONS, Program, streams_java
from harness.streams_groups import configure, describe, names, partition_counts
from harness.streams_wire import StreamsPeer
from harness.waiting import until
from test_ecosystem import Lines, Orders, exactly
from test_streams_tools import diagrams

pytestmark = pytest.mark.usefixtures("whole_again")

SESSION_S = 12
KEYS = [f"key-{it}" for it in range(30)]
EXACTLY_ONCE = "processing.guarantee=exactly_once_v2"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    sessions = {f"group.streams.{it}session.timeout.ms": str(SESSION_S * 1000) for it in ("", "min.")}
    cluster = Cluster(tmp_path_factory.mktemp("streams"), PATIENT | sessions)
    with_http(cluster.brokers[1])
    with cluster:
        yield cluster


class Application:
    """The instances of one application, which reads NAME-in."""

    def __init__(self, cluster, name, version):
        self.cluster, self.name, self.version = cluster, name, version
        self.source, self.output = f"{name}-in", f"{name}-out"
        self.instances, self.ports, self.threads = [], {}, []

    def start(self, main, instance, first, second, *settings):
        name, folder = f"{self.name}-{instance}", self.cluster.directory
        usual = ["group.protocol=streams", "replication.factor=3", "commit.interval.ms=500", f"client.id={instance}"]
        words = [main, self.cluster.bootstrap, self.name, folder / name, first, second, *usual, *settings]
        self.instances.append(Program(folder, name, [*streams_java(self.version), *words]).start())
        return self.instances[-1]

    def word_count(self, instance, *settings):
        return self.start("WordCount", instance, self.source, self.output, EXACTLY_ONCE, *settings)

    def counts(self, instance, *settings):
        self.ports[instance] = free_port(1)
        return self.start("Counts", instance, self.source, self.ports[instance], *settings)

    def coordinator(self):
        return self.cluster.brokers[self.cluster.coordinator(self.name)]

    def described(self):
        with contextlib.suppress(OSError), StreamsPeer(self.coordinator().address) as peer:
            return describe(peer, self.name)
        return {"group_state": "", "members": []}

    def last_words(self):
        return f"{self.described()} {[it.last_words() for it in self.instances]}"

    def wait(self, condition):
        until(condition, self.last_words, every=0.2)

    def await_state(self, state, count):
        """Returns the epoch and the active tasks of each thread."""
        group = {}

        def is_reached():
            group.update(self.described())
            has_tasks = any(it["assignment"]["active_tasks"] for it in group["members"])
            return (group["group_state"], len(group["members"]), has_tasks) == (state, count, state == "Stable")

        self.wait(is_reached)
        return {
            it["client_id"]: (it["member_epoch"], names(it["assignment"]["active_tasks"])) for it in group["members"]
        }

    def write(self, times):
        """Writes each key, which is also the value, where Java would put it."""
        producer = Producer(
            {"bootstrap.servers": self.cluster.bootstrap, "partitioner": "murmur2", "enable.idempotence": True}
        )
        for key in KEYS * times:
            producer.produce(self.source, key, key)
        assert producer.flush(60) == 0

    def await_counts(self, instance, count, query=""):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def count_of(key):
            address = f"http://127.0.0.1:{self.ports[instance]}/{key}{query}"
            with contextlib.suppress(OSError), opener.open(address, timeout=10) as answer:
                return answer.read().decode()

        self.wait(lambda: all(count_of(key) == str(count) for key in KEYS))


@pytest.fixture(params=STREAMS_VERSIONS)
def app(request, cluster, topic):
    app = Application(cluster, topic, request.param)
    cluster.create(app.output, 2, min_insync_replicas=2)
    yield app
    for thread in app.threads:
        thread.stopped.set()
    for instance in app.instances:
        instance.kill()


def events(instance, kind):
    return [it[kind] for it in instance.answers() if kind in it]


def assert_counted_once(records, written):
    counts = collections.defaultdict(list)
    for it in records:
        counts[it.key].append(int(it.value))
    assert counts == {word: list(range(1, count + 1)) for word, count in written.items()}


def test_each_word_is_counted_once_while_coordinator_and_instances_are_killed(cluster, app):
    cluster.create(app.source, 2, min_insync_replicas=2)
    lines, tail = app.threads = Lines(cluster, app.source, 2), Tail(cluster.bootstrap, app.output, 2)
    first, _ = app.word_count("a"), app.word_count("b")
    before = app.await_state("Stable", 2)
    tail.wait_more(200, app.last_words)
    assert partition_counts(cluster, app.name) == {"in": 2, "out": 2, "counts-repartition": 2, "counts-changelog": 2}
    assert len(cluster.partitions(f"{app.name}-counts-changelog")[0]["replica_nodes"]) == 3
    boxes, _ = diagrams(request(f"{console_of(cluster.brokers[1])}group?group={app.name}")[1])["Topology"]
    chain = ["in", "Subtopology 0", "counts-repartition", "Subtopology 1", "counts-changelog"]
    assert [it.removeprefix(f"{app.name}-") for it in boxes] == chain + ([] if app.version == "4.3.1" else ["out"])

    app.coordinator().kill()
    # Long enough for the new coordinator to remove a member that it does not hear from.
    time.sleep(SESSION_S + 3)
    tail.wait_more(200, app.last_words)
    assert app.await_state("Stable", 2) == before
    cluster.make_whole()
    for name in partition_counts(cluster, app.name):
        cluster.wait_whole(f"{app.name}-{name}")

    app.coordinator().kill()
    first.kill()
    app.await_state("Stable", 1)
    tail.wait_more(200, app.last_words)
    app.word_count("c")
    app.await_state("Stable", 2)
    written = lines.finish(cluster)
    assert_counted_once(tail.finish(cluster.bootstrap, lambda got: len(got) >= written.total()), written)


def test_joins_and_windows_are_exact_with_an_instance_and_the_coordinator_killed(cluster, app):
    configure(cluster, app.name, "streams.num.standby.replicas", 1)
    feed, tail = app.threads = Orders(cluster, app.name), Tail(cluster.bootstrap, app.output, 2)
    own_topics = partition_counts(cluster, app.name)
    first, second = (app.start("Orders", it, app.name, app.output, EXACTLY_ONCE) for it in "ab")
    app.await_state("Stable", 2)
    tail.wait_more(300, app.last_words)
    app.coordinator().kill()
    first.kill()
    app.await_state("Stable", 1)
    tail.wait_more(300, app.last_words)
    cluster.make_whole()
    first.start()
    app.await_state("Stable", 2)
    feed.finish()
    joined, windows = dict(feed.joined()), feed.counted()
    app.wait(lambda: len(tail.records) >= len(joined))
    feed.close_windows()
    exactly(tail.finish(cluster.bootstrap, lambda got: windows.keys() <= {it.key for it in got}), joined | windows)

    shown = milena(
        app.coordinator(), "kafka-streams-groups", "--describe", "--topology", "--group", app.name, code=None
    )
    assert ("No topology description" if app.version == "4.3.1" else f"(topic: {app.output})") in shown.stdout
    assert [first.stop(), second.stop()] == [143, 143]
    app.await_state("Empty", 0)
    milena(app.coordinator(), "group", "delete", app.name, "--internal-topics")
    app.wait(lambda: partition_counts(cluster, app.name) == own_topics)


def test_queries_find_every_key_and_a_standby_takes_over_without_a_restore(cluster, app):
    configure(cluster, app.name, "streams.num.standby.replicas", 1)
    cluster.create(app.source, 6)
    first, second = (app.counts(it, "num.stream.threads=3", EXACTLY_ONCE) for it in "ab")
    app.await_state("Stable", 6)
    app.write(20)
    for instance in "ab":
        app.await_counts(instance, 20)
    app.await_counts("b", 20, "?standby")
    restored = events(second, "restored")
    app.coordinator().kill()
    first.kill()
    app.await_state("Stable", 3)
    app.write(1)
    app.await_counts("b", 21)
    assert events(second, "restored") == restored


def test_third_instance_interrupts_only_the_tasks_that_it_takes(cluster, app):
    cluster.create(app.source, 6)
    older = [app.counts(it) for it in "ab"]
    app.await_state("Stable", 2)
    app.write(1)
    app.await_counts("a", 1)
    earlier = [len(events(it, "closed")) for it in older]
    third = app.counts("c")
    app.await_state("Stable", 3)
    app.write(1)
    app.await_counts("c", 2)
    closed = [task for it, count in zip(older, earlier) for task in events(it, "closed")[count:]]
    assert len(closed) == 2 and sorted(closed) == sorted(events(third, "opened"))
    assert sum(events(third, "restored")) > 0
    # The client logs each status, and "assignment delayed" would stop all its tasks.
    assert not any("statuses: (5)" in it.said().partition('"opened"')[2] for it in older)


def test_application_waits_for_its_source_and_fails_when_that_grows(cluster, app):
    instance = app.counts("a")
    app.await_state("NotReady", 1)
    time.sleep(3)
    cluster.create(app.source, 2)
    app.write(1)
    app.await_counts("a", 1)
    assert "MissingSourceTopicException" not in instance.said()
    milena(app.coordinator(), "kafka-topics", "--alter", "--topic", app.source, "--partitions", 3)
    app.wait(lambda: any("Exception" in it and "-counts-changelog" in it for it in instance.said().splitlines()))


def test_offsets_stay_through_changes_of_protocol_and_topology(cluster, app):
    def listed():
        groups = cluster.ask("ListGroups", 5, to=cluster.coordinator(app.name), states_filter=[], types_filter=[])[
            "groups"
        ]
        return [(it["group_type"], it["group_state"]) for it in groups if it["group_id"] == app.name]

    cluster.create(app.source, 2)
    classic = ["group.protocol=classic", "consumer.session.timeout.ms=6000", "consumer.heartbeat.interval.ms=1000"]
    for times, kind in enumerate(["classic", "streams", "classic", "streams"], 1):
        instance = app.word_count("a", *(classic if kind == "classic" else []))
        app.write(1)
        records = read(cluster.bootstrap, app.output, 2, lambda got, n=times: len(got) >= n * len(KEYS))
        assert_counted_once(records, dict.fromkeys(KEYS, times))
        instance.stop()
        app.wait(lambda kind=kind: listed() == [(kind, "Empty")])
    # Another topology with the same source and store.
    app.counts("b")
    app.write(1)
    app.await_counts("b", 5)


@pytest.mark.parametrize("app", ["4.4.0"], indirect=True)
def test_restart_of_a_static_instance_moves_no_task(cluster, app):
    configure(cluster, app.name, "streams.session.timeout.ms", 60_000)
    cluster.create(app.source, 2)
    # A store on disk keeps the id of the process.
    first, _ = (app.word_count(it, f"group.instance.id={it}") for it in "ab")
    before = app.await_state("Stable", 2)
    first.stop()
    first.start()
    app.write(1)
    assert_counted_once(
        read(cluster.bootstrap, app.output, 2, lambda got: len(got) >= len(KEYS)), dict.fromkeys(KEYS, 1)
    )
    assert app.await_state("Stable", 2) == before
