//! Metrics of connections to other nodes.

use milena_cluster::Members;
use milena_peer::security::Mode;

use super::exposition::{Kind, Page};

pub(super) fn render(page: &mut Page, members: &Members) {
    let Some(peers) = &members.peers else { return };
    let (mode, plain) = (peers.security().mode(), peers.security().plain_links());
    let help = "1 for the way in which this broker connects to others.";
    page.family("milena_peer_security", Kind::Gauge, help).sample(&[("mode", &mode)], 1);
    let help = "1 if connections from here to that node are protected.";
    let mut family = page.family("milena_peer_connection_protected", Kind::Gauge, help);
    for node in members.addresses.all().into_keys() {
        let is_protected = mode >= Mode::Prefer && !plain.contains(&node);
        family.sample(&[("node", &node)], u8::from(is_protected));
    }
}
