"""The applications of a run: librdkafka and Kafka Streams, in threads that tell the model what they were promised."""

import collections
import concurrent.futures
import contextlib
import itertools
import json
import logging
import random
import struct
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    ShareConsumer,
    TopicPartition,
)
from harness import wire
from harness.programs import STREAMS_VERSIONS, Program, streams_java
from model import Broken, Ledger, Read, Reading, Schemas, Sent, Stamp, Tasks, judge_client_message
from sites import PATIENCE, Failed, Site, expect

# A paused broker is left after this time.
USUAL = {"socket.timeout.ms": 5000, "reconnect.backoff.max.ms": 1000, "log_level": 0}
# Otherwise librdkafka may deadlock when all brokers are away (docs/compatibility.md).
USUAL["metadata.recovery.strategy"] = "none"
BATCH_HEADER = struct.Struct(">qi11xi16xqhi")
ids = itertools.count(1)


@contextlib.contextmanager
def closing(consumer: Any) -> Iterator[Any]:
    """librdkafka's close may wait for ever for a broker that has gone."""
    try:
        yield consumer
    finally:
        thread = threading.Thread(target=consumer.close, daemon=True)
        thread.start()
        thread.join(5)


def read_of(message: Message) -> Read:
    id = int(dict(message.headers())["id"])
    return Read(id, message.partition(), message.offset(), message.key().decode(), message.value())


def read_all(site: Site, topic: str) -> list[Read]:
    """The committed records, up to the ends of the logs."""
    partitions = site.partitions(topic)
    expect(partitions, f"{topic} has no partitions")
    settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
    # If retention passes the reader, the attempt fails and is repeated.
    settings |= {"auto.offset.reset": "error", "fetch.wait.max.ms": 50, "bootstrap.servers": site.bootstrap}
    with closing(Consumer(USUAL | settings)) as consumer:
        consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in partitions])
        found, unfinished, deadline = [], set(partitions), time.monotonic() + 30
        while unfinished:
            expect(time.monotonic() < deadline, f"{topic}-{unfinished} cannot be read after {found[-1:]}")
            for message in consumer.consume(1000, 0.05):
                if not message.error():
                    found.append(read_of(message))
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(message.partition())
                elif message.error().code() == KafkaError._AUTO_OFFSET_RESET:
                    raise Failed(message.error())
        return found


def stamps_from(site: Site, topic: str, partition: int, offset: int) -> Iterator[tuple[int, Stamp]]:
    """The offsets and stamps in one fetch."""
    leader = site.partitions(topic).get(partition, {}).get("leader_id")
    expect(leader in site.brokers, f"{topic}-{partition} has no leader")
    with wire.Peer(site.brokers[leader].address) as peer:
        answer = wire.fetch(peer, topic, offset, max_wait_ms=5000, partition=partition)
    rest = memoryview(answer["responses"][0]["partitions"][0]["records"] or b"")
    while len(rest) >= BATCH_HEADER.size:
        base, length, last_delta, producer, epoch, sequence = BATCH_HEADER.unpack_from(rest)
        yield from ((base + it, Stamp(producer, epoch, sequence + it)) for it in range(last_delta + 1))
        rest = rest[12 + length :]


def read_stamped(site: Site, topic: str) -> list[Read]:
    """As `read_all`, with the producers and epochs, which librdkafka does not show."""
    found, stamps = read_all(site, topic), collections.defaultdict(dict)
    for read in found:
        if read.offset not in stamps[read.partition]:
            stamps[read.partition].update(stamps_from(site, topic, read.partition, read.offset))
            expect(read.offset in stamps[read.partition], f"{topic} has no batch for {read}")
    return [it._replace(stamp=stamps[it.partition][it.offset]) for it in found]


class Client(threading.Thread):
    """Runs `session` until it is stopped, and anew after an error, as a supervisor would."""

    def __init__(self, site: Site, ledger: Ledger, seed: int) -> None:
        super().__init__(daemon=True, name=f"{type(self).__name__.lower()} of {ledger.name}")
        self.site, self.ledger, self.draw = site, ledger, random.Random(seed)
        self.logger = logging.getLogger(self.name)
        self.settings = USUAL | {"bootstrap.servers": site.bootstrap, "logger": self, "log_level": 7}
        self.settings |= {"debug": "broker,eos", "stats_cb": self.logger.info, "statistics.interval.ms": 30_000}
        self.stopped = threading.Event()
        self.progress = 0
        self.last_error: object = None
        self.failure: Exception | None = None

    def log(self, level: int, form: str, *words: str) -> None:
        self.logger.log(level, form, *words)
        with self.in_callback():
            judge_client_message(words[-1])

    def run(self) -> None:
        while not (self.stopped.is_set() or self.failure):
            try:
                self.session()
            except (KafkaException, OSError) as error:
                # The exception would keep its producer alive, whose late InitProducerId would fence the next one.
                self.last_error = str(error)
                with self.in_callback():
                    judge_client_message(str(error))
                self.stopped.wait(0.5)
            except Exception as error:  # noqa: BLE001  The main thread raises it.
                self.failure = self.failure or error

    @contextlib.contextmanager
    def in_callback(self) -> Iterator[None]:
        """A broken rule must not depend on librdkafka to pass it on."""
        try:
            yield
        except Broken as broken:
            self.failure = broken

    def session(self) -> None:
        raise NotImplementedError

    def transactional(self) -> Producer:
        producer = Producer(self.settings | {"transactional.id": self.name, "transaction.timeout.ms": 15_000})
        producer.init_transactions(10)
        return producer


