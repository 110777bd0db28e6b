//! Runs the [`Monitor`] of this node: reads the clock, publishes its changes, and extends the lease.
//!
//! It is shared by the thread with outgoing connections and the service for incoming ones. Every decision is made under
//! one lock, held for microseconds.

use super::lease::Lease;
use super::message;
use super::raft_status::RaftStatus;
use super::wall_clock::{WallClocks, is_confirmed};
use super::{boottime, own_unix_ms};
use crate::generated::liveness as proto;
use milena_liveness::{
    Expectations, Health, Incarnation, Monitor, Paces, Path, PeerState, PeerStateChange, Wants,
};
use milena_quorum::NodeId;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::watch;

/// Returns the state of this node's Raft groups; called for every heartbeat.
pub type Ask = Box<dyn Fn() -> RaftStatus + Send + Sync>;

pub(super) struct SharedState {
    pub(super) expect: Expectations,
    ask: Ask,
    pub(super) lease: Arc<Lease>,
    pub(super) health: watch::Sender<Health>,
    /// Number of the latest change of `health`, and of the latest published one.
    last_change: AtomicU64,
    published_change: AtomicU64,
    /// Changes when a heartbeat should be sent at once.
    pub(super) news: watch::Sender<()>,
    pub(super) paces: watch::Sender<Paces>,
    monitor: Mutex<Monitor>,
    pub(super) clocks: Mutex<WallClocks>,
}

impl SharedState {
    pub(super) fn new(
        me: NodeId,
        incarnation: Incarnation,
        lease: Lease,
        expect: Expectations,
        ask: Ask,
    ) -> Self {
        SharedState {
            expect,
            ask,
            lease: Arc::new(lease),
            health: watch::Sender::default(),
            last_change: AtomicU64::new(0),
            published_change: AtomicU64::new(0),
            news: watch::Sender::default(),
            paces: watch::Sender::default(),
            clocks: Mutex::default(),
            monitor: Mutex::new(Monitor::new(me, incarnation, expect, boottime())),
        }
    }

    /// Processes a heartbeat from `from`.
    pub(super) fn received(&self, from: NodeId, path: Path, beat: proto::Beat) {
        let (unix_ms, is_confirmed) = (beat.unix_ms, beat.is_clock_confirmed);
        let Some(beat) = message::decode(beat) else { return };
        if let Some((unix_ms, echo)) = unix_ms.zip(beat.echo) {
            self.clocks.lock().expect("no panic under the lock").heard(from, unix_ms, is_confirmed, echo);
        }
        // Under the monitor's lock, so that the lease of an earlier term cannot overtake.
        self.change(|monitor, now| monitor.received(from, path, beat, now).map(|ends| self.lease.set(ends)));
    }

    /// Builds the next heartbeat for `to`.
    pub(super) fn compose(&self, to: NodeId) -> proto::Beat {
        let now = boottime();
        let RaftStatus { controller, ends } = (self.ask)();
        let beat = self.monitor().compose(to, controller, ends, now);
        let own_ms = own_unix_ms();
        proto::Beat {
            unix_ms: Some(own_ms),
            is_clock_confirmed: is_confirmed(own_ms, now.as_millis() as i64),
            ..message::encode(&beat)
        }
    }

    /// Extends the lease of this node if it is the controller.
    pub(super) fn renew_own_lease(&self) {
        let now = boottime();
        let leading = (self.ask)().controller;
        let mut monitor = self.monitor();
        if let Some(ends) = monitor.own_lease(leading, now) {
            self.lease.set(ends);
        }
    }

    /// The monitor, for calls that need no [`Monitor::settle`].
    pub(super) fn monitor(&self) -> MutexGuard<'_, Monitor> {
        self.monitor.lock().expect("no panic under the lock")
    }

    /// Calls the monitor with the current time, and acts on its changes.
    pub(super) fn change<T>(&self, call: impl FnOnce(&mut Monitor, Duration) -> T) -> T {
        let mut monitor = self.monitor();
        let now = boottime();
        let result = call(&mut monitor, now);
        let changes = monitor.settle(now, || (self.ask)().ends);
        changes.states.iter().for_each(|change| log(change, &monitor, now));
        if let Some(paces) = changes.paces {
            self.paces.send_replace(paces);
        }
        if changes.hurry {
            self.news.send_replace(());
        }
        if let Some(health) = changes.health {
            let change = self.last_change.fetch_add(1, Ordering::Relaxed) + 1;
            // A task that reads the published state may call this module again, and would deadlock with the publisher.
            drop(monitor);
            self.publish(health, change);
        }
        result
    }

    fn publish(&self, health: Health, change: u64) {
        self.health.send_if_modified(|current| {
            // Another thread may have published a later change in the meantime.
            let is_newest = self.published_change.fetch_max(change, Ordering::AcqRel) < change;
            if is_newest {
                *current = health;
            }
            is_newest
        });
    }
}

fn log(PeerStateChange { node, was, now }: &PeerStateChange, monitor: &Monitor, time: Duration) {
    let (silence, session) = monitor.silence(*node, time);
    let (silent_ms, session_ms) = (silence.as_millis() as u64, session.as_millis() as u64);
    let was_leaving = now.body.wants == Wants::Shutdown;
    match now.state {
        PeerState::Dead(_) if was_leaving && was.is_dead() => {}
        // Without the field `node`, by which `milena doctor` counts deaths.
        PeerState::Dead(_) if was_leaving => {
            tracing::info!(broker = %node, event = "fencing", "broker has stopped as planned");
        }
        PeerState::Dead(cause) if was.is_dead() || !monitor.has_confirmed(*node) => {
            tracing::info!(broker = %node, %cause, event = "fencing", "no contact with a broker");
        }
        PeerState::Dead(cause) => {
            tracing::warn!(%node, %cause, silent_ms, session_ms, event = "fencing", "broker found dead");
        }
        PeerState::Alive => tracing::info!(%node, session_ms, "broker is alive"),
        PeerState::Unknown => {}
    }
}
