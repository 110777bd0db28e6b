# suite: rest, part tools, beside others, core, covers rest http
"""Records over HTTP: Milena's own routes, and those of Confluent's proxy."""

import base64
import contextlib
import http.client
import io
import itertools
import json
from concurrent.futures import ThreadPoolExecutor

import fastavro
import pytest
from harness import mirrors
from harness.apis import Api, check_recipe, record, with_apis
from harness.broker import KIND, Broker
from harness.cluster import Cluster
from harness.monitoring import milena
from harness.waiting import LIMIT, until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka has no such port")

LINES = "application/x-ndjson"
ORDER = record("id", {"name": "note", "type": ["null", "string"], "default": None})


BROKER_SETTINGS = {"group.initial.rebalance.delay.ms": "0"}


@pytest.fixture
def api(node):
    return Api(node, "rest")


@pytest.fixture
def path(node, topic):
    mirrors.create(node, topic, 2)
    return f"/topics/{topic}/records"


def post(api, path, *records):
    return api.lines("POST", path, "\r\n".join(map(json.dumps, records)).encode("utf-8-sig"), content_type=LINES)


def read(api, path, query="follow=false"):
    status, lines = api.lines("GET", f"{path}?{query}")
    assert status == 200 and list(lines[-1]) == ["cursor"], lines
    return lines[:-1]


def shown(records):
    return [it.get("value") for it in records]


def v2(name):
    return f"application/vnd.kafka.{name}.v2+json"


def test_body_is_the_value_and_lines_are_records(node, api, topic, path):
    assert api.ok("POST", f"{path}?key=%FF&partition=1&header=a:b:c", b"x") == {"partition": 1, "offset": 0}
    (first,) = read(api, path)
    assert first.items() >= {"key_base64": "/w==", "value": "x", "headers": [{"key": "a", "value": "b:c"}]}.items()
    assert post(api, f"{path}?partition=0", first, {"value": {"z": 1, "a": 2}}, {"key": "k"})[0] == 200
    assert mirrors.read(node, topic) == [(0, "x"), (1, '{"z": 1, "a": 2}'), (2, None)]
    assert [it["offset"] for it in read(api, path, "partition=0&from=-2&until=2")] == [1]


def test_failure_is_never_status_200(node, api, topic, path):
    for request, code in [
        (("GET", "/topics/missing/records"), 40401),
        (("GET", f"{path}?from=x"), 400),
        (("GET", f"{path}?from=other~0.0"), 400),
        (("GET", f"{path}?from={topic}~0.9"), 410),
        (("POST", f"{path}?kye=a", 1), 400),
        (("POST", f"{path}?partition=2", 1), 40402),
        (("POST", f"{path}?schema=latest", 1), 42203),
        (("POST", "/topics/a%20b/records", 1), 422),
        (("POST", path, bytes(2 << 20)), 413),
    ]:
        assert api.code(*request) == code, request[:2]
    assert "line 2" in post(api, path, {"value": "a"}, {"id": 1})[1][0]["message"] and read(api, path) == []
    milena(node, "topic", "alter", topic, "--set", "cleanup.policy=compact")
    records = [{"key": "k", "value": "a", "partition": 0}, {"value": "b", "partition": 1}]
    status, answers = post(api, path, *records)
    assert (status, answers[0], answers[1]["error_code"]) == (422, {"partition": 0, "offset": 0}, 422)
    status, (answer,) = api.lines("POST", f"/topics/{topic}", {"records": records}, content_type=v2("json"))
    assert (status, [it["offset"] for it in answer["offsets"]]) == (422, [1, None])
    with api.open("GET", path) as stream, pytest.raises(http.client.IncompleteRead) as broken:
        milena(node, "topic", "delete", topic)
        stream.read()
    assert json.loads(broken.value.partial)["error_code"] == 40401


