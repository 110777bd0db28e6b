"""Three brokers by docker-compose.yml, by deploy/protected.yml, and by what Apache Kafka's own example says."""

import contextlib
import json
import os
import pathlib
import socket
import time
import urllib.request

from client import NOT_YET, Load, metadata, read_all, round_trip
from engine import REPO
from harness.waiting import until

HERE = pathlib.Path(__file__).resolve().parent
OURS = "localhost:19092,localhost:29092,localhost:39092"
APACHE = "localhost:29092,localhost:39092,localhost:49092"
TOPICS = "/opt/kafka/bin/kafka-topics.sh"
INSIDE = ["--bootstrap-server", "localhost:9092"]


class Cluster:
    """The services kafka-1 to kafka-3 of a compose file."""

    def __init__(self, engine, *files):
        self.engine = engine
        os.environ.setdefault("IMAGE", "milena")
        self.base = ["-p", "milena-test", *(word for file in files for word in ("-f", str(file)))]

    def compose(self, *arguments):
        return self.engine.compose(*self.base, *arguments)

    def container(self, number):
        return self.compose("ps", "-q", f"kafka-{number}").split()[0]

    def tool(self, number, *command):
        return self.engine.docker("exec", self.container(number), *command)

    def healthy(self, number):
        name = self.container(number)
        until(lambda: self.engine.inspect(name, ".State.Health.Status") == "healthy", f"kafka-{number} is healthy", ignoring=NOT_YET)

    def logs(self):
        print(self.compose("logs", "--no-color", "--tail", "40"))


def wait_for_ports():
    """Linux also gives these two to outgoing connections, and keeps one for a minute after its connection has ended."""
    for port in (39092, 49092):
        until(lambda: socket.create_server(("127.0.0.1", port)), f"port {port} is taken", ignoring=OSError).close()


@contextlib.contextmanager
def started(engine, file, *flags, overrides=()):
    """The cluster of a compose file, healthy; gone afterwards with its volumes."""
    cluster = Cluster(engine, file, *overrides)
    cluster.compose("down", "-v")
    try:
        wait_for_ports()
        began = time.monotonic()
        cluster.compose("up", "-d", *flags)
        for number in (1, 2, 3):
            cluster.healthy(number)
        print(f"       healthy after {time.monotonic() - began:.1f} s")
        yield cluster
    except BaseException:
        cluster.logs()
        raise
    finally:
        cluster.compose("down", "-v")


def isr_sizes(brokers, topic):
    return [len(it.isrs) for it in metadata(brokers).topics[topic].partitions.values()]


def leader_of(brokers, topic):
    return metadata(brokers).topics[topic].partitions[0].leader


def console_shows_all_brokers(port):
    """It must reach the other brokers from inside its container."""
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}/console/", timeout=30) as answer:
        page = answer.read().decode()
    return "3 of 3" in page and "does not answer" not in page


def nothing_acknowledged_is_lost_when_a_broker_is_killed(engine, tree=REPO, flags=("--build",)):
    with started(engine, tree / "docker-compose.yml", *flags) as cluster:
        until(lambda: sorted(metadata(OURS).brokers) == [1, 2, 3], "all brokers are known", ignoring=NOT_YET)
        created = cluster.tool(1, TOPICS, "--create", "--topic", "orders", "--partitions", "3", "--replication-factor", "3", *INSIDE)
        assert created == "Created topic orders.", created
        until(lambda: isr_sizes(OURS, "orders") == [3, 3, 3], "all replicas are in sync", ignoring=NOT_YET)
        until(lambda: console_shows_all_brokers(29644), "the console shows all brokers", ignoring=NOT_YET)
        load = Load(OURS, "orders")
        load.send_for(2)
        victim = leader_of(OURS, "orders")
        survivors = [number for number in (1, 2, 3) if number != victim]
        # The restart policy must not bring it back by itself.
        cluster.engine.docker("update", "--restart", "no", cluster.container(victim))
        cluster.engine.docker("kill", "-s", "KILL", cluster.container(victim))
        load.send_for(5)
        load.finish()
        described = cluster.tool(survivors[0], TOPICS, "--describe", "--topic", "orders", *INSIDE)
        assert f"Leader: {victim}" not in described, described
        for number in survivors:
            cluster.healthy(number)
        assert sorted(read_all(OURS, "orders")) == sorted(load.acknowledged)
        print(f"       {len(load.acknowledged)} records acknowledged and read, broker {victim} dead")
        began = time.monotonic()
        cluster.engine.docker("start", cluster.container(victim))
        until(lambda: isr_sizes(OURS, "orders") == [3, 3, 3], "all replicas are in sync again", ignoring=NOT_YET)
        print(f"       all in sync {time.monotonic() - began:.1f} s after its restart")
        cluster.healthy(victim)
        assert sorted(read_all(OURS, "orders")) == sorted(load.acknowledged)


