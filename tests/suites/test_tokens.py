# suite: permissions, part security, needs java, beside others
"""Logins with signed tokens (OAUTHBEARER): real clients, renewed keys, and tokens that anybody could make."""

import contextlib
import subprocess
import time
from http.client import HTTPConnection

import confluent_kafka
import kafka
import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from kafka.net.sasl.oauth import AbstractTokenProvider

from harness.broker import KIND, MILENA, Broker, free_port
from harness.certificates import Authority
from harness.drivers import await_line
from harness.tokens import Issuer, Server
from harness.tools import Tools
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka wants the addresses of keys in options of its Java machine")

MODULE = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"


class Tokens:
    """A broker with two listeners: the keys of FILE are in a file, those of WEB come from a server."""

    def __init__(self, directory):
        self.directory = directory
        authority = Authority(directory)
        self.ca, self.issuer, self.stranger = authority.pem, Issuer(directory), Issuer(directory, "stranger")
        self.server = Server(self.issuer, authority.issue("server"))
        self.keys = directory / "keys.json"
        self.keys.write_text(self.issuer.key_set())
        first = free_port(2)
        self.ports = {"FILE": first, "WEB": first + 1}
        listeners = ",".join(f"{name}://127.0.0.1:{port}" for name, port in self.ports.items())
        key = "sasl.oauthbearer.jwks.endpoint.url"
        settings = {
            "listeners": listeners,
            "advertised.listeners": listeners,
            "listener.security.protocol.map": "FILE:SASL_PLAINTEXT,WEB:SASL_PLAINTEXT",
            "inter.broker.listener.name": "FILE",
            "sasl.enabled.mechanisms": "OAUTHBEARER",
            key: f"file://{self.keys}",
            f"listener.name.web.oauthbearer.{key}": f"{self.server.address}/keys",
            "listener.name.web.oauthbearer.sasl.jaas.config": f'{MODULE} required ssl.truststore.location="{self.ca}";',
            "sasl.oauthbearer.expected.audience": "other,kafka",
            "sasl.oauthbearer.expected.issuer": "https://id.example",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:shop",
        }
        self.broker = Broker(directory / "broker", settings)

    def client(self, token, listener="FILE"):
        """The settings of librdkafka. `token` makes a new one for each login."""
        return {
            "bootstrap.servers": f"127.0.0.1:{self.ports[listener]}",
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "OAUTHBEARER",
            "oauth_cb": lambda _: (token(), time.time() + 600),
            "log_level": 0,
        }

    def properties(self, name, listener="FILE", jaas="", **settings):
        """A file for Java's clients and for ours."""
        settings = {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "OAUTHBEARER",
            "sasl.login.callback.handler.class": "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
            "sasl.jaas.config": f"{MODULE} required {jaas};",
        } | {key.replace("_", "."): value for key, value in settings.items()}
        path = self.directory / f"{name}.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        return "--bootstrap-server", f"127.0.0.1:{self.ports[listener]}", "--command-config", path


@pytest.fixture(scope="module")
def tokens(tmp_path_factory):
    started = Tokens(tmp_path_factory.mktemp("tokens"))
    with started.broker:
        yield started
        assert started.broker.alive(), f"the broker died, see {started.broker.log}"
    started.server.close()


