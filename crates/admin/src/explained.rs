//! The sentences of `milena explain partition`: Kafka's rules of election and acknowledgement (KIP-966) applied to one
//! partition. It decides nothing, and only describes what the brokers would do.

use std::collections::{BTreeMap, BTreeSet};

use milena_reports::progress::Stall;
use serde::Serialize;

use crate::cluster::{Members, Quorum};
use crate::topics::{PartitionDescription, Reassignment};

/// The text for a cluster without a controller. Brokers acknowledge only while they know that they still lead.
const NO_MAJORITY: &str =
    "no majority of the voters on metadata is left: nothing is acknowledged, and no leader is elected";

/// What is known of a partition.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    pub leader: Option<i32>,
    /// Its replicas, the preferred leader first.
    pub replicas: Vec<i32>,
    /// Those in sync.
    pub isr: Vec<i32>,
    /// The replicas outside the ISR that still hold all acknowledged records.
    pub elr: Vec<i32>,
    /// The last leader, kept while no replica is in sync or eligible.
    pub last_known_elr: Vec<i32>,
    /// `min.insync.replicas` of the topic.
    pub min_isr: usize,
    /// The metadata quorum, if the brokers report it.
    pub quorum: Option<Quorum>,
    /// Brokers that are not fenced.
    pub live: BTreeSet<i32>,
    /// Registered brokers.
    pub known: BTreeSet<i32>,
    /// Replicas that a reassignment adds.
    pub adding: Vec<i32>,
    /// Replicas that it will drop.
    pub removing: Vec<i32>,
}

/// The explanation of a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Explained {
    /// The reasons for its current state.
    pub now: Vec<String>,
    /// What the loss of each replica would do.
    pub what_if: Vec<String>,
}

/// What the loss of a broker does to a partition while the quorum has a majority; the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossEffect {
    /// No replica can lead.
    Offline,
    /// Too few replicas are in sync for `acks=all`.
    RefusesWrites,
    /// Another replica leads.
    NewLeader,
    /// The leader stays.
    FewerCopies,
}

impl Facts {
    /// Collects the facts of a partition.
    pub fn new(
        partition: &PartitionDescription,
        members: &Members,
        quorum: Option<Quorum>,
        min_isr: usize,
        moving: Option<Reassignment>,
    ) -> Self {
        let moving = moving.unwrap_or_default();
        Self {
            leader: partition.leader,
            replicas: partition.replicas.clone(),
            isr: partition.isr.clone(),
            elr: partition.elr.clone().unwrap_or_default(),
            last_known_elr: partition.last_known_elr.clone().unwrap_or_default(),
            min_isr,
            quorum,
            live: members.brokers.iter().filter(|it| !it.fenced).map(|it| it.id).collect(),
            known: members.brokers.iter().map(|it| it.id).collect(),
            adding: moving.adding,
            removing: moving.removing,
        }
    }

    /// What the loss of a broker would do.
    pub fn loss(&self, lost: i32) -> LossEffect {
        self.loss_of_all(&[lost])
    }

    /// What the loss of several brokers at once would do.
    pub(crate) fn loss_of_all(&self, lost: &[i32]) -> LossEffect {
        match self.left_without(lost) {
            (None, _) => LossEffect::Offline,
            (_, in_sync) if in_sync < self.needed() => LossEffect::RefusesWrites,
            (successor, _) if successor != self.leader => LossEffect::NewLeader,
            _ => LossEffect::FewerCopies,
        }
    }

    /// The leader and the number of in-sync replicas after that loss.
    fn left_without(&self, lost: &[i32]) -> (Option<i32>, usize) {
        let left: Vec<i32> = self.isr.iter().copied().filter(|id| !lost.contains(id)).collect();
        let is_alive = |id: &i32| !lost.contains(id) && self.live.contains(id);
        let in_order =
            |holders: &[i32]| self.replicas.iter().copied().find(|id| holders.contains(id) && is_alive(id));
        let successor = match self.leader {
            Some(leader) if !lost.contains(&leader) => Some(leader),
            _ => in_order(&left).or_else(|| in_order(&self.elr)),
        };
        // The leader is always in sync, even if it was elected from the ELR.
        let in_sync = left.len().max(usize::from(successor.is_some()));
        (successor, in_sync)
    }

    /// Puts the facts into words.
    pub fn explain(&self) -> Explained {
        self.explain_observed(&BTreeMap::new(), &BTreeSet::new(), &[])
    }

