# suite: schemas, part tools, beside others, core, covers registry registry-client registry-manager schema-formats
"""Confluent's API of the schema registry, and `milena schema`."""

import hashlib
import json
import socket
import subprocess
import uuid

import pytest
from confluent_kafka import Producer
from harness import mirrors, tiers
from harness.apis import Api, check_recipe, framed, record, registration, with_apis
from harness.broker import KIND, REPO, Broker
from harness.monitoring import get, milena, milena_json
from harness.waiting import LIMIT, until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka has no registry")

ONE, OTHER = record("a"), record("b")
TWO = record("a", {"name": "b", "type": "long", "default": 0})
OUTER = record({"name": "order", "type": "Order"}, name="Outer")
PROTO = 'syntax = "proto3";\n// café\nmessage A {\n  int32 a = 1;\n}\nmessage B {\n  string b = 1;\n}\n'


@pytest.fixture
def node(tmp_path):
    with with_apis(Broker(tmp_path / "node")) as broker:
        yield broker


@pytest.fixture
def api(node):
    return Api(node)


def refer(subject, version=1):
    return [{"name": "Order", "subject": subject, "version": version}]


def test_same_schema_has_one_id_and_its_guid_is_the_hash_of_its_text(api):
    assert [api.register(*it) for it in (("a/b", ONE), ("c", json.dumps(ONE, indent=2)), ("c", TWO), ("c", ONE))] == [
        1,
        1,
        2,
        1,
    ]
    text = json.dumps(ONE, separators=",:")
    guid = str(uuid.UUID(bytes=hashlib.md5(text.encode()).digest()))
    entry = api.ok("POST", "/subjects/a%2Fb/", {"schema": text, "references": None, "unknown": 1})
    assert entry.items() >= {"subject": "a/b", "version": 1, "id": 1, "guid": guid, "schema": text}.items()
    assert api.get("/subjects/a%2Fb/versions/latest") == entry
    for path, want in {
        "/subjects": ["a/b", "c"],
        "/subjects?offset=1&limit=-1": ["c"],
        "/subjects?subjectPrefix=a": ["a/b"],
        "/subjects/c/versions": [1, 2],
        "/subjects/c/versions/-1/schema": TWO,
        "/schemas/ids/1/schema": ONE,
        "/schemas/ids/1/subjects": ["a/b", "c"],
        "/schemas/ids/2/versions": [{"subject": "c", "version": 2}],
        f"/schemas/guids/{guid}/ids": [{"context": ".", "id": 1}],
        "/config": {"compatibilityLevel": "BACKWARD"},
        "/mode/c?defaultToGlobal=TRUE": {"mode": "READWRITE"},
        "/associations/resources/-/c": [],
    }.items():
        assert api.get(path) == want, path
    assert api.get("/schemas/ids/1?fetchMaxId=true")["maxId"] == 2
    assert [it["id"] for it in api.get("/schemas?latestOnly=true")] == [1, 2]


def test_each_refusal_has_its_code(api):
    api.register("s", ONE)
    api.register(":.c:s", ONE)
    for request, code in [
        (("GET", "/nothing"), 404),
        (("PUT", "/subjects", {}), 405),
        (("POST", "/subjects/s/versions", b"{"), 400),
        (("GET", "/subjects/x/versions"), 40401),
        (("GET", "/subjects/s/versions/2"), 40402),
        (("GET", "/schemas/ids/9"), 40403),
        (("POST", "/subjects/s", {"schema": '"int"'}), 40403),
        (("DELETE", "/subjects/s?permanent=true"), 40405),
        (("DELETE", "/subjects/s/versions/1?permanent=true"), 40407),
        (("GET", "/config/s"), 40408),
        (("DELETE", "/config/s"), 40401),
        (("GET", "/mode/s"), 40409),
        (registration("s", OTHER), 409),
        (registration("s", "{}", schemaType="JSON"), 409),
        (registration("x", OUTER), 42201),
        (registration("x", OUTER, references=refer("s", 2)), 42201),
        (registration("x", record({"name": "a", "type": "int", "default": "a"})), 42201),
        (registration("x", "[" * 100_000), 42201),
        (registration("x", ONE, schemaType="XML"), 42201),
        (registration("s", TWO, version=3), 42201),
        (("GET", "/subjects/s/versions/0"), 42202),
        (("PUT", "/config", {"compatibility": "x"}), 42203),
        (("PUT", "/mode", {"mode": "FORWARD"}), 42204),
        (("PUT", "/mode", {"mode": "IMPORT"}), 42205),
        (registration("x", ONE, id=7), 42205),
        (registration("a\nb", ONE), 42208),
        (registration("x", ONE | {"doc": "d" * 2**20}), 42209),
        (("DELETE", "/contexts/.c"), 42211),
        (registration("x", ONE | {"doc": "d" * 1_000_000}), 200),
    ]:
        assert api.code(*request) == code, str(request)[:200]
    assert api.code(*registration("y", ONE), content_type="text/plain") == 415


