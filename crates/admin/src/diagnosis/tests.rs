use milena_reports::zones::{RaftGroup, ZoneReport};
use milena_reports::{DISK_FULL_EVENT, DirReport, HostReport, TimelineEvent};
use milena_wire::Uuid;

use super::examination::{Examination, ExaminedHost};
use crate::cluster::{Broker, Quorum, QuorumMember};
use crate::configs::{Entry, Source};
use crate::topics::{PartitionDescription, TopicDescription};

/// Three brokers and the topic `t`.
fn healthy() -> Examination {
    let mut found = Examination::default();
    for id in 1..=3 {
        found.members.brokers.push(Broker { id, host: "h".to_owned(), port: 1, rack: None, fenced: false });
        let dirs = vec![DirReport { total_bytes: Some(100), free_bytes: Some(10), ..Default::default() }];
        let report = HostReport {
            open_files_limit: Some(4_096),
            memory_limit_bytes: Some(100),
            dirs,
            ..Default::default()
        };
        found.hosts.insert(id, ExaminedHost { report, answered_ms: 500, ..Default::default() });
        found.broker_settings.insert(id, setting("max.connections", "10"));
    }
    let voters = (1..=3).map(|id| QuorumMember { id, log_end: 1, last_fetch_ms: 9_000 }).collect();
    found.quorum =
        Some(Quorum { leader: Some(1), epoch: 1, high_watermark: 1, voters, observers: Vec::new() });
    let (replicas, isr) = (vec![1, 2], vec![1, 2]);
    let partitions = vec![PartitionDescription {
        index: 0,
        leader: Some(1),
        leader_epoch: None,
        replicas,
        isr,
        elr: None,
        last_known_elr: None,
    }];
    found.topics.push(TopicDescription { name: "t".to_owned(), id: Uuid::ZERO, internal: false, partitions });
    found
}

fn setting(name: &str, value: &str) -> Vec<Entry> {
    let (name, value) = (name.to_owned(), Some(value.to_owned()));
    vec![Entry {
        name,
        value,
        source: Source::TOPIC,
        read_only: false,
        sensitive: false,
        synonyms: Vec::new(),
        documentation: None,
    }]
}

fn host(found: &mut Examination) -> &mut HostReport {
    &mut found.hosts.get_mut(&2).unwrap().report
}

fn racks(found: &mut Examination, racks: &str) {
    found.members.brokers.iter_mut().zip(racks.chars()).for_each(|(it, rack)| it.rack = Some(rack.into()));
}

fn set_aside(found: &mut Examination, file: &str) {
    found.hosts.get_mut(&2).unwrap().report.storage.files_aside.push(("t".into(), 0, file.into()));
}

fn events(kind: &str, count: usize) -> Vec<TimelineEvent> {
    let details = [("node".to_owned(), "2".to_owned())].into();
    vec![TimelineEvent { kind: kind.to_owned(), details, ..Default::default() }; count]
}

