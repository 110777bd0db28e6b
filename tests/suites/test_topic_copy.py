# suite: topic-copy, part tools, needs java, beside others, covers commands
"""`milena topic copy`, and the restore that copies the records of a topic which has taken the deleted one's name."""

import contextlib
import itertools
import json
import logging
import re
import subprocess
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from harness import mirrors, tiers, wire
from harness.broker import KIND, MILENA, Broker
from harness.cluster import Cluster
from harness.mirrors import EARLIEST, begin, create, offset, transactional, write
from harness.monitoring import PATIENT, milena, milena_json
from harness.tools import Tools
from harness.waiting import LIMIT, until
from test_delegation_tokens import Node
from test_undo import ask, delete, deleted, make, run, topic_id

pytestmark = pytest.mark.skipif(KIND == "apache", reason="these are commands of Milena")

KEYS = 20
NOT_LEADER = 6


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    with Broker(tmp_path_factory.mktemp("node"), {"num.partitions": "1"}) as node:
        yield node


def contents(broker: Broker, topic: str, isolation: str = "read_uncommitted") -> list[tuple[Any, ...]]:
    """Partition, key, value, headers and time of all records, partition by partition."""
    settings = {"group.id": "none", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10}
    consumer, found = Consumer({"bootstrap.servers": broker.address, "isolation.level": isolation} | settings), []
    with contextlib.closing(consumer):
        left = set(consumer.list_topics(topic, LIMIT).topics[topic].partitions)
        consumer.assign([TopicPartition(topic, it, EARLIEST) for it in left])
        while left:
            if (it := consumer.poll(LIMIT)).error():
                assert it.error().name() == "_PARTITION_EOF"
                left.discard(it.partition())
            else:
                found.append((it.partition(), it.key(), it.value(), it.headers(), it.timestamp()))
    return sorted(found, key=lambda it: it[0])


def values(broker: Broker, topic: str) -> list[str]:
    return [it[2].decode() for it in contents(broker, topic)]


def fill(broker: Broker, topic: str, numbers: range, width: int = 0, **settings: object) -> None:
    producer = Producer({"bootstrap.servers": broker.address} | settings)
    for it in numbers:
        producer.produce(topic, str(it).ljust(width), f"filled-{it % KEYS}")
    assert producer.flush(LIMIT) == 0


