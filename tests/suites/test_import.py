# suite: import, part migration, needs java, beside others, covers import kraft
"""`milena import`: clients see on Milena what they saw on Apache Kafka, whose files stay as they are."""

import concurrent.futures
import fcntl
import json
import os
import pathlib
import random
import shutil
import struct
import subprocess
import time

import pytest
from confluent_kafka import Producer
from harness import apache_edits, mirrors, wire
from harness.apache import CLUSTER_ID, CURRENT, ApacheCluster
from harness.apache_moves import everything, leader_epochs, milena, on_dirs, succeeds
from harness.apache_records import APACHE_SETTINGS, Recording, as_json, one_node, unpack
from harness.broker import FULL, KIND, MILENA, Broker
from harness.cluster import Cluster, read_all
from harness.golden import SETTINGS, share_group, tool
from harness.inventory import differences, inventory
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="the command is Milena's")

STOPPED, KILLED, THREE = "4.3-stopped", "3.9-killed", "3.9-three-nodes"
TIME_OUT_CHECK = "transaction.abort.timed.out.transaction.cleanup.interval.ms"


def apaches_files(recorded: Recording) -> dict[pathlib.Path, tuple[bytes, int]]:
    """Content and time of every file outside Milena's folders."""
    roots = [root for dirs in recorded.dirs.values() for root in dirs]
    paths = [path for root in roots for path in root.rglob("*") if not path.is_relative_to(root / "milena")]
    return {path: (path.read_bytes(), path.stat().st_mtime_ns) for path in paths if path.is_file()}


def milena_on(recorded: Recording, folder: pathlib.Path, **settings: str) -> Cluster:
    """Not started yet. The recorded transaction is long overdue, so time-outs are not looked for."""
    named = {key.replace("_", "."): value for key, value in settings.items()}
    cluster = Cluster(folder / "milena", {**SETTINGS, TIME_OUT_CHECK: "3600000", **named}, len(recorded.dirs))
    return on_dirs(cluster, recorded.dirs)


