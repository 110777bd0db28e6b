//! The thread that looks at a disk's unfinished operations. It touches no file of that disk, so it cannot hang with
//! it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::device::Device;
use crate::health::{Health, KINDS, Kind};
use crate::stall::{Observation, StallMeter, Standstills};
use milena_host::Instant;
use milena_host::thread::{self, JoinHandle};
use milena_host::waiting::Bell;

/// Interval between samples.
const LOOK: Duration = Duration::from_millis(100);

/// Watches the disk until dropped.
#[derive(Debug)]
pub struct Watch {
    stop: Arc<Bell>,
    thread: Option<JoinHandle>,
}

/// The times for which a disk may finish nothing before a [`watch`] reports that.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// For [`crate::Seen::pause`].
    pub pause: Duration,
    /// For [`crate::Seen::standstill`]. Long standstills that follow each other closely are added up.
    pub standstill: Duration,
}

/// Which of its [`Limits`] a disk has reached. The default is a disk that makes progress.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stillness {
    pub is_paused: bool,
    /// In whole seconds; zero below the limit.
    pub standstill: Duration,
}

/// Begins to watch the disk under `directory`, on a thread that calls `begin` first. `report` gets each change, and must
/// not block.
///
/// # Errors
/// If the thread cannot be spawned.
pub fn watch(
    health: Arc<Health>,
    directory: &Path,
    limits: Limits,
    begin: fn(),
    report: impl Fn(Stillness) + Send + 'static,
) -> std::io::Result<Watch> {
    let device = Device::of(directory);
    let stop = Arc::<Bell>::default();
    let stopped = Arc::clone(&stop);
    let thread = thread::spawn(
        "disk-watch",
        milena_host::critical::thread("disk stall watch", move || {
            begin();
            let mut meter = StallMeter::default();
            let mut standstills = Standstills::default();
            let mut last = Stillness::default();
            let mut before = Instant::now();
            while !stopped.wait(LOOK) {
                // A longer pause means that this process was stopped or got no CPU time.
                let elapsed = std::mem::replace(&mut before, Instant::now()).elapsed().min(2 * LOOK);
                let seen = meter.look(observe(&health, device.as_ref()), elapsed);
                health.slowness.note(before, meter.unfinished(Kind::Change));
                health.set_seen(Some(seen));
                let standstill = standstills.look(seen.standstill, limits.standstill, elapsed);
                health.set_standstills(standstills.lengths().collect());
                let now = Stillness {
                    is_paused: seen.pause >= limits.pause,
                    standstill: Duration::from_secs(standstill.as_secs()),
                };
                if std::mem::replace(&mut last, now) != now {
                    report(now);
                }
            }
            health.set_seen(None);
        }),
    )?;
    Ok(Watch { stop, thread: Some(thread) })
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.stop.ring();
        self.thread.take().into_iter().for_each(JoinHandle::join);
    }
}

fn observe(health: &Health, device: Option<&Device>) -> Observation {
    let mut seen = Observation::default();
    for at in 0..KINDS {
        // Read this before the oldest operation, so that one that ends in between counts in the next sample.
        seen.finished[at] = health.finished(at);
        seen.oldest[at] = health.oldest(at);
    }
    if seen.oldest != [None; KINDS] {
        seen.device_writes = device.and_then(Device::completed_writes);
    }
    seen
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    const LIMIT: Duration = Duration::from_secs(1);

    #[test]
    fn operation_that_does_not_end_is_reported_and_its_end_as_well() {
        let health = Arc::new(Health::default());
        let (sender, reports) = channel();
        let watch = watch(
            Arc::clone(&health),
            Path::new("/proc"),
            Limits { pause: LOOK, standstill: LIMIT },
            || (),
            move |still| {
                let _ = sender.send(still);
            },
        )
        .unwrap();
        let (release, held) = channel::<()>();
        let hanging = Arc::clone(&health);
        let thread = std::thread::spawn(move || hanging.during(Kind::Change, || Ok(held.recv())));
        let limit = Duration::from_secs(60);
        for standstill in [Duration::ZERO, LIMIT] {
            assert_eq!(reports.recv_timeout(limit), Ok(Stillness { is_paused: true, standstill }));
        }
        let seen = health.seen().expect("it is watched");
        assert!(seen.standstill >= LIMIT && seen.oldest_unfinished >= LIMIT, "{seen:?}");
        assert!(health.is_slow());
        drop(release);
        while reports.recv_timeout(limit).expect("it moves again") != Stillness::default() {}
        drop(watch);
        assert_eq!(health.seen(), None);
        assert!(thread.join().unwrap().unwrap().is_err());
    }
}
