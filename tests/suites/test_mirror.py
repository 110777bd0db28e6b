# suite: mirror, part migration, beside others, covers mirror mirror-manager
"""A mirror of another Milena: what is copied, what is refused, how it ends, and what it cannot follow."""

import re
import tarfile
import time

import pytest
from harness import mirrors, wire
from harness.broker import KIND, REPO, Broker, free_port
from harness.console import request
from harness.mirrors import Mirror, batches, begin, commit, create, offset, read, transactional, write
from harness.monitoring import milena, milena_json, scrape, values, with_http
from harness.waiting import LIMIT, until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="mirrors are Milena's")

SETTINGS = {"log.cleaner.backoff.ms": "100", "log.retention.check.interval.ms": "200"}
NOT_ENOUGH_REPLICAS, POLICY_VIOLATION = 19, 44
QUICKLY = ("--quiet-time", "200ms")


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    with with_http(Broker(tmp_path_factory.mktemp("source"), SETTINGS)) as broker:
        yield broker


@pytest.fixture(scope="module")
def target(tmp_path_factory):
    with with_http(Broker(tmp_path_factory.mktemp("target"), SETTINGS)) as broker:
        yield broker
        assert broker.alive() and "panicked" not in broker.log.read_text()


@pytest.fixture
def mirror(source, target, topic):
    """Of a topic with three records, which are copied."""
    create(source, topic)
    write(source, topic, "a", "b", "c")
    mirror = Mirror(target).create(source.address, "--topics", topic)
    mirror.wait_ends(topic, 3)
    return mirror


def produce(broker, topic, **options):
    with wire.Peer(broker.address) as peer:
        return wire.produce(peer, topic, wire.batch(**options))


def metric(mirror, name, **labels):
    return values(scrape([mirror.target]), f"milena_mirror_{name}", mirror=mirror.name, **labels)


def console(broker, page):
    status, text = request(f"http://{broker.settings['milena.http.listener']}/console/{page}")
    assert status == 200, text
    return text


def test_copy_has_the_same_batches_offsets_times_and_settings(source, target, topic):
    mirror = mirrors.check_exact_copy(source, target, topic)
    assert mirror.findings() == {}
    assert metric(mirror, "lag_records", topic=topic) == metric(mirror, "lag_seconds", topic=topic) == [0]
    assert metric(mirror, "topics", state="mirroring") == [2] and metric(mirror, "stalled_partitions") == [0]
    assert metric(mirror, "copied_bytes_total")[0] >= sum(map(len, batches(target, topic)))


def test_compacted_copy_keeps_the_gaps_and_is_compacted_here_too(source, target, topic):
    create(source, topic, cleanup_policy="compact", segment_ms=1, min_cleanable_dirty_ratio=0.01)

    def write_until_gone(broker, gone):
        def is_gone():
            write(source, topic, "later")
            return gone not in [value for _, value in read(broker, topic)]

        until(is_gone, lambda: f"{gone} is not compacted")

    write(source, topic, "first")
    write_until_gone(source, "first")
    mirror = Mirror(target).create(source.address, "--topics", topic)
    write(source, topic, "second")
    end = offset(source, topic)
    mirror.wait_ends(topic, end)
    copied = read(target, topic)
    assert copied[0][0] > 0 and copied[-1] == (end - 1, "second")
    write_until_gone(target, "second")


def test_check_changes_nothing_and_says_what_is_left_out(source, target, topic):
    for name in ("new", "taken", "excluded"):
        create(source, f"{topic}-{name}", 2, min_insync_replicas=1)
    create(target, f"{topic}-taken")
    commit(source, topic, f"{topic}-new", 0)
    mirror, flags = Mirror(target), ("--topics", f"{topic}-*,{topic}.*", "--exclude-topics", "none, *-excluded")
    flags += ("--groups", f"absent, {topic}")
    check = mirror.json("check", "--source", source.address, *flags)
    assert (check["topics"], check["groups"], check["problems"]) == ({f"{topic}-new": 2}, [topic], [])
    for words in (f"{topic}-taken: this cluster has a topic", "min.insync.replicas", f"{topic}.*: it matches no"):
        assert words in "\n".join(check["left_out"])
    assert [it.split(":")[0] for it in check["left_out"] if "matches no group" in it] == ["absent"]
    assert offset(target, f"{topic}-new") == -1 and "there is no mirror" in mirror.run("status", code=1).stderr

    nowhere = f"127.0.0.1:{free_port(1)}"
    assert f"cannot be reached at {nowhere}" in mirror.run("create", "--source", nowhere, code=1).stderr
    assert "cannot read" in mirror.run("check", "--source", nowhere, "--source-config", "missing", code=1).stderr
    assert "not a number of bytes" in mirror.run("check", "--source", nowhere, "--rate", "fast", code=2).stderr
    assert "there is no mirror" in mirror.run("pause", code=1).stderr


