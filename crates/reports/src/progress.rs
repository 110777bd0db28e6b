//! What a broker has seen of commits, and the judgement of it that all tools share.

use serde::{Deserialize, Serialize};

use crate::words::some_of;

/// Work that has not advanced for this long is a fault. Elections and changes of an ISR take less.
pub const STALLED_MS: u64 = 5_000;

/// The work that waits on one broker, each with the time since it last advanced.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProgressReport {
    /// The Raft groups whose leaders have entries that this broker has not applied.
    pub groups_ms: Vec<(String, u64)>,
    /// The partitions that it leads, with enough in-sync replicas and with records above the high watermark.
    pub partitions_ms: Vec<(String, u64)>,
    /// The partitions that it leads, and in which a transaction is open for longer than any may last.
    pub late_transactions: Vec<String>,
    /// The nodes that it has met, and that have another history of the cluster.
    pub other_histories: Vec<i32>,
}

/// Work that has stalled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stall {
    /// A sentence without a full stop.
    pub problem: String,
    /// The partitions that acknowledge nothing; empty for a Raft group.
    pub partitions: Vec<String>,
}

impl ProgressReport {
    /// What has stalled on `broker`.
    pub fn stalls(&self, broker: i32) -> Vec<Stall> {
        let is_stalled = |it: &&(String, u64)| it.1 >= STALLED_MS;
        let of_group = |(group, ms): &(String, u64)| Stall {
            problem: format!(
                "broker {broker} has seen no commit of the Raft group {group} for {} s",
                ms / 1000
            ),
            partitions: Vec::new(),
        };
        let (partitions, times): (Vec<_>, Vec<_>) =
            self.partitions_ms.iter().filter(is_stalled).cloned().unzip();
        let of_partitions = times.iter().min().map(|ms| Stall {
            problem: format!(
                "broker {broker} has committed no record of {} for {} s",
                some_of(&partitions),
                ms / 1000
            ),
            partitions,
        });
        self.groups_ms.iter().filter(is_stalled).map(of_group).chain(of_partitions).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_work_that_has_waited_for_long_is_stalled() {
        let waiting = |name: &str, ms| (name.to_owned(), ms);
        let report = ProgressReport {
            groups_ms: vec![waiting("cluster", 7_900), waiting("coordination", 4_999)],
            partitions_ms: vec![waiting("t-0", 9_000), waiting("t-1", 800), waiting("t-2", 5_000)],
            ..ProgressReport::default()
        };
        assert_eq!(
            Vec::from_iter(report.stalls(2).into_iter().map(|it| it.problem)),
            [
                "broker 2 has seen no commit of the Raft group cluster for 7 s",
                "broker 2 has committed no record of t-0, t-2 for 5 s"
            ]
        );
    }
}
