//! Takes replicas whose logs cannot be written or opened out of their ISRs, so that the others go on.
//!
//! The broker is not fenced: its sound replicas go on too, and a folder that fails on all brokers stops only its own
//! partition. A replica returns by fetching, which it does not do while its folder is unwritable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use milena_cluster::Controller;
use milena_disk::SpaceLevel;
use milena_metadata::decide::directories;
use milena_metadata::{BrokerEpoch, BrokerId, Image};
use milena_reports::WriteFault;
use milena_server_common::settings::Settings;
use tracing::warn;

use crate::data_dirs::DataDirs;
use crate::lost_dirs::LostDirs;
use crate::partitions::Partitions;
use crate::replication::PartitionKey;

/// Pause between rounds.
const INTERVAL: Duration = Duration::from_secs(1);
/// Longest wait for the controller; the next round tries again.
const TIMEOUT: Duration = Duration::from_secs(5);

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
    data_dirs: Arc<DataDirs>,
    partitions: Arc<Partitions>,
    controller: Controller,
    settings: Arc<Settings>,
    broker: BrokerId,
    epoch: BrokerEpoch,
    had_faults: bool,
    /// The partitions whose leadership was given up for a full directory. That happens once, because the directories of
    /// the other replicas may be full too.
    led_when_full: BTreeSet<PartitionKey>,
}

impl HandOver {
    /// For the same broker as `lost`.
    pub fn beside(lost: &LostDirs) -> Self {
        Self {
            data_dirs: Arc::clone(&lost.data_dirs),
            partitions: Arc::clone(&lost.partitions),
            controller: lost.controller.with_own_queue(),
            settings: Arc::clone(&lost.settings),
            broker: lost.broker,
            epoch: lost.epoch,
            had_faults: false,
            led_when_full: BTreeSet::new(),
        }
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
        let (data_dirs, partitions) = (&self.data_dirs, &self.partitions);
        if !std::mem::replace(&mut self.had_faults, data_dirs.has_write_faults()) && self.had_faults {
            // Idle logs probably have the same fault.
            for replica in partitions.all() {
                replica.disk.load().write_faults().suspect(&data_dirs.of(&replica).folder_of(&replica));
            }
        }
        let image = partitions.view().image();
        let failing =
            Vec::from_iter(data_dirs.unwritable(partitions).into_keys().chain(full.iter().copied()));
        if failing.is_empty() {
            return;
        }
        let config = self.settings.broker().clone();
        // As with a corrupt log, the replica stays if the others are too few for `acks=all`.
        let decide = |image: &Image| {
            let is_in_sync = |it: &&PartitionKey| {
                image.stored_partition(it.topic, it.index).is_some_and(|it| it.isr.contains(&self.broker))
            };
            let leaving = failing.iter().filter(is_in_sync).map(|it| ((it.topic, it.index), true)).collect();
            directories::found_corrupt(image, &config, self.broker, self.epoch, &leaving)
        };
        let count = decide(&image).map_or(0, |it| it.records.len());
        if count == 0 {
            return;
        }
        let changed = tokio::time::timeout(TIMEOUT, self.controller.change(decide)).await;
        match changed {
            Ok(Ok(_)) => {
                warn!(
                    partitions = count,
                    event = "disk",
                    "replicas that cannot be written have left their ISRs"
                );
                self.led_when_full.extend(full.into_iter().filter(|it| leads(self.broker, &image, *it)));
            }
            Ok(Err(error)) => {
                warn!(%error, "replicas that cannot be written are still in sync; trying again")
            }
            Err(_) => {
                warn!("no answer from the controller about replicas that cannot be written; trying again")
            }
        }
    }

    /// The replicas that have refused records since the last round. The controller looks after the first directory, and
    /// a tiered partition makes room by itself.
    fn refused_for_space(&mut self) -> Vec<PartitionKey> {
        let dirs = &self.data_dirs;
        if dirs.in_use().skip(1).all(|dir| dir.health().level() != SpaceLevel::Full) {
            self.led_when_full.clear();
            return Vec::new();
        }
        let (image, mut refused) = (self.partitions.view().image(), self.partitions.all());
        refused.retain(|it| it.take_refused() && !it.is_tiered() && !Arc::ptr_eq(dirs.of(it), dirs.first()));
        let keys = refused.iter().map(|it| PartitionKey::of(it));
        keys.filter(|it| !(self.led_when_full.contains(it) && leads(self.broker, &image, *it))).collect()
    }
}

fn leads(broker: BrokerId, image: &Image, key: PartitionKey) -> bool {
    image.stored_partition(key.topic, key.index).is_some_and(|it| it.leader == Some(broker))
}
