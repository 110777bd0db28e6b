# suite: upgrades, part upgrades, needs release, needs java, beside others, full only
"""Released builds beside this one, and on directories that it has had."""

import contextlib

import pytest
from harness import monitoring, wire
from harness.cluster import Cluster, Load, judged
from harness.damage import assert_all_is_read, fill
from harness.drivers import BY_NAME
from harness.golden import Writer, tool
from harness.golden_archives import archive_of, schemas, unpacked
from harness.inventory import differences, inventory
from harness.levels import FLOOR, MANUAL, RAISED, level, refusal, stored_level
from harness.recovery import single_node_with_records
from harness.releases import BELOW_FLOOR, LAST, released
from harness.share_groups import ShareGroup
from harness.waiting import until
from test_closed import LINE_TO_ADD, TRUSTING
from test_peer_security import is_closed_to_strangers

pytestmark = pytest.mark.full


def on_release(commit, archive, folder):
    cluster, expected = unpacked(archive, folder)
    for broker in cluster.brokers.values():
        broker.binary = released(commit)
    return cluster, {key: expected[key] for key in ("topics", "configs", "offsets", "uncommitted", "committed")}


@pytest.mark.parametrize("commit", [BELOW_FLOOR, LAST])
def test_last_release_takes_the_directories_back(tmp_path, commit):
    """This build has changed a little of everything meanwhile."""
    release = released(LAST)
    cluster, archived = unpacked(archive_of(commit), tmp_path)
    subjects = archived.get("schemas", {})
    with cluster:
        Writer(cluster.bootstrap, len(cluster.brokers), "later-").fill()
        expected = inventory(cluster.bootstrap)
        for broker in cluster.brokers.values():
            broker.stop()
            broker.binary = release
        cluster.start()
        assert differences(expected, inventory(cluster.bootstrap)) == []
        assert schemas(cluster, subjects) == subjects


def test_ordered_group_keeps_a_lock_that_the_last_release_gave(tmp_path):
    cluster = Cluster(tmp_path)
    cluster.brokers[1].binary = released(LAST)
    with cluster, ShareGroup(cluster, "locked", "locked") as group:
        cluster.wait_all_alive()
        cluster.create("locked", assignment=[[1, 2, 3]])
        group.start_at(0)
        group.configure({"milena.share.order": "key", "share.record.lock.duration.ms": 15_000})
        cluster.produce("locked", wire.batch())
        slow = group.start("confluent-kafka", "hold")
        group.wait(lambda: slow.deliveries)
        other = group.start("confluent-kafka")
        cluster.brokers[1].stop()
        group.wait(lambda: other.deliveries)
        assert other.deliveries[0].at_us - slow.deliveries[0].at_us >= 15e6


@pytest.mark.parametrize(("commit", "is_upgraded"), [(BELOW_FLOOR, True), (LAST, False), (LAST, True)])
def test_history_of_a_release_is_not_given_up_for_a_new_one(tmp_path, monkeypatch, commit, is_upgraded):
    monkeypatch.setenv("CLUSTER_ID", "5L6g3nShT-eMCtK--X86sw")
    cluster = Cluster(tmp_path, {"milena.founding.wait.ms": "0"})
    old, *new = cluster.brokers.values()
    old.binary = released(commit)
    del old.settings["milena.founding.wait.ms"]
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.stop)
        wanted = single_node_with_records(cluster)
        new[0].launch()
        new[1].start()
        old.binary = None if is_upgraded else old.binary
        old.start()
        monitoring.milena(new[1], "topic", "create", "twin", "--replication-factor", 2)
        fill(new[1].address, "twin", 1)
        assert "1 of 3 voters silent" in monitoring.milena(new[1], "cluster", "health", code=1).stdout
        assert_all_is_read(old.address, "t", wanted)
        assert not list(old.data.glob("before-*"))


def test_node_does_not_serve_beside_a_release_below_the_floor(tmp_path):
    """That release then starts again. The upgrade succeeds once all nodes are stopped, and locks it out."""
    cluster, expected = on_release(BELOW_FLOOR, archive_of(BELOW_FLOOR), tmp_path)
    first, second, third = cluster.brokers.values()
    with cluster:
        before = level(first)
        third.stop()
        third.binary = None
        assert "upgrade to 0.12.0 first, or stop all nodes" in refusal(third)
        third.binary = released(BELOW_FLOOR)
        third.start()
        cluster.wait_whole("codecs")
        assert [level(it) for it in (first, second, third)] == [before] * 3
        assert differences(expected, inventory(cluster.bootstrap)) == []

        cluster.stop()
        first.binary = second.binary = None
        first.launch()
        second.start()
        assert level(second) == FLOOR
        # The others refuse its calls, so it never learns of the level.
        assert "could not register" in refusal(third)
        third.binary = None
        third.start()
        until(lambda: stored_level(third) == FLOOR)
        third.stop()
        third.binary = released(BELOW_FLOOR)
        assert "start release" in refusal(third)
        third.binary = None
        third.start()
        assert differences(expected, inventory(cluster.bootstrap)) == []


@pytest.mark.parametrize("state", ["stopped", "killed"])
def test_release_below_the_floor_starts_again_after_manual_has_refused(tmp_path, state):
    cluster, expected = on_release(BELOW_FLOOR, archive_of(BELOW_FLOOR, state), tmp_path)
    (broker,) = cluster.brokers.values()
    broker.settings |= MANUAL
    release, broker.binary = broker.binary, None
    assert "milena.upgrade.finalize" in refusal(broker)
    broker.binary = release
    with cluster:
        assert level(broker) < FLOOR
        assert differences(expected, inventory(cluster.bootstrap)) == []


def test_node_with_manual_starts_once_the_last_release_has_finalized(tmp_path):
    cluster, expected = on_release(LAST, archive_of(BELOW_FLOOR), tmp_path)
    for broker in cluster.brokers.values():
        broker.settings |= MANUAL
    node = cluster.brokers[3]
    with cluster:
        node.stop()
        node.binary = None
        assert "milena cluster upgrade finalize" in refusal(node)
        node.binary = released(LAST)
        node.start()
        cluster.wait_all_alive()
        assert level(node) < FLOOR
        tool(cluster, "cluster upgrade finalize")
        node.stop()
        node.binary = None
        node.start()
        assert level(node) == FLOOR and RAISED not in node.log.read_text()
        assert differences(expected, inventory(cluster.bootstrap)) == []


def test_open_port_of_the_last_release_is_closed_by_the_upgrade_under_load(tmp_path):
    cluster = Cluster(tmp_path, TRUSTING | monitoring.PATIENT, binary=released(LAST))
    for broker in cluster.brokers.values():
        broker.gets_secret = False
    with cluster:
        cluster.create("orders")
        load = Load(BY_NAME["confluent-kafka"], cluster, "orders", 3)
        try:
            for broker in cluster.brokers.values():
                assert not is_closed_to_strangers(cluster)
                broker.stop()
                broker.binary = None
                with pytest.raises(RuntimeError, match=LINE_TO_ADD):
                    broker.start()
                broker.gets_secret = True
                broker.start()
                cluster.wait_whole("orders")
                load.wait_acked(20)
            until(lambda: is_closed_to_strangers(cluster))
            assert judged(cluster, load) == []
        finally:
            load.kill()
