# suite: metrics, part cluster, beside others, covers monitoring reports http deploy/monitoring
"""What the broker's own metrics tell after clients have done something."""

import re
import time
import urllib.request

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from harness import wire
from harness.broker import KIND, Broker, free_port
from harness.cluster import Cluster
from harness.monitoring import milena_json, scrape, values, with_http
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka needs an exporter for that")


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    http = f"127.0.0.1:{free_port(1)}"
    with Broker(tmp_path_factory.mktemp("broker"), {"milena.http.listener": http}) as running:
        running.http = http
        yield running


def metric(broker, name, query="", **labels):
    """The value of a sample; None if there is none."""
    with urllib.request.urlopen(f"http://{broker.http}/metrics{query}", timeout=10) as page:
        lines = page.read().decode().splitlines()
    wanted = {f'{key}="{value}"' for key, value in labels.items()}
    for line in lines:
        found = re.fullmatch(rf"{name}{{(.*)}} (\S+)", line)
        if found and wanted <= set(found[1].split(",")):
            return float(found[2])
    return None


def test_lag_is_what_a_group_has_not_consumed(broker):
    producer = Producer({"bootstrap.servers": broker.address, "linger.ms": 0})
    written_ms = int(time.time() * 1000) - 90_000
    for number in range(10):
        # One batch each; the record at the committed offset is 70 seconds old.
        producer.produce("orders", str(number), partition=0, timestamp=written_ms + number * 5_000)
        assert producer.flush(10) == 0
    group = Consumer({"bootstrap.servers": broker.address, "group.id": "billing"})
    group.commit(offsets=[TopicPartition("orders", 0, 4)], asynchronous=False)
    here = {"consumergroup": "billing", "topic": "orders", "partition": 0}
    until(lambda: metric(broker, "kafka_consumergroup_lag", **here) == 6, lambda: metric(broker, "kafka_consumergroup_lag", **here))
    assert metric(broker, "kafka_consumergroup_current_offset", **here) == 4
    assert 70 <= metric(broker, "milena_consumergroup_lag_seconds", **here) < 110
    assert metric(broker, "kafka_consumergroup_group_sum_lag", group="billing") == 6
    assert metric(broker, "kafka_consumergroup_group_max_lag_seconds", group="billing") >= 70
    assert metric(broker, "milena_consumergroup_catch_up_seconds", group="billing") == float("inf")

    group.commit(offsets=[TopicPartition("orders", 0, 7)], asynchronous=False)
    until(lambda: metric(broker, "kafka_consumergroup_lag", **here) == 3, lambda: metric(broker, "kafka_consumergroup_lag", **here))
    estimate = metric(broker, "milena_consumergroup_catch_up_seconds", group="billing")
    assert 0 < estimate <= milena_json(broker, "group", "describe", "billing")[0]["catch_up_seconds"] * 1.001

    group.commit(offsets=[TopicPartition("orders", 0, 10)], asynchronous=False)
    until(lambda: metric(broker, "kafka_consumergroup_lag", **here) == 0, lambda: metric(broker, "kafka_consumergroup_lag", **here))
    assert metric(broker, "milena_consumergroup_lag_seconds", **here) == 0
    assert metric(broker, "milena_consumergroup_catch_up_seconds", group="billing") == 0
    group.close()


def lag(broker, group):
    """Records, whole hours, and whether it catches up; the same in both commands."""
    found = [*milena_json(broker, "group", "list"), *milena_json(broker, "group", "describe", group)]
    listed, described = [(it["lag"], it["lag_seconds"] // 3600, it["catches_up"]) for it in found if it["group"] == group]
    assert listed == described
    return listed


def test_lag_in_seconds_is_that_of_the_record_inside_its_batch(broker):
    hour = 3_600_000
    first = int(time.time() * 1000) - 5 * hour
    records = b"".join(wire.record(at, None, b"v", timestamp_delta=at * hour) for at in range(4))
    batch = wire.batch(codec="lz4", payload=wire.compress_lz4(records), count=4, timestamp=first, max_timestamp=first + 3 * hour)
    with wire.Peer(broker.address) as peer:
        wire.create_topic(peer, "hours")
        assert wire.produce(peer, "hours", batch)["error_code"] == 0
    member = Consumer({"bootstrap.servers": broker.address, "group.id": "member", "enable.auto.commit": False})
    member.commit(offsets=[TopicPartition("hours", 0, 2)], asynchronous=False)
    assert lag(broker, "member") == (2, 3, False)
    member.close()


def test_offsets_of_a_transaction_count_once_it_commits_and_its_marker_has_no_age(broker):
    group = Consumer({"bootstrap.servers": broker.address, "group.id": "exact"})
    producer = Producer({"bootstrap.servers": broker.address, "transactional.id": "exact"})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce("ledger", "one", partition=0, timestamp=int(time.time() * 1000) - 7_200_000)
    assert producer.flush(30) == 0
    group.commit(offsets=[TopicPartition("ledger", 0, 0)], asynchronous=False)
    producer.send_offsets_to_transaction([TopicPartition("ledger", 0, 1)], group.consumer_group_metadata(), 30)
    assert lag(broker, "exact") == (1, 2, False)
    producer.commit_transaction(30)

    def offsets():
        (it,) = milena_json(broker, "group", "describe", "exact")[0]["partitions"]
        return it["committed_offset"], it["log_end_offset"], it["lag_seconds"]

    until(lambda: offsets() == (1, 2, 0), offsets)
    assert lag(broker, "exact") == (1, 0, True)
    group.close()


def test_latencies_and_counters_have_the_names_of_dashboards(broker):
    producer = Producer({"bootstrap.servers": broker.address, "linger.ms": 0})
    for _ in range(20):
        producer.produce("payments", "one", partition=0)
        assert producer.flush(10) == 0
    median = metric(broker, "kafka_network_requestmetrics_totaltimems", request="Produce", quantile="0.50")
    assert 0 < median <= metric(broker, "kafka_network_requestmetrics_totaltimems", request="Produce", quantile="0.999") < 10_000
    count = metric(broker, "milena_request_seconds_count", request="Produce")
    assert count >= 20 and metric(broker, "milena_request_seconds_bucket", request="Produce", le="+Inf") == count
    assert metric(broker, "kafka_server_brokertopicmetrics_messagesin_total", topic="payments") == 20
    assert metric(broker, "kafka_server_brokertopicmetrics_messagesinpersec", "?names=confluent", topic="payments") == 20


def test_idle_node_of_a_cluster_serves_on_one_thread_unless_the_scheduler_is_off(tmp_path, broker):
    (cores,) = values(scrape([broker]), "milena_scheduler_threads")
    cluster = Cluster(tmp_path, count=2)
    nodes = [with_http(it) for it in cluster.brokers.values()]
    nodes[1].settings["milena.scheduler.enable"] = "false"
    with cluster:
        until(lambda: values(scrape(nodes), "milena_scheduler_threads"), meets=lambda it: it == [1, cores])
        assert {values(scrape(nodes[1:]), "milena_scheduler_threads")[0] for _ in range(10)} == {cores}
