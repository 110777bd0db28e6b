# suite: faults, part tools, beside others, covers drill
"""`milena dev --faults`: each fault with real clients, what the report says of it, and what it does not say."""

import asyncio
import concurrent.futures
import contextlib
import itertools
import json
import os
import signal
import subprocess
import sys
from unittest.mock import ANY

import pytest
from aiokafka import AIOKafkaConsumer
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness.broker import KIND, MILENA
from harness.drivers import BY_NAME, lately
from harness.subscribers import Subscriber
from harness.waiting import LIMIT, until
from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import MessageSizeTooLargeError
from test_dev import Dev as PlainDev

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Milena's own command")

CLIENTS = ["java", "confluent-kafka", "kafka-python", "franz-go"]
LISTS = [
    "delivered_more_than_once",
    "stored_more_than_once",
    "never_stored",
    "perhaps_stored",
    "committed_but_never_delivered",
]


class Dev(PlainDev):
    def __init__(self, process):
        super().__init__(process, temporary=None)
        self.ready = json.loads(process.stdout.readline())
        self.bootstrap = self.ready["bootstrap"]

    def arm(self, line):
        """Returns a function that waits for the fault."""
        number = self.do(line)["fault"]
        return lambda: self.do(f"await {number} {LIMIT}")["message"]

    def report(self):
        return self.do("report")["report"]

    def findings(self):
        report = self.report()
        return {it: [(row["topic"], row["by"], row["records"]) for row in report[it]] for it in LISTS if report[it]}

    def settings(self):
        return {(it["by"], it["setting"]) for it in self.report()["settings"]}

    def producer(self, settings=()):
        usual = {"bootstrap.servers": self.bootstrap, "client.id": "writer", "enable.idempotence": True, "log_level": 0}
        return Producer(usual | dict(settings))

    def consumer(self, group, settings=()):
        usual = {"bootstrap.servers": self.bootstrap, "group.id": group, "auto.offset.reset": "earliest"}
        return Consumer(usual | {"enable.auto.commit": False, "log_level": 0} | dict(settings))

    def values(self, topic):
        words = ["consume", topic, "--from-beginning", "--exit-at-end", "-b", self.bootstrap]
        return subprocess.check_output([MILENA, *words], text=True).splitlines()


@contextlib.contextmanager
def running(*words):
    command = [MILENA, "dev", "--json", "-n1", "--topic=a:1", "--topic=b:1", *words]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield Dev(process)
    assert process.returncode == 0


@pytest.fixture
def dev():
    quick = ["min.heartbeat.interval.ms=500", "heartbeat.interval.ms=500"]
    with running("--faults", *(f"--set=group.consumer.{it}" for it in quick)) as dev:
        yield dev


def send(producer, topic, values):
    """The errors."""
    errors = []
    for value in values:
        producer.produce(topic, str(value), on_delivery=lambda error, _: error and errors.append(error.name()))
    assert producer.flush(LIMIT) == 0
    return errors


def take(consumer, count):
    taken = []
    until(lambda: taken.extend(consumer.consume(count - len(taken), 0.1)) or len(taken) == count)
    return [it.offset() for it in taken]


def produce(dev, client, is_idempotent):
    return BY_NAME[client].attempt("produce", dev.bootstrap, "a", "lz4", "all", int(is_idempotent), 5, lately())


@pytest.mark.parametrize("client", CLIENTS)
def test_lost_acknowledgement_and_a_refusal_that_passes_do_no_harm_to_an_idempotent_producer(dev, client):
    refused, lost = dev.arm("refuse-write topic=a seconds=0.5"), dev.arm("lose-ack topic=a")
    answers, refusal = produce(dev, client, is_idempotent=True)
    assert ([it["offset"] for it in answers], refusal) == ([0, 1, 2, 3, 4], None)
    assert "NOT_ENOUGH_REPLICAS" in refused() and "answer was lost" in lost()
    assert (len(dev.values("a")), dev.findings(), dev.settings()) == (5, {}, set())


