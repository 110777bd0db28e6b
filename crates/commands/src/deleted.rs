//! What `milena topic` does about deleted topics that can be restored.

use std::time::Duration;

use milena_admin::failure::{Failure, Outcome};
use milena_admin::offsets::{self, Answers, at};
use milena_admin::{TopicPartition, cluster, live_brokers, time, undo};
use milena_client::Client;
use milena_reports::tiers::{Restored, RestoredPartition};
use milena_reports::undo::{KeptTopic, KeptTopics};
use milena_reports::words::listed;
use milena_tool_common::output::Align::{Left, Right};
use milena_tool_common::output::{self, Format, Table, complain};
use tokio::time::timeout;

use crate::cluster::balance::size;

/// Longest wait for the offsets of a restored topic.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// `milena topic list --deleted`
pub(crate) async fn list(client: &Client, is_wanted: impl Fn(&str) -> bool, format: Format) -> Outcome {
    let KeptTopics { mut topics, why_final, .. } = undo::topics(client, &live_brokers(client)).await?;
    topics.retain(|it| is_wanted(&it.name));
    if let Some(why) = why_final {
        complain!("note: the disks keep no deleted topics: {why}");
    }
    output::print(format, &topics, |topics| {
        let mut table = Table::new([
            ("NAME", Left),
            ("ID", Left),
            ("PARTITIONS", Right),
            ("OFFLINE", Right),
            ("ON-DISK", Right),
            ("IN-STORE", Right),
            ("DELETED", Left),
            ("KEPT-UNTIL", Left),
        ]);
        for it in topics {
            table.row([
                it.name.clone(),
                it.topic_id.clone(),
                it.partitions.to_string(),
                it.offline.to_string(),
                on_disk(it),
                size(it.remote_bytes as i64),
                time::rfc3339(it.deleted_ms),
                time::rfc3339(it.kept_until_ms),
            ]);
        }
        vec![table]
    })
}

fn on_disk(topic: &KeptTopic) -> String {
    format!("{}{}", if topic.unanswered.is_empty() { "" } else { ">=" }, size(topic.bytes as i64))
}

/// Names the other deleted topics that the operator may have meant.
pub(crate) fn tell_others(topics: &[KeptTopic], chosen: &KeptTopic) {
    for it in topics.iter().filter(|it| it.name == chosen.name && it.may_have_records() && *it != chosen) {
        let (name, when, bytes, id) = (&it.name, time::rfc3339(it.deleted_ms), on_disk(it), &it.topic_id);
        complain!(
            "note: another topic {name} with {bytes} was deleted at {when}; --id {id} restores that one"
        );
    }
}

/// What the leaders of a restored topic have.
pub(crate) async fn restored(client: &Client, name: &str, topic: &KeptTopic) -> Restored {
    let all = Vec::from_iter((0..topic.partitions as i32).map(|index| TopicPartition::new(name, index)));
    // The client may know the topic that had this name.
    let _ = timeout(LEADER_TIMEOUT, client.refresh(&[name])).await;
    let list = async |time| timeout(LEADER_TIMEOUT, offsets::list_at(client, &all, time)).await.ok()?.ok();
    let (starts, ends) = tokio::join!(list(at::EARLIEST), list(at::LATEST));
    let mut restored = Restored::default();
    for it in all {
        let offset = |answers: &Option<Answers>| Some(answers.as_ref()?.get(&it)?.as_ref().ok()?.offset);
        match offset(&starts).zip(offset(&ends)) {
            Some((start, end)) => restored.partitions.push(RestoredPartition {
                topic: it.topic,
                index: it.partition,
                start,
                end,
                last_time_ms: None,
            }),
            None => restored
                .missing
                .push(format!("the offsets of {it} are not known yet: a partition has no leader")),
        }
    }
    restored
}

/// Says whether topics that were just deleted can be restored. `before` is the list from before that.
pub(crate) async fn tell_way_back(client: &Client, names: &[String], before: Option<KeptTopics>) {
    let now = match &before {
        Some(it) if it.why_final.is_some() => undo::topics_in_brief(client).await.map_err(Into::into),
        _ => undo::topics(client, &live_brokers(client)).await,
    };
    let Some((before, now)) = before.zip(now.ok()) else {
        return complain!("note: the cluster does not say whether the deletion can be undone");
    };
    for name in names {
        let is_new =
            |it: &&KeptTopic| it.name == *name && before.topics.iter().all(|old| old.topic_id != it.topic_id);
        match (now.topics.iter().rfind(is_new), &now.why_final) {
            (Some(it), _) if it.brokers.iter().any(|id| now.short_of_space.contains(id)) => {
                complain!("warning: a disk is nearly full, so {name} can be erased at any moment");
            }
            (Some(it), _) => {
                let what = if it.brokers.is_empty() { "only its uploaded records" } else { "it" };
                complain!(
                    "note: `milena topic restore {name}` brings {what} back until {}",
                    time::rfc3339(it.kept_until_ms)
                );
            }
            (None, Some(why)) => complain!("note: the deletion of {name} is final: {why}"),
            (None, None) if !now.short_of_space.is_empty() => {
                complain!("note: the deletion of {name} is final: a disk is nearly full")
            }
            (None, None) => complain!("note: the deletion of {name} is final"),
        }
    }
}

/// Names the brokers that cannot erase anything now.
pub(crate) async fn tell_absent_brokers(client: &Client) -> Outcome {
    let brokers = cluster::members(client).await?.brokers;
    if let Some(ids) = listed(brokers.iter().filter(|it| it.fenced).map(|it| it.id)) {
        complain!(
            "warning: brokers that are down still have their copies ({ids}); after their start, `milena doctor` names any that are left"
        );
    }
    Ok(())
}

/// Fails if this broker may have the last copy of a deleted topic that is offline. `consent` says how to give those up.
pub(crate) async fn check_none_offline_on(client: &Client, broker: i32, consent: &str) -> Outcome {
    let kept = undo::topics_in_brief(client).await?.topics;
    let offline = kept.iter().filter(|it| it.offline > 0 && it.brokers.contains(&broker));
    let Some(names) = listed(offline.map(|it| &it.name)) else { return Ok(()) };
    Err(Failure::new(format!("broker {broker} has replicas of deleted topics that are offline ({names})"))
        .hint(format!("they may be the last ones: start their brokers and run this again, or give them up with {consent}")))
}

/// Names the deleted topics that lose a replica with this broker.
pub(crate) async fn tell_left_on(client: &Client, broker: i32) -> Outcome {
    let kept = undo::topics_in_brief(client).await?.topics;
    if let Some(names) = listed(kept.iter().filter(|it| it.brokers.contains(&broker)).map(|it| &it.name)) {
        complain!(
            "warning: deleted topics lose their replicas on broker {broker} ({names}); to keep one, restore it and drain the running broker"
        );
    }
    Ok(())
}
