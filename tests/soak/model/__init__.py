"""The judge: it takes what clients were promised and what they read, and raises `Broken`.

Nothing here talks to a broker or reads a clock. tests/suites/test_soak_judge.py has a history for each `raise`.
"""

from .groups import Bookmark, Counts, Reading, Results, Tasks, judge_passed
from .ledger import (
    Broken,
    Ledger,
    Pending,
    Read,
    Schemas,
    Sent,
    Stamp,
    judge_activity,
    judge_client_message,
    judge_rights,
)
from .service import HealthCheck, Service, judge_rest

__all__ = [
    "Bookmark",
    "Broken",
    "Counts",
    "HealthCheck",
    "Ledger",
    "Pending",
    "Read",
    "Reading",
    "Results",
    "Schemas",
    "Sent",
    "Service",
    "Stamp",
    "Tasks",
    "judge_activity",
    "judge_client_message",
    "judge_passed",
    "judge_rest",
    "judge_rights",
]
