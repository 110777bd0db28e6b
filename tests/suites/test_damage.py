# suite: damage, part repair, beside others, covers log replica
"""Every kind of file in a data directory is flipped, zeroed, shortened and removed, on a stopped and on a running broker."""

import fnmatch
import functools
import itertools
import pathlib
import re
import shutil

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import mirrors
from harness.broker import KIND
from harness.cluster import Cluster, start_together
from harness.damage import DAMAGES, LEVELS, SMALL_SEGMENTS, assert_all_is_read, fill, flip, kinds, read
from harness.drivers import await_line
from harness.monitoring import PATIENT, milena, milena_json, scrape, values, with_http
from harness.recovery import recover
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka does not repair")

SICK = 1
SETTINGS = PATIENT | {"min.insync.replicas": "2", "log.retention.check.interval.ms": "500"}
NO_CHECKPOINTS = {"replica.high.watermark.checkpoint.interval.ms": "3600000"}
PAGE = (pathlib.Path(__file__).parents[2] / "docs/internals/repair.md").read_text()
# Each kind of file: when it exists, and what its loss means.
FILES = {
    name: (exists, loss)
    for names, exists, loss in re.findall(r"^\| (.*) \| (usually|at times) \| .* \| (.*) \|$", PAGE, re.MULTILINE)
    for name in re.findall("`(.*?)`", names)
}
USUAL = [name for name, (exists, _) in FILES.items() if exists == "usually"]
OF_SEGMENT = [it.removeprefix("LOG/") for it in USUAL if it.startswith("LOG/N.")]
OF_LOG = [it.removeprefix("LOG/") for it in USUAL if re.match("LOG/[^N]", it)]
OF_NODE = [it for it in USUAL if not it.startswith("LOG/")]
# Each has a partition: the kind of file, which of them, and what happens to it.
CASES = [
    *itertools.product(OF_SEGMENT, (0, 1, -1), DAMAGES),
    *itertools.product(OF_LOG, (0,), DAMAGES),
]
STATES = ["stopped", "running", pytest.param("killed", marks=pytest.mark.full)]


def halt(broker, state):
    {"stopped": broker.stop, "killed": broker.kill, "running": lambda: None}[state]()


def damage_each_log(broker):
    assert [it for it in kinds(broker.data) if not any(fnmatch.fnmatch(it, name) for name in FILES)] == []
    for partition, (kind, nth, how) in enumerate(CASES):
        DAMAGES[how](kinds(broker.data / f"t-{partition}")[kind][nth])


def batches(broker, partition):
    return b"".join(path.read_bytes() for path in sorted(broker.data.glob(f"t-{partition}/*.log")))


def starts_of(batches):
    starts = [0]
    while starts[-1] < len(batches):
        starts.append(starts[-1] + 12 + int.from_bytes(batches[starts[-1] + 8 :][:4]))
    return starts


def verify(broker):
    return milena_json(broker, "cluster", "verify", code=None)


def assert_healed(cluster, wanted):
    """The sick broker has the batches of a healthy one, and serves them when it leads."""
    sick, healthy = cluster.brokers[SICK], cluster.brokers[2]
    until(lambda: verify(healthy)["sound"], lambda: verify(healthy))

    def different():
        return [it for it in wanted[LEVELS[0]] if batches(sick, it) != batches(healthy, it)]

    until(lambda: not different(), different)
    cluster.wait_whole("t")
    healthy.stop()
    milena(sick, "kafka-leader-election", "--election-type", "preferred", "--all-topic-partitions", code=None)
    until(lambda: {it["leader_id"] for it in cluster.partitions("t").values()} == {SICK}, "others lead")
    assert_all_is_read(sick.address, "t", wanted)


