//! Handles the failure of a data directory without which the broker can continue: takes its partitions offline and has
//! the controller elect other leaders (KIP-112, KIP-858). A single log that fails, for example by a flush on a full
//! disk, and a log found damaged after the start are handled in the same way.
//!
//! The task compares states and does not rely on events: each round takes offline every replica in a failed directory,
//! and reports every lost replica that the metadata does not list as lost. Nothing here waits for the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::{ChangeError, Controller};
use milena_metadata::decide::directories;
use milena_metadata::{BrokerEpoch, BrokerId, Image, Refusal};
use milena_server_common::settings::Settings;
use milena_server_common::task;
use milena_wire::Uuid;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::data_dirs::DataDirs;
use crate::partitions::{Loss, Partitions};
use crate::replica::Replica;
use crate::replication::{Fetchers, PartitionKey};

/// Interval between checks for failed directories.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Every this many checks, single logs and known failures are checked too.
const FULL_CHECK_EVERY: u32 = 20;
/// Longest wait for the controller when a log is damaged; the next round tries again.
const DAMAGE_REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause before a report to a controller that did not answer is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Handles partitions that this broker can no longer serve.
#[derive(Clone)]
pub struct LostDirs {
    /// This broker's data directories.
    pub data_dirs: Arc<DataDirs>,
    /// This broker's replicas.
    pub partitions: Arc<Partitions>,
    /// Fetch the partitions that this broker follows.
    pub fetchers: Arc<Fetchers>,
    /// Commits changes of the metadata.
    pub controller: Controller,
    pub settings: Arc<Settings>,
    pub broker: BrokerId,
    /// The broker epoch of this process.
    pub epoch: BrokerEpoch,
    /// Set to the reason when the broker must stop.
    pub ended: watch::Sender<Option<String>>,
}

