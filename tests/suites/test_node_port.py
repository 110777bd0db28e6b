# suite: node_port, part cluster, needs java, beside others, covers peer
"""A controller listener with SSL is closed from the first byte, and nodes recognise each other as Kafka's do."""

import json
import shutil
import subprocess

import pytest
from harness.broker import KIND, MILENA, Broker, free_port
from harness.certificates import Authority
from harness.cluster import Cluster
from harness.commands import run
from harness.drivers import await_line
from harness.waiting import until
from test_peer_security import answer, is_closed_to_strangers

pytestmark = pytest.mark.skipif(KIND == "apache", reason="the port is Milena's")

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:CN=node-1,O=Acme;User:CN=node-2,O=Acme",
}
UNCHECKED_NAMES = {"ssl.endpoint.identification.algorithm": "", "ssl.client.auth": "required"}


def encrypted(directory, settings, hosts="DNS:elsewhere", usage=None):
    """Two nodes with CONTROLLER:SSL and a certificate each, not started, and their authority."""
    authority = Authority(directory / "tls")
    shared = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL",
        "ssl.truststore.location": authority.pem,
    }
    cluster = Cluster(directory, shared | settings, count=2)
    for node, broker in cluster.brokers.items():
        broker.settings["ssl.keystore.location"] = authority.issue(f"node-{node}", hosts=hosts, usage=usage)
    return cluster, authority


def further_broker(cluster, certificate):
    """A broker that is no voter, not started."""
    broker = Broker(cluster.directory / "broker-3")
    own = {"node.id": "3", "process.roles": "broker", "ssl.keystore.location": certificate}
    broker.settings = {key: value for key, value in cluster.brokers[1].settings.items() if "listeners" not in key}
    broker.settings |= own | {"milena.peer.listener": f"127.0.0.1:{broker.port + 1}"}
    return broker


def milena(*words):
    done = run(MILENA, *words, code=None)
    return done.returncode, done.stdout + done.stderr


def first_answer(broker):
    """What a stranger gets as soon as the port accepts connections."""
    answers = []

    def is_answered():
        try:
            answers.append(answer(broker.port + 1))
        except ConnectionRefusedError:
            assert broker.alive(), broker.log.read_text()
        return answers

    until(is_answered, broker.log.read_text)
    return answers[0]


def test_port_is_closed_before_the_cluster_exists_and_after_every_restart(tmp_path):
    cluster, _ = encrypted(tmp_path, UNCHECKED_NAMES)
    first = cluster.brokers[1]
    for _ in ("new", "restarted before the controller has stored the mode"):
        first.launch()
        try:
            assert first_answer(first) == b""
        finally:
            first.kill()
        with cluster:
            assert is_closed_to_strangers(cluster)
            until(lambda: milena("cluster", "health", "-b", cluster.bootstrap)[0] == 0, "unhealthy")


def test_further_broker_needs_cluster_action(tmp_path):
    cluster, authority = encrypted(tmp_path, UNCHECKED_NAMES | AUTHORIZER)
    broker = further_broker(cluster, authority.issue("third", hosts="DNS:elsewhere"))
    with cluster:
        broker.launch()
        try:
            await_line(cluster.brokers[1], "its certificate is not that of node 3")
            assert len(cluster.metadata([])["brokers"]) == 2
            grant = ("--add", "--allow-principal", "User:CN=third,O=Acme", "--operation", "ClusterAction", "--cluster")
            assert milena("kafka-acls", *grant, "--bootstrap-server", cluster.bootstrap)[0] == 0
            until(lambda: len(cluster.metadata([])["brokers"]) == 3, broker.log.read_text)
        finally:
            broker.kill()


@pytest.mark.parametrize("protocol", ["SSL", "SASL_SSL"])
def test_any_certificate_of_the_authority_will_do_only_where_kafka_asks_for_no_login(tmp_path, protocol):
    protocols = {"listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CONTROLLER:{protocol}"}
    cluster, authority = encrypted(tmp_path, protocols, hosts="IP:127.0.0.1")
    broker = further_broker(cluster, authority.issue("third", hosts="IP:127.0.0.1"))
    with cluster:
        broker.launch()
        try:
            if protocol == "SSL":
                until(lambda: len(cluster.metadata([])["brokers"]) == 3, broker.log.read_text)
            else:
                await_line(cluster.brokers[1], "its certificate is not that of node 3")
                assert len(cluster.metadata([])["brokers"]) == 2
        finally:
            broker.kill()


def test_certificates_for_servers_will_do_unless_client_certificates_are_required(tmp_path):
    cluster, _ = encrypted(tmp_path, {}, hosts="IP:127.0.0.1", usage="serverAuth")
    with cluster:
        assert is_closed_to_strangers(cluster)
    broker = cluster.brokers[1]
    broker.settings["ssl.client.auth"] = "required"
    with pytest.raises(RuntimeError, match="this node's is for servers only"):
        broker.start()


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"ssl.truststore.location": ""}, "listener CONTROLLER is configured as protected, but the nodes cannot"),
        (AUTHORIZER | {"super.users": "admin"}, "super.users: "),
        ({"ssl.principal.mapping.rules": "RULE:("}, "ssl.principal.mapping.rules: "),
    ],
)
def test_start_and_check_refuse_the_same_settings(tmp_path, settings, reason):
    broker = encrypted(tmp_path, settings)[0].brokers[1]
    with pytest.raises(RuntimeError, match=reason):
        broker.start()
    code, words = milena("security", "check", *broker.milena_command()[2:])
    assert code == 1 and reason in words, words


def test_check_asks_the_running_node(tmp_path):
    cluster, _ = encrypted(tmp_path, UNCHECKED_NAMES)
    flags = cluster.brokers[1].milena_command()[2:]

    def stranger():
        ports = json.loads(milena("security", "check", "--format", "json", *flags)[1])["ports"]
        return next(port["stranger"] for port in ports if port["name"] == "nodes")

    with cluster:
        assert stranger() == "nothing"
        lower = ("--entity-type", "brokers", "--entity-default", "--add-config", "milena.peer.security=prefer")
        code, words = milena("kafka-configs", "--alter", *lower, "--bootstrap-server", cluster.bootstrap)
        assert code == 0, words
        until(lambda: stranger() == "everything", "the port is still called closed")


def test_check_takes_the_settings_that_a_start_script_gave(tmp_path):
    # A program of its own, so that the brokers of other tests are not found.
    program, script, port = tmp_path / "milena", tmp_path / "docker/run", free_port(2)
    shutil.copy(MILENA, program)
    script.parent.mkdir()
    script.symlink_to(program)
    variables = {"KAFKA_LOG_DIRS": str(tmp_path / "data"), "KAFKA_MILENA_HTTP_LISTENER": ""}
    listeners = f"KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:{port}"
    with subprocess.Popen([script, listeners], env=variables, stdout=subprocess.PIPE, text=True) as broker:
        try:
            assert any("Server started" in line for line in broker.stdout)
            command = [program, "security", "check", "--format", "json"]
            done = subprocess.run(command, env={"KAFKA_NODE_ID": "7"}, capture_output=True, timeout=60, check=False)
        finally:
            broker.kill()
    assert [it["address"] for it in json.loads(done.stdout)["ports"]] == [
        f"127.0.0.1:{it}" for it in (port, 8081, 8082)
    ]
