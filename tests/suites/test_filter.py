# suite: filter, part tools, beside others, covers filter
"""`--filter` of `milena consume` and `milena topic copy`, on records of librdkafka and Confluent's serializers."""

import json
import os
import pty
import re
import runpy
import select
import signal
import time
import urllib.parse
import uuid

import pytest
from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import IntegerSerializer, MessageField, SerializationContext
from grpc_tools import protoc
from harness.apis import Api, check_recipe, framed, record
from harness.broker import KIND, MILENA, REPO
from harness.console import console_of, request
from harness.mirrors import create, offset, write
from harness.monitoring import milena, milena_json
from harness.producing import send
from harness.waiting import LIMIT, until
from test_topic_copy import contents, fill, running, started, values

pytestmark = pytest.mark.skipif(KIND == "apache", reason="these are commands of Milena")

ORDERS = [
    {"order_id": 2**63 - 1, "city": "Köln", "paid": True, "state": "SENT", "sizes": [1, 7]},
    {"order_id": 2**63 - 2, "city": "東京", "paid": False, "state": "NEW", "sizes": []},
]
AVRO = record(
    "order_id",
    {"name": "city", "type": ["null", "string"]},
    {"name": "paid", "type": "boolean"},
    {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "SENT"]}},
    {"name": "sizes", "type": {"type": "array", "items": "int"}},
)
PROTO = """syntax = "proto3"; package filtered; enum State { NEW = 0; SENT = 1; }
message Order { int64 order_id = 1; string city = 2; bool paid = 3; State state = 4; repeated int32 sizes = 5; }"""
# The offsets that each filter finds in ORDERS and a tombstone.
FOUND = {
    f"@.value.order_id == {2**63 - 1}": [0],
    "@.value.city == '東京'": [1],
    "@.value.city != '東京'": [0, 2],
    "@.value.paid == false && @.value.state == 'NEW' && length(@.value.sizes) == 0": [1],
    "@.value.sizes[?@ > 5]": [0],
    "search(@, '(?i)KÖLN')": [0],
    "@.value == null": [2],
    "@.key == 1 || @.headers.hop == 'ff02'": [1, 2],
    "@.headers.hop == 'web' && @.offset < 1 && @.timestamp > '2020-01-01'": [0],
    "@.value.city == 'Bonn'": [],
}


def serializer(node, kind, folder):
    registry = SchemaRegistryClient({"url": Api(node).url})
    if kind == "protobuf":
        (folder / "filtered.proto").write_text(PROTO)
        assert protoc.main(["protoc", f"-I{folder}", f"--python_out={folder}", "filtered.proto"]) == 0
        message = runpy.run_path(str(folder / "filtered_pb2.py"))["Order"]
        return lambda order, context: ProtobufSerializer(message, registry)(message(**order), context)
    return {
        "json": lambda order, _: json.dumps(order),
        "json-schema": JSONSerializer('{"title": "Order", "type": "object"}', registry),
        "avro": AvroSerializer(registry, json.dumps(AVRO)),
        "id-in-header": AvroSerializer(
            registry, json.dumps(AVRO), conf={"schema.id.serializer": header_schema_id_serializer}
        ),
    }[kind]


def search(node, topic, expression, flags="--from-beginning -e", code=0):
    """The offsets that are printed, and the standard error."""
    done = milena(node, "consume", topic, "--filter", expression, "-f", "%o ", *flags.split(), code=code)
    return [int(it) for it in done.stdout.split()], done.stderr


def copy(node, topic, expression, *flags):
    return milena_json(node, "topic", "copy", topic, f"to-{topic}", "--filter", expression, *flags)["records"]


