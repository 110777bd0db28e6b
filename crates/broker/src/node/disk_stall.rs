//! Watches the disks, and reports one that has finished no write for `milena.disk.stall.timeout.ms`, so that the
//! controller fences the broker.
//!
//! [`super::disk_pause`] handles shorter stalls and the Raft groups. All of this runs on the control runtime and never
//! waits for a disk.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use milena_cluster::liveness::{Liveness, configured_session};
use milena_config::BrokerConfig;
use milena_controller::fencing::disk_stall_limit;
use milena_disk::{Limits, Stillness, Watch};
use milena_peer::liveness::disk_pause::PAUSE;
use milena_replica_manager::data_dir::DataDir;
use milena_server_common::task;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::node::disk_pause::ShortStalls;
use crate::node::member::Member;

/// How long a disk of this broker has finished no write. With several disks the longest time counts, because threads that
/// wait for one disk are soon missing for all.
pub(crate) struct DiskStall {
    /// Kept alive for their threads.
    _watches: Vec<Watch>,
    stillness: watch::Receiver<Stillness>,
    given_way: watch::Sender<bool>,
}

impl DiskStall {
    /// Starts monitoring the disks.
    pub(crate) fn watch<'a>(
        data_dirs: impl IntoIterator<Item = &'a DataDir>,
        config: &BrokerConfig,
    ) -> std::io::Result<Self> {
        let (sender, stillness) = watch::channel(Stillness::default());
        let longest = Arc::new(LongestStall { each: Mutex::default(), sender });
        // An operator who lets a node be silent for longer lets its disk pause as long.
        let pause = configured_session(config).unwrap_or_default().max(PAUSE);
        let limits = Limits { pause, standstill: disk_stall_limit(config) };
        let data_dirs = data_dirs.into_iter().enumerate();
        let watches = data_dirs.map(|(at, dir)| watch_one(dir, at, limits, Arc::clone(&longest)));
        Ok(Self {
            _watches: watches.collect::<Result<_, _>>()?,
            stillness,
            given_way: watch::Sender::new(false),
        })
    }

    pub(crate) fn stillness(&self) -> watch::Receiver<Stillness> {
        self.stillness.clone()
    }

    /// Whether other brokers have taken over because of a short stall, and this one may not know the new leaders yet.
    pub(crate) fn given_way(&self) -> watch::Receiver<bool> {
        self.given_way.subscribe()
    }

    /// Reacts to stalls on `control` until the node stops.
    pub(crate) fn follow(&self, member: &Member, liveness: &Liveness, control: &Handle) {
        let Member { quorum, shutdown, .. } = member;
        control.spawn(task::critical_until(
            "disk stall reports",
            shutdown,
            report(liveness.clone(), self.stillness()),
        ));
        let short = ShortStalls {
            liveness: liveness.clone(),
            committed: quorum.committed.clone(),
            cluster: quorum.cluster.handle(),
            groups: quorum.groups(),
            data_dirs: Arc::clone(&member.data_dirs),
            given_way: self.given_way.clone(),
        };
        control.spawn(task::critical_until("short disk stalls", shutdown, short.run(self.stillness())));
    }
}

/// The times reported by all disks, and the longest of them.
struct LongestStall {
    each: Mutex<BTreeMap<usize, Stillness>>,
    sender: watch::Sender<Stillness>,
}

impl LongestStall {
    /// Records the report of disk `at`; returns its previous one.
    fn report(&self, at: usize, stillness: Stillness) -> Stillness {
        let mut each = self.each.lock().unwrap();
        let before = each.insert(at, stillness).unwrap_or_default();
        let longest = Stillness {
            is_paused: each.values().any(|it| it.is_paused),
            standstill: each.values().map(|it| it.standstill).max().unwrap_or_default(),
        };
        self.sender.send_if_modified(|sent| std::mem::replace(sent, longest) != longest);
        before
    }
}

fn watch_one(
    data_dir: &DataDir,
    at: usize,
    limits: Limits,
    longest: Arc<LongestStall>,
) -> std::io::Result<Watch> {
    let (root, health) = (data_dir.root().display().to_string(), data_dir.health());
    let report = move |stillness: Stillness| {
        // A failed directory no longer matters, except for the first one: the broker stops with it.
        let stillness = if at > 0 && health.failure().is_some() { Stillness::default() } else { stillness };
        let (before, stalled) = (longest.report(at, stillness).standstill, stillness.standstill);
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
    milena_disk::watch(data_dir.health(), data_dir.root(), limits, milena_peer::liveness::urgent, report)
}

/// Reports stalls in heartbeats.
async fn report(liveness: Liveness, mut stillness: watch::Receiver<Stillness>) {
    loop {
        let now = stillness.borrow_and_update().standstill;
        liveness.disk_stalled(now);
        if stillness.changed().await.is_err() {
            return;
        }
    }
}
