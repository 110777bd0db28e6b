# suite: console, part tools, needs chromium, needs java, beside others, full only
"""The console in Chromium, over three brokers. MILENA_TEST_SCREENSHOTS names a folder for pictures of its pages."""

import csv
import json
import os
import re
import time
from urllib.parse import quote

import confluent_kafka
import pytest
from axe_playwright_python.sync_playwright import Axe
from harness import schema_registry
from harness.broker import KIND
from harness.browser import follow, picture, shows, submit, tab
from harness.cluster import Cluster
from harness.console import (
    QUESTIONS,
    commit,
    console_of,
    fill,
    request,
    shell,
    standalone,
    with_consoles,
)
from harness.producing import send
from harness.waiting import until
from playwright.sync_api import expect

pytestmark = pytest.mark.skipif(KIND == "apache", reason="the console is Milena's")

HOSTILE = (
    "\"'></pre></textarea><script>alert(1)</script><img src=x onerror=alert(2)>&amp; $(echo) שלום مرحبا 日本語 हिन्दी 🙂 "
    + "W" * 150
)
LONG_TOPIC = "very" * 62
# Orders are a minute apart from then on.
FIRST_S = int(time.time()) // 60 * 60 - 4 * 3600
PAGES = [
    *(
        "",
        "topics",
        "topics/deleted",
        "groups",
        "brokers",
        "load",
        "mirrors",
        "storage",
        "schemas",
        "events",
        "settings",
        "connect",
        "access",
        "access/acls",
        "access/grant",
        "topic/create",
        "topic/restore?topic=orders",
        "broker?broker=1",
        "group?group=billing",
    ),
    *(
        "topic?topic=orders",
        "topic/partitions?topic=orders",
        "topic/partition?topic=orders&partition=0",
        "topic/settings?topic=orders",
    ),
    f"topic/record?topic={LONG_TOPIC}&partition=0&offset=0",
]


def produce(cluster, topic, records, client="shop"):
    producer = confluent_kafka.Producer(
        {
            "bootstrap.servers": cluster.bootstrap,
            "client.id": client,
            "enable.idempotence": True,
            "compression.type": "lz4",
        }
    )
    send(producer, topic, records)


def add_orders(cluster, replicas):
    cluster.create("orders", 3, replicas, retention_ms=86_400_000)
    cities = ["Lisbon", "Kraków", "Osaka", "Nairobi"]
    values = [
        json.dumps(
            {"order": it, "city": cities[it % 4], "total": it * 7 % 90 + 0.5, "paid": it % 5 > 0}, ensure_ascii=False
        )
        for it in range(180)
    ]
    records = [
        {
            "key": f"customer-{it % 50}",
            "value": value,
            "partition": it % 3,
            "timestamp": (FIRST_S + 60 * it) * 1000,
            "headers": {"source": "web"},
        }
        for it, value in enumerate(values)
    ]
    produce(cluster, "orders", records)
    commit(cluster, {"billing": "orders"}, 3, 20)


def orders(page):
    return [json.loads(it)["order"] for it in page.locator(".record .value").all_text_contents()]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with schema_registry.registry() as registry:
        settings = {
            "milena.console.schema.registry.url": registry,
            "milena.console.schema.registry.user": schema_registry.LOGIN,
            "auto.leader.rebalance.enable": "false",
            "log.retention.hours": "72",
            "milena.balance.interval.ms": "200",
        }
        with with_consoles(tmp_path_factory.mktemp("console"), settings) as cluster:
            add_orders(cluster, 3)
            cluster.create(LONG_TOPIC, 1)
            produce(cluster, LONG_TOPIC, [{"key": HOSTILE, "value": HOSTILE, "headers": {HOSTILE: HOSTILE}}], HOSTILE)
            commit(cluster, {HOSTILE: LONG_TOPIC, "..": LONG_TOPIC}, 1, 1)
            yield cluster


@pytest.fixture
def page(browser, cluster):
    with tab(browser, console_of(cluster.brokers[1]), timezone_id="Asia/Tokyo") as page:
        yield page


