"""One broker beside one broker, acks=1."""

import contextlib
import os
import subprocess
import time

import coordinator
import fan_out
import flushed
import measures
import old_data
import wide
from goals import TARGETS
from harness.broker import CACHE, REPO, Broker
from harness.wire import Peer, batch, create_topic, produce
from host import cpu_seconds, memory_mib
from table import prompt_deletion


def run(bench, folder):
    if bench.wanted("start"):
        start(bench, folder)
    if not bench.wanted_beyond("start"):
        return
    with contextlib.ExitStack() as running:
        brokers = [running.enter_context(Broker(folder / kind, prompt_deletion(kind), kind=kind, binary=bench.binary(kind))) for kind in bench.kinds]
        if bench.wanted("idle"):
            idle(bench, brokers)
        if not bench.wanted_beyond("start", "idle"):
            return
        for size in (1024, 100):
            for codec in ("none", "lz4", "zstd"):
                throughput(bench, brokers, size, codec)
        if bench.wanted("latency"):
            measures.paced(bench, brokers, "latency", "produce latency")
        if bench.wanted("end to end"):
            measures.paced(bench, brokers, "end-to-end", "end to end")
        if bench.wanted("commits"):
            measures.offset_commits(bench, brokers)
        if bench.wanted("flush"):
            measures.send_and_flush(bench, brokers)
        if bench.wanted("old data"):
            old_data.run(bench, brokers)
        if bench.wanted("fan-out"):
            fan_out.run(bench, brokers)
        bench.add("resident memory, highest", "MiB", {broker.kind: [memory_mib(broker, "VmHWM")] for broker in brokers})
        # These leave groups and partitions behind, which no other measure should carry.
        coordinator.run(bench, brokers)
        flushed.run(bench, brokers)
        if bench.wanted("wide"):
            wide.run(bench, brokers)


def start(bench, folder):
    bench.say("start to first acknowledged record")
    figures = {kind: [first_acknowledged(Broker(folder / f"first-{kind}-{n}", kind=kind, binary=bench.binary(kind))) for n in range(bench.rounds)] for kind in bench.kinds}
    bench.add("start to first acknowledged record", "s", figures, target=TARGETS["start to first acknowledged record"])


def idle(bench, brokers):
    bench.say("idle")
    time.sleep(5)
    before = {broker.kind: cpu_seconds(broker) for broker in brokers}
    time.sleep(5)
    figures = {broker.kind: [(cpu_seconds(broker) - before[broker.kind]) / 5 * 100] for broker in brokers}
    memory = {broker.kind: [memory_mib(broker, "VmRSS")] for broker in brokers}
    bench.add("resident memory, idle", "MiB", memory, target=TARGETS["resident memory, idle"])
    bench.add("CPU, idle", "% core", figures)


def throughput(bench, brokers, size, codec):
    """As one application sees it; as several do; and as the broker can, when the client costs nothing."""
    each = measures.produce_as_much_as_goes
    each(bench, brokers, size, codec, command="produce", label="1 producer", partitions=1, also_consume=True)
    each(bench, brokers, size, codec, command="produce", label="4 producers", partitions=4, producers=4)
    each(bench, brokers, size, codec, command="ready-made", label="ready-made requests", partitions=4, also_consume=True)


def first_acknowledged(broker):
    """Seconds from the start of a fresh broker's process until a record is acknowledged (acks=1, topic made on demand)."""
    environment = dict(os.environ)
    if broker.kind == "apache":
        # Formatted and stopped beforehand: the storage tool is not part of a start.
        broker.start()
        broker.stop()
        libs = f"{CACHE}/kafka-4.4.0/libs/*"
        logging = f"-Dlog4j2.configurationFile={REPO}/tests/java/log4j2.xml"
        command = ["java", *os.environ["KAFKA_JVM"].split(), logging, "-cp", libs, "kafka.Kafka", str(broker.directory / "server.properties")]
    else:
        command = broker.milena_command()
    began = time.monotonic()
    with open(broker.directory / "first.log", "wb") as log:
        process = subprocess.Popen(command, stdout=log, stderr=log, env=environment)
    try:
        while time.monotonic() - began < 60:
            try:
                with Peer(broker.address, patience=5) as peer:
                    if create_topic(peer, "first")["error_code"] not in (0, 36):
                        continue
                    while time.monotonic() - began < 60:
                        if produce(peer, "first", batch(), acks=1)["error_code"] == 0:
                            return time.monotonic() - began
            except OSError:
                time.sleep(0.001)
        raise RuntimeError(f"no record was acknowledged within 60 s, see {broker.directory}/first.log")
    finally:
        process.terminate()
        process.wait(60)
