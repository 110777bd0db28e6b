//! Collects facts about this process and its machine. `milena doctor` judges them.

use std::sync::Arc;

use milena_cluster::liveness::broker;
use milena_cluster::peer_security;
use milena_config::{budgets, own};
use milena_listeners::peer::credentials::NodeProof;
use milena_listeners::peer::node_port::must_be_closed;
use milena_metadata::decide::broker_files::{self, Difference};
use milena_metadata::decide::omitted;
use milena_metadata::{Image, ListenerFaultKind};
use milena_peer::security::Mode;
use milena_replica_manager::spare_space::SpareSpace;
use milena_reports::verification::{STATES_DIFFER, ScrubReport};
use milena_reports::words::some_of;
use milena_reports::{DirReport, HostReport, ListenerFinding, StorageReport};
use milena_requests::api::services::Services;
use milena_server_common::events::log_lines;
use milena_server_common::{clock, platform};
use rustix::process::{Resource, getrlimit};

use super::http::readiness::Readiness;

pub(crate) fn report(services: &Services, offsets_after_end: Vec<(String, String)>) -> HostReport {
    let (mut answer, clock) = (host(services), clock::for_ages());
    answer.storage.write_faults = services.data_dirs.write_faults(&services.partitions);
    answer.storage.clock_delay_ms = (clock.behind_ms > 0).then_some((clock.behind_ms, clock.left_ms));
    for dir in services.data_dirs.all() {
        let lengths = dir.health().standstills().iter().map(|it| it.as_millis() as u64).collect();
        answer.storage.standstills_ms.push((dir.root().display().to_string(), lengths));
        // An append that hangs on the disk holds the lock of its log.
        if dir.health().seen().is_none_or(|it| it.standstill.as_millis() < 100) {
            let spare = SpareSpace::of(dir, &services.partitions);
            answer.storage.spare_bytes.push((
                dir.root().display().to_string(),
                spare.uploaded,
                spare.deleted,
            ));
        }
    }
    for replica in services.partitions.visible() {
        let files = replica.files_aside().into_iter().map(|it| it.display().to_string());
        answer.storage.files_aside.extend(files.map(|it| (replica.topic.to_string(), replica.index, it)));
    }
    for topic in services.partitions.view().image().topics() {
        let assigned = topic.iter().filter(|(_, it)| it.replicas.contains(&services.cluster.broker_id));
        let closed = assigned.filter(|(index, _)| services.partitions.get(topic.id, *index).is_none());
        answer.storage.closed_logs.extend(closed.map(|(index, _)| (topic.name.to_string(), index)));
    }
    answer.scrub.get_or_insert_default().damage.extend(closed_leaders(services, &answer.storage));
    answer.tokens.key_faults = services.tokens.iter().filter_map(|it| it.key_fault()).collect();
    answer.tokens.ignores_groups = services.access.ignores_groups();
    let image = Arc::clone(&services.cluster.view.image());
    answer.tokens.denied_group =
        image.acls().iter().find(|it| it.denies_group()).map(|it| it.principal.to_string());
    let faults = image.listener_faults(services.cluster.broker_id).into_iter();
    answer.listener_faults = Vec::from_iter(faults.map(|it| ListenerFinding {
        problem: format!("{it}, so clients may not reach what it leads"),
        shares_address: matches!(it.kind, ListenerFaultKind::SharedAddress { .. }),
        shuts_clients_out: it.shuts_clients_out(),
    }));
    let differences = broker_files::differences(&image);
    answer.different_settings =
        differences.iter().map(|it| (it.name.to_owned(), describe(it, &image))).collect();
    answer.first_user = image.acls().first_user().map(|it| it.name().to_owned());
    answer.storage.progress = crate::progress::report(services);
    answer.storage.offsets_after_end = offsets_after_end;
    answer.storage.omitted_settings = Vec::from_iter(omitted::all(&image).into_iter().filter_map(|it| {
        Some((
            image.topic_by_id(it.topic)?.name.to_string(),
            format!("{}={}", it.name, it.value),
            it.until_ms,
        ))
    }));
    answer.storage.dropped_log_lines = log_lines::dropped_lately();
    answer
}

/// The problem, and what to do.
fn describe(difference: &Difference, image: &Image) -> (String, String) {
    let Difference { name, values, in_force } = difference;
    let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "unset".to_owned());
    let each =
        Vec::from_iter(values.iter().map(|(value, ids)| format!("{} on {}", text(value), some_of(ids))));
    let mut problem = format!("{name} differs between brokers: {}", each.join("; "));
    let advised = difference.advised();
    let mut fix = advised.map_or(format!("remove {name}"), |it| format!("{name}={it}")) + " on every broker";
    if let Some(in_force) = in_force {
        let stated = in_force
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .reduce(|all, it| format!("{all} and {it}"));
        problem += &format!("; until they agree, all keep {}", stated.as_deref().unwrap_or("the default"));
        // Removing only this one could leave the default in place of a related setting.
        if let Some(stated) = stated {
            let without =
                if in_force.contains_key(*name) { String::new() } else { format!(", without {name}") };
            fix = format!("{stated} on every broker{without}");
        }
        fix += ", unless you are changing it";
    }
    let others = values.iter().filter(|it| it.0.as_deref() != advised).flat_map(|it| it.1);
    let mut absent = others.filter(|id| image.broker(**id).is_some_and(|it| it.fenced));
    fix.extend(
        absent.next().map(|id| format!("; if broker {id} will not return, milena cluster replace {id}")),
    );
    (problem, fix)
}