def test_promotion_leaves_a_selected_topic_behind_only_on_request(source, target, topic):
    create(source, topic)
    mirror = Mirror(target).create(source.address, "--topics", f"{topic},{topic}-taken")
    for broker in (target, source):
        create(broker, f"{topic}-taken")
    lacks = f"the copy lacks topic {topic}-taken"
    assert lacks in mirror.run("promote", "--quiet-time", "200ms", code=1).stderr
    assert produce(target, topic)["error_code"] == NOT_ENOUGH_REPLICAS
    assert lacks in mirror.run("promote", "--quiet-time", "200ms", "--accept-loss").stderr
    assert mirror.wait_state(topic, "promoted")["reason"] == lacks


def test_promotion_takes_the_latest_settings(mirror, source, target, topic):
    milena(source, "config", "alter", "topic", topic, "--set", "retention.ms=987654321")
    mirror.run("promote", "--quiet-time", "200ms")
    assert "retention.ms=987654321" in milena(target, "kafka-configs", "--describe", "--topic", topic).stdout


def test_mirrored_topic_refuses_writes_and_changes(mirror, source, target, topic):
    refused = produce(target, topic)
    assert refused["error_code"] == NOT_ENOUGH_REPLICAS and "mirror" in refused["error_message"]
    assert mirrors.delete_records(target, topic, 1) == POLICY_VIOLATION
    for change in (
        ("topic", "alter", topic, "--partitions", 2),
        ("config", "alter", "topic", topic, "--set", "retention.ms=1"),
    ):
        assert f"through the mirror {mirror.name}" in milena(target, *change, code=1).stderr
    milena(target, "config", "alter", "topic", topic, "--set", "min.insync.replicas=1")
    assert "promote them" in mirror.run("delete", code=1).stderr
    assert "already" in mirror.run("create", "--source", source.address, "--topics", topic, code=1).stderr
    assert "no topic of the mirror" in mirror.run("pause", "--topics", "other", code=1).stderr
    assert "for failed topics" in mirror.run("resync", "--topics", topic, code=1).stderr
    assert batches(target, topic) == batches(source, topic)


def test_offsets_of_groups_follow_until_the_group_is_used_here(source, target, topic):
    create(source, topic)
    write(source, topic, *range(10))
    stays, moves, excluded = (f"{topic}-{it}" for it in ("stays", "moves", "excluded"))
    for group in (stays, moves, excluded):
        commit(source, group, topic, 7, "note")
    Mirror(target).create(source.address, "--topics", topic, "--exclude-groups", "*-excluded")
    mirrors.wait_committed(target, moves, topic, 7, "note")
    commit(target, moves, topic, 9)
    # The later commit is a reset, and shows that the earlier one was seen.
    commit(source, moves, topic, 8)
    commit(source, stays, topic, 2)
    mirrors.wait_committed(target, stays, topic, 2)
    assert [mirrors.committed(target, it, topic)[0] for it in (moves, excluded)] == [9, -1]


