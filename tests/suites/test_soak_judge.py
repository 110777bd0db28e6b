# suite: soak-judge, part soak, beside others, core, covers tests/soak
"""The judge of tests/soak refuses a faulty history with the right rule, and passes a sound one. No broker runs.

A history is a list of events, separated by commas. Each event is a method of `History` and takes a second.
A record is written `ID[@OFFSET][eEPOCH][pPRODUCER][=VALUE]`. Without an offset it follows the one before.
Ids below 10 go to partition 0 and the others to partition 1. Odd and even ids have a key each.
"""

import ast
import collections
import inspect
import re

import pytest
from soak import model

RECORD = re.compile(r"(\d+)(?:@(\d+))?(?:e(\d+))?(?:p(\d+))?(?:=(\w+))?")
# As librdkafka 2.16.0 logs them, without their ends.
REQUEST = (
    "t [{}]: Produce MessageSet with 1 message(s) (80 bytes, ApiVersion 10, MsgVersion 2, MsgId 1, BaseSeq {}, "
    "PID{{Id:7,Epoch:0}}"
)
REFUSAL = "ProduceRequest for t [{}] with 1 message(s) failed due to {} (PID{{Id:7,Epoch:{}}}, base seq {}"


def reads(words):
    found, ends, sequences = [], collections.Counter(), collections.Counter()
    for word in words:
        id, offset, epoch, producer, value = RECORD.fullmatch(word).groups()
        id, partition, session = int(id), int(id) // 10, (int(producer or 7), int(epoch or 0))
        offset, sequence = int(offset or ends[partition]), sequences[partition, session]
        ends[partition], sequences[partition, session] = offset + 1, sequence + 1
        stamp = model.Stamp(*session, sequence)
        found.append(model.Read(id, partition, offset, f"{partition}-{id % 2}", (value or "v").encode(), stamp))
    return found


