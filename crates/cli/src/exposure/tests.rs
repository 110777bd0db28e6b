use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use milena_broker::{EarlierRun, NodePort};
use milena_config::load::{Loaded, Sources};
use milena_tls::Certificate;

use super::ports::AnonymousAccess;
use super::*;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const KEY: &str = "ssl.keystore.location=/tls/broker.pem";
const LOGINS: &str = "sasl.enabled.mechanisms=SCRAM-SHA-512";

fn load(settings: &[&str]) -> Loaded {
    let set = settings.iter().map(|line| (*line).to_owned()).collect();
    Sources { set, ..Sources::default() }.load().unwrap()
}

fn node(loaded: &Loaded) -> Node<'_> {
    Node {
        config: &loaded.broker,
        node_port: Some(NodePort::of(&loaded.broker, EarlierRun::None).unwrap()),
        first_user: loaded.first_user.as_ref(),
        jaas_file: None,
        certificates: Vec::new(),
        now: SystemTime::UNIX_EPOCH + DAY * 20_000,
        new_secret: &|| "NEW".to_owned(),
    }
}

/// Severity, problem and lines to add of each finding.
fn found(node: &Node<'_>) -> Vec<String> {
    let text = |it: Finding| {
        let level = if it.level == Severity::Open { "open" } else { "warning" };
        it.add.iter().fold(format!("{level}: {}", it.problem), |text, line| text + " + " + line)
    };
    findings(node).into_iter().map(text).collect()
}

#[test]
fn anonymous_access_follows_from_the_settings() {
    use AnonymousAccess::{Everything, Nothing, WhatHasNoEntry, WhatListsAllow};
    let plain = "listeners=PLAINTEXT://:9092";
    for (settings, want) in [
        (&[][..], ("localhost:9092", true, Everything)),
        (&[plain], ("*:9092", false, Everything)),
        (&["listeners=PLAINTEXT://127.0.0.1:9092"], ("127.0.0.1:9092", true, Everything)),
        (&["listeners=PLAINTEXT://[::1]:9092"], ("[::1]:9092", true, Everything)),
        (&["listeners=PLAINTEXT://10.0.0.1:9092"], ("10.0.0.1:9092", false, Everything)),
        (&[plain, AUTHORIZER], ("*:9092", false, WhatListsAllow)),
        (&[plain, AUTHORIZER, "super.users=User:a;User:ANONYMOUS"], ("*:9092", false, Everything)),
        (&[plain, AUTHORIZER, "allow.everyone.if.no.acl.found=true"], ("*:9092", false, WhatHasNoEntry)),
        (&["listeners=SSL://:9092", KEY], ("*:9092", false, Everything)),
        (&["listeners=SSL://:9092", KEY, "ssl.client.auth=requested"], ("*:9092", false, Everything)),
        (
            &["listeners=SSL://:9092", KEY, "listener.name.ssl.ssl.client.auth=required"],
            ("*:9092", false, Nothing),
        ),
        (&["listeners=SASL_PLAINTEXT://:9092", LOGINS], ("*:9092", false, Nothing)),
    ] {
        let loaded = load(settings);
        let ports = Port::for_clients(&loaded.broker);
        let got = (ports[0].address.as_str(), ports[0].local, ports[0].anonymous_access);
        assert_eq!(got, want, "{settings:?}");
        let is_open = !want.1 && want.2 == Everything;
        assert_eq!(open_to_everyone(&loaded.broker).is_empty(), !is_open, "{settings:?}");
    }
}

