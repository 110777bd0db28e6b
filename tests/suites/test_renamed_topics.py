# suite: renamed-topics, part groups, needs java, needs go, full only, beside others
"""Tests of groups, transactions and transfers once more, with topics whose two ids differ."""

import sys
from pathlib import Path

import pytest
from harness.broker import KIND
from harness.commands import run

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka has no undo")

CHOSEN = {
    "test_coordinator.py": "not tools_print",
    "test_consumer_groups.py": "regular_expression or static_members or present_owner",
    "test_share_groups.py": "accepted_released or read_committed or poison_record or restart_of_the_broker",
    "test_streams_rules.py": "not apache and (previous_epoch or not_deleted or standbys or static_member)",
    "test_transfers.py": "every_kind or follows_quotas or first_schema",
}


@pytest.mark.parametrize("file", CHOSEN)
def test_suite_passes_with_renamed_topics(file: str, tmp_path: Path) -> None:
    arguments = (Path(__file__).with_name(file), "-q", "-k", CHOSEN[file], "--basetemp", tmp_path)
    run(sys.executable, "-m", "pytest", *arguments, timeout=600, MILENA_TEST_RENAMED="*", PYTEST_ADDOPTS="")
