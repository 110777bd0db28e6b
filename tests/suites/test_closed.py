# suite: closed, part security, beside others, covers listeners security tls
"""A protected cluster is closed, and a routine step that breaks it turns a check red."""

import concurrent.futures
import json
import socket
import ssl
import threading
import urllib.error
import urllib.request
from pathlib import Path

import confluent_kafka
import pytest
from harness import monitoring, tiers, wire
from harness.broker import KIND, MILENA, PEER_SECRET, Broker, free_port
from harness.certificates import Authority
from harness.cluster import Cluster, Isolated, Load, judged
from harness.commands import run
from harness.drivers import BY_NAME, await_line
from harness.mirrors import EARLIEST, create, offset, settings_of, write
from harness.monitoring import PATIENT, findings, milena, milena_json, problems, tool
from harness.waiting import until
from test_balance import QUICK
from test_peer_security import is_closed_to_strangers

pytestmark = pytest.mark.skipif(KIND == "apache", reason="the settings and commands are Milena's")

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
TRUSTING = AUTHORIZER | {"super.users": "User:ANONYMOUS"}
MECHANISMS = ("SCRAM-SHA-256", "SCRAM-SHA-512")
LINE_TO_ADD = "milena.peer.secret=SECRET"
OFFSET_METADATA_TOO_LARGE = 12


def add_listener(broker: Broker, name: str) -> str:
    """Returns its address."""
    address = f"127.0.0.1:{free_port(1)}"
    for key in ("listeners", "advertised.listeners"):
        broker.settings[key] = f"{broker.settings.get(key, f'PLAINTEXT://{broker.address}')},{name}://{address}"
    return address


def joining(cluster: Cluster, node: int, settings: dict[str, str] | None = None) -> Broker:
    """A broker without a vote, not started."""
    broker = Broker(cluster.directory / f"broker-{node}", settings)
    broker.settings |= {
        "node.id": str(node),
        "controller.quorum.bootstrap.servers": f"127.0.0.1:{cluster.brokers[1].port + 1}",
        "milena.peer.listener": f"127.0.0.1:{broker.port + 1}",
    }
    return broker


def roll(cluster: Cluster, broker: Broker, topic: str) -> None:
    broker.stop()
    broker.start()
    cluster.wait_whole(topic)


@pytest.mark.parametrize("count", [1, 2])
def test_node_without_a_credential_is_not_admitted(tmp_path: Path, count: int) -> None:
    cluster = Cluster(tmp_path, TRUSTING | PATIENT, count=count)
    first = cluster.brokers[1]
    first.gets_secret = False
    if count > 1:
        with pytest.raises(RuntimeError, match=LINE_TO_ADD):
            first.start()
        first.gets_secret = True
    stranger = joining(cluster, 4)
    with cluster:
        stranger.launch()
        try:
            await_line(first, "connection to the port for other nodes refused")
            assert len(cluster.metadata([])["brokers"]) == count
        finally:
            stranger.kill()


def test_node_that_others_have_joined_does_not_shut_them_out(tmp_path: Path) -> None:
    with Cluster(tmp_path, PATIENT, count=1) as cluster, joining(cluster, 2, PATIENT):
        first = cluster.brokers[1]
        first.stop()
        first.settings |= TRUSTING
        first.gets_secret = False
        with pytest.raises(RuntimeError, match=LINE_TO_ADD):
            first.start()
        first.gets_secret = True
        first.start()
        cluster.create("orders", 1, replication=2)


def test_certificate_of_a_client_proves_no_node(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "tls")
    settings = PATIENT | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:SSL",
        "ssl.keystore.location": str(authority.issue("node")),
        "ssl.truststore.location": str(authority.pem),
        "ssl.client.auth": "required",
    }
    cluster = Cluster(tmp_path, settings, count=1)
    add_listener(cluster.brokers[1], "SSL")
    other = joining(cluster, 2, settings | {"controller.listener.names": "CONTROLLER"})
    other.settings["ssl.keystore.location"] = str(authority.issue("shop"))
    with cluster:
        other.launch()
        try:
            await_line(cluster.brokers[1], "its certificate is not that of node 2")
            assert len(cluster.metadata([])["brokers"]) == 1
        finally:
            other.kill()
        other.settings |= settings
        with other:
            until(lambda: len(cluster.metadata([])["brokers"]) == 2)


