//! Looks after the hidden topics: writes the markers that their logs lack, and has them erased when their time is over or
//! a disk needs their space. Every broker does so, since only it knows its disks. Also notes the retention that protected
//! topics have from this broker's file.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::Cluster;
use milena_host::Instant;
use milena_metadata::decide::{Decision, deletions, protection};
use milena_metadata::deletion::OwedMarker;
use milena_metadata::{Image, Topic};
use milena_partition::Marker;
use milena_records::{ProducerEpoch, ProducerId, TransactionResult};
use milena_reports::words::listed;
use milena_server_common::{clock, task};
use milena_wire::{ErrorCode, Uuid};
use tokio::time::sleep;
use tracing::warn;

use crate::data_dir::DataDir;
use crate::data_dirs::DataDirs;
use crate::partitions::Partitions;
use crate::spare_space::SpareSpace;

/// Interval between looks at the disks, and between attempts to write a marker.
const SHORT_PAUSE: Duration = Duration::from_millis(100);
/// Interval between searches for expired topics.
const EXPIRY_PAUSE: Duration = Duration::from_secs(1);
/// Longest wait for a marker to reach the in-sync replicas.
const REPLICATION: Duration = Duration::from_secs(5);
/// How long a disk may lack up to a reserve. The cache of downloads is emptied in that time.
const GRACE: Duration = Duration::from_millis(1_500);

/// The task. It sleeps while no topic is hidden.
#[derive(Clone)]
pub struct DeletedTopics {
    /// The metadata and the settings.
    pub cluster: Arc<Cluster>,
    /// This broker's replicas.
    pub partitions: Arc<Partitions>,
    /// This broker's data directories.
    pub data_dirs: Arc<DataDirs>,
}

impl DeletedTopics {
    /// Runs until the future is dropped.
    pub async fn run(self) {
        tokio::join!(self.expire(), self.make_room(), self.write_markers(), self.note_file_defaults());
    }

    async fn note_file_defaults(&self) {
        let decide = |image: &Image| {
            let note = || protection::keep_retention(image, &self.cluster.settings(), self.cluster.broker_id);
            let records = if protection::lacks_file_defaults(image) { note() } else { Vec::new() };
            Ok::<_, Infallible>(Decision { records, answer: () })
        };
        loop {
            self.next_round(SHORT_PAUSE, protection::lacks_file_defaults).await;
            if self.cluster.controller.change(decide).await.is_ok() {
                return;
            }
        }
    }

    async fn expire(&self) {
        let expired =
            |image: &Image| deletions::expired(image, &self.cluster.settings(), clock::unix_ms_for_ages());
        loop {
            self.next_round(EXPIRY_PAUSE, Image::has_deletions).await;
            if !expired(&self.cluster.view.image()).is_empty() {
                self.erase(expired).await;
            }
        }
    }

    async fn make_room(&self) {
        let mut short_since = None;
        loop {
            self.next_round(SHORT_PAUSE, Image::has_deletions).await;
            let this = self.clone();
            let look =
                move || this.data_dirs.in_use().filter_map(|dir| this.in_the_way(dir)).max_by_key(|it| it.1);
            let Some((ids, is_urgent)) = task::blocking(look).await.flatten() else {
                short_since = None;
                continue;
            };
            if is_urgent || short_since.get_or_insert_with(Instant::now).elapsed() >= GRACE {
                short_since = None;
                if let Some(topics) = listed(self.erase(|_| ids.clone()).await) {
                    warn!(
                        event = "disk",
                        topics, "deleted topics are erased early: a disk needs their space"
                    );
                }
            }
        }
    }

