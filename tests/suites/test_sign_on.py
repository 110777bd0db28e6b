# suite: sign-on, part security, beside others, covers security listeners
"""Single sign-on with a small provider: ACLs for groups on every port, Strimzi's options, missing keys, the console."""

import contextlib
import json
import re
import time
import urllib.request

import confluent_kafka
import pytest
from harness import apache_moves, tiers, wire
from harness.broker import KIND, Broker, free_port
from harness.cluster import Cluster
from harness.console import console_of
from harness.delegation_tokens import Client
from harness.drivers import await_line
from harness.golden_archives import archive_of, unpacked
from harness.mirrors import Mirror, create, write
from harness.monitoring import PATIENT, milena, milena_json, problems, tool
from harness.sign_on import CLIENT, SECRET, Provider, ask, sso_address, with_tokens
from harness.waiting import until

pytestmark = pytest.mark.skipif(KIND == "apache", reason="Apache Kafka knows no groups of users")

GROUPS = {"milena.oauthbearer.groups.claim": "$.groups"}
PREFIX = {"milena.oauthbearer.user.prefix": "sso/"}
SHOP, INTERNS = "/shop/night shift", "interns"
DENIED, NOT_ALLOWED = 29, 64
JAAS = "listener.name.sso.oauthbearer.sasl.jaas.config"
MODULE = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"


def add_acl(broker, permission, group, *resource, code=0):
    resource = resource or ("--topic", "orders")
    return milena(broker, "kafka-acls", "--add", f"--{permission}-principal", f"Group:{group}", *resource, code=code)


def log_in(client, token):
    client.handshake("OAUTHBEARER")
    if client.authenticate(f"n,,\1auth=Bearer {token}\1\1".encode()):
        client.authenticate(b"\1")
    return client


def written(broker, token):
    """The error code of a record for `orders`; None if the login is refused."""
    with Client(sso_address(broker)) as client, contextlib.suppress(PermissionError):
        return wire.produce(log_in(client, token), "orders", wire.batch())["error_code"]


@pytest.fixture
def provider(tmp_path):
    with contextlib.closing(Provider(tmp_path)) as it:
        yield it


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    """A broker and its provider. SHOP may do everything with `orders` and `orders-secret`, and INTERNS are denied."""
    directory = tmp_path_factory.mktemp("shop")
    with contextlib.closing(Provider(directory)) as provider:
        settings = provider.settings() | {
            f"milena.{it}.listener": f"127.0.0.1:{free_port(1)}" for it in ("registry", "rest")
        }
        settings |= {
            "listener.name.sso.confluent.oauth.groups.claim.name": "groups",
            "delegation.token.secret.key": "k",
        }
        oidc = {"issuer": provider.address, "client.id": CLIENT, "client.secret": SECRET}
        settings |= {f"milena.console.oidc.{name}": value for name, value in oidc.items()}
        with with_tokens(Broker(directory / "broker"), settings) as broker:
            for topic in ("orders", "orders-secret"):
                create(broker, topic)
                write(broker, topic, f"in {topic}")
            add_acl(broker, "allow", SHOP, "--topic", "orders", "--group", "g", "--resource-pattern-type", "prefixed")
            add_acl(broker, "deny", INTERNS, "--topic", "orders", "--topic", "orders-value")
            add_acl(broker, "deny", "guests", "--topic", "orders-secret")
            yield broker, provider


@pytest.mark.parametrize(
    ("groups", "allowed"),
    [
        ([SHOP], True),
        ([SHOP, INTERNS], False),
        ([SHOP, f"{INTERNS}/2027"], False),
        ([f"{SHOP}/cleaners"], False),
        (["shop"], False),
        (None, False),
    ],
)
def test_groups_decide_on_every_port_and_are_explained(shop, groups, allowed):
    broker, provider = shop
    token = provider.token(groups=groups)
    assert written(broker, token) == (0 if allowed else DENIED)

    def posted(port, path, content):
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        url = f"http://{broker.settings[f'milena.{port}.listener']}{path}"
        try:
            with urllib.request.urlopen(urllib.request.Request(url, json.dumps(content).encode(), headers), timeout=30):
                return True
        except urllib.error.HTTPError as error:
            assert error.code == 403, error.read()
            return False

    assert posted("registry", "/subjects/orders-value/versions", {"schema": '"string"'}) == allowed
    assert posted("rest", "/topics/orders/records", {"value": "x"}) == allowed
    page = ask(console_of(broker) + "topic?topic=orders", Authorization=f"Bearer {token}")
    assert (page[0], "in orders" in page[2]) == (200 if allowed else 403, allowed)
    flags = [word for it in groups or () for word in ("--group", it)]
    explained = milena_json(broker, "security", "explain", "alice", "write", "topic:orders", *flags)
    assert explained["allowed"] == allowed
    assert explained["reason"].endswith(
        f"Group:{SHOP if allowed else INTERNS} from *" if SHOP in (groups or ()) else "no entry allows it"
    )


