# suite: teams, part security, beside others, covers requests monitoring admin
"""Many teams on one cluster: the tools name a careless one, and its budgets stop only itself."""

import contextlib
import time

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigEntry, ConfigResource, NewPartitions, NewTopic
from confluent_kafka.admin._config import AlterConfigOpType
from harness import tiers, wire
from harness.broker import KIND, Broker, free_port
from harness.cluster import Cluster
from harness.console import request, standalone
from harness.disks import small_disk
from harness.mirrors import Mirror
from harness.monitoring import PATIENT, findings, milena, milena_json, scrape, tool, values, with_http
from harness.producing import send
from harness.waiting import until
from harness.wire import Peer

pytestmark = pytest.mark.skipif(KIND == "apache", reason="budgets and `milena top` are Milena's")

POLICY_VIOLATION, THROTTLED = 44, 89
LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_shop="shop" user_bank="bank";'
RECORD = {"value": b"x" * 10_000}


def with_logins(broker):
    """Tools use the plain listener, and go by the address 127.0.0.1."""
    listeners = f"PLAINTEXT://{broker.address},SASL_PLAINTEXT://127.0.0.1:{free_port(1)}"
    with_http(broker).settings |= {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": LOGIN,
        "group.initial.rebalance.delay.ms": "0",
    }
    return broker


@pytest.fixture
def broker(tmp_path):
    with with_logins(Broker(tmp_path)) as running:
        yield running


def login(broker, user, **more):
    address = broker.settings["listeners"].rsplit("/", 1)[1]
    sasl = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": user}
    return {"bootstrap.servers": address, **sasl, "sasl.password": user, **more}


def set_budgets(broker, **budgets):
    """With Apache's syntax. `connections` stands for milena.budget.connections."""
    settings = ",".join(f"milena.budget.{name.replace('_', '.')}=[{value}]" for name, value in budgets.items())
    milena(broker, "kafka-configs", "--alter", "--broker-defaults", "--add-config", settings)


def top(broker):
    return {it["user"]: it for it in milena_json(broker, "top")["users"]}


def excesses(broker, budget, action):
    return values(scrape([broker]), "milena_budget_excesses_total", budget=budget, action=action)


def producer_id(peer, transactional_id=None):
    fields = {"transactional_id": transactional_id, "transaction_timeout_ms": 9_000}
    return peer.ask("InitProducerId", 4, producer_id=-1, producer_epoch=-1, **fields)


def commit(peer, group, topic="t"):
    partitions = [{"partition_index": 0, "committed_offset": 1, "committed_metadata": ""}]
    fields = {
        "generation_id_or_member_epoch": -1,
        "member_id": "",
        "topics": [{"name": topic, "partitions": partitions}],
    }
    return peer.ask("OffsetCommit", 7, group_id=group, **fields)["topics"][0]["partitions"][0]["error_code"]


def is_served(peer):
    try:
        return peer.ask("Metadata", 9, topics=[]) is not None
    except ConnectionError:
        return False


def refusal(futures):
    """The message of POLICY_VIOLATION, or None after a success."""
    (future,) = futures.values()
    try:
        return future.result(30) and None
    except KafkaException as error:
        if error.args[0].code() != KafkaError.POLICY_VIOLATION:
            raise
        return error.args[0].str()


def read_all(settings, topic):
    with contextlib.closing(Consumer(settings | {"enable.partition.eof": True, "enable.auto.commit": False})) as it:
        it.assign([TopicPartition(topic, 0, 0)])
        records = []
        while not (record := it.poll(30)).error():
            records.append(record.offset())
        return records