impl LostDirs {
    /// Runs until `shutdown`, or until the broker must stop.
    pub async fn run(self, shutdown: CancellationToken) {
        let (mut checks, mut known) = (0_u32, 0);
        // The failure of the only directory ends the broker, without this task.
        let step = if self.data_dirs.all().len() > 1 { 1 } else { FULL_CHECK_EVERY };
        loop {
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = tokio::time::sleep(CHECK_INTERVAL * step) => checks = checks.wrapping_add(step),
            }
            let failed = self.data_dirs.lost().count();
            if failed == known && !checks.is_multiple_of(FULL_CHECK_EVERY) {
                continue;
            }
            known = failed;
            let why = match shutdown.run_until_cancelled(self.handle()).await {
                None => return,
                Some(Ok(())) => continue,
                Some(Err(why)) => why,
            };
            self.ended.send_replace(Some(why));
            return;
        }
    }

    /// One round. `Err` holds the reason why the broker must stop.
    async fn handle(&self) -> Result<(), String> {
        self.hand_over_damaged().await;
        self.take_offline();
        let unreported = self.unreported();
        if !unreported.is_empty() {
            // In the background: this writes to the other directories, and one of them may hang.
            let data_dirs = Arc::clone(&self.data_dirs);
            milena_host::thread::spawn_blocking(move || data_dirs.suspect_if_failed());
            self.report(&unreported).await?;
        }
        // If the first directory has failed, the broker stops anyway, for a reason reported elsewhere.
        let others = &self.data_dirs.all()[1..];
        match !others.is_empty() && self.data_dirs.of_partitions().iter().all(|dir| dir.has_failed()) {
            true => Err("all data directories have failed".to_owned()),
            false => Ok(()),
        }
    }

    /// Hands over the logs that cannot be repaired in place. If enough other replicas are in sync, such a log is copied
    /// anew once the metadata has changed.
    async fn hand_over_damaged(&self) {
        let mut replicas = self.partitions.all();
        replicas.retain(|it| it.needs_copy());
        let damaged =
            |_: &Image| replicas.iter().map(|it| ((it.topic_id, it.index), it.was_handed_over())).collect();
        if self.hand_over("damaged batches found", DAMAGE_REPORT_TIMEOUT, damaged).await {
            replicas.iter().for_each(|it| it.set_handed_over());
        }
    }

    /// Proposes [`directories::found_corrupt`] for the `leaving` replicas. Returns whether that has changed anything.
    pub(crate) async fn hand_over(
        &self,
        why: &str,
        timeout: Duration,
        leaving: impl Fn(&Image) -> BTreeMap<(Uuid, i32), bool> + Sync,
    ) -> bool {
        let config = self.settings.broker().clone();
        let decide = |image: &Image| {
            directories::found_corrupt(image, &config, self.broker, self.epoch, &leaving(image))
        };
        let is_due = |image: &Image| {
            !leaving(image).is_empty() && decide(image).is_ok_and(|it| !it.records.is_empty())
        };
        if !is_due(&self.partitions.view().image()) {
            return false;
        }
        let changed = tokio::time::timeout(timeout, self.controller.change(decide)).await;
        match &changed {
            Ok(Ok(_)) => warn!(event = "disk", "{why}: other replicas take over those partitions"),
            Ok(Err(error)) => warn!(%error, "{why}: the partitions are not handed over; trying again"),
            Err(_) => warn!("{why}: no answer from the controller; trying again"),
        }
        matches!(changed, Ok(Ok(_)))
    }

    /// Takes all partitions offline that are in failed directories, or whose own log has failed.
    fn take_offline(&self) {
        let mut replica = self.partitions.all();
        for dir in self.data_dirs.lost() {
            let lost: Vec<_> = replica.iter().filter(|replica| dir.hosts(replica)).cloned().collect();
            if lost.is_empty() {
                continue;
            }
            replica.retain(|replica| !dir.hosts(replica));
            let (dir, why) = (dir.root().display(), dir.health().failure().unwrap_or_default().to_owned());
            error!(
                %dir, why, partitions = lost.len(), event = "disk",
                "a data directory has failed: its partitions are offline until the next start"
            );
            self.give_up(lost, |_| ());
        }
        replica.retain(|replica| replica.has_failed());
        for replica in &replica {
            error!(
                topic = %replica.topic, partition = replica.index, event = "disk",
                "its log has failed: this replica is offline until the next start"
            );
        }
        if !replica.is_empty() {
            let data_dirs = Arc::clone(&self.data_dirs);
            self.give_up(replica, move |replica| data_dirs.of(replica).give_up(replica));
        }
    }

    fn give_up(&self, lost: Vec<Arc<Replica>>, note: impl Fn(&Replica) + Send + 'static) {
        for replica in &lost {
            self.partitions.mark_lost(replica.topic_id, replica.index, Loss::InThisRun);
            self.fetchers.stop(PartitionKey::of(replica));
        }
        // Closing a replica answers the requests that wait for it. It runs on its own thread, because another thread
        // may hang with the disk while it holds the replica's lock.
        let abandon = task::critical_thread("lost directories", move || {
            for replica in &lost {
                note(replica);
                replica.abandon();
            }
        });
        milena_host::thread::spawn("lost-dirs", abandon).expect("a thread can be started");
    }

    /// Lost replicas that the metadata does not list as lost. The image is read before the list of lost replicas: when
    /// an operator restores a replica, it leaves the list before the image shows it.
    fn unreported(&self) -> BTreeSet<(Uuid, i32)> {
        let image = self.partitions.view().image();
        let mut lost = self.partitions.lost();
        lost.retain(|(topic, index)| {
            let partition = image.stored_partition(*topic, *index);
            partition.is_some_and(|it| it.replicas.contains(&self.broker) && !it.is_lost(self.broker))
        });
        lost
    }

    /// Has the controller elect other leaders. If the controller cannot be reached in time, the broker must stop: it
    /// leads partitions that it cannot serve.
    async fn report(&self, lost: &BTreeSet<(Uuid, i32)>) -> Result<(), String> {
        let config = self.settings.broker().clone();
        let max_wait = Duration::from_millis(config.log_dir_failure_timeout_ms().max(1) as u64);
        let (began, id, epoch) = (Instant::now(), self.broker, self.epoch);
        let refused = |refusal: Refusal| {
            format!("the controller refused the report of a failed data directory: {refusal}")
        };
        loop {
            let change = self.controller.change(|image| directories::lose(image, &config, id, epoch, lost));
            match timeout_at(began + max_wait, change).await {
                Ok(Ok(changed)) => {
                    let elapsed_ms = began.elapsed().as_millis() as u64;
                    info!(
                        partitions = lost.len(),
                        index = changed.index,
                        elapsed_ms,
                        "lost replicas reported; other replicas lead where possible"
                    );
                    return Ok(());
                }
                Ok(Err(ChangeError::Refused(refusal))) => return Err(refused(refusal)),
                Ok(Err(error @ (ChangeError::Unknown(_) | ChangeError::TooEarly(_)))) => {
                    warn!(%error, "the controller does not know yet that a data directory has failed");
                }
                Err(_) => {
                    return Err(format!(
                        "a data directory has failed, and the controller could not be told within {} ms \
                         (log.dir.failure.timeout.ms)",
                        max_wait.as_millis()
                    ));
                }
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}
