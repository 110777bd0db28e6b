"""The disk under a folder: its count of writes, a limit on them for single processes, and slow syncs."""

import contextlib
import os
import pathlib
import subprocess
import tempfile
from collections.abc import Iterator

from harness.broker import CACHE, MILENA, REPO
from harness.memory_limit import ROOT, Unsuitable, own_group, parent_group

# A second, on a usual cloud volume.
CLOUD_WRITES = 3_000


def disk_of(folder: pathlib.Path) -> pathlib.Path:
    number = folder.stat().st_dev
    device = pathlib.Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
    if not device.exists():
        raise Unsuitable(f"{folder} is not on a block device: name another folder in TMPDIR")
    return device.parent if (device / "partition").exists() else device


def writes(folder: pathlib.Path) -> int:
    """Completed so far, for all processes of the machine."""
    return int((disk_of(folder) / "stat").read_text().split()[4])


def write_back(folder: pathlib.Path) -> None:
    """So that the next load does not pay for the last one."""
    subprocess.run(["sync", "--file-system", folder], check=True)


@contextlib.contextmanager
def limited(folder: pathlib.Path, pids: list[int], writes_a_second: int | None) -> Iterator[None]:
    """Each process gets a cgroup with this limit, if there is one."""
    with contextlib.ExitStack() as stack:
        for pid in pids if writes_a_second else []:
            device = (disk_of(folder) / "dev").read_text().strip()
            parent, is_v1 = parent_group("blkio", "io")
            try:
                group = pathlib.Path(tempfile.mkdtemp(prefix="milena-", dir=parent))
                stack.callback(group.rmdir)
                if is_v1:
                    (group / "blkio.throttle.write_iops_device").write_text(f"{device} {writes_a_second}")
                else:
                    (group / "io.max").write_text(f"{device} wiops={writes_a_second}")
                (group / "cgroup.procs").write_text(str(pid))
            except OSError as error:
                raise Unsuitable(f"cannot limit a disk by a cgroup, which needs root: {error}") from None
            home = parent if is_v1 else ROOT / own_group("blkio")[0]
            stack.callback((home / "cgroup.procs").write_text, str(pid))
        yield


def slow_down_syncs() -> None:
    """For all processes that start from now on."""
    if "libc.so" not in subprocess.run(["ldd", MILENA], capture_output=True, text=True, check=False).stdout:
        raise Unsuitable("the syncs of a static binary cannot be slowed: name a build with --release in MILENA_BIN")
    library = CACHE / "slow_syncs.so"
    subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", library, REPO / "bench/slow_syncs.c"], check=True)
    os.environ["LD_PRELOAD"] = str(library)