def test_top_console_metrics_and_describe_tell_users_apart(broker):
    tool(broker, "topic create orders")
    assert milena_json(broker, "topic", "describe", "orders")[0]["usage"]["users"] == []
    began_ms = time.time() * 1000
    shop = Producer(login(broker, "shop", **{"enable.idempotence": True, "client.id": "till"}))
    assert send(shop, "orders", [RECORD] * 50) == [None] * 50
    assert read_all(login(broker, "bank", **{"group.id": "ledger"}), "orders") == list(range(50))
    with Peer(broker.address, source="127.0.0.2") as peer:
        assert [commit(peer, group, "orders") for group in "aab"] == [0, 0, 0]
        assert commit(peer, "c", "missing") == 3
        users = top(broker)
        samples = scrape([broker])
    shop_row, bank, plain = users["shop"], users["bank"], users["127.0.0.2"]
    assert (shop_row["producer_ids"]["total"], shop_row["producer_ids"]["example"]) == (1, "till")
    assert shop_row["bytes_in_per_second"] > 10 * bank["bytes_in_per_second"] > 0 == shop_row["bytes_out_per_second"]
    assert (plain["connections"], plain["groups"]["last_hour"]) == (1, 2)
    assert (plain["last_error"], shop_row["last_error"]) == ("UNKNOWN_TOPIC_OR_PARTITION", None)
    assert tool(broker, "top --sort groups -n 1").splitlines()[1].split()[0] == "127.0.0.2"
    for name, user, least, most in [
        ("request_bytes_total", "shop", 500_000, 510_000),
        ("fetched_bytes_total", "bank", 500_000, 510_000),
        ("requests_total", "127.0.0.2", 4, 4),
        ("errors_total", "127.0.0.2", 1, 1),
        ("connections", "127.0.0.2", 1, 1),
        ("new_groups_total", "127.0.0.2", 2, 2),
        ("new_producer_ids_total", "shop", 1, 1),
    ]:
        (value,) = values(samples, f"milena_user_{name}", user=user)
        assert least <= value <= most, name
    with standalone(broker.address) as console:
        status, page = request(console + "load")
    assert status == 200 and all(user in page.split("Busiest users")[1].split("Busiest clients")[0] for user in users)

    (usage,) = [it["usage"] for it in milena_json(broker, "topic", "describe", "orders")]
    reader, writer = usage["users"]
    assert (reader["user"], reader["last_write_ms"]) == ("bank", None)
    assert (writer["user"], writer["last_read_ms"]) == ("shop", None)
    assert usage["since_ms"] <= began_ms <= writer["last_write_ms"] <= reader["last_read_ms"] <= time.time() * 1000
    assert "(no others)" in tool(broker, "topic describe orders")
    assert not [it for it in findings(broker) if it["area"] == "cluster"]


def test_tools_say_which_broker_they_know_nothing_of(tmp_path):
    with Cluster(tmp_path, PATIENT) as cluster:
        cluster.create("orders", assignment=[[1, 2, 3], [2, 1, 3]])
        for partition in (0, 1):
            cluster.produce("orders", wire.batch(), partition)
        asked = cluster.brokers[1]
        (described,) = milena_json(asked, "topic", "describe", "orders")
        assert ([it["user"] for it in described["usage"]["users"]], described["usage"]["unknown"]) == (
            ["127.0.0.1"],
            {},
        )
        cluster.brokers[3].kill()
        unknown = until(lambda: milena_json(asked, "topic", "describe", "orders")[0]["usage"]["unknown"])
        assert list(unknown) == ["3"]
        until(lambda: milena_json(asked, "top", code=1)["unknown"] == {"3": "it is fenced"})


def leak_producer_ids(peer):
    for _ in range(5_100):
        producer_id(peer)


def leak_groups(peer):
    for number in range(1_050):
        commit(peer, f"run-{number}")


