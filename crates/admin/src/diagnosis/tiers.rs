//! Checks of tiered storage: whether records reach the store and can be read from it.

use super::findings::{Area, Diagnosis};
use crate::tiers::TierStatus;

impl Diagnosis {
    /// Adds what the brokers have observed of their store.
    pub fn check_tiers(&mut self, status: &TierStatus) {
        if !status.problems.is_empty() {
            let fix = "do what the problem says, or else make the store reachable, and give every broker the same settings for it; records stay on the disks meanwhile";
            self.add(Area::Cluster, "tier-store", status.problems.join("; "), fix);
        }
        let unanswered = status.unanswered.iter().filter(|_| status.store.is_some());
        self.unchecked.extend(unanswered.map(|(id, why)| format!("tiered storage on broker {id}: {why}")));
    }
}