def test_group_that_has_tried_the_copy_is_reported_and_follows_again_once_it_is_deleted(mirror, source, target, topic):
    def is_left_out(status):
        return any(f"offsets of group {topic}: it has been used here" in it for it in status["supervision"]["left_out"])

    commit(source, topic, topic, 1)
    mirrors.wait_committed(target, topic, topic, 1)
    assert not is_left_out(mirror.status())
    commit(target, topic, topic, 3)
    mirror.wait(is_left_out)
    assert mirror.findings() == {}
    commit(source, topic, topic, 2)
    mirror.wait(lambda it: it["supervision"]["groups_on_both_sides"] == [topic])
    assert list(mirror.findings()) == ["mirror-groups"]

    milena(target, "kafka-consumer-groups", "--delete", "--group", topic)
    mirrors.wait_committed(target, topic, topic, 2)
    mirror.wait(lambda it: not is_left_out(it) and it["supervision"]["groups_on_both_sides"] == [])
    commit(target, topic, topic, 3)
    assert f"not at the source's: {topic}" in mirror.run("promote", *QUICKLY).stderr


def test_failover_aborts_open_transactions_and_skips_no_work(mirror, source, target, topic):
    """The group has committed behind an open transaction, so that offset must not arrive."""
    commit(source, topic, topic, 1)
    mirrors.wait_committed(target, topic, topic, 1)
    producer = begin(transactional(source, topic), topic, "open", "too")
    commit(source, topic, topic, 3)
    mirror.wait(lambda it: it["supervision"]["offsets_wait_for"] == f"{topic}-0")
    mirror.wait_ends(topic, 5)
    assert f"wait for the copy of {topic}-0" in mirror.run("status").stdout
    assert milena_json(target, "txn", "find-hanging", topic, "--longer-than", 0) == []

    assert "nothing was changed" in mirror.run("failover", "--dry-run").stdout
    assert produce(target, topic)["error_code"] == NOT_ENOUGH_REPLICAS
    done = mirror.json("failover")
    assert [(it["name"], it["lag"]["records"]) for it in done["topics"]] == [(topic, 0)]
    assert [(it["partition"], it["first_offset"], it["last_offset"]) for it in done["aborted"]] == [(0, 3, 4)]
    begin(transactional(target, topic), topic, "own").commit_transaction(LIMIT)
    producer.commit_transaction(LIMIT)
    until(lambda: offset(target, topic) == 8, "the marker is missing")
    assert read(target, topic) == [(0, "a"), (1, "b"), (2, "c"), (6, "own")]
    assert mirrors.committed(target, topic, topic)[0] == 1


def test_promotion_waits_for_the_source_and_takes_the_last_commits(mirror, source, target, topic):
    producer = begin(transactional(source, topic), topic, "last")
    refused = mirror.run("promote", *QUICKLY, "--timeout", "2s", code=1)
    waited = f"transactions are open in {topic}-0"
    assert f"waiting: {waited}" in refused.stdout and f"given up: {waited}" in refused.stderr
    assert produce(target, topic)["error_code"] == NOT_ENOUGH_REPLICAS

    producer.commit_transaction(LIMIT)
    commit(source, topic, topic, 4)
    assert "1 topic promoted" in mirror.run("promote", *QUICKLY).stdout
    assert batches(target, topic) == batches(source, topic) and mirrors.committed(target, topic, topic)[0] == 4
    assert produce(target, topic)["base_offset"] == 5
    mirror.run("promote")
    mirror.run("delete")
    assert produce(target, topic)["base_offset"] == 6 and mirrors.delete_records(target, topic, 1) == 0


@pytest.mark.full
def test_records_that_reach_the_source_after_the_promotion_are_reported(mirror, source, topic):
    mirror.run("promote", *QUICKLY)
    assert metric(mirror, "topics_with_late_records") == [0]
    write(source, topic, "forgotten", "producer")
    assert "2 in partition 0" in mirror.wait_topic(topic, lambda it: it["has_late_records"])["reason"]
    assert list(mirror.findings()) == ["mirror-late-records"] and metric(mirror, "topics_with_late_records") == [1]


