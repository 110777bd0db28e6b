# suite: audit, part security, needs java, beside others, covers server-common
"""Every request that changes the cluster writes a line to the audit log. A new request needs a place in a table here."""

import base64
import contextlib
import re
import shutil
import struct
import subprocess
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import AdminClient
from harness import tiers
from harness.apis import Api, record, registration, with_apis
from harness.broker import KIND, MILENA, REPO, Broker
from harness.cluster import Isolated
from harness.console import console_of, request
from harness.delegation_tokens import Client
from harness.drivers import await_line
from harness.mirrors import Mirror, begin, commit, create, delete_records, transactional, write
from harness.monitoring import PATIENT, milena, with_http
from harness.waiting import LIMIT, until
from test_console_actions import ENTRY, Viewer
from test_delegation_tokens import Node
from test_roles import voters
from test_undo import ask, make, run

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka logs only decisions about permissions")

# These read, or are the ordinary traffic of producers and consumers. So is every GET.
UNAUDITED = """
    Produce Fetch ListOffsets Metadata OffsetFetch FindCoordinator JoinGroup Heartbeat LeaveGroup SyncGroup
    DescribeGroups ListGroups SaslHandshake SaslAuthenticate ApiVersions OffsetForLeaderEpoch
    AddPartitionsToTxn AddOffsetsToTxn EndTxn TxnOffsetCommit DescribeAcls DescribeConfigs DescribeLogDirs
    DescribeDelegationToken ListPartitionReassignments DescribeClientQuotas DescribeUserScramCredentials
    DescribeQuorum DescribeCluster DescribeProducers DescribeTransactions ListTransactions ConsumerGroupHeartbeat
    ConsumerGroupDescribe ListConfigResources DescribeTopicPartitions ShareGroupHeartbeat ShareGroupDescribe
    ShareFetch ShareAcknowledge DescribeShareGroupOffsets StreamsGroupHeartbeat StreamsGroupDescribe
    StreamsGroupTopologyDescriptionUpdate

    Report.Lag Report.Events Report.Host Report.Metrics Report.TopicLags Report.Traffic Report.ConfiguredTopics
    Report.Brokers Mirror.Check Mirror.Status Tier.Status Undo.Topics Undo.Offsets Verify.Start Verify.Progress
    TierLoss.TierCopies TierLoss.TakeOverEffects Usage.Usage Usage.TopicUsers
    Report.Zones Report.Probes Unlisted.After Unlisted.Group
    Verify.Quorum Merge.Leaders Merge.Bounds Merge.Read Merge.Append Merge.Clients Merge.Align Merge.Hold

    topic/produce topic/repeat topic/edit topic/return

    POST:subjects/* POST:compatibility/subjects/*/versions/*

    POST:topics/* POST:topics/*/records POST:topics/*/partitions/* POST:v3/clusters/*/topics/*/records
    POST:subscription POST:assignments POST:positions POST:positions/beginning POST:positions/end
    DELETE:subscription DELETE:
"""
# These carry other requests of the tables.
ENVELOPES = "Report.Mirror Report.Tier Report.Registry Report.Verify Report.Undo Report.UnlistedOffsets Mirror.Change"

