//! Opens or creates the log of a replica, and tells [`milena_log::recovery`] what the metadata says about it.

use std::path::Path;
use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};
use milena_config::TopicConfig;
use milena_log::recovery::{Flaw, Others, Owner, Policy, Refusal, Standing, Step, decide};
use milena_log::{Error, LastRun, LastShutdown, Log, LogConfig, OpenOptions, ReplayEvent, Storage, TopicId};
use milena_metadata::decide::brokers::Kept;
use milena_metadata::tier::TierPointer;
use milena_metadata::{BrokerEpoch, BrokerId, Partition};
use milena_partition::Producers;
use milena_records::Offset;
use tracing::warn;

/// Fewest and most batches at the end of a log that are searched for those an idempotent producer may repeat. Each
/// producer may repeat five; the bounds stand for three and a hundred producers.
const SEARCHED_BATCHES: [usize; 2] = [16, 500];
/// How long a client retries a batch (`delivery.timeout.ms`, two minutes by default), with a margin.
const CLIENT_RETRY_MS: i64 = 300_000;

/// A log with the state that was rebuilt from it.
#[derive(Debug)]
pub struct RecoveredLog {
    pub log: Log,
    pub producers: Producers,
    /// The high watermark of the checkpoint.
    pub high_watermark: Offset,
    /// The log start offset of the checkpoint. It lies before the log's own if older records are tiered.
    pub log_start: Offset,
}

/// Offsets of a partition that survive a restart.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Checkpointed {
    /// Everything below is on disk.
    pub recovery_point: Offset,
    /// First offset that can be read.
    pub log_start: Offset,
    /// First offset not yet committed.
    pub high_watermark: Offset,
    /// Everything below has been cleaned.
    pub cleaned_to: Offset,
}

impl Checkpointed {
    /// The high watermark of a log whose checkpoint was removed or damaged.
    pub const UNKNOWN: Offset = Offset(-1);
}

impl RecoveredLog {
    /// Creates an empty log in the new directory `dir`.
    pub fn create(
        storage: &Arc<Storage>,
        dir: &Path,
        topic_id: TopicId,
        config: &TopicConfig,
        unix_ms: i64,
    ) -> Result<Self, Error> {
        let log = Log::create(storage, dir, topic_id, Arc::new(log_config(config)), unix_ms)?;
        Ok(Self {
            log,
            producers: Producers::default(),
            high_watermark: Offset::ZERO,
            log_start: Offset::ZERO,
        })
    }

    /// Opens the log in `dir`. `shutdown` and `offsets` are what the last run left of it.
    pub fn recover(
        storage: &Arc<Storage>,
        dir: &Path,
        shutdown: LastShutdown,
        offsets: Checkpointed,
        config: &TopicConfig,
        mut owner: Owner<'_>,
        unix_ms: i64,
    ) -> Result<Self, Refusal> {
        let Checkpointed { recovery_point, log_start, high_watermark, cleaned_to } = offsets;
        let options = OpenOptions {
            cleaned_to,
            recovery_point,
            log_start,
            may_have_gaps: config.compacts(),
            may_begin_later: config.remote_storage_enable(),
            ..OpenOptions::new(shutdown, unix_ms)
        };
        // No record after a hole in the unflushed batches of such a partition was committed.
        if owner.is_flushed && shutdown == LastShutdown::Unclean && owner.standing == Standing::Eligible {
            owner.standing = Standing::Compared;
        }
        owner.high_watermark = high_watermark;
        owner.is_flushed |= config.flush_messages() != i64::MAX;
        let mut producers = Producers::default();
        let (config, mut replay) =
            (Arc::new(log_config(config)), |it: ReplayEvent<'_>| it.apply(&mut producers));
        let (log, report) = Log::try_recover(storage, dir, &config, &options, owner, &mut replay)?;
        restore_recent_batches(&log, &mut producers, unix_ms);
        if let Some(torn) = report.torn_tail {
            warn!(file = %torn.path.display(), position = torn.position, bytes = torn.bytes, log_end = %torn.log_end, damage = %torn.damage, "cut off an unfinished write");
        }
        Ok(Self { log, producers, high_watermark, log_start })
    }
}

/// The replica on broker `me`, by the metadata and `milena.log.damage`.
pub fn owner_of(setting: &str, me: BrokerId, partition: &Partition) -> Owner<'static> {
    Owner { is_flushed: partition.flushed, ..Owner::of(standing(me, partition), policy(setting)) }
}

/// Tells `owner` where `tier` ends, if it has records that retention cannot have passed. The checkpoint alone does not
/// tell: a crash may come between the removal of a segment and the next checkpoint.
pub fn keep_tier(owner: &mut Owner<'_>, tier: &TierPointer, config: &TopicConfig, unix_ms: i64) {
    let kept = config.total_retention();
    let newest_ms = match tier.first.end >= tier.end {
        true => tier.first.time_ms,
        false => tier.first.time_ms.max(tier.uploaded_ms),
    };
    let is_old = (0..unix_ms.saturating_sub(newest_ms)).contains(&kept.ms);
    owner.tier_end = (tier.start < tier.end && !is_old).then_some(tier.end);
    owner.retention_bytes = kept.bytes.try_into().ok();
}