def test_token_whose_groups_are_elsewhere_is_refused(shop):
    broker, provider = shop
    assert written(broker, provider.token(_claim_names={"groups": "src1"})) is None
    await_line(broker, "a reference to a list")


def test_pattern_of_a_consumer_matches_what_its_groups_may_describe(shop):
    broker, provider = shop
    token = provider.token(groups=[SHOP, "guests"])
    settings = {"bootstrap.servers": sso_address(broker), "security.protocol": "SASL_PLAINTEXT", "log_level": 0}
    settings |= {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: (token, time.time() + 600)}
    with contextlib.closing(confluent_kafka.Consumer(settings | {"group.id": "g", "group.protocol": "consumer"})) as it:
        it.subscribe(["^orders.*"])
        until(lambda: (it.poll(0.1), it.assignment())[1])
        assert [partition.topic for partition in it.assignment()] == ["orders"]


def test_new_login_with_other_groups_ends_the_connection(shop):
    broker, provider = shop
    for groups, goes_on in (([SHOP, "x"], True), ([SHOP, "x", INTERNS], False)):
        with log_in(Client(sso_address(broker)), provider.token(groups=["x", SHOP])) as client:
            log_in(client, provider.token(groups=groups))
            with contextlib.nullcontext() if goes_on else pytest.raises(OSError):
                assert wire.produce(client, "orders", wire.batch())["error_code"] == 0


def test_member_of_groups_gets_no_delegation_token(shop):
    broker, provider = shop
    with log_in(Client(sso_address(broker)), provider.token(groups=[INTERNS])) as client:
        assert client.create()["code"] == NOT_ALLOWED


def test_delegation_token_from_before_the_groups_gets_their_denials_and_not_their_rights(provider, tmp_path):
    settings = {"sasl.enabled.mechanisms": "OAUTHBEARER,SCRAM-SHA-512", "delegation.token.secret.key": "k"}
    topics = ("orders", "own", "of-the-group")

    def codes():
        with Client(sso_address(broker), token=(token["id"], token["hmac"])) as client:
            return [wire.produce(client, it, wire.batch())["error_code"] for it in topics]

    with with_tokens(Broker(tmp_path / "broker"), provider.settings() | settings) as broker:
        for topic in topics:
            create(broker, topic)
        milena(broker, "kafka-acls", "--add", "--allow-principal", "User:alice", "--topic", "orders", "--topic", "own")
        add_acl(broker, "deny", INTERNS)
        for group in (INTERNS, "*"):
            add_acl(broker, "allow", group, "--topic", "of-the-group")
        with log_in(Client(sso_address(broker)), provider.token(groups=[INTERNS])) as client:
            token = client.create()
        assert codes() == [0, 0, DENIED]
    broker.settings |= GROUPS
    with broker:
        assert codes() == [DENIED, 0, DENIED]
        tool(broker, "security user add alice", stdin="password\n")
        assert codes() == [DENIED, 0, DENIED]