def test_producer_id_of_the_source_swallows_no_record(tmp_path):
    """Both clusters have given out the same id, and both producers begin with sequence 0."""

    def producer(broker):
        with wire.Peer(broker.address) as peer:
            answer = peer.ask("InitProducerId", 1, transactional_id=None, transaction_timeout_ms=1000)
        assert answer["error_code"] == 0
        return answer["producer_id"], answer["producer_epoch"], 0

    with Broker(tmp_path / "source") as source, Broker(tmp_path / "target") as target:
        theirs, ours = producer(source), producer(target)
        assert theirs == ours == (0, 0, 0)
        create(source, "t")
        produce(source, "t", records=[(b"k", b"theirs")], producer=theirs)
        Mirror(target).create(source.address).run("promote", *QUICKLY)
        for _ in range(2):
            assert produce(target, "t", records=[(b"k", b"ours")], producer=ours)["base_offset"] == 1
            assert producer(target)[0] >= 1 << 40
            target.kill()
            target.start()
            until(lambda: offset(target, "t") >= 0, "no leader")
        assert read(target, "t") == [(0, "theirs"), (1, "ours")]


@pytest.mark.full
def test_skipped_producer_ids_cost_no_producer_of_the_source_its_duplicate_check(tmp_path):
    def new_id(broker):
        with wire.Peer(broker.address) as peer:
            return peer.ask("InitProducerId", 1, transactional_id=None, transaction_timeout_ms=1000)["producer_id"]

    with Broker(tmp_path / "source") as source, Broker(tmp_path / "target") as target:
        shared, theirs = new_id(target), 5000
        target.kill()
        target.start()
        assert new_id(target) >= 1 << 32
        create(source, "t")
        for producer in (shared, theirs):
            produce(source, "t", records=[(b"k", b"v")], producer=(producer, 0, 0))
        Mirror(target).create(source.address).run("promote", *QUICKLY)
        for producer, wanted in ((theirs, 1), (shared, 2)):
            assert produce(target, "t", records=[(b"k", b"v")], producer=(producer, 0, 0))["base_offset"] == wanted


def test_protected_copy_of_a_topic_that_is_created_anew_fails_until_it_is_resynced(mirror, source, target, topic):
    mirrors.protect(target, topic)
    milena(source, "topic", "delete", topic)
    create(source, topic)
    write(source, topic, *"vwxyz")
    failed = mirror.wait_topic(topic, lambda it: "anew" in it["reason"])
    assert failed["state"] == "failed" and f"milena mirror resync {mirror.name} --topics {topic}" in failed["remedy"]
    assert "anew" in mirror.findings()["mirror-failed"] and metric(mirror, "topics", state="failed") == [1]
    assert "created the topic anew" in console(target, "mirrors") and "cannot follow" in console(target, "")
    assert "is failed" in mirror.run("promote", code=1).stderr and "stays failed" in mirror.run("resume").stderr
    assert "deletes this copy" in mirror.run("resync", "--dry-run").stdout
    assert "is protected" in mirror.run("resync", "--accept-loss", code=1).stderr
    assert read(target, topic) == list(enumerate("abc"))
    mirrors.protect(target, topic, "false")
    mirror.run("resync")
    mirror.wait_ends(topic, 5)
    milena(target, "topic", "restore", topic, "--as", f"{topic}-before")
    write(target, f"{topic}-before", "d")
    assert read(target, f"{topic}-before") == list(enumerate("abcd"))
    assert batches(target, topic) == batches(source, topic)


@pytest.mark.full
def test_mirror_goes_on_when_its_source_and_its_copy_are_restored(mirror, source, target, topic):
    milena(target, "topic", "delete", topic)
    assert "its own name" in milena(target, "topic", "restore", topic, "--as", "other", code=1).stderr
    milena(target, "topic", "restore", topic)
    assert read(target, topic) == list(enumerate("abc"))
    mirrors.protect(target, topic)
    milena(source, "topic", "delete", topic)
    create(source, topic)
    mirror.wait_topic(topic, lambda it: "anew" in it["reason"])
    milena(source, "topic", "restore", topic, "--replace")
    write(source, topic, "d")
    mirror.wait_ends(topic, 4)
    assert batches(target, topic) == batches(source, topic)


@pytest.mark.full
def test_protected_copy_of_a_deleted_topic_stays_readable_and_can_be_kept(mirror, source, target, topic):
    mirrors.protect(target, topic)
    milena(source, "topic", "delete", topic)
    assert "deleted" in mirror.wait_state(topic, "failed")["reason"]
    assert read(target, topic) == list(enumerate("abc"))
    mirror.run("failover", "--topics", topic)
    assert produce(target, topic)["base_offset"] == 3


