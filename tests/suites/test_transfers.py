# suite: standby, part migration, beside others, covers transfer
"""One cluster with every kind of state goes through every transfer. Each kind arrives, or the command names it."""

import re

import pytest
from harness import apache_moves, mirrors, tiers
from harness.apis import Api, record, with_apis
from harness.broker import KIND, REPO, Broker
from harness.cluster import Cluster
from harness.mirrors import Mirror
from harness.monitoring import milena, milena_json
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="these transfers are Milena's")

CLOSED = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
# For each kind: the command that makes it, the one that shows it, and what that prints.
KINDS = {
    "topics": ("config alter topic t --set retention.bytes=7654321", "config describe topic t", "7654321"),
    "deleted topics in the store": ("topic delete gone", "tier status", "gone"),
    "deleted topics on the disks": (None, "topic list --deleted --format json", r'"brokers": *\[\s*1'),
    "defaults of topics": (None, "config describe topic t --all", "8000000"),
    "dynamic settings of brokers": (
        "config alter broker default --set max.connections=4321",
        "kafka-configs --describe --broker-defaults",
        "4321",
    ),
    "users": (
        "kafka-configs --alter --user shop --add-config SCRAM-SHA-512=[password=x]",
        "security user list",
        "shop",
    ),
    "ACLs": ("kafka-acls --add --allow-principal User:shop --topic t", "kafka-acls --list", "User:shop"),
    "quotas": (
        "kafka-configs --alter --client batch --add-config producer_byte_rate=123456",
        "kafka-configs --describe --client batch",
        "123456",
    ),
    "offsets of groups": (None, "kafka-consumer-groups --describe --group app", r"app +t +0 +1 "),
    "offsets from before a reset": (None, "group reset-offsets app --undo --dry-run", r"t +0 +1 +2"),
    "settings of groups": (
        "kafka-configs --alter --group workers --add-config share.auto.offset.reset=earliest",
        "kafka-configs --describe --group workers",
        "reset=earliest",
    ),
    "progress of share groups": (
        "consume t --share-group workers -n 2",
        "kafka-share-groups --describe --group workers",
        r"workers +t +0 +2 ",
    ),
    "transactional ids": (None, "txn list", "till"),
    "schemas": ("schema register t-value -", "schema list", "t-value"),
}
# They need logins and a third cluster, and no transfer carries them.
NEVER_CARRIED = {"delegation tokens", "mirrors"}


def promised(*transfers):
    """The kinds that all of these carry, by the manual."""
    section = (REPO / "docs/migration.md").read_text().split("\n## What travels\n")[1].split("\n## ")[0]
    head, _, *rows = [it[2:-2].split(" | ") for it in re.findall(r"^\|.*", section, re.MULTILINE)]
    assert {row[0] for row in rows} == set(KINDS) | NEVER_CARRIED
    return {row[0] for row in rows if all(row[head.index(it)].startswith("yes") for it in transfers)}


def present(broker):
    return {
        kind
        for kind, (_, show, text) in KINDS.items()
        if re.search(text, milena(broker, *show.split(), code=None).stdout)
    }


def assert_carried(broker, said, *transfers):
    carried = promised(*transfers)
    until(lambda: present(broker) ^ carried, meets=lambda it: not it)
    assert [kind for kind in KINDS if kind not in carried and kind not in said] == []
    assert mirrors.read(broker, "t") == list(enumerate("abc"))


def register(broker, subject, schema):
    milena(broker, "schema", "register", subject, "-", stdin=schema)
    return milena_json(broker, "schema", "get", subject)["id"]


