# suite: encodings, part tools, beside others, covers config tool-common
"""What is stored is what was meant: over HTTP, from the command line and from the console."""

import base64
import datetime
import decimal
import html
import io
import json
import re
import subprocess
import sys

import fastavro
import pytest
from google.protobuf import any_pb2, descriptor_pb2, type_pb2
from harness import mirrors, schema_registry
from harness.apis import Api, framed, record, with_apis
from harness.broker import KIND, Broker
from harness.console import console_of, request
from harness.monitoring import milena

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka has no such ports")


class Topic:
    def __init__(self, node, name):
        self.node, self.name, self.path = node, name, f"/topics/{name}/records"
        self.rest, self.registry = Api(node, "rest"), Api(node)
        mirrors.create(node, name)

    def register(self, schema, part="value", **fields):
        return self.registry.register(f"{self.name}-{part}", schema, **fields)

    def line(self, **fields):
        return self.rest.code("POST", self.path, fields, content_type="application/x-ndjson")

    def v2(self, name, body):
        return self.rest.code(
            "POST", f"/topics/{self.name}", body, content_type=f"application/vnd.kafka.{name}.v2+json"
        )

    def read(self, decode="true"):
        return self.rest.lines("GET", f"{self.path}?follow=false&decode={decode}")[1][:-1]

    def stored(self, part="value"):
        return [
            it[part].encode() if part in it else base64.b64decode(it[f"{part}_base64"]) for it in self.read("false")
        ]

    def page(self, path, query=""):
        status, text = request(f"{console_of(self.node)}{path}?topic={self.name}&{query}")
        assert status == 200, text
        return html.unescape(text)

    def submit(self, **fields):
        token = re.search(r'name="csrf" value="(.*?)"', self.page("topic/produce"))[1]
        form = {"csrf": token, "topic": self.name, "confirmed": "yes"} | fields
        return request(f"{console_of(self.node)}topic/produce", form)


@pytest.fixture
def t(node, topic):
    return Topic(node, topic)


def text(data):
    return base64.b64encode(data).decode()


def avro_values(topic, schema):
    return [fastavro.schemaless_reader(io.BytesIO(it[5:]), schema)["a"] for it in topic.stored()]


@pytest.mark.parametrize("precision", [9, 38, 50])
def test_decimal_stays_within_its_precision_and_digits_are_not_taken_for_bytes(node, t, precision):
    schema = record({"name": "a", "type": {"type": "bytes", "logicalType": "decimal", "precision": precision}})
    number = t.register(schema)
    least, beyond = (it.to_bytes(24, signed=True) for it in (1 - 10**precision, -(10**precision)))
    given = ["12.34", "100", "", beyond.decode("latin-1"), least.decode("latin-1"), "09", 7]
    codes = [t.v2("avro", {"value_schema_id": number, "records": [{"value": {"a": it}}]}) for it in given]
    assert codes == [42203] * 4 + [200] * 3
    assert avro_values(t, schema) == [decimal.Decimal(it) for it in (1 - 10**precision, 12345, 7)]
    good, bad = (text(framed(number, b"\x30" + it)) for it in (least, beyond))
    assert t.line(value_base64=bad) == 200 and t.read()[-1]["value"] == {"a": -(10**precision)}
    milena(node, "topic", "alter", t.name, "--set", "milena.schema.validation=payload")
    assert [t.line(value_base64=it) for it in (good, bad)] == [200, 422]


@pytest.mark.parametrize(
    ("kind", "logical", "reader", "good", "bad"),
    [
        ("int", "date", datetime.date, "1969-12-31", "2026-01-31T10:00"),
        ("long", "time-micros", datetime.time, "23:59:59.000001", "10:00:00+01:00"),
        ("long", "timestamp-millis", datetime.datetime, "2026-01-31T10:00:00.5Z", "2026-01-31T10:00:00.0001Z"),
        ("long", "timestamp-micros", datetime.datetime, "1969-01-31T10:00:00.5Z", "2026-01-31T10:00:00"),
        ("long", "local-timestamp-millis", datetime.datetime, "2026-01-31T10:00:00", "2026-01-31T10:00:00+01:00"),
    ],
    ids=range(5),
)
def test_times_are_written_and_shown_as_text(t, kind, logical, reader, good, bad):
    schema = record({"name": "a", "type": ["null", {"type": kind, "logicalType": logical}]})
    t.register(schema)
    assert [t.line(value={"a": it}) for it in (good, bad)] == [200, 42203]
    assert avro_values(t, schema) == [reader.fromisoformat(good)] and f'"a":"{good}"' in t.page("topic")
    assert f":{t.read()[0]['value']['a']}}}" in t.page("topic/download", "as=csv")


