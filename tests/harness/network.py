"""Brokers in network namespaces of their own, so that a test can cut one off from the others.

The namespaces have no names and no link to the machine's network. They end with the processes that are in them.
"""

import ctypes
import json
import os
import pathlib
import shutil
import subprocess

from harness.broker import Broker
from harness.cluster import Cluster

CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)
# No interface has this address, so frames for it are lost without an error.
NOWHERE = "02:00:00:00:00:99"


def is_possible() -> bool:
    """Takes root, and a kernel with bridges and veth."""
    script = "ip link add name hub type bridge && ip link add name one type veth peer name two"
    if not all(map(shutil.which, ("unshare", "nsenter", "ip"))):
        return False
    return subprocess.run(["unshare", "--net", "sh", "-c", script], capture_output=True, check=False).returncode == 0


def can_lose_packets() -> bool:
    """Also takes iptables, and its module `statistic`."""
    if not (is_possible() and shutil.which("iptables")):
        return False
    return subprocess.run(["unshare", "--net", *dropping(0.5)], capture_output=True, check=False).returncode == 0


def dropping(share: float) -> list[str]:
    """The command that drops this share of the packets that arrive from other brokers."""
    rule = f"-A INPUT ! -s {host(254)} -m statistic --mode random --probability {share} -j DROP"
    return ["iptables", *rule.split()]


def host(node: int) -> str:
    return f"192.0.2.{node}"


def checked(code: int) -> None:
    if code:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


class Namespace:
    """The one that this thread is in."""

    def __init__(self) -> None:
        self.descriptor = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        self.path = f"/proc/{os.getpid()}/fd/{self.descriptor}"
        self.prefix = ["nsenter", f"--net={self.path}"]

    @classmethod
    def enter_new(cls) -> "Namespace":
        checked(LIBC.unshare(CLONE_NEWNET))
        return cls()

    def enter(self) -> None:
        checked(LIBC.setns(self.descriptor, CLONE_NEWNET))

    def ip(self, *lines: str) -> None:
        subprocess.run(
            [*self.prefix, "ip", "-batch", "-"],
            input="\n".join(lines),
            text=True,
            check=True,
        )

    def make_hub(self) -> None:
        """Gives it a bridge for brokers, with an address for clients."""
        self.ip(
            "link add name hub type bridge",
            f"address add {host(254)}/24 dev hub",
            "link set dev hub up",
            "link set dev lo up",
        )

    def plug_into(self, hub: "Namespace", node: int) -> None:
        hub.ip(
            f"link add name node{node} type veth peer name eth0 netns {self.path}",
            f"link set dev node{node} master hub up",
        )
        self.ip(f"address add {host(node)}/24 dev eth0", "link set dev eth0 up", "link set dev lo up")


class NamespacedBroker(Broker):
    namespace: Namespace
    prefix: tuple[str, ...] = ()

    def milena_command(self) -> list[str]:
        return [*self.namespace.prefix, *self.prefix, *super().milena_command()]


class NamespacedCluster(Cluster):
    """While it runs, this thread and the clients that it starts are on the brokers' bridge."""

    def __init__(self, directory: pathlib.Path, settings: dict[str, str], count: int = 3) -> None:
        """The first three brokers vote."""
        super().__init__(directory, settings, count, voters=3)
        voters = ",".join(f"{node}@{host(node)}:9093" for node in self.brokers if node <= 3)
        for node, plain in self.brokers.items():
            broker = self.brokers[node] = NamespacedBroker(plain.directory)
            broker.address = f"{host(node)}:9092"
            broker.settings = plain.settings | {
                "controller.quorum.voters": voters,
                "listeners": f"PLAINTEXT://{broker.address},CONTROLLER://{host(node)}:9093",
                "advertised.listeners": f"PLAINTEXT://{broker.address}",
            }

    def start(self) -> None:
        self.make_network()
        super().start()

    def make_network(self) -> None:
        self.namespaces = [Namespace()]
        for broker in self.brokers.values():
            broker.namespace = Namespace.enter_new()
            self.namespaces.append(broker.namespace)
        hub = Namespace.enter_new()
        self.namespaces.append(hub)
        hub.make_hub()
        for node, broker in self.brokers.items():
            broker.namespace.plug_into(hub, node)

    def stop(self) -> None:
        self.namespaces[0].enter()
        super().stop()
        for namespace in self.namespaces:
            os.close(namespace.descriptor)

    def cut_off(self, node: int) -> None:
        """Packets between this broker and the others are lost. Clients still reach all brokers."""
        for other in self.brokers.keys() - {node}:
            for source, target in ((node, other), (other, node)):
                self.brokers[source].namespace.ip(
                    f"neighbour replace {host(target)} lladdr {NOWHERE} dev eth0 nud permanent"
                )

    def lose_packets(self, share: float) -> None:
        """From now on, between all brokers."""
        for broker in self.brokers.values():
            subprocess.run([*broker.namespace.prefix, *dropping(share)], check=True)

    def drop(self, node: int, match: str, is_incoming: bool = False) -> None:
        """Other brokers lose this broker's packets that `match`, in the words of iptables; or it loses theirs."""
        for other in self.brokers.keys() - {node}:
            source, target = (other, node) if is_incoming else (node, other)
            self.brokers[source].namespace.ip("link set dev eth0 gso_max_segs 1")
            rule = f"iptables -A INPUT -s {host(source)} {match} -j DROP"
            subprocess.run([*self.brokers[target].namespace.prefix, *rule.split()], check=True)

    def stop_dropping(self) -> None:
        for broker in self.brokers.values():
            subprocess.run([*broker.namespace.prefix, "iptables", "-F", "INPUT"], check=True)

    def narrow(self, node: int, megabits: int, queue_ms: int) -> None:
        """Limits the link to a broker, from the other brokers and from clients."""
        line = f"tc qdisc replace dev node{node} root tbf rate {megabits}mbit burst 64k latency {queue_ms}ms"
        subprocess.run([*self.namespaces[-1].prefix, *line.split()], check=True)

    def bytes_through(self, node: int) -> int:
        """What the link to a broker has carried since `narrow`."""
        words = [*self.namespaces[-1].prefix, *f"tc -json -statistics qdisc show dev node{node}".split()]
        return int(json.loads(subprocess.check_output(words))[0]["bytes"])

    def make_whole(self) -> None:
        for broker in self.brokers.values():
            broker.namespace.ip("neighbour flush dev eth0 nud permanent")
        super().make_whole()
