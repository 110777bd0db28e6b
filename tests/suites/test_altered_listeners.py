# suite: tls, part security, beside others
"""Settings of listeners that are altered at run time take effect or are refused. Stored ones do no harm."""

import contextlib
import functools
import os
import socket
import ssl
import time

import pytest
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ConfigSource
from harness.apis import Api, with_apis
from harness.broker import KIND, Broker
from harness.certificates import PASSWORD, Authority
from harness.cluster import Cluster
from harness.commands import run
from harness.drivers import await_line
from harness.monitoring import PATIENT, milena
from harness.releases import BELOW_FLOOR, released
from harness.waiting import until
from harness.wire import Peer, batch

pytestmark = pytest.mark.skipif(KIND == "apache", reason="reads Milena's log and refusals")

OWN = "listener.name.ssl."
LOCATION = f"{OWN}ssl.keystore.location"


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path / "tls")


def issue(authority, file, **options):
    return authority.issue("broker", authority.directory / file, **options)


def encrypt(broker, key):
    """Adds the listener SSL, at the broker's second port."""
    listeners = f"PLAINTEXT://{broker.address},SSL://127.0.0.1:{broker.port + 1}"
    broker.settings |= {"listeners": listeners, "advertised.listeners": listeners, "ssl.keystore.location": key}
    return broker


def admin_of(broker):
    return AdminClient({"bootstrap.servers": broker.address, "log_level": 0})


def expired(authority, key):
    """The same key with a certificate that has just ended."""
    request = run("openssl", "req", "-new", "-key", key, "-subj", "/O=Acme/CN=broker").stdout
    ended = run(
        "openssl", "x509", "-req", "-CA", authority.pem, "-CAkey", authority.key, "-days", 0, stdin=request
    ).stdout
    file = key.with_name("expired.pem")
    file.write_text(run("openssl", "pkey", "-in", key).stdout + ended)
    return file


def alter(broker, settings, node=1, **options):
    """Sets these, and deletes those that are None. Returns the text of a refusal."""
    entries = [
        ConfigEntry(name, value and str(value), incremental_operation=AlterConfigOpType["SET" if value else "DELETE"])
        for name, value in settings.items()
    ]
    admin, resource = admin_of(broker), ConfigResource("broker", str(node), incremental_configs=entries)
    try:
        return admin.incremental_alter_configs([resource], **options)[resource].result()
    except KafkaException as error:
        assert error.args[0].code() == KafkaError.INVALID_REQUEST, error
        return error.args[0].str()


def altered(broker):
    """What DescribeConfigs shows as set at run time."""
    admin, resource = admin_of(broker), ConfigResource("broker", "1")
    entries = admin.describe_configs([resource])[resource].result().values()
    return {it.name: it.value for it in entries if it.source == ConfigSource.DYNAMIC_BROKER_CONFIG.value}


def shows(broker, key):
    """Whether a new client of the second port gets the certificate of this file."""
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with context.wrap_socket(socket.create_connection(("127.0.0.1", broker.port + 1), 60)) as client:
        return ssl.DER_cert_to_PEM_cert(client.getpeercert(True)) in key.read_text()


def test_key_store_under_a_new_name_is_used_until_it_is_deleted(tmp_path, authority):
    old, new, inline = (issue(authority, f"{name}.pem") for name in ("old", "new", "inline"))
    with encrypt(Broker(tmp_path), old) as broker:
        store = {LOCATION: authority.pkcs12(new), f"{OWN}ssl.keystore.password": PASSWORD}
        assert alter(broker, store, validate_only=True) is None
        assert shows(broker, old) and altered(broker) == {}
        assert alter(broker, store) is None
        until(lambda: shows(broker, new))
        assert altered(broker)[LOCATION] == str(store[LOCATION])
        broker.stop()
        broker.start()
        assert shows(broker, new)

        # An empty name takes the place of the file in the broker's own settings.
        texts = {f"{OWN}ssl.keystore.{name}": inline.read_text() for name in ("key", "certificate.chain")}
        assert alter(broker, texts | {LOCATION: " "}) is None
        until(lambda: shows(broker, inline))
        assert alter(broker, dict.fromkeys(store | texts)) is None
        until(lambda: shows(broker, old))


def test_change_without_effect_is_refused_with_the_cause(tmp_path, authority):
    old, pipe = issue(authority, "old.pem"), tmp_path / "pipe"
    os.mkfifo(pipe)
    with encrypt(Broker(tmp_path, {"ssl.truststore.location": authority.pem}), old) as broker:
        for name, value, cause in (
            (LOCATION, tmp_path / "missing", "missing: cannot be read: No such file"),
            (LOCATION, pipe, "no regular file"),
            (LOCATION, authority.pem, "contains no private key"),
            (LOCATION, authority.pkcs12(old), "needs a password"),
            (LOCATION, expired(authority, old), "has expired"),
            (LOCATION, authority.issue("other"), "has another subject"),
            (LOCATION, issue(authority, "fewer.pem", hosts="DNS:localhost"), "lacks alternative names"),
            (f"{OWN}ssl.truststore.location", old, "overwrite the file in use"),
            (f"{OWN}ssl.client.auth", "required", "restart the broker"),
            ("sasl.enabled.mechanisms", "PLAIN", "restart the broker"),
            ("listener.name.tls.ssl.keystore.location", old, "name one of the encrypted listeners: ssl"),
        ):
            assert cause in str(alter(broker, {name: value, "log.retention.ms": 5000})), name
            # The older API, which replaces all settings.
            with Peer(broker.address) as peer:
                resource = {"resource_type": 4, "resource_name": "1", "configs": [{"name": name, "value": str(value)}]}
                peer.send("AlterConfigs", 2, resources=[resource], validate_only=False)
                assert cause in str(peer.receive("AlterConfigs", 2)), name
        assert shows(broker, old) and altered(broker) == {}
        same = {LOCATION: str(old), f"{OWN}ssl.truststore.location": str(authority.pem)}
        assert alter(broker, same) is None
        assert altered(broker) == same


