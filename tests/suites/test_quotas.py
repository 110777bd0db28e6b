# suite: quotas, part security, beside others, covers quotas server-common
"""Client quotas: who is slowed down and who is not, and what a broker refuses to set."""

import contextlib
import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from harness.broker import KIND
from harness.waiting import until
from harness.wire import Peer, Refused, batch, create_topic, produce_fields

# Clients may use the allowance of one second at once, in place of ten.
BROKER_SETTINGS = {"quota.window.num": "2", "controller.quota.window.num": "1"}
RATE = 100_000
RECORD = b"x" * 10_000
# Three seconds' worth of the rate.
COUNT = 30


@pytest.fixture
def peer(broker):
    with Peer(broker.address) as peer:
        yield peer


def entity(**parts):
    """None is the default of a type."""
    return [{"entity_type": kind.replace("_", "-"), "entity_name": name} for kind, name in parts.items()]


def alter(peer, entity, validate_only=False, **quotas):
    """The error code and message; a quota of None is removed."""
    ops = [{"key": key, "value": float(value or 0), "remove": value is None} for key, value in quotas.items()]
    answer = peer.ask("AlterClientQuotas", 1, entries=[{"entity": entity, "ops": ops}], validate_only=validate_only)
    [entry] = answer["entries"]
    return entry["error_code"], entry["error_message"]


@contextlib.contextmanager
def limited(broker, entity, **quotas):
    """Sets quotas for a while."""
    with Peer(broker.address) as peer:
        assert alter(peer, entity, **quotas) == (0, None)
    yield
    with Peer(broker.address) as peer:
        assert alter(peer, entity, **dict.fromkeys(quotas)) == (0, None)


def client(broker, name):
    """Settings of a client, and the throttle times that it is told."""
    told = []
    note = lambda event: told.append(event.throttle_time)
    return {"bootstrap.servers": broker.address, "client.id": name, "throttle_cb": note}, told


def write(broker, topic, name):
    """Writes records one after the other. Returns the seconds it took, and whether the client was throttled."""
    settings, told = client(broker, name)
    producer, began = Producer(settings), time.monotonic()
    for _ in range(COUNT):
        producer.produce(topic, RECORD)
        assert producer.flush(30) == 0
    return time.monotonic() - began, any(told)


def read(broker, topic, name):
    """The same for reading them."""
    settings, told = client(broker, name)
    consumer, began = Consumer(settings | {"group.id": name, "enable.auto.commit": False}), time.monotonic()
    consumer.assign([TopicPartition(topic, 0, 0)])
    records = [consumer.poll(30) for _ in range(COUNT)]
    assert [record.offset() for record in records] == list(range(COUNT))
    took = time.monotonic() - began
    consumer.close()
    return took, any(told)


def test_clients_are_slowed_to_their_quota_and_others_are_not(broker, peer, topic):
    create_topic(peer, topic)
    with limited(broker, entity(client_id="slow"), producer_byte_rate=RATE, consumer_byte_rate=RATE):
        for work in (write, read):
            took, throttled = work(broker, topic, "slow")
            assert throttled and took > 1.5, (work, took)
            assert not work(broker, topic, "free")[1]
    with limited(broker, entity(client_id="slow"), producer_byte_rate=1000 * RATE, consumer_byte_rate=1000 * RATE):
        for work in (write, read):
            assert not work(broker, topic, "slow")[1], "within its quota"


@pytest.mark.skipif(KIND == "apache", reason="a consumer never gets such a batch")
def test_batch_larger_than_the_window_arrives(broker, peer, topic):
    create_topic(peer, topic)
    assert write(broker, topic, "free")[0] > 0
    with limited(broker, entity(client_id="slow"), consumer_byte_rate=1_000):
        settings, told = client(broker, "slow")
        consumer = Consumer(settings | {"group.id": "unused"})
        consumer.assign([TopicPartition(topic, 0, 0)])
        assert consumer.poll(10).offset() == 0
        consumer.close()


def throttled(broker, topic):
    """Whether a client with the id `raw` is throttled after a large request."""
    with Peer(broker.address) as peer:
        return peer.ask("Produce", 9, **produce_fields(topic, batch([(b"", RECORD)])))["throttle_time_ms"] > 0


def test_defaults_hold_for_those_without_a_quota_of_their_own(broker, peer, topic):
    create_topic(peer, topic)
    few, many = {"producer_byte_rate": 1_000}, {"producer_byte_rate": 10**9}
    with limited(broker, entity(client_id=None), **few):
        assert throttled(broker, topic)
        with limited(broker, entity(client_id="raw"), **many):
            assert not throttled(broker, topic)
            with limited(broker, entity(user="ANONYMOUS"), **few):
                assert throttled(broker, topic)
                with limited(broker, entity(user="ANONYMOUS", client_id=None), **many):
                    assert not throttled(broker, topic)
    assert not throttled(broker, topic)


