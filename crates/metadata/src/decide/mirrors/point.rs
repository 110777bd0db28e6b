//! The failover to a consistent point: the topics are paused, their leaders cut off the transactions that ended later,
//! and the topics are promoted when the followers have done the same.

use std::collections::BTreeMap;

use milena_records::LeaderEpoch;
use milena_wire::Uuid;

use super::commands::{self, Changed, Selection};
use super::{MirrorRefusal, in_epoch, promotion};
use crate::decide::Decision;
use crate::mirror::{ConsistentPoint, MirrorState};
use crate::records::MirrorPointSet;
use crate::{Image, Record};

/// Leader epochs by topic id and partition.
pub type Epochs = BTreeMap<(Uuid, i32), LeaderEpoch>;

/// Replaces the point. The answer is false once a failover has chosen it: no newer offsets may be stored then.
pub fn set(image: &Image, mirror: &str, point: Option<&ConsistentPoint>) -> Decision<bool> {
    let before = image.mirrors().point(mirror).map(|it| &**it);
    let is_open = image.mirrors().get(mirror).is_some_and(|it| it.state != MirrorState::Promoted)
        && !before.is_some_and(|it| it.is_chosen);
    let record = (is_open && before != point).then(|| point_set(mirror, point.cloned()));
    Decision { records: record.into_iter().collect(), answer: is_open }
}

/// Begins the failover to `point`, which the caller has found that all leaders can reach.
pub fn choose(image: &Image, mirror: &str, point: &ConsistentPoint, now_ms: i64) -> Changed {
    if image.mirrors().point(mirror).is_none_or(|it| **it != *point) {
        return Err(MirrorRefusal::NoConsistentPoint("it has just moved; try again".to_owned()));
    }
    let mut decision = commands::pause(image, Selection { mirror, topics: &[] }, now_ms)?;
    decision.records.push(point_set(mirror, Some(ConsistentPoint { is_chosen: true, ..point.clone() })));
    Ok(decision)
}

/// Ends the epochs in which leaders have cut their logs. Followers compare their logs anew in the next one.
pub fn end_epochs(image: &Image, cut: &Epochs) -> Decision<()> {
    let records = cut.iter().filter_map(|(&(topic, index), epoch)| {
        let partition = image.partition(topic, index).filter(|it| it.leader_epoch == *epoch)?;
        Some(in_epoch(topic, index, partition, LeaderEpoch(epoch.0.saturating_add(1))))
    });
    Decision { records: records.collect(), answer: () }
}

/// Promotes the topics if every partition is still in the epoch in which it was found at the point.
pub fn finish(image: &Image, mirror: &str, ready: &Epochs, now_ms: i64) -> Decision<Vec<String>> {
    let mut topics = image.mirrored_topics(mirror).filter(|(entry, _)| entry.state != MirrorState::Promoted);
    let is_ready = image.mirrors().point(mirror).is_some_and(|it| it.is_chosen)
        && topics.all(|(_, topic)| {
            topic.iter().all(|(index, it)| ready.get(&(topic.id, index)) == Some(&it.leader_epoch))
        });
    let promoted = is_ready.then(|| promotion::fail_over(image, Selection { mirror, topics: &[] }, now_ms));
    promoted.and_then(Result::ok).unwrap_or_else(|| Decision::unchanged(Vec::new()))
}

/// Drops the point when a command puts topics into a state in which it no longer holds.
pub(super) fn ended_by(image: &Image, mirror: &str, state: MirrorState) -> Option<Record> {
    let is_chosen = image.mirrors().point(mirror)?.is_chosen;
    (state == MirrorState::Promoted || (is_chosen && state.is_copying())).then(|| point_set(mirror, None))
}

pub(super) fn point_set(mirror: &str, point: Option<ConsistentPoint>) -> Record {
    MirrorPointSet { mirror: mirror.to_owned(), point }.into()
}
