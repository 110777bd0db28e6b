"""Runs the load of bench/driver, keeps the rounds, prints a row per measure."""

import json
import pathlib
import statistics
import subprocess
import sys
import time

import rounds
from harness.broker import MILENA
from harness.waiting import LIMIT, until
from harness.wire import Peer, create_topic
from rounds import Series
from warmth import MOST_ROUNDS, STEADY_ROUNDS, is_warm

NAMES = {"apache": "Kafka", "baseline": "the baseline", "milena": "Milena"}
DELETE_DELAY = "log.segment.delete.delay.ms"
# The only objection that leaves a row its ratio.
UNSETTLED = "Kafka's rounds did not settle, so its best one counts"
# How a load fails on a side that starves.
FAILURES = (RuntimeError, AssertionError, OSError, subprocess.SubprocessError)


class Bench:
    def __init__(self, driver, arguments):
        self.driver = driver
        self.rounds = getattr(arguments, "rounds", None) or (1 if arguments.quick else 3)
        self.megabytes = 50 if arguments.quick else 400
        self.seconds = arguments.seconds or (3 if arguments.quick else 10)
        # For the measures that have many rows or several steps.
        self.short_seconds = min(self.seconds, 5)
        self.warm_up_rounds = arguments.warm_up_rounds or (1 if arguments.quick else MOST_ROUNDS)
        self.broker_counts = arguments.brokers or ([3, 5] if arguments.quick else [3, 9, 18, 30])
        self.partition_counts = arguments.partitions or ([10_000] if arguments.quick else [10_000, 100_000])
        self.round_trip_ms = arguments.round_trip_ms
        self.full_load_seconds = 30 if arguments.quick else 600
        self.only = [word.strip() for word in arguments.only.split(",")] if arguments.only else []
        # The kind of the other side, if there is one; a baseline is another binary of Milena.
        self.other = {"apache": "apache", "none": None}.get(arguments.against, "baseline")
        self.baseline = arguments.against if self.other == "baseline" else None
        self.kinds = (self.other, "milena") if self.other else ("milena",)
        # Cargo puts a binary into a folder with the name of its profile.
        folder = pathlib.Path(MILENA).resolve().parent.name
        self.profile = folder if folder in ("debug", "release", "dist") else None
        # For the files of the part that runs.
        self.folder = None
        # A limit for the disk of each broker.
        self.writes_a_second = None
        self.rows = []
        self.notes = []
        self.objections = None
        self.topics = 0

    def wanted(self, word):
        """Whether the measures called `word`, or some of them, are to be taken."""
        return not self.only or any(word.startswith(it) or it.startswith(word) for it in self.only)

    def wanted_beyond(self, *words):
        """Whether any measure is to be taken that is not called by one of `words`."""
        return not self.only or not all(any(word.startswith(it) or it.startswith(word) for word in words) for it in self.only)

    def binary(self, kind):
        """The binary of a side, if it is not the one under test."""
        return self.baseline if kind == "baseline" else None

    def head(self):
        other = "Kafka 4.4.0" if self.other == "apache" else self.other or ""
        print(f"Milena: {MILENA}, profile {self.profile or 'unknown'}")
        print(f"{'':<72} {'unit':>9} {other:>12} {'Milena':>12} {'better':>8}  target", flush=True)

    def note(self, what):
        """A line of the table that has no figures."""
        self.notes.append(what)
        print(f"# {what}", flush=True)

    def say(self, what):
        """Tells a person what takes so long; the table is on standard output."""
        print(f"... {what}", file=sys.stderr, flush=True)

    def driver_words(self, command, broker, topic, **options):
        """`broker` is None for a command that needs none."""
        address = broker.address if broker else "-"
        return [self.driver, command, address, topic, *(f"{key.replace('_', '-')}={value}" for key, value in options.items())]

    def drive(self, command, broker, topic, **options):
        words = self.driver_words(command, broker, topic, **options)
        done = subprocess.run(words, capture_output=True, text=True, timeout=300)
        if done.returncode:
            raise RuntimeError(f"driver {' '.join(words[1:])}: {done.stderr.strip()}")
        return json.loads(done.stdout)

    def add(self, what, unit, figures, larger_is_better=False, target=None, aim=None):
        """`figures` holds the rounds of each side, by its kind. `target` is a `Target`, `aim` what Milena's own figure is to reach."""

        def times_better(other, milena):
            return (milena / other if larger_is_better else other / milena) if other and milena else None

        ours, theirs, objections = figures["milena"], figures.get(self.other), getattr(figures, "objections", [])
        milena, kafka = statistics.median(ours), statistics.median(theirs) if theirs else None
        if theirs and UNSETTLED in objections:
            kafka = max(theirs) if larger_is_better else min(theirs)
            theirs = [kafka] * len(ours)
        is_compared = bool(theirs) and set(objections) <= {UNSETTLED}
        ratio = times_better(kafka, milena) if is_compared else None
        lowest = min(filter(None, map(times_better, theirs, ours)), default=None) if is_compared else None
        if self.other != "apache":
            target = None
        verdicts = []
        if aim is not None:
            sign, reached = (">=", milena >= aim) if larger_is_better else ("<=", milena <= aim)
            verdicts.append(f"{sign} {aim} {'reached' if reached else 'missed'}")
        elif target and ratio and target.in_every_round:
            verdicts.append(f">= {target.times}x in every round {'reached' if lowest >= target.times else 'missed'}, lowest {lowest:.2f}x")
        elif target and ratio:
            verdicts.append(f">= {target.times}x {'reached' if ratio >= target.times else 'missed'}")
        if objections and is_compared:
            verdicts.append(UNSETTLED)
        elif objections and self.other:
            # The rows of one measure share their reasons.
            verdicts.append("no ratio: " + ("as above" if objections is self.objections else "; ".join(objections)))
        self.objections = objections
        verdict = "; ".join(verdicts)
        row = {"what": what, "unit": unit, "kafka": kafka, "milena": milena, "times_better": ratio, "lowest_times_better": lowest, "objections": objections}
        self.rows.append(row | {"target": target and target.times, "aim": aim, "verdict": verdict, "rounds": figures})
        shown = f"{ratio:{'.2g' if ratio < 1 else '.1f'}}x" if ratio else "-"
        digits = 3 if milena < 0.1 else 2
        other = f"{kafka:,.{digits}f}" if theirs else "-"
        print(f"{what:<72} {unit:>9} {other:>12} {milena:>12,.{digits}f} {shown:>8}  {verdict}", flush=True)

    def judge(self, what, unit, figure, aim=None):
        """A figure of Milena alone, which `aim` is the most for."""
        verdict = "" if aim is None else f"<= {aim} {'reached' if figure <= aim else 'missed'}"
        self.rows.append({"what": what, "unit": unit, "milena": figure, "aim": aim, "verdict": verdict})
        print(f"{what:<72} {unit:>9} {'-':>12} {figure:>12,.2f} {'-':>8}  {verdict}", flush=True)

    def alternate(self, what, sides, measure, costs=(), moves_replicas=False):
        """Warms each side with `measure(side)`, which returns a dictionary of figures; the result maps each to its `Series`.

        `costs` names the figures that are CPU time per unit of load. A load that is the same amount in each round needs none.
        """
        figures, objections, running, unsettled = {}, [], list(sides), []

        def take(side):
            # Kafka would fence its brokers after a pause.
            with rounds.paused(it for it in sides if it is not side and self.baseline and len(it.pids) > 1):
                return rounds.take(measure, side, sides, moves_replicas)

        def warm_up(side):
            taken, is_settled = self.warm_up(what, side, take, costs)
            if not is_settled and len(taken) >= MOST_ROUNDS:
                unsettled.extend(taken)
                objections.append(UNSETTLED)
            elif not is_settled:
                objections.append("Kafka had too few rounds to get warm")

        def count(side):
            taken = take(side)
            for name, value in taken.figures.items():
                figures.setdefault(name, Series({kind: [] for kind in self.kinds}, objections))[side.kind].append(value)
            seen = (f"with {NAMES[side.kind]} {it}" for it in taken.objections)
            objections.extend([it for it in seen if it not in objections])

        for round, step in enumerate([warm_up] + [count] * self.rounds):
            # The side that goes second finds the machine in another state.
            for side in running[:: 1 if round % 2 == 0 else -1]:
                self.say(f"{what}: {side.kind}, {f'round {round} of {self.rounds}' if round else 'warming up'}")
                try:
                    step(side)
                except FAILURES as error:
                    if side.kind != "apache":
                        raise
                    self.note(f"{what}: the load failed with Kafka: {error}")
                    objections.append("the load failed with Kafka")
                    running.remove(side)
        # The best round may be one of the warm-up.
        for name, series in figures.items():
            if unsettled and series["apache"]:
                series["apache"].extend(it.figures[name] for it in unsettled)
        if objections and not self.other:
            self.note(f"{what}: {'; '.join(objections)}")
        return figures

    def warm_up(self, what, side, take, costs):
        """Milena gets one round, Kafka as many as it needs for each of the `costs`. Returns them, and whether the side is warm."""
        taken = [take(side)]
        if side.kind != "apache":
            return taken, True

        def histories():
            return [[it.figures[name] for it in taken] for name in costs] or [[it.cpu_seconds for it in taken]]

        def compiling():
            last = taken[-STEADY_ROUNDS:]
            return sum(it.compiling_seconds for it in last) / sum(it.cpu_seconds for it in last)

        def is_done():
            return all(is_warm(history, compiling()) for history in histories())

        while not is_done() and len(taken) < self.warm_up_rounds:
            taken.append(take(side))
        said = f"Kafka is {'warm' if is_done() else 'not warm'} after {len(taken)} round{'s' * (len(taken) > 1)}"
        shown = " and ".join(" ".join(f"{cost:.3g}" for cost in history) for history in histories())
        self.note(f"{what}: {said}; CPU {shown}; compiling took {compiling():.0%} of it at the end")
        return taken, is_done()

    def once_with_each_milena(self, what, measure):
        """For a measure that needs the machine for itself, and has no Kafka: `measure(kind)` starts its own brokers."""
        figures = {}
        for kind in self.kinds:
            if kind != "apache":
                self.say(f"{what}: {kind}")
                for name, value in measure(kind).items():
                    figures.setdefault(name, Series({}, []))[kind] = [value]
        return figures

    def fresh_topic(self, broker, partitions=1, replicas=1, configs=None):
        """A topic all of whose partitions have a leader and every replica in sync."""
        self.topics += 1
        name = f"bench-{self.topics}"
        addresses = broker.address.split(",")
        with Peer(addresses[0], patience=LIMIT) as peer:
            answer = create_topic(peer, name, partitions, replicas, configs)
            assert answer["error_code"] == 0, answer
            until(
                # Of several brokers each would have to be asked whether it knows that it leads.
                lambda: all_in_sync(peer, name, partitions, replicas) and (len(addresses) != 1 or all_led_here(peer, name, partitions)),
                f"{name} has no leaders, or not every replica in sync",
                # Asking about many partitions takes the broker's time.
                every=max(0.01, partitions / 5_000),
            )
        return name

    def forget_topic(self, broker, name):
        with Peer(broker.address.split(",")[0], patience=60) as peer:
            peer.ask("DeleteTopics", 4, topic_names=[name], timeout_ms=30_000)
        # Or the next round would pay for the deletion.
        prompt = [node for node in rounds.nodes_of(broker) if DELETE_DELAY in node.settings]
        deadline = time.monotonic() + 5
        while any(any(node.data.glob(f"{name}-*")) for node in prompt) and time.monotonic() < deadline:
            time.sleep(0.02)


def prompt_deletion(kind):
    """Settings with which the files of a round go before the kernel writes them back."""
    return {DELETE_DELAY: "100"} | ({"log.initial.task.delay.ms": "100"} if kind == "apache" else {"milena.undo.ms": "0"})


def all_in_sync(peer, name, partitions, replicas):
    (topic,) = peer.ask("Metadata", 7, topics=[{"name": name}], allow_auto_topic_creation=False)["topics"]
    ready = [it for it in topic["partitions"] if it["leader_id"] >= 0 and not it["error_code"] and len(it["isr_nodes"]) == replicas]
    return not topic["error_code"] and len(ready) == partitions


def all_led_here(peer, name, partitions):
    """Metadata may name a leader that does not know yet."""
    asked = [{"partition_index": index, "current_leader_epoch": -1, "timestamp": -1} for index in range(partitions)]
    answer = peer.ask("ListOffsets", 6, replica_id=-1, isolation_level=0, topics=[{"name": name, "partitions": asked}])
    return all(it["error_code"] == 0 for it in answer["topics"][0]["partitions"])
