"""Decides whether a virtual machine is warm. It measures nothing."""

from collections.abc import Sequence

STEADY_ROUNDS = 3
# A warm-up gives up after so many.
MOST_ROUNDS = 20
# A smaller fall is noise.
FALL = 0.05
# Of the CPU time. A compiler that has a core to itself makes the cost high and steady.
MOST_COMPILING = 0.25


def is_warm(costs: Sequence[float], compiling: float = 0) -> bool:
    """Whether the CPU time per unit of load, by round, has stopped falling: the last rounds bring no clear new low.

    `compiling` is the share of the compiler's threads in these last rounds.

    >>> [is_warm(it) for it in ([9, 9, 9], [9, 5, 5, 5], [9, 5, 5.2, 4.9, 5], [5, 4.9, 4.8, 4.7])]
    [False, False, True, False]
    >>> is_warm([9, 9, 9, 9], compiling=0.7)
    False
    """
    earlier, last = costs[:-STEADY_ROUNDS], costs[-STEADY_ROUNDS:]
    return bool(earlier) and min(last) >= min(earlier) * (1 - FALL) and compiling <= MOST_COMPILING
