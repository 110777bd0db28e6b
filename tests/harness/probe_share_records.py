"""The part of the probe about what a partition's leader does for share groups: sessions, locks and acknowledgements."""

import time
import uuid

from harness import wire
from harness.jar_messages import Fields
from harness.probed_share_group import SHORT_MS, ProbedShareGroup, first_records
from harness.share_sessions import (
    ACCEPT,
    CLOSE,
    GAP,
    OPEN,
    REJECT,
    RELEASE,
    RENEW,
    partition_fields,
)

UNKNOWN_TOPIC = uuid.UUID(int=932)
NO_FETCH = {
    "max_wait_ms": 0,
    "min_bytes": 0,
    "max_bytes": 0,
    "max_records": 0,
    "batch_size": 0,
}


def sessions(g: ProbedShareGroup) -> None:
    g.start(3)
    for name, value in [
        ("group_id", None),
        ("group_id", ""),
        ("member_id", None),
        ("member_id", ""),
        ("member_id", "m" * 37),
    ]:
        g.fetch_nothing(
            f"fetch with {name}={value}",
            "x",
            topics=[],
            share_session_epoch=OPEN,
            **{name: value},
        )
        g.acknowledge(
            f"acknowledge with {name}={value}",
            "x",
            topics=[],
            share_session_epoch=1,
            **{name: value},
        )
    for epoch in (1, CLOSE, -2):
        g.fetch_nothing(f"no session, fetch at {epoch}", "a", share_session_epoch=epoch)
        g.acknowledge(
            f"no session, acknowledge at {epoch}", "a", share_session_epoch=epoch
        )
    g.acknowledge("opened by an acknowledgement", "a", share_session_epoch=OPEN)
    g.fetch_nothing(
        "opened with acknowledgements", "a", (0, 0, ACCEPT), share_session_epoch=OPEN
    )
    g.fetch("opened", "a", share_session_epoch=OPEN)
    g.fetch_nothing("fetch skips an epoch", "a", share_session_epoch=2)
    g.acknowledge(
        "acknowledge skips an epoch", "a", (0, 0, ACCEPT), share_session_epoch=2
    )
    g.fetch_nothing("nothing new", "a", topics=[])
    g.fetch_nothing("repeated epoch", "a", share_session_epoch=1)
    g.write(1)
    g.fetch("partition is remembered", "a", topics=[], version=1)
    forgotten = [{"topic_id": g.topic_id, "partitions": [0]}]
    g.fetch_nothing(
        "partition is forgotten", "a", topics=[], forgotten_topics_data=forgotten
    )
    g.write(1)
    g.fetch_nothing("partition stays forgotten", "a", topics=[])
    g.fetch("no member of the group", "b")
    g.acknowledge("forgotten partition keeps its locks", "a", (0, 0, ACCEPT), version=1)
    g.fetch_nothing("closed by a fetch", "b", (4, 4, ACCEPT), share_session_epoch=CLOSE)
    g.fetch_nothing("after the close", "b", share_session_epoch=2)
    g.write(1)
    g.fetch("added again", "a")
    g.fetch_nothing("opened again", "a", share_session_epoch=OPEN)
    g.acknowledge("locks outlive the replaced session", "a", (5, 5, ACCEPT))
    g.acknowledge("closed", "a", (1, 1, ACCEPT), share_session_epoch=CLOSE)
    g.note("closing releases", str(first_records(g, "c")))
    g.sessions.pop("c").disconnect()
    g.note("disconnecting releases", str(first_records(g, "d")))
    for label, topic_id, index in (
        ("unknown topic", UNKNOWN_TOPIC, 0),
        ("unknown partition", g.topic_id, 7),
    ):
        accepted = partition_fields(topic_id, [(0, 0, ACCEPT)], index)
        g.session(label).ask("ShareFetch", topics=[])
        g.acknowledge(f"{label}/acknowledge", label, topics=accepted)
        g.fetch_nothing(f"{label}/fetch", label, topics=accepted)


