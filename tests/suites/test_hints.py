# suite: hints, part tools, beside others, covers commands
"""Commands say why they print nothing or fail, and do not fail for what is harmless."""

import os
import signal
import subprocess

import pytest
from harness import mirrors
from harness.broker import KIND, Broker
from harness.cluster import Cluster
from harness.monitoring import milena

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Milena's own commands")


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("hints")) as broker:
        yield broker


def test_new_topic_and_reading_from_the_end_are_named(node, topic):
    assert "was created" in milena(node, "produce", topic, "-v", "a").stderr
    assert "hint" not in milena(node, "produce", topic, "-v", "b").stderr
    for words in (["-e"], ["--until", "1"]):
        done = milena(node, "consume", topic, *words)
        assert done.stdout == "" and "--from-beginning" in done.stderr
    done = milena(node, "consume", topic, "-e", "--from-beginning")
    assert (done.stdout, done.stderr) == ("a\nb\n", "")
    # A group has an offset afterwards, so --from-beginning would not help it.
    done = milena(node, "consume", topic, "-e", "-g", topic)
    assert done.stdout == ""
    milena(node, *done.stderr.split("`")[1].split()[1:])
    assert milena(node, "consume", topic, "-e", "-g", topic).stdout == "a\nb\n"


@pytest.mark.parametrize(
    ("words", "line", "count"),
    [([], "a", 4), (["-K", ":"], "k:a", 2), (["-f", "json"], '{"value":"a"}', 2), (["--schema", "latest"], "1", 2)],
)
def test_empty_line_is_a_record_only_in_plain_text(node, topic, words, line, count):
    milena(node, "schema", "register", f"{topic}-value", "-", stdin='"long"')
    milena(node, "produce", topic, *words, stdin=f"{line}\r\n\r\n" * 2)
    assert mirrors.offset(node, topic) == count


@pytest.mark.parametrize(("value", "logs"), [("shop=debug", True), ("", True), ("off", False)])
def test_failed_start_says_why_under_any_rust_log(node, tmp_path, value, logs):
    command = Broker(tmp_path, {"listeners": f"PLAINTEXT://{node.address}"}).milena_command()
    variables = {"PATH": os.environ["PATH"], "RUST_LOG": value}
    done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, bool(done.stdout)) == (1, logs) and str(node.port) in done.stderr


@pytest.mark.parametrize(
    ("handling", "named"), [("--default-signal=HUP", "SIGHUP"), ("--ignore-signal=HUP", "SIGTERM")]
)
def test_hangup_stops_the_broker_in_order_unless_it_is_ignored(tmp_path, handling, named):
    broker = Broker(tmp_path)
    command = broker.milena_command()
    broker.milena_command = lambda: ["env", handling, *command]
    with broker:
        os.kill(broker.pid, signal.SIGHUP)
        if named == "SIGTERM":
            milena(broker, "topic", "create", "t")
            broker.stop()
        assert broker.process.wait(60) == 0 and named in broker.log.read_text()


def test_unregister_asks_only_for_what_is_left_and_no_majority_is_named(tmp_path):
    with Cluster(tmp_path) as cluster:
        first = cluster.brokers[1]
        cluster.create("t", assignment=[[1, 2]])
        cluster.brokers[3].stop()
        milena(first, "cluster", "remove-voter", 3)
        assert milena(first, "cluster", "unregister", 3).stdout == "broker 3 is forgotten\n"
        cluster.brokers[2].kill()
        assert "cluster health" in milena(first, "produce", "t", "-v", "a", "--timeout", "4s", code=1).stderr


def test_carriage_returns_that_end_no_line_are_named(node, topic):
    assert "carriage returns" in milena(node, "produce", topic, stdin="a\rb\r").stderr
    assert "hint" not in milena(node, "produce", topic, stdin="a\r\nb\r\n").stderr


@pytest.mark.full
def test_a_refused_default_of_all_brokers_is_named(node):
    said = milena(node, "config", "alter", "broker", "default", "--set", "log.retention.ms=soon", code=1).stderr
    assert "alter the default configuration:" in said