@pytest.mark.parametrize("state", STATES)
@pytest.mark.parametrize(
    "replicas", [[1, 2, 3], pytest.param([2, 1, 3], marks=pytest.mark.full)], ids=["leader", "follower"]
)
def test_damaged_files_of_logs_heal(tmp_path, replicas, state):
    with Cluster(tmp_path, SETTINGS) as cluster:
        cluster.create("t", assignment=[replicas] * len(CASES), **SMALL_SEGMENTS)
        wanted = fill(cluster.bootstrap, "t", len(CASES))
        assert_all_is_read(cluster.bootstrap, "t", wanted)
        halt(cluster.brokers[SICK], state)
        damage_each_log(cluster.brokers[SICK])
        cluster.make_whole()
        assert_all_is_read(cluster.bootstrap, "t", wanted)
        assert_healed(cluster, wanted)


@pytest.mark.full
@pytest.mark.parametrize("state", ["stopped", "running"])
def test_only_replica_names_the_damage_and_keeps_what_is_sound(tmp_path, state):
    with Cluster(tmp_path, SETTINGS, count=1) as cluster:
        broker = cluster.brokers[SICK]
        cluster.create("t", len(CASES), 1, **SMALL_SEGMENTS)
        wanted = fill(broker.address, "t", len(CASES))
        assert_all_is_read(broker.address, "t", wanted)
        # Where a segment ends depends on how many of its batches have the same time.
        middle = [nth for nth, case in enumerate(CASES) if case[:2] == ("N.log", 1)]
        third = {nth: int(kinds(broker.data / f"t-{nth}")["N.log"][2].stem) for nth in middle}
        halt(broker, state)
        damage_each_log(broker)
        left = [batches(broker, partition) for partition in range(len(CASES))]
        cluster.make_whole()
        assert not verify(broker)["sound"]
        wrong = []
        for level, records in wanted.items():
            for partition, found in read(broker.address, "t", level, records, 10).items():
                case = CASES[partition]
                assert found == records[partition][: len(found)], case
                assert batches(broker, partition) == left[partition], case
                named = {"N.log": r"\d+\.log.*offset", "partition.metadata": "partition.metadata"}.get(case[0])
                if found != records[partition] and not (
                    named and re.search(f"t-{partition}/{named}", broker.log.read_text())
                ):
                    wrong.append((partition, case, level))
        assert wrong == []
        after = {nth: [it for it in wanted[LEVELS[1]][nth] if it[0] >= base] for nth, base in third.items()}
        assert read(broker.address, "t", LEVELS[1], after) == after


@pytest.mark.full
@pytest.mark.parametrize("state", ["stopped", "running"])
@pytest.mark.parametrize("how", DAMAGES)
def test_damaged_files_of_a_node_cost_no_record(tmp_path, how, state):
    with Cluster(tmp_path, SETTINGS) as cluster:
        sick, healthy = cluster.brokers[SICK], cluster.brokers[3]
        cluster.create("t", assignment=[[1, 2, 3], [2, 1, 3]], **SMALL_SEGMENTS)
        wanted = fill(cluster.bootstrap, "t", 2)
        assert verify(sick)["sound"]
        sick.stop()
        sick.start()
        for name in OF_NODE:
            for kind in fnmatch.filter(kinds(sick.data), name) or [name]:
                print(kind)
                halt(sick, state)
                for path in kinds(sick.data).get(kind, [])[-1:]:
                    DAMAGES[how](path)
                assert_all_is_read(healthy.address, "t", wanted)
                restart_as_documented(cluster, name)
        assert_healed(cluster, wanted)


