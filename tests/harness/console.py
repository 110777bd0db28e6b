"""Consoles to test and to measure, without a browser."""

import concurrent.futures
import contextlib
import http.client
import pathlib
import subprocess
import time
import urllib.parse
from collections.abc import Iterator

import confluent_kafka

from harness.broker import Broker
from harness.cluster import MILENA, Cluster
from harness.monitoring import all_with_http
from harness.waiting import until
from harness.wire import Peer

# The page for each of the ten questions in a cluster of `fill`, and words of its answer.
QUESTIONS = {
    "is the cluster healthy": ("", "10,000"),
    "what is in this topic": ("topic?topic=topic-0", "order-999"),
    "where is this key": ("topic?topic=topic-0&key=order-500&since=2h", "Whole record"),
    "who reads it": ("topic/groups?topic=topic-0", "group-0"),
    "why is this partition so": ("topic/partition?topic=topic-0&partition=3", "leads"),
    "what happened": ("events", "Events over time"),
    "who makes the load": ("load", "filler"),
    "which settings differ": ("settings", "retention.ms"),
    "what if this broker stops": ("broker?broker=1", "If this broker stops"),
    "how do I connect": ("connect", "bootstrap.servers"),
    "all topics": ("topics", "of 1,000"),
    "all groups": ("groups", "of 1,000"),
}


def with_consoles(directory: pathlib.Path, settings: dict[str, str] | None = None) -> Cluster:
    """Three brokers, each with an HTTP port."""
    # A browser takes both cores for moments, which must not fence a broker.
    return all_with_http(Cluster(directory, {"broker.session.timeout.ms": "5000", **(settings or {})}))


def console_of(broker: Broker) -> str:
    return f"http://{broker.settings['milena.http.listener']}/console/"


@contextlib.contextmanager
def standalone(bootstrap: str, *flags: object) -> Iterator[str]:
    """Runs `milena console`, and gives the address that it prints."""
    command = [MILENA, "console", "-b", bootstrap, "--listen", "127.0.0.1:0", *map(str, flags)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process.stdout.readline().strip()
        finally:
            process.kill()


def request(url: str, form: dict[str, str] | None = None, headers: dict[str, str] | None = None) -> tuple[int, str]:
    """Status and text of a GET, or of a POST of `form`. It follows no redirect."""
    parts = urllib.parse.urlsplit(url)
    with contextlib.closing(http.client.HTTPConnection(parts.netloc, timeout=60)) as connection:
        body = form and urllib.parse.urlencode(form)
        connection.request("POST" if form else "GET", f"{parts.path}?{parts.query}", body, headers or {})
        response = connection.getresponse()
        return response.status, response.read().decode()


def shell(command: str) -> str:
    """Runs a command line as the console shows it."""
    return subprocess.check_output(
        ["bash", "-c", f'milena() {{ "$0" "$@"; }}; {command}', MILENA], text=True, timeout=90
    )


def commit(cluster: Cluster, topics_by_group: dict[str, str], partitions: int, offset: int) -> None:
    """Commits one offset in the first partitions of each group's topic. All groups must have the same coordinator."""
    left = dict(topics_by_group)
    offsets = [
        {"partition_index": it, "committed_offset": offset, "committed_leader_epoch": -1, "committed_metadata": ""}
        for it in range(partitions)
    ]

    def committed() -> bool:
        with Peer(cluster.brokers[cluster.coordinator(next(iter(left)))].address, patience=60) as peer:
            for group, topic in list(left.items()):
                topics = [{"name": topic, "partitions": offsets}]
                answer = peer.ask(
                    "OffsetCommit",
                    8,
                    group_id=group,
                    generation_id_or_member_epoch=-1,
                    member_id="",
                    group_instance_id=None,
                    topics=topics,
                )
                if any(it["error_code"] for it in answer["topics"][0]["partitions"]):
                    return False
                del left[group]
        return True

    until(committed, lambda: f"{len(left)} groups have not committed")


def fill(cluster: Cluster, replicas: int) -> None:
    """1,000 topics of ten partitions, each with a group. Ten topics have records of an hour ago, which are not read."""
    names = [f"topic-{it}" for it in range(1000)]
    shape = {
        "num_partitions": 10,
        "replication_factor": replicas,
        "assignments": [],
        "configs": [{"name": "retention.ms", "value": "86400000"}],
    }
    for first in range(0, len(names), 100):
        topics = [{"name": name, **shape} for name in names[first : first + 100]]
        answer = cluster.ask("CreateTopics", 4, patience=120, topics=topics, timeout_ms=100_000, validate_only=False)
        assert not any(it["error_code"] for it in answer["topics"]), answer
    producer = confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap, "client.id": "filler"})
    began_ms = int(time.time() - 3600) * 1000
    for name in names[:10]:
        for it in range(1000):
            producer.produce(name, f'{{"order":{it},"note":"{"x" * 200}"}}', f"order-{it}", timestamp=began_ms + it)
    assert producer.flush(120) == 0
    # Side by side, so that commits share their flushes.
    shares = [{f"group-{it}": names[it] for it in range(first, len(names), 20)} for first in range(20)]
    with concurrent.futures.ThreadPoolExecutor(len(shares)) as pool:
        list(pool.map(lambda groups: commit(cluster, groups, 10, 0), shares))
