"""What the cluster has promised, kept outside the brokers. Nothing here talks to a broker or reads a clock."""

import collections
import dataclasses
import math
from collections.abc import Iterable
from typing import NamedTuple

# A run has shown too little if a topic has got fewer records. An undisturbed writer sends eight to ten a second.
LEAST_RECORDS, LEAST_PER_SECOND = 20, 1


class Broken(Exception):
    """A rule does not hold."""

    def __init__(self, rule: str, detail: object) -> None:
        super().__init__(f"{rule}: {detail}")
        self.rule = rule


class Read(NamedTuple):
    """A record as a reader of committed records got it. Its header `id` names it."""

    id: int
    partition: int
    offset: int
    key: str
    value: bytes | None


@dataclasses.dataclass
class Sent:
    id: int
    partition: int
    key: str
    value: bytes | None
    sent_at: float
    due_at: float = 0
    offset: int | None = None
    # When it was acknowledged, its transaction was committed, or a consumer got it.
    promised_at: float = math.inf
    # The id of the first record of its transaction.
    transaction: int | None = None
    # Why it must not be read: "aborted", "erased" or "lost".
    gone: str | None = None
    is_answered: bool = False
    # Its producer has sent it in two epochs, so no broker can tell the repeat.
    may_repeat: bool = False


class Ledger:
    """The records of one life of a topic."""

    def __init__(self, name: str, settings: dict[str, str], partitions: int = 2) -> None:
        self.name, self.settings, self.partitions = name, settings, partitions
        self.sent: dict[int, Sent] = {}
        self.last_loss = -math.inf

    def records(self) -> list[Sent]:
        """A copy, because clients add to it meanwhile."""
        return list(self.sent.values())

    def allow_repeats(self) -> None:
        """The producer begins a new epoch by itself."""
        for sent in self.records():
            sent.may_repeat |= not sent.is_answered and sent.transaction is None

    def note_read(self, read: Read, now: float) -> Sent:
        """Checks one record, which must stay from now on."""
        sent = self.sent.get(read.id)
        place = f"{self.name}-{read.partition} at {read.offset}"
        if not sent or (sent.partition, sent.key, sent.value) != (read.partition, read.key, read.value):
            raise Broken("only what was sent is read", f"{place} has {read}, not {sent}")
        if sent.gone:
            raise Broken(f"nothing {sent.gone} is read", f"{place} has {sent}")
        if sent.offset not in (None, read.offset) and not sent.may_repeat:
            raise Broken("a record is there once", f"{place} has {sent}")
        sent.offset, sent.promised_at = read.offset, min(sent.promised_at, now)
        return sent

    def judge(self, found: list[Read], now: float) -> None:
        """`found` is the whole topic, read after the writers had stopped."""
        last: dict[int, int] = {}
        for read in found:
            if self.note_read(read, now).may_repeat:
                continue
            if read.id <= last.get(read.partition, 0):
                raise Broken("records keep their order", f"{self.name} has {read} after id {last[read.partition]}")
            last[read.partition] = read.id
        # A copy gives out the offsets of lost records again.
        recent = [it for it in self.promised() if it.offset is not None and it.sent_at > self.last_loss]
        for place, count in collections.Counter((it.partition, it.offset) for it in recent).most_common(1):
            if count > 1:
                raise Broken("an offset is given out once", f"{self.name} has acknowledged {count} records at {place}")
        committed = {self.sent[it.id].transaction for it in found} - {None}
        for sent in self.missing(found, now):
            if sent.promised_at < math.inf:
                raise Broken("what was acknowledged is there", f"{self.name} lacks {sent}")
            if sent.transaction in committed:
                raise Broken("a transaction is whole", f"{self.name} lacks {sent}")

    def missing(self, found: list[Read], now: float) -> list[Sent]:
        """The records that are not there, although neither retention nor compaction could take them."""
        present, newest = {it.id for it in found}, {it.key: it.id for it in found}
        first = {it.partition: it.id for it in reversed(found)}
        compacts = self.settings.get("cleanup.policy") == "compact"
        kept_s = int(self.settings["retention.ms"]) / 1000

        def may_be_removed(sent: Sent) -> bool:
            if compacts:
                return newest.get(sent.key, 0) > sent.id
            return now - sent.sent_at > kept_s and sent.id < first.get(sent.partition, math.inf)

        return [it for it in self.records() if not (it.id in present or it.gone or may_be_removed(it))]

    def erase(self, partition: int, end: int) -> None:
        """DeleteRecords was confirmed."""
        for sent in self.records():
            if sent.partition == partition and sent.offset is not None and sent.offset < end:
                sent.gone = sent.gone or "erased"

    def accept_loss(self, found: list[Read], since: float, now: float, is_consistent: bool) -> None:
        """After a failover or a restore. Partitions may end early, but not before what was promised by `since`."""
        self.last_loss, last = now, {it.partition: it.id for it in found}
        whole = {self.sent[it.id].transaction for it in found if is_consistent} - {None}
        # A record that the copy never had is lost, even if retention could have taken it by now.
        for sent in self.missing(found, since):
            if sent.transaction in whole:
                continue
            is_at_end = sent.id > last.get(sent.partition, 0)
            if sent.promised_at == math.inf or (sent.promised_at > since and is_at_end):
                sent.gone = "lost"
        # The copy of a deletion waits for the offsets of groups, so it may be lost too.
        for sent in filter(None, (self.sent.get(it.id) for it in found)):
            sent.gone = None if sent.gone == "erased" else sent.gone

    def promised(self) -> list[Sent]:
        return [it for it in self.records() if it.promised_at < math.inf and not it.gone]