def test_pages_are_accessible_in_both_themes_and_fit_a_phone(page):
    page.add_init_script("localStorage.refresh = false")
    for path in PAGES:
        until(lambda path=path: page.goto(path or "./").ok, page.content)
        if path.startswith("topic?"):
            page.locator(".record summary").nth(1).click()
        assert page.locator("main script, main img").count() == 0, path
        name = path.split("?")[0].replace("/", "-") or "overview"
        for look, theme, width in (("phone", "light", 375), ("dark", "dark", 1360), ("light", "light", 1360)):
            page.emulate_media(color_scheme=theme)
            page.set_viewport_size({"width": width, "height": 850})
            picture(page, f"{look}-{name}")
            assert page.evaluate("document.documentElement.scrollWidth") <= width, path
            # The dark theme has only other colours, and these pages have them all.
            if look == "light" or (look == "dark" and name in ("overview", "topic", "broker")):
                found = Axe().run(page, options={"preload": False, "resultTypes": ["violations"]})
                assert found.violations_count == 0, path + found.generate_report()
    assert "__consumer_offsets" not in shows(page, "topics", "orders"), "looking has created a topic"


def test_keyboard_theme_policy_and_size_of_assets(page, cluster):
    policy = page.goto("/").headers["content-security-policy"]
    assert policy.startswith("default-src 'none'") and "unsafe" not in policy
    assets = page.evaluate("[...document.querySelectorAll('link, script')].map(it => it.href ?? it.src)")
    assert 0 < sum(len(request(it)[1].encode()) for it in assets) < 100 * 1024
    page.get_by_role("button", name="Theme").press("Enter")
    page.goto("topics")
    expect(page.locator("html")).to_have_css("color-scheme", "dark")
    page.keyboard.press("Tab")
    expect(page.get_by_text("Skip to content")).to_be_focused()
    page.keyboard.type("/ORD")
    expect(page.locator("tbody td:first-child")).to_have_text(["orders"])
    assert request(console_of(cluster.brokers[1]).removesuffix("console/"))[1].startswith("/livez")


def test_questions_are_answered_without_script(browser, cluster):
    with tab(browser, console_of(cluster.brokers[2]), java_script_enabled=False) as page:
        shows(page, "", "The cluster is healthy", "1 group behind", "billing")
        shows(page, "topic/groups?topic=orders", "billing", "120", "3 h")
        shows(page, "events?q=orders", "topic orders created")
        shows(page, "load", "orders", "shop", HOSTILE[:40])
        shows(page, "broker?broker=3", "If this broker stops: nothing breaks")
        text = shows(page, "settings", "retention.ms", "86400000", "259200000", "auto.leader.rebalance.enable")
        assert "segment.bytes" not in text and "registry-secret" not in text
        for order, want in (("newest", range(179, -1, -1)), ("oldest", range(180))):
            page.goto(f"topic?topic=orders&order={order}")
            seen = orders(page)
            while page.locator("#more").count():
                follow(page, "More")
                seen += orders(page)
            assert seen == list(want)


def test_the_busiest_topic_and_client_come_first(page, cluster, topic):
    def is_first():
        produce(cluster, topic, [{"value": os.urandom(500_000)}], "heavy")
        page.goto("load")
        rows = page.locator("tbody tr:first-child").all_inner_texts()[:3]
        return [it.split()[0] for it in rows if "iB/s" in it] == [topic, "127.0.0.1", "heavy"]

    cluster.create(topic, 1)
    until(is_first, lambda: page.inner_text("main"))


def test_records_are_found_by_key_time_text_and_offset(page):
    page.goto("topic?topic=orders")
    page.click("#more")
    expect(page.locator(".record")).to_have_count(100)
    submit(page, "Search", key="customer-7")
    assert orders(page) == [157, 107, 57, 7]
    since, end = (time.strftime("%Y-%m-%d %H:%M", time.gmtime(FIRST_S + (9 + it) * 3600)) for it in (1, 2))
    submit(page, "Search", since=since, until=end)
    assert orders(page) == [107]
    page.goto("topic?topic=orders&text=KRAKÓW&partition=1&offset=50")
    assert orders(page) == [157, 169]
    for wrong, status in (
        ("partition=9", 400),
        ("since=soon", 400),
        ("offset=-1", 400),
        ("cursor=x", 400),
        ("topic=absent", 404),
    ):
        assert page.goto(f"topic?topic=orders&{wrong}").status == status, wrong