@pytest.mark.full(unless="confluent-kafka")
@pytest.mark.parametrize("client", CLIENTS)
def test_report_has_the_copies_that_a_lost_acknowledgement_leaves_in_the_log(dev, client):
    dev.arm("lose-ack")
    assert produce(dev, client, is_idempotent=False)[1] is None
    values, report = dev.values("a"), dev.report()
    copies = [offset for offset, value in enumerate(values) if value in values[:offset]]
    (row,) = report["stored_more_than_once"]
    assert copies and [it for first, last in row["offsets"] for it in range(first, last + 1)] == copies
    assert dev.settings() == {(row["by"], "enable.idempotence=true")}


@pytest.mark.full(unless="confluent-kafka")
@pytest.mark.parametrize("client", CLIENTS)
def test_write_that_fails_for_good_reaches_the_application_and_the_report(dev, client):
    dev.arm("fail-write seconds=600")
    assert produce(dev, client, is_idempotent=True)[1]
    (row,) = dev.report()["never_stored"]
    assert (dev.values("a"), row["cause"]) == ([], "refused with UNKNOWN_SERVER_ERROR")
    assert '"key-0"="value-0-xx' in row["examples"]


def test_fault_hits_only_its_aim_and_only_once(dev):
    dev.arm("fail-write topic=b client=other")
    number = dev.do("fail-write topic=b")["fault"]
    producer = dev.producer()
    assert send(producer, "a", [1]) == []
    assert "has not happened within 0.1 s" in dev.tell(f"await {number} 0.1")["error"]
    assert send(producer, "b", [2]) + send(producer, "b", [3]) == ["UNKNOWN"]
    assert dev.findings() == {"never_stored": [("b", "client writer", 1)]}
    assert send(producer, "b", [2]) == [] and dev.findings() == {}
    dev.do("calm")
    assert send(dev.producer({"client.id": "other"}), "b", [4]) == []
    assert "'fail-write topic=b client=other' was armed, and has not happened" in dev.report()["text"]


def test_text_has_one_line_for_a_topic_with_many_partitions():
    with running("--faults", "--topic=wide:9") as dev:
        dev.arm("fail-write seconds=600")
        producer = dev.producer()
        for partition in range(9):
            producer.produce("wide", f"for {partition}", partition=partition)
        assert producer.flush(LIMIT) == 0
        report = dev.report()
    assert len(report["never_stored"]) == 9 and '"for 0"; and 8 records in 8 other partitions\n' in report["text"]


def test_producer_without_acknowledgements_loses_a_refused_write_unawares(dev):
    refused, producer = dev.arm("refuse-write seconds=0.001"), dev.producer({"acks": 0, "enable.idempotence": False})
    assert send(producer, "a", ["lost"]) == [] and "NOT_LEADER_OR_FOLLOWER" in refused()
    assert dev.findings() == {"never_stored": [("a", "client writer", 1)]}
    assert ("client writer", "acks=all") in dev.settings()


@pytest.mark.full(unless="confluent-kafka")
@pytest.mark.parametrize("protocol", ["eager", "consumer"])
@pytest.mark.parametrize("client", ["java", "confluent-kafka", "franz-go"])
def test_member_gives_up_its_partitions_in_a_rebalance_and_loses_them_in_an_eviction(dev, client, protocol):
    member = Subscriber(client, dev.bootstrap, "a", "shop", protocol)
    with contextlib.ExitStack() as stack:
        stack.callback(member.kill)

        def changes(count):
            return until(lambda: [it["change"] for it in member.changes], member, meets=lambda it: len(it) >= count)

        assert changes(1) == ["assigned"]
        dev.arm("rebalance group=shop")()
        assert changes(3)[1:] == ["revoked", "assigned"]
        evicted = dev.arm("evict topic=a")
        send(dev.producer({"linger.ms": 1000}), "a", range(3))
        evicted()
        assert changes(5)[3:] == ["lost", "assigned"]
        # A client may still commit, once the group is empty. Otherwise it reads the records again.
        send(dev.producer(), "a", [3])
        until(lambda: (0, 3) in member.records, member)
        # The client had fetched the first two before it lost the partition, even if it has dropped them.
        repeats = sum(offset < 2 for _, offset in member.records[member.changes[4]["records_before"] :])
        assert dev.findings() == ({"delivered_more_than_once": [("a", "group shop", repeats)]} if repeats else {})


