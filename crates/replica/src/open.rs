//! Opens or creates the log of a replica, and decides what is safe after a crash or with a damaged log.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use milena_bugs::{Bug, is_on};
use milena_config::TopicConfig;
use milena_levels::Ability;
use milena_log::{
    Damage, DamagePolicy, Error, LastRun, LastShutdown, Log, LogConfig, OpenOptions, OpenReport,
    OtherReplicas, ReplayEvent, Storage, TopicId,
};
use milena_metadata::decide::brokers::Kept;
use milena_metadata::decide::longest_log;
use milena_metadata::{BrokerEpoch, BrokerId, Image, Partition};
use milena_partition::Producers;
use milena_records::{BatchHeader, Offset};
use tracing::warn;

/// Fewest and most batches at the end of a log that are searched for those an idempotent producer may repeat. Each
/// producer may repeat five; the bounds stand for three and a hundred producers.
const SEARCHED_BATCHES: [usize; 2] = [16, 500];
/// How long a client retries a batch (`delivery.timeout.ms`, two minutes by default), with a margin.
const CLIENT_RETRY_MS: i64 = 300_000;

/// A log with the state that was rebuilt from it.
#[derive(Debug)]
pub struct RecoveredLog {
    /// The log.
    pub log: Log,
    /// Its idempotent producers.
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

/// What to do with a damaged log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnDamage {
    /// Leave the log unchanged and the partition offline.
    Refuse,
    /// Like `Refuse`, except that the log ends before batches that were not flushed and were lost in a power failure:
    /// no other replica has more.
    CutUnflushed,
    /// End the log at the damage.
    Cut,
    /// Set the log aside and begin empty: the leader has all records, and this replica is not in the ISR until it has
    /// caught up. If only unflushed batches are missing, the log ends there instead, and less is copied.
    SetAside,
    /// Like `Refuse` or `CutUnflushed`, after damaged batches were taken from the other replicas. If only records within
    /// batches are still damaged, the log opens, and is repaired later.
    Repair {
        /// Whether it is otherwise like `CutUnflushed`.
        cuts_unflushed: bool,
    },
}

impl OnDamage {
    /// What `milena.log.damage` means for the replica on broker `me`. A log that may be the last copy is never set
    /// aside: another broker must lead, and this one must be in neither the ISR nor the ELR. A replica in the ISR or ELR
    /// does not cut off batches lost in a power failure either, unless it is the only replica: another replica may still
    /// have them.
    pub fn of(setting: &str, me: BrokerId, partition: &Partition) -> Self {
        let is_spare = partition.leader.is_some_and(|leader| leader != me)
            && !partition.isr.contains(&me)
            && !partition.elr.contains(&me);
        match setting {
            "cut" => Self::Cut,
            "refetch" if is_spare => Self::SetAside,
            "refetch" if partition.replicas == [me] => Self::CutUnflushed,
            _ => Self::Refuse,
        }
    }

    /// The same by the whole metadata. A log that will be compared with the others may end before unflushed batches.
    pub fn in_cluster(setting: &str, me: BrokerId, partition: &Partition, image: &Image) -> Self {
        let is_compared =
            !partition.elr.contains(&me) && longest_log::candidates(image, partition).contains(&me);
        match Self::of(setting, me, partition) {
            Self::Refuse if setting == "refetch" && image.level().allows(Ability::SelfRepair) => {
                Self::Repair { cuts_unflushed: is_compared }
            }
            other => other,
        }
    }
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
    pub fn open(
        storage: &Arc<Storage>,
        dir: &Path,
        (shutdown, offsets): (LastShutdown, Checkpointed),
        config: &TopicConfig,
        on_damage: OnDamage,
        unix_ms: i64,
    ) -> Result<Self, Error> {
        Self::open_with_id(storage, (dir, None), (shutdown, offsets), config, on_damage, unix_ms)
    }

