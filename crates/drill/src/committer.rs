//! A group without members whose offsets are committed and fetched repeatedly.

use std::sync::Arc;

use milena_client::{Client, Error, Target, offset_fetch_code};
use milena_history_check::{Commit, Event, FetchedCommit, Outcome};
use milena_wire::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use milena_wire::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::record::name;
use crate::recorder::Recorder;
use crate::shape::LoadShape;

/// The last versions that name topics by name.
const COMMIT_BY_NAME: i16 = 9;
const FETCH_BY_NAME: i16 = 9;

/// The outcome of a commit.
pub fn outcome(result: &Result<(), Error>) -> Outcome {
    match result {
        Ok(()) => Outcome::Acked { offset: None, broker: None },
        Err(error) => Outcome::Unknown { why: error.name().into() },
    }
}

/// Commits ascending offsets for a group without members, each when the one before is answered. They stay within the
/// acknowledged `end` of partition 0, because a start after a loss of power lowers offsets beyond the end of a log.
pub async fn commit(
    client: Client,
    shape: LoadShape,
    recorder: Arc<Recorder>,
    signal: watch::Receiver<bool>,
    end: watch::Receiver<i64>,
) {
    let group = committers_group(&shape.topic);
    for offset in 1.. {
        while *signal.borrow() && *end.borrow() < offset {
            sleep(shape.pause).await;
        }
        if !*signal.borrow() {
            return;
        }
        commit_once(&client, &group, (&shape.topic, offset), "", &recorder).await;
        sleep(shape.pause).await;
    }
}

/// Commits an offset of a topic's partition 0, and records the outcome.
pub async fn commit_once(
    client: &Client,
    group: &str,
    (topic, offset): (&str, i64),
    metadata: &str,
    recorder: &Recorder,
) {
    let request = OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: topic.into(),
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: offset,
                committed_metadata: Some(metadata.into()),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    let code = |it: &OffsetCommitResponse| {
        it.topics
            .iter()
            .flat_map(|it| &it.partitions)
            .map(|it| it.error_code)
            .find(|it| *it != 0)
            .unwrap_or(0)
    };
    let began = recorder.now();
    let answer = client.send_retrying(Target::Group(group), request, COMMIT_BY_NAME, code).await;
    let result = answer.and_then(|it| match code(&it) {
        0 => Ok(()),
        code => Err(Error::refused("commit", code, None)),
    });
    if let Err(error) = &result {
        recorder.errors("committer", error.name(), 1);
    }
    recorder.record(Event::Commit(Commit {
        began,
        ended: recorder.now(),
        group: group.to_owned(),
        partition: name(topic, 0),
        committer: 1,
        offset,
        transaction: None,
        outcome: outcome(&result),
    }));
}

pub fn committers_group(topic: &str) -> String {
    format!("{topic}-committer")
}

/// Fetches the committer's offset repeatedly until the signal.
pub async fn ask_committed(
    client: Client,
    shape: LoadShape,
    recorder: Arc<Recorder>,
    signal: watch::Receiver<bool>,
) {
    while *signal.borrow() {
        if let Err(error) = fetch_committed(&client, &shape.topic, &recorder).await {
            recorder.errors("committer", error.name(), 1);
        }
        sleep(shape.pause).await;
    }
}

/// Fetches the committer's offset once, and records the response.
pub async fn fetch_committed(client: &Client, topic: &str, recorder: &Recorder) -> Result<(), Error> {
    fetch(client, committers_group(topic), (topic, 0), recorder).await
}

/// Fetches an offset that no open transaction is about to change, and records the response.
pub async fn fetch(
    client: &Client,
    group: String,
    (topic, partition): (&str, i32),
    recorder: &Recorder,
) -> Result<(), Error> {
    let asked = OffsetFetchRequestTopics {
        name: topic.into(),
        partition_indexes: vec![partition],
        ..Default::default()
    };
    let request = OffsetFetchRequest {
        group_id: group.as_str().into(),
        topics: Some(vec![OffsetFetchRequestTopic {
            name: topic.into(),
            partition_indexes: vec![partition],
        }]),
        groups: vec![OffsetFetchRequestGroup {
            group_id: group.as_str().into(),
            member_id: None,
            member_epoch: -1,
            topics: Some(vec![asked]),
        }],
        require_stable: true,
    };
    let began = recorder.now();
    let answer =
        client.send_retrying(Target::Group(&group), request, FETCH_BY_NAME, offset_fetch_code).await?;
    match offset_fetch_code(&answer) {
        0 => {}
        code => return Err(Error::refused("fetch the committed offset", code, None)),
    }
    let old = answer.topics.iter().flat_map(|it| &it.partitions).map(|it| it.committed_offset);
    let groups = answer.groups.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
    let offset = old.chain(groups.map(|it| it.committed_offset)).next().filter(|it| *it >= 0);
    recorder.record(Event::FetchedCommit(FetchedCommit {
        began,
        ended: recorder.now(),
        group,
        partition: name(topic, partition),
        offset,
    }));
    Ok(())
}
