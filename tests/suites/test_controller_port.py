# suite: node_port, part cluster, needs java, beside others
"""Tools with --bootstrap-controller (KIP-919) are served where the port for other nodes has no protection."""

import pytest
from harness.broker import KIND, MILENA, free_port
from harness.cluster import Cluster, Isolated
from harness.commands import run
from harness.monitoring import PATIENT, milena
from harness.tools import Tools
from harness.waiting import until
from harness.wire import Peer, Refused

pytestmark = pytest.mark.skipif(KIND == "apache", reason="the port is Milena's")

OPEN_ON_PURPOSE = {"milena.peer.security": "off"}
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
TOPIC, BROKER, CONTROLLERS = 2, 4, 2
CLUSTER_AUTHORIZATION_FAILED, INVALID_CONFIG, BROKER_ID_NOT_REGISTERED, UNSUPPORTED_ENDPOINT_TYPE = 31, 40, 102, 115


def port_of(cluster, node=1):
    return f"127.0.0.1:{cluster.brokers[node].port + 1}"


def describe(address):
    with Peer(address) as peer:
        return peer.ask("DescribeCluster", 1, endpoint_type=CONTROLLERS)


def alter(address, kind, name, setting, value):
    configs = [{"name": setting, "config_operation": 0, "value": value}]
    resource = {"resource_type": kind, "resource_name": name, "configs": configs}
    with Peer(address) as peer:
        return peer.ask("IncrementalAlterConfigs", 1, resources=[resource])["responses"][0]["error_code"]


def test_controller_describes_the_quorum_and_alters_a_broker_that_is_down(tmp_path):
    with Isolated(tmp_path, PATIENT, brokers=1, controllers=1) as cluster:
        broker, at = cluster.brokers[1], cluster.controllers[101].address
        cluster.create("t", 1, 1)
        broker.stop()
        said = run(*Tools().command("kafka-metadata-quorum", "--bootstrap-controller", at, "describe", "--status"))
        assert "LeaderId:               101" in said.stdout
        assert alter(at, BROKER, "1", "max.connections.per.ip", "77") == 0
        assert alter(at, TOPIC, "t", "max.message.bytes", "7777") == 0
        assert alter(at, BROKER, "9", "max.connections.per.ip", "77") == BROKER_ID_NOT_REGISTERED
        assert alter(at, TOPIC, "t", "retention.ms", "1") == INVALID_CONFIG
        assert alter(at, BROKER, "1", "log.retention.ms", "-1") == 0
        assert alter(at, BROKER, "1", "cordoned.log.dirs", "*") == INVALID_CONFIG
        broker.start()
        shown = ("kafka-configs", "--bootstrap-server", broker.address, "--describe")
        assert "max.connections.per.ip=77" in run(MILENA, *shown, "--broker", 1).stdout
        assert "max.message.bytes=7777" in run(MILENA, *shown, "--topic", "t").stdout
        assert alter(broker.address, TOPIC, "t", "milena.protected", "true") == 0
        assert alter(at, BROKER, "1", "log.retention.ms", str(10**12)) == INVALID_CONFIG


def test_controller_without_a_majority_is_not_called_active(tmp_path):
    with Cluster(tmp_path, PATIENT, count=2) as cluster:
        active = until(lambda: describe(port_of(cluster))["controller_id"], meets=lambda it: it > 0)
        cluster.brokers[3 - active].kill()
        until(lambda: describe(port_of(cluster, active))["controller_id"] == -1)
        cluster.brokers[active].kill()


def test_client_of_a_controller_needs_permissions(tmp_path):
    with Cluster(tmp_path, AUTHORIZER | OPEN_ON_PURPOSE, count=1) as cluster:
        assert describe(port_of(cluster))["error_code"] == CLUSTER_AUTHORIZATION_FAILED
        assert alter(port_of(cluster), BROKER, "", "max.connections.per.ip", "1") == CLUSTER_AUTHORIZATION_FAILED


def test_controller_without_an_authorizer_serves_no_client_once_there_are_acls(tmp_path):
    cluster = Isolated(tmp_path, PATIENT, brokers=1, controllers=1)
    broker, at = cluster.brokers[1], cluster.controllers[101].address
    broker.settings |= AUTHORIZER | OPEN_ON_PURPOSE | {"super.users": "User:ANONYMOUS"}
    with cluster:
        assert describe(at)["controller_id"] == 101
        milena(broker, "kafka-acls", "--add", "--allow-principal", "User:shop", "--producer", "--topic", "orders")
        until(lambda: describe(at)["error_code"] == UNSUPPORTED_ENDPOINT_TYPE)
        with pytest.raises(Refused):
            alter(at, BROKER, "", "max.connections.per.ip", "1")


def test_controller_without_an_authorizer_serves_no_client_beside_a_listener_with_logins(tmp_path):
    cluster = Isolated(tmp_path, PATIENT, brokers=1, controllers=1)
    broker = cluster.brokers[1]
    listeners = f"PLAINTEXT://{broker.address},SASL_PLAINTEXT://127.0.0.1:{free_port(1)}"
    broker.settings |= OPEN_ON_PURPOSE | {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
    }
    with cluster:
        assert describe(cluster.controllers[101].address)["error_code"] == UNSUPPORTED_ENDPOINT_TYPE


@pytest.mark.parametrize("protocol", ["PLAINTEXT", "SASL_PLAINTEXT"])
def test_apaches_tool_learns_at_once_that_a_protected_port_serves_no_clients(tmp_path, protocol):
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";'
    (tmp_path / "client").write_text(f"security.protocol={protocol}\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n")
    tool = Tools().command("kafka-metadata-quorum", "--command-config", tmp_path / "client")
    with Cluster(tmp_path, {"milena.peer.secret": "a secret of the nodes of this test"}, count=1) as cluster:
        said = run(*tool, "--bootstrap-controller", port_of(cluster), "describe", "--status", code=1)
        with pytest.raises(Refused):
            alter(port_of(cluster), BROKER, "", "max.connections.per.ip", "1")
    assert "use --bootstrap-server" in said.stderr and "Timeout" not in said.stderr