@pytest.mark.full
def test_certificate_of_a_client_proves_no_node_to_a_dedicated_controller(tmp_path: Path) -> None:
    """The controller's file does not show that the brokers ask their clients for certificates."""
    authority = Authority(tmp_path / "tls")
    settings = PATIENT | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL",
        "ssl.keystore.location": str(authority.issue("node")),
        "ssl.truststore.location": str(authority.pem),
    }
    cluster = Isolated(tmp_path, settings, brokers=2, controllers=1)
    other, controller = cluster.brokers.pop(2), cluster.controllers[101]
    other.settings["ssl.keystore.location"] = str(authority.issue("shop"))
    with cluster:
        other.launch()
        try:
            await_line(controller, "its certificate is not that of node 2")
            assert len(cluster.metadata([])["brokers"]) == 1
        finally:
            other.kill()
        other.settings |= settings
        with other:
            until(lambda: len(cluster.metadata([])["brokers"]) == 2)


@pytest.mark.parametrize(("auth", "want"), [({}, 403), ({"milena.http.auth": "none"}, 200)])
def test_metrics_name_no_topics_to_those_whom_the_listeners_refuse(
    tmp_path: Path, auth: dict[str, str], want: int
) -> None:
    broker = monitoring.with_http(Broker(tmp_path, auth | {"sasl.enabled.mechanisms": "SCRAM-SHA-512"}))
    add_listener(broker, "SASL_PLAINTEXT")

    def remote(path: str) -> int:
        url = f"http://{broker.settings['milena.http.listener']}{path}"
        try:
            with urllib.request.urlopen(urllib.request.Request(url, headers={"X-Forwarded-For": "192.0.2.1"})) as page:
                return int(page.status)
        except urllib.error.HTTPError as refused:
            return refused.code

    with broker:
        until(lambda: remote("/readyz") == 200)
        assert remote("/metrics") == want and monitoring.answers(broker, "/metrics")


@pytest.mark.full
def test_cluster_with_an_open_port_is_closed_node_by_node_under_load(tmp_path: Path) -> None:
    with Cluster(tmp_path, TRUSTING | PATIENT | {"milena.peer.security": "off"}) as cluster:
        cluster.create("orders")
        load = Load(BY_NAME["confluent-kafka"], cluster, "orders", 3)
        try:
            for node, broker in cluster.brokers.items():
                del broker.settings["milena.peer.security"]
                broker.settings["milena.peer.secret"] = PEER_SECRET
                roll(cluster, broker, "orders")
                load.wait_acked(20)
                assert node == 3 or "node-port-open" in problems(broker)
            until(lambda: is_closed_to_strangers(cluster) and "node-port-open" not in problems(cluster.brokers[1]))
            assert judged(cluster, load) == []
        finally:
            load.kill()


def login(address: str, user: str, password: str, mechanism: str = "SCRAM-SHA-512") -> dict[str, object]:
    return {
        "bootstrap.servers": address,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": mechanism,
        "sasl.username": user,
        "sasl.password": password,
    }


def logs_in(settings: dict[str, object]) -> bool:
    outcomes: list[bool] = []
    refused = confluent_kafka.KafkaError._AUTHENTICATION
    client = confluent_kafka.Producer(
        settings | {"log_level": 0, "error_cb": lambda it: it.code() == refused and outcomes.append(False)}
    )
    client.produce("logins", b"", on_delivery=lambda error, _: outcomes.append(error is None))
    until(lambda: client.poll(0.1) >= 0 and outcomes)
    outcome = outcomes[0]
    client.purge()
    return outcome