    /// As [`Self::explain`], given the error of each replica that cannot be written, the replicas whose logs are `closed`,
    /// and what has stalled of this partition and of the Raft groups.
    pub fn explain_observed(
        &self,
        write_errors: &BTreeMap<i32, &str>,
        closed: &BTreeSet<i32>,
        stalls: &[Stall],
    ) -> Explained {
        let mut now = vec![self.why_leader()];
        now.extend(self.replicas.iter().filter_map(|id| {
            match (self.isr.contains(id), write_errors.get(id)) {
                (_, None) if closed.contains(id) => Some(format!(
                    "broker {id} is alive, but its log is missing, damaged or not open yet; the broker's own log says why"
                )),
                (true, None) => None,
                (false, None) => Some(self.why_out(*id)),
                (true, Some(error)) => Some(format!("broker {id} cannot write its log: {error}")),
                (false, Some(error)) => {
                    Some(format!("broker {id} is not in sync: it cannot write its log: {error}"))
                }
            }
        }));
        now.extend(stalls.iter().map(|it| it.problem.clone()));
        now.push(match self.has_majority_without(None) {
            true if stalls.iter().any(|it| !it.partitions.is_empty()) => "acks=all gets no answer".to_owned(),
            true if !stalls.is_empty() && self.leader.is_some() => {
                "acks=all may fail until that group commits".to_owned()
            }
            true if self.leader.is_some()
                && self.isr.iter().any(|id| write_errors.contains_key(id) || closed.contains(id)) =>
            {
                "acks=all may fail while an in-sync replica cannot write".to_owned()
            }
            true => self.writes(self.isr.len(), self.leader.is_some()),
            false => NO_MAJORITY.to_owned(),
        });
        if !self.adding.is_empty() || !self.removing.is_empty() {
            now.push(format!(
                "a reassignment is under way: adding {}, then removing {}",
                list(&self.adding),
                list(&self.removing)
            ));
        }
        let what_if = self.replicas.iter().filter(|id| self.live.contains(id)).map(|&id| self.without(id));
        Explained { now, what_if: what_if.collect() }
    }

    /// The number of in-sync replicas that `acks=all` needs. It is never above the number of replicas.
    fn needed(&self) -> usize {
        self.min_isr.clamp(1, self.replicas.len().max(1))
    }

    fn has_majority_without(&self, lost: Option<i32>) -> bool {
        self.quorum.as_ref().is_none_or(|quorum| quorum.has_majority_without(lost))
    }

    fn why_leader(&self) -> String {
        let Some(leader) = self.leader else { return self.why_offline() };
        match self.replicas.first() {
            Some(&first) if first == leader => {
                format!("broker {leader} leads: it is the first replica, so the preferred leader")
            }
            Some(&first) if !self.live.contains(&first) => {
                format!("broker {leader} leads, as the preferred leader {first} is {}", self.absence(first))
            }
            Some(&first) if !self.isr.contains(&first) => {
                format!("broker {leader} leads, as the preferred leader {first} is not in sync")
            }
            Some(&first) => format!(
                "broker {leader} leads though the preferred leader {first} is in sync again: leadership goes back by \
                 kafka-leader-election, or by itself where auto.leader.rebalance.enable is on"
            ),
            None => format!("broker {leader} leads"),
        }
    }

    fn why_offline(&self) -> String {
        let holders: Vec<i32> = self.isr.iter().chain(&self.elr).copied().collect();
        if holders.is_empty() {
            return match self.last_known_elr.first() {
                None => "there is no leader, and no replica is known to hold all records: only an unclean election can bring the \
                         partition back, which may lose records"
                    .to_owned(),
                Some(&last) if self.live.contains(&last) => format!(
                    "there is no leader: broker {last} led last, and may have lost records. The longest log leads when the \
                     replicas that were in sync are back, or after milena.recovery.wait.ms. If its log is gone or damaged, bring \
                     the directory back and start the broker again; an unclean election may lose records"
                ),
                Some(&last) => format!(
                    "there is no leader: broker {last} led last, and is {}. The partition comes back with it, or with most of the \
                     replicas that were in sync with it; before, only by an unclean election, which may lose records",
                    self.absence(last)
                ),
            };
        }
        let running = Vec::from_iter(holders.iter().copied().filter(|id| self.live.contains(id)));
        match running[..] {
            [] => format!(
                "there is no leader: all that was acknowledged is known to be on {} alone, and {}; the partition comes back \
                 with the first of them. If the topic caches and that broker has lost power too, records may be gone",
                brokers(&holders),
                holders
                    .iter()
                    .map(|&id| format!("{id} is {}", self.absence(id)))
                    .collect::<Vec<_>>()
                    .join(", ")
            ),
            [one] => format!(
                "there is no leader yet: broker {one} leads after a short wait for a second eligible replica. It does not if a \
                 running replica knows of committed records that it lacks; then the partition needs another eligible replica, \
                 or an unclean election"
            ),
            _ => format!(
                "there is no leader yet: {} compare their logs, and the longest leads",
                brokers(&running)
            ),
        }
    }