def test_json_is_encoded_and_decoded_with_the_schema_of_the_topic(node, api, topic, path):
    number = Api(node).register(f"{topic}-value", ORDER)
    for value in ({"id": 1}, {"id": 2, "note": "a"}, {"id": 3, "note": {"string": "b"}}):
        api.ok("POST", f"{path}?partition=0", value)
    want = [{"id": 1, "note": None}, {"id": 2, "note": "a"}, {"id": 3, "note": "b"}]
    assert [(it["value"], it["value_schema_id"]) for it in read(api, path)] == [(it, number) for it in want]
    stored = shown(read(api, path, "follow=false&decode=false"))
    assert [fastavro.schemaless_reader(io.BytesIO(it.encode()[5:]), ORDER) for it in stored] == want
    status, (answer,) = api.lines("POST", path, {"id": 1, "note": 7})
    assert status == 422 and "note" in answer["message"]
    api.ok("POST", f"{path}?partition=1&schema=none", b"\0\0\1\0\0x")
    assert "65536 not found" in read(api, path, "until=end&partition=1")[0]["value_schema_error"]


def test_stream_has_committed_records_and_a_group_keeps_its_cursor(node, api, topic, path):
    producer = mirrors.transactional(node, topic)
    mirrors.begin(producer, topic, "dropped").abort_transaction(LIMIT)
    mirrors.begin(producer, topic, "a", "b").commit_transaction(LIMIT)
    mirrors.begin(producer, topic, "open")
    assert shown(read(api, path)) == ["a", "b"]
    api.ok("POST", f"/groups/{topic}/offsets", read(api, path, f"group={topic}&limit=1")[0])
    assert shown(read(api, path, f"group={topic}&follow=false")) == ["b"]
    assert mirrors.delete_records(node, topic, 4) == 0 and api.code("GET", f"{path}?group={topic}") == 410
    producer.abort_transaction(LIMIT)


def test_events_follow_the_topic_into_a_new_partition(node, api, topic, path):
    with api.open("GET", path, accept="text/event-stream") as stream:
        assert stream.readline().decode() == f"id: {topic}~0.0~1.0\n"
        milena(node, "topic", "alter", topic, "--partitions", 3)
        api.ok("POST", f"{path}?partition=2", b"a\n\nid: b")
        event = next(it for it in itertools.islice(stream, 20) if it.startswith(b"data: "))
    assert json.loads(event[6:]).items() >= {"value": "a\n\nid: b", "cursor": f"{topic}~0.0~1.0~2.1"}.items()


def test_checked_cursor_skips_nothing_in_a_topic_that_was_created_anew(node, api, topic, path):
    mirrors.write(node, topic, "old")
    (record,) = read(api, path, "follow=false&checked=true")
    query = f"follow=false&from={record['cursor']}"
    assert read(api, path, query) == []
    milena(node, "topic", "delete", topic)
    mirrors.create(node, topic, 2)
    mirrors.write(node, topic, "a", "b")
    assert api.code("GET", f"{path}?{query}") == 410
    assert api.code("POST", f"/groups/{topic}/offsets", record) == 410


def test_checked_cursor_and_open_stream_outlast_a_clean_election_but_not_an_unclean_one(tmp_path):
    cluster = Cluster(tmp_path, {})
    first, second, third = [with_apis(it) for it in cluster.brokers.values()]
    with cluster:
        api, path = Api(third, "rest"), "/topics/t/records"
        cluster.create("t", assignment=[[2, 1]], unclean_leader_election_enable=True, min_insync_replicas=1)
        mirrors.write(third, "t", "old")
        early = read(api, path, "limit=1&from=start&checked=true")[0]["cursor"]
        with api.open("GET", f"{path}?from=start") as stream:
            lines = (json.loads(it) for it in itertools.islice(stream, 20) if it.strip())
            assert next(lines)["value"] == "old"
            second.stop()
            mirrors.write(third, "t", "lost")
            (late,) = read(api, path, f"follow=false&from={early}")
            assert late["value"] == next(lines)["value"] == "lost"
            assert api.lines("GET", f"{path}?follow=false&from=end&checked=true")[1] == [{"cursor": late["cursor"]}]
            assert api.lines("GET", f"{path}?until=1&checked=true")[1][-1] == {"cursor": early}
            api.ok("POST", "/groups/g/offsets", late)
            first.kill()
            second.start()
            mirrors.write(third, "t", "a", "b")
            last = next(lines)
            assert "unclean election" in last["message"] and last["cursor"] in ("t~0.0", "t~0.1")
        assert shown(read(api, path, f"follow=false&from={early}")) == ["a", "b"]
        status, (problem,) = api.lines("GET", f"{path}?follow=false&from={late['cursor']}")
        assert status == 410
        assert shown(read(api, path, f"follow=false&from={problem['message'].split()[-1]}"))[-2:] == ["a", "b"]
        # The coordinator has lowered the group's offset.
        assert shown(read(api, path, "follow=false&group=g&checked=true")) == ["a", "b"]


