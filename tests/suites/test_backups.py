# suite: backups, part storage, beside others, covers tier-manager
"""What a restore gives on a bad day, and what `milena backup verify` says before it."""

import json
import shutil
import time

import pytest
from harness import apache_moves, mirrors, tiers
from harness.broker import KIND, Broker
from harness.cluster import Cluster
from harness.damage import flip, shorten
from harness.mirrors import commit, committed, create, read, write
from harness.monitoring import PATIENT, milena, milena_json
from harness.object_stores import FaultyS3
from harness.tiers import backed_up
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="backups are Milena's")

HOUR = "3600000"


class Site:
    """Brokers with one store."""

    def __init__(self, folder):
        self.folder, self.store = folder, folder / "store"
        self.settings = tiers.in_folder(self.store) | tiers.BACKUP
        self.source = ("--from", self.settings["milena.tier.store"])

    def broker(self, name, settings=None):
        return Broker(self.folder / name, self.settings | (settings or {}))

    def restore(self, broker, *flags):
        """The dry run must give the result of the run."""
        words = ("cluster", "restore", *self.source, *flags)
        planned = milena_json(broker, *words, "--dry-run")
        assert milena_json(broker, *words) == planned
        return planned

    def verify(self, *flags, code=0):
        done = apache_moves.milena("backup", "verify", *self.source, "--format", "json", *flags)
        assert done.returncode == code, done.stdout + done.stderr
        return json.loads(done.stdout) if done.stdout else done.stderr


@pytest.fixture
def site(tmp_path):
    return Site(tmp_path)


def test_verify_finds_each_fault_and_writes_nothing(site):
    assert "no backup" in site.verify(code=1) and not site.store.exists()
    with site.broker("old") as old:
        create(old, "t")
        write(old, "t", "a" * 500, "b")
    before = apache_moves.files(site.store)
    found = site.verify("--deep", "--max-age", "1h")
    assert ([it["end"] for it in found["partitions"]], found["problems"]) == ([2], [])
    assert "--max-age" in str(site.verify("--max-age", "1ms", code=1)["problems"])
    assert apache_moves.files(site.store) == before
    records = min(site.store.glob("*/*/0/d/*"))
    for damage, flags in ((flip, ["--deep"]), (shorten, []), (type(records).unlink, [])):
        damage(records)
        assert records.name in str(site.verify(*flags, code=1)["problems"])


@pytest.mark.full
def test_verify_tells_a_store_that_is_away_from_a_bad_backup():
    with FaultyS3() as store:
        store.go_away()
        flags = [f"--set={name}={value}" for name, value in store.settings.items()]
        done = apache_moves.milena("backup", "verify", "--from", store.settings["milena.tier.store"], *flags)
        assert done.returncode == 75, done.stderr


@pytest.mark.parametrize("backups", [1, pytest.param(70, marks=pytest.mark.full)])
def test_groups_go_on_where_their_output_is_in_the_store(site, backups):
    with site.broker("old", {"milena.tier.backup.interval.ms": "100"}) as old:
        create(old, "in")
        create(old, "out", milena_tier_max_delay_ms=HOUR)
        write(old, "in", *"abc")
        commit(old, "job", "in", 1, "settled")
        backed_up(old)
        write(old, "out", "of b")
        commit(old, "late", "in", 2)
        for nth in range(backups):
            commit(old, "job", "in", 2, f"note {nth}.")
            until(
                lambda: max(site.store.glob("*/backups/0*")).read_bytes(), meets=lambda it, n=nth: b"note %d." % n in it
            )
        old.kill()
    assert len(site.verify()["backups_ms"]) <= 63
    site.source = ("--from", f"{site.source[1]}/{site.verify()['store_id']}")
    with site.broker("new") as new, site.broker("latest") as latest:
        assert "latest progress of group job" in str(site.restore(new)["missing"])
        assert [committed(new, it, "in") for it in ("job", "late")] == [(1, "settled"), (0, "")]
        assert "output of jobs" in str(site.restore(latest, "--latest-offsets")["missing"])
        assert committed(latest, "job", "in")[0] == 2


@pytest.mark.full
def test_second_restore_claims_no_records_that_it_cannot_add(site):
    with site.broker("old") as old, site.broker("new") as new:
        create(old, "t")
        write(old, "t", "a")
        backed_up(old)
        milena(new, "cluster", "restore", *site.source)
        write(new, "t", *"xyz")
        backed_up(new)
        write(old, "t", *"bc")
        commit(old, "app", "t", 3)
        old.stop()
        again = site.restore(new)
        assert again["partitions"][0]["end"] == 1 and "from offset 1 on" in str(again["missing"])
        assert committed(new, "app", "t")[0] == 0


