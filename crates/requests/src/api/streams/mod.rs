//! APIs for streams groups (KIP-1071). Their offsets are those of consumer groups.

mod internal_topics;
pub(crate) mod streams_group_describe;
pub(crate) mod streams_group_heartbeat;
pub(crate) mod streams_group_topology_description_update;
pub(crate) mod topology;

use std::sync::Arc;

use milena_cluster::Cluster;
use milena_coordinators::groups::Coordination;
use milena_group::{GroupType, HeartbeatRefused};
use milena_metadata::records::STREAMS_VERSION;
use milena_wire::Text;

use crate::api::groups::consumer_group_heartbeat::check_protocol;

type Parts = (Coordination, Arc<Cluster>);

/// Refuses as Apache Kafka does with `streams.version` at 0.
fn check_enabled(cluster: &Cluster) -> Result<(), HeartbeatRefused> {
    check_protocol(&cluster.view, &cluster.settings, GroupType::Streams, STREAMS_VERSION)
}

fn strings(texts: &[Text]) -> Vec<String> {
    texts.iter().map(Text::to_string).collect()
}

fn texts(strings: Vec<String>) -> Vec<Text> {
    strings.into_iter().map(Text::from).collect()
}
