//! Looks after the hidden topics: writes the markers that their logs lack, and has them erased when their time is over or
//! a disk needs their space. Every broker does so, since only it knows its disks.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use milena_cluster::Cluster;
use milena_disk::SpaceLevel;
use milena_metadata::decide::{Decision, deletions};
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

/// Interval between looks at the disks, and between attempts to write a marker.
const SHORT_PAUSE: Duration = Duration::from_millis(100);
/// Interval between searches for expired topics.
const EXPIRY_PAUSE: Duration = Duration::from_secs(1);
/// Longest wait for a marker to reach the in-sync replicas.
const REPLICATION: Duration = Duration::from_secs(5);
/// Hidden topics leave so many reserves of a disk free. That is where it warns; below two it slows producers.
const FREE_RESERVES: u64 = 4;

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
        tokio::join!(self.expire(), self.make_room(), self.write_markers());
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
        loop {
            self.next_round(SHORT_PAUSE, Image::has_deletions).await;
            // Files that are being deleted may make enough room.
            if self.data_dirs.removals.load(Ordering::Relaxed) > 0 {
                continue;
            }
            let this = self.clone();
            let look = move || this.data_dirs.in_use().find_map(|dir| this.in_the_way(dir));
            if let Some(ids) = task::blocking(look).await.flatten()
                && let Some(topics) = listed(self.erase(|_| ids.clone()).await)
            {
                warn!(event = "disk", topics, "deleted topics are erased early: a disk needs their space");
            }
        }
    }

    /// The hidden topics that must leave a directory, if there are any.
    fn in_the_way(&self, dir: &DataDir) -> Option<Vec<Uuid>> {
        let (health, (_, free)) = (dir.health(), dir.volume_bytes()?);
        let needed = match (FREE_RESERVES * health.reserve_bytes()).saturating_sub(free as u64) {
            // Without a reserve only a failed write tells.
            0 if health.reserve_bytes() == 0 && health.level() == SpaceLevel::Full => 1,
            0 => return None,
            needed => needed,
        };
        let closed = dir.closed_logs();
        let bytes = |topic: &Topic| {
            let here = self.partitions.of_topic(topic.id).into_iter().filter(|it| dir.hosts(it));
            let bytes: u64 = here.map(|it| it.size_bytes()).sum();
            // The size of a log that cannot be opened is not known. The next round sees what it has freed.
            if closed.iter().any(|it| it.0 == topic.id) { Some(needed) } else { (bytes > 0).then_some(bytes) }
        };
        let image = self.cluster.view.image();
        // Topics that are too small to end the warning stay for one more reserve.
        let all: u64 = image.deletions().iter().filter_map(|it| bytes(it.1)).sum();
        let is_due = all >= needed || needed > health.reserve_bytes();
        Some(deletions::oldest(&image, needed, bytes)).filter(|it| is_due && !it.is_empty())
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
