# suite: copies, part repair, beside others, covers quorum
"""Data directories are put back to snapshots, or started a second time elsewhere."""

import concurrent.futures
import itertools
import json
import shutil
import socket
import struct
import time
from pathlib import Path

import crc32c
import pytest
from harness import mirrors, tiers, wire
from harness.broker import KIND, Broker
from harness.clocks import FAKETIME, shifted_by
from harness.cluster import Cluster, start_together
from harness.damage import assert_all_is_read, fill
from harness.monitoring import PATIENT, milena, milena_json
from harness.recovery import recover
from harness.waiting import LIMIT, until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka does not compare its voters")

SETTINGS = PATIENT | {"min.insync.replicas": "2"}
PRODUCER_FENCED = 90
VOTERS = "controller.quorum.voters"


@pytest.fixture
def cluster(tmp_path):
    with Cluster(tmp_path, SETTINGS) as cluster:
        cluster.create("t")
        yield cluster


def snapshot(broker, to=None):
    to = to or broker.directory / "snapshot"
    broker.freeze()
    shutil.copytree(broker.data, to, ignore=shutil.ignore_patterns("milena.ballast"))
    broker.freeze(False)
    boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    (to / "running").write_text((to / "running").read_text().replace(boot, "another"))


def restore(*brokers):
    for broker in brokers:
        shutil.rmtree(broker.data)
        (broker.directory / "snapshot").rename(broker.data)


def commit(cluster, group, *numbers):
    """The numbers go into the metadata: a restore lowers offsets that are beyond the end of the log."""
    for number in numbers:
        cluster.commit(group, "t", 0, committed_metadata=str(number))


def committed(cluster, group):
    return int(cluster.committed(group, "t", "metadata") or -1)


def await_one_state(cluster):
    for command in ("verify", "health"):
        until(
            lambda command=command: milena(cluster.brokers[1], "cluster", command, code=None),
            meets=lambda it: it.returncode == 0,
        )


def rolled_back(cluster):
    return sorted(
        (node, kept.suffix[1:]) for node, it in cluster.brokers.items() for kept in it.data.glob("before-rollback.*")
    )


def restore_from_different_moments(cluster, elections=False):
    """Only the snapshot of node 3 has the topic `late` and the last offsets of the group `busy`."""
    first, second, third = cluster.brokers.values()
    snapshot(first)
    commit(cluster, "busy", *range(10))
    snapshot(second)
    for broker in [first, second, third] * 2 if elections else []:
        broker.stop()
        broker.start()
        cluster.wait_whole("t")
        cluster.produce("t", wire.batch([(None, b"late")]))
    commit(cluster, "busy", *range(10, 30))
    cluster.create("late", assignment=[[3, 1, 2]])
    cluster.produce("late", wire.batch([(None, b"only here")]))
    cluster.create("latest", 1)
    snapshot(third)
    cluster.stop()
    restore(first, second, third)


@pytest.mark.parametrize("terms", ["lower", "higher"])
@pytest.mark.full(unless="lower")
def test_newest_snapshot_that_starts_last_is_rolled_back_and_kept(cluster, terms):
    first, second, third = cluster.brokers.values()
    wanted = fill(cluster.bootstrap, "t", 3)
    restore_from_different_moments(cluster, elections=terms == "higher")
    start_together(first, second)
    commit(cluster, "billing", 77)
    third.start()
    until(lambda: rolled_back(cluster), meets=lambda it: it == [(3, "cluster"), (3, "coordination")])
    await_one_state(cluster)
    assert committed(cluster, "billing") == 77
    assert_all_is_read(cluster.bootstrap, "t", wanted)
    assert_all_is_read(cluster.bootstrap, "t", fill(cluster.bootstrap, "t", 3))
    until(lambda: any(b"only here" in it.read_bytes() for it in third.data.glob("late-0.*-stray/*.log")))
    said = milena(first, "doctor", code=None).stdout
    for group in ("cluster", "coordination"):
        assert f"of the Raft group {group} on node 3" in " ".join(said.split())