def test_a_ref_opens_no_connection_and_no_file(api, tmp_path):
    (tmp_path / "s.json").write_text("{}")
    with socket.create_server(("127.0.0.1", 0)) as server:
        for address in (f"http://127.0.0.1:{server.getsockname()[1]}/s.json", f"file://{tmp_path}/s.json"):
            assert api.code(*registration("s", {"$ref": address}, schemaType="JSON")) == 42201
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()


def test_deletion_respects_references_and_frees_no_id(node, api):
    assert [api.register("s", ONE), api.register("o", OUTER, references=refer("s", -1))] == [1, 2]
    resolved = api.get("/schemas/ids/2?format=resolved")
    assert resolved["references"] == refer("s") and api.register("o", resolved["schema"]) == 2
    assert api.get("/subjects/s/versions/1/referencedby") == [2]
    api.ok("PUT", "/config/o", {"compatibility": "full"})
    steps = ["s", "o", "o", "o/versions/1", "s/versions/latest", "s?permanent=true"]
    assert [api.code("DELETE", f"/subjects/{it}") for it in steps] == [42206, 200, 40404, 40406, 200, 42206]
    assert (api.get("/subjects"), api.get("/subjects?deleted=true"), api.get("/schemas/ids/2/schema")) == (
        [],
        ["o", "s"],
        OUTER,
    )
    assert api.get("/config/o") == {"compatibilityLevel": "FULL"}
    assert api.ok("DELETE", "/subjects/o?permanent=true") == [1]
    node.kill()
    node.start()
    assert [api.code("GET", it) for it in ("/schemas/ids/2", "/config/o")] == [40403, 40408]
    assert [api.register("s", ONE), api.register("o", OTHER)] == [1, 3]
    assert [api.get(f"/subjects/{it}/versions?deleted=true") for it in "so"] == [[2], [1]]


def test_levels_decide_which_versions_are_compared_and_in_which_direction(api):
    api.register("s", ONE)
    api.register("s", TWO)
    for level, verdicts in {
        "NONE": [True, True],
        "BACKWARD": [True, True],
        "BACKWARD_TRANSITIVE": [False, True],
        "FORWARD": [True, False],
        "FULL_TRANSITIVE": [False, False],
    }.items():
        assert api.ok("PUT", "/config/s", {"compatibility": level}) == {"compatibility": level}
        tested = [
            api.ok("POST", "/compatibility/subjects/s/versions", {"schema": json.dumps(it)})
            for it in (record("a", "b"), record())
        ]
        assert tested == [{"is_compatible": it} for it in verdicts], level
    message = api.lines(*registration("s", record("a", "b")))[1][0]["message"]
    assert all(it in message for it in ("READER_FIELD_MISSING_DEFAULT_VALUE", "/fields/1", "version 1", "default"))


def test_config_of_a_subject_inherits_the_fields_that_it_lacks(api):
    api.ok("PUT", "/config", {"normalize": True})
    api.ok("PUT", "/config/s", {"compatibility": "FULL", "normalize": False})
    api.ok("PUT", "/config/s", {"normalize": None})
    assert api.get("/config/s") == {"compatibilityLevel": "FULL"}
    assert api.register("s", ONE | {"y": 1, "x": 2}) == api.register("s", ONE | {"x": 2, "y": 1})


def test_modes_contexts_aliases_and_metadata(api):
    api.register("s", ONE, metadata={"properties": {"major": "1"}})
    assert api.register(":.c:t", OTHER) == 1 and api.get("/contexts") == [".", ".c"]
    paths = ["/schemas/ids/1/schema?subject=u", "/schemas/ids/1/schema?subject=t", "/contexts/.c/schemas/ids/1/schema"]
    assert [api.get(it) for it in paths] == [ONE, OTHER, OTHER]
    api.ok("PUT", "/config/s", {"compatibilityGroup": "major"})
    api.ok("PUT", "/config/short", {"alias": "s"})
    assert (
        api.register("short", TWO) == api.register("s", TWO) == 2 and api.code(*registration("s", record("c"))) == 409
    )
    assert api.register("s", record("c"), metadata={"properties": {"major": "2"}}) == 3
    assert api.get("/subjects/s/metadata?key=major&value=1")["version"] == 2

    api.ok("PUT", "/mode", {"mode": "READONLY"})
    api.ok("PUT", "/mode/i", {"mode": "IMPORT"})
    for request, code in [
        (registration("s", record("c")), 200),
        (registration("s", record()), 42205),
        (("DELETE", "/subjects/s"), 42205),
        (registration("i", ONE), 42205),
        (registration("i", ONE, id=3), 42205),
        (registration("i", ONE, id=70, version=5), 200),
        (registration("i", ONE, id=70, version=5), 200),
        (registration("i", TWO, id=71, version=5), 42205),
        (("DELETE", "/mode"), 200),
    ]:
        assert api.code(*request) == code, request
    assert api.register("u", '"int"') == 71


