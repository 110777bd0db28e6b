"""Consumers with their libraries' default settings, as processes."""

import contextlib
import subprocess
import threading
from collections.abc import Iterable, Iterator

from harness.broker import CACHE, REPO, VENV
from harness.jvm import CURRENT, libraries
from harness.programs import java
from harness.waiting import LIMIT, until


class PlainConsumer:
    """`client` may end with `-848` for the consumer protocol."""

    def __init__(self, client: str, bootstrap: str, topic: str, group: str, mode: str, *settings: str) -> None:
        name = client.removesuffix("-848")
        program = [CACHE / VENV / "bin/python", REPO / "tests/clients/python/plain_consumer.py"]
        if name == "java":
            program = [*java("128m", libraries(CURRENT), version=CURRENT), REPO / "tests/clients/PlainConsumer.java"]
        words = [
            *program,
            name,
            bootstrap,
            topic,
            group,
            mode,
            *settings,
            *["group.protocol=consumer"] * (name != client),
        ]
        self.client = client
        self.values: list[str] = []
        self.process = subprocess.Popen([str(it) for it in words], stdout=subprocess.PIPE, text=True)
        self.listener = threading.Thread(target=self.listen, daemon=True)
        self.listener.start()

    def listen(self) -> None:
        for line in self.process.stdout or ():
            self.values.append(line.strip())

    def wait_read(self, values: Iterable[str]) -> None:
        wanted = set(values)
        until(lambda: wanted <= set(self.values), lambda: f"{self.client} lacks {sorted(wanted - set(self.values))}")

    def close(self) -> None:
        self.process.terminate()
        self.process.wait(LIMIT)
        self.listener.join(LIMIT)


@contextlib.contextmanager
def consuming(
    client: str, bootstrap: str, topic: str, *settings: str, group: str = "", mode: str = "works"
) -> Iterator[PlainConsumer]:
    """The group has the topic's name by default. At the end the consumer is killed."""
    consumer = PlainConsumer(client, bootstrap, topic, group or topic, mode, *settings)
    try:
        yield consumer
    finally:
        consumer.process.kill()
        consumer.process.wait()