def test_log_with_a_later_leader_epoch_than_the_restored_metadata_goes_on_above_it(cluster):
    first, second, third = cluster.brokers.values()
    cluster.create("alone", assignment=[[3]])
    mirrors.write(third, "alone", "early")
    snapshot(first)
    snapshot(second)
    for _ in range(4):
        third.stop()
        third.start()
    mirrors.write(third, "alone", "late")
    used = cluster.partitions("alone")[0]["leader_epoch"]
    cluster.stop()
    restore(first, second)
    start_together(first, second)
    third.start()
    mirrors.write(third, "alone", "new")
    assert cluster.partitions("alone")[0]["leader_epoch"] > used
    await_one_state(cluster)
    assert mirrors.read(third, "alone") == list(enumerate(["early", "late", "new"]))


@pytest.mark.full
def test_newest_snapshot_that_starts_first_loses_nothing(cluster):
    first, second, third = cluster.brokers.values()
    restore_from_different_moments(cluster)
    start_together(third, first)
    second.start()
    await_one_state(cluster)
    assert (committed(cluster, "busy"), rolled_back(cluster)) == (29, [])
    cluster.wait_whole("late")


@pytest.mark.full
def test_two_histories_that_start_together_keep_the_majoritys(cluster):
    first, second, third = cluster.brokers.values()
    restore_from_different_moments(cluster, elections=True)
    start_together(first, second)
    commit(cluster, "billing", 77)
    cluster.stop()
    start_together(third, first, second)
    await_one_state(cluster)
    assert committed(cluster, "billing") == 77


@pytest.mark.full
@pytest.mark.parametrize("complete", ["runs", "pauses"])
def test_one_voter_is_restored_and_another_is_behind(cluster, complete):
    first, second, third = cluster.brokers.values()
    snapshot(first)
    second.stop()
    commit(cluster, "billing", *range(10))
    wanted = fill(cluster.bootstrap, "t", 3)
    first.kill()
    restore(first)
    third.freeze(complete == "pauses")
    start_together(first, second)
    if complete == "pauses":
        commit(cluster, "billing", 77)
        third.freeze(False)
    await_one_state(cluster)
    assert committed(cluster, "billing") == (77 if complete == "pauses" else 9)
    assert bool(rolled_back(cluster)) == (complete == "pauses")
    if complete == "runs":
        assert_all_is_read(cluster.bootstrap, "t", wanted)


def new_producers(broker, count=1):
    def ask():
        return peer.ask("InitProducerId", 1, transactional_id=None, transaction_timeout_ms=1000)

    with wire.Peer(broker.address) as peer:
        return [until(ask, meets=lambda it: it["error_code"] == 0)["producer_id"] for _ in range(count)]


@pytest.mark.full
def test_first_batch_of_a_new_producer_is_stored_after_a_rollback(cluster):
    first, second, third = cluster.brokers.values()
    cluster.create("alone", assignment=[[3]], min_insync_replicas=1)
    snapshot(first)
    snapshot(second)
    cluster.produce("alone", wire.batch([(None, b"before")], producer=(*new_producers(third), 0, 0)))
    cluster.stop()
    restore(first, second)
    start_together(first, second)
    (producer,) = new_producers(first)
    third.start()
    await_one_state(cluster)
    cluster.produce("alone", wire.batch([(None, b"after")], producer=(producer, 0, 0)))
    stored = b"".join(it.read_bytes() for it in third.data.glob("alone-0/*.log"))
    assert (stored.count(b"before"), stored.count(b"after")) == (1, 1)


@pytest.mark.full
def test_producer_ids_count_from_zero_and_differ_after_each_restore_of_one_snapshot(tmp_path):
    with Broker(tmp_path) as broker:
        snapshot(broker, tmp_path / "backup")
        firsts = []
        for _ in range(3):
            # More than one block.
            ids = new_producers(broker, 1001)
            assert ids == list(range(ids[0], ids[0] + 1001))
            assert all(abs(ids[0] - it) > 1001 for it in firsts)
            firsts.append(ids[0])
            broker.kill()
            shutil.copytree(tmp_path / "backup", tmp_path / "snapshot")
            restore(broker)
            broker.start()
        assert firsts[0] == 0


