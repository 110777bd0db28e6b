"""File systems of a test's own, which it can freeze or make fail. They need the right to mount."""

import contextlib
import os
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest


def run(*words: object) -> None:
    subprocess.run([str(word) for word in words], check=True, capture_output=True, text=True, timeout=60)


@contextlib.contextmanager
def ext4_disk(image: Path, directory: Path, size: int) -> Iterator[None]:
    """Creates both paths and mounts the image. Skips the test where that is not possible."""
    directory.mkdir()
    image.touch()
    os.truncate(image, size)
    try:
        run("mkfs.ext4", "-q", "-F", image)
        run("mount", "-o", "loop", image, directory)
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"cannot mount: {getattr(error, 'stderr', '') or error}")
    try:
        yield
    finally:
        run("umount", "--lazy", directory)


@contextlib.contextmanager
def small_disk(directory: Path, mebibytes: int) -> Iterator[None]:
    """Creates the directory as a file system in memory. Skips the test where that is not possible."""
    directory.mkdir()
    try:
        run("mount", "-t", "tmpfs", "-o", f"size={mebibytes}m", "none", directory)
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"cannot mount: {getattr(error, 'stderr', '') or error}")
    try:
        yield
    finally:
        run("umount", "--lazy", directory)


@contextlib.contextmanager
def held_still(directories: Iterable[Path]) -> Iterator[None]:
    frozen = []
    try:
        for directory in directories:
            run("fsfreeze", "-f", directory)
            frozen.append(directory)
        yield
    finally:
        for directory in frozen:
            run("fsfreeze", "-u", directory)
