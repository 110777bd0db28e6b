"""Real clients in one group, by the drivers' command `subscribe`, and what must hold for them together."""

import collections
import json
import subprocess
import threading
from typing import Any

from harness.drivers import BY_NAME
from harness.waiting import LIMIT, until


Partition = tuple[str, int]


class Subscriber:
    """One process."""

    COMMAND = "subscribe"

    def __init__(self, client: str, *arguments: str) -> None:
        self.client = client
        self.owned: frozenset[Partition] = frozenset()
        self.changes: list[dict[str, Any]] = []
        self.records: list[tuple[int, int]] = []
        self.other_lines: collections.deque[str] = collections.deque(maxlen=4)
        words = [*BY_NAME[client].command, self.COMMAND, *arguments]
        self.process = subprocess.Popen(
            words,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        self.listener = threading.Thread(target=self.listen, daemon=True)
        self.listener.start()
        threading.Thread(
            target=self.other_lines.extend, args=(self.process.stderr,), daemon=True
        ).start()

    def listen(self) -> None:
        for line in self.process.stdout:
            told = json.loads(line) if line.startswith("{") else {}
            if "change" in told:
                self.changes.append({**told, "records_before": len(self.records)})
                partition = {(told["topic"], told["partition"])}
                self.owned = (
                    self.owned | partition
                    if told["change"] == "assigned"
                    else self.owned - partition
                )
            elif "offset" in told:
                self.records.append((told["partition"], told["offset"]))
            else:
                self.other_lines.append(line)

    def close(self) -> None:
        """The consumer commits and leaves its group."""
        self.process.stdin.close()
        assert self.process.wait(LIMIT) == 0, self
        self.listener.join(LIMIT)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def __repr__(self) -> str:
        return f"{self.client} (exit {self.process.poll()}) owns {sorted(self.owned)}: {list(self.other_lines)}"


class Subscribers:
    """All processes that a test has started in a group."""

    def __init__(self, bootstrap: str, group: str) -> None:
        self.bootstrap, self.group = bootstrap, group
        self.all: list[Subscriber] = []

    def start(
        self, client: str, subscription: str, protocol: str = "consumer", *instance: str
    ) -> Subscriber:
        self.all.append(
            Subscriber(
                client, self.bootstrap, subscription, self.group, protocol, *instance
            )
        )
        return self.all[-1]

    def wait_shared(self, topics: dict[str, int], *members: Subscriber) -> None:
        """Until these members own all partitions of the topics, evenly."""
        wanted = sorted(
            (topic, index) for topic, count in topics.items() for index in range(count)
        )

        def is_shared() -> bool:
            assert all(it.process.poll() is None for it in members), members
            sizes = [len(it.owned) for it in members]
            return (
                sorted(each for it in members for each in it.owned) == wanted
                and max(sizes) - min(sizes) <= 1
            )

        until(is_shared, lambda: members)

    def check_single_owners(self) -> None:
        """No member has lost a partition, or got one before its former owner had given it up."""
        owners: dict[Partition, Subscriber] = {}
        changes = [(change, it) for it in self.all for change in it.changes]
        for change, member in sorted(changes, key=lambda it: it[0]["at"]):
            partition = (change["topic"], change["partition"])
            assert change["change"] != "lost", (change, member)
            assert owners.pop(partition, member) is member, (change, member)
            if change["change"] == "assigned":
                owners[partition] = member

    def read_twice(self, written: set[tuple[int, int]]) -> int:
        """Waits until these partitions and offsets are read; returns how many records were repeated."""

        def read() -> list[tuple[int, int]]:
            return [record for it in self.all for record in it.records]

        until(
            lambda: set(read()) >= written,
            lambda: (len(written - set(read())), self.all),
        )
        return len(read()) - len(set(read()))
