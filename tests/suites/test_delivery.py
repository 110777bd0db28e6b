# suite: delivery, part broker, needs java, alone, covers partition txn coordinators
"""The examples of docs/delivery.md and its sequel, in their order, as they stand but for the address."""

import os
import pathlib
import re
import subprocess
import time

import pytest

from harness import mirrors
from harness.broker import CACHE, REPO, VENV
from harness.cluster import MILENA
from harness.jvm import CURRENT, libraries
from harness.monitoring import milena
from harness.plain_consumers import consuming
from harness.programs import java
from harness.waiting import until

BLOCK = re.compile(r"^```(sh|python|java) (\S+)\n(.*?)^```$", re.M | re.S)
TEXT = "".join((REPO / it).read_text() for it in ("docs/delivery.md", "docs/internals/transactions-in-python.md"))
BLOCKS = {name: (language, code) for language, name, code in BLOCK.findall(TEXT)}
ORDERS = 21
# What an example prints that matters.
LAST_WORDS = {
    "at_least_once": str(ORDERS),
    "read_committed": str(2 * ORDERS),
    "read_committed_of_four": str(4 * ORDERS),
    "exactly_once_database.py": str(sum(range(1, ORDERS + 1))),
}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("delivery")


def run(broker, folder, name, code):
    file = folder / name
    file.write_text(code.replace("localhost:9092", broker.address))
    commands = {
        "sh": ["bash", "-eu", "-o", "pipefail", file],
        "python": [CACHE / VENV / "bin/python", file],
        "java": [*java("128m", libraries(CURRENT), version=CURRENT), file],
    }
    path = f"{pathlib.Path(MILENA).parent}:{os.environ['PATH']}"
    environment = {**os.environ, "PATH": path, "MILENA_BOOTSTRAP_SERVERS": broker.address}
    words = [str(word) for word in commands[BLOCKS[name][0]]]
    return subprocess.run(
        words, cwd=folder, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120
    )


@pytest.mark.parametrize("name", BLOCKS)
def test_example(broker, folder, name):
    done = run(broker, folder, name, BLOCKS[name][1])
    assert done.returncode == 0, f"{name}: {done.stdout[-500:]}{done.stderr[-1500:]}"
    if name in LAST_WORDS:
        assert done.stdout.split()[-1] == LAST_WORDS[name], f"{name}: {done.stdout[-500:]}"


def test_the_database_example_goes_on_where_it_was(broker, folder):
    """Run again it adds nothing: offset and result were kept together."""
    test_example(broker, folder, "exactly_once_database.py")


DIE = "__import__('os')._exit(137)"
# The worst moment of each example: the text before which it dies, and the statement that ends it.
WORST_MOMENTS = {
    "at_most_once.py": ('print("notify"', f"{DIE}; "),
    "at_least_once.py": ("consumer.commit()", f"left == {ORDERS} or {DIE}; "),
    "exactly_once.py": ("finished(producer.commit_transaction)", f"producer.flush(); {DIE}; "),
    "Billing.java": ("producer.commitTransaction()", "producer.flush(); Runtime.getRuntime().halt(137); "),
    "exactly_once_aiokafka.py": ("await producer.send_offsets", f"await producer.flush(); {DIE}; "),
    "exactly_once_kafka_python.py": ("producer.commit_transaction()", f"producer.flush(); {DIE}; "),
    "exactly_once_database.py": ('database.execute("insert or replace', f"{DIE}; "),
}
# Each example finds all orders at its start, and its successor does not wait long for the dead member.
CHANGES = {
    "range(10)": f"range({ORDERS - 1})",
    "range(11, 21)": "()",
    "left = 20": f"left = {ORDERS}",
    '"enable.auto.commit": False': '"enable.auto.commit": False, "session.timeout.ms": 6000',
    '"enable.auto.commit", false': '"enable.auto.commit", false, "session.timeout.ms", 6000',
    "enable_auto_commit=False": "enable_auto_commit=False, session_timeout_ms=6000",
}


@pytest.mark.full
@pytest.mark.parametrize("name", WORST_MOMENTS)
def test_example_keeps_its_promise_when_it_dies_at_the_worst_moment(broker, tmp_path, topic, name):
    def invoices(*options):
        return milena(
            broker, "consume", f"{topic}-invoices", "--from-beginning", "-e", "-f", "%k\n", *options
        ).stdout.split()

    milena(broker, "topic", "create", f"{topic}-orders", f"{topic}-invoices", "-p", 3)
    orders = [f"order-{it}" for it in range(1, ORDERS + 1)]
    for number, key in enumerate(orders, 1):
        milena(broker, "produce", f"{topic}-orders", "-k", key, "-v", number)
    code = re.sub(r'"(orders|invoices|notifier|archive|billing[-\w]*)"', rf'"{topic}-\1"', BLOCKS[name][1])
    for old, new in CHANGES.items():
        code = code.replace(old, new)
    moment, death = WORST_MOMENTS[name]
    first = run(broker, tmp_path, name, code.replace(moment, death + moment))
    second = run(broker, tmp_path, name, code)
    assert (first.returncode, second.returncode) == (137, 0), first.stderr[-1000:] + second.stderr[-1000:]
    worked = re.findall(r"order-\d+", second.stdout)
    match name:
        case "at_most_once.py":
            assert len(set(worked)) == ORDERS - 1
        case "at_least_once.py":
            assert sorted(worked) == sorted(orders)
        case "exactly_once_database.py":
            assert second.stdout.split() == [LAST_WORDS[name]]
        case _:
            assert sorted(invoices("--read-committed")) == sorted(orders) and len(invoices()) > ORDERS


@pytest.mark.parametrize(
    ("client", "settings", "is_lost"),
    [
        ("confluent-kafka", [], True),
        ("confluent-kafka", ["enable.auto.offset.store=false"], False),
        pytest.param("aiokafka", [], True, marks=pytest.mark.full),
        pytest.param("aiokafka", ["enable.auto.commit=0"], False, marks=pytest.mark.full),
        pytest.param("kafka-python", [], False, marks=pytest.mark.full),
        pytest.param("java", [], False, marks=pytest.mark.full),
        pytest.param("java-848", [], False, marks=pytest.mark.full),
    ],
)
def test_automatic_commits_of_a_consumer_that_is_killed_in_its_work(broker, topic, client, settings, is_lost):
    mirrors.create(broker, topic)
    mirrors.write(broker, topic, "first", "second")
    mirrors.commit(broker, topic, topic, 0)
    with consuming(client, broker.address, topic, "auto.commit.interval.ms=100", *settings, mode="stuck") as consumer:
        consumer.wait_read(["first"])
        if is_lost:
            until(lambda: mirrors.committed(broker, topic, topic)[0] > 0)
        else:
            # Twenty intervals of its commits.
            time.sleep(2)
    assert (mirrors.committed(broker, topic, topic)[0] > 0) == is_lost