# The changing requests, with patterns for the start of their line and for all of its `before`.
Changes = dict[str, tuple[str, str | None]]
OUTLINE = r"id=\S{22} partitions=\d replicas=1.*"
DATA: Changes = {
    "CreateTopics": ("topic created: t", None),
    "CreatePartitions": ("partitions added: t", "1"),
    "IncrementalAlterConfigs": ("setting set: retention.ms", "7000000"),
    "AlterConfigs": ("setting removed: retention.ms", "8000000"),
    "OffsetCommit": ('offsets reset: "g"', "t-0=3"),
    "OffsetDelete": ('offsets deleted: "g"', "t-0=1"),
    "DeleteGroups": ('group deleted: "g"', "t-0=2"),
    "AlterShareGroupOffsets": ('offsets reset: "s"', "t-0=1"),
    "DeleteShareGroupOffsets": ('offsets deleted: "s"', "t-0=2"),
    "DeleteRecords": ("records deleted: t-0 below offset 2", "0"),
    "WriteTxnMarkers": (r"transaction aborted: of producer \d+ in t-0", None),
    "InitProducerId": ("transaction aborted", None),
    "AlterReplicaLogDirs": ("replica moves: t-0", "/.*/disk-[ab]"),
    "DeleteTopics": ("topic deleted: t", OUTLINE),
    "Undo.Restore": ("topic restored: u", "t id=.{22}"),
    "Merge.ExchangeWithStarts": ("topic restored: u", "u id=.{22}"),
    "Undo.Purge": ("deleted topic erased: u", OUTLINE),
    "UpdateFeatures": ("feature set: streams.version to 0", "1"),
}
RIGHTS: Changes = {
    "CreateAcls": ("ACL added: .*User:bob", None),
    "DeleteAcls": ("ACL removed: .*User:bob", None),
    "AlterClientQuotas": ("quota set: producer_byte_rate", "1000"),
    "AlterUserScramCredentials": ("password set: .* of user bob", "a hidden value"),
    "CreateDelegationToken": ("delegation token set", None),
    "RenewDelegationToken": ("delegation token set", ".+"),
    "ExpireDelegationToken": ("delegation token removed", "User:alice"),
}
NODES: Changes = {
    "AlterPartitionReassignments": (r"replicas reassigned: t-0 to \[2, 1\]", r"leader=1 replicas=\[1, 2\].*"),
    "ElectLeaders": ("leader elected: 2 for t-0", "leader=1 .*"),
    "broker/elect": ("leader elected: 1 for t-0", "leader=2 .*"),
    "broker/drain": ("setting set: milena.balance.drain.brokers", "the default"),
    "broker/undrain": ("setting set: milena.balance.drain.brokers", "3"),
    "RemoveRaftVoter": ("voter removed: 103", r"\[101, 102, 103\]"),
    "AddRaftVoter": ("voter added: 103", r"\[101, 102\]"),
    "UnregisterController": ("controller unregistered: 103", r"127.0.0.1:\d+"),
    "UnregisterBroker": ("broker unregistered: 3", r"127.0.0.1:\d+"),
}
CONSOLE: Changes = {
    "topic/create": ("topic created: web", None),
    "topic/grow": ("partitions added: web", "1"),
    "settings/change": ("setting set: retention.ms", "the default"),
    "group/reset": ('offsets reset: "web"', "web-0=1"),
    "group/delete": ('group deleted: "web"', "web-0=2"),
    "topic/empty": ("records deleted: web-0", "0"),
    "topic/delete": ("topic deleted: web", OUTLINE),
    "topic/restore": ("topic restored: web", "web id=.{22}"),
    "access/password": ("password set: .* of user shop", None),
    "access/delete": ("password removed: .* of user shop", "a hidden value"),
    "access/grant": ("ACL added: .*User:shop", None),
    "access/revoke": ("ACL removed: .*User:shop", None),
}
HTTP: Changes = {
    "POST:subjects/*/versions": ("schema registry: POST /subjects/.*/versions", None),
    "PUT:config/*": ("schema registry: PUT /config", ".*BACKWARD.*"),
    "DELETE:config/*": ("schema registry: DELETE /config", ".*NONE.*"),
    "PUT:mode/*": ("schema registry: PUT /mode/s", ".*READWRITE.*"),
    "DELETE:mode/*": ("schema registry: DELETE /mode/s", ".*READONLY.*"),
    "DELETE:subjects/*/versions/*": ("schema registry: DELETE /subjects/:.c:s/versions/2", ".*Order.*"),
    "DELETE:subjects/*": ("schema registry: DELETE /subjects/:.c:s", r"\[1\]"),
    "DELETE:contexts/*": ("schema registry: DELETE /contexts/.c", None),
    "POST:milena/import": ("schema registry: POST /milena/import", None),
    "POST:groups/*/offsets": ('offsets reset: "rest"', "rest-0=3"),
    "POST:offsets": ('offsets reset: "rest"', "rest-0=2"),
}
MIRRORS: Changes = {
    "Mirror.Create": ("mirror set", None),
    "Mirror.Update": ("mirror set", ".+"),
    "Mirror.Select": ("mirror set", ".+"),
    "Mirror.Pause": ("mirrored topic paused: a", "mirroring"),
    "Mirror.Resume": ("mirrored topic mirroring: a", "paused"),
    "Mirror.Resync": ("topic deleted: a", OUTLINE),
    "Mirror.Promote": ("mirrored topic .*: a", "mirroring"),
    "Mirror.Failover": ("mirrored topic .*: b", "mirroring"),
    "Mirror.ConsistentFailover": ("mirrored topic .*: c", "mirroring"),
    "Mirror.Failback": ("topic deleted: a", OUTLINE),
    "Mirror.Delete": ("mirror removed", r"source=127.0.0.1:\d+ .* rate=20000000"),
}
STORE: Changes = {
    "Tier.RestoreTopic": ("topic (created|restored): t", None),
    "Tier.Repair": ("store repaired", "store id .*"),
    "Tier.TakeOver": ("store take-over", "store id .*"),
    "TierLoss.KeepTierCopies": ("lost records given up: .*tiered-0.* below offset 1", "0"),
    "Tier.RestoreCluster": ("topic created: t", None),
    "Tier.RestoreWith": ("topic created: t", None),
    "Tier.Adopt": ("earlier store ids adopted", r"store id .*, earlier \[.+\]"),
}

