# suite: schemas, part tools, beside others
"""Which clients the ports for schemas and records admit, and when these ports are open."""

import os
import random
import socket
import ssl
import subprocess

import pytest
from harness import mirrors
from harness.apis import Api, record, registration, with_apis
from harness.broker import KIND, REPO, Broker, free_port
from harness.certificates import Authority
from harness.monitoring import milena
from harness.tokens import Issuer
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka has no such ports")


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    """It also has an open listener for a super user, which the ports must not use."""
    folder = tmp_path_factory.mktemp("guarded")
    node = with_apis(Broker(folder))
    node.issuer = Issuer(folder)
    (folder / "keys.json").write_text(node.issuer.key_set())
    listeners = f"PLAINTEXT://{node.address},SASL_PLAINTEXT://127.0.0.1:{free_port(1)}"
    node.settings |= {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:admin",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512,OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": f"file://{folder}/keys.json",
        "sasl.oauthbearer.expected.audience": "kafka",
    }
    with node:
        for user in ("admin", "writer", "reader", "leaver", "bound"):
            milena(node, "security", "user", "add", user, stdin=f"{user}-password\n")
        for user, *rights in (
            ["writer", "--producer"],
            ["reader", "--consumer", "--group", "g"],
            ["bound", "--producer", "--allow-host", "127.0.0.1"],
        ):
            milena(
                node,
                "kafka-acls",
                "--add",
                "--allow-principal",
                f"User:{user}",
                *rights,
                "--topic",
                "t",
                "--topic",
                "u",
            )
        yield node


def user(node, name, port="registry"):
    return Api(node, port, f"{name}:{name}-password")


def test_both_ports_need_a_valid_login(guarded):
    for port, path in (("registry", "/subjects"), ("rest", "/topics")):
        milena(guarded, "security", "user", "add", f"of-{port}", stdin=f"of-{port}-password\n")
        assert [Api(guarded, port, it).code("GET", path) for it in ("", "admin:wrong", "ANONYMOUS:")] == [40101] * 3
        tokens = [guarded.issuer.token("admin", aud="kafka", lasts=it) for it in (-600, 600)]
        assert [Api(guarded, port).code("GET", path, authorization=f"Bearer {it}") for it in tokens] == [40101, 200]
        assert user(guarded, f"of-{port}", port).get(path) == []
        milena(guarded, "security", "user", "remove", f"of-{port}")
        assert user(guarded, f"of-{port}", port).code("GET", path) == 40101


def test_subjects_have_the_acls_of_their_topics(guarded):
    admin, writer, reader = (user(guarded, it) for it in ("admin", "writer", "reader"))
    hidden, inner = admin.register("secret", '"int"'), admin.register("inner", record())
    outer = registration(
        "t-value",
        record({"name": "a", "type": "Order"}, name="O"),
        references=[{"name": "Order", "subject": "inner", "version": 1}],
    )
    assert "Describe on the topic inner" in writer.lines(*outer)[1][0]["message"]
    admin.ok(*outer)
    assert reader.get("/subjects") == [it["subject"] for it in reader.get("/schemas")] == ["t-value"]
    for request, wanted in [
        (outer, [200, 200]),
        (("GET", f"/schemas/ids/{inner}"), [200, 200]),
        (("GET", "/subjects/inner/versions/1"), [200, 200]),
        (registration("t-key", '"long"'), [40301, 200]),
    ]:
        assert [it.code(*request) for it in (reader, writer)] == wanted, request
    for request in [
        ("GET", f"/schemas/ids/{hidden}"),
        ("GET", "/subjects/secret/versions/latest"),
        ("GET", "/milena/export"),
        ("POST", "/milena/import", {"items": []}),
        ("PUT", "/config/t-value", {"compatibility": "NONE"}),
        ("PUT", "/config", {"compatibility": "NONE"}),
        ("DELETE", "/subjects/t-key"),
        ("DELETE", "/subjects/t-key?permanent=true"),
        ("PUT", "/mode/t-key", {"mode": "IMPORT"}),
    ]:
        assert [it.code(*request) for it in (writer, admin)] == [40301, 200], request
    assert any(
        "POST /subjects/t-key/versions" in it and "User:writer" in it for it in guarded.log.read_text().split("\n")
    )


def test_records_have_the_acls_of_their_caller(guarded):
    writer, reader, bound = (user(guarded, it, "rest") for it in ("writer", "reader", "bound"))
    assert [it.code("POST", "/topics/u/records", 1) for it in (writer, reader, bound)] == [200, 40301, 200]
    assert bound.code("POST", "/topics/u/records", 1, x_forwarded_for="192.0.2.1") == 40301
    assert [it.code("GET", "/topics/u/records?follow=false") for it in (writer, reader)] == [40301, 200]
    reader.ok("POST", "/consumers/g", {"name": "own"})
    assert [it.code("DELETE", "/consumers/g/instances/own") for it in (writer, reader)] == [40403, 204]


