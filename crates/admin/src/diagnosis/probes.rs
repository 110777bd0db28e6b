//! Names slow names, lost long packets, narrow links and slow disks, by what the brokers measure.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_client::Client;
use milena_reports::ReportQuery;
use milena_reports::probes::{BULK_BYTES, Link, ProbeReport};

use super::examination::Examination;
use super::findings::Area::{Disk, Network};
use super::findings::Diagnosis;
use crate::reports;

/// Longer than all steps of a broker together.
const TIMEOUT: Duration = Duration::from_secs(15);
const SLOW_LOOK_UP_MS: u64 = 1_000;
const SLOW_SYNC_MS: u64 = 500;
/// Round trips that the bulk message needs on any new connection, until TCP sends at full speed.
const SLOW_START: u64 = 10;
/// The time of the bulk message at about 1.5 Mbit/s, which is too little for any cluster ..
const NARROW_MS: u64 = 1_500;
/// .. and at 40 Mbit/s, which explains a replica that is behind.
const BUSY_MS: u64 = 50;

impl Diagnosis {
    /// Has the brokers measure their links and disks, which takes seconds if these are slow.
    pub async fn probe(&mut self, client: &Client, found: &Examination) {
        let brokers = Vec::from_iter(found.hosts.keys().copied());
        let mut reports = BTreeMap::new();
        for (id, answer) in reports::ask_by(client, &brokers, &ReportQuery::Probes, TIMEOUT).await {
            match answer {
                Ok(report) => _ = reports.insert(id, report),
                // A broker of an earlier release is a finding of its own.
                Err(why) if why == reports::UNKNOWN_QUERY => {}
                Err(why) => self.unchecked.push(format!("links and disks of broker {id}: {why}")),
            }
        }
        self.check_probes(found, &reports);
    }

    fn check_probes(&mut self, found: &Examination, reports: &BTreeMap<i32, ProbeReport>) {
        for (from, report) in reports {
            if let Some(Link { address, look_up_ms, .. }) = report
                .links
                .iter()
                .filter(|it| it.look_up_ms >= SLOW_LOOK_UP_MS)
                .max_by_key(|it| it.look_up_ms)
            {
                let problem = format!(
                    "names are slow on broker {from}: the look-up of {address} takes {look_up_ms} ms or more"
                );
                self.add(Network, "slow-names", problem, "check each name server in its /etc/resolv.conf");
            }
            report.links.iter().for_each(|link| self.check_link(found, *from, link));
            for (dir, ms) in report.syncs_ms.iter().filter(|(_, ms)| *ms >= SLOW_SYNC_MS) {
                let problem = format!(
                    "the disk under {dir} of broker {from} is slow: a sync takes {ms} ms, and commits wait for it"
                );
                self.add(
                    Disk,
                    "slow-disk",
                    problem,
                    "check the device with iostat -x 1, and the limits of its volume",
                );
            }
        }
    }

    fn check_link(&mut self, found: &Examination, from: i32, link: &Link) {
        let name = format!("the link between node {from} and node {}", link.to);
        if link.loses_long_packets {
            let fix = "give all machines, switches and tunnels on its path one MTU; ping -M do -s 1472 HOST tests 1500";
            self.add(
                Network,
                "long-packets",
                format!("{name} loses long packets, while short ones arrive"),
                fix,
            );
        }
        let Some((round_trip_ms, bulk_ms)) = link.round_trip_ms.zip(link.bulk_ms) else { return };
        let mut led = found.topics.iter().flat_map(|it| &it.partitions).filter(|it| it.leader == Some(from));
        let is_behind = led.any(|it| it.replicas.contains(&link.to) && !it.isr.contains(&link.to));
        let distance_ms = link.distance_ms.unwrap_or(round_trip_ms);
        if bulk_ms >= SLOW_START * distance_ms + if is_behind { BUSY_MS } else { NARROW_MS } {
            // A queue and a detour look the same.
            let or =
                if bulk_ms < SLOW_START * round_trip_ms { ", or a longer route than before" } else { "" };
            let problem = format!(
                "{name} has too little bandwidth{or}: {} KiB there and back take {bulk_ms} ms or more, and a short \
                 message {round_trip_ms} ms ({distance_ms} ms at best)",
                BULK_BYTES >> 10
            );
            self.add(
                Network,
                "bandwidth",
                problem,
                "widen the link, or write less: compress, or set a producer quota",
            );
        }
    }
}
