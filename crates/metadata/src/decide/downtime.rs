//! Raises the leader epochs by the time for which all brokers were down.
//!
//! Nothing on a volume shows that it was put back from a snapshot. But the later of two starts from one snapshot has the
//! longer downtime, and so the higher epochs. Clients that check epochs (KIP-320) then find that the logs are shorter.

use std::collections::BTreeMap;

use milena_records::LeaderEpoch;

use crate::decide::lost_ends::is_mirrored;
use crate::decide::{Decision, in_epoch};
use crate::records::{ConfigSet, PartitionSet};
use crate::{Image, Record, Resource};

/// The time at which the cluster last ran is stored as a setting of this topic. No client sees a hidden name.
const NOTES: &str = "~running";
const TIME: &str = "time.ms";
/// The stored time is renewed when it is this old.
pub const INTERVAL_MS: i64 = 60 * 60_000;

/// The first seconds of a downtime count one epoch each.
const EXACT_SECONDS: i64 = 4 * 86_400;
/// After them, one epoch stands for this many seconds.
const COARSE_SECONDS: i64 = 300;
/// Reached after about a year. A mirror takes a larger step of its source for a [loss](super::tier_loss::has_given_up).
const MOST_SKIPPED: i64 = 450_000;
/// No downtime raises an epoch beyond this one, so elections always have room.
const HIGHEST_EPOCH: i32 = 1 << 30;

/// Adds the higher epochs to the registration of a broker that finds no other one running.
pub fn skip_epochs(image: &Image, now_ms: i64, registration: &mut Decision<()>) {
    let skipped = last_run_ms(image).map_or(0, |it| epochs_for(now_ms.saturating_sub(it) / 1_000));
    let raised = |it: LeaderEpoch| LeaderEpoch(it.0.saturating_add(skipped).min(HIGHEST_EPOCH).max(it.0));
    let mut changed = BTreeMap::new();
    for record in &mut registration.records {
        if let Record::PartitionSet(PartitionSet { topic, index, partition }) = record {
            changed.insert((*topic, *index), partition);
        }
    }
    let mut others = Vec::new();
    for topic in image.stored_topics().filter(|it| skipped > 0 && !is_mirrored(image, it.id)) {
        for (index, before) in topic.iter() {
            match changed.get_mut(&(topic.id, index)) {
                Some(next) => next.leader_epoch = raised(next.leader_epoch),
                None => others.push(in_epoch(topic.id, index, before, raised(before.leader_epoch))),
            }
        }
    }
    registration.records.extend(others.into_iter().chain([note(now_ms)]));
}

/// Renews the stored time if that is due.
pub fn note_running(image: &Image, now_ms: i64) -> Decision<()> {
    let is_due = last_run_ms(image).is_none_or(|it| now_ms.abs_diff(it) >= INTERVAL_MS as u64);
    Decision { records: Vec::from_iter(is_due.then(|| note(now_ms))), answer: () }
}

fn epochs_for(seconds: i64) -> i32 {
    let coarse = (seconds - EXACT_SECONDS).max(0) / COARSE_SECONDS;
    (seconds.clamp(0, EXACT_SECONDS) + coarse).min(MOST_SKIPPED) as i32
}

fn last_run_ms(image: &Image) -> Option<i64> {
    image.overrides(&Resource::Topic(NOTES.to_owned())).get(TIME)?.parse().ok()
}

fn note(now_ms: i64) -> Record {
    ConfigSet {
        resource: Resource::Topic(NOTES.to_owned()),
        name: TIME.to_owned(),
        value: Some(now_ms.to_string()),
    }
    .into()
}
