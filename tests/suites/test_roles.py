# suite: roles, part cluster, needs java, alone, covers replica cluster controller quorum
"""Nodes of one role each, as Apache's isolated examples have them: three controllers that keep nothing, three brokers that never
vote on metadata. Groups are coordinated by brokers all the same, and every single node may die."""

import itertools
import json
import os
import re
import shutil
import subprocess
import time

import pytest

from harness.broker import KIND, Broker
from harness.cluster import MILENA, Isolated, Load, judged
from harness.drivers import BY_NAME, lately
from harness.monitoring import milena
from harness.tools import Tools
from harness.waiting import until
from harness.wire import Peer

PRODUCER = BY_NAME[os.environ.get("MILENA_ROLES_CLIENT", "confluent-kafka")]
offsets = itertools.count(1)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    if KIND == "apache":
        pytest.skip("the script that starts Apache Kafka gives its nodes both roles")
    with Isolated(tmp_path_factory.mktemp("isolated")) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def whole_again(request):
    yield
    if "cluster" in request.fixturenames:
        request.getfixturevalue("cluster").make_whole()


def commit(cluster, group, topic):
    """Commits the next number as the offset of partition 0 and reads it back, from whoever coordinates."""
    offset = next(offsets)
    cluster.commit(group, topic, offset)
    until(lambda: cluster.committed(group, topic) == offset, f"offset {offset} is not read back")
    return offset


def voters(cluster):
    asked = [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]
    answer = cluster.ask("DescribeQuorum", 1, topics=asked)["topics"][0]["partitions"][0]
    return sorted(it["replica_id"] for it in answer["current_voters"]), answer["leader_id"]


def test_controllers_vote_and_brokers_serve(cluster):
    until(lambda: voters(cluster)[1] >= 0, lambda: voters(cluster))
    ids, leader = voters(cluster)
    assert ids == sorted(cluster.controllers) and leader in ids
    # Clients hear of brokers only, whoever leads the quorum.
    for broker in cluster.brokers:
        # One that has just started hears of the others in a moment.
        until(lambda: len(cluster.metadata([], to=broker)["brokers"]) >= len(cluster.brokers), lambda: cluster.metadata([], to=broker))
        answer = cluster.metadata([], to=broker)
        assert sorted(it["node_id"] for it in answer["brokers"]) == sorted(cluster.brokers)
        assert answer["controller_id"] in cluster.brokers
    assert cluster.coordinator("any") in cluster.brokers
    lasting = lambda: [it.data for it in cluster.controllers.values() if (it.data / "founding").exists()]
    until(lambda: not lasting(), lambda: f"a voter that lost its log could found the cluster anew: {lasting()}")
    cluster.create("served", 3)
    PRODUCER.run("produce", cluster.bootstrap, "served", "lz4", "all", "1", 300, lately())
    assert len(PRODUCER.run("consume", cluster.bootstrap, "served", 300)) == 300
    commit(cluster, "g", "served")


def test_broker_alone_is_not_made_a_voter(cluster):
    """It was not started to vote, and would be one by a word to any broker."""
    if KIND == "apache":
        pytest.skip("Apache's voters cannot be changed where the list is static")
    broker = min(cluster.brokers)
    words = ["cluster", "add-voter", str(broker), "--bootstrap-server", cluster.brokers[broker].address]
    refused = subprocess.run([MILENA, *words], capture_output=True, text=True, timeout=60)
    assert refused.returncode == 1 and "its process.roles is broker" in refused.stderr, refused
    assert voters(cluster)[0] == sorted(cluster.controllers)


