"""What operators do. The steps for bad days follow docs/runbook.md."""

import json
import pathlib
import random
import re
import shutil
import subprocess
import time
from collections.abc import Callable

from confluent_kafka import OFFSET_END, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    ConfigResource,
    NewPartitions,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)
from faults import damage_a_file, wait_repaired
from harness import mirrors
from harness.producing import send
from model import Broken, Ledger
from sites import SKIPPED, Failed, Site, confirm, expect, insist, offers, start
from world import World

# By name, the step and whether a run with some features can have it.
Table = dict[str, tuple[Callable[[World, random.Random], object], Callable[[set[str]], object]]]
BESIDE_A_FAULT: Table = {}
ALONE: Table = {}


def operator(table: Table, is_possible: Callable[[set[str]], object] = lambda _: True) -> Callable:
    def add(function: Callable) -> Callable:
        table[function.__name__] = (function, is_possible)
        return function

    return add


def any_topic(world: World, draw: random.Random) -> Ledger:
    return draw.choice(list(world.ledgers.values()))


@operator(BESIDE_A_FAULT)
def rewrite_settings(world, draw):
    """As Terraform does: all that the request does not name is reset."""
    ledger = any_topic(world, draw)
    ledger.settings["compression.type"] = draw.choice(["producer", "lz4", "zstd", "uncompressed"])
    ledger.settings["segment.ms"] = draw.choice(["2000", "4000", "20000"])
    world.change(lambda it: it.alter_configs([ConfigResource("topic", ledger.name, set_config=ledger.settings)]))


@operator(BESIDE_A_FAULT)
def change_default(world, draw):
    """No topic depends on these defaults."""
    name = draw.choice(["log.retention.ms", "log.roll.ms", "log.index.interval.bytes"])
    value = draw.choice(["5000", "86400000"])
    world.site.do("kafka-configs", "--alter", "--broker-defaults", "--add-config", f"{name}={value}")


@operator(ALONE, lambda has: "budgets" in has)
def exceed_budget(world, draw):
    """The refusal costs no acknowledged record, and the applications notice nothing."""
    if not offers("top", "--sort"):
        return SKIPPED
    world.change(lambda it: it.create_topics([NewTopic("careless", 1)]), KafkaError.TOPIC_ALREADY_EXISTS)
    producer, acknowledged = Producer({"bootstrap.servers": world.site.bootstrap, "enable.idempotence": True}), []

    def write() -> None:
        value = draw.randbytes(50_000).hex()
        (error,) = send(producer, "careless", [{"value": value}])
        acknowledged.extend([] if error else [value])
        expect(error and error.code() == KafkaError.POLICY_VIOLATION, error)

    insist("a budget refuses the prefix that exceeds it", write)
    read = world.site.do("consume", "careless", "--from-beginning", "--exit-at-end").split()
    if read != acknowledged:
        raise Broken("a budget deletes nothing", f"{len(read)} records of {len(acknowledged)}")
    world.change(lambda it: it.delete_topics(["careless"]), KafkaError.UNKNOWN_TOPIC_OR_PART)
    return None


def standby_keeps_up(world: World) -> bool:
    """The standby of an earlier release follows no deletion."""
    return not world.standby or offers("mirror resync", "--accept-loss")


@operator(BESIDE_A_FAULT)
def create_topic_again(world, draw):
    if not standby_keeps_up(world):
        return SKIPPED
    world.stop_clients(lambda it: it.ledger.name == "clicks")
    world.change(lambda it: it.delete_topics(["clicks"]), KafkaError.UNKNOWN_TOPIC_OR_PART)
    world.deleted.append(world.ledgers["clicks"])
    world.ledgers["clicks"] = Ledger("clicks", world.ledgers["clicks"].settings)
    world.create(world.ledgers["clicks"])


