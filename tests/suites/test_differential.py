# suite: differential, part broker, needs java, needs kcat in full, alone in full
"""Milena beside Apache Kafka 4.4.0: everything that a client sees, compared; each difference is explained in docs/compatibility.md.

differences.py has the patterns: a difference that none covers fails, and so does a pattern that covers nothing.
Apache's answers come from a recording, but for the full run (tests/recorded/README.md).
MILENA_DIFFERENCES=FILE also writes all differences there.
"""

import fnmatch
import os
import pathlib
import re

import pytest

from differences import PATTERNS
from harness.broker import KIND, SHORT, Broker
from harness.portable import portable
from harness.probe import observe
from harness.recorded import LIVE, RECORD, Recording

SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "group.share.min.record.lock.duration.ms": "1000",
    "share.coordinator.state.topic.num.partitions": "1",
}
# What Kafka's own server.properties sets and Milena is given too; where to listen and to store is each broker's own.
OWN = ("listeners", "advertised.listeners", "log.dirs", "process.roles", "controller.quorum.voters", "controller.listener.names")
ABSENT = "(absent)"
RECORDING = Recording(
    "differential",
    [
        "suites/test_differential.py",
        "harness/probe*.py",
        "harness/portable.py",
        "harness/wire.py",
        "harness/jar_messages.py",
        "harness/share_sessions.py",
        "clients/python/confluent.py",
        "lib/apache_kafka.sh",
    ],
)


def matches(path, pattern):
    # A topic's or client's name never holds these: only `*` has a meaning in a pattern.
    return fnmatch.fnmatchcase(path, re.sub(r"([\[\]?])", r"[\1]", pattern))


def ask_apache(folder):
    """Its settings that Milena gets too, and its answers."""
    with Broker(folder, SETTINGS, kind="apache") as apache:
        theirs = observe(apache.address)
    lines = (apache.directory / "server.properties").read_text().splitlines()
    shared = {key: value for key, value in (line.split("=", 1) for line in lines) if key not in OWN}
    if RECORD:
        RECORDING.write({"settings": shared, **portable(theirs, apache)})
    return shared, theirs


@pytest.fixture(scope="module")
def differences(tmp_path_factory):
    if KIND == "apache":
        pytest.skip("needs Milena")
    if LIVE:
        shared, theirs = ask_apache(tmp_path_factory.mktemp("apache"))
    else:
        theirs = RECORDING.read()
        shared = theirs.pop("settings")
        if SHORT:
            del theirs["kcat -L"]
    with Broker(tmp_path_factory.mktemp("milena"), shared, kind="milena") as milena:
        ours = observe(milena.address)
    if not LIVE:
        ours = portable(ours, milena)
    found = {}
    for path in sorted(set(theirs) | set(ours)):
        pair = (theirs.get(path, ABSENT), ours.get(path, ABSENT))
        if pair[0] != pair[1]:
            found[path] = pair
    if os.environ.get("MILENA_DIFFERENCES"):
        lines = [f"{path}\n    Kafka:  {str(a)[:200]}\n    Milena: {str(b)[:200]}\n" for path, (a, b) in found.items()]
        pathlib.Path(os.environ["MILENA_DIFFERENCES"]).write_text("".join(lines))
    print(f"{len(set(theirs) | set(ours))} observations, {len(found)} differences")
    assert len(theirs) > 2000, "the probe has gone blind"
    return found


def test_every_difference_is_explained(differences):
    unlisted = {path: pair for path, pair in differences.items() if not any(matches(path, pattern) for pattern in PATTERNS)}
    shown = "\n".join(f"{path}: Kafka {str(a)[:100]}, Milena {str(b)[:100]}" for path, (a, b) in list(unlisted.items())[:40])
    assert not unlisted, f"{len(unlisted)} differences are not in differences.py and docs/compatibility.md:\n{shown}"


def test_no_explanation_is_out_of_date(differences):
    idle = [pattern for pattern in PATTERNS if not any(matches(path, pattern) for path in differences)]
    assert not idle, f"nothing differs there any more: {idle}"
