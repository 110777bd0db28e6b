# suite: incidents, part cluster, beside others, covers monitoring
"""What health, doctor, events, balancer and console say while something is wrong, and while nothing is."""

import html
import os
import re
import shutil
import subprocess

import pytest
from confluent_kafka import Consumer, Producer
from harness.broker import KIND, Broker
from harness.cluster import Cluster, Isolated
from harness.monitoring import PATIENT, all_with_http, answers, get, milena, milena_json, scrape, with_http
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="the tools are Milena's")


def page(broker, path):
    return " ".join(html.unescape(re.sub("<[^>]*>", " ", get(broker, f"/console/{path}"))).split())


def shows(broker, path, *words):
    until(lambda: all(it in page(broker, path) for it in words), lambda: page(broker, path))


def findings(broker):
    found = milena_json(broker, "doctor", code=None)["findings"]
    return {it["check"]: f"{it['problem']} -> {it['fix']}" for it in found}


def finds(broker, check, words):
    until(lambda: words in findings(broker).get(check, ""), lambda: findings(broker))


def has_condition(cluster, broker, condition):
    """By the metric that the alerts use. The first three nodes vote."""

    def reported():
        samples = scrape([cluster.brokers[it] for it in (1, 2, 3)])["milena_broker_condition"]
        return sorted((int(labels["id"]), labels["condition"]) for labels, _ in samples)

    until(lambda: reported() == [(1, "up"), (2, "up"), (3, "up"), (broker, condition)], reported)


def four_brokers(directory, settings):
    """Of which the last does not vote."""
    cluster = all_with_http(Cluster(directory, {**PATIENT, **settings}, count=4))
    for broker in cluster.brokers.values():
        broker.settings["controller.quorum.voters"] = broker.settings["controller.quorum.voters"].rsplit(",", 1)[0]
    last = cluster.brokers[4]
    last.settings |= {
        "process.roles": "broker",
        "listeners": f"PLAINTEXT://{last.address}",
        "milena.peer.listener": f"127.0.0.1:{last.port + 1}",
    }
    return cluster


@pytest.mark.full
def test_broker_with_a_full_disk_is_called_so_and_relieved(tmp_path):
    cluster = four_brokers(tmp_path, {"milena.balance.interval.ms": "1000"})
    asked, full = cluster.brokers[1], cluster.brokers[4]
    # The others get disks of their own too: the balancer would not fill them on a machine whose disk is 80 % full.
    for broker in cluster.brokers.values():
        broker.data.mkdir()
        mount = ["mount", "-t", "tmpfs", "-o", "size=64m" if broker is full else "size=1g", "none", broker.data]
        if subprocess.run(mount, capture_output=True, check=False).returncode != 0:
            pytest.skip("cannot mount a small file system")
    try:
        with cluster:
            cluster.create("big", 8)
            producer = Producer({"bootstrap.servers": cluster.bootstrap})
            for number in range(80):
                producer.produce("big", os.urandom(400_000), partition=number % 8)
            assert producer.flush(60) == 0
            milena(asked, "cluster", "balance", "pause")
            (full.data / "other-file").write_bytes(bytes(shutil.disk_usage(full.data).free - 100_000))
            finds(asked, "fenced-broker", "broker 4 is fenced and leads nothing: it runs, but its disk is full")
            has_condition(cluster, 4, "disk-full")
            assert "start it" not in findings(asked)["fenced-broker"]
            assert "the disk of broker 4 is full" in milena_json(asked, "cluster", "health", code=1)["reasons"]
            assert "the disk is full" in milena(asked, "cluster", "events", "--kind", "disk").stdout
            shows(asked, "brokers", "disk full")
            milena(asked, "cluster", "balance", "resume")
            # Sooner than milena.balance.settle.ms.
            until(lambda: answers(full, "/readyz"), lambda: milena(asked, "cluster", "balance").stdout, within=90)
            assert any(4 in it["replica_nodes"] for it in cluster.partitions("big").values())
    finally:
        subprocess.run(["umount", "--lazy", *(it.data for it in cluster.brokers.values())], check=True)