def delete_by_mistake(world: World, draw: random.Random, meanwhile: Callable[[], object]) -> object:
    """The model does not change: all that was promised must be back."""
    site, ledger, is_name_taken = world.site, any_topic(world, draw), draw.random() < 0.5
    # A deleted topic gives way on a short disk.
    disks = [shutil.disk_usage(it.data) for it in site.brokers.values()]
    if not offers("topic restore", "--replace") or any(it.free < it.total / 2 for it in disks):
        return SKIPPED
    # Clients would write to the new topic, and Kafka Streams ends without its input.
    if is_name_taken or "streams" in world.features:
        world.stop_clients()

    id = delete_for_now(world, ledger.name)
    if is_name_taken:
        world.create(ledger)
    meanwhile()
    if is_name_taken and draw.random() < 0.5 and standby_keeps_up(world):
        restore_deleted(site, "renamed", ledger.name, id)
        time.sleep(draw.choice([0, 3]))
        restore_deleted(site, ledger.name, "renamed", delete_for_now(world, "renamed"), "--replace")
    else:
        restore_deleted(site, ledger.name, ledger.name, id, *["--replace"] * is_name_taken)
    return None


def present_ids(site: Site, name: str) -> list[str]:
    return [it["topic_id"] for it in json.loads(site.do("topic", "list", "--format", "json")) if it["name"] == name]


def delete_for_now(world: World, name: str) -> str:
    """Returns the id that the topic had."""
    (id,) = present_ids(world.site, name)
    world.change(lambda it: it.delete_topics([name]), KafkaError.UNKNOWN_TOPIC_OR_PART)
    return id


def restore_deleted(site: Site, new_name: str, name: str, id: str, *flags: str) -> None:
    namesakes = set(present_ids(site, new_name)) - {id}

    def attempt() -> None:
        try:
            site.run("topic", "restore", name, "--as", new_name, "--id", id, *flags)
        except Failed:
            # An attempt that timed out may have taken effect.
            present = set(present_ids(site, new_name))
            if not (present == {id} if name == new_name else present - namesakes):
                raise

    insist("a deleted topic returns", attempt)


@operator(BESIDE_A_FAULT)
def undo_deletion(world, draw):
    return delete_by_mistake(world, draw, lambda: time.sleep(draw.choice([0, 2, 6])))


@operator(ALONE)
def undo_deletion_after_restart(world, draw):
    return delete_by_mistake(world, draw, lambda: draw.choice([kill_all, rolling_restart])(world, draw))


@operator(BESIDE_A_FAULT)
def undo_reset(world, draw):
    """The next look at the bookmark finds out if it has not returned."""
    if not offers("group reset-offsets", "--undo") or world.bookmark.offset <= 0:
        return SKIPPED
    reset = ["group", "reset-offsets", "bookmark"]
    deletes_group = draw.random() < 0.5
    insist("an operator's request succeeds", lambda: lose_bookmark(world.site, deletes_group))

    def undo() -> None:
        # A second undo would take the first one back.
        (it,) = json.loads(world.site.run(*reset, "--undo", "--dry-run", "--format", "json"))
        if it["old_offset"] != world.bookmark.offset:
            world.site.run(*reset, "--undo")

    insist("a reset can be undone", undo)


def lose_bookmark(site: Site, deletes_group: bool) -> None:
    """Not with librdkafka, which aborts if the coordinator is away (its issue 3663)."""
    to = site.ask("FindCoordinator", 2, key="bookmark")["node_id"]
    expect(to in site.brokers, "there is no coordinator")
    if deletes_group:
        (result,) = site.ask("DeleteGroups", 1, to, groups_names=["bookmark"])["results"]
        expect(result["error_code"] in (0, KafkaError.GROUP_ID_NOT_FOUND), result)
    else:
        topics = [{"name": "orders", "partitions": [{"partition_index": 0, "committed_offset": 0}]}]
        (result,) = site.ask("OffsetCommit", 7, to, group_id="bookmark", topics=topics)["topics"][0]["partitions"]
        expect(result["error_code"] == 0, result)


