# suite: leaks, part groups, alone, covers group coordinators quorum monitoring
"""An application that leaks groups costs little memory, no election, and a bounded number of series."""

import struct

import pytest
from confluent_kafka import Consumer
from harness import wire
from harness.broker import KIND
from harness.cluster import Cluster
from harness.delegation_tokens import text
from harness.drivers import lately
from harness.monitoring import milena, milena_json, scrape, values, with_http
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="it needs an exporter, and divides its groups")

SERIES = 5_000
OMITTED = "milena_consumergroup_omitted_"
GROUPS = "kafka_coordinator_group_groupmetadatamanager_numgroups"


def commit(peer, groups, topic, partitions, offset=0):
    """OffsetCommit 2, written by hand: kafka-python would take longer than the broker. Returns the error codes."""
    offsets = b"".join(struct.pack(">iqh", partition, offset, 0) for partition in range(partitions))
    tail = struct.pack(">ihqi", -1, 0, -1, 1) + text(topic) + struct.pack(">i", partitions) + offsets
    requests = [struct.pack(">hhi", 8, 2, 0) + text("app") + text(group) + tail for group in groups]
    peer.socket.sendall(b"".join(struct.pack(">i", len(it)) + it for it in requests))
    return {peer.frame()[-1] for _ in requests}


def leak(peer, count, topic, partitions):
    """The ids are in no order, like random ones. A commit may time out while a large snapshot is written."""
    for first in range(0, count, 50):
        groups = [
            f"anonymous.{number * 0x9E3779B97F4A7C15F39CC0605CEDC835 % 2**128:032x}"
            for number in range(first, first + 50)
        ]
        until(lambda groups=groups: commit(peer, groups, topic, partitions), meets=lambda codes: codes == {0})


def test_leaked_groups_leave_the_series_to_those_that_matter_and_go_with_their_topic(tmp_path):
    cluster = Cluster(tmp_path, {"milena.undo.ms": "0", "offsets.retention.check.interval.ms": "2000"}, count=1)
    broker = with_http(cluster.brokers[1])
    with cluster, wire.Peer(broker.address) as peer:
        for topic, records in ("leaky", 3), ("orders", 10):
            cluster.create(topic, partitions=1, replication=1)
            cluster.produce(topic, wire.batch([(b"k", b"v")] * records, timestamp=lately()))
        cluster.coordinator("any")
        assert commit(peer, ["stopped"], "orders", 1) == commit(peer, ["working"], "orders", 1, offset=10) == {0}
        consumer = Consumer({"bootstrap.servers": broker.address, "group.id": "working", "session.timeout.ms": 300_000})
        consumer.subscribe(["orders"])
        until(lambda: consumer.poll(0.1) or consumer.assignment())
        leak(peer, SERIES + 100, "leaky", 1)
        page = until(lambda: scrape([broker]), meets=lambda it: values(it, OMITTED + "groups") == [102], every=1)

        lags = "kafka_consumergroup_group_sum_lag"
        assert (len(page[lags]), len(page["kafka_consumergroup_members"])) == (SERIES, SERIES)
        assert [values(page, lags, group=it) for it in ("working", "stopped")] == [[0], [10]]
        assert [values(page, "kafka_consumergroup_lag", consumergroup=it) for it in ("working", "stopped")] == [
            [0],
            [10],
        ]
        assert [values(page, "kafka_consumergroup_members", consumergroup=it) for it in ("working", "stopped")] == [
            [1],
            [0],
        ]
        assert sum(values(page, lags) + values(page, OMITTED + "lag")) == 3 * (SERIES + 100) + 10
        assert [values(page, OMITTED + it) for it in ("member_counts", "partitions")] == [[102], [1_102]]
        assert [values(page, GROUPS + it) for it in ("", "empty", "stable")] == [[SERIES + 102], [SERIES + 101], [1]]
        # A group without series still has its lag when it is asked for.
        assert milena_json(broker, "group", "describe", f"anonymous.{0:032x}")[0]["lag"] == 3

        peer.ask("DeleteTopics", 5, topic_names=["leaky"], timeout_ms=15_000)
        until(lambda: values(scrape([broker]), GROUPS), meets=lambda it: it == [2], every=2)
        consumer.close()


@pytest.mark.full
def test_400_000_groups_cost_under_4_kib_each_and_no_election(tmp_path):
    count, cluster = 400_000, Cluster(tmp_path)
    brokers = [with_http(broker) for broker in cluster.brokers.values()]
    with cluster:
        cluster.create("leaky", partitions=12)
        coordinator = cluster.brokers[cluster.coordinator("any")]

        def events():
            return milena(coordinator, "cluster", "events", "--kind", "quorum,fencing").stdout

        before, at_first = [broker.resident_bytes() for broker in brokers], events()
        with wire.Peer(coordinator.address, patience=60) as peer:
            leak(peer, count, "leaky", 12)
        page = until(
            lambda: scrape(brokers), meets=lambda it: values(it, OMITTED + "groups") == [count - SERIES] * 3, every=5
        )
        assert sum(values(page, GROUPS)) == count
        assert sum(map(len, page.values())) < 3 * 46_000
        with wire.Peer(coordinator.address, patience=60) as peer:
            peer.send("ListGroups", 0)
            assert struct.unpack_from(">hi", peer.frame(), 4) == (0, count)
        grown = [(broker.resident_bytes() - first) / count for broker, first in zip(brokers, before)]
        assert max(grown) < 4096, grown
        assert events() == at_first
