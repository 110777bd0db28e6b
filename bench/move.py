"""A partition of two replicas that moves from its leader to the third broker, while a paced producer writes to it."""

import json
import subprocess
import time
from collections.abc import Sequence
from typing import Any

from harness.wire import Peer
from host import back_memory
from measures import PACED
from rounds import SHARE_OF_RATE, Figures, Side
from table import Bench

# The producer runs so long before the move and after it.
MARGIN_SECONDS = 1
LONGEST_SECONDS = 120


def run(bench: Bench, sides: Sequence[Side]) -> None:
    def measure(side: Side) -> Figures:
        topic = bench.fresh_topic(side, 1, 2)
        back_memory(3 * bench.megabytes << 20)
        bench.drive("ready-made", side, topic, count=bench.megabytes * 1_000, acks="all")
        words = bench.driver_words("latency-until-closed", side, topic, acks="all", seconds=LONGEST_SECONDS, **PACED)
        with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as producer:
            time.sleep(MARGIN_SECONDS)
            seconds = move(side, topic)
            time.sleep(MARGIN_SECONDS)
            report, _ = producer.communicate()
        if producer.returncode:
            raise RuntimeError(f"{side.kind}: the producer failed during the move")
        bench.forget_topic(side, topic)
        done = json.loads(report)
        return {"seconds": seconds} | {it: done[it] for it in ("p99_ms", "longest_gap_ms", "failed", SHARE_OF_RATE)}

    figures = bench.alternate("move", sides, measure, moves_replicas=True)
    bench.add(f"a partition of {bench.megabytes} MB moves with its leadership", "s", figures["seconds"])
    bench.add(f"  produce latency p99 at {PACED['rate']:,}/s, acks=all", "ms", figures["p99_ms"])
    bench.add("  longest gap between two acknowledgements", "ms", figures["longest_gap_ms"])
    bench.add("  records that failed", "", figures["failed"], aim=0)


def move(side: Side, topic: str) -> float:
    """Seconds from the request until the partition has only the new replicas, all in sync."""
    with Peer(side.nodes[0].address, patience=60) as peer:
        before = partition(peer, topic)
        held, leader = set(before["replica_nodes"]), before["leader_id"]
        wanted = [*({node.settings["node.id"] for node in side.nodes} - held), *(held - {leader})]
        asked = [{"name": topic, "partitions": [{"partition_index": 0, "replicas": wanted}]}]
        began = time.monotonic()
        answer = peer.ask("AlterPartitionReassignments", 0, timeout_ms=30_000, topics=asked)
        if answer["error_code"] or answer["responses"][0]["partitions"][0]["error_code"]:
            raise RuntimeError(f"{side.kind}: the move is refused: {answer}")
        while time.monotonic() - began < LONGEST_SECONDS:
            now = partition(peer, topic)
            if set(now["replica_nodes"]) == set(now["isr_nodes"]) == set(wanted) and now["leader_id"] in wanted:
                return time.monotonic() - began
            time.sleep(0.02)
    raise RuntimeError(f"{side.kind}: {topic} has not moved after {LONGEST_SECONDS} s")


def partition(peer: Peer, topic: str) -> Any:
    answer = peer.ask("Metadata", 7, topics=[{"name": topic}], allow_auto_topic_creation=False)
    return answer["topics"][0]["partitions"][0]