@contextlib.contextmanager
def running(*words: object, **options: Any) -> Iterator[subprocess.Popen[str]]:
    """Kills the process at the end."""
    with subprocess.Popen([str(it) for it in words], text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def started(broker: Broker, line: str) -> Any:
    return running(MILENA, *line.split(), "-b", broker.address)


def copied(broker: Broker, line: str) -> int:
    return milena_json(broker, "topic", "copy", *line.split())["records"]


def test_a_copy_has_the_committed_records_once(node: Broker, topic: str) -> None:
    create(node, topic, 3, retention_ms=-1)
    producer = transactional(node, topic)
    begin(producer, topic, "aborted").abort_transaction(LIMIT)
    begin(producer, topic, "paid")
    producer.produce(topic, None, b"\xff", 2, timestamp=5, headers=[("a", b"1"), ("a", None)])
    producer.produce(topic, b"", None, 2)
    producer.commit_transaction(LIMIT)
    assert copied(node, f"{topic} to-{topic} --dry-run") == 3 and f"to-{topic}" not in run(node, "topic list")
    assert copied(node, f"{topic} to-{topic}") == 3
    write(node, topic, "later", partition=1, **{"compression.type": "zstd"})
    assert [copied(node, f"{topic} to-{topic} {it}") for it in ("--dry-run", "", "")] == [1, 1, 0]
    assert contents(node, f"to-{topic}") == contents(node, topic, "read_committed")
    assert mirrors.settings_of(node, f"to-{topic}", "retention.ms") == {"retention.ms": "-1"}


def test_a_finished_copy_does_not_widen_the_next_range(node: Broker, topic: str) -> None:
    create(node, topic)
    write(node, topic, *"abc")
    last_two, from_five = f"{topic} last-{topic} --offset -2", f"{topic} five-{topic} --offset 5"
    assert [copied(node, it) for it in (last_two, last_two, from_five)] == [2, 0, 0]
    write(node, topic, *"defg")
    assert "earlier runs have finished with 2 records" in run(node, f"topic copy {last_two} --dry-run")
    assert [copied(node, it) for it in (f"{last_two} --dry-run", last_two, from_five)] == [2, 2, 2]
    write(node, topic, "h")
    assert copied(node, last_two) == 1
    assert (values(node, f"last-{topic}"), values(node, f"five-{topic}")) == (list("bcfgh"), list("fg"))


def test_a_range_is_one_copy_however_it_is_typed(node: Broker, topic: str) -> None:
    create(node, topic)
    write(node, topic, *"abc")
    for name, spellings in (
        ("all", ["", " -o beginning", " -o 0 --until latest", ":0"]),
        ("hour", [" -o @-1h", " -o @-60m"]),
        ("date", [" -o @2020-01-01T00:00:00Z", " -o @2020-01-01T01:00:00+01:00"]),
    ):
        counts = [copied(node, f"{topic}{it} {name}-{topic}") for it in spellings]
        assert counts == [3] + [0] * (len(spellings) - 1), name


def test_a_repeated_copy_of_the_last_hour_takes_no_older_record(node: Broker, topic: str) -> None:
    def send(value: str, hours_ago: int) -> None:
        record = {"value": value, "timestamp": int(time.time() - hours_ago * 3600) * 1000}
        milena(node, "produce", topic, "-f", "json", stdin=json.dumps(record))

    create(node, topic)
    line = f"{topic} to-{topic} --offset @-1h"
    send("old", 3)
    assert copied(node, line) == 0
    send("removed", 2)
    assert mirrors.delete_records(node, topic, 2) == 0
    assert copied(node, line) == 0
    send("between", 2)
    send("recent", 0)
    assert [copied(node, line), copied(node, line), values(node, f"to-{topic}")] == [1, 0, ["recent"]]


def test_an_interrupted_copy_finishes_its_range_and_leaves_the_gap_out(node: Broker, topic: str) -> None:
    create(node, topic)
    create(node, f"to-{topic}", max_message_bytes=1000)
    write(node, topic, "a", "b", large := "c" * 2000)
    line = f"{topic} to-{topic} --offset -2"
    assert "the same command goes on" in run(node, f"topic copy {line}", code=1)
    run(node, f"topic alter to-{topic} --set max.message.bytes=10000")
    write(node, topic, *"defg")
    assert "first finishes the interrupted one" in run(node, f"topic copy {line} --dry-run")
    planned, done = (milena_json(node, "topic", "copy", *f"{line} {it}".split()) for it in ("--dry-run", ""))
    assert [(it["start"], it["end"]) for it in done["partitions"]] == [(2, 3), (5, 7)]
    assert planned == done | {"dry_run": True}
    assert (done["records"], values(node, f"to-{topic}")) == (3, ["b", large, "f", "g"])


@pytest.mark.full
def test_a_copy_takes_a_range_and_says_what_it_lacks(node: Broker, topic: str) -> None:
    create(node, topic, 2)
    write(node, topic, *"abcde", partition=1)
    assert copied(node, f"{topic}:1 part-{topic} --offset 1 --until -1") == 3
    assert values(node, f"part-{topic}") == list("bcd")
    assert "to itself" in run(node, f"topic copy {topic} {topic}", code=1)
    assert "has no partition 2" in run(node, f"topic copy {topic}:2 other", code=1)
    producer, line = begin(transactional(node, topic), topic, "open"), f"topic copy {topic} to-{topic} --timeout 3s"
    assert f"holds back the last records of {topic}-0" in run(node, line, code=1)
    producer.commit_transaction(LIMIT)
    write(node, topic, *"fg", partition=1)
    run(node, line)
    assert values(node, f"to-{topic}") == ["open", *"abcdefg"]
    write(node, topic, "lost", "kept")
    assert mirrors.delete_records(node, topic, 3) == 0
    assert "has removed 1 offset " in run(node, line, code=1)


@pytest.mark.full
@pytest.mark.parametrize(("ours", "theirs"), [("murmur2", "murmur2"), ("crc32", "consistent"), ("fnv1a", "fnv1a")])
def test_a_copy_places_keys_as_clients_do(node: Broker, topic: str, ours: str, theirs: str) -> None:
    for name, partitions in ((topic, 5), (f"to-{topic}", 3), (f"want-{topic}", 3)):
        create(node, name, partitions)
    for name in (topic, f"want-{topic}"):
        fill(node, name, range(100), partitioner=theirs)
    assert "--partitioner" in run(node, f"topic copy {topic} to-{topic}", code=1)
    run(node, f"topic copy {topic} to-{topic} --partitioner {ours}")
    assert by_key(node, f"to-{topic}") == by_key(node, f"want-{topic}")


@pytest.mark.full
@pytest.mark.parametrize("kind", ["milena", "apache"])
def test_a_killed_copy_goes_on_in_another_cluster(node: Broker, topic: str, tmp_path: Path, kind: str) -> None:
    create(node, topic, 2, max_message_bytes=5000)
    fill(node, topic, range(4000), 200, **{"batch.size": 4000})
    forgetful = {f"{it}.ms": "100" for it in ("producer.id.expiration", "producer.id.expiration.check.interval")}
    with Broker(tmp_path, forgetful, kind=kind) as other:
        line = f"topic copy {topic} copy --to-bootstrap-server {other.address}"

        def written() -> int:
            return sum(offset(other, "copy", partition=it) for it in range(2))

        for _ in range(6):
            before = max(written(), 0)
            with started(node, line):
                until(written, meets=lambda it, before=before: it > before)
        assert written() < 4000
        with started(node, line) as one, started(node, line) as two:
            assert 0 in (one.wait(LIMIT), two.wait(LIMIT))
        run(other, f"topic copy copy back-{topic} --to-bootstrap-server {node.address}")
        assert contents(other, "copy") == contents(node, topic) == contents(node, f"back-{topic}")


@pytest.mark.full
def test_logins_and_rights(node: Broker, topic: str, tmp_path: Path) -> None:
    make(node, topic, "old")
    (login := tmp_path / "login").write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="
        'org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="alice-secret";'
    )
    with Node(tmp_path) as other:

        def allow(operation: str, resource: str) -> None:
            flags = f"--operation {operation} {resource} --resource-pattern-type prefixed"
            run(other, f"kafka-acls --add --allow-principal User:alice {flags}")

        line = f"topic copy {topic} copy --to-bootstrap-server {other.logins}"
        assert "--to-command-config" in run(node, line, code=1)
        for operation in ("Create", "Write", "Read"):
            allow(operation, "--topic copy")
        assert "GROUP_AUTHORIZATION_FAILED" in run(node, f"{line} --to-command-config {login}", code=1)
        allow("Read", "--group milena-")
        run(node, f"{line} --to-command-config {login}")
        assert values(other, "copy") == ["old"]

        make(other, "wages", "old")
        delete(other, "wages")
        make(other, "wages", "new")
        allow("Describe", "--topic wages")
        alice, line = SimpleNamespace(address=other.logins), f"topic restore wages --command-config {login}"
        for operation in ("read", "create", "delete", "write"):
            assert f"{operation} on the topic wages" in run(alice, line, code=1).lower()
            allow(operation, "--topic wages")
        run(alice, line)
        assert values(other, "wages") == ["old", "new"]


