# suite: export, part migration, needs java, beside others, covers export kraft transfer
"""`milena export`: Apache Kafka starts on what it writes, and clients see there what they saw on Milena."""

import pathlib
import re
import shutil
import signal
from typing import Any, NamedTuple

import pytest
from confluent_kafka import Consumer, KafkaError, Producer
from harness import mirrors, streams_groups, tiers, wire
from harness.apache import CURRENT, LAST_OF_3, PREVIOUS, ApacheCluster
from harness.apache_moves import (
    Producers,
    dirs_of,
    everything,
    export,
    files,
    leader_epochs,
    milena,
    new_milena,
    on_dirs,
    stop_one_by_one,
    succeeds,
    to_apache,
    to_milena,
    wait_loaded,
)
from harness.broker import KIND, Broker, free_port
from harness.cluster import Cluster, Load, read_all, verdict
from harness.drivers import BY_NAME
from harness.golden import Writer, add_security, share_group, tool
from harness.inventory import differences
from harness.renaming import renamed
from harness.streams_wire import StreamsPeer
from harness.waiting import LIMIT, until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="the command is Milena's")

# Errors in Apache Kafka's log that are no complaint about an export.
HARMLESS = (
    # Offsets of open transactions have no index, so that Kafka reads them at its start.
    "Could not find offset index file",
    # A broker may name the directories of its replicas before it is registered. It does so again.
    "apiKey=ASSIGN_REPLICAS_TO_DIRS",
    "STALE_BROKER_EPOCH. Retrying",
    # The machine is busy.
    "Exceptionally slow controller event",
)
# Kafka's controller may ask itself for its registration before it is active. It does so again.
EARLY_REGISTRATION = re.compile(r"(?m)^.*apiKey=CONTROLLER_REGISTRATION.*\n.*NotControllerException.*")


class Stopped(NamedTuple):
    cluster: Cluster
    seen: dict[str, Any]
    producers: Producers


def fill(cluster: Cluster) -> Producers:
    Writer(cluster.bootstrap, len(cluster.brokers)).fill()
    add_security(cluster)
    producers = Producers(cluster)
    producers.begin()
    return producers


@pytest.fixture(scope="module")
def filled(tmp_path_factory: pytest.TempPathFactory) -> Stopped:
    """One node with two disks that has a little of everything, and an open transaction."""
    with new_milena(tmp_path_factory.mktemp("milena"), disks=2) as cluster:
        with renamed(share_group(cluster).topic):
            producers = fill(cluster)
        share_group(cluster).leave_unfinished()
        seen = everything(cluster)
        stop_one_by_one(cluster)
    return Stopped(cluster, seen, producers)


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> dict[int, pathlib.Path]:
    """The directories of three nodes that were killed together."""
    with new_milena(tmp_path_factory.mktemp("three"), 3) as cluster:
        cluster.create("everywhere")
        cluster.create("only-on-3", assignment=[[3]])
        cluster.produce("everywhere", wire.batch())
        cluster.wait_whole("everywhere")
        # Otherwise the survivors of the first kill change the in-sync replicas.
        for broker in cluster.brokers.values():
            broker.process.send_signal(signal.SIGSTOP)
    return {i: dirs_of(broker)[0] for i, broker in cluster.brokers.items()}


def refusal(*arguments: object) -> str:
    done = milena("export", *arguments)
    assert (done.returncode, done.stdout) == (1, ""), done.stdout + done.stderr
    return done.stderr


def assert_no_complaint(apache: Cluster) -> None:
    for broker in apache.brokers.values():
        errors = [line for line in EARLY_REGISTRATION.sub("", broker.said()).splitlines() if " ERROR " in line]
        assert [line for line in errors if not any(it in line for it in HARMLESS)] == []


def test_import_of_an_export_has_everything(filled, tmp_path):
    dirs = dirs_of(filled.cluster.brokers[1])
    before = files(*dirs)
    with to_milena(export(filled.cluster, tmp_path, "--link"), tmp_path) as again:
        assert differences(filled.seen, everything(again)) == []
        filled.producers.go_on(again)
    assert files(*dirs) == before