def test_files_as_editors_save_them_have_one_id(node, tmp_path):
    texts = {"a.avsc": json.dumps(ONE, indent=1), "b.PROTO": PROTO, "c.json": '{\n"title": "café"\n}'}
    for number, (name, text) in enumerate(texts.items(), 1):
        for encoding, newline in (("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n")):
            (tmp_path / name).write_text(text, encoding=encoding, newline=newline)
            assert milena_json(node, "schema", "register", name, tmp_path / name)["id"] == number
    # Latin-1 is harmless in a comment, and refused anywhere else.
    (tmp_path / "b.PROTO").write_text(f"// café\n{PROTO}", encoding="latin-1")
    assert milena_json(node, "schema", "register", "b.PROTO", tmp_path / "b.PROTO")["id"] == 2
    (tmp_path / "c.json").write_text(texts["c.json"], encoding="latin-1")
    assert "line 2: " in milena(node, "schema", "register", "c.json", tmp_path / "c.json", code=1).stderr
    assert [it["type"] for it in milena_json(node, "schema", "list")] == ["AVRO", "PROTOBUF", "JSON"]
    assert json.loads(milena(node, "schema", "get", "a.avsc", "--version", 1).stdout) == ONE
    assert "default" in milena(node, "schema", "check", "a.avsc", "-", stdin=json.dumps(OTHER), code=1).stdout
    assert "no earlier version" in milena(node, "schema", "check", "typo", "-", stdin='"int"').stdout
    renumbered = PROTO.replace("a = 1", "a = 2")
    assert "warning" in milena(node, "schema", "check", "b.PROTO", "-", "--type", "protobuf", stdin=renumbered).stdout


def test_tools_and_console_encode_and_decode(node, api):
    api.register("t-value", PROTO, schemaType="PROTOBUF")
    api.register("t-key", '"string"')
    milena(node, "produce", "t", "--key-schema", "--schema", "--message", "B", "-k", "k", "-v", '{"b":"<x>"}')
    assert "line 1" in milena(node, "produce", "t", "--schema", "-v", '{"c":1}', code=1).stderr
    consume = ("consume", "t", "--from-beginning", "--exit-at-end", "-f")
    line = milena(node, *consume, "json", "--decode").stdout
    assert json.loads(line).items() >= {"key": "k", "value": {"b": "<x>"}, "value_schema_id": 1}.items()
    milena(node, "produce", "-f", "json", stdin=line)
    raw = framed(2, b"\x02k") + framed(1, b"\x02\x02\x0a\x03<x>")
    assert milena(node, *consume, "%k{hex}%v{hex} ").stdout.split() == [raw.hex()] * 2
    assert "&lt;x&gt;" in get(node, "/console/topic?topic=t") and "t-key" in get(node, "/console/schemas")
    api.register("t-value", PROTO.replace("int32", "int64"), schemaType="PROTOBUF")
    assert "<u>-   int32 a = 1;\n</u><i>+   int64 a = 1;\n</i>" in get(node, "/console/subject?subject=t-value")


def fill(api):
    api.register("s", ONE)
    api.register(
        "s", TWO, ruleSet={"domainRules": [{"name": "r", "kind": "CONDITION", "mode": "WRITE", "type": "CEL"}]}
    )
    api.register("o", OUTER, references=refer("s"))
    api.register(":.c:a/b.proto", PROTO, schemaType="PROTOBUF")
    api.ok("DELETE", "/subjects/s/versions/2")
    api.ok("PUT", "/config/s", {"compatibility": "FULL"})
    api.ok("PUT", "/mode/o", {"mode": "READONLY"})


def content(api):
    return (
        [it | {"ts": 0} for it in api.get("/schemas?subjectPrefix=:*:&deleted=true")],
        api.get("/config/s"),
        api.get("/mode/o"),
    )