def by_key(broker: Broker, topic: str, isolation: str = "read_uncommitted") -> dict[str, list[tuple[int, int]]]:
    """Partition and number of each record."""
    found = defaultdict(list)
    for partition, key, value, *_ in contents(broker, topic, isolation):
        found[key.decode()].append((partition, int(value)))
    return found


class Load(contextlib.ExitStack):
    """Clients with default settings. Each producer writes rising numbers under keys of its own."""

    def __init__(self, bootstrap: str, topic: str) -> None:
        super().__init__()
        self.bootstrap, self.topic = bootstrap, topic
        self.acknowledged: dict[str, list[tuple[str, int]]] = {}
        self.consumed: dict[str, set[tuple[str, int]]] = {}
        # When its last connection has ended, librdkafka bootstraps again. These have dropped a sent request for that.
        self.abandoning: set[str] = set()

    def repeat(self, step: Callable[[], object]) -> None:
        done = threading.Event()

        def loop() -> None:
            while not done.is_set():
                step()

        (thread := threading.Thread(target=loop)).start()
        self.callback(thread.join)
        self.callback(done.set)

    def producer(self, name: str, **settings: object) -> None:
        def note_abandoned(line: logging.LogRecord) -> bool:
            if re.search(r"Received TERMINATE op.* [1-9]\d* waitresps", line.getMessage()):
                self.abandoning.add(name)
            return line.levelno > logging.DEBUG

        (logger := logging.getLogger(f"{name}-{time.monotonic_ns()}")).setLevel(logging.DEBUG)
        logger.addFilter(note_abandoned)
        producer = Producer(
            {"bootstrap.servers": self.bootstrap, "client.id": name, "debug": "broker"} | settings, logger=logger
        )
        acknowledged, numbers = self.acknowledged.setdefault(name, []), iter(range(10**9))

        def note(error: Any, record: Any) -> None:
            if not error:
                acknowledged.append((record.key().decode(), int(record.value())))

        def step() -> None:
            with contextlib.suppress(KafkaException):
                producer.produce(self.topic, str(it := next(numbers)), f"{name}-{it % KEYS}", on_delivery=note)
                producer.poll(0)
            time.sleep(0.01)

        self.repeat(step)

    def consumer(self, protocol: str) -> None:
        settings = {"group.id": f"{self.topic}-{protocol}", "group.protocol": protocol, "auto.offset.reset": "earliest"}
        consumer = Consumer({"bootstrap.servers": self.bootstrap} | settings)
        consumer.subscribe([self.topic])
        self.callback(consumer.close)
        seen = self.consumed.setdefault(protocol, set())

        def step() -> None:
            seen.update((it.key().decode(), int(it.value())) for it in consumer.consume(500, 0.1) if not it.error())

        self.repeat(step)

    def java(self, tool: str, flags: str, event: str, note: Callable[[tuple[str, int]], None]) -> None:
        words = Tools().command(tool, "--bootstrap-server", self.bootstrap, "--topic", self.topic, *flags.split())
        process = self.enter_context(running(*words, stdout=subprocess.PIPE))

        def step() -> None:
            if f'"{event}"' in (line := process.stdout.readline()) and line.endswith("\n"):
                note((json.loads(line)["key"], int(json.loads(line)["value"])))

        self.repeat(step)
        self.callback(process.kill)

    def java_producer(self, folder: Path) -> None:
        # The tool's retries=0 is not the default, and turns idempotence off.
        (settings := folder / "producer.properties").write_text(f"retries={2**31 - 1}")
        flags = f"--throughput 100 --repeating-keys {KEYS} --command-config {settings}"
        note = self.acknowledged.setdefault("java", []).append
        self.java("kafka-verifiable-producer", flags, "producer_send_success", note)

    def java_consumer(self, protocol: str) -> None:
        flags = f"--group-id {self.topic}-java-{protocol} --group-protocol {protocol} --verbose"
        seen = self.consumed.setdefault(f"java-{protocol}", set())
        self.java("kafka-verifiable-consumer", flags, "record_data", seen.add)

    def advance(self) -> None:
        """Until every producer has written each key twice more."""
        wanted = {name: len(it) + 2 * KEYS for name, it in self.acknowledged.items()}
        until(lambda: [it for it in wanted if len(self.acknowledged[it]) < wanted[it]], meets=lambda it: not it)

    def all_acknowledged(self) -> set[tuple[str, int]]:
        return {it for each in self.acknowledged.values() for it in list(each)}

    def check(self, broker: Broker, may_repeat: str | None = None) -> None:
        """`may_repeat` names a producer without idempotence whose acknowledgements may have been cut off."""
        self.advance()
        wanted = self.all_acknowledged()
        found = by_key(broker, self.topic)
        assert wanted - {(key, number) for key, each in found.items() for _, number in each} == set()
        for key, each in found.items():
            name, numbers = key.partition("-")[0], [it[1] for it in each]
            assert len({it[0] for it in each}) == 1 and (
                name in {may_repeat, *self.abandoning} or len(set(numbers)) == len(numbers)
            ), (
                key,
                each,
            )
            if numbers != sorted(numbers):
                # Without idempotence a retry reorders the records before any topic has them. Their acknowledgements tell.
                told, rest = (
                    [it[1] for it in self.acknowledged.get(name, []) if it[0] == key and it in wanted],
                    iter(numbers),
                )
                assert told and all(it in rest for it in told), (key, numbers, told)
        until(
            lambda: {name: len(wanted - it) for name, it in self.consumed.items()},
            meets=lambda it: not any(it.values()),
        )


