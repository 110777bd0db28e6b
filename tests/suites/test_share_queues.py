# suite: share-groups, part groups, needs java, needs go, beside others
"""Order by key, pauses and `milena-deliver-at`, with Java's client, librdkafka and franz-go."""

import collections
import itertools
import os
import pathlib
import random
import re
import subprocess
import time

import pytest
import zstandard
from confluent_kafka import Producer
from harness import tiers, wire
from harness.broker import KIND, MILENA, REPO, SHORT
from harness.cluster import Cluster
from harness.monitoring import PATIENT, all_with_http, milena, milena_json, scrape, values, with_http
from harness.object_stores import FaultyS3
from harness.share_groups import ShareGroup
from harness.share_sessions import ACCEPT, RENEW, acquired, partitions_of
from harness.waiting import LIMIT, until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="the settings are Milena's")

CLIENTS = ("java", "confluent-kafka", "franz-go")
ORDERED = {"milena.share.order": "key"}
DELAYED = {"milena.share.deliver.at.enable": "true"}
PAUSE_MS = 200
PAUSED = {"milena.share.redelivery.backoff.ms": PAUSE_MS}
LOCK_S = 6
SHORT_LOCK = {"share.record.lock.duration.ms": LOCK_S * 1000}
DAY_MS = 86_400_000
Job = collections.namedtuple("Job", "key value at_ms", defaults=("work", None))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    heartbeats = {"group.share.min.heartbeat.interval.ms": "500", "group.share.heartbeat.interval.ms": "500"}
    short = {"group.share.min.record.lock.duration.ms": "1000", "log.initial.task.delay.ms": "0"}
    short |= {"log.retention.check.interval.ms": "200", "log.cleaner.backoff.ms": "200"}
    with all_with_http(Cluster(tmp_path_factory.mktemp("cluster"), PATIENT | heartbeats | short)) as cluster:
        yield cluster


@pytest.fixture
def group(cluster, topic, whole_again):
    cluster.create(topic, 1, 3)
    with ShareGroup(cluster, topic, topic) as group:
        group.start_at(0)
        yield group


def now_us():
    return time.time_ns() // 1000


def write(group, jobs, codec="none"):
    settings = {"enable.idempotence": True, "compression.type": codec, "linger.ms": 200}
    producer = Producer({"bootstrap.servers": group.cluster.bootstrap, **settings})
    for it in jobs:
        headers = {"padding": os.urandom(200)} | ({"milena-deliver-at": str(it.at_ms)} if it.at_ms else {})
        producer.produce(group.topic, it.value, it.key, headers=headers)
    assert producer.flush(LIMIT) == 0