@pytest.mark.full
@pytest.mark.parametrize("first_transaction", ["committed", "open"])
def test_transaction_of_a_known_id_is_stored_after_a_rollback(cluster, first_transaction):
    """The last producer starts while the only node that knows its predecessor is away."""
    first, second, third = cluster.brokers.values()
    cluster.create("alone", assignment=[[3]], min_insync_replicas=1)
    producer = mirrors.begin(mirrors.transactional(first, "shop"), "t", "first")
    if first_transaction == "committed":
        producer.commit_transaction(LIMIT)
    snapshot(first)
    snapshot(second)
    mirrors.begin(mirrors.transactional(first, "shop"), "alone", "before").commit_transaction(LIMIT)
    until(lambda: mirrors.read(third, "alone"))
    cluster.stop()
    restore(first, second)
    start_together(first, second)
    starting = concurrent.futures.ThreadPoolExecutor().submit(mirrors.transactional, first, "shop")
    # The marker of an open transaction may need all replicas.
    concurrent.futures.wait([starting], timeout=5)
    third.start()
    await_one_state(cluster)
    mirrors.begin(starting.result(), "alone", "after").commit_transaction(LIMIT)
    until(lambda: [value for _, value in mirrors.read(third, "alone")], meets=lambda it: it == ["before", "after"])


@pytest.mark.full
def test_log_that_has_deleted_what_a_rollback_forgets_costs_no_tiered_record(tmp_path):
    with Cluster(tmp_path, SETTINGS | tiers.in_folder(tmp_path / "store")) as cluster:
        first, second, third = cluster.brokers.values()
        cluster.create("t", assignment=[[3, 1, 2]], **tiers.TIERED, **{"segment.ms": "200"})
        mirrors.write(third, "t", 0)
        tiers.wait_remote(third, "t")
        snapshot(first)
        snapshot(second)
        mirrors.write(third, "t", 1)
        tiers.wait_remote(third, "t")
        snapshot(third)
        cluster.stop()
        restore(first, second, third)
        start_together(first, second)
        third.start()
        cluster.wait_whole("t")
        assert tiers.listed(cluster.brokers[cluster.leader("t")], "t", -2)[0] == 0
        assert mirrors.read(first, "t") == [(0, "0")]


@pytest.mark.full
def test_member_that_knows_another_leader_of_the_same_term_joins(cluster):
    """Both histories hold an election in the term after the snapshots. Its winners differ in some runs."""
    leader = cluster.brokers[cluster.controller()]
    followers = [it for it in cluster.brokers.values() if it is not leader]
    for broker in cluster.brokers.values():
        snapshot(broker)
    leader.kill()
    until(lambda: cluster.brokers[cluster.controller()] is not leader, ignoring=OSError)
    successor = cluster.brokers[cluster.controller()]
    (witness,) = [it for it in followers if it is not successor]
    cluster.stop()
    restore(leader, successor)
    start_together(leader, successor)
    witness.start()
    await_one_state(cluster)


def initialize(cluster, producer=(-1, -1), code=0):
    def ask():
        fields = {"transaction_timeout_ms": 60_000, "producer_id": producer[0], "producer_epoch": producer[1]}
        return cluster.ask("InitProducerId", 4, to=cluster.coordinator("shop", 1), transactional_id="shop", **fields)

    answer = until(ask, meets=lambda it: it["error_code"] == code, ignoring=OSError)
    return answer["producer_id"], answer["producer_epoch"]


@pytest.mark.full
def test_producer_id_is_replaced_only_for_a_new_producer_after_a_start_of_the_coordinator(cluster):
    def restart():
        cluster.stop()
        start_together(*cluster.brokers.values())

    first = initialize(cluster)
    cluster.brokers[cluster.coordinator("shop", 1)].kill()
    after_failover = initialize(cluster)
    restart()
    running = initialize(cluster, after_failover)
    assert first[0] == after_failover[0] == running[0]
    restart()
    producer_id, epoch = initialize(cluster)
    assert producer_id > first[0] and epoch > 0
    initialize(cluster, running, code=PRODUCER_FENCED)
    saved = {"transactional_id": "shop", "producer_id": running[0], "producer_epoch": running[1], "committed": True}
    assert cluster.ask("EndTxn", 4, to=cluster.coordinator("shop", 1), **saved)["error_code"] == PRODUCER_FENCED
    assert initialize(cluster)[0] == producer_id