@pytest.mark.parametrize("replicas", [1, pytest.param(3, marks=pytest.mark.full)])
def test_a_deleted_topic_has_only_the_records_that_were_acknowledged(tmp_path: Path, replicas: int) -> None:
    """After an error, a producer would send the record to the next topic of that name, and a restore would bring both."""
    settings = PATIENT | {"auto.create.topics.enable": "false", "default.replication.factor": str(replicas)}
    with Cluster(tmp_path, settings) if replicas > 1 else Broker(tmp_path, settings) as site:
        node = site.brokers[1] if replicas > 1 else site
        for topic in (f"orders-{it}" for it in range(5)):
            site.create(topic, 4) if replicas > 1 else create(node, topic, 4)
            write(node, topic, "first")
            producer = Producer(
                {"bootstrap.servers": node.address, "retries": 0, "linger.ms": 0, "message.timeout.ms": 2000}
            )
            acknowledged, failed = ["first"], []

            def note(error: Any, record: Any, lists: Any = (acknowledged, failed)) -> None:
                lists[bool(error)].append(record.value().decode())

            deletion = threading.Thread(target=delete, args=(node, topic))
            with contextlib.suppress(KafkaException):
                for number in itertools.takewhile(lambda _, failed=failed: not failed, itertools.count()):
                    producer.produce(topic, str(number), partition=number % 4, on_delivery=note)
                    producer.poll(0.001)
                    if len(acknowledged) > 100 and not deletion.ident:
                        deletion.start()
            deletion.join()
            assert producer.flush(LIMIT) == 0
            run(node, f"topic restore {topic}")
            assert set(values(node, topic)) ^ set(acknowledged) == set()