@pytest.mark.full
def test_rare_files_with_nonsense_cost_no_record(tmp_path):
    with Cluster(tmp_path, SETTINGS) as cluster:
        sick = cluster.brokers[SICK]
        cluster.create("t", assignment=[[1, 2, 3]], **SMALL_SEGMENTS)
        wanted = fill(cluster.bootstrap, "t", 1)
        examples = {"*.N-": f"t-0.{1:032}-", "N.*": "N.log", "LOG/N": f"t-0/{0:020}", "LOG": "t-0", "N": "1"}
        examples |= {"*.snapshot*": "coordination.snapshot", "*": "x"}
        for name in sorted(FILES.keys() - USUAL):
            print(name)
            sick.stop()
            path = sick.data / functools.reduce(lambda it, pair: it.replace(*pair), examples.items(), name)
            path.parent.mkdir(exist_ok=True)
            path.write_text("nonsense")
            restart_as_documented(cluster, name)
            assert_all_is_read(sick.address, "t", wanted)
        assert_healed(cluster, wanted)


@pytest.mark.full
def test_damaged_raft_snapshot_is_written_again_for_a_voter_that_needs_it(tmp_path):
    with Cluster(tmp_path, SETTINGS) as cluster:
        *running, late = cluster.brokers.values()
        cluster.create("t", 20)
        late.stop()
        consumer = Consumer({"bootstrap.servers": running[0].address, "group.id": "g"})
        for offset in range(450):
            consumer.commit(
                offsets=[TopicPartition("t", nth, offset, "x" * 4000) for nth in range(20)], asynchronous=False
            )
        consumer.close()
        for broker in running:
            flip(broker.data / "raft/coordination.snapshot")
        late.start()
        until((late.data / "raft/coordination.snapshot").exists, "it has got no snapshot")
        assert any("a damaged snapshot is written again" in it.log.read_text() for it in running)


def restart_as_documented(cluster, name):
    """The start may fail only if the table says so for the damaged file. Its advice must then help."""
    sick, loss = cluster.brokers[SICK], FILES[name][1]
    sick.stop()
    try:
        sick.start()
    except RuntimeError as error:
        assert "may not start" in loss and name.split("/")[0] in str(error), error
        if "delete the file" in loss:
            (sick.data / name).unlink()
            sick.start()
        else:
            recover(sick, "--rejoin")
            sick.start()
    cluster.wait_whole("t")


def test_scrubber_heals_another_batch_on_each_replica_and_reports_the_same_batch_on_all(tmp_path):
    cluster = Cluster(tmp_path, SETTINGS | {"milena.scrub.interval.ms": "500"})
    brokers = [with_http(broker) for broker in cluster.brokers.values()]
    with cluster:
        cluster.create("t", 1, **SMALL_SEGMENTS)
        wanted = fill(cluster.bootstrap, "t", 1)
        segments = [min(broker.data.glob("t-0/*.log")) for broker in brokers]
        sound = shutil.copy(segments[0], tmp_path / "sound")

        def damage(positions):
            for broker in brokers:
                broker.freeze()
            for segment, position in zip(segments, positions):
                flip(segment, position)
            cluster.make_whole()

        def await_metric(name, value):
            until(lambda: values(scrape(brokers), name) == [value] * 3, lambda: values(scrape(brokers), name))

        damage([70, 400, 800])
        await_metric("milena_repaired_segments_total", 1)
        assert {it.read_bytes() for it in segments} == {sound.read_bytes()}

        damage([70] * 3)
        await_metric("milena_damaged_segments", 1)
        await_line(brokers[0], f"{segments[0]} is damaged at position 0, offsets 0 to 0")
        assert "damaged" in milena(brokers[0], "cluster", "health", code=1).stdout
        assert {"damage", "repaired"} <= {it["check"] for it in milena_json(brokers[0], "doctor", code=1)["findings"]}
        assert read(cluster.bootstrap, "t", LEVELS[0], wanted[LEVELS[0]], 1) == {0: []}

        flip(segments[2], 70)
        await_metric("milena_damaged_segments", 0)
        assert_all_is_read(cluster.bootstrap, "t", wanted)


