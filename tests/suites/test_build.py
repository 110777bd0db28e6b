# suite: build, part packages, alone, full only, covers deploy/build deploy/train
"""The load that trains the shipped binary, and what deploy/build refuses. Its two builds take too long for a test."""

import os
import subprocess

import pytest
from harness.broker import KIND, MILENA, REPO

pytestmark = pytest.mark.skipif(KIND != "milena", reason="the scripts build and start Milena")


def run(script, argument, **variables):
    environment = os.environ | variables
    return subprocess.run([REPO / script, argument], env=environment, capture_output=True, text=True, check=False)


def test_training_passes_on_its_own_brokers_and_leaves_no_file(tmp_path):
    done = run("deploy/train", MILENA, TMPDIR=str(tmp_path), MILENA_USER="someone", MILENA_PROFILE="missing")
    assert done.returncode == 0, done.stderr
    assert list(tmp_path.iterdir()) == []


def test_training_fails_with_one_of_its_loads(tmp_path):
    binary, temporary = tmp_path / "milena", tmp_path / "tmp"
    binary.write_text(f'#!/bin/sh\n[ "$1" != kafka-producer-perf-test ] || exit 7\nexec "{MILENA}" "$@"\n')
    binary.chmod(0o755)
    temporary.mkdir()
    assert run("deploy/train", binary, TMPDIR=str(temporary)).returncode == 7
    assert list(temporary.iterdir()) == []


@pytest.mark.parametrize(
    ("name", "value"), [("RUSTFLAGS", ""), ("CARGO_ENCODED_RUSTFLAGS", "-g"), ("ARCH", "arm"), ("PROFILE", "dev")]
)
def test_build_refuses_a_variable_that_it_cannot_honour(tmp_path, name, value):
    done = run("deploy/build", tmp_path / "milena", **{name: value})
    assert (done.returncode, name in done.stderr) == (2, True), done.stderr
    assert list(tmp_path.iterdir()) == []