def test_changed_password_ends_the_old_one_unless_they_were_set_singly(tmp_path: Path) -> None:
    settings = {"sasl.enabled.mechanisms": ",".join(MECHANISMS), "milena.bootstrap.user": "first:old-password"}
    broker = Broker(tmp_path, settings)
    address = add_listener(broker, "SASL_PLAINTEXT")
    alter = "kafka-configs --alter --entity-type users --entity-name"
    with broker:
        tool(broker, "security user add pair", stdin="old-password\n")
        for mechanism in MECHANISMS:
            tool(broker, f"{alter} single --add-config {mechanism}=[password=old-password]")
        for user, stays in (("first", False), ("pair", False), ("single", True)):
            assert logs_in(login(address, user, "old-password", "SCRAM-SHA-256"))
            tool(broker, f"{alter} {user} --add-config SCRAM-SHA-512=[password=new-password]")
            assert logs_in(login(address, user, "new-password"))
            assert logs_in(login(address, user, "old-password", "SCRAM-SHA-256")) == stays, user


def test_reader_of_a_name_restores_no_earlier_topic(tmp_path: Path) -> None:
    broker = Broker(tmp_path, TRUSTING | {"sasl.enabled.mechanisms": "SCRAM-SHA-512"})
    address = add_listener(broker, "SASL_PLAINTEXT")
    (tmp_path / "shop").write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config="
        'org.apache.kafka.common.security.scram.ScramLoginModule required username="shop" password="a-password";'
    )
    restore = ("topic", "restore", "exports", "--as", "copy", "-b", address, "--command-config", tmp_path / "shop")
    allow = "kafka-acls --add --allow-principal User:shop"
    with broker:
        create(broker, "exports")
        write(broker, "exports", "of another team")
        tool(broker, "topic delete exports")
        tool(broker, "security user add shop", stdin="a-password\n")
        tool(broker, f"{allow} --operation Read --topic exports")
        tool(broker, f"{allow} --operation All --topic copy")
        assert "needs the operation DELETE on the topic exports" in run(MILENA, *restore, code=1).stderr
        tool(broker, f"{allow} --operation Delete --topic exports")
        run(MILENA, *restore)


def test_first_user_closes_nothing_that_is_open_to_everyone(tmp_path: Path) -> None:
    settings = AUTHORIZER | {"milena.bootstrap.user": "admin:a-password", "allow.everyone.if.no.acl.found": "true"}

    def may_read(user: str) -> bool:
        return bool(milena_json(broker, "security", "explain", user, "read", "topic:orders")["allowed"])

    with Broker(tmp_path, settings) as broker:
        for _ in ("new", "restarted"):
            tool(broker, "produce orders", stdin="a\n")
            assert may_read("shop")
            broker.stop()
            broker.start()
        tool(broker, "kafka-acls --add --allow-principal User:billing --operation Read --topic orders")
        assert [may_read(it) for it in ("shop", "billing", "admin")] == [False, True, True]
        assert "AUTHORIZATION" in milena(broker, "produce", "orders", stdin="a\n", code=1).stderr


def test_explanation_needs_no_particular_broker(tmp_path: Path) -> None:
    with Cluster(tmp_path, TRUSTING) as cluster:
        cluster.brokers[1].kill()
        asked = ("security", "explain", "shop", "read", "topic:orders", "--timeout", "2s")
        assert milena_json(cluster.brokers[2], *asked)["allowed"] is False


def transact(settings: dict[str, object], ends: threading.Event) -> int:
    """Commits one record after the other. Any error is raised."""
    producer = confluent_kafka.Producer(settings | {"transactional.id": "shop", "log_level": 0})
    producer.init_transactions()
    count = 0
    while count == 0 or not ends.wait(0.05):
        producer.begin_transaction()
        producer.produce("orders", b"%d" % count)
        producer.commit_transaction()
        count += 1
    return count


