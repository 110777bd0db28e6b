"""Restarts, more and fewer brokers, a lost volume, and the removal of a release."""

import json
import time

from harness.chart import CHART
from harness.waiting import until


def replicas(space):
    return {it["id"]: it["replicas"] for it in space.describe()["brokers"]}


def evict(space, pod, **options):
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
    path = f"/api/v1/namespaces/{space.name}/pods/{pod}/eviction"
    return space.kubectl("create", "--raw", path, "-f-", stdin=eviction, **options)


def await_successors(space, old, *pods):
    def are_new(uids):
        return all(uids.get(it, old[it]) != old[it] for it in pods)

    until(lambda: space.uids("pods"), f"{pods} are replaced", meets=are_new, every=2)
    space.kubectl("wait", "--for=condition=Ready", "--timeout=3m", "pod", *pods)
    space.settle()


def a_restart_holds_no_default_client_for_two_seconds(space):
    space.install(settings={})
    with space.load(settings=()) as outcomes:
        space.kubectl("rollout", "restart", "statefulset/shop-kafka")
        space.settle()
        until(lambda: space.describe()["leader_skew_percent"] < 5, "leaderships return", every=2)
        # Clients must also write to the last broker.
        time.sleep(5)
    waits = [wait for it in outcomes.values() for wait in it["longest_ms"].values()]
    assert len(waits) == 6 and max(waits) <= 2000 and not outcomes["java"]["listing_errors"], outcomes


def three_brokers_grow_to_five_and_shrink_to_three(space):
    space.install()
    first = space.uids("pods")
    with space.load() as outcomes:
        # The first request for all topics creates __consumer_offsets.
        before = until(lambda: replicas(space), meets=lambda it: it[0] > 12)
        space.upgrade(replicas=5)
        until(lambda: replicas(space), "new brokers take replicas", meets=lambda it: it[3] and it[4], every=2)

        space.milena("topic", "create", "wide", "--replication-factor=4")
        space.upgrade(replicas=3, fails=True)
        assert "cannot be emptied: wide-0" in space.kubectl("logs", "job/shop-kafka-drain")
        brokers = json.loads(space.milena("cluster", "balance", "--format=json"))["brokers"]
        assert len(space.uids("pods")) == 5 and not any("drain" in it["state"] for it in brokers), brokers
        space.milena("topic", "delete", "wide", "--purge")

        space.upgrade(replicas=3)
        assert replicas(space) == before
        assert "from or to 1" in space.upgrade(replicas=1, fails=True)

        space.upgrade(replicas=4)
        until(lambda: replicas(space)[3], "the broker on a kept volume takes replicas again", every=2)
        space.helm("rollback", "shop")
        assert replicas(space) == before
    assert first.items() <= space.uids("pods").items(), "a broker was restarted"
    space.assert_kept(outcomes)


def syncs_without_helm_install_and_shrink(space):
    account = {"serviceAccount": {"create": True}}
    assert space.sync(replicas=4, **account) is None
    space.milena("topic", "create", "lone", "--partitions=4", "--replication-factor=1", "-cmin.insync.replicas=1")
    assert replicas(space)[3] == 1
    assert "from or to 1" in space.sync(replicas=1)
    assert "does not answer" in space.sync(replicas=3, securitySecret="missing")
    assert space.sync(replicas=3, **account) is None
    left = replicas(space)
    assert sorted(left) == [0, 1, 2] and sum(left.values()) == 4, left


def records_outlive_evictions_a_lost_volume_and_an_uninstall(space):
    space.install(settings={"milena.restart.delay.ms": 5000})
    cluster_id = space.describe()["cluster_id"]
    with space.load() as outcomes:
        old = space.uids("pods")
        until(lambda: evict(space, "shop-kafka-1"), "the budget allows one eviction", ignoring=AssertionError, every=2)
        assert "disruption budget" in evict(space, "shop-kafka-2", fails=True)
        await_successors(space, old, "shop-kafka-1")

        old, both = space.uids("pods"), ("shop-kafka-1", "shop-kafka-2")
        space.kubectl("delete", "pod", *both)
        running = space.kubectl("get", "pods", "--field-selector=status.phase=Running", "-o", "name")
        logs = [space.kubectl("logs", it) for it in both if it in running]
        assert any("Kafka Server started" in it for it in logs), "two brokers were down at once"
        await_successors(space, old, *both)

        space.kubectl("set", "image", "pod/shop-kafka-0", "kafka=localhost/missing")
        until(lambda: "waiting" in space.get("pod/shop-kafka-0")["status"]["containerStatuses"][0]["state"], every=1)
        assert "shop-kafka-0 does not run" in space.helm("upgrade", "shop", CHART, "--reuse-values", fails=True)

        old, claims = space.uids("pods"), space.uids("pvc")
        space.kubectl("delete", "pvc", "data-shop-kafka-0", "--wait=false")
        space.kubectl("delete", "pod", "shop-kafka-0")
        await_successors(space, old, "shop-kafka-0")
        assert space.uids("pvc")["data-shop-kafka-0"] != claims["data-shop-kafka-0"]
        assert sorted(it["id"] for it in space.describe()["quorum"]["members"] if it["voter"]) == [0, 1, 2]
    space.helm("uninstall", "shop")
    until(lambda: not space.uids("pods"), "the pods end", within=60, every=2)
    space.install(settings={})
    assert space.describe()["cluster_id"] == cluster_id
    space.assert_kept(outcomes)