def test_every_kind_arrives_or_is_named(tmp_path):
    store = CLOSED | tiers.in_folder(tmp_path / "store")
    own = {"milena.tier.backup": "true", "milena.tier.backup.users": "true", "message.max.bytes": "8000000"}
    with Cluster(tmp_path / "source", store | own, count=1) as cluster, Broker(tmp_path / "standby", CLOSED) as standby:
        source = cluster.brokers[1]
        mirrors.create(source, "gone", milena_tier_max_delay_ms=0)
        mirrors.write(source, "gone", "x")
        tiers.wait_offset(source, "gone", tiers.LATEST_TIERED, 0)
        mirrors.create(source, "t")
        mirrors.write(source, "t", *"ab")
        mirrors.commit(source, "app", "t", 2)
        mirrors.commit(source, "app", "t", 1)
        mirrors.transactional(source, "till")
        for make in filter(None, (it[0] for it in KINDS.values())):
            milena(source, *make.split(), stdin='"int"')
        mirrors.write(source, "t", "c")
        until(lambda: present(source), meets=lambda it: it == set(KINDS))

        said = Mirror(standby).json("check", "--source", source.address, "--acls")["left_out"]
        Mirror(standby).create(source.address, "--acls").run("promote", "--quiet-time", "100ms")
        assert_carried(standby, str(said), "mirror")
        assert register(standby, "new", '"long"') > 100_000
        source.stop()

    words = ("cluster", "restore", "--from", store["milena.tier.store"])
    with Broker(tmp_path / "open", store | {"allow.everyone.if.no.acl.found": "true"}) as unprotected:
        assert "allow.everyone" in milena(unprotected, *words, "--dry-run", code=1).stderr
        assert "protection" in str(milena_json(unprotected, *words, "--dry-run", "--open-to-everybody")["missing"])
    with Broker(tmp_path / "restored", store) as restored:
        assert_carried(restored, str(milena_json(restored, *words)["missing"]), "backup and restore")

    exported = apache_moves.milena("export", "--for", "4.4", "--to", tmp_path / "apache", source.data)
    assert exported.returncode == 0, exported.stderr
    with apache_moves.to_milena({1: [tmp_path / "apache"]}, tmp_path / "imported") as imported:
        assert_carried(imported.brokers[1], exported.stdout + exported.stderr, "export", "import")


@pytest.mark.full
def test_standby_follows_quotas_and_share_groups_and_keeps_what_is_its_own(tmp_path):
    def quota(broker, client, *change):
        return milena(
            broker, "kafka-configs", "--alter" if change else "--describe", "--client", client, *change
        ).stdout

    with Broker(tmp_path / "source") as source, Broker(tmp_path / "standby") as standby:
        mirrors.create(source, "t", min_insync_replicas=2)
        for broker, client, rate in (
            (source, "a", 1111),
            (source, "b", 1111),
            (source, "c", 1111),
            (standby, "b", 2222),
        ):
            quota(broker, client, "--add-config", f"producer_byte_rate={rate}")
        mirror = Mirror(standby).create(source.address)
        until(lambda: "1111" in quota(standby, "a"))
        standby.kill()
        quota(source, "a", "--add-config", "producer_byte_rate=3333")
        quota(source, "c", "--delete-config", "producer_byte_rate")
        standby.start()
        mirrors.write(source, "t", *"ab")
        for kind in ("settings of groups", "progress of share groups", "schemas"):
            milena(source, *KINDS[kind][0].split(), stdin='"int"')
        mirrors.write(source, "t", "c")
        until(lambda: "3333" in quota(standby, "a") and "1111" not in quota(standby, "c"))
        until(lambda: present(standby), meets=lambda it: it >= {"progress of share groups", "schemas"})
        mirror.wait_ends("t", 3)
        assert mirrors.settings_of(standby, "t", "min.insync.replicas") == {"min.insync.replicas": "2"}
        source.kill()
        assert "another value here" in mirror.run("failover").stderr and "2222" in quota(standby, "b")
        assert milena(standby, "consume", "t", "--share-group", "workers", "-n", 1).stdout == "c\n"
        assert register(standby, "new", '"long"') > 100_000


