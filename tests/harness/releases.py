"""Released builds, made from the repository's history (tests/lib/prepare.sh)."""

import pathlib

import pytest

from harness.broker import CACHE, KIND, REPO

# It does not know the floor of levels, so this build does not serve beside it.
BELOW_FLOOR = (REPO / "tests/upgrades/below-floor-release").read_text()[:7]
LAST = (REPO / "tests/upgrades/last-release").read_text()[:7]


def released(commit: str) -> pathlib.Path:
    """The binary of a release. Skips the test where there is none."""
    if KIND == "apache":
        pytest.skip("the release is Milena's")
    binary = CACHE / f"release-{commit}/milena"
    if not binary.exists():
        pytest.skip(f"commit {commit} is not built: `tests/run --full` does that where the history is complete")
    return binary
