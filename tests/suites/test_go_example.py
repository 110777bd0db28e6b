# suite: go-example, part packages, needs go, beside others, full only
"""The example for Go of docs/testing.md, which finds `milena` on the PATH."""

import os
import pathlib

import pytest
from harness import for_tests
from harness.broker import KIND, MILENA, REPO


@pytest.mark.skipif(KIND != "milena", reason="the example starts Milena")
def test_example_of_the_page_passes_and_leaves_nothing(tmp_path):
    project = for_tests.Project(tmp_path, files="")
    for name in "go.mod", "go.sum":
        project.write(name, (REPO / "tests/clients/go" / name).read_text())
    project.write("shop_test.go", for_tests.examples("Go and other languages", "go")[0])
    (tmp_path / "milena").symlink_to(pathlib.Path(MILENA).resolve())
    output = project.run("go test -v -count=1 -timeout=60s", PATH=f"{tmp_path}:{os.environ['PATH']}")
    assert "--- PASS: TestOrderIsAcknowledged" in output
    assert project.leftovers() == []
