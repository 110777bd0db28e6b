//! This node's part in each Raft group, and the bytes between zones.

use milena_cluster::Members;
use milena_cluster::raft_leadership::is_followed;
use milena_requests::api::services::Services;

use crate::http::exposition::{Kind, Page};

pub(in crate::http) fn raft_groups(page: &mut Page, members: &Members) {
    let groups = members.formed();
    let help = "1 if this node leads the Raft group and a majority follows it, else 0.";
    let mut family = page.family("milena_raft_group_leader", Kind::Gauge, help);
    for group in &groups {
        family.sample(&[("group", &group.id().name())], u8::from(is_followed(group)));
    }
    let mut family = page.family("milena_raft_group_voter", Kind::Gauge, "1 if it votes there, else 0.");
    for group in &groups {
        family.sample(
            &[("group", &group.id().name())],
            u8::from(group.status().voters.contains(&group.node_id())),
        );
    }
}

pub(super) fn traffic(page: &mut Page, services: &Services) {
    let Some(own) = services.cluster.view.rack(services.cluster.broker_id) else { return };
    let help = "Bytes of record batches from producers, to consumers and to followers, by zone.";
    let mut family = page.family("milena_zone_bytes_total", Kind::Counter, help);
    for (other, bytes) in services.partitions.zone_traffic.all() {
        for (kind, from, to, counter) in [
            ("produce", &other, &own, &bytes.produced),
            ("fetch", &own, &other, &bytes.fetched),
            ("replication", &own, &other, &bytes.replicated),
        ] {
            family.sample(&[("kind", &kind), ("from", from), ("to", to)], counter.get());
        }
    }
}