@pytest.mark.full
@pytest.mark.parametrize(
    ("client", "protocol"),
    [*((it, "classic") for it in CLIENTS), ("java", "consumer"), ("confluent-kafka", "consumer")],
)
def test_consumer_with_default_commits_gets_through_each_fault_of_a_group(dev, client, protocol):
    member = BY_NAME[client].start("follow", dev.bootstrap, "a", "shop", *[protocol] * (protocol == "consumer"))
    with contextlib.ExitStack() as stack:
        stack.callback(member.kill)
        for offset, line in enumerate(["redeliver", "refuse-commit", "lose-commit-ack", "slow topic=a", "rebalance"]):
            happened = dev.arm(f"{line} group=shop")
            send(dev.producer(), "a", [offset])
            happened()
            with dev.consumer("shop", {"client.id": "tool"}) as tool:
                at = [TopicPartition("a", 0)]
                until(
                    lambda at=at, tool=tool: tool.committed(at, LIMIT)[0].offset, meets=(offset + 1).__eq__, every=0.3
                )
        assert {it[1] for it in member.read} == set(range(5)), member.state()
        assert list(dev.findings()) == ["delivered_more_than_once"]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_records_come_again_after_the_commit_that_failed(dev, protocol):
    send(dev.producer(), "a", range(4))
    with dev.consumer("shop", {"group.protocol": protocol}) as consumer:
        consumer.subscribe(["a"])
        assert take(consumer, 2) == [0, 1]
        refused, lost = dev.arm("refuse-commit seconds=0.2"), dev.arm("lose-commit-ack")
        until(lambda: consumer.commit(asynchronous=False), ignoring=KafkaException)
        assert "COORDINATOR_LOAD_IN_PROGRESS" in refused() and "committed a-0@2" in lost()
        again = dev.arm("redeliver group=shop")
        assert take(consumer, 2) == [2, 3]
        with pytest.raises(KafkaException, match="UNKNOWN_MEMBER_ID"):
            consumer.commit(asynchronous=False)
        assert take(consumer, 2) == [2, 3] and "a-0@4" in again()
    assert [it["offsets"] for it in dev.report()["delivered_more_than_once"]] == [[[2, 3]]]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_eviction_finds_a_member_that_would_have_finished_before_its_first_heartbeat(dev, protocol):
    producer = dev.producer({"linger.ms": 1000, "compression.type": "zstd"})
    for number in range(10):
        producer.produce("a", f"value-{number}", f"key-{number}", headers={"number": str(number)}, timestamp=number + 1)
    producer.flush()
    dev.arm("evict")
    with dev.consumer("shop", {"group.protocol": protocol, "check.crcs": True}) as consumer:
        consumer.subscribe(["a"])
        got = []
        until(lambda: got.extend(consumer.consume(1, 0.1)) or (got and got[-1].offset() == 9))
    contents = [(it.offset(), it.key(), it.value(), it.headers(), it.timestamp()) for it in got]
    assert len(contents) > 10 and all(it == contents[it[0] - 10] for it in contents)


@pytest.mark.full
def test_evicted_aiokafka_gets_its_records_again_although_it_commits_without_a_member_id(dev):
    async def offsets():
        async with AIOKafkaConsumer(
            "a", bootstrap_servers=dev.bootstrap, group_id="g", auto_offset_reset="earliest"
        ) as it:
            got = [(await it.getone()).offset]
            while got[-1] < 3:
                got.append((await it.getone()).offset)
            return got

    send(dev.producer(), "a", range(4))
    dev.arm("evict")
    assert asyncio.run(offsets()).count(0) == 2


def test_records_are_held_back_only_once_for_an_eviction_that_cannot_hit(dev):
    send(dev.producer(), "a", range(4))
    with dev.consumer("shop") as consumer:
        consumer.subscribe(["a"])
        take(consumer, 4)
        consumer.commit(asynchronous=False)
        dev.arm("evict")
        consumer.seek(TopicPartition("a", 0, 0))
        first = until(lambda: consumer.consume(4, 1))
        assert len(first) < 4 and len(first + until(lambda: consumer.consume(4, 1))) == 4
    assert "Group shop got no records" in dev.report()["text"]


