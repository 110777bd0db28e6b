//! Drops objects from the manifest, and deletes those that a committed manifest has dropped. No name is used twice, so
//! a deletion does no harm however late it arrives.

use std::collections::BTreeSet;

use milena_bug_switches::{Bug, is_on};
use milena_wire::Uuid;

use super::Draft;
use crate::stored::Dropped;
use crate::{TierError, keys};

impl Draft<'_> {
    /// Call this before the draft is changed.
    pub(super) async fn delete_dropped(&mut self) -> Result<(), TierError> {
        let (round, work, dropped) = (self.round, self.round.work, &mut self.manifest.stored.dropped);
        let is_ours = self.manifest.pointer.owner == round.place.owner;
        dropped.retain(|it| is_ours && it.since_ms > work.deleted_to_ms);
        self.result.deleted_to_ms = work.deleted_to_ms;
        let is_due =
            |it: &Dropped| work.timing.now_ms.saturating_sub(it.since_ms) > work.timing.delete_delay_ms;
        let due = Vec::from_iter(dropped.iter().filter(|it| is_due(it)).cloned());
        if let Some(newest_ms) = due.iter().map(|it| it.since_ms).max() {
            let keys = due.iter().map(|it| round.key(&it.name)).collect();
            round.store.delete(keys).await?;
            dropped.retain(|it| !is_due(it));
            (self.result.deleted, self.result.deleted_to_ms) = (due.len() as u64, newest_ms);
        }
        Ok(())
    }

    /// Drops what the folder has and the manifest does not name. If the draft is committed, no other writer of these
    /// objects can commit any more: it began with this manifest or an earlier one.
    pub(super) async fn drop_orphans(
        &mut self,
        names: &[String],
        needed: &BTreeSet<String>,
    ) -> Result<(), TierError> {
        let round = self.round;
        let dropped = BTreeSet::from_iter(self.manifest.stored.dropped.iter().map(|it| it.name.clone()));
        for name in BTreeSet::from_iter(names.iter().cloned()) {
            if !needed.contains(&round.key(&name)) && keys::is_name(&name) && !dropped.contains(&name) {
                if is_on(Bug::DeleteObjectsBeforeCommit) {
                    round.store.delete(vec![round.key(&name)]).await?;
                }
                self.drop_object(round.place.owner, name);
                self.result.orphans += 1;
            }
        }
        Ok(())
    }

    /// Applies retention and DeleteRecords.
    pub(super) async fn drop_expired(&mut self) -> Result<(), TierError> {
        let mut expiry = self.round.work.expiry;
        for entry in self.manifest.remove_oldest(self.round.parts, &mut |it| expiry.takes(it)).await? {
            self.drop_object(entry.store_id(), entry.name);
        }
        let pointer = &mut self.manifest.pointer;
        pointer.start = expiry.start.clamp(pointer.start, pointer.end);
        Ok(())
    }

    /// The objects of an earlier store id are only forgotten. The coordinator deletes them once that id is adopted.
    pub(super) fn drop_object(&mut self, owner: Uuid, name: String) {
        if owner == self.round.place.owner {
            let now_ms = self.round.work.timing.now_ms + self.round.leader.elapsed_ms();
            let since_ms = now_ms.max(self.result.deleted_to_ms + 1);
            self.manifest.stored.dropped.push(Dropped { name, since_ms });
        }
    }
}
