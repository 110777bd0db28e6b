# suite: permissions, part security, needs java, beside others
"""Delegation tokens: who gets, renews, ends and sees them, and logins by them. Apache Kafka 4.4.0 gives the same answers."""

import base64
import contextlib
import subprocess
import time

import pytest

from harness.broker import KIND, MILENA, Broker, free_port
from harness.delegation_tokens import Client
from harness.drivers import await_line
from harness.tools import Tools
from harness.waiting import until

SECURITY = "org.apache.kafka.common.security"
USERS = ("admin", "alice", "bob", "carol")
DISABLED, NOT_FOUND, OWNER_MISMATCH, NOT_ALLOWED, DENIED, EXPIRED, INVALID_TYPE = range(61, 68)
DAY_MS = 24 * 60 * 60 * 1000


class Node(Broker):
    """A broker with a listener for logins, whose users have their name and `-secret` as their password."""

    def __init__(self, directory, kind=None, **settings):
        super().__init__(directory, kind=kind)
        self.logins = f"127.0.0.1:{free_port(1)}"
        listeners = f"PLAINTEXT://{self.address},SASL_PLAINTEXT://{self.logins}"
        controller = f",CONTROLLER://127.0.0.1:{self.port + 1}" if self.kind == "apache" else ""
        users = " ".join(f'user_{user}="{user}-secret"' for user in USERS)
        jaas = "listener.name.sasl_plaintext.{}.sasl.jaas.config"
        self.settings = {
            "listeners": listeners + controller,
            "advertised.listeners": listeners,
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512,SCRAM-SHA-256",
            jaas.format("plain"): f"{SECURITY}.plain.PlainLoginModule required {users};",
            jaas.format("scram-sha-512"): f"{SECURITY}.scram.ScramLoginModule required;",
            jaas.format("scram-sha-256"): f"{SECURITY}.scram.ScramLoginModule required;",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS;User:admin",
        } | {name.replace("_", "."): value for name, value in settings.items()}

    def client(self, user):
        return Client(self.logins, user, f"{user}-secret")


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("tokens"), delegation_token_secret_key="a-secret") as running:
        yield running
        assert running.alive(), f"the broker died, see {running.log}"


@pytest.fixture
def clients(node):
    """A connection of each user."""
    with contextlib.ExitStack() as stack:
        yield {user: stack.enter_context(node.client(user)) for user in USERS}


def settled(ask, want):
    """Apache's brokers answer before they have applied a change."""
    until(ask, f"the answer {want}", meets=lambda got: got == want)


def test_token_has_the_life_that_settings_and_client_allow(clients):
    for asked_ms, expires_ms, ends_ms in ((-1, DAY_MS, 7 * DAY_MS), (2 * DAY_MS, DAY_MS, 2 * DAY_MS), (1000, 1000, 1000)):
        token = clients["alice"].create(max_lifetime_ms=asked_ms)
        issued, expires, ends = token["times"]
        assert (token["code"], token["owner"], len(token["hmac"])) == (0, "User:alice", 64)
        assert (expires - issued, ends - issued) == (expires_ms, ends_ms)


def test_owner_and_renewers_alone_change_a_token(clients):
    token = clients["alice"].create(["User:bob"])
    secret, (issued, _, ends) = token["hmac"], token["times"]
    settled(lambda: clients["carol"].renew(secret), (OWNER_MISMATCH, 0))
    assert clients["carol"].expire(secret) == (OWNER_MISMATCH, 0)
    assert clients["alice"].renew(b"other") == clients["alice"].expire(b"other") == (NOT_FOUND, 0)
    for user in ("alice", "bob"):
        code, expires = clients[user].renew(secret, 1000 * DAY_MS)
        assert code == 0 and issued + DAY_MS <= expires <= issued + DAY_MS + 60_000
    assert clients["bob"].expire(secret, 1000 * DAY_MS) == (0, ends)
    code, expires = clients["bob"].expire(secret)
    assert code == 0 and issued <= expires <= issued + 60_000
    settled(lambda: clients["alice"].renew(secret), (NOT_FOUND, 0))


def test_expired_token_stays_expired(clients, node):
    token = clients["alice"].create(max_lifetime_ms=3000)
    settled(lambda: clients["alice"].renew(token["hmac"]), (0, token["times"][2]))
    time.sleep(3.2)
    assert clients["alice"].renew(token["hmac"]) == clients["alice"].expire(token["hmac"], 1000) == (EXPIRED, 0)
    if KIND == "apache":
        # Its session is over as soon as it begins.
        assert Client(node.logins, token=(token["id"], token["hmac"])).lifetime_ms == 0
    else:
        with pytest.raises(PermissionError, match="invalid credentials"):
            Client(node.logins, token=(token["id"], token["hmac"]))


def test_tokens_for_others_and_renewers_of_other_types_are_refused(clients):
    assert clients["alice"].create_for("User:bob") == DENIED
    assert clients["alice"].create_for("User:alice") == clients["admin"].create_for("User:bob") == 0
    refused = clients["alice"].create(["Group:bob"])
    assert refused == {"code": INVALID_TYPE, "owner": "User:alice", "times": [-1] * 3, "id": "", "hmac": b""}


