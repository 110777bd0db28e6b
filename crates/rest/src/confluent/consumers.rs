//! The consumers of version 2. Each exists in the memory of one broker, and only for the user who has created it.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use milena_client::{Login, OffsetSpec};
use milena_http::api::response;
use milena_http::limits::RequestPermit;
use milena_http::logins::bearer_token;
use milena_registry_client::subject_path;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use super::instance::Instance;
use super::{V2, own_url};
use crate::problem::{Answer, Problem};
use crate::request::Request;
use crate::routes::Proxy;

/// Time without a request after which a consumer ends.
const IDLE: Duration = Duration::from_secs(300);
/// How often a consumer without requests looks for a rebalance.
const INTERVAL: Duration = Duration::from_millis(500);

/// User, group and name.
type Key = [String; 3];
/// `None` once it has ended.
type Shared = Rc<Mutex<Option<(Instance, RequestPermit)>>>;

#[derive(Default)]
pub(crate) struct Consumers(RefCell<HashMap<Key, (Shared, Creator)>>);

/// The login with which a consumer reads.
#[derive(Clone)]
struct Creator {
    /// With the groups of its token.
    principal: String,
    login: Option<Login>,
}

pub(crate) async fn consumer(
    proxy: &Rc<Proxy>,
    request: &Request,
    (method, group, path): (&str, &str, &[&str]),
) -> Answer {
    let ["instances", name, rest @ ..] = path else {
        return if method == "POST" && path.is_empty() {
            create(proxy, request, group).await
        } else {
            Err(Problem::no_route())
        };
    };
    let missing = || {
        Problem::new(40403, "Consumer instance not found; it was idle for 5 minutes, or is at another broker")
    };
    let (shared, creator) =
        proxy.consumers.0.borrow().get(&key(request, group, name)).cloned().ok_or_else(missing)?;
    if creator.principal != request.caller.principal.encode() {
        // If it cannot leave its group, it expires there.
        let _ = end(proxy, &key(request, group, name), &mut *shared.lock().await).await;
        return Err(Problem::new(
            40403,
            "Consumer instance not found; it was created by a login with other groups",
        ));
    }
    if let Some((login, token)) = creator.login.zip(bearer_token(&request.head.headers)) {
        login.renew_token(token.into());
    }
    let mut held = shared.lock().await;
    let (it, body) = (&mut held.as_mut().ok_or_else(missing)?.0, &request.json::<Value>()?);
    let shown = |value: Value| response(200, V2, value.to_string());
    it.used_at = Instant::now();
    match (method, rest) {
        ("GET", ["records"]) => return it.records(request, &proxy.memory).await,
        ("GET", ["subscription"]) => return Ok(shown(json!({ "topics": it.topics() }))),
        ("GET", ["assignments"]) => return Ok(shown(json!({ "partitions": it.assignments() }))),
        ("GET", ["offsets"]) => return Ok(shown(json!({ "offsets": it.committed(body).await? }))),
        ("POST", ["offsets"]) => return it.commit(body).await.map(|()| shown(json!([]))),
        ("POST", ["subscription"]) => it.subscribe(body).await?,
        ("POST", ["assignments"]) => it.assign(body).await?,
        ("POST", ["positions"]) => it.seek(body, None).await?,
        ("POST", ["positions", "beginning"]) => it.seek(body, Some(OffsetSpec::Earliest)).await?,
        ("POST", ["positions", "end"]) => it.seek(body, Some(OffsetSpec::Latest)).await?,
        ("DELETE", ["subscription"]) => it.leave().await?,
        ("DELETE", []) => end(proxy, &key(request, group, name), &mut held).await?,
        _ => return Err(Problem::no_route()),
    }
    Ok(response(204, V2, ""))
}

fn key(request: &Request, group: &str, name: &str) -> Key {
    [request.caller.principal.as_str(), group, name].map(str::to_owned)
}

async fn create(proxy: &Rc<Proxy>, request: &Request, group: &str) -> Answer {
    let (settings, permit) = (request.json::<Value>()?, proxy.admit_reader()?);
    let name = settings["name"].as_str().or(settings["id"].as_str()).filter(|it| !it.is_empty());
    let name = name.map_or_else(
        || format!("rest-consumer-{}", milena_http::logins::new_token()),
        |it| format!("{it:.1024}"),
    );
    let session = proxy.sessions.open(request).await?;
    let login = session.client.options().security.login.clone();
    let creator = Creator { principal: request.caller.principal.encode(), login };
    let (instance, key) =
        (Instance::new(session, group, &settings, request.dialect())?, key(request, group, &name));
    if proxy.consumers.0.borrow().contains_key(&key) {
        return Err(Problem::new(
            40902,
            "Consumer with specified consumer ID already exists in the specified consumer group.",
        ));
    }
    let shared = Shared::new(Some((instance, permit)).into());
    proxy.consumers.0.borrow_mut().insert(key.clone(), (Rc::clone(&shared), creator));
    tokio::task::spawn_local(tend(Rc::clone(proxy), key, shared));
    let url = proxy.options.advertised_url.clone().unwrap_or_else(|| own_url(request));
    let base_uri = format!(
        "{}{}{}",
        url.trim_end_matches('/'),
        subject_path("/consumers", group),
        subject_path("/instances", &name)
    );
    Ok(response(200, V2, json!({ "instance_id": name, "base_uri": base_uri }).to_string()))
}

/// Takes part in rebalances, so that the other members need not wait for this one's caller.
async fn tend(proxy: Rc<Proxy>, key: Key, shared: Shared) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let mut held = shared.lock().await;
        // The next request meets the same error.
        let _ = match &mut *held {
            None => return,
            Some((it, _)) if it.used_at.elapsed() < IDLE => it.stay().await,
            Some(_) => end(&proxy, &key, &mut held).await,
        };
    }
}

async fn end(proxy: &Proxy, key: &Key, held: &mut Option<(Instance, RequestPermit)>) -> Answer<()> {
    proxy.consumers.0.borrow_mut().remove(key);
    if let Some((mut it, _)) = held.take() { it.leave().await } else { Ok(()) }
}
