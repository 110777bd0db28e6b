# suite: golden, part storage, needs java, beside others, covers levels state-machine tests/upgrades/golden
"""Data directories that released builds have left: this build reads all of them, and goes on with them.

tests/upgrades/README.md says how a further one is made.
"""

import itertools
import tarfile

import pytest
from confluent_kafka import TopicPartition
from harness import golden
from harness.broker import KIND
from harness.golden_archives import ARCHIVES, access, schemas, unpacked
from harness.golden_queues import check_delayed_records, streams_group
from harness.golden_teams import check_budgets
from harness.golden_undo import check_replacement, check_undo
from harness.inventory import differences, inventory
from harness.levels import FLOOR, RAISED, level, level_in, stored_level
from harness.waiting import LIMIT

pytestmark = pytest.mark.skipif(KIND == "apache", reason="the directories are Milena's")

# From this level on, a group has a position in each of its partitions, so its members can be removed safely.
WITH_STARTS = 15
# Together they hold every kind of state.
IN_THE_GATE = (
    "0.1-5d85127-killed",
    "0.1-5d85127-cluster-killed",
    "0.6-6abe391-killed",
    "0.9-17760a7-cluster-killed",
    "0.10-c238000-cluster-undo",
    "0.11-ca6b400-stopped",
    "0.11-f31e208-cluster-killed",
    "0.12-45fe1f0-journal",
    "0.12-7c07b0f-replaced",
    "0.12-afd57da-cluster-killed",
)


def write(cluster):
    """Goes on with a transactional id, a topic and a group of the archive, and adds a topic."""
    writer = golden.Writer(cluster.bootstrap, len(cluster.brokers))
    producer = writer.producer(transactional_id="golden-writer")
    producer.init_transactions(LIMIT)
    producer.begin_transaction()
    for topic in ("transactions", writer.create("upgraded")):
        producer.produce(topic, b"after the upgrade", partition=0)
    reader = writer.consumer("readers")
    producer.send_offsets_to_transaction([TopicPartition("upgraded", 0, 1)], reader.consumer_group_metadata(), LIMIT)
    producer.commit_transaction(LIMIT)
    reader.close()


def without_writes(found):
    """The part of an inventory that `write` leaves alone."""

    def kept(values):
        return {name: it for name, it in values.items() if name not in ("upgraded", "upgraded-0", "transactions-0")}

    offsets = {group: [it for it in rows if it[0] != "upgraded"] for group, rows in found["offsets"].items()}
    return {key: kept(found[key]) for key in ("configs", "committed", "uncommitted")} | {"offsets": offsets}


@pytest.mark.full(unless="|".join(IN_THE_GATE))
@pytest.mark.parametrize("name", [it.name.removesuffix(".tar.gz") for it in ARCHIVES])
def test_directory_of_a_released_build_is_read_raised_written_and_read_again(tmp_path, name):
    cluster, expected = unpacked(ARCHIVES[0].with_name(f"{name}.tar.gz"), tmp_path)
    nodes = golden.nodes(cluster).values()
    was_below_floor = stored_level(cluster.brokers[1]) < FLOOR
    users = expected.pop("security", None)
    listings = expected.pop("access", None)
    if users or listings:
        golden.enable_authorizer(cluster)
    group = expected.pop("consumer_group", None)
    if group and name.endswith("killed") and stored_level(cluster.brokers[1]) >= WITH_STARTS:
        # The copy of a killed cluster may have lost the ends of its logs. Each stored member leaves, which raises the epoch.
        epoch = group["group_epoch"] + len(group["members"])
        group = {"group_epoch": epoch, "assignment_epoch": epoch, "members": []}
    unfinished = expected.pop("share_group", None)
    streams = expected.pop("streams_group", None)
    has_delayed_records = expected.pop("delayed_records", False)
    subjects = expected.pop("schemas", {})
    undone = expected.pop("undone", None)
    has_teams = expected.pop("teams", False)
    has_replacement = expected.pop("replaced", False)

    def check_what_stays():
        assert all(level(it) >= FLOOR for it in cluster.brokers.values())
        assert schemas(cluster, subjects) == subjects
        if users:
            assert golden.security(cluster) == users
        if listings:
            assert differences(listings, access(cluster)) == []
        if group:
            assert golden.consumer_group(cluster) == group

    with cluster:
        # First, as its members leave after their session timeout.
        if streams:
            assert streams_group(cluster) == streams
        assert any(RAISED in it.log.read_text() for it in nodes) == was_below_floor
        assert differences(expected, inventory(cluster.bootstrap)) == []
        check_what_stays()
        if unfinished:
            assert golden.share_group(cluster).take_unfinished() == unfinished
        if has_delayed_records:
            check_delayed_records(cluster)
        if has_teams:
            check_budgets(cluster)
        if has_replacement:
            check_replacement(cluster)
        if undone:
            check_undo(cluster, undone)
        if has_teams or undone:
            expected = inventory(cluster.bootstrap)
        golden.tool(cluster, "cluster upgrade finalize")
        write(cluster)

    with cluster:
        found = inventory(cluster.bootstrap)
        assert differences(without_writes(expected), without_writes(found)) == []
        counts = [found["committed"][it][2] for it in ("upgraded-0", "transactions-0")]
        assert counts == [1, expected["committed"]["transactions-0"][2] + 1]
        assert ["upgraded", 0, 1, None] in found["offsets"]["readers"]
        check_what_stays()
        assert all(stored_level(it) >= FLOOR for it in nodes)


def test_every_level_has_an_archive_of_one_broker_and_of_a_cluster():
    found = set()
    for archive in ARCHIVES:
        with tarfile.open(archive) as packed:
            meta = next(it for it in packed if it.name == "node1/meta.properties")
            found.add((level_in(packed.extractfile(meta).read().decode()), "cluster" in archive.name))
    assert set(itertools.product(range(1, FLOOR + 1), (False, True))) - found == set()
    assert set(IN_THE_GATE) - {it.name.removesuffix(".tar.gz") for it in ARCHIVES} == set()
