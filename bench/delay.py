"""One replication stream between brokers that are far apart."""

import contextlib
import os
import pathlib
import time
from concurrent.futures import ThreadPoolExecutor

from distant import DistantCluster
from harness import network
from harness.wire import Peer
from host import GIB, back_memory, cpu_seconds
from move import partition
from rounds import Figures
from table import Bench, prompt_deletion

RECORD_BYTES = 1024
# Kafka's defaults fix the buffers at about 100 kB, which would be all that crosses in a round trip.
KAFKA_BUFFERS = dict.fromkeys(
    ("socket.send.buffer.bytes", "socket.receive.buffer.bytes", "replica.socket.receive.buffer.bytes"), "-1"
)


def is_possible(bench: Bench) -> bool:
    if network.is_possible() and os.access("/dev/net/tun", os.W_OK):
        return True
    bench.note("distant brokers are not measured: they need root, network namespaces and /dev/net/tun")
    return False


def cluster(bench: Bench, folder: pathlib.Path, kind: str, settings: dict[str, str]) -> DistantCluster:
    def carrier(devices: str) -> list[str]:
        return bench.driver_words("delay", None, "-", devices=devices, microseconds=bench.round_trip_ms * 1000 // 2)

    settings = {"min.insync.replicas": "2"} | prompt_deletion(kind) | settings
    return DistantCluster(folder / kind, kind, bench.binary(kind), settings, carrier)


def run(bench: Bench, folder: pathlib.Path) -> None:
    if not is_possible(bench):
        return
    with contextlib.ExitStack() as running:
        clusters = (cluster(bench, folder, kind, KAFKA_BUFFERS if kind == "apache" else {}) for kind in bench.kinds)
        sides = [running.enter_context(it) for it in clusters]
        figures = bench.alternate("delay", sides, lambda side: measure(bench, side), costs=["CPU"])
    bench.add(f"one replication stream, round trip of {bench.round_trip_ms} ms", "MB/s", figures["rate"], True)
    bench.add("  produce latency p50, 100/s, acks=all", "ms", figures["p50"])


def measure(bench: Bench, side: DistantCluster) -> Figures:
    """The leader takes records with acks=1, faster than its follower; the high watermark shows what has crossed."""
    side.enter()
    topic, count = bench.fresh_topic(side, 1, 2), bench.megabytes * 1_000
    back_memory(2 * count * RECORD_BYTES)
    # The first run waits until the follower fetches.
    for _ in range(2):
        paced = bench.drive("latency", side, topic, rate=100, seconds=1, acks="all")
    with Peer(side.nodes[0].address) as peer:
        leader = side.brokers[partition(peer, topic)["leader_id"]]
    with Peer(leader.address) as peer, ThreadPoolExecutor(1) as pool:
        first, before, began, crossed = high_watermark(peer, topic), cpu_seconds(side), time.monotonic(), 0
        producer = pool.submit(bench.drive, "ready-made", side, topic, size=RECORD_BYTES, count=count, acks=1)
        while crossed < count and time.monotonic() - began < bench.short_seconds:
            time.sleep(0.01)
            crossed = high_watermark(peer, topic) - first
        seconds, spent = time.monotonic() - began, cpu_seconds(side) - before
        producer.result()
    bench.forget_topic(side, topic)
    size = max(crossed, 1) * RECORD_BYTES
    return {"rate": size / seconds / 1e6, "CPU": spent / (size / GIB), "p50": paced["p50_ms"]}


def high_watermark(leader: Peer, topic: str) -> int:
    asked = [{"name": topic, "partitions": [{"partition_index": 0, "current_leader_epoch": -1, "timestamp": -1}]}]
    answer = leader.ask("ListOffsets", 6, replica_id=-1, isolation_level=0, topics=asked)["topics"][0]["partitions"][0]
    if answer["error_code"]:
        raise RuntimeError(f"{topic}: ListOffsets answers error {answer['error_code']}")
    return answer["offset"]