def test_clients_see_the_tokens_that_concern_them(clients):
    token = clients["carol"].create(["User:bob"])
    want = ("User:carol", token["times"], token["id"], token["hmac"], ["User:bob"])
    settled(lambda: clients["carol"].describe(["User:carol"]), (0, [want]))
    for user, owners, is_seen in (
        ("bob", None, True),
        ("bob", ["User:carol"], True),
        ("bob", ["User:alice"], False),
        ("alice", None, False),
        ("alice", ["User:carol"], False),
        ("admin", None, True),
        ("carol", [], False),
    ):
        code, tokens = clients[user].describe(owners)
        assert (code, want in tokens) == (0, is_seen), (user, owners)


def refusals(client):
    """The codes of all four requests."""
    refused = client.create()
    return refused["code"], refused["times"], client.renew(b"x"), client.expire(b"x"), client.describe()


def test_clients_without_a_password_of_their_own_get_no_tokens(node, clients):
    not_allowed = (NOT_ALLOWED, [-1] * 3, (NOT_ALLOWED, -1), (NOT_ALLOWED, -1), (NOT_ALLOWED, []))
    with Client(node.address) as stranger:
        assert refusals(stranger) == not_allowed
    token = clients["alice"].create()
    time.sleep(0.5)
    with Client(node.logins, token=(token["id"], token["hmac"])) as holder:
        assert DAY_MS - 60_000 < holder.lifetime_ms <= DAY_MS
        assert refusals(holder) == not_allowed
    with pytest.raises(PermissionError, match="invalid credentials"):
        Client(node.logins, token=(token["id"], bytes([token["hmac"][0] ^ 1]) + token["hmac"][1:]))


def test_without_a_secret_there_are_no_tokens(tmp_path):
    with Node(tmp_path) as node:
        with node.client("alice") as client:
            assert refusals(client) == (DISABLED, [0] * 3, (DISABLED, 0), (DISABLED, 0), (DISABLED, []))
        with Client(node.address) as stranger:
            assert stranger.create()["code"] == NOT_ALLOWED


@pytest.mark.skipif(KIND == "apache", reason="it ends no connections")
def test_controller_removes_expired_tokens_and_their_connections_end(tmp_path):
    settings = {"delegation_token_secret_key": "a-secret", "delegation_token_expiry_check_interval_ms": "500"}
    with Node(tmp_path, **settings) as node, node.client("alice") as alice:
        token = alice.create(max_lifetime_ms=1000)
        with Client(node.logins, token=(token["id"], token["hmac"])) as holder:
            settled(lambda: alice.renew(token["hmac"])[0], NOT_FOUND)
            assert holder.closed()
        await_line(node, "delegation token removed: it has expired")


def test_connection_ends_with_its_token_before_the_token_is_removed(node):
    with node.client("alice") as alice:
        token = alice.create()
        with Client(node.logins, token=(token["id"], token["hmac"])) as holder:
            assert alice.expire(token["hmac"], 500)[0] == 0
            assert KIND == "apache" or holder.closed()


def properties(path, module, options):
    mechanism = "PLAIN" if module.startswith("Plain") else "SCRAM-SHA-256"
    jaas = f"{SECURITY}.{mechanism.lower()[:5]}.{module} required {options};"
    path.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.jaas.config={jaas}\n")
    return path


@pytest.mark.full
def test_tools_make_a_token_and_java_writes_by_it(node, topic, tmp_path):
    user = properties(tmp_path / "user", "PlainLoginModule", 'username="admin" password="admin-secret"')
    apache = Tools()

    def ours(*arguments):
        return subprocess.run([MILENA, *arguments], check=True, capture_output=True, text=True, timeout=60).stdout

    for run in (apache.run, ours)[: 1 if KIND == "apache" else 2]:
        at = ("--bootstrap-server", node.logins, "--command-config")
        made = run("kafka-delegation-tokens", *at, user, "--create", "--max-life-time-period", "-1", "--renewer-principal", "User:bob")
        name, secret, *others = made.splitlines()[-1].split()
        assert len(base64.b64decode(secret)) == 64 and others[:3] == ["User:admin", "User:admin", "[User:bob]"]
        time.sleep(0.5)
        token = properties(tmp_path / "token", "ScramLoginModule", f'username="{name}" password="{secret}" tokenauth="true"')
        apache.run("kafka-producer-perf-test", "--topic", topic, "--num-records", "5", "--record-size", "9", "--throughput", "-1",
                   "--bootstrap-server", node.logins, "--command-config", token)  # fmt: skip
        assert f"{topic}:0:" in run("kafka-get-offsets", *at, token, "--topic", topic)
        run("kafka-delegation-tokens", *at, user, "--expire", "--expiry-time-period", "-1", "--hmac", secret)
        assert name not in run("kafka-delegation-tokens", *at, user, "--describe")
