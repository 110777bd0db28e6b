//! Checks of the cluster as a whole: members, partitions, settings, and its last hour.

use std::collections::{BTreeMap, BTreeSet};

use milena_reports::verification::STATES_DIFFER;
use milena_reports::{KeptLog, StuckKey};

use super::examination::{Examination, UNCLEAN_ELECTION, value_of};
use super::findings::Area::{Cluster, Network, Settings};
use super::findings::Diagnosis;
use crate::topics::{PartitionDescription, TopicDescription};
use crate::{conditions, some_of};

/// A cluster with at least this many brokers should survive the loss of one.
const REDUNDANT: usize = 3;
/// How often in an hour one broker must find another one dead for a finding. Restarts explain fewer cases.
const DEATHS: usize = 3;
/// How many slow requests of a broker in an hour make a finding. A single pause causes fewer.
const SLOW_REQUESTS: usize = 30;

pub(super) fn check(found: &Examination, out: &mut Diagnosis) {
    members(found, out);
    histories(found, out);
    partitions(found, out);
    dead_letters(found, out);
    queues(found, out);
    offsets(found, out);
    topics(found, out);
    racks(found, out);
    differences(found, out);
    ineffective_settings(found, out);
    last_hour(found, out);
}

/// Names of the users' topics that have such a partition.
fn topics_with(
    found: &Examination,
    matches: &dyn Fn(&TopicDescription, &PartitionDescription) -> bool,
) -> Vec<String> {
    let topics = found
        .topics
        .iter()
        .filter(|topic| !topic.internal && topic.partitions.iter().any(|it| matches(topic, it)));
    topics.map(|it| it.name.clone()).collect()
}

fn members(found: &Examination, out: &mut Diagnosis) {
    let fenced: Vec<_> = found.members.brokers.iter().filter(|it| it.fenced).map(|it| it.id).collect();
    for id in BTreeSet::from_iter(fenced.iter().chain(found.fenced.0.keys())) {
        let (problem, fix) = conditions::advice(&found.fenced.get(*id));
        out.add(Cluster, "fenced-broker", problem, &fix);
    }
    let releases: BTreeSet<_> = found.hosts.values().map(|it| it.report.release.clone()).collect();
    if releases.len() > 1 {
        let problem = format!("brokers run different releases: {}", some_of(releases));
        out.add(Cluster, "releases", problem, "finish the upgrade: milena cluster upgrade status");
    }
    let Some(quorum) = &found.quorum else { return };
    if quorum.controller().is_none() {
        let problem = "no majority of voters follows a controller; nothing is acknowledged".to_owned();
        out.add(Cluster, "no-controller", problem, "start the voters that milena cluster describe lists");
    }
    let is_other =
        |id: &i32| found.hosts.values().any(|it| it.report.storage.progress.other_histories.contains(id));
    for id in quorum.silent_voters().iter().filter(|id| !fenced.contains(id) && !is_other(id)) {
        let fix = "start it, or open its port in controller.quorum.voters to the other nodes";
        out.add(Network, "silent-voter", format!("voter {id} does not answer the controller"), fix);
    }
    let voters = quorum.voters.len();
    if voters + quorum.observers.len() >= REDUNDANT && (voters == 1 || voters % 2 == 0) {
        let problem =
            format!("a quorum of {voters} survives the loss of {} voters", voters.saturating_sub(1) / 2);
        out.add(
            Cluster,
            "voters",
            problem,
            "have 3 or 5 voters: milena cluster add-voter ID, or remove-voter ID",
        );
    }
}

fn partitions(found: &Examination, out: &mut Diagnosis) {
    let unhealthy = found.unhealthy();
    for (check, names, what) in [
        ("offline", unhealthy.offline, "have no leader"),
        ("under-min-isr", unhealthy.under_min_isr, "are below min.insync.replicas and refuse acks=all"),
        ("under-replicated", unhealthy.under_replicated, "have replicas out of sync"),
    ] {
        if let Some((topic, index)) = names.first().and_then(|name| name.rsplit_once('-')) {
            let fix = format!("milena explain partition {topic} {index}");
            out.add(Cluster, check, format!("partitions {what}: {}", some_of(&names)), &fix);
        }
    }
}

