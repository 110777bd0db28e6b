//! Asks dedicated controllers for their racks, which the metadata does not have.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use milena_metadata::{BrokerId, Image};
use milena_peer::Peers;

use crate::liveness::node;

/// Longest wait for the answer of a controller.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The `broker.rack` of each controller that answers. None is asked unless a broker has a rack.
pub async fn controller_racks(image: &Image, peers: Option<&Peers>) -> BTreeMap<BrokerId, Option<String>> {
    let Some(peers) = peers.filter(|_| image.brokers().any(|it| it.rack.is_some())) else {
        return BTreeMap::new();
    };
    let ids = Vec::from_iter(image.controllers().map(|it| it.id));
    let calls = Vec::from_iter(ids.iter().map(|id| peers.rack(node(*id), TIMEOUT)));
    let answers = join_all(calls).await;
    ids.into_iter().zip(answers).filter_map(|(id, rack)| Some((id, rack.ok()?))).collect()
}