def test_last_day_of_9999_is_a_time(t):
    t.register(record({"name": "a", "type": {"type": "long", "logicalType": "timestamp-millis"}}))
    assert t.line(value={"a": "9999-12-31T23:59:59Z"}) == 200
    assert t.read()[0]["value"] == {"a": 253_402_300_799_000}


def test_whole_number_is_a_long_unless_a_double_takes_it(t):
    t.register(record("a", {"name": "b", "type": ["long", "double"]}))
    assert [t.line(value={"a": it, "b": 1.0}) for it in (-1.0, 1e18, 1.5, 1e19)] == [200, 200, 42203, 42203]
    assert repr([it["value"] for it in t.read()]) == repr([{"a": it, "b": 1.0} for it in (-1, 10**18)])


@pytest.mark.parametrize(("name", "prefix"), [("json", 0), ("jsonschema", 5)])
def test_keys_have_the_bytes_that_jackson_writes(t, name, prefix):
    keys = {
        r'"\u00e9\/\u001f\u000a"': r'"é/\u001F\n"',
        '"🙂"': r'"\uD83D\uDE42"',
        "[1.50, 1e2, 12345678.9, -0, 123456789012345678901]": "[1.5,100.0,1.23456789E7,0,123456789012345678901]",
        '{"b": 1, "a": 2, "b": 3}': '{"b":3,"a":2}',
    }
    records = ",".join(f'{{"key":{it},"value":1.50}}' for it in keys)
    assert t.v2(name, f'{{"key_schema":"{{}}","value_schema":"{{}}","records":[{records}]}}'.encode()) == 200
    assert [it[prefix:].decode() for it in t.stored("key")] == list(keys.values())
    assert {it[prefix:] for it in t.stored()} == {b"1.50"}


@pytest.mark.parametrize(("kind", "schema"), [("AVRO", ["null", "string"]), ("JSON", {"type": "string"})])
def test_string_of_a_line_is_that_string(node, t, kind, schema):
    t.register(schema, "key", schemaType=kind)
    t.register(record("id"))
    keys = ["{x", "[1]", '"q"', "null", "7", '{"string":"a"}']
    lines = [{"key": it, "value": '{"id":1}'} for it in keys]
    assert {t.line(**it) for it in lines} == {200}
    milena(node, "produce", t.name, "-f", "json", "--key-schema", "--schema", stdin="\n".join(map(json.dumps, lines)))
    t.rest.ok("POST", f"{t.path}?key=%7Bx", {"id": 1})
    assert [(it["key"], it["value"]) for it in t.read()] == [(it, {"id": 1}) for it in [*keys, *keys, "{x"]]


def test_number_as_a_key_is_no_schema_id(t):
    key = framed(t.registry.register("other-key", '"string"'), b"\x04xy")
    value = framed(t.register(record("id")), b"\x0e")
    for it in (key, *((number << 40).to_bytes(8) for number in range(1, 20))):
        t.line(key_base64=text(it), value_base64=text(value))
    assert "key_schema" not in str(t.read()) and not re.search('not decoded|"xy"', t.page("topic"))
    t.register('"string"', "key")
    assert t.read()[0]["key"] == "xy"


def test_any_of_an_unknown_type_keeps_its_bytes_both_ways(t):
    number = t.register(
        'syntax = "proto3"; message E { string name = 1; google.protobuf.Any value = 2; }', schemaType="PROTOBUF"
    )

    def event(url, value):
        return type_pb2.Option(name="n", value=any_pb2.Any(type_url=url, value=value)).SerializeToString()

    values = [framed(number, b"\0" + it) for it in (event("a/E", event("a/b.C", b"\x08\x01")), event("", b""))]
    for it in values:
        t.line(value_base64=text(it))
    lines = t.read()
    inner = {"@type": "a/E", "name": "n", "value": {"@type": "a/b.C", "@value": "CAE="}}
    assert [it["value"]["value"] for it in lines] == [inner, {"@type": "", "@value": ""}]
    assert [t.line(**it) for it in lines] == [200, 200] and t.stored() == values * 2
    assert t.line(value={"value": {"@type": "a/E", "@value": "/w=="}}) == 42203


def test_descriptor_finds_its_file_unless_messages_would_be_confused(t, tmp_path):
    def look_up(source):
        (tmp_path / "a.proto").write_text(source)
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", "-I.", "-oset", "a.proto"], cwd=tmp_path, check=True)
        (file,) = descriptor_pb2.FileDescriptorSet.FromString((tmp_path / "set").read_bytes()).file
        body = {"schema": text(file.SerializeToString()), "schemaType": "PROTOBUF"}
        return t.registry.lines("POST", f"/subjects/{t.name}-value", body)[1][0]

    source = """syntax = "proto3"; import "google/protobuf/descriptor.proto";
        extend google.protobuf.FieldOptions { bool secret = 50000; }
        message A { map<string, B> by_name = 1 [(secret) = true]; message B {} }"""
    assert t.register(source, schemaType="PROTOBUF") == look_up(source)["id"]
    assert look_up(source.replace("= 1", "= 2"))["error_code"] == 40403
    t.register(source := source.replace("B {}", "B {} message C {}"), schemaType="PROTOBUF")
    assert "use.latest.version" in look_up(source)["message"]