def malformed_acknowledgements(g: ProbedShareGroup) -> None:
    g.start(10)
    g.fetch("all", "a")
    for label, acknowledgements in {
        "backwards": [(3, 2, ACCEPT)],
        "descending": [(4, 5, ACCEPT), (0, 1, ACCEPT)],
        "overlapping": [(0, 3, ACCEPT), (2, 5, ACCEPT)],
        "no type": [(0, 1)],
        "too few types": [(0, 2, ACCEPT, ACCEPT)],
        "too many types": [(0, 0, ACCEPT, ACCEPT)],
        "type 5": [(0, 0, 5)],
        "type -1": [(0, 0, -1)],
        "renewal without the flag": [(0, 0, RENEW)],
        "beyond the acquired": [(8, 12, ACCEPT)],
        "never acquired": [(20, 21, ACCEPT)],
        "one good and one bad": [(0, 0, ACCEPT), (20, 21, ACCEPT)],
    }.items():
        g.acknowledge(label, "a", *acknowledgements)
        g.fetch_nothing(f"{label} in a fetch", "a", *acknowledgements, max_wait_ms=0)
    g.acknowledge("renewal in version 1", "a", (0, 0, RENEW), version=1)
    g.acknowledge("no batches", "a")
    g.fetch_nothing("b opens", "b")
    g.acknowledge("of another member", "b", (0, 0, ACCEPT))
    g.progress("nothing has changed")
    g.acknowledge("middle", "a", (5, 5, ACCEPT))
    g.acknowledge("middle again", "a", (5, 5, ACCEPT))
    g.acknowledge("across the middle", "a", (4, 6, ACCEPT))
    g.acknowledge("first", "a", (0, 1, ACCEPT))
    g.acknowledge("below the start", "a", (0, 1, RELEASE))
    g.acknowledge("across the start", "a", (0, 2, ACCEPT))
    g.progress("four are finished")
    g.acknowledge("batches share an offset", "a", (7, 8, ACCEPT), (8, 9, ACCEPT))


def outcomes(g: ProbedShareGroup) -> None:
    g.start(4, 4, 2, delivery_count_limit=10)
    g.fetch("all", "a")
    g.progress("held records count as lag")
    g.acknowledge(
        "each type", "a", (0, 4, ACCEPT, RELEASE, REJECT, GAP, RELEASE), (6, 8, ACCEPT)
    )
    g.progress("finished records do not")
    g.progress("version 0", version=0)
    g.fetch("released ones", "b")
    g.acknowledge("former holder", "a", (1, 1, ACCEPT))
    g.fetch_nothing("accepted in a fetch", "b", (4, 4, ACCEPT))
    g.acknowledge("renewed", "b", (1, 1, RENEW), is_renew_ack=True)
    g.fetch(
        "renewed in a fetch that waits",
        "b",
        (1, 1, RENEW),
        is_renew_ack=True,
        max_wait_ms=SHORT_MS,
    )
    g.write(2)
    g.fetch(
        "renewed and accepted in a fetch",
        "a",
        (5, 5, RENEW),
        (9, 9, ACCEPT),
        is_renew_ack=True,
        **NO_FETCH,
    )
    g.acknowledge("renewal of a finished record", "a", (9, 9, RENEW), is_renew_ack=True)
    g.acknowledge("flag without a renewal", "a", (5, 5, ACCEPT), is_renew_ack=True)
    g.configure(renew_acknowledge_enable="false")
    g.acknowledge("renewal is switched off", "b", (1, 1, RENEW), is_renew_ack=True)
    g.progress("at the end")


def acquire_modes(g: ProbedShareGroup) -> None:
    g.start(5, 5, 5, 5, 5, 5)
    g.fetch("to the end of a batch", "a", max_records=2)
    g.fetch("to the end of the second batch", "a", max_records=6, version=1)
    g.fetch("exactly", "a", max_records=2, share_acquire_mode=1)
    g.fetch("exactly, across batches", "b", max_records=4, share_acquire_mode=1)
    g.fetch("rest of a batch", "b", max_records=1)
    g.fetch_nothing("no bytes", "b", max_bytes=0)
    g.fetch("one batch although it is too large", "b", max_bytes=1)
    g.acknowledge("released", "a", (0, 4, RELEASE))
    g.fetch("exactly, of released records", "b", max_records=2, share_acquire_mode=1)


def window(g: ProbedShareGroup) -> None:
    g.start(*[50] * 4, partition_max_record_locks=100)
    g.fetch("fills it", "a", max_records=100)
    g.fetch_nothing("full", "b")
    g.acknowledge("all but the first", "a", (1, 99, ACCEPT))
    g.fetch_nothing("still full", "b")
    g.acknowledge("first is released", "a", (0, 0, RELEASE))
    g.fetch("inside it", "b")
    g.acknowledge("first is accepted", "b", (0, 0, ACCEPT))
    g.fetch("moves on", "b")


def delivery_limit(g: ProbedShareGroup) -> None:
    g.start(1, delivery_count_limit=3)
    for delivery in range(1, 4):
        g.fetch(f"delivery {delivery}", "a")
        g.acknowledge(f"release {delivery}", "a", (0, 0, RELEASE))
    g.fetch_nothing("given up", "a")
    g.progress("start has moved")


