# suite: tier-owners, part storage, beside others
"""A store has one writer: copies of data directories, lost objects, and the objects of a restored cluster."""

import shutil
import subprocess
import time

import pytest
from confluent_kafka import Producer
from harness import mirrors, tiers
from harness.broker import KIND, Broker
from harness.cluster import Cluster
from harness.mirrors import LATEST, batches, begin, create, read, write
from harness.monitoring import PATIENT, milena
from harness.object_stores import FaultyS3
from harness.tiers import (
    EAGER,
    EARLIEST_LOCAL,
    LATEST_TIERED,
    TIERED,
    in_folder,
    listed,
    status,
    wait_offset,
    wait_remote,
)
from harness.waiting import LIMIT, until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka needs a plug-in")

BACKUP = {"milena.tier.backup": "true", "milena.tier.max.delay.ms": "0", "milena.tier.deleted.topic.ms": "0"}
SWITCH_OFF = ("--set", "milena.tier.backup=false", "--set", "remote.log.delete.on.disable=true")


@pytest.fixture
def store(tmp_path):
    return tmp_path / "store"


@pytest.fixture
def settings(store):
    return in_folder(store) | BACKUP


def files(folder):
    return {it: it.read_bytes() for it in folder.rglob("*") if it.is_file()}


def holds(folder, value):
    return subprocess.run(["grep", "-rqs", value, folder], check=False).returncode == 0


def wait_problem(node, words):
    until(lambda: str(status(node)["problems"]), meets=lambda it: words in it)


def wait_backed_up(node):
    began = time.monotonic()
    tiers.wait_backed_up(node, lambda: time.monotonic() - began)
    until(lambda: status(node)["problems"], meets=lambda it: it == [])


def restore(node, source):
    milena(node, "cluster", "restore", "--from", f"file://{source}")


def test_copy_that_starts_before_its_original_changes_nothing(tmp_path, store, settings):
    with Broker(tmp_path / "original", settings) as original:
        create(original, "t")
        write(original, "t", "a")
        wait_backed_up(original)
        original.stop()
        before, copy = files(store), Broker(tmp_path / "copy", settings)
        shutil.copytree(original.data, copy.data, dirs_exist_ok=True)
        with copy:
            wait_problem(copy, f"is a copy of {original.data}")
            milena(copy, "topic", "delete", "t")
            until(lambda: status(copy)["deleted"], meets=lambda it: it == [])
        assert files(store) == before
        original.start()
        write(original, "t", "b")
        wait_backed_up(original)
        assert "already writes" in milena(original, "tier", "take-over", "--yes").stdout


@pytest.mark.full
def test_copy_at_the_same_path_writes_only_if_no_original_answers(tmp_path, settings):
    with Broker(tmp_path / "original", settings) as original:
        create(original, "t")
        write(original, "t", "a")
        wait_backed_up(original)
        original.stop()
        shutil.copytree(original.data.rename(tmp_path / "old-disk"), original.data)
        original.start()
        write(original, "t", "b")
        wait_backed_up(original)
        assert "is a copy" not in original.log.read_text()
        # Until it is idle, so that the copy has its newest claim.
        time.sleep(4)
        copy = Broker(tmp_path / "copy", settings)
        shutil.copytree(original.data, copy.data, dirs_exist_ok=True)
        if subprocess.run(["unshare", "-m", "true"], check=False).returncode:
            pytest.skip("containers mostly may not mount")
        mounted = ["unshare", "-m", "sh", "-c", f'mount --bind {copy.data} {original.data} && exec "$@"', "sh"]
        command = [str(it).replace(str(copy.data), str(original.data)) for it in copy.milena_command()]
        copy.milena_command = lambda: mounted + command
        with copy:
            wait_problem(copy, "a copy or an older snapshot")
            write(original, "t", "c")
            wait_backed_up(original)