def test_cursor_skips_no_deleted_records_of_a_partition_that_it_lacks(node, api, topic, path):
    mirrors.write(node, topic, "a", "b")
    query = f"follow=false&from={topic}~1.0"
    assert len(read(api, path, query)) == 2
    assert mirrors.delete_records(node, topic, 1) == 0
    assert api.code("GET", f"{path}?{query}") == 410


def test_readers_that_stall_are_limited_in_number_and_memory(tmp_path):
    with with_apis(Broker(tmp_path, {"milena.rest.max.readers": "3"})) as node:
        api, path = Api(node, "rest"), "/topics/t/records?from=start"
        mirrors.create(node, "t")
        mirrors.write(node, "t", *["x" * 500_000] * 400, **{"compression.type": "zstd"})
        before = node.resident_bytes()
        with contextlib.ExitStack() as stack:
            assert all(stack.enter_context(api.open("GET", path)).readline() for _ in range(3))
            assert api.code("GET", path) == 429 and api.code("POST", "/topics/t/records", 1) == 200
            assert node.resident_bytes() - before < 100 << 20
        # Sooner than idle readers would be closed.
        until(lambda: api.code("GET", f"{path}&limit=0") == 200, within=60)


def test_many_readers_share_little_memory_and_each_gets_all_records(tmp_path):
    readers, count = 24, 24
    with with_apis(Broker(tmp_path, {"milena.answer.memory.bytes": str(32 << 20)})) as node:
        api, path = Api(node, "rest"), f"/topics/t/records?from=start&limit={count}"
        mirrors.create(node, "t")
        mirrors.write(node, "t", *["x" * 500_000] * count, **{"compression.type": "zstd"})
        assert api.lines("GET", path)[0] == 200
        before = node.resident_bytes()
        with contextlib.ExitStack() as stack:
            streams = [stack.enter_context(api.open("GET", path)) for _ in range(readers)]
            # Each gets its turn although the earlier ones have stalled.
            firsts = [it.readline() for it in streams]
            assert node.resident_bytes() - before < 96 << 20
            for first, stream in zip(firsts, streams):
                lines = [json.loads(it) for it in [first, *stream] if it.strip()]
                assert [it["offset"] for it in lines[:-1]] == list(range(count))


def consumer(api, group, **settings):
    created = api.ok("POST", f"/consumers/{group}", {"auto.offset.reset": "earliest", "format": "json"} | settings)
    return created["base_uri"].removeprefix(api.url)


@pytest.mark.parametrize(
    ("name", "schema", "value"),
    [
        ("binary", None, "AP8="),
        ("json", None, {"a": [1, "b c"]}),
        ("avro", json.dumps(ORDER), {"id": 1, "note": {"string": "a"}}),
        ("jsonschema", '{"type":"object"}', {"a": 1}),
        ("protobuf", 'syntax = "proto3"; message A { string a = 1; }', {"a": "b"}),
    ],
    ids=["binary", "json", "avro", "jsonschema", "protobuf"],
)
def test_version_2_writes_and_its_first_poll_reads(api, topic, name, schema, value):
    first = api.ok(
        "POST", f"/topics/{topic}", {"records": [{"value": value}], "value_schema": schema}, content_type=v2(name)
    )
    again = {"records": [{"value": value}], "value_schema_id": first["value_schema_id"]}
    offsets = api.ok("POST", f"/topics/{topic}/partitions/0", again, content_type=v2(name))["offsets"]
    assert offsets == [{"partition": 0, "offset": 1, "error_code": None, "error": None}]
    base = consumer(api, topic, format=name)
    api.ok("POST", f"{base}/subscription", {"topics": [topic]})
    assert api.code("GET", f"{base}/records", accept=v2("string")) == 40601
    found = api.ok("GET", f"{base}/records?timeout=30000", accept=v2(name))
    assert found == [{"topic": topic, "key": None, "value": value, "partition": 0, "offset": it} for it in (0, 1)]
    assert [api.code("DELETE", base) for _ in range(2)] == [204, 40403]