def refused_start(broker: Broker) -> str:
    done = subprocess.run(broker.milena_command(), capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1, done.stdout
    return done.stdout


def segment_of(recorded: Recording, partition: str) -> pathlib.Path:
    return max(path for root in recorded.dirs[1] for path in root.glob(f"{partition}/*.log") if path.stat().st_size)


def assert_has_everything(recorded: Recording, cluster: Cluster) -> None:
    assert differences(recorded.facts["seen"], as_json(everything(cluster))) == []
    for (topic, partition), epoch in leader_epochs(cluster).items():
        assert epoch > recorded.facts["epochs"][f"{topic}-{partition}"]
    if recorded.facts["share_start"]:
        assert share_group(cluster).offsets()[0][0] == recorded.facts["share_start"]
        groups = [line.split()[:2] for line in tool(cluster, "kafka-groups --list")]
        assert ["assigned", "Consumer"] in groups and ["queue", "Share"] in groups
    recorded.producers().go_on(cluster)


def write_everywhere(cluster: Cluster) -> int:
    """Appends a record to each partition, and returns their number."""
    places = leader_epochs(cluster)
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    failures = []
    for topic, partition in places:
        producer.produce(topic, b"new", b"key", partition, on_delivery=lambda error, _: failures.append(error))
    producer.flush(60)
    assert failures == [None] * len(places)
    return len(places)


def test_check_says_what_is_taken_over_and_changes_nothing(tmp_path):
    recorded = unpack(STOPPED, tmp_path)
    before = apaches_files(recorded)
    page = succeeds("import", "--check", *recorded.dirs[1])
    assert "node 1: a broker that stopped cleanly" in page
    assert "1 SCRAM user, 4 ACLs, 1 quota" in page
    assert "authorizer.class.name" in page
    assert len(page.splitlines()) < 15
    found = json.loads(succeeds("import", "--check", "--format", "json", *recorded.dirs[1]))
    seen = recorded.facts["seen"]
    want = {
        "result": "importable",
        "topics": len(seen["topics"]),
        "partitions": len(seen["committed"]),
        "offsets": sum(map(len, seen["offsets"].values())),
        "transactional_ids": 2,
        "unfinished_transactions": 1,
        "obstacles": [],
        "verified_bytes": found["bytes"],
    }
    assert {key: found[key] for key in want} == want
    assert "`milena import --check " in refused_start(milena_on(recorded, tmp_path).brokers[1])
    assert apaches_files(recorded) == before
    assert not any((root / "milena").exists() for root in recorded.dirs[1])


@pytest.mark.parametrize("name", [STOPPED, KILLED])
def test_one_node_keeps_everything_and_can_be_undone(tmp_path, name):
    recorded = unpack(name, tmp_path)
    dirs = recorded.dirs[1]
    if name == KILLED:
        with segment_of(recorded, "codecs-0").open("ab") as segment:
            segment.write(wire.batch(base_offset=100)[:-3])
    before = apaches_files(recorded)
    assert ("an unfinished write is cut off in a copy of codecs-0" in succeeds("import", *dirs)) == (name == KILLED)
    assert "Already imported" in succeeds("import", *dirs)
    assert segment_of(recorded, "segments-0").stat().st_nlink == 2
    with milena_on(recorded, tmp_path, log_preallocate="true", log_segment_bytes="1048576") as cluster:
        assert_has_everything(recorded, cluster)
        # The marker of the transaction is one more.
        written = write_everywhere(cluster) + 1
        assert "is in use by a Milena" in milena("import", "--undo", *dirs).stderr
        cluster.brokers[1].stop()
    for part in dirs if len(dirs) > 1 else ():
        for flags in ([], ["--discard"]):
            assert "was imported as one of 2 directories" in milena("import", "--undo", *flags, part).stderr
    assert f"{written} records were written since the import" in milena("import", "--undo", *dirs).stderr
    succeeds("import", "--undo", "--discard", *dirs)
    assert not any((root / "milena").exists() for root in dirs)
    assert apaches_files(recorded) == before


def test_volume_of_a_container_is_imported_by_a_variable_and_finished(tmp_path):
    recorded = unpack(KILLED, tmp_path)
    (volume,) = recorded.dirs[1]
    cluster = milena_on(recorded, tmp_path, milena_import="true", milena_http_listener="", **{TIME_OUT_CHECK: "100"})
    broker = cluster.brokers[1]
    script = tmp_path / "docker/run"
    script.parent.mkdir()
    script.symlink_to(MILENA)
    variables = [f"KAFKA_{key.upper().replace('.', '_')}={value}" for key, value in broker.settings.items()]
    assert "KAFKA_MILENA_IMPORT=true" in variables
    # Another spelling of the same id, as many compose files have it.
    variables.append(f"CLUSTER_ID={CLUSTER_ID[:-1]}R")
    unprotected = [it for it in variables if "AUTHORIZER" not in it]

    def assert_stays_closed() -> None:
        broker.milena_command = lambda: [script, *unprotected]
        assert "KAFKA_AUTHORIZER_CLASS_NAME" in refused_start(broker)
        broker.milena_command = lambda: [script, *variables]

    assert_stays_closed()
    assert not (volume / "milena").exists()
    with cluster:
        producers = recorded.producers()
        producers.cluster = cluster
        # The open transaction is aborted as soon as it is older than its time-out of 15 minutes.
        if time.time() - (volume / "meta.properties").stat().st_mtime > 1500:
            # Sooner than the transaction's time-out would do it.
            until(lambda: producers.stable_offset() == 4, producers.stable_offset, within=30)
        write_everywhere(cluster)
        seen = everything(cluster)
        assert seen["offsets"] == recorded.facts["seen"]["offsets"]
        succeeds("import", "--finish", volume)
        assert os.listdir(volume) == ["milena"]
    assert "`milena export` is the way back" in milena("import", "--undo", "--discard", volume).stderr
    assert_stays_closed()
    with cluster:
        assert differences(seen, everything(cluster)) == []


def test_finish_keeps_what_was_not_imported(tmp_path):
    recorded = unpack(KILLED, tmp_path)
    (volume,) = recorded.dirs[1]
    future = f"codecs-0.{'a' * 32}-future"
    (volume / "backup-2024").mkdir()
    shutil.copytree(volume / "codecs-0", volume / future)
    with milena_on(recorded, tmp_path, milena_import="true") as cluster:
        write_everywhere(cluster)
        shutil.copytree(volume / "codecs-0", volume / "backup-2025")
        said = succeeds("import", "--finish", volume)
    assert sorted(os.listdir(volume)) == ["backup-2024", "backup-2025", future, "milena"]
    assert said.count("is kept: it was not imported") == 3


@pytest.mark.parametrize("whose", ["apache", "milena"])
def test_aborted_records_stay_hidden_after_all_indexes_were_removed(tmp_path, whose):
    recorded = unpack(STOPPED, tmp_path)
    cluster = milena_on(recorded, tmp_path, milena_import="true")
    if whose == "milena":
        with cluster:
            cluster.brokers[1].stop()
    indexes = [path for root in recorded.dirs[1] for path in root.rglob("*index")]
    assert any(path.suffix == ".txnindex" and path.stat().st_size for path in indexes)
    for path in indexes:
        path.unlink()
    # The second start depends on what the first one has rebuilt.
    with cluster:
        assert differences(recorded.facts["seen"], as_json(everything(cluster))) == []
        cluster.brokers[1].stop()
    with cluster:
        assert_has_everything(recorded, cluster)


def test_missing_segment_is_noted_and_a_number_in_javas_spelling_is_not(tmp_path):
    recorded = unpack(STOPPED, tmp_path)
    dirs = recorded.dirs[1]
    apache_edits.set_topic_config(dirs[0], "grown", "min.cleanable.dirty.ratio", "0.1d")
    page = succeeds("import", "--check", *dirs)
    assert "offsets are missing" not in page and "dirty.ratio" not in page
    _, second, _, *_ = sorted(segment_of(recorded, "segments-0").parent.glob("*.log"))
    second.unlink()
    assert "offsets are missing between the segments of segments-0" in succeeds("import", "--check", *dirs)


def test_broker_that_has_migrated_from_zookeeper_keeps_its_id_and_everything(tmp_path):
    """Its file stays at version 0. Java escapes the padding of the id."""
    recorded = unpack(KILLED, tmp_path)
    (directory,) = recorded.dirs[1]
    identity = directory / "meta.properties"
    text = identity.read_text().replace("version=1", "version=0").replace("node.id", "broker.id")
    identity.write_text(text.replace(CLUSTER_ID, rf"{CLUSTER_ID}\=\="))
    assert "`milena import --check " in refused_start(milena_on(recorded, tmp_path).brokers[1])
    with milena_on(recorded, tmp_path, milena_import="true") as cluster:
        assert cluster.metadata([])["cluster_id"] == f"{CLUSTER_ID}=="
        assert_has_everything(recorded, cluster)


def flip_byte(path: pathlib.Path) -> None:
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 0xFF
    path.write_bytes(content)


def cut_short(path: pathlib.Path) -> None:
    path.write_bytes(path.read_bytes()[:-5])


def write_v1(path: pathlib.Path) -> None:
    message = struct.pack(">Ibbqii", 0, 1, 0, 1000, -1, 50) + b"v" * 50
    path.write_bytes(struct.pack(">qi", 0, len(message)) + message)


SPOILERS = {
    "codecs-1/00000000000000000000.log is damaged": lambda it: flip_byte(segment_of(it, "codecs-1")),
    "ends after the file": lambda it: cut_short(segment_of(it, "codecs-1")),
    "but 100 was on disk": lambda it: segment_of(it, "codecs-1").unlink(),
    "__cluster_metadata-0/00000000000000000000.log is damaged": lambda it: flip_byte(
        segment_of(it, "__cluster_metadata-0")
    ),
    "holds message format v1": lambda it: write_v1(segment_of(it, "codecs-2")),
    "record of type 99": lambda it: apache_edits.append_metadata(it.dirs[1][0], [apache_edits.record(99, b"")]),
    "remote.storage.enable is set for grown": lambda it: apache_edits.set_topic_config(
        it.dirs[1][0], "grown", "remote.storage.enable", "true"
    ),
    "names the range 10.8.0.0/16": lambda it: apache_edits.deny_range(it.dirs[1][0], "10.8.0.0/16", 30),
    "Invalid CIDR notation": lambda it: apache_edits.deny_range(it.dirs[1][0], "010.8.0.0/16", 32),
    "listeners of broker 1 was changed at run time": lambda it: apache_edits.set_broker_config(
        it.dirs[1][0], "listeners", "SSL://:9094"
    ),
    "ssl.truststore.location of broker 1 was changed at run time": lambda it: apache_edits.set_broker_config(
        it.dirs[1][0], "listener.name.ssl.ssl.truststore.location", "new.jks"
    ),
    "the only replica of __consumer_offsets-1": lambda it: [
        shutil.rmtree(path) for root in it.dirs[1] for path in root.glob("__consumer_offsets-1")
    ],
    "the broker has one more directory": lambda it: it.dirs[1].pop(),
    "none of the directories holds the metadata log": lambda it: it.dirs[1].pop(0),
    "`milena mirror`, which keeps the offsets": lambda it: (it.dirs[1][0] / "meta.properties").write_text(
        "version=0\nbroker.id=1\n"
    ),
}


@pytest.mark.parametrize("want", SPOILERS)
def test_what_cannot_be_imported_is_refused_by_name(tmp_path, want):
    recorded = unpack(STOPPED, tmp_path)
    SPOILERS[want](recorded)
    before = apaches_files(recorded)
    for flags in (["--check"], []):
        done = milena("import", *flags, *recorded.dirs[1])
        assert (done.returncode, want in done.stdout) == (1, True), done.stdout + done.stderr
    assert apaches_files(recorded) == before
    assert not any((root / "milena").exists() for root in recorded.dirs[1])


def test_damage_in_the_metadata_of_a_killed_node_is_not_taken_for_an_unfinished_write(tmp_path):
    recorded = unpack(KILLED, tmp_path)
    log = segment_of(recorded, "__cluster_metadata-0")
    cut_short(log)
    succeeds("import", "--check", *recorded.dirs[1])
    flip_byte(log)
    assert f"{log} is damaged" in milena("import", "--check", *recorded.dirs[1]).stdout


def test_locked_and_empty_directories_are_refused(tmp_path):
    (directory,) = unpack(KILLED, tmp_path).dirs[1]
    with (directory / ".lock").open("a") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        done = milena("import", directory)
    assert (done.returncode, "Apache Kafka is running" in done.stdout) == (1, True), done.stdout
    done = milena("import", "--check", tmp_path)
    assert (done.returncode, "holds no Apache Kafka" in done.stdout) == (2, True), done.stdout
    succeeds("import", directory)
    assert "start it, on every node, before you finish" in milena("import", "--finish", directory).stderr


def test_directory_that_an_interrupted_import_has_left_out_stops_the_start(tmp_path):
    recorded = unpack(STOPPED, tmp_path)
    first, _ = dirs = recorded.dirs[1]
    succeeds("import", *dirs)
    (first / "milena").rename(first / "milena.part")
    assert "is not imported, but another one" in refused_start(milena_on(recorded, tmp_path).brokers[1])
    assert "Imported." in succeeds("import", *dirs)
    assert not (first / "milena.part").exists()
    # An undo that was interrupted after the first directory.
    (first / "milena").rename(first / "milena.part")
    succeeds("import", "--undo", *dirs)
    assert [path for root in dirs for path in root.glob("milena*")] == []


def kill_while_starting(cluster: Cluster, rounds: int, longest: float) -> None:
    """Kills each node again and again, later and later, so that every step is hit."""
    seed = int(os.environ.get("MILENA_SEED", "1"))

    def torment(node: int) -> None:
        broker, dice = cluster.brokers[node], random.Random(seed * 10 + node)
        for turn in range(1, rounds + 1):
            broker.launch()
            time.sleep(longest * (turn - dice.random()) / rounds)
            assert broker.alive(), broker.log.read_text()[-2000:]
            broker.kill()

    with concurrent.futures.ThreadPoolExecutor(len(cluster.brokers)) as pool:
        list(pool.map(torment, cluster.brokers))


def test_import_that_is_killed_again_and_again_ends_with_everything(tmp_path):
    recorded = unpack(STOPPED, tmp_path)
    before = apaches_files(recorded)
    cluster = milena_on(recorded, tmp_path, milena_import="true")
    kill_while_starting(cluster, 50 if FULL else 12, 0.6)
    with cluster:
        assert_has_everything(recorded, cluster)
    assert apaches_files(recorded) == before


def assert_nothing_is_lost(recorded: Recording, cluster: Cluster) -> None:
    """Of the cluster that `three_nodes` has stopped."""
    acked = {tuple(it) for it in recorded.facts["acked"]}
    assert len(acked) > 90
    assert acked - set(read_all(cluster.bootstrap, "load")) == set()
    producers = recorded.producers()
    producers.cluster = cluster
    # Sooner than the transaction's time-out would do it.
    until(lambda: producers.stable_offset() >= 2, producers.stable_offset, within=30)
    want = {group: [["load", 0, 3, None]] for group in "abc"} | {"lasting": [["lasting", 0, 1, None]]}
    assert inventory(cluster.bootstrap)["offsets"] == want
    cluster.wait_whole("load")


def assert_commit_is_completed(cluster: Cluster) -> None:
    """Its record can be read. A coordinator that is killed may write the marker twice, so the end offset varies."""
    # Sooner than the transaction's time-out would do it.
    until(lambda: inventory(cluster.bootstrap)["committed"]["only-on-1-0"][2] == 1, "no marker", within=30)


def test_three_nodes_that_stopped_one_after_the_other_wait_for_the_last(tmp_path):
    recorded = unpack(THREE, tmp_path)
    before = apaches_files(recorded)
    for dirs in recorded.dirs.values():
        succeeds("import", *dirs)
    cluster = milena_on(recorded, tmp_path)
    early = [cluster.brokers[1], cluster.brokers[2]]
    try:
        for broker in early:
            broker.launch()
        until(lambda: all("waiting for broker" in it.log.read_text() for it in early), early[0].log.read_text)
        with pytest.raises(OSError), wire.Peer(early[0].address, patience=1.0) as peer:
            peer.ask("Metadata", 12, topics=[])
        cluster.brokers[3].start()
        for broker in early:
            broker.wait_ready(time.monotonic())
        assert_nothing_is_lost(recorded, cluster)
        assert_commit_is_completed(cluster)
        # The others have copied what only node 3 had.
        cluster.brokers[3].stop()
        assert {tuple(it) for it in recorded.facts["acked"]} <= set(read_all(early[0].address, "load"))
    finally:
        cluster.stop()
    assert apaches_files(recorded) == before


def test_broker_with_the_last_records_cannot_be_done_without(tmp_path):
    recorded = unpack(THREE, tmp_path)
    cluster = milena_on(recorded, tmp_path, milena_import="true", milena_import_absent_brokers="3")
    nodes = [cluster.brokers[1], cluster.brokers[2]]
    try:
        for broker in nodes:
            broker.launch()
        # Sooner than the time-out of its registration would end it.
        until(lambda: not all(it.alive() for it in nodes), nodes[1].log.read_text, within=30)
    finally:
        cluster.stop()
    said = "".join(it.log.read_text() for it in nodes)
    assert "no imported node has a replica of" in said
    assert "Kafka Server started" not in said


@pytest.mark.full
def test_three_nodes_that_are_killed_during_their_import_lose_nothing(tmp_path):
    recorded = unpack(THREE, tmp_path)
    # The kills go on after the import, where an unclean election may lose records.
    unclean = "unclean.leader.election.enable"
    apache_edits.set_topic_config(recorded.dirs[3][0], "load", unclean, "false")
    cluster = milena_on(recorded, tmp_path, milena_import="true")
    kill_while_starting(cluster, 20, 1.5)
    with cluster:
        assert mirrors.settings_of(cluster.brokers[1], "load", unclean) == {unclean: "false"}
        assert_nothing_is_lost(recorded, cluster)
        assert_commit_is_completed(cluster)


@pytest.mark.full
def test_10000_partitions_are_imported_without_reading_their_records(tmp_path):
    recorded = unpack(STOPPED, tmp_path)
    apache_edits.add_topic(recorded.dirs[1][0], "wide", 10_000, 1 << 30)
    found = json.loads(succeeds("import", "--format", "json", *recorded.dirs[1]))
    assert (found["partitions"] > 10_000, found["bytes"] > 10_000 << 30) == (True, True)
    assert found["verified_bytes"] <= 256 << 20


@pytest.mark.full
def test_newest_release_is_imported_and_starts_again_after_the_undo(tmp_path):
    recorded = one_node(tmp_path / "apache", CURRENT, disks=2, is_killed=False)
    succeeds("import", *recorded.dirs[1])
    with milena_on(recorded, tmp_path) as cluster:
        assert_has_everything(recorded, cluster)
        write_everywhere(cluster)
    succeeds("import", "--undo", "--discard", *recorded.dirs[1])
    with on_dirs(ApacheCluster(tmp_path / "again", CURRENT, APACHE_SETTINGS, 1), recorded.dirs) as apache:
        assert differences(recorded.facts["seen"], as_json(everything(apache))) == []
        assert "Apache Kafka is running" in milena("import", *recorded.dirs[1]).stdout


@pytest.mark.full
def test_apache_kafka_does_not_start_beside_the_folder(tmp_path):
    recorded = unpack(STOPPED, tmp_path)
    succeeds("import", *recorded.dirs[1])
    apache = on_dirs(ApacheCluster(tmp_path / "again", CURRENT, APACHE_SETTINGS, 1), recorded.dirs)
    with pytest.raises(RuntimeError, match="milena.* is not in the form of topic-partition"), apache:
        pass


def test_three_nodes_of_release_4_lose_nothing_and_their_hanging_transaction_is_found(tmp_path):
    """Apache Kafka 4.3 has noted the commit as complete without a marker in the partition that had no leader."""
    recorded = unpack("4.3-three-nodes", tmp_path)
    with milena_on(recorded, tmp_path, milena_import="true") as cluster:
        assert_nothing_is_lost(recorded, cluster)
        assert "only-on-1" in milena("txn", "find-hanging", "--longer-than", 0, "-b", cluster.bootstrap).stdout