@pytest.mark.full
def test_snapshot_reads_its_records_and_goes_on_beside_the_newer_ones(tmp_path, store, settings):
    with Broker(tmp_path / "old", settings) as node:
        create(node, "t", **TIERED)
        write(node, "t", "a")
        wait_remote(node, "t")
        old, manifest = store / status(node)["store_id"], max(store.glob("*/*/0/m/*"))
        node.stop()
        shutil.copytree(node.data, tmp_path / "snapshot")
        node.start()
        write(node, "t", "b")
        until(lambda: not manifest.exists())
        node.kill()
        shutil.rmtree(node.data)
        (tmp_path / "snapshot").rename(node.data)
        before = files(old)
        node.start()
        wait_problem(node, "older snapshot")
        write(node, "t", "c")
        assert read(node, "t") == list(enumerate("ac"))
        assert "offsets 1 to 1 of t-0" in milena(node, "tier", "take-over", code=1).stderr
        milena(node, "tier", "take-over", "--yes")
        wait_remote(node, "t")
        wait_backed_up(node)
        assert read(node, "t") == list(enumerate("ac")) and files(old) == before


@pytest.mark.full
def test_take_over_compares_a_deleted_topic_and_skips_its_epochs(tmp_path, store):
    with Broker(tmp_path / "old", tiers.in_folder(store)) as node:
        create(node, "t", **TIERED)
        write(node, "t", "a")
        wait_remote(node, "t")
        milena(node, "topic", "delete", "t")
        node.stop()
        shutil.copytree(node.data, tmp_path / "snapshot")
        node.start()
        milena(node, "topic", "restore", "t")
        write(node, "t", "b")
        wait_remote(node, "t")
        node.kill()
        shutil.rmtree(node.data)
        (tmp_path / "snapshot").rename(node.data)
        node.start()
        wait_problem(node, "older snapshot")
        assert "offsets 1 to 1 of t~" in milena(node, "tier", "take-over", code=1).stderr
        milena(node, "tier", "take-over", "--accept-loss")
        milena(node, "topic", "restore", "t")
        write(node, "t", "c")
        assert read(node, "t") == list(enumerate("ac")) and tiers.listed(node, "t", -1)[2] > 1000


@pytest.mark.full
def test_take_over_drops_the_tiered_records_that_the_original_has_deleted(tmp_path, store, settings):
    with Broker(tmp_path / "original", settings) as original:
        create(original, "t", **TIERED)
        write(original, "t", "first", "second")
        wait_remote(original, "t")
        original.stop()
        copy = Broker(tmp_path / "copy", settings)
        shutil.copytree(original.data, copy.data, dirs_exist_ok=True)
        original.start()
        assert mirrors.delete_records(original, "t", 2) == 0
        until(lambda: not holds(store, "second"))
    with copy:
        wait_problem(copy, "is a copy")
        assert "dropped: offsets 0 to 1 of t-0" in milena(copy, "tier", "take-over", "--yes").stdout
        write(copy, "t", "third")
        assert read(copy, "t") == [(2, "third")]
        wait_backed_up(copy)


@pytest.mark.full
def test_copy_does_not_adopt_the_later_records_of_its_original_unasked(tmp_path, settings):
    with Broker(tmp_path / "original", settings) as original:
        create(original, "t")
        write(original, "t", "a")
        wait_backed_up(original)
        original.stop()
        copy = Broker(tmp_path / "copy", settings)
        shutil.copytree(original.data, copy.data, dirs_exist_ok=True)
        original.start()
        with copy:
            wait_problem(copy, "is a copy")
            milena(copy, "tier", "take-over", "--yes")
            for node, values in ((original, "b"), (copy, "cd")):
                write(node, "t", *values)
                wait_backed_up(node)
            original.stop()
            assert "t-0 from offset 1 on" in milena(copy, "tier", "adopt", "--yes", code=1).stderr


