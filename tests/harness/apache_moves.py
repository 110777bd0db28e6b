"""Moves a stopped cluster between Milena and Apache Kafka, and says what clients see of it on either side."""

import hashlib
import pathlib
import subprocess
from collections.abc import Callable
from typing import Any

from harness import wire
from harness.apache import ApacheCluster
from harness.broker import MILENA, Broker
from harness.cluster import Cluster
from harness.commands import run
from harness.golden import enable_authorizer, security
from harness.inventory import INTERNAL, inventory
from harness.waiting import until

Fields = dict[str, Any]
TRANSACTIONAL = 0x10
TRANSACTION_KEY = 1
# Those of `golden.Writer` and of `Producers`.
GROUPS = ("readers", "writers-\u00fc", "lasting")


def milena(*arguments: object) -> subprocess.CompletedProcess[str]:
    return run(MILENA, *arguments, code=None)


def succeeds(*arguments: object) -> str:
    done = milena(*arguments)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def dirs_of(broker: Broker) -> list[pathlib.Path]:
    named = broker.settings.get("log.dirs", str(broker.data))
    return [pathlib.Path(each) for each in named.split(",")]


def on_dirs(cluster: Cluster, dirs: dict[int, list[pathlib.Path]]) -> Cluster:
    """The cluster with an authorizer, and with these directories for its nodes."""
    enable_authorizer(cluster)
    for i, paths in dirs.items():
        cluster.brokers[i].settings["log.dirs"] = ",".join(map(str, paths))
    return cluster


def new_milena(folder: pathlib.Path, count: int = 1, disks: int = 1, caches: bool = False) -> Cluster:
    """Only a broker that `caches` can be exported right after a kill: any other leaves a journal."""
    nodes = range(1, count + 1)
    dirs = {i: [folder / f"data-{i}-{disk}" for disk in range(disks)] for i in nodes}
    return on_dirs(Cluster(folder, {"milena.write.caching": "true"} if caches else None, count), dirs)


def export(
    cluster: Cluster, folder: pathlib.Path, *flags: str, lost: int | None = None
) -> dict[int, list[pathlib.Path]]:
    """Exports each node of a stopped cluster, and returns the new directories. All must print one fingerprint."""
    nodes = {i: dirs_of(it) for i, it in cluster.brokers.items() if i != lost}
    others = [f"--with={dirs[0]}" for dirs in nodes.values()]
    others += [f"--without={lost}"] if lost else []
    exported, fingerprints = {}, set()
    for i, dirs in nodes.items():
        exported[i] = [folder / f"data-{i}-{disk}" for disk in range(len(dirs))]
        targets = [f"--to={path}" for path in exported[i]]
        said = succeeds("export", *flags, *targets, *others, *dirs)
        fingerprints |= {line for line in said.splitlines() if "fingerprint" in line}
    assert len(fingerprints) == (len(nodes) > 1), fingerprints
    return exported


def to_apache(cluster: Cluster, folder: pathlib.Path, version: str, *flags: str, lost: int | None = None) -> Cluster:
    """Apache Kafka on the export of a stopped Milena; not started yet. The node `lost` begins empty."""
    release = version.rsplit(".", 1)[0]
    dirs = export(cluster, folder, "--for", release, *flags, lost=lost)
    apache = ApacheCluster(folder, version, count=len(cluster.brokers))
    if lost:
        lines = (dirs[min(dirs)][0] / "meta.properties").read_text().splitlines()
        apache.brokers[lost].cluster_id = dict(it.split("=") for it in lines)["cluster.id"]
    return on_dirs(apache, dirs)


def to_milena(dirs: dict[int, list[pathlib.Path]], folder: pathlib.Path) -> Cluster:
    """Milena on the import of Apache Kafka's directories; not started yet."""
    for paths in dirs.values():
        succeeds("import", *paths)
    return on_dirs(Cluster(folder, count=len(dirs)), dirs)


def stop_one_by_one(cluster: Cluster) -> None:
    for broker in cluster.brokers.values():
        broker.stop()


def files(*roots: pathlib.Path) -> dict[pathlib.Path, str]:
    """A digest of each file."""
    paths = [path for root in roots for path in root.rglob("*") if path.is_file()]
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in paths}


def topics_of(cluster: Cluster) -> list[Fields]:
    """The topics of applications, once all their partitions have a leader."""
    topics = until(
        lambda: cluster.metadata(None)["topics"],
        meets=lambda topics: all(it["leader_id"] >= 0 for of in topics for it in of["partitions"]),
    )
    return [it for it in topics if not it["name"].startswith(INTERNAL)]


def leader_epochs(cluster: Cluster) -> dict[tuple[str, int], int]:
    return {
        (topic["name"], it["partition_index"]): it["leader_epoch"]
        for topic in topics_of(cluster)
        for it in topic["partitions"]
    }


def wait_loaded(cluster: Cluster, group: str) -> None:
    """Until its coordinator has loaded it, Apache Kafka leaves a group out of its list without an error."""
    insisting(lambda: cluster.ask("OffsetFetch", 5, to=cluster.coordinator(group), group_id=group, topics=None))