def test_changes_of_topics_are_refused_beyond_the_quota(broker, topic):
    def create(name, version):
        wanted = {"name": name, "num_partitions": 3, "replication_factor": 1, "assignments": [], "configs": []}
        with Peer(broker.address) as peer:
            answer = peer.ask("CreateTopics", version, topics=[wanted], timeout_ms=10_000, validate_only=False)
        return answer["topics"][0]["error_code"], answer["throttle_time_ms"] > 0

    def exists(name):
        with Peer(broker.address) as peer:
            answer = peer.ask("Metadata", 8, topics=[{"name": name}], allow_auto_topic_creation=True)
        return answer["topics"][0]["error_code"] == 0

    with limited(broker, entity(user=None), controller_mutation_rate=0.01):
        assert create(f"{topic}-a", 6) == (0, False)
        assert create(f"{topic}-b", 6) == (89, True)
        assert create(f"{topic}-b", 5) == (0, True), "its client does not know the error"
        with Peer(broker.address) as peer:
            answer = peer.ask("DeleteTopics", 5, topic_names=[f"{topic}-a"], timeout_ms=10_000)
            assert answer["responses"][0]["error_code"] == 89
        assert not exists(f"{topic}-made-by-asking")
        time.sleep(0.3)
        assert not exists(f"{topic}-made-by-asking")
    assert create(f"{topic}-c", 6) == (0, False)
    until(lambda: exists(f"{topic}-made-by-asking"), "the topic")


def test_requests_wait_while_they_use_too_much_time(broker):
    with limited(broker, entity(user="ANONYMOUS"), request_percentage=0.0001), Peer(broker.address) as peer:
        times = [peer.ask("Metadata", 8, topics=None, allow_auto_topic_creation=False)["throttle_time_ms"] for _ in range(2)]
    # Never longer than one sample.
    assert 0 < times[-1] <= 1_000, times


def test_addresses_connect_as_often_as_they_may(broker):
    def connects(source):
        with Peer(broker.address, source=source) as peer:
            try:
                return peer.ask("Metadata", 8, topics=[]) is not None
            except Refused:
                return False

    with limited(broker, entity(ip="127.0.0.2"), connection_creation_rate=2):
        assert not all([connects("127.0.0.2") for _ in range(8)])
        assert all([connects("127.0.0.3") for _ in range(8)])
    assert connects("127.0.0.2")


def test_quotas_are_listed_by_filters(broker, peer):
    def found(strict=False, **wanted):
        """`any`, `default` or a name for each type."""
        codes = {"default": 1, "any": 2}
        components = [
            {"entity_type": kind.replace("_", "-"), "match_type": codes.get(name, 0), "match": None if name in codes else name}
            for kind, name in wanted.items()
        ]
        answer = peer.ask("DescribeClientQuotas", 1, components=components, strict=strict)
        assert answer["error_code"] == 0, answer
        names = [{it["entity_type"]: it["entity_name"] for it in entry["entity"]} for entry in answer["entries"]]
        assert all(entry["values"] == [{"key": "request_percentage", "value": 50.5}] for entry in answer["entries"])
        return sorted(names, key=str)

    alone, both, default = {"user": "a"}, {"client-id": "c", "user": "a"}, {"user": None}
    with contextlib.ExitStack() as stack:
        for each in (alone, both, default):
            stack.enter_context(limited(broker, entity(**{kind.replace("-", "_"): name for kind, name in each.items()}), request_percentage=50.5))
        assert found(user="a") == sorted([alone, both], key=str)
        assert found(user="a", strict=True) == [alone]
        assert found(user="any", strict=True) == sorted([alone, default], key=str)
        assert found(user="default") == [default]
        assert found(client_id="any") == [both]
        assert len(found()) == 3
    assert found() == []


@pytest.mark.parametrize(
    "parts, quotas, words",
    [
        ({"user": "u"}, {"producer_byte_rate": -1}, "greater than 0"),
        ({"user": "u"}, {"producer_byte_rate": 0.5}, "fractional"),
        ({"user": "u"}, {"connection_creation_rate": 1}, "Invalid configuration key"),
        ({"user": "u"}, {"bogus": 1}, "Invalid configuration key"),
        ({"user": ""}, {"producer_byte_rate": 1}, "Empty user"),
        ({"user": "u", "ip": "::1"}, {"connection_creation_rate": 1}, "combination"),
        ({"ip": "no address"}, {"connection_creation_rate": 1}, "not a valid IP"),
        ({"group": "g"}, {"producer_byte_rate": 1}, "entity type"),
        ({}, {"producer_byte_rate": 1}, "empty client quota entity"),
    ],
)
def test_impossible_quotas_are_refused(peer, parts, quotas, words):
    code, message = alter(peer, entity(**parts), **quotas)
    assert code == 42 and words in message, message


def test_validation_changes_nothing(peer):
    assert alter(peer, entity(user="u"), validate_only=True, producer_byte_rate=1) == (0, None)
    assert alter(peer, entity(user="u"), validate_only=True, producer_byte_rate=-1)[0] == 42
    answer = peer.ask("DescribeClientQuotas", 1, components=[], strict=False)
    assert answer["entries"] == []
