"""The work of groups: what they read, commit and write."""

import collections
import math
import re
from collections.abc import Iterable

from .ledger import Broken, Ledger, Pending, Read, Sent, judge_offsets

# Seconds. A commit that is confirmed so soon had no attempt that timed out.
PROMPT_COMMIT = 2
# Seconds for which any other commit may still arrive, and overwrite a later one.
LATE_COMMIT = 90


class Order:
    """The order in which the records of a partition or a key come for the first time."""

    def __init__(self, rule: str) -> None:
        self.rule = rule
        # By partition or key, and by writer.
        self.last: dict[int | str, dict[int, Sent]] = collections.defaultdict(dict)

    def note(self, within: int | str, sent: Sent) -> None:
        for other in self.last[within].values():
            if other.id > sent.id and not sent.may_follow(other):
                raise Broken(self.rule, f"{sent} came for the first time after {other}")
        self.last[within][sent.writer] = sent


class Work:
    """What a group has done with the records of a topic."""

    def __init__(self, ledger: Ledger) -> None:
        self.ledger = ledger
        self.done: set[int] = set()

    def judge_done(self) -> None:
        if left := [it for it in self.ledger.promised() if it.id not in self.done]:
            raise Pending("no job is skipped", f"{type(self).__name__} of {self.ledger.name} lacks {left[:3]}")


class Reading(Work):
    """A consumer group with one member."""

    def __init__(self, ledger: Ledger) -> None:
        super().__init__(ledger)
        # By partition: the last offset since it was assigned, and the highest since the last loss.
        self.position: dict[int, int] = {}
        self.highest: dict[int, int] = {}
        # By partition and offset, the record that the member got there last.
        self.delivered: dict[tuple[int, int], Sent] = {}
        self.order = Order("a consumer reads in order")
        # By partition and offset: when a commit was sent that may still arrive, and since when the group is that far.
        self.requested: dict[int, dict[int, float]] = collections.defaultdict(dict)
        self.committed: dict[int, dict[int, float]] = collections.defaultdict(dict)
        # By partition, the least offset at which its assignment may begin.
        self.start: dict[int, int] = {}

    def note_commit(self, partition: int, offset: int, now: float) -> None:
        self.requested[partition].setdefault(offset, now)
        while next(reversed(self.committed[partition]), -1) > offset:
            self.committed[partition].popitem()

    def note_confirmed(self, partition: int, offset: int, now: float) -> None:
        requested = self.requested[partition]
        if now - requested.get(offset, -math.inf) < PROMPT_COMMIT:
            self.requested[partition] = {
                it: at for it, at in requested.items() if it != offset and now - at < LATE_COMMIT
            }
            self.committed[partition].setdefault(min([offset, *self.requested[partition]]), now)

    def note_assigned(self, partitions: Iterable[int]) -> None:
        """The member goes back to the committed offsets."""
        for partition in partitions:
            self.position.pop(partition, None)
            self.start[partition] = max(self.committed[partition], default=0)

    def note(self, read: Read, now: float) -> None:
        self.delivered[read.partition, read.offset] = self.ledger.note_read(read, now)
        if read.offset <= (position := self.position.get(read.partition, -1)):
            raise Broken("a consumer reads in order", f"{read} came after offset {position}")
        for offset in range(position + 1, read.offset) if position >= 0 else ():
            if (sent := self.delivered.get((read.partition, offset))) and offset in sent.copies and not sent.gone:
                raise Broken("a consumer reads in order", f"{read} came after offset {position}, without {sent}")
        if read.offset < (start := self.start.get(read.partition, 0)):
            raise Broken("a committed offset stays", f"{read} came after the commit of {start}")
        if read.id not in self.done:
            self.order.note(read.partition, self.ledger.sent[read.id])
        self.position[read.partition] = read.offset
        self.highest[read.partition] = max(read.offset, self.highest.get(read.partition, 0))
        self.done.add(read.id)

    def accept_loss(self, since: float) -> None:
        """Precedes that of the ledger, which would forgive a skipped record that the copy lacks."""
        for sent in self.ledger.promised():
            if sent.id not in self.done and min(sent.copies, default=math.inf) < self.highest.get(sent.partition, 0):
                raise Broken("no job is skipped", f"a consumer of {self.ledger.name} has passed {sent}")
        self.highest.clear()
        self.requested.clear()
        for partition, commits in self.committed.items():
            self.committed[partition] = {offset: at for offset, at in commits.items() if at <= since}


