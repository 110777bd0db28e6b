"""File systems of a test's own, which it can freeze or make fail. They need the right to mount."""

import contextlib
import os
import subprocess
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest


def run(*words: object) -> None:
    subprocess.run([str(word) for word in words], check=True, capture_output=True, text=True, timeout=60)


def run_or_skip(*words: object) -> None:
    try:
        run(*words)
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"cannot mount: {getattr(error, 'stderr', '') or error}")


@contextlib.contextmanager
def mounted(directory: Path, *source: object) -> Iterator[None]:
    """Creates the directory and mounts it. Skips the test where that is not possible."""
    directory.mkdir()
    run_or_skip("mount", *source, directory)
    try:
        yield
    finally:
        run("umount", "--lazy", directory)


def ext4_disk(image: Path, directory: Path, size: int) -> contextlib.AbstractContextManager[None]:
    """A file system in a new file."""
    image.touch()
    os.truncate(image, size)
    run_or_skip("mkfs.ext4", "-q", "-F", image)
    return mounted(directory, "-o", "loop", image)


def small_disk(directory: Path, mebibytes: int) -> contextlib.AbstractContextManager[None]:
    """A file system in memory."""
    return mounted(directory, "-t", "tmpfs", "-o", f"size={mebibytes}m", "none")


@contextlib.contextmanager
def held_still(directories: Iterable[Path]) -> Iterator[None]:
    """Several disks stop at the same moment, and go on at the same moment."""
    frozen: list[Path] = []

    def freeze(directory: Path) -> None:
        run("fsfreeze", "-f", directory)
        frozen.append(directory)

    try:
        with ThreadPoolExecutor() as pool:
            list(pool.map(freeze, directories))
        yield
    finally:
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda directory: run("fsfreeze", "-u", directory), frozen))


def fill(directory: Path) -> Path:
    """Leaves not a byte. It appends: a new file would for a moment give a broker all the room of the former one."""
    with open(path := directory / "somebody-elses", "ab", buffering=0) as file:
        chunk = bytes(1 << 20)
        while chunk:
            try:
                file.write(chunk)
            except OSError:
                chunk = chunk[: len(chunk) // 2]
    return path