def test_only_closed_segments_are_linked_and_only_on_request(filled, tmp_path):
    dirs = dirs_of(filled.cluster.brokers[1])
    for flags, want in (([], [False] * 3), (["--link"], [True, True, False])):
        target = tmp_path / f"with-{len(flags)}"
        said = succeeds("export", "--to", target, *flags, *dirs)
        assert "transactional ids: 2 (1 open), users: 1, ACLs: 4, quotas: 1" in said
        assert "only if its settings have authorizer.class.name" in said
        segments = sorted(target.glob("segments-0/*.log"))
        assert [path.stat().st_nlink > 1 for path in segments] == want


def test_what_the_release_lacks_is_named(filled, tmp_path):
    dirs = dirs_of(filled.cluster.brokers[1])
    for release, is_left_out in (("3.9", True), ("4.3", False)):
        said = succeeds("export", "--for", release, "--to", tmp_path / release, *dirs)
        assert ("left out: share groups" in said) == is_left_out


def test_wrong_directories_are_refused_and_nothing_is_written(filled, three, tmp_path):
    first, second = dirs_of(filled.cluster.brokers[1])
    to = ["--to", tmp_path / "new"]
    for arguments, want in (
        ([*to, tmp_path], "it has no meta.properties"),
        ([*to, tmp_path / "absent"], "No such file or directory"),
        ([*to, first], "give every directory of its log.dirs"),
        ([*to, second], "there is no folder raft"),
        ([*to, first, first], "is given twice"),
        ([*to, first, three[2]], "export one node at a time"),
        ([*to, first, second, "--with", three[2]], "belongs to cluster"),
        ([*to, *to, first], "--to is given 2 times for 1 data directories"),
        ([*to, "--to", second, first, second], "is not empty"),
    ):
        assert want in refusal(*arguments)
        assert list(tmp_path.iterdir()) == []
    succeeds("export", *to, first, second)
    assert "is not empty" in refusal(*to, first, second)
    assert "already holds an Apache Kafka" in refusal("--to", tmp_path / "x", to[1])


def test_topics_in_a_store_are_exported_while_the_disk_has_all_their_records(tmp_path):
    with Broker(tmp_path / "milena", tiers.in_folder(tmp_path / "store")) as broker:
        for topic, setting in {"backup": "milena.tier.backup", "tiered": "remote.storage.enable"}.items():
            mirrors.create(broker, topic, milena_tier_max_delay_ms=0, flush_ms=200, **{setting: "true"})
            mirrors.write(broker, topic, "a")
        tiers.wait_offset(broker, "tiered", tiers.LATEST_TIERED, 0)
        cordon = ["--set", f"cordoned.log.dirs={broker.data}"]
        succeeds("config", "alter", "broker", 1, *cordon, "-b", broker.address)
        broker.stop()
        said = succeeds("export", "--for", "3.9", "--to", tmp_path / "data", broker.data)
        for name in ("remote.storage.enable", "cordoned.log.dirs", "defaults of topics"):
            assert re.search(f"left out: .*{name}", said), said
        broker.start()
        succeeds("topic", "alter", "tiered", "--set", "local.retention.ms=0", "-b", broker.address)
        tiers.wait_remote(broker, "tiered")
    assert "only in tiered storage: records of tiered-0;" in refusal("--to", tmp_path / "later", broker.data)
    succeeds("import", tmp_path / "data")
    with Broker(tmp_path) as again:
        assert mirrors.read(again, "backup") == mirrors.read(again, "tiered") == [(0, "a")]


@pytest.mark.parametrize(
    ("release", "settings", "limit"),
    [("3.9", {}, 2**63 - 1), ("3.9", {"log.message.timestamp.after.max.ms": "5"}, 5), ("4.0", {}, 3_600_000)],
)
def test_import_keeps_the_limit_for_timestamps_that_the_release_had(tmp_path, release, settings, limit):
    with Broker(tmp_path / "milena") as broker:
        mirrors.create(broker, "t")
    succeeds("export", "--for", release, "--to", tmp_path / "data", broker.data)
    assert ("timestamp" in succeeds("import", tmp_path / "data")) == (release == "3.9")
    with Broker(tmp_path, settings) as again:
        assert [*mirrors.settings_of(again, "t", "message.timestamp.after.max.ms").values()] == [str(limit)]


