//! Takes replicas whose logs cannot be written or opened out of their ISRs, so that the others go on.
//!
//! The broker is not fenced: its sound replicas go on too, and a folder that fails on all brokers stops only its own
//! partition. A replica returns by fetching, which it does not do while its folder is unwritable.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use milena_disk::SpaceLevel;
use milena_host::Instant;
use milena_metadata::Image;
use milena_reports::WriteFault;

use crate::data_dirs::DataDirs;
use crate::lost_dirs::LostDirs;
use crate::partitions::Partitions;
use crate::replication::PartitionKey;

/// Pause between rounds.
const INTERVAL: Duration = Duration::from_secs(1);
/// Longest wait for the controller; the next round tries again.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a leader in a full directory waits before it hands over a second time. Each further wait is four times as
/// long, because the directories of the other replicas may be full too.
const FIRST_WAIT: Duration = Duration::from_secs(10);

pub(crate) type OpenErrors = Mutex<BTreeMap<PartitionKey, String>>;

impl DataDirs {
    /// What cannot be written, and why. Does not wait for a disk.
    pub fn write_faults(&self, partitions: &Partitions) -> Vec<WriteFault> {
        let image = partitions.view().image();
        let of_dirs = self.in_use().filter_map(|dir| dir.health().write_faults().of(dir.root()));
        let of_logs = self.unwritable(partitions).into_iter().filter_map(|(key, error)| {
            Some(WriteFault::new(
                Some(format!("{}-{}", image.stored_topic(key.topic)?.name, key.index)),
                error,
            ))
        });
        of_dirs.map(|error| WriteFault::new(None, error)).chain(of_logs).collect()
    }

    fn unwritable(&self, partitions: &Partitions) -> BTreeMap<PartitionKey, String> {
        let mut found = partitions.open_errors.lock().unwrap().clone();
        found.retain(|key, _| partitions.get(key.topic, key.index).is_none());
        if self.has_write_faults() {
            for replica in partitions.all() {
                let error = replica.disk.load().write_faults().of(&self.of(&replica).folder_of(&replica));
                found.extend(error.map(|it| (PartitionKey::of(&replica), it)));
            }
        }
        found
    }

    fn has_write_faults(&self) -> bool {
        self.in_use().any(|dir| dir.health().write_faults().has_any())
    }
}

/// The task that takes such replicas out.
pub struct HandOver {
    lost: LostDirs,
    had_faults: bool,
    /// When a leadership was last given up for a full directory, and the wait before the next time.
    led_when_full: BTreeMap<PartitionKey, (Instant, Duration)>,
}

impl HandOver {
    /// For the same broker as `lost`.
    pub fn beside(lost: &LostDirs) -> Self {
        let lost = LostDirs { controller: lost.controller.with_own_queue(), ..lost.clone() };
        Self { lost, had_faults: false, led_when_full: BTreeMap::new() }
    }

    /// Runs as long as it is polled.
    pub async fn run(mut self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            self.round().await;
        }
    }

    async fn round(&mut self) {
        let full = self.refused_for_space();
        let LostDirs { data_dirs, partitions, broker, .. } = &self.lost;
        if !std::mem::replace(&mut self.had_faults, data_dirs.has_write_faults()) && self.had_faults {
            // Idle logs probably have the same fault.
            for replica in partitions.all() {
                replica.disk.load().write_faults().suspect(&data_dirs.of(&replica).folder_of(&replica));
            }
        }
        let led = Vec::from_iter(full.iter().copied().filter(|it| self.leads(*it)));
        let failing = Vec::from_iter(data_dirs.unwritable(partitions).into_keys().chain(full));
        // As with a corrupt log, the replica stays if the others are too few for `acks=all`.
        let leaving = |image: &Image| {
            let is_in_sync = |it: &&PartitionKey| {
                image.stored_partition(it.topic, it.index).is_some_and(|it| it.isr.contains(broker))
            };
            failing.iter().filter(is_in_sync).map(|it| ((it.topic, it.index), true)).collect()
        };
        if self.lost.hand_over("replicas cannot be written", TIMEOUT, leaving).await {
            for key in led {
                let wait = self.led_when_full.get(&key).map_or(FIRST_WAIT, |(_, wait)| *wait * 4);
                self.led_when_full.insert(key, (Instant::now(), wait));
            }
        }
    }

    /// The replicas that have refused records since the last round. The controller looks after the first directory, and
    /// a tiered partition makes room by itself.
    fn refused_for_space(&mut self) -> Vec<PartitionKey> {
        let dirs = &self.lost.data_dirs;
        if dirs.in_use().skip(1).all(|dir| dir.health().level() != SpaceLevel::Full) {
            // Not at once: retention may make room for only a moment.
            self.led_when_full.retain(|_, (since, wait)| since.elapsed() < *wait * 4);
            return Vec::new();
        }
        let mut refused = self.lost.partitions.all();
        refused.retain(|it| it.take_refused() && !it.is_tiered() && !Arc::ptr_eq(dirs.of(it), dirs.first()));
        let waits = |key| self.led_when_full.get(&key).is_some_and(|(since, wait)| since.elapsed() < *wait);
        refused.iter().map(|it| PartitionKey::of(it)).filter(|it| !(waits(*it) && self.leads(*it))).collect()
    }

    fn leads(&self, key: PartitionKey) -> bool {
        let image = self.lost.partitions.view().image();
        image.stored_partition(key.topic, key.index).is_some_and(|it| it.leader == Some(self.lost.broker))
    }
}