@pytest.mark.full
@pytest.mark.parametrize("first_transaction", ["committed", "open"])
def test_single_node_replaces_a_producer_id_only_if_a_log_has_later_epochs(tmp_path, first_transaction):
    with Cluster(tmp_path, count=1) as cluster:
        broker = cluster.brokers[1]
        cluster.create("t", assignment=[[1]])
        producer_id, _ = initialize(cluster)
        mirrors.begin(mirrors.transactional(broker, "shop"), "t", "first").commit_transaction(LIMIT)
        broker.kill()
        broker.start()
        assert initialize(cluster)[0] == producer_id
        if first_transaction == "open":
            mirrors.begin(mirrors.transactional(broker, "shop"), "t", "aborted")
        snapshot(broker)
        mirrors.begin(mirrors.transactional(broker, "shop"), "t", "before").commit_transaction(LIMIT)
        until(lambda: len(mirrors.read(broker, "t")) == 2)
        broker.stop()
        for folder in ("raft", "state"):
            shutil.rmtree(broker.data / folder)
            (broker.directory / "snapshot" / folder).rename(broker.data / folder)
        broker.start()
        mirrors.begin(mirrors.transactional(broker, "shop"), "t", "after").commit_transaction(LIMIT)
        until(lambda: [it for _, it in mirrors.read(broker, "t")], meets=lambda it: it == ["first", "before", "after"])


@pytest.mark.full
def test_node_that_was_paused_during_a_restore_repeats_no_epoch_and_no_schema_id(cluster):
    node = cluster.coordinator("shop", 1)
    paused = cluster.brokers[node]
    restored, away = (it for it in cluster.brokers.values() if it is not paused)
    assert new_schema(paused, "kept") == 1
    snapshot(restored)
    # With the longer log, the paused node wins the election.
    producer_id, _ = initialize(cluster)
    paused.freeze()
    # It cannot know what the others commit meanwhile.
    for broker in (restored, away):
        broker.kill()
    restore(restored)
    starting = concurrent.futures.ThreadPoolExecutor().submit(restored.start)
    concurrent.futures.wait([starting], timeout=5)
    paused.freeze(False)
    starting.result()
    assert initialize(cluster)[0] != producer_id
    assert cluster.coordinator("shop", 1) == node
    assert new_schema(paused, "next") > 100_000


def new_schema(broker, name):
    file = broker.directory / f"{name}.avsc"
    file.write_text(json.dumps({"type": "fixed", "name": name, "size": 1}))
    return milena_json(broker, "schema", "register", name, file)["id"]


@pytest.mark.full
@pytest.mark.parametrize("node", ["runs", "is killed"])
def test_schema_ids_skip_once_after_a_rollback(cluster, node):
    first, second, third = cluster.brokers.values()
    assert new_schema(first, "kept") == 1
    await_one_state(cluster)
    snapshot(first)
    snapshot(second)
    assert new_schema(third, "lost") == 2
    await_one_state(cluster)
    cluster.stop()
    restore(first, second)
    if node == "is killed":
        # The node rolls its groups back while no majority can commit the skip.
        for group in (0, 1, 3):
            (third.data / f"raft/{group}.rollback").write_text("all entries")
        third.launch()
        until(lambda: not list(third.data.glob("raft/*.rollback")))
        third.kill()
    start_together(first, second)
    meanwhile = new_schema(first, "meanwhile")
    assert meanwhile > 100_000
    assert new_schema(first, "also") == meanwhile + 1
    third.start()
    until(lambda: (3, "schemas") in rolled_back(cluster))
    await_one_state(cluster)
    until(lambda: not (third.data / "raft/rolled-back").exists())
    skipped = new_schema(first, "next")
    assert skipped > meanwhile + 100_000
    third.stop()
    third.start()
    await_one_state(cluster)
    assert new_schema(first, "last") == skipped + 1


@pytest.mark.full
@pytest.mark.parametrize("failed", ["controller", "follower"])
def test_schema_ids_stay_consecutive_through_restarts_and_a_failure(cluster, failed):
    assert new_schema(cluster.brokers[1], "one") == 1
    cluster.stop()
    start_together(*cluster.brokers.values())
    controller = cluster.brokers[cluster.controller()]
    first, second, third = sorted(
        cluster.brokers.values(), key=lambda it: (it is controller) == (failed == "controller")
    )
    assert new_schema(first, "two") == 2
    await_one_state(cluster)
    third.kill()
    assert [new_schema(first, "three"), new_schema(second, "four")] == [3, 4]


@pytest.mark.full
def test_running_node_deletes_copies_after_a_week(tmp_path):
    with Broker(tmp_path, {"log.retention.check.interval.ms": "100"}) as broker:
        young, old = (broker.data / f"before-rollback.{int(time.time() - days * 86_400)}000.cluster" for days in (6, 8))
        young.mkdir()
        old.mkdir()
        until(lambda: not old.exists())
        assert young.exists()