def test_running_broker_is_refused(tmp_path):
    with Broker(tmp_path / "milena") as broker:
        assert "is in use by a broker" in refusal("--to", tmp_path / "new", broker.data)
    assert "topics: 0" in succeeds("export", "--to", tmp_path / "new", broker.data)


def test_export_that_was_cut_short_is_made_anew(filled, tmp_path):
    (tmp_path / "unfinished_export").mkdir()
    (tmp_path / "half-0").mkdir()
    succeeds("export", "--to", tmp_path, *dirs_of(filled.cluster.brokers[1]))
    names = {path.name for path in tmp_path.iterdir()}
    assert "meta.properties" in names
    assert not names & {"unfinished_export", "half-0"}


def test_node_of_a_cluster_needs_the_other_nodes(three, tmp_path):
    own = ["--to", tmp_path / "new", three[1]]
    for arguments, want in (
        ([], "further nodes, which may know more: 2, 3"),
        (["--with", three[2]], "further nodes, which may know more: 3"),
        (["--without", "2,3"], "name a majority of the voters"),
        (["--with", three[2], "--without", "2,3"], "node 2 is named twice"),
        (["--with", three[2], "--without", "3"], "have all records of only-on-3-0"),
    ):
        assert want in refusal(*own, *arguments)
    # Identity and Raft log of another node are enough.
    shutil.copytree(three[2] / "raft", tmp_path / "copy/raft")
    shutil.copy(three[2] / "meta.properties", tmp_path / "copy")
    said = succeeds("export", *own, "--with", tmp_path / "copy", "--with", three[3])
    others = ["--with", three[1], "--with", three[2]]
    (fingerprint,) = [line for line in said.splitlines() if "fingerprint" in line]
    assert fingerprint in succeeds("export", "--to", tmp_path / "3", three[3], *others)


def test_node_whose_machine_went_down_is_refused(three, tmp_path):
    # The node is in sync, together with the others.
    copy = shutil.copytree(three[3], tmp_path / "copy")
    # Without this file nothing says that the page cache has survived.
    (copy / "running").unlink()
    others = ["--with", three[1], "--with", three[2]]
    assert "may have lost the last records" in refusal("--to", tmp_path / "new", copy, *others)


def test_topic_that_is_still_mirrored_is_refused(tmp_path):
    with new_milena(tmp_path / "from") as source, new_milena(tmp_path / "to") as copy:
        source.create("orders", 1, 1)
        words = ["--source", source.bootstrap, "-b", copy.bootstrap]
        succeeds("mirror", "create", "old", *words)
        copy.wait_whole("orders")
    said = refusal("--to", tmp_path / "new", *dirs_of(copy.brokers[1]))
    assert "cannot go on with mirrored topics: orders" in said


def send_as_shop(port: int, password: str, topic: str) -> int | None:
    """The error of one record, or None."""
    errors = []
    producer = Producer(
        {
            "bootstrap.servers": f"127.0.0.1:{port}",
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "shop",
            "sasl.password": password,
            "error_cb": errors.append,
        }
    )
    producer.produce(topic, b"v", on_delivery=lambda error, _: errors.append(error))
    for _ in range(600):
        if producer.poll(0.1) and errors:
            break
    producer.purge()
    return errors[0] and errors[0].code()