class History:
    def __init__(self, events):
        self.ledger, self.schemas = model.Ledger("t", {"retention.ms": "100000"}), model.Schemas()
        self.reading, self.tasks = model.Reading(self.ledger), model.Tasks(self.ledger)
        self.output = model.Results(self.ledger)
        self.now, self.since, self.is_consistent = 0, 0, False
        self.writer, self.marks = 0, model.Bookmark()
        self.service = model.Service(["write", "commit"], self.now)
        for name, *words in filter(None, map(str.split, events.split(","))):
            self.now += 1
            getattr(self, name)(*words)

    def passed(self, got, *told):
        """A group has got these of the offsets 0 to 3."""
        model.judge_passed({(0, it) for it in range(4)}, {(0, int(it)) for it in got}, [" ".join(told)])

    def compacted(self):
        self.ledger.settings["cleanup.policy"] = "compact"

    def streams(self):
        self.output = model.Counts(self.ledger)

    def consistent(self):
        self.is_consistent = True

    def wait(self):
        """Longer than the retention and than a delay."""
        self.now += 100

    def send(self, *words, **fields):
        for it in reads(words):
            sent = model.Sent(it.id, it.partition, it.key, it.value, self.now, writer=self.writer, **fields)
            self.ledger.sent[it.id] = sent

    def delay(self, *words):
        self.send(*words, due_at=self.now + 50)

    def ack(self, *words):
        for it in reads(words):
            self.ledger.note_answer(self.ledger.sent[it.id], it.offset, self.now)

    def write(self, *words, **fields):
        """A producer gets its answers in order, so this is a new one if an earlier record has none."""
        self.writer += any(not it.is_answered for it in self.ledger.records())
        self.send(*words, **fields)
        self.ack(*words)

    def leave_open(self, *words, **fields):
        self.write(*words, transaction=self.now, **fields)

    def abort(self, *words):
        self.leave_open(*words, gone="aborted")

    def commit_unanswered(self, *words):
        self.leave_open(*words, is_commit_requested=True)

    def commit(self, *words):
        self.leave_open(*words, is_commit_requested=True, promised_at=self.now)

    def client_logs(self, line):
        model.judge_client_message(line)
        self.ledger.note_log(line)

    def request(self, *sequences):
        for it in sequences:
            self.client_logs(REQUEST.format(0, it))

    def refuse(self, sequence):
        self.client_logs(REFUSAL.format(0, "skipped sequence numbers", 0, sequence))

    def refuse_oldest(self, sequence):
        self.client_logs(REFUSAL.format(0, "sequence desynchronization with broker 1", 0, sequence))

    def refuse_rewound(self, sequence):
        self.client_logs(
            REFUSAL.replace("due to", "with").format(0, "rewound sequence number on broker 1", 0, sequence)
        )

    def end_epoch(self, epoch):
        """Partition 1 refuses a batch behind a real gap."""
        self.client_logs(REFUSAL.format(1, "skipped sequence numbers", epoch, 5))

    def erase(self, end):
        self.ledger.erase(0, int(end), self.now)

    def log(self, *words):
        self.ledger.judge(reads(words), self.now)

    def log_without_stamps(self, *words):
        self.ledger.judge([it._replace(stamp=None) for it in reads(words)], self.now)

    def copied(self):
        self.since = self.now

    def restore(self, *words):
        self.reading.accept_loss(self.since)
        self.marks.accept_loss(self.since)
        self.ledger.accept_loss(reads(words), self.since, self.is_consistent)
        self.schemas.accept_loss(self.since)
        self.tasks.note_copy()
        self.log(*words)

    def assign(self, partition):
        self.reading.note_assigned([int(partition)])

    def consume(self, *words):
        for it in reads(words):
            self.reading.note(it._replace(stamp=None), self.now)

    def send_offset(self, offset):
        self.reading.note_commit(0, int(offset), self.now)

    def ack_offset(self, offset):
        self.reading.note_confirmed(0, int(offset), self.now)

    def commit_offset(self, offset):
        self.send_offset(offset)
        self.ack_offset(offset)

    def work(self, *words):
        for it in reads(words):
            self.tasks.note(it._replace(stamp=None), self.now, self.now)

    def results(self, *words):
        self.output.judge(reads(words), self.now)

    def restore_results(self, *words):
        self.output.accept_loss(reads(words), self.since, self.now, self.is_consistent)

    def finish(self, group):
        getattr(self, group).judge_done()

    def register(self, field):
        self.schemas.note(1, field, self.now)

    def forget(self):
        self.schemas.forget_after(self.since)

    def schema(self, field=None):
        self.schemas.judge(1, field and f'"{field}"', self.now)

    def settings(self, retention, in_sync):
        self.ledger.judge_settings({"retention.ms": retention, "min.insync.replicas": in_sync})

    def mark(self, offset):
        self.marks.note(int(offset), self.now)

    def bookmark(self, found):
        self.marks.judge(int(found))

    def guest(self, right, error=None):
        model.judge_rights(right == "allowed", error)

    def activity(self, records, seconds, steps):
        self.write(*map(str, range(int(records))))
        model.judge_activity([self.ledger], int(seconds), int(steps))

    def bearable(self):
        self.service.is_bearable = True

    def after(self, seconds):
        self.now += int(seconds) - 1

    def served(self, *probes):
        for it in probes or self.service.served:
            self.service.note_served(it, self.now)

    def healthy(self, began_ago=0):
        self.service.checks.append(model.HealthCheck(self.now - int(began_ago), self.now, None))

    def unhealthy(self):
        self.service.checks.append(model.HealthCheck(self.now, self.now, "1 broker fenced"))

    def watched(self):
        self.service.judge(self.now)

    def rested(self):
        model.judge_rest(self.service.checks[-1])


