//! Checks that each Raft group has a leader, and that any zone can be lost.

use super::{Area, Diagnosis, Examination};
use crate::zones::{self, Answer, Zones};

impl Diagnosis {
    /// Adds the findings about the answer of [`Examination::zones`].
    pub fn check_zones(&mut self, found: &Examination, answer: &Answer) {
        for problem in zones::leaderless(answer) {
            self.add(Area::Cluster, "no-raft-leader", problem, "start a majority of these voters");
        }
        let zones = Zones::new(found, answer);
        // A cluster in one zone is not meant to survive its loss.
        let names = Some(zones.names()).filter(|names| names.len() > 1);
        if names.is_some() || answer.is_err() {
            self.unchecked.extend(zones.unknown());
        }
        for name in names.into_iter().flatten() {
            for stop in zones.loss(&zones.nodes(name)).stops {
                self.add(
                    Area::Cluster,
                    "zone-loss",
                    format!("without zone {name}, {}", stop.problem),
                    &stop.fix,
                );
            }
        }
    }
}