class Writer(Client):
    """An idempotent producer that never gives up. It has got on when each partition has taken a record."""

    reached: frozenset[int] = frozenset()
    writer = 0

    def log(self, level: int, form: str, *words: str) -> None:
        super().log(level, form, *words)
        with self.in_callback():
            self.ledger.note_log(words[-1])

    def session(self) -> None:
        self.writer = next(ids)
        codec = self.draw.choice(["none", "gzip", "lz4", "zstd"])
        settings = {"enable.idempotence": True, "message.timeout.ms": 0, "compression.type": codec}
        producer = Producer(self.settings | settings | {"request.timeout.ms": 5000, "debug": "broker,eos,msg"})
        try:
            while not self.stopped.wait(0.1):
                self.send(producer, self.draw.randrange(self.ledger.partitions))
                producer.poll(0)
            producer.flush(2)
            producer.purge()
        finally:
            # The judge needs the last lines of the log, above all after a fatal error.
            producer.poll(0)

    def content(self) -> tuple[bytes | None, float]:
        """A value, and the seconds by which it is delayed."""
        is_tombstone = self.ledger.compacts and self.draw.random() < 0.1
        return None if is_tombstone else self.draw.randbytes(self.draw.randrange(1, 60)), 0

    def send(self, producer: Producer, partition: int, transaction: int | None = None) -> Sent:
        value, delay = self.content()
        key = f"{partition}-{'delayed' if delay else self.draw.randrange(10)}"
        sent = Sent(next(ids), partition, key, value, time.time(), writer=self.writer, transaction=transaction)
        headers = {"id": str(sent.id)}
        if delay:
            sent.due_at = int(sent.sent_at + delay)
            headers["milena-deliver-at"] = f"{sent.due_at}000"
        self.ledger.sent[sent.id] = sent
        producer.produce(self.ledger.name, value, key, partition, headers=headers, on_delivery=self.note_of(sent))
        return sent

    def note_of(self, sent: Sent) -> Callable[[KafkaError | None, Message], None]:
        def note(error: KafkaError | None, message: Message) -> None:
            if error:
                self.last_error = error
                return
            with self.in_callback():
                self.ledger.note_answer(sent, message.offset(), time.time())
            if sent.transaction is None:
                self.reached |= {sent.partition}
                if len(self.reached) == self.ledger.partitions:
                    self.progress, self.reached = self.progress + 1, frozenset()

        return note


class TransactionalWriter(Writer):
    # A refusal aborts the transaction, so it explains no repeat.
    log = Client.log

    def session(self) -> None:
        producer = self.transactional()
        while not self.stopped.wait(0.2):
            producer.begin_transaction()
            id = next(ids)
            records = [self.send(producer, it, id) for it in range(self.ledger.partitions)]
            if self.draw.random() < 0.2:
                for sent in records:
                    sent.gone = "aborted"
                producer.flush(10)
                producer.abort_transaction(10)
            else:
                if self.draw.random() < 0.1:
                    # Consumers get a chance to read an open transaction.
                    producer.flush(10)
                    self.stopped.wait(0.5)
                for sent in records:
                    sent.is_commit_requested = True
                producer.commit_transaction(10)
                for sent in records:
                    sent.promise(time.time())
                self.progress += 1


class TaskWriter(Writer):
    """Delays a few records beyond the retention of their topic."""

    def content(self) -> tuple[bytes | None, float]:
        return b"task", self.draw.uniform(2, 25) if self.draw.random() < 0.02 else 0


class SchemaWriter(Writer):
    """Registers a new schema now and then, and puts its id before each value."""

    def __init__(self, site: Site, ledger: Ledger, seed: int, schemas: Schemas) -> None:
        super().__init__(site, ledger, seed)
        self.schemas, self.schema_id = schemas, 0

    def session(self) -> None:
        self.register()
        super().session()

    def register(self) -> None:
        field = f"field{next(ids)}"
        schema = {"type": "record", "name": "Typed", "fields": [{"name": field, "type": "int", "default": 0}]}
        id = self.site.registry(f"/subjects/{self.ledger.name}-value/versions", {"schema": json.dumps(schema)})["id"]
        self.schemas.note(id, field, time.time())
        self.schema_id = id

    def content(self) -> tuple[bytes | None, float]:
        if self.draw.random() < 0.03:
            with contextlib.suppress(OSError):
                self.register()
        return b"\0" + self.schema_id.to_bytes(4) + b"\2", 0


