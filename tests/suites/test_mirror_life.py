# suite: standby, part migration, beside others
"""A standby keeps up with ordinary life at its source, and says whether it could take over."""

import contextlib
import shutil
import subprocess
import sys

import pytest
from confluent_kafka import Consumer, TopicPartition
from harness import mirrors, wire
from harness.broker import KIND, Broker
from harness.mirrors import Mirror, batches, begin, commit, create, offset, protect, read, transactional, write
from harness.monitoring import milena, scrape, values, with_http
from harness.waiting import LIMIT, until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="mirrors are Milena's")

SETTINGS = {"group.initial.rebalance.delay.ms": "0"}
QUICKLY = ("--quiet-time", "200ms")
ABC = list(enumerate("abc"))
MEMBER = """
import sys, confluent_kafka
_, address, name = sys.argv
settings = {"group.id": name, "group.protocol": name, "auto.offset.reset": "earliest", "auto.commit.interval.ms": 100}
consumer = confluent_kafka.Consumer({"bootstrap.servers": address} | settings)
consumer.subscribe(["t"])
for _ in range(120):
    consumer.poll(1)
"""


@pytest.fixture
def main(tmp_path):
    with Broker(tmp_path / "main", SETTINGS) as broker:
        create(broker, "t")
        write(broker, "t", *"abc")
        yield broker


@pytest.fixture
def standby(tmp_path, request):
    with with_http(Broker(tmp_path / "standby", SETTINGS | getattr(request, "param", {}))) as broker:
        yield broker


@pytest.fixture
def mirror(main, standby):
    mirror = Mirror(standby).create(main.address)
    wait_ready(mirror)
    return mirror


def wait_ready(mirror):
    mirror.wait(lambda it: it["failover"] == {"is_ready": True, "obstacles": []})


def wait_point(mirror, topic, end):
    mirror.wait_topic(topic, lambda it: it["partitions"][0]["consistent_end"] == end)


def create_again(broker, topic):
    milena(broker, "topic", "delete", topic)
    create(broker, topic)


@contextlib.contextmanager
def doomed_members(broker, protocols):
    """A member of each protocol, in a group of that name. They are killed, and so never leave."""
    members = [subprocess.Popen([sys.executable, "-c", MEMBER, broker.address, it]) for it in protocols]
    try:
        for group in protocols:
            mirrors.wait_committed(broker, group, "t", 3)
        yield
    finally:
        for it in members:
            it.kill()
            it.wait()


def own_settings(broker):
    return milena(broker, "kafka-configs", "--describe", "--topic", "t").stdout


def test_reset_of_an_application_leaves_a_consistent_failover(main, standby, mirror):
    def process(at, *state):
        job = begin(transactional(main, "job"), "changelog", *state)
        job.send_offsets_to_transaction([TopicPartition("t", 0, at)], group.consumer_group_metadata())
        job.commit_transaction(LIMIT)
        wait_point(mirror, "changelog", len(state) + 1)

    group = Consumer({"bootstrap.servers": main.address, "group.id": "g"})
    for name in ("changelog", "scratch"):
        create(main, name)
    process(3, *"123")
    milena(main, "topic", "delete", "scratch")
    milena(main, "kafka-consumer-groups", "--delete", "--group", "g")
    create_again(main, "changelog")
    mirrors.wait_committed(standby, "g", "t", -1)
    process(1, "again")
    group.close()
    wait_ready(mirror)
    main.kill()
    mirror.run("failover", "--consistent")
    assert read(standby, "changelog") == [(0, "again")] and offset(standby, "scratch") == -1
    assert mirrors.committed(standby, "g", "t")[0] == 1
    mirror.run("delete")
    milena(standby, "topic", "restore", "changelog", "--as", "before")
    assert read(standby, "before") == list(enumerate("123"))


@pytest.mark.full
def test_undo_at_the_source_brings_the_same_copy_back_with_its_open_transaction(main, standby, mirror):
    producer = begin(transactional(main, "till"), "t", "d")
    mirror.wait_ends("t", 4)
    listed = milena(standby, "topic", "list", "--format", "json").stdout
    create_again(main, "t")
    mirror.wait_ends("t", 0)
    milena(main, "topic", "restore", "t", "--as", "renamed")
    mirror.wait_ends("renamed", 4)
    milena(main, "topic", "delete", "renamed")
    milena(main, "topic", "restore", "renamed", "--as", "t", "--replace")
    mirror.wait_ends("t", 4)
    producer.commit_transaction(LIMIT)
    wait_point(mirror, "t", 5)
    assert milena(standby, "topic", "list", "--format", "json").stdout == listed
    assert batches(standby, "t") == batches(main, "t")
    mirror.run("failover", "--consistent")
    assert read(standby, "t") == list(enumerate("abcd"))


@pytest.mark.full
def test_protected_copy_of_a_deleted_topic_stays_whole_in_a_consistent_failover(main, standby, mirror):
    create(main, "ledger")
    job = transactional(main, "job")
    begin(job, "ledger", "kept").commit_transaction(LIMIT)
    mirror.wait_ends("ledger", 2)
    protect(standby, "ledger")
    milena(main, "topic", "delete", "ledger")
    mirror.wait_state("ledger", "failed")
    begin(job, "t", "d").commit_transaction(LIMIT)
    wait_point(mirror, "t", 5)
    assert mirror.json("failover", "--consistent")["cut"] == []
    assert read(standby, "ledger") == [(0, "kept")]