    fn why_out(&self, id: i32) -> String {
        let why = match () {
            () if self.leader.is_none() && self.live.contains(&id) => "is alive, and has no leader to copy from".to_owned(),
            () if self.adding.contains(&id) => "is being added and still copies".to_owned(),
            () if !self.live.contains(&id) => format!("is {}", self.absence(id)),
            () => "is alive but behind: it catches up, or its disk has stalled lately, or its disk or network is too slow \
                   (replica.lag.time.max.ms)"
                .to_owned(),
        };
        let eligible = if self.elr.contains(&id) {
            "; it may still lead, as it holds all that was acknowledged"
        } else {
            ""
        };
        format!("broker {id} is not in sync: it {why}{eligible}")
    }

    fn absence(&self, id: i32) -> &'static str {
        match (self.known.contains(&id), self.live.contains(&id)) {
            (false, _) => "not registered",
            (true, false) => "fenced: down, unreachable, or not caught up with the metadata",
            (true, true) => "alive",
        }
    }

    fn writes(&self, in_sync: usize, is_led: bool) -> String {
        let needed = self.needed();
        match () {
            () if !is_led => "no reads and no writes".to_owned(),
            () if in_sync < needed => format!(
                "acks=all is refused (NOT_ENOUGH_REPLICAS): {in_sync} in sync, {needed} needed; acks=1 is accepted, but \
                 consumers see it only when enough are in sync again"
            ),
            () if in_sync == needed && needed < self.replicas.len() => {
                format!("acks=all works, with exactly the {needed} in sync that it needs")
            }
            () => format!("acks=all works: {in_sync} in sync, {needed} needed"),
        }
    }

    /// What the death of `lost` would do.
    fn without(&self, lost: i32) -> String {
        if !self.has_majority_without(Some(lost)) {
            return format!("broker {lost}: {NO_MAJORITY}");
        }
        let (successor, in_sync) = self.left_without(&[lost]);
        let leads = match (self.leader, successor) {
            (_, None) => match self.isr.iter().chain(&self.elr).copied().collect::<Vec<_>>().as_slice() {
                [] => "no replica could lead".to_owned(),
                [one] => format!("no replica could lead until broker {one} is back"),
                several => {
                    format!("no replica could lead until one of the brokers {} is back", list(several))
                }
            },
            (leader, Some(next)) if leader == Some(next) => format!("{next} goes on leading"),
            (_, Some(next)) => format!("{next} takes over"),
        };
        format!("broker {lost}: {leads}; {}", self.writes(in_sync, successor.is_some()))
    }
}