@pytest.mark.full
def test_running_cluster_is_protected_by_the_steps_of_the_manual(tmp_path: Path) -> None:
    tls, ends = tmp_path / "tls", [threading.Event(), threading.Event()]
    run(MILENA, "security", "init", "--dir", tls, "--host", "127.0.0.1", "--user", "admin")
    lines = (tls / "server.properties").read_text().splitlines()
    made = dict(it.split("=", 1) for it in lines if "=" in it and not it.startswith("#") and "listeners=" not in it)
    with Cluster(tmp_path, PATIENT) as cluster, concurrent.futures.ThreadPoolExecutor(1) as pool:
        try:
            cluster.create("orders")
            before = pool.submit(transact, {"bootstrap.servers": cluster.bootstrap}, ends[0])
            addresses = []
            for broker in cluster.brokers.values():
                addresses.append(add_listener(broker, "SASL_SSL"))
                broker.settings |= made | {"allow.everyone.if.no.acl.found": "true"}
                roll(cluster, broker, "orders")
                fixes = [it["fix"] for it in findings(broker, "different-settings")]
                assert fixes in ([], [f"authorizer.class.name={made['authorizer.class.name']} on every broker"])
            at = ("--bootstrap-server", ",".join(addresses), "--command-config", tls / "client.properties")
            run(MILENA, "security", "user", "add", "shop", *at, stdin="a-password\n")
            ends[0].set()
            count = before.result()
            shop = login(at[1], "shop", "a-password") | {"security.protocol": "SASL_SSL"}
            after = pool.submit(transact, shop | {"ssl.ca.location": str(tls / "ca.pem")}, ends[1])
            rights = ("--allow-principal", "User:shop", "--producer", "--topic", "orders", "--transactional-id", "shop")
            run(MILENA, "kafka-acls", "--add", *rights, *at)
            for broker, address in zip(cluster.brokers.values(), addresses, strict=True):
                del broker.settings["allow.everyone.if.no.acl.found"]
                broker.settings["advertised.listeners"] = f"SASL_SSL://{address}"
                broker.settings["listeners"] = f"SASL_SSL://{address},CONTROLLER://127.0.0.1:{broker.port + 1}"
                broker.stop()
                broker.start()
                until(
                    lambda: json.loads(run(MILENA, "cluster", "health", "--format", "json", *at, code=None).stdout),
                    meets=lambda it: it["brokers"] == 3 and not it["under_replicated"],
                    ignoring=json.JSONDecodeError,
                )
            ends[1].set()
            count += after.result()
        finally:
            for it in ends:
                it.set()
        read = run(MILENA, "consume", "orders", "--from-beginning", "--exit-at-end", *at).stdout
        assert len(read.split()) == count > 10


def test_brokers_that_expect_zookeeper_give_one_cluster_or_say_why_not(tmp_path: Path) -> None:
    one, two = (Broker(tmp_path / it, {"broker.id": it, "zookeeper.connect": "zookeeper:2181"}) for it in "12")
    with pytest.raises(RuntimeError, match="KAFKA_CONTROLLER_QUORUM_VOTERS=1@"):
        two.start()
    del two.settings["zookeeper.connect"]
    with one, two:
        for words in (["cluster", "health"], ["health"], ["topic", "list"], ["kafka-topics", "--list"]):
            done = run(MILENA, *words, "--bootstrap-server", f"{one.address},{two.address}", code=1)
            assert "the addresses belong to different clusters" in done.stdout + done.stderr
        run(MILENA, "health", "-b", f"{one.address},localhost:{one.port},127.0.0.1:{free_port(1)}")


def signed(authority: Authority, root: Authority, days: int) -> str:
    """The certificate of `authority` as an intermediate of `root`."""
    request = ("openssl", "req", "-x509", "-key", authority.key, "-subj", "/O=Acme/CN=intermediate")
    own = run(*request, "-addext", "keyUsage=critical,keyCertSign", "-addext", "authorityKeyIdentifier=none").stdout
    return run("openssl", "x509", "-CA", root.pem, "-CAkey", root.key, "-days", days, stdin=own).stdout