@pytest.mark.parametrize("how", ["subscription", "assignments"])
def test_version_2_commits_only_what_it_has_returned(node, api, topic, path, how):
    post(api, f"{path}?partition=0", *({"value": it} for it in ("0", "1", "2", "no JSON", "4")))
    base, place = consumer(api, topic, name="c"), {"topic": topic, "partition": 0}
    assert api.code("POST", f"/consumers/{topic}", {"name": "c"}) == 40902
    api.ok("POST", f"{base}/{how}", {"topics": [topic], "partitions": [place]})
    records = f"{base}/records?timeout=30000"
    assert [shown(api.get(records + it)) for it in ("&max_bytes=1", "")] == [[0], [1, 2]]
    assert [api.code("GET", records) for _ in range(2)] == [50002] * 2
    for body, committed in ((None, 3), ({"offsets": [place | {"offset": 1}]}, 2)):
        api.ok("POST", f"{base}/offsets", body)
        assert api.ok("GET", f"{base}/offsets", {"partitions": [place]})["offsets"][0]["offset"] == committed
    api.ok("POST", f"{base}/positions", {"offsets": [place | {"offset": 4}]})
    assert shown(api.get(records)) == [4]
    api.ok("POST", f"{base}/positions/beginning", {"partitions": [place]})
    assert shown(api.get(f"{records}&max_bytes=1")) == [0]
    api.ok("DELETE", base)
    assert mirrors.committed(node, topic, topic)[0] == 1


@pytest.mark.full
def test_version_2_skips_nothing_after_an_unclean_election(tmp_path):
    cluster = Cluster(tmp_path, {"group.initial.rebalance.delay.ms": "0"})
    first, second, third = [with_apis(it) for it in cluster.brokers.values()]
    with cluster:
        api = Api(third, "rest")
        cluster.create("t", assignment=[[1, 2]], unclean_leader_election_enable=True, min_insync_replicas=1)

        def assert_polled(wanted):
            for how in ("subscription", "assignments"):
                base = consumer(api, how)
                api.ok("POST", f"{base}/{how}", {"topics": ["t"], "partitions": [{"topic": "t", "partition": 0}]})
                assert shown(api.get(f"{base}/records?timeout=30000")) == wanted, how
                api.ok("DELETE", base)

        mirrors.write(third, "t", 1)
        second.stop()
        mirrors.write(third, "t", 2)
        assert_polled([1, 2])
        first.kill()
        second.start()
        mirrors.write(third, "t", 3, 4)
        assert_polled([3, 4])


def test_second_member_need_not_wait_for_the_caller_of_the_first(api, topic, path):
    members = [consumer(api, topic) for _ in range(2)]
    for base in members:
        api.ok("POST", f"{base}/subscription", {"topic_pattern": topic})
        assert api.get(f"{base}/records?timeout=1") == []
    assert sorted(it["partition"] for base in members for it in api.get(f"{base}/assignments")["partitions"]) == [0, 1]
    assert topic in api.get("/topics") and len(api.get(f"/topics/{topic}")["partitions"]) == 2


def test_member_finds_a_late_topic_and_loses_nothing_to_a_batch_that_it_cannot_read(node, api, topic):
    base, found = consumer(api, topic), []
    api.ok("POST", f"{base}/subscription", {"topics": [topic]})
    assert api.get(f"{base}/records?timeout=1") == []
    mirrors.create(node, topic, 3)
    mirrors.write(
        node, topic, "1" * (33 << 20), partition=1, **{"compression.type": "zstd", "message.max.bytes": 10**8}
    )
    for partition in (0, 2):
        mirrors.write(node, topic, partition, partition=partition)

    def poll():
        status, (answer,) = api.lines("GET", f"{base}/records")
        found.extend(shown(answer) if status == 200 else [])
        return status

    until(poll, meets=lambda it: it == 500)
    api.ok("POST", f"{base}/positions/end", {"partitions": [{"topic": topic, "partition": 1}]})
    until(poll, meets=lambda _: sorted(found) == [0, 2])