/// One finding for each group and cause.
fn dead_letters(found: &Examination, out: &mut Diagnosis) {
    let mut failures = BTreeMap::<_, Vec<String>>::new();
    for it in found.hosts.values().flat_map(|host| &host.report.dead_letter_failures) {
        failures
            .entry((!it.stopped, &it.group, &it.queue, &it.cause))
            .or_default()
            .push(it.partition.clone());
    }
    for ((is_running, group, queue, cause), mut partitions) in failures {
        partitions.sort();
        let effect = if is_running { "will stop" } else { "has stopped" };
        let problem = format!(
            "share group {group} cannot write dead letters to {queue}, and {effect} in {}: {cause}",
            some_of(&partitions)
        );
        let fix = "repair the queue, or remove the group's errors.deadletterqueue.topic.name to drop the waiting records";
        out.add(Cluster, "dead-letters", problem, fix);
    }
}

/// A client has set such offsets, or a log has lost its end below the level that lowers them.
fn offsets(found: &Examination, out: &mut Diagnosis) {
    for (group, topic) in
        BTreeSet::from_iter(found.hosts.values().flat_map(|it| &it.report.storage.offsets_after_end))
    {
        let problem = format!(
            "group {group} has committed offsets after the end of {topic}, and would skip its next records"
        );
        let fix = "before producers write, run `milena group reset-offsets GROUP --topic TOPIC --shift 0`";
        out.add(Cluster, "offset-after-end", problem, fix);
    }
}

fn queues(found: &Examination, out: &mut Diagnosis) {
    for report in found.hosts.values().map(|host| &host.report) {
        for StuckKey { group, topic, partition, offset, waiting } in &report.stuck_keys {
            let problem = format!(
                "share group {group} has {waiting} records in {topic}-{partition} behind the key of offset {offset}, \
                 which fails, is slow or is delayed"
            );
            let fix = format!(
                "`milena group describe {group}` names the key; repair its work, or reject its records"
            );
            out.add(Cluster, "stuck-key", problem, &fix);
        }
        for KeptLog { group, topic, partition, offset, .. } in &report.kept_logs {
            let problem = format!(
                "{topic}-{partition} grows beyond its retention: share group {group} has delays, and has not finished \
                 offset {offset}"
            );
            let fix = "raise the retention if the record is meant to wait; otherwise start the group's members, \
                       delete the group, or run kafka-delete-records";
            out.add(Cluster, "kept-records", problem, fix);
        }
    }
}

fn topics(found: &Examination, out: &mut Diagnosis) {
    let single = topics_with(found, &|_, it| it.replicas.len() == 1);
    if !single.is_empty() && found.members.brokers.len() >= REDUNDANT {
        let problem = format!("topics have one replica and are lost with one disk: {}", some_of(&single));
        out.add(Settings, "single-replica", problem, "add replicas with kafka-reassign-partitions --execute");
    }
    let weak = topics_with(found, &|topic, it| {
        // With one replica in sync, a higher minimum would refuse producers.
        it.replicas.len() >= REDUNDANT
            && it.isr.len() > 1
            && found.topic_settings.contains_key(&topic.name)
            && found.min_isr(topic) == 1
    });
    if let Some(first) = weak.first() {
        let problem = format!(
            "topics have min.insync.replicas=1, so one broker can lose acknowledged records: {}",
            some_of(&weak)
        );
        out.add(
            Settings,
            "min-isr-one",
            problem,
            &format!("milena config alter topic {first} --set min.insync.replicas=2"),
        );
    }
    let strict = topics_with(found, &|topic, it| (2..=found.min_isr(topic)).contains(&it.replicas.len()));
    if let Some(topic) = found.topics.iter().find(|it| Some(&it.name) == strict.first()) {
        let problem = format!(
            "topics need all replicas in sync, so every restart stops acks=all: {}",
            some_of(&strict)
        );
        let fewer = topic.partitions[0].replicas.len().max(2) - 1;
        let fix = format!(
            "add a replica, or milena config alter topic {} --set min.insync.replicas={fewer}",
            topic.name
        );
        out.add(Settings, "min-isr", problem, &fix);
    }
    let name = UNCLEAN_ELECTION;
    let unclean = topics_with(found, &|topic, it| {
        it.replicas.len() > 1 && value_of(found.topic_settings.get(&topic.name), name) == Some("true")
    });
    if let Some(first) = unclean.first() {
        let problem =
            format!("topics may lose acknowledged records in an unclean election: {}", some_of(&unclean));
        out.add(
            Settings,
            "unclean-election",
            problem,
            &format!("milena config alter topic {first} --set {name}=false"),
        );
    }
}

