# suite: dev, part tools, beside others, core, covers storage-format drill cli tool-common
"""`milena dev`: a cluster in one command, which obeys lines of its input and leaves nothing behind."""

import contextlib
import json
import os
import pathlib
import pty
import re
import select
import signal
import socket
import subprocess
import urllib.request

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from harness.broker import KIND, MILENA, REPO, free_port
from harness.cluster import read_all
from harness.producing import send
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Milena's own command")


class Dev:
    def __init__(self, process, temporary):
        self.process, self.temporary = process, temporary

    def tell(self, line):
        print(line, file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def do(self, line):
        answer = self.tell(line)
        assert answer["ok"], answer
        return answer

    def children(self):
        pid = self.process.pid
        return [int(it) for it in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


@pytest.fixture
def launch(tmp_path):
    temporary = tmp_path / "with a 'blank'"
    temporary.mkdir()
    with contextlib.ExitStack() as started:

        def launch(*words, **variables):
            process = subprocess.Popen(
                [MILENA, "dev", *map(str, words)],
                env=os.environ | {"TMPDIR": str(temporary)} | variables,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                text=True,
            )
            started.enter_context(process)
            started.callback(process.kill)
            return Dev(process, temporary)

        yield launch


@pytest.fixture
def start(launch):
    def start(*words, **variables):
        dev = launch("--json", *words, **variables)
        dev.ready = json.loads(dev.process.stdout.readline() or pytest.fail(dev.process.stderr.read()))
        return dev

    return start


def is_running(pid):
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def get(url):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=30) as answer:
        return answer.read().decode()


def write(bootstrap, topic, numbers):
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    assert set(send(producer, topic, ({"value": str(it)} for it in numbers), partition=0)) == {None}


def values(bootstrap, topic):
    return [value for _, _, value in read_all(bootstrap, topic)]


def test_every_node_port_and_topic_is_ready_whatever_the_variables_say(start):
    foreign = {"KAFKA_PORT": "1", "KAFKA_COMPRESSION_TYPE": "none", "RUST_LOG": "off", "CLUSTER_ID": "wrong"}
    wanted = {"MILENA_LOG": "info", "AWS_REGION": "eu-north-1", "HOME": "/nowhere"}
    dev = start("--topic", "orders:4", "--topic", "plain", "--set", "num.partitions=2", **foreign, **wanted)
    assert sorted(dev.ready) == ["bootstrap", "console", "http", "logs", "nodes", "registry"]
    assert [node["id"] for node in dev.ready["nodes"]] == [1, 2, 3]
    for node in dev.ready["nodes"]:
        assert get(node["registry"] + "/subjects") == "[]"
        assert sorted(json.loads(get(node["http"] + "/topics"))) == ["orders", "plain"]
        assert "orders" in get(node["console"] + "/console/topics")
        seen = AdminClient({"bootstrap.servers": node["bootstrap"]}).list_topics(timeout=30)
        assert sorted(seen.brokers) == [1, 2, 3]
        for name, count in (("orders", 4), ("plain", 2)):
            assert [len(it.isrs) for it in seen.topics[name].partitions.values()] == [3] * count
        assert "Kafka Server started" in pathlib.Path(node["log"]).read_text()
    assert listening_hosts(dev.children()) == ["0100007F"] * 15
    variables = pathlib.Path(f"/proc/{dev.children()[-1]}/environ").read_text().split("\0")
    assert {name for name, value in (foreign | wanted).items() if f"{name}={value}" in variables} == set(wanted)


def listening_hosts(pids):
    sockets = set()
    for link in (it for pid in pids for it in pathlib.Path(f"/proc/{pid}/fd").iterdir()):
        with contextlib.suppress(FileNotFoundError):
            sockets.add(os.readlink(link))
    rows = [line.split() for it in pathlib.Path("/proc/net").glob("tcp*") for line in it.read_text().splitlines()]
    return [row[1].split(":")[0] for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in sockets]


def test_no_record_is_lost_with_a_leader_that_is_killed_stopped_or_paused(start):
    dev = start("--topic", "t:1")
    for step, (fault, cure) in enumerate([("kill", "start"), ("stop", "start"), ("pause", "resume")]):
        write(dev.ready["bootstrap"], "t", range(step * 20, step * 20 + 10))
        leader = dev.do("leader t 0")["node"]
        dev.do(f"{fault} {leader}")
        successor = dev.do("leader t 0")["node"]
        assert successor != leader
        write(dev.ready["nodes"][successor - 1]["bootstrap"], "t", range(step * 20 + 10, step * 20 + 20))
        assert dev.do(f"{cure} {leader}")["message"] == f"node {leader} is ready"
    assert values(dev.ready["bootstrap"], "t") == list(range(60))


@pytest.mark.parametrize(("words", "kept"), [([], 1), (["--set", "log.retention.hours=1"], 0)])
def test_old_records_stay_unless_the_user_sets_a_retention(start, words, kept):
    bootstrap = start("-n", 1, "--topic", "dated:1", *words).ready["bootstrap"]
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic("short", 1, config={"retention.ms": "60000"})])["short"].result(30)
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap})

    def count(topic):
        command = [MILENA, "consume", topic, "-o", "start", "-e", "-b", bootstrap]
        return len(subprocess.check_output(command, timeout=60).split())

    # After the second removal, a whole round of retention has seen the first topic.
    for topic in ("dated", "short", "short"):
        assert set(send(producer, topic, [{"value": "1", "timestamp": 1704067200000}], partition=0)) == {None}
        until(lambda: count("short") == 0, "retention has run")
    assert count("dated") == kept