@pytest.mark.full
def test_mirror_refuses_schema_ids_that_mean_something_else_here(tmp_path):
    with Broker(tmp_path / "source") as source, Broker(tmp_path / "target") as target:
        mirrors.create(source, "t")
        assert register(source, "order", '"int"') == register(target, "refund", '"long"')
        assert "wrong schema" in str(Mirror(target).json("check", "--source", source.address, code=1)["problems"])
        assert (
            "wrong schema" in Mirror(target).run("failback", "--source", source.address, "--accept-loss", code=1).stderr
        )
        mirror = Mirror(target).create(source.address, "--accept-loss")
        assert "wrong schema" in mirror.run("promote", code=1).stderr
        mirror.run("promote", "--accept-loss")


@pytest.mark.full
def test_mirrored_topic_of_another_registry_guards_its_ids_with_a_listener_too(tmp_path):
    with Broker(tmp_path / "source") as source, with_apis(Broker(tmp_path / "target")) as target:
        mirrors.create(source, "_schemas")
        Mirror(target).create(source.address)
        assert "--from-topic" in milena(target, "schema", "register", "s", "-", stdin='"int"', code=1).stderr


@pytest.mark.full
def test_copy_is_as_durable_as_its_brokers_allow_and_commands_name_the_rest(tmp_path):
    def minimum(broker):
        return mirrors.settings_of(broker, "t", "min.insync.replicas")["min.insync.replicas"]

    with (
        Cluster(tmp_path / "source") as source,
        Cluster(tmp_path / "equal", {"default.replication.factor": "1", "min.insync.replicas": "1"}) as equal,
        Broker(tmp_path / "small") as small,
    ):
        source.create("t", partitions=1, min_insync_replicas=1)
        equal.brokers[3].stop()
        whole = Mirror(equal.brokers[1]).create(source.bootstrap)
        assert len(equal.partitions("t")[0]["replica_nodes"]) == 3 and minimum(whole.target) == "1"
        milena(source.brokers[1], "config", "alter", "topic", "t", "--set", "min.insync.replicas=2")
        until(lambda: minimum(whole.target) == "2")
        assert "durable" not in whole.run("failover", "--dry-run").stderr
        milena(whole.target, "config", "alter", "topic", "t", "--set", "min.insync.replicas=1")
        assert "t: min.insync.replicas is 1, not 2" in whole.run("promote", "--quiet-time", "100ms").stderr

        weak, flags = Mirror(small), ("--source", source.bootstrap, "--quiet-time", "1ms")
        assert "--replication-factor 1" in weak.run("failback", *flags, code=1).stderr
        weak.run("failback", *flags, "--replication-factor", 1)
        source.stop()
        small.kill()
        small.start()
        assert "t: the replication factor is 1, not 3" in weak.run("failover").stderr


@pytest.mark.full
def test_first_schema_keeps_its_id_and_a_changed_quota_returns_with_the_failback(tmp_path):
    def take_over(mirror):
        mirror.wait(lambda it: (it["supervision"] or {}).get("offsets_age_seconds") is not None)
        mirror.run("failover")

    make, show, rate = KINDS["quotas"]
    with Broker(tmp_path / "a") as first, Broker(tmp_path / "b") as second:
        mirrors.create(first, "t")
        milena(first, *make.split())
        take_over(Mirror(second).create(first.address))
        milena(second, *make.replace(rate, "7777").split())
        back = Mirror(first)
        assert "another value" not in back.run("failback", "--source", second.address, "--quiet-time", "1ms").stdout
        take_over(back)
        assert "7777" in milena(first, *show.split()).stdout
        assert [register(it, "s", '"int"') for it in (second, first)] == [100_001, 200_001]


