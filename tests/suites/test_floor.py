# suite: golden, part storage, needs java, beside others, covers levels controller
"""A node serves only at the floor of levels or above, and raises a lower level at its start.

test_released_builds.py has the cases with a running node of an earlier release.
"""

import time

import pytest
from harness import golden, wire
from harness.broker import KIND
from harness.golden_archives import archive_of, unpacked
from harness.golden_queues import add_delayed_records, add_streams_group, check_delayed_records
from harness.inventory import differences, inventory
from harness.levels import FLOOR, MANUAL, RAISED, features, level, refusal, stored_level
from harness.monitoring import tool
from harness.recovery import recover
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="levels are Milena's")

TOPIC_AUTHORIZATION_FAILED = 29


def test_manual_refuses_the_start_below_the_floor_only(tmp_path):
    cluster, _ = unpacked(archive_of("ca6b400", "stopped"), tmp_path)
    (broker,) = cluster.brokers.values()
    assert (broker.data / ".kafka_cleanshutdown").exists()
    automatic = broker.settings
    broker.settings = automatic | MANUAL
    said = refusal(broker)
    assert "milena.upgrade.finalize" in said and "milena cluster upgrade finalize" in said
    for broker.settings in (automatic, automatic | MANUAL):
        with broker:
            assert level(broker) == FLOOR
    assert broker.log.read_text().count(RAISED) == 1


@pytest.mark.full
def test_start_waits_for_a_majority_and_not_for_a_silent_node(tmp_path):
    cluster, expected = unpacked(archive_of("5d85127"), tmp_path)
    first, second, third = cluster.brokers.values()
    try:
        first.launch()
        # Longer than any wait for another node's answer.
        time.sleep(5)
        said = first.log.read_text()
        assert first.alive() and "Kafka Server started" not in said and RAISED not in said
        assert stored_level(first) == 1
        second.start()
        first.wait_ready(time.monotonic())
        assert level(first) == level(second) == FLOOR
        third.start()
        assert level(third) == FLOOR and RAISED not in third.log.read_text()
        assert differences(expected, inventory(cluster.bootstrap)) == []
    finally:
        cluster.stop()


@pytest.mark.full(unless="ranges")
@pytest.mark.parametrize("state", ["ranges", "ranges-controller"])
def test_acl_with_a_range_that_matched_no_client_changes_no_right(tmp_path, state):
    cluster, _ = unpacked(archive_of("37963bc", state), tmp_path)
    nodes, broker = golden.nodes(cluster).values(), cluster.brokers[1]
    golden.enable_authorizer(cluster)
    for node in nodes:
        node.settings |= {"super.users": "User:nobody", "allow.everyone.if.no.acl.found": "true"}
    for _ in range(2):
        with cluster:
            cluster.produce("grown", wire.batch())
            with wire.Peer(broker.address) as peer:
                assert wire.produce(peer, "codecs", wire.batch())["error_code"] == TOPIC_AUTHORIZATION_FAILED
            assert golden.RANGE not in tool(broker, "kafka-acls --list")
            assert "host=0.0.0.0" in tool(broker, "kafka-acls --list --topic codecs")
            assert "host=0.0.0.0" not in tool(broker, "kafka-acls --list --topic grown")
    told = [line for node in nodes for line in node.log.read_text().splitlines() if golden.RANGE in line]
    for topic in ("codecs", "grown"):
        assert any(topic in it and "--add" in it for it in told), told


@pytest.mark.full
def test_cluster_of_the_first_release_has_the_features_of_a_new_one(tmp_path, broker):
    with unpacked(archive_of("5d85127"), tmp_path)[0] as cluster:
        assert features(cluster.brokers[1]) == features(broker)
        cluster.wait_all_alive()
        golden.add_consumer_group(cluster)
        unfinished = golden.share_group(cluster).leave_unfinished()
        assert golden.share_group(cluster).take_unfinished() == unfinished
        add_delayed_records(cluster)
        check_delayed_records(cluster)
        add_streams_group(cluster)


@pytest.mark.full
def test_share_group_of_level_5_keeps_its_records_when_it_gets_order_and_delays(tmp_path):
    cluster, expected = unpacked(archive_of("48e6955"), tmp_path)
    golden.enable_authorizer(cluster)
    with cluster:
        group = golden.share_group(cluster)
        group.configure({"milena.share.order": "key", "milena.share.deliver.at.enable": "true"})
        assert group.take_unfinished() == expected["share_group"]


@pytest.mark.full
def test_history_without_an_identity_gets_one(tmp_path):
    def rejoin(broker):
        """Returns the id of the history that the broker had."""
        until(lambda: stored_level(broker) == FLOOR)
        broker.stop()
        recover(broker, "--rejoin")
        founding = (broker.data / "raft/emptied").read_text()
        broker.start()
        for topic in expected["topics"]:
            cluster.wait_whole(topic)
        return int(founding.split("/")[0], 16)

    cluster, expected = unpacked(archive_of("5d85127"), tmp_path)
    with cluster:
        cluster.wait_whole("codecs")
        assert rejoin(cluster.brokers[2]) == rejoin(cluster.brokers[3]) != 0
        assert differences(expected, inventory(cluster.bootstrap)) == []
