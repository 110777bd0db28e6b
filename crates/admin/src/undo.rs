//! Lists, restores and erases deleted topics, and reads the offsets that groups had before a reset.

use std::collections::BTreeMap;

use milena_client::{Client, Error, Target};
use milena_reports::ReportQuery;
use milena_reports::tiers::{Restored, TierRequest};
use milena_reports::undo::{KeptChange, KeptTopic, KeptTopics, UndoRequest};
use milena_wire::ErrorCode;
use milena_wire::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use serde::de::DeserializeOwned;

use crate::failure::{Failure, Outcome};
use crate::{check, groups, reports, tiers};

const NO_UNDO: &str = "the broker runs an earlier release of Milena, or another Kafka";

/// The deleted topics, with their bytes on these brokers. An error only if none answers.
pub async fn topics(client: &Client, brokers: &[i32]) -> Outcome<KeptTopics> {
    let answers = reports::ask::<KeptTopics>(client, brokers, &ReportQuery::Undo(UndoRequest::Topics)).await;
    let Some(mut newest) = answers.values().flatten().max_by_key(|it| it.metadata_index).cloned() else {
        let why = answers.into_values().find_map(Result::err).unwrap_or_default();
        return Err(Failure::new(format!("no broker lists its deleted topics: {why}")));
    };
    let listed =
        answers.iter().flat_map(|(id, it)| it.iter().flat_map(|it| &it.topics).map(move |it| (*id, it)));
    let listed = BTreeMap::from_iter(listed.map(|(id, it)| ((id, it.topic_id.clone()), it)));
    for topic in &mut newest.topics {
        let on = |id: &i32| listed.get(&(*id, topic.topic_id.clone()));
        topic.bytes = topic.brokers.iter().filter_map(on).map(|it| it.bytes).sum();
        topic.unanswered = topic.brokers.iter().copied().filter(|id| on(id).is_none()).collect();
        // Each broker erases by its own settings.
        topic.kept_until_ms =
            brokers.iter().filter_map(on).map(|it| it.kept_until_ms).fold(topic.kept_until_ms, i64::min);
    }
    newest.short_of_space = answers.values().flatten().flat_map(|it| it.short_of_space.clone()).collect();
    Ok(newest)
}

/// As [`topics`], from one broker, so without their bytes.
pub async fn topics_in_brief(client: &Client) -> Result<KeptTopics, Error> {
    let kept = ask(client, Target::Any, UndoRequest::Topics, "list the deleted topics").await?;
    Ok(kept.unwrap_or(KeptTopics { why_final: Some(NO_UNDO.to_owned()), ..KeptTopics::default() }))
}

/// The deleted topic with this id, or else the latest that has records. An empty one was probably created by a client
/// that asked for the name.
pub fn choose<'a>(topics: &'a [KeptTopic], name: &str, id: Option<&str>) -> Outcome<Option<&'a KeptTopic>> {
    let mut named = topics.iter().filter(|it| it.name == name);
    let Some(id) = id else { return Ok(named.max_by_key(|it| it.may_have_records())) };
    let topic = named.find(|it| it.topic_id == id);
    let topic = topic.ok_or_else(|| Failure::new(format!("no deleted topic {name} has the id {id}")))?;
    if topic.brokers.is_empty() && named.any(|later| later.remote_bytes > 0) {
        return Err(Failure::new(format!("the store gives only the latest topic {name}"))
            .hint("restore the later ones first, with --as"));
    }
    Ok(Some(topic))
}

