# suite: share-groups, part groups, needs java, needs go, beside others
"""Brokers die, hang and are cut off while a share group and a group of the consumer protocol read."""

import contextlib
import re
import shutil
import time

import pytest
from harness import network, wire
from harness.broker import KIND, Broker
from harness.cluster import Cluster, Load
from harness.drivers import NEUTRAL
from harness.monitoring import PATIENT, milena
from harness.share_groups import ShareGroup
from harness.share_sessions import ShareSession, partitions_of
from harness.subscribers import Subscribers
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="the Raft groups are Milena's")

TOPIC, PARTITIONS = "jobs", 3
SETTINGS = PATIENT | {
    "broker.heartbeat.interval.ms": "250",
    "controller.quorum.election.timeout.ms": "1000",
    "group.share.min.heartbeat.interval.ms": "500",
    "group.share.heartbeat.interval.ms": "500",
    "group.consumer.min.heartbeat.interval.ms": "500",
    "group.consumer.heartbeat.interval.ms": "500",
}


def share_leader(cluster, asked):
    """The leader of the Raft group `share`, as the log of broker `asked` last named it."""
    lines = re.findall(
        r"group leader.* group=share .*", cluster.brokers[asked].log.read_text()
    )
    named = lines and re.search(r"leader=Some\(\D*(\d+)", lines[-1])
    return int(named[1]) if named else -1


def partition_leader(cluster, asked):
    return cluster.partitions(TOPIC, asked)[0]["leader_id"]


def coordinator(cluster, asked):
    return cluster.ask("FindCoordinator", 3, to=asked, key="queue", key_type=0)[
        "node_id"
    ]


ROLES = (partition_leader, coordinator, share_leader)
FAULTS = {
    "kill": lambda cluster, node: cluster.brokers[node].kill(),
    "pause": lambda cluster, node: cluster.brokers[node].freeze(),
    "cut off": lambda cluster, node: cluster.cut_off(node),
}