@operator(BESIDE_A_FAULT)
def delete_protected(world, draw):
    if not offers("topic restore", "--replace"):
        return SKIPPED
    name = any_topic(world, draw).name
    world.site.do("topic", "alter", name, "--set", "milena.protected=true")
    rewrite_settings(world, draw)
    # If one of them succeeds, records are missing.
    world.change(lambda it: it.delete_records([TopicPartition(name, 0, OFFSET_END)]), KafkaError.POLICY_VIOLATION)
    world.change(lambda it: it.delete_topics([name]), KafkaError.POLICY_VIOLATION)
    world.site.do("topic", "alter", name, "--set", "milena.protected=false")


@operator(BESIDE_A_FAULT)
def add_partition(world, draw):
    ledger = draw.choice(world.written())
    if ledger.partitions == 5:
        return SKIPPED
    more = NewPartitions(ledger.name, ledger.partitions + 1)
    world.change(lambda it: it.create_partitions([more]), KafkaError.INVALID_PARTITIONS)
    world.stop_clients(lambda it: it.ledger is ledger)
    ledger.partitions += 1


@operator(BESIDE_A_FAULT)
def delete_records(world, draw):
    ledger, partition = world.ledgers["clicks"], draw.randrange(2)
    offsets = [max(it.copies) for it in ledger.promised() if it.partition == partition and it.copies]
    if not offsets:
        return SKIPPED
    end = draw.choice(offsets)
    world.change(lambda it: it.delete_records([TopicPartition("clicks", partition, end)]))
    ledger.erase(partition, end, time.time())


def assign(site: Site, topic: str, replicas: dict[int, list[int]]) -> None:
    partitions = [{"partition_index": index, "replicas": it} for index, it in replicas.items()]
    answer = site.ask("AlterPartitionReassignments", 0, topics=[{"name": topic, "partitions": partitions}])
    codes = [it["error_code"] for topic in answer["responses"] for it in topic["partitions"]]
    expect(not any([answer["error_code"], *codes]), answer)


@operator(BESIDE_A_FAULT)
def reassign(world, draw):
    topic, replicas = any_topic(world, draw).name, draw.sample(list(world.site.brokers), 3)
    if "zones" in world.features and {1, 4} <= set(replicas):
        # These two share a zone, which could then never be lost.
        replicas = draw.sample([2, 3, 4], 3)
    insist("an operator's request succeeds", lambda: assign(world.site, topic, {draw.randrange(2): replicas}))
    elect(world, draw)


@operator(BESIDE_A_FAULT)
def elect(world, draw):
    """It fails for the partitions whose first replica is sick."""
    try:
        world.site.run("kafka-leader-election", "--election-type", "preferred", "--all-topic-partitions")
    except Failed, subprocess.TimeoutExpired:
        pass


@operator(BESIDE_A_FAULT, lambda has: "acls" in has)
def change_right(world, draw):
    right = (ResourceType.TOPIC, "orders", ResourcePatternType.LITERAL, "User:guest", "*")
    right += (AclOperation.READ, AclPermissionType.ALLOW)
    if world.guest_may_read:
        world.change(lambda it: it.delete_acls([AclBindingFilter(*right)]))
    else:
        world.change(lambda it: it.create_acls([AclBinding(*right)]))
    world.guest_may_read = not world.guest_may_read


@operator(ALONE)
def rolling_restart(world, draw):
    for node in world.site.brokers.values():
        node.stop()
        node.start()
        world.site.wait_healthy()


def upgrade(world: World, draw: random.Random) -> None:
    """The first step of a run that begins with the last release."""
    nodes = [node for site in world.sites for node in site.brokers.values()]
    for node in draw.sample(nodes, len(nodes)):
        draw.choice([node.stop, node.stop, node.kill])()
        node.binary = None
        node.start()
        world.heal()
        draw.choice([add_partition, reassign, elect])(world, draw)
        world.start_clients()
    for site in world.sites:
        site.do("cluster", "upgrade", "finalize")
    world.heal()


@operator(ALONE)
def kill_all(world, draw):
    world.site.kill()
    time.sleep(draw.uniform(0, 5))
    if draw.random() < 0.6:
        damage_a_file(draw.choice(list(world.site.brokers.values())), draw)
    start(world.site.brokers.values())
    wait_repaired(world.site)


