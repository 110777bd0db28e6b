# suite: schemas-clients, part tools, needs go, needs kafkajs in full, needs java_registry in full, beside others
"""Unmodified serializers and clients of the schema registry, on topics that check each payload."""

import contextlib
import dataclasses
import datetime
import decimal
import functools
import importlib
import json
import operator
import pathlib
import subprocess
import sys
import uuid
from collections.abc import Callable
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format
from google.type import date_pb2
from harness import mirrors
from harness.apis import Api, record
from harness.broker import CACHE, KIND, REPO
from harness.drivers import BY_NAME, Driver
from harness.waiting import LIMIT

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka has no registry")

INVALID_RECORD = 87
LOOK_UP = {"auto.register.schemas": False}

CLIENTS = {
    "franz-go": BY_NAME["franz-go"],
    "kafkajs": Driver(
        "kafkajs", ["node", REPO / "tests/clients/kafkajs/schemas.js"], environment=BY_NAME["kafkajs"].environment
    ),
    "java": Driver("java", ["java", "-Xmx128m", "-cp", f"{CACHE}/java-registry/*:{CACHE}/java-registry", "Schemas"]),
}

AVRO_PLACE = record({"name": "city", "type": "string"}, name="geo.Place")
AVRO_ORDER = record(
    "id",
    {"name": "to", "type": "geo.Place"},
    {"name": "note", "type": ["null", "string"], "default": None},
    {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "SENT"]}},
    {"name": "counts", "type": {"type": "map", "values": {"type": "array", "items": "int"}}},
    {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
    {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    name="shop.Order",
)
JSON_PLACE = {"$id": "place.json", "type": "object", "properties": {"city": {"type": "string"}}, "required": ["city"]}
JSON_ORDER = {
    "title": "Order",
    "type": "object",
    "properties": {"id": {"type": "integer"}, "to": {"$ref": "place.json"}},
}
PROTO_PLACE = 'syntax = "proto3"; package geo; message Place { string city = 1; }'
PROTO_ORDER = """syntax = "proto3";
package shop;
import "geo/place.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
import "google/type/date.proto";
option java_multiple_files = true;

// Line stands before the map: Python counts the entry of a map as a nested message, and a text does not.
message Order {
  int32 id = 1;
  geo.Place to = 2;
  message Line { repeated sint32 sizes = 1; }
  map<string, Line> lines = 3;
  enum State { NEW = 0; SENT = 1; }
  State state = 4;
  optional string note = 5;
  oneof payment { string card = 6; bytes token = 7; }
  google.protobuf.Timestamp at = 8;
  google.protobuf.BoolValue gift = 9 [deprecated = true];
  google.type.Date due = 10;
  reserved 20 to 29;
}
message Refund {
  message Reason { string text = 1; }
  Order order = 1;
}
"""
ORDER = {"id": 7, "to": {"city": "Tromsø"}}
# For ORDER alone, without the types that each language shows in its own way.
PLAIN = {
    "avro": json.dumps(AVRO_ORDER | {"fields": AVRO_ORDER["fields"][:2]}),
    "json_schema": json.dumps(JSON_ORDER),
    "protobuf": 'syntax = "proto3"; import "geo/place.proto"; message Order { int32 id = 1; geo.Place to = 2; }',
}


@dataclasses.dataclass
class Format:
    """A schema with a reference, Confluent's Python classes for it, and one value as an object and as JSON."""

    schema: Schema
    serializer: Callable[..., Any]
    deserializer: Callable[..., Any]
    value: Any
    json: Any


class Topic:
    """A topic that checks its values. Each call has a new client of the registry, so that no cache answers."""

    def __init__(self, node, name, validation="payload"):
        self.node, self.name, self.subject = node, name, f"{name}-value"
        mirrors.create(node, name, milena_schema_validation=validation)

    def register(self, schema, **fields):
        return Api(self.node).ok("POST", f"/subjects/{self.subject}/versions", schema.to_dict() | fields)

    def serialize(self, form, settings=None):
        context = SerializationContext(self.name, MessageField.VALUE, [])
        with SchemaRegistryClient({"url": Api(self.node).url}) as client:
            return form.serializer(schema_registry_client=client, conf=settings)(form.value, context), context.headers

    def produce(self, value, headers):
        """Returns the error code."""
        producer, errors = Producer({"bootstrap.servers": self.node.address}), []
        producer.list_topics(self.name, LIMIT)
        producer.produce(self.name, value, headers=headers, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(LIMIT) == 0
        return errors[0].code() if errors[0] else 0

    def first(self):
        settings = {"bootstrap.servers": self.node.address, "group.id": self.name, "enable.auto.commit": False}
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.list_topics(self.name, LIMIT)
            consumer.assign([TopicPartition(self.name, 0, 0)])
            message = consumer.poll(LIMIT)
        assert message is not None and not message.error()
        return message

    def consume(self, form):
        message = self.first()
        context = SerializationContext(self.name, MessageField.VALUE, message.headers())
        with SchemaRegistryClient({"url": Api(self.node).url}) as client:
            return form.deserializer(schema_registry_client=client)(message.value(), context)

    def post(self, value, query=""):
        Api(self.node, "rest").ok("POST", f"/topics/{self.name}/records?{query}", value)

    def values(self):
        """All of them, as the broker decodes them."""
        status, lines = Api(self.node, "rest").lines("GET", f"/topics/{self.name}/records?follow=false")
        assert status == 200, lines
        return [it.get("value_schema_error") or it["value"] for it in lines[:-1]]

    def round_trip(self, form, settings=None):
        """Checks that the deserializer and the broker read what the serializer writes, and returns that."""
        value, headers = self.serialize(form, settings)
        assert self.produce(value, headers) == 0
        assert self.consume(form) == form.value
        assert self.values() == [form.json]
        return value, headers


@pytest.fixture
def orders(node, topic):
    return Topic(node, topic)


def with_reference(node, kind, text, name, referenced):
    Api(node).register(name, referenced, schemaType=kind)
    return Schema(text, kind, [SchemaReference(name, name, 1)])


@pytest.fixture(scope="module")
def avro(node):
    schema = with_reference(node, "AVRO", json.dumps(AVRO_ORDER, indent=2), "geo.Place", AVRO_PLACE)
    plain = ORDER | {"note": "n", "state": "SENT", "counts": {"a": [1, -300]}, "price": -12.25, "at": 9000}
    value = plain | {"price": decimal.Decimal("-12.25"), "at": datetime.datetime.fromtimestamp(9, datetime.UTC)}
    return Format(schema, functools.partial(AvroSerializer, schema_str=schema), AvroDeserializer, value, plain)


@pytest.fixture(scope="module")
def json_schema(node):
    schema = with_reference(node, "JSON", json.dumps(JSON_ORDER, indent=2), "place.json", JSON_PLACE)
    return Format(
        schema, functools.partial(JSONSerializer, schema), functools.partial(JSONDeserializer, None), ORDER, ORDER
    )


@pytest.fixture(scope="module")
def message(node, tmp_path_factory):
    """Gives the Format of a Protobuf message, with the class that protoc generates."""
    folder = tmp_path_factory.mktemp("protobuf")
    (folder / "geo").mkdir()
    (folder / "geo/place.proto").write_text(PROTO_PLACE)
    (folder / "order.proto").write_text(PROTO_ORDER)
    protoc = [sys.executable, "-m", "grpc_tools.protoc", "-I.", f"-I{pathlib.Path(date_pb2.__file__).parents[2]}"]
    subprocess.run([*protoc, "--python_out=.", "order.proto", "geo/place.proto"], cwd=folder, check=True, timeout=60)
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder)
        generated = importlib.import_module("order_pb2")
    schema = with_reference(node, "PROTOBUF", PROTO_ORDER, "geo/place.proto", PROTO_PLACE)

    def of(name, plain):
        kind = operator.attrgetter(name)(generated)
        serializer, deserializer = (functools.partial(it, kind) for it in (ProtobufSerializer, ProtobufDeserializer))
        return Format(schema, serializer, deserializer, json_format.ParseDict(plain, kind()), plain)

    return of


@pytest.fixture(scope="module")
def protobuf(message):
    well_known = {"at": "1970-01-01T00:00:09Z", "gift": False, "due": {"year": 2026, "month": 1, "day": 31}}
    return message(
        "Order",
        ORDER | well_known | {"lines": {"a": {"sizes": [1, -300]}}, "state": "SENT", "note": "", "token": "/w=="},
    )


@pytest.fixture(params=["avro", "json_schema", "protobuf"])
def form(request):
    return request.getfixturevalue(request.param)


def id_of(value):
    return int.from_bytes(value[1:5], "big")


def test_serializer_registers_its_schema_and_a_truncated_value_is_refused(orders, form):
    value, headers = orders.round_trip(form)
    assert orders.serialize(form) == orders.serialize(form, LOOK_UP) == (value, headers)
    assert orders.produce(value[:-1], headers) == INVALID_RECORD


def test_guid_in_a_header_names_the_schema(node, orders, form):
    value, headers = orders.round_trip(
        form, {"schema.id.serializer": header_schema_id_serializer, "normalize.schemas": True}
    )
    guid = uuid.UUID(Api(node).get(f"/subjects/{orders.subject}/versions/1")["guid"])
    assert dict(headers)["__value_schema_id"][:17] == b"\1" + guid.bytes
    assert orders.produce(value[:-1], headers) == INVALID_RECORD


def test_lookup_finds_a_schema_that_was_registered_as_text(orders, form):
    with pytest.raises(SchemaRegistryError) as refusal:
        orders.serialize(form, LOOK_UP)
    assert refusal.value.error_code == 40401
    entry = orders.register(form.schema)
    assert id_of(orders.round_trip(form, LOOK_UP)[0]) == entry["id"]


def test_lookup_finds_a_schema_that_was_registered_with_metadata(orders, avro):
    entry = orders.register(avro.schema, metadata={"properties": {"owner": "shop"}})
    assert id_of(orders.serialize(avro, LOOK_UP)[0]) == entry["id"]


def test_serializer_uses_the_latest_version(orders, form):
    first, latest = (
        orders.register(form.schema),
        orders.register(form.schema, metadata={"properties": {"owner": "shop"}}),
    )
    assert id_of(orders.round_trip(form, LOOK_UP | {"use.latest.version": True})[0]) == latest["id"] != first["id"]


def test_deserializer_reads_what_was_written_over_http(orders, form):
    orders.register(form.schema)
    orders.post(form.json)
    assert orders.consume(form) == form.value


@pytest.mark.parametrize(
    ("name", "plain"),
    [("Refund", {"order": ORDER}), ("Refund.Reason", {"text": "late"}), ("Order.Line", {"sizes": [-1]})],
)
def test_later_and_nested_messages_have_the_same_bytes_over_http(node, orders, message, name, plain):
    value, _ = orders.round_trip(message(name, plain))
    orders.post(plain, f"message=shop.{name}")
    assert [value in it for it in mirrors.batches(node, orders.name)] == [True, True]


def test_serializer_may_register_the_well_known_types(node, orders, protobuf):
    orders.round_trip(protobuf, {"skip.known.types": False})
    assert "google/protobuf/timestamp.proto" in Api(node).get("/subjects")


def full(*values):
    return pytest.param(*values, marks=pytest.mark.full)


def plain_request(request, name):
    return request.getfixturevalue(name).schema.to_dict() | {"schema": PLAIN[name]}


@pytest.mark.parametrize(
    ("client", "name"),
    [("franz-go", "json_schema"), full("java", "avro"), full("kafkajs", "avro"), full("kafkajs", "json_schema")],
)
def test_value_of_another_language_is_valid(request, node, orders, client, name):
    encode = ("encode", Api(node).url, orders.subject, json.dumps(plain_request(request, name)), json.dumps(ORDER))
    (encoded,) = CLIENTS[client].run(*encode)
    assert CLIENTS[client].run(*encode) == [encoded]
    assert orders.produce(bytes.fromhex(encoded["hex"]), None) == 0
    assert orders.values() == [ORDER]


@pytest.mark.full
def test_kafkajs_protobuf_lacks_the_message_indexes_and_passes_only_the_check_of_ids(request, node, topic):
    schema = json.dumps(plain_request(request, "protobuf"))
    for validation, code in (("id", 0), ("payload", INVALID_RECORD)):
        orders = Topic(node, f"{topic}-{validation}", validation)
        (encoded,) = CLIENTS["kafkajs"].run("encode", Api(node).url, orders.subject, schema, json.dumps(ORDER))
        assert orders.produce(bytes.fromhex(encoded["hex"]), None) == code


@pytest.mark.full
@pytest.mark.parametrize(("client", "name"), [("java", "avro"), *(("kafkajs", it) for it in PLAIN)])
def test_another_language_reads_what_was_written_over_http(request, node, orders, client, name):
    Api(node).register(orders.subject, **plain_request(request, name))
    orders.post(ORDER)
    assert CLIENTS[client].run("decode", Api(node).url, orders.first().value().hex()) == [{"value": ORDER}]


@pytest.mark.parametrize(
    ("client", "form"), [*(("franz-go", it) for it in PLAIN), full("java", "avro")], indirect=["form"]
)
def test_client_manages_a_subject_until_its_deletion(node, topic, client, form):
    (seen,) = CLIENTS[client].run("manage", Api(node).url, topic, json.dumps(form.schema.to_dict()))
    assert seen == {
        "found": 1,
        "unset level": 40408,
        "compatible": False,
        "incompatible": 409,
        "referenced": 42206,
        "level": "NONE",
        "mode": "READONLY",
        "read-only": 42205,
        "next": 2,
        "id in context": 1,
        "deleted": [1, 2],
        "kept": [1, 2],
        "removed": [1, 2],
    }