@pytest.mark.full
def test_failback_gives_up_versions_that_only_the_old_site_has_and_every_id_keeps_its_schema(tmp_path):
    def add(broker, subject, name, field, type="int", **more):
        schema = record({"name": field, "type": ["null", type], "default": None}, name=name)
        return Api(broker).register(subject, schema, **more)

    def resolved(broker, *ids):
        return {id: Api(broker).get(f"/schemas/ids/{id}?format=resolved&subject=t-value")["schema"] for id in ids}

    def versions(broker):
        return {(it["subject"], it["version"]): it["id"] for it in Api(broker).get("/schemas")}

    with with_apis(Broker(tmp_path / "old")) as old, with_apis(Broker(tmp_path / "standby")) as standby:
        mirrors.create(old, "t")
        add(old, "t-value", "Order", "copied")
        mirror = Mirror(standby).create(old.address)
        until(lambda: versions(standby))
        mirror.run("failover")
        mirror.run("delete")
        add(old, "t-value", "Order", "second")
        add(old, "t-value", "Order", "third")
        add(old, "bill", "Bill", "order", "Order", references=[{"name": "Order", "subject": "t-value", "version": 2}])
        add(old, "t-key", "Key", "own")
        add(old, "apart", "Apart", "own")
        meanings = resolved(old, *range(1, 7)) | resolved(standby, add(standby, "t-value", "Order", "theirs"))

        back, flags, before = Mirror(old), ("--source", standby.address, "--quiet-time", "1ms"), versions(old)
        given_up = [("bill", 1, 4), ("t-key", 1, 5), ("t-value", 2, 2), ("t-value", 3, 3)]
        named = ", ".join(f"version {number} of {subject} (schema {id})" for subject, number, id in given_up)
        assert f"has {named}; --accept-loss" in back.run("failback", *flags, code=1).stderr
        assert "version 2 of t-value" in back.run("failback", *flags, "--accept-loss", "--dry-run").stdout
        assert versions(old) == before
        back.run("failback", *flags, "--accept-loss")
        meanings |= resolved(standby, add(standby, "t-value", "Order", "later"))
        back.run("promote", "--quiet-time", "100ms")
        moved = {(f"{subject}.given-up-{id}", number): id for subject, number, id in given_up}
        assert versions(old) == versions(standby) | moved | {("apart", 1): 6}
        assert resolved(old, *meanings) == meanings

        mirror.run("failback", "--source", old.address, "--quiet-time", "1ms")
        until(lambda: versions(standby), meets=lambda it: it == versions(old))
        assert resolved(standby, *meanings) == meanings


@pytest.mark.full
def test_failback_refuses_users_that_only_the_old_site_has(tmp_path):
    with Broker(tmp_path / "old") as old, Broker(tmp_path / "new") as new:
        for broker, user in ((old, "revoked"), (old, "shop"), (new, "shop")):
            milena(broker, *KINDS["users"][0].replace("shop", user).split())
        back, words = Mirror(old), ("failback", "--source", new.address, "--quiet-time", "1ms", "--accept-loss")
        assert "nothing was changed: revoked can log in" in back.run(*words, code=1).stderr
        assert re.findall(r"user (\w+):", back.run(*words, "--keep-users", "--dry-run").stdout) == ["revoked"]
        milena(old, "kafka-configs", "--alter", "--user", "revoked", "--delete-config", "SCRAM-SHA-512")
        back.run(*words)


@pytest.mark.full
def test_failover_names_the_groups_whose_next_records_are_deleted_or_not_known(tmp_path):
    with Broker(tmp_path / "source") as source, Broker(tmp_path / "standby") as standby:
        mirrors.create(source, "t")
        mirrors.write(source, "t", *"abcd")
        mirrors.commit(source, "behind", "t", 1)
        mirrors.commit(source, "level", "t", 3)
        mirrors.delete_records(source, "t", 3)
        mirrors.create(source, "wide", 2)
        mirrors.commit(source, "partial", "wide", 0)
        mirror = Mirror(standby).create(source.address)
        mirror.wait(lambda it: (it["supervision"] or {}).get("offsets_age_seconds") is not None)
        until(lambda: mirrors.read(standby, "t"), meets=lambda it: it == [(3, "d")])
        said = mirror.run("failover").stderr
        assert re.findall("group .*", said) == [
            "group behind skips the deleted offsets 1 to 2 of t-0",
            "group partial has no offset in wide-1, so auto.offset.reset decides there",
        ]
