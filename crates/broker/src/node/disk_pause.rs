//! Acts on what [`DiskPause`] decides about a short stall: tests the disks, lets other nodes take over, and sends the
//! clients to them. The controller takes the broker out of its ISRs when a heartbeat says [`DiskState::Stalled`].

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::liveness::{Liveness, node};
use milena_cluster::{Committed, raft_leadership};
use milena_disk::{Health, SpaceLevel, Stillness};
use milena_log::fs;
use milena_peer::liveness::disk_pause::{DiskPause, Facts, Verdict};
use milena_peer::liveness::{DiskState, PeerState, Wants};
use milena_quorum::{GroupHandle, NodeId};
use milena_replica_manager::data_dirs::DataDirs;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

/// Interval between looks while anything is going on.
const TICK: Duration = Duration::from_millis(20);
/// Longest wait for the new leaders before the clients are sent away. A client that finds none backs off.
const ELECTION_TIME: Duration = Duration::from_millis(100);
/// Longest wait for the metadata before clients may return.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);

/// The task that handles short stalls.
pub(super) struct ShortStalls {
    pub(super) liveness: Liveness,
    pub(super) committed: Committed,
    /// The metadata quorum.
    pub(super) cluster: GroupHandle,
    pub(super) groups: [GroupHandle; 4],
    pub(super) data_dirs: Arc<DataDirs>,
    /// See [`super::disk_stall::DiskStall::given_way`].
    pub(super) given_way: watch::Sender<bool>,
}

impl ShortStalls {
    /// Runs until the disks are no longer watched.
    pub(super) async fn run(self, stillness: watch::Receiver<Stillness>) {
        let (sender, verdicts) = watch::channel(Verdict::default());
        let resigning =
            join_all(self.groups.iter().map(|it| self.resign(it, stillness.clone(), verdicts.clone())));
        tokio::join!(self.decide(stillness, sender), self.send_clients_away(verdicts), resigning);
    }