@pytest.mark.parametrize("release", [None, pytest.param(BELOW_FLOOR, marks=pytest.mark.full)])
def test_stored_values_that_cannot_be_used_are_ignored(tmp_path, authority, release):
    old = issue(authority, "old.pem")
    # A broker without TLS stores these unchecked, as earlier releases stored all.
    stored = {LOCATION: tmp_path / "missing", f"{OWN}ssl.client.auth": "required"}
    stored |= {f"{OWN}max.connections": "0", "sasl.enabled.mechanisms": "PLAIN"} if release else {}
    with Broker(tmp_path, binary=release and released(release)) as broker:
        assert alter(broker, stored) is None
    broker.binary = None
    with encrypt(broker, old):
        assert shows(broker, old) and altered(broker) == {}
        await_line(broker, "missing: cannot be read")
        for name, value in stored.items():
            await_line(broker, f"{name} was set at run time and is ignored")
            assert name in str(alter(broker, {name: value}))
        assert alter(broker, {"log.retention.ms": 5000}) is None
        if release:
            issue(authority, "old.pem")
            until(lambda: shows(broker, old), "the file in use is not read again")
        milena(broker, "kafka-configs", "--alter", "--broker", 1, "--delete-config", LOCATION)
        milena(broker, "config", "alter", "broker", 1, *(f"--unset={name}" for name in stored if name != LOCATION))
        broker.stop()
        broker.start()
        assert broker.log.read_text().count("was set at run time and is ignored") == len(stored)


def test_stored_key_store_is_used_and_the_brokers_own_clients_trust_it(tmp_path, authority):
    # The other authority is in no truststore.
    old, new = issue(authority, "old.pem"), issue(Authority(tmp_path / "other", "other"), "new.pem")
    with Broker(tmp_path) as broker:
        assert alter(broker, {LOCATION: new}) is None
        milena(broker, "topic", "create", "orders")
    broker.settings["inter.broker.listener.name"] = "SSL"
    with with_apis(encrypt(broker, old)):
        assert shows(broker, new)
        assert Api(broker, "rest").lines("GET", "/topics/orders/records?follow=false")[0] == 200


@pytest.mark.full
def test_nodes_use_the_new_key_store_among_themselves(tmp_path, authority):
    location, new = "listener.name.controller.ssl.keystore.location", issue(authority, "new.pem")
    # The old certificate has an authority of its own, which can be withdrawn.
    earlier, trusted = Authority(tmp_path / "earlier", "earlier"), tmp_path / "trusted.pem"
    trusted.write_text(earlier.pem.read_text() + authority.pem.read_text())
    cluster = Cluster(tmp_path, PATIENT)
    for broker in cluster.brokers.values():
        broker.settings |= {
            "listeners": f"PLAINTEXT://{broker.address},CONTROLLER://127.0.0.1:{broker.port + 1}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL",
            "ssl.keystore.location": issue(earlier, "old.pem"),
            "ssl.truststore.location": trusted,
        }
    with cluster:
        cluster.create("orders", 1, min_insync_replicas=3)
        for unfit in (
            issue(Authority(tmp_path / "other", "other"), "it.pem"),
            issue(authority, "it.pem", usage="clientAuth"),
        ):
            assert "other nodes would refuse it" in str(alter(cluster.brokers[1], {location: unfit}))
        for node, broker in cluster.brokers.items():
            assert alter(broker, {location: new}, node) is None
            until(functools.partial(shows, broker, new), "the old certificate")
        trusted.write_text(authority.pem.read_text())
        cluster.brokers[3].stop()
        cluster.brokers[3].start()
        cluster.wait_whole("orders")
        cluster.produce("orders", batch(), acks=-1)


@pytest.mark.full
def test_limits_of_a_listener_change(tmp_path):
    broker = Broker(tmp_path)
    other = f"127.0.0.1:{broker.port + 1}"
    listeners = f"PLAINTEXT://{broker.address},OTHER://{other}"
    broker.settings = dict.fromkeys(("listeners", "advertised.listeners"), listeners)
    broker.settings["listener.security.protocol.map"] = "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT"

    def connect(stack):
        peer = stack.enter_context(Peer(other))
        peer.send("ApiVersions", 0)
        return peer

    with broker, contextlib.ExitStack() as stack:
        assert alter(broker, {"listener.name.other.max.connections": 1}) is None
        connect(stack).frame()
        second = connect(stack)
        second.socket.settimeout(0.5)
        with pytest.raises(TimeoutError):
            second.frame()
        changes = {"listener.name.other.max.connections": None, "listener.name.other.max.connection.creation.rate": 4}
        assert alter(broker, changes) is None
        second.socket.settimeout(60)
        second.frame()
        began = time.monotonic()
        for _ in range(10):
            connect(stack).frame()
        # Those of the first second begin together.
        assert time.monotonic() - began > 1