#[test]
fn port_for_nodes_is_open_without_a_proof() {
    let nodes = "controller.quorum.voters=1@a:9093,2@b:9093";
    let secret = "milena.peer.secret=0123456789abcdef";
    let open = "open: everyone who reaches *:9093, the port for other nodes, can read and change all data";
    let with_secret = format!("{open} + milena.peer.secret=NEW");
    let with_require = format!("{open} + milena.peer.security=require");
    let login = "listener.name.controller.plain.sasl.jaas.config=\
                 org.apache.kafka.common.security.plain.PlainLoginModule required username=\"b\" password=\"Kx72\";";
    let by_login = [
        "listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://:9093",
        "controller.listener.names=CONTROLLER",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL",
        "sasl.mechanism.controller.protocol=PLAIN",
        KEY,
        login,
    ];
    let inside_login = login.replace("controller", "inside");
    let beside_plain_controller = [
        nodes,
        "listeners=INSIDE://127.0.0.1:9092,CONTROLLER://:9093",
        "inter.broker.listener.name=INSIDE",
        "controller.listener.names=CONTROLLER",
        "listener.security.protocol.map=INSIDE:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        &inside_login,
    ];
    for (settings, want) in [
        (&[][..], None),
        (&[nodes], Some(with_secret.as_str())),
        (&[nodes, "milena.peer.listener=127.0.0.1:9093"], None),
        (&[nodes, secret], None),
        (&[nodes, secret, "milena.peer.security=require"], None),
        (&[nodes, secret, "milena.peer.security=prefer"], Some(with_require.as_str())),
        (&[nodes, secret, "milena.peer.security=off"], Some(with_require.as_str())),
        (&by_login, None),
        // A single node that cannot recognise others lets none in.
        (&by_login[..5], None),
        (&beside_plain_controller, None),
    ] {
        let loaded = load(settings);
        let found = found(&node(&loaded));
        assert_eq!(found.first().map(String::as_str), want, "{settings:?}");
        assert!(found.len() <= 1, "{found:?}");
    }
    let empty = login.replace("Kx72", "");
    let loaded = load(&[&by_login[..5], &[empty.as_str(), "milena.peer.security=prefer"]].concat());
    let node_port = NodePort::of(&loaded.broker, EarlierRun::Protected).ok();
    let ports: Vec<_> =
        Port::all(&loaded.broker, node_port).into_iter().filter(|it| it.name == "nodes").collect();
    assert_eq!(ports[0].anonymous_access, AnonymousAccess::Everything);
}

#[test]
fn findings_name_the_line_to_add() {
    let (plain, sasl) = ("listeners=PLAINTEXT://:9092", "listeners=SASL_SSL://:9092");
    let add_authorizer = |problem: &str| format!("{problem}: there is no authorizer + {AUTHORIZER}");
    let metrics = "warning: everyone who reaches *:9644 can read metrics, which name topics and groups";
    let public = "milena.http.listener=:9644";
    for (settings, want) in [
        (&[][..], vec![]),
        (&[sasl, LOGINS, KEY, AUTHORIZER], vec![]),
        (&[plain], vec![add_authorizer("open: everyone who reaches listener PLAINTEXT can do everything")]),
        (
            &[plain, AUTHORIZER, "super.users=User:a;User:ANONYMOUS; User:b"],
            vec![
                "open: everyone who reaches listener PLAINTEXT can do everything: User:ANONYMOUS is in super.users + \
                 super.users=User:a;User:b"
                    .to_owned(),
            ],
        ),
        // Only a listener without logins makes a client anonymous.
        (&[sasl, LOGINS, KEY, AUTHORIZER, "super.users=User:ANONYMOUS"], vec![]),
        (
            &[plain, AUTHORIZER, "allow.everyone.if.no.acl.found=true"],
            vec![
                "open: everyone who reaches listener PLAINTEXT can use what no access control list is for + \
                 allow.everyone.if.no.acl.found=false"
                    .to_owned(),
            ],
        ),
        (&[sasl, LOGINS, KEY], vec![add_authorizer("warning: every user can do everything")]),
        (
            &["listeners=A://:9092", "listener.security.protocol.map=A:SASL_PLAINTEXT,B:SSL", LOGINS, AUTHORIZER],
            vec![
                "warning: logins and data of listener A can be read on the way + \
                 listener.security.protocol.map=A:SASL_SSL,B:SSL + ssl.keystore.location=tls/broker.pem"
                    .to_owned(),
            ],
        ),
        (&["listeners=SASL_PLAINTEXT://localhost:9092", LOGINS, AUTHORIZER], vec![]),
        (
            &[sasl, LOGINS, KEY, AUTHORIZER, "ssl.engine.factory.class=a.B"],
            vec![
                "warning: the class a.B of ssl.engine.factory.class is not loaded: certificates are checked only against \
                 the truststore"
                    .to_owned(),
            ],
        ),
        (&[public], vec![format!("{metrics} + milena.http.listener=127.0.0.1:9644")]),
        (&[public, AUTHORIZER], vec![]),
        (
            &[public, AUTHORIZER, sasl, LOGINS, KEY, "milena.http.auth=none", "milena.http.security=SSL"],
            vec![format!("{metrics} + milena.http.auth=basic")],
        ),
        (
            &[public, AUTHORIZER, sasl, LOGINS, KEY, "milena.http.auth=basic"],
            vec!["warning: passwords for metrics at *:9644 can be read on the way + milena.http.security=SSL".to_owned()],
        ),
    ] {
        assert_eq!(found(&node(&load(settings))), want, "{settings:?}");
    }
}