@pytest.mark.full
def test_certificate_is_judged_by_its_chain(tmp_path: Path) -> None:
    root, file = Authority(tmp_path / "tls"), tmp_path / "broker.pem"
    signer = Authority(root.directory, "intermediate")
    file.write_text(signer.issue("broker").read_text() + signed(signer, root, 20))
    broker = monitoring.with_http(Broker(tmp_path, {"ssl.keystore.location": str(file)}))
    port = int(add_listener(broker, "SSL").split(":")[1])

    def connects(authority: Authority) -> bool:
        context = ssl.create_default_context(cafile=authority.pem)
        with socket.create_connection(("127.0.0.1", port)) as it, context.wrap_socket(it, server_hostname="localhost"):
            return True

    with broker:
        days = monitoring.metric(broker, 'milena_tls_certificate_expiry_seconds{listener="SSL"}') / 86_400
        assert 19 < days <= 20
        leaf = signer.issue("broker").read_text()
        expired = leaf + signed(signer, root, -1)
        for text, why in ((leaf, "lacks that of its intermediate"), (expired, "has expired")):
            file.write_text(text)
            until(lambda: problems(broker), meets=lambda it, why=why: why in it.get("refused-certificate", ""))
            assert connects(root) and monitoring.metric(broker, 'milena_tls_renewal_refused{listener="SSL"}') == 1
        other = Authority(tmp_path / "other", "other")
        other.issue("broker", file)
        until(lambda: "refused-certificate" not in problems(broker))
        assert connects(other) and monitoring.answers(broker, "/readyz")
    old_root = run("openssl", "x509", "-in", root.pem, "-key", root.key, "-days", -1).stdout
    file.write_text(root.issue("broker").read_text() + old_root)
    with broker:
        until(lambda: monitoring.answers(broker, "/readyz"))
        assert connects(root) and "has expired" in problems(broker)["certificate"]
    file.write_text(expired)
    with broker:
        assert (
            "certificate of listener SSL on broker 1 has expired" in milena(broker, "cluster", "health", code=1).stdout
        )
        assert not monitoring.answers(broker, "/readyz")


def test_first_upload_is_as_old_as_the_oldest_record_and_an_empty_backup_is_not_verified(tmp_path: Path) -> None:
    settings = tiers.in_folder(tmp_path / "store") | tiers.BACKUP | {"milena.tier.max.delay.ms": "3600000"}
    verify = (MILENA, "backup", "verify", "--from", settings["milena.tier.store"])
    with monitoring.with_http(Broker(tmp_path, settings)) as broker:
        create(broker, "orders")
        tiers.backed_up(broker)
        done = run(*verify, code=1)
        assert "the backup has no records" in done.stdout + done.stderr
        write(broker, "orders", "a")

        def waited() -> float:
            return max(monitoring.values(monitoring.scrape([broker]), "milena_tier_oldest_pending_seconds"), default=0)

        until(lambda: waited() >= 3)
        broker.kill()
        broker.start()
        assert until(waited) >= 3