# By rule: how a history begins, an end that breaks the rule, and a sound end.
HISTORIES = {
    "only what was sent is read": [
        ("write 1", "log 1 2", "log 1"),
        ("write 1", "consume 1=other", "consume 1"),
        ("consistent, write 1", "restore 1 2", "restore 1"),
        ("write 1", "results 1 2", "results 1"),
        ("write 1", "results 1=other", "results 1"),
    ],
    "what was acknowledged is there": [
        ("write 1 2, send 3", "log 1", "log 1 2"),
        ("commit 1 11", "log 1", "log 1 11"),
        ("send 1", "consume 1, log", "log"),
        ("send 1, log 1", "log", "log 1"),
        ("write 1 2", "log 2@1", "wait, log 2@1"),
        ("write 1 2 3, wait", "log 1 3@2", "log 3@2"),
        ("compacted, write 1 2 3", "log 1 3@2", "log 2@1 3"),
        ("write 1 2 3, erase 1", "log 3@2", "log 2@1 3"),
        ("write 1, copied, write 2@1", "restore", "restore 1"),
        ("copied, write 1 2 3", "restore 1 3@2", "restore 1"),
        ("consistent, copied, commit 1 11", "restore 1", "restore"),
        ("copied, commit 1 11", "consistent, restore 1", "restore 1"),
        ("write 1 2 3, copied, erase 2", "restore 1 3@2", "restore 1 2 3"),
        ("compacted, send 1 3, end_epoch 0, log 1 3 1e1", "log 1@2e1, log", "log 1@2e1"),
        ("compacted, send 1 3, end_epoch 0", "ack 1@2 3, log 1@2e1", "log 1 3 1e1, ack 1@2, log 1@2e1"),
        ("compacted, send 1", "write 3@1, log 1", "write 3, log 1@1"),
        ("send 1, write 2, log 2p8 1", "log 1@1", "wait, log 1@1"),
        ("send 1, write 2, consume 2 1", "copied, restore 2p8", "restore 2p8"),
    ],
    "a record is there once": [
        ("write 1", "log 1 1", "log 1"),
        ("write 1", "consume 1 1", "consume 1"),
        ("copied, write 1@1", "restore 1", "restore 1@1"),
        ("send 1, consume 1", "ack 1@1", "ack 1"),
        ("send 1", "log 1 1e1", "end_epoch 0, log 1 1e1"),
        ("send 1, consume 1 1", "ack 1@1", "end_epoch 0, ack 1@1, log 1 1e1"),
        ("send 1, end_epoch 0", "log 1 1 1 1 1", "log 1 1e1"),
        ("send 1, end_epoch 0", "end_epoch 0, log 1 1e1 1e2", "end_epoch 1, log 1 1e1 1e2"),
        ("write 1, end_epoch 0", "log 1 1e1", "log 1"),
        ("end_epoch 0, send 1", "log 1 1e1", "log 1e1"),
    ],
    "a repeat has a later epoch": [
        ("send 1, end_epoch 0", "log 1 1", "log 1 1e1"),
        ("send 1, end_epoch 0", "log 1 1e1p8", "log 1 1e1"),
        ("send 1, end_epoch 0", "log_without_stamps 1 1", "log 1 1e1"),
        ("send 1, end_epoch 1", "log 1e1 1", "log 1e1 1e2"),
        ("send 1, end_epoch 1", "log 1 1e1", "log 1e1 1e2"),
        ("send 1, end_epoch 0, end_epoch 1", "log 1 1e1 1e1", "log 1 1e2"),
    ],
    "a batch in sequence is taken": [
        ("write 1, send 2 3", "refuse_oldest 1", "refuse 2, log 1 2e1 3e1"),
        ("send 1 2, request 0 1, refuse 1", "log 1 1e1 2e1", "log 1e1 2e1"),
        ("send 1 2", "request 0 1 0 1, refuse 1, log 1 1e1 2e1", "request 0 1 0, refuse 1, log 1 1e1 2e1"),
        ("send 1 2, request 1 0, refuse 1", "log 1 2 2e1", "log 1 2e1"),
        ("write 1 2", "refuse_rewound 0", "request 0"),
    ],
    "records keep their order": [
        ("send 1 2", "log 2 1", "log 1 2"),
        ("send 1 2, end_epoch 0", "log 2 1e1", "log 1 2e1"),
        ("send 1 2, end_epoch 0", "log 2 1e1 2e1", "wait, log 2@1 1e1 2e1"),
        ("send 1 2, end_epoch 0", "log 2@1 1e1 2e1", "erase 1, log 2@1 1e1 2e1"),
        ("send 1 2, end_epoch 0", "log 1 2 2e1 1e1", "log 1 2 1e1 2e1"),
        ("send 1 2, end_epoch 0", "log 1e1 2", "log 1 2e1"),
        ("write 1, send 2 3, end_epoch 0, wait", "log 1 3 2e1 3e1", "log 1 2 2e1 3e1"),
        ("compacted, write 1, send 2 3, end_epoch 0", "log 1 3 2e1 3e1", "log 1 3@2 2e1 3e1"),
        ("send 1 2", "ack 2 1, wait, log", "ack 1 2, wait, log"),
        ("send 1, write 2", "log 2 1", "log 2p8 1"),
        ("send 1, write 2", "ack 1@1, log 2p8 1", "log 2p8 1"),
        ("send 1 2, write 3@1", "log 2 3p8 1", "log 1 3p8 2"),
    ],
    "a record keeps its offset": [
        ("send 1, end_epoch 0, ack 1@1", "log 1", "restore 1"),
        ("send 1, end_epoch 0, log 1 1e1", "log 1@1e1", "erase 1, log 1@1e1"),
    ],
    "an offset is given out once": [
        ("write 1", "write 2@0, wait, log", "restore, write 2@0, log 2"),
        ("write 1, copied, wait, restore", "write 2@0, log 2", "write 2@1, log 2@1"),
    ],
    "a log grows only at its end": [
        ("commit_unanswered 1, commit 2@2, log 2@2", "log 1 2@2", "log 2@2"),
        ("write 1, send 2, write 4@2, log 1 4@2", "log 1 2 4", "compacted, log 1 2 4"),
        ("send 1, write 2@1", "log 2@1, log 1 2", "wait, log 2@1, log 1 2"),
        ("commit 1, commit_unanswered 2@1, commit 3@2, log 1 3@2", "log 1 2 3", "restore 1, commit 4@1, log 1 4"),
    ],
    "a transaction is whole": [("commit_unanswered 1 11", "log 1", "log")],
    "nothing aborted is read": [("abort 1", "log 1", "log"), ("abort 1", "restore 1", "restore")],
    "nothing uncommitted is read": [
        ("commit_unanswered 1, leave_open 2@1", "consume 1 2", "consume 1"),
        ("leave_open 1", "log 1", "log"),
    ],
    "nothing lost is read": [("write 1 2, restore 1", "log 1 2", "log 1")],
    "nothing erased is read": [
        ("write 1 2, erase 1", "log 1 2", "log 2@1"),
        ("send 1, write 2@1, erase 1", "log 1 2", "log 2@1"),
        ("write 1 2 3, erase 1, copied, erase 2", "restore 1 2 3", "restore 2@1 3"),
        ("write 1 2, copied, erase 1, restore 2@1", "log 1 2", "log 2@1"),
        ("write 1 2, copied, erase 1, restore 1 2", "erase 1, copied, restore 1 2", "copied, restore 1 2"),
        ("send 1, end_epoch 0, log 1 1e1, erase 1", "log 1 1e1", "log 1@1e1"),
    ],
    "a consumer reads in order": [
        ("write 1 2 11", "consume 2@1 1@0", "consume 11 1 2"),
        ("write 1 2, consume 1 2", "assign 1, consume 2@1", "assign 0, consume 1 2"),
        ("write 1 2", "consume 2@1, assign 0, consume 1 2", "consume 1, assign 0, consume 1 2"),
        ("write 1 2 3, consume 1 2 3, assign 0", "consume 1 3@2", "consume 2@1 3"),
        ("send 1 2, end_epoch 0", "consume 2 1", "consume 1 2 1 2"),
        ("write 1", "log 1 1@0", "log 1"),
        ("send 1, write 2", "ack 1@1, consume 2 1", "consume 2 1"),
        ("send 1 2, write 3", "consume 3 2 1", "consume 3 1 2"),
    ],
    "no job is skipped": [
        ("write 1 2, abort 3@2, consume 1", "finish reading", "consume 2@1, finish reading"),
        ("delay 1, ack 1, wait, log", "finish tasks", "work 1, finish tasks"),
        ("write 1, copied, results 1, restore 1, restore_results", "finish output", "results 1, finish output"),
        ("copied, write 1 2 3", "consume 1 3@2, restore 1", "consume 1, restore 1, finish reading"),
    ],
    "no record is delivered early": [("delay 1", "work 1", "wait, work 1")],
    "a key keeps its order": [
        ("write 1 2 3", "work 3@2 1@0", "work 2@1 1@0 3@2 3@2"),
        ("write 1 3, work 1 3", "work 1", "restore 1 3, work 1"),
        ("send 1 3, end_epoch 0", "work 3 1", "work 1 3 1 3"),
        ("send 1, write 3", "ack 1@1, work 3 1", "work 3 1"),
    ],
    "a result has committed input": [
        ("abort 1", "results 1", "results"),
        ("leave_open 1", "results 1", "results"),
        ("streams, abort 1", "results 1=1", "results"),
        ("streams, leave_open 1", "results 1=1", "results"),
        ("commit_unanswered 1", "log, results 1", "log 1, results 1"),
        ("leave_open 1, restore", "restore_results 1", "restore_results"),
        ("commit 1", "consistent, restore, restore_results 1", "restore, restore_results 1"),
        ("commit_unanswered 1", "copied, restore, restore_results 1", "restore, restore_results 1"),
    ],
    "a job counts exactly once": [
        ("write 1", "results 1 1", "results 1"),
        ("send 1, end_epoch 0", "log 1e1, results 1 1", "log 1 1e1, results 1 1"),
        ("write 1, restore 1", "restore_results 1 1", "restore_results 1, results 1 1"),
        ("write 1, restore 1, restore_results 1", "results 1 1 1", "results 1 1"),
        ("restore, restore_results, write 1", "results 1 1", "results 1"),
        ("consistent, write 1, restore 1, restore_results 1", "results 1 1", "results 1"),
        ("streams, write 1, restore 1, restore_results 1=1", "results 1=1 1=2 1=3 1=4", "results 1=1 1=2 1=3"),
        ("write 1, results 1, copied, write 2@1, restore 1 2, restore_results 1 2", "results 1 2 1 2", "results 1 2 2"),
        (
            "write 1, restore 1, restore_results 1, copied, restore 1, restore_results 1 1",
            "results 1 1 1 1",
            "results 1 1 1",
        ),
    ],
    "results keep their order": [
        ("write 1 2 3", "results 3 2 1", "results 2 1 3"),
        ("write 1 3 5, restore 1 3 5, restore_results 1 3 5", "results 1 3 5 5 3 1", "results 1 3 5 3 5"),
        ("streams, write 1 3 5, restore 1 3 5, restore_results", "results 1=1 3=2 5=3 3=4 1=5", "results 1=1 3=2 1=3"),
        ("send 1 3, write 5, log 5p8 1 3", "results 5 3 1", "results 5 1 3"),
    ],
    "a result stays": [
        ("write 1, results 1", "results", "restore 1, restore_results"),
        ("write 1 2, results 1, copied, results 1 2, restore 1 2", "restore_results", "restore_results 1"),
        ("write 1 2 3, results 1 2 3, copied, restore 1 2 3", "restore_results 1 3@2", "restore_results 1 2 3"),
        ("consistent, write 1 2, results 1 2, copied, restore 1 2", "restore_results 2 1", "restore_results 1 2"),
    ],
    "a job keeps its state": [
        ("streams, write 1 2 3", "results 1=1 2=1 3=1", "results 1=1 2=1 3=2"),
        ("streams, abort 1, commit 3@1", "results 3=2", "results 3=1"),
        ("streams, write 1 3, restore 1 3", "restore_results 1=1 3=3", "restore_results 1=1 3=2"),
        ("streams, write 1, restore 1, restore_results 1=1, write 3@1", "results 1=1 3=1", "results 1=1 3=3"),
        ("streams, write 1 3, restore 1 3, restore_results 1=1", "results 1=1 3=1", "results 1=1 1=1 3=2"),
        ("streams, write 1, restore 1, restore_results", "results 1=junk", "results 1=2"),
        ("streams, write 1 3, restore 1 3, restore_results", "results 1=3 3=2", "results 1=3 3=4"),
        (
            "streams, write 1 3, restore 1, restore_results 1=1 3=2, write 5@1",
            "results 1=1 3=2 5=1",
            "results 1=1 3=2 5=2",
        ),
    ],
    "no schema id is given out twice": [
        ("register a, restore", "register b", "schema"),
        ("register a", "copied, forget, restore, register b", "forget, restore, register b"),
    ],
    "each record has its own schema": [
        ("register a", "schema b", "schema a"),
        ("register a", "copied, restore, schema", "restore, schema"),
        ("register a, restore, schema a", "schema", "schema a"),
    ],
    "settings stay": [("", "settings 5 2", "settings 100000 2"), ("", "settings 100000 1", "settings 100000 2")],
    "a committed offset stays": [
        ("mark 3", "bookmark 2", "bookmark 3"),
        ("mark 1, copied, mark 2, restore", "bookmark -1", "bookmark 1"),
        ("mark 1, copied, mark 2, restore", "bookmark 3", "bookmark 2"),
        ("write 1 2 3, consume 1 2 3", "commit_offset 3, assign 0, consume 1", "send_offset 3, assign 0, consume 1"),
        (
            "write 1 2, send_offset 1",
            "wait, commit_offset 2, assign 0, consume 2@1",
            "commit_offset 2, assign 0, consume 2@1",
        ),
        ("write 1, send_offset 1", "ack_offset 1, assign 0, consume 1", "wait, ack_offset 1, assign 0, consume 1"),
        ("write 1 2, commit_offset 1, copied, commit_offset 2, restore 1 2, assign 0", "consume 1", "consume 2@1"),
    ],
    "rights are as they were set": [
        ("", "guest denied", "guest allowed"),
        ("", "guest allowed TOPIC_AUTHORIZATION_FAILED", "guest denied TOPIC_AUTHORIZATION_FAILED"),
    ],
    "health fails while a client is stuck": [
        ("", "after 30, healthy, watched", "after 29, healthy, watched"),
        ("after 30", "healthy, served, watched", "unhealthy, healthy, served, watched"),
        ("after 20, served write", "after 10, healthy, watched", "served commit, after 10, healthy, watched"),
        ("unhealthy", "after 31, healthy, watched", "after 29, healthy, watched"),
        ("after 32", "healthy 1, served, watched", "served, healthy 2, watched"),
        ("after 32", "healthy 2, watched", "healthy 3, watched"),
        ("unhealthy, after 5, served, after 30", "healthy, watched", "unhealthy, watched"),
    ],
    "a majority brings writes back": [
        ("after 20, unhealthy", "after 19, watched", "after 18, watched"),
        ("after 20, unhealthy", "after 19, served, watched", "after 18, served, watched"),
        ("after 20, served write", "after 20, watched", "served commit, after 20, watched"),
    ],
    "writes go on over a slow network": [
        ("after 20, served", "bearable, watched", "watched"),
        ("bearable, unhealthy", "after 18, watched", "after 17, watched"),
    ],
    "no group passes records in silence": [
        ("", "passed 02", "passed 012"),
        ("", "passed 03 t-0 from 1 to 2", "passed 03 t-0 from 1 to 3"),
    ],
    "health raises no false alarm": [("", "unhealthy, rested", "healthy, rested")],
    "enough happens in a run": [
        ("", "activity 19 1 1", "activity 20 1 1"),
        ("", "activity 30 31 1", "activity 30 30 1"),
        ("", "activity 20 1 0", "activity 20 1 1"),
    ],
}
FAULTY = [(rule, f"{start}, {end}") for rule, rows in HISTORIES.items() for start, end, _ in rows]
SOUND = sorted({f"{start}, {end}" for rows in HISTORIES.values() for start, _, end in rows})