#[test]
fn passwords_of_examples_are_found_and_not_repeated() {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let users = |text: &str| format!("listener.name.sasl_ssl.plain.sasl.jaas.config={module} {text};");
    let plain = "listener.name.sasl_ssl.plain.sasl.jaas.config";
    let stands = "has a password that is published in examples";
    let base = ["listeners=SASL_SSL://:9092", "sasl.enabled.mechanisms=PLAIN", KEY, AUTHORIZER];
    for (setting, want) in [
        (
            users("user_a=\"admin-secret\" user_b=\"Kx72\""),
            vec![format!("open: user a of {plain} {stands} + user_a=\"NEW\"")],
        ),
        (
            users("user_alice=\"alice\""),
            vec![format!("open: user alice of {plain} {stands} + user_alice=\"NEW\"")],
        ),
        (
            users("username=\"b\" password=\"confluent\""),
            vec![format!("open: user b of {plain} {stands} + password=\"NEW\"")],
        ),
        (
            users("username=\"b\" password=\"x1\" user_b=\"x1\" user_c=\"secret\""),
            vec![format!("open: user c of {plain} {stands} + user_c=\"NEW\"")],
        ),
        (
            users("username=\"b\" password=\"secret\" user_b=\"secret\""),
            vec![format!("open: user b of {plain} {stands} + password=\"NEW\" user_b=\"NEW\"")],
        ),
        (
            "milena.bootstrap.user=admin:secret".to_owned(),
            vec![format!("open: user admin of the first start {stands} + milena.bootstrap.user=admin:NEW")],
        ),
        ("milena.bootstrap.user=admin:Kx72".to_owned(), vec![]),
        (
            "ssl.keystore.password=changeit".to_owned(),
            vec![
                "warning: ssl.keystore.password is published in examples: any reader of the file has the key"
                    .to_owned(),
            ],
        ),
    ] {
        let settings: Vec<&str> = base.into_iter().chain([setting.as_str()]).collect();
        assert_eq!(found(&node(&load(&settings))), want, "{setting}");
    }
    let file = format!("KafkaServer {{ {module} user_c=\"bob-secret\"; }};");
    let loaded = load(&base);
    let node = Node { jaas_file: Some(("jaas.conf", &file)), ..node(&loaded) };
    assert_eq!(found(&node), [format!("open: user c of jaas.conf {stands} + user_c=\"NEW\"")]);
}

#[test]
fn lines_to_add_do_not_undo_each_other() {
    let loaded = load(&[
        "listeners=A://:9092,B://:9094,CONTROLLER://:9093",
        "controller.listener.names=CONTROLLER",
        "inter.broker.listener.name=A",
        "listener.security.protocol.map=A:SASL_PLAINTEXT,B:SASL_PLAINTEXT,CONTROLLER:SASL_SSL",
        LOGINS,
        KEY,
        AUTHORIZER,
    ]);
    let section = |name: &str, users: &str| {
        format!(
            "{name}.KafkaServer {{ org.apache.kafka.common.security.plain.PlainLoginModule required {users}; }};"
        )
    };
    let file = section("a", "user_x=secret")
        + &section("b", "user_x=secret user_y=Kx72")
        + &section("controller", "username=x password=secret");
    let made = std::cell::Cell::new(0);
    let new_secret = || format!("NEW{}", made.replace(made.get() + 1));
    let node = Node { jaas_file: Some(("j", &file)), new_secret: &new_secret, ..node(&loaded) };
    let map = "listener.security.protocol.map=A:SASL_SSL,B:SASL_SSL,CONTROLLER:SASL_SSL";
    let lines: Vec<String> = findings(&node).into_iter().flat_map(|it| it.add).collect();
    assert_eq!(lines, ["user_x=\"NEW0\"", "password=\"NEW0\"", map, map]);
}