    async fn decide(&self, mut stillness: watch::Receiver<Stillness>, verdicts: watch::Sender<Verdict>) {
        let (began, mut peers) = (Instant::now(), self.liveness.peers());
        let (mut pause, mut probe) = (DiskPause::default(), None::<oneshot::Receiver<io::Result<()>>>);
        loop {
            match probe.as_mut().map(oneshot::Receiver::try_recv) {
                None | Some(Err(TryRecvError::Empty)) => {}
                Some(Ok(Ok(()))) => {
                    pause.probed(began.elapsed());
                    probe = None;
                }
                Some(_) => probe = None,
            }
            let is_paused = stillness.borrow_and_update().is_paused;
            let is_asked = (peers.borrow_and_update().values())
                .any(|it| it.state == PeerState::Alive && it.saying.disk == DiskState::Paused);
            let facts = Facts { is_paused, is_asked, most_are_sound: is_paused && self.most_are_sound() };
            let verdict = pause.look(facts, began.elapsed());
            if verdict.probes && probe.is_none() {
                probe = Some(self.begin_probe());
            }
            if verdicts.send_if_modified(|sent| std::mem::replace(sent, verdict) != verdict) {
                self.data_dirs.all().iter().for_each(|dir| dir.health().set_backing_off(verdict.backs_off));
                self.liveness.set_disk_state(verdict.state);
            }
            if verdict != Verdict::default() || probe.is_some() {
                sleep(TICK).await;
                continue;
            }
            tokio::select! {
                changed = stillness.changed() => if changed.is_err() { return },
                changed = peers.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Voters are needed to commit the change, and brokers to take over.
    fn most_are_sound(&self) -> bool {
        let peers = self.liveness.peers().borrow().clone();
        let is_sound = |id: &&NodeId| {
            peers.get(id).is_some_and(|it| it.state == PeerState::Alive && it.saying.disk == DiskState::Sound)
        };
        let voters = Vec::from_iter(self.cluster.status().voters);
        let brokers = Vec::from_iter(self.committed.image().live_brokers().map(|it| node(it.id)));
        [voters, brokers].iter().all(|nodes| 2 * nodes.iter().filter(is_sound).count() > nodes.len())
    }

    /// Flushes a file without a name on each disk. It has a thread of its own, which a stop does not wait for.
    fn begin_probe(&self) -> oneshot::Receiver<io::Result<()>> {
        let (data_dirs, (sender, result)) = (Arc::clone(&self.data_dirs), oneshot::channel());
        let flush = move || {
            let is_used = |health: &Health| health.failure().is_none() && health.level() != SpaceLevel::Full;
            data_dirs.all().iter().filter(|dir| is_used(&dir.health())).try_for_each(|dir| {
                let file = fs::of_host().open_unnamed(dir.root())?;
                file.write_at(&[io::IoSlice::new(&[0])], 0).and_then(|_| file.sync())
            })
        };
        let _ = milena_host::thread::spawn("disk-probe", move || drop(sender.send(flush())));
        result
    }

    /// Transfers the leadership of a Raft group whenever this node has it during a stall. A node whose Raft log is on the
    /// stalled disk never learns that it has succeeded, so it tries once in each term.
    async fn resign(
        &self,
        group: &GroupHandle,
        mut stillness: watch::Receiver<Stillness>,
        mut verdicts: watch::Receiver<Verdict>,
    ) {
        let (peers, mut leader, mut resigned_in) = (self.liveness.peers(), group.leader(), None);
        let is_fit = |id: NodeId| {
            peers.borrow().get(&id).is_some_and(|it| {
                let has_disk = it.saying.disk_still_ms == 0 && !it.saying.disk.stands_still();
                it.state == PeerState::Alive && has_disk && it.saying.wants != Wants::Shutdown
            })
        };
        loop {
            let is_at_limit = !stillness.borrow_and_update().standstill.is_zero();
            let is_stalled = verdicts.borrow_and_update().state == DiskState::Stalled || is_at_limit;
            let now = *leader.borrow_and_update();
            resigned_in = resigned_in.filter(|_| is_stalled);
            if is_stalled && now.is_self && resigned_in.replace(now.term) != Some(now.term) {
                info!(group = %group.id(), "transferring leadership: the disk has stalled");
                raft_leadership::transfer(group, is_fit).await;
            }
            let changed = tokio::select! {
                changed = stillness.changed() => changed,
                changed = verdicts.changed() => changed,
                changed = leader.changed() => changed,
            };
            if changed.is_err() {
                return;
            }
        }
    }

    async fn send_clients_away(&self, mut verdicts: watch::Receiver<Verdict>) {
        while verdicts.wait_for(|it| it.state == DiskState::Stalled).await.is_ok() {
            warn!(event = "disk", "the disk has stalled while those of other nodes work: they take over");
            let (began, before) = (Instant::now(), self.applied_by_others());
            let _ = timeout(ELECTION_TIME, until(|| self.applied_by_others() > before)).await;
            self.given_way.send_replace(true);
            if verdicts.wait_for(|it| it.state != DiskState::Stalled).await.is_err() {
                return;
            }
            let stalled_ms = began.elapsed().as_millis() as u64;
            info!(stalled_ms, event = "disk", "the disk works again: its replicas return after a back-off");
            // Until then this broker would answer as the leader of what it has given up.
            let applied = self.applied_by_others();
            let _ = timeout(CATCH_UP_TIME, until(|| self.liveness.heartbeat_body().applied >= applied)).await;
            self.given_way.send_replace(false);
        }
    }

    /// The index of the newest metadata that another node has applied.
    fn applied_by_others(&self) -> u64 {
        self.liveness.peers().borrow().values().map(|it| it.saying.applied).max().unwrap_or_default()
    }
}

async fn until(holds: impl Fn() -> bool) {
    while !holds() {
        sleep(TICK / 4).await;
    }
}
