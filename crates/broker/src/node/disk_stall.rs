//! Handles a disk that has finished no write for `milena.disk.stall.timeout.ms`: the broker transfers its Raft
//! leaderships, reports the stall so that the controller elects other leaders for its partitions, and then closes its
//! client connections.
//!
//! Shorter pauses only cost time: disks of healthy machines may pause for seconds. All of this runs on the control
//! runtime and never waits for a disk.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use milena_cluster::liveness::Liveness;
use milena_cluster::raft_leadership;
use milena_config::BrokerConfig;
use milena_controller::fencing::disk_stall_limit;
use milena_disk::Watch;
use milena_peer::liveness::PeerState;
use milena_quorum::{GroupHandle, NodeId};
use milena_replica_manager::data_dir::DataDir;
use milena_server_common::task;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// How long a disk of this broker has finished no write: zero below the limit. With several disks the longest time
/// counts, because threads that wait for one disk are soon missing for all.
pub(crate) struct DiskStall {
    /// Kept alive for their threads.
    _watches: Vec<Watch>,
    stalled: watch::Receiver<Duration>,
}

impl DiskStall {
    /// Starts monitoring the disks.
    pub(crate) fn watch<'a>(
        data_dirs: impl IntoIterator<Item = &'a DataDir>,
        config: &BrokerConfig,
    ) -> std::io::Result<Self> {
        let (sender, stalled) = watch::channel(Duration::ZERO);
        let longest = Arc::new(LongestStall { each: Mutex::default(), sender });
        let data_dirs = data_dirs.into_iter().enumerate();
        let watches =
            data_dirs.map(|(at, dir)| watch_one(dir, at, disk_stall_limit(config), Arc::clone(&longest)));
        Ok(Self { _watches: watches.collect::<Result<_, _>>()?, stalled })
    }

    /// For how long a disk has finished nothing; zero below the limit.
    pub(crate) fn stalled(&self) -> watch::Receiver<Duration> {
        self.stalled.clone()
    }

    /// Reacts to stalls on `control` until `shutdown`.
    pub(crate) fn follow(
        &self,
        liveness: &Liveness,
        groups: [GroupHandle; 4],
        shutdown: &CancellationToken,
        control: &Handle,
    ) {
        for group in groups {
            control.spawn(task::critical_until(
                "hand-over after a disk stall",
                shutdown,
                hand_over(group, liveness.clone(), self.stalled.clone()),
            ));
        }
        control.spawn(task::critical_until(
            "disk stall reports",
            shutdown,
            report(liveness.clone(), self.stalled.clone()),
        ));
    }
}

/// The times reported by all disks, and the longest of them.
struct LongestStall {
    each: Mutex<BTreeMap<usize, Duration>>,
    sender: watch::Sender<Duration>,
}

impl LongestStall {
    /// Records the time reported by disk `at`; returns its previous one.
    fn report(&self, at: usize, stalled: Duration) -> Duration {
        let mut each = self.each.lock().unwrap();
        let before = each.insert(at, stalled).unwrap_or_default();
        let longest = each.values().max().copied().unwrap_or_default();
        self.sender.send_if_modified(|sent| std::mem::replace(sent, longest) != longest);
        before
    }
}

fn watch_one(
    data_dir: &DataDir,
    at: usize,
    limit: Duration,
    longest: Arc<LongestStall>,
) -> std::io::Result<Watch> {
    let (root, health) = (data_dir.root().display().to_string(), data_dir.health());
    let report = move |stalled: Duration| {
        // A failed directory no longer matters, except for the first one: the broker stops with it.
        let stalled = if at > 0 && health.failure().is_some() { Duration::ZERO } else { stalled };
        let before = longest.report(at, stalled);
        if before.is_zero() && !stalled.is_zero() {
            warn!(
                dir = root,
                event = "disk",
                "the disk has finished no write for {} s (milena.disk.stall.timeout.ms): other brokers take over if \
                 their disks work",
                stalled.as_secs()
            );
        } else if !before.is_zero() && stalled.is_zero() {
            info!(dir = root, stalled_s = before.as_secs(), event = "disk", "the disk finishes writes again");
        }
    };
    milena_disk::watch(data_dir.health(), data_dir.root(), limit, milena_peer::liveness::urgent, report)
}

/// Transfers the leadership of a Raft group, once per stall.
async fn hand_over(group: GroupHandle, liveness: Liveness, mut stalled: watch::Receiver<Duration>) {
    while stalled.wait_for(|stalled| !stalled.is_zero()).await.is_ok() {
        if group.leader().borrow().is_self {
            info!(group = %group.id(), "transferring leadership: the disk has stalled");
            let peers = liveness.peers();
            let is_fit = |id: NodeId| {
                let peers = peers.borrow();
                peers.get(&id).is_some_and(|it| it.state == PeerState::Alive && it.saying.disk_still_ms == 0)
            };
            raft_leadership::transfer(&group, is_fit).await;
        }
        if stalled.wait_for(Duration::is_zero).await.is_err() {
            return;
        }
    }
}

/// Reports stalls in heartbeats.
async fn report(liveness: Liveness, mut stalled: watch::Receiver<Duration>) {
    loop {
        let now = *stalled.borrow_and_update();
        liveness.disk_stalled(now);
        if stalled.changed().await.is_err() {
            return;
        }
    }
}
