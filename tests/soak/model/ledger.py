"""What producers and operators were promised: records, settings, schemas and rights."""

import collections
import dataclasses
import itertools
import math
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

# A run has shown too little if a topic has got fewer records. An undisturbed writer sends eight to ten a second.
LEAST_RECORDS, LEAST_PER_SECOND = 20, 1
# What librdkafka logs with `debug=eos,msg` when it sends a batch, and when it gets OUT_OF_ORDER_SEQUENCE_NUMBER.
PID = r"PID\{Id:(?P<producer>\d+),Epoch:(?P<epoch>\d+)\}"
REQUEST = re.compile(rf"\[(?P<partition>\d+)\]: Produce MessageSet .* BaseSeq (?P<sequence>\d+), {PID}")
REFUSAL = re.compile(rf"\[(?P<partition>\d+)\] with .* due to skipped sequence.*?{PID}, base seq (?P<sequence>\d+)")
FATAL_REFUSAL = re.compile("failed due to sequence desynchronization|failed with rewound sequence number")


class Broken(Exception):
    """A rule does not hold."""

    def __init__(self, rule: str, detail: object) -> None:
        super().__init__(f"{rule}: {detail}")
        self.rule = rule


class Pending(Broken):
    """A rule does not hold yet. The caller decides how long the cluster may take."""


class Stamp(NamedTuple):
    """What the header of a batch says about one of its records."""

    producer: int
    epoch: int
    sequence: int

    @property
    def session(self) -> tuple[int, int]:
        return self.producer, self.epoch


class Read(NamedTuple):
    """A record as a reader of committed records got it. Its header `id` names it."""

    id: int
    partition: int
    offset: int
    key: str
    value: bytes | None
    # Only a comparison reads the headers of batches.
    stamp: Stamp | None = None


@dataclasses.dataclass
class Sent:
    id: int
    partition: int
    key: str
    value: bytes | None
    sent_at: float
    due_at: float = 0
    # Tells producers without transactions apart. The others fence their predecessor, so they count as one.
    writer: int = 0
    # By the offsets at which it was acknowledged or read.
    copies: dict[int, Stamp | None] = dataclasses.field(default_factory=dict)
    # When it was acknowledged, its transaction was committed, or a consumer got it.
    promised_at: float = math.inf
    # The id of the first record of its transaction.
    transaction: int | None = None
    is_commit_requested: bool = False
    # Why it must not be read: "aborted", "erased" or "lost".
    gone: str | None = None
    is_answered: bool = False
    # The producer ids and epochs that a refusal ended while it had no answer. Each explains one repeat.
    interrupted: set[tuple[int, int]] = dataclasses.field(default_factory=set)

    @property
    def is_open(self) -> bool:
        return self.transaction is not None and not self.is_commit_requested

    def may_follow(self, later: Sent) -> bool:
        """The last requests of a stopped producer may arrive after those of the next one."""
        return not self.is_answered and self.writer != later.writer

    def promise(self, now: float) -> None:
        self.promised_at = min(self.promised_at, now)


class Erasure(NamedTuple):
    partition: int
    end: int
    confirmed_at: float