def test_certificate_names_a_user_of_the_registry_but_opens_no_records(tmp_path):
    authority = Authority(tmp_path)
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:CN=shop,O=Acme",
        "ssl.keystore.location": authority.issue("broker"),
        "ssl.truststore.location": authority.pem,
    }
    for port in ("registry", "rest"):
        settings |= {f"milena.{port}.security": "SSL", f"listener.name.{port}.ssl.client.auth": "requested"}
    tls = ssl.create_default_context(cafile=authority.pem)
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    with with_apis(Broker(tmp_path, settings)) as node:
        with pytest.raises(OSError):
            Api(node).get("/subjects")
        assert Api(node, tls=tls).code("GET", "/subjects") == 40101
        tls.load_cert_chain(authority.issue("shop"))
        assert (
            Api(node, tls=tls).register("s", '"int"') == 1
            and Api(node, "rest", tls=tls).code("GET", "/topics") == 40301
        )


def test_web_pages_are_refused_unless_they_are_named(tmp_path, monkeypatch):
    for prefix in ("SCHEMA_REGISTRY", "KAFKA_REST"):
        monkeypatch.setenv(f"{prefix}_ACCESS_CONTROL_ALLOW_ORIGIN", "https://ui.example")
    monkeypatch.setenv("SCHEMA_REGISTRY_HOST_NAME", "own.example")
    with with_apis(Broker(tmp_path)) as node:
        for api in (Api(node), Api(node, "rest")):
            for headers in (
                {"origin": "https://other.example"},
                {"host": "other.example"},
                {"sec_fetch_site": "cross-site"},
            ):
                assert api.code("GET", "/", **headers) == 40301
            assert {api.code("GET", "/", host=it) for it in ("schema-registry:8081", "a.b.svc", "own.example")} == {200}
            with api.open("OPTIONS", "/", origin="https://ui.example") as answer:
                assert answer.headers["access-control-allow-origin"] == "https://ui.example"


def own_loopback():
    """Other brokers of this run take the usual ports of 127.0.0.1."""
    return f"127.{random.randrange(1, 255)}.{random.randrange(255)}.{random.randrange(1, 255)}"


def is_open(host, port):
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


def test_taken_port_stops_only_a_broker_that_asked_for_it(tmp_path):
    host = own_loopback()
    with socket.create_server((host, 8081)):
        with Broker(tmp_path, {"milena.api.host": host}) as node:
            until(lambda: is_open(host, 8082))
        for variables, words in (
            ({"SCHEMA_REGISTRY_LISTENERS": f"http://{host}:8081"}, "milena.registry.listener: cannot listen"),
            ({"SCHEMA_REGISTRY_LISTENERS": f"https://{host}:8083"}, "milena.registry.security=SSL"),
            ({"KAFKA_REST_AUTHENTICATION_METHOD": "BASIC"}, "asks for a protection"),
        ):
            done = subprocess.run(
                node.milena_command(),
                env=os.environ | variables,
                capture_output=True,
                text=True,
                timeout=60,
                check=False,
            )
            assert done.returncode != 0 and words in done.stdout + done.stderr


def test_topic_of_another_registry_keeps_the_port_closed_until_its_import(tmp_path, monkeypatch):
    host = own_loopback()
    with Broker(tmp_path, {"milena.api.host": host}) as node:
        mirrors.create(node, "_schemas")
        milena(node, "produce", "_schemas", "-k", '{"keytype":"CONFIG"}', "-v", '{"compatibilityLevel":"FULL"}')
        with monkeypatch.context() as variables:
            variables.setenv("SCHEMA_REGISTRY_LISTENERS", f"http://{host}:8083")
            node.stop()
            node.start()
        assert "--from-topic" in milena(node, "schema", "register", "s", "-", stdin='"int"', code=1).stderr
        node.stop()
        node.start()
        assert "--from-topic" in milena(node, "schema", "register", "s", "-", stdin='"int"', code=1).stderr
        assert not is_open(host, 8081)
        milena(node, "schema", "import", "--from-topic")
        until(lambda: is_open(host, 8081))


def test_cluster_of_an_earlier_release_has_schemas_and_opens_no_port(tmp_path):
    subprocess.run(["tar", "-xzf", REPO / "tests/upgrades/stores/0.7.0.tar.gz", "-C", tmp_path], check=True)
    host, commands = (
        own_loopback(),
        [("schema", "register", "s", "-"), ("topic", "create", "t", "-c", "milena.schema.validation=id")],
    )
    with Broker(tmp_path / "broker", {"milena.api.host": host}) as node:
        for command in commands:
            milena(node, *command, stdin='"int"')
        assert not is_open(host, 8081) and not is_open(host, 8082)