@operator(ALONE, lambda has: has >= {"power", "flushing"})
def lose_power_everywhere(world, draw):
    """Every topic of such a run flushes each record, so nothing may be lost."""
    world.site.kill()
    for node in world.site.brokers.values():
        node.drop_unsynced()
    start(world.site.brokers.values())


@operator(ALONE, lambda has: "zones" in has)
def lose_zone(world, draw):
    site, zone = world.site, draw.choice("aabc")

    def forecast() -> bool:
        found = json.loads(site.run("explain", "zone", zone, "--format", "json"))
        expect(not found["raft_groups"] and not found["unknown"], found)
        return found["can_be_lost"]

    # A recovery or a restore may have left two replicas in one zone.
    if not offers("explain zone") or not insist("no zone has a majority of a Raft group", forecast):
        return SKIPPED
    print(f"    zone {zone}")
    site.lost_zone, lost = zone, [it for it in site.nodes.values() if it.zone == zone]
    for node in lost:
        node.freeze()
    time.sleep(draw.choice([0, 3]))
    for node in lost:
        node.kill()
    # What was under way at the loss does not count.
    time.sleep(2)
    world.expect_progress("applications get on without a zone")
    start(lost)
    site.lost_zone = None


@operator(ALONE, lambda has: "balancer" in has)
def drain(world, draw):
    """The broker without a vote, so that the voters stay the same."""
    world.site.do("cluster", "drain", 4)
    world.site.brokers[4].stop()
    world.site.brokers[4].start()
    world.site.do("cluster", "undrain", 4)


def offsets_at(site: Site, topics: list[str], when: int) -> dict[tuple[str, int], int]:
    found = {}
    for topic in topics:
        for index, it in site.partitions(topic).items():
            expect(it["leader_id"] in site.brokers, f"{topic}-{index} has no leader")
            found[topic, index] = mirrors.offset(site.brokers[it["leader_id"]], topic, when, index)
    return found


def lose_site(world: World, draw: random.Random, is_copied: Callable[[float], None]) -> float:
    """Kills the site under load. Returns a time until which all is known to be copied."""
    world.stop_clients()
    for name in world.outputs:
        world.judge_output(name)
    since = time.time()
    # Settings, rights and schemas are copied every few seconds.
    time.sleep(6)
    # The offsets of a transaction become visible a moment after its results, so the copy must be younger than that.
    insist("the copy catches up", lambda: is_copied(time.time() - since - 2))
    world.start_clients()
    world.heal()
    time.sleep(draw.uniform(0, 4))
    kill_site(world)
    return since


def kill_site(world: World) -> None:
    for client in world.clients:
        client.stopped.set()
    world.site.kill()
    world.stop_clients()


def fail_back(world: World, draw: random.Random, *flags: str) -> None:
    """Makes the other site the standby. One of its brokers may miss that."""
    standby, late = world.standby, draw.choice([None, *world.standby.brokers.values()])
    if late and late.alive():
        late.kill()
    start(it for it in standby.brokers.values() if it is not late and not it.alive())
    world.mirror = f"back-{draw.getrandbits(16)}"
    if offers("mirror failback"):
        standby.do("mirror", "failback", world.mirror, *world.mirror_flags, *flags)
    else:
        for topic in world.ledgers:
            standby.do("topic", "delete", topic)
        standby.do("mirror", "create", world.mirror, *world.mirror_flags)
    if late:
        late.start()