class Ledger:
    """The records of one life of a topic. Their ids ascend in the order of sending."""

    def __init__(self, name: str, settings: dict[str, str], partitions: int = 2) -> None:
        self.name, self.settings, self.partitions = name, settings, partitions
        self.sent: dict[int, Sent] = {}
        self.erasures: list[Erasure] = []
        # The partition and the first record of each batch that was sent, in order, and of each that was refused.
        self.requests: list[tuple[int, Stamp]] = []
        self.refusals: list[tuple[int, Stamp]] = []
        # By partition, the offsets that the last comparison found.
        self.compared: dict[int, set[int]] = {}

    @property
    def compacts(self) -> bool:
        return self.settings.get("cleanup.policy") == "compact"

    def records(self) -> list[Sent]:
        """A copy, because clients add to it meanwhile."""
        return list(self.sent.values())

    def promised(self) -> list[Sent]:
        return [it for it in self.records() if it.promised_at < math.inf and not it.gone]

    def repeats(self) -> int:
        return sum(len(it.copies) - 1 for it in self.records() if it.copies)

    def note_log(self, line: str) -> None:
        """Takes a line from the log of a producer without transactions."""
        if found := REQUEST.search(line) or REFUSAL.search(line):
            partition, stamp = int(found["partition"]), Stamp(*map(int, found.group(*Stamp._fields)))
            if found.re is REQUEST:
                self.requests.append((partition, stamp))
            else:
                self.note_refusal(partition, stamp)

    def note_refusal(self, partition: int, stamp: Stamp) -> None:
        """After OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka sends what has no answer again in a new epoch."""
        self.refusals.append((partition, stamp))
        for sent in self.records():
            if not sent.is_answered and sent.transaction is None:
                sent.interrupted.add(stamp.session)

    def note_answer(self, sent: Sent, offset: int | None, now: float) -> None:
        """A record is acknowledged. librdkafka has no offset for a batch that the broker knew already."""
        sent.is_answered = True
        if offset is not None and offset >= 0:
            sent.copies.setdefault(offset)
        if sent.transaction is None:
            sent.promise(now)
        self.judge_copies(sent)

    def note_read(self, read: Read, now: float) -> Sent:
        """Checks one record, which must stay from now on."""
        sent = self.sent.get(read.id)
        place = f"{self.name}-{read.partition} at {read.offset}"
        if not sent or (sent.partition, sent.key, sent.value) != (read.partition, read.key, read.value):
            raise Broken("only what was sent is read", f"{place} has {read}, not {sent}")
        if sent.gone:
            raise Broken(f"nothing {sent.gone} is read", f"{place} has {sent}")
        if read.offset < self.erased_to(read.partition):
            raise Broken("nothing erased is read", f"{place} has {sent}")
        if sent.is_open:
            raise Broken("nothing uncommitted is read", f"{place} has {sent}")
        sent.copies.setdefault(read.offset)
        if read.stamp:
            sent.copies[read.offset] = read.stamp
        sent.promise(now)
        # A consumer may get a repeat before the producer has logged the refusal. The answer follows that line.
        if sent.is_answered:
            self.judge_copies(sent)
        return sent

    def judge_copies(self, sent: Sent) -> None:
        if len(sent.copies) > 1 + len(sent.interrupted):
            raise Broken("a record is there once", f"{self.name} has {sent}")
        for old, new in itertools.pairwise(it for _, it in sorted(sent.copies.copy().items()) if it):
            if not (old.session in sent.interrupted and new.producer == old.producer and new.epoch > old.epoch):
                raise Broken("a repeat has a later epoch", f"{self.name} has {sent}")

    def judge(self, found: list[Read], now: float) -> None:
        """`found` is the whole topic with its stamps, read after the writers had stopped."""
        for read in found:
            if len(self.note_read(read, now).copies) > 1 and not read.stamp:
                raise Broken("a repeat has a later epoch", f"{self.name} shows no epoch for {read}")
        for sent in self.records():
            self.judge_copies(sent)
        judge_offsets(self.name, found)
        for partition in {it.partition for it in self.records()}:
            self.judge_partition(partition, [it for it in found if it.partition == partition], now)
        for refusal in self.refusals:
            self.judge_refusal(*refusal)
        committed = {self.sent[it.id].transaction for it in found} - {None}
        last = {it.partition: it.id for it in sorted(found)}
        for sent in self.missing(found, now):
            if sent.promised_at < math.inf:
                kind = Pending if sent.id > last.get(sent.partition, 0) else Broken
                raise kind("what was acknowledged is there", f"{self.name} lacks {sent}")
            if sent.transaction in committed:
                raise Broken("a transaction is whole", f"{self.name} lacks {sent}")

    def judge_partition(self, partition: int, found: list[Read], now: float) -> None:
        """Also judges the offsets of records that have been removed since."""
        name, present = f"{self.name}-{partition}", {it.offset for it in found}
        records = [it for it in self.records() if it.partition == partition and it.copies]
        for offset, count in collections.Counter(at for it in records for at in it.copies).most_common(1):
            if count > 1:
                raise Broken("an offset is given out once", f"{name} has had {count} records at {offset}")
        start = min(present, default=math.inf)

        def may_be_removed(sent: Sent, offset: int) -> bool:
            kept_from = start if self.may_expire(sent, now) else self.erased_to(partition)
            return offset >= 0 and offset not in present and (self.compacts or offset < kept_from)

        for old, new in ordered_pairs(it for it in records if it.promised_at < math.inf):
            # A repeat looks like a first copy if the real one was removed before any client saw it.
            is_cut = len(old.copies) <= len(old.interrupted) and may_be_removed(old, min(new.copies) - 1)
            if min(old.copies) > (max if is_cut else min)(new.copies):
                raise Broken("records keep their order", f"{name} has {new} before {old}")
        for old, new in itertools.pairwise(it for it in found if it.stamp):
            if old.stamp.producer == new.stamp.producer and (old.stamp.epoch, old.id) > (new.stamp.epoch, new.id):
                raise Broken("records keep their order", f"{name} has {old} before {new}")
        for sent in (self.sent[it.id] for it in found):
            for offset in sent.copies.keys() - present:
                if offset == max(sent.copies) or not may_be_removed(sent, offset):
                    raise Broken("a record keeps its offset", f"{name} lacks offset {offset} of {sent}")
        # Each replica compacts and expires at its own time, so another leader may show more.
        if (before := self.compared.get(partition)) and not self.compacts:
            first, last = min(before), max(before)
            for read in (it for it in found if it.offset < last and it.offset not in before):
                if read.offset > first or not (self.erasures or self.may_expire(self.sent[read.id], now)):
                    raise Broken("a log grows only at its end", f"{name} was read to {last} without {read}")
        self.compared[partition] = present

    def judge_refusal(self, partition: int, refused: Stamp) -> None:
        """The refusal was right if the record before the batch is not in the log, or was sent after the batch."""
        sent = [it.sequence for at, it in self.requests if (at, it.session) == (partition, refused.session)]
        later = itertools.takewhile(lambda it: it != refused.sequence, reversed(sent))
        has_overtaken = refused.sequence in sent and any(it < refused.sequence for it in later)
        copies = [it.copies.copy() for it in self.records() if it.partition == partition]
        stamps = [stamp for it in copies for stamp in it.values()]
        stored = max((it.sequence for it in stamps if it and it.session == refused.session), default=-1)
        if stored >= refused.sequence - (0 if has_overtaken else 1):
            raise Broken("a batch in sequence is taken", f"{self.name}-{partition} has {stored}, but refused {refused}")

    def judge_settings(self, found: dict[str, str]) -> None:
        for name, value in (self.settings | {"min.insync.replicas": "2"}).items():
            if found.get(name) not in (value, f"{value}.0"):
                raise Broken("settings stay", f"{name} of {self.name} is {found.get(name)}, not {value}")

    def may_expire(self, sent: Sent, now: float) -> bool:
        return now - sent.sent_at > int(self.settings["retention.ms"]) / 1000

    def missing(self, found: list[Read], now: float) -> list[Sent]:
        """The records that are not there, although neither retention nor compaction could take them."""
        present, newest = {it.id for it in found}, {it.key: it for it in found}
        first = {it.partition: it.id for it in sorted(found, reverse=True)}
        start = {it.partition: it.offset for it in reversed(found)}

        def may_be_removed(sent: Sent) -> bool:
            if self.compacts:
                return sent.key in newest and self.replaces(newest[sent.key], sent)
            is_before_start = max(sent.copies, default=math.inf) < start.get(sent.partition, 0)
            return self.may_expire(sent, now) and (is_before_start or sent.id < first.get(sent.partition, math.inf))

        return [it for it in self.records() if not (it.id in present or it.gone or may_be_removed(it))]

    def replaces(self, newest: Read, sent: Sent) -> bool:
        """Compaction keeps the last offset of a key. That may be an older record which came late or was repeated."""
        if newest.id > sent.id or not (kept := self.sent.get(newest.id)):
            return True
        is_repeat = bool(kept.interrupted & sent.interrupted) and (len(kept.copies) > 1 or not sent.is_answered)
        return newest.offset > max(sent.copies, default=-1) and (is_repeat or kept.may_follow(sent))

    def erase(self, partition: int, end: int, now: float) -> None:
        """DeleteRecords was confirmed."""
        self.erasures.append(Erasure(partition, end, now))
        for sent in self.records():
            if sent.partition == partition and max(sent.copies, default=end) < end:
                sent.gone = sent.gone or "erased"

    def erased_to(self, partition: int) -> int:
        return max((it.end for it in self.erasures if it.partition == partition), default=0)

    def accept_loss(self, found: list[Read], since: float, is_consistent: bool) -> None:
        """After a failover or a restore. The copy may lack records and erasures, but only those after `since`."""
        start, end = {it.partition: it.offset for it in reversed(found)}, {it.partition: it.offset + 1 for it in found}
        self.erasures = [
            it._replace(end=min(it.end, start.get(it.partition, 0))) if it.confirmed_at > since else it
            for it in self.erasures
        ]
        for sent in self.records():
            kept_from = max(start.get(sent.partition, math.inf), self.erased_to(sent.partition))
            if sent.gone == "erased" and max(sent.copies, default=-1) >= kept_from:
                sent.gone = None
        whole = {self.sent[it.id].transaction for it in found if is_consistent and it.id in self.sent} - {None}
        last = {it.partition: it.id for it in sorted(found)}
        # A record that the copy never had is lost, even if retention could have taken it by now.
        for sent in self.missing(found, since):
            if sent.transaction in whole:
                continue
            is_behind = min(sent.copies, default=-1) >= end.get(sent.partition, 0)
            is_at_end = is_behind or sent.id > last.get(sent.partition, 0)
            if sent.promised_at == math.inf or (sent.promised_at > since and is_at_end):
                sent.gone = "lost"
        # The copy gives out the offsets behind its end again.
        self.compared = {index: {at for at in it if at < end.get(index, 0)} for index, it in self.compared.items()}
        present = {it.id for it in found}
        for sent in self.records():
            if sent.promised_at > since and (sent.interrupted or sent.id not in present):
                sent.copies = {at: it for at, it in sent.copies.items() if at < end.get(sent.partition, 0)}