#[test]
fn certificates_are_valid_for_a_month_and_for_what_is_advertised() {
    let loaded = load(&["listeners=SASL_SSL://:9092", LOGINS, KEY, AUTHORIZER]);
    let certificate = |begins: i32, ends: i32, missing_hosts: &[&str]| {
        let day = |day: i32| SystemTime::UNIX_EPOCH + DAY * (20_000 + day) as u32;
        let (begins, expires) = (day(begins), day(ends));
        let certificate = Certificate {
            subject: "CN=a".to_owned(),
            begins,
            expires,
            names: BTreeSet::new(),
            issuer: String::new(),
            intermediates: BTreeSet::new(),
            root_expires: None,
        };
        let missing_hosts = missing_hosts.iter().map(|host| (*host).to_owned()).collect();
        ListenerCertificate { listener: "SASL_SSL".to_owned(), certificate, missing_hosts }
    };
    let of = "warning: the certificate of listener SASL_SSL";
    for (read_certificate, want) in [
        (certificate(-1, 30, &[]), vec![]),
        (certificate(-1, 29, &[]), vec![format!("{of} expires in 29 days")]),
        (certificate(-9, -1, &[]), vec![format!("{of} has expired: clients refuse to connect")]),
        (certificate(1, 99, &[]), vec![format!("{of} is not valid yet: clients refuse to connect")]),
        (
            certificate(-1, 99, &["kafka.example"]),
            vec![
                "warning: advertised.listeners sends clients of listener SASL_SSL to kafka.example, for which its \
                 certificate is not valid"
                    .to_owned(),
            ],
        ),
    ] {
        let node = Node { certificates: vec![read_certificate], ..node(&loaded) };
        assert_eq!(found(&node), want);
    }
}

#[test]
fn gravest_findings_come_first() {
    let loaded = load(&[
        "listeners=A://:9092,B://:9094",
        "listener.security.protocol.map=A:SASL_PLAINTEXT,B:PLAINTEXT",
        "milena.http.listener=:9644",
        "controller.quorum.voters=1@a:9093,2@b:9093",
        "milena.peer.security=off",
        "milena.bootstrap.user=admin:admin",
        LOGINS,
    ]);
    let levels: Vec<Severity> = findings(&node(&loaded)).iter().map(|finding| finding.level).collect();
    use Severity::{Open, Warning};
    assert_eq!(levels, [Open, Open, Open, Warning, Warning, Warning]);
}

#[test]
fn a_console_that_trusts_all_is_open_unless_it_needs_logins() {
    for (setting, want) in [
        ("milena.console=full", true),
        ("milena.console=read", true),
        ("milena.console=off", false),
        (AUTHORIZER, false),
    ] {
        for reach in ["milena.http.listener=0.0.0.0:9644", "milena.console.public.url=https://tools.example"]
        {
            let loaded = load(&[reach, "milena.console.trust=all", setting]);
            let is_open =
                |it: &String| it.starts_with("open") && it.ends_with("milena.console.trust=loopback");
            assert_eq!(found(&node(&loaded)).iter().any(is_open), want, "{reach} {setting}");
        }
    }
}

#[test]
fn each_http_port_that_takes_passwords_in_clear_is_named() {
    let protected = ["listeners=SASL_SSL://:9092", LOGINS, KEY, AUTHORIZER];
    let (http, apis, tls) =
        ("milena.http.listener=:9644", "milena.api.host=0.0.0.0", "milena.http.security=SSL");
    let named = |what: &str, port: &str| {
        format!("warning: passwords for {what} can be read on the way + milena.{port}.security=SSL")
    };
    let rest = named("records over HTTP at *:8082", "rest");
    for (settings, want) in [
        (&[http][..], vec![named("the console at *:9644", "http")]),
        (&[http, "milena.console=off"], vec![]),
        (&[apis], vec![named("the schema registry at *:8081", "registry"), rest.clone()]),
        (&[http, apis, tls], vec![]),
        (&[http, apis, tls, "milena.rest.security=PLAINTEXT"], vec![rest]),
    ] {
        assert_eq!(found(&node(&load(&[&protected[..], settings].concat()))), want, "{settings:?}");
    }
}

