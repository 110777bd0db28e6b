"""A cluster whose brokers each have a network namespace, a small disk and a clock of their own."""

import base64
import concurrent.futures
import contextlib
import functools
import json
import pathlib
import random
import shutil
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient
from harness import releases, tiers
from harness.broker import CACHE, MILENA
from harness.clocks import shifted_by
from harness.cluster import Cluster
from harness.network import Namespace, NamespacedBroker, host
from harness.waiting import until
from model import Broken, Pending

# What the cluster gets to heal, and an operator to finish a step while one broker is sick.
PATIENCE = 90
# The applications stay far below these. Only the prefix `careless` can be exceeded.
BUDGETS = {
    "milena.budget.producer.ids.per.hour": "*:2000",
    "milena.budget.groups.per.hour": "*:2000",
    "milena.budget.connections": "*:500",
    "milena.budget.bytes": "*:10GiB,careless:256KiB",
    "milena.budget.partitions": "*:1000,careless:1",
}
GUEST_PORT = 9094
DISK_SIZE = "256m"
LAST_RELEASE = CACHE / f"release-{releases.LAST}/milena"
# What a fault yields, or an operator's step returns, if it has found nothing to do.
SKIPPED = object()


class Failed(Exception):
    """A command or a request has failed; it may pass later."""


PASSING = (Failed, Pending, KafkaException, OSError, subprocess.TimeoutExpired)


def shell(*words: object) -> None:
    subprocess.run([str(it) for it in words], check=True)


def insist(rule: str, attempt: Callable[[], Any], patience: float = PATIENCE) -> Any:
    """Repeats an attempt until it does not fail."""
    try:
        return until(attempt, rule, meets=lambda _: True, ignoring=PASSING, within=patience, every=0.5)
    except AssertionError as error:
        raise Broken(rule, error) from None


def expect(condition: object, otherwise: object) -> None:
    if not condition:
        raise Failed(otherwise)


@functools.cache
def offers(command: str, flag: str = "--help") -> bool:
    """Whether the binary has a command and its flag. An earlier release goes without the steps that need them."""
    done = subprocess.run([MILENA, *command.split(), "--help"], capture_output=True, text=True, check=False)
    return flag in done.stdout


def confirm(*words: object) -> None:
    """Runs a command that needs no cluster, and answers its question."""
    command = [MILENA, *map(str, words)]
    done = subprocess.run(command, input="yes", capture_output=True, text=True, timeout=60, check=False)
    if done.returncode:
        raise Broken("an operator's command succeeds", done.stdout + done.stderr)


def new_namespace() -> Namespace:
    own, new = Namespace(), Namespace.enter_new()
    own.enter()
    return new


class Node(NamespacedBroker):
    def __init__(self, directory: pathlib.Path, id: int, number: int, hub: Namespace, has_image: bool = False) -> None:
        super().__init__(directory)
        self.id, self.number, self.host, self.address = id, number, host(number), f"{host(number)}:9092"
        self.zone = "cab"[id % 3]
        self.clock = directory / "clock"
        self.data.mkdir()
        if has_image:
            self.image = pathlib.Path(tempfile.mkdtemp(dir="/dev/shm")) / "image"
            self.image.touch()
            shell("mkfs.ext4", "-q", "-b", 4096, "-m", 0, self.image, DISK_SIZE)
            self.mount_image()
        else:
            shell("mount", "-t", "tmpfs", "-o", f"size={DISK_SIZE}", "none", self.data)
        self.namespace = new_namespace()
        self.namespace.plug_into(hub, number)

    @property
    def dirs(self) -> list[pathlib.Path]:
        return [pathlib.Path(it) for it in self.settings["log.dirs"].split(",")]

    def as_voter(self, has_name: bool) -> str:
        return f"{self.id}@{f'node{self.number}.test' if has_name else self.host}:9093"

    def milena_command(self) -> list[str]:
        return [*(shifted_by(self.clock) if self.clock.exists() else []), *super().milena_command()]

    def wait_ready(self, began: float) -> None:
        try:
            super().wait_ready(began)
        except RuntimeError as error:
            raise Broken("a broker starts", f"{self.directory.name}: {error}") from None

    def iptables(self, words: str) -> str:
        return subprocess.check_output([*self.namespace.prefix, "iptables", *words.split()], text=True)

    def mount_image(self) -> None:
        shell("mount", "-o", "loop,errors=remount-ro", self.image, self.data)

    def drop_unsynced(self) -> None:
        """As the drill `power-loss-one`: an aborted ext4 drops dirty pages and its running journal transaction."""
        shell("mount", "-o", "remount,abort", self.data)
        shell("umount", self.data)
        self.mount_image()

    def empty(self) -> None:
        for it in self.dirs:
            shutil.rmtree(it)

    def restore(self, snapshot: pathlib.Path) -> None:
        self.empty()
        shell("cp", "-a", f"{snapshot}/.", self.data)
        shell("sync", "--file-system", self.data)


