"""What this machine says of processes: CPU time, memory."""

import contextlib
import mmap
import os
import pathlib
import resource
import time

GIB = float(1 << 30)


def cpu_seconds(brokers):
    """CPU time of the processes of one side of the comparison so far, all together."""
    return sum(cpu_seconds_of(pid) for pid in brokers.pids)


def cpu_seconds_of(pid):
    """From the clock that `clock_getcpuclockid` names: it counts nanoseconds, where /proc counts ticks of 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)


def compiling_seconds(brokers):
    """The part of `cpu_seconds` that the compiler threads of JVMs took."""
    nanoseconds = 0
    for pid in brokers.pids:
        for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
            # A thread may end meanwhile.
            with contextlib.suppress(OSError):
                if "CompilerThre" in (thread / "comm").read_text():
                    nanoseconds += int((thread / "schedstat").read_text().split()[0])
    return nanoseconds / 1e9


def foreign_cpu_seconds(pids):
    """CPU time so far, with what the host withheld, that went neither to `pids` nor to this process and its children."""
    user, nice, system, _, _, irq, softirq, steal = map(int, pathlib.Path("/proc/stat").read_text().split()[1:9])
    busy = (user + nice + system + irq + softirq + steal) / os.sysconf("SC_CLK_TCK")
    children = {int(pid) for it in pathlib.Path("/proc/self/task").glob("*/children") for pid in it.read_text().split()}
    return busy - children_cpu_seconds() - sum(map(cpu_seconds_of, {os.getpid(), *pids, *children}))


def children_cpu_seconds():
    """Of those that have ended."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def disk_read_bytes(brokers):
    """What the processes have read so far that was not in the page cache."""
    return io_bytes(brokers, "read_bytes")


def io_bytes(brokers, counter):
    counters = (pathlib.Path(f"/proc/{pid}/io").read_text().split() for pid in brokers.pids)
    return sum(int(words[words.index(f"{counter}:") + 1]) for words in counters)


def memory_mib(brokers, field):
    """`VmRSS` or `VmHWM` of the processes, all together."""
    found = 0
    for pid in brokers.pids:
        for line in pathlib.Path(f"/proc/{pid}/status").read_text().splitlines():
            if line.startswith(field):
                found += int(line.split()[1])
    return found / 1024


def cache_files(paths):
    """Reads files into the page cache. Some virtual machines drop pages within seconds, and a read would measure their disk."""
    for path in paths:
        with open(path, "rb", buffering=0) as file:
            while file.read(1 << 20):
                pass


def back_memory(count):
    """Touches free memory for `count` bytes of page cache and gives it back, so that the host has given it before anything is measured.

    On a virtual machine the first touch of a page can cost more than all else that a broker does for it: for the same broker
    3.4 CPU seconds per GiB were measured without this and 0.5 with it, nearly all of it under the copy into the page cache.
    What was freed last is used first, in blocks as large as the host's: hence huge pages (in small ones 1.1), and a GiB more than
    is written. What a measure leaves is not free at once, so each measure of each side needs its own.
    """
    pages = min(count + (1 << 30), memory_free_bytes() * 3 // 4) // mmap.PAGESIZE
    # Private: most kernels give no huge pages to a shared mapping.
    with mmap.mmap(-1, pages * mmap.PAGESIZE, flags=mmap.MAP_PRIVATE) as memory:
        memory.madvise(mmap.MADV_HUGEPAGE)
        memory[:: mmap.PAGESIZE] = b"\1" * pages


def memory_free_bytes():
    for line in pathlib.Path("/proc/meminfo").read_text().splitlines():
        if line.startswith("MemFree:"):
            return int(line.split()[1]) * 1024
    return 0