def test_printed_addresses_outlive_any_one_node(start):
    dev = start("--topic", "orders:1")
    # Each fault hits the node that answers at that time.
    for node, fault, cure in [(1, "kill", "start"), (2, "pause", "resume"), (1, "stop", "start")]:
        with socket.create_connection(("127.0.0.1", int(dev.ready["http"].split(":")[-1])), timeout=30) as idle:
            assert json.loads(get(dev.ready["http"] + "/topics")) == ["orders"]
            dev.do(f"{fault} {node}")
            assert idle.recv(1) == b""
        assert get(dev.ready["registry"] + "/subjects") == "[]"
        assert json.loads(get(dev.ready["http"] + "/topics")) == ["orders"]
        assert "orders" in get(dev.ready["console"] + "/console/topics")
        dev.do(f"{cure} {node}")


def test_nodes_start_one_by_one_after_all_were_killed(start):
    dev = start("--topic", "t:1")
    write(dev.ready["bootstrap"], "t", range(10))
    for node in (1, 2, 3):
        dev.do(f"kill {node}")
    assert "majority" in dev.tell("leader t 0")["error"]
    assert [dev.do(f"start {node}")["message"] for node in (3, 1, 2)] == [
        "node 3 runs, and waits for a majority of the nodes",
        "node 1 is ready",
        "node 2 is ready",
    ]
    assert values(dev.ready["bootstrap"], "t") == list(range(10))


def test_wrong_line_gets_an_error_and_changes_nothing(start):
    dev = start("-n", 1, "--topic", "t:1")
    before = dev.children()
    for line, said in [
        ("kill 0", "no node 0"),
        ("kill 2", "no node 2"),
        ("kill 1 1", "cannot read"),
        ("", "cannot read"),
        ("kill 1" + " " * 5000 + "x", "more than 1024 bytes"),
        ("start 1", "running already"),
        ("resume 1", "running already"),
        ("leader t 1", "no partition 1"),
        ("leader gone 0", "gone"),
    ]:
        answer = dev.tell(line)
        assert answer["ok"] is False and said in answer["error"], line
    dev.do("pause 1\r")
    assert "resume 1" in dev.tell("stop 1")["error"]
    dev.do("resume 1")
    assert dev.children() == before
    dev.do("kill 1")
    assert "start 1" in dev.tell("kill 1")["error"]


@pytest.mark.parametrize("ending", [None, signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_no_process_and_no_file_stays(start, ending):
    dev = start()
    dev.do("pause 2")
    children = dev.children()
    assert len(children) >= 3 and list(dev.temporary.iterdir()) == [pathlib.Path(dev.ready["logs"])]

    def is_gone():
        return not any(map(is_running, children)) and not any(dev.temporary.iterdir())

    dev.process.send_signal(ending) if ending else dev.process.stdin.close()
    if ending == signal.SIGKILL:
        until(is_gone, "the nodes and their directory are gone")
    else:
        assert dev.process.wait(30) == 0 and is_gone()


def test_named_directory_is_kept_and_goes_on(start, launch, tmp_path):
    words = ["--data-dir", tmp_path / "kept"]
    for run in range(2):
        dev = start(*words, "--topic", "t:1")
        write(dev.ready["bootstrap"], "t", [run])
        assert values(dev.ready["bootstrap"], "t") == list(range(run + 1))
        assert "another `milena dev`" in launch("--json", *words).process.communicate(timeout=60)[1]
        dev.process.stdin.close()
        assert dev.process.wait(60) == 0
    assert "add -n 3" in launch("--json", *words, "-n", 1).process.communicate(timeout=60)[1]


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["--set", "num.partitions=none"], "num.partitions"),
        (["--set", "listeners=PLAINTEXT://:9092"], "decides listeners itself"),
        (["--set", "milena.rest.listener=0.0.0.0:8082"], "decides milena.rest.listener itself"),
        (["--topic", "a b"], "a b"),
        (["--topic", "a:0"], "NAME:PARTITIONS"),
        (["--port", 65535], "--port"),
    ],
)
def test_failed_start_says_why_and_leaves_nothing(launch, words, said):
    dev = launch("--json", *words)
    output, errors = dev.process.communicate(timeout=60)
    assert dev.process.returncode != 0 and output == "" and said in errors
    assert not any(dev.temporary.iterdir())