    /// The same for an owner that may have read the directory's topic id.
    pub fn open_with_id(
        storage: &Arc<Storage>,
        dir: (&Path, Option<TopicId>),
        last_run: (LastShutdown, Checkpointed),
        config: &TopicConfig,
        on_damage: OnDamage,
        unix_ms: i64,
    ) -> Result<Self, Error> {
        Self::open_beside(&|_| Vec::new(), storage, dir, last_run, config, on_damage, unix_ms)
    }

    /// The same for an owner that can read the other replicas, for [`OnDamage::Repair`].
    pub fn open_beside(
        others: &OtherReplicas<'_>,
        storage: &Arc<Storage>,
        (dir, topic_id): (&Path, Option<TopicId>),
        (shutdown, offsets): (LastShutdown, Checkpointed),
        config: &TopicConfig,
        on_damage: OnDamage,
        unix_ms: i64,
    ) -> Result<Self, Error> {
        let Checkpointed { recovery_point, log_start, high_watermark, cleaned_to } = offsets;
        let damage = match on_damage {
            OnDamage::Refuse | OnDamage::Repair { cuts_unflushed: false } => DamagePolicy::Refuse,
            OnDamage::CutUnflushed | OnDamage::SetAside | OnDamage::Repair { cuts_unflushed: true } => {
                DamagePolicy::CutUnflushed
            }
            OnDamage::Cut => DamagePolicy::CutThere,
        };
        let options = OpenOptions {
            cleaned_to,
            recovery_point,
            log_start,
            damage,
            may_have_gaps: config.compacts(),
            may_begin_later: config.remote_storage_enable(),
            ..OpenOptions::new(shutdown, unix_ms)
        };
        let may_repair = matches!(on_damage, OnDamage::Repair { .. });
        let open = |options: &OpenOptions| {
            let mut producers = Producers::default();
            let mut replay = |event: ReplayEvent<'_>| event.apply(&mut producers);
            Log::open_with_id(storage, (dir, topic_id), Arc::new(log_config(config)), options, &mut replay)
                .map(|(log, report)| (log, report, producers))
        };
        let open = || {
            if may_repair { open_and_repair(open, &options, (storage, dir), others) } else { open(&options) }
        };
        let (mut log, report, mut producers) = open()?;
        if report.lacks_summary {
            let was_compacted = config.compacts() || cleaned_to > Offset::ZERO;
            let is_lost = |gap: Range<Offset>| {
                let cause = "without segment-summary, a lost segment looks like a compacted one";
                warn!(dir = %dir.display(), ?gap, cause, event = "disk", "a log has lost a file; check the disk");
                match on_damage {
                    OnDamage::Cut => false,
                    // Replicas that have compacted differently would wait for each other.
                    OnDamage::Repair { .. } if report.is_summary_torn && was_compacted => false,
                    OnDamage::SetAside | OnDamage::Repair { .. } => {
                        may_have_batch(others, gap).unwrap_or(!was_compacted)
                    }
                    OnDamage::Refuse | OnDamage::CutUnflushed => !was_compacted,
                }
            };
            log.mark_lost(is_lost, unix_ms)?;
        }
        if may_repair && log.restore_end(others, unix_ms)? {
            let cause = format!("{} had lost its last batches", dir.display());
            warn!(cause, event = "disk", "a damaged segment was repaired; check the disk");
            drop(log);
            (log, _, producers) = open()?;
        }
        // The followers would truncate their copies to a shortened log.
        let committed = (shutdown != LastShutdown::Unclean).then_some(high_watermark);
        let known_end = log.noted_end()?.map(|it| it.end_offset.max(recovery_point)).or(committed);
        if let Some(to) = known_end.filter(|it| *it > log.log_end()) {
            let cause = Error::Damaged {
                path: dir.into(),
                position: 0,
                damage: Damage::Gap { from: log.log_end(), to },
            };
            if damage == DamagePolicy::Refuse || (may_repair && log.log_end() < recovery_point) {
                return Err(cause);
            }
            warn!(%cause, "a log ends earlier than it did");
            storage.forget_end(dir)?;
        }
        if on_damage == OnDamage::SetAside {
            log.check_none_lost()?;
        }
        restore_recent_batches(&log, &mut producers, unix_ms);
        if let Some(torn) = report.torn_tail {
            warn!(file = %torn.path.display(), position = torn.position, bytes = torn.bytes, log_end = %torn.log_end, damage = %torn.damage, "cut off an unfinished write");
        }
        Ok(Self { log, producers, high_watermark, log_start })
    }
}