def test_a_restore_keeps_what_a_running_producer_has_written_since(node: Broker, topic: str) -> None:
    create(node, topic, 3)
    first_id = topic_id(node, topic)
    with Load(node.address, topic) as load:
        load.producer("rd")
        load.advance()
        delete(node, load.topic)
        load.advance()
        assert "restart:" not in run(node, f"topic restore {topic}")
        assert "restored already" in run(node, f"topic restore {topic}")
        load.check(node)
    assert topic_id(node, topic) == first_id


@pytest.mark.full
@pytest.mark.parametrize("partitions", [1, 3, 5])
def test_default_clients_go_on_after_a_restore(tmp_path: Path, partitions: int) -> None:
    with Broker(tmp_path, {"num.partitions": str(partitions)}) as node, Load(node.address, "orders") as load:
        create(node, "orders", 3)
        load.producer("rd")
        load.java_producer(tmp_path)
        for protocol in ("classic", "consumer"):
            load.consumer(protocol)
            load.java_consumer(protocol)
        load.check(node)
        delete(node, load.topic)
        load.advance()
        # The consumers' positions in the new topic pass those in the old one.
        fill(node, "orders", range(10_000))
        load.acknowledged["rd"] += [(f"filled-{it % KEYS}", it) for it in range(10_000)]
        load.advance()
        told = run(node, "topic restore orders")
        assert "restart:" not in told and "warning" not in told, told
        load.check(node)
        assert not re.search('offsets reset.*client_id="(?!milena-restore)', node.log.read_text())