def test_groups_with_one_client_id_are_told_apart_and_only_the_one_that_skips_is_named(dev):
    send(dev.producer(), "a", range(5))
    for group in "first", "second":
        with dev.consumer(group) as consumer:
            consumer.subscribe(["a"])
            take(consumer, 5)
            consumer.commit(asynchronous=False)
    with dev.consumer("alone") as consumer:
        consumer.assign([TopicPartition("a", 0, OFFSET_BEGINNING)])
        take(consumer, 5)
        consumer.commit(asynchronous=False)
    assert (dev.findings(), dev.settings()) == ({}, set())
    with dev.consumer("late", {"auto.offset.reset": "latest", "client.id": "late"}) as consumer:
        consumer.subscribe(["a"])
        producer, numbers = dev.producer(), iter(range(5, 10**6))
        first = until(lambda: send(producer, "a", [next(numbers)]) or consumer.poll(0.1)).offset()
        consumer.commit(asynchronous=False)
    assert dev.findings() == {"committed_but_never_delivered": [("a", "group late", first)]}
    assert dev.settings() == {("group late", "auto.offset.reset=earliest")}


def test_no_group_is_blamed_for_a_tool_a_second_reader_or_deleted_records(dev):
    send(dev.producer(), "a", range(5))
    with dev.consumer("watched") as tool, dev.consumer("alone") as consumer:
        tool.committed([TopicPartition("a", 0)], LIMIT)
        consumer.assign([TopicPartition("a", 0, 0)])
        take(consumer, 5)
        consumer.commit(asynchronous=False)
    for group in "shop", None:
        consumer = KafkaConsumer("a", bootstrap_servers=dev.bootstrap, group_id=group, auto_offset_reset="earliest")
        assert [next(consumer).offset for _ in range(5)] == [0, 1, 2, 3, 4]
        consumer.close()
    assert dev.findings() == {}
    admin = AdminClient({"bootstrap.servers": dev.bootstrap})
    [it.result(LIMIT) for it in admin.delete_records([TopicPartition("a", 0, 3)]).values()]
    with dev.consumer("new", {"client.id": "new"}) as consumer:
        consumer.subscribe(["a"])
        take(consumer, 2)
        consumer.commit(asynchronous=False)
    assert (dev.findings(), dev.settings()) == ({"committed_but_never_delivered": [("a", "group new", 3)]}, set())


def test_aborted_transaction_can_be_repeated_and_a_fenced_one_cannot(dev):
    producer = dev.producer({"transactional.id": "job"})
    producer.init_transactions(LIMIT)

    def attempt(value):
        producer.begin_transaction()
        producer.produce("a", value)
        producer.commit_transaction(LIMIT)

    dev.arm("abort topic=a")
    with pytest.raises(KafkaException) as error:
        attempt("first")
    assert error.value.args[0].txn_requires_abort()
    producer.abort_transaction(LIMIT)
    assert dev.findings() == {"never_stored": [("a", "client writer", 1)]}
    lost = dev.arm("lose-commit-ack")
    attempt("first")
    assert "transaction job was committed" in lost() and dev.findings() == {}
    dev.arm("fence client=writer")
    with pytest.raises(KafkaException) as error:
        attempt("second")
    assert error.value.args[0].code() == KafkaError._FENCED
    with dev.consumer("committed") as consumer:
        consumer.subscribe(["a"])
        assert take(consumer, 1) == [2] and dev.report()["records_delivered"] == 1
    with dev.consumer("all", {"isolation.level": "read_uncommitted"}) as consumer:
        consumer.subscribe(["a"])
        assert take(consumer, 3) == [0, 2, 4]
    assert dev.settings() == {("client rdkafka", "isolation.level=read_committed")}


def test_abort_spares_the_repeated_commit_of_a_transaction_that_is_committed(dev):
    producer = dev.producer({"transactional.id": "job", "retry.backoff.ms": 1000, "reconnect.backoff.ms": 1000})
    producer.init_transactions(LIMIT)
    producer.begin_transaction()
    producer.produce("a", "once")
    lost = dev.arm("lose-commit-ack")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        committed = pool.submit(producer.commit_transaction, LIMIT)
        lost()
        dev.arm("abort")
        committed.result()
    assert [it["fault"] for it in dev.report()["faults"]] == ["lose-commit-ack"]


def outcomes(dev, client, count):
    """How the first transactions of one producer end."""
    words = [*BY_NAME[client].command, "transact", dev.bootstrap, "a", "1", "job", "1", "100", "1000"]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as writer:
        said = (json.loads(it) for it in writer.stdout if it.startswith("{"))
        first = [it.get("outcome") for it in itertools.islice(said, count)]
        writer.kill()
    return first


