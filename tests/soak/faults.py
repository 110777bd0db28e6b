"""What goes wrong with one broker or the store. Each fault begins, lets the step go on, and ends."""

import contextlib
import errno
import random
import shutil
import time
from collections.abc import Callable, Iterator

from harness import damage
from model import Broken
from sites import SKIPPED, Failed, Node, Site, confirm, insist, new_namespace, offers, start

# `cluster health` must know of a broker that has been out of service for so many seconds.
NOTICED_AFTER = 8
# By name, the fault and whether a run with some features can have it.
ALL: dict[str, tuple[Callable, Callable[[set[str]], object]]] = {}


def fault(is_possible: Callable[[set[str]], object] = lambda _: True) -> Callable:
    def add(function: Callable[[Site, Node, random.Random], Iterator[object]]) -> None:
        ALL[function.__name__] = (contextlib.contextmanager(function), is_possible)

    return add


def out_of_service(site: Site) -> Iterator[None]:
    began = time.monotonic()
    yield
    if time.monotonic() - began > NOTICED_AFTER:
        with contextlib.suppress(Failed):
            raise Broken("health never reassures", site.run("cluster", "health", "--timeout", "3s"))


def peers(site: Site, node: Node) -> list[str]:
    return [it.host for it in site.nodes.values() if it is not node]


@fault()
def kill(site, node, draw):
    node.kill()
    yield from out_of_service(site)
    node.start()


@fault(lambda has: "power" in has)
def lost_power(site, node, draw):
    node.kill()
    node.drop_unsynced()
    yield from out_of_service(site)
    node.start()


@fault()
def stop(site, node, draw):
    node.stop()
    yield from out_of_service(site)
    node.start()


@fault()
def pause(site, node, draw):
    node.freeze()
    yield from out_of_service(site)
    node.freeze(False)


@fault()
def cut(site, node, draw):
    """Clients still reach the broker."""
    for direction in draw.sample(["INPUT -s", "OUTPUT -d"], draw.randint(1, 2)):
        node.iptables(f"-A {direction} {','.join(peers(site, node))} -j DROP")
    yield from out_of_service(site)
    node.iptables("-F")


@fault()
def closed_port(site, node, draw):
    """The broker dials the others, but they cannot dial it."""
    node.iptables("-A INPUT -p tcp --dport 9093 -j DROP")
    yield from out_of_service(site)
    node.iptables("-F")


@fault()
def broken_link(site, node, draw):
    node.iptables(f"-A INPUT -s {draw.choice(peers(site, node))} -j DROP")
    yield
    node.iptables("-F")


@fault()
def lost_packets(site, node, draw):
    node.iptables("-A INPUT -m statistic --mode random --probability 0.05 -j DROP")
    yield
    node.iptables("-F")


@fault(lambda has: "clocks" in has)
def wrong_clock(site, node, draw):
    restarts = draw.random() < 0.3
    if restarts:
        node.stop()
    node.clock.write_text(draw.choice(["+30s", "+3h", "-3h", "+400d"]))
    if restarts:
        node.start()
    yield
    node.clock.write_text("+0")


def damage_a_file(node: Node, draw: random.Random) -> object:
    """Any file but the Raft log."""
    files = [it for dir in node.dirs for it in dir.rglob("*") if it.is_file() and "__" not in it.parent.name]
    spared = ("raft", "state") if node.alive() else ("raft",)
    files = [it for it in files if it.parent.name not in spared and it.name != "meta.properties"]
    suffix = draw.choice([".log", ".log", ".index", ".timeindex", ""])
    if files := sorted(it for it in files if it.suffix == suffix or not suffix):
        path, how = draw.choice(files), draw.choice(list(damage.DAMAGES))
        if path.suffix == ".log" and draw.random() < 0.4:
            path = max(it for it in files if it.suffix == ".log" and it.parent == path.parent)
        print(f"    {how} {path.relative_to(node.data)} of broker {node.id}, exit code {node.process.poll()}")
        # Retention may be first.
        with contextlib.suppress(FileNotFoundError):
            return damage.DAMAGES[how](path)
    return SKIPPED


def wait_repaired(site: Site) -> None:
    if offers("cluster verify"):
        insist("damage is repaired", lambda: site.run("cluster", "verify"))


@fault()
def damaged_file(site, node, draw):
    halt = draw.choice([node.stop, node.kill, None])
    if halt:
        halt()
    outcome = damage_a_file(node, draw)
    if halt:
        node.start()
    yield outcome
    wait_repaired(site)


@fault()
def damaged_raft_log(site, node, draw):
    """The broker starts, or refuses to. Then the recipe of docs/runbook.md follows."""
    draw.choice([node.stop, node.kill])()
    path, how = draw.choice(sorted((node.dirs[0] / "raft").iterdir())), draw.choice(list(damage.DAMAGES))
    print(f"    {how} {path.relative_to(node.data)}")
    damage.DAMAGES[how](path)
    yield from out_of_service(site)
    try:
        node.start()
    except Broken:
        if node.alive():
            raise
        node.log_end = node.log.stat().st_size
        if offers("cluster recover"):
            confirm("cluster", "recover", "--rejoin", node.dirs[0])
        else:
            node.empty()
        node.start()


@fault()
def full_disk(site, node, draw):
    filler = node.data / "filler"
    try:
        filler.write_bytes(bytes(shutil.disk_usage(node.data).total))
    except OSError as error:
        assert error.errno == errno.ENOSPC
    yield
    filler.unlink()


@fault()
def emptied_disk(site, node, draw):
    """With the recipe of docs/runbook.md."""
    node.kill()
    yield from out_of_service(site)
    node.empty()
    node.start()


@fault(lambda has: has & {"tiering", "backup"} and "links" not in has)
def clone(site, node, draw):
    """Copies of all volumes run in another network, with the same addresses and store, but no name server."""
    hub = new_namespace()
    hub.make_hub()
    with site.copies(list(site.brokers.values()), hub, draw) as clones:
        time.sleep(draw.choice([0, 5]))
        start(clones)
        yield
        time.sleep(5)


@fault(lambda has: has & {"tiering", "backup"})
def store_outage(site, node, draw):
    """A file in place of the folder makes every request fail."""
    away = site.store.with_name("away")
    site.store.rename(away)
    try:
        site.store.touch(exist_ok=False)
    except FileExistsError:
        raise Broken("a broker does not make a missing store anew", site.store) from None
    yield
    site.store.unlink()
    away.rename(site.store)
