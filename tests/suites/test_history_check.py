# suite: history-check, part cluster, alone, covers history-check
"""`milena check` refuses a real history after any one change that breaks a promise, and passes it after others."""

import itertools
import json
import random
from collections import defaultdict

import pytest
from harness.broker import FULL, KIND, MILENA
from harness.commands import run

pytestmark = pytest.mark.skipif(KIND != "milena", reason="the drill starts Milena")

SAMPLES = 40 if FULL else 2


class History:
    def __init__(self, events):
        self.events, self.of = events, defaultdict(list)
        for at, it in enumerate(events):
            self.of[it["op"]].append((at, it))
        self.sends = {it["value"]: it for _, it in self.of["send"]}
        self.ends = {it["transaction"]: (at, it) for at, it in self.of["transaction"]}

    def settled(self, it):
        return self.ends[it["transaction"]][1]["settled"] if "transaction" in it else None

    def unanswered(self, it):
        """The change after which the producer has not learned the outcome of the transaction of `it`."""
        at, end = self.ends[it["transaction"]]
        return {at: end | {"settled": "unknown"}}

    def committed_reads(self):
        """Each record of a reader of committed records, but for its first and last of a partition."""
        streams = defaultdict(list)
        for at, poll in self.of["poll"]:
            if poll["isolation"] == "committed":
                streams[poll["consumer"], poll["partition"]] += [(at, poll, it) for it in poll["records"]]
        return [it for stream in streams.values() for it in stream[1:-1]]

    def fetches_after(self, settled):
        """Each offset of such a transaction, with the next fetch in its partition."""
        for _, commit in self.of["commit"]:
            if self.settled(commit) == settled:
                place, ended = (commit["group"], commit["partition"]), self.ends[commit["transaction"]][1]["ended"]
                later = (it for it in self.of["fetched-commit"] if (it[1]["group"], it[1]["partition"]) == place)
                if fetch := next((it for it in later if it[1]["began"] > ended), None):
                    yield commit, *fetch


def record_is_removed(history):
    for at, poll, record in history.committed_reads():
        if history.settled(send := history.sends[record[1]]) == "committed":
            change = {at: poll | {"records": [it for it in poll["records"] if it != record]}}
            yield from (change, change | history.unanswered(send))


def record_is_added(history):
    """To the first poll that has passed it."""
    for send in history.sends.values():
        if history.settled(send) == "aborted":
            record = [send["outcome"]["acked"]["offset"], send["value"]]
            reads = (it for it in history.committed_reads() if it[1]["partition"] == send["partition"])
            for at, poll, _ in itertools.islice((it for it in reads if it[2][0] > record[0]), 1):
                change = {at: poll | {"records": sorted([*poll["records"], record])}}
                yield from (change, change | history.unanswered(send))


def record_is_moved(history):
    for at, poll, record in history.committed_reads():
        others = [it for it in poll["records"] if it != record]
        yield {at: poll | {"records": sorted([*others, [record[0] + 1, record[1]]])}}
        if others and record != poll["records"][-1]:
            yield {at: poll | {"records": [*others, record]}}


def record_is_read_early(history):
    for at, poll, record in history.committed_reads():
        if "transaction" in (send := history.sends[record[1]]):
            yield {at: poll | {"began": send["ended"] - 1, "ended": send["ended"]}}


def offset_is_removed(history):
    for commit, at, fetch in history.fetches_after("committed"):
        yield {at: fetch | {"offset": None}}
        # Only a record that was read before the fetch shows that the offset is late.
        end = history.ends[commit["transaction"]]
        reads = (it for _, it in history.of["poll"] if it["isolation"] == "committed" and it["ended"] < fetch["began"])
        if any(
            history.sends[value].get("transaction") == end[1]["transaction"]
            for it in reads
            for _, value in it["records"]
        ):
            yield {at: fetch | {"offset": None}} | history.unanswered(commit)


def offset_is_added(history):
    for commit, at, fetch in history.fetches_after("aborted"):
        change = {at: fetch | {"offset": commit["offset"]}}
        yield from (change, change | history.unanswered(commit))


def answer_is_lost(history):
    return (history.unanswered(it) for _, it in history.of["transaction"])


@pytest.fixture(scope="module")
def history(tmp_path_factory):
    """A slow machine needs longer for an aborted transaction with others after it."""
    for seconds in (3, 12, 48):
        folder = tmp_path_factory.mktemp("drill")
        flags = ["--transactional", "--every", "20ms", "--for", f"{seconds}s", "--directory", folder / "brokers"]
        run(MILENA, "drill", "none", *flags, "--history", folder / "history")
        found = History([json.loads(it) for it in (folder / "history.1.jsonl").read_text().splitlines()])
        if any(found.fetches_after("aborted")):
            break
    return found


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        (record_is_removed, 1),
        (record_is_added, 1),
        (record_is_moved, 1),
        (record_is_read_early, 1),
        (offset_is_removed, 1),
        (offset_is_added, 1),
        (answer_is_lost, 0),
    ],
)
def test_history_with_one_change(tmp_path, history, changes, code):
    found, file = list(changes(history)), tmp_path / "changed.jsonl"
    assert found
    for change in random.Random(1).sample(found, min(SAMPLES, len(found))):
        file.write_text("".join(json.dumps(change.get(at, it)) + "\n" for at, it in enumerate(history.events)))
        done = run(MILENA, "check", file, code=None)
        assert done.returncode == code, (change, done.stdout + done.stderr)