QUOTED = r'(?:[^"\\]|\\.)*'
LINE = re.compile(
    rf'^\S+ +INFO .*?kafka.authorizer.logger: (?P<what>.*) principal="User:(?P<user>\w+)" host=127.0.0.1'
    rf' client_id="(?P<client>{QUOTED})" request="(?P<request>\w+)"(?: before="(?P<before>{QUOTED})")?$',
    re.MULTILINE,
)


class Audit:
    """Makes the changes of a table, and notes those without their line. Tools may also ask the `others`."""

    def __init__(self, node: Broker, changes: Changes, *others: Broker) -> None:
        self.node, self.others = node, others
        self.changes, self.missing = changes, dict.fromkeys(changes, "not made")

    @contextlib.contextmanager
    def of(self, name: str, client: str = "raw", user: str = "ANONYMOUS") -> Iterator[None]:
        starts = {it.log: len(it.log.read_text()) for it in (self.node, *self.others)}
        (what, before), api = self.changes[name], name if name.isalpha() else r"\w+"
        wanted = {"what": what + ".*", "user": user, "client": client, "request": api, "before": before or ""}

        def is_written() -> bool:
            self.missing[name] = "".join(log.read_text()[start:] for log, start in starts.items())
            lines = LINE.finditer(self.missing[name])
            return any(all(re.fullmatch(wanted[key], it[key] or "") for key in wanted) for it in lines)

        yield
        with contextlib.suppress(AssertionError):
            # Short, because the test goes on and collects all missing lines.
            until(is_written, within=5)
            del self.missing[name]

    def tool(self, name: str, line: str) -> None:
        with self.of(name, client=".+"):
            run(self.node, line)

    def ask(self, name: str, version: int, **fields: Any) -> None:
        with self.of(name):
            ask(self.node, name, version, **fields)

    def console(self, action: str, do: Callable[..., object], viewer: str, /, **form: object) -> None:
        with self.of(action, "milena-console", viewer):
            do(action, **form)
        assert re.search(f"console action requested: {action} .*host=127.0.0.1", self.node.log.read_text())

    def check(self) -> None:
        assert not self.missing, "\n".join(f"no line for {name} in:\n{log}" for name, log in self.missing.items())


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    folder = tmp_path_factory.mktemp("audit")
    settings = {"log.dirs": f"{folder}/disk-a,{folder}/disk-b", "milena.console.path.prefix": "/kafka"}
    with with_apis(Node(folder, delegation_token_secret_key="token-secret", **settings)) as node:
        milena(node, "security", "user", "add", "admin", stdin="admin-secret\n")
        yield node