@pytest.mark.parametrize("keeps_cache", [True, pytest.param(False, marks=pytest.mark.full)], ids=["kill", "power"])
def test_other_damaged_batches_on_each_replica_heal_after_all_have_crashed(tmp_path, keeps_cache):
    with Cluster(tmp_path, SETTINGS) as cluster:
        cluster.create("t", 1, flush_messages=1)
        wanted = fill(cluster.bootstrap, "t", 1)
        brokers = cluster.brokers.values()

        def points():
            return [it.read_text() for broker in brokers for it in broker.data.glob("recovery-point-*point")]

        until(lambda: sum("t 0 42" in it for it in points()) == 3, points)
        sound = batches(cluster.brokers[1], 0)
        starts = starts_of(sound)
        for broker in brokers:
            broker.freeze()
        for nth, broker in enumerate(brokers):
            broker.kill()
            # Offset, length, magic, producer id and records, of data and of markers.
            for start, field in zip(starts[1 + nth :: 3], (7, 11, 16, 50, 70, 70, 6)):
                flip(min(broker.data.glob("t-0/*.log")), start + field)
            if not keeps_cache:
                (broker.data / "running").unlink()
        cluster.make_whole()
        assert_all_is_read(cluster.bootstrap, "t", wanted)
        until(lambda: {batches(it, 0) for it in brokers} == {sound}, "a replica is still damaged")


@pytest.mark.full
def test_other_damaged_epoch_on_each_replica_heals_after_all_have_crashed(tmp_path):
    with Cluster(tmp_path, SETTINGS) as cluster:
        cluster.create("t", assignment=[[1, 2, 3]])
        wanted = fill(cluster.bootstrap, "t", 1)
        brokers = cluster.brokers.values()
        until(lambda: len({batches(it, 0) for it in brokers}) == 1, "a marker is missing")
        sound = batches(cluster.brokers[1], 0)
        for broker in brokers:
            broker.freeze()
        for broker, start in zip(brokers, starts_of(sound)[3::5]):
            broker.kill()
            flip(min(broker.data.glob("t-0/*.log")), start + 15)
        cluster.make_whole()
        assert_healed(cluster, wanted)
        assert batches(cluster.brokers[SICK], 0).startswith(sound)


@pytest.mark.full
def test_damaged_epoch_at_the_end_of_a_log_heals_after_all_have_crashed(tmp_path):
    cases = list(itertools.product(([1, 2, 3], [2, 1, 3]), (-2, -3), (1, 2, 64)))
    with Cluster(tmp_path, SETTINGS) as cluster:
        cluster.create("t", assignment=[replicas for replicas, _, _ in cases])
        wanted = fill(cluster.bootstrap, "t", len(cases))
        assert_all_is_read(cluster.bootstrap, "t", wanted)
        cluster.crash()
        for partition, (_, nth, epoch) in enumerate(cases):
            segment = min(cluster.brokers[SICK].data.glob(f"t-{partition}/*.log"))
            content = bytearray(segment.read_bytes())
            content[starts_of(content)[nth] + 15] ^= epoch
            segment.write_bytes(content)
        cluster.make_whole()
        assert_healed(cluster, wanted)


def lose_with_summary(broker, nth):
    lost = sorted(broker.data.glob("t-0/*.log"))[nth]
    files = [it for it in lost.parent.glob(f"{lost.stem}.*") if it.suffix != ".deleted"]
    for path in [*files, lost.with_name("segment-summary")]:
        path.unlink()


@pytest.mark.full
def test_other_segment_that_is_lost_with_its_summary_on_each_replica_heals(tmp_path):
    with Cluster(tmp_path, SETTINGS) as cluster:
        cluster.create("t", assignment=[[1, 2, 3]], **SMALL_SEGMENTS)
        wanted = fill(cluster.bootstrap, "t", 1)
        assert_all_is_read(cluster.bootstrap, "t", wanted)
        for broker in cluster.brokers.values():
            broker.freeze()
        for broker, nth in zip(cluster.brokers.values(), (0, 1, 1)):
            broker.kill()
            lose_with_summary(broker, nth)
        cluster.make_whole()
        assert_healed(cluster, wanted)