@pytest.mark.full
def test_source_that_starts_on_empty_disks_costs_no_copy(tmp_path, standby):
    with Broker(tmp_path / "source") as source:
        source.stop()
        shutil.copytree(source.data, tmp_path / "empty")
        source.start()
        for name in "tu":
            create(source, name)
            write(source, name, *"abc")
        mirror = Mirror(standby).create(source.address)
        wait_ready(mirror)
        source.kill()
        shutil.rmtree(source.data)
        shutil.move(tmp_path / "empty", source.data)
        source.start()
        for name in ("t", "new", "later"):
            create(source, name)
            mirror.wait_state(name, "failed" if name == "t" else "mirroring")
        assert "t (failed), u (failed)" in mirror.run("status").stdout
        assert read(standby, "t") == read(standby, "u") == ABC


@pytest.mark.full
@pytest.mark.parametrize("standby", [{"milena.undo.ms": "0"}], indirect=True)
def test_standby_without_an_undo_erases_a_copy_only_with_consent(main, standby, mirror):
    create_again(main, "t")
    mirror.wait_topic("t", lambda it: "anew" in it["reason"])
    assert "--accept-loss" in mirror.run("resync", code=1).stderr and read(standby, "t") == ABC
    mirror.run("resync", "--accept-loss")
    mirror.wait_ends("t", 0)


@pytest.mark.full
def test_guards_travel_and_the_source_lifts_only_its_own(main, standby, mirror):
    milena(main, "topic", "alter", "t", "--set", "milena.schema.validation=id", "--set", "milena.protected=true")
    until(lambda: "milena.schema.validation=id" in own_settings(standby))
    assert "is protected" in milena(standby, "topic", "delete", "t", code=1).stderr
    protect(main, "t", "false")
    milena(main, "kafka-configs", "--alter", "--topic", "t", "--delete-config", "milena.schema.validation")
    until(lambda: own_settings(standby), meets=lambda it: "validation" not in it and "protected=false" in it)
    milena(main, "topic", "alter", "t", "--set", "confluent.value.schema.validation=true")
    until(lambda: "validation=true" in own_settings(standby))
    protect(standby, "t")
    mirror.wait(lambda it: "milena.protected of topic t: only this cluster" in str(it))
    mirror.run("promote", *QUICKLY)
    assert "is protected" in milena(standby, "topic", "delete", "t", code=1).stderr
    with wire.Peer(standby.address) as peer:
        assert "schema" in str(wire.produce(peer, "t", wire.batch()))
    assert read(standby, "t") == ABC


@pytest.mark.full
def test_user_that_only_the_source_has_is_named_until_it_is_created(main, standby, mirror):
    def add(broker, mechanism):
        milena(broker, "kafka-configs", "--alter", "--user", "shop", "--add-config", f"{mechanism}=[password=x]")

    def wait_metric(*wanted):
        until(lambda: values(scrape([standby]), "milena_mirror_failover_ready") == list(wanted))

    wait_metric(1)
    assert "yes: a failover" in mirror.run("status").stdout and mirror.findings() == {}
    add(main, "SCRAM-SHA-512")
    add(standby, "SCRAM-SHA-256")
    wait_metric(0)
    assert "no: not copied: user shop" in mirror.run("status").stdout and "shop" in mirror.findings()["mirror-users"]
    main.kill()
    mirror.wait(lambda it: it["supervision"]["error"])
    assert "user shop" in mirror.run("failover", "--dry-run").stderr
    add(standby, "SCRAM-SHA-512")
    assert "shop" not in mirror.run("failover").stderr
    wait_metric()


@pytest.mark.full
def test_way_back_needs_no_step_for_protected_topics_and_dead_members(main, standby, mirror):
    protect(main, "t")
    until(lambda: "protected=true" in own_settings(standby))
    groups = ("classic", "consumer")
    with doomed_members(main, groups):
        main.kill()
    mirror.run("failover")
    for group in groups:
        commit(standby, group, "t", 2)
    main.start()
    back, flags = Mirror(main), ("--source", standby.address, *QUICKLY)
    assert milena(main, "group", "list").stdout.count("Stable") == 2
    back.run("failback", *flags)
    back.run("promote", *QUICKLY)
    assert [mirrors.committed(main, it, "t")[0] for it in groups] == [2, 2]
    assert "is protected" in milena(main, "topic", "delete", "t", code=1).stderr
    assert "or failback" in milena(main, "topic", "restore", "t", code=1).stderr
    milena(main, "topic", "restore", "t", "--as", "before")
    assert read(main, "t") == read(main, "before") == ABC


@pytest.mark.full
def test_failback_takes_the_name_of_an_ended_mirror_and_lifts_no_protection(standby, mirror, tmp_path):
    mirror.run("failover")
    protect(standby, "t")
    with Broker(tmp_path / "rebuilt") as rebuilt:
        create(rebuilt, "t")
        flags = ("--source", rebuilt.address, "--accept-loss", *QUICKLY)
        assert "protected only here" in mirror.run("failback", *flags, code=1).stderr and read(standby, "t") == ABC
        protect(rebuilt, "t")
        said = mirror.run("failback", *flags).stdout
        assert said.count("no mirror copies") == 1 and " any " not in said
        mirror.wait_ends("t", 0)


@pytest.mark.full
def test_failback_saves_the_committed_records_behind_an_open_transaction(main, standby, mirror):
    mirror.run("failover")
    _open = begin(transactional(main, "dead"), "t", "open")
    begin(transactional(main, "till"), "t", "paid").commit_transaction(LIMIT)
    write(main, "t", "plain")
    wrong_way = mirror.run("failback", "--source", main.address, "--save", "--accept-loss", *QUICKLY, code=1)
    assert "this site has taken over t" in wrong_way.stderr
    Mirror(main).run("failback", "--source", standby.address, "--save", *QUICKLY)
    assert read(standby, "t.saved", "read_uncommitted") == [(0, "paid"), (1, "plain")]