def test_delegation_token_of_a_password_login_is_in_no_group(provider, tmp_path):
    settings = {"sasl.enabled.mechanisms": "OAUTHBEARER,SCRAM-SHA-512", "delegation.token.secret.key": "k"}

    def code(token):
        with Client(sso_address(broker), token=(token["id"], token["hmac"])) as client:
            return wire.produce(client, "orders", wire.batch())["error_code"]

    with with_tokens(Broker(tmp_path / "broker"), provider.settings() | settings | GROUPS) as broker:
        create(broker, "orders")
        tool(broker, "security user add payroll", stdin="password\n")
        milena(broker, "kafka-acls", "--add", "--allow-principal", "User:payroll", "--topic", "orders")
        add_acl(broker, "allow", INTERNS, "--user-principal", "User:payroll", "--operation", "CreateTokens")
        add_acl(broker, "deny", INTERNS)
        with log_in(Client(sso_address(broker)), provider.token(groups=[INTERNS])) as client:
            assert client.create_for("User:payroll") == 0
        with Client(sso_address(broker)) as client:
            client.handshake("SCRAM-SHA-512")
            client.scram("payroll", b"password", extensions="")
            ((_, _, name, secret, _),) = client.describe()[1]
            own = client.create()
        assert [code(own), code({"id": name, "hmac": secret})] == [0, DENIED]
        tool(broker, "kafka-configs --alter --user payroll --delete-config SCRAM-SHA-256,SCRAM-SHA-512")
        assert code(own) == DENIED


def test_new_user_with_a_password_gets_no_name_of_a_provider(provider, tmp_path):
    def set_password(user, code=0):
        change = ("--alter", "--user", user, "--add-config", "SCRAM-SHA-512=[password=pw]")
        return milena(broker, "kafka-configs", *change, code=code)

    with with_tokens(Broker(tmp_path / "broker"), provider.settings()) as broker:
        set_password("sso/earlier")
    broker.settings |= PREFIX
    with broker:
        set_password("sso/earlier")
        set_password("carol")
        assert "names that begin with sso/ belong to the users of an" in set_password("sso/carol", code=1).stderr


@pytest.mark.parametrize("named_by", ["sub", "setting", "strimzi"])
def test_prefix_keeps_the_accounts_of_a_provider_from_local_users(provider, tmp_path, named_by):
    broker = with_tokens(Broker(tmp_path / "broker"), provider.settings())
    if named_by == "setting":
        broker.settings["sasl.oauthbearer.sub.claim.name"] = "login"
    elif named_by == "strimzi":
        broker = strimzi(provider, tmp_path, username_claim="email", fallback_username_claim="login")
    broker.settings["super.users"] += ";User:admin;User:sso/root"

    def codes():
        names = ("admin", "ANONYMOUS", "shop", "root", "sso/root")
        return [written(broker, provider.token(it, login=it, typ="Bearer")) for it in names]

    with broker:
        create(broker, "orders")
        milena(broker, "kafka-acls", "--add", "--allow-principal", "User:shop", "--topic", "orders")
        assert codes() == [0, 0, 0, DENIED, 0]
    broker.settings |= PREFIX
    with broker:
        assert codes() == [DENIED, DENIED, DENIED, 0, DENIED]


def test_listener_that_takes_the_same_tokens_without_their_groups_stops_the_start(provider, tmp_path):
    broker = with_tokens(Broker(tmp_path / "broker"), provider.settings())
    broker.settings["listener.name.sso.milena.oauthbearer.groups.claim"] = "groups"
    broker.settings["listener.security.protocol.map"] += ",PODS:SASL_PLAINTEXT"
    listener = f",PODS://127.0.0.1:{free_port(1)}"
    for name in ("listeners", "advertised.listeners"):
        broker.settings[name] += listener
    claim = "listener.name.pods.milena.oauthbearer.groups.claim"
    broker.settings[claim] = "$.groups"
    with broker, Client(listener.split("//")[1]) as client:
        assert wire.produce(log_in(client, provider.token()), "orders", wire.batch())["error_code"] == DENIED
    for broker.settings[claim] in ("roles", ""):
        with pytest.raises(RuntimeError, match="listeners SSO and PODS: they may take the same token"):
            broker.start()
    broker.settings["listener.name.pods.sasl.oauthbearer.expected.issuer"] = "https://other.example"
    with broker, Client(listener.split("//")[1]) as client, pytest.raises(PermissionError):
        log_in(client, provider.token(groups=[INTERNS]))