def source(*patterns: str) -> str:
    return "".join(path.read_text() for it in patterns for path in (REPO / "crates").glob(it))


def served(node: Broker) -> Iterator[str]:
    """Kafka's APIs, the console's actions, the requests of Milena's tools, and the routes of the HTTP ports."""
    names = dict(re.findall(r"(?m)^\| (\d+) \| (\w+) ", (REPO / "docs/reference/protocol.md").read_text()))
    yield from (names[str(it["api_key"])] for it in ask(node, "ApiVersions", 2)["api_keys"])
    yield from re.findall(r'"([\w/-]+)" (?:=>|\|)', source("console/src/actions/mod.rs"))
    for kind, body in re.findall(r"(?s)pub enum (\w+)(?:Query|Request|Change) \{(.*?)\n\}", source("reports/src/*.rs")):
        yield from (f"{kind}.{it}" for it in re.findall(r"(?m)^    (\w+)", body))
    routes = source("registry/src/api/mod.rs", "rest/src/**/*.rs")
    for method, parts in re.findall(r'\("?(POST|PUT|PATCH|DELETE|_)"?, \[([^]]*)\]\)', routes):
        path = "/".join(it.strip('"') if '"' in it else "*" for it in parts.split(", ") if it)
        yield from (f"{it}:{path}" for it in (("PUT", "DELETE") if method == "_" else (method,)))


def test_every_request_is_in_exactly_one_table(node: Node) -> None:
    tables = (UNAUDITED.split(), ENVELOPES.split(), DATA, RIGHTS, NODES, CONSOLE, HTTP, MIRRORS, STORE)
    classified = [name for table in tables for name in table]
    assert set(served(node)) == set(classified) and len(set(classified)) == len(classified)


def test_changes_of_topics_records_and_groups(node: Node) -> None:
    audit = Audit(node, DATA)
    with audit.of("CreateTopics"):
        make(node, "t", *"abc", retention_ms=7000000)
    audit.ask("CreatePartitions", 2, topics=[{"name": "t", "count": 2, "assignments": None}], timeout_ms=5000)
    audit.tool("IncrementalAlterConfigs", "topic alter t --set retention.ms=8000000")
    audit.ask("AlterConfigs", 2, resources=[{"resource_type": 2, "resource_name": "t", "configs": []}])
    commit(node, "g", "t", 3)
    audit.tool("OffsetCommit", "group reset-offsets g --to 1")
    audit.tool("OffsetDelete", "group delete-offsets g --topic t")
    commit(node, "g", "t", 2)
    audit.tool("DeleteGroups", "group delete g")
    run(node, "group reset-offsets s --share --topic t:0 --to 1")
    audit.tool("AlterShareGroupOffsets", "group reset-offsets s --topic t:0 --to 2")
    audit.tool("DeleteShareGroupOffsets", "group delete-offsets s --topic t")
    with audit.of("DeleteRecords"):
        delete_records(node, "t", 2)
    begin(transactional(node, "hanging"), "t", "d")
    abort = f"kafka-transactions --bootstrap-server {node.address} abort --topic t --partition 0 --start-offset 3"
    with audit.of("WriteTxnMarkers", client=".+"):
        subprocess.run([MILENA, *abort.split()], check=True, timeout=LIMIT)
    begin(transactional(node, "open"), "t", "e")
    audit.tool("InitProducerId", "txn abort open")
    (other,) = (it for it in node.directory.glob("disk-?") if not (it / "t-0").exists())
    audit.ask("AlterReplicaLogDirs", 2, dirs=[{"path": str(other), "topics": [{"name": "t", "partitions": [0]}]}])
    audit.tool("DeleteTopics", "topic delete t")
    audit.tool("Undo.Restore", "topic restore t --as u")
    run(node, "topic delete u")
    make(node, "u", "f")
    audit.tool("Merge.ExchangeWithStarts", "topic restore u")
    audit.tool("Undo.Purge", "topic delete u --purge")
    update = {"feature": "streams.version", "max_version_level": 0, "upgrade_type": 2}
    audit.ask("UpdateFeatures", 1, feature_updates=[update])
    audit.check()


