//! Talks to the brokers: reads their state, lets them check a plan, and makes its changes.

mod budget;
mod requests;
mod state;

use milena_admin::{configs, retention};
use milena_client::{Client, Error};
use milena_wire::ErrorCode;
pub use state::read;

use crate::findings::{Findings, Place, Remark};
use crate::plan::{Action, Change};

/// Items in a request, or partitions if it creates any. Kafka refuses a request that makes over 10,000 records.
const BATCH: usize = 1_000;

/// Lets the brokers check all changes without making one. A dry run needs no right to make them.
pub async fn check(
    client: &Client,
    changes: &[Change],
    is_dry: bool,
    findings: &mut Findings,
) -> Result<(), Error> {
    let mut unchecked = 0;
    for batch in batches(changes) {
        for (change, result) in batch.iter().zip(requests::check(client, batch).await?) {
            match result {
                Ok(()) => {}
                Err(error) if is_dry && is_denied(&error) => unchecked += 1,
                // One missing right refuses thousands of ACLs in the same words.
                Err(error) if findings.mistakes.last().is_some_and(|it| it.text == error.to_string()) => {}
                Err(error) => findings.mistakes.push(refusal(change, &error)),
            }
        }
    }
    if unchecked > 0 {
        let changes = milena_admin::counted(unchecked, "change");
        findings.warnings.push(Remark::general(format!(
            "this user may not make {changes}, so no broker has checked that"
        )));
    }
    if findings.mistakes.is_empty() {
        budget::check(client, changes, findings).await?;
        warn_of_deletions(client, changes, findings).await;
    }
    Ok(())
}

/// Says how many records the changes of settings will delete.
async fn warn_of_deletions(client: &Client, changes: &[Change], findings: &mut Findings) {
    for change in changes {
        let Action::Configure { topic, edits } = &change.action else { continue };
        let edits = Vec::from_iter(edits.iter().map(|it| match &it.to {
            Some(value) => configs::Change::Set(it.name.clone(), value.clone()),
            None => configs::Change::Unset(it.name.clone()),
        }));
        let warning = retention::warning(client, configs::Kind::Topic, topic, &edits).await;
        findings.warnings.extend(warning.map(|text| Remark { place: change.place.clone(), text }));
    }
}

/// Makes the changes, and calls `done` with each that has succeeded. It ends after a request with a refusal.
pub async fn change(
    client: &Client,
    changes: &[Change],
    mut done: impl FnMut(&Action),
    findings: &mut Findings,
) -> Result<(), Error> {
    for batch in batches(changes) {
        for (change, result) in batch.iter().zip(requests::send(client, batch, false).await?) {
            match result {
                Ok(()) => done(&change.action),
                Err(error) => findings.mistakes.push(refusal(change, &error)),
            }
        }
        if !findings.mistakes.is_empty() {
            break;
        }
    }
    Ok(())
}

/// Divides the changes into requests, each within one step.
fn batches(mut changes: &[Change]) -> impl Iterator<Item = &[Change]> {
    std::iter::from_fn(move || {
        let (step, mut size) = (changes.first()?.action.step(), 0);
        let fits = |it: &&Change| {
            size += match &it.action {
                Action::CreateTopic { topic, .. } => topic.partitions.as_ref().map_or(10, |it| it.0 as usize),
                Action::AddPartitions { from, to, .. } => (to - from) as usize,
                _ => 1,
            };
            it.action.step() == step && size <= BATCH
        };
        let (batch, rest) = changes.split_at(changes.iter().take_while(fits).count().max(1));
        changes = rest;
        Some(batch)
    })
}

fn is_denied(error: &Error) -> bool {
    matches!(error.code(), Some(ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed))
}

/// A broker's refusal, at the line of the field that it is about.
fn refusal(change: &Change, error: &Error) -> Remark {
    let message = match error {
        Error::Refused { message: Some(message), .. } => message.as_str(),
        _ => "",
    };
    let field = match (&change.action, error.code()) {
        (Action::CreateTopic { topic, .. }, Some(ErrorCode::InvalidReplicationFactor)) => {
            topic.replicas.as_ref().map(|it| &it.1)
        }
        (Action::CreateTopic { topic, .. }, _) => {
            let settings = topic.config.iter().map(|(name, it)| (name.as_str(), Some(&it.1)));
            let counts = [
                ("partitions", topic.partitions.as_ref().map(|it| &it.1)),
                ("replicas", topic.replicas.as_ref().map(|it| &it.1)),
            ];
            named_in(message, settings).or_else(|| named_in(message, counts.into_iter()))
        }
        (Action::Configure { edits, .. }, _) => {
            let settings = edits.iter().map(|it| (it.name.as_str(), it.place.as_ref()));
            named_in(message, settings).or(edits[0].place.as_ref().filter(|_| edits.len() == 1))
        }
        (Action::SetQuotas { edits, .. }, _) => {
            named_in(message, edits.iter().map(|it| (it.name.as_str(), it.place.as_ref())))
        }
        _ => None,
    };
    Remark { place: field.or(change.place.as_ref()).cloned(), text: error.to_string() }
}

/// The longest name wins, because `delete.retention.ms` contains `retention.ms`.
fn named_in<'a>(
    message: &str,
    fields: impl Iterator<Item = (&'a str, Option<&'a Place>)>,
) -> Option<&'a Place> {
    fields.filter(|it| message.contains(it.0)).max_by_key(|it| it.0.len())?.1
}