class Tasks(Work):
    """A share group."""

    def __init__(self, ledger: Ledger) -> None:
        super().__init__(ledger)
        # By key, the last offset at this site.
        self.position: dict[str, int] = {}
        self.order = Order("a key keeps its order")

    def note(self, read: Read, began: float, now: float) -> None:
        """A member has finished a record. It may repeat the last one of a key."""
        if began < (due_at := self.ledger.note_read(read, now).due_at):
            raise Broken("no record is delivered early", f"{read} came {due_at - began:.3f} s before its time")
        if read.offset < (position := self.position.get(read.key, 0)):
            raise Broken("a key keeps its order", f"{read} was finished after offset {position}")
        if read.id not in self.done:
            self.order.note(read.key, self.ledger.sent[read.id])
        self.position[read.key] = read.offset
        self.done.add(read.id)

    def note_copy(self) -> None:
        """A copy has only the start offsets of a share group, so the group repeats what lies behind them."""
        self.position.clear()


class Results(Work):
    """The output of a job that copies each record exactly once."""

    # The number of topics that a record is read from on its way to the output.
    STAGES = 1

    def __init__(self, ledger: Ledger) -> None:
        super().__init__(ledger)
        # When each result was first read.
        self.seen: dict[Read, float] = {}
        # The times of plain failovers and restores, and the ids of the input that they have lost.
        self.losses: list[float] = []
        self.orphans: set[int] = set()
        # By id, the number of losses that may have put the job back before the record.
        self.rewinds: collections.Counter[int] = collections.Counter()

    def judge(self, found: list[Read], now: float) -> None:
        """`found` is the whole output. The input was judged after it was read, so all committed input is promised."""
        judge_offsets("the output", found)
        counts: collections.Counter[int] = collections.Counter()
        order = Order("results keep their order")
        for read in found:
            if not (sent := self.ledger.sent.get(read.id)) or sent.key != read.key:
                raise Broken("only what was sent is read", f"{read} is the result of {sent}")
            is_committed = sent.promised_at < math.inf and sent.gone not in ("aborted", "lost")
            if sent.is_open or not (is_committed or sent.id in self.orphans):
                raise Broken("a result has committed input", f"{read} is the result of {sent}")
            if not counts[read.id]:
                order.note(read.key, sent)
            counts[read.id] += 1
            # After each loss, each stage may process all its input once more.
            passes = math.comb(self.rewinds[sent.id] + self.STAGES, self.STAGES)
            copies = 1 + len(sent.interrupted) if self.rewinds[sent.id] else max(1, len(sent.copies))
            if counts[read.id] > passes * copies:
                raise Broken("a job counts exactly once", f"{sent} has {counts[read.id]} results")
        self.judge_repeats(found)
        self.judge_values(found)
        if gone := self.seen.keys() - set(found):
            raise Pending("a result stays", f"the output lacks {min(gone)}")
        self.seen, self.done = {it: self.seen.get(it, now) for it in found}, set(counts)

    def judge_repeats(self, found: list[Read]) -> None:
        """Between two losses a job only goes forward. A topic between its stages may go back once for each loss."""
        last: dict[tuple[str, int], int] = {}
        steps_back: collections.Counter[tuple[str, int]] = collections.Counter()
        for read in found:
            sent, losses = self.ledger.sent[read.id], self.losses_before(read)
            if sent.is_answered and not sent.interrupted:
                steps_back[read.key, losses] += read.id < last.get((read.key, losses), 0)
                if steps_back[read.key, losses] > losses * (self.STAGES - 1):
                    raise Broken("results keep their order", f"{read} follows id {last[read.key, losses]}")
                last[read.key, losses] = read.id

    def judge_values(self, found: list[Read]) -> None:
        for read in found:
            if read.value != self.ledger.sent[read.id].value:
                raise Broken("only what was sent is read", f"{read} is the result of {self.ledger.sent[read.id]}")

    def losses_before(self, result: Read) -> int:
        return sum(it < self.seen.get(result, math.inf) for it in self.losses)

    def accept_loss(self, found: list[Read], since: float, now: float, is_consistent: bool) -> None:
        """Follows that of the input. The job has not run on the copy, so this loss explains no repeat in `found`."""
        for sent in self.ledger.records():
            is_recent = sent.sent_at > since or since < sent.promised_at < math.inf
            if sent.gone == "lost" and is_recent and not is_consistent:
                self.orphans.add(sent.id)
        present = set(found)
        self.seen = {it: at for it, at in self.seen.items() if at <= since or it in present}
        self.judge(found, now)
        if is_consistent:
            return
        self.losses.append(now)
        # The copy has the offsets that were committed with these results. A repeat of their input may lie behind them.
        copied = {it.id for it, at in self.seen.items() if at <= since}
        for sent in self.ledger.records():
            if sent.id not in copied or sent.interrupted or self.rewinds[sent.id]:
                self.rewinds[sent.id] += 1