def leak_topics(peer):
    topic = {"num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}
    peer.ask("CreateTopics", 7, topics=[topic | {"name": f"t{it}"} for it in range(1_000)], timeout_ms=60_000)


def leak_requests(peer):
    frames = peer.encode("Metadata", 9, topics=[]) * 100
    for _ in range(100):
        peer.socket.sendall(frames)
        for _ in range(100):
            peer.frame()


@pytest.mark.parametrize(
    ("leak", "check"),
    [
        (leak_producer_ids, "user-producer-ids"),
        pytest.param(leak_groups, "user-groups", marks=pytest.mark.full),
        pytest.param(leak_topics, "user-topics", marks=pytest.mark.full),
        (leak_requests, "user-metadata-requests"),
    ],
)
def test_first_finding_of_doctor_names_the_source_of_a_leak(broker, leak, check):
    tool(broker, "topic create t")
    with Peer(broker.address, patience=90, source="127.0.0.2") as peer:
        leak(peer)
    first = findings(broker)[0]
    assert (first["check"], first["problem"].split()[0]) == (check, "127.0.0.2")
    assert milena(broker, "doctor", code=1).stdout.splitlines()[1].split()[:3] == ["cluster", "problem", "127.0.0.2"]


def test_doctor_names_the_user_that_holds_the_connections(tmp_path):
    with Broker(tmp_path, {"max.connections": 50}) as broker, contextlib.ExitStack() as peers:
        for _ in range(45):
            assert is_served(peers.enter_context(Peer(broker.address, source="127.0.0.2")))
        first = findings(broker)[0]
        assert (first["check"], first["problem"].split()[:3]) == ("user-connections", ["127.0.0.2", "has", "45"])


def test_doctor_names_the_topic_that_fills_a_disk_and_its_writer(tmp_path):
    with small_disk(tmp_path / "data", 40), with_logins(Broker(tmp_path)) as broker:
        for user in ("bank", "shop"):
            tool(broker, f"topic create {user}-events")
        assert send(Producer(login(broker, "bank")), "bank-events", [RECORD]) == [None]
        assert "growing-topic" not in [it["check"] for it in findings(broker)]
        shop = Producer(login(broker, "shop"))

        def first_after_more():
            assert send(shop, "shop-events", [RECORD] * 100) == [None] * 100
            return next((it for it in findings(broker) if it["check"] != "file-system"), None)

        first = until(first_after_more)
        assert first["check"] == "growing-topic" and first == findings(broker)[0] | {"problem": first["problem"]}
        assert first["problem"].startswith("topic shop-events has ") and first["problem"].endswith("written by shop")


def test_user_beyond_its_producer_ids_is_throttled_and_known_ids_go_on(broker):
    tool(broker, "topic create t")
    set_budgets(broker, producer_ids_per_hour="*:3,bank:none")
    with Peer(broker.address, source="127.0.0.2") as careless, Peer(broker.address, source="127.0.0.3") as other:
        codes = [producer_id(careless, it)["error_code"] for it in ("kept", "kept", None, None, "kept")]
        assert codes == [0] * 5
        for transactional_id in (None, "new"):
            refused = producer_id(careless, transactional_id)
            assert (refused["error_code"], refused["throttle_time_ms"]) == (THROTTLED, 1_000)
        assert producer_id(other)["error_code"] == 0
    for _ in range(4):
        assert send(Producer(login(broker, "bank", **{"enable.idempotence": True})), "t", [RECORD]) == [None]
    (finding,) = [it for it in findings(broker) if it["check"] == "budget"]
    assert "milena.budget.producer.ids.per.hour is 3 for 127.0.0.2" in finding["problem"]
    assert excesses(broker, "producer.ids.per.hour", "refused") == [2]


def test_throttled_producer_goes_on_when_its_budget_is_raised(broker):
    tool(broker, "topic create t")
    set_budgets(broker, producer_ids_per_hour="shop:0")
    shop, outcomes = Producer(login(broker, "shop", **{"enable.idempotence": True})), []
    shop.produce("t", b"waits", on_delivery=lambda error, _: outcomes.append(error))
    until(lambda: excesses(broker, "producer.ids.per.hour", "refused") != [0])
    set_budgets(broker, producer_ids_per_hour="shop:1")
    assert (shop.flush(30), outcomes) == (0, [None])


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_user_beyond_its_groups_keeps_the_old_ones(broker, protocol):
    tool(broker, "topic create t")
    tool(broker, "produce t", stdin="one\n")
    set_budgets(broker, groups_per_hour="*:1")

    def first(user, group):
        settings = {"group.id": group, "group.protocol": protocol, "auto.offset.reset": "earliest"}
        with contextlib.closing(Consumer(login(broker, user, **settings, **{"enable.auto.commit": False}))) as consumer:
            consumer.subscribe(["t"])
            record = consumer.poll(30)
            return record.error().str() if record.error() else record.value()

    assert first("shop", "kept") == b"one"
    assert "Policy violation" in first("shop", "leaked")
    assert [first("shop", "kept"), first("bank", "other")] == [b"one", b"one"]
    assert top(broker)["bank"]["last_error"] is None
    with Peer(broker.address, source="127.0.0.2") as peer:
        assert [commit(peer, group) for group in "aba"] == [0, POLICY_VIOLATION, 0]
    assert "leaked" not in tool(broker, "group list")
    events = milena_json(broker, "cluster", "events", "--kind", "budget")["events"]
    assert events[0]["cause"].startswith("milena.budget.groups.per.hour is 1 for shop")


def test_share_consumer_gets_the_text_of_the_refusal(broker):
    tool(broker, "topic create t")
    set_budgets(broker, groups_per_hour="*:0")
    refused = milena(broker, "consume", "t", "--share-group", "jobs", code=1)
    assert "milena.budget.groups.per.hour is 0 for 127.0.0.1" in refused.stderr


def test_user_beyond_its_connections_is_disconnected_until_it_closes_one(broker):
    set_budgets(broker, connections="127.0.0.2:5")
    with contextlib.ExitStack() as stack:

        def connect(source):
            return stack.enter_context(Peer(broker.address, source=source))

        peers = [connect("127.0.0.2") for _ in range(5)]
        assert all(map(is_served, peers))
        assert not is_served(connect("127.0.0.2"))
        assert all(map(is_served, [*peers, *(connect("127.0.0.3") for _ in range(6))]))
        peers[0].socket.close()
        until(lambda: is_served(connect("127.0.0.2")))
        set_budgets(broker, log_only="connections")
        assert is_served(connect("127.0.0.2"))
        assert excesses(broker, "connections", "logged") == [1]
    assert "milena.budget.connections is 5 for 127.0.0.2" in broker.log.read_text()


def test_user_with_a_login_gets_an_error_beyond_its_connections(broker):
    tool(broker, "topic create t")
    set_budgets(broker, connections="shop:0")
    shop = Producer(login(broker, "shop") | {"message.timeout.ms": 3_000})
    assert send(shop, "t", [RECORD])[0].code() == KafkaError._MSG_TIMED_OUT
    assert send(Producer(login(broker, "bank")), "t", [RECORD]) == [None]
    set_budgets(broker, connections="shop:5")
    until(lambda: send(shop, "t", [RECORD]) == [None])


def test_administrator_gets_in_at_the_address_of_the_careless_client(broker):
    tool(broker, "topic create t")
    set_budgets(broker, connections="*:1")
    with contextlib.ExitStack() as stack:
        until(lambda: is_served(stack.enter_context(Peer(broker.address))))
        assert not is_served(stack.enter_context(Peer(broker.address)))
        assert "milena.budget.connections is 1 for 127.0.0.1" in findings(broker)[0]["problem"]
        tool(broker, "config alter broker default --unset milena.budget.connections")
        assert is_served(stack.enter_context(Peer(broker.address)))


def test_prefix_beyond_its_bytes_is_refused_loses_nothing_and_is_healed_by_a_deletion(broker):
    for topic in ("shop-a", "shop-b", "shop-audit", "bank-a"):
        tool(broker, f"topic create {topic}")
    set_budgets(broker, bytes="shop-:1MiB,shop-audit:none")
    shop, outcomes = Producer(login(broker, "shop", **{"enable.idempotence": True})), []
    until(lambda: outcomes.extend(send(shop, "shop-a", [RECORD] * 20)) or any(outcomes))
    acknowledged = sum(not it for it in outcomes)
    assert {it.code() for it in outcomes if it} == {KafkaError.POLICY_VIOLATION} and acknowledged > 100
    with Peer(broker.address) as peer:
        refused = wire.produce(peer, "shop-b", wire.batch())
        assert refused["error_message"].startswith("milena.budget.bytes is 1048576 for the topics shop-*, and they ")
        assert [wire.produce(peer, it, wire.batch())["error_code"] for it in ("shop-audit", "bank-a")] == [0, 0]
        assert values(scrape([broker]), "milena_budget_bytes_used_ratio", prefix="shop-*") >= [1]

        broker.kill()
        broker.start()
    with Peer(broker.address) as peer:
        until(lambda: values(scrape([broker]), "milena_budget_bytes_used_ratio") >= [1])
        assert wire.produce(peer, "shop-b", wire.batch())["error_code"] == POLICY_VIOLATION
        assert read_all(login(broker, "shop", **{"group.id": "g"}), "shop-a") == list(range(acknowledged))
        set_budgets(broker, log_only="*")
        assert wire.produce(peer, "shop-b", wire.batch())["error_code"] == 0
        set_budgets(broker, log_only="partitions")
        tool(broker, "topic delete shop-a")
        until(lambda: not any(send(shop, "shop-b", [RECORD])))


def test_repeat_of_a_stored_batch_succeeds_and_deleted_records_make_room(broker):
    tool(broker, "topic create t")
    set_budgets(broker, bytes="*:1KiB")
    with Peer(broker.address) as peer:
        stored = wire.batch([(None, b"x" * 2_000)], producer=(producer_id(peer)["producer_id"], 0, 0))
        assert wire.produce(peer, "t", stored)["error_code"] == 0
        until(lambda: wire.produce(peer, "t", wire.batch())["error_code"] == POLICY_VIOLATION)
        repeated = wire.produce(peer, "t", stored)
        assert (repeated["error_code"], repeated["base_offset"]) == (0, 0)
        topics = [{"name": "t", "partitions": [{"partition_index": 0, "offset": -1}]}]
        peer.ask("DeleteRecords", 1, topics=topics, timeout_ms=10_000)
        until(lambda: wire.produce(peer, "t", wire.batch())["error_code"] == 0)


def test_apply_adds_up_its_partitions_before_it_changes_anything(broker, tmp_path):
    tool(broker, "topic create shop-a --partitions 4")
    topic = (
        "---\n{{apiVersion: kafka.strimzi.io/v1, kind: KafkaTopic, metadata: {{name: {}}}, spec: {{partitions: {}}}}}\n"
    )
    (file := tmp_path / "topics.yaml").write_text(topic.format("shop-a", 8) + topic.format("shop-b", 4))
    set_budgets(broker, partitions="shop-:11")
    for flags in (["--dry-run"], []):
        assert "they would have 12" in milena(broker, "apply", file, *flags, code=1).stderr
    assert [(it["name"], it["partitions"]) for it in milena_json(broker, "topic", "list")] == [("shop-a", 4)]
    set_budgets(broker, partitions="shop-:12")
    milena(broker, "apply", file)


def test_new_topics_and_changes_are_held_to_their_bounds(broker):
    tool(broker, "topic create Old --partitions 9 --config retention.ms=-1")
    set_budgets(
        broker,
        topic_names="(shop|bank|tmp)-.+",
        partitions="shop-:6",
        topic_max_partitions="*:4",
        topic_min_replicas="bank-:2",
        topic_max_retention_ms="*:604800000",
    )
    admin = AdminClient({"bootstrap.servers": broker.address})

    def create(name, partitions=1, validate_only=False, **config):
        config = {key.replace("_", "."): value for key, value in config.items()}
        return refusal(admin.create_topics([NewTopic(name, partitions, 1, config=config)], validate_only=validate_only))

    def alter(topic, name, value):
        entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
        return refusal(admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=[entry])]))

    retention = "milena.budget.topic.max.retention.ms is 604800000 for the topics *, and"
    assert create("other", validate_only=True).startswith(
        "milena.budget.topic.names is (shop|bank|tmp)-.+, and 'other'"
    )
    assert create("bank-a") == "milena.budget.topic.min.replicas is 2 for the topics bank-*, and 'bank-a' would have 1."
    assert create("shop-a", 5).startswith("milena.budget.topic.max.partitions is 4")
    assert create("shop-a", retention_ms="-1") == f"{retention} 'shop-a' would have no limit."
    assert create("shop-a", 4, retention_ms="-1", cleanup_policy="compact") is None
    assert (
        create("shop-b", 3)
        == "milena.budget.partitions is 6 for the topics shop-*, and with 'shop-b' they would have 7."
    )
    assert [create("shop-b", 2), create("tmp-app-x-repartition", retention_ms="-1")] == [None, None]
    assert refusal(admin.create_partitions([NewPartitions("shop-b", 3)])).startswith("milena.budget.partitions is 6")
    assert alter("shop-a", "cleanup.policy", "delete").startswith(retention)
    assert [alter("Old", "segment.ms", "600000"), alter("Old", "retention.ms", "999999999999")] == [None, None]
    assert alter("Old", "retention.ms", "-1").startswith(retention)

    with Peer(broker.address) as peer:
        topics = peer.ask("Metadata", 9, topics=[{"name": "typo"}], allow_auto_topic_creation=True)["topics"]
    assert topics[0]["error_code"] == POLICY_VIOLATION
    of_partitions, of_names = [it["problem"] for it in findings(broker) if it["check"] == "budget"]
    assert of_partitions.startswith("127.0.0.1 exceeded") and "with 'shop-b' they would have 7" in of_partitions
    assert of_names.startswith("User:ANONYMOUS at 127.0.0.1") and "'typo' does not match it" in of_names
    assert sorted(admin.list_topics(timeout=30).topics) == ["Old", "shop-a", "shop-b", "tmp-app-x-repartition"]

    set_budgets(broker, log_only="topic.names")
    assert create("other") is None and create("another", 5).startswith("milena.budget.topic.max.partitions")
    assert excesses(broker, "topic.names", "logged") == [1]
    tool(broker, "topic delete Old")
    tool(broker, "topic restore Old")
    assert "Old" in admin.list_topics(timeout=30).topics


