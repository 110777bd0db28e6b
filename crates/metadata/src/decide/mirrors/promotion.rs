//! Makes ordinary topics of mirrored ones: after the last record of the source, or at once.

use std::collections::BTreeMap;

use milena_records::LeaderEpoch;
use milena_wire::Uuid;

use super::commands::{Changed, Selection, find, wrong_state};
use super::{MirrorRefusal, in_epoch, in_state, mirror_set, noted};
use crate::decide::Decision;
use crate::mirror::{Mirror, MirrorState, MirroredTopic};
use crate::records::MirroredTopicSet;
use crate::{Image, Record, Topic};

/// The end offsets of the source, by topic id here and partition.
pub type SourceEnds = BTreeMap<(Uuid, i32), i64>;

/// What an operator allows a promotion.
#[derive(Debug, Clone, Copy)]
pub struct Terms {
    /// For how long the source must get no record.
    pub quiet_ms: i64,
    /// After how long the topics go back to mirroring.
    pub timeout_ms: i64,
    /// Whether something may be missing: records that the source deleted before they were copied, topics, or groups.
    pub accepts_loss: bool,
}

/// Begins a promotion. The ACLs are no longer copied: the operator may now deny writes at the source.
pub fn begin(image: &Image, selection: Selection<'_>, terms: Terms, now_ms: i64) -> Changed {
    let deadline_ms = now_ms.saturating_add(terms.timeout_ms);
    let state =
        MirrorState::Promoting { deadline_ms, quiet_ms: terms.quiet_ms, accepts_loss: terms.accepts_loss };
    let mut decision = selection.begin(image, state)?;
    for entry in selection.existing(image)?.into_iter().filter(|it| it.state != MirrorState::Promoted) {
        if !entry.state.is_copying() {
            return Err(wrong_state(entry));
        }
        let mut accepted = Vec::new();
        for (index, _) in image.topic_by_id(entry.id).into_iter().flat_map(Topic::iter) {
            match image.mirrors().partition(entry.id, index).lost.first() {
                Some(lost) if !terms.accepts_loss => {
                    let (topic, start, last) = (entry.name.clone(), lost.start, lost.end - 1);
                    return Err(MirrorRefusal::Lost { topic, index, start, last });
                }
                _ => accepted.extend(noted(image, entry.id, index, |it| it.lost.clear())),
            }
        }
        decision.add(entry, accepted.into_iter().chain([in_state(entry, state, "", now_ms)]));
    }
    stop_acls(image, selection.mirror, &mut decision)?;
    Ok(decision)
}

/// Ends the promotion of all topics of a mirror that are promoting. The caller has seen that they hold everything up to
/// `ends`. Nothing happens if the promotion has changed since; the answer is then empty.
pub fn finish(image: &Image, mirror: &str, ends: &SourceEnds, reason: &str, now_ms: i64) -> Changed {
    let mut decision = Decision::unchanged(Vec::new());
    let mut count = 0;
    for (entry, topic) in promoting(image, mirror) {
        let is_whole = |index| {
            ends.contains_key(&(entry.id, index))
                && image.mirrors().partition(entry.id, index).lost.is_empty()
        };
        if !topic.iter().all(|(index, _)| is_whole(index)) {
            return Ok(Decision::unchanged(Vec::new()));
        }
        count += topic.partitions.len();
        decision.add(entry, promoted(image, (entry, topic), ends, reason, now_ms));
    }
    if count != ends.len() {
        return Ok(Decision::unchanged(Vec::new()));
    }
    decision.records.extend(ended(find(image, mirror)?, MirrorState::Promoted));
    Ok(decision)
}

/// Gives a promotion up: its topics go on mirroring.
pub fn abandon(image: &Image, mirror: &str, reason: &str, now_ms: i64) -> Changed {
    let mut decision = Decision::unchanged(Vec::new());
    for (entry, _) in promoting(image, mirror) {
        decision.add(entry, [in_state(entry, MirrorState::Mirroring, reason, now_ms)]);
    }
    decision.records.extend(ended(find(image, mirror)?, MirrorState::Mirroring));
    Ok(decision)
}