def start(nodes: Iterable[Node]) -> None:
    """Side by side, because none is ready before a majority runs."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(Node.start, nodes))


class Site(Cluster):
    """Three voters, and a fourth broker for the balancer. Its hosts are numbered from `first` + 1.

    With dedicated controllers, these are the voters, and there are four brokers.
    """

    def __init__(self, directory: pathlib.Path, first: int, features: set[str]) -> None:
        self.directory, self.store = directory, directory / "store/objects"
        self.sick: Node | None = None
        self.lost_zone: str | None = None
        self.name_servers: Any = None
        ids = range(1, 5 if features & {"balancer", "controllers"} else 4)
        self.brokers = {
            id: Node(directory / f"broker-{id}", id, first + id, Namespace(), "power" in features) for id in ids
        }
        self.voters = (5, 6, 7) if "controllers" in features else (1, 2, 3)
        self.nodes = self.brokers | {
            id: Node(directory / f"controller-{id}", id, first + id, Namespace()) for id in self.voters if id not in ids
        }
        self.store.parent.mkdir()
        shell("mount", "-t", "tmpfs", "none", self.store.parent)
        for node in self.nodes.values():
            node.settings = self.settings_of(node, features)
            node.binary = LAST_RELEASE if "upgrade" in features else None
            if "clocks" in features:
                node.clock.write_text("+0")
            if "links" in features:
                # As the usual CUBIC, and unlike BBR, it fills the queue of a narrow link. Every namespace may use it.
                shell(*node.namespace.prefix, "sh", "-c", "echo reno >/proc/sys/net/ipv4/tcp_congestion_control")

    def settings_of(self, node: Node, features: set[str]) -> dict[str, str]:
        listeners = f"PLAINTEXT://{node.address}"
        settings = tiers.EAGER | {
            "node.id": str(node.id),
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(self.nodes[id].as_voter("links" in features) for id in self.voters),
            "log.dirs": ",".join(str(node.data / it) for it in ("ab" if "directories" in features else "a")),
            "auto.create.topics.enable": "false",
            "group.initial.rebalance.delay.ms": "0",
            "group.consumer.min.session.timeout.ms": "6000",
            "group.consumer.session.timeout.ms": "10000",
            "group.streams.min.session.timeout.ms": "6000",
            "group.streams.session.timeout.ms": "10000",
            "group.streams.min.heartbeat.interval.ms": "1000",
            "group.streams.heartbeat.interval.ms": "1000",
            "group.streams.initial.rebalance.delay.ms": "0",
            "offsets.topic.num.partitions": "2",
            "transaction.state.log.num.partitions": "2",
            "milena.registry.listener": f"{node.host}:8081",
            "remote.log.manager.task.interval.ms": "1000",
            "milena.tier.backup.interval.ms": "1000",
            "milena.tier.delete.delay.ms": "20000",
        }
        if features & {"tiering", "backup"}:
            settings |= {"milena.tier.store": f"file://{self.store}", "milena.tier.max.delay.ms": "2000"}
        if "routine" in features:
            settings["offsets.retention.check.interval.ms"] = "1000"
        if "backup" in features:
            settings["milena.tier.backup"] = "true"
        if "flushing" not in features:
            settings["milena.write.caching"] = "true"
        elif features >= {"power", "upgrade"}:
            # The last release caches by default.
            settings["log.flush.interval.messages"] = "1"
        if "balancer" in features:
            settings |= {f"milena.balance.{it}.ms": "3000" for it in ("interval", "settle", "traffic.after")}
        if "acls" in features:
            listeners += f",SASL_PLAINTEXT://{node.host}:{GUEST_PORT}"
            login = "org.apache.kafka.common.security.plain.PlainLoginModule required"
            login += ' user_guest="guest" user_admin="admin";'
            settings |= {
                "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "super.users": "User:ANONYMOUS;User:admin",
                "sasl.enabled.mechanisms": "PLAIN",
                "listener.name.sasl_plaintext.plain.sasl.jaas.config": login,
                "milena.peer.secret": f"the secret of {self.directory.name} in a test",
            }
        if "budgets" in features:
            settings |= BUDGETS
        if "zones" in features:
            settings["broker.rack"] = node.zone
        if "controllers" in features:
            if node.id in self.voters:
                settings["process.roles"], listeners = "controller", f"CONTROLLER://{node.host}:9093"
            else:
                settings |= {"process.roles": "broker", "milena.peer.listener": f"{node.host}:9093"}
            return settings | {"listeners": listeners, "advertised.listeners": listeners}
        return settings | {"listeners": f"{listeners},CONTROLLER://{node.host}:9093", "advertised.listeners": listeners}

    def healthy(self) -> Node:
        return random.choice([it for it in self.brokers.values() if it is not self.sick and it.zone != self.lost_zone])

    def ask(self, name: str, version: int, to: int | None = None, **fields: Any) -> Any:
        return super().ask(name, version, to or self.healthy().id, **fields)

    def admin(self, call: Callable[[AdminClient], dict]) -> list[Any]:
        """The results of a call of librdkafka."""
        client = AdminClient({"bootstrap.servers": self.healthy().address, "socket.timeout.ms": 8000, "log_level": 0})
        return [it.result(20) for it in call(client).values()]

    def run(self, *words: object) -> str:
        # Kafka's tools take the address before their subcommand.
        at = 1 if str(words[0]).startswith("kafka-") else len(words)
        command = [MILENA, *map(str, [*words[:at], "--bootstrap-server", self.healthy().address, *words[at:]])]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        with (self.directory / "commands.log").open("a") as log:
            log.write(f"{time.strftime('%T')} {command[1:]}: {done.returncode}\n{done.stdout}{done.stderr}")
        expect(done.returncode == 0, f"milena {' '.join(command[1:])}: {done.stdout}{done.stderr}")
        return done.stdout

    def do(self, *words: object) -> str:
        return insist("an operator's command succeeds", lambda: self.run(*words))

    def registry(self, path: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        url = f"http://{self.healthy().host}:8081{path}"
        login = "Basic " + base64.b64encode(b"admin:admin").decode()
        request = urllib.request.Request(url, data, {"Content-Type": "application/json", "Authorization": login})
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10) as page:
            return json.load(page)

    def kill(self) -> None:
        """All at the same moment."""
        running = [it for it in self.brokers.values() if it.alive()]
        for node in running:
            node.freeze()
        for node in running:
            node.kill()

    def snapshot(self, nodes: list[Node] | None = None) -> dict[int, pathlib.Path]:
        """Copies the volumes of running brokers at one moment."""
        nodes = nodes or list(self.brokers.values())
        snapshots = {it.id: pathlib.Path(tempfile.mkdtemp(prefix="snapshot-", dir=it.directory)) for it in nodes}
        for node in nodes:
            node.freeze()
        for node in nodes:
            shell("cp", "-aL", "--sparse=always", *node.dirs, snapshots[node.id])
        for node in nodes:
            node.freeze(False)
        return snapshots

    @contextlib.contextmanager
    def copies(self, nodes: list[Node], hub: Namespace, draw: random.Random, shift: int = 0) -> Iterator[list[Node]]:
        """Further brokers with snapshots of these ones, not started. Their hosts' numbers are `shift` higher."""
        folder, snapshots = pathlib.Path(tempfile.mkdtemp(prefix="copy-", dir=self.directory)), self.snapshot(nodes)
        copies = [Node(folder / it.directory.name, it.id, it.number + shift, hub) for it in nodes]
        for node, copy in zip(nodes, copies):
            settings = json.dumps(node.settings).replace(str(node.data), str(copy.data))
            for it in nodes:
                settings = settings.replace(f"{it.host}:", f"{host(it.number + shift)}:")
                settings = settings.replace(f"@node{it.number}.", f"@node{it.number + shift}.")
            copy.settings = json.loads(settings) | {"milena.tier.delete.delay.ms": "1000"}
            shell("mv", *snapshots[node.id].iterdir(), copy.data)
        yield copies
        for copy in copies:
            if copy.alive():
                draw.choice([copy.stop, copy.kill])()
            shell("umount", copy.data)
            hub.ip(f"link delete node{copy.number}")

    def wait_healthy(self) -> None:
        for node in self.nodes.values():
            if not node.alive():
                raise Broken("a broker keeps running", f"{node.directory} has ended with {node.process.returncode}")
        insist("the cluster heals by itself", lambda: self.run("cluster", "health"))
