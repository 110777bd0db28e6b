//! Finds the full brokers that must lead all the same. Only a leader uploads, and only an upload makes room in a tiered
//! partition, so one whose eligible replicas are all fenced as full would stay offline for ever. Pure.

use std::collections::{BTreeMap, BTreeSet};

use milena_metadata::decide::tiers;
use milena_metadata::{BrokerId, Image};
use milena_peer::liveness::PeerHealth;

/// The brokers that are not fenced for their full disks.
///
/// A broker that shares an ISR with one that has room is fenced first, which hands those partitions over. Their leaders
/// do not take it back while it is full.
pub(crate) fn needed(image: &Image, health: &BTreeMap<BrokerId, PeerHealth>) -> BTreeSet<BrokerId> {
    let is_full = |id: &BrokerId| health.get(id).is_some_and(|it| it.saying.disk_full);
    let (mut needed, mut replaceable) = (BTreeSet::new(), BTreeSet::new());
    if !health.keys().any(is_full) {
        return needed;
    }
    for topic in image.topics() {
        let is_tiered = tiers::is_tiered(image, &topic.name);
        for (_, it) in topic.iter() {
            if it.leader.is_some() && !it.isr.iter().all(is_full) {
                replaceable.extend(it.isr.iter().copied());
            } else if is_tiered {
                needed
                    .extend(it.isr.iter().chain(&it.elr).chain(&it.last_known_elr).copied().filter(is_full));
            }
        }
    }
    &needed - &replaceable
}
