"""A Prometheus server that scrapes brokers and evaluates the shipped alerts, with seconds in place of minutes."""

import contextlib
import json
import re
import shutil
import subprocess
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness.broker import CACHE, REPO, Broker, free_port
from harness.waiting import until

RULES = REPO / "deploy/monitoring/alerts.yml"


def program(name: str) -> str | Path:
    return shutil.which(name) or CACHE / "promtool/usr/bin" / name


def quick_rules() -> str:
    """Only times change: how long a fault must last, how far a rule looks back or ahead, and the ages of backups."""
    rules = re.sub(r"for: \w+", "for: 1s", RULES.read_text())
    rules = re.sub(r"(?<!kafka_broker_info)\[\d+[mhd]\]", "[15s]", rules)
    rules = re.sub(r"(< 0\) <) \d+ \* \d+", r"\1 10", rules)
    rules = re.sub(r"offset \d+[mh]", "offset 15s", rules)
    return re.sub(r"((?:backup_age|oldest_pending)_seconds >) \d+", r"\1 8", rules)


class Prometheus:
    def __init__(self, address: str) -> None:
        self.address = address

    def query(self, expression: str) -> list[Any]:
        url = f"http://{self.address}/api/v1/query?{urllib.parse.urlencode({'query': expression})}"
        with urllib.request.urlopen(url, timeout=30) as answer:
            return list(json.load(answer)["data"]["result"])

    def firing(self) -> set[str]:
        return {it["metric"]["alertname"] for it in self.query('ALERTS{alertstate="firing"}')}

    def fires(self, *alerts: str) -> None:
        """Until each has fired, not necessarily at the same time."""
        seen: set[str] = set()
        until(lambda: seen.update(self.firing()) or seen, f"{alerts} must fire", meets=lambda it: it >= set(alerts))

    def rests(self) -> None:
        """Until no alert fires or is pending, while all brokers answer."""
        until(lambda: self.query("ALERTS or up == 0"), "all alerts must end", meets=lambda it: not it)


@contextlib.contextmanager
def watching(directory: Path, *brokers: Broker) -> Iterator[Prometheus]:
    """No alert fires at the beginning, and all must end with the block."""
    home, server = directory / "prometheus", Prometheus(f"127.0.0.1:{free_port(1)}")
    home.mkdir()
    (home / "alerts.yml").write_text(quick_rules())
    shipped = RULES.with_name("prometheus.yml").read_text().replace("15s", "1s")
    targets = json.dumps([it.settings["milena.http.listener"] for it in brokers])
    (home / "prometheus.yml").write_text(re.sub(r"targets: .*", f"targets: {targets}", shipped))
    command = [program("prometheus"), "--config.file=prometheus.yml", f"--web.listen-address={server.address}"]
    with (
        (home / "log").open("wb") as log,
        subprocess.Popen([*command, "--storage.tsdb.path=data"], cwd=home, stderr=log) as process,
    ):
        try:
            until(lambda: len(server.query("count_over_time(up[1m]) > 2")) == len(brokers), ignoring=OSError)
            server.rests()
            yield server
            server.rests()
        finally:
            process.kill()