@pytest.mark.full(unless="shortened")
@pytest.mark.parametrize("how", ["lost", "flipped", "shortened"])
def test_leader_that_lacks_its_newest_batches_after_all_have_crashed_truncates_no_other(tmp_path, how):
    with Cluster(tmp_path, SETTINGS) as cluster:
        cluster.create("t", assignment=[[1, 2, 3]], unclean_leader_election_enable=how == "flipped", **SMALL_SEGMENTS)
        wanted, sick = fill(cluster.bootstrap, "t", 1), cluster.brokers[SICK]
        assert_all_is_read(cluster.bootstrap, "t", wanted)
        cluster.crash()
        sound, last = batches(sick, 0), max(sick.data.glob("t-0/*.log"))
        if how == "lost":
            lose_with_summary(sick, -1)
        elif how == "flipped":
            flip(last, last.stat().st_size - 1)
        else:
            whole = last.read_bytes()
            last.write_bytes(whole[: starts_of(whole)[-2]])
        cluster.make_whole()
        assert_healed(cluster, wanted)
        assert batches(sick, 0).startswith(sound)


def shorten_to_one_batch(broker, topic, rest=0):
    (path,) = broker.data.glob(f"{topic}-0/*.log")
    path.write_bytes(path.read_bytes()[: starts_of(path.read_bytes())[1] + rest])


@pytest.mark.full
def test_one_eligible_replica_leads_after_a_crash_only_with_all_its_batches(tmp_path):
    topics = {"restored": [1, 2, 3], "shorter": [1, 2], "torn": [1, 2], "unfinished": [1, 2]}
    with Cluster(tmp_path, SETTINGS | NO_CHECKPOINTS) as cluster:
        sick, absent, early = cluster.brokers.values()
        for topic, replicas in topics.items():
            cluster.create(topic, assignment=[replicas])
            for value in "ab":
                mirrors.write(sick, topic, value)
        early.stop()
        sick.freeze()
        absent.kill()
        sick.kill()
        for topic, rest in {"restored": 0, "shorter": 0, "torn": 20}.items():
            shorten_to_one_batch(sick, topic, rest)
        (path,) = sick.data.glob("unfinished-0/*.log")
        path.write_bytes(path.read_bytes() + path.read_bytes()[:20])

        def leaders():
            return [cluster.partitions(it)[0]["leader_id"] for it in topics]

        start_together(sick, early)
        until(lambda: leaders() == [SICK, -1, -1, SICK], leaders)
        sick.kill()
        sick.start()
        until(lambda: leaders()[1:] == [-1, -1, SICK], leaders)
        absent.start()
        for topic in topics:
            assert_all_is_read(cluster.bootstrap, topic, {LEVELS[0]: {0: [(0, b"a"), (1, b"b")]}})


@pytest.mark.full
@pytest.mark.parametrize("state, is_late", [("killed", False), ("killed", True), ("stopped", False)])
def test_only_eligible_replica_takes_its_last_batches_from_another(tmp_path, state, is_late):
    with Cluster(tmp_path, SETTINGS | NO_CHECKPOINTS) as cluster:
        sick, other, _ = cluster.brokers.values()
        cluster.create("t", assignment=[[1, 2]], min_insync_replicas=1)
        for value in "ab":
            mirrors.write(sick, "t", value)
        other.stop()
        halt(sick, state)
        shorten_to_one_batch(sick, "t")
        if is_late:
            sick.start()
            other.start()
            assert cluster.partitions("t")[0]["leader_id"] == -1
            sick.stop()
        cluster.make_whole()
        assert_all_is_read(cluster.bootstrap, "t", {LEVELS[0]: {0: [(0, b"a"), (1, b"b")]}})


