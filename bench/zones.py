"""How often a written byte crosses between three zones. Started by `bench/run --zones`.

A zone is a network namespace with two brokers, a producer of keyed records, and a group that reads all records. The
clients know nothing of zones. The kernel counts what leaves each namespace.
"""

import concurrent.futures
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests"))

from confluent_kafka import Consumer, Producer
from harness.cluster import Cluster
from harness.monitoring import PATIENT, scrape
from harness.network import Namespace, NamespacedBroker, host
from harness.waiting import until

ZONES = (1, 2, 3)
RECORDS, KEY_BYTES, RECORD_BYTES = 50_000, 8, 1024
WRITTEN = len(ZONES) * RECORDS * RECORD_BYTES
KINDS = ("replication", "produce", "fetch")
GOAL = 3


def cluster_in(zones: dict[int, Namespace], folder: pathlib.Path, ranges: str) -> Cluster:
    cluster = Cluster(folder, PATIENT, 2 * len(ZONES), voters=len(ZONES))
    for (node, plain), zone in zip(cluster.brokers.items(), 2 * ZONES):
        broker = cluster.brokers[node] = NamespacedBroker(plain.directory)
        broker.namespace, broker.address = zones[zone], f"{host(zone)}:{9000 + node}"
        broker.settings = plain.settings | {
            "broker.rack": str(zone),
            "controller.quorum.voters": ",".join(f"{it}@{host(it)}:{9100 + it}" for it in ZONES),
            "listeners": f"PLAINTEXT://{broker.address},CONTROLLER://{host(zone)}:{9100 + node}",
            "advertised.listeners": f"PLAINTEXT://{broker.address}",
            "milena.http.listener": f"{host(zone)}:{9200 + node}",
            "milena.zone.cidr.blocks": ranges,
        }
    return cluster


def produce(zone: Namespace, bootstrap: str) -> None:
    zone.enter()
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 20})
    for _ in range(RECORDS):
        producer.produce("t", os.urandom(RECORD_BYTES - KEY_BYTES), os.urandom(KEY_BYTES))
    assert producer.flush(120) == 0


def consume(zone: Namespace, bootstrap: str) -> None:
    zone.enter()
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": zone.path, "auto.offset.reset": "earliest"})
    consumer.subscribe(["t"])
    counts = []

    def read() -> int:
        counts.append(sum(not it.error() for it in consumer.consume(1000, 0.2)))
        return sum(counts)

    until(read, meets=lambda count: count >= len(ZONES) * RECORDS, every=0)
    consumer.close()


def sent(zone: Namespace) -> int:
    (link,) = json.loads(subprocess.check_output([*zone.prefix, "ip", "-json", "-stats", "link", "show", "eth0"]))
    return link["stats64"]["tx"]["bytes"]


def measure(name: str, zones: dict[int, Namespace], ranges: str) -> float:
    with tempfile.TemporaryDirectory() as folder, cluster_in(zones, pathlib.Path(folder), ranges) as cluster:
        cluster.create("t", 12)
        before, began = sum(map(sent, zones.values())), time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(2 * len(ZONES)) as pool:
            jobs = [pool.submit(job, zone, cluster.bootstrap) for job in (consume, produce) for zone in zones.values()]
            for job in jobs:
                job.result()
        crossings, seconds = (sum(map(sent, zones.values())) - before) / WRITTEN, time.monotonic() - began
        samples = scrape(list(cluster.brokers.values()))["milena_zone_bytes_total"]
    print(f"{name}: {crossings:.2f} bytes between zones for each byte written, at {WRITTEN / seconds / 1e6:.0f} MB/s")
    for kind in KINDS if ranges else ():
        crossed = sum(value for it, value in samples if it["kind"] == kind and it["from"] != it["to"])
        print(f"  {kind}, by the brokers' metric: {crossed / WRITTEN:.2f}")
    return crossings


def main() -> None:
    # No proxy can be reached from these namespaces.
    os.environ["no_proxy"] = ",".join(map(host, ZONES))
    zones, hub = {it: Namespace.enter_new() for it in ZONES}, Namespace.enter_new()
    hub.make_hub()
    for number, zone in zones.items():
        zone.plug_into(hub, number)
    measure("without address ranges", zones, "")
    if measure("with address ranges", zones, "<>".join(f"{it}@{host(it)}/32" for it in ZONES)) >= GOAL:
        sys.exit(f"the goal is under {GOAL}")


if __name__ == "__main__":
    main()