class Drill:
    """A producer and both kinds of group, each with several clients."""

    def __init__(self, cluster, stack):
        self.cluster = cluster
        cluster.create(TOPIC, PARTITIONS)
        self.queue = stack.enter_context(ShareGroup(cluster, "queue", TOPIC))
        self.queue.configure({"share.auto.offset.reset": "earliest"})
        for client in ("java", "confluent-kafka", "franz-go"):
            self.queue.start(client, "implicit" if client == "java" else "explicit")
        self.readers = Subscribers(cluster.bootstrap, "readers")
        for client in ("confluent-kafka", "franz-go"):
            stack.callback(self.readers.start(client, TOPIC).kill)
        self.readers.wait_shared({TOPIC: PARTITIONS}, *self.readers.all)
        self.queue.wait(self.is_stable, self.queue.describe)
        self.load = Load(NEUTRAL, cluster, TOPIC, PARTITIONS, every_ms=50)
        stack.callback(self.load.kill)
        # From the start of each fault until all clients had recovered, in microseconds.
        self.outages = []

    def is_stable(self):
        group = self.queue.describe()
        shares = [
            [len(it["partitions"]) for it in member["assignment"]["topic_partitions"]]
            for member in group["members"]
        ]
        return (
            shares == [[1]] * PARTITIONS
            and group["group_epoch"] == group["assignment_epoch"]
        )

    def membership(self):
        readers = ShareGroup(self.cluster, "readers", TOPIC).ask(
            "ConsumerGroupDescribe", 1, group_ids=["readers"]
        )
        groups = [
            (it["group_epoch"], sorted(member["member_id"] for member in it["members"]))
            for it in (self.queue.describe(), readers)
        ]
        return groups, [len(it.changes) for it in self.readers.all]

    def written(self):
        # librdkafka reports no offset for a record that only the success of a later one has confirmed.
        return {(it["partition"], it["offset"]) for it in self.load.acked() if it["offset"] is not None}

    def delivered(self):
        return {it.place for it in self.queue.deliveries()}

    def wait_progress(self):
        """Until both groups have got new records of every partition, and the share group has accepted them."""
        old = self.written()

        def has_new(places):
            return (
                len(
                    {partition for partition, _ in (self.written() - old) & set(places)}
                )
                == PARTITIONS
            )

        self.queue.wait(lambda: has_new(self.queue.accepted()), self.load.words)
        until(
            lambda: has_new(record for it in self.readers.all for record in it.records),
            lambda: self.readers.all,
        )

    def holders(self, asked, without=-1):
        """The broker that has each role, once broker `asked` knows one for each."""
        found = {}

        def known():
            try:
                found.update({role: role(self.cluster, asked) for role in ROLES})
            except ConnectionError:
                # A broker that knows no controller answers no Metadata.
                return False
            return not {-1, without} & set(found.values())

        until(known, lambda: found)
        return found

    def hit_every_role(self, fault):
        """One fault counts for all roles that its broker has."""
        remaining = list(ROLES)
        while remaining:
            self.wait_progress()
            holders = self.holders(1)
            node = holders[remaining[0]]
            remaining = [it for it in remaining if holders[it] != node]
            began_us = time.time_ns() // 1000
            FAULTS[fault](self.cluster, node)
            self.holders(node % 3 + 1, without=node)
            # Clients wait for a paused broker until their requests time out, which takes half a minute.
            if fault != "pause":
                self.wait_progress()
            self.cluster.make_whole()
            self.cluster.wait_whole(TOPIC)
            self.wait_progress()
            self.outages.append((began_us, time.time_ns() // 1000))
            print(
                fault,
                [it.__name__ for it in ROLES if holders[it] == node],
                f"{(self.outages[-1][1] - began_us) / 1e6:.1f} s",
            )

    def repeated(self):
        """Deliveries after a confirmed acceptance.

        During an outage a deposed leader may still hand out a record that its successor has seen accepted.
        """
        accepted = self.queue.accepted()
        return [
            it
            for it in self.queue.deliveries()
            if it.at_us > accepted.get(it.place, it.at_us)
            and not any(
                began < accepted[it.place] and it.at_us < ended
                for began, ended in self.outages
            )
        ]


def drill(cluster, *faults):
    with cluster, contextlib.ExitStack() as stack:
        it = Drill(cluster, stack)
        before = it.membership()
        for fault in faults:
            it.hit_every_role(fault)
        it.load.finish()
        it.queue.wait_finished()
        it.queue.wait(
            lambda: it.written() <= it.delivered() and len(it.delivered()) >= len(it.load.acked()),
            lambda: (it.written() - it.delivered(), len(it.load.acked())),
        )
        assert it.repeated() == []
        assert it.readers.read_twice(it.written()) == 0
        it.readers.check_single_owners()
        assert it.membership() == before


@pytest.mark.full
def test_groups_lose_nothing_when_brokers_die_and_hang(tmp_path):
    drill(Cluster(tmp_path, SETTINGS), "kill", "pause")


@pytest.mark.full
def test_groups_lose_nothing_when_brokers_are_cut_off(tmp_path):
    if not network.is_possible():
        pytest.skip("network namespaces take root")
    drill(network.NamespacedCluster(tmp_path, SETTINGS), "cut off")


def test_follower_names_the_leader_only_if_its_metadata_is_current(tmp_path):
    with Cluster(tmp_path, SETTINGS) as cluster:
        cluster.create(TOPIC, 1)
        leader = cluster.leader(TOPIC)
        follower = cluster.brokers[leader % 3 + 1]
        topic = cluster.metadata([TOPIC])["topics"][0]
        session = ShareSession(follower.address, "queue", "member", topic["topic_id"])

        def error_and_leader():
            [partition] = partitions_of(session.ask("ShareFetch"))
            return partition["error_code"], partition["current_leader"]["leader_id"]

        until(lambda: error_and_leader() == (6, leader), error_and_leader)
        for broker in cluster.brokers.values():
            if broker is not follower:
                broker.freeze()
        assert error_and_leader() == (6, -1)
        cluster.make_whole()


@pytest.mark.full
def test_state_of_a_share_group_follows_the_voters(tmp_path):
    with Cluster(tmp_path, SETTINGS) as cluster:
        cluster.create(TOPIC, 1)
        cluster.produce(TOPIC, wire.batch([(None, b"a")] * 20))
        group = ShareGroup(cluster, "queue", TOPIC)
        unfinished = group.leave_unfinished()

        added = cluster.brokers[4] = Broker(tmp_path / "broker-4")
        added.settings = SETTINGS | {
            "node.id": "4",
            "controller.quorum.voters": cluster.brokers[1].settings[
                "controller.quorum.voters"
            ],
            "milena.peer.listener": f"127.0.0.1:{added.port + 1}",
        }
        added.start()
        leader = cluster.leader(TOPIC)
        milena(added, "cluster", "add-voter", 4)
        milena(added, "cluster", "remove-voter", leader % 3 + 1)
        # The partition's next leader must read the state, from a majority that needs the new voter.
        cluster.brokers[leader].kill()
        assert group.take_unfinished() == unfinished


@pytest.mark.full
def test_state_of_a_share_group_outlives_every_disk(tmp_path):
    with Cluster(tmp_path, SETTINGS) as cluster:
        cluster.create(TOPIC, 1)
        cluster.produce(TOPIC, wire.batch([(None, b"a")] * 20))
        group = ShareGroup(cluster, "queue", TOPIC)
        unfinished = group.leave_unfinished()
        for broker in cluster.brokers.values():
            broker.kill()
            shutil.rmtree(broker.data)
            broker.start()
            cluster.wait_whole(TOPIC)
        assert group.take_unfinished() == unfinished


def test_cluster_has_both_group_protocols_before_and_after_its_late_founder(tmp_path):
    cluster = Cluster(tmp_path, SETTINGS | {"milena.founding.wait.ms": "0"})

    def protocols(asked):
        answer = cluster.ask(
            "ApiVersions",
            3,
            to=asked,
            client_software_name="test",
            client_software_version="1",
        )
        features = {it["name"] for it in answer["finalized_features"]}
        return features & {"group.version", "share.version"}

    with contextlib.ExitStack() as stack:
        stack.callback(cluster.stop)
        cluster.brokers[2].launch()
        cluster.brokers[1].start()
        assert protocols(1) == {"group.version", "share.version"}
        cluster.brokers[3].start()
        assert protocols(3) == {"group.version", "share.version"}
