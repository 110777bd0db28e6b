//! Asks the coordinator which deletions of the source the copies may follow; see [`milena_mirror::HeldStart`].

use std::time::Duration;

use milena_metadata::mirror::MirrorState;
use milena_server_common::clock;
use tokio::time::sleep;

use crate::MirrorManager;
use crate::manager::Running;

const PAUSE: Duration = Duration::from_millis(500);

/// Runs until it is dropped.
pub(crate) async fn follow_deletions(manager: &MirrorManager, running: &Running) {
    loop {
        sleep(PAUSE).await;
        let is_waiting = running.tracks.lock().unwrap().values().any(|it| it.start.is_waiting());
        let Some(coordinator) = manager.cluster.coordinator_id().filter(|_| is_waiting) else { continue };
        let asked_ms = clock::monotonic_ms();
        let report = manager.progress_of(coordinator, &running.name).await;
        let Some(known) = report.and_then(|it| it.supervision) else { continue };
        let (image, age) = (manager.image(), known.deletions_age_seconds);
        for ((topic, _), track) in running.tracks.lock().unwrap().iter_mut() {
            match (image.mirrors().unpromoted(*topic).map(|it| it.state), age) {
                (None, _) => track.start = Default::default(),
                (Some(MirrorState::Promoting { .. }), _) if known.awaits_deletions => {
                    track.start.release(asked_ms)
                }
                (Some(state), Some(seconds)) if state.is_copying() => {
                    track.start.release(asked_ms - (seconds * 1e3).ceil() as i64)
                }
                _ => {}
            }
        }
    }
}