@pytest.mark.full(unless="avro")
@pytest.mark.parametrize("kind", ["json", "json-schema", "avro", "id-in-header", "protobuf"])
def test_a_filter_finds_the_same_in_each_format_and_tool(node, topic, kind, tmp_path):
    create(node, topic)
    producer, serialize = Producer({"bootstrap.servers": node.address}), serializer(node, kind, tmp_path)
    for at, order in enumerate([*ORDERS, None]):
        context = SerializationContext(topic, MessageField.VALUE, [("hop", b"web"), ("hop", bytes([255, at]))])
        producer.produce(topic, order and serialize(order, context), IntegerSerializer()(at), headers=context.headers)
    assert producer.flush(LIMIT) == 0
    assert {it: search(node, topic, it) for it in FOUND} == {it: (offsets, "") for it, offsets in FOUND.items()}
    assert copy(node, topic, "@.value.city != '東京'") == 2
    assert contents(node, f"to-{topic}") == contents(node, topic)[::2]
    for expression, offsets in FOUND.items():
        status, page = request(
            f"{console_of(node)}topic?{urllib.parse.urlencode({'topic': topic, 'filter': expression})}"
        )
        assert (status, page.count('class="record"')) == (200, len(offsets)), expression


@pytest.mark.full
def test_limits_count_matches_and_no_group_loses_records(node, topic):
    create(node, topic)
    write(node, topic, *"abababaaa")
    assert search(node, topic, "@.value == 'b'", "--from-beginning -n 2")[0] == [1, 3]
    assert search(node, topic, "@.value == 'b'", "--tail 2")[0] == [3, 5]
    for flag in ("--group", "--share-group"):
        assert "would lose" in search(node, topic, "@.value == 'b'", f"{flag} {topic}", code=1)[1]
    assert topic not in milena(node, "group", "list").stdout


@pytest.mark.full
def test_a_mistake_is_shown_before_anything_is_read(node):
    wrong = "@.key == 'ü' && @.vaule.id == 1"
    for words in (["consume", "missing"], ["topic", "copy", "missing", "other"]):
        said = milena(node, *words, "--filter", wrong, code=2).stderr
        assert 'at character 19: a record has no field "vaule"' in said and f"\n{wrong}\n{' ' * 18}^\n" in said


@pytest.mark.full
def test_undecodable_records_are_counted_and_stop_a_copy(node, topic):
    create(node, topic)
    write(node, topic, '{"id":1}', framed(127, b"\2").decode(), '{"id":', '{"id":2}')
    found, said = search(node, topic, "@.value.id == 1")
    assert found == [0] and f"offset 1 of {topic}-0" in said and "left out 2 records" in said
    assert search(node, topic, "@.key == 'key'") == ([0, 1, 2, 3], "")
    words = ["topic", "copy", topic, f"to-{topic}", "--filter", "@.value.id == 1"]
    for flags in (["--dry-run"], []):
        said = milena(node, *words, *flags, code=1).stderr
        assert f"offset 1 of {topic}-0" in said and "--undecodable" in said
    assert copy(node, topic, "@.value.id == 1", "--undecodable", "skip", "--dry-run") == 1
    assert "taken 2 records" in milena(node, *words, "--undecodable", "copy").stderr
    assert contents(node, f"to-{topic}") == contents(node, topic)[:3]


@pytest.mark.full
def test_a_copy_says_that_skipped_records_stay_behind(node, topic):
    create(node, topic)
    write(node, topic, "no JSON")
    words = ["topic", "copy", topic, f"to-{topic}", "--filter", "@.value.id", "--undecodable"]
    assert ["stay behind" in milena(node, *words, it).stderr for it in ("skip", "copy")] == [False, True]


