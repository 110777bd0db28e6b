"""deploy/release in a copy of this tree, and what it has made. packages.py installs its deb, rpm and static binary."""

import functools
import os
import pathlib
import shutil
import sys
import tempfile
import tomllib

from client import round_trip
from engine import CACHE, REPO, sh
from harness import chart, for_tests
from single import healthy

# Not within the repository: cargo would read both `.cargo` folders, double the flags, and compile everything again.
OUTSIDE = tempfile.TemporaryDirectory(prefix="milena-release-")
COPY = pathlib.Path(OUTSIDE.name)
VERSION = tomllib.loads((REPO / "Cargo.toml").read_text())["workspace"]["package"]["version"]
NEXT = "999.0.0"
IMAGE = "registry.invalid:5000/team/milena"


def git(*words):
    return sh("git", "-c", "user.name=test", "-c", "user.email=test@invalid", *words, cwd=COPY).stdout.strip()


def release(*words):
    target = REPO / os.environ.get("CARGO_TARGET_DIR", "target")
    variables = ["PROFILE=release", f"IMAGE={IMAGE}", f"CARGO_TARGET_DIR={target}", f"MILENA_TEST_CACHE={CACHE}"]
    return sh("env", "-u", "MILENA_BIN", *variables, COPY / "deploy/release", *words, check=False)


@functools.cache
def first_run():
    for name in sh("git", "ls-files", "--cached", "--others", "--exclude-standard", cwd=REPO).stdout.splitlines():
        if (REPO / name).exists():
            (COPY / name).parent.mkdir(parents=True, exist_ok=True)
            # With their times, so that cargo finds them compiled.
            shutil.copy2(REPO / name, COPY / name, follow_symlinks=False)
    for folder in COPY.glob("**/"):
        shutil.copystat(REPO / folder.relative_to(COPY), folder)
    for command in ("init", "add --all", "commit --no-gpg-sign --message release"):
        git(*command.split())
    return release(NEXT)


def made():
    done = first_run()
    assert done.returncode == 0, done.stdout + done.stderr
    return COPY / "target/publish"


def the_release_is_recorded_and_the_next_version_begins(_):
    made()
    commit = git("rev-parse", "HEAD")
    assert (COPY / "tests/upgrades/last-release").read_text().strip() == commit
    for name in ("Cargo.toml", "Cargo.lock", "Dockerfile", "CHANGELOG.md", "deploy/helm/milena/Chart.yaml"):
        assert NEXT in (COPY / name).read_text(), name
    archives = ["test_golden.py", "test_tiers.py", "-k", f"{commit[:7]} or {VERSION}.tar.gz"]
    variables = [f"MILENA_TEST_CACHE={CACHE}", f"MILENA_BIN={next(made().glob('packages/*-linux-*'))}"]
    pytest = ["env", "-u", "MILENA_TEST_PASSED", *variables, sys.executable, "-m", "pytest"]
    assert " 4 passed" in sh(*pytest, *archives, cwd=COPY / "tests/suites").stdout
    for next_version, reason in ((VERSION, "is not after"), ("1000.0.0", "not committed")):
        refused = release(next_version)
        assert refused.returncode == 2 and reason in refused.stderr


def the_release_s_chart_names_its_image_which_runs(engine):
    archive, image = made() / f"milena-{VERSION}-image.tar", f"{IMAGE}:{VERSION}"
    engine.docker("rmi", image)
    engine.docker("load", "--input", archive)
    assert engine.inspect(image, ".Config.Labels")["org.opencontainers.image.revision"] == git("rev-parse", "HEAD")
    assert chart.container_of(chart.render(made() / f"milena-{VERSION}.tgz"))["image"] == image
    name = engine.docker("run", "-d", "-p", "127.0.0.1:9092:9092", image)
    try:
        healthy(engine, name)
        round_trip("localhost:9092", "orders")
    finally:
        engine.docker("rm", "-f", "-v", name)
    engine.docker("rmi", image)


def the_release_s_wheel_npm_package_and_jar_start_brokers(_):
    with tempfile.TemporaryDirectory() as folder:
        project = for_tests.python_project(pathlib.Path(folder), made() / "for-tests")
        project.write("test_orders.py", for_tests.examples("Python", "python")[0])
        assert " 2 passed" in project.run("python -m pytest")

        project.write("package.json", "{}")
        project.run(for_tests.examples("Node", "sh")[0] + "npm install kafkajs")
        project.write("orders.mjs", for_tests.examples("Node", "js")[0])
        assert "# pass 1" in project.run("node --test --test-reporter=tap orders.mjs")

        java = f'java -cp "$MILENA_FILES/*" {REPO}/tests/junit/plain/Waiting.java 0'
        assert "ready" in project.run(java, XDG_CACHE_HOME=folder)


TESTS = [
    the_release_is_recorded_and_the_next_version_begins,
    the_release_s_chart_names_its_image_which_runs,
    the_release_s_wheel_npm_package_and_jar_start_brokers,
]