@pytest.mark.parametrize("way", ["file", "topic", "from-url", "to-url"])
def test_all_moves_with_its_ids_and_guids(node, api, tmp_path, way):
    fill(api)
    with with_apis(Broker(tmp_path / "new")) as new:
        source = {"file": [tmp_path / "all.json"], "topic": ["--from-topic"]}.get(way, ["--from-url", api.url])
        milena(
            node,
            "schema",
            "export",
            *{"topic": ["--to-topic"], "to-url": ["--to-url", Api(new).url]}.get(way, [tmp_path / "all.json"]),
        )
        if way == "topic":
            assert "not empty" in milena(node, "schema", "export", "--to-topic", code=1).stderr
            milena(
                new,
                "produce",
                "-f",
                "json",
                stdin=milena(node, "consume", "_schemas", "-o", "start", "-e", "-f", "json").stdout,
            )
        if way != "to-url":
            assert "4 of them new" in milena(new, "schema", "import", *source, "--dry-run").stdout
            assert "4 of them new" in milena(new, "schema", "import", *source).stdout
        assert content(Api(new)) == content(api) and Api(new).register("x", '"int"') == 4
        Api(new).ok("PUT", "/config/s", {"compatibility": "NONE"})
        again = milena(new, "schema", "import", *source)
        assert "0 of them new" in again.stdout and again.stderr.endswith('changes from "NONE" to "FULL"\n')
        milena(node, "schema", "export", "--to-url", Api(new).url)
        api.register("y", '"long"')
        assert "another schema" in milena(node, "schema", "export", "--to-url", Api(new).url, code=1).stderr


def test_topic_of_another_registry_is_replayed_verbatim_and_conflicts_change_nothing(node, api):
    def version(subject, number, text, **more):
        key = {"magic": 1, "version": 1, "subject": subject, "keytype": "SCHEMA", **more}
        return json.dumps(key), json.dumps(
            {"subject": subject, "version": 1, "id": number, "schema": text, "deleted": False}
        )

    producer = Producer({"bootstrap.servers": node.address})
    for key, value in [
        version("a", 1, '{ "type": "int" }', seq=0),
        version("a", 2, '"long"', seq=0),
        version("broken", 3, "{"),
        version("removed", 9, '"null"'),
        ('{"keytype":"SCHEMA","subject":"removed","version":1,"magic":1}', None),
        ('{"keytype":"DELETE_SUBJECT","subject":"broken","magic":0}', '{"subject":"broken","version":1}'),
        ('{"keytype":"MODE","subject":null,"magic":0}', '{"mode":"READONLY"}'),
        ('{"keytype":"NOOP","magic":0}', None),
    ]:
        producer.produce("_schemas", value, key)
    assert producer.flush(LIMIT) == 0
    api.register("own", ONE)
    assert "with id 1" in milena(node, "schema", "import", "--from-topic", code=1).stderr
    assert api.get("/subjects?deleted=true") == ["own"]
    assert "1 record ignored" in milena(node, "schema", "import", "--from-topic", "--context", "old").stderr
    found = [(it["id"], it["schema"], it["deleted"]) for it in api.get("/contexts/old/schemas?deleted=true")]
    assert found == [(1, '{ "type": "int" }', False), (3, "{", True)]
    assert [api.register(":.old:a", it) for it in ('"int"', '"long"')] == [1, 10]


def test_restored_cluster_has_the_schemas_and_gives_no_id_again(tmp_path):
    store = tiers.in_folder(tmp_path / "store")
    with with_apis(Broker(tmp_path / "old", store)) as old, with_apis(Broker(tmp_path / "new", store)) as new:
        fill(Api(old))
        mirrors.create(old, "t", **tiers.TIERED)
        until(lambda: tiers.status(old)["backup_age_seconds"])
        milena(new, "cluster", "restore", "--from", store["milena.tier.store"])
        assert content(Api(new)) == content(Api(old)) and Api(new).register("x", '"int"') > 100_000


def test_schemas_of_an_earlier_build_are_read_from_its_directory_and_its_backup(tmp_path):
    subprocess.run(["tar", "-xzf", REPO / "tests/upgrades/stores/0.8.0.tar.gz", "-C", tmp_path], check=True)
    store = tiers.in_folder(tmp_path / "store")
    with with_apis(Broker(tmp_path / "new", store)) as new, with_apis(Broker(tmp_path / "broker")) as old:
        milena(new, "cluster", "restore", "--from", store["milena.tier.store"])
        for api in (Api(new), Api(old)):
            assert [(it["id"], it["schema"]) for it in api.get("/schemas")] == [(1, '"int"'), (2, '"long"')]


def test_recipe(tmp_path):
    check_recipe("docs/schemas.md", tmp_path)
