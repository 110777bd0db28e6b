# suite: hostile, part security, alone
"""Clients that connect and do not log in, in thousands, keep no user out and cost little; a crowd of users gets in."""

import concurrent.futures
import socket
import struct
import time

import confluent_kafka
import pytest

from harness.broker import KIND, Broker, free_port
from harness.delegation_tokens import Client

pytestmark = pytest.mark.skipif(KIND == "apache", reason="it has no limits for clients that have not logged in")

MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
SILENT = 4_000


@pytest.fixture
def broker(tmp_path):
    """Of 4,000 connections, 1,000 may be busy with their logins."""
    started = Broker(tmp_path)
    started.logins = f"127.0.0.1:{free_port(1)}"
    listeners = f"PLAINTEXT://{started.address},SASL_PLAINTEXT://{started.logins}"
    started.settings = {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "max.connections": "4000",
        "listener.name.plaintext.max.connections": "2",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": f'{MODULE} required user_jack="pail";',
    }
    with started:
        yield started
        assert started.alive(), f"the broker died, see {started.log}"


def produce(broker, topic):
    """Seconds until a new client has logged in and written a record."""
    began, errors = time.monotonic(), []
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "jack", "sasl.password": "pail"}
    producer = confluent_kafka.Producer({"bootstrap.servers": broker.logins, "log_level": 0, **login})
    producer.produce(topic, b"x", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(20) == 0 and errors == [None]
    return time.monotonic() - began


def test_silent_clients_keep_no_user_out_and_cost_little(broker, topic):
    produce(broker, topic)
    before, silent = broker.resident_bytes(), []
    host, port = broker.logins.split(":")
    try:
        for number in range(SILENT):
            connection = socket.create_connection((host, int(port)), timeout=20)
            # The length of a request, and one byte of it.
            connection.sendall(struct.pack(">ib", 500_000, 0))
            silent.append(connection)
            if number in (SILENT // 2, SILENT - 1):
                assert produce(broker, topic) < 5
        assert broker.resident_bytes() - before < 64 << 20
        said = broker.log.read_text()
        assert "many clients connect and do not log in" in said
    finally:
        for connection in silent:
            connection.close()


def test_crowd_of_users_gets_in_after_a_restart(broker):
    def log_in(_):
        with Client(broker.logins, "jack", "pail") as client:
            return client.describe()[0]

    broker.kill()
    broker.start()
    with concurrent.futures.ThreadPoolExecutor(500) as crowd:
        assert set(crowd.map(log_in, range(500))) == {61}


def test_listener_with_a_limit_of_its_own_leaves_the_others_alone(broker):
    first, second = Client(broker.address), Client(broker.address)
    assert first.describe() == second.describe() == (64, [])
    with Client(broker.address) as third:
        third.socket.settimeout(0.5)
        with pytest.raises(TimeoutError):
            third.describe()
        with Client(broker.logins, "jack", "pail") as other:
            assert other.describe() == (61, [])
        first.socket.close()
        third.socket.settimeout(10)
        assert third.frame()
    second.socket.close()


def test_failed_logins_are_answered_later_each_time_but_a_good_one_at_once(broker):
    def seconds(password):
        began = time.monotonic()
        try:
            Client(broker.logins, "jack", password).socket.close()
        except PermissionError:
            pass
        return time.monotonic() - began

    waits = [seconds("wrong") for _ in range(4)]
    assert all(wait >= least for wait, least in zip(waits, (0.1, 0.2, 0.4, 0.8))), waits
    assert seconds("pail") < 0.5
    assert seconds("wrong") < 0.5
