//! OffsetFetch (9), versions 1 to 10: returns committed offsets of groups. Version 2 can request all partitions, 5 adds
//! the leader epoch, 7 stable offsets, 8 several groups (KIP-709), 9 member epochs (KIP-848), 10 topic ids.
//!
//! Without a commit the offset is -1 and there is no error, even if the group does not exist. The response contains
//! every commit that was acknowledged before the request. If the client requires stable offsets and an open transaction
//! may still change one, it gets a retriable error. A request waits while the offsets of its topics are being lowered.
//!
//! For a named partition without a commit, see [`absent_offsets`].

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milena_cluster::Cluster;
use milena_coordinators::error_codes::group_code;
use milena_coordinators::groups::{Coordination, Starts};
use milena_group::{Committed, Groups, PartitionSet, Refusal, TopicId};
use milena_metadata::{Image, PublicTopicId};
use milena_server_common::view::View;
use milena_wire::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use milena_wire::{ErrorCode, Uuid};
use tokio::time::Instant;

use crate::api::context::{Caller, Context};
use crate::api::groups::{absent_offsets, corrections};

type Parts = (Coordination, Arc<Cluster>, Arc<Starts>);

/// Handles one or several groups; older versions have a single group in other fields.
pub(crate) async fn answer(context: Context<Parts>, request: OffsetFetchRequest) -> OffsetFetchResponse {
    let (coordination, cluster, _) = &context.parts;
    let concerns = |it: &Image| awaits_lowering(it, &request);
    if let Err(refusal) = corrections::wait((coordination, cluster), Instant::now(), concerns).await {
        return failed(&context, &request, group_code(refusal));
    }
    let older = (context.version < 8).then(|| {
        let topic = |it: &OffsetFetchRequestTopic| OffsetFetchRequestTopics {
            name: it.name.clone(),
            partition_indexes: it.partition_indexes.clone(),
            ..Default::default()
        };
        let topics = request.topics.as_ref().map(|all| all.iter().map(topic).collect());
        OffsetFetchRequestGroup { group_id: request.group_id.clone(), topics, ..Default::default() }
    });
    let asked = older.as_ref().map_or(&request.groups[..], std::slice::from_ref);
    match all_groups(&context, asked, request.require_stable).await {
        Ok(mut groups) if older.is_some() => single(groups.remove(0)),
        Ok(groups) => OffsetFetchResponse { groups, ..Default::default() },
        Err(refusal) => failed(&context, &request, group_code(refusal)),
    }
}

/// Reads a group again if it lacks an offset at first.
async fn all_groups(
    context: &Context<Parts>,
    asked: &[OffsetFetchRequestGroup],
    stable: bool,
) -> Result<Vec<OffsetFetchResponseGroup>, Refusal> {
    let (coordination, cluster, starts) = &context.parts;
    let view = &cluster.view;
    let read = |groups: &Groups, asked: &OffsetFetchRequestGroup, starts: PartitionSet| {
        context.session.commits.note_fetch(&asked.group_id, groups.latest_loss(&asked.group_id));
        let reading =
            Reading { groups, stable, caller: context, coordination, starts, absent: RefCell::default() };
        (one_group(&reading, view, context.version >= 10, asked), reading.absent.into_inner())
    };
    let first = {
        let groups = coordination.read().await?;
        Vec::from_iter(asked.iter().map(|it| read(&groups, it, PartitionSet::new())))
    };
    let mut answers = Vec::with_capacity(asked.len());
    for (asked, (mut answer, absent)) in asked.iter().zip(first) {
        if !absent.is_empty() {
            let starts =
                absent_offsets::resolve(context, (coordination, starts), &asked.group_id, absent).await?;
            answer = read(&coordination.known(), asked, starts).0;
        }
        answers.push(answer);
    }
    Ok(answers)
}

