# suite: schemas, part tools, beside others
"""Topics that check their records against schemas."""

import uuid

import pytest
from confluent_kafka import Producer
from harness import mirrors, wire
from harness.apis import Api, framed, record
from harness.broker import KIND
from harness.monitoring import milena, scrape, values
from harness.waiting import LIMIT

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka has no registry")

INVALID_RECORD = 87
PROTO = 'syntax = "proto3"; package p; message A { string a = 1; } message B {}'


def passes(node, topic, *records):
    """Of each value, or of the arguments for a record, whether one idempotent producer can write it."""
    settings = {
        "bootstrap.servers": node.address,
        "enable.idempotence": True,
        "client.id": "shop",
        "compression.type": "zstd",
    }
    producer, errors = Producer(settings), []
    for it in records:
        producer.produce(
            topic, **it if isinstance(it, dict) else {"value": it}, on_delivery=lambda error, _: errors.append(error)
        )
        assert producer.flush(LIMIT) == 0
    assert {it.code() for it in errors if it} <= {INVALID_RECORD}
    return [it is None for it in errors]


@pytest.mark.parametrize("setting", ["confluent.value.schema.validation", "redpanda.value.schema.id.validation"])
def test_id_must_be_of_the_subject(node, topic, setting):
    api = Api(node)
    own, foreign = api.register(f"{topic}-value", record("a")), api.register("other", '"int"')
    guid = b"\1" + uuid.UUID(api.get(f"/schemas/ids/{own}")["guid"]).bytes
    mirrors.create(node, topic, **{setting: "true"})
    api.ok("DELETE", f"/subjects/{topic}-value")
    bad = [
        b"text" * 999,
        b"",
        framed(foreign, b""),
        framed(99_999, b""),
        {"value": framed(own, b""), "headers": {"__value_schema_id": b"x"}},
    ]
    good = [framed(own, bytes(999)), guid, None, {"key": b"k", "value": b"x", "headers": {"__value_schema_id": guid}}]
    assert passes(node, topic, *good, *bad, *good) == [True] * 4 + [False] * 5 + [True] * 4
    with wire.Peer(node.address) as peer:
        records = [(None, framed(it, b"")) for it in (own, foreign)]
        (error,) = wire.produce(peer, topic, wire.batch(records))["record_errors"]
    assert (
        error["batch_index"] == 1
        and f"schema {foreign}, which is not in subject {topic}-value" in error["batch_index_error_message"]
    )
    assert mirrors.offset(node, topic) == 8


@pytest.mark.parametrize(
    ("kind", "schema", "good", "bad"),
    [
        ("AVRO", record("a"), b"\2", [b"", b"\2\2"]),
        ("AVRO", {"type": "array", "items": "null"}, b"\4\0", [b"\xfe" + b"\xff" * 7 + b"\x1f\0"]),
        ("PROTOBUF", PROTO, b"\0\x0a\1a", [b"\0\x0a\1\xff", b"\0\x0a\5", b"\2\4"]),
        ("JSON", {"type": "object", "required": ["a"]}, b'{"a":1}', [b"{}", b'{"a":1} x']),
    ],
    ids=["avro", "nulls", "protobuf", "json"],
)
def test_payload_must_be_one_whole_value(node, topic, kind, schema, good, bad):
    number = Api(node).register(f"{topic}-value", schema, schemaType=kind)
    mirrors.create(node, topic, milena_schema_validation="payload")
    assert passes(node, topic, *(framed(number, it) for it in (*bad, good))) == [False] * len(bad) + [True]
    assert passes(node, topic, b"{}", b'{"a":1}') == [False, kind == "JSON"]


def test_strategy_names_the_subject_of_a_key(node, topic):
    number = Api(node).register(f"{topic}-p.B", PROTO, schemaType="PROTOBUF")
    strategy = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy"
    mirrors.create(node, topic, confluent_key_schema_validation="true", confluent_key_subject_name_strategy=strategy)
    assert passes(node, topic, *({"key": framed(number, it), "value": b"x"} for it in (b"\0", b"\2\2"))) == [
        False,
        True,
    ]
    assert (
        "not known"
        in milena(node, "topic", "alter", topic, "--set", "confluent.key.subject.name.strategy=x", code=1).stderr
    )


def test_action_log_only_counts_and_names_the_client(node, topic):
    mirrors.create(node, topic, milena_schema_validation="id", milena_schema_validation_action="log")
    assert passes(node, topic, b"a", None, b"b") == [True] * 3
    assert values(scrape([node]), "milena_schema_violations_total", topic=topic) == [2]
    assert (
        sum(topic in it and "shop" in it and "has no schema id" in it for it in node.log.read_text().split("\n")) == 1
    )
