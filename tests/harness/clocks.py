"""Gives a broker a wall clock of its own, with libfaketime."""

import glob
import pathlib

FAKETIME = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")


def shifted_by(shift: pathlib.Path) -> list[str]:
    """The words before a command whose clock is off by what the file says at the time, such as `+3h`."""
    faked = [f"LD_PRELOAD={FAKETIME[0]}", f"FAKETIME_TIMESTAMP_FILE={shift}", "FAKETIME_CACHE_DURATION=1"]
    return ["env", *faked, "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1"]
