use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http_body_util::BodyExt;
use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::{Method, StatusCode};
use milena_cluster::{ClusterMachine, Committed};
use milena_metadata::Command;
use milena_metadata::records::ScramCredentialSet;
use milena_quorum::{Changes, StateMachine};
use milena_security::{ScramCredential, ScramHash};
use milena_server_common::events::timeline::Timeline;

use super::*;
use crate::http::answers::answer;
use crate::http::exposition::Scrape;
use crate::http::readiness::Readiness;

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

const HERE: &str = "127.0.0.1";

/// A node that is not ready, with `jack`, who may do everything, and `jill` among the users of its cluster.
struct Node(Option<Committed>);

impl Probed for Node {
    fn readiness(&self) -> Readiness {
        Readiness { reasons: vec!["not in sync: secrets-0".into()], ..Readiness::default() }
    }

    fn timeline(&self) -> Option<&Timeline> {
        None
    }

    fn metrics(&self, _scrape: Scrape) -> String {
        "secrets 1\n".into()
    }

    fn committed(&self) -> Option<&Committed> {
        self.0.as_ref()
    }
}

fn node() -> Node {
    let committed = Committed::new();
    let mut machine = ClusterMachine::new(committed.clone());
    let hash = ScramHash::Sha512;
    let credential =
        || Some(ScramCredential::from_password(hash, &"pa:il".into(), b"s".to_vec(), 4096).unwrap());
    let users = ["jack", "jill"];
    let users =
        users.map(|user| ScramCredentialSet { user: user.into(), hash, credential: credential() }.into());
    machine
        .apply(1, &Command { decided_at: 0, records: users.into() }.encode(), &mut Changes::ignored())
        .unwrap();
    machine.applied(1);
    Node(Some(committed))
}

fn viewers(given: &[(&str, &str)]) -> Viewers {
    let delay = [("connection.failed.authentication.delay.ms", "0"), ("super.users", "User:jack")];
    let settings = delay.iter().chain(given).map(|(name, value)| (name.to_string(), value.to_string()));
    Viewers::new(&BrokerConfig::new(settings.collect()).unwrap(), true, false).unwrap()
}

/// Code and text of the answer to `GET path` by a client at `address`, perhaps with `user:password`.
async fn get(node: &Node, viewers: &Viewers, address: &str, login: &str, path: &str) -> (u16, String) {
    let mut headers = HeaderMap::new();
    if !login.is_empty() {
        let value = format!("Basic {}", STANDARD.encode(login));
        headers.insert(AUTHORIZATION, HeaderValue::from_str(&value).unwrap());
    }
    let viewer = Viewer { address: address.parse().unwrap(), is_local: address == HERE, headers: &headers };
    let node: Arc<dyn Probed> = Arc::new(Node(node.0.clone()));
    let response = answer(
        (&node, &Arc::new(tokio::sync::Semaphore::new(1))),
        viewers,
        &viewer,
        &Method::GET,
        &path.parse().unwrap(),
    )
    .await;
    assert_eq!(
        response.headers().contains_key("www-authenticate"),
        response.status() == StatusCode::UNAUTHORIZED
    );
    let code = response.status().as_u16();
    (code, String::from_utf8(response.into_body().collect().await.unwrap().to_bytes().to_vec()).unwrap())
}

#[tokio::test]
async fn names_are_shown_to_those_who_may_see_them_and_codes_to_all() {
    let node = node();
    let (here, there) = (HERE, "10.0.0.1");
    let basic = ("milena.http.auth", "basic");
    let jaas = [
        basic,
        ("listeners", "SASL_PLAINTEXT://localhost:9092"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        (
            "sasl.jaas.config",
            r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_joe="hill";"#,
        ),
    ];
    for (settings, address, login, metrics, sees_reasons) in [
        (&[][..], there, "", 200, true),
        (&[AUTHORIZER], here, "", 200, true),
        (&[AUTHORIZER], there, "", 403, false),
        (&[AUTHORIZER], there, "jack:pa:il", 403, false),
        (&[AUTHORIZER, ("milena.http.auth", "none")], there, "", 200, true),
        (&[AUTHORIZER, basic], there, "jack:pa:il", 200, true),
        (&[AUTHORIZER, basic], there, "jack:wrong", 401, false),
        (&[AUTHORIZER, basic], there, "nobody:pa:il", 401, false),
        (&[AUTHORIZER, basic], there, "jill:pa:il", 403, false),
        (&[AUTHORIZER, basic], there, "", 401, false),
        (&[AUTHORIZER, basic], here, "", 401, true),
        (&[basic], there, "jill:pa:il", 200, true),
        (&[basic], there, "jill:", 401, false),
        (&jaas, there, "joe:hill", 200, true),
        (&jaas, there, "joe:wrong", 401, false),
    ] {
        let viewers = viewers(settings);
        let context = format!("{settings:?} {address} {login}");
        let found = get(&node, &viewers, address, login, "/metrics").await;
        assert_eq!((found.0, found.1.contains("secrets")), (metrics, metrics == 200), "{context}");
        let events = get(&node, &viewers, address, login, "/events").await;
        assert_eq!(events.0, if metrics == 200 { 503 } else { metrics }, "{context}");
        for path in ["/readyz", "/safe-to-stop"] {
            let found = get(&node, &viewers, address, login, path).await;
            assert_eq!((found.0, found.1.contains("secrets")), (503, sees_reasons), "{context} {path}");
        }
        assert_eq!(get(&node, &viewers, address, login, "/livez").await, (200, "ok\n".into()));
    }
}

#[tokio::test]
async fn while_a_node_starts_its_users_are_unknown() {
    let viewers = viewers(&[("milena.http.auth", "basic")]);
    assert_eq!(get(&Node(None), &viewers, "10.0.0.1", "jack:pa:il", "/metrics").await.0, 503);
}

#[test]
fn requests_that_a_proxy_passes_on_are_not_local() {
    for (address, given, want) in [
        ("127.0.0.1", &[("host", "localhost:9644")][..], false),
        ("::1", &[("host", "[::1]:9644")], false),
        ("127.0.0.1", &[("host", "0.0.0.0:9644")], false),
        ("127.0.1.1", &[("host", &machine_name())], false),
        ("127.0.0.1", &[], false),
        ("10.0.0.5", &[("host", "broker-1:9644")], false),
        ("127.0.0.1", &[("host", "localhost:9644"), ("x-forwarded-for", "192.0.2.7")], true),
        ("10.0.0.5", &[("host", "broker-1:9644"), ("via", "1.1 proxy")], true),
        ("127.0.0.1", &[("host", "kafka.example")], true),
        ("127.0.0.6", &[("host", "10.0.0.5:9644")], true),
    ] {
        let headers = given.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        assert_eq!(is_from_proxy(address.parse().unwrap(), &headers.collect()), want, "{address} {given:?}");
    }
}