def test_person_gets_commands_that_work_and_needs_no_input(launch):
    port = free_port(2)
    with socket.create_server(("127.0.0.1", port + 1)):
        assert f":{port + 1}" in launch("-n", 2, "--port", port).process.communicate(timeout=60)[1]
    dev = launch("-n", 2, "--port", port)
    dev.process.stdin.close()
    printed = ""
    while "Ctrl-C" not in printed:
        printed += dev.process.stdout.readline() or pytest.fail(dev.process.stderr.read())
    assert f"127.0.0.1:{port},127.0.0.1:{port + 1}" in printed
    commands = re.findall(r"^  (.*milena (?:topic|produce|consume) .*)", printed, re.MULTILINE)
    script = f'milena() {{ "{MILENA}" "$@"; }}; {" && ".join(commands)} --exit-at-end'
    done = subprocess.run(["sh", "-c", script], capture_output=True, text=True, timeout=60, check=True)
    assert done.stdout.endswith("\nhello\n")


def test_port_of_a_killed_node_is_kept_and_a_stranger_there_is_no_ready_node(start, launch, tmp_path):
    port = free_port(1)
    dev = start("-n", 1, "--port", port)
    dev.do("kill 1")
    assert f":{port}" in launch("--json", "-n", 1, "--port", port).process.communicate(timeout=60)[1]
    (node,), log = dev.ready["nodes"], tmp_path / "stranger.log"
    addresses = {"http": node["console"], "registry": node["registry"], "rest": node["http"]}
    settings = [f"--set=milena.{name}.listener={url.removeprefix('http://')}" for name, url in addresses.items()]
    command = [MILENA, "serve", "--port", str(port), "--data-dir", tmp_path / "stranger", *settings]
    with log.open("w") as output, subprocess.Popen(command, stdout=output) as stranger:
        try:
            until(lambda: "Kafka Server started" in log.read_text(), log.read_text)
            error = dev.tell("start 1")["error"]
        finally:
            stranger.kill()
    assert re.search("another cluster|in use", error) and "Kafka Server started" not in error


def test_login_of_the_page_works_and_a_wrong_password_is_named(launch, tmp_path):
    recipe = (REPO / "docs/testing.md").read_text().split("## With a login")[1].split("```")[1]
    words = recipe.split("milena dev")[1].replace("\\\n", "").split()
    words[words.index("password")] = password = tmp_path / "password"
    password.write_text("secret-1234\n")
    assert "bootstrap" in json.loads(launch("--json", *words, "--topic", "t").process.communicate(timeout=60)[0])
    password.write_text("wrong\n")
    assert "invalid credentials" in launch("--json", *words).process.communicate(timeout=50)[1]


def test_slow_line_is_given_up_when_its_reader_has_ended(start):
    dev = start("-n", 1)
    # The node cannot end, so `stop` waits.
    node = dev.children()[-1]
    status = pathlib.Path(f"/proc/{node}/status")
    os.kill(node, signal.SIGSTOP)
    until(status.read_text, meets=lambda it: "T (stopped)" in it)
    print("stop 1", file=dev.process.stdin, flush=True)
    until(status.read_text, "the signal is pending", meets=lambda it: re.search(r"ShdPnd:\s0*4000", it))
    dev.process.stdout.close()
    assert dev.process.wait(30) == 0 and not any(dev.temporary.iterdir())


def test_job_in_the_background_of_a_shell_is_not_stopped(tmp_path):
    screen, terminal = pty.openpty()
    command = ["env", "--default-signal", "setsid", "--ctty", "bash", "--norc", "-i"]
    variables = {"PATH": os.environ["PATH"], "TMPDIR": str(tmp_path), "TERM": "dumb"}

    def after(keys, wanted):
        os.write(screen, keys.encode())
        shown = ""
        while not re.search(wanted, shown):
            assert select.select([screen], [], [], 60)[0], shown
            shown += os.read(screen, 4096).decode()
        return shown

    with subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal, env=variables):
        try:
            after(f"{MILENA} dev -n 1 --port 0\n", "Ctrl-C ends")
            after("pause 1\n", "node 1 is paused")
            after("\x1a", "Stopped")
            after("bg\n", "&")
            assert "Running" in after("sleep 1; jobs\n", "Running|Stopped")
            after("fg\n", "--port 0")
            after("resume 1\n", "node 1 is ready")
        finally:
            os.close(terminal)
            os.close(screen)
    until(lambda: not any(tmp_path.iterdir()), "the closed terminal has ended the cluster")
