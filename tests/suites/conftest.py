"""The broker that a suite runs against, and names for its topics."""

import itertools
import os
import pathlib
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from harness.apis import with_apis  # noqa: E402
from harness.broker import SHORT, Broker  # noqa: E402
from harness.cluster import Cluster  # noqa: E402
from harness.drivers import BY_NAME  # noqa: E402

# Groups of the tests have all members at once: waiting for more only costs time.
SETTINGS = {"group.initial.rebalance.delay.ms": "200"}

# The tests that have passed, which `tests/run failed` does not repeat.
PASSED = pathlib.Path(os.environ.pop("MILENA_TEST_PASSED", os.devnull))

numbers = itertools.count(1)
called = set()


def pytest_runtest_logreport(report):
    if report.passed and report.when == "call":
        called.add(report.nodeid)
    elif report.passed and report.nodeid in called:
        with PASSED.open("a") as passed:
            print(report.nodeid, file=passed)
    elif report.failed and report.when == "teardown":
        # Any test of the file may have harmed the fixture that they share.
        lines = PASSED.read_text().splitlines(keepends=True)
        PASSED.write_text("".join(it for it in lines if not it.startswith(f"{report.fspath}::")))


def pytest_collection_modifyitems(config, items):
    passed = set(PASSED.read_text().splitlines())
    left_out = [item for item in items if item.nodeid in passed or SHORT and is_for_the_full_run(item)]
    config.hook.pytest_deselected(items=left_out)
    items[:] = [item for item in items if item not in left_out]


def is_for_the_full_run(item):
    """Whether a test is marked `full`, or needs a browser or a client that the gate does not prepare."""
    parameters = item.callspec.params.values() if hasattr(item, "callspec") else ()
    names = set(map(str, parameters)) - {""}
    is_marked = any(names.isdisjoint(mark.kwargs.get("unless", "").split("|")) for mark in item.iter_markers("full"))
    if is_marked or "browser" in item.fixturenames:
        return True
    return any(not BY_NAME[str(it)].available() for it in parameters if str(it) in BY_NAME)


@pytest.fixture(scope="module")
def broker(request, tmp_path_factory):
    """One broker per file of tests, with the file's `BROKER_SETTINGS` if it has any."""
    with Broker(tmp_path_factory.mktemp("broker"), getattr(request.module, "BROKER_SETTINGS", SETTINGS)) as running:
        yield running
        assert running.alive(), f"the broker died, see {running.log}"


@pytest.fixture(scope="module")
def node(request, tmp_path_factory):
    """One broker per file of tests that also has the ports for HTTP."""
    with with_apis(Broker(tmp_path_factory.mktemp("node"), getattr(request.module, "BROKER_SETTINGS", {}))) as running:
        yield running


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Three brokers per file of tests, which may kill them."""
    with Cluster(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def browser():
    from harness.browser import chromium

    with chromium() as running:
        yield running


@pytest.fixture
def whole_again(cluster):
    """Starts what a test has killed: `pytestmark = pytest.mark.usefixtures("whole_again")`."""
    yield
    cluster.make_whole()


@pytest.fixture
def topic(request):
    """A name that no other test uses."""
    return f"t{next(numbers)}-{os.getpid()}"