@operator(ALONE, lambda has: "standby" in has)
def fail_over(world, draw):
    def is_copied(max_age: float) -> None:
        theirs, ours = (offsets_at(it, list(world.ledgers), mirrors.LATEST) for it in world.sites)
        expect(theirs == ours, f"the source ends at {theirs}, the standby at {ours}")
        (status,) = json.loads(world.standby.run("mirror", "status", world.mirror, "--format", "json"))
        age = (status["supervision"] or {}).get("offsets_age_seconds")
        expect(age is not None and age < max_age, f"the age of the groups' offsets is {age}")
        # The copy of an erasure waits for the offsets of groups.
        for (topic, index), first in offsets_at(world.standby, ["clicks"], mirrors.EARLIEST).items():
            expect(first >= world.ledgers[topic].erased_to(index), f"the standby has {topic}-{index} from {first}")

    since = lose_site(world, draw, is_copied)
    world.site, world.standby = world.standby, world.site
    has_job = bool(world.features & {"job", "streams"})
    is_consistent = has_job and draw.random() < 0.5 and offers("mirror failover", "--consistent")
    flags = ["--consistent"] * is_consistent
    world.site.do("mirror", "failover", world.mirror, *flags)
    world.site.wait_healthy()
    world.site.do("mirror", "delete", world.mirror)
    world.accept_loss(since, is_consistent)
    world.start_clients()
    fail_back(world, draw, "--accept-loss")


@operator(ALONE, lambda has: "standby" in has)
def resync(world, draw):
    """A protected copy outlives its topic, until the operator gives it up."""
    if not standby_keeps_up(world):
        return SKIPPED
    standby = world.standby

    def expect_obstacles(*wanted: str) -> None:
        (status,) = json.loads(standby.run("mirror", "status", world.mirror, "--format", "json"))
        found = re.findall(r"clicks \((.*?)\)", str(status["failover"]["obstacles"]))
        ids = [it["source_id"] for it in status["topics"] if it["name"] == "clicks"]
        is_settled = "anew" in str(status["topics"]) if wanted else ids == present_ids(world.site, "clicks")
        expect(is_settled and found == list(wanted), status)

    def expect_refusal() -> None:
        try:
            said = standby.run("mirror", "resync", world.mirror)
        except Failed as refusal:
            said = str(refusal)
        expect("is protected" in said, said)

    insist("the copy catches up", expect_obstacles)
    standby.do("topic", "alter", "clicks", "--set", "milena.protected=true")
    create_topic_again(world, draw)
    world.start_clients()
    insist("a protected topic loses nothing", lambda: expect_obstacles("failed"))
    insist("a protected topic loses nothing", expect_refusal)
    standby.do("topic", "alter", "clicks", "--set", "milena.protected=false")
    standby.do("mirror", "resync", world.mirror)
    insist("the copy catches up", expect_obstacles)


@operator(ALONE, lambda has: "standby" in has)
def switch_sites(world, draw):
    def promote() -> None:
        if "streams" in world.features:
            # Kafka Streams deletes what it has processed, at times before the mirror has copied it.
            world.standby.run("mirror", "resume", world.mirror, "--topics", "tally-keys-repartition", "--accept-loss")
        world.standby.run("mirror", "promote", world.mirror)

    world.stop_clients()
    insist("an operator's command succeeds", promote)
    world.site, world.standby = world.standby, world.site
    world.site.do("mirror", "delete", world.mirror)
    world.repeat_tasks()
    world.judge()
    world.start_clients()
    fail_back(world, draw, "--accept-loss")


@operator(ALONE, lambda has: "backup" in has and "standby" not in has)
def restore(world, draw):
    site = world.site

    def status() -> dict:
        return json.loads(site.run("tier", "status", "--format", "json"))

    def is_copied(max_age: float) -> None:
        found = status()
        is_uploaded = all(it["pending_bytes"] == it["unknown_partitions"] == 0 for it in found["topics"].values())
        expect(is_uploaded and (found["backup_age_seconds"] or max_age) < max_age, found)

    source = f"file://{site.store}/{insist('the store has a status', status)['store_id']}"
    since = lose_site(world, draw, is_copied)
    for node in site.brokers.values():
        node.empty()
    start(site.brokers.values())
    site.wait_healthy()
    site.do("cluster", "restore", "--from", source)
    world.accept_loss(since)
    world.start_clients()
    if draw.random() < 0.5 and offers("tier adopt"):
        site.do("tier", "adopt", "--yes", "--accept-loss")