def test_only_a_creation_that_a_budget_refuses_is_throttled(broker):
    set_budgets(broker, partitions="*:1")
    with Peer(broker.address) as peer:
        for name, validate_only, want in [
            ("a", False, (0, 0)),
            ("a", False, (KafkaError.TOPIC_ALREADY_EXISTS, 0)),
            ("b", True, (POLICY_VIOLATION, 0)),
            ("b", False, (POLICY_VIOLATION, 1_000)),
        ]:
            topic = {"name": name, "num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}
            answer = peer.ask("CreateTopics", 7, topics=[topic], timeout_ms=30_000, validate_only=validate_only)
            assert (answer["topics"][0]["error_code"], answer["throttle_time_ms"]) == want
        answer = peer.ask(
            "CreatePartitions", 1, topics=[{"name": "a", "count": 2, "assignments": None}], timeout_ms=30_000
        )
        assert (answer["results"][0]["error_code"], answer["throttle_time_ms"]) == (POLICY_VIOLATION, 1_000)


def test_mirrors_and_restores_are_not_held_to_the_budgets(tmp_path):
    store = tiers.in_folder(tmp_path / "store") | {"milena.tier.backup": "true", "milena.tier.max.delay.ms": "1000"}
    budgets = {"bytes": "*:1", "partitions": "*:0", "topic.names": "other", "topic.min.replicas": "*:3"}
    budgets = {f"milena.budget.{name}": value for name, value in budgets.items()}

    def has_all(target):
        until(lambda: read_all({"bootstrap.servers": target.address, "group.id": "g"}, "orders") == [0, 1])
        with Peer(target.address) as peer:
            until(lambda: wire.produce(peer, "orders", wire.batch())["error_code"] == POLICY_VIOLATION)

    with Broker(tmp_path / "source", store) as source, Broker(tmp_path / "standby", budgets) as standby:
        tool(source, "topic create orders")
        tool(source, "produce orders", stdin="one\ntwo\n")
        Mirror(standby).create(source.address).run("promote", "--quiet-time", "200ms")
        has_all(standby)
        tiers.backed_up(source)
    with Broker(tmp_path / "restored", store | budgets) as target:
        milena(target, "cluster", "restore", "--from", store["milena.tier.store"])
        has_all(target)


def test_mistake_in_a_budget_is_refused_with_its_cause(broker):
    words = ["config", "alter", "broker", "default", "--set", "milena.budget.bytes=shop-=5GB"]
    assert "expected PREFIX:LIMIT or *:LIMIT" in milena(broker, *words, code=1).stderr