@pytest.mark.full
@pytest.mark.parametrize("fault", ["abort", "fence"])
@pytest.mark.parametrize("client", CLIENTS)
def test_no_client_is_told_that_a_transaction_is_committed_which_a_fault_has_ended(dev, client, fault):
    happened = dev.arm(fault)
    (first,) = outcomes(dev, client, 1)
    assert first != "committed" and "transaction job" in happened()
    send(dev.producer(), "a", ["later"])
    with dev.consumer("check") as consumer:
        consumer.subscribe(["a"])
        assert until(lambda: consumer.poll(0.1)).value() != b"job/1"


@pytest.mark.full(unless="kafka-python")
@pytest.mark.parametrize("client", [*CLIENTS, "java-2.8.0", "java-3.7.2"])
def test_client_aborts_and_commits_its_next_transaction_with_the_same_producer(dev, client):
    dev.arm("abort topic=a")
    assert outcomes(dev, client, 2) == ["aborted", "committed"]
    assert dev.findings() == {"never_stored": [("a", ANY, 1)]}
    with dev.consumer("check") as consumer:
        consumer.subscribe(["a"])
        assert until(lambda: consumer.poll(0.1)).value() == b"job/2"


def test_abort_hits_a_transaction_that_has_only_offsets(dev):
    dev.arm("abort group=g")
    producer = dev.producer({"transactional.id": "job"})
    producer.init_transactions(LIMIT)
    producer.begin_transaction()
    with dev.consumer("g") as consumer:
        producer.send_offsets_to_transaction([TopicPartition("a", 0, 0)], consumer.consumer_group_metadata(), LIMIT)
    with pytest.raises(KafkaException) as failure:
        producer.commit_transaction(LIMIT)
    assert failure.value.args[0].txn_requires_abort()


def test_abort_leaves_a_write_alone_that_the_broker_has_refused(dev):
    dev.arm("abort")
    producer = KafkaProducer(bootstrap_servers=dev.bootstrap, transactional_id="job", max_request_size=5_000_000)
    producer.init_transactions()
    producer.begin_transaction()
    with pytest.raises(MessageSizeTooLargeError):
        producer.send("a", bytes(2_000_000)).get(LIMIT)
    producer.close(0)
    assert dev.report()["faults"] == []


def test_refusal_reaches_its_client_although_a_lost_answer_is_armed_for_the_same_request(dev):
    producer = KafkaProducer(bootstrap_servers=dev.bootstrap, enable_idempotence=False, linger_ms=60_000, retries=5)
    for topic in "ab":
        producer.partitions_for(topic)
    dev.arm("fail-write topic=a")
    dev.arm("lose-ack topic=b")
    sent = [producer.send(topic, b"x") for topic in "ab"]
    producer.close(LIMIT)
    assert [it.succeeded() for it in sent] == [False, True]


def test_slow_answer_makes_a_client_time_out_although_its_write_is_stored(dev):
    producer = dev.producer({"enable.idempotence": False, "message.timeout.ms": 1000, "socket.timeout.ms": 1000})
    until(lambda: send(producer, "b", [0]) == [])
    dev.arm("slow topic=a seconds=600")
    assert len(send(producer, "a", [1])) == 1
    dev.do("calm")
    assert "1" in dev.values("a")
    held = dev.arm("slow topic=a seconds=600")
    (patient := dev.producer()).produce("a", "2")
    held()
    dev.do("calm")
    assert patient.flush(30) == 0


def test_writes_behind_a_slow_answer_wait_in_their_producer(dev):
    producer = dev.producer({"acks": 0, "enable.idempotence": False})
    send(producer, "a", [0])
    held = dev.arm("slow client=writer seconds=600")
    for _ in range(300):
        producer.produce("a", b"x" * 500_000)
    held()
    assert producer.flush(2) > 200
    dev.do("calm")
    assert producer.flush(LIMIT) == 0


