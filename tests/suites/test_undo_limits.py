# suite: undo, part storage, needs java, beside others
"""What ends the undo or the protection of a topic early, and what does not."""

import contextlib
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import mirrors, tiers, wire
from harness.broker import KIND, Broker
from harness.disks import small_disk
from harness.mirrors import EARLIEST, create, offset, read
from harness.monitoring import milena, scrape, values, with_http
from harness.waiting import until
from test_disk import fill
from test_undo import MIB, ask, delete, deleted, make, pour, run

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka has no undo")


@pytest.fixture
def tiered(tmp_path: Path) -> Iterator[Broker]:
    """Its reserve is 4 MiB. It has deleted a tiny topic, and then one of 10 MiB."""
    with small_disk(tmp_path / "data", 64), with_http(Broker(tmp_path, tiers.in_folder(tmp_path / "store"))) as node:
        make(node, "tiny", "a")
        delete(node, "tiny")
        create(node, "orders")
        pour(node, "orders", 10)
        delete(node, "orders")
        yield node


def overflow(node: Broker, topic: str, mebibytes: int) -> None:
    """Writes as fast as the broker makes room."""
    for _ in range(mebibytes // 2):
        pour(node, topic, 2)
        until(lambda: shutil.disk_usage(node.data).free >= 16 * MIB)


@pytest.mark.full
@pytest.mark.parametrize("segment_bytes", [2 * MIB, 1024 * MIB], ids=["uploaded", "not-uploaded-yet"])
def test_segments_of_a_tiered_topic_give_way_before_deleted_topics(tiered: Broker, segment_bytes: int) -> None:
    create(tiered, "clicks", remote_storage_enable="true", segment_bytes=segment_bytes)
    overflow(tiered, "clicks", 44)
    assert deleted(tiered) == ["tiny", "orders"]
    # Now the uploaded segments are not enough.
    create(tiered, "plain")
    overflow(tiered, "plain", 36)
    assert deleted(tiered) == ["tiny"]


@pytest.mark.full
def test_deleted_topics_give_way_when_uploads_fail_and_the_doctor_counts_them(tiered: Broker, tmp_path: Path) -> None:
    create(tiered, "clicks", remote_storage_enable="true")
    until((tmp_path / "store").exists)
    (tmp_path / "store").rename(tmp_path / "away")
    (tmp_path / "store").touch()
    pour(tiered, "clicks", shutil.disk_usage(tiered.data).free // MIB - 11)
    until(lambda: values(scrape([tiered]), "milena_disk_level") == [1])
    assert "0 MiB of uploaded segments, then 10 MiB of deleted topics" in " ".join(run(tiered, "doctor", 1).split())
    fill(tiered.data)
    until(lambda: "orders" not in deleted(tiered))


def test_a_protected_topic_keeps_its_retention_when_the_brokers_file_shortens_it(tmp_path: Path) -> None:
    with Broker(tmp_path, tiers.EAGER) as node:
        make(node, "protected", "kept", milena_protected="true")
        make(node, "plain", "gone")
        node.stop()
        node.settings["log.retention.ms"] = "1"
        node.start()
        until(lambda: offset(node, "plain", EARLIEST) == 1)
        assert read(node, "protected") == [(0, "kept")]
        assert mirrors.settings_of(node, "protected", "retention.ms") == {"retention.ms": "604800000"}


@pytest.mark.full
def test_many_topics_fit_a_low_limit_of_files_and_each_erasure_leaves_an_event(tmp_path: Path) -> None:
    node, names = Broker(tmp_path, {"milena.undo.max.topics": "100"}), [f"t{it}" for it in range(350)]
    command = ["prlimit", "--nofile=512", *node.milena_command()]
    node.milena_command = lambda: command
    with node:
        for name in names:
            create(node, name)
            answer = ask(node, "Produce", 9, **wire.produce_fields(name, wire.batch()))
            assert answer["responses"][0]["partition_responses"][0]["error_code"] == 0
        delete(node, *names[:50])
        delete(node, *names[50:])
        for descriptor in Path(f"/proc/{node.pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                assert "~" not in str(descriptor.readlink().parent.name)
        said = r"deleted topic (\w+) erased: later deletions"
        until(lambda: set(re.findall(said, milena(node, "cluster", "events").stdout)) == set(names[:250]))
