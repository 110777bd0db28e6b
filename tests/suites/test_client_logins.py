# suite: client_logins, part security, beside others
"""Every real client, by every way to prove who it is."""

import pytest

from harness.broker import KIND, Broker, free_port
from harness.certificates import Authority
from harness.drivers import DRIVERS, Driver, lately
from harness.tokens import Issuer

pytestmark = pytest.mark.skipif(KIND == "apache", reason="the first user comes from a setting of Milena's")

MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER")
# The driver of Rust's rdkafka is built without TLS.
CLIENTS = [driver for driver in DRIVERS if driver.name != "rdkafka"]


@pytest.fixture(scope="module")
def secure(tmp_path_factory):
    """A broker that allows everything to `shop` and nothing to others. `ways` has addresses and variables of drivers."""
    directory, first = tmp_path_factory.mktemp("logins"), free_port(3)
    authority, issuer = Authority(directory), Issuer(directory)
    (directory / "keys.json").write_text(issuer.key_set())
    at = {name: f"localhost:{first + i}" for i, name in enumerate(("SSL", "SASL_SSL", "OLD"))}
    listeners = ",".join(f"{name}://{address}" for name, address in at.items())
    settings = {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "SSL:SSL,SASL_SSL:SASL_SSL,OLD:SASL_SSL",
        "ssl.keystore.location": authority.issue("broker"),
        "ssl.truststore.location": authority.pem,
        "ssl.client.auth": "required",
        "ssl.principal.mapping.rules": "RULE:^CN=(.*),O=Acme$/$1/",
        "listener.name.old.ssl.enabled.protocols": "TLSv1.2",
        "listener.name.old.ssl.client.auth": "required",
        "sasl.enabled.mechanisms": ",".join(MECHANISMS),
        "sasl.oauthbearer.jwks.endpoint.url": f"file://{directory}/keys.json",
        "sasl.oauthbearer.expected.audience": "kafka",
        "sasl.oauthbearer.expected.issuer": "https://id.example",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "auto.create.topics.enable": "false",
        "milena.bootstrap.user": "shop:shop-secret",
    }
    identity = {"CA": authority.pem, "IDENTITY": authority.issue_without_extensions("shop")}
    logins = {
        name: {"CA": authority.pem, "MECHANISM": name, "USER": "shop", "SECRET": "shop-secret"} for name in MECHANISMS
    }
    logins["OAUTHBEARER"]["SECRET"] = issuer.token("shop", lasts=3600, scope="kafka")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KAFKA_CREATE_TOPICS", ",".join(f"{client}:1:1" for client in CLIENTS))
        broker = Broker(directory, settings)
        broker.start()
    try:
        broker.ways = {name: (at["SASL_SSL"], login) for name, login in logins.items()}
        broker.ways |= {
            "certificate": (at["SSL"], identity),
            "TLS 1.2": (at["OLD"], logins["SCRAM-SHA-512"] | identity),
        }
        yield broker
    finally:
        broker.stop()


@pytest.mark.parametrize("client", CLIENTS, ids=str)
def test_client_writes_by_every_login_and_reads_over_tls_1_2(secure, client):
    if not client.available():
        pytest.skip(f"{client} is not installed")

    def run(way, command, *arguments):
        address, variables = secure.ways[way]
        environment = client.environment | {f"DRIVER_{name}": str(value) for name, value in variables.items()}
        return Driver(f"{client} by {way}", client.command, environment=environment).run(
            command, address, client.name, *arguments
        )

    # kcat cannot be given a signed token.
    ways = [way for way in ("certificate", *MECHANISMS) if (client.name, way) != ("kcat", "OAUTHBEARER")]
    for way in ways:
        run(way, "produce", "none", "all", 0, 1, lately())
    read = run("TLS 1.2", "consume", len(ways))
    assert [(it["offset"], it["key"]) for it in read] == [(offset, "key-0") for offset in range(len(ways))]
