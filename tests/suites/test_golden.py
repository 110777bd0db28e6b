# suite: upgrades, needs release, beside others, 130 s
"""Data directories that released builds have left: this build reads all of them, and the old one may have them back.

tests/upgrades/README.md says how a further one is made.
"""

import json
import subprocess
import tarfile

import pytest
from harness.broker import KIND, REPO
from harness.cluster import MILENA
from harness.drivers import until
from harness.golden import (
    Writer,
    add_consumer_group,
    brokers,
    consumer_group,
    enable_authorizer,
    security,
    share_group,
    static_consumer,
)
from harness.inventory import differences, inventory
from harness.releases import LAST

ARCHIVES = sorted((REPO / "tests/upgrades/golden").glob("*.tar.gz"))

pytestmark = pytest.mark.skipif(KIND == "apache", reason="the directories are Milena's")


def unpacked(archive, folder):
    """The brokers of an archive, not started, and what must be read there."""
    with tarfile.open(archive) as packed:
        packed.extractall(folder, filter="data")
    expected = json.loads((folder / "expected.json").read_text())
    cluster = brokers(folder, expected.pop("nodes"))
    for node, broker in cluster.brokers.items():
        (folder / f"node{node}").rename(broker.data)
    del expected["killed"], expected["build"]
    return cluster, expected


@pytest.mark.parametrize(
    "archive", ARCHIVES, ids=lambda path: path.name.removesuffix(".tar.gz")
)
def test_everything_in_the_directory_of_a_released_build_is_read(tmp_path, archive):
    cluster, expected = unpacked(archive, tmp_path)
    if users := expected.pop("security", None):
        enable_authorizer(cluster)
    group = expected.pop("consumer_group", None)
    unfinished = expected.pop("share_group", None)
    with cluster:
        assert differences(expected, inventory(cluster.bootstrap)) == []
        if users:
            assert security(cluster) == users
        if group:
            assert consumer_group(cluster) == group
        if unfinished:
            assert share_group(cluster).take_unfinished() == unfinished


def test_the_last_release_takes_its_directory_back(tmp_path, last_release):
    """This build has changed a little of everything meanwhile."""
    archive = next(
        path for path in ARCHIVES if LAST[:7] in path.name and "cluster" in path.name
    )
    cluster, _ = unpacked(archive, tmp_path)
    with cluster:
        Writer(cluster.bootstrap, len(cluster.brokers), "later-").fill()
        expected = inventory(cluster.bootstrap)
        for broker in cluster.brokers.values():
            broker.stop()
            broker.binary = last_release
        cluster.start()
        assert differences(expected, inventory(cluster.bootstrap)) == []


def test_level_rises_once_no_node_is_of_the_last_release(tmp_path, last_release):
    archive = next(
        path for path in ARCHIVES if LAST[:7] in path.name and "cluster" in path.name
    )
    cluster, expected = unpacked(archive, tmp_path)
    late = cluster.brokers[3]
    late.binary = last_release

    def milena(*words):
        command = [MILENA, *words, "-b", cluster.brokers[1].address]
        return subprocess.run(
            command, input="password\n", capture_output=True, text=True, timeout=60
        )

    with cluster:
        refused = milena("cluster", "upgrade", "finalize")
        assert refused.returncode == 1 and "node 3 runs release" in refused.stderr
        assert milena("security", "user", "add", "early").returncode == 1

        late.stop()
        late.binary = None
        late.start()
        cluster.wait_all_alive()
        refused = milena("security", "user", "add", "early")
        assert refused.returncode == 1 and "upgrade finalize" in refused.stderr
        early = static_consumer(cluster, "early")
        assert "version not supported" in early.poll(60).error().str()
        early.close()
        features = cluster.ask(
            "ApiVersions", 4, client_software_name="a", client_software_version="1"
        )
        assert [
            it["max_version"]
            for it in features["supported_features"]
            if it["name"] in ("group.version", "share.version")
        ] == [0, 0]
        assert milena("cluster", "upgrade", "finalize").returncode == 0
        assert milena("security", "user", "add", "shop").returncode == 0
        meta = late.data / "meta.properties"
        until(lambda: "milena.level" in meta.read_text(), 30, meta.read_text)

        late.stop()
        late.binary = last_release
        with pytest.raises(RuntimeError, match="exit code 1(?s:.*)start release"):
            late.start()
        late.binary = None
        late.start()
        cluster.wait_all_alive()
        assert differences(expected, inventory(cluster.bootstrap)) == []
        add_consumer_group(cluster)
        unfinished = share_group(cluster).leave_unfinished()
        assert share_group(cluster).take_unfinished() == unfinished