@pytest.mark.full
def test_restore_takes_settings_that_have_become_invalid_and_falls_back_from_damaged_objects(site):
    with site.broker("old") as old:
        create(old, "t", remote_storage_enable="true", local_retention_ms=2 * int(HOUR))
        milena(old, "config", "alter", "broker", "default", "--set", f"log.retention.ms={HOUR}")
        write(old, "t", "a")
        for name in ("int", "long"):
            milena(old, "schema", "register", name, "-", stdin=f'"{name}"')
            backed_up(old)
    for folder in ("backups", "schemas"):
        shorten(max(site.store.glob(f"*/{folder}/*")))
    problems = site.verify(code=1)["problems"]
    with site.broker("new") as new:
        assert len(problems) == 2 and set(problems) < set(site.restore(new)["missing"])
        assert read(new, "t") == [(0, "a")] and "int" in milena(new, "schema", "list").stdout


@pytest.mark.full
@pytest.mark.parametrize("is_earlier", [False, True])
def test_topic_that_was_deleted_before_the_cluster_was_lost_comes_back(site, is_earlier):
    with site.broker("old") as old:
        create(old, "t")
        write(old, "t", "a")
        backed_up(old)
        before = site.verify()["backup_ms"]
        milena(old, "topic", "delete", "t")
    with site.broker("new") as new:
        site.restore(new, *(["--at", before] if is_earlier else []))
        if not is_earlier:
            milena(new, "topic", "restore", "t")
        assert read(new, "t") == [(0, "a")]


@pytest.mark.full
@pytest.mark.parametrize("refuses_deletions", [False, True])
def test_idle_broker_writes_no_more_backups(tmp_path, refuses_deletions):
    with FaultyS3() as store, Broker(tmp_path, tiers.EAGER | tiers.BACKUP | store.settings) as node:
        create(node, "t")
        write(node, "t", "a")
        backed_up(node)
        if refuses_deletions:
            store.refusals, newest = {"delete": 403}, store.names("/backups/")[-1]
            store.objects |= {f"{newest.rsplit('/', 1)[0]}/{it:014}-0": store.objects[newest] for it in range(70)}
            create(node, "another")
        else:
            store.size_error = 1
        time.sleep(3)
        before = store.names("/backups/")
        time.sleep(3)
        assert store.names("/backups/") == before and store.reads[before[-1]] <= 1


@pytest.mark.full
def test_unchanged_backups_are_written_again_when_they_have_vanished(site):
    with site.broker("old") as old:
        create(old, "t")
        write(old, "t", "a")
        milena(old, "schema", "register", "s", "-", stdin='"int"')
        until(lambda: list(site.store.glob("*/schemas/*")))
        backed_up(old)
        for folder in ("backups", "schemas"):
            shutil.rmtree(next(site.store.glob(f"*/{folder}")))
        backed_up(old)
        assert "schemas (1)" in str(site.verify()["plan"])


@pytest.mark.full
@pytest.mark.parametrize(
    "stop",
    [apache_moves.stop_one_by_one, lambda it: [b.process.terminate() for b in it.brokers.values()]],
    ids=["in turn", "at once"],
)
def test_clean_stop_of_three_brokers_completes_the_backup(site, stop):
    slow = {"milena.tier.max.delay.ms": HOUR, "milena.tier.backup.interval.ms": HOUR}
    with Cluster(site.folder / "old", PATIENT | site.settings | slow) as old:
        old.create("t", assignment=[[1, 2, 3], [2, 3, 1], [3, 1, 2]])
        until(lambda: list(site.store.glob("*/backups/0*")))
        for partition in range(3):
            write(old.brokers[1], "t", *"ab", partition=partition)
        commit(old.brokers[old.coordinator("app")], "app", "t", 1)
        stop(old)
        until(lambda: not any(it.alive() for it in old.brokers.values()))
    with site.broker("new") as new:
        found = site.restore(new)
        assert [it["end"] for it in found["partitions"]] == [2] * 3 and "replicas: topics had" in str(found["missing"])
        assert mirrors.committed(new, "app", "t")[0] == 1


@pytest.mark.full
@pytest.mark.parametrize("has_output", [False, True])
def test_deleted_input_comes_back_only_if_its_output_is_lost(site, has_output):
    with site.broker("old", {"milena.tier.max.delay.ms": HOUR, "milena.tier.delete.delay.ms": HOUR}) as old:
        create(old, "in")
        create(old, "out")
        commit(old, "job", "in", 0)
        backed_up(old)
        write(old, "in", *"abc")
        write(old, "out", *"AB")
        commit(old, "job", "in", 2)
        mirrors.delete_records(old, "in", 2)
        commit(old, "job", "in", 2, "deleted")
        until(lambda: b"deleted" in max(site.store.glob("*/backups/0*")).read_bytes())
        assert read(old, "in") == [(2, "c")]
        (old.stop if has_output else old.kill)()
    with site.broker("new") as new:
        site.restore(new)
        first = 2 if has_output else 0
        assert committed(new, "job", "in")[0] == first and read(new, "in") == list(enumerate("abc"))[first:]


@pytest.mark.full
def test_records_that_an_earlier_backup_lacks_are_named_and_not_adopted_unasked(site):
    with site.broker("old") as old:
        create(old, "t")
        backed_up(old)
        # It has no records yet.
        before = site.verify(code=1)["backup_ms"]
        create(old, "later")
        write(old, "later", "a")
    with site.broker("new") as new:
        assert "later-0" in str(site.restore(new, "--at", before)["missing"])
        assert "later-0" in milena(new, "tier", "adopt", "--yes", code=1).stderr