def test_changes_of_rights_show_no_secret(node: Node) -> None:
    audit, entry = Audit(node, RIGHTS), "--allow-principal User:bob --operation Read --topic a"
    audit.tool("CreateAcls", f"kafka-acls --add {entry}")
    audit.tool("DeleteAcls", f"kafka-acls --remove --force {entry}")
    bob = "kafka-configs --alter --entity-type users --entity-name bob --add-config"
    run(node, f"{bob} producer_byte_rate=1000")
    audit.tool("AlterClientQuotas", f"{bob} producer_byte_rate=2000")
    run(node, f"{bob} SCRAM-SHA-512=[password=old-secret]")
    audit.tool("AlterUserScramCredentials", f"{bob} SCRAM-SHA-512=[password=new-secret]")
    with node.client("alice") as alice:
        with audit.of("CreateDelegationToken", user="alice"):
            hmac = alice.create()["hmac"]
        with audit.of("RenewDelegationToken", user="alice"):
            alice.renew(hmac, 600_000)
        with audit.of("ExpireDelegationToken", user="alice"):
            alice.expire(hmac)
    for secret in ("old-secret", "new-secret"):
        run(node, f"config alter broker 1 --set listener.name.plaintext.ssl.key.password={secret}")
    log = node.log.read_text()
    assert log.count("logger: setting set: listener.name.plaintext.ssl.key.password") == 2
    assert [it for it in ("-secret", hmac.hex(), base64.b64encode(hmac).decode(), str(list(hmac))) if it in log] == []
    audit.check()


def test_changes_by_the_console(node: Node) -> None:
    audit, viewer = Audit(node, CONSOLE), Viewer(node, "admin", "admin-secret")
    audit.console("topic/create", viewer.do, "admin", topic="web")
    write(node, "web", *"ab")
    commit(node, "web", "web", 1)
    named, entry = {"topic": "web", "typed": "web"}, ENTRY | {"name": "web", "host": "*"}
    for action, form in {
        "topic/grow": named | {"partitions": 2},
        "settings/change": named | {"name": "retention.ms", "value": "9000000"},
        "group/reset": {"group": "web", "to": "end"},
        "group/delete": {"group": "web", "typed": "web"},
        "topic/empty": named,
        "topic/delete": named,
        "topic/restore": named,
        "access/grant": entry,
        "access/revoke": entry,
    }.items():
        audit.console(action, viewer.do, "admin", **form)
    password = {"password": "shop-secret", "again": "shop-secret", "confirmed": "yes"}
    audit.console("access/password", viewer.post, "admin", user="shop", **password)
    audit.console("access/delete", viewer.do, "admin", user="shop", typed="shop")
    assert "-secret" not in node.log.read_text()
    audit.check()