def test_markup_in_names_and_records_stays_text(page):
    page.goto(f"topic?topic={LONG_TOPIC}&key={quote(HOSTILE)}")
    assert page.locator(".record pre").all_text_contents() == [HOSTILE, HOSTILE, f"{HOSTILE}: {HOSTILE}\n"]
    assert page.input_value("[name=key]") == HOSTILE
    for group in (HOSTILE, ".."):
        page.goto("groups")
        follow(page, group)
        assert page.text_content("h1") == group
        assert LONG_TOPIC in shell(page.text_content("footer pre"))


def test_schemas_come_from_the_registry(page, cluster, topic, tmp_path):
    cluster.create(topic, 1)
    values = schema_registry.values(tmp_path)
    produce(cluster, topic, [*({"value": it} for it, _ in values.values()), {"value": b"\0\0\0\0\x09ab"}])
    for offset, (name, (_, want)) in enumerate(values.items()):
        shows(page, f"topic/record?topic={topic}&partition=0&offset={offset}", f"{name}, schema")
        assert json.loads(page.text_content("#content pre")) == want
    shows(page, f"topic/record?topic={topic}&partition=0&offset=3", "schema 9: the registry answers 404", "00 09 61 62")
    page.goto(f"topic?topic={topic}&text=19.99")
    expect(page.locator(".record .value .badge")).to_have_text(["Avro"])


def test_large_values_are_cut_and_downloads_are_whole(page, cluster, topic):
    def download(link):
        with page.expect_download() as started:
            page.get_by_role("link", name=link).click()
        return started.value.path()

    cluster.create(topic, 1)
    large = "é" * 60_000 + "the end"
    produce(
        cluster, topic, [{"key": "=1+1", "value": 'a,"b"\nc'}, {"key": b"\xff\xfe", "value": None}, {"value": large}]
    )
    shows(page, f"topic?topic={topic}&key_as=integer", "integer -2")
    page.goto(f"topic?topic={topic}")
    assert page.locator(".record").count() == 3, page.inner_text("main")
    assert "the end" not in page.content()
    assert download("JSON lines").read_text() == shell(
        f"milena consume {topic} -b {cluster.bootstrap} -o start -e -f json"
    )
    with download("CSV").open(encoding="utf-8-sig", newline="") as file:
        assert [(it["key"], it["value"]) for it in csv.DictReader(file)] == [
            ("'=1+1", 'a,"b"\nc'),
            ("fffe", ""),
            ("", large),
        ]
    page.locator(".record summary").first.click()
    follow(page, "Whole record")
    assert page.text_content("#content pre") == download("Download value").read_text() == large


def test_actions_on_a_topic_do_what_their_command_lines_do(page, cluster, topic):
    page.goto("topics")
    follow(page, "Create a topic")
    submit(page, "Create", topic=topic, partitions="2", replicas="9", settings="segment.ms=7200000")
    expect(page.get_by_role("alert")).to_contain_text(re.compile("replication factor", re.IGNORECASE))
    submit(page, "Create", replicas="3")
    create = page.text_content("#result pre")
    follow(page, topic)
    follow(page, "Produce a record")
    submit(page, "Preview", key="-k", value=f"\n{HOSTILE}\nb", headers="a=b", partition="1")
    submit(page, "Confirm")
    page.reload()
    shell(page.text_content("#result pre"))
    page.goto(f"topic/repeat?topic={topic}&partition=1&offset=0")
    submit(page, "Confirm")
    shell(page.text_content("#result pre"))
    records = map(
        json.loads, shell(f"milena consume {topic}:1 -b {cluster.bootstrap} -o start -e -f json").splitlines()
    )
    assert [(it["key"], it["value"], it["headers"]) for it in records] == [
        ("-k", f"\n{HOSTILE}\nb", [{"key": "a", "value": "b"}])
    ] * 4
    page.goto(f"topic/settings?topic={topic}&q=segment.ms")
    follow(page, "Change")
    expect(page.locator("tbody td")).to_contain_text(["segment.ms", "2 h", "7 d"])
    submit(page, "Preview", value="3600000")
    submit(page, "Confirm")
    assert "3600000" in shell(f"milena config describe topic {topic} -b {cluster.bootstrap}")
    shell(page.text_content("#result pre"))
    follow(page, "Delete this topic")
    submit(page, "Preview", typed="another")
    expect(page.locator("#preview")).to_have_count(0)
    submit(page, "Preview", typed=topic)
    submit(page, "Confirm")
    shell(create)
    assert len(cluster.partitions(topic)) == 2


