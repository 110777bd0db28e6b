"""The fixtures `kafka` and `kafka_cluster`, and the brokers' logs and faults in the report of a failed test."""

from collections.abc import Iterator
from typing import Any

import pytest

import milena


@pytest.fixture
def kafka(request: pytest.FixtureRequest) -> Iterator[milena.Cluster]:
    """One broker for this test alone. The mark `milena` gives it topics and settings."""
    with _start(request, brokers=1) as cluster:
        yield cluster


@pytest.fixture
def kafka_cluster(request: pytest.FixtureRequest) -> Iterator[milena.Cluster]:
    """Three brokers for this test alone. The mark `milena` gives them topics and settings."""
    with _start(request, brokers=3) as cluster:
        yield cluster


def pytest_configure(config: pytest.Config) -> None:
    options = "brokers, topics, settings, port, faults, chaos, seed, without"
    config.addinivalue_line("markers", f"milena({options}): options of kafka and kafka_cluster")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> None:
    # All clusters of the process, so that those of the user's own fixtures are shown too.
    if call.excinfo:
        for cluster in milena._running:
            item.add_report_section(call.when, "milena", cluster._evidence())


def _start(request: pytest.FixtureRequest, **options: Any) -> milena.Cluster:
    # An option of the test replaces that of its class or module.
    for mark in reversed(list(request.node.iter_markers("milena"))):
        if mark.args:
            raise TypeError("the mark milena takes only keywords, such as brokers=3")
        options.update(mark.kwargs)
    return milena.start(**options)