def test_any_one_node_may_die(cluster):
    """The active controller, then the broker that coordinates: what is acknowledged stays, and clients go on."""
    cluster.create("lasting", 2)
    before = commit(cluster, "lasting", "lasting")
    load = Load(PRODUCER, cluster, "lasting", 2)
    try:
        load.wait_acked(50)
        active = cluster.controller()
        cluster.controllers[active].kill()
        load.wait_acked(50)
        until(lambda: voters(cluster)[1] not in (-1, active), lambda: voters(cluster))
        cluster.make_whole()
        victim = cluster.coordinator("lasting")
        cluster.brokers[victim].kill()
        load.wait_acked(50)
        until(lambda: cluster.coordinator("lasting") != victim, "the dead broker coordinates")
        until(lambda: cluster.committed("lasting", "lasting") == before, lambda: cluster.committed("lasting", "lasting"))
        commit(cluster, "lasting", "lasting")
        judged(cluster, load)
    finally:
        load.kill()


@pytest.mark.full
def test_all_controllers_restart_and_nothing_is_forgotten(cluster):
    """While none of them runs brokers serve what needs no decision, and afterwards go on."""
    cluster.create("kept", 1)
    before = commit(cluster, "kept", "kept")
    for controller in cluster.controllers.values():
        controller.kill()
    until(lambda: cluster.committed("kept", "kept") == before, lambda: cluster.committed("kept", "kept"))
    cluster.make_whole()
    cluster.wait_whole("kept")
    PRODUCER.run("produce", cluster.bootstrap, "kept", "none", "all", "1", 10, lately())
    commit(cluster, "kept", "kept")


def test_controller_without_its_directory_votes_again(cluster):
    active = cluster.controller()
    controller = next(it for i, it in cluster.controllers.items() if i != active)
    controller.kill()
    shutil.rmtree(controller.data)
    controller.start()
    cluster.controllers[active].stop()
    cluster.create("after-an-empty-disk")
    cluster.controllers[active].start()


@pytest.mark.full
def test_one_controller_and_one_broker_that_are_told_an_address_only(tmp_path):
    """controller.quorum.bootstrap.servers instead of a list of voters, as the static quorum's successor has it."""
    if KIND == "apache":
        pytest.skip("the script that starts Apache Kafka gives its nodes both roles")
    with Isolated(tmp_path, brokers=1, controllers=1, bootstrap=True) as cluster:
        assert voters(cluster) == ([101], 101)
        cluster.create("small", 1, 1)
        PRODUCER.run("produce", cluster.bootstrap, "small", "none", "all", "1", 10, lately())
        assert len(PRODUCER.run("consume", cluster.bootstrap, "small", 10)) == 10
        commit(cluster, "g", "small")


@pytest.mark.skipif(KIND == "apache", reason="the script that starts Apache Kafka gives its nodes both roles")
def test_new_topics_get_the_controllers_defaults_unless_the_brokers_have_their_own(tmp_path):
    cluster = Isolated(tmp_path, brokers=4, controllers=1)
    cluster.controllers[101].settings |= {"num.partitions": "5", "default.replication.factor": "4"}
    cluster.brokers[2].settings["num.partitions"] = "3"
    with cluster:
        # The file of one broker changes nothing.
        for broker, partitions in ((1, 5), (2, 5), (4, 3)):
            for each in cluster.brokers.values() if partitions == 3 else ():
                each.stop()
                each.settings["num.partitions"] = "3"
                each.start()
                cluster.wait_all_alive()
            new = {"name": f"at-{broker}", "num_partitions": -1, "replication_factor": -1, "assignments": [], "configs": []}
            with Peer(cluster.brokers[broker].address) as peer:
                made = peer.ask("CreateTopics", 5, topics=[new], timeout_ms=15_000, validate_only=False)["topics"][0]
            assert (made["num_partitions"], made["replication_factor"]) == (partitions, 4)
            assert {it["name"]: it["value"] for it in made["configs"]}["min.insync.replicas"] == "2"


