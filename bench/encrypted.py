"""What TLS costs: one broker beside one broker, each with an unencrypted and an encrypted listener."""

import collections
import json
import pathlib
import secrets
import ssl
import statistics
import subprocess

import confluent_kafka
from goals import TARGETS
from harness.broker import Broker, free_port
from harness.certificates import Authority
from harness.cluster import MILENA
from harness.wire import Peer
from host import GIB, back_memory, cpu_seconds, memory_mib
from table import Bench

# Both brokers and the client have it.
CIPHER = "TLS_AES_256_GCM_SHA384"
# Large enough that librdkafka's Python costs less than the broker.
RECORD = 10 * 1024
CONNECTIONS = 5_000
# Whether the producer of each topic of a round uses TLS. The first topic is not counted: Kafka's virtual machine compiles code.
TURNS = (True, False, True, True, False)


def run(bench, folder):
    authority = Authority(folder / "certificates")
    with start(folder, "apache", authority) as kafka, start(folder, "milena", authority) as milena:
        if bench.wanted("tls"):
            cpu(bench, (kafka, milena), authority)
        if bench.wanted("connections"):
            connections(bench, milena, authority)
    if bench.wanted("failover"):
        failover(bench, folder, authority)


def start(folder, kind, authority):
    """A broker with the port `tls` beside its usual one."""
    broker = Broker(folder / kind, kind=kind)
    broker.tls = free_port(1)
    listeners = f"PLAINTEXT://{broker.address},SSL://127.0.0.1:{broker.tls}"
    controller = f",CONTROLLER://127.0.0.1:{broker.port + 1}" if kind == "apache" else ""
    broker.settings = {
        "listeners": listeners + controller,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": authority.issue(kind),
        "ssl.cipher.suites": CIPHER,
    }
    return broker


def cpu(bench, sides, authority):
    """CPU time of the brokers for each GiB: of one producer, and of consumers with and without TLS that read the same topic."""
    payload = bytes(range(256)) * (RECORD // 256)
    count = bench.megabytes * 1_000_000 // RECORD

    def client(side, encrypted):
        at = f"127.0.0.1:{side.tls}" if encrypted else side.address
        security = {"security.protocol": "SSL", "ssl.ca.location": str(authority.pem)} if encrypted else {}
        return {"bootstrap.servers": at, **security}

    def produce(side, encrypted, topic):
        producer = confluent_kafka.Producer(client(side, encrypted) | {"acks": 1, "linger.ms": 5, "queue.buffering.max.messages": 1_000_000})
        for _ in range(count):
            producer.produce(topic, payload, partition=0)
        assert producer.flush(120) == 0

    def consume(side, encrypted, topic):
        consumer = confluent_kafka.Consumer(client(side, encrypted) | {"group.id": "bench", "enable.auto.commit": False})
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
        read = 0
        while read < count:
            records = consumer.consume(min(1_000, count - read), 30)
            assert records and not any(record.error() for record in records), records[:1]
            read += len(records)
        consumer.close()

    def measure(side):
        costs = collections.defaultdict(list)

        def timed(way, load, encrypted, topic):
            before = cpu_seconds(side)
            load(side, encrypted, topic)
            costs[f"{'TLS' if encrypted else 'plain'} {way}"].append((cpu_seconds(side) - before) / (count * RECORD / GIB))

        for turn, encrypted in enumerate(TURNS):
            topic = bench.fresh_topic(side)
            back_memory(count * RECORD)
            timed("produced", produce, encrypted, topic)
            timed("consumed", consume, encrypted, topic)
            timed("consumed", consume, not encrypted, topic)
            bench.forget_topic(side, topic)
            if turn == 0:
                costs.clear()
        return {name: statistics.mean(each) for name, each in costs.items()}

    figures = bench.alternate("TLS", sides, measure)
    for way in ("produced", "consumed"):
        bench.add(f"broker CPU {way}, 10 KiB, unencrypted", "s/GiB", figures[f"plain {way}"])
        bench.add(f"broker CPU {way}, 10 KiB, TLS", "s/GiB", figures[f"TLS {way}"], target=TARGETS["broker CPU with TLS"])
        plain, encrypted = (sorted(figures[f"{name} {way}"]["milena"])[bench.rounds // 2] for name in ("plain", "TLS"))
        bench.judge(f"  TLS beside unencrypted, {way}", "times", encrypted / plain, aim=2)


def connections(bench, broker, authority):
    """Memory that idle clients cost, each after its first request."""
    context = ssl.create_default_context(cafile=authority.pem)
    before, clients = memory_mib(broker, "VmRSS"), []
    for _ in range(CONNECTIONS):
        client = Peer(f"127.0.0.1:{broker.tls}")
        client.socket = context.wrap_socket(client.socket, server_hostname="localhost")
        client.ask("ApiVersions", 0)
        clients.append(client)
    bench.judge(f"memory of {CONNECTIONS:,} idle TLS connections", "MiB", memory_mib(broker, "VmRSS") - before, aim=200)
    for client in clients:
        client.socket.close()


def failover(bench: Bench, folder: pathlib.Path, authority: Authority) -> None:
    """Kills the controller, which also leads partitions: with no connection encrypted and with all, in turn."""
    settings = (
        "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT",
        f"ssl.keystore.location={authority.issue('drill')}",
        f"milena.peer.secret={secrets.token_hex(16)}",
        "milena.peer.security=require",
    )
    flags = {"unencrypted": [], "TLS": [f"--ca={authority.pem}", *(f"--set={it}" for it in settings)]}
    summaries = {name: [] for name in flags}
    for _ in range(bench.rounds):
        for name, more in flags.items():
            bench.say(f"failover: {name}")
            drill = [MILENA, "drill", "kill-both", "-n", "5", "--format", "json", "--directory", folder, *more]
            summaries[name].append(json.loads(subprocess.check_output(drill, timeout=300))["summary"])
    for key, seen in (("led_server_us", "server side"), ("led_client_us", "at the producer")):
        for name, rounds in summaries.items():
            bench.judge(f"failover {seen}, {name}, median", "ms", statistics.median(it[key]["p50"] for it in rounds) / 1000)
            bench.judge("  longest", "ms", max(it[key]["max"] for it in rounds) / 1000)
