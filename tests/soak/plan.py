"""What a seed draws: the features of a run, and its steps. The timing of a run is not drawn."""

import itertools
import random
from collections.abc import Iterator
from typing import NamedTuple

import faults
import handling  # noqa: F401  It adds its steps to the tables.
import newcomers  # noqa: F401  It does too, with those of `networks`.
import operators
import routine  # noqa: F401  It does too.

# The share of the runs that have each.
FEATURES = {
    "compaction": 0.6,
    "retention": 0.6,
    "transactions": 0.6,
    "job": 0.5,
    "consumer-protocol": 0.5,
    "queue": 0.5,
    "schemas": 0.4,
    "acls": 0.4,
    "tiering": 0.4,
    "backup": 0.4,
    "standby": 0.3,
    "directories": 0.3,
    "flushing": 0.7,
    "balancer": 0.3,
    # The run begins with the last release.
    "upgrade": 0.2,
    # The brokers run with libfaketime, which makes them slow.
    "clocks": 0.4,
}
# Each of these has a draw of its own, so that seeds without it keep their steps.
SEPARATE_FEATURES = {
    # The disks are images of ext4, and losses of power replace some faults.
    "power": 0.2,
    # Kafka Streams in a streams group. Its JVM costs much CPU time.
    "streams": 0.12,
    # Half of the steps remove, restore, move or copy files.
    "handling": 0.5,
    # The nodes have racks, and the loss of a zone replaces some steps.
    "zones": 0.15,
    # The same with a dedicated controller in each zone.
    "controllers": 0.12,
    # Every user and topic has budgets, and a careless client exceeds its own.
    "budgets": 0.25,
    # The voters have names, probes watch each fault, and half of the steps are of `networks` and `newcomers`.
    "links": 0.4,
    # A third of the steps are of `routine`.
    "routine": 0.3,
}
# The features and steps that take the brokers for all nodes of the cluster.
NOT_WITH_CONTROLLERS = {
    *("backup", "handling", "power", "standby", "upgrade"),
    *("clone", "recover", "restore", "return_to_snapshot"),
}


class Step(NamedTuple):
    number: int
    fault: str | None
    operator: str | None
    # Draws the broker, the file, the topic and the durations.
    seed: int

    def __str__(self) -> str:
        return f"step {self.number}: " + ", and ".join(filter(None, (self.fault, self.operator))).replace("_", " ")


def features(seed: int) -> set[str]:
    draw = random.Random(f"features {seed}")
    own = {name for name, share in SEPARATE_FEATURES.items() if random.Random(f"{name} in {seed}").random() < share}
    has = own | {name for name, share in FEATURES.items() if draw.random() < share}
    # The cluster would be below the level that these steps need.
    has -= {"routine"} if "upgrade" in has else set()
    return (has | {"zones"}) - NOT_WITH_CONTROLLERS if "controllers" in has else has


def steps_of(feature: str, has: set[str]) -> list[str]:
    """The faults and the operators' steps that a run has only because of this feature."""
    table = faults.ALL | operators.ALONE
    return [name for name, (_, is_possible) in table.items() if is_possible(has) and not is_possible(has - {feature})]


def steps(seed: int) -> Iterator[Step]:
    """Without end. A step is the same whichever others are left out."""
    draw, has = random.Random(f"steps {seed}"), features(seed)
    usual = has - {"power", "handling", "zones", "links", "routine"}
    all_faults, beside, alone = (
        [name for name, (_, is_possible) in table.items() if is_possible(usual)]
        for table in (faults.ALL, operators.BESIDE_A_FAULT, operators.ALONE)
    )
    power, hands = random.Random(f"losses of power {seed}"), random.Random(f"handling {seed}")
    zones, network = random.Random(f"lost zones {seed}"), random.Random(f"network {seed}")
    acts, network_acts = steps_of("handling", has), steps_of("links", has)
    chores, chore_acts = random.Random(f"routine {seed}"), steps_of("routine", has)
    for number in itertools.count(1):
        if draw.random() < 0.25:
            fault, operator = None, draw.choice(alone)
        else:
            fault, operator = draw.choice(all_faults), draw.choice(beside) if draw.random() < 0.7 else None
            if "power" in has and power.random() < 0.4:
                is_everywhere = "flushing" in has and power.random() < 0.4
                fault, operator = (None, "lose_power_everywhere") if is_everywhere else ("lost_power", operator)
        if acts and hands.random() < 0.5:
            # These two choose among several acts.
            act = hands.choice(acts + ["handled_files", "handle_files_of_stopped_cluster"] * 2)
            fault, operator = (act, operator if fault else None) if act in faults.ALL else (None, act)
        is_unfit = "controllers" in has and {fault, operator} & NOT_WITH_CONTROLLERS
        if "zones" in has and (zones.random() < 0.3 or is_unfit):
            fault, operator = None, "lose_zone"
        if network_acts and (network.random() < 0.5 or fault and not faults.ALL[fault][1](has)):
            # It chooses among several ways.
            act = network.choice([*network_acts, "lost_long_packets", "lost_long_packets"])
            fault, operator = (act, operator if fault else None) if act in faults.ALL else (None, act)
        if chore_acts and chores.random() < 1 / 3:
            fault, operator = None, chores.choice(chore_acts)
        yield Step(number, fault, operator, draw.getrandbits(32))


def possible_pairs() -> dict[str, list[str]]:
    """By fault and operator's step, the features that a run can have with it."""
    names = [*FEATURES, *SEPARATE_FEATURES]

    def sets(step: str, feature: str) -> list[set[str]]:
        drawn = ({feature, *others} for others in itertools.product(names, names))
        return [it for it in drawn if "controllers" not in it or not {step, *it} & NOT_WITH_CONTROLLERS]

    return {
        name: [it for it in names if any(map(is_possible, sets(name, it)))]
        for name, (_, is_possible) in (faults.ALL | operators.BESIDE_A_FAULT | operators.ALONE).items()
    }