def test_a_setting_of_all_brokers_is_changed(page):
    page.goto("settings/change?broker=2&name=message.max.bytes")
    submit(page, "Preview", value="2000000")
    submit(page, "Confirm")
    command = page.text_content("#result pre")
    shows(page, "broker/settings?broker=3&q=message.max.bytes", "2000000", "all brokers")
    shell(command)


def test_a_reset_waits_for_consumers_and_commits_its_preview(page, cluster, topic):
    cluster.create(topic, 1)
    produce(cluster, topic, [{"value": "v"}] * 10)
    commit(cluster, {topic: topic}, 1, 4)
    consumer = confluent_kafka.Consumer(
        {
            "bootstrap.servers": cluster.bootstrap,
            "group.id": topic,
            "client.id": "reader-1",
            "enable.auto.commit": False,
        }
    )
    consumer.subscribe([topic])
    assert consumer.poll(60).offset() == 4
    shows(page, f"group?group={topic}", "Stable", "reader-1")
    follow(page, "Reset offsets")
    page.select_option("select", "end")
    submit(page, "Preview")
    expect(page.get_by_role("alert")).to_contain_text("stop its consumers")
    consumer.close()
    submit(page, "Preview")
    expect(page.locator("#preview td")).to_have_text([f"{topic}-0", "4", "10", "6"])
    picture(page, "reset")
    export = f"milena group export-offsets {topic} -b {cluster.bootstrap}"
    assert f"{topic},0,4" in shell(export)
    produce(cluster, topic, [{"value": "later"}])
    submit(page, "Confirm")
    assert f"{topic},0,10" in shell(export)
    shell(page.text_content("#result pre"))
    assert f"{topic},0,11" in shell(export)


def test_live_view_counts_a_burst_and_outlives_the_leader(page, cluster, topic, whole_again):
    cluster.create(topic, assignment=[[3, 2, 1]])
    page.goto(f"topic?topic={topic}")
    produce(cluster, topic, [{"value": str(it)} for it in range(1500)])
    page.click("#live")
    expect(page.locator("#progress")).to_have_text("200 new, 1,300 passed over")
    cluster.brokers[3].kill()
    produce(cluster, topic, [{"value": str(it)} for it in range(1500, 1510)])
    expect(page.locator(".record .value")).to_have_text([str(it) for it in range(1509, 1299, -1)])


def test_a_killed_broker_is_predicted_explained_and_repaired(page, cluster, whole_again):
    cluster.create("payments", assignment=[[3, 1, 2]])
    cluster.create("strict", assignment=[[1, 2, 3]], min_insync_replicas=3)
    cluster.create("lonely", assignment=[[3], [1]])
    produce(cluster, "lonely", [{"value": "still there", "partition": 1}])
    shows(
        page,
        "broker?broker=3",
        "If this broker stops: 1 partition offline",
        "no reads, no writes\t1\tlonely-0",
        "acks=all is refused\t1\tstrict-0",
    )
    page.goto("./")
    cluster.brokers[3].kill()
    expect(page.locator(".findings")).to_contain_text("broker 3 is fenced")
    shows(page, "", "The cluster is unhealthy", "have no leader: lonely-0", "strict-0", "start it")
    picture(page, "fault-overview")
    shows(page, "topic/partition?topic=payments&partition=0", "is under-replicated", "3 is not in sync: it is fenced")
    picture(page, "fault-partition")
    shows(page, "topic?topic=lonely", "still there", "left out: 1, beginning with lonely-0")
    shows(page, "events?kind=fencing", "broker 3 is fenced")
    shows(page, "broker?broker=2", "the quorum loses its majority")
    assert [it for it in PAGES if request(console_of(cluster.brokers[2]) + it)[0] != 200] == []
    cluster.make_whole()
    shows(page, "broker/elect", "payments-0")
    submit(page, "Confirm")
    until(lambda: cluster.leader("payments") == 3, lambda: page.inner_text("main"))
    shell(page.text_content("#result pre"))