def test_version_3_answers_each_record(api, topic, path):
    cluster = api.get("/v3/clusters")["data"][0]["cluster_id"]
    values = [
        {"type": "STRING", "data": "a"},
        {"type": "AVRO", "schema": '"long"', "data": 7},
        {"data": "x"},
        {"data": 8},
    ]
    common = {
        "partition_id": 1,
        "timestamp": "2026-01-31T12:00:00Z",
        "headers": [{"name": "h", "value": base64.b64encode(b"v").decode()}],
    }
    status, answers = post(api, f"/v3/clusters/{cluster}{path}", *(common | {"value": it} for it in values))
    assert (status, [(it["error_code"], it.get("offset")) for it in answers]) == (
        400,
        [(200, 0), (200, 1), (400, None), (200, 2)],
    )
    found = read(api, path)
    assert shown(found) == ["a", 7, 8] and (found[0]["timestamp"], found[0]["headers"][0]["value"]) == (
        1_769_860_800_000,
        "v",
    )


def test_recipe(tmp_path):
    check_recipe("docs/http.md", tmp_path)


def test_writes_that_wait_for_a_partition_delay_no_other(tmp_path):
    cluster = Cluster(tmp_path)
    node = with_apis(cluster.brokers[1])

    def write(topic, query=""):
        return Api(node, "rest").lines("POST", f"/topics/{topic}/records?{query}", b"x")[0]

    with cluster, ThreadPoolExecutor(300) as pool:
        for topic, assignment in {"lost": [[3]], "half": [[1], [3]]}.items():
            cluster.create(topic, assignment=assignment)
        cluster.brokers[3].stop()
        waiting = [pool.submit(write, "lost") for _ in range(80)]
        until(lambda: [it.result() for it in waiting if it.done()], meets=lambda done: done == [503] * 16)
        assert write("lost") == 503
        assert set(pool.map(write, ["half"] * 200, ["partition=0", ""] * 100)) == {200}
        assert sum(it.done() for it in waiting) == 16
        cluster.make_whole()
        assert [it.result() for it in waiting].count(200) == mirrors.offset(cluster.brokers[3], "lost") == 64


@pytest.mark.full
def test_paused_broker_fails_no_write_to_another(tmp_path):
    cluster = Cluster(tmp_path)
    for it in cluster.brokers.values():
        with_apis(it)
    with cluster, ThreadPoolExecutor(30) as pool:
        controller = cluster.controller()
        asked, paused = (it for id, it in cluster.brokers.items() if id != controller)

        def write(id):
            return Api(asked, "rest").lines("POST", f"/topics/on-{id}/records?schema=none&key_schema=none", b"x")[0]

        for id in cluster.brokers:
            cluster.create(f"on-{id}", assignment=[[id]])
            assert set(pool.map(write, [id] * 30)) == {200}
        paused.freeze()
        statuses = set(pool.map(write, [controller] * 60))
        paused.freeze(False)
        assert statuses == {200}


@pytest.mark.full
def test_large_writes_that_wait_for_two_topics_leave_room_for_another(tmp_path):
    cluster = Cluster(tmp_path)
    node = with_apis(cluster.brokers[1])

    def write(topic):
        return Api(node, "rest").lines("POST", f"/topics/{topic}/records", bytes(900_000))[0]

    with cluster, ThreadPoolExecutor(128) as pool:
        for topic, broker in {"lost": 3, "gone": 3, "sound": 1}.items():
            cluster.create(topic, assignment=[[broker]])
        cluster.brokers[3].stop()
        waiting = [pool.submit(write, it) for it in ["lost", "gone"] * 64]
        until(lambda: sum(it.done() for it in waiting), meets=lambda done: done > 40)
        assert [write("sound") for _ in range(5)] == [200] * 5
        cluster.make_whole()
