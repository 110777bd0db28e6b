//! Whether a cluster is healthy, and why not.

use std::collections::BTreeMap;

use milena_client::Client;
use milena_reports::verification::STATES_DIFFER;
use milena_reports::{BrokerCondition, HostReport, ReportQuery, StorageReport, TokenReport};
use serde::Serialize;

use crate::cluster::{self, Members, Quorum, UnhealthyPartitions};
use crate::conditions::{self, Fenced};
use crate::configs::Entry;
use crate::diagnosis::Examination;
use crate::failure::Outcome;
use crate::tiers::TierStatus;
use crate::{counted, missing_nodes, reports, topics, undo, zones};

/// From this number of live brokers on, a single replica is reported, because new topics get three.
const REPLICATED: usize = 3;

/// The result of a health check.
#[derive(Debug, Serialize)]
pub struct Health {
    /// Whether there are no `reasons`.
    pub healthy: bool,
    pub brokers: usize,
    /// The active controller.
    pub controller: Option<i32>,
    /// What is wrong, each a phrase.
    pub reasons: Vec<String>,
    /// Voters that do not answer it.
    pub silent_voters: Vec<i32>,
    pub fenced_brokers: Vec<i32>,
    /// The brokers that this client cannot reach at their advertised addresses.
    pub misadvertised_brokers: Vec<i32>,
    /// See [`UnhealthyPartitions::offline`].
    pub offline: Vec<String>,
    /// See [`UnhealthyPartitions::under_min_isr`].
    pub under_min_isr: Vec<String>,
    /// See [`UnhealthyPartitions::under_replicated`].
    pub under_replicated: Vec<String>,
    /// See [`UnhealthyPartitions::at_min_isr`].
    pub at_min_isr: Vec<String>,
    /// See [`UnhealthyPartitions::single_replica`].
    pub single_replica: Vec<String>,
    /// The settings that must agree, and differ between brokers. They are no fault: each rolling change of a file has some.
    pub different_settings: Vec<String>,
    /// When the logs of all brokers were last verified; `None` if that is not known of one.
    pub verified_ms: Option<i64>,
    /// The deleted topics that this client may describe and the disks keep; `None` if no broker tells.
    pub deleted_topics: Option<usize>,
    /// Their bytes on the brokers that answer.
    pub deleted_bytes: Option<u64>,
}

impl Health {
    /// Asks a cluster that must have `wanted` brokers.
    pub async fn of(client: &Client, wanted: Option<u32>) -> Outcome<Self> {
        let members = cluster::members(client).await?;
        let misadvertised = cluster::misadvertised(client, &members).await;
        let quorum = cluster::quorum(client).await?;
        let topics = topics::list(client).await?;
        let min_isr = cluster::min_isr(client, &topics).await?;
        let unhealthy = UnhealthyPartitions::of(&topics, &min_isr, &topics::reassignments(client).await?);
        let reached = members.brokers.iter().filter(|it| !it.fenced && !misadvertised.contains_key(&it.id));
        let reached: Vec<_> = reached.map(|it| it.id).collect();
        let fenced = Fenced::of(client, &members, &reached).await;
        let judged = Self::judge(&members, &fenced, quorum.as_ref(), unhealthy, wanted.unwrap_or(1) as usize);
        let settings = missing_nodes::settings(client, quorum.as_ref(), &reached).await;
        let judged = judged.with_missing_nodes(&members, quorum.as_ref(), &settings);
        // Other brokers than Milena's, and clients without Describe on the cluster, get no report.
        let hosts = reports::ask::<HostReport>(client, &reached, &ReportQuery::Host).await;
        let judged = judged
            .with_write_faults(hosts.iter().filter_map(|(id, it)| Some((*id, &it.as_ref().ok()?.storage))));
        let without_keys = fenced.without_keys(client).await;
        let tokens = hosts.iter().filter_map(|(id, it)| Some((id, &it.as_ref().ok()?.tokens)));
        let judged = judged.with_key_faults(tokens.chain(&without_keys));
        let mut judged = judged
            .with_failed_directories(hosts.iter().filter_map(|(id, it)| Some((*id, it.as_ref().ok()?))))
            .with_scrubs(hosts.iter().filter_map(|(id, it)| Some((*id, it.as_ref().ok()?))))
            .with_listeners(hosts.iter().filter_map(|(id, it)| Some((*id, it.as_ref().ok()?))))
            .with_different_settings(hosts.values().flatten())
            .with_open_node_ports(hosts.values().flatten());
        let answering = Vec::from_iter(hosts.iter().filter(|(_, it)| it.is_ok()).map(|(id, _)| *id));
        // Without a controller nothing works anyway, and each question would wait for an election.
        if judged.controller.is_some() {
            judged = judged.with_raft_groups(&zones::ask(client, &answering).await);
        }
        if let Ok(kept) = undo::topics(client, &answering).await {
            judged.deleted_topics = Some(kept.topics.iter().filter(|it| !it.brokers.is_empty()).count());
            judged.deleted_bytes = Some(kept.topics.iter().map(|it| it.bytes).sum());
        }
        Ok(judged.with_misadvertised(misadvertised).with_tiers(&TierStatus::of(client, &answering).await))
    }

