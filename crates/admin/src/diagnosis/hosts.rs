//! Checks of each broker's process, disks and connections.

use std::collections::BTreeSet;

use milena_reports::verification::STATES_DIFFER;
use milena_reports::{
    DISK_FULL_EVENT, DirReport, HostReport, LONGEST_LOG_EVENT, StorageReport, TimelineEvent,
};

use super::examination::{Examination, value_of};
use super::findings::Area::{Disk, Host, Network, Settings};
use super::findings::Diagnosis;
use crate::{conditions, counted, some_of, time};

/// The minimum limit of open files that leaves enough for connections beside the segments.
const OPEN_FILES: u64 = 4_096;
/// From this percentage on, a limit counts as nearly reached.
const NEARLY_PERCENT: u64 = 90;
/// Swapped memory counts only above this size, because some pages are never used.
const SWAPPED_BYTES: u64 = 16 << 20;
const CLOCK_DIFFERENCE_MS: i64 = 1_000;
const STANDSTILL_MS: u64 = 5_000;
const CERTIFICATE_DAYS: i64 = 14;
/// Logs should be verified at least this often.
const VERIFIED_MS: i64 = 30 * 86_400_000;
const MORE_SPACE: &str = "a larger volume, or milena config alter topic TOPIC --set retention.bytes=BYTES, which deletes \
                          records; a tiered topic makes room by itself while its store works";

pub(super) fn check(found: &Examination, out: &mut Diagnosis) {
    for (id, host) in &found.hosts {
        process(*id, &host.report, out);
        host.report.dirs.iter().for_each(|dir| disk(*id, dir, &host.report.storage, out));
        storage(*id, &host.report.storage, out);
        was_full(found, *id, &host.report, out);
        unconfirmed_gaps(found, *id, out);
        scrub(*id, &host.report, out);
        let most = value_of(found.broker_settings.get(id), "max.connections").and_then(|it| it.parse().ok());
        listeners(*id, &host.report, most, out);
    }
    tokens(found, out);
    clocks(found, out);
    for problem in conditions::broken_links(found.hosts.values().map(|it| &it.report), |_| true) {
        out.add(
            Network,
            "broken-link",
            problem,
            "unless another finding has the cause, open the port for other nodes in the firewalls between them",
        );
    }
    for event in found.events.iter().filter(|it| it.message == LONGEST_LOG_EVENT) {
        let (when, partitions) =
            (time::rfc3339(event.time_ms), event.cause.as_deref().unwrap_or("see its log"));
        let problem = format!(
            "broker {} took over with the longest log at {when}; records that were not flushed may be gone: {partitions}",
            event.node
        );
        out.add(
            Disk,
            "lost-records",
            problem,
            "if these topics cache, or a broker ran 0.12.0: produce the records again, and reset groups that had read further",
        );
    }
    for problem in found.misadvertised.values() {
        out.add(Network, "advertised-address", problem.clone(), "advertised.listeners=NAME://HOST:PORT");
    }
}

/// Both numbers, if the first has nearly reached the second.
fn nearly(used: Option<u64>, limit: Option<u64>) -> Option<(u64, u64)> {
    used.zip(limit).filter(|(used, limit)| used.saturating_mul(100) > limit.saturating_mul(NEARLY_PERCENT))
}