def test_changes_over_http(node: Node, tmp_path: Path) -> None:
    audit = Audit(node, HTTP)
    registry, rest = (Api(node, it, "admin:admin-secret") for it in ("registry", "rest"))

    def change(name: str, path: str, body: object = None, api: Api = registry) -> None:
        with audit.of(name, "milena-rest" if api is rest else "", "admin"):
            api.ok(name.split(":")[0], path, body)

    change("POST:subjects/*/versions", *registration("s", record("a"))[1:])
    run(node, f"schema export {tmp_path}/schemas")
    audit.tool("POST:milena/import", f"schema import {tmp_path}/schemas --context .c")
    change("PUT:config/*", "/config", {"compatibility": "NONE"})
    change("DELETE:config/*", "/config")
    registry.ok("PUT", "/mode/s", {"mode": "READWRITE"})
    change("PUT:mode/*", "/mode/s", {"mode": "READONLY"})
    change("DELETE:mode/*", "/mode/s")
    registry.register(":.c:s", record())
    change("DELETE:subjects/*/versions/*", "/subjects/:.c:s/versions/2")
    change("DELETE:subjects/*", "/subjects/:.c:s")
    registry.ok("DELETE", "/subjects/:.c:s?permanent=true")
    change("DELETE:contexts/*", "/contexts/.c")

    make(node, "rest", *"abc")
    commit(node, "rest", "rest", 3)
    change("POST:groups/*/offsets", "/groups/rest/offsets", rest.get("/topics/rest/records?from=1&limit=1"), rest)
    rest.ok("POST", "/consumers/rest", {"name": "c"})
    place, consumer = {"topic": "rest", "partition": 0}, "/consumers/rest/instances/c"
    rest.ok("POST", f"{consumer}/assignments", {"partitions": [place]})
    change("POST:offsets", f"{consumer}/offsets", {"offsets": [place | {"offset": 0}]}, rest)
    audit.check()


@pytest.mark.full
def test_changes_of_replicas_and_nodes(tmp_path: Path) -> None:
    cluster = Isolated(tmp_path, PATIENT | {"auto.leader.rebalance.enable": "false"})
    node = with_http(cluster.brokers[1])
    audit = Audit(node, NODES, cluster.brokers[2], cluster.brokers[3])

    def confirm(action: str, **form: str) -> None:
        csrf = Viewer.hidden(request(console_of(node) + "topic/create")[1])["csrf"]
        status, text = request(console_of(node) + action, form | {"csrf": csrf, "confirmed": "yes"})
        assert status == 303, text

    def order(*replicas: int) -> list[object]:
        return [{"name": "t", "partitions": [{"partition_index": 0, "replicas": list(replicas)}]}]

    with cluster:
        cluster.create("t", assignment=[[1, 2]])
        audit.ask("AlterPartitionReassignments", 0, topics=order(2, 1))
        audit.ask("ElectLeaders", 2, topic_partitions=[{"topic": "t", "partitions": [0]}])
        ask(node, "AlterPartitionReassignments", 0, topics=order(1, 2))
        audit.console("broker/elect", confirm, "ANONYMOUS", topic="t", partition="0")
        for action in ("broker/drain", "broker/undrain"):
            audit.console(action, confirm, "ANONYMOUS", broker="3", partly="yes")
        until(lambda: voters(cluster)[0] == [101, 102, 103])
        remove = "kafka-metadata-quorum remove-controller -i 103 -d AAAAAAAAAAAAAAAAAAAAAQ"
        audit.tool("RemoveRaftVoter", remove)
        # kafka-python has no class for it: no cluster id, a timeout, the voter, its directory, no listeners.
        with audit.of("AddRaftVoter"), Client(node.address) as client:
            client.call(80, 0, struct.pack(">Bii16sBx", 0, 10_000, 103, uuid.uuid4().bytes, 1), flexible=True)
        audit.tool("UnregisterController", f"{remove} --unregister")
        cluster.brokers[3].stop()
        audit.tool("UnregisterBroker", "kafka-cluster unregister --id 3")
    audit.check()