class Reader(Client):
    """A member of a consumer group that commits what it has noted."""

    def __init__(self, site: Site, work: Reading, seed: int, protocol: str) -> None:
        super().__init__(site, work.ledger, seed)
        self.work = work
        self.member: dict[str, Any] = {"group.id": self.name, "group.protocol": protocol}
        self.member |= {"enable.auto.commit": False, "auto.offset.reset": "earliest", "on_commit": self.note_confirmed}
        if protocol == "classic":
            self.member |= {"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}

    def session(self) -> None:
        with closing(Consumer(self.settings | self.member)) as consumer:
            handle = self.handler(consumer)
            consumer.subscribe([self.ledger.name], lambda _, new: self.work.note_assigned(it.partition for it in new))
            while not self.stopped.is_set():
                if messages := [it for it in consumer.consume(500, 0.3) if not it.error()]:
                    for message in messages:
                        self.work.note(read_of(message), time.time())
                    handle(messages)
                    self.progress += 1

    def handler(self, consumer: Consumer) -> Callable[[list[Message]], None]:
        def commit(messages: list[Message]) -> None:
            for partition, last in {it.partition(): it for it in messages}.items():
                self.work.note_commit(partition, last.offset() + 1, time.time())
                consumer.commit(last, asynchronous=True)

        return commit

    def note_confirmed(self, error: KafkaError | None, partitions: list[TopicPartition]) -> None:
        for it in partitions:
            if not (error or it.error):
                self.work.note_confirmed(it.partition, it.offset, time.time())


class Job(Reader):
    """Copies each record to the topic `results`, exactly once."""

    def handler(self, consumer: Consumer) -> Callable[[list[Message]], None]:
        producer, caller = self.transactional(), concurrent.futures.ThreadPoolExecutor(1)

        def handle(messages: list[Message]) -> None:
            producer.begin_transaction()
            for it in messages:
                producer.produce("results", it.value(), it.key(), headers=it.headers())
            ends = {it.partition(): it.offset() + 1 for it in messages}
            offsets = [TopicPartition(self.ledger.name, *it) for it in ends.items()]
            # librdkafka ignores this time-out if the coordinator has left the metadata (its issues 5456 and 5511).
            group = consumer.consumer_group_metadata()
            caller.submit(producer.send_offsets_to_transaction, offsets, group, 10).result(15)
            producer.commit_transaction(10)

        return handle


class Tally(Client):
    """Kafka Streams in a streams group. It numbers the records of each key in the topic `counts`, exactly once."""

    SETTINGS = (
        "group.protocol=streams",
        "processing.guarantee=exactly_once_v2",
        "commit.interval.ms=500",
        "repartition.purge.interval.ms=5000",
        "request.timeout.ms=5000",
        "topic.segment.ms=4000",
    )

    def session(self) -> None:
        folder = self.site.directory
        words = ["Tally", self.site.bootstrap, "tally", folder / "tally", self.ledger.name, "counts", *self.SETTINGS]
        # On a busy machine the many threads of the brokers would stretch its start beyond a minute.
        java = ["nice", "-n", "-5", *streams_java(STREAMS_VERSIONS[-1], "96m")]
        program = Program(folder, "tally", [*java, *words]).start()
        before = self.progress
        while program.alive() and not self.stopped.wait(0.5):
            self.progress = before + program.said().count("counted\n")
            self.last_error = f"see {program.log}"
        with contextlib.suppress(subprocess.TimeoutExpired):
            program.stop(5)
        program.kill()


class Worker(Client):
    """A member of an ordered share group. Some of its jobs take seconds, but none as long as its lock."""

    GROUP = "workers"

    def __init__(self, site: Site, work: Tasks, seed: int) -> None:
        super().__init__(site, work.ledger, seed)
        self.work = work

    def session(self) -> None:
        consumer = ShareConsumer(self.settings | {"group.id": self.GROUP, "share.acknowledgement.mode": "explicit"})
        with closing(consumer):
            consumer.subscribe([self.ledger.name])
            while not self.stopped.is_set():
                messages, began = [it for it in consumer.poll(0.3) if not it.error()], time.time()
                if messages and self.draw.random() < 0.05:
                    time.sleep(self.draw.uniform(0, 3))
                for message in messages:
                    self.work.note(read_of(message), began, time.time())
                    consumer.acknowledge(message)
                    self.progress += 1
                consumer.commit_async()


def stop(clients: list[Client]) -> None:
    for client in clients:
        client.stopped.set()
    for client in clients:
        client.join(PATIENCE)
        if client.is_alive():
            raise Broken("a client can close", client.name)
