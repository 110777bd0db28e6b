"""Decides whether a virtual machine is warm. It measures nothing."""

from collections.abc import Sequence

STEADY_ROUNDS = 3
# A smaller fall is noise.
FALL = 0.05


def is_warm(costs: Sequence[float]) -> bool:
    """Whether the CPU time per unit of load, by round, has stopped falling: the last rounds bring no clear new low.

    >>> [is_warm(it) for it in ([9, 9, 9], [9, 5, 5, 5], [9, 5, 5.2, 4.9, 5], [5, 4.9, 4.8, 4.7])]
    [False, False, True, False]
    """
    earlier, last = costs[:-STEADY_ROUNDS], costs[-STEADY_ROUNDS:]
    return bool(earlier) and min(last) >= min(earlier) * (1 - FALL)