@pytest.mark.parametrize(("rule", "events"), FAULTY)
def test_faulty_history_is_refused_with_its_rule(rule, events):
    assert pytest.raises(model.Broken, History, events).value.rule == rule


@pytest.mark.parametrize("events", SOUND)
def test_sound_history_passes(events):
    History(events)


def test_each_raise_of_the_judge_has_a_faulty_history():
    nodes = [
        (it.__file__, node)
        for it in (model.ledger, model.groups, model.service)
        for node in ast.walk(ast.parse(inspect.getsource(it)))
    ]
    lines = {(file, it.lineno) for file, it in nodes if isinstance(it, ast.Raise)}
    ends = [pytest.raises(model.Broken, History, events).traceback[-1] for _, events in FAULTY]
    reached = {(str(it.path), it.lineno + 1) for it in ends}
    assert reached == lines


def test_only_the_end_of_a_log_may_come_late():
    for events, kind in [("write 1 2, log 1", model.Pending), ("write 1 2, log 2@1", model.Broken)]:
        assert pytest.raises(model.Broken, History, events).type is kind


def test_each_excused_repeat_is_counted_once():
    assert History("send 1 2 3, end_epoch 0, consume 1 2 1, log 1 2 1e1 2e1 3e1").ledger.repeats() == 2