@pytest.mark.full
def test_copy_that_may_have_missed_a_tombstone_fails_until_it_is_resynced(source, target, topic):
    create(
        source, topic, cleanup_policy="compact", segment_ms=1, min_cleanable_dirty_ratio=0.01, delete_retention_ms=3500
    )
    produce(source, topic, records=[(b"gone", b"old")])
    mirror = Mirror(target).create(source.address, "--topics", topic)
    mirror.wait_ends(topic, 1)
    mirror.run("pause")
    produce(source, topic, records=[(b"gone", None)])

    def is_removed():
        write(source, topic, "later")
        return read(source, topic)[0][0] > 1

    until(is_removed, "the tombstone stays")
    mirror.run("resume")
    assert "delete.retention.ms" in mirror.wait_state(topic, "failed")["reason"]
    assert read(target, topic) == [(0, "old")]
    mirror.run("resync")
    mirror.wait_ends(topic, offset(source, topic))
    assert {value for _, value in read(target, topic)} == {"later"}


@pytest.mark.full
def test_topics_that_one_group_reads_are_promoted_together(source, target, topic):
    first, second, alone = names = [f"{topic}-{it}" for it in ("first", "second", "alone")]
    for name in names:
        create(source, name)
    for name in (first, second):
        commit(source, topic, name, 0)
    mirror = Mirror(target).create(source.address, "--topics", f"{topic}-*")
    assert "promote these together" in mirror.run("promote", "--topics", first, *QUICKLY, code=1).stderr
    mirror.run("promote", "--topics", f"{first},{second}", *QUICKLY)
    assert [produce(target, name)["error_code"] for name in names] == [0, 0, NOT_ENOUGH_REPLICAS]
    write(source, alone, "a")
    mirror.wait_ends(alone, 1)


@pytest.mark.full
def test_source_that_hangs_holds_up_no_other_topic_and_no_other_mirror(mirror, source, target, topic, tmp_path):
    hanging, own = f"{topic}-hanging", f"{topic}-own"
    with Broker(tmp_path) as other:
        create(other, hanging)
        stalled = Mirror(target).create(other.address)
        stalled.wait_ends(hanging, 0)
        other.freeze()
        try:
            stalled.wait_topic(hanging, lambda it: not it["lag"]["is_current"])
            create(target, own)
            write(target, own, "served")
            commit(target, own, own, 1)
            write(source, topic, "d")
            mirror.wait_ends(topic, 4)
        finally:
            other.freeze(False)
        write(other, hanging, "a")
        assert stalled.wait_ends(hanging, 1)["state"] == "mirroring"


def test_records_that_the_source_deletes_first_are_reported_as_lost(mirror, source, target, topic):
    assert "no longer wait" in mirror.run("pause").stderr and list(mirror.findings()) == ["mirror-paused"]
    write(source, topic, *"defg")
    write(source, topic, "h")
    assert mirrors.delete_records(source, topic, 7) == 0
    assert offset(target, topic) == 3 and re.search(rf"{topic} +paused +1 +>=", mirror.run("status").stdout)
    mirror.run("resume")
    assert mirror.wait_ends(topic, 8)["partitions"][0]["lost"] == [[3, 6]]
    assert f"offsets 3 to 6 of {topic}-0" in mirror.run("status").stdout
    assert list(mirror.findings()) == ["mirror-lost-records"] and metric(mirror, "lost_records") == [4]
    assert "--accept-loss" in mirror.run("promote", code=1).stderr
    mirror.run("promote", "--accept-loss", *QUICKLY)
    assert read(target, topic) == [(7, "h")] and metric(mirror, "lost_records") == [0]