def test_a_broker_is_drained_as_far_as_possible(page, cluster, topic):
    cluster.create(topic, assignment=[[2]])
    shows(page, "broker?broker=2", "Drain")
    follow(page, "Drain")
    submit(page, "Preview")
    expect(page.get_by_role("alert")).to_contain_text("cannot be emptied")
    page.check("[name=partly]")
    submit(page, "Preview")
    submit(page, "Confirm")
    until(lambda: 2 not in cluster.partitions(topic)[0]["replica_nodes"], lambda: page.inner_text("main"))
    shell(page.text_content("#result pre"))
    follow(page, "Broker 2")
    follow(page, "End the drain")
    submit(page, "Confirm")
    expect(page.locator("#result")).to_contain_text("takes its share again")


def test_the_last_broker_says_that_the_majority_is_gone(page, cluster, whole_again):
    page.goto("./")
    cluster.brokers[2].freeze()
    cluster.brokers[3].kill()
    shows(page, "", "The cluster is unhealthy", "1 of 3", "nothing is acknowledged")
    picture(page, "fault-majority")


def test_ten_thousand_partitions_and_a_thousand_groups(browser, tmp_path):
    with with_consoles(tmp_path) as large, tab(browser, console_of(large.brokers[1])) as page:
        fill(large, replicas=1)
        for path, words in QUESTIONS.values():
            url = console_of(large.brokers[1]) + path
            until(
                lambda url=url, words=words: words in (text := request(url)[1]) and len(text) < 150_000,
                lambda url=url: request(url),
            )
        shows(page, "groups", "1 h")
        expect(page.locator("tbody tr:first-child td").nth(4)).to_have_text("1,000")
        shows(page, "topics?page=10", "topic-999", "901–1,000")


def test_apache_kafka_tells_what_it_can(browser, tmp_path):
    with (
        Cluster(tmp_path, count=1, kind="apache") as kafka,
        standalone(kafka.bootstrap) as console,
        tab(browser, console) as page,
    ):
        add_orders(kafka, 1)
        shows(page, "", "The cluster is healthy", "billing")
        shows(page, "topics", "orders", "180", "billing")
        shows(page, "group?group=billing", "120", "3 h")
        shows(page, "topic/partition?topic=orders&partition=0", "is in sync")
        shows(page, "broker?broker=1", "no reads, no writes", "orders-2")
        shows(page, "events", "another Kafka")
        shows(page, "load", "orders")
        shows(page, "connect", kafka.bootstrap)
        assert "<code>" not in shows(page, "settings", "86400000", "604800000")
        page.goto("topic/produce?topic=orders")
        submit(page, "Produce", key="customer-7", value='{"order": 500}')
        submit(page, "Search", key="customer-7")
        assert orders(page) == [500, 157, 107, 57, 7]
        page.goto("group/reset?group=billing")
        submit(page, "Preview")
        submit(page, "Confirm")
        expect(page.locator(".figures")).to_contain_text("181")
        settings = {"group.id": "modern", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
        consumer = confluent_kafka.Consumer({"bootstrap.servers": kafka.bootstrap, "client.id": "reader-2", **settings})
        consumer.subscribe(["orders"])
        assert consumer.poll(60)
        shows(page, "group?group=modern", "Type\nconsumer", "reader-2")
        consumer.close()