/// The step for a damaged segment of an open log, by `milena.log.damage`.
pub fn step_while_open(setting: &str, me: BrokerId, partition: &Partition, others: Others) -> Step {
    decide(Flaw::WhileOpen, standing(me, partition), policy(setting), others)
}

pub(crate) fn standing(me: BrokerId, partition: &Partition) -> Standing {
    let is_eligible = partition.isr.contains(&me) || partition.elr.contains(&me);
    match partition.leader {
        Some(leader) if leader != me && !is_eligible => Standing::Spare,
        _ if partition.replicas == [me] => Standing::OnlyCopy,
        // Also if no other candidate is left: this one was not trusted to have all records anyway.
        _ if !is_eligible && partition.last_known_elr.contains(&me) && !partition.is_lost(me) => {
            Standing::Compared
        }
        _ => Standing::Eligible,
    }
}

pub(crate) fn policy(setting: &str) -> Policy {
    match setting {
        "refetch" => Policy::Refetch,
        "cut" => Policy::Cut,
        _ => Policy::Refuse,
    }
}

/// Since which registration of its broker a data directory has lost nothing that was acknowledged.
pub fn kept(last_run: &LastRun) -> Kept {
    let LastRun { shutdown, broker_epoch, registering } = last_run;
    Kept {
        epoch: broker_epoch.map(BrokerEpoch),
        incarnations: registering.iter().filter_map(|id| id.parse().ok()).collect(),
        only_flushed: *shutdown == LastShutdown::Unclean && !is_on(Bug::TrustLogAfterPowerLoss),
    }
}

pub fn log_config(topic: &TopicConfig) -> LogConfig {
    LogConfig {
        segment_bytes: topic.segment_bytes() as u32,
        segment_ms: topic.segment_max_age_ms(),
        segment_jitter_ms: topic.segment_jitter_ms(),
        segment_index_bytes: topic.segment_index_bytes() as u32,
        index_interval_bytes: topic.index_interval_bytes() as u32,
        retention_ms: topic.retention_ms(),
        retention_bytes: topic.retention_bytes(),
        file_delete_delay_ms: topic.file_delete_delay_ms(),
        preallocate: topic.preallocate(),
        delete: topic.deletes(),
    }
}

/// Restores the newest batches of idempotent producers that are missing in the producer snapshot, so that each producer
/// may still repeat its last five. A read error does not refuse the log: it matters only if a producer repeats a batch
/// right now.
pub(crate) fn restore_recent_batches(log: &Log, producers: &mut Producers, unix_ms: i64) {
    if producers.is_empty() {
        return;
    }
    let enough = (5 * producers.len()).clamp(SEARCHED_BATCHES[0], SEARCHED_BATCHES[1]);
    match log.recent_batches(enough, unix_ms - CLIENT_RETRY_MS) {
        Ok(newest) => producers.recall(&newest),
        Err(error) => warn!(%error, "newest batches of idempotent producers not restored"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_log_is_set_aside_only_where_it_cannot_be_the_last() {
        let ids = |ids: &[i32]| ids.iter().map(|id| BrokerId(*id)).collect::<Vec<_>>();
        let me = BrokerId(1);
        for (leader, isr, elr, want) in [
            (Some(2), &[2, 3][..], &[][..], Standing::Spare),
            (Some(2), &[1, 2], &[], Standing::Eligible),
            (Some(2), &[2], &[1], Standing::Eligible),
            (Some(1), &[1, 2], &[], Standing::Eligible),
            (None, &[], &[2], Standing::Eligible),
        ] {
            let mut partition = Partition::new(ids(&[1, 2, 3]), ids(isr), 2);
            (partition.elr, partition.leader) = (ids(elr), leader.map(BrokerId));
            assert_eq!(standing(me, &partition), want, "{partition:?}");
        }
        for (last_known, elr, want) in [
            (&[1, 2][..], &[][..], Standing::Compared),
            (&[1], &[], Standing::Compared),
            (&[1], &[1], Standing::Eligible),
            (&[2], &[], Standing::Eligible),
        ] {
            let mut partition = Partition::new(ids(&[1, 2, 3]), ids(&[1]), 2);
            (partition.leader, partition.isr) = (None, Vec::new());
            (partition.last_known_elr, partition.elr) = (ids(last_known), ids(elr));
            assert_eq!(standing(me, &partition), want, "{partition:?}");
        }
        assert_eq!(standing(me, &Partition::new(vec![me], vec![me], 1)), Standing::OnlyCopy);
        assert_eq!(["refetch", "refuse", "cut"].map(policy), [Policy::Refetch, Policy::Refuse, Policy::Cut]);
    }
}
