//! Decides when to write a snapshot of a group and how much of its log to purge.

use crate::state::StateWriter;
use crate::types::Raft;
use crate::wal::Wal;
use milena_state_machine::GroupId;
use std::sync::Arc;

/// Limits of a group's log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// Entries kept below the newest snapshot, for followers that are slightly behind.
    pub keep_entries: u64,
    /// Segments that a group may occupy as long as its snapshots are small. Beyond it, a snapshot is written even if
    /// the group has few entries, because all groups share the segments.
    pub max_segments: u32,
}

/// Writes snapshots and purges the log of a group until it stops.
pub(crate) async fn maintain(
    group: GroupId,
    raft: Raft,
    wal: Arc<Wal>,
    state_writer: Arc<StateWriter>,
    rules: Rules,
) {
    let mut snapshot_due = state_writer.snapshot_due();
    let mut segments = wal.segment_watch();
    // The core learns of a snapshot slightly later than the state writer, and before that it would neither purge below the
    // new snapshot nor begin another.
    let mut snapshots = raft.watch_snapshot_progress();
    let (mut purged_for, mut relieved_in) = (None, None);
    loop {
        let due = *snapshot_due.borrow_and_update();
        let crowded =
            wal.segments_held(group.0) > rules.max_segments.saturating_mul(state_writer.scale() as u32);
        let snapshot_at = snapshots.get().map(|at| at.index());
        let keep = if crowded { 0 } else { rules.keep_entries };
        let purge_to = snapshot_at.and_then(|at| at.checked_sub(keep));
        let is_purging = purged_for < purge_to;
        if let Some(upto) = purge_to.filter(|_| is_purging) {
            purged_for = purge_to;
            if raft.trigger().purge_log(upto).await.is_err() {
                return;
            }
        }
        // The purge in progress may be enough. It waits while entries are on their way to a member, and further
        // snapshots do not help then.
        let segment = Some(*segments.borrow_and_update());
        let relieves = crowded && !is_purging && std::mem::replace(&mut relieved_in, segment) != segment;
        if (due || relieves) && raft.trigger().snapshot().await.is_err() {
            return;
        }
        tokio::select! {
            changed = snapshots.changed() => if changed.is_err() { return },
            changed = snapshot_due.changed() => if changed.is_err() { return },
            changed = segments.changed() => if changed.is_err() { return },
        }
    }
}
