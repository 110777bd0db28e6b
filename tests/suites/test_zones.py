# suite: zones, part cluster, beside others, covers controller
"""Three zones: any one can be lost, the tools say so beforehand, and consumers read in their own."""

import collections
import json
import urllib.request

import pytest
from harness import wire
from harness.broker import KIND, Broker, free_port
from harness.cluster import Cluster, Isolated
from harness.commands import run
from harness.damage import assert_all_is_read, fill
from harness.drivers import DRIVERS, NEUTRAL, lately
from harness.monitoring import PATIENT, findings, milena, milena_json, scrape, tool, values, with_http
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="these are Milena's own commands and settings")


def place(nodes, zones):
    for node, zone in zip(nodes.values(), zones):
        with_http(node).settings |= {"broker.rack": zone, "milena.registry.listener": f"127.0.0.1:{free_port(1)}"}


def explain(broker, zone):
    return milena_json(broker, "explain", "zone", zone)


def voters(broker):
    return {it["name"]: it["voters"] for it in milena_json(broker, "cluster", "describe")["raft_groups"]}


def use_all_raft_groups(broker, topic):
    assert_all_is_read(broker.address, topic, fill(broker.address, topic, 1))
    assert tool(broker, f"consume {topic} --group g-{topic} --from-beginning -n 1").startswith("committed")
    group = f"--entity-type groups --entity-name s-{topic}"
    tool(broker, f"kafka-configs --alter {group} --add-config share.auto.offset.reset=earliest")
    assert tool(broker, f"consume {topic} --share-group s-{topic} -n 1").startswith("committed")
    url = f"http://{broker.settings['milena.registry.listener']}/subjects/{topic}/versions"
    request = urllib.request.Request(
        url, json.dumps({"schema": '"int"'}).encode(), {"Content-Type": "application/json"}
    )
    assert until(lambda: json.load(urllib.request.urlopen(request, timeout=30)), ignoring=OSError)["id"] > 0


@pytest.fixture(scope="module")
def zoned(tmp_path_factory):
    """Ordinary clients are in zone c, and 127.0.0.3 is in none."""
    ranges = {"milena.zone.cidr.blocks": "c@127.0.0.1/32<>b@127.0.0.2/32"}
    cluster = Cluster(tmp_path_factory.mktemp("zoned"), PATIENT | ranges)
    place(cluster.brokers, "abc")
    with cluster:
        yield cluster


def counted(cluster, kind, source, target):
    samples = scrape(list(cluster.brokers.values()))
    return sum(values(samples, "milena_zone_bytes_total", kind=kind, to=target, **{"from": source}))


def test_address_chooses_the_replica_and_bytes_are_counted(zoned, topic):
    def fetches(node, source, count=1, version=11):
        with wire.Peer(zoned.brokers[node].address, source=source) as peer:
            found = [wire.fetch(peer, topic, 1, version)["responses"][0]["partitions"][0] for _ in range(count)]
        return [(it["error_code"], it.get("preferred_read_replica", -1), len(it["records"] or b"")) for it in found]

    zoned.create(topic, assignment=[[1, 2, 3]])
    batch = wire.batch()
    # A follower fetches the first batch of a log twice.
    zoned.produce(topic, batch)
    ways = ["produce c a", "replication a b", "replication a c", "fetch a b", "fetch b b", "fetch a unknown"]
    before = {way: counted(zoned, *way.split()) for way in ways}
    zoned.produce(topic, batch)
    served = (0, -1, len(batch))
    # A client that ignores the other replica still gets its records.
    assert fetches(1, "127.0.0.2", 3) == [(0, 2, 0), (0, 2, 0), served]
    until(lambda: fetches(2, "127.0.0.2") == [served])
    assert fetches(3, "127.0.0.2") == [(6, -1, 0)]
    assert fetches(1, "127.0.0.1", version=10) == fetches(1, "127.0.0.3") == [served]
    assert {way: counted(zoned, *way.split()) - before[way] for way in ways} == dict.fromkeys(ways, len(batch))


def test_own_client_stays_with_the_leader(zoned, topic):
    zoned.create(topic, assignment=[[1, 2, 3]])
    zoned.produce(topic, wire.batch())
    with wire.Peer(zoned.brokers[1].address) as peer:
        peer.ask("ApiVersions", 3, client_software_name="milena", client_software_version="0.10.0")
        assert wire.fetch(peer, topic, 0)["responses"][0]["partitions"][0]["records"]


def test_explain_and_doctor_name_the_partitions_that_stop(zoned):
    broker = zoned.brokers[1]
    zoned.create("single", assignment=[[1]])
    zoned.create("pair", assignment=[[1, 2]], min_insync_replicas=2)
    until(lambda: "nothing stops" in tool(broker, "explain zone c"))
    assert [it["problem"] for it in findings(broker, "zone-loss")] == [
        "without zone a, 1 partition would be offline: single-0",
        "without zone a, 1 partition would refuse acks=all: pair-0",
        "without zone b, 1 partition would refuse acks=all: pair-0",
    ]
    found = explain(broker, "a")
    assert (found["can_be_lost"], found["offline"], found["under_min_isr"]) == (False, ["single-0"], ["pair-0"])
    assert "the zones are a, b, c" in milena(broker, "explain", "zone", "d", code=1).stderr