@pytest.mark.full
def test_a_restore_survives_its_own_death_and_that_of_a_broker(tmp_path: Path) -> None:
    settings = PATIENT | {"num.partitions": "1", "default.replication.factor": "3"}
    with Cluster(tmp_path, settings) as cluster, Load(cluster.bootstrap, "orders") as load:
        cluster.create("orders", 4)
        load.producer("rd")
        load.java_producer(tmp_path)
        load.advance()
        delete(cluster.brokers[1], load.topic)
        load.advance()
        victim = cluster.brokers[cluster.leader("orders")]
        node = next(it for it in cluster.brokers.values() if it is not victim)
        fill(node, "orders", range(6000), 4000)
        load.acknowledged["rd"] += [(f"filled-{it % KEYS}", it) for it in range(6000)]

        def size() -> int:
            return sum(it.stat().st_size for it in node.data.glob("orders~*/*.log"))

        for is_last in (False, False, True):
            before = size()
            with started(node, "topic restore orders") as command:
                until(size, meets=lambda it, before=before: it > before + 100_000)
                assert command.poll() is None
                if is_last:
                    victim.kill()
                    assert command.wait(LIMIT) == 0
            load.advance()
        load.check(node, may_repeat="rd")


def private_query(broker: Broker, query: bytes) -> Any:
    """Sends the tagged field `report_query`, which kafka-python does not know. The answer must be short."""

    def unsigned(value: int) -> bytes:
        return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + unsigned(value >> 7)

    tag, field = unsigned(10030), unsigned(len(query) + 1) + query
    with wire.Peer(broker.address) as peer:
        body = peer.encode("DescribeCluster", 0)[4:-1] + b"\x01" + tag + unsigned(len(field)) + field
        peer.socket.sendall(len(body).to_bytes(4) + body)
        return json.loads(peer.frame().rpartition(tag)[2][2:])


def merge_steps(broker: Broker, topic: str) -> Callable[..., Any]:
    """Sends single steps of a restore of the latest deleted topic of this name."""
    (present,) = (it for it in milena_json(broker, "topic", "list") if it["name"] == topic)
    pair = {"deleted": deleted(broker, topic, "topic_id")[-1], "namesake": present["topic_id"]}
    return lambda **request: private_query(broker, f"merge {json.dumps(pair | {'request': request})}\n".encode())


def is_refused(broker: Broker, topic: str) -> bool:
    data = [{"name": topic, "partition_data": [{"index": 0, "records": wire.batch()}]}]
    (answer,) = ask(broker, "Produce", 9, acks=1, topic_data=data)["responses"]
    return answer["partition_responses"][0]["error_code"] == NOT_LEADER


@pytest.mark.full
def test_a_restore_waits_for_transactions_and_its_death_frees_the_producers(node: Broker, topic: str) -> None:
    make(node, topic, "old")
    delete(node, topic)
    create(node, topic)
    producer = transactional(node, topic)
    begin(producer, topic, "aborted").abort_transaction(LIMIT)
    begin(producer, topic, "first")
    assert "stays open" in run(node, f"topic restore {topic} --timeout 2s", code=1)
    assert not is_refused(node, topic)
    with started(node, f"topic restore {topic}"):
        until(lambda: is_refused(node, topic))
    until(lambda: not is_refused(node, topic))
    with started(node, f"topic restore {topic}") as command:
        until(lambda: is_refused(node, topic))
        between = values(node, topic)
        producer.produce(topic, "second")
        producer.commit_transaction(LIMIT)
        assert command.wait(LIMIT) == 0
    assert between[:2] == ["aborted", "first"] and values(node, topic) == ["old", *between[1:], "second"]