fn process(id: i32, host: &HostReport, out: &mut Diagnosis) {
    let is_scarce = |limit: &u64| *limit < OPEN_FILES || nearly(host.open_files, Some(*limit)).is_some();
    if let Some(limit) = host.open_files_limit.filter(is_scarce) {
        let (open, more) = (host.open_files.unwrap_or(0), limit.saturating_mul(2).max(65_536));
        let problem =
            format!("broker {id} may open {limit} files and has {open} open; clients wait at the limit");
        out.add(
            Host,
            "open-files",
            problem,
            &format!("LimitNOFILE={more} in its unit, or docker run --ulimit nofile={more}"),
        );
    }
    if let Some((used, limit)) = nearly(host.resident_bytes, host.memory_limit_bytes) {
        let problem =
            format!("broker {id} uses {} of {} MiB of memory and may be killed", used >> 20, limit >> 20);
        let fix = format!(
            "more memory, or milena.request.memory.bytes={0} and milena.answer.memory.bytes={0}",
            limit / 16
        );
        out.add(Host, "memory", problem, &fix);
    }
    if let Some(bytes) = host.swapped_bytes.filter(|bytes| *bytes > SWAPPED_BYTES) {
        let problem =
            format!("{} MiB of broker {id} are swapped out; its pauses cause elections", bytes >> 20);
        out.add(Host, "swap", problem, "MemorySwapMax=0 in its unit, or sysctl vm.swappiness=1");
    }
    if host.binary_replaced {
        let problem =
            format!("the binary of broker {id} was replaced; it still runs release {}", host.release);
        out.add(Host, "old-process", problem, "systemctl restart milena, on one broker after the other");
    }
}

fn scrub(id: i32, host: &HostReport, out: &mut Diagnosis) {
    let Some(scrub) = &host.scrub else { return };
    for damage in scrub.damage.iter().filter(|it| !it.starts_with(STATES_DIFFER)) {
        let fix =
            "if a broker with another replica is down, start it; docs/runbook.md says what to do otherwise";
        out.add(Disk, "damage", format!("broker {id}: {damage}"), fix);
    }
    if scrub.repaired > 0 {
        let problem = format!(
            "broker {id} has repaired {} since its start",
            counted(scrub.repaired as usize, "damaged segment")
        );
        out.add(
            Disk,
            "repaired",
            problem,
            "check the device with smartctl and dmesg; milena cluster events --kind disk names the files",
        );
    }
    if scrub.verified_ms.map_or(host.up_ms, |at| host.time_ms - at) > VERIFIED_MS {
        let when = scrub
            .verified_ms
            .map_or("never verified".to_owned(), |at| format!("last verified at {}", time::rfc3339(at)));
        out.add(
            Disk,
            "not-verified",
            format!("the logs of broker {id} were {when}"),
            "milena cluster verify",
        );
    }
}

fn disk(id: i32, dir: &DirReport, storage: &StorageReport, out: &mut Diagnosis) {
    let name = format!("{} of broker {id}", dir.path);
    if dir.failed {
        let fix = "repair the disk or take it out of log.dirs, then restart the broker";
        return out.add(
            Disk,
            "failed-directory",
            format!("{name} has failed; its replicas are offline"),
            fix,
        );
    }
    let (total, free) = (dir.total_bytes.unwrap_or(0), dir.free_bytes.unwrap_or(0));
    let spare = storage.spare_bytes.iter().find(|it| it.0 == dir.path);
    let (uploaded, deleted) = spare.map_or((0, 0), |it| (it.1, it.2));
    // Uploaded segments leave without a loss.
    if dir.level > 0 || nearly(Some(total.saturating_sub(free + uploaded)), dir.total_bytes).is_some() {
        let problem =
            format!("{name} has {} of {} MiB free; a full disk refuses producers", free >> 20, total >> 20);
        let fix = match (uploaded >> 20, deleted >> 20) {
            (0, 0) => MORE_SPACE.to_owned(),
            (uploaded, deleted) => format!(
                "the broker first frees {uploaded} MiB of uploaded segments, then {deleted} MiB of deleted topics \
                 (milena topic list --deleted); beyond that, {MORE_SPACE}"
            ),
        };
        out.add(Disk, "disk-space", problem, &fix);
    }
    if !dir.stray_bytes.is_empty() {
        let (logs, bytes) =
            (counted(dir.stray_bytes.len(), "stray log"), dir.stray_bytes.iter().sum::<u64>());
        let problem = format!(
            "{name} keeps {logs} of {} MiB, perhaps with the last copy of records",
            bytes.div_ceil(1 << 20)
        );
        out.add(
            Disk,
            "stray-logs",
            problem,
            "the broker's log has the cause and the rm command for each: stray log kept",
        );
    }
    if dir.standstill_ms > STANDSTILL_MS {
        let problem = format!("{name} has finished no write for {} s", dir.standstill_ms / 1000);
        out.add(Disk, "disk-standstill", problem, "check the device with dmesg and iostat -x 1");
    }
    let (kind, danger) = match dir.file_system.as_deref() {
        Some(kind @ ("tmpfs" | "ramfs")) => (kind, "is lost when the machine restarts"),
        Some(kind @ ("nfs" | "nfs4" | "cifs" | "smb3")) => (kind, "stalls whenever the network does"),
        _ => return,
    };
    out.add(Disk, "file-system", format!("{name} is on {kind} and {danger}"), "log.dirs=DIR on XFS or ext4");
}

