//! Why brokers are fenced, and what to do about it. The brokers report the conditions; this module only puts them into
//! words.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_client::Client;
use milena_reports::{BrokerCondition, BrokerReport, HostReport, ReportQuery, StorageReport, TokenReport};

use crate::cluster::Members;
use crate::reports;

/// Longest wait for the report of a broker that is starting.
const STARTING_TIMEOUT: Duration = Duration::from_secs(1);

/// The fenced brokers by id, and those that serve no client because their disks have stalled.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fenced(pub BTreeMap<i32, BrokerReport>);

impl Fenced {
    /// Asks one of `live`, which needs Describe on the cluster. Without an answer the conditions are unknown. Afterwards
    /// the client can reach [`Fenced::answering`].
    pub async fn of(client: &Client, members: &Members, live: &[i32]) -> Self {
        let fenced = members.brokers.iter().filter(|it| it.fenced);
        let mut found = Self::unknown(members);
        let asked = members.controller.filter(|id| live.contains(id)).or(live.first().copied());
        if let Some(asked) = asked.filter(|_| members.brokers.len() > 1 || !found.0.is_empty()) {
            let answers = reports::ask::<Vec<BrokerReport>>(client, &[asked], &ReportQuery::Brokers).await;
            // A broker may have been unfenced since it was listed.
            for report in
                answers.into_values().flatten().flatten().filter(|it| it.condition != BrokerCondition::Up)
            {
                if found.0.contains_key(&report.id) || report.condition == BrokerCondition::DiskStandsStill {
                    found.0.insert(report.id, report);
                }
            }
        }
        let answering = found.answering();
        let reached = fenced.filter(|it| answering.contains(&it.id));
        client
            .reach_fenced(reached.filter_map(|it| Some((it.id, it.host.clone(), it.port.try_into().ok()?))));
        found
    }

    /// The fenced brokers without their conditions.
    pub fn unknown(members: &Members) -> Self {
        let fenced = members.brokers.iter().filter(|it| it.fenced);
        Self(fenced.map(|it| (it.id, BrokerReport { id: it.id, ..BrokerReport::default() })).collect())
    }

    /// The fenced brokers that answer requests for reports.
    pub fn answering(&self) -> Vec<i32> {
        self.0.values().filter(|it| it.condition == BrokerCondition::DiskFull).map(|it| it.id).collect()
    }

    /// The brokers that stay fenced because they have no keys for tokens. Other starting brokers do not answer yet.
    pub(crate) async fn without_keys(&self, client: &Client) -> BTreeMap<i32, TokenReport> {
        let starting = self.0.values().filter(|it| it.condition == BrokerCondition::Starting);
        let mut found = BTreeMap::new();
        for id in starting.map(|it| it.id) {
            let asking = reports::ask_one::<HostReport>(client, id, &ReportQuery::Host);
            let answer = tokio::time::timeout(STARTING_TIMEOUT, asking).await.ok().and_then(Result::ok);
            found.extend(answer.filter(|it| !it.tokens.key_faults.is_empty()).map(|it| (id, it.tokens)));
        }
        found
    }

    /// The report on a broker that is listed as fenced.
    pub fn get(&self, id: i32) -> BrokerReport {
        self.0.get(&id).copied().unwrap_or(BrokerReport { id, ..BrokerReport::default() })
    }
}

/// A sentence for each running node that others do not reach, by the links that `matter`.
pub fn broken_links<'a>(
    hosts: impl Iterator<Item = &'a HostReport>,
    matter: impl Fn(&[i32; 2]) -> bool,
) -> Vec<String> {
    let mut unreached = BTreeMap::<i32, BTreeSet<i32>>::new();
    for [from, to] in hosts.flat_map(|it| &it.broken_links).filter(|it| matter(it)) {
        unreached.entry(*to).or_default().insert(*from);
    }
    let sentence = |(to, from): (i32, BTreeSet<i32>)| {
        let nodes = if from.len() == 1 { "node" } else { "nodes" };
        format!("node {to} runs, but cannot be reached from {nodes} {}", crate::some_of(from))
    };
    unreached.into_iter().map(sentence).collect()
}

/// A sentence about what a broker cannot write, with the first error.
pub(crate) fn write_faults(id: i32, report: &StorageReport) -> Option<String> {
    let error = &report.write_faults.first()?.error;
    let names = report.write_faults.iter().map(|it| it.partition.as_deref().unwrap_or("a data directory"));
    Some(format!("broker {id} cannot write {}: {error}", crate::some_of(Vec::from_iter(names))))
}

/// By name. Each broker compares all, by the same metadata.
pub(crate) fn different_settings<'a>(
    hosts: impl Iterator<Item = &'a HostReport>,
) -> BTreeMap<String, (String, String)> {
    hosts.flat_map(|it| it.different_settings.clone()).collect()
}

/// The problem and the way on, if brokers have met nodes with another history of the cluster.
pub(crate) fn other_histories<'a>(
    reports: impl Iterator<Item = &'a StorageReport>,
) -> Option<(String, &'static str)> {
    let nodes = BTreeSet::from_iter(reports.flat_map(|it| &it.progress.other_histories));
    let subject = if nodes.len() == 1 {
        format!("node {} has", nodes.first()?)
    } else {
        format!("nodes {} have", crate::some_of(&nodes))
    };
    let fix =
        "empty no directory before you have copied its records: see \"Two histories\" in docs/runbook.md";
    nodes.first().map(|_| (format!("{subject} another history of this cluster, with other records"), fix))
}

/// Whether the cluster is complete without a fenced broker.
pub fn is_retired(broker: &BrokerReport) -> bool {
    broker.is_retired()
}

/// What is wrong with a fenced broker, and what to do.
pub fn advice(broker: &BrokerReport) -> (String, String) {
    let id = broker.id;
    if is_retired(broker) {
        return (
            format!("broker {id} is drained and no longer runs"),
            format!("milena cluster unregister {id}"),
        );
    }
    let (why, fix) = match broker.condition {
        BrokerCondition::DiskFull => (
            "it runs, but its disk is full",
            "enlarge the volume or delete other files on it; milena cluster balance shows whether replicas move away",
        ),
        BrokerCondition::DiskStandsStill => {
            let problem = format!("broker {id} serves no client: it runs, but its disk finishes no write");
            return (problem, "check the device with dmesg and iostat -x 1".to_owned());
        }
        BrokerCondition::Starting => {
            ("it is starting", "wait; milena health --ready on its machine says for what")
        }
        BrokerCondition::ShuttingDown => ("it is shutting down", "start it again when it has ended"),
        BrokerCondition::Stopped => {
            ("it was stopped", "start it, or remove it for good with milena cluster drain")
        }
        BrokerCondition::Down => (
            "its process has ended or cannot be reached",
            "start it; milena cluster events --kind fencing says what was seen",
        ),
        BrokerCondition::Up | BrokerCondition::Unknown => (
            "the reason is not known",
            "milena cluster events --kind fencing says why; start it if it does not run",
        ),
    };
    (format!("broker {id} is fenced and leads nothing: {why}"), fix.to_owned())
}