@pytest.mark.full
def test_other_spellings_are_found_or_refused(node, topic):
    create(node, topic)
    keys = [uuid.UUID(f"123e4567-e89b-12d3-a456-42661417400{it}") for it in (0, 1)]
    records = [
        {
            "key": key.bytes,
            "value": json.dumps({"id": 5, "at": f"2022-08-04 1{at}:30:00", "after": json.dumps({"id": at, "l": [at]})}),
            "headers": [("t", f'"order{at}"')],
        }
        for at, key in enumerate(keys)
    ]
    numbers = [{"key": it} for it in ((42).to_bytes(8), (42).to_bytes(4), b"42", b"\x42", (43).to_bytes(8))]
    assert not any(send(Producer({"bootstrap.servers": node.address}), topic, records + numbers))
    for expression in (
        "@.value.at >= '2022-08-04T13:00:00+02:00'",
        "@.value.after.id == 1",
        "@.value.after.l[0] == 1",
        "match(@.headers.t, 'order1')",
        r"search(@, '\\border1\\b')",
        f"@.key == '{keys[1]}'",
        f"match(@.key, '{keys[1]}')",
        "search(@, '(?i)a456426614174001')",
        "search(@, 'A456426614174001')",
    ):
        assert search(node, topic, expression) == ([1], ""), expression
    for expression, advice in ((r"search(@, '\bERROR')", "twice"), ("@.timestamp > 1798909529", "milliseconds")):
        assert advice in search(node, topic, expression, code=2)[1]
    for query, count in (("key=42", 3), ("key=042", 0), (f"key={keys[1]}", 1), (f"text={keys[1]}", 1)):
        page = request(f"{console_of(node)}topic?topic={topic}&{query}")[1]
        assert page.count('class="record"') == count and "milena consume" not in page, query
    assert "--read-committed" in request(f"{console_of(node)}topic?topic={topic}&committed=yes")[1]


@pytest.mark.full
def test_until_misses_no_record_behind_a_newer_one(node, topic):
    create(node, topic)
    records = [{"value": str(it), "timestamp": int(time.time() - it * 3600) * 1000} for it in (4, 0, 2, 0)]
    assert not any(send(Producer({"bootstrap.servers": node.address}), topic, records))
    assert request(f"{console_of(node)}topic?topic={topic}&until=1h")[1].count('class="record"') == 2
    words = ["topic", "copy", topic, f"to-{topic}", "--until"]
    assert milena_json(node, *words, "@-3h", "--dry-run")["records"] == 1
    said = milena(node, *words, "@-1h", code=1).stderr
    assert f"offset 2 of {topic}-0" in said
    assert copy(node, topic, re.search("--filter '(.*)'", said)[1]) == 2


@pytest.mark.full
def test_a_killed_copy_goes_on_only_with_its_own_filter(node, topic):
    create(node, topic, max_message_bytes=5000)
    fill(node, topic, range(8000), 200, **{"batch.size": 4000})
    odd = "search(@.key,'[13579]$')"
    assert copy(node, topic, odd, "--dry-run") == 4000
    with started(node, f"topic copy {topic} to-{topic} --filter {odd}"):
        until(lambda: offset(node, f"to-{topic}") > 0, "the copy has begun")
    assert copy(node, topic, "@.offset == 0") == 1
    assert 0 < copy(node, topic, odd, "--dry-run") == copy(node, topic, odd)
    assert copy(node, topic, odd) == 0
    assert sorted(map(int, values(node, f"to-{topic}"))) == [0, *range(1, 8000, 2)]


@pytest.mark.full
def test_a_search_on_a_terminal_shows_progress_and_can_be_stopped(node, topic):
    create(node, topic)
    write(node, topic, "hay", "needle", "hay")
    words = ["consume", topic, "-b", node.address, "--from-beginning", "--filter", "@.value == 'needle'"]
    (ours, theirs), shown = pty.openpty(), bytearray()

    def screen():
        if select.select([ours], [], [], 0)[0]:
            shown.extend(os.read(ours, 4096))
        return shown

    with (
        open(ours),
        open(theirs),
        running(MILENA, *words, stdout=theirs, stderr=theirs, env=os.environ | {"TERM": "xterm"}) as process,
    ):
        until(screen, meets=lambda it: b"3 records searched" in it)
        process.send_signal(signal.SIGINT)
        assert process.wait(LIMIT) == 0
    assert re.search(rb"(\n|\x1b\[2K)needle\r\n", shown) and b"hay" not in shown


@pytest.mark.full
def test_the_page(node, topic, tmp_path):
    check_recipe("docs/cli.md", tmp_path, below="## Filters")
    create(node, topic)
    section = (REPO / "docs/cli.md").read_text().split("\n## Filters\n")[1].split("\n## ")[0]
    examples = re.findall(r"^\| `([^`]*@[^`]*)` \|", section, re.MULTILINE)
    assert len(examples) > 10 and all(search(node, topic, it) == ([], "") for it in examples)