/// Whether the request may ask for a topic whose offsets the coordinator has yet to correct, after a loss or a restore.
fn awaits_lowering(image: &Image, request: &OffsetFetchRequest) -> bool {
    let ids = BTreeSet::from_iter(
        image.lost_ends().map(|it| it.topic).chain(image.replacements().map(|it| it.topic)),
    );
    let is_lost = |name: &str, id| {
        ids.contains(&image.topic(name).map_or_else(|| image.to_stored(PublicTopicId(id)), |it| it.id))
    };
    let is_asked = || match &request.groups[..] {
        [] => request.topics.as_ref().is_none_or(|all| all.iter().any(|it| is_lost(&it.name, Uuid::ZERO))),
        groups => groups.iter().any(|group| {
            group.topics.as_ref().is_none_or(|all| all.iter().any(|it| is_lost(&it.name, it.topic_id)))
        }),
    };
    !ids.is_empty() && is_asked()
}

fn failed(caller: &Caller, request: &OffsetFetchRequest, code: ErrorCode) -> OffsetFetchResponse {
    let error_code = code.code();
    // Version 1 has only errors of partitions. An empty response would mean that nothing is committed.
    if caller.version < 2 {
        let partition = |index: &i32| OffsetFetchResponsePartitions { error_code, ..found(*index, None) };
        let topics = request.topics.iter().flatten().map(|it| OffsetFetchResponseTopics {
            name: it.name.clone(),
            partitions: it.partition_indexes.iter().map(partition).collect(),
            ..Default::default()
        });
        return single(OffsetFetchResponseGroup { topics: topics.collect(), ..Default::default() });
    }
    if caller.version < 8 {
        return OffsetFetchResponse { error_code, ..Default::default() };
    }
    let groups = request.groups.iter().map(|asked| OffsetFetchResponseGroup {
        group_id: asked.group_id.clone(),
        error_code,
        ..Default::default()
    });
    OffsetFetchResponse { groups: groups.collect(), ..Default::default() }
}

/// The state to read, and the isolation.
struct Reading<'a> {
    groups: &'a Groups,
    /// Whether offsets that an open transaction may change are an error.
    stable: bool,
    caller: &'a Caller,
    coordination: &'a Coordination,
    /// The partitions whose starts the client gets although the group has never committed.
    starts: PartitionSet,
    /// The named partitions that exist, and have had no offset.
    absent: RefCell<Vec<(TopicId, i32)>>,
}

impl Reading<'_> {
    /// Notes that the client knows an offset in a restored topic. Consumers name their partitions, and most tools do not.
    fn note(&self, group: &str, topic: TopicId, index: i32, is_named: bool) {
        if let Some(restore) = self.groups.restore_of(group, topic, index)
            && self.caller.session.commits.note_restored((restore, index))
            && is_named
        {
            self.coordination.note_fetch(group, (restore, index));
        }
    }

    fn partition(
        &self,
        group: &str,
        topic: TopicId,
        index: i32,
        committed: Option<&Committed>,
    ) -> OffsetFetchResponsePartitions {
        if self.stable && self.groups.has_pending(group, topic, index) {
            let error_code = ErrorCode::UnstableOffsetCommit.code();
            return OffsetFetchResponsePartitions { error_code, ..found(index, None) };
        }
        found(index, committed)
    }
}

fn one_group(
    reading: &Reading<'_>,
    view: &View,
    by_id: bool,
    asked: &OffsetFetchRequestGroup,
) -> OffsetFetchResponseGroup {
    if let Err(refusal) =
        reading.groups.check_fetch(&asked.group_id, asked.member_id.as_deref(), asked.member_epoch)
    {
        // A restore or a loss of records removes members, and Java's consumer takes UNKNOWN_MEMBER_ID here for fatal.
        let may_be_removed = || {
            reading.groups.latest_loss(&asked.group_id) > 0
                || asked.topics.iter().flatten().any(|it| was_deleted(view, it))
        };
        let code = match group_code(refusal) {
            ErrorCode::UnknownMemberId if may_be_removed() => ErrorCode::CoordinatorLoadInProgress,
            code => code,
        };
        let error_code = code.code();
        return OffsetFetchResponseGroup {
            group_id: asked.group_id.clone(),
            error_code,
            ..Default::default()
        };
    }
    let mut topics: Vec<_> = match &asked.topics {
        None => everything(reading, view, &asked.group_id),
        Some(topics) => {
            topics.iter().map(|topic| named(reading, view, by_id, &asked.group_id, topic)).collect()
        }
    };
    // As in Kafka, unknown topics come last.
    topics.sort_by_key(|it| {
        it.partitions.first().is_some_and(|it| it.error_code == ErrorCode::UnknownTopicId.code())
    });
    OffsetFetchResponseGroup { group_id: asked.group_id.clone(), topics, ..Default::default() }
}