def test_consumer_over_http_follows_the_tokens_of_its_caller(provider, tmp_path):
    rest = f"127.0.0.1:{free_port(1)}"
    settings = GROUPS | {"milena.rest.listener": rest, "sasl.oauthbearer.clock.skew.seconds": 0}
    settings["group.initial.rebalance.delay.ms"] = 0

    def call(path, content=None, **claims):
        token = provider.token(**{"groups": [SHOP]} | claims)
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/vnd.kafka.v2+json"}
        request = urllib.request.Request(
            f"http://{rest}/consumers/g{path}", content and json.dumps(content).encode(), headers
        )
        try:
            with urllib.request.urlopen(request, timeout=20) as answer:
                return json.loads(answer.read() or "null")
        except urllib.error.HTTPError as error:
            return json.load(error)["error_code"]

    with with_tokens(Broker(tmp_path / "broker"), provider.settings() | settings) as broker:
        create(broker, "orders")
        add_acl(broker, "allow", SHOP, "--topic", "orders", "--group", "g")
        first_ends = time.time() + 4
        assert call("", {"name": "a", "auto.offset.reset": "earliest"}, lasts=4)["instance_id"] == "a"
        assert call("/instances/a/subscription", {"topics": ["orders"]}) is None
        until(lambda: call("/instances/a/records") == [] and time.time() > first_ends + 1)
        write(broker, "orders", "late")
        assert len(until(lambda: call("/instances/a/records"))) == 1
        assert call("/instances/a/records", groups=[SHOP, INTERNS]) == 40403
        assert call("/instances/a/records") == 40403


def test_acls_by_address_keep_a_group_from_the_ports_that_hide_it(shop):
    broker, provider = shop
    add_acl(broker, "deny", "office", "--topic", "orders", "--deny-host", "192.0.2.1")
    rest = f"http://{broker.settings['milena.rest.listener']}/topics"
    for groups, want in (([SHOP], 200), ([SHOP, "office"], 403), ([SHOP, "office/hall"], 403)):
        headers = {"Authorization": f"Bearer {provider.token(groups=groups)}", "X-Forwarded-For": "192.0.2.1"}
        assert [ask(url, **headers)[0] for url in (rest, console_of(broker) + "topics")] == [want, want]


def test_no_transfer_drops_the_denial_of_a_group(provider, tmp_path):
    store = tiers.in_folder(tmp_path / "store") | {"milena.tier.backup": "true"}

    def broker(name, more):
        return with_tokens(Broker(tmp_path / name), provider.settings() | more)

    def is_enforced(target):
        tokens = [provider.token(groups=it) for it in ([SHOP], [SHOP, INTERNS])]
        return until(lambda: [written(target, it) for it in tokens], meets=lambda it: it == [0, DENIED])

    restore = ("cluster", "restore", "--from", store["milena.tier.store"])
    with broker("source", store | GROUPS) as source:
        create(source, "orders")
        add_acl(source, "allow", SHOP)
        with broker("blind", {}) as blind, broker("standby", GROUPS) as standby:
            early = Mirror(blind).create(source.address, "--acls")
            add_acl(source, "deny", INTERNS)
            early.wait(lambda it: "denies Group:interns" in ((it["supervision"] or {}).get("acls_error") or ""))
            assert "listener SSO does not read the groups" in problems(blind)["denied-group"]
            explained = milena_json(blind, "security", "explain", "a", "read", "topic:orders", "--group", INTERNS)
            assert "but listener SSO does not read" in explained["reason"]
            refused = Mirror(blind).run("create", "--source", source.address, "--acls", code=1)
            assert "an ACL denies Group:interns" in refused.stdout + refused.stderr
            Mirror(standby).create(source.address, "--acls").run("promote", "--quiet-time", "200ms")
            is_enforced(standby)
        assert "denied-group" not in problems(source)
        tiers.backed_up(source)
    with broker("open", store) as target:
        assert "an ACL denies Group:interns" in milena(target, *restore, "--dry-run", code=1).stderr
        assert "Group:interns" in str(milena_json(target, *restore, "--dry-run", "--open-to-everybody")["missing"])
    with broker("restored", store | GROUPS) as target:
        milena(target, *restore)
        is_enforced(target)
    refused = apache_moves.milena("export", "--to", tmp_path / "apache", source.data)
    assert (refused.returncode, "an ACL denies Group:interns" in refused.stderr) == (1, True), refused.stderr
    assert "--for 4.4" not in refused.stderr
    with source:
        milena(source, "kafka-acls", "--remove", "--force", "--deny-principal", f"Group:{INTERNS}", "--topic", "orders")
    exported = apache_moves.milena("export", "--to", tmp_path / "apache", source.data)
    assert (exported.returncode, "the rights of groups" in exported.stdout + exported.stderr) == (0, True), exported