def test_dialect_of_karapace(t, tmp_path):
    write = ("POST", f"/topics/{t.name}")
    assert t.rest.code(*write, {"records": [{"value": "AA=="}]}) == 415
    with with_apis(Broker(tmp_path, {"milena.rest.dialect": "karapace"})) as node:
        t = Topic(node, t.name)
        number = t.register('syntax = "proto3"; message A { int32 room_id = 1; }', schemaType="PROTOBUF")
        t.rest.ok(*write, {"records": [{"value": text(framed(number, b"\0\x08\x07"))}]})
        t.rest.ok("POST", "/consumers/g", {"name": "c", "format": "protobuf", "auto.offset.reset": "earliest"})
        t.rest.ok("POST", "/consumers/g/instances/c/assignments", {"partitions": [{"topic": t.name, "partition": 0}]})
        (found,) = t.rest.get("/consumers/g/instances/c/records?timeout=30000")
        assert (found["value"], found["timestamp"]) == ({"room_id": 7}, t.read()[0]["timestamp"])


def test_console_produces_with_the_schemas_and_links_to_them(t):
    assert t.submit(key="k", value="plain")[0] == 303 and "--decode" not in t.page("topic")
    key, value = t.register('"string"', "key"), t.register(record("id"))
    assert "$.di" in t.submit(value='{"di":7}')[1]
    t.submit(key="k", value='{"id":7}')
    t.submit(key="k", value="raw", value_schema="none")
    assert t.stored() == [b"plain", framed(value, b"\x0e"), b"raw"] and t.stored("key")[1] == framed(key, b"\x02k")
    pages = [t.page(it, "partition=0&offset=1") for it in ("topic", "topic/record", "topic/schemas")]
    assert all(f"subject?subject={t.name}-value&version=1" in it for it in pages)
    assert all("--decode" in it for it in pages[:2])


def test_console_produces_with_another_registry_and_not_without_its_answer(tmp_path):
    links = [{"name": "Part", "subject": "part", "version": 1}]
    documents = {
        "/subjects/t-value/versions/latest": {"id": 9, "schema": '["null","Part"]', "references": links},
        "/subjects/part/versions/1": {"schema": json.dumps(record("id", name="Part"))},
    }
    with schema_registry.registry(documents) as url:
        settings = {
            f"milena.console.schema.registry.{name}": it for name, it in (("url", url), ("user", schema_registry.LOGIN))
        }
        with with_apis(Broker(tmp_path, settings)) as node:
            t = Topic(node, "t")
            line = re.search(r"echo '(.*?)' \|", html.unescape(t.submit(value='{"id":7}', confirmed="")[1]))[1]
            milena(node, "produce", "t", "-f", "json", stdin=line)
            t.submit(value='{"id":7}')
            documents["/subjects/t-value/versions/latest"] = "maintenance"
            assert "not that of a registry" in t.submit(value='{"id":7}')[1]
            assert t.stored() == [framed(9, b"\x02\x0e")] * 2


def test_page_of_a_subject_begins_with_the_change_and_has_links(t):
    t.registry.register("part", record("id", name="Part"))
    fields = [{"name": "part", "type": "Part"}, *(f"f{it}" for it in range(30))]
    for some in (fields, fields[:-1]):
        t.register(record(*some), references=[{"name": "Part", "subject": "part", "version": 1}])
    head, whole = t.page("subject", f"subject={t.name}-value").split("<h2>Schema</h2>")
    assert '"f29"' in head and '"f5"' not in head and '"f5"' in whole
    assert "subject?subject=part&version=1" in head and f"topic?topic={t.name}" in head


@pytest.mark.full
@pytest.mark.parametrize(("kind", "schema"), [("AVRO", record("id")), ("JSON", {"title": "A", "type": "object"})])
def test_code_for_a_topic_uses_its_schema(t, kind, schema):
    number = t.register(schema, schemaType=kind)
    code = re.search(r'id="snippet".*?<pre>(.*?)</pre>', t.page("connect"), re.DOTALL)[1]
    subprocess.run([sys.executable, "-c", code, '{"id":7}'], check=True, timeout=60)
    assert [(it["value"], it["value_schema_id"]) for it in t.read()] == [({"id": 7}, number)]