@pytest.mark.full
def test_no_exchange_follows_a_hold_that_has_ended(tmp_path: Path) -> None:
    with Broker(tmp_path) as node:
        make(node, "t", "old")
        delete(node, "t")
        create(node, "t")
        step = merge_steps(node, "t")
        held = step(hold={"finishing": [], "lease_ms": 0})
        write(node, "t", "after the lease")
        assert step(exchange_with_starts=[held, [0]]) is False
        held = step(hold={"finishing": [], "lease_ms": 30_000})
        node.kill()
        node.start()
        write(node, "t", "after the crash")
        assert step(exchange_with_starts=[held, [0]]) is False and step(exchange_with_starts=[[], [0]]) is False
        run(node, "topic restore t")
        assert values(node, "t") == ["old", "after the lease", "after the crash"]


@pytest.mark.full
def test_a_restore_reaches_idle_producers_and_names_the_clients_to_restart(node: Broker, topic: str) -> None:
    def connect(name: str, **settings: object) -> dict[str, object]:
        return {"bootstrap.servers": node.address, "client.id": name} | settings

    def send(producer: Producer, name: str, number: int) -> None:
        for key in range(KEYS):
            producer.produce(topic, str(number), f"{name}-{key}")
        assert producer.flush(LIMIT) == 0

    create(node, topic, 3)
    send(Producer(connect("first")), "idle", 0)
    delete(node, topic)
    idle, strict = Producer(connect("idle")), Producer(connect("strict", **{"enable.idempotence": True}))
    send(idle, "idle", 1)
    send(strict, "idle", 2)
    with contextlib.closing(Consumer(connect("alone", **{"group.id": "none", "enable.auto.commit": False}))) as alone:
        alone.assign([TopicPartition(topic, 0, EARLIEST)])
        assert alone.poll(LIMIT).value() == b"1"
        assert '"alone" at 127.0.0.1' in run(node, f"topic restore {topic}", code=1)
    told = run(node, f"topic restore {topic}")
    named = [it.split(" (")[0] for it in told.splitlines() if it.startswith("restart:")]
    assert named == ['restart: producer "strict" at 127.0.0.1']
    send(idle, "idle", 3)
    for each in by_key(node, topic).values():
        assert each == [(each[0][0], it) for it in range(4)]


@pytest.mark.full
def test_a_restore_follows_own_partitioners_and_passes_the_old_limits(node: Broker, topic: str) -> None:
    create(node, topic, 3, max_message_bytes=1000, cleanup_policy="compact")
    milena(node, "produce", topic, "-p", 2, "-K", ":", stdin="".join(f"k{it}:0\n" for it in range(KEYS)))
    delete(node, topic)
    create(node, topic, milena_protected="true")
    milena(node, "produce", topic, "-K", ":", stdin="".join(f"k{it}:{1:<2000}\n" for it in range(KEYS + 1)))
    assert "is protected" in run(node, f"topic restore {topic}", code=1)
    assert milena_json(node, "topic", "list", topic)[0]["partitions"] == 1
    run(node, f"topic alter {topic} --set milena.protected=false")
    assert "the partition of 1 record is a guess" in run(node, f"topic restore {topic}")
    found = by_key(node, topic)
    assert len(found.pop(f"k{KEYS}")) == 1 and list(found.values()) == [[(2, 0), (2, 1)]] * KEYS


@pytest.mark.full
def test_a_second_restore_leaves_an_older_topic_deleted(node: Broker, topic: str) -> None:
    for value in ("older", "latest"):
        make(node, topic, value)
        delete(node, topic)
    run(node, f"topic restore {topic}")
    assert "restored already" in run(node, f"topic restore {topic}") and values(node, topic) == ["latest"]
    run(node, f"topic restore {topic} --id {deleted(node, topic, 'topic_id')[0]}")
    assert values(node, topic) == ["older", "latest"]