/// A partition's only replica stays its leader when the log is too damaged to open, so the metadata shows no fault.
fn closed_leaders(services: &Services, storage: &StorageReport) -> Vec<String> {
    // Not the view: the logs of a deleted topic are closed before that changes.
    let image = services.cluster.committed.image();
    let describe = |(topic, index): &(String, i32)| {
        let (partition, name) = (image.topic(topic)?.partition(*index)?, format!("{topic}-{index}"));
        let is_unwritable = storage.write_faults.iter().any(|it| it.partition.as_ref() == Some(&name));
        (partition.leader == Some(services.cluster.broker_id) && !is_unwritable)
            .then(|| format!("{name} is offline: its log is not open; the broker's log says why"))
    };
    storage.closed_logs.iter().filter_map(describe).collect()
}

/// Those of the start, and those that an earlier release has stored.
fn ineffective_settings(services: &Services) -> Vec<(String, String)> {
    let (cluster, restart) =
        (&services.cluster, "correct the broker's file, environment or --set, and restart it");
    let at_start = cluster.settings().ineffective_at_start();
    let mut found = Vec::from_iter(at_start.into_iter().map(|why| (why, restart.to_owned())));
    for node in [String::new(), cluster.broker_id.to_string()] {
        let entity = if node.is_empty() { "default" } else { &node };
        let stored = cluster.view.image().overrides(&milena_metadata::Resource::Broker(node.clone()));
        for (name, text) in stored.iter() {
            // All at once, because a list that keeps one of them is refused.
            let void = Vec::from_iter(budgets::void_entries(name, text).map(|it| it.0)).join(",");
            let change = match void.is_empty() {
                true => format!("--unset {name}"),
                false => format!("--subtract '{name}={}'", void.replace('\'', r"'\''")),
            };
            let fix = format!("milena config alter broker {entity} {change}, and set what was meant");
            found.extend(own::why_ineffective(name, text, node.is_empty()).map(|why| (why, fix)));
        }
    }
    found
}

fn host(services: &Services) -> HostReport {
    let links = services.cluster.liveness.iter().flat_map(|it| it.beats().broken_links());
    let certificates = services.certificates.iter().map(|it| (it.listener.to_string(), it.seconds_left()));
    HostReport {
        release: env!("CARGO_PKG_VERSION").to_owned(),
        kernel: rustix::system::uname().release().to_string_lossy().into_owned(),
        time_ms: milena_peer::liveness::own_unix_ms(),
        up_ms: clock::monotonic_ms(),
        binary_replaced: platform::is_binary_replaced(),
        open_files: platform::open_descriptors().map(|open| open as u64),
        open_files_limit: getrlimit(Resource::Nofile).current,
        resident_bytes: platform::resident_bytes(),
        swapped_bytes: platform::swapped_bytes(),
        memory_limit_bytes: platform::memory_limit(),
        connections: services.meters.connections(),
        certificate_seconds: certificates.collect(),
        refused_certificates: services
            .certificates
            .iter()
            .filter_map(|it| Some((it.listener.clone(), it.refusal()?)))
            .collect(),
        node_port_open: is_node_port_open(services),
        stop: Some(Readiness::of(services).into_report()),
        dirs: dirs(services),
        scrub: Some(scrub(services)),
        broken_links: links.map(|(from, to)| [broker(from).0, broker(to).0]).collect(),
        dead_letter_failures: services.shares.dead_letter_failures(),
        stuck_keys: services.shares.stuck_keys(),
        kept_logs: services.shares.kept_logs(),
        ineffective_settings: ineffective_settings(services),
        ..HostReport::default()
    }
}

fn scrub(services: &Services) -> ScrubReport {
    let mut report = services.partitions.scrub_report();
    for group in services.cluster.members.formed() {
        for (node, leader) in group.differing_states() {
            report.damage.push(format!(
                "{STATES_DIFFER} {}: node {node} has another state than node {leader}",
                group.id()
            ));
        }
    }
    report
}

/// An operator who has set `milena.peer.security` has chosen what the port does.
fn is_node_port_open(services: &Services) -> bool {
    let cluster = &services.cluster;
    let Some(peers) = &cluster.members.peers else { return false };
    let (config, node) = (cluster.settings(), cluster.cluster_raft.node_id());
    let chosen =
        peer_security::of_cluster(&cluster.view.image(), node).or(config.peer_security().parse().ok());
    (peers.security().mode() != Mode::Require || NodeProof::is_public(&config))
        && chosen.is_none_or(|mode| mode == Mode::Require)
        && must_be_closed(&config)
}

fn dirs(services: &Services) -> Vec<DirReport> {
    let open = services.data_dirs.all().iter().map(|dir| {
        let (total_bytes, free_bytes) =
            dir.volume_bytes().map(|(total, free)| (total as u64, free as u64)).unzip();
        DirReport {
            path: dir.root().display().to_string(),
            file_system: platform::file_system_of(dir.root()),
            total_bytes,
            free_bytes,
            level: dir.health().level() as u8,
            standstill_ms: dir.health().seen().map_or(0, |seen| seen.standstill.as_millis() as u64),
            failed: dir.has_failed(),
            stray_bytes: dir
                .kept_strays()
                .iter()
                .filter(|it| !it.reason.is_temporary())
                .map(|it| it.stray.bytes)
                .collect(),
        }
    });
    let unusable = services.data_dirs.unusable().iter();
    open.chain(unusable.map(|path| DirReport {
        path: path.display().to_string(),
        failed: true,
        ..DirReport::default()
    }))
    .collect()
}