    /// Adds the Raft groups that have no leader.
    pub fn with_raft_groups(mut self, answer: &zones::Answer) -> Self {
        let unknown =
            answer.as_ref().err().map(|why| format!("the leaders of the Raft groups are unknown: {why}"));
        for reason in zones::leaderless(answer).into_iter().chain(unknown) {
            self.healthy = false;
            self.reasons.push(reason);
        }
        self
    }

    /// Adds what fails in tiered storage, and how long the disks last then.
    pub fn with_tiers(mut self, status: &TierStatus) -> Self {
        self.healthy &= status.problems.is_empty();
        self.reasons.extend_from_slice(&status.problems);
        self
    }

    /// As [`Self::of`], from the answers for a diagnosis.
    pub fn of_examined(found: &Examination) -> Self {
        let settings = found.broker_settings.values().next().map(Vec::as_slice).unwrap_or_default();
        Self::judge(&found.members, &found.fenced, found.quorum.as_ref(), found.unhealthy(), 1)
            .with_missing_nodes(&found.members, found.quorum.as_ref(), settings)
            .with_write_faults(found.hosts.iter().map(|(id, it)| (*id, &it.report.storage)))
            .with_key_faults(found.hosts.iter().map(|(id, it)| (id, &it.report.tokens)))
            .with_failed_directories(found.hosts.iter().map(|(id, it)| (*id, &it.report)))
            .with_scrubs(found.hosts.iter().map(|(id, it)| (*id, &it.report)))
            .with_listeners(found.hosts.iter().map(|(id, it)| (*id, &it.report)))
            .with_different_settings(found.hosts.values().map(|it| &it.report))
            .with_open_node_ports(found.hosts.values().map(|it| &it.report))
            .with_misadvertised(found.misadvertised.clone())
    }

    fn with_missing_nodes(mut self, members: &Members, quorum: Option<&Quorum>, settings: &[Entry]) -> Self {
        self.reasons.extend(quorum.into_iter().flat_map(|it| missing_nodes::reasons(members, it, settings)));
        self.healthy &= self.reasons.is_empty();
        self
    }

