# suite: disk, part storage, alone
"""The new disk of a moving replica stalls in the last round, while the partition waits for it."""

import contextlib
import fcntl
import signal
import threading

import pytest
from harness.broker import KIND
from harness.cluster import Cluster, Load, judged
from harness.disks import ext4_disk, held_still
from harness.drivers import NEUTRAL
from harness.waiting import until
from test_dir_moves import move, places, wait_only_in

pytestmark = pytest.mark.skipif(KIND == "apache", reason="it is about Milena's own detection of dead disks")


@pytest.fixture
def cluster(tmp_path):
    """The second directory of broker 1 is on a disk of its own."""
    cluster = Cluster(tmp_path, {"milena.disk.stall.timeout.ms": "4000"})
    broker = cluster.brokers[1]
    second = broker.directory / "second"
    broker.settings["log.dirs"] = f"{broker.data},{second}"
    with ext4_disk(tmp_path / "image", second, 1 << 30), cluster:
        yield cluster


@contextlib.contextmanager
def leased(path):
    """Another process that opens `path` for writing waits until the file is closed here."""
    path.touch()
    with path.open() as file:
        # The default signal of a lease would end this process.
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
        yield file


def test_another_broker_leads_until_the_new_disk_works_again(cluster, topic):
    second = cluster.brokers[1].directory / "second"
    cluster.create(topic, assignment=[[1, 2, 3]], min_insync_replicas=2)
    load = Load(NEUTRAL, cluster, topic, 1, every_ms=5)
    try:
        load.wait_acked(20)
        # The last round writes this checkpoint under the replica's lock.
        with leased(second / "recovery-point-offset-checkpoint.tmp") as lease:
            assert move(cluster, 1, topic, second) == 0
            until(lambda: fcntl.fcntl(lease, fcntl.F_GETLEASE) == fcntl.F_UNLCK, "no last round")
            # The freeze stops new writes at once, but returns only when the broker has opened the file.
            threading.Timer(1, lease.close).start()
            with held_still([second]):
                until(lambda: cluster.leader(topic, to=2) in (2, 3), "broker 1 still leads")
                load.wait_acked(20)
                assert not (second / f"{topic}-0").exists()
        # It sends clients away until it has seen a write finish.
        until(lambda: places(cluster, 1, topic), "broker 1 takes no client", ignoring=OSError)
        cluster.wait_all_alive()
        cluster.wait_whole(topic)
        wait_only_in(cluster, 1, topic, str(second))
        assert judged(cluster, load) == []
    finally:
        load.kill()
