# suite: metrics, part cluster, beside others
"""docs/reference/metrics.md says what a broker with every feature exports. `UPDATE_DOCS=1` rewrites the page."""

import os
import re

import pytest
from harness import tiers
from harness.broker import KIND, REPO, Broker, free_port
from harness.certificates import Authority
from harness.cluster import Cluster
from harness.mirrors import Mirror
from harness.monitoring import get, scrape, tool, with_http
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka needs an exporter for that")

PAGE = REPO / "docs/reference/metrics.md"
HEAD = """# Metrics

<!-- Generated from a broker's help texts: UPDATE_DOCS=1 tests/run clients metrics -->

[Monitoring](../monitoring.md) says how to scrape them, and what to alert on. Labels stand in braces. With several data
directories, the metrics of disks also have the label `logDirectory`.
"""
# The first metric of each section.
HEADINGS = {
    "kafka_server_kafkaserver_brokerstate": "Broker and replicas",
    "kafka_controller_kafkacontroller_activecontrollercount": "Cluster",
    "kafka_server_brokertopicmetrics_messagesin_total": "Traffic and requests",
    "milena_quota_throttles_total": "Quotas, users and connections",
    "kafka_cluster_partition_underminisr": "Partitions",
    "kafka_server_transaction_coordinator_metrics_transactional_id_count": "Transactions",
    "kafka_consumergroup_current_offset": "Consumer groups",
    "kafka_server_sharegroupmetrics_recordacknowledgements_total": "Share groups",
    "milena_mirror_lag_records": "Mirrors",
    "kafka_server_brokertopicmetrics_remotecopybytes_total": "Tiered storage",
    "milena_schema_versions": "Schemas",
    "kafka_log_logmanager_offlinelogdirectorycount": "Disks",
    "kafka_log_logcleaner_cleaner_recopy_percent": "Log cleaner",
    "kafka_server_raftmetrics_current_leader": "Raft and connections between nodes",
    "process_resident_memory_bytes": "Process",
}
# Their samples need trouble, or clients that stay. The labels are theirs.
RARE = {
    "milena_quota_used_ratio": "quota,user,client_id,ip",
    "milena_sharegroup_(stuck_key_records|kept_bytes)": "group,topic,partition",
    "milena_schema_violations_total|.*_failed(produce|fetch)requests_total": "topic",
    "kafka_server_(produce|fetch|request)_(byte_rate|request_time|throttle_time)": "user,client_id",
    "milena_tier_disk_full_in_seconds|milena_verified_timestamp_seconds": "",
}


def families(broker, query=""):
    """The help and the labels of each family, in the order of the broker. Labels are None while they are unknown."""
    found = {}
    helps, samples = get(broker, f"/metrics{query}"), scrape([broker], f"/metrics{query}")
    for name, text in re.findall(r"(?m)^# HELP (\S+) (.*)", helps):
        seen = samples[name] + samples[f"{name}_count"] * (f"{name} histogram" in helps)
        rare = [labels for pattern, labels in RARE.items() if re.fullmatch(pattern, name)]
        labels = [",".join(max((labels for labels, _ in seen), key=len))] if seen else []
        found[name] = (text, [*rare, *labels, None][0])
    return found


def line(name, text, labels):
    return f"- `{name}{{{labels}}}`: {text}\n" if labels else f"- `{name}`: {text}\n"


def render(broker):
    ours, confluent = families(broker), families(broker, "?names=confluent")
    without_samples = [name for name, (_, labels) in ours.items() if labels is None]
    assert not without_samples and set(HEADINGS) <= set(ours), (without_samples, set(HEADINGS) - set(ours))
    page = HEAD
    for name, family in ours.items():
        if name in HEADINGS:
            page += f"\n## {HEADINGS[name]}\n\n"
        page += line(name, *family)
    page += "\n## Only with `names=confluent`\n\n"
    respelled = "kafka_server_raft_metrics_|.*(persec|idlepercent|oneminuterate)$"
    others = {name: it for name, it in confluent.items() if name not in ours and not re.match(respelled, name)}
    return page + "".join(line(name, *family) for name, family in others.items())


def test_page_has_each_metric_with_its_help(tmp_path):
    settings = {"broker.rack": "a", "ssl.keystore.location": Authority(tmp_path).issue("broker")}
    settings |= {"milena.budget.bytes": "t*:1000000000", "milena.tier.backup": "true"}
    settings |= {"milena.registry.listener": f"127.0.0.1:{free_port(1)}"} | tiers.in_folder(tmp_path / "store")
    cluster = Cluster(tmp_path, settings, count=1)
    broker = with_http(cluster.brokers[1])
    encrypted = f",SSL://127.0.0.1:{free_port(1)}"
    for name in ("listeners", "advertised.listeners"):
        broker.settings[name] += encrypted
    (tmp_path / "t.avsc").write_text('"string"')
    with Broker(tmp_path / "source") as source, cluster:
        tool(source, "topic create followed")
        Mirror(broker).create(source.address)
        tool(broker, "topic create t")
        tool(broker, "config alter group queue --set share.auto.offset.reset=earliest")
        tool(broker, "produce t", stdin="one\ntwo\n")
        tool(broker, "consume t -n 1 --from-beginning --group readers")
        tool(broker, "consume t -n 1 --share-group queue")
        tool(broker, f"schema register t-value {tmp_path}/t.avsc")
        page = until(lambda: render(broker), "all metrics have samples", ignoring=(AssertionError,))
        if os.environ.get("UPDATE_DOCS"):
            PAGE.write_text(page)
        assert PAGE.read_text() == page
    # A family that needs a further feature needs it here too.
    code = "".join(path.read_text() for path in REPO.glob("crates/monitoring/src/http/**/*.rs"))
    named = set(re.findall(r'"((?:milena|kafka|process)_\w*[a-z])"', re.sub(r"(?s)#\[cfg\(test\)\].*?\n}\n", "", code)))
    assert {name for name in named if f"`{name}" not in page and "idlepercent" not in name} == set()
