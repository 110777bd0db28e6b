"""A Java program of this folder that runs one round for each line of its input, and stays warm in between."""

import contextlib
import json
import subprocess
from collections.abc import Callable, Iterator

from harness.broker import REPO
from harness.jvm import libraries
from rounds import Figures

# Takes the words of a line.
Load = Callable[..., Figures]


@contextlib.contextmanager
def java_client(name: str, *options: str) -> Iterator[Load]:
    logging = f"-Dlog4j2.configurationFile={REPO}/tests/java/log4j2.xml"
    command = ["java", "-Xmx512m", *options, logging, "-cp", libraries("4.4.0"), f"{REPO}/bench/{name}.java"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:

        def load(*words: object) -> Figures:
            print(*words, file=client.stdin, flush=True)
            answer = client.stdout and client.stdout.readline()
            if not answer:
                raise RuntimeError(f"{name}.java has ended")
            return json.loads(answer)

        yield load