/// Promotes topics at once with the records that they have, whatever their state. The ACLs follow until the whole mirror
/// is failed over.
pub fn fail_over(image: &Image, selection: Selection<'_>, now_ms: i64) -> Changed {
    let mut decision = selection.begin(image, MirrorState::Promoted)?;
    for entry in selection.existing(image)?.into_iter().filter(|it| it.state != MirrorState::Promoted) {
        let Some(topic) = image.topic_by_id(entry.id) else { continue };
        decision.add(entry, promoted(image, (entry, topic), &SourceEnds::new(), "", now_ms));
    }
    if selection.topics.is_empty() {
        stop_acls(image, selection.mirror, &mut decision)?;
    }
    Ok(decision)
}

/// Notes where the copies ended at a failover, which only their leaders know.
pub fn note_ends(image: &Image, ends: &SourceEnds) -> Decision<()> {
    let known = ends.iter().filter(|((topic, index), _)| image.partition(*topic, *index).is_some());
    let records = known.filter_map(|(&(topic, index), end)| {
        noted(image, topic, index, |it| _ = it.source_end.get_or_insert(*end))
    });
    Decision { records: records.collect(), answer: () }
}

/// Notes what has happened at the source to promoted topics, by their ids.
pub fn remark(image: &Image, remarks: &[(Uuid, String)]) -> Decision<()> {
    let records = remarks.iter().filter_map(|(id, reason)| {
        let entry = image.mirrors().topic(*id).filter(|it| it.reason != *reason)?;
        Some(MirroredTopicSet(MirroredTopic { reason: reason.clone(), ..MirroredTopic::clone(entry) }).into())
    });
    Decision { records: records.collect(), answer: () }
}

/// The topics of a mirror whose promotion is under way.
pub fn promoting<'a>(
    image: &'a Image,
    mirror: &'a str,
) -> impl Iterator<Item = (&'a MirroredTopic, &'a Topic)> {
    let topics = image.mirrored_topics(mirror).map(|(entry, topic)| (&**entry, topic));
    topics.filter(|(entry, _)| matches!(entry.state, MirrorState::Promoting { .. }))
}

/// The new leader epoch tells the replicas, and keeps own batches apart from copied ones.
pub(super) fn promoted(
    image: &Image,
    (entry, topic): (&MirroredTopic, &Topic),
    ends: &SourceEnds,
    reason: &str,
    now_ms: i64,
) -> Vec<Record> {
    let mut records = vec![in_state(entry, MirrorState::Promoted, reason, now_ms)];
    for (index, partition) in topic.iter() {
        let epoch = LeaderEpoch(partition.leader_epoch.0.saturating_add(1));
        records.push(in_epoch(topic.id, index, partition, epoch));
        records.extend(noted(image, topic.id, index, |it| {
            (it.first_own_epoch, it.source_end) = (Some(epoch), ends.get(&(topic.id, index)).copied());
        }));
    }
    records
}

/// The record for a mirror that was promoted as a whole.
fn ended(mirror: &Mirror, state: MirrorState) -> Option<Record> {
    matches!(mirror.state, MirrorState::Promoting { .. })
        .then(|| mirror_set(Mirror { state, ..mirror.clone() }))
}

fn stop_acls(image: &Image, mirror: &str, decision: &mut Decision<Vec<String>>) -> Result<(), MirrorRefusal> {
    let before = find(image, mirror)?;
    match decision.records.first_mut() {
        Some(Record::MirrorSet(changed)) => changed.0.copies_acls = false,
        _ if before.copies_acls => {
            decision.records.push(mirror_set(Mirror { copies_acls: false, ..Mirror::clone(before) }))
        }
        _ => {}
    }
    Ok(())
}