/// Whether a deleted topic had this name or id.
fn was_deleted(view: &View, asked: &OffsetFetchRequestTopics) -> bool {
    let image = view.image();
    let id = image.to_stored(PublicTopicId(asked.topic_id));
    let name = image.topic_by_id(id).map_or(&*asked.name, |it| &*it.name);
    image.deletions().iter().any(|(it, _)| it.id == id || it.name == name)
}

fn everything(reading: &Reading<'_>, view: &View, group: &str) -> Vec<OffsetFetchResponseTopics> {
    let mut topics: BTreeMap<TopicId, OffsetFetchResponseTopics> = BTreeMap::new();
    let image = view.image();
    for (id, name, partition, committed) in reading.groups.offsets(group) {
        let Some(name) = image.present_name(Uuid(id.0), name) else { continue };
        let topic = topics.entry(id).or_insert_with(|| OffsetFetchResponseTopics {
            name: name.into(),
            topic_id: image.to_public(Uuid(id.0)).0,
            ..Default::default()
        });
        reading.note(group, id, partition, false);
        topic.partitions.push(reading.partition(group, id, partition, Some(committed)));
    }
    topics.into_values().collect()
}

fn named(
    reading: &Reading<'_>,
    view: &View,
    by_id: bool,
    group: &str,
    topic: &OffsetFetchRequestTopics,
) -> OffsetFetchResponseTopics {
    // If this broker has not applied the latest metadata, it may know a topic only by its committed offsets. Without
    // them the consumer would restart from another offset.
    let image = view.image();
    let committed = || {
        reading
            .groups
            .offsets(group)
            .find(|(id, name, ..)| image.present_name(Uuid(id.0), name) == Some(&topic.name))
    };
    let id = match by_id {
        true => {
            Some(image.to_stored(PublicTopicId(topic.topic_id))).filter(|id| image.deletion(*id).is_none())
        }
        false => view.topic(&topic.name).map(|it| it.id).or_else(|| committed().map(|(id, ..)| Uuid(id.0))),
    };
    let unknown = by_id && view.public_topic(PublicTopicId(topic.topic_id)).is_none();
    let partitions = topic.partition_indexes.iter().map(|&index| {
        let mut partition = match id.map(|id| TopicId(id.0)) {
            Some(id) => {
                reading.note(group, id, index, true);
                let committed = match reading.starts.contains(&(id, index)) {
                    true => reading.groups.offset_of_members(group, id, index),
                    false => reading.groups.offset(group, id, index),
                };
                let partition = reading.partition(group, id, index, committed);
                if committed.is_none()
                    && partition.error_code == 0
                    && image.partition(Uuid(id.0), index).is_some()
                {
                    reading.absent.borrow_mut().push((id, index));
                }
                partition
            }
            None => found(index, None),
        };
        if unknown {
            partition.error_code = ErrorCode::UnknownTopicId.code();
        }
        partition
    });
    OffsetFetchResponseTopics {
        partitions: partitions.collect(),
        name: topic.name.clone(),
        topic_id: topic.topic_id,
    }
}

fn found(partition_index: i32, committed: Option<&Committed>) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: committed.map_or(-1, |it| it.offset),
        committed_leader_epoch: committed.map_or(-1, |it| it.leader_epoch),
        metadata: Some(committed.map(|it| it.metadata.as_str()).unwrap_or_default().into()),
        error_code: 0,
    }
}

/// Converts to the response layout before version 8.
fn single(group: OffsetFetchResponseGroup) -> OffsetFetchResponse {
    let topics = group.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|it| OffsetFetchResponsePartition {
            partition_index: it.partition_index,
            committed_offset: it.committed_offset,
            committed_leader_epoch: it.committed_leader_epoch,
            metadata: it.metadata,
            error_code: it.error_code,
        });
        OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() }
    });
    OffsetFetchResponse { topics: topics.collect(), error_code: group.error_code, ..Default::default() }
}
