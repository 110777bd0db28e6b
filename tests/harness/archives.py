"""Unpacks the archives of this repository."""

import pathlib
import tarfile


def extract(archive: pathlib.Path, folder: pathlib.Path) -> None:
    with tarfile.open(archive) as packed:
        packed.extractall(folder)
