# suite: aarch64, needs aarch64, needs packaging, alone, full only, 60 s
"""The binary for Linux on aarch64 (tests/lib/cross.sh), run under qemu-user, and its packages."""

import contextlib
import os
import re
import shlex
import signal
import subprocess

import pytest
from confluent_kafka import Producer
from harness.broker import CACHE, REPO, Broker
from harness.cluster import MILENA, Cluster

BINARY = CACHE / "aarch64/milena"
EMULATED = CACHE / "aarch64/emulated/milena"
# Unoptimised code under emulation cannot keep up with the default heartbeats and elections.
PATIENT = {
    "broker.heartbeat.interval.ms": "2000",
    "broker.session.timeout.ms": "20000",
    "controller.quorum.election.timeout.ms": "10000",
}
LIGHT_LOAD = ("--every", "200ms", "--request-timeout", "15s", "--patience", "120s")


def run(*command, text="", **environment):
    done = subprocess.run(
        command, input=text, env={**os.environ, **environment}, capture_output=True, text=True, timeout=600, check=False
    )
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("broker"), kind="milena", binary=EMULATED) as running:
        yield running


def test_first_messages_of_the_readme(broker):
    at = ("-b", broker.address)
    run(EMULATED, "topic", "create", "greetings", "--partitions", "3", *at)
    run(EMULATED, "produce", "greetings", *at, text="hello\n")
    assert run(EMULATED, "consume", "greetings", "--from-beginning", "--exit-at-end", *at) == "hello\n"


@pytest.mark.parametrize("codec", ["gzip", "snappy", "lz4", "zstd"])
def test_checksums_and_codecs_agree_with_a_client_on_another_processor(broker, codec):
    """Both have code of their own for each processor, so a mistake would not show between two copies of the binary."""
    values = [f"{number} {'x' * number}" for number in range(300)]
    producer = Producer({"bootstrap.servers": broker.address, "compression.type": codec, "linger.ms": 100})
    for value in values:
        producer.produce(codec, value, partition=0)
    assert producer.flush(60) == 0
    read = run(EMULATED, "consume", codec, "--from-beginning", "--exit-at-end", "-b", broker.address)
    assert read.splitlines() == values


def test_drill_that_kills_a_leader_loses_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr("harness.broker.START_PATIENCE", 180.0)
    # The drill itself runs natively: emulated, its probes would take the CPU from the brokers.
    with Cluster(tmp_path, PATIENT, kind="milena", binary=EMULATED) as cluster:
        for broker in cluster.brokers.values():
            pid_file = broker.directory / "pid"
            pid_file.write_text(str(broker.pid))
            command = f"{shlex.join(broker.milena_command())} >>{shlex.quote(str(broker.log))} 2>&1"
            (broker.directory / "start").write_text(f"{command} &\necho $! >{shlex.quote(str(pid_file))}\n")
        home = f"{tmp_path}/broker-{{id}}"
        try:
            brokers = ("-b", cluster.bootstrap, "--pid-file", f"{home}/pid", "--start-command", f"sh '{home}/start'")
            report = run(MILENA, "drill", "kill-leader", *LIGHT_LOAD, *brokers)
        finally:
            restarted = {int((it.directory / "pid").read_text()) for it in cluster.brokers.values()}
            restarted -= {it.pid for it in cluster.brokers.values()}
            for pid in restarted:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
    print(report)
    assert len(restarted) == 1


def test_packages_name_the_processor_and_hold_the_tools(tmp_path):
    run(REPO / "deploy/packages/build", tmp_path, ARCH="aarch64", BINARY=str(BINARY))
    (deb,), (rpm,), (_,) = (tmp_path.glob(name) for name in ("*.deb", "*.rpm", "milena-*-linux-aarch64"))
    assert run("dpkg-deb", "--field", deb, "Architecture") == "arm64\n"
    assert run("rpm", "--query", "--package", "--queryformat", "%{ARCH}", rpm) == "aarch64"
    for files in run("dpkg-deb", "--contents", deb), run("rpm", "--query", "--package", "--list", rpm):
        assert "/usr/lib/milena/bin/kafka-topics.sh" in files


def test_binary_can_be_loaded_by_kernels_with_pages_of_64_kib():
    headers = run("aarch64-linux-gnu-readelf", "--program-headers", "--wide", BINARY)
    assert set(re.findall(r"^ +LOAD .* (0x\w+)$", headers, re.MULTILINE)) == {"0x10000"}