def each_broker_stops_in_turn_without_a_failed_record(engine):
    with started(engine, REPO / "docker-compose.yml") as cluster:
        until(lambda: sorted(metadata(OURS).brokers) == [1, 2, 3], "all brokers are known", ignoring=NOT_YET)
        cluster.tool(1, TOPICS, "--create", "--topic", "rolled", "--partitions", "6", "--replication-factor", "3", *INSIDE)
        load = Load(OURS, "rolled")
        for number in (1, 2, 3):
            load.send_for(1)
            cluster.compose("stop", f"kafka-{number}")
            load.send_for(1)
            cluster.compose("start", f"kafka-{number}")
            until(lambda: set(isr_sizes(OURS, "rolled")) == {3}, "all replicas are in sync", ignoring=NOT_YET)
            cluster.healthy(number)
        load.finish()
        assert sorted(read_all(OURS, "rolled")) == sorted(load.acknowledged)


def apache_s_own_example_runs_with_the_image_s_name_changed(engine):
    runs_with_the_image_s_name_changed(engine, "apache-combined.yml", [1, 2, 3])


def apache_s_example_of_roles_apart_runs_too(engine):
    runs_with_the_image_s_name_changed(engine, "apache-isolated.yml", [4, 5, 6])


def runs_with_the_image_s_name_changed(engine, file, ids):
    with started(engine, HERE / file) as cluster:
        until(lambda: sorted(metadata(APACHE).brokers) == ids, "all brokers are known", ignoring=NOT_YET)
        create = [TOPICS, "--create", "--topic", "t", "--partitions", "3", "--replication-factor", "3"]
        cluster.tool(2, *create, "--bootstrap-server", "kafka-3:19092")
        round_trip(APACHE, "t", 300)


def protected_brokers_are_for_their_users_alone(engine):
    with started(engine, REPO / "deploy/protected.yml") as cluster:
        admin = ["--command-config", "/mnt/shared/config/client.properties"]
        created = cluster.tool(1, "milena", "topic", "create", "orders", "-p", "3", "-b", "kafka-1:9092", *admin)
        assert created == "topic orders created", created
        assert cluster.tool(2, TOPICS, "--list", "--bootstrap-server", "kafka-3:9092", *admin) == "orders"
        cluster.tool(2, "sh", "-c", "! milena topic list -b kafka-3:9092")
        # Nothing is found, or the exit code would not be 0.
        open_ports = cluster.tool(3, "milena", "security", "check")
        assert "nodes that know milena.peer.secret" in open_ports, open_ports
        # The files stay as they are.
        cluster.compose("up", "-d")
        for number in (1, 2, 3):
            cluster.healthy(number)
        cluster.tool(1, "milena", "cluster", "health", "--wait", "-b", "kafka-2:9092", *admin)


def tiered_brokers_share_their_store(engine):
    with started(engine, REPO / "docker-compose.yml", overrides=[REPO / "deploy/tiered.yml"]) as cluster:
        until(lambda: sorted(metadata(OURS).brokers) == [1, 2, 3], "all brokers are known", ignoring=NOT_YET)
        cluster.tool(1, "milena", "topic", "create", "t", "-p", "3", "-c", "milena.tier.max.delay.ms=0")
        round_trip(OURS, "t", 300)

        def is_uploaded():
            topic = json.loads(cluster.tool(2, "milena", "tier", "status", "--format", "json"))["topics"]["t"]
            return topic["remote_bytes"] > 0 and topic["pending_bytes"] == topic["unknown_partitions"] == 0

        until(is_uploaded, "all records are uploaded", ignoring=NOT_YET)


def broker_registry_and_proxy_are_one_service(engine):
    service = Cluster(engine, REPO / "deploy/schemas.yml")
    try:
        service.compose("up", "-d")
        name = service.compose("ps", "-q", "broker").split()[0]
        until(lambda: engine.inspect(name, ".State.Health.Status") == "healthy", "it is healthy", ignoring=NOT_YET)

        def ask(url, *body):
            words = ["wget", "-qO-", "-Y", "off", "--header", "Content-Type: application/json", *body, url]
            return json.loads(engine.docker("exec", name, "busybox", *words).splitlines()[0])

        ask("http://schema-registry:8081/subjects/t-value/versions", "--post-data", json.dumps({"schema": '"int"'}))
        ask("http://rest-proxy:8082/topics/t/records", "--post-data", "7")
        found = ask("http://rest-proxy:8082/topics/t/records?follow=false")
        assert (found["value"], found["value_schema_id"]) == (7, 1), found
    finally:
        service.compose("down", "-v")


TESTS = [
    nothing_acknowledged_is_lost_when_a_broker_is_killed,
    each_broker_stops_in_turn_without_a_failed_record,
    apache_s_own_example_runs_with_the_image_s_name_changed,
    apache_s_example_of_roles_apart_runs_too,
    protected_brokers_are_for_their_users_alone,
    tiered_brokers_share_their_store,
    broker_registry_and_proxy_are_one_service,
]
