# suite: topic-copy, part tools, needs java, beside others
"""A group takes no offset of a topic for one of the restored topic that has replaced it."""

import contextlib
import os
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, TopicPartition
from harness import mirrors
from harness.broker import KIND, Broker
from harness.drivers import BY_NAME, DRIVERS
from harness.mirrors import begin, create, transactional, write
from harness.monitoring import milena
from harness.waiting import LIMIT, until
from test_undo import ask, delete, deleted, make, run

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka has no restore")

UNKNOWN_MEMBER_ID = 25


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    with Broker(tmp_path_factory.mktemp("node")) as node:
        yield node


def names(prefix: str, count: int) -> list[str]:
    return [f"{prefix}{it}" for it in range(count)]


def recreate(node: Broker, topic: str, *groups: str, partitions: int = 1) -> None:
    """The groups have read 10 of 100 records when the topic is deleted. The new one has 50, and one partition."""
    create(node, topic, partitions)
    write(node, topic, *names("old", 100))
    for group in groups:
        mirrors.commit(node, group, topic, 10)
    delete(node, topic)
    make(node, topic, *names("new", 50))


def commit(node: Broker, topic: str, at: int, **member: Any) -> tuple[int, int]:
    """Commits on a new connection. Returns the error code, and the group's offset."""
    topics = [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": at}]}]
    answer = ask(node, "OffsetCommit", 9, group_id=topic, topics=topics, **member)
    return answer["topics"][0]["partitions"][0]["error_code"], mirrors.committed(node, topic, topic)[0]


@pytest.mark.parametrize("is_paused", [False, pytest.param(True, marks=pytest.mark.full)])
def test_running_consumers_of_all_clients_skip_nothing(node: Broker, topic: str, is_paused: bool) -> None:
    clients = {it.name: (it, ()) for it in DRIVERS if it.available()}
    clients |= {f"{it}-848": (BY_NAME[it], ("consumer",)) for it in ("java", "confluent-kafka") if it in clients}
    recreate(node, topic, *(f"{topic}-{it}" for it in clients), partitions=3)
    with contextlib.ExitStack() as stack:

        def start(name: str) -> Any:
            member = clients[name][0].start("follow", node.address, topic, f"{topic}-{name}", *clients[name][1])
            stack.callback(member.kill)
            return member

        def send(number: signal.Signals) -> None:
            for it in members.values() if is_paused else ():
                os.killpg(it.process.pid, number)

        members = {it: start(it) for it in clients}
        for name in clients:
            until(lambda name=name: mirrors.committed(node, f"{topic}-{name}", topic)[0] == 50, members[name].state)
        send(signal.SIGSTOP)
        told = run(node, f"topic restore {topic}")
        write(node, topic, "last")
        send(signal.SIGCONT)
        restarts = [it for it in told.splitlines() if it.startswith("restart:")]
        assert all("(kgo)" in it for it in restarts), told
        if restarts:
            members["franz-go"].kill()
            members["franz-go"] = start("franz-go")
        wanted = {*names("old", 100)[10:], *names("new", 50), "last"}
        until(
            lambda: {name: len(wanted - {it[2] for it in member.read}) for name, member in members.items()},
            lambda: [it.state() for it in members.values()],
            meets=lambda it: not any(it.values()),
        )


def test_a_late_commit_is_refused_also_after_a_purge_and_a_restart(tmp_path: Path) -> None:
    with Broker(tmp_path) as node:
        recreate(node, "t", "t")
        mirrors.commit(node, "t", "t", 45)
        run(node, "topic restore t")
        run(node, "topic delete t --purge --only-deleted")
        node.kill()
        node.start()
        assert deleted(node) == []
        mirrors.wait_committed(node, "t", "t", 10)
        assert commit(node, "t", 50) == commit(node, "t", 50, member_id="removed") == (UNKNOWN_MEMBER_ID, 10)
        assert commit(node, "t", 151) == (0, 151)
        assert "restart a consumer" in node.log.read_text()
        run(node, "group reset-offsets t --topic t --to 120")
        assert [commit(node, "t", it) for it in (50, 130, 0)] == [(UNKNOWN_MEMBER_ID, 120), (0, 130), (0, 0)]


@pytest.mark.full
@pytest.mark.parametrize("in_transaction", [False, True])
def test_a_restore_is_refused_while_a_consumer_without_a_member_is_connected(
    node: Broker, topic: str, in_transaction: bool
) -> None:
    def consumer() -> Any:
        settings = {"bootstrap.servers": node.address, "group.id": topic, "auto.offset.reset": "earliest"}
        (it := Consumer(settings | {"enable.auto.commit": False})).assign([TopicPartition(topic, 0)])
        return contextlib.closing(it)

    def read_and_commit(reader: Consumer, count: int) -> list[str]:
        found = [it.value().decode() for it in reader.consume(count, LIMIT)] if count else []
        position = reader.position([TopicPartition(topic, 0)])
        if in_transaction:
            begin(producer, f"{topic}-out").send_offsets_to_transaction(position, reader.consumer_group_metadata())
            producer.commit_transaction(LIMIT)
        else:
            reader.commit(offsets=position, asynchronous=False)
        return found

    recreate(node, topic, topic)
    producer = transactional(node, topic)
    with consumer() as reader:
        read_and_commit(reader, 50)
        for flags in ([], ["--replace"]):
            assert '"rdkafka" at 127.0.0.1' in milena(node, "topic", "restore", topic, *flags, code=1).stderr
        read_and_commit(reader, 0)
    until(lambda: milena(node, "topic", "restore", topic, code=None).returncode == 0)
    producer = transactional(node, topic)
    with consumer() as reader:
        assert read_and_commit(reader, 20) == names("old", 30)[10:]
    mirrors.wait_committed(node, topic, topic, 30)


@pytest.mark.full
@pytest.mark.parametrize("how", ["--replace", "deleted", "renamed"])
def test_a_restore_without_the_new_records_refuses_their_offsets_too(node: Broker, topic: str, how: str) -> None:
    recreate(node, topic, topic)
    mirrors.commit(node, topic, topic, 50)
    if how != "--replace":
        delete(node, topic)
        if how == "renamed":
            run(node, f"topic restore {topic} --as other-{topic}")
        how = f"--id {deleted(node, topic, 'topic_id')[0]}"
    run(node, f"topic restore {topic} {how}")
    assert commit(node, topic, 50) == (UNKNOWN_MEMBER_ID, 10)


@pytest.mark.full
def test_a_member_that_has_joined_again_does_not_move_the_group_by_its_former_work(node: Broker, topic: str) -> None:
    recreate(node, topic, topic)
    settings = {"bootstrap.servers": node.address, "group.id": topic, "auto.offset.reset": "earliest"}
    with contextlib.closing(Consumer(settings | {"enable.auto.commit": False})) as member:
        member.subscribe([topic])
        work = member.consume(50, LIMIT)[-1]
        run(node, f"topic restore {topic}")
        until(lambda: [it.value() for it in member.consume(1, 1)] == [b"old10"])
        member.commit(work, asynchronous=False)
        assert mirrors.committed(node, topic, topic)[0] == 10
        member.commit(member.consume(139, LIMIT)[-1], asynchronous=False)
        assert mirrors.committed(node, topic, topic)[0] == 150


@pytest.mark.full
def test_a_new_member_that_seeks_may_commit(node: Broker, topic: str) -> None:
    recreate(node, topic, topic)
    run(node, f"topic restore {topic}")
    settings = {"bootstrap.servers": node.address, "group.id": topic, "enable.auto.commit": False}
    with contextlib.closing(Consumer(settings)) as member:
        member.subscribe([topic], on_assign=lambda it, _: it.assign([TopicPartition(topic, 0, 10)]))
        member.commit(member.consume(20, LIMIT)[-1], asynchronous=False)
    assert mirrors.committed(node, topic, topic)[0] == 30


@pytest.mark.full
def test_a_plain_restore_refuses_no_commit(node: Broker, topic: str) -> None:
    make(node, topic, *names("old", 100))
    mirrors.commit(node, topic, topic, 10)
    delete(node, topic)
    run(node, f"topic restore {topic}")
    assert commit(node, topic, 50) == (0, 50)


@pytest.mark.full
def test_a_group_begins_at_the_start_where_it_had_no_offset(node: Broker, topic: str) -> None:
    make(node, topic, *names("old", 100))
    mirrors.delete_records(node, topic, 30)
    delete(node, topic)
    create(node, topic)
    mirrors.commit(node, topic, topic, 0)
    run(node, f"topic restore {topic}")
    assert mirrors.committed(node, topic, topic)[0] == 30
