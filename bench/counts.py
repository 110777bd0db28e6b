"""Counts what processes ask of the kernel and of their allocator. Needs root and perf."""

import contextlib
import os
import signal
import subprocess
from collections.abc import Iterator, Sequence

from rounds import Figures

EVENTS = {
    "wake-ups": "sched:sched_switch",
    "system calls": "raw_syscalls:sys_enter",
    "messages": "sock:sock_send_length",
}
# A thread that is only preempted stays runnable: it has none of the bits of a state.
FILTERS = {"wake-ups": "prev_state & 255"}
ALLOCATING = ("mi_malloc_aligned", "mi_zalloc_aligned", "mi_realloc_aligned")


@contextlib.contextmanager
def counting(pids: Sequence[int], events: dict[str, str]) -> Iterator[Figures]:
    """The result is filled when the block ends."""
    command = [
        "perf",
        "stat",
        "--field-separator=,",
        "--pid",
        ",".join(map(str, pids)),
        "--control=fd:0,1",
        "--delay=-1",
    ]
    for name, event in events.items():
        command += ["--event", event, *(["--filter", FILTERS[name]] if name in FILTERS else [])]
    counts: Figures = {}
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as perf:
        try:
            print("enable", file=perf.stdin, flush=True)
            assert perf.stdout
            perf.stdout.readline()
            yield counts
        finally:
            perf.send_signal(signal.SIGINT)
            said = perf.communicate()[1]
    rows = [line.split(",") for line in said.splitlines() if line[:1].isdigit()]
    for name, event in events.items():
        found = [float(row[0]) for row in rows if row[2].startswith(event.rstrip("*"))]
        if not found:
            raise RuntimeError(f"perf has not counted {event}: {said}")
        counts[name] = sum(found)


@contextlib.contextmanager
def allocation_events(pid: int) -> Iterator[dict[str, str]]:
    """Empty if the binary has no symbols. These probes slow the process down, so they need a round of their own."""
    group = f"milena_{pid}"
    probes = [f"--add={group}:{name}={name}" for name in ALLOCATING]
    added = subprocess.run(
        ["perf", "probe", "--quiet", "--exec", os.readlink(f"/proc/{pid}/exe"), *probes], check=False
    )
    try:
        yield {} if added.returncode else {"allocations": f"{group}:*"}
    finally:
        subprocess.run(["perf", "probe", "--quiet", f"--del={group}:*"], check=False)