@operator(ALONE, lambda has: "backup" in has and "standby" not in has)
def return_to_snapshot(world, draw):
    """All volumes go back, and the cluster goes on with their records."""
    since, snapshots = time.time(), world.site.snapshot()
    world.heal()
    time.sleep(draw.choice([5, 10, 30]))
    kill_site(world)
    return_to(world, snapshots, since, is_consistent=True)


def return_to(
    world: World, snapshots: dict[int, pathlib.Path], since: float, is_consistent: bool, late: int | None = None
) -> None:
    site = world.site
    for id, snapshot in snapshots.items():
        site.brokers[id].restore(snapshot)
        shutil.rmtree(snapshot)
    start(it for it in site.brokers.values() if it.id != late)
    if late:
        site.brokers[late].start()
    if world.features & {"tiering", "backup"} and offers("tier take-over"):
        deleted = site.do("tier", "take-over", "--yes").partition("has deleted")[2]
        found = re.findall(r"to (\d+) of ([\w-]+)-(\d+)", deleted)
        if starts := [TopicPartition(topic, int(index), int(last) + 1) for last, topic, index in found]:
            world.change(lambda it: it.delete_records(starts))
    site.wait_healthy()
    for it in [] if is_consistent else json.loads(site.do("txn", "find-hanging", "--longer-than=0", "--format=json")):
        where = ["--topic", it["topic"], "--partition", it["partition"], "--start-offset", it["start_offset"]]
        site.do("kafka-transactions", "abort", *where)
    if not is_consistent:
        reset_offsets_after_the_end(site)
    # The snapshot knows the member of a consumer that is still closing, and takes its last commit. That offset is out
    # of range, so the group begins anew.
    world.reading.committed.clear()
    world.accept_loss(since, is_consistent)


def reset_offsets_after_the_end(site: Site) -> None:
    try:
        site.run("doctor", "--format=json")
    except Failed as found:
        finding = r'"group ([\w -]+) has committed offsets after the end of ([\w.-]+)'
        for group, topic in re.findall(finding, str(found)):
            # The bookmark counts steps, not records.
            if group != "bookmark":
                print(f"    reset of {group} in {topic}")
                site.do("group", "reset-offsets", group, "--topic", topic, "--shift", 0)


@operator(ALONE, lambda has: "balancer" not in has)
def recover(world, draw):
    """Two voters are lost while the cluster rests, so the last one has everything."""
    if not offers("cluster recover"):
        return SKIPPED
    site, last = world.site, draw.choice(list(world.site.brokers.values()))
    world.stop_clients()
    time.sleep(2)
    site.wait_healthy()
    site.kill()
    confirm("cluster", "recover", last.dirs[0])
    others = [it for it in site.brokers.values() if it is not last]
    for node in others:
        node.empty()
    last.start()
    start(others)
    for node in others:
        site.do("cluster", "add-voter", node.id)
    plan = max(last.dirs[0].glob("before-recovery.*/replicas.json"), key=lambda it: it.stat().st_mtime)
    site.do("kafka-reassign-partitions", "--execute", "--reassignment-json-file", plan)
    insist("the replicas return", lambda: expect_replicas(site, list(world.ledgers)))


def expect_replicas(site: Site, topics: list[str]) -> None:
    for topic in topics:
        partitions = site.partitions(topic).values()
        expect(all(len(it["isr_nodes"]) == len(it["replica_nodes"]) == 3 for it in partitions), partitions)


def rotate_leaders(world: World) -> None:
    """Makes the next replica of each partition its leader, so that a read shows that copy."""
    site = world.site
    for topic in world.ledgers:

        def rotate(topic: str = topic) -> None:
            expect_replicas(site, [topic])
            replicas = {index: it["replica_nodes"] for index, it in site.partitions(topic).items()}
            assign(site, topic, {index: it[1:] + it[:1] for index, it in replicas.items()})

        insist("an operator's request succeeds", rotate)
    site.do("kafka-leader-election", "--election-type", "preferred", "--all-topic-partitions")