@pytest.mark.skipif(KIND == "apache", reason="the script that starts Apache Kafka gives its nodes both roles")
@pytest.mark.full
def test_kafkas_own_files_for_a_controller_and_a_broker_are_a_pair_on_one_machine(tmp_path):
    """The broker comes first, and would meet other nodes at the controller's port: both files leave that at 9093."""
    controller, broker = Broker(tmp_path / "controller"), Broker(tmp_path / "broker")
    at = f"localhost:{controller.port}"
    both = {"controller.quorum.bootstrap.servers": at, "controller.listener.names": "CONTROLLER"}
    controller.settings = both | {
        "process.roles": "controller",
        "node.id": "1",
        "listeners": f"CONTROLLER://:{controller.port}",
        "advertised.listeners": f"CONTROLLER://{at}",
    }
    broker.settings = both | {
        "process.roles": "broker",
        "node.id": "2",
        "inter.broker.listener.name": "PLAINTEXT",
        "milena.peer.listener": f"0.0.0.0:{controller.port}",
    }
    began = time.monotonic()
    broker.launch()
    try:
        until(lambda: "waiting for an answer from" in broker.log.read_text(), broker.log.read_text)
        with controller:
            broker.wait_ready(began)
            with Peer(broker.address) as peer:
                assert [it["node_id"] for it in peer.ask("Metadata", 12, topics=[])["brokers"]] == [2]
            broker.stop()
    finally:
        broker.stop()


def test_roles_that_contradict_the_voters_are_refused(tmp_path):
    if KIND == "apache":
        pytest.skip("needs Milena")
    node = Broker(tmp_path, {"process.roles": "broker", "node.id": "1", "controller.quorum.voters": "1@127.0.0.1:1"})
    with pytest.raises(RuntimeError, match="must not be included in the set of voters"):
        node.start()


@pytest.mark.skipif(KIND == "apache", reason="the script that starts Apache Kafka gives its nodes both roles")
@pytest.mark.parametrize("way", ["flag", pytest.param("milena", marks=pytest.mark.full), pytest.param("apache", marks=pytest.mark.full)])
def test_controller_is_unregistered_only_when_it_votes_no_longer(tmp_path, way):
    with Isolated(tmp_path, brokers=1) as cluster:
        broker = cluster.brokers[1]

        def unregister(node):
            return cluster.ask("UnregisterController", 0, controller_id=node)["error_code"]

        until(lambda: voters(cluster)[0] == [101, 102, 103], lambda: voters(cluster))
        invalid_request, not_registered = 42, 136
        assert [unregister(node) for node in (101, 102, 103, 1)] == [invalid_request] * 3 + [not_registered]
        remove = ("remove-controller", "-i", "103", "-d", "AAAAAAAAAAAAAAAAAAAAAQ")
        if way == "flag":
            said = milena(broker, "kafka-metadata-quorum", *remove, "--unregister").stdout
        elif way == "apache":
            said = Tools().run("kafka-metadata-quorum", "--bootstrap-server", broker.address, *remove, "--unregister")
        else:
            milena(broker, "kafka-metadata-quorum", *remove)
            cluster.controllers[103].kill()
            said = milena(broker, "cluster", "unregister", "103").stdout
        assert said.endswith("controller 103 is forgotten\n" if way == "milena" else "Unregistered KRaft controller 103\n")
        assert unregister(103) == not_registered
        status = milena(broker, "cluster", "upgrade", "status").stdout
        assert re.findall(r"(?m)^ *(10\d)\b", status) == ["101", "102"], status


def test_topic_that_grows_to_three_replicas_gets_a_minimum_of_two(cluster, tmp_path):
    """A broker decides that, because the controllers lack the brokers' files."""
    ids = list(cluster.brokers)
    first, plan = cluster.brokers[ids[0]], tmp_path / "plan.json"
    cluster.create("grows", assignment=[ids[:1]])
    for replicas, state in ((ids, "3 in sync, 2 needed"), (ids[:2], "2 in sync, 1 needed")):
        plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": "grows", "partition": 0, "replicas": replicas}]}))
        milena(first, "kafka-reassign-partitions", "--execute", "--reassignment-json-file", plan)
        until(lambda: state in milena(first, "explain", "partition", "grows", 0, code=None).stdout, state)