#[test]
fn tokens_that_can_have_the_name_of_another_login_are_named() {
    let tokens = [
        "listeners=A://127.0.0.1:9092",
        "inter.broker.listener.name=A",
        "listener.security.protocol.map=A:SASL_PLAINTEXT,B:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url=file:///keys",
        "sasl.oauthbearer.expected.issuer=company",
        "super.users=User:admin",
        AUTHORIZER,
    ];
    let advised = |others: &str, listener: &str, setting: &str| {
        let own = listener.to_lowercase();
        format!(
            "warning: a token can have the name of {others} (listener {listener}) + \
             listener.name.{own}.milena.oauthbearer.{setting}/"
        )
    };
    let shared = |others: &str, listener: &str| {
        advised(others, listener, &format!("user.prefix={}", listener.to_lowercase()))
    };
    let any = "any user, also of an administrator";
    let any_user = || vec![shared(any, "A")];
    let both = || vec![shared("a user of listener B", "A"), shared("a user of listener A", "B")];
    let (none, groups) = ("milena.oauthbearer.user.prefix=-", "milena.oauthbearer.groups.claim=groups");
    let own_prefix = "listener.name.b.oauthbearer.milena.oauthbearer.user.prefix=b/";
    let same_groups = || vec![advised("a group of listener A", "B", "groups.prefix=b")];
    let (passwords, admin) =
        ("sasl.enabled.mechanisms=OAUTHBEARER,SCRAM-SHA-512", "milena.bootstrap.user=admin:Kx72");
    let (prefix, second) =
        ("milena.oauthbearer.user.prefix=sso/", "listeners=A://127.0.0.1:9092,B://127.0.0.1:9094");
    let other_issuer = "listener.name.b.sasl.oauthbearer.expected.issuer=pods";
    let strimzi = |more: &str| {
        format!(
            "listener.name.a.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.\
             OAuthBearerLoginModule required oauth.username.claim=email oauth.username.prefix=\"mail-\" {more};"
        )
    };
    let (prefixed, fallback) = (strimzi(""), strimzi("oauth.fallback.username.claim=azp"));
    for (settings, want) in [
        (&[][..], any_user()),
        (&[passwords], any_user()),
        (&[admin], any_user()),
        (&[passwords, "milena.oauthbearer.user.prefix="], any_user()),
        (&[passwords, "milena.oauthbearer.user.prefix=-"], vec![]),
        (&[passwords, admin, prefix], vec![]),
        (&[passwords, "listener.name.a.milena.oauthbearer.user.prefix=a/"], vec![]),
        (&[admin, "milena.oauthbearer.user.prefix=ad"], vec![shared("admin, a user with a password", "A")]),
        (&[passwords, &prefixed], vec![]),
        (&[passwords, &fallback], any_user()),
        (&[passwords, &fallback, prefix], vec![]),
        (&[second], vec![shared(any, "A"), advised(any, "B", "user.prefix=a")]),
        (&[second, prefix], vec![]),
        (&[second, none, groups], vec![]),
        (&[second, prefix, other_issuer], both()),
        (&[second, prefix, "listener.name.b.sasl.oauthbearer.sub.claim.name=email"], both()),
        (&[second, none, other_issuer], both()),
        (
            &[
                second,
                other_issuer,
                "listener.name.a.milena.oauthbearer.user.prefix=-",
                "listener.name.b.milena.oauthbearer.user.prefix=-",
            ],
            vec![],
        ),
        (&[second, prefix, other_issuer, own_prefix], vec![]),
        (&[second, prefix, other_issuer, own_prefix, groups], same_groups()),
        (
            &[second, prefix, other_issuer, own_prefix, groups, "milena.oauthbearer.groups.prefix=-"],
            same_groups(),
        ),
        (
            &[second, prefix, other_issuer, own_prefix, groups, "milena.oauthbearer.groups.prefix=g/"],
            same_groups(),
        ),
        (
            &[
                second,
                prefix,
                other_issuer,
                own_prefix,
                groups,
                "listener.name.b.milena.oauthbearer.groups.prefix=b/",
            ],
            vec![],
        ),
        (
            &[
                second,
                prefix,
                other_issuer,
                own_prefix,
                groups,
                "listener.name.b.milena.oauthbearer.groups.prefix=-",
            ],
            vec![],
        ),
    ] {
        assert_eq!(found(&node(&load(&[&tokens[..], settings].concat()))), want, "{settings:?}");
    }
}
