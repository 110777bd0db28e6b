"""The level of a cluster, as clients and its directories show it."""

import re

from harness.broker import Broker
from harness.inventory import differences
from harness.monitoring import milena_json
from harness.waiting import until
from harness.wire import Peer

# A node serves only at this level or above.
FLOOR = 14
RAISED = "level raised to the floor"
MANUAL = {"milena.upgrade.finalize": "manual"}


def features(broker: Broker) -> dict[str, int]:
    """Kafka's finalized features."""
    with Peer(broker.address) as peer:
        answer = peer.ask("ApiVersions", 4, client_software_name="tests", client_software_version="1")
    return {it["name"]: it["max_version_level"] for it in answer["finalized_features"]}


def level(broker: Broker) -> int:
    return milena_json(broker, "cluster", "upgrade", "status")["level"]


def stored_level(node: Broker) -> int:
    """What keeps earlier releases from the node's directory."""
    return level_in((node.data / "meta.properties").read_text())


def level_in(meta_properties: str) -> int:
    found = re.search(r"(?m)^milena\.level=(\d+)$", meta_properties)
    return int(found[1]) if found else 1


def refusal(node: Broker) -> str:
    """What a start says that must fail, and leave the records, the level and the mark of an orderly stop alone."""

    def contents() -> dict[str, bytes]:
        patterns = ("meta.properties", ".kafka_cleanshutdown", "*-[0-9]*/*.log")
        return {str(file): file.read_bytes() for it in patterns for file in node.data.glob(it)}

    def said() -> str:
        return node.log.read_bytes()[node.log_end :].decode()

    before = contents()
    node.launch()
    try:
        until(lambda: not node.alive() or "Kafka Server started" in said(), said)
    finally:
        if node.alive():
            node.kill()
    assert node.process.returncode == 1, node.log.read_text()
    assert differences(before, contents()) == []
    words = said()
    node.log_end = node.log.stat().st_size
    assert RAISED not in words
    return words