def test_subgroups_are_denied_in_an_upgraded_cluster(provider, tmp_path):
    archive = archive_of("c238000", "stopped")
    member = (SHOP, f"{INTERNS}/2027")

    def is_allowed():
        flags = [word for it in member for word in ("--group", it)]
        explained = milena_json(broker, "security", "explain", "alice", "write", "topic:orders", *flags)
        return written(broker, provider.token(groups=member)) == 0, explained["allowed"]

    with with_tokens(unpacked(archive, tmp_path)[0].brokers[1], provider.settings() | GROUPS) as broker:
        milena(broker, "kafka-topics", "--create", "--if-not-exists", "--topic", "orders")
        add_acl(broker, "allow", SHOP)
        add_acl(broker, "deny", INTERNS)
        assert written(broker, provider.token(groups=[SHOP])) == 0
        until(is_allowed, meets=lambda it: it == (False, False))
    with broker:
        assert is_allowed() == (False, False)


def strimzi(provider, tmp_path, **options):
    options = {"jwks_endpoint_uri": f"{provider.address}/keys", "valid_issuer_uri": provider.address} | options
    text = " ".join(f'oauth.{name.replace("_", ".")}="{value}"' for name, value in options.items())
    handler = "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler"
    settings = {JAAS: f'{MODULE} unsecuredLoginStringClaim_sub="unused" {text};'}
    settings["listener.name.sso.oauthbearer.sasl.server.callback.handler.class"] = handler
    return with_tokens(Broker(tmp_path / "broker"), settings)


def test_listener_of_strimzi_names_and_checks_as_its_options_say(provider, tmp_path):
    names = {"username_claim": "email", "fallback_username_claim": "azp", "fallback_username_prefix": "client-"}
    groups = {"groups_claim": "$.realm_access.roles", "groups_claim_delimiter": ";"}
    with strimzi(provider, tmp_path, check_audience="true", client_id="kafka", **names, **groups) as broker:
        create(broker, "orders")
        add_acl(broker, "allow", "b")
        milena(broker, "kafka-acls", "--add", "--allow-principal", "User:client-shop", "--topic", "orders")
        for claims, want in (
            ({}, 0),
            ({"email": "shop"}, DENIED),
            ({"email": "shop", "realm_access": {"roles": "a;b"}}, 0),
            ({"azp": None}, None),
            ({"typ": "ID"}, None),
            ({"aud": "account"}, None),
            ({"iss": "https://other.example"}, None),
        ):
            assert written(broker, provider.token(**{"typ": "Bearer", "azp": "shop"} | claims)) == want, claims


def test_check_that_is_lacking_stops_the_start(provider, tmp_path, monkeypatch):
    with pytest.raises(RuntimeError, match="oauth.introspection.endpoint.uri of listener SSO"):
        strimzi(provider, tmp_path, introspection_endpoint_uri=provider.address).start()
    monkeypatch.setenv("OAUTH_CUSTOM_CLAIM_CHECK", "@.level > 7")
    with pytest.raises(RuntimeError, match="oauth.custom.claim.check of listener SSO"):
        strimzi(provider, tmp_path).start()


def test_service_accounts_of_kubernetes_have_their_namespace_as_a_group(provider, tmp_path):
    def account(namespace):
        claims = {"aud": ["https://kubernetes.default.svc"], "kubernetes.io": {"namespace": namespace}}
        return provider.token(f"system:serviceaccount:{namespace}:app", **claims)

    def replace(bearer):
        provider.bearer = bearer
        (tmp_path / "bearer").write_text(f"{bearer}\n")

    options = {"server_bearer_token_location": tmp_path / "bearer", "check_access_token_type": "false"}
    options |= {"include_accept_header": "false", "groups_claim": "$['kubernetes.io'].namespace"}
    options |= {"custom_claim_check": "@.['kubernetes.io'] && @.['kubernetes.io'].['namespace'] in ['shop', 'tax']"}
    replace("first")
    with strimzi(provider, tmp_path, jwks_refresh_seconds=1, jwks_expiry_seconds=1, **options) as broker:
        create(broker, "orders")
        add_acl(broker, "allow", "shop")
        assert [written(broker, account(it)) for it in ("shop", "tax", "other")] == [0, DENIED, None]
        provider.bearer = "second"
        until(lambda: "has no keys" in problems(broker).get("token-keys", ""))
        replace("second")
        until(lambda: written(broker, account("shop")) == 0)