@pytest.mark.full
def test_adoption_takes_no_offset_or_epoch_for_the_same_record(tmp_path, store, settings):
    settings |= {"milena.tier.deleted.topic.ms": "3600000"}
    differing = ["deleted", "kept", "purged", "unlisted"]
    with Broker(tmp_path / "original", settings) as original:
        for topic in (*differing, "same"):
            create(original, topic)
            write(original, topic, f"first of {topic}")
        wait_backed_up(original)
        old = store / status(original)["store_id"]
        original.stop()
        copy = Broker(tmp_path / "copy", settings)
        shutil.copytree(original.data, copy.data, dirs_exist_ok=True)
        original.start()
        with copy:
            wait_problem(copy, "is a copy")
            for topic in differing:
                write(copy, topic, "b", "c")
            milena(copy, "tier", "take-over", "--yes")
            for topic in differing:
                write(original, topic, "d")
            for node in (original, copy):
                wait_backed_up(node)
            original.stop()
            milena(copy, "topic", "delete", "deleted")
            assert mirrors.delete_records(copy, "purged", 3) == mirrors.delete_records(copy, "same", 1) == 0
            shutil.rmtree(next(it for it in old.glob("*/0") if holds(it, "first of unlisted")) / "m")
            named = ", ".join(f"{it}-0 from offset 1 on" for it in differing)
            assert f": {named};" in milena(copy, "tier", "adopt", "--yes", code=1).stderr


@pytest.mark.parametrize(
    "lost", ["**/*", *(pytest.param(it, marks=pytest.mark.full) for it in ("*/owner", "**/d/*0-*", "**/m/*"))]
)
def test_removed_objects_are_uploaded_again(tmp_path, store, settings, lost):
    with Broker(tmp_path / "old", settings) as old:
        create(old, "t")
        create(old, "table", cleanup_policy="compact", min_compaction_lag_ms=3_600_000)
        for value in ("first", "second"):
            write(old, "t", value)
            write(old, "table", value)
            wait_backed_up(old)
        old.stop()
        for path in set(store.glob(lost)) & set(files(store)):
            path.unlink()
        old.start()
        until(lambda: len(list(store.glob("*/*/0/d/*0-*"))) >= 2)
        write(old, "t", "third")
        write(old, "table", "third")
        wait_backed_up(old)
    with Broker(tmp_path / "new", settings) as new:
        restore(new, store)
        assert read(new, "t") == read(new, "table") == list(enumerate(["first", "second", "third"]))


@pytest.mark.full
def test_tiered_records_of_a_lost_store_are_given_up_only_on_request(tmp_path, store, settings):
    with Broker(tmp_path, settings) as node:
        create(node, "t", **TIERED)
        write(node, "t", "lost")
        wait_remote(node, "t")
        milena(node, "topic", "alter", "t", "--set", "local.retention.ms=3600000")
        write(node, "t", "on the disk")
        wait_backed_up(node)
        node.stop()
        shutil.rmtree(store)
        node.start()
        wait_problem(node, "milena tier take-over")
        milena(node, "topic", "alter", "t", "--set", "local.retention.ms=0")
        assert "--accept-loss" in milena(node, "tier", "take-over", code=1).stderr and not store.exists()
        assert "dropped: offsets 0 to 0 of t-0" in milena(node, "tier", "take-over", "--yes").stdout
        wait_remote(node, "t")
        wait_backed_up(node)
        assert read(node, "t") == [(1, "on the disk")]


@pytest.mark.full
def test_three_brokers_leave_a_store_only_if_all_have_lost_it(tmp_path, store, settings):
    with Cluster(tmp_path / "old", PATIENT | settings) as cluster:
        one, other = cluster.brokers[1], cluster.brokers[2]
        cluster.create("t", 3)
        write(one, "t", "first")
        wait_backed_up(one)
        other.stop()
        other.settings["milena.tier.store"] = f"file://{tmp_path}/wrong"
        other.start()
        wait_problem(one, "/owner is missing")
        other.stop()
        other.settings |= settings
        moved = shutil.copytree(other.data, tmp_path / "larger-disk")
        shutil.rmtree(other.data)
        other.data.symlink_to(moved)
        other.start()
        until(other.log.read_text, meets=lambda it: it.count("can write, read, list and delete") == 2)
        assert len(list(store.glob("*/owner"))) == 1 and not (tmp_path / "wrong").exists()
        store.rename(tmp_path / "gone")
        until(lambda: holds(store, "first") and list(store.glob("*/*/0/m/0*")))
        wait_backed_up(one)
        assert not any("is a copy" in it.log.read_text() for it in cluster.brokers.values())
    with Cluster(tmp_path / "new", PATIENT | settings) as cluster:
        restore(cluster.brokers[1], store)
        until(lambda: all(holds(it.data / "t-0" / f"{0:020}.log", "first") for it in cluster.brokers.values()))


