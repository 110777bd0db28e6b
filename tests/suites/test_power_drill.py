# suite: power-drill, part storage, alone, covers drill
"""`milena drill power-loss-all`, without privileges."""

import json
import os

import pytest
from harness.broker import KIND, MILENA
from harness.commands import run

pytestmark = pytest.mark.skipif(KIND != "milena", reason="the drill starts Milena")

UNPRIVILEGED = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.geteuid() == 0 else []


def has_dropped_nothing(report):
    """In all rounds together."""
    if report.startswith("{"):
        return json.loads(report)["summary"]["power_loss"]["dropped_bytes"] == 0
    return ": NOTHING" in report


def drill(directory, *flags, code, **limits):
    words = ["drill", "power-loss-all", "--directory", directory, "--every", "4ms", "--for", "1ms", *flags]
    # Any process that syncs this file system just then leaves nothing to drop.
    for _ in range(5):
        done = run(*UNPRIVILEGED, MILENA, *words, code=None, **limits)
        if done.returncode != 0 or not has_dropped_nothing(done.stdout):
            break
    if "is not possible here" in done.stderr:
        pytest.skip(done.stderr)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout


@pytest.mark.full(unless="3")
@pytest.mark.parametrize("brokers", [3, 1])
def test_default_settings_lose_nothing(tmp_path, brokers):
    flags = ["--brokers", brokers, "-n", 2, "--transactional", "--format", "json"]
    seen = json.loads(drill(tmp_path, *flags, code=0))["summary"]
    assert (seen["lost"], seen["power_loss"]["write_caching"]) == (0, False)
    assert seen["power_loss"]["dropped_bytes"] > 0
    assert seen["power_loss"]["compaction"]["outdated_keys"] == 0
    assert seen["acked"] > 0 and seen["transactions"]["committed"] > 0


@pytest.mark.full
def test_hundred_losses_beside_transactions_groups_and_compaction(tmp_path):
    flags = ["-n", 100, "--transactional", "--format", "json"]
    seen = json.loads(drill(tmp_path, *flags, code=0, timeout=1200))["summary"]
    assert seen["power_loss"]["compaction"]["removed_records"] > 0


def test_topic_that_is_not_flushed_loses_records_and_the_report_names_its_limits(tmp_path):
    page = tmp_path / "report.html"
    said = drill(tmp_path, "--set", "milena.write.caching=true", "--patience", "20s", "--html", page, code=1)
    assert "ANOMALY dirty-read" in said and "\n0 lost" not in said
    for report in (said, page.read_text()):
        assert "a topic that caches" in report and "bytes at the ends of" in report and "not dropped: " in report


def test_directory_in_memory_is_refused():
    assert "is not possible here" in run(MILENA, "drill", "power-loss-all", "--directory", "/dev/shm", code=1).stderr