def test_broker_without_keys_leads_nothing_while_others_have_them(provider, tmp_path):
    cluster = Cluster(tmp_path, PATIENT | {"leader.imbalance.check.interval.seconds": "1"})
    for broker in cluster.brokers.values():
        with_tokens(broker, provider.settings() | GROUPS)
    first, third, token = cluster.brokers[1], cluster.brokers[3], provider.token(groups=[SHOP])

    def reasons():
        return " ".join(milena_json(first, "cluster", "health", code=None)["reasons"])

    # No broker has keys, so all of them serve the other clients.
    provider.is_up = False
    with cluster:
        cluster.create("orders", 1, assignment=[[3, 1, 2]])
        add_acl(first, "allow", SHOP)
        provider.is_up = True
        until(lambda: not reasons() and (third.data / "token-keys").exists(), reasons)
        provider.is_up = False
        third.stop()
        third.start()
        until(lambda: written(third, token) == 0)
        until(lambda: "on broker 3, listener SSO cannot renew its keys" in reasons(), reasons)

        third.stop()
        (third.data / "token-keys").unlink()
        third.start()
        until(lambda: "on broker 3, listener SSO has no keys" in reasons(), reasons)
        # Longer than a broker looks for others with keys.
        time.sleep(4)
        assert "503" in problems(first)["token-keys"]
        assert written(cluster.brokers[cluster.leader("orders")], token) == 0
        provider.is_up = True
        until(lambda: written(third, token) == 0 and not reasons(), reasons)


def test_console_takes_the_token_of_a_proxy_and_no_name(provider, tmp_path):
    with with_tokens(Broker(tmp_path / "broker"), provider.settings() | GROUPS) as broker:
        add_acl(broker, "allow", SHOP)
        url = console_of(broker) + "topic/create"

        def bearer(user="alice", **claims):
            return {"Authorization": f"Bearer {provider.token(user, groups=[SHOP], **claims)}"}

        assert ask(url, **{"X-Forwarded-User": "alice"})[0] == 403
        assert [ask(url, **it)[0] for it in (bearer(lasts=-5, iat=1), bearer(aud="other"))] == [401, 401]
        status, _, page = ask(url, **bearer())
        assert (status, "alice" in page, "Sign out" in page) == (200, True, False)
        form = {"csrf": re.search(r'name="csrf" value="([^"]+)"', page)[1], "topic": "orders"}
        assert "the form has expired" in ask(url, form, **bearer("bob"))[2]
        # The proxy has renewed the token meanwhile.
        assert "the form has expired" not in ask(url, form, **bearer(lasts=700))[2]


def fits_a_proxy(headers):
    """By default nginx takes 4 KiB, with the status line."""
    return sum(len(name) + len(value) + 4 for name, value in headers.items()) < 4000


def begin_sign_in(broker, destination="/console/topics", **sent):
    """The address to which the provider sends the browser back, and the browser's cookie."""
    _, headers, _ = ask(f"{console_of(broker)}login/start?next={destination}", **sent)
    assert "SameSite=Lax" in headers["Set-Cookie"] and fits_a_proxy(headers)
    return ask(headers["Location"])[1]["Location"], headers["Set-Cookie"].split(";")[0]


def sign_in(broker):
    callback, cookie = begin_sign_in(broker)
    status, headers, page = ask(
        callback, Cookie=cookie, **{"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"}
    )
    assert (status, headers["Location"]) == (303, "/console/topics"), page
    return next(it.split(";")[0] for it in headers.get_all("Set-Cookie") if it.startswith("milena_session"))


def test_console_signs_in_by_a_code_and_renews_the_token_until_the_provider_refuses(shop):
    broker, provider = shop
    url = console_of(broker) + "topic?topic=orders"
    page = ask(console_of(broker) + "login")[2]
    assert "Single sign-on" in page and 'type="password"' not in page
    # So short that each request renews it.
    provider.claims, provider.lasts = {"groups": [SHOP]}, 20
    session = sign_in(broker)
    status, _, page = ask(url, Cookie=session)
    assert (status, "Sign out alice" in page) == (200, True)
    provider.claims, provider.lasts = {"groups": [SHOP, INTERNS]}, 3
    assert ask(url, Cookie=session)[0] == 403
    provider.grants.clear()
    until(lambda: ask(url, Cookie=session)[0] == 303)