@pytest.mark.full
@pytest.mark.skipif(not FAKETIME, reason="needs faketime")
def test_records_of_a_leader_epoch_that_was_given_out_twice_are_set_aside(cluster, tmp_path):
    first, second, third = cluster.brokers.values()
    shift, hours = tmp_path / "shift", itertools.count(1)
    for broker in cluster.brokers.values():
        command = [*shifted_by(shift), *broker.milena_command()]
        broker.milena_command = lambda command=command: command

    def go_on(topic, value, count):
        start_together(first, second)
        for _ in range(count):
            mirrors.write(first, topic, value)
        third.start()
        await_one_state(cluster)
        cluster.wait_whole(topic)
        return cluster.partitions(topic)[0]["leader_epoch"]

    def gets_an_epoch_twice(topic):
        cluster.create(topic, assignment=[[1, 2, 3]])
        mirrors.write(first, topic, "common")
        for broker in (third, second, first):
            broker.stop()
            ignore = shutil.ignore_patterns("milena.ballast")
            shutil.rmtree(broker.directory / "snapshot", ignore_errors=True)
            # A broker skips epochs if its files are younger than their times. A volume's snapshot has no such sign.
            shutil.copytree(broker.data, broker.directory / "snapshot", ignore=ignore, copy_function=shutil.copy)
        # A start raises the epochs by its downtime, unless the clocks have gone back.
        shift.write_text(f"-{next(hours)}h")
        epoch = go_on(topic, "rolled-back", 3)
        for broker in (third, second, first):
            broker.stop()
        restore(first, second)
        return go_on(topic, "kept", 5) == epoch

    # The order in which the brokers register decides how many epochs a start uses up.
    topic = next(filter(gets_an_epoch_twice, (f"twice{nth}" for nth in range(8))), None)
    assert topic, "the two histories never had the same leader epoch"
    (aside,) = [it.read_bytes() for it in third.data.glob(f"{topic}-0/*.lost")]
    assert (aside.count(b"rolled-back"), aside.count(b"common")) == (3, 0)


@pytest.mark.full
def test_raft_logs_that_are_deleted_under_all_running_nodes_are_written_again(cluster):
    files = [file for it in cluster.brokers.values() for file in it.data.glob("raft/*.log")]
    for offset, end in enumerate([Broker.kill, Broker.stop]):
        for file in files:
            file.unlink()
        if end is Broker.kill:
            until(lambda: all(it.exists() for it in files), "the files stay away")
        commit(cluster, "billing", offset)
        for broker in cluster.brokers.values():
            end(broker)
        start_together(*cluster.brokers.values())
        assert committed(cluster, "billing") == offset


def rewrite_raft_log(broker, old, new):
    """Changes entries, and gives all records valid checksums again."""
    (file,) = broker.data.glob("raft/*.log")
    log, at = bytearray(file.read_bytes().replace(old, new)), 0
    while at < len(log):
        end = at + 40 + struct.unpack_from("<I", log, at + 8)[0]
        struct.pack_into("<I", log, at, crc32c.crc32c(bytes(log[at + 4 : end])))
        if end < len(log):
            log[end + 4 : end + 8] = log[at : at + 4]
        at = end
    file.write_bytes(log)
    shutil.rmtree(broker.data / "state")


@pytest.mark.full
def test_health_fails_while_a_voter_has_another_state(cluster):
    first, _, third = cluster.brokers.values()
    commit(cluster, "billing", 1)
    commit(cluster, "busy", *range(30))
    await_one_state(cluster)
    third.stop()
    rewrite_raft_log(third, b"billing", b"another")
    third.start()
    problem = "the nodes differ in the Raft group coordination: node 3 has another state"
    health = until(lambda: milena(first, "cluster", "health", code=None), meets=lambda it: problem in it.stdout)
    assert health.returncode == 1
    assert "--rejoin" in milena(first, "doctor", code=None).stdout
    third.stop()
    recover(third, "--rejoin")
    third.start()
    await_one_state(cluster)


