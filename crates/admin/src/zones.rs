//! What the loss of a set of nodes, such as a zone, would stop.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::Client;
use milena_metadata::decide::coordination::MIN_RACKS;
use milena_reports::ReportQuery;
use milena_reports::zones::{RaftGroup, ZoneReport};
use serde::Serialize;
use tokio::task::JoinSet;

use crate::diagnosis::Examination;
use crate::explained::{Facts, LossEffect};
use crate::{counted, reports, some_of};

/// Brokers that are asked at once. One answer is enough, but some may hang.
const ASKED: usize = 3;

/// The report, `None` if no broker knows the query, or an error.
pub type Answer = Result<Option<ZoneReport>, String>;

/// The first report that one of `brokers` gives.
pub async fn ask(client: &Client, brokers: &[i32]) -> Answer {
    let mut result = Ok(None);
    for some in brokers.chunks(ASKED) {
        let mut asked = JoinSet::new();
        for &id in some {
            let client = client.clone();
            asked.spawn(async move {
                reports::ask_one::<Option<ZoneReport>>(&client, id, &ReportQuery::Zones).await
            });
        }
        while let Some(answer) = asked.join_next().await {
            match answer.map_err(|error| error.to_string())? {
                Ok(report) => return Ok(report),
                Err(why) if why == reports::UNKNOWN_QUERY => {}
                Err(why) => result = Err(why),
            }
        }
    }
    result
}

/// A sentence for each Raft group without a leader. Other checks cover `cluster`.
pub(crate) fn leaderless(answer: &Answer) -> Vec<String> {
    let stopped = groups(answer).filter(|it| it.leader.is_none() && it.name != "cluster");
    let sentence = |it: &RaftGroup| {
        let (name, voters) = (&it.name, some_of(&it.voters));
        format!("the Raft group {name} (voters {voters}) has no leader: {} stop", it.purpose())
    };
    stopped.map(sentence).collect()
}

fn groups(answer: &Answer) -> impl Iterator<Item = &RaftGroup> {
    answer.iter().flatten().flat_map(|it| &it.groups)
}

/// What would not work without some nodes. It includes what does not work now.
#[derive(Debug, Default, Serialize)]
pub struct Loss {
    /// The Raft groups that would have no leader.
    pub raft_groups: Vec<String>,
    /// The partitions that would have none.
    pub offline: Vec<String>,
    /// The partitions that would refuse `acks=all`.
    pub under_min_isr: Vec<String>,
    /// All of that in words.
    pub stops: Vec<Stop>,
}

/// One effect of a loss.
#[derive(Debug, Serialize)]
pub struct Stop {
    /// What stops, and why.
    pub problem: String,
    /// How to prevent it.
    pub fix: String,
}

/// A cluster with the zone of each node.
pub struct Zones<'a> {
    found: &'a Examination,
    answer: &'a Answer,
    racks: BTreeMap<i32, &'a str>,
}

impl<'a> Zones<'a> {
    /// Joins the racks of brokers and controllers.
    pub fn new(found: &'a Examination, answer: &'a Answer) -> Self {
        let brokers = found.members.brokers.iter().map(|it| (&it.id, &it.rack));
        let nodes = brokers.chain(answer.iter().flatten().flat_map(|it| &it.controller_racks));
        Self { found, answer, racks: nodes.filter_map(|(id, rack)| Some((*id, rack.as_deref()?))).collect() }
    }