class Schemas:
    def __init__(self) -> None:
        # By id, the name of its field and since when it must be there.
        self.known: dict[int, tuple[str, float]] = {}

    def note(self, id: int, field: str, now: float) -> None:
        if id in self.known:
            raise Broken("no schema id is given out twice", f"{id} was {self.known[id][0]}, and is {field}")
        self.known[id] = (field, now)

    def judge(self, id: int, schema: str | None, now: float) -> None:
        """`schema` is None if the registry does not know the id."""
        field, promised_at = self.known[id]
        if schema is None and promised_at == math.inf:
            return
        if f'"{field}"' not in (schema or ""):
            raise Pending("each record has its own schema", f"schema {id} had {field}, and is {schema}")
        self.known[id] = (field, min(promised_at, now))

    def accept_loss(self, since: float) -> None:
        self.known = {id: (field, math.inf if at > since else at) for id, (field, at) in self.known.items()}

    def forget_after(self, time: float) -> None:
        """No volume and no store knows the later ids, and no record has one."""
        self.known = {id: (field, at) for id, (field, at) in self.known.items() if at <= time}


def judge_offsets(name: str, found: list[Read]) -> None:
    last: dict[int, int] = {}
    for read in found:
        if read.offset <= last.get(read.partition, -1):
            raise Broken("a consumer reads in order", f"{name} has {read} after offset {last.get(read.partition)}")
        last[read.partition] = read.offset