def test_console_finishes_only_the_sign_in_of_the_same_browser(shop):
    broker, provider = shop
    provider.claims, provider.lasts = {}, 600
    (callback, cookie), (other, _) = begin_sign_in(broker, "//other.example/"), begin_sign_in(broker)
    with_other_code = f"{other.split('&')[0]}&{callback.split('&')[1]}"
    for url, headers, want in (
        (callback, {}, "has not begun"),
        (other, {"Cookie": cookie}, "has not begun"),
        (with_other_code, {"Cookie": cookie}, "invalid_grant"),
        (f"{callback}&iss=https://other.example", {"Cookie": cookie}, "another issuer"),
        (f"{callback}&error=access_denied", {"Cookie": cookie}, "access_denied"),
    ):
        _, answer, page = ask(url, **headers)
        assert want in page and not answer["Set-Cookie"], url
    assert ask(callback, Cookie=cookie)[1]["Location"] == "/console/"
    provider.claims = {"aud": "account"}
    callback, cookie = begin_sign_in(broker)
    assert "sasl.oauthbearer.expected.audience" in ask(callback, Cookie=cookie)[2]


def cookies_of(headers):
    return "; ".join(it.split(";")[0] for it in headers.get_all("Set-Cookie"))


def test_each_tab_finishes_its_own_sign_in_and_back_leads_to_its_page(shop):
    broker, provider = shop
    provider.claims, provider.lasts = {"groups": [SHOP]}, 600
    pages, callbacks, cookies, secrets = ["/console/topics", "/console/groups"], [], "", set()
    for page in pages:
        callback, cookies = begin_sign_in(broker, page, Cookie=cookies)
        callbacks.append(callback)
    for callback, page in zip(callbacks, pages, strict=True):
        status, headers, _ = ask(callback, Cookie=cookies)
        assert (status, headers["Location"]) == (303, page)
        cookies = cookies_of(headers)
        secrets.add(re.search(r'name="csrf" value="([^"]+)"', ask(console_of(broker) + "topics", Cookie=cookies)[2])[1])
    assert len(secrets) == 1
    # The provider would refuse the codes now.
    assert [ask(it, Cookie=cookies)[1]["Location"] for it in callbacks] == pages
    assert ask(callbacks[0], Cookie=cookies.split("; ")[1])[1]["Location"] == "/console/"
    status, _, page = ask(callbacks[0])
    assert (status, "Single sign-on" in page) == (403, True)
    for length in (1900, 1900, 1000, 1000, *[200] * 12):
        page = "/console/topic?topic=" + "x" * length
        callback, cookies = begin_sign_in(broker, page, Cookie=cookies)
        _, headers, _ = ask(callback, Cookie=cookies)
        assert (headers["Location"], fits_a_proxy(headers)) == (page, True)
        cookies = cookies_of(headers)


def test_console_behind_a_proxy_goes_by_its_public_address(provider, tmp_path):
    public = "https://tools.example:8443/kafka"
    oidc = {"issuer": provider.address, "client.id": CLIENT, "client.secret": SECRET}
    settings = {f"milena.console.oidc.{name}": value for name, value in oidc.items()}
    settings |= provider.settings() | {"milena.console.public.url": public}
    with with_tokens(Broker(tmp_path / "broker"), settings) as broker:
        inside = console_of(broker)
        # Proxies pass the host on without its port, or put the broker's address in its place.
        for host in ({"Host": "tools.example"}, {}):
            assert f'href="{public}/console/login/start?' in ask(inside + "login", **host)[2]
            callback, cookie = begin_sign_in(broker, "/kafka/console/topics", **host)
            assert callback.startswith(f"{public}/console/login/callback?")
            _, headers, _ = ask(callback.replace(f"{public}/console/", inside), Cookie=cookie, **host)
            assert headers["Location"] == "/kafka/console/topics"
            assert [it.endswith("; Secure") for it in headers.get_all("Set-Cookie")] == [True, True]
            sent = host | {"Cookie": cookies_of(headers)}
            form = {"csrf": re.search(r'name="csrf" value="([^"]+)"', ask(inside + "topics", **sent)[2])[1]}
            origins = ("https://tools.example:1", "https://tools.example:8443")
            assert [ask(inside + "logout", form, Origin=it, **sent)[0] for it in origins] == [403, 303]
