"""Unpacks the archives of this repository."""

import os
import pathlib
import tarfile
from collections.abc import Iterator


def extract(archive: pathlib.Path, folder: pathlib.Path) -> None:
    with tarfile.open(archive) as packed:
        packed.extractall(folder, without_ballast(packed, folder))


def without_ballast(packed: tarfile.TarFile, folder: pathlib.Path) -> Iterator[tarfile.TarInfo]:
    """A broker's ballast is reserved as the broker does it. To write its zeros would take most of a test's time."""
    for member in packed:
        if pathlib.PurePath(member.name).name == "milena.ballast":
            with (folder / member.name).open("wb") as ballast:
                os.posix_fallocate(ballast.fileno(), 0, member.size)
        else:
            yield member