fn storage(id: i32, report: &StorageReport, out: &mut Diagnosis) {
    if let Some(problem) = conditions::write_faults(id, report) {
        let fix = "check that path with ls -ld, lsattr -d, df -i and quota, and the process with prlimit; the replicas \
                   return by themselves";
        out.add(Disk, "unwritable", problem, fix);
    }
    for stall in report.progress.stalls(id) {
        let fix = "look at the findings about network and disks, and at milena cluster events";
        out.add(super::findings::Area::Cluster, "stalled", stall.problem, fix);
    }
    if let Some(partitions) = milena_reports::words::listed(&report.progress.late_transactions) {
        let problem = format!(
            "an open transaction has outlasted its time, and stops read_committed consumers in {partitions}"
        );
        let fix = "milena txn find-hanging --longer-than 0, and abort what it shows";
        out.add(super::findings::Area::Cluster, "late-transaction", problem, fix);
    }
    for (dir, lengths) in report.standstills_ms.iter().filter(|(_, it)| it.len() > 1) {
        let (count, seconds) = (lengths.len(), lengths.iter().sum::<u64>() / 1000);
        let problem =
            format!("{dir} of broker {id} has stood still {count} times lately, for {seconds} s in all");
        out.add(Disk, "disk-stood-still", problem, "check the device with dmesg and iostat -x 1");
    }
    if report.dropped_log_lines > 0 {
        let lines = counted(report.dropped_log_lines as usize, "line");
        let problem = format!("the log of broker {id} lacks {lines}, perhaps also of the audit log");
        out.add(
            Host,
            "log-lines-dropped",
            problem,
            "check the program or the disk that takes its standard output",
        );
    }
    if let Some((behind_ms, left_ms)) = report.clock_delay_ms {
        let [behind, left] = [behind_ms, left_ms].map(|ms| match (ms + 30_000) / 60_000 {
            minutes @ ..120 => format!("{minutes} min"),
            minutes => format!("{} h", minutes / 60),
        });
        let problem = format!(
            "broker {id} was off for {behind}, or its clock has jumped; for another {left} that time does not count \
             towards the age of records"
        );
        let fix = "if the clock is wrong, set it right; if it is right, wait, or restart the broker to end the delay";
        out.add(Host, "retention-delayed", problem, fix);
    }
}

/// A disk that has free space again, perhaps only because the balancer has taken replicas off it.
fn was_full(found: &Examination, id: i32, host: &HostReport, out: &mut Diagnosis) {
    let is_about_it = |it: &&TimelineEvent| it.node == id && it.message == DISK_FULL_EVENT;
    let has_space = host.dirs.iter().all(|dir| dir.level == 0);
    if let Some(event) = found.events.iter().rfind(is_about_it).filter(|_| has_space) {
        let when = time::rfc3339(event.time_ms);
        let problem =
            format!("a disk of broker {id} was full at {when} and refused producers; it has room again");
        out.add(Disk, "disk-was-full", problem, MORE_SPACE);
    }
}