@pytest.mark.full
def test_segments_stay_until_the_probe_has_passed(tmp_path):
    with FaultyS3() as store, Broker(tmp_path, EAGER | store.settings) as node:
        create(node, "t", **TIERED)
        wait_backed_up(node)
        node.stop()
        store.refusals = {"delete": 403}
        node.start()
        write(node, "t", "a")
        wait_offset(node, "t", LATEST_TIERED, 0)
        # Local retention first runs after five seconds.
        time.sleep(6)
        assert listed(node, "t", EARLIEST_LOCAL)[0] == 0 and len(store.names("/claims/")) <= 3
        store.refusals = {}
        wait_remote(node, "t")


def test_restored_backup_is_watched_and_kept_until_it_is_on_the_disk(tmp_path, store, settings):
    with Broker(tmp_path / "old", settings) as old:
        create(old, "t", segment_ms=1)
        producer = mirrors.transactional(old, "t")
        begin(producer, "t", "dropped").abort_transaction(LIMIT)
        begin(producer, "t", "kept").commit_transaction(LIMIT)
        wait_offset(old, "t", LATEST, 4)
        wait_backed_up(old)
        before = batches(old, "t")
    first = min(store.glob("*/*/0/d/*"))
    content = first.read_bytes()
    first.write_bytes(bytes(len(content)))
    with Broker(tmp_path / "new", settings) as new:
        restore(new, store)
        first.unlink()
        wait_problem(new, f"t-0 needs {first.relative_to(store)}")
        assert "only in its backup" in milena(new, "topic", "alter", "t", *SWITCH_OFF, code=1).stderr
        write(new, "t", "new")
        first.write_bytes(content)
        until(lambda: status(new)["recalled_topics"], meets=lambda it: it == [])
        milena(new, "topic", "alter", "t", *SWITCH_OFF)
        new.kill()
        new.start()
        assert batches(new, "t")[:-1] == before and read(new, "t") == [(2, "kept"), (4, "new")]


@pytest.mark.full
def test_restored_cluster_erases_old_objects_once_their_cluster_is_gone(tmp_path, store, settings):
    def put(node, **values):
        producer = Producer({"bootstrap.servers": node.address})
        for key, value in values.items():
            producer.produce("table", value, key)
        assert producer.flush(LIMIT) == 0

    with Broker(tmp_path / "old", settings) as old, Broker(tmp_path / "new", settings) as new:
        create(old, "table", cleanup_policy="compact", max_compaction_lag_ms=500)
        create(old, "t", **TIERED)
        write(old, "t", "needed")
        put(old, ann="private", other="x" * 5000)
        wait_backed_up(old)
        old_id = status(old)["store_id"]
        restore(new, store)
        put(new, ann=None)
        until(lambda: holds(store / status(new)["store_id"], "xxxxx"))
        assert "--accept-loss" in milena(new, "tier", "adopt", code=1).stderr
        assert "still runs" in milena(new, "tier", "adopt", "--yes", code=1).stderr
        assert status(new)["earlier_store_ids"] == {old_id: False} and holds(store / old_id, "private")
        wait_backed_up(old)
        old.kill()
        milena(new, "tier", "adopt", "--yes")
        until(lambda: not holds(store, "private"))
        assert read(new, "t") == [(0, "needed")]
        milena(new, "topic", "delete", "t")
        until(lambda: status(new)["earlier_store_ids"], meets=lambda it: it == {})
        assert not holds(store, "needed")
        old.start()
        wait_problem(old, "another cluster has adopted")