def everything(cluster: Cluster) -> Fields:
    """Records, offsets, settings, ids and replicas of topics, users, quotas and ACLs."""
    for group in GROUPS:
        wait_loaded(cluster, group)
    placed = {
        topic["name"]: (
            topic["topic_id"],
            {it["partition_index"]: it["replica_nodes"] for it in topic["partitions"]},
        )
        for topic in topics_of(cluster)
    }
    return inventory(cluster.bootstrap) | {"ids": placed, "access": security(cluster)}


def insisting(ask: Callable[[], Fields]) -> Fields:
    """The first answer without an error: coordinators and leaders may still be loading."""
    return until(ask, meets=lambda answer: answer["error_code"] == 0)


class Producers:
    """An idempotent producer with a batch to repeat, and a transactional one, which both outlive their cluster.

    They write to the two partitions of the topic `lasting`. The transactions commit offsets of the group `lasting`.
    """

    NAME = "lasting"

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        cluster.create(self.NAME, 2, len(cluster.brokers))
        self.batch = wire.batch(producer=(self.new_id(), 0, 0))
        assert self.produce(0, self.batch, None) == 0
        answer = self.ask("InitProducerId", 2, transaction_timeout_ms=900_000)
        self.claim = {key: answer[key] for key in ("producer_id", "producer_epoch")}
        self.begun = 0

    def new_id(self) -> int:
        fields = {"transactional_id": None, "transaction_timeout_ms": 0}
        answer = insisting(lambda: self.cluster.ask("InitProducerId", 2, **fields))
        return int(answer["producer_id"])

    def ask(
        self,
        name: str,
        version: int,
        part: Callable[[Fields], Fields] = lambda it: it,
        key_type: int = TRANSACTION_KEY,
        **fields: Any,
    ) -> Fields:
        """Asks a coordinator until `part` of its answer has no error."""
        if name not in ("AddPartitionsToTxn", "OffsetFetch"):
            fields["transactional_id"] = self.NAME

        def once() -> Fields:
            to = self.cluster.coordinator(self.NAME, key_type)
            return part(self.cluster.ask(name, version, to=to, **fields))

        return insisting(once)

    def produce(self, partition: int, batch: bytes, transaction: str | None) -> int:
        fields = wire.produce_fields(self.NAME, batch, partition=partition)
        fields["transactional_id"] = transaction

        def once() -> Fields:
            to = self.cluster.leader(self.NAME, partition)
            answer = self.cluster.ask("Produce", 9, to=to, **fields)
            return dict(answer["responses"][0]["partition_responses"][0])

        return int(insisting(once)["base_offset"])

    def begin(self) -> None:
        """Leaves a transaction open with one record, and with the number of the transaction as the group's offset."""
        topics = [{"name": self.NAME, "partitions": [1]}]
        named = {"transactional_id": self.NAME, "topics": topics, **self.claim}

        def added(answer: Fields) -> Fields:
            (topic,) = answer["results_by_topic_v3_and_below"]
            code = topic["results_by_partition"][0]["partition_error_code"]
            return {"error_code": code}

        fields = {f"v3_and_below_{key}": value for key, value in named.items()}
        self.ask("AddPartitionsToTxn", 3, added, **fields)
        producer = (*self.claim.values(), self.begun)
        batch = wire.batch(producer=producer, attributes=TRANSACTIONAL)
        self.produce(1, batch, self.NAME)
        self.begun += 1
        self.ask("AddOffsetsToTxn", 3, group_id=self.NAME, **self.claim)
        offset = {
            "partition_index": 0,
            "committed_offset": self.begun,
            "committed_leader_epoch": -1,
            "committed_metadata": "",
        }
        fields = {"topics": [{"name": self.NAME, "partitions": [offset]}], **self.claim}
        self.ask("TxnOffsetCommit", 2, first_partition, 0, group_id=self.NAME, **fields)

    def go_on(self, cluster: Cluster) -> None:
        """On the next cluster the batch is a duplicate, ids are new, and the open transaction commits."""
        self.cluster = cluster
        assert self.produce(0, self.batch, None) == 0
        assert self.new_id() > self.claim["producer_id"]
        assert self.stable_offset() == 2 * self.begun - 2
        self.ask("EndTxn", 3, committed=True, **self.claim)
        until(lambda: self.stable_offset() == 2 * self.begun, self.stable_offset)
        topics = [{"name": self.NAME, "partition_indexes": [0]}]
        fields = {"group_id": self.NAME, "topics": topics, "require_stable": True}
        answer = self.ask("OffsetFetch", 7, first_partition, 0, **fields)
        assert answer["committed_offset"] == self.begun

    def stable_offset(self) -> int:
        latest = [{"partition_index": 1, "timestamp": -1, "current_leader_epoch": -1}]
        topics = [{"name": self.NAME, "partitions": latest}]
        fields = {"replica_id": -1, "isolation_level": 1, "topics": topics}

        def once() -> Fields:
            to = self.cluster.leader(self.NAME, 1)
            return first_partition(self.cluster.ask("ListOffsets", 5, to=to, **fields))

        return int(insisting(once)["offset"])


def first_partition(answer: Fields) -> Fields:
    """The part about the first partition, or the whole answer if that has an error."""
    return answer if answer.get("error_code") else answer["topics"][0]["partitions"][0]