    /// Names them as a cause. Once other directories have the replicas, only the doctor reports them.
    fn with_failed_directories<'a>(mut self, hosts: impl Iterator<Item = (i32, &'a HostReport)>) -> Self {
        if !self.offline.is_empty() || !self.under_replicated.is_empty() {
            let failed = hosts.filter(|(_, host)| host.dirs.iter().any(|dir| dir.failed));
            self.reasons.extend(failed.map(|(id, _)| format!("a data directory of broker {id} has failed")));
        }
        self
    }

    fn with_write_faults<'a>(
        mut self,
        reports: impl Iterator<Item = (i32, &'a StorageReport)> + Clone,
    ) -> Self {
        let histories = conditions::other_histories(reports.clone().map(|(_, it)| it));
        self.reasons.extend(histories.map(|(problem, fix)| format!("{problem}; {fix}")));
        for (id, report) in reports {
            self.reasons.extend(conditions::write_faults(id, report));
            self.reasons.extend(report.progress.stalls(id).into_iter().map(|it| it.problem));
        }
        self.healthy &= self.reasons.is_empty();
        self
    }

    fn with_key_faults<'a>(mut self, reports: impl Iterator<Item = (&'a i32, &'a TokenReport)>) -> Self {
        for (id, report) in reports {
            self.healthy &= report.key_faults.is_empty();
            self.reasons.extend(report.key_faults.iter().map(|fault| format!("on broker {id}, {fault}")));
        }
        self
    }

    fn with_scrubs<'a>(mut self, hosts: impl Iterator<Item = (i32, &'a HostReport)>) -> Self {
        let scrubs: Vec<_> = hosts.filter_map(|(id, host)| Some((id, host.scrub.as_ref()?))).collect();
        for (id, scrub) in scrubs.iter().filter(|(_, it)| !it.damage.is_empty()) {
            self.healthy = false;
            let (states, segments): (Vec<_>, Vec<_>) =
                scrub.damage.iter().partition(|it| it.starts_with(STATES_DIFFER));
            self.reasons.retain(|it| !states.contains(&it));
            self.reasons.extend(states.into_iter().cloned());
            if !segments.is_empty() {
                self.reasons.push(format!("{} on broker {id}", counted(segments.len(), "damaged segment")));
            }
        }
        let are_all = scrubs.len() >= self.brokers + self.fenced_brokers.len();
        self.verified_ms = scrubs.iter().map(|(_, it)| it.verified_ms).min().flatten().filter(|_| are_all);
        self
    }

    /// Adds the listeners that shut their clients out.
    fn with_listeners<'a>(mut self, hosts: impl Iterator<Item = (i32, &'a HostReport)>) -> Self {
        for (id, host) in hosts {
            let faults = host.listener_faults.iter().filter(|it| it.shuts_clients_out);
            // One broker answers for both if they share the address that this command uses.
            self.reasons.retain(|known| faults.clone().all(|it| it.problem != *known));
            self.reasons.extend(faults.map(|it| it.problem.clone()));
            let expired = host.certificate_seconds.iter().filter(|(_, seconds)| **seconds < 0);
            self.reasons.extend(
                expired.map(|(name, _)| {
                    format!("the certificate of listener {name} on broker {id} has expired")
                }),
            );
        }
        self.healthy &= self.reasons.is_empty();
        self
    }

    fn with_different_settings<'a>(self, hosts: impl Iterator<Item = &'a HostReport>) -> Self {
        Self { different_settings: conditions::different_settings(hosts).into_keys().collect(), ..self }
    }

    fn with_open_node_ports<'a>(mut self, hosts: impl Iterator<Item = &'a HostReport>) -> Self {
        let open = hosts.filter(|host| host.node_port_open).count();
        if open > 0 {
            self.healthy = false;
            let brokers = counted(open, "broker");
            self.reasons.push(format!(
                "the port for other nodes is open to everyone on {brokers}, until every node has milena.peer.secret"
            ));
        }
        self
    }

    /// Adds the brokers that this command cannot reach. Other clients will probably not reach them either.
    fn with_misadvertised(mut self, brokers: BTreeMap<i32, String>) -> Self {
        self.healthy &= brokers.is_empty();
        let (ids, reasons): (Vec<_>, Vec<_>) = brokers.into_iter().unzip();
        self.misadvertised_brokers = ids;
        self.reasons.extend(reasons);
        self
    }

    /// Partitions at `min.insync.replicas` are reported without counting as a fault: writes still succeed, and they already
    /// count as under-replicated. Partitions with a single replica are only reported too, because that may be intended.
    fn judge(
        members: &Members,
        fenced: &Fenced,
        quorum: Option<&Quorum>,
        unhealthy: UnhealthyPartitions,
        wanted: usize,
    ) -> Self {
        let fenced_brokers: Vec<i32> =
            members.brokers.iter().filter(|it| it.fenced).map(|it| it.id).collect();
        let live = members.brokers.len() - fenced_brokers.len();
        let mut reasons = match quorum {
            Some(quorum) => of_quorum(quorum),
            None if members.controller.is_none() => vec!["no controller is known".to_owned()],
            None => Vec::new(),
        };
        if live < wanted {
            reasons.push(format!("{} of {wanted} alive", counted(live, "broker")));
        }
        let missed: Vec<_> = fenced_brokers
            .iter()
            .map(|id| fenced.get(*id))
            .filter(|it| !conditions::is_retired(it))
            .collect();
        if !missed.is_empty() {
            reasons.push(format!("{} fenced", counted(missed.len(), "broker")));
        }
        for broker in fenced.0.values().filter(|it| !conditions::is_retired(it)) {
            match broker.condition {
                BrokerCondition::DiskFull => {
                    reasons.push(format!("the disk of broker {} is full", broker.id))
                }
                BrokerCondition::DiskStandsStill => {
                    reasons.push(format!("the disk of broker {} stands still", broker.id))
                }
                _ => {}
            }
        }
        for (partitions, what) in [
            (&unhealthy.offline, "without a leader"),
            (&unhealthy.under_min_isr, "below min.insync.replicas"),
            (&unhealthy.under_replicated, "under-replicated"),
        ] {
            if !partitions.is_empty() {
                reasons.push(format!("{} {what}", counted(partitions.len(), "partition")));
            }
        }
        Self {
            healthy: reasons.is_empty(),
            brokers: live,
            // Every broker accepts requests for the controller, and so names itself as the controller. Only the quorum
            // names the real one.
            controller: quorum.map_or(members.controller, Quorum::controller),
            reasons,
            silent_voters: quorum.map(Quorum::silent_voters).unwrap_or_default(),
            fenced_brokers,
            misadvertised_brokers: Vec::new(),
            different_settings: Vec::new(),
            verified_ms: None,
            deleted_topics: None,
            deleted_bytes: None,
            offline: unhealthy.offline,
            under_min_isr: unhealthy.under_min_isr,
            under_replicated: unhealthy.under_replicated,
            at_min_isr: unhealthy.at_min_isr,
            single_replica: if live < REPLICATED { Vec::new() } else { unhealthy.single_replica },
        }
    }
}