def test_wrong_ranges_stop_the_start(tmp_path):
    done = run(*Broker(tmp_path, {"milena.zone.cidr.blocks": "a@10.0.0.0"}).milena_command(), code=None)
    assert done.returncode and "milena.zone.cidr.blocks: a@10.0.0.0: expected an IP address" in done.stdout


@pytest.mark.full
@pytest.mark.parametrize("driver", [it for it in DRIVERS if it.available()], ids=str)
def test_unchanged_client_reads_in_its_zone(zoned, topic, driver):
    zoned.create(topic, assignment=[[1, 2, 3], [1, 3, 2], [1, 2, 3]])
    NEUTRAL.run("produce", zoned.bootstrap, topic, "none", "all", 1, 30, lately())
    before = counted(zoned, "fetch", "a", "c")
    assert len(driver.run("consume", zoned.brokers[1].address, topic, 30)) == 30
    assert (counted(zoned, "fetch", "a", "c") > before) == (driver.name in ("kafka-python-2.0.2", "aiokafka"))


@pytest.mark.full
def test_votes_and_replicas_move_to_a_late_zone_and_the_first_zone_can_be_lost(tmp_path):
    eager = {"milena.balance.interval.ms": "1000", "milena.balance.settle.ms": "1000"}
    cluster = Isolated(tmp_path, PATIENT | eager, brokers=4)
    place(cluster.brokers, "aabb")
    place(cluster.controllers, "ab")
    late, asked, third = cluster.brokers.pop(4), cluster.brokers[3], cluster.controllers[103]
    with cluster:
        until(lambda: voters(asked)["coordination"] == [1, 2, 3])
        cluster.brokers[4] = late
        late.start()
        cluster.create("before", 12)
        use_all_raft_groups(asked, "before")
        found = explain(asked, "a")
        assert found["raft_groups"] == ["coordination", "share", "schemas"]
        assert found["unknown"] == ["the zone of node 103: set its broker.rack"]
        assert "third zone" in findings(asked, "zone-loss")[0]["fix"]
        for id, node in (103, third), (4, late):
            node.stop()
            node.settings["broker.rack"] = "c"
            node.start()
            until(lambda id=id: all(id in voters(asked)[it] for it in ("coordination", "share", "schemas")))
        until(lambda: not findings(asked, "zone-loss") and all(explain(asked, it)["can_be_lost"] for it in "abc"))
        cluster.create("after", 24)
        for node in cluster.controllers[101], cluster.brokers[1], cluster.brokers[2]:
            node.kill()

        def leaders():
            return collections.Counter(
                p["leader_id"] for it in ("before", "after") for p in cluster.partitions(it).values()
            )

        until(leaders, meets=lambda led: set(led) == {3, 4} and abs(led[3] - led[4]) <= 4)
        use_all_raft_groups(asked, "after")


@pytest.mark.full
def test_raft_group_without_a_leader_is_reported(tmp_path):
    cluster = Isolated(tmp_path, PATIENT, controllers=1)
    asked, lost = with_http(cluster.brokers[3]), [with_http(cluster.brokers[it]) for it in (1, 2)]

    def leaders(*brokers):
        return sum(values(scrape(brokers), "milena_raft_group_leader", group="coordination"))

    with cluster:
        until(lambda: voters(asked) == {"cluster": [101], "coordination": [1, 2, 3]} and leaders(asked, *lost) == 1)
        for node in lost:
            node.kill()
        reason = "the Raft group coordination (voters 1, 2, 3) has no leader: consumer groups and transactions stop"
        until(lambda: reason in milena(asked, "cluster", "health", code=None).stdout)
        assert ([it["problem"] for it in findings(asked, "no-raft-leader")], leaders(asked)) == ([reason], 0)
        cluster.make_whole()
        tool(asked, "cluster health --wait")


@pytest.mark.full
def test_commands_of_doctor_spread_the_voters_on_metadata(tmp_path):
    cluster = Cluster(tmp_path, PATIENT, 4, voters=3)
    place(cluster.brokers, "aabc")
    with cluster:
        asked, fix = cluster.brokers[3], "milena cluster add-voter 4 && milena cluster remove-voter 1"
        until(lambda: {it["fix"] for it in findings(asked, "zone-loss")}, meets=lambda it: it == {fix})
        for command in fix.split(" && "):
            tool(asked, command.removeprefix("milena "))
        until(lambda: all(explain(asked, it)["can_be_lost"] for it in "abc"))
        tool(asked, "cluster health --wait")