def test_broker_that_lacks_a_listener_gets_its_share_only_when_it_has_it(tmp_path: Path) -> None:
    settings = QUICK | {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT"}
    cluster = Cluster(tmp_path, settings, count=1)
    first = cluster.brokers[1]
    add_listener(first, "OUTSIDE")

    def leaders() -> set[int]:
        return {it["leader_id"] for it in cluster.partitions("orders").values()}

    with cluster:
        cluster.create("orders", 8, replication=1)
        with monitoring.with_http(joining(cluster, 2, settings)) as new:
            until(lambda: "broker 2 lacks the listener OUTSIDE" in tool(first, "cluster balance"))
            assert leaders() == {1} and monitoring.metric(new, "milena_listener_faults") == 1
            assert "broker 2 lacks the listener OUTSIDE" in problems(first)["lacking-listener"]
            assert "broker 2 lacks the listener OUTSIDE" in milena(first, "cluster", "health", code=1).stdout
        add_listener(new, "OUTSIDE")
        with new:
            until(lambda: leaders() == {1, 2})
            assert "lacking-listener" not in problems(first)


@pytest.mark.full
def test_broker_with_a_listener_of_its_own_is_healthy_and_can_be_drained(tmp_path: Path) -> None:
    settings = QUICK | {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,TOOLS:PLAINTEXT,CONTROLLER:PLAINTEXT"}
    cluster = Cluster(tmp_path, settings, voters=1)
    add_listener(cluster.brokers[3], "TOOLS")
    with cluster:
        cluster.create("orders", assignment=[[3, 1]])
        until(lambda: milena(cluster.brokers[1], "cluster", "health", code=None).returncode == 0)
        tool(cluster.brokers[1], "cluster drain 3")
        until(lambda: sorted(cluster.partitions("orders")[0]["replica_nodes"]) == [1, 2])


@pytest.mark.full
def test_broker_that_advertises_the_address_of_another_gets_no_share(tmp_path: Path) -> None:
    settings = QUICK | {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT"}
    cluster = Cluster(tmp_path, settings, count=1)
    first, new = cluster.brokers[1], joining(cluster, 2, settings)
    taken, own = add_listener(first, "OUTSIDE"), add_listener(new, "OUTSIDE")
    right = new.settings["advertised.listeners"]
    new.settings["advertised.listeners"] = right.replace(own, taken)
    fault = f"broker 2 advertises {taken} for OUTSIDE, as broker 1 does"

    def leaders() -> set[int]:
        return {it["leader_id"] for it in cluster.partitions("orders").values()}

    with cluster:
        cluster.create("orders", 8, replication=1)
        with new:
            until(lambda: fault in tool(first, "cluster balance"))
            assert leaders() == {1} and fault in str(findings(first, "shared-address"))
            assert fault in milena(first, "cluster", "health", code=1).stdout
        new.settings["advertised.listeners"] = right
        with new:
            until(lambda: leaders() == {1, 2})
            assert findings(first, "shared-address") == []


@pytest.mark.full
def test_doctor_advises_the_retention_in_force_where_no_file_has_it_any_more(tmp_path: Path) -> None:
    with Cluster(tmp_path, PATIENT | {"log.retention.ms": "-1"}, count=2, voters=1) as cluster:
        cluster.create("orders", replication=2)
        for broker, edit in zip(
            cluster.brokers.values(), ("log.retention.hours", "log.retention.minutes"), strict=True
        ):
            del broker.settings["log.retention.ms"]
            broker.settings |= {edit: "600", "log.cleaner.min.compaction.lag.ms": "5"}
            roll(cluster, broker, "orders")
        fixes = [it["fix"] for it in findings(broker, "different-settings")]
        assert len(fixes) == 2 and all(it.startswith("log.retention.ms=-1 on every broker, without") for it in fixes)
        kept = {"retention.ms": "-1", "min.compaction.lag.ms": "0"}
        assert settings_of(broker, "orders", *kept) == kept


def test_file_of_one_broker_changes_no_topic_and_no_group_until_all_have_it(tmp_path: Path) -> None:
    eager = PATIENT | {"log.retention.check.interval.ms": "100", "log.initial.task.delay.ms": "0"}
    other = {"log.retention.ms": "1", "message.max.bytes": "100", "offset.metadata.max.bytes": "1"}
    cluster = Cluster(tmp_path, eager, count=1)
    first = cluster.brokers[1]

    def commit_code() -> int:
        partitions = [{"partition_index": 0, "committed_offset": 1, "committed_metadata": "long"}]
        topics, to = [{"name": "orders", "partitions": partitions}], cluster.coordinator("g")
        with wire.Peer({1: first, 2: new}[to].address) as peer:
            return int(
                peer.ask("OffsetCommit", 7, group_id="g", topics=topics)["topics"][0]["partitions"][0]["error_code"]
            )

    with cluster:
        cluster.create("earlier", 1, replication=1)
        with monitoring.with_http(joining(cluster, 2, eager | other)) as new:
            cluster.create("orders", assignment=[[2]])
            cluster.create("witness", assignment=[[2]], retention_ms=1)
            for topic in ("orders", "witness"):
                write(new, topic, "a record of more than a hundred bytes " * 3)
            until(lambda: offset(new, "witness", EARLIEST) == 1)
            assert offset(new, "orders", EARLIEST) == 0
            until(commit_code, meets=lambda it: it == 0)
            problem = (
                "log.retention.ms differs between brokers: unset on 1; 1 on 2; until they agree, all keep the default"
            )
            assert problem in [it["problem"] for it in findings(first, "different-settings")]
            health = milena_json(first, "cluster", "health")
            assert (
                health["different_settings"] == sorted(other)
                and monitoring.metric(new, "milena_different_settings") == 3
            )

            first.stop()
            first.settings |= other
            first.start()
            until(lambda: offset(new, "orders", EARLIEST) == 1)
            until(commit_code, meets=lambda it: it == OFFSET_METADATA_TOO_LARGE, ignoring=OSError)
            assert findings(first, "different-settings") == []
