"""Three brokers whose packets to each other are delayed. Clients reach them without delay."""

import fcntl
import os
import pathlib
import struct
import subprocess
import threading
from collections.abc import Callable

from harness.network import Namespace, NamespacedBroker, NamespacedCluster, host

# From linux/if_tun.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
DEVICE = "far"
# Large packets keep the program that carries them from being the limit.
MTU = 65_000


class Node(NamespacedBroker):
    linked: threading.Barrier

    def start(self) -> float:
        self.linked.wait()
        # The cluster gives each start a thread of its own. Kafka's script inherits the namespace from it.
        self.namespace.enter()
        return super().start()


class DistantCluster(NamespacedCluster):
    """A side of a comparison, in network namespaces of its own.

    `carrier` makes the command that carries the packets, from the list of devices.
    """

    def __init__(
        self,
        folder: pathlib.Path,
        kind: str,
        binary: str | None,
        settings: dict[str, str],
        carrier: Callable[[str], list[str]],
    ) -> None:
        super().__init__(folder, settings)
        self.carrier = carrier
        self.carrying: subprocess.Popen[bytes] | None = None
        # After the namespaces are made, and before the first connection: TCP keeps the packet size that it began with.
        linked = threading.Barrier(len(self.brokers), self.link)
        for number, plain in self.brokers.items():
            node = self.brokers[number] = Node(plain.directory, plain.settings, kind, binary)
            node.address, node.port = plain.address, int(plain.address.rsplit(":", 1)[1])
            node.linked = linked
            # Kafka's script waits for the port on loopback.
            node.settings["listeners"] = node.settings["listeners"].replace(host(number), "", 1)
        self.kind, self.address, self.nodes = kind, self.bootstrap, list(self.brokers.values())

    @property
    def pids(self) -> list[int]:
        return [node.pid for node in self.nodes]

    def enter(self) -> None:
        """Puts this thread, and the clients that it starts, on the bridge of these brokers."""
        self.namespaces[-1].enter()

    def stop(self) -> None:
        super().stop()
        if self.carrying:
            self.carrying.communicate()

    def link(self) -> None:
        devices = {number: tun_device(node.namespace) for number, node in self.brokers.items()}
        words = self.carrier(",".join(f"{host(number)}:{device}" for number, device in devices.items()))
        self.carrying = subprocess.Popen(
            words, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, pass_fds=[*devices.values()]
        )
        for number, node in self.brokers.items():
            os.close(devices[number])
            routes = (f"route add {host(it)} dev {DEVICE} src {host(number)}" for it in devices if it != number)
            node.namespace.ip(f"link set dev {DEVICE} mtu {MTU} txqueuelen 10000 up", *routes)


def tun_device(namespace: Namespace) -> int:
    """The descriptor of a new device in `namespace`. The device and its routes go when it is closed."""
    here = Namespace()
    namespace.enter()
    try:
        device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
        return device
    finally:
        here.enter()
        os.close(here.descriptor)