@pytest.mark.full
def test_all_leaders_upload_again_when_one_has_noticed_the_loss(site):
    with Cluster(site.folder / "old", PATIENT | site.settings | {"milena.tier.delete.delay.ms": HOUR}) as old:
        old.create("t", assignment=[[1], [2], [3]])
        for partition in range(3):
            write(old.brokers[1], "t", "a", partition=partition)
        backed_up(old.brokers[1])
        for path in [*site.store.glob("*/*/*/d/*"), *site.store.glob("*/owner")]:
            path.unlink()
        wait_sound(site)


def wait_sound(site):
    until(lambda: apache_moves.milena("backup", "verify", "--deep", *site.source), meets=lambda it: not it.returncode)


@pytest.mark.full
def test_objects_of_a_wrong_size_are_uploaded_again(tmp_path):
    with FaultyS3() as store, Broker(tmp_path, tiers.EAGER | tiers.BACKUP | store.settings) as node:
        create(node, "t")
        for value in "abcd":
            write(node, "t", value)
            backed_up(node)
        empty, short, long, sound = store.names("/d/")
        before = sorted(store.objects[it] for it in store.names("/d/"))
        store.objects |= {empty: b"", short: store.objects[short][:-1], long: store.objects[long] + b"x"}
        until(lambda: sorted(store.objects.get(it, b"") for it in store.names("/d/")), meets=lambda it: it == before)
        assert sound in store.objects and tiers.status(node)["problems"] == []


def test_objects_that_verify_names_are_repaired(site):
    with site.broker("old", {"milena.tier.delete.delay.ms": HOUR}) as old:
        create(old, "t")
        milena(old, "schema", "register", "s", "-", stdin='"int"')
        for value in "ab":
            write(old, "t", value * 500)
            backed_up(old)
        records = sorted(site.store.glob("*/*/0/d/*"))
        for path in (records[0], max(site.store.glob("*/*/0/m/*")), max(site.store.glob("*/schemas/*"))):
            flip(path)
        site.verify("--deep", code=1)
        assert "no key" in milena(old, "tier", "repair", "t-0", code=1).stderr
        milena(old, "tier", "repair", *(it.relative_to(site.store) for it in records))
        wait_sound(site)
        assert len(list(site.store.glob("*/*/0/d/*"))) == 3


@pytest.mark.full
def test_manifest_that_a_broker_finds_damaged_is_replaced(site):
    with site.broker("old") as old:
        create(old, "t")
        write(old, "t", "a")
        old.stop()
        flip(max(site.store.glob("*/*/0/m/*")))
        old.start()
        write(old, "t", "b")
        backed_up(old)
    with site.broker("new") as new:
        site.restore(new)
        assert read(new, "t") == list(enumerate("ab"))


@pytest.mark.full
def test_records_that_came_later_or_that_no_backup_names_are_not_adopted_unasked(site):
    with site.broker("old") as old, site.broker("new") as new:
        for topic in ("t", "whole"):
            create(old, topic)
            write(old, topic, "a")
        backed_up(old)
        backups = site.store / tiers.status(old)["store_id"] / "backups"
        # Otherwise a newer backup may come between the dry run and the restore.
        old.freeze()
        site.restore(new)
        old.freeze(False)
        before = set(backups.iterdir())
        create(old, "unnamed")
        for topic in ("t", "unnamed"):
            write(old, topic, "b")
        old.stop()
        for path in set(backups.iterdir()) - before:
            path.unlink()
        said = milena(new, "tier", "adopt", "--yes", code=1).stderr
        assert "t-0 from offset 1 on" in said and "does not name" in said and "whole" not in said


@pytest.mark.full
def test_mirrored_topics_are_backed_up_before_their_promotion(site):
    with Broker(site.folder / "source") as source, site.broker("old", {"milena.tier.max.delay.ms": "500"}) as old:
        for policy in ("delete", "compact"):
            create(source, policy, cleanup_policy=policy)
            write(source, policy, "a")
        mirror = mirrors.Mirror(old).create(source.address)
        mirror.wait_ends("delete", 1)
        mirror.wait_ends("compact", 1)
        backed_up(old)
        wait_sound(site)
        old.kill()
    with site.broker("new") as new:
        site.restore(new)
        write(new, "delete", "b")
        assert (read(new, "delete"), read(new, "compact")) == (list(enumerate("ab")), [(0, "a")])


@pytest.mark.full
def test_schemas_are_backed_up_without_waiting_for_the_interval(site):
    with site.broker("old", {"milena.tier.backup.interval.ms": HOUR}) as old:
        create(old, "t")
        write(old, "t", "a")
        until(lambda: list(site.store.glob("*/backups/0*")))
        for count, name in enumerate(("int", "long"), 1):
            milena(old, "schema", "register", name, "-", stdin=f'"{name}"')
            until(lambda: len(list(site.store.glob("*/schemas/0*"))), meets=count.__eq__)
        old.kill()
    assert "schemas (2)" in str(site.verify()["plan"])