    /// The hidden topics that must leave a directory, if there are any, and whether it lacks more than a reserve.
    fn in_the_way(&self, dir: &DataDir) -> Option<(Vec<Uuid>, bool)> {
        if SpareSpace::default().lacking_in(dir) == 0 {
            return None;
        }
        // In this order, a segment that is on its way out counts as spare or as free.
        let spare = SpareSpace::of(dir, &self.partitions);
        self.partitions.all().iter().filter(|it| dir.hosts(it)).for_each(|it| it.purge(i64::MAX));
        if self.data_dirs.removals.load(Ordering::Relaxed) > 0 {
            return None;
        }
        let needed = Some(spare.lacking_in(dir)).filter(|it| *it > 0)?;
        let closed = dir.closed_logs();
        let bytes = |topic: &Topic| {
            let here = self.partitions.of_topic(topic.id).into_iter().filter(|it| dir.hosts(it));
            let bytes: u64 =
                here.map(|it| it.size_bytes().saturating_sub(it.removable_bytes().unwrap_or(0))).sum();
            // The size of a log that cannot be opened is not known. The next round sees what it has freed.
            if closed.iter().any(|it| it.0 == topic.id) { Some(needed) } else { (bytes > 0).then_some(bytes) }
        };
        let image = self.cluster.view.image();
        // Topics that are too small to end the warning stay for one more reserve.
        let all: u64 = image.deletions().iter().filter_map(|it| bytes(it.1)).sum();
        let is_urgent = needed > dir.health().reserve_bytes();
        (all > 0 && (all >= needed || is_urgent))
            .then(|| (deletions::oldest(&image, needed, bytes), is_urgent))
    }

    /// Returns their names.
    async fn erase(&self, choose: impl Fn(&Image) -> Vec<Uuid>) -> Vec<String> {
        let decide = |image: &Image| Ok::<_, Infallible>(deletions::erase(image, choose(image)));
        match self.cluster.controller.change(decide).await {
            Ok(changed) => {
                self.cluster.view.applied(changed.index).await;
                changed.answer
            }
            Err(error) => {
                warn!(%error, "deleted topics not erased; trying again");
                Vec::new()
            }
        }
    }

    async fn write_markers(&self) {
        loop {
            self.next_round(SHORT_PAUSE, |image| image.owed_markers().next().is_some()).await;
            let owed = Vec::from_iter(self.cluster.view.image().owed_markers());
            let written = join_all(owed.into_iter().map(|it| self.write_marker(it))).await;
            let written = Vec::from_iter(written.into_iter().flatten());
            let decide = |image: &Image| {
                Ok::<_, Infallible>(Decision {
                    records: deletions::note_markers(image, &written, false),
                    answer: (),
                })
            };
            // After a failure they are written again, which changes no transaction.
            if let Ok(changed) = self.cluster.controller.change(decide).await {
                self.cluster.view.applied(changed.index).await;
            }
        }
    }

    /// Returns the marker if this broker leads its partition, and that needs it no more.
    async fn write_marker(&self, (id, owed): (Uuid, OwedMarker)) -> Option<(Uuid, OwedMarker)> {
        let replica = self.partitions.get(id, owed.partition);
        let replica = replica.filter(|it| it.is_hidden && it.is_leader() && self.partitions.may_lead())?;
        replica.sync_creation().await;
        let marker = Marker {
            producer_id: ProducerId(owed.producer_id),
            producer_epoch: ProducerEpoch(owed.producer_epoch.try_into().ok()?),
            coordinator_epoch: owed.coordinator_epoch,
            result: if owed.is_committed { TransactionResult::Commit } else { TransactionResult::Abort },
            transaction_version: owed.transaction_version.try_into().ok()?,
        };
        let code = match replica.append_marker(&marker, None) {
            Ok(appended) => replica.settled(&appended, Instant::now() + REPLICATION).await,
            Err(refusal) => refusal.code(),
        };
        // A later epoch of the producer or the coordinator has ended the transaction there.
        matches!(
            code,
            ErrorCode::None | ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced
        )
        .then_some((id, owed))
    }

    async fn next_round(&self, pause: Duration, has_work: impl Fn(&Image) -> bool) {
        sleep(pause).await;
        let view = &self.cluster.view;
        // The sender lives as long as the view.
        let _ = view.indexes().wait_for(|_| has_work(&view.image())).await;
    }
}