class Work:
    """What a group has done with the records of a topic."""

    def __init__(self, ledger: Ledger, is_ordered: bool = False) -> None:
        self.ledger, self.is_ordered = ledger, is_ordered
        self.done: set[int] = set()
        self.last_of_key: dict[str, int] = {}

    def note(self, read: Read, now: float) -> None:
        self.ledger.note_read(read, now)
        self.done.add(read.id)

    def note_in_order(self, read: Read, began: float, now: float) -> None:
        """A member of an ordered share group has finished a record. It may repeat the last one of a key."""
        self.note(read, now)
        sent = self.ledger.sent[read.id]
        if began < (due_at := sent.due_at):
            raise Broken("no record is delivered early", f"{read} came {due_at - began:.3f} s before its time")
        if read.id < (last := self.last_of_key.get(read.key, 0)) and self.is_ordered and not sent.may_repeat:
            raise Broken("a key keeps its order", f"{read} was finished after id {last}")
        self.last_of_key[read.key] = read.id

    def skipped(self) -> list[Sent]:
        return [it for it in self.ledger.promised() if it.id not in self.done]


def judge_activity(ledgers: Iterable[Ledger], seconds: float) -> None:
    """`ledgers` are all lives of the topics with a writer. A record counts even if it was erased or lost later."""
    counts: collections.Counter[str] = collections.Counter()
    for ledger in ledgers:
        counts[ledger.name] += sum(it.promised_at < math.inf for it in ledger.records())
    for name, count in counts.items():
        if count < max(LEAST_RECORDS, LEAST_PER_SECOND * seconds):
            raise Broken("enough happens in a run", f"{name} got {count} records in {seconds:.0f} s")


def judge_results(inputs: Ledger, results: Iterable[int], repeatable_until: float) -> list[Sent]:
    """`results` are the ids that a job with exactly once has written. Returns the inputs that have none."""
    counts = collections.Counter(results)
    for id, count in counts.items():
        if not (sent := inputs.sent.get(id)):
            raise Broken("only what was sent is read", f"the job has a result for id {id}")
        if sent.gone == "aborted":
            raise Broken("nothing aborted is read", f"the job has a result for {sent}")
        if count > 1 and sent.sent_at > repeatable_until and not sent.may_repeat:
            raise Broken("a job counts exactly once", f"{sent} has {count} results")
    return [it for it in inputs.promised() if it.id not in counts]


def judge_counts(inputs: Ledger, counts: Iterable[Read], repeatable_until: float) -> None:
    """The values of each key go 1, 2, 3. After work that may be repeated, they go on from any number."""
    last: dict[str, int] = {}
    for read in counts:
        if inputs.sent[read.id].sent_at > repeatable_until:
            count = int(read.value)
            before = last.get(read.key, 0 if repeatable_until == -math.inf else count - 1)
            if count != before + 1:
                raise Broken("a job keeps its state", f"{read} follows the count {before}")
            last[read.key] = count