def test_planned_stops_are_no_deaths_and_a_death_is_one_incident(tmp_path):
    with four_brokers(tmp_path, {}) as cluster:
        asked, last = cluster.brokers[1], cluster.brokers[4]
        cluster.create("t", assignment=[[4, 1, 2]] * 40)
        for _ in range(3):
            last.stop()
            finds(asked, "fenced-broker", "it was stopped")
            has_condition(cluster, 4, "stopped")
            unchecked = milena_json(asked, "doctor", code=1)["unchecked"]
            assert unchecked == ["broker 4: it is fenced and cannot be asked"]
            cluster.make_whole()
        assert "unsteady-node" not in findings(asked)
        cluster.wait_whole("t")
        last.kill()
        finds(asked, "fenced-broker", "its process has ended or cannot be reached -> start it")
        has_condition(cluster, 4, "down")
        shows(asked, "events", "broker 4 is fenced", "it left the ISR of 40 partitions")
        kinds = ("--kind", "fencing,isr,election")
        newest = milena_json(asked, "cluster", "events", "--incidents", *kinds)["events"][-1]
        assert newest["message"] == "broker 4 is fenced" and "it left the ISR of 40" in newest["cause"]
        shows(asked, "topic/partition?topic=t&partition=39", "broker 4 left the ISR")
        shows(asked, "events?q=t-39", "broker 4 left the ISR")
        assert "left the ISR" not in page(asked, "events?q=t-40")
        milena(asked, "cluster", "drain", "4")
        finds(asked, "fenced-broker", "is drained and no longer runs -> milena cluster unregister 4")
        has_condition(cluster, 4, "drained")
        milena(asked, "cluster", "health", "--wait")


def test_console_knows_the_voters_on_groups_as_the_probe_does(tmp_path):
    settings = {**PATIENT, "min.insync.replicas": "1"}
    with all_with_http(Isolated(tmp_path, settings, brokers=3, controllers=1)) as cluster:
        asked, other = cluster.brokers[1], cluster.brokers[2]
        cluster.create("t")
        shows(asked, "broker?broker=2", "If this broker stops: nothing breaks")
        cluster.brokers[3].stop()
        shows(asked, "broker?broker=2", "If this broker stops: all groups, commits and transactions stop")
        assert not answers(other, "/safe-to-stop") and not answers(other, "/safe-to-stop?ignore=readiness")


@pytest.fixture(scope="module")
def single(tmp_path_factory):
    settings = {"group.initial.rebalance.delay.ms": "0"}
    with with_http(Broker(tmp_path_factory.mktemp("broker"), settings)) as running:
        yield running


def member(broker, group, topic):
    """A consumer that has read a record, and commits only when it is told to."""
    settings = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer = Consumer({"bootstrap.servers": broker.address, **settings})
    consumer.subscribe([topic])
    assert consumer.poll(60).error() is None
    return consumer


def test_lag_of_a_reader_without_commit_is_unknown_and_that_of_an_empty_partition_is_not(single, topic):
    milena(single, "topic", "create", topic, "--partitions", "2")
    milena(single, "produce", topic, "--partition", "0", stdin="only\n")
    consumer = member(single, "ledger", topic)
    try:
        assert milena_json(single, "group", "describe", "ledger")[0]["lag"] is None
        assert "Lag –" in page(single, "group?group=ledger")
        assert "ledger" in page(single, f"topic/groups?topic={topic}")
        consumer.commit(asynchronous=False)
        assert milena_json(single, "group", "describe", "ledger")[0]["lag"] == 0
        assert "Lag 0 " in page(single, "group?group=ledger")
    finally:
        consumer.close()


def test_stuck_group_comes_before_an_abandoned_one_that_is_further_behind(single, topic):
    producer = Producer({"bootstrap.servers": single.address})
    for group, timestamp in ("abandoned", 1_000), ("stuck", 1_700_000_000_000):
        for _ in range(2):
            producer.produce(f"{topic}-{group}", "x", partition=0, timestamp=timestamp)
    assert producer.flush(60) == 0
    abandoned, stuck = (member(single, group, f"{topic}-{group}") for group in ("abandoned", "stuck"))
    try:
        for consumer in abandoned, stuck:
            consumer.commit(asynchronous=False)
        abandoned.close()
        groups = page(single, "").split("Groups that are behind")[1]
        assert groups.index("stuck") < groups.index("abandoned")
    finally:
        stuck.close()


def test_first_view_of_the_load_has_a_past_burst_and_its_partition(single, topic):
    milena(single, "topic", "create", topic, "--partitions", "6")
    milena(single, "produce", topic, "--partition", "2", stdin=f"{'x' * 1000}\n" * 500)
    text = page(single, "load")
    assert re.search(r"Records in [1-9]", text), text
    assert re.search(rf"Busiest partitions .*? broker start {topic}-2 [1-9]", text), text
    assert re.search(r"Busiest brokers .*? Broker \d+ [1-9]", text), text