def test_equal_records_and_a_topic_that_is_made_again_raise_no_alarm(dev):
    admin = AdminClient({"bootstrap.servers": dev.bootstrap})
    assert send(dev.producer({"enable.idempotence": False}), "a", [1, 1, 2]) == []
    dev.do("kill 1")
    dev.do("start 1")
    until(lambda: admin.delete_topics(["a"])["a"].result(LIMIT) is None, ignoring=KafkaException)
    admin.create_topics([NewTopic("a", 1)])["a"].result(LIMIT)
    assert send(dev.producer({"enable.idempotence": False}), "a", [1, 2]) == []
    assert dev.findings() == {} and [it["fault"] for it in dev.report()["faults"]] == ["kill", "start"]


@pytest.mark.full
def test_report_says_when_its_memory_is_used_up_and_faults_go_on(dev):
    producer = dev.producer({"linger.ms": 100})
    for start in range(0, 1_500_000, 50_000):
        assert send(producer, "a", range(start, start + 50_000)) == []
    dev.arm("fail-write")
    assert send(producer, "a", ["late"]) == ["UNKNOWN"]
    assert "memory for the report was used up" in dev.report()["text"]
    status = dict(it.split(":") for it in open(f"/proc/{dev.process.pid}/status"))  # noqa: SIM115
    assert int(status["RssAnon"].split()[0]) < 100_000


def test_wrong_line_gets_an_error_and_changes_nothing(dev):
    aims = ["a", "group=g", "topic=a topic=b", "topic=a,b", "topic=a:0", 'topic=""', 'topic="a"client=b']
    for line in *(f"lose-ack {it}" for it in aims), "slow seconds=-1", "await 1", "restart":
        assert dev.tell(line)["error"], line
    assert send(dev.producer(), "a", [1]) == []
    assert (dev.report()["faults"], dev.report()["notes"]) == ([], [])


def test_cluster_without_the_option_has_no_proxy_and_says_what_is_needed():
    with running() as dev:
        assert "--faults" in dev.tell("lose-ack")["error"]
        with open(dev.ready["nodes"][0]["log"]) as log:
            assert dev.bootstrap in log.read()


def test_faults_work_behind_a_login(tmp_path):
    (tmp_path / "password").write_text("secret-1234")
    settings = ["milena.bootstrap.user=admin:secret-1234", "sasl.enabled.mechanisms=SCRAM-SHA-512"]
    settings += ["listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"]
    words = ["--faults", "--user=admin", f"--password-file={tmp_path}/password", *(f"--set={it}" for it in settings)]
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "admin"}
    with running(*words) as dev, dev.consumer("shop", login := login | {"sasl.password": "secret-1234"}) as consumer:
        dev.arm("redeliver")
        assert send(dev.producer(login), "a", [1]) == []
        consumer.subscribe(["a"])
        take(consumer, 1)
        with pytest.raises(KafkaException, match="UNKNOWN_MEMBER_ID"):
            consumer.commit(asynchronous=False)


def run(*words, **more):
    command = [MILENA, "dev", "-n1", "--port=0", *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=LIMIT, check=False, **more)


def test_command_gets_the_addresses_and_the_input_and_decides_the_exit_code():
    line = f'{MILENA} produce a && echo "$KAFKA_BOOTSTRAP_SERVERS" && exit 7'
    done = run("--topic=a:1", "--faults", "--", "sh", "-c", line, input="tea\n")
    assert (done.returncode, done.stdout[:10]) == (7, "127.0.0.1:") and "1 record stored" in done.stderr
    done = run("--chaos", "--json", "--", "sh", "-c", "kill -9 $$", env=os.environ | {"MILENA_CHAOS_SEED": "12"})
    report = json.loads(done.stdout)
    assert (done.returncode, report["seed"], report["faults"]) == (137, 12, []) and "seed 12" in done.stderr
    assert "No client has written or read" in report["text"]
    done = run("--chaos", "--", "no-such-program")
    assert done.returncode == 1 and "cannot run no-such-program" in done.stderr


def test_signal_ends_the_command_and_still_gives_the_report():
    program = "import os, time; print(os.getpid(), flush=True); time.sleep(600)"
    shell = ["sh", "-c", f'"$0" -c "{program}"; true', sys.executable]
    command = [MILENA, "dev", "-n1", "--port=0", "--chaos", "--", *shell]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert int(process.stdout.readline())
        process.send_signal(signal.SIGTERM)
        # The end of the output shows that the command's child has ended too.
        assert "What the clients went through" in process.communicate(timeout=LIMIT)[1]
    assert process.returncode == 130