@pytest.mark.full
def test_changes_of_mirrors(tmp_path: Path) -> None:
    with Broker(tmp_path / "main") as main, Broker(tmp_path / "standby", {"delete.topic.enable": "false"}) as standby:
        audit, mirror = Audit(standby, MIRRORS), Mirror(standby)

        def change(name: str, verb: str, flags: str = "") -> None:
            audit.tool(f"Mirror.{name}", f"mirror {verb} {mirror.name} {flags}")

        for topic in "abc":
            make(main, topic, "one")
        change("Create", "create", f"--source {main.address}")
        mirror.wait_ends("a", 1)
        change("Update", "update", "--rate 20MB")
        change("Select", "update", "--exclude-topics scratch")
        change("Pause", "pause", "--topics a")
        change("Resume", "resume", "--topics a")
        run(main, "topic delete a")
        make(main, "a", "one", "two")
        mirror.wait_topic("a", lambda it: "anew" in it["reason"])
        change("Resync", "resync")
        mirror.wait_ends("a", 2)
        change("Promote", "promote", "--topics a --quiet-time 200ms")
        change("Failover", "failover", "--topics b")
        change("ConsistentFailover", "failover", "--consistent")
        audit.node = main
        change("Failback", "failback", f"--source {standby.address} --quiet-time 200ms --accept-loss")
        audit.node = standby
        change("Delete", "delete")
    audit.check()


@pytest.mark.full
def test_changes_of_the_store(tmp_path: Path) -> None:
    settings = tiers.in_folder(tmp_path / "store") | {"milena.undo.ms": "0"}
    with Broker(tmp_path / "old", settings) as old:
        audit = Audit(old, STORE)
        make(old, "t", "a", **tiers.BACKUP)
        tiers.backed_up(old)
        run(old, "topic delete t")
        audit.tool("Tier.RestoreTopic", "topic restore t")
        audit.tool("Tier.Repair", "tier repair")
        audit.tool("Tier.TakeOver", "tier take-over --yes")
        tiers.backed_up(old)
        restore = f"cluster restore --from {settings['milena.tier.store']}/{tiers.status(old)['store_id']}"
    shutil.copytree(tmp_path / "store", tmp_path / "copy")
    with Broker(tmp_path / "first", tiers.in_folder(tmp_path / "copy")) as audit.node:
        audit.tool("Tier.RestoreWith", restore.replace("/store/", "/copy/") + " --latest-offsets")
    with Broker(tmp_path / "second", settings) as audit.node:
        audit.tool("Tier.RestoreCluster", restore)
        tiers.backed_up(audit.node)
        audit.tool("Tier.Adopt", "tier adopt --yes")
        make(audit.node, "tiered", "a", **tiers.TIERED)
        tiers.wait_remote(audit.node, "tiered")
        (tmp_path / "store").rename(tmp_path / "lost")
        audit.tool("TierLoss.KeepTierCopies", "tier take-over --accept-loss")
    audit.check()


def test_the_text_of_a_client_stays_text(node: Node, topic: str) -> None:
    text = 'a\nforged\r" principal="User:root" \x1b[2J\u2028\\'
    escaped = r"a\nforged\r\" principal=\"User:root\" \u{1b}[2J\u{2028}\\"
    create(node, topic)
    commit(node, text, topic, 5)
    admin = AdminClient({"bootstrap.servers": node.address, "client.id": text})
    reset = ConsumerGroupTopicPartitions(text, [TopicPartition(topic, 0, 1)])
    admin.alter_consumer_group_offsets([reset])[text].result(LIMIT)
    admin.delete_consumer_groups([text])[text].result(LIMIT)
    await_line(node, f'before="{topic}-0=1"')
    log = node.log.read_bytes().decode()
    found = [it.group("what", "user", "client") for it in LINE.finditer(log) if "forged" in it[0]]
    assert found == [(f'{it}: "{escaped}"', "ANONYMOUS", escaped) for it in ("offsets reset", "group deleted")]
    assert not re.search("[\r\x1b\u2028]|\nforged", log)
