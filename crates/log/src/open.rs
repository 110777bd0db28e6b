//! Opens a partition's directory. After a clean stop almost nothing is read; otherwise all data that may not have
//! reached the disk is verified.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use milena_bug_switches::{Bug, is_on};
use milena_records::{LeaderEpoch, Offset};

use crate::checkpoint;
use crate::cleaner;
use milena_partition::EpochCache;

use crate::epochs;
use crate::error::{Damage, Error};
use crate::flush::FlushState;
use crate::fs::{FileSystem, Stat};
use crate::log::{EPOCHS, Log, PARTITION_METADATA};
use crate::log_dir::{Checkpoint, LastShutdown};
use crate::log_ends::name_hash;
use crate::names::{self, DELETED, INDEX, LOG, SNAPSHOT, TEMPORARY, TIME_INDEX, TXN_INDEX, TopicId};
use crate::recovery::{Recovery, Start};
use crate::removal::Aside;
use crate::segment::Place;
use crate::storage::Storage;
use crate::summary::{OUTDATED_SUMMARY, SUMMARY, SegmentSummary, Summary};

/// What the owner knows before a log is opened.
#[derive(Clone, Debug)]
pub struct OpenOptions {
    /// How the process that wrote last ended.
    pub shutdown: LastShutdown,
    /// Offset below which everything is durable, from the checkpoint; 0 if unknown.
    pub recovery_point: Offset,
    /// Log start offset from the checkpoint; 0 if unknown.
    pub log_start: Offset,
    /// Bytes to verify at the end of each segment, starting with the recovery point's segment, even if they are below
    /// the recovery point. After a process crash only the last write can be torn. Before the last 256 KiB, a batch is
    /// then verified only if it is replayed and does not simply continue its producer's sequence.
    pub verify_tail_bytes: u64,
    /// Offset below which it has been compacted, from the checkpoint; 0 if never.
    pub cleaned_to: Offset,
    /// Whether offsets may be missing between batches, as in a compacted topic.
    pub may_have_gaps: bool,
    /// Whether the files may begin after the log start offset, as in a tiered topic.
    pub may_begin_later: bool,
    /// Whether it counts as damage that the last two batches contradict each other's leader epochs.
    pub refuses_doubtful_epoch: bool,
    /// The wall clock.
    pub now_ms: i64,
}

impl OpenOptions {
    /// Options for a log with no checkpoints.
    pub fn new(shutdown: LastShutdown, now_ms: i64) -> Self {
        Self {
            shutdown,
            recovery_point: Offset::ZERO,
            log_start: Offset::ZERO,
            verify_tail_bytes: 16 << 20,
            cleaned_to: Offset::ZERO,
            may_have_gaps: true,
            may_begin_later: true,
            refuses_doubtful_epoch: false,
            now_ms,
        }
    }
}

/// What opening found and did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenReport {
    /// What was cut off the end: an unfinished write, or names of segments whose batches are gone.
    pub torn_tail: Option<TornTail>,
    /// Base offsets of segments whose indexes were written anew.
    pub indexes_rebuilt: Vec<Offset>,
    /// Batches looked at, header only or whole.
    pub batches_walked: u64,
    /// Bytes of batches whose checksum was computed.
    pub bytes_verified: u64,
    /// Whether the list of its segments is missing.
    pub lacks_summary: bool,
    /// Whether a loss of power explains that, as it may on all replicas at once.
    pub is_summary_torn: bool,
}

/// What was cut off the end of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The segment's file.
    pub path: PathBuf,
    /// Its length now.
    pub position: u64,
    /// Bytes cut off.
    pub bytes: u64,
    /// What was wrong with them.
    pub damage: Damage,
    /// The log end offset now.
    pub log_end: Offset,
}

impl<'a> Recovery<'a> {
    /// Lists the directory, and reads its small files.
    pub fn begin(start: Start<'a>, topic_id: TopicId, ignores_summary: bool) -> Result<(Self, Files), Error> {
        let Start { storage, dir, config, options, .. } = start;
        let mut files = Files::list(storage, dir)?;
        if files.has_others {
            cleaner::finish_swaps(storage, dir)?;
            files = Files::list(storage, dir)?;
        }
        let summary = Summary::read(Place { storage, dir }, options).unwrap_or_default();
        let known_start = summary.segments.keys().next().map(|base| options.log_start.max(*base));
        let mut summary = if ignores_summary { Summary::default() } else { summary };
        let epochs = read_epochs(storage, dir, &summary);
        // A summary is not flushed, but its name is, with that of the second segment.
        let had_summary = files.logs.keys().nth(1).is_some_and(|base| *base < options.recovery_point);
        let has_no_summary = storage.keeps_summaries()
            && summary.segments.is_empty()
            && summary.start.is_none_or(|it| it < summary.end)
            && !files.has_outdated_summary
            && (options.shutdown != LastShutdown::Unclean || had_summary);
        let lost_beginning = files.lost_beginning(options, epochs.as_ref()).filter(|_| has_no_summary);
        let former_start =
            known_start.or(lost_beginning).filter(|_| ignores_summary && !options.may_begin_later);
        let lost_beginning = lost_beginning.filter(|_| !ignores_summary);
        summary
            .segments
            .extend(lost_beginning.map(|base| (base, SegmentSummary::lost(base, options.now_ms))));
        let mut log = Log {
            storage: Arc::clone(storage),
            dir: dir.into(),
            name_hash: name_hash(dir),
            topic_id,
            config: Arc::clone(config),
            segments: Vec::with_capacity(files.logs.len()),
            log_start: options.log_start,
            log_end: Offset::ZERO,
            epochs_changed: false,
            latest_saved_epoch: epochs.as_ref().map_or(LeaderEpoch::NONE, EpochCache::latest),
            epochs: epochs.clone().unwrap_or_default(),
            snapshots: files.snapshots.clone(),
            interim_snapshot: None,
            bytes_since_snapshot: 0,
            deleted: files.deleted.iter().map(|base| (*base, options.now_ms)).collect(),
            aside: files.aside.clone(),
            // The process that created the directory may have died before it was durable.
            flush: Arc::new(Mutex::new(FlushState::new(
                options.recovery_point,
                options.shutdown != LastShutdown::Clean,
            ))),
            hints: Arc::default(),
            cleaned_to: Offset::ZERO,
            summarized_to: summary.end,
            is_summary_due: false,
            removals: 0,
            keeps_snapshots: false,
            offline: false,
            is_replicated: false,
            has_unsaved_end: false.into(),
        };
        if options.shutdown == LastShutdown::Unclean {
            log.epochs_changed |= log.epochs.truncate_from_end(options.recovery_point);
        }
        let lacks_summary = has_no_summary
            && (files.logs.len() > 1 || lost_beginning.is_some())
            // An imported or upgraded directory has no summaries yet.
            && !checkpoint::lacks_sum(&*storage.fs, &dir.with_file_name(Checkpoint::RecoveryPoint.file()));
        let is_summary_torn = lacks_summary && files.has_summary && options.shutdown == LastShutdown::Unclean;
        let report = OpenReport { lacks_summary, is_summary_torn, ..OpenReport::default() };
        let mut recovery = Self::new(log, start, report, summary, epochs);
        (recovery.ignores_summary, recovery.former_start) = (ignores_summary, former_start);
        Ok((recovery, files))
    }
}

/// What a partition's directory holds.
#[derive(Debug, Default)]
pub(crate) struct Files {
    /// Segments by base offset.
    pub logs: BTreeMap<Offset, Stat>,
    /// Lengths of offset indexes by base offset.
    pub indexes: BTreeMap<Offset, u64>,
    /// Lengths of time indexes by base offset.
    pub time_indexes: BTreeMap<Offset, u64>,
    /// Lengths of indexes of aborted transactions by base offset.
    pub aborted: BTreeMap<Offset, u64>,
    /// Whether an earlier start has left the indexes of aborted transactions incomplete.
    pub is_rebuilding: bool,
    /// Whether the data directory has lost its journal since the log was last open.
    pub has_lost_journal: bool,
    snapshots: Vec<Offset>,
    deleted: BTreeSet<Offset>,
    aside: Vec<Aside>,
    /// Whether there are files of other kinds, which an interrupted cleaning may have left.
    has_others: bool,
    has_summary: bool,
    /// Whether segments were removed, replaced or truncated, and no summary has been written since.
    has_outdated_summary: bool,
}

impl Files {
    /// Whether the segment at `base` has batches, but neither an offset index nor a time index.
    pub fn lacks_indexes(&self, base: Offset) -> bool {
        self.logs.get(&base).is_some_and(|log| log.len > 0)
            && !self.indexes.contains_key(&base)
            && !self.time_indexes.contains_key(&base)
    }

    /// Where the log began, if its first segments were lost with its summary: its followers would delete theirs too. The
    /// checkpoint and the epochs both begin earlier then.
    fn lost_beginning(&self, options: &OpenOptions, epochs: Option<&EpochCache>) -> Option<Offset> {
        let is_explained = options.may_begin_later
            // Retention may have run just before the cluster reached the level for summaries. A compacted log has got
            // one at that moment.
            || (!options.may_have_gaps && !self.deleted.is_empty() && options.shutdown != LastShutdown::Clean);
        let first = *self.logs.keys().next()?;
        let start = match epochs {
            Some(epochs) => epochs.entries().first()?.start_offset.max(options.log_start),
            None if options.shutdown == LastShutdown::Clean || first < options.recovery_point => {
                options.log_start
            }
            // The log may have started over after the last checkpoint.
            None => return None,
        };
        (start < first && !is_explained).then_some(start)
    }

    fn list(storage: &Storage, dir: &Path) -> Result<Self, Error> {
        let mut files = Self::default();
        let entries = storage.fs.list(dir).map_err(Error::io("list", dir))?;
        files.has_summary = entries.iter().any(|it| it.name == SUMMARY);
        let mut sums = Vec::new();
        for entry in entries {
            if entry.name == OUTDATED_SUMMARY && !files.has_summary {
                files.has_outdated_summary = true;
                continue;
            }
            if entry.name.ends_with(TEMPORARY) {
                let path = dir.join(&entry.name);
                // The process that wrote it died before the rename.
                storage.fs.remove_file(&path).map_err(Error::io("remove", &path))?;
                continue;
            }
            let Some((offset, suffix)) = names::parse(&entry.name) else {
                files.has_lost_journal |= entry.name == names::JOURNAL_LOST;
                files.has_others |=
                    ![PARTITION_METADATA, EPOCHS, SUMMARY, names::JOURNAL_LOST].contains(&&*entry.name);
                continue;
            };
            match suffix {
                LOG => drop(files.logs.insert(offset, entry.stat)),
                INDEX => drop(files.indexes.insert(offset, entry.stat.len)),
                TIME_INDEX => drop(files.time_indexes.insert(offset, entry.stat.len)),
                TXN_INDEX => drop(files.aborted.insert(offset, entry.stat.len)),
                names::SUMS => sums.push(offset),
                names::REBUILDING => files.is_rebuilding = true,
                SNAPSHOT => files.snapshots.push(offset),
                _ if suffix.ends_with(DELETED) => drop(files.deleted.insert(offset)),
                _ if let Some(aside) = Aside::parse(offset, suffix) => files.aside.push(aside),
                _ => files.has_others = true,
            }
        }
        // Apache Kafka and earlier releases leave them behind.
        for base in sums.into_iter().filter(|it| !files.logs.contains_key(it)) {
            let _ = storage.fs.remove_file(&names::file(dir, base, names::SUMS));
        }
        files.snapshots.sort_unstable();
        Ok(files)
    }
}

pub(crate) fn read_topic_id(fs: &dyn FileSystem, dir: &Path) -> Result<TopicId, Error> {
    let path = dir.join(PARTITION_METADATA);
    let text = checkpoint::read(fs, &path)?.ok_or_else(|| match crate::fs::symlinks::broken(fs, dir) {
        Some(error) => Error::io("open", dir)(error),
        None => checkpoint::damaged(&path, crate::error::NO_TOPIC_ID),
    })?;
    let id = text.lines().find_map(|line| line.strip_prefix("topic_id: "));
    id.and_then(|id| id.trim().parse().ok()).ok_or_else(|| checkpoint::damaged(&path, "no topic id in it"))
}

/// The epochs' file, or `None` if it cannot be used and must be rebuilt from the batches.
fn read_epochs(storage: &Storage, dir: &Path, summary: &Summary) -> Option<EpochCache> {
    let path = dir.join(EPOCHS);
    match checkpoint::read(&*storage.fs, &path) {
        Ok(Some(text)) => match epochs::decode(&text) {
            Ok(epochs) if summary.agrees_with(&epochs) => return Some(epochs),
            Ok(_) => {
                tracing::warn!(path = %path.display(), "damaged leader epochs are gathered from the log")
            }
            Err(_) if is_on(Bug::SkipEpochFileSync) => return Some(EpochCache::default()),
            Err(why) => {
                tracing::warn!(path = %path.display(), why, "leader epochs are gathered from the log")
            }
        },
        Ok(None) => {}
        Err(error) => tracing::warn!(%error, "leader epochs are gathered from the log"),
    }
    None
}