/// The problems of the metadata quorum.
fn of_quorum(quorum: &Quorum) -> Vec<String> {
    let silent: Vec<String> = quorum.silent_voters().iter().map(i32::to_string).collect();
    let mut reasons = Vec::new();
    if !silent.is_empty() {
        let (count, all) = (silent.len(), quorum.voters.len());
        let nodes = if count == 1 { "node" } else { "nodes" };
        reasons.push(format!("{count} of {all} voters silent: {nodes} {}", silent.join(" and ")));
    }
    if quorum.leader.is_none() {
        reasons.push("no leader of the voters answers: nothing is acknowledged".to_owned());
    } else if quorum.controller().is_none() {
        reasons.push("no majority of voters: nothing is acknowledged".to_owned());
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Broker, QuorumMember};

    fn members(fenced: &[bool]) -> Members {
        let broker = |(at, fenced): (usize, &bool)| Broker {
            id: at as i32 + 1,
            host: "h".to_owned(),
            port: 9092,
            rack: None,
            fenced: *fenced,
        };
        Members {
            cluster_id: None,
            controller: Some(1),
            brokers: fenced.iter().enumerate().map(broker).collect(),
        }
    }

    fn judged(
        members: &Members,
        quorum: Option<&Quorum>,
        unhealthy: UnhealthyPartitions,
        wanted: usize,
    ) -> Health {
        Health::judge(members, &Fenced::default(), quorum, unhealthy, wanted)
    }

    #[test]
    fn full_disk_is_named_and_drained_broker_is_not_missed() {
        for (condition, drained, want) in [
            (BrokerCondition::DiskFull, false, &["1 broker fenced", "the disk of broker 2 is full"][..]),
            (BrokerCondition::Stopped, false, &["1 broker fenced"]),
            (BrokerCondition::Stopped, true, &[]),
        ] {
            let fenced = Fenced([(2, milena_reports::BrokerReport { id: 2, condition, drained })].into());
            assert_eq!(
                Health::judge(&members(&[false, true]), &fenced, None, UnhealthyPartitions::default(), 1)
                    .reasons,
                want
            );
        }
    }

    #[test]
    fn failed_directory_is_named_while_replicas_are_missing() {
        let host = |failed| HostReport {
            dirs: vec![milena_reports::DirReport { failed, ..Default::default() }],
            ..Default::default()
        };
        let (sound, failed) = (host(false), host(true));
        for (under_replicated, want) in [
            (
                vec!["t-0".to_owned()],
                &["1 partition under-replicated", "a data directory of broker 2 has failed"][..],
            ),
            (vec![], &[]),
        ] {
            let unhealthy = UnhealthyPartitions { under_replicated, ..Default::default() };
            let health = judged(&members(&[false, false]), None, unhealthy, 1);
            assert_eq!(health.with_failed_directories([(1, &sound), (2, &failed)].into_iter()).reasons, want);
        }
    }

    #[test]
    fn health_names_what_is_wrong() {
        let all = members(&[false, false, false]);
        assert!(judged(&all, None, UnhealthyPartitions::default(), 3).healthy);
        assert_eq!(judged(&all, None, UnhealthyPartitions::default(), 4).reasons, ["3 brokers of 4 alive"]);
        let unhealthy = UnhealthyPartitions {
            under_replicated: vec!["t-0".to_owned(), "t-1".to_owned()],
            at_min_isr: vec!["t-0".to_owned()],
            ..Default::default()
        };
        let health = judged(&members(&[false, true, false]), None, unhealthy, 1);
        assert_eq!(health.reasons, ["1 broker fenced", "2 partitions under-replicated"]);
        assert_eq!(health.fenced_brokers, [2]);
        let nobody = Members { controller: None, ..members(&[false]) };
        assert_eq!(
            judged(&nobody, None, UnhealthyPartitions::default(), 1).reasons,
            ["no controller is known"]
        );
    }

    #[test]
    fn single_replicas_are_reported_where_there_could_be_more() {
        for (fenced, want) in [(&[false, false, false][..], vec!["t-0"]), (&[false, false], vec![])] {
            let unhealthy =
                UnhealthyPartitions { single_replica: vec!["t-0".to_owned()], ..Default::default() };
            let health = judged(&members(fenced), None, unhealthy, 1);
            assert_eq!(
                (health.healthy, health.single_replica),
                (true, want.into_iter().map(str::to_owned).collect())
            );
        }
    }

    #[test]
    fn voters_that_are_silent_are_unhealthy_though_every_broker_is_well() {
        let judge = |leader, fetch_times: [i64; 3]| {
            let voter = |(id, last_fetch_ms)| QuorumMember { id, log_end: 5, last_fetch_ms };
            let voters = (1..).zip(fetch_times).map(voter).collect();
            let quorum = Quorum { leader, epoch: 1, high_watermark: 5, voters, observers: Vec::new() };
            judged(&members(&[false, false, false]), Some(&quorum), UnhealthyPartitions::default(), 1).reasons
        };
        assert_eq!(judge(Some(1), [90_000, 89_900, 89_900]), [""; 0]);
        assert_eq!(judge(Some(1), [90_000, 80_000, 89_900]), ["1 of 3 voters silent: node 2"]);
        assert_eq!(
            judge(Some(1), [90_000, 80_000, 80_000]),
            ["2 of 3 voters silent: nodes 2 and 3", "no majority of voters: nothing is acknowledged"]
        );
        assert_eq!(judge(None, [-1, -1, -1]), ["no leader of the voters answers: nothing is acknowledged"]);
    }
}
