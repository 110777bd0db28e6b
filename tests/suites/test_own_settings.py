# suite: own-settings, part security, beside others, covers config metadata admin
"""Every way to set something below `milena.` checks its name and its value, and takes sizes and times with units."""

import shlex
import shutil

import pytest
from confluent_kafka.admin import AdminClient, ConfigEntry, ConfigResource
from confluent_kafka.admin._config import AlterConfigOpType
from harness import chart
from harness.broker import KIND, Broker
from harness.cluster import Cluster
from harness.drivers import BY_NAME
from harness.monitoring import PATIENT, milena, milena_json, tool
from harness.releases import BELOW_FLOOR, released

pytestmark = pytest.mark.skipif(KIND == "apache", reason="these settings are Milena's")

# Release 0.11.0 stored every name and value.
MISTAKES = {"milena.budget.byte": "shop-:1GiB", "milena.budget.connections": "Group:/shop:5,bob:7,a:1;b:2"}


@pytest.fixture
def broker(tmp_path):
    with Broker(tmp_path) as running:
        yield running


def described(broker, *entity):
    return {it["name"]: it["value"] for it in milena_json(broker, "config", "describe", *entity)}


def ineffective(broker):
    return [it for it in milena_json(broker, "doctor", code=None)["findings"] if it["check"] == "ineffective-setting"]


@pytest.mark.filterwarnings("ignore:alter_configs")
@pytest.mark.parametrize("is_incremental", [True, False])
def test_both_requests_check_brokers_topics_and_groups(broker, is_incremental):
    tool(broker, "topic create t")
    admin = AdminClient({"bootstrap.servers": broker.address})

    def alter(kind, resource, name, value):
        if is_incremental:
            entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
            futures = admin.incremental_alter_configs([ConfigResource(kind, resource, incremental_configs=[entry])])
        else:
            futures = admin.alter_configs([ConfigResource(kind, resource, set_config={name: value})])
        (future,) = futures.values()
        return future.exception(30)

    for kind, resource, name, typed, stored in [
        ("broker", "1", "milena.budget.bytes", "a:200Gi,b:200GB", "a:200GiB,b:200000000000"),
        ("broker", "1", "milena.undo.ms", "7d", "604800000"),
        ("topic", "t", "milena.tier.max.delay.ms", "1h30m", "5400000"),
        ("group", "g", "milena.share.redelivery.backoff.ms", "5s", "5000"),
    ]:
        assert alter(kind, resource, name, typed) is None
        assert name[:-1] in str(alter(kind, resource, name[:-1], stored))
        assert "such as" in str(alter(kind, resource, name, typed + "x"))
        assert described(broker, kind, resource)[name] == stored
    assert "a group has no budget" in str(alter("broker", "1", "milena.budget.connections", "Group:/shop:5"))
    assert "set it on a topic" in str(alter("broker", "1", "milena.protected", "true"))
    assert "Not a number" in str(alter("topic", "t", "retention.ms", "7d"))
    assert alter("broker", "1", "setting.of.a.plugin", "1") is None


def test_java_creates_and_alters_a_topic_with_units(broker):
    java, name = BY_NAME["java"], "milena.tier.max.delay.ms"
    assert "milena.protect" in java.attempt("create", broker.address, "t", 1, "milena.protect=true")[1]
    java.run("create", broker.address, "t", 1, f"{name}=2m")
    assert described(broker, "topic", "t")[name] == "120000"
    java.run("alter", broker.address, "t", f"{name}=1d")
    assert described(broker, "topic", "t")[name] == "86400000"


def test_tools_append_and_subtract_with_units(broker):
    words = ["kafka-configs", "--alter", "--broker-defaults", "--add-config"]
    assert "did you mean milena.budget.bytes?" in milena(broker, *words, "milena.budget.byte=a:1", code=1).stderr
    milena(broker, *words, "milena.budget.bytes=a:1Gi")
    tool(broker, "config alter broker default --append milena.budget.bytes=b:2G,c:1024MiB")
    tool(broker, "config alter broker default --subtract milena.budget.bytes=a:1Gi,c:1024Mi")
    assert described(broker, "broker", "default")["milena.budget.bytes"] == "b:2000000000"


def test_apply_sees_no_change_in_a_time_with_a_unit(broker, tmp_path):
    topic = "{apiVersion: kafka.strimzi.io/v1, kind: KafkaTopic, metadata: {name: t}, spec: {config: {%s: 5m}}}"
    (file := tmp_path / "topic.yaml").write_text(topic % "milena.tier.max.dely.ms")
    assert "milena.tier.max.dely.ms" in milena(broker, "apply", file, code=1).stderr
    file.write_text(topic % "milena.tier.max.delay.ms")
    milena(broker, "apply", file)
    assert described(broker, "topic", "t")["milena.tier.max.delay.ms"] == "300000"
    assert "milena.tier" not in milena(broker, "apply", file, "--dry-run").stdout


def test_broker_starts_with_a_mistake_and_names_it(tmp_path):
    with Broker(tmp_path, MISTAKES | {"milena.undo.ms": "2d"}) as broker:
        problems = [it["problem"].removeprefix("on broker 1, ") for it in ineffective(broker)]
        assert [it.split()[0] for it in problems] == list(MISTAKES)
        assert all(it in broker.log.read_text() for it in problems)
        settings = described(broker, "broker", "1")
        assert settings["milena.undo.ms"] == "172800000" and "milena.budget.byte" not in settings


@pytest.mark.full
def test_doctor_names_a_bound_that_only_one_broker_has(tmp_path):
    with Cluster(tmp_path, PATIENT) as cluster:
        cluster.wait_all_alive()
        tool(cluster.brokers[1], "config alter broker 1 --set milena.budget.partitions=*:5")
        findings = milena_json(cluster.brokers[1], "doctor", code=None)["findings"]
        (problem,) = [it["problem"] for it in findings if it["check"] == "different-settings"]
        assert problem.startswith("milena.budget.partitions differs") and problem.endswith("*:5 on 1")


@pytest.mark.skipif(not shutil.which(chart.HELM), reason="needs Helm")
def test_chart_passes_units_on():
    variables = chart.container_of(chart.render(settings={"milena.budget.bytes": "shop-:200Gi"}))["env"]
    assert {"name": "KAFKA_MILENA_BUDGET_BYTES", "value": "shop-:200Gi"} in variables


@pytest.mark.full
def test_mistakes_of_an_earlier_release_are_found(tmp_path):
    broker = Broker(tmp_path)
    broker.binary = released(BELOW_FLOOR)
    with broker:
        for name, value in MISTAKES.items():
            tool(broker, f"config alter broker default --set {name}={value}")
        broker.stop()
        broker.binary = None
        broker.start()
        assert "milena.budget.byte" not in described(broker, "broker", "default")
        tool(broker, "config alter broker default --set milena.budget.topic.max.retention.ms=*:1d")
        for finding in ineffective(broker):
            milena(broker, *shlex.split(finding["fix"].removesuffix(", and set what was meant"))[1:])
        assert ineffective(broker) == []
        assert described(broker, "broker", "default")["milena.budget.connections"] == "bob:7"
        assert "retention.ms is 86400000" in milena(broker, "topic", "create", "t", code=1).stderr
