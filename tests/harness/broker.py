"""Starts, stops and kills the broker under test: Milena, or Apache Kafka as the oracle.

MILENA_TEST_BROKER chooses (`milena`, the default, or `apache`); MILENA_BIN names the binary. The suites do not know which one
they talk to, and were written against Apache Kafka first.
"""

import contextlib
import fcntl
import functools
import os
import pathlib
import random
import re
import signal
import socket
import subprocess
import time

from harness.waiting import LIMIT, until

REPO = pathlib.Path(__file__).resolve().parents[2]
CACHE = pathlib.Path(os.environ.get("MILENA_TEST_CACHE", REPO / ".cache"))
KIND = os.environ.get("MILENA_TEST_BROKER", "milena")
MILENA = os.environ.get("MILENA_BIN", str(REPO / "target/debug/milena"))
# Set by `tests/run --full`.
FULL = os.environ.get("MILENA_TEST_FULL") == "1"
# Set by the short run and the gate.
SHORT = os.environ.get("MILENA_TEST_SHORT") == "1"
VENV = "venv-newest" if FULL else "venv-current"
PEER_SECRET = "the secret of the nodes of a test"
# Ports that were given away: who has them may not listen yet, or not just now.
taken = set()


@functools.cache
def port_claims():
    """A lock on byte N of this file keeps other test processes from port N, until this one ends."""
    CACHE.mkdir(parents=True, exist_ok=True)
    return (CACHE / "ports.lock").open("ab")


def free_port(count):
    """The first of `count` adjacent loopback ports that no other test has (Kafka's controller takes the second).

    They are below those that systems give to outgoing connections: one of these would keep a killed broker from its port.
    """
    claims = port_claims()
    while True:
        first = random.randrange(11_000, 32_000)
        wanted = range(first, first + count)
        if not taken.isdisjoint(wanted):
            continue
        with contextlib.suppress(OSError):
            fcntl.lockf(claims, fcntl.LOCK_EX | fcntl.LOCK_NB, count, first)
            taken.update(wanted)
            for port in wanted:
                with socket.socket() as probe:
                    probe.bind(("127.0.0.1", port))
            return first


class Broker:
    """One node on loopback with its data under `directory`; `settings` are Kafka's own keys."""

    def __init__(self, directory, settings=None, kind=None, binary=None):
        self.kind = kind or KIND
        # Another build of Milena than the one under test; the next start takes it.
        self.binary = binary
        self.directory = pathlib.Path(directory)
        self.directory.mkdir(parents=True, exist_ok=True)
        self.settings = dict(settings or {})
        self.port = free_port(2)
        self.address = f"127.0.0.1:{self.port}"
        self.gets_secret = True
        self.process = None
        self.pid = None
        # Where the log of the present run begins: a restarted broker says the same words again.
        self.log_end = 0

    @property
    def pids(self):
        """As a cluster has them."""
        return [self.pid]

    @property
    def data(self):
        """The folder that holds the partitions' folders."""
        return self.directory / "data"

    @property
    def log(self):
        return self.directory / "broker.log"

    def start(self):
        """Returns the seconds from the start of the process until it says that it is ready."""
        began = time.monotonic()
        if self.kind == "apache":
            pairs = [f"{key}={value}" for key, value in self.settings.items()]
            script = REPO / "tests/lib/apache_kafka.sh"
            subprocess.run([script, "start", str(self.port), str(self.directory), *pairs], check=True, timeout=120)
            self.pid = int((self.directory / "pid").read_text())
        else:
            self.launch()
            self.wait_ready(began)
        return time.monotonic() - began

    def launch(self):
        """Begins Milena's process and does not wait for it."""
        self.process = subprocess.Popen(self.milena_command(), stdout=self.log.open("ab"), stderr=subprocess.STDOUT)
        self.pid = self.process.pid

    def milena_command(self):
        listen = {
            "listeners": f"PLAINTEXT://127.0.0.1:{self.port}",
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{self.port}",
        }
        command = [str(self.binary or MILENA), "serve"]
        if "log.dirs" not in self.settings:
            command += ["--data-dir", str(self.data)]
        secret = {"milena.peer.secret": PEER_SECRET} if self.needs_secret() else {}
        for key, value in {**listen, **secret, **self.settings}.items():
            command += ["--set", f"{key}={value}"]
        return command

    def needs_secret(self):
        """Whether the node checks its clients and has a port for other nodes, of which the settings say nothing."""
        text = " ".join(f"{key}={value}" for key, value in self.settings.items())
        has_port = "controller.quorum." in text and not re.search("CONTROLLER:S|milena.peer.sec", text)
        return self.gets_secret and has_port and bool(re.search("authorizer.class.name=org|SASL_|ssl.client.auth", text))

    def wait_ready(self, began):
        def trouble():
            tail = "\n".join(self.log.read_text(errors="replace").splitlines()[-15:])
            return f"the broker did not say that it is ready (exit code {self.process.poll()}):\n{tail}"

        def is_ready():
            with self.log.open("rb") as log:
                log.seek(self.log_end)
                if b"Kafka Server started" in log.read():
                    return True
            if self.process.poll() is not None:
                raise RuntimeError(trouble())
            return False

        try:
            until(is_ready, trouble, within=began + LIMIT - time.monotonic(), every=0.005)
        except AssertionError as late:
            raise RuntimeError(str(late)) from None

    def alive(self):
        try:
            os.kill(self.pid, 0)
        except OSError:
            return False
        return self.process is None or self.process.poll() is None

    def signal_and_wait(self, number, patience=40.0):
        os.kill(self.pid, number)
        try:
            until(lambda: not self.alive(), f"the broker ignored signal {number}", within=patience, every=0.005)
        except AssertionError as late:
            os.kill(self.pid, signal.SIGKILL)
            raise TimeoutError(str(late)) from None
        self.log_end = self.log.stat().st_size

    def stop(self):
        """The orderly stop of an operator (SIGTERM)."""
        if self.pid and self.alive():
            self.signal_and_wait(signal.SIGTERM)

    def kill(self):
        """What a power cut does to the process (SIGKILL)."""
        self.signal_and_wait(signal.SIGKILL)

    def freeze(self, frozen=True):
        """Stops or continues the process with those that it has started, as a container's runtime does."""
        for thread in pathlib.Path(f"/proc/{self.pid}/task").iterdir():
            # A thread may end meanwhile.
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                for child in (thread / "children").read_text().split():
                    os.kill(int(child), signal.SIGSTOP if frozen else signal.SIGCONT)
        os.kill(self.pid, signal.SIGSTOP if frozen else signal.SIGCONT)
        # The other threads go on until the one that gets the signal has had its turn.
        if frozen:
            until(lambda: not self.has_running_thread(), "the broker does not stop", every=0.001)

    def has_running_thread(self):
        for thread in pathlib.Path(f"/proc/{self.pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if (thread / "stat").read_text().rsplit(") ", 1)[1][0] in "RS":
                    return True
        return False

    def resident_bytes(self):
        for line in pathlib.Path(f"/proc/{self.pid}/status").read_text().splitlines():
            if line.startswith("VmRSS"):
                return int(line.split()[1]) * 1024
        raise RuntimeError("the broker is gone")

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()
