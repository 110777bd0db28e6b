//! Reads the state of a cluster. It asks only for what the plan needs, so a team with rights on its topics alone can apply
//! them.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use milena_admin::configs::{self, Kind, Source};
use milena_admin::{acls, quotas, topics, users};
use milena_client::{Client, ClientOptions, Error, Login, LoginFault};
use milena_quotas::{EntityType, Match};
use milena_security::{FilterFields, Mechanism, Principal, ScramHash, Secret, super_users};
use milena_wire::ErrorCode;

use super::is_denied;
use crate::findings::{Findings, Remark};
use crate::manifests::Manifests;
use crate::plan::{Scope, State, TopicState};

/// Logins that run together. A broker answers a failed one after up to five seconds.
const LOGINS: usize = 32;

pub async fn read(
    client: &Client,
    manifests: &Manifests,
    scope: &Scope,
    findings: &mut Findings,
) -> Result<State, Error> {
    let mut state = State { topics: read_topics(client, manifests, scope).await?, ..State::default() };
    if manifests.users.is_empty() && scope.prune.is_empty() {
        return Ok(state);
    }
    match read_users(client, scope, &mut state).await {
        Err(error) if manifests.users.is_empty() && is_denied(&error) => {
            findings.warnings.push(Remark::general(format!("only topics are pruned: {error}")));
            return Ok(State { topics: state.topics, ..State::default() });
        }
        other => other?,
    }
    let has_password =
        |name: &str| state.credentials.get(name).is_some_and(|it| it.contains(&ScramHash::Sha512));
    let passwords = manifests.users.iter().filter_map(|(name, it)| Some((name, it.password.as_ref()?)));
    let logins = stream::iter(passwords.filter(|it| has_password(it.0)))
        .map(|(name, password)| async move { (name, logs_in(client, name, password).await) });
    let mut why_not = None;
    for (name, result) in logins.buffer_unordered(LOGINS).collect::<Vec<_>>().await {
        match result {
            Ok(is_same) => _ = state.logins.insert(name.clone(), is_same),
            Err(error) => why_not = Some(error),
        }
    }
    findings.warnings.extend(why_not.map(|error| {
        let why = match error {
            Error::Login { fault: LoginFault::NotExpected | LoginFault::NotEnabled { .. }, .. } => {
                "this port has no login by SCRAM-SHA-512".to_owned()
            }
            other => other.to_string(),
        };
        Remark::general(format!("passwords marked ? cannot be compared, so each run sends them again: {why}"))
    }));
    Ok(state)
}

async fn read_topics(
    client: &Client,
    manifests: &Manifests,
    scope: &Scope,
) -> Result<BTreeMap<String, TopicState>, Error> {
    let mut found = topics::describe_all(client).await?;
    found.retain(|it| !it.internal && (manifests.topics.contains_key(&it.name) || scope.prunes(&it.name)));
    let moves = topics::reassignments(client).await?;
    let names: Vec<String> = found.iter().map(|it| it.name.clone()).collect();
    let mut state = BTreeMap::new();
    for (names, found) in names.chunks(super::BATCH).zip(found.chunks(super::BATCH)) {
        for (topic, entries) in found.iter().zip(configs::describe(client, Kind::Topic, names, false).await?)
        {
            let own = entries?.into_iter().filter(|it| it.source == Source::TOPIC);
            let present = TopicState {
                partitions: topic.partitions.len() as i32,
                replicas: topic.partitions.iter().map(|it| target_replicas(topic, it, &moves)).collect(),
                config: own.map(|it| (it.name, it.value.unwrap_or_default())).collect(),
            };
            state.insert(topic.name.clone(), present);
        }
    }
    Ok(state)
}

/// The replicas that a partition has when its move, if any, has ended.
fn target_replicas(
    topic: &topics::TopicDescription,
    partition: &topics::PartitionDescription,
    moves: &topics::Moves,
) -> usize {
    match moves.get(&milena_admin::TopicPartition::new(&topic.name, partition.index)) {
        Some(it) => it.replicas.len().saturating_sub(it.removing.len()),
        None => partition.replicas.len(),
    }
}

async fn read_users(client: &Client, scope: &Scope, state: &mut State) -> Result<(), Error> {
    state.acls = match acls::find(client, FilterFields::ALL).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => None,
        found => Some(found?.into_iter().collect()),
    };
    for (user, credentials) in users::describe(client, &[]).await? {
        state.credentials.insert(user, credentials.into_iter().map(|it| it.0).collect());
    }
    for found in quotas::describe(client, &[(EntityType::User, Match::Any)]).await? {
        if let Some(Some(user)) = found.entity.into_values().next() {
            state.quotas.insert(user, found.values.into_iter().collect());
        }
    }
    if !scope.prune.is_empty() {
        let own = client.options().security.login.as_ref().and_then(Login::user);
        state.caller = own.map(Principal::user);
        let named = broker_setting(client, "super.users").await?.unwrap_or_default();
        state.super_users.extend(super_users(&named).into_iter().flat_map(|it| it.0));
    }
    Ok(())
}

/// A setting of one of the brokers.
pub(super) async fn broker_setting(client: &Client, name: &str) -> Result<Option<String>, Error> {
    Ok(broker_settings(client, &[name]).await?.remove(name))
}

pub(super) async fn broker_settings(
    client: &Client,
    names: &[&str],
) -> Result<milena_config::Overrides, Error> {
    let named = configs::of_any_broker(client).await?.into_iter().filter(|it| names.contains(&&*it.name));
    Ok(named.filter_map(|it| Some((it.name, it.value?))).collect())
}

/// Whether this is the user's password. No request returns what a broker keeps of one, so only a login can tell.
async fn logs_in(client: &Client, user: &str, password: &Secret) -> Result<bool, Error> {
    let mut options = ClientOptions { on_misadvertised: |_| {}, ..client.options().clone() };
    options.security.login =
        Some(Login::new(Mechanism::Scram(ScramHash::Sha512), user.to_owned(), password.clone()));
    let metadata = client.metadata();
    let broker =
        metadata.controller.and_then(|id| metadata.brokers.get(&id)).or(metadata.brokers.values().next());
    let address = broker.map(|it| match it.host.contains(':') {
        true => format!("[{}]:{}", it.host, it.port),
        false => format!("{}:{}", it.host, it.port),
    });
    match Client::connect(&[address.unwrap_or_default()], options).await {
        Ok(_) => Ok(true),
        Err(Error::Login { fault: LoginFault::Refused { .. }, .. }) => Ok(false),
        Err(error) => Err(error),
    }
}