@pytest.mark.full
@pytest.mark.parametrize("setting", [VOTERS, "controller.quorum.bootstrap.servers"])
def test_copy_of_a_cluster_works_and_calls_no_address_of_the_original(tmp_path, setting):
    """The fourth node is not copied. The fifth joins the copy with an empty directory."""
    copy = Cluster(tmp_path / "copy", SETTINGS, count=5, voters=3)
    del copy.brokers[4]
    *voters, newcomer = copy.brokers.values()
    with Cluster(tmp_path, SETTINGS, count=4, voters=3) as original:
        original.create("t", assignment=[[1, 2, 3]])
        original.create("led-by-the-fourth", assignment=[[4, 1, 2]])
        wanted = fill(original.bootstrap, "t", 1)
        for node, broker in copy.brokers.items():
            if broker in voters:
                snapshot(original.brokers[node], broker.data)
            if setting != VOTERS:
                broker.settings[setting] = ",".join(it[2:] for it in broker.settings.pop(VOTERS).split(","))
    ports = [socket.create_server(("127.0.0.1", it.port + 1)) for it in original.brokers.values()]
    try:
        for state in ("empty", "used", "without its file", "both files lost"):
            if state == "without its file":
                (newcomer.data / "former-addresses").unlink()
            if state == "empty":
                start_together(*voters)
                newcomer.start()
            elif state == "both files lost":
                for file in newcomer.data.glob("former-addresses*"):
                    file.unlink()
                starting = concurrent.futures.ThreadPoolExecutor().submit(newcomer.start)
                concurrent.futures.wait([starting], timeout=2)
                start_together(*voters)
                starting.result()
            else:
                start_together(newcomer, *voters)
            assert_all_is_read(copy.bootstrap, "t", wanted)
            copy.create(state[:4], assignment=[[5, 1, 2]])
            copy.stop()
    finally:
        copy.stop()
    for port in ports:
        port.setblocking(False)
        with port, pytest.raises(BlockingIOError):
            port.accept()


@pytest.mark.full
def test_file_of_former_addresses_is_read_whole_or_refused(tmp_path):
    broker = Cluster(tmp_path, count=1).brokers[1]
    with broker:
        file = broker.data / "former-addresses"
    lines = "127.0.0.1:1\n127.0.0.1:2\n"
    file.write_text(lines.replace("\n", " \r\n\r\n"), encoding="utf-8-sig")
    file.with_suffix(".crc").write_text(f"{crc32c.crc32c(file.read_bytes()):08x}\n")
    with broker:
        assert '{"127.0.0.1:1", "127.0.0.1:2"}' in broker.log.read_text().replace("\\", "")
    whole = file.read_bytes()
    for damaged in (b"", whole[:19], whole.replace(b":2", b":3"), lines.encode("utf-16"), None):
        if damaged is None:
            file.unlink()
        else:
            file.write_bytes(damaged)
        with pytest.raises(RuntimeError, match="former-addresses: the file is lost or damaged"), broker:
            pass


def elsewhere(broker):
    """The same node with other ports and no data yet."""
    other = Broker(broker.directory / "elsewhere")
    for name, value in broker.settings.items():
        moved = value.replace(f":{broker.port}", f":{other.port}")
        other.settings[name] = moved.replace(f":{broker.port + 1}", f":{other.port + 1}")
    return other


@pytest.mark.full
def test_copy_of_a_node_is_refused_beside_a_paused_original_and_replaces_a_dead_one(cluster):
    original = cluster.brokers[3]
    copy = elsewhere(original)
    snapshot(original, copy.data)
    original.freeze()
    with pytest.raises(RuntimeError, match=r"node\.id 3 is in use"), copy:
        pass
    original.freeze(False)
    await_one_state(cluster)
    original.kill()
    with copy:
        await_one_state(cluster)


@pytest.mark.full
def test_broker_gets_its_registration_back(tmp_path):
    cluster = Cluster(tmp_path, SETTINGS)
    original = cluster.brokers[3]
    copy = elsewhere(original)
    with cluster:
        cluster.create("t")
        snapshot(original, copy.data)
        original.freeze()
        fill_backlog(original.port + 1)
        with copy:
            wanted = fill(copy.address, "t", 3)
            original.freeze(False)
            until(lambda: "node.id 3 is in use" in original.log.read_text())
            copy.kill()
        until(lambda: original.port in [it["port"] for it in cluster.metadata([])["brokers"]])
        await_one_state(cluster)
        assert_all_is_read(original.address, "t", wanted)


def fill_backlog(port):
    """Makes the port of a paused process as silent as that of a paused machine."""
    with pytest.raises(TimeoutError):
        for _ in range(10_000):
            socket.create_connection(("127.0.0.1", port), timeout=0.5).close()