/// Opens a log, and takes the damaged batches that prevent this from `others`.
fn open_and_repair(
    open: impl Fn(&OpenOptions) -> Result<(Log, OpenReport, Producers), Error>,
    options: &OpenOptions,
    (storage, dir): (&Storage, &Path),
    others: &OtherReplicas<'_>,
) -> Result<(Log, OpenReport, Producers), Error> {
    let mut opened = open(&OpenOptions { refuses_doubtful_epoch: true, ..*options });
    let mut repaired = BTreeSet::new();
    while let Err(cause @ Error::Damaged { path, .. }) = &opened
        && repaired.insert(path.clone())
    {
        match storage.repair_unopened(path, others) {
            Ok(true) => warn!(%cause, event = "disk", "a damaged segment was repaired; check the disk"),
            Ok(false) => {}
            Err(error) => warn!(%error, "repair failed"),
        }
        opened = open(options);
    }
    if matches!(opened, Err(Error::Damaged { damage: Damage::Short { .. } | Damage::Gap { .. }, .. }))
        && let Some(last) = storage.last_base_before_noted_end(dir)
    {
        // The log may end early, as after a loss of power. The caller restores the rest, or refuses it.
        let (shutdown, recovery_point) = (LastShutdown::Unclean, options.recovery_point.min(last));
        return open(&OpenOptions { shutdown, recovery_point, damage: DamagePolicy::Refuse, ..*options })
            .or(opened);
    }
    let Err(Error::Damaged { damage: Damage::Crc { offset, .. }, .. }) = opened else { return opened };
    let mut opened = open(&OpenOptions { verify_tail_bytes: 0, ..*options })?;
    opened.0.suspect_from(offset);
    Ok(opened)
}

/// Whether another replica has a batch within `gap`, or none can be asked. `None` if none can read from there on.
fn may_have_batch(others: &OtherReplicas<'_>, gap: Range<Offset>) -> Option<bool> {
    let answers = others(gap.start);
    let first = answers.iter().filter_map(|it| BatchHeader::parse(it).ok()).map(|it| it.base_offset).min();
    if answers.is_empty() { Some(true) } else { first.map(|it| it < gap.end) }
}

/// Since which registration of its broker a data directory has lost nothing that was acknowledged.
pub fn kept(last_run: &LastRun) -> Kept {
    let LastRun { shutdown, broker_epoch, registering } = last_run;
    if *shutdown == LastShutdown::Unclean && !is_on(Bug::TrustLogAfterPowerLoss) {
        return Kept::default();
    }
    Kept {
        epoch: broker_epoch.map(BrokerEpoch),
        incarnations: registering.iter().filter_map(|id| id.parse().ok()).collect(),
    }
}

/// The log settings of a topic.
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
            (Some(2), &[2, 3][..], &[][..], OnDamage::SetAside),
            (Some(2), &[1, 2], &[], OnDamage::Refuse),
            (Some(2), &[2], &[1], OnDamage::Refuse),
            (Some(1), &[1, 2], &[], OnDamage::Refuse),
            (None, &[], &[2], OnDamage::Refuse),
        ] {
            let mut partition = Partition::new(ids(&[1, 2, 3]), ids(isr), 2);
            (partition.elr, partition.leader) = (ids(elr), leader.map(BrokerId));
            assert_eq!(OnDamage::of("refetch", me, &partition), want, "{partition:?}");
            assert_eq!(OnDamage::of("refuse", me, &partition), OnDamage::Refuse);
            assert_eq!(OnDamage::of("cut", me, &partition), OnDamage::Cut);
        }
        let only_copy = Partition::new(vec![me], vec![me], 1);
        assert_eq!(OnDamage::of("refetch", me, &only_copy), OnDamage::CutUnflushed);
        assert_eq!(OnDamage::of("refuse", me, &only_copy), OnDamage::Refuse);
    }
}