#[test]
fn each_fault_has_its_finding_and_no_other() {
    type Damage = fn(&mut Examination);
    let cases: &[(&str, Damage)] = &[
        ("", |_| ()),
        ("open-files", |it| host(it).open_files_limit = Some(1_024)),
        ("open-files", |it| host(it).open_files = Some(4_000)),
        ("memory", |it| host(it).resident_bytes = Some(91)),
        ("swap", |it| host(it).swapped_bytes = Some(1 << 30)),
        ("old-process", |it| host(it).binary_replaced = true),
        ("", |it| host(it).time_ms = 1_500),
        ("clocks", |it| host(it).time_ms = 1_501),
        ("releases", |it| host(it).release = "9".to_owned()),
        ("failed-directory", |it| host(it).dirs[0].failed = true),
        ("disk-space", |it| host(it).dirs[0].free_bytes = Some(9)),
        ("disk-space", |it| host(it).dirs[0].level = 1),
        ("stray-logs", |it| host(it).dirs[0].stray_bytes = vec![5]),
        ("late-transaction", |it| host(it).storage.progress.late_transactions = vec!["t-0".to_owned()]),
        ("unwritable", |it| {
            it.hosts.get_mut(&2).unwrap().report.storage.write_faults.push(Default::default())
        }),
        ("disk-stood-still", |it| {
            it.hosts.get_mut(&2).unwrap().report.storage.standstills_ms.push(("/d".into(), vec![14_000; 2]))
        }),
        ("retention-delayed", |it| {
            it.hosts.get_mut(&2).unwrap().report.storage.clock_delay_ms = Some((90_000, 60_000))
        }),
        ("records-set-aside", |it| set_aside(it, "0.1.lost")),
        ("", |it| set_aside(it, "0.1.diverged")),
        ("disk-standstill", |it| host(it).dirs[0].standstill_ms = 6_000),
        ("file-system", |it| host(it).dirs[0].file_system = Some("tmpfs".to_owned())),
        ("dead-letters", |it| host(it).dead_letter_failures = vec![Default::default(); 2]),
        ("connections", |it| host(it).connections = 10),
        ("certificate", |it| host(it).certificate_seconds = [("SSL".to_owned(), -1)].into()),
        ("", |it| host(it).certificate_seconds = [("SSL".to_owned(), 14 * 86_400)].into()),
        ("refused-certificate", |it| host(it).refused_certificates = [Default::default()].into()),
        ("lacking-listener", |it| host(it).listener_faults = [Default::default()].into()),
        ("advertised-address", |it| it.misadvertised = [(1, String::new())].into()),
        ("fenced-broker", |it| it.members.brokers[2].fenced = true),
        ("no-controller", |it| it.quorum.as_mut().unwrap().leader = None),
        ("silent-voter", |it| it.quorum.as_mut().unwrap().voters[2].last_fetch_ms = 0),
        ("voters", |it| it.quorum.iter_mut().for_each(|it| it.observers = it.voters.split_off(1))),
        ("offline", |it| it.topics[0].partitions[0].leader = None),
        ("under-replicated", |it| it.topics[0].partitions[0].isr = vec![1]),
        ("single-replica", |it| it.topics[0].partitions[0].replicas = vec![1]),
        ("min-isr", |it| _ = it.topic_settings.insert("t".into(), setting("min.insync.replicas", "2"))),
        ("unclean-election", |it| {
            _ = it.topic_settings.insert("t".into(), setting("unclean.leader.election.enable", "true"))
        }),
        ("different-settings", |it| host(it).different_settings = [Default::default()].into()),
        ("", |it| racks(it, "abb")),
        ("one-rack", |it| racks(it, "aab")),
        ("missing-rack", |it| racks(it, "ab")),
        ("", |it| it.events = events("fencing", 2)),
        ("unsteady-node", |it| it.events = events("fencing", 3)),
        ("", |it| it.events = events("disk", 1)),
        ("disk-was-full", |it| {
            it.events =
                vec![TimelineEvent { node: 2, message: DISK_FULL_EVENT.to_owned(), ..Default::default() }]
        }),
        ("slow-requests", |it| it.events = events("slow-request", 30)),
    ];
    for (at, (want, damage)) in cases.iter().enumerate() {
        let mut found = healthy();
        damage(&mut found);
        let checks: Vec<_> = super::of(&found).findings.iter().map(|it| it.check).collect();
        assert_eq!(checks.join(","), *want, "case {at}");
    }
}

#[test]
fn only_copies_that_are_not_flushed_get_a_note_and_no_finding() {
    let note = "broker 2 has the only copies of topics, and a loss of power takes their latest acknowledged records: t";
    for (replicas, caching, flush_messages, want) in [
        (vec![2], Some("true"), "9223372036854775807", vec![note]),
        (vec![2], Some("TRUE"), "2", vec![note]),
        (vec![2], Some("true"), "1", vec![]),
        (vec![2], Some("false"), "2", vec![]),
        (vec![2], None, "9223372036854775807", vec![]),
        (vec![1, 2], Some("true"), "9223372036854775807", vec![]),
    ] {
        let mut found = healthy();
        found.members.brokers.truncate(2);
        let mut settings = setting("flush.messages", flush_messages);
        settings.extend(caching.into_iter().flat_map(|it| setting("milena.write.caching", it)));
        found.topic_settings.insert("t".into(), settings);
        found.topics[0].partitions[0].replicas = replicas.clone();
        let notes = Vec::from_iter(super::notes(&found).into_iter().map(|it| it.note));
        assert_eq!(notes, want, "replicas={replicas:?} caching={caching:?} flush.messages={flush_messages}");
        assert_eq!(super::of(&found).findings.len(), 0);
    }
}

#[test]
fn loss_of_each_zone_is_judged_and_unknown_zones_are_named() {
    let stops = |zone: char, voters: &str| {
        format!(
            "without zone {zone}, all writes and elections stop: the Raft group cluster keeps only 1 of its voters {voters}"
        )
    };
    let unknown = |text: &str| vec![format!("the zone of node {text}")];
    for (voters, silent, want) in [
        ([1, 2, 3], None, vec![]),
        ([1, 2, 4], None, vec![stops('a', "1, 2, 4")]),
        ([1, 2, 3], Some(3), vec![stops('a', "1, 2, 3"), stops('b', "1, 2, 3")]),
        ([1, 2, 5], None, unknown("5: set its broker.rack")),
        ([1, 2, 6], None, unknown("6: it does not answer, or runs an earlier release")),
    ] {
        let (mut found, mut report) = (healthy(), ZoneReport::default());
        racks(&mut found, "abc");
        report.controller_racks = [(4, Some("a".to_owned())), (5, None)].into();
        report.groups.push(RaftGroup::new("cluster".into(), Some(1), voters.into(), Vec::from_iter(silent)));
        let mut diagnosis = super::of(&found);
        diagnosis.check_zones(&found, &Ok(Some(report)));
        assert_eq!(
            Vec::from_iter(diagnosis.findings.into_iter().map(|it| it.problem).chain(diagnosis.unchecked)),
            want
        );
    }
}
