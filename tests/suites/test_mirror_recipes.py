# suite: mirror, part migration, beside others
"""The commands of docs/mirrors.md as they stand there."""

import os
import re
import subprocess

import pytest
from harness import mirrors
from harness.broker import KIND, MILENA, REPO, Broker

pytestmark = pytest.mark.skipif(KIND == "apache", reason="mirrors are Milena's")


@pytest.mark.parametrize("heading", ["Move a running cluster", "Keep a standby site"])
def test_recipe_ends_with_an_ordinary_topic_and_the_offsets_of_its_group(heading, tmp_path):
    section = (REPO / "docs/mirrors.md").read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    first, *later = re.findall(r"^```sh\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)
    (tmp_path / "milena").symlink_to(MILENA)
    environment = os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}"}

    def run(text):
        text = text.replace("old.example:9092", source.address).replace("new.example:9092", target.address)
        done = subprocess.run(
            ["bash", "-ec", text], env=environment, capture_output=True, text=True, timeout=120, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr

    with Broker(tmp_path / "source") as source, Broker(tmp_path / "target") as target:
        mirrors.create(source, "orders")
        mirrors.write(source, "orders", "a", "b")
        mirrors.commit(source, "billing", "orders", 1)
        run(first)
        mirrors.wait_committed(target, "billing", "orders", 1)
        run("".join([first.splitlines(keepends=True)[0], *later]))
        mirrors.write(target, "orders", "c")
        assert mirrors.read(target, "orders") == list(enumerate("abc"))