    pub fn names(&self) -> BTreeSet<&'a str> {
        self.racks.values().copied().collect()
    }

    /// The nodes that are known to be in a zone.
    pub fn nodes(&self, zone: &str) -> Vec<i32> {
        self.racks.iter().filter(|(_, rack)| **rack == zone).map(|(id, _)| *id).collect()
    }

    /// The missing facts, because of which the loss of a zone may stop more than [`Self::loss`] says.
    pub fn unknown(&self) -> Vec<String> {
        let report = match self.answer {
            Ok(Some(report)) => report,
            Ok(None) => return vec!["the voters of the Raft groups: no broker reports them".to_owned()],
            Err(why) => return vec![format!("the voters of the Raft groups: {why}")],
        };
        let brokers = self.found.members.brokers.iter().map(|it| &it.id);
        let nodes =
            BTreeSet::from_iter(brokers.chain(report.groups.iter().flat_map(|it| &it.voters)).copied());
        let sentence = |id: i32| match self.is_broker(id) || report.controller_racks.contains_key(&id) {
            true => format!("the zone of node {id}: set its broker.rack"),
            false => format!("the zone of node {id}: it does not answer, or runs an earlier release"),
        };
        nodes.into_iter().filter(|id| !self.racks.contains_key(id)).map(sentence).collect()
    }

    /// What the loss of these nodes would stop.
    pub fn loss(&self, lost: &[i32]) -> Loss {
        let mut loss = Loss::default();
        for group in groups(self.answer) {
            if let Some(why) = self.why_stopped(group, lost) {
                let problem = format!("{} stop: the Raft group {} {why}", group.purpose(), group.name);
                loss.stops.push(Stop { problem, fix: self.fix_of_votes(group, lost) });
                loss.raft_groups.push(group.name.clone());
            }
        }
        for topic in &self.found.topics {
            let min_isr = self.found.min_isr(topic);
            for partition in &topic.partitions {
                let list =
                    match Facts::new(partition, &self.found.members, None, min_isr, None).loss_of_all(lost) {
                        LossEffect::Offline => &mut loss.offline,
                        LossEffect::RefusesWrites => &mut loss.under_min_isr,
                        LossEffect::NewLeader | LossEffect::FewerCopies => continue,
                    };
                list.push(format!("{}-{}", topic.name, partition.index));
            }
        }
        for (names, what) in
            [(&loss.offline, "would be offline"), (&loss.under_min_isr, "would refuse acks=all")]
        {
            if !names.is_empty() {
                let problem = format!("{} {what}: {}", counted(names.len(), "partition"), some_of(names));
                let fix = "keep min.insync.replicas replicas in sync in other zones; milena cluster balance shows what \
                           moves by itself, and kafka-reassign-partitions does the rest";
                loss.stops.push(Stop { problem, fix: fix.to_owned() });
            }
        }
        loss
    }

    fn why_stopped(&self, group: &RaftGroup, lost: &[i32]) -> Option<String> {
        let left =
            Vec::from_iter(group.voters.iter().filter(|id| !lost.contains(id) && !group.silent.contains(id)));
        if group.leader.is_none() {
            Some("has no leader even now".to_owned())
        } else if 2 * left.len() <= group.voters.len() {
            Some(format!("keeps only {} of its voters {}", left.len(), some_of(&group.voters)))
        } else {
            let lacks_broker = group.name == "coordination" && !left.iter().any(|id| self.is_broker(**id));
            lacks_broker.then(|| "keeps no broker among its voters".to_owned())
        }
    }

    fn fix_of_votes(&self, group: &RaftGroup, lost: &[i32]) -> String {
        let controllers = self.answer.iter().flatten().flat_map(|it| &it.controllers);
        if group.leader.is_none() || !group.silent.is_empty() {
            return "start the voters that milena cluster describe lists".to_owned();
        } else if self.names().len() < MIN_RACKS {
            return "run a voter in a third zone: with fewer zones, one always has half of the votes or more"
                .to_owned();
        } else if group.name != "cluster" && controllers.clone().any(|id| !self.is_broker(*id)) {
            return "run a broker in each zone; these votes then move by themselves".to_owned();
        }
        let votes_near =
            |id: &i32| group.voters.iter().filter(|it| self.racks.get(it) == self.racks.get(id)).count();
        let free = controllers.filter(|id| self.racks.contains_key(id) && !group.voters.contains(id));
        let added = free
            .min_by_key(|id| votes_near(id))
            .filter(|id| votes_near(id) < (group.voters.len() / 2).max(1));
        let removed = group.voters.iter().find(|id| lost.contains(id) && votes_near(id) > 1);
        match (added, removed) {
            (Some(added), Some(removed)) => {
                format!("milena cluster add-voter {added} && milena cluster remove-voter {removed}")
            }
            (Some(added), None) => format!("milena cluster add-voter {added}"),
            (None, _) => {
                "start a controller in the zone with the fewest votes; then milena cluster add-voter ID, and \
                          remove-voter ID"
                    .to_owned()
            }
        }
    }

    fn is_broker(&self, id: i32) -> bool {
        self.found.members.brokers.iter().any(|it| it.id == id)
    }
}