@pytest.mark.full
@pytest.mark.parametrize("loses_power", [False, True])
def test_only_replica_serves_committed_records_up_to_a_segment_that_is_lost_with_its_summary(tmp_path, loses_power):
    with Cluster(tmp_path, SETTINGS, count=1) as cluster:
        cluster.create("t", 1, 1, **SMALL_SEGMENTS)
        broker, producer = cluster.brokers[SICK], Producer({"bootstrap.servers": cluster.bootstrap})
        records = [(offset, b"%d" % offset) for offset in range(80)]
        for _, value in records:
            producer.produce("t", value)
            assert producer.flush(30) == 0
        broker.stop()
        first_lost = int(sorted(broker.data.glob("t-0/*.log"))[1].stem)
        lose_with_summary(broker, 1)
        if loses_power:
            (broker.data / "t-0/segment-summary").touch()
            (broker.data / ".kafka_cleanshutdown").unlink()
        broker.start()
        for level in LEVELS:
            assert read(broker.address, "t", level, {0: records}, 5) == {0: records[:first_lost]}


@pytest.mark.full(unless="alone-stopped-1-compact")
@pytest.mark.parametrize(
    "case",
    [
        *("follows-stopped-1-compact", "follows-killed-1-compact", "follows-stopped-1-delete"),
        *("leads-stopped-1-compact", "leads-killed-0-compact"),
        *("alone-stopped-1-compact", "alone-killed-0-compact", "alone-killed-1-delete"),
    ],
)
def test_segment_that_is_lost_with_its_summary_is_copied_again(tmp_path, case):
    role, state, nth, policy = case.split("-")
    settings = SETTINGS | {"log.cleaner.backoff.ms": "100", "min.insync.replicas": "1" if role == "alone" else "2"}
    with Cluster(tmp_path, settings) as cluster:
        replicas = [1, 2] if role == "alone" else [1, 2, 3]
        cluster.create("t", assignment=[replicas], cleanup_policy=policy, **SMALL_SEGMENTS)
        sick, producer = cluster.brokers[SICK], Producer({"bootstrap.servers": cluster.bootstrap})
        records = [(offset, b"%d" % offset) for offset in range(80)]
        for offset, value in records:
            if role == "alone" and offset == 75:
                cluster.brokers[2].stop()
            producer.produce("t", value, value)
            assert producer.flush(30) == 0
        if policy == "compact":
            until((sick.data / "cleaner-offset-checkpoint").exists, "not compacted")
        if role == "leads":
            cluster.brokers[3].stop()
            cluster.brokers[2].stop()
        halt(sick, state)
        # A cleaning leaves such a file for a minute.
        (sick.data / f"t-0/{0:020}.log.deleted").touch()
        lose_with_summary(sick, int(nth))
        cluster.make_whole()
        assert_healed(cluster, {LEVELS[0]: {0: records}})


def test_deleted_records_are_in_the_checkpoints_of_all_replicas_before_the_answer(tmp_path):
    with Cluster(tmp_path, SETTINGS) as cluster:
        cluster.create("t", assignment=[[1, 2, 3]])
        fill(cluster.bootstrap, "t", 1)
        for start in (10, 20):
            assert mirrors.delete_records(cluster.brokers[1], "t", start) == 0
            for broker in cluster.brokers.values():
                assert f"t 0 {start}" in (broker.data / "log-start-offset-checkpoint").read_text()


@pytest.mark.full
def test_verify_does_not_call_a_partition_without_a_leader_sound(tmp_path):
    with Cluster(tmp_path, SETTINGS) as cluster:
        leader, stale, _ = cluster.brokers.values()
        cluster.create("t", assignment=[[1, 2]], min_insync_replicas=1)
        stale.stop()
        mirrors.write(leader, "t", "a")
        leader.kill()
        stale.start()
        until(lambda: cluster.partitions("t")[0]["leader_id"] == -1, lambda: cluster.partitions("t"))
        assert "it has no leader" in str(verify(stale))