class Counts(Results):
    """The output of Kafka Streams, which repartitions the records and numbers those of each key."""

    STAGES = 2

    def judge_values(self, found: list[Read]) -> None:
        """The values of a key go 1, 2, 3. They jump where a loss has cut changelog and output at different points."""
        last: dict[tuple[str, int], int] = {}
        # By id, the count without any repeated or lost input.
        least: dict[int, int] = {}
        counted: collections.Counter[str] = collections.Counter()
        for read in found:
            losses, count = self.losses_before(read), int(read.value) if (read.value or b"").isdigit() else 0
            if read.id not in least:
                least[read.id] = counted[read.key] + 1
                counted[read.key] += read.id not in self.orphans
            expected = max(least[read.id], last.get((read.key, losses), count - 1 if losses else 0) + 1)
            if count != expected:
                raise Broken("a job keeps its state", f"{read} should have the count {expected}")
            last[read.key, losses] = count


class Bookmark:
    """The offset of a group without members. It only rises."""

    def __init__(self) -> None:
        # By offset, when its commit was confirmed.
        self.commits: dict[int, float] = {}
        self.least = self.offset = -1

    def note(self, offset: int, now: float) -> None:
        self.commits[offset] = now
        self.least = self.offset = offset

    def judge(self, found: int) -> None:
        """`found` is -1 if the group has no offset."""
        if not self.least <= found <= self.offset:
            raise Broken("a committed offset stays", f"{self.offset} has become {found}")

    def accept_loss(self, since: float) -> None:
        self.commits = {offset: at for offset, at in self.commits.items() if at <= since}
        self.least = max(self.commits, default=-1)


def judge_passed(written: set[tuple[int, int]], delivered: set[tuple[int, int]], told: Iterable[str]) -> None:
    """Each record before the last one that a group got is delivered, or `told` has it: `TOPIC-0 from 3 to 5, ...`."""
    ranges = (map(int, it) for text in told for it in re.findall(r"-(\d+) from (\d+) to (\d+)", text))
    reported = {(partition, offset) for partition, first, end in ranges for offset in range(first, end)}
    left = written - delivered - reported
    if passed := sorted(it for it in left if any(it[0] == other[0] and it < other for other in delivered)):
        raise Pending("no group passes records in silence", f"partitions and offsets {passed[:5]}")