@pytest.mark.full
@pytest.mark.parametrize("version", [LAST_OF_3, PREVIOUS, CURRENT])
def test_apache_kafka_goes_on_where_milena_stopped(filled, tmp_path, version):
    dirs = dirs_of(filled.cluster.brokers[1])
    before, port = files(*dirs), free_port(1)
    apache = to_apache(filled.cluster, tmp_path, version, "--link")
    settings, login = apache.brokers[1].settings, f"SASL_PLAINTEXT://127.0.0.1:{port}"
    for key in ("listeners", "advertised.listeners"):
        settings[key] = f"{apache.brokers[1].all_settings()[key]},{login}"
    protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT"
    settings["listener.security.protocol.map"] = protocols
    settings["sasl.enabled.mechanisms"] = "SCRAM-SHA-512"
    settings["listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config"] = (
        "org.apache.kafka.common.security.scram.ScramLoginModule required;"
    )
    with apache:
        assert differences(filled.seen, everything(apache)) == []
        filled.producers.go_on(apache)
        apache.create("a", 1, 1)
        assert send_as_shop(port, "golden", "a") is None
        denied = KafkaError.TOPIC_AUTHORIZATION_FAILED
        assert send_as_shop(port, "golden", "codecs") == denied
        assert send_as_shop(port, "wrong", "a") == KafkaError._AUTHENTICATION
        apache.produce("segments", wire.batch())
        tool(apache, "kafka-configs --alter --topic grown --add-config retention.ms=-1")
        if version != LAST_OF_3:
            assert share_group(apache).offsets()[0][0] == 35
        assert_no_complaint(apache)
    assert files(*dirs) == before


@pytest.mark.full
@pytest.mark.parametrize(("version", "is_killed"), [(CURRENT, False), (LAST_OF_3, True), (None, False), (None, True)])
def test_three_nodes_under_load_lose_nothing(tmp_path, version, is_killed):
    """Without a version the export is imported again."""
    with new_milena(tmp_path / "milena", 3, caches=is_killed) as cluster:
        producers = fill(cluster)
        cluster.create("load", min_insync_replicas=2)
        seen = everything(cluster)
        load = Load(BY_NAME["confluent-kafka"], cluster, "load", 3)
        try:
            load.wait_acked(200)
            if not is_killed:
                cluster.brokers[1].stop()
                load.wait_acked(200)
                stop_one_by_one(cluster)
            cluster.stop()
        finally:
            load.kill()
    folder = tmp_path / "after"
    if version:
        # One of the nodes that were killed does not come back.
        after = to_apache(cluster, folder, version, lost=3 if is_killed else None)
    else:
        after = to_milena(export(cluster, folder), folder)
    with after:
        after.wait_whole("load")
        changed = differences(seen, everything(after))
        # Apache Kafka has no default for a single topic, so the minimum of three replicas becomes a setting.
        minimums = [line for line in changed if line.endswith("/min.insync.replicas: None is now 2")]
        assert minimums
        assert [line for line in changed if "committed/load-" not in line] == minimums
        verdict(load, read_all(after.bootstrap, "load"), tmp_path)
        producers.go_on(after)


@pytest.mark.full
def test_there_and_back_twice(tmp_path):
    """Each stage finds what the one before has left, and adds to it."""
    cluster = on_dirs(ApacheCluster(tmp_path / "0", LAST_OF_3, count=1), {})
    with cluster:
        producers = fill(cluster)
        seen, epochs = everything(cluster), leader_epochs(cluster)
        stop_one_by_one(cluster)
    for stage, version in enumerate([None, LAST_OF_3, None, CURRENT], 1):
        folder = tmp_path / str(stage)
        if version:
            cluster = to_apache(cluster, folder, version, "--link")
        else:
            cluster = to_milena({1: dirs_of(cluster.brokers[1])}, folder)
        with cluster:
            assert differences(seen, everything(cluster)) == [], stage
            now = leader_epochs(cluster)
            assert all(now[where] > epoch for where, epoch in epochs.items()), stage
            producers.go_on(cluster)
            producers.begin()
            writer = Writer(cluster.bootstrap, 1, f"stage-{stage}-")
            writer.every_codec()
            writer.transactions()
            writer.committed_offsets()
            cluster.produce("segments", wire.batch())
            seen, epochs = everything(cluster), leader_epochs(cluster)
            stop_one_by_one(cluster)


def apache_at_the_same_address(cluster: Cluster, folder: pathlib.Path) -> Cluster:
    apache = to_apache(cluster, folder, CURRENT)
    node = apache.brokers[1]
    node.port, node.address = cluster.brokers[1].port, cluster.brokers[1].address
    node.settings["controller.quorum.voters"] = f"1@127.0.0.1:{node.port + 1}"
    return apache