def poison(g: ProbedShareGroup) -> None:
    """The member releases all that it gets, so a batch comes in smaller and smaller pieces."""
    g.start(16)
    for number in range(5):
        ranges = g.fetch(f"fetch {number}", "a")
        g.session("a").ask(
            "ShareAcknowledge", *[(first, last, RELEASE) for first, last, _ in ranges]
        )
    g.progress("only one is given up")


def lock_expiry(g: ProbedShareGroup) -> None:
    g.start(2, record_lock_duration_ms=1_000)
    g.fetch("held", "a")
    g.configure(record_lock_duration_ms=45_000)
    g.note("expired", str(first_records(g, "b")))
    g.acknowledge("too late", "a", (0, 1, ACCEPT))
    g.acknowledge("in time", "b", (0, 1, ACCEPT))


def write_transactions(g: ProbedShareGroup) -> None:
    """Aborted 0 and 1, committed 3 and 4, plain 6, open 7; the markers are 2 and 5."""
    g.o.answer("FindCoordinator", 4, key_type=1, coordinator_keys=[g.name])
    identity = {"transactional_id": g.name}
    fields = {"transaction_timeout_ms": 60_000, "producer_id": -1, "producer_epoch": -1}
    producer = g.o.until_ok(
        "InitProducerId", 4, lambda it: it["error_code"], **identity, **fields
    )
    identity |= {key: producer[key] for key in ("producer_id", "producer_epoch")}
    added = {f"v3_and_below_{key}": it for key, it in identity.items()}
    added["v3_and_below_topics"] = [{"name": g.name, "partitions": [0]}]

    def refusal(answer: Fields) -> int:
        (topic,) = answer["results_by_topic_v3_and_below"]
        return topic["results_by_partition"][0]["partition_error_code"]

    for sequence, committed in ((0, False), (2, True), (4, None)):
        # Succeeds only when the marker of the transaction before is written.
        g.o.until_ok("AddPartitionsToTxn", 3, refusal, **added)
        if committed is None:
            g.write(1)
        records = wire.batch(
            [(None, b"v")] * (1 if committed is None else 2),
            attributes=0x10,
            producer=(producer["producer_id"], producer["producer_epoch"], sequence),
        )
        g.o.answer(
            "Produce",
            9,
            **wire.produce_fields(g.name, records) | {"transactional_id": g.name},
        )
        if committed is not None:
            g.o.answer("EndTxn", 3, committed=committed, **identity)


def read_transactions(g: ProbedShareGroup, isolation: str) -> None:
    write_transactions(g)
    g.start(isolation_level=isolation)
    ranges = g.fetch("with markers", "a")
    offsets = [it for first, last, _ in ranges for it in range(first, last + 1)]
    g.note("records", [it for it in offsets if it not in (2, 5)])
    g.acknowledge(
        "accepted", "a", *[(first, last, ACCEPT) for first, last, _ in ranges]
    )
    g.progress("afterwards")


def read_uncommitted(g: ProbedShareGroup) -> None:
    read_transactions(g, "read_uncommitted")


def read_committed(g: ProbedShareGroup) -> None:
    read_transactions(g, "read_committed")


def latest(g: ProbedShareGroup) -> None:
    g.start(3, auto_offset_reset="latest")
    g.offsets("before the first fetch")
    g.note("skips old records", g.first_offset("a", 0) >= 3)
    grown = {"name": g.name, "count": 2, "assignments": None}
    g.o.answer(
        "CreatePartitions", 2, topics=[grown], timeout_ms=30_000, validate_only=False
    )
    g.settle(a=2)
    g.write(2, partition=1)
    g.note("new partition starts at 0", g.first_offset("b", 1) == 0)


def by_duration(g: ProbedShareGroup) -> None:
    g.write(3, timestamp=int(time.time() - 7_200) * 1_000)
    g.start(2, auto_offset_reset="by_duration:PT1H")
    g.fetch("last hour", "a")


def deleted_records(g: ProbedShareGroup) -> None:
    g.start(4, 4, 4)
    g.fetch("first batch", "a", max_records=4)
    g.acknowledge("one is accepted", "a", (0, 3, RELEASE, ACCEPT, RELEASE, RELEASE))
    topic = {"name": g.name, "partitions": [{"partition_index": 0, "offset": 8}]}
    g.o.answer("DeleteRecords", 2, topics=[topic], timeout_ms=30_000)
    g.note("from the log start offset", str(first_records(g)))
    g.acknowledge("accepted", "a", (8, 9, ACCEPT))
    g.progress("afterwards")


SCENARIOS = (
    sessions,
    malformed_acknowledgements,
    outcomes,
    acquire_modes,
    window,
    delivery_limit,
    poison,
    lock_expiry,
    read_uncommitted,
    read_committed,
    latest,
    by_duration,
    deleted_records,
)