@pytest.mark.parametrize("listener", ("FILE", "WEB"))
def test_clients_log_in_with_a_token(tokens, topic, listener):
    client = tokens.client(lambda: tokens.issuer.token("shop"), listener)
    errors = []
    producer = confluent_kafka.Producer(client)
    producer.produce(topic, b"from librdkafka", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(15) == 0 and errors == [None]

    class Provider(AbstractTokenProvider):
        def token(self):
            return tokens.issuer.token("shop")

    protocol = {"security_protocol": "SASL_PLAINTEXT", "sasl_mechanism": "OAUTHBEARER", "sasl_oauth_token_provider": Provider()}
    with kafka.KafkaProducer(bootstrap_servers=client["bootstrap.servers"], **protocol) as python:
        assert python.send(topic, b"from kafka-python").get(timeout=15).offset == 1


def test_tools_fetch_their_token_from_a_file_or_for_a_secret(tokens, topic, monkeypatch):
    file = tokens.directory / "token"
    file.write_text(tokens.issuer.token("shop") + "\n")
    in_file, server = f"file://{file}", f"{tokens.server.address}/token"
    trusted = f'ssl.truststore.type="PEM" ssl.truststore.location="{tokens.ca}"'
    secret = f'clientId="shop" clientSecret="client-secret" scope="read write" {trusted}'
    files = tokens.properties("file", sasl_oauthbearer_token_endpoint_url=in_file)
    secrets = tokens.properties("secret", "WEB", secret, sasl_oauthbearer_token_endpoint_url=server)
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={in_file},{server}")
    admin = AdminClient(tokens.client(lambda: tokens.issuer.token("shop")))
    # librdkafka asks for the token only in a call that waits.
    admin.list_topics(timeout=10)
    admin.create_topics([NewTopic(topic, 1, 1)])[topic].result(15)
    for at in (files, secrets):
        done = subprocess.run([MILENA, "kafka-topics", "--list", *at], capture_output=True, text=True, timeout=30, check=False)
        assert topic in done.stdout.split(), done.stderr
        assert topic in Tools().run("kafka-topics", "--list", *at).split()
    assert {"grant_type": ["client_credentials"], "scope": ["read write"]} in tokens.server.asked

    wrong = tokens.properties("wrong", "WEB", secret.replace("client-secret", "guess"), sasl_oauthbearer_token_endpoint_url=server)
    done = subprocess.run([MILENA, "kafka-topics", "--list", *wrong], capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 1 and "401" in done.stderr and "guess" not in done.stderr, done.stderr


def test_tokens_that_prove_nothing_are_refused(tokens):
    issuer = tokens.issuer
    for token, reason in (
        (issuer.token("shop", "none"), "the token is not signed"),
        (issuer.token("shop", "HS256"), 'the token is signed by "HS256"'),
        (issuer.token("shop", lasts=-60), "the token has expired"),
        (issuer.token("shop", iss="https://other.example"), 'the token is of the issuer "https://other.example"'),
        (issuer.token("shop", aud="billing"), 'the token is for "billing"'),
        (tokens.stranger.token("shop"), 'the key set has no key "stranger"'),
    ):
        errors = []
        client = confluent_kafka.Producer(tokens.client(lambda token=token: token) | {"error_cb": errors.append})
        # Sooner than a time-out of the login would cause an error.
        until(lambda: client.poll(0.1) or errors, "an error at the client", within=10)
        assert errors[0].code() == confluent_kafka.KafkaError._AUTHENTICATION and '{"status":"invalid_token"}' in errors[0].str()
        await_line(tokens.broker, reason)


def test_session_ends_with_the_token_unless_the_client_shows_another(tokens):
    made = []

    def token():
        made.append(tokens.issuer.token("shop", lasts=6))
        return made[-1]

    # The client asks for tokens early, so that it has a fresh one for its next login also on a busy machine.
    client = tokens.client(token) | {"oauth_cb": lambda _: (token(), time.time() + 2)}
    disconnected = []
    admin = AdminClient(client | {"error_cb": disconnected.append})
    end = time.monotonic() + 8
    while time.monotonic() < end:
        admin.list_topics(timeout=5)
        time.sleep(0.2)
    assert len(made) > 1 and not disconnected


def test_keys_are_renewed_and_survive_their_server(tokens):
    later = Issuer(tokens.directory, "later")
    old, new = tokens.issuer, later
    tokens.server.issuer = new
    try:
        # The broker asks for the keys when it sees the new one, and the client does not notice.
        AdminClient(tokens.client(lambda: new.token("shop"), "WEB")).list_topics(timeout=10)
    finally:
        tokens.server.close()
    AdminClient(tokens.client(lambda: new.token("shop"), "WEB")).list_topics(timeout=10)
    with pytest.raises(confluent_kafka.KafkaException):
        AdminClient(tokens.client(lambda: old.token("shop"), "WEB")).list_topics(timeout=5)


def test_listener_without_keys_does_not_start(tmp_path):
    listeners = f"SASL_PLAINTEXT://127.0.0.1:{free_port(1)}"
    settings = {"listeners": listeners, "advertised.listeners": listeners, "sasl.enabled.mechanisms": "OAUTHBEARER"}
    broker = Broker(tmp_path, settings)
    with pytest.raises(RuntimeError, match="sasl.oauthbearer.jwks.endpoint.url=https://HOST/PATH"):
        broker.start()


def test_provider_without_tls_is_reached_through_a_proxy_once_it_is_allowed(tmp_path, monkeypatch):
    # The server answers every path, so it can stand in for the proxy too.
    proxy, keys = Server(Issuer(tmp_path), None), "http://id.example/keys"
    listeners = f"SASL_PLAINTEXT://127.0.0.1:{free_port(1)}"
    settings = {"listeners": listeners, "advertised.listeners": listeners, "sasl.enabled.mechanisms": "OAUTHBEARER"}
    settings["sasl.oauthbearer.jwks.endpoint.url"] = keys
    java = f"-Dhttp.proxyHost=127.0.0.1 -Dhttp.proxyPort={proxy.server.server_port}"
    monkeypatch.setenv("KAFKA_OPTS", java)
    with pytest.raises(RuntimeError, match="milena.oauthbearer.allow.http=true"):
        Broker(tmp_path / "refused", settings).start()
    allowed = {"milena.oauthbearer.allow.http": "true"}
    for name, more, options in (("setting", allowed, ""), ("listed", {}, f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={keys}")):
        monkeypatch.setenv("KAFKA_OPTS", f"{java} {options}")
        with Broker(tmp_path / name, settings | more) as broker:
            await_line(broker, "keys for tokens come without encryption")
            await_line(broker, "keys for tokens read")
        flags = [f"--set={key}={value}" for key, value in (settings | more).items()]
        done = subprocess.run([MILENA, "security", "check", *flags], capture_output=True, text=True, timeout=30, check=False)
        assert done.returncode == 1 and f"{keys} without encryption" in " ".join(done.stdout.split()), done.stdout
    assert proxy.asked == [keys, keys]
    proxy.close()


def test_broker_is_not_ready_until_it_has_had_keys(tmp_path):
    server = Server(Issuer(tmp_path), (authority := Authority(tmp_path)).issue("server"))
    listeners, http = f"SASL_PLAINTEXT://127.0.0.1:{free_port(1)}", f"127.0.0.1:{free_port(1)}"
    jaas = f'{MODULE} required ssl.truststore.location="{authority.pem}";'
    settings = {"listeners": listeners, "advertised.listeners": listeners, "sasl.enabled.mechanisms": "OAUTHBEARER"}
    settings |= {"milena.http.listener": http, "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config": jaas}

    def readiness():
        with contextlib.closing(HTTPConnection(http, timeout=10)) as connection:
            connection.request("GET", "/readyz")
            answer = connection.getresponse()
            return answer.status, answer.read().decode()

    settings["sasl.oauthbearer.jwks.endpoint.url"] = f"{server.address}/keys"
    with Broker(tmp_path / "broker", settings):
        until(lambda: readiness()[0] == 200, readiness)
        server.close()
        assert readiness()[0] == 200
    with Broker(tmp_path / "new", settings) as broker:
        await_line(broker, "keys for tokens cannot be read")
        until(lambda: "starting" not in readiness()[1], readiness)
        status, words = readiness()
        assert status == 503 and "listener SASL_PLAINTEXT has no keys for tokens yet" in words


def test_audience_and_issuer_are_left_unverified_only_as_the_settings_say(tmp_path):
    tokens = Tokens(tmp_path)
    settings = tokens.broker.settings
    settings["sasl.oauthbearer.allow.unverified.audience"] = "true"
    settings["listener.name.web.sasl.oauthbearer.expected.audience"] = settings.pop("sasl.oauthbearer.expected.audience")
    file = tmp_path / "token"
    file.write_text(tokens.issuer.token("shop", aud="payroll"))

    def milena(*words):
        return subprocess.run([MILENA, *words], capture_output=True, text=True, timeout=30, check=False)

    def checked():
        return milena("security", "check", *(f"--set={key}={value}" for key, value in settings.items()))

    with contextlib.closing(tokens.server), tokens.broker:
        for listener, want in (("FILE", 0), ("WEB", 1)):
            at = tokens.properties("client", listener, sasl_oauthbearer_token_endpoint_url=f"file://{file}")
            assert milena("kafka-topics", "--list", *at).returncode == want
            assert (f"listener {listener} accepts tokens that were issued for other" in checked().stdout) == (want == 0)
    del settings["sasl.oauthbearer.expected.issuer"]
    for value, is_refused in (("true", False), ("false", True)):
        settings["sasl.oauthbearer.allow.unverified.issuer"] = value
        assert ("no issuer is named" in checked().stderr) == is_refused
