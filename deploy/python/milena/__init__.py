"""Kafka brokers for tests. `milena dev` runs them; this module starts it and passes on commands.

with milena.start(brokers=3, topics={"orders": 6}) as kafka:
    kafka.kill(kafka.leader("orders", 0))
"""

import atexit
import contextlib
import importlib.metadata
import json
import os
import platform
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

__all__ = ["Cluster", "Fault", "MilenaError", "Node", "start"]

_running: list[Cluster] = []


class MilenaError(Exception):
    """The cluster did not start, refused a command, or has ended."""


@dataclass(frozen=True)
class Node:
    """One broker. Ids count from 1."""

    id: int
    bootstrap: str
    registry: str
    http: str
    console: str
    log: Path


@dataclass(frozen=True)
class Fault:
    """A fault that is armed."""

    cluster: Cluster
    id: int

    def wait(self, seconds: float = 60) -> str:
        """Returns what the fault has done, once it has happened."""
        return str(self.cluster._ask(f"await {self.id} {seconds}")["message"])


def start(
    brokers: int = 1,
    *,
    topics: Mapping[str, int] | None = None,
    settings: Mapping[str, str | int | float | bool] | None = None,
    port: int | None = None,
    faults: bool = False,
    chaos: bool = False,
    seed: int | None = None,
    without: Iterable[str] = (),
) -> Cluster:
    """Returns when all brokers and topics are ready. `topics` has the number of partitions for each name.

    With `faults` the cluster takes `fault` and `report`. `chaos` also draws faults from `seed`, except those `without`.
    """
    flags = ["-n", str(brokers), *["--faults"] * faults, *["--chaos"] * chaos]
    flags += [f"--without={it}" for it in ([without] if isinstance(without, str) else without)]
    flags += [] if seed is None else [f"--seed={seed}"]
    for name, partitions in (topics or {}).items():
        flags.append(f"--topic={name}:{partitions}")
    for name, value in (settings or {}).items():
        flags.append(f"--set={name}={str(value).lower() if isinstance(value, bool) else value}")
    return Cluster(flags if port is None else [*flags, f"--port={port}"])