pub fn list(ids: &[i32]) -> String {
    if ids.is_empty() {
        return "none".to_owned();
    }
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

fn brokers(ids: &[i32]) -> String {
    match ids {
        [one] => format!("broker {one}"),
        several => format!("brokers {}", list(several)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::QuorumMember;

    fn three(leader: Option<i32>, isr: &[i32], live: &[i32]) -> Facts {
        Facts {
            leader,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            min_isr: 2,
            live: live.iter().copied().collect(),
            known: [1, 2, 3].into(),
            ..Facts::default()
        }
    }

    #[test]
    fn all_is_well() {
        let explained = three(Some(1), &[1, 2, 3], &[1, 2, 3]).explain();
        assert_eq!(
            explained.now,
            [
                "broker 1 leads: it is the first replica, so the preferred leader",
                "acks=all works: 3 in sync, 2 needed"
            ]
        );
        assert_eq!(
            explained.what_if,
            [
                "broker 1: 2 takes over; acks=all works, with exactly the 2 in sync that it needs",
                "broker 2: 1 goes on leading; acks=all works, with exactly the 2 in sync that it needs",
                "broker 3: 1 goes on leading; acks=all works, with exactly the 2 in sync that it needs",
            ]
        );
    }

    #[test]
    fn a_second_loss_stops_writes_but_not_the_leader() {
        let explained = three(Some(2), &[2, 3], &[2, 3]).explain();
        assert!(
            explained.now[0].starts_with("broker 2 leads, as the preferred leader 1 is fenced"),
            "{explained:?}"
        );
        assert!(explained.now[1].starts_with("broker 1 is not in sync: it is fenced"), "{explained:?}");
        assert!(
            explained.what_if[0].starts_with("broker 2: 3 takes over; acks=all is refused"),
            "{explained:?}"
        );
    }

    #[test]
    fn nothing_is_acknowledged_without_a_majority_of_voters() {
        let explain = |fetch_times: [i64; 3]| {
            let voter = |(id, last_fetch_ms)| QuorumMember { id, log_end: 5, last_fetch_ms };
            let voters = (1..).zip(fetch_times).map(voter).collect();
            let quorum =
                Quorum { leader: Some(1), epoch: 1, high_watermark: 5, voters, observers: Vec::new() };
            Facts { quorum: Some(quorum), ..three(Some(1), &[1, 2, 3], &[1, 2, 3]) }.explain()
        };
        assert_eq!(explain([90_000, 80_000, 80_000]).now[1], NO_MAJORITY);
        let one_is_silent = explain([90_000, 90_000, 80_000]);
        assert_eq!(one_is_silent.now[1], "acks=all works: 3 in sync, 2 needed");
        assert_eq!(one_is_silent.what_if[1], format!("broker 2: {NO_MAJORITY}"));
        assert!(one_is_silent.what_if[2].starts_with("broker 3: 1 goes on leading"), "{one_is_silent:?}");
    }

    #[test]
    fn an_eligible_replica_leads_when_the_isr_is_empty() {
        let facts = Facts { elr: vec![3], ..three(Some(2), &[2], &[2, 3]) };
        let explained = facts.explain();
        assert!(explained.what_if[0].starts_with("broker 2: 3 takes over"), "{explained:?}");
        let offline =
            Facts { leader: None, isr: vec![], elr: vec![2], ..three(None, &[], &[1, 3]) }.explain();
        assert!(
            offline.now[0].starts_with(
                "there is no leader: all that was acknowledged is known to be on broker 2 alone, and 2 is fenced"
            ),
            "{offline:?}"
        );
    }

    #[test]
    fn a_replica_that_may_lack_records_is_not_named_as_the_next_leader() {
        for (last, want) in [
            (vec![], "no replica is known to hold all records"),
            (vec![2], "comes back with it"),
            (vec![1, 2], "its log is gone or damaged"),
        ] {
            let facts = Facts { last_known_elr: last, ..three(None, &[], &[1, 3]) };
            let explained = &facts.explain().now[0];
            assert!(explained.contains(want) && explained.contains("unclean election"), "{explained}");
        }
    }

    #[test]
    fn brokers_of_a_partition_without_a_leader_wait_and_do_not_catch_up() {
        for (elr, want) in [
            (vec![1, 3], "there is no leader yet: broker 1 leads after a short wait"),
            (vec![1, 2, 3], "there is no leader yet: brokers 1,2 compare their logs"),
            (vec![3], "there is no leader: all that was acknowledged is known to be on broker 3 alone"),
            (
                vec![],
                "there is no leader: broker 1 led last, and may have lost records. The longest log leads",
            ),
        ] {
            let now = Facts { elr, last_known_elr: vec![1], ..three(None, &[], &[1, 2]) }.explain().now;
            assert!(now[0].starts_with(want), "{now:?}");
            assert!(
                now[2].starts_with("broker 2 is not in sync: it is alive, and has no leader to copy from"),
                "{now:?}"
            );
        }
    }

    #[test]
    fn a_single_replica_is_enough_for_itself() {
        let facts = Facts { replicas: vec![1], isr: vec![1], ..three(Some(1), &[1], &[1]) };
        let explained = facts.explain();
        assert_eq!(explained.now[1], "acks=all works: 1 in sync, 1 needed");
        assert_eq!(
            explained.what_if,
            ["broker 1: no replica could lead until broker 1 is back; no reads and no writes"]
        );
    }
}
