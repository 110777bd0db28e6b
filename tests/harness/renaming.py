"""Makes topics by creation, deletion and `restore --as`, so that their id for clients is not the stored one."""

import contextlib
import fnmatch
import os
from collections.abc import Iterator

from harness.broker import MILENA
from harness.commands import run

patterns = os.environ.get("MILENA_TEST_RENAMED", "").split()


@contextlib.contextmanager
def renamed(*topics: str) -> Iterator[None]:
    """Meanwhile the harness makes these topics that way."""
    before = len(patterns)
    patterns.extend(topics)
    try:
        yield
    finally:
        del patterns[before:]


@contextlib.contextmanager
def first_name(bootstrap: str, topic: str) -> Iterator[str]:
    """The name under which the block must create `topic`."""
    first = f"first.{topic}" if any(fnmatch.fnmatch(topic, it) for it in patterns) else topic
    yield first
    if first != topic:
        run(MILENA, "topic", "delete", first, "--bootstrap-server", bootstrap)
        run(MILENA, "topic", "restore", first, "--as", topic, "--bootstrap-server", bootstrap)