fn racks(found: &Examination, out: &mut Diagnosis) {
    let brokers = &found.members.brokers;
    let racks: BTreeMap<_, _> = brokers.iter().filter_map(|it| Some((it.id, it.rack.as_ref()?))).collect();
    if racks.is_empty() {
        return;
    }
    for id in brokers.iter().map(|it| it.id).filter(|id| !racks.contains_key(id)) {
        out.add(
            Settings,
            "missing-rack",
            format!("broker {id} has no rack, but others have"),
            "broker.rack=NAME",
        );
    }
    let in_one_rack = topics_with(found, &|_, it| {
        it.replicas.len() > 1 && it.replicas.iter().all(|id| racks.get(id) == racks.get(&it.replicas[0]))
    });
    if !in_one_rack.is_empty() && racks.values().min() != racks.values().max() {
        let problem =
            format!("topics have partitions with all replicas in one rack: {}", some_of(&in_one_rack));
        out.add(Cluster, "one-rack", problem, "kafka-reassign-partitions --generate, then --execute");
    }
}

fn differences(found: &Examination, out: &mut Diagnosis) {
    for (problem, fix) in
        conditions::different_settings(found.hosts.values().map(|it| &it.report)).into_values()
    {
        out.add(Settings, "different-settings", problem, &fix);
    }
}

fn ineffective_settings(found: &Examination, out: &mut Diagnosis) {
    let mut brokers = BTreeMap::<_, BTreeSet<String>>::new();
    for (id, host) in &found.hosts {
        for setting in &host.report.ineffective_settings {
            brokers.entry(setting).or_default().insert(id.to_string());
        }
    }
    for ((why, fix), ids) in brokers {
        out.add(Settings, "ineffective-setting", format!("on broker {}, {why}", some_of(&ids)), fix);
    }
}

fn histories(found: &Examination, out: &mut Diagnosis) {
    if let Some((problem, fix)) =
        conditions::other_histories(found.hosts.values().map(|it| &it.report.storage))
    {
        out.add(Cluster, "other-history", problem, fix);
    }
    let damage = found.hosts.values().flat_map(|it| &it.report.scrub).flat_map(|it| &it.damage);
    for problem in BTreeSet::from_iter(damage.filter(|it| it.starts_with(STATES_DIFFER))) {
        let fix = "stop the node that differs from most others; run milena cluster recover --rejoin DIR, and start it";
        out.add(Cluster, "states-differ", problem.clone(), fix);
    }
    for event in found.events.iter().filter(|it| it.kind == "rollback") {
        let problem = format!("{}: {}", event.message, event.cause.as_deref().unwrap_or_default());
        let fix = "check the latest changes of topics, users and offsets; milena cluster events --kind rollback names \
                   the folder with the former state";
        out.add(Cluster, "rolled-back", problem, fix);
    }
}

fn last_hour(found: &Examination, out: &mut Diagnosis) {
    let (mut deaths, mut slow) = (BTreeMap::<_, usize>::new(), BTreeMap::<_, usize>::new());
    for event in &found.events {
        match (event.kind.as_str(), event.details.get("node")) {
            ("fencing", Some(dead)) => *deaths.entry((dead, event.node)).or_default() += 1,
            ("slow-request", _) => *slow.entry(event.node).or_default() += 1,
            _ => {}
        }
    }
    let unsteady: BTreeMap<_, _> = deaths
        .into_iter()
        .filter(|(_, count)| *count >= DEATHS)
        .map(|((id, _), count)| (id, count))
        .collect();
    for (id, count) in unsteady {
        let problem = format!("node {id} was found dead {count} times in the last hour");
        let fix = "milena cluster events --kind fencing,node; if its machine pauses, broker.session.timeout.ms=3000";
        out.add(Network, "unsteady-node", problem, fix);
    }
    for (id, count) in slow.into_iter().filter(|(_, count)| *count >= SLOW_REQUESTS) {
        let problem = format!("broker {id} had at least {count} slow requests in the last hour");
        out.add(
            Cluster,
            "slow-requests",
            problem,
            "milena cluster events --kind slow-request shows where the time went",
        );
    }
}
