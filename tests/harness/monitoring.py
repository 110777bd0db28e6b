"""Looks at Milena as an operator does: by its HTTP port and its command line."""

import json
import re
import subprocess
import urllib.error
import urllib.request
from collections import defaultdict
from typing import Any

from harness.broker import MILENA, Broker, free_port
from harness.cluster import Cluster
from harness.commands import run

# Settings with which a pause of a busy test machine fences no broker.
PATIENT = {"broker.session.timeout.ms": "2000", "replica.lag.time.max.ms": "10000"}

# Labels and value of each sample, by name.
Samples = dict[str, list[tuple[dict[str, str], float]]]


def with_http(broker: Broker) -> Broker:
    broker.settings["milena.http.listener"] = f"127.0.0.1:{free_port(1)}"
    return broker


def all_with_http(cluster: Cluster) -> Cluster:
    for broker in cluster.brokers.values():
        with_http(broker)
    return cluster


def get(broker: Broker, path: str) -> str:
    with urllib.request.urlopen(f"http://{broker.settings['milena.http.listener']}{path}", timeout=30) as page:
        return page.read().decode()


def answers(broker: Broker, path: str) -> bool:
    try:
        return bool(get(broker, path))
    except urllib.error.HTTPError:
        return False


def scrape(brokers: list[Broker], path: str = "/metrics") -> Samples:
    """Fails for a page with the same series twice, which Prometheus would refuse."""
    samples: Samples = defaultdict(list)
    for broker in brokers:
        lines = [line.rsplit(" ", 1) for line in get(broker, path).split("\n") if line and not line.startswith("#")]
        assert len({series for series, _ in lines}) == len(lines)
        for series, value in lines:
            name, _, labels = series.partition("{")
            samples[name].append((dict(re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', labels)), float(value)))
    return samples


def values(samples: Samples, name: str, **labels: str) -> list[float]:
    return [value for found, value in samples[name] if labels.items() <= found.items()]


def metric(broker: Broker, name: str) -> float:
    """The value of the series that is written exactly so."""
    return float(re.findall(rf"(?m)^{re.escape(name)} (\S+)$", get(broker, "/metrics"))[0])


def milena(broker: Broker, *words: object, code: int | None = 0, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Runs a command, which must end with `code` unless that is None."""
    return run(MILENA, *words, "--bootstrap-server", broker.address, code=code, stdin=stdin)


def tool(broker: Broker, line: str, stdin: str = "") -> str:
    """The standard output of a command that must succeed."""
    return milena(broker, *line.split(), stdin=stdin).stdout


def milena_json(broker: Broker, *words: object, code: int | None = 0) -> Any:
    return json.loads(milena(broker, *words, "--format", "json", code=code).stdout)


def findings(broker: Broker, check: str | None = None) -> list[dict[str, Any]]:
    """What the doctor finds, or only one of its checks."""
    return [it for it in milena_json(broker, "doctor", code=None)["findings"] if check in (None, it["check"])]


def problems(broker: Broker) -> dict[str, str]:
    """The doctor's problems, by the names of their checks."""
    return {it["check"]: it["problem"] for it in findings(broker)}