class Cluster:
    """Running brokers, from `start`. They end with `close`, with a `with` block, or with this process."""

    def __init__(self, flags: list[str]) -> None:
        command = [_binary(), "dev", "--json", *flags]
        self._lock = threading.Lock()
        self._unread = 1
        self._has_faults = "--faults" in flags or "--chaos" in flags
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115
        # In a session of its own it survives Ctrl-C in a debugger, and can clean up after a kill of our process group.
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._errors, start_new_session=True
        )
        assert self._process.stdin and self._process.stdout
        self._input, self._output = self._process.stdin, self._process.stdout
        _running.append(self)
        try:
            ready = self._read()
        except BaseException:
            self.close()
            raise
        self.bootstrap: str = ready["bootstrap"]
        self.registry: str = ready["registry"]
        self.http: str = ready["http"]
        self.console: str = ready["console"]
        self.seed: int | None = ready.get("seed")
        if self.seed is not None:
            print(f"Chaos has the seed {self.seed}. Repeat it with MILENA_CHAOS_SEED={self.seed}.", file=sys.stderr)
        self.logs = Path(ready["logs"])
        self.nodes = [
            Node(it["id"], it["bootstrap"], it["registry"], it["http"], it["console"], Path(it["log"]))
            for it in ready["nodes"]
        ]

    def kill(self, node: int) -> None:
        """Ends a node with SIGKILL."""
        self._ask(f"kill {node}")

    def stop(self, node: int) -> None:
        """Shuts a node down in order."""
        self._ask(f"stop {node}")

    def start(self, node: int) -> None:
        """Starts a killed or stopped node, with its ports and data."""
        self._ask(f"start {node}")

    def pause(self, node: int) -> None:
        """Freezes a node. Its connections stay open."""
        self._ask(f"pause {node}")

    def resume(self, node: int) -> None:
        """Lets a paused node go on."""
        self._ask(f"resume {node}")

    def leader(self, topic: str, partition: int = 0) -> int:
        """The id of the node that leads a partition."""
        return int(self._ask(f"leader {topic} {partition}")["node"])

    def fault(
        self,
        kind: str,
        *,
        topic: str | None = None,
        group: str | None = None,
        client: str | None = None,
        seconds: float | None = None,
    ) -> Fault:
        """Arms a fault such as "lose-ack" for the next request that fits its aim."""
        aim = {"topic": topic, "group": group, "client": client, "seconds": seconds}
        words = [f"{name}={json.dumps(value)}" for name, value in aim.items() if value is not None]
        return Fault(self, self._ask(" ".join([kind, *words]))["fault"])

    def calm(self) -> None:
        """Ends all faults, and chaos."""
        self._ask("calm")

    def report(self) -> dict[str, Any]:
        """What the clients went through. Its `text` is for people."""
        return dict(self._ask("report")["report"])

    def log_tail(self, lines: int = 20) -> str:
        """The end of each node's log. `close` removes the logs."""
        tail = []
        for node in self.nodes:
            with contextlib.suppress(FileNotFoundError):
                log = node.log.read_text(encoding="utf-8", errors="replace").splitlines()
                tail += [f"end of the log of node {node.id}:", *log[-lines:]]
        return "\n".join(tail)

    def close(self) -> None:
        """Kills all nodes, and removes their data and logs."""
        if self not in _running:
            return
        _running.remove(self)
        with contextlib.suppress(BrokenPipeError):
            self._input.close()
        self._process.wait()
        self._output.close()
        self._errors.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, Exception):
            error.add_note(self._evidence())
        self.close()

    def _evidence(self) -> str:
        """What a failed test shows."""
        try:
            return self.log_tail() + (f"\n\n{self.report()['text']}" if self._has_faults else "")
        except MilenaError as error:
            return f"{self.log_tail()}\n\nno report: {error}"

    def _ask(self, command: str) -> Any:
        if "\n" in command:
            raise MilenaError(f"{command!r} has a line break")
        if self not in _running:
            raise MilenaError("the cluster is closed, or belongs to the parent process")
        with self._lock:
            with contextlib.suppress(BrokenPipeError):
                self._input.write(f"{command}\n".encode())
                self._input.flush()
            self._unread += 1
            answer = self._read()
        if not answer["ok"]:
            raise MilenaError(f"{command}: {answer['error']}")
        return answer

    def _read(self) -> Any:
        # A command that Ctrl-C or a test's time limit has interrupted still gets its answer.
        while self._unread:
            line = self._output.readline()
            self._unread -= 1
        if not line:
            code = self._process.wait()
            self._errors.seek(0)
            raise MilenaError(f"milena dev ended with {code}: {self._errors.read().decode(errors='replace').strip()}")
        return json.loads(line)


def _binary() -> str:
    if named := os.environ.get("MILENA_BIN"):
        return named
    # `pip install --target` puts the binary here, and notes a wrong place.
    if (beside := Path(__file__).parents[1] / "bin/milena").is_file():
        return str(beside)
    # The installer has noted where it put the binary. That folder need not be on the PATH.
    for file in importlib.metadata.files("milena") or []:
        if file.name == "milena":
            return str(file.locate())
    raise MilenaError(
        f"this wheel has no binary for {platform.platform()}: run the image `milena` with Testcontainers "
        "(docs/docker.md in Milena's repository), or set MILENA_BIN to a binary for this machine"
    )


@atexit.register
def _close_all() -> None:
    for cluster in _running.copy():
        cluster.close()


def _disown_all() -> None:
    """A cluster ends when its input does, so a forked child must not keep that pipe open."""
    while _running:
        with open(os.devnull, "wb") as nowhere:
            os.dup2(nowhere.fileno(), _running.pop()._input.fileno(), inheritable=False)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_disown_all)