/// Gaps that consumers skip, although a lost segment may have left them.
fn unconfirmed_gaps(found: &Examination, id: i32, out: &mut Diagnosis) {
    let details = found.events.iter().filter(|it| it.node == id).map(|it| &it.details);
    let gaps = details.filter(|it| it.get("unconfirmed").is_some_and(|it| it == "true"));
    let dirs = BTreeSet::from_iter(gaps.filter_map(|it| it.get("dir")));
    if !dirs.is_empty() {
        let problem = format!(
            "broker {id} may lack records in {}: segment-summary was lost, and no replica has confirmed the gaps",
            some_of(&dirs)
        );
        let fix = "milena cluster events --kind disk names the offsets; compare them with a backup";
        out.add(Disk, "unconfirmed-gap", problem, fix);
    }
}

fn tokens(found: &Examination, out: &mut Diagnosis) {
    for (id, host) in &found.hosts {
        for fault in &host.report.tokens.key_faults {
            let fix = "let the broker reach the identity provider; it tries again by itself";
            out.add(Network, "token-keys", format!("on broker {id}, {fault}"), fix);
        }
    }
    let void = found.hosts.iter().find_map(|(id, it)| {
        Some((id, it.report.tokens.denied_group.as_ref()?, it.report.tokens.ignores_groups.as_ref()?))
    });
    if let Some((id, group, why)) = void {
        let (why, fix) = why.split_once("; ").unwrap_or((why, ""));
        out.add(
            Settings,
            "denied-group",
            format!("an ACL denies {group}, but broker {id} may let its members in: {why}"),
            fix,
        );
    }
}

fn listeners(id: i32, host: &HostReport, max_connections: Option<u64>, out: &mut Diagnosis) {
    if let Some((open, most)) = nearly(Some(host.connections), max_connections) {
        let problem = format!("broker {id} has {open} of {most} connections; further clients wait");
        out.add(
            Network,
            "connections",
            problem,
            &format!("milena config alter broker {id} --set max.connections={}", most * 2),
        );
    }
    if host.node_port_open {
        let problem = format!(
            "the port for other nodes of broker {id} is open to everyone, although the cluster is protected: not all \
             nodes recognise each other"
        );
        let fix = "milena.peer.secret=SECRET, the same on every node; restart one after the other";
        out.add(Network, "node-port-open", problem, fix);
    }
    for it in &host.listener_faults {
        let (check, fix) = match it.shares_address {
            true => ("shared-address", "give each broker an address of its own in advertised.listeners"),
            false => (
                "lacking-listener",
                "finish its removal from the other brokers, if that has begun; otherwise add it to this one",
            ),
        };
        // One broker answers for both if they share the address that this command uses.
        if out.findings.iter().all(|known| known.problem != it.problem) {
            out.add(Network, check, it.problem.clone(), fix);
        }
    }
    for (listener, why) in &host.refused_certificates {
        let problem =
            format!("listener {listener} on broker {id} has not taken its renewed certificate: {why}");
        out.add(Network, "refused-certificate", problem, "correct the file before the broker restarts");
    }
    for (listener, seconds) in &host.certificate_seconds {
        let when = match seconds.div_euclid(86_400) {
            ..0 => "has expired".to_owned(),
            days @ 0..CERTIFICATE_DAYS => format!("expires within {} days", days + 1),
            _ => continue,
        };
        let problem = format!("the certificate of listener {listener} on broker {id} {when}");
        out.add(
            Network,
            "certificate",
            problem,
            "replace the file of ssl.keystore.location; no restart is needed",
        );
    }
}

/// Reports only a difference that the time of the requests cannot explain.
fn clocks(found: &Examination, out: &mut Diagnosis) {
    let ahead = found.hosts.iter().map(|(id, it)| (it.report.time_ms - it.answered_ms, id)).max();
    let behind = found.hosts.iter().map(|(id, it)| (it.report.time_ms - it.asked_ms, id)).min();
    if let Some(((most_ms, ahead), (least_ms, behind))) = ahead.zip(behind)
        && most_ms - least_ms > CLOCK_DIFFERENCE_MS
    {
        let ms = most_ms - least_ms;
        let problem = format!(
            "the clock of broker {ahead} is {ms} ms ahead of broker {behind}; retention depends on it"
        );
        out.add(Host, "clocks", problem, "timedatectl set-ntp true, on both machines");
    }
}