@pytest.mark.full
def test_a_restore_learns_from_records_in_the_store(tmp_path: Path) -> None:
    with Broker(tmp_path, tiers.in_folder(tmp_path / "store")) as node:
        make(node, "t", "only in the store", **tiers.TIERED | {"milena.tier.max.delay.ms": 0})
        tiers.wait_remote(node, "t")
        delete(node, "t")
        make(node, "t", "new")
        run(node, "topic restore t")
        tiers.wait_remote(node, "t")
        assert values(node, "t") == ["only in the store", "new"]


@pytest.mark.full
def test_a_batch_that_both_topics_have_taken_is_restored_once(node: Broker, topic: str) -> None:
    create(node, topic)
    write(node, topic, "once", **{"enable.idempotence": True})
    data = [{"name": topic, "partition_data": [{"index": 0, "records": mirrors.batches(node, topic)[0]}]}]
    delete(node, topic)
    make(node, topic, "other")
    ask(node, "Produce", 9, acks=1, topic_data=data)
    assert values(node, topic) == ["other", "once"]
    run(node, f"topic restore {topic}")
    assert values(node, topic) == ["once", "other"]


@pytest.mark.full
def test_a_restore_tells_apart_producers_without_ids(node: Broker, topic: str) -> None:
    create(node, topic, 3)
    with Load(node.address, topic) as load:
        load.producer("rd")
        load.producer("murmur", partitioner="murmur2")
        load.advance()
        delete(node, load.topic)
        load.advance()
        fill(node, topic, range(KEYS))
        told = run(node, f"topic restore {topic}")
        assert f"of {KEYS} records is a guess" in told and "restart:" not in told, told
        fill(node, topic, range(KEYS, 2 * KEYS))
        load.check(node)


@pytest.mark.full
def test_javas_transactions_go_on_through_a_restore(node: Broker, topic: str) -> None:
    create(node, topic, 3)
    delete(node, topic)
    create(node, topic, 3)
    flags = f"--topic {topic} --bootstrap-server {node.address} --num-records 6000 --throughput 200 --payload-monotonic"
    with running(*Tools().command("kafka-producer-perf-test", *flags.split(), "--transaction-duration-ms", 300)) as job:
        until(lambda: values(node, topic))
        assert "restart:" not in run(node, f"topic restore {topic}")
        assert job.poll() is None and job.wait(LIMIT) == 0
    assert sorted(map(int, values(node, topic))) == list(range(6000))


@pytest.mark.full
def test_no_batch_overtakes_one_that_was_sent_to_the_deleted_topic(node: Broker, topic: str) -> None:
    def is_taken(to: Any, sequence: int) -> bool:
        records = wire.batch(producer=(7, 0, sequence))
        data = [{"topic_id": to, "partition_data": [{"index": 0, "records": records}]}]
        (answer,) = ask(node, "Produce", 13, acks=1, topic_data=data)["responses"]
        return answer["partition_responses"][0]["error_code"] == 0

    create(node, topic)
    old = topic_id(node, topic)
    delete(node, topic)
    create(node, topic)
    new = topic_id(node, topic)
    assert [is_taken(*it) for it in ((old, 5), (new, 6), (new, 5), (new, 6))] == [False, False, True, True]


@pytest.mark.full
def test_a_removed_member_may_ask_again_for_its_offsets(node: Broker, topic: str) -> None:
    def error() -> int:
        topics = [{"name": topic, "partition_indexes": [0]}]
        asked = {"group_id": topic, "member_id": "removed", "member_epoch": 1, "topics": topics}
        return ask(node, "OffsetFetch", 9, groups=[asked])["groups"][0]["error_code"]

    unknown_member_id, coordinator_load_in_progress = 25, 14
    make(node, topic, "a")
    joining = {"rebalance_timeout_ms": 60_000, "subscribed_topic_names": [topic], "topic_partitions": []}
    assert ask(node, "ConsumerGroupHeartbeat", 1, group_id=topic, member_id="other", **joining)["error_code"] == 0
    assert error() == unknown_member_id
    delete(node, topic)
    make(node, topic, "b")
    assert error() == coordinator_load_in_progress
