"""Runs `milena cluster recover` as an operator does."""

import subprocess

from harness.broker import MILENA, Broker


def recover(broker: Broker, *flags: str, answer: str = "yes", code: int = 0) -> str:
    command = [MILENA, "cluster", "recover", *flags, str(broker.data)]
    done = subprocess.run(command, input=answer, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr
