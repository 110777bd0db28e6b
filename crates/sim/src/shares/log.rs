//! A partition: its replicas, and what the oracles know of its records.

use std::collections::{BTreeMap, BTreeSet};

use milena_records::{BatchBuilder, Compression, Offset, RecordHeader};
use milena_replica::Now;
use milena_share::{KeyHash, Label};

use super::SharesWorld;
use super::leader::id;
use super::replicas::Replicas;

/// Tells records apart, also those that have the same offset before and after an unclean election.
pub(super) type RecordId = u64;

pub(super) struct Log {
    pub replicas: Replicas,
    /// By offset; `None` for aborted records and markers.
    pub records: Vec<Option<RecordId>>,
    /// Those that compaction has removed from some replica.
    pub compacted: BTreeSet<RecordId>,
    /// Of each record, if the group has order or delays.
    pub labels: BTreeMap<i64, Label>,
    /// For each leader epoch that has ended, the offset at which the next began.
    epoch_ends: Vec<i64>,
    /// The partition was added while the group read the topic.
    pub is_added: bool,
}

impl Log {
    pub fn end(&self) -> i64 {
        self.records.len() as i64
    }

    pub fn leader_epoch(&self) -> i32 {
        self.epoch_ends.len() as i32
    }

    pub fn end_of_epoch(&self, epoch: i32) -> i64 {
        self.epoch_ends.get(epoch as usize).copied().unwrap_or(self.end())
    }
}

impl SharesWorld {
    fn clock(&self) -> Now {
        Now { unix_ms: self.now.unix_ms, monotonic_ms: self.now.monotonic_ms as i64 }
    }

    pub(super) fn add_partition(&mut self, is_added: bool) {
        self.logs.push(Log {
            replicas: Replicas::new(self.compacts, self.rules.needs_labels(), self.clock()),
            records: Vec::new(),
            compacted: BTreeSet::new(),
            labels: BTreeMap::new(),
            epoch_ends: Vec::new(),
            is_added,
        });
        self.pass_catalog();
    }

    /// The other broker leads. After an unclean election it lacks the last few batches.
    pub(super) fn elect(&mut self, partition: usize, is_clean: bool) {
        let (now, log) = (self.clock(), &mut self.logs[partition]);
        if is_clean {
            log.replicas.replicate(now);
        }
        let end = log.replicas.elect(now);
        assert!(!is_clean || end == log.end(), "a clean election loses records");
        log.records.truncate(end as usize);
        log.labels.split_off(&end);
        log.epoch_ends.push(end);
        log.epoch_ends.iter_mut().for_each(|it| *it = end.min(*it));
    }

    pub(super) fn produce(&mut self) {
        if !self.random.per_mille(200) {
            return;
        }
        let (partition, count, now) =
            (self.random.below(self.logs.len()), 1 + self.random.below(7), self.clock());
        if self.random.per_mille(200) {
            self.logs[partition].replicas.replicate(now);
        }
        if self.random.per_mille(150) {
            self.logs[partition].replicas.append_aborted(count, now);
            return self.logs[partition].records.extend(vec![None; count + 1]);
        }
        let mut batch = BatchBuilder::new(Compression::None);
        (0..count).for_each(|_| self.push_record(partition, &mut batch));
        self.logs[partition].replicas.append(batch.build().to_bytes(), now);
    }

    fn push_record(&mut self, partition: usize, batch: &mut BatchBuilder) {
        let key = (self.random.per_mille(800) || self.compacts).then(|| [self.random.below(20) as u8]);
        let deliver_at_ms = match self.random.below(10) {
            0 => None,
            1..4 => Some(self.now.unix_ms + self.random.range(0, 15_000) as i64),
            _ => Some(0),
        };
        let time = deliver_at_ms.map_or("soon".to_owned(), |it| it.to_string());
        let header = RecordHeader { key: b"milena-deliver-at", value: Some(time.as_bytes()) };
        let headers = Vec::from_iter((deliver_at_ms != Some(0)).then_some(header));
        batch.push(self.now.unix_ms, key.as_ref().map(|it| &it[..]), Some(&[]), &headers);
        let (record, log) = (self.number(), &mut self.logs[partition]);
        if self.rules.needs_labels() {
            let (offset, key) = (log.end(), key.map(|it| KeyHash::of(&it)));
            log.labels.insert(offset, Label { offset, key, deliver_at_ms });
        }
        log.records.push(Some(record));
    }

    /// A group with delays keeps its records from the cleaner, as far as its stored state tells.
    pub(super) fn clean(&mut self) {
        let (partition, at, now) = (self.random.below(self.logs.len()), self.random.below(2), self.clock());
        let progress = self.states.get(&id(partition)).and_then(|it| it.progress.as_ref());
        let kept_from = self.rules.reads_times.then(|| Offset(progress.map_or(0, |it| it.kept_from())));
        let log = &mut self.logs[partition];
        for offset in log.replicas.clean(at, kept_from, now) {
            log.compacted.extend(log.records[offset as usize]);
        }
    }
}