def random_jobs(count):
    chance, now_ms = random.Random(count), now_us() // 1000
    return [
        Job(
            chance.choice([None, *map(str, range(count // 10))]),
            chance.choice(["work"] * 12 + ["release-once", "reject"]),
            chance.choice([None] * 9 + [now_ms + chance.randrange(3_000)]),
        )
        for _ in range(count)
    ]


def leader(group):
    return group.cluster.brokers[group.cluster.leader(group.topic)]


def offsets_in(ranges):
    return [it for first, last, _ in ranges for it in range(first, last + 1)]


def faults(jobs, deliveries, outages=()):
    """Early, missing and disordered records. In an outage a member may still hold a response of the former leader."""
    found, waiting, last = [], collections.defaultdict(list), {}
    for offset, job in enumerate(jobs):
        waiting[job.key].append(offset)
    for (_, offset), _, at_us in deliveries:
        key, _, at_ms = jobs[offset]
        if at_us < (at_ms or 0) * 1000:
            found.append((offset, "early"))
        if offset in waiting[key]:
            if key and offset != waiting[key][0]:
                found.append((offset, "overtakes"))
            waiting[key].remove(offset)
            last[key] = offset
        elif key and offset != last[key] and not any(began <= at_us <= ended for began, ended in outages):
            found.append((offset, "repeated after its successor"))
    return found + [(offset, "missing") for offsets in waiting.values() for offset in offsets]


def finish(group, jobs):
    group.wait_finished()
    group.wait(lambda: len({it.place for it in group.deliveries()}) == len(jobs))


def test_group_without_the_settings_fails_the_checker(group):
    jobs = [Job("a", "release-once"), Job("a"), Job("b", at_ms=now_us() // 1000 + DAY_MS)]
    write(group, jobs)
    group.start("franz-go")
    group.wait_accepted((0, it) for it in range(3))
    assert faults(jobs, group.deliveries()) == [(2, "early"), (0, "repeated after its successor")]
    assert "waiting" not in milena(leader(group), "group", "describe", group.name, "--format", "json").stdout


@pytest.mark.full
@pytest.mark.parametrize("client", CLIENTS)
def test_each_client_gets_order_times_and_growing_pauses(group, client):
    group.configure(ORDERED | DELAYED | PAUSED)
    for _ in range(2):
        group.start(client)
    group.wait(lambda: len(group.describe()["members"]) == 2)
    jobs = [Job("0", "release"), *random_jobs(600)]
    write(group, jobs, "lz4")
    finish(group, jobs)
    assert faults(jobs, group.deliveries()) == []
    assert all(it.deliveries for it in group.members)
    times = [it.at_us for it in group.deliveries() if it.place == (0, 0)]
    gaps = [(after - before) / 1000 for before, after in itertools.pairwise(times)]
    assert [gap >= PAUSE_MS << number for number, gap in enumerate(gaps)] == [True] * 4, gaps


def test_order_and_times_hold_while_members_and_leaders_are_killed(cluster, group):
    queue = f"dlq.{group.name}"
    cluster.create(queue, 1, 3, errors_deadletterqueue_group_enable="true")
    group.configure(ORDERED | DELAYED | PAUSED | {"errors.deadletterqueue.topic.name": queue} | SHORT_LOCK)
    for client in CLIENTS:
        group.start(client)
    group.wait(lambda: len(group.describe()["members"]) == len(CLIENTS))
    jobs, outages = [], []
    for number in range(1 if SHORT else 4):
        doomed = group.start("confluent-kafka", "hold")
        group.wait(lambda: len(group.describe()["members"]) > len(CLIENTS))
        more = random_jobs(500 + number)
        write(group, more)
        jobs.extend(more)
        group.wait(lambda: len({it.place for it in group.deliveries()}) > len(jobs) - 450)
        doomed.kill()
        began = now_us()
        leader(group).kill()
        cluster.make_whole()
        outages.append((began, now_us()))
        finish(group, jobs)
        cluster.wait_whole(group.topic)
    assert faults(jobs, group.deliveries(), outages) == []


def reassign(group, replicas):
    cluster, moved = group.cluster, {"name": group.topic, "partitions": [{"partition_index": 0, "replicas": replicas}]}
    cluster.ask("AlterPartitionReassignments", 0, topics=[moved], timeout_ms=10_000)

    def leads():
        elected = [{"topic": group.topic, "partitions": [0]}]
        cluster.ask("ElectLeaders", 2, election_type=0, topic_partitions=elected, timeout_ms=10_000)
        return cluster.leader(group.topic) == replicas[0]

    group.wait(leads)


def followers(group):
    return sorted(set(group.cluster.brokers) - {group.cluster.leader(group.topic)})


def elect(group):
    reassign(group, [*followers(group), group.cluster.leader(group.topic)])


def move_away(group):
    reassign(group, followers(group))


def kill(group):
    leader(group).kill()
    group.cluster.make_whole()


def restart(group):
    leader(group).stop()
    group.cluster.make_whole()


def check_lock_outlasts(group, changes, lock_s):
    group.configure(ORDERED | {"share.record.lock.duration.ms": lock_s * 1000})
    write(group, [Job("slow")] * 2)
    session, _ = group.acquire()
    time.sleep(1)
    renewed_us = now_us()
    session.ask("ShareAcknowledge", (0, 0, RENEW), is_renew_ack=True)
    time.sleep(lock_s / 3)
    began_us = now_us()
    for change in changes:
        change(group)
    excess_s = (now_us() - began_us) / 1e6 + 3
    session.disconnect()
    group.start("franz-go")
    write(group, [Job("other")])
    group.wait_accepted((0, it) for it in range(3))
    assert (
        lock_s
        <= (min(it.at_us for it in group.deliveries() if it.place != (0, 2)) - renewed_us) / 1e6
        < lock_s + excess_s
    )
    return [(it.place[1], it.count) for it in group.deliveries()]


def test_renewed_lock_outlasts_a_killed_leader(group):
    assert sorted(check_lock_outlasts(group, [kill], LOCK_S)) == [(0, 1), (1, 1), (2, 1)]


@pytest.mark.full
@pytest.mark.parametrize("changes", [[restart], [elect, elect], [move_away]], ids=lambda it: it[0].__name__)
def test_lock_outlasts_planned_changes_and_holds_no_other_key(group, changes):
    assert check_lock_outlasts(group, changes, 18) == [(2, 1), (0, 1), (1, 1)]


@pytest.mark.full
def test_lock_outlasts_the_restart_of_a_single_broker(tmp_path):
    with Cluster(tmp_path, count=1) as single, ShareGroup(single, "jobs", "jobs") as group:
        single.create(group.topic, 1, 1)
        group.start_at(0)
        assert check_lock_outlasts(group, [restart], 18) == [(2, 1), (0, 1), (1, 1)]


@pytest.mark.parametrize("change", [elect, move_away])
def test_former_leader_passes_acknowledgements_on_and_a_closed_session_frees_its_key(group, change):
    group.configure(ORDERED | {"share.record.lock.duration.ms": 60_000})
    write(group, [Job("a")] * 2)
    session, _ = group.acquire()
    began = time.monotonic()
    change(group)
    for verdict in (RENEW, ACCEPT):
        answer = session.ask("ShareAcknowledge", (0, 0, verdict), is_renew_ack=verdict == RENEW)
        assert [it["error_code"] for it in partitions_of(answer)] == [0]
    for count in (1, 2):
        session.disconnect()
        session, ranges = group.acquire()
        assert ranges == [(1, 1, count)]
    session.disconnect()
    assert time.monotonic() - began < 50


@pytest.mark.full
def test_slow_jobs_keep_their_order_through_a_rolling_restart(cluster, group):
    group.configure(ORDERED | {"share.record.lock.duration.ms": 15_000})
    jobs = [Job(str(it % 3), "renew 1000") for it in range(18)]
    for client in ("java", "franz-go", "franz-go"):
        group.start(client)
    group.wait(lambda: len(group.describe()["members"]) == 3)
    write(group, jobs)
    group.wait(group.deliveries)
    for _ in cluster.brokers:
        restart(group)
        cluster.wait_whole(group.topic)
    finish(group, jobs)
    assert faults(jobs, group.deliveries()) == []
    for key in range(3):
        times = [it.at_us for it in group.deliveries() if it.place[1] % 3 == key]
        assert min(after - before for before, after in itertools.pairwise(times)) >= 1e6


def findings(group):
    return [it for it in milena(leader(group), "doctor", code=None).stdout.splitlines() if f"group {group.name} " in it]


def test_failing_key_with_many_records_stops_only_itself_and_is_reported(group):
    group.configure(ORDERED | {"milena.share.redelivery.backoff.ms": 300_000, "share.partition.max.record.locks": 100})
    jobs = [Job("bad", "release-once"), *(Job("bad" if it % 2 else str(it % 90)) for it in range(240))]
    write(group, jobs, "zstd")
    group.start("franz-go")
    group.wait_accepted((0, at) for at, it in enumerate(jobs) if it.key != "bad")

    def stuck():
        labels = {"group": group.name, "topic": group.topic, "partition": "0"}
        return values(scrape([leader(group)]), "milena_sharegroup_stuck_key_records", **labels)

    group.wait(lambda: stuck() == [120], stuck)
    assert f"120 records in {group.topic}-0 behind the key of offset 0" in str(findings(group))
    if not SHORT:
        elect(group)
        group.configure({"milena.share.redelivery.backoff.ms": 0})
        finish(group, jobs)
        assert faults(jobs, group.deliveries()) == []
        group.wait(lambda: stuck() + findings(group) == [])


def check_delayed_record_is_kept(group, settings):
    def kept():
        return milena(leader(group), "consume", group.topic, "--from-beginning", "-e").stdout.split()

    group.configure(DELAYED)
    milena(leader(group), "topic", "alter", group.topic, "--set=segment.ms=1", "--set=flush.ms=200")
    for offset in range(4):
        write(group, [Job("a", str(offset), now_us() // 1000 + 30 * DAY_MS if offset == 1 else None)])
        time.sleep(0.01)
    group.start("franz-go")
    group.wait_accepted([(0, 0), (0, 2), (0, 3)])
    assert findings(group) == []
    if group.name == "tiered":
        tiers.wait_remote(leader(group), group.topic)
    milena(leader(group), "topic", "alter", group.topic, *(f"--set={it}" for it in settings.split()))
    time.sleep(6)
    group.wait(lambda: "grows beyond its retention" in str(findings(group)))
    assert len(values(scrape([leader(group)]), "milena_sharegroup_kept_bytes", group=group.name)) == 1
    if followers(group):
        elect(group)
        group.wait(lambda: "compact" in settings or "0" not in kept(), kept)
    assert "1" in kept()
    group.configure({"milena.share.deliver.at.enable": "false"})
    group.wait_accepted([(0, 1)])
    group.wait(lambda: "1" not in kept(), kept)
    assert findings(group) == []


@pytest.mark.full
@pytest.mark.parametrize(
    "settings",
    ["retention.ms=1", "retention.bytes=1", "cleanup.policy=compact min.cleanable.dirty.ratio=0 retention.ms=1"],
    ids=["time", "size", "compaction"],
)
def test_all_replicas_keep_a_delayed_record_and_no_more(group, settings):
    check_delayed_record_is_kept(group, settings)


@pytest.mark.full
def test_added_partition_keeps_a_delayed_record_before_the_first_member_joins(group):
    group.configure(DELAYED | {"share.auto.offset.reset": "earliest"})
    settings = ("--set=segment.ms=1", "--set=retention.ms=1000", "--set=flush.ms=200")
    milena(leader(group), "topic", "alter", group.topic, "--partitions", 2, *settings)
    due = f"milena-deliver-at={now_us() // 1000 + 6000}"
    milena(leader(group), "produce", group.topic, "--partition", 1, "-v", "late", "-H", due)
    time.sleep(5)
    group.start("franz-go")
    group.wait_accepted([(1, 0)])


@pytest.mark.full
def test_key_goes_on_after_its_waiting_records_were_compacted_away(group):
    def kept():
        return len(milena(leader(group), "consume", group.topic, "--from-beginning", "-e").stdout.split())

    group.configure(ORDERED)
    write(group, [Job("a" if it % 3 == 0 else f"other-{it}") for it in range(600)])
    session, _ = group.acquire()
    settings = ("--set=cleanup.policy=compact", "--set=segment.ms=1", "--set=min.cleanable.dirty.ratio=0")
    milena(leader(group), "topic", "alter", group.topic, *settings)
    write(group, [Job("a")])
    write(group, [Job("end")])
    group.wait(lambda: kept() == 402, kept)
    session.disconnect()
    group.start("confluent-kafka")
    group.wait_accepted([(0, 600)])


@pytest.mark.full
def test_tier_keeps_a_delayed_record(tmp_path):
    with FaultyS3() as store:
        single = Cluster(tmp_path, tiers.EAGER | store.settings, count=1)
        with_http(single.brokers[1])
        with single, ShareGroup(single, "tiered", "tiered") as group:
            single.create(group.topic, 1, 1, **tiers.TIERED | {"local.retention.ms": "0"})
            group.start_at(0)
            check_delayed_record_is_kept(group, "retention.ms=1")


@pytest.mark.full
def test_restore_keeps_a_delayed_record_that_is_beyond_its_retention(tmp_path):
    settings = tiers.in_folder(tmp_path / "store") | tiers.BACKUP
    with Cluster(tmp_path / "old", settings, count=1) as old:
        group = ShareGroup(old, "workers", "jobs")
        old.create(group.topic, 1, 1, segment_ms=1)
        group.start_at(0)
        group.configure(DELAYED)
        write(group, [Job("a", at_ms=now_us() // 1000 + 30 * DAY_MS)])
        write(group, [Job("b")])
        milena(leader(group), "topic", "alter", group.topic, "--set=retention.ms=1")
        tiers.backed_up(leader(group))
    with Cluster(tmp_path / "new", settings, count=3) as new, ShareGroup(new, "workers", "jobs") as group:
        milena(new.brokers[1], "cluster", "restore", "--from", settings["milena.tier.store"])
        group.start("franz-go")
        group.wait_accepted([(0, 1)])
        group.configure({"milena.share.deliver.at.enable": "false"})
        group.wait_accepted([(0, 0)])


def test_slow_key_is_named_and_others_pass_it_beyond_the_window(group):
    group.configure(ORDERED | {"share.partition.max.record.locks": 100, "share.record.lock.duration.ms": 60_000})
    write(group, [Job("slow")] * 50)
    session, ranges = group.acquire()
    assert ranges == [(0, 0, 1)]
    write(group, [Job(str(it % 40)) for it in range(300)])
    group.start("franz-go")
    group.wait_accepted((0, it) for it in range(50, 350))
    assert re.search(r" 0 +49 +slow\b", milena(leader(group), "group", "describe", group.name).stdout)
    assert values(scrape([leader(group)]), "milena_sharegroup_blocked_records", group=group.name) == [49]
    session.ask("ShareAcknowledge", (0, 0, ACCEPT))
    group.wait_accepted((0, it) for it in range(1, 50))
    session.disconnect()


def test_delayed_records_outlast_restarts_and_their_deletion_is_an_event(cluster, group):
    count, now_ms = 5_000 if SHORT else 90_000, now_us() // 1000
    group.configure(DELAYED)
    write(group, [*(Job(str(it), at_ms=now_ms + 6 * DAY_MS - it) for it in range(count)), Job("a", at_ms="soon")])
    session, ranges = group.acquire()
    assert ranges == [(count, count, 1)]
    session.ask("ShareAcknowledge", (count, count, ACCEPT))
    group.wait(lambda: values(scrape([leader(group)]), "milena_share_unreadable_delivery_times_total") == [1])
    session.disconnect()
    for broker in cluster.brokers.values():
        broker.kill()
    cluster.make_whole()
    group.wait(lambda: group.offsets() == {0: (0, count)}, group.offsets)
    cluster.wait_whole(group.topic)
    cluster.produce(group.topic, wire.batch())
    session, ranges = group.acquire()
    assert ranges == [(count + 1, count + 1, 1)]
    assert f"'delayed': {count}" in str(milena_json(leader(group), "group", "describe", group.name))

    deleted = {"name": group.topic, "partitions": [{"partition_index": 0, "offset": count - 3}]}
    cluster.ask("DeleteRecords", 2, to=cluster.leader(group.topic), topics=[deleted], timeout_ms=10_000)

    def events():
        return milena(leader(group), "cluster", "events", "--kind", "group").stdout

    until(lambda: f"waiting={count - 3}" in events(), events)
    group.configure({"milena.share.deliver.at.enable": "false"})
    (partition,) = partitions_of(session.ask("ShareFetch", max_wait_ms=20_000))
    assert acquired(partition) == [(count - 3, count - 1, 1)]
    session.disconnect()


@pytest.mark.full
def test_batch_that_inflates_to_300_mib_does_not_stop_the_group(cluster, group):
    group.configure(ORDERED)
    packer = zstandard.ZstdCompressor(1).compressobj()
    packed = b"".join(packer.compress(wire.record(it, b"%d" % (it % 299), bytes(1 << 20))) for it in range(300))
    cluster.produce(group.topic, wire.batch(codec="zstd", payload=packed + packer.flush(), count=300))
    session, ranges = group.acquire()
    assert offsets_in(ranges) == list(range(299))
    session.disconnect()


def test_due_records_in_a_store_that_is_away_hold_up_only_their_keys(tmp_path):
    with FaultyS3() as store, Cluster(tmp_path, tiers.EAGER | store.settings, count=1) as single:
        node, group = single.brokers[1], ShareGroup(single, "tiered", "tiered")
        single.create(group.topic, 1, 1, **tiers.TIERED | {"local.retention.ms": str(DAY_MS)})
        group.start_at(0)
        group.configure(ORDERED | DELAYED)
        due_ms = now_us() // 1000 + 10_000
        write(group, [*(Job(str(it), at_ms=due_ms) for it in range(20)), Job("now")])
        session, ranges = group.acquire()
        assert ranges == [(20, 20, 1)]
        session.ask("ShareAcknowledge", (20, 20, ACCEPT))
        milena(node, "topic", "alter", group.topic, "--set", "local.retention.ms=0")
        tiers.wait_remote(node, group.topic)
        store.go_away()

        def fetch(count):
            offsets = []
            while len(offsets) < count:
                (partition,) = partitions_of(session.ask("ShareFetch", max_wait_ms=20_000))
                assert partition["error_code"] == 0
                offsets += offsets_in(acquired(partition))
            return offsets

        time.sleep(max(due_ms / 1000 - time.time(), 0))
        write(group, [Job("0"), Job("other")])
        assert fetch(1) == [22]
        store.refusals = {}
        assert fetch(20) == list(range(20))
        session.ask("ShareAcknowledge", (0, 19, ACCEPT))
        assert fetch(1) == [21]
        session.disconnect()


@pytest.mark.parametrize(
    ("heading", "printed", "seconds"),
    [
        ("Order by key", "ann-opens bob-opens ann-pays", 0),
        ("Pause before a retry", "flaky flaky flaky", 1.5),
        ("Deliver later", "now later", 3),
    ],
)
def test_examples_of_the_manual(cluster, heading, printed, seconds):
    page = (REPO / "docs/share-groups.md").read_text()
    script = re.search(rf"## {heading}\n.*?```sh\n(.*?)```", page, re.DOTALL)[1]
    assert len(script.splitlines()) <= 10
    path = f"{pathlib.Path(MILENA).parent}:{os.environ['PATH']}"
    environment = os.environ | {"PATH": path, "MILENA_BOOTSTRAP_SERVERS": cluster.bootstrap}
    began = time.monotonic()
    words = ["sh", "-ec", script.replace("localhost:9092", cluster.bootstrap)]
    output = subprocess.check_output(words, env=environment, text=True, timeout=LIMIT)
    assert output.split()[-len(printed.split()) :] == printed.split()
    assert time.monotonic() - began >= seconds
