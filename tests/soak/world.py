"""The sites, topics and applications of a run, and the comparison of a cluster with the model."""

import pathlib
import random
import time
import urllib.error

import clients
import probes
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic
from harness.share_sessions import settings_fields
from links import NameServers
from model import Bookmark, Counts, Ledger, Read, Reading, Results, Schemas, Tasks, judge_rights
from sites import GUEST_PORT, Site, expect, insist, start

HOUR_MS = "3600000"
# The topics that jobs write.
OUTPUTS = {"results": Results, "counts": Counts}
# Seconds. The markers of a transaction follow its commit, and a new leader needs a moment for its high watermark.
END_VISIBLE_AFTER = 21


class World:
    def __init__(self, directory: pathlib.Path, seed: int, features: set[str]) -> None:
        self.features, self.draw = features, random.Random(seed)
        self.site = Site(directory / "east", 0, features)
        self.standby = Site(directory / "west", 10, features) if "standby" in features else None
        if "links" in features:
            name_servers = NameServers(directory)
            for site in self.sites:
                site.name_servers = name_servers
        self.mirror = "first"
        self.ledgers = {it.name: it for it in self.topics()}
        self.deleted: list[Ledger] = []
        orders = self.ledgers["orders"]
        self.reading, self.reading_of_job = Reading(orders), Reading(orders)
        self.outputs = {name: kind(orders) for name, kind in OUTPUTS.items() if name in self.ledgers}
        self.tasks = Tasks(self.ledgers["tasks"]) if "queue" in features else None
        self.schemas = Schemas()
        self.guest_may_read = False
        self.bookmark = Bookmark()
        self.clients: list[clients.Client] = []

    def topics(self) -> list[Ledger]:
        wanted = {
            "orders": (True, {}),
            "results": ("job" in self.features, {}),
            "prices": ("compaction" in self.features, {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"}),
            "clicks": (True, {"retention.ms": "30000"} if "retention" in self.features else {}),
            "tasks": ("queue" in self.features, {"retention.ms": "20000"} if "retention" in self.features else {}),
            "typed": ("schemas" in self.features, {}),
            "counts": ("streams" in self.features, {}),
        }
        return [Ledger(name, self.usual_settings(own)) for name, (is_used, own) in wanted.items() if is_used]

    def usual_settings(self, own: dict[str, str]) -> dict[str, str]:
        settings = {"retention.ms": HOUR_MS, "segment.ms": "4000", "index.interval.bytes": "200"} | own
        if "tiering" in self.features and "cleanup.policy" not in own and self.draw.random() < 0.7:
            settings |= {"remote.storage.enable": "true", "local.retention.ms": "6000"}
        if "flushing" in self.features and self.draw.random() < 0.5:
            settings["flush.messages"] = "1"
        return settings

    @property
    def sites(self) -> list[Site]:
        return [self.site, self.standby] if self.standby else [self.site]

    @property
    def mirror_flags(self) -> list[str]:
        return ["--source", self.site.bootstrap, *(["--acls"] if "acls" in self.features else [])]

    def begin(self) -> None:
        if "controllers" in self.features:
            start(self.site.nodes[it] for it in self.site.voters)
            # The first three brokers get the votes of `coordination`.
            for node in self.draw.sample(list(self.site.brokers.values()), len(self.site.brokers)):
                node.start()
        else:
            start(node for site in self.sites for node in site.brokers.values())
        for site in self.sites:
            site.wait_healthy()
        for ledger in self.ledgers.values():
            self.create(ledger)
        if "links" in self.features:
            probes.create_topic(self.site, len(self.site.brokers))
        if self.tasks:
            settings = {"milena.share.order": "key", "milena.share.deliver.at.enable": "true"}
            settings |= {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": "10"}
            fields = settings_fields(clients.Worker.GROUP, settings | {"share.record.lock.duration.ms": "20000"})
            (answer,) = self.site.ask("IncrementalAlterConfigs", 1, **fields)["responses"]
            assert answer["error_code"] == 0, answer
        if self.standby:
            self.standby.do("mirror", "create", self.mirror, *self.mirror_flags)
        self.start_clients()
        self.heal()

    def create(self, ledger: Ledger) -> None:
        topic = NewTopic(ledger.name, ledger.partitions, config=ledger.settings)
        self.change(lambda it: it.create_topics([topic]), KafkaError.TOPIC_ALREADY_EXISTS)

    def change(self, call, done_before: int | None = None) -> None:
        """An attempt that timed out may have taken effect. The next one then fails with `done_before`."""

        def attempt() -> None:
            try:
                self.site.admin(call)
            except KafkaException as error:
                if error.args[0].code() != done_before:
                    raise

        insist("an operator's request succeeds", attempt)

    def start_clients(self) -> None:
        """Those of the topics that have none."""
        running = {it.ledger.name for it in self.clients}
        for ledger in self.ledgers.values():
            for client in self.clients_of(ledger) if ledger.name not in running else []:
                self.clients.append(client)
                client.start()

    def clients_of(self, ledger: Ledger) -> list[clients.Client]:
        site, seed = self.site, self.draw.getrandbits(32)
        match ledger.name:
            case "orders":
                writer = clients.TransactionalWriter if "transactions" in self.features else clients.Writer
                protocol = "consumer" if "consumer-protocol" in self.features else "classic"
                members = [clients.Reader(site, self.reading, seed, protocol)]
                if "job" in self.features:
                    members.append(clients.Job(site, self.reading_of_job, seed, protocol))
                streams = [clients.Tally(site, ledger, seed)] if "streams" in self.features else []
                return [writer(site, ledger, seed), *members, *streams]
            case "tasks":
                workers = [clients.Worker(site, self.tasks, seed + it) for it in range(3)]
                return [clients.TaskWriter(site, ledger, seed), *workers]
            case "typed":
                return [clients.SchemaWriter(site, ledger, seed, self.schemas)]
            case name if name in OUTPUTS:
                return []
        return [clients.Writer(site, ledger, seed)]

    def stop_clients(self, is_meant=lambda _: True) -> None:
        clients.stop([it for it in self.clients if is_meant(it)])
        self.raise_failures()
        self.clients = [it for it in self.clients if not is_meant(it)]

    def raise_failures(self) -> None:
        for client in self.clients:
            if client.failure:
                raise client.failure

    def heal(self) -> None:
        """After the end of a fault, the sites are healthy and every application gets on."""
        for site in self.sites:
            site.wait_healthy()
        self.expect_progress("applications get on after a fault")

    def expect_progress(self, rule: str) -> None:
        def progress(name: str) -> int:
            return sum(it.progress for it in self.clients if it.name == name)

        before = {it.name: progress(it.name) for it in self.clients}

        def all_get_on() -> None:
            self.raise_failures()
            stuck = {it.name: it.last_error for it in self.clients if progress(it.name) == before[it.name]}
            expect(not stuck, stuck)

        insist(rule, all_get_on)
        self.move_bookmark()

    def move_bookmark(self) -> None:
        def at(*offset: int) -> list[ConsumerGroupTopicPartitions]:
            return [ConsumerGroupTopicPartitions("bookmark", [TopicPartition("orders", 0, *offset)])]

        def answer(call) -> int:
            (partition,) = self.site.admin(call)[0].topic_partitions
            expect(not partition.error, partition.error)
            return max(partition.offset, -1)

        rule = "a committed offset stays"
        found = insist(rule, lambda: answer(lambda it: it.list_consumer_group_offsets(at())))
        self.bookmark.judge(found)
        insist(rule, lambda: answer(lambda it: it.alter_consumer_group_offsets(at(found + 1))))
        self.bookmark.note(found + 1, time.time())

    def read(self, topic: str) -> list[Read]:
        return insist("every record is served", lambda: clients.read_stamped(self.site, topic))

    def accept_loss(self, since: float, is_consistent: bool = False) -> None:
        """The clients are stopped, and the cluster is a copy that had all that was promised by `since`."""

        def accept_output(name: str) -> None:
            self.outputs[name].accept_loss(self.read_output(name), since, time.time(), is_consistent)

        for it in (self.reading, self.reading_of_job, self.bookmark, self.schemas):
            it.accept_loss(since)
        for ledger in self.written():
            ledger.accept_loss(self.read(ledger.name), since, is_consistent)
        for name in self.outputs:
            insist("a result stays", lambda name=name: accept_output(name), END_VISIBLE_AFTER)
        self.repeat_tasks()
        self.judge()

    def repeat_tasks(self) -> None:
        if self.tasks:
            self.tasks.note_copy()

    def written(self) -> list[Ledger]:
        return [it for it in self.ledgers.values() if it.name not in OUTPUTS]

    def judge(self) -> None:
        """Compares the cluster with the model. The writers are stopped."""
        for ledger in self.written():
            self.judge_topic(ledger)
        for name in self.outputs:
            self.judge_output(name)
        resources = [ConfigResource("topic", it) for it in self.ledgers]
        described = insist("settings can be read", lambda: self.site.admin(lambda it: it.describe_configs(resources)))
        for ledger, found in zip(self.ledgers.values(), described):
            ledger.judge_settings({name: it.value for name, it in found.items()})
        for id in self.schemas.known:
            insist("each record has its own schema", lambda id=id: self.expect_schema(id), 10)
        if "acls" in self.features:
            insist("rights are as they were set", self.expect_rights, 10)

    def judge_topic(self, ledger: Ledger) -> None:
        # A short retention would explain any loss after a wait.
        patience = END_VISIBLE_AFTER if ledger.settings["retention.ms"] == HOUR_MS else 0
        insist("what was acknowledged is there", lambda: ledger.judge(self.read(ledger.name), time.time()), patience)

    def read_output(self, name: str) -> list[Read]:
        """Judges the input afterwards, because a commit that timed out may take effect at any time."""
        found = insist("every record is served", lambda: clients.read_all(self.site, name))
        self.judge_topic(self.outputs[name].ledger)
        return found

    def judge_output(self, name: str) -> None:
        output = self.outputs[name]
        insist("a result stays", lambda: output.judge(self.read_output(name), time.time()), END_VISIBLE_AFTER)

    def expect_schema(self, id: int) -> None:
        try:
            schema = self.site.registry(f"/schemas/ids/{id}")["schema"]
        except urllib.error.HTTPError as error:
            expect(error.code == 404, f"schema {id}: {error}")
            schema = None
        self.schemas.judge(id, schema, time.time())

    def expect_rights(self) -> None:
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
        login |= {"sasl.username": "guest", "sasl.password": "guest", "log_level": 0}
        guest = AdminClient(login | {"bootstrap.servers": f"{self.site.healthy().host}:{GUEST_PORT}"})
        error = guest.list_topics("orders", 5).topics["orders"].error
        judge_rights(self.guest_may_read, error.name() if error else None)

    def finish_work(self) -> None:
        """Stops the writers, and waits until the groups have done all."""
        self.stop_clients(lambda it: isinstance(it, clients.Writer))
        self.judge()

        def nothing_is_left() -> None:
            self.raise_failures()
            for name in self.outputs:
                self.judge_output(name)
            for work in filter(None, (self.reading, self.tasks, *self.outputs.values())):
                work.judge_done()

        insist("no job is skipped", nothing_is_left)
        self.stop_clients()