def ordered_pairs(records: Iterable[Sent]) -> Iterator[tuple[Sent, Sent]]:
    """Each record follows the last one of its producer, and the last one that was acknowledged."""
    last, answered = {}, None
    for sent in records:
        yield from ((it, sent) for it in (last.get(sent.writer), answered) if it)
        last[sent.writer], answered = sent, sent if sent.is_answered else answered


def judge_client_message(text: str) -> None:
    """librdkafka gives up if a broker refuses a batch although it has acknowledged all before it."""
    if FATAL_REFUSAL.search(text):
        raise Broken("a batch in sequence is taken", text)


def judge_rights(may_read: bool, error: str | None) -> None:
    if error != (None if may_read else "TOPIC_AUTHORIZATION_FAILED"):
        raise Pending("rights are as they were set", f"the guest gets {error or 'no error'}")


def judge_activity(ledgers: Iterable[Ledger], seconds: float, steps: int) -> None:
    """`ledgers` are all lives of the topics with a writer. A record counts even if it was erased or lost later."""
    if not steps:
        raise Broken("enough happens in a run", "no step was taken")
    counts: collections.Counter[str] = collections.Counter()
    for ledger in ledgers:
        counts[ledger.name] += sum(it.promised_at < math.inf for it in ledger.records())
    for name, count in counts.items():
        if count < max(LEAST_RECORDS, LEAST_PER_SECOND * seconds):
            raise Broken("enough happens in a run", f"{name} got {count} records in {seconds:.0f} s")