/// Refuses to put `topic` in the place of a present topic `name` if records would be lost or skipped by that.
pub async fn check_replacement(client: &Client, kept: &KeptTopics, topic: &KeptTopic, name: &str) -> Outcome {
    if crate::topics::list(client).await?.iter().all(|it| it.name != name) {
        return Ok(());
    }
    let refuse =
        |why: String, hint| Err(Failure::new(format!("topic {name} is not replaced: {why}")).hint(hint));
    if topic.brokers.is_empty() {
        return refuse("the deleted one is only in the store".to_owned(), "delete it first, or use --as");
    }
    if topic.offline > 0 {
        return refuse(
            "a partition of the deleted one has no leader".to_owned(),
            "start its brokers first, or use --as",
        );
    }
    if let Some(id) = kept.short_of_space.first() {
        return refuse(format!("a disk of broker {id} is nearly full, and it would be erased"), "use --as");
    }
    for group in
        groups::list(client, &[], &[]).await?.iter().filter(|it| !it.is_share() && it.state != "Empty")
    {
        // A client that may list a group need not be allowed to describe it.
        let members =
            groups::find(client, &group.id).await.ok().flatten().map(|it| it.members).unwrap_or_default();
        if members.iter().flat_map(|it| &it.assignment).any(|it| it.topic == name) {
            let why =
                format!("group {:?} reads it, and would go on at its offsets in the other topic", group.id);
            return refuse(why, "stop its consumers first, or use --as");
        }
    }
    Ok(())
}

/// Restores a topic as `name`. Returns the store's report if the request has gone there.
pub async fn restore(
    client: &Client,
    topic: &KeptTopic,
    name: &str,
    replaces: bool,
) -> Outcome<Option<Restored>> {
    let from_store = || {
        tiers::restore(
            client,
            TierRequest::RestoreTopic { name: topic.name.clone(), new_name: name.to_owned() },
        )
    };
    if topic.brokers.is_empty() {
        return from_store().await.map(Some);
    }
    let request = UndoRequest::Restore { id: topic.topic_id.clone(), name: name.to_owned(), replaces };
    match ask::<()>(client, Target::Any, request, &format!("restore topic {}", topic.name)).await {
        Ok(done) => done.map(|()| None).ok_or_else(|| Failure::new(NO_UNDO)),
        Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => Err(Failure::new(format!(
            "topic {name} exists; give another name with --as"
        ))
        .hint("without --as, `milena topic restore` adds the records of a topic that has taken the name")),
        // Alter on the cluster is enough for a topic in the store.
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) && topic.remote_bytes > 0 => {
            from_store().await.map(Some).map_err(|_| error.into())
        }
        Err(error) => Err(error.into()),
    }
}

/// Erases the deleted topics of this name. Returns whether there were any; `None` from a broker without an undo.
pub async fn purge(client: &Client, name: &str) -> Result<Option<bool>, Error> {
    ask(client, Target::Any, UndoRequest::Purge(name.to_owned()), &format!("erase topic {name}")).await
}

/// The resets and deletions of a group's offsets that can be undone, the latest first.
pub async fn offset_changes(client: &Client, group: &str) -> Outcome<Vec<KeptChange>> {
    let (request, what) =
        (UndoRequest::Offsets(group.to_owned()), format!("read the earlier offsets of group {group}"));
    ask(client, Target::Group(group), request, &what).await?.ok_or_else(|| Failure::new(NO_UNDO))
}

async fn ask<T: DeserializeOwned>(
    client: &Client,
    target: Target<'_>,
    request: UndoRequest,
    what: &str,
) -> Result<Option<T>, Error> {
    // A change that has timed out may have happened, and would be refused the second time.
    let only_reads = matches!(request, UndoRequest::Topics | UndoRequest::Offsets(_));
    let query = serde_json::to_vec(&ReportQuery::Undo(request)).expect("a query has no maps");
    let request = DescribeClusterRequest { report_query: query.into(), ..Default::default() };
    let code_of = |it: &DescribeClusterResponse| if only_reads { it.error_code } else { 0 };
    let answer = client.send_retrying(target, request, i16::MAX, code_of).await?;
    check(|| what.to_owned(), answer.error_code, answer.error_message.as_deref())?;
    Ok(serde_json::from_slice(&answer.report).ok())
}