def test_source_that_is_away_is_waited_for_and_never_written_to(tmp_path, target, topic):
    with with_http(Broker(tmp_path / "source")) as source:
        create(source, topic)
        write(source, topic, "a")
        commit(source, topic, topic, 1)
        mirror = Mirror(target).create(source.address)
        mirrors.wait_committed(target, topic, topic, 1)
        source.kill()
        mirror.wait(lambda it: it["supervision"]["error"] and not it["topics"][0]["lag"]["is_current"])
        assert re.search(rf"{topic} +mirroring +1 +>=0 ", mirror.run("status").stdout)
        assert list(mirror.findings()) == ["mirror-source"] and "at least 0" in console(target, "mirrors")
        assert metric(mirror, "stalled_partitions") == [1] and metric(mirror, "source_error_seconds")[0] > 0
        assert metric(mirror, "lag_seconds")[0] > 0
        create(target, f"{topic}-own")
        write(target, f"{topic}-own", "served")
        source.start()
        write(source, topic, "b")
        mirror.wait_ends(topic, 2)

        def requests():
            counts = scrape([source])["kafka_network_requestmetrics_requests_total"]
            return {labels["request"]: count for labels, count in counts}

        before = requests()
        mirror.run("check", "--source", source.address, code=None)
        mirror.run("promote", *QUICKLY)
        asked = {name for name, count in requests().items() if count > before.get(name, 0)}
        assert {"Metadata", "ListOffsets", "OffsetFetch"} <= asked
        assert all(re.match("ApiVersions|Metadata|Fetch|List|Describe|OffsetFetch", name) for name in asked), asked


@pytest.mark.full
def test_failover_needs_no_source_and_an_unknown_lag_is_not_zero(tmp_path):
    with Broker(tmp_path / "source") as source, with_http(Broker(tmp_path / "target")) as target:
        create(source, "t")
        write(source, "t", "a")
        mirror = Mirror(target).create(source.address)
        mirror.wait_ends("t", 1)
        # The end of the first copy is noted with the source's next answer after the flush.
        write(source, "t", "b")
        mirror.wait_ends("t", 2)
        source.kill()
        target.stop()
        target.start()
        assert re.search("t +mirroring +1 +unknown +unknown", mirror.run("status").stdout)
        assert metric(mirror, "lag_records") == []
        assert "cannot be reached" in mirror.run("promote", "--timeout", "3s", code=1).stderr
        assert re.search("t +mirroring +unknown +unknown", mirror.run("failover").stdout)
        assert produce(target, "t")["base_offset"] == 2


@pytest.mark.full
def test_rate_limit_holds_the_copy_back_until_it_is_lifted(source, target, topic):
    create(source, topic)
    for _ in range(200):
        produce(source, topic, records=[(b"k", bytes(100_000))])
    began = time.monotonic()
    mirror = Mirror(target).create(source.address, "--topics", topic, "--rate", "200KB")
    mirror.wait_topic(topic, lambda it: offset(target, topic) >= 6)
    # Two batches a second, and a second's worth at once.
    assert offset(target, topic) <= 2 * (time.monotonic() - began) + 4
    lag = mirror.status()["topics"][0]["lag"]
    assert lag["records"] > 0 and lag["seconds"] > 0 and metric(mirror, "lag_records")[0] > 0
    mirror.run("update", "--rate", 0)
    # At the former rate the copy would take 100 s.
    until(lambda: offset(target, topic) == 200, within=60)
    mirror.wait_ends(topic, 200)
    assert "but the mirror follows" in mirror.run("update", "--source", target.address, code=1).stderr


def test_alerts_and_pages_name_metrics_that_exist(mirror, target, tmp_path):
    mirror.wait(lambda it: it["supervision"]["offsets_age_seconds"] is not None)
    exported = {name for name in scrape([target]) if name.startswith("milena_mirror_")}
    named = {
        path: set(re.findall(r"milena_mirror_\w+", (REPO / path).read_text()))
        for path in ("docs/reference/metrics.md", "deploy/monitoring/alerts.yml")
    }
    assert named["docs/reference/metrics.md"] == exported and set() < named["deploy/monitoring/alerts.yml"] <= exported
    milena(target, "debug", "bundle", "-o", tmp_path / "bundle.tar.gz")
    with tarfile.open(tmp_path / "bundle.tar.gz") as archive:
        assert f'"{mirror.name}"' in archive.extractfile("milena-bundle/mirrors.json").read().decode()