@pytest.mark.full
def test_members_of_every_protocol_and_a_transaction_in_a_renamed_topic_go_on(tmp_path):
    def take(value):
        for it in members:
            record = until(lambda it=it: it.poll(0.1))
            assert (record.error(), record.value()) == (None, value)

    shape = streams_groups.topology(streams_groups.subtopology(0, ["t"]))
    with new_milena(tmp_path / "milena") as cluster:
        node = cluster.brokers[1]
        for name in ("t", "former"):
            mirrors.create(node, name)
        usual = {"bootstrap.servers": node.address, "auto.offset.reset": "earliest", "reconnect.backoff.max.ms": 500}
        members = [Consumer(usual | {"group.id": it, "group.protocol": it}) for it in ("classic", "consumer")]
        for it in members:
            it.subscribe(["t"])
        mirrors.write(node, "t", "before")
        take(b"before")
        for it in members:
            it.commit(asynchronous=False)
        with StreamsPeer(node.address) as peer:
            thread = streams_groups.Member(peer, "app", shape)
        lasting = {"transactional.id": "till", "transaction.timeout.ms": 600_000}
        producer = Producer({"bootstrap.servers": node.address} | lasting)
        producer.init_transactions(LIMIT)
        mirrors.begin(producer, "former", "paid")
        succeeds("topic", "delete", "former", "-b", node.address)
        succeeds("topic", "restore", "former", "--as", "present", "-b", node.address)
        stop_one_by_one(cluster)
    for release, named in (("3.9", ["app", "consumer"]), ("4.0", ["app"]), ("4.2", [])):
        said = succeeds("export", "--for", release, "--to", tmp_path / release, *dirs_of(node))
        assert sorted(re.findall(r"the protocol of group (\w+)", said)) == named

    with apache_at_the_same_address(cluster, tmp_path) as apache:
        wait_loaded(apache, "app")
        with StreamsPeer(node.address) as thread.peer:
            # After this error, and not after GROUP_ID_NOT_FOUND, Java's clients join again.
            assert thread.ask()["error_code"] == KafkaError.UNKNOWN_MEMBER_ID
            thread = streams_groups.Member(thread.peer, "app", shape)
            until(lambda: thread.beat() and thread.active)
        wait_loaded(apache, "consumer")
        answer = apache.ask("ConsumerGroupHeartbeat", 1, group_id="consumer", member_id="java", member_epoch=1)
        assert answer["error_code"] == KafkaError.UNKNOWN_MEMBER_ID

        def have_joined():
            assert [it.poll(0.1) for it in members] == [None, None]
            return (
                len(re.findall("(?m)^(classic|consumer) .*Stable", succeeds("group", "list", "-b", node.address))) == 2
            )

        until(have_joined)
        mirrors.write(node, "t", "after")
        take(b"after")
        for it in members:
            it.close()
        producer.commit_transaction(LIMIT)
        until(lambda: mirrors.read(node, "present") == [(0, "paid")])


@pytest.mark.full
@pytest.mark.parametrize("end", [Broker.stop, Broker.kill])
def test_apache_kafka_reads_an_interim_snapshot_of_the_producers(tmp_path, end):
    """Such a snapshot has an entry for each of a producer's last five batches. Apache Kafka's have only the last."""

    def send(sequence):
        return producers.produce(0, wire.batch(records=[(b"k", bytes(300_000))], producer=(id, 0, sequence)), None)

    with new_milena(tmp_path / "milena", caches=end is Broker.kill) as cluster:
        producers = Producers(cluster)
        producers.begin()
        id = producers.new_id()
        assert [send(it) for it in range(5)] == [1, 2, 3, 4, 5]
        snapshot = pathlib.Path("lasting-0", f"{6:020}.snapshot")
        until((dirs_of(cluster.brokers[1])[0] / snapshot).exists)
        end(cluster.brokers[1])
    apache = to_apache(cluster, tmp_path, CURRENT)
    entries = int.from_bytes((dirs_of(apache.brokers[1])[0] / snapshot).read_bytes()[6:10], "big")
    assert entries == 6
    with apache:
        producers.go_on(apache)
        assert [send(it) for it in (4, 5)] == [5, 6]
        assert "Failed to load producer snapshot" not in apache.brokers[1].said()
        assert_no_complaint(apache)
