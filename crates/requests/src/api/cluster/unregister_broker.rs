//! UnregisterBroker (64), version 0: removes the registration of a broker that will not return (KIP-631). Its replicas
//! stay assigned to it until they are reassigned.
//!
//! Apache Kafka also accepts a running broker, which then registers again. In Milena it would not, so it must be
//! stopped first.

use std::sync::Arc;

use milena_cluster::{Cluster, Explained};
use milena_metadata::BrokerId;
use milena_metadata::decide::brokers;
use milena_peer::message::change_members_request::Change;
use milena_quorum::NodeId;
use milena_wire::ErrorCode;
use milena_wire::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use tracing::warn;

use crate::api::context::Context;

/// Longest wait until other brokers have applied the change. The request has no time-out.
pub(super) const TIMEOUT_MS: i32 = 30_000;

pub(crate) async fn answer(
    context: Context<Arc<Cluster>>,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let cluster = &context.parts;
    let error = unregister(cluster, BrokerId(request.broker_id)).await.err();
    UnregisterBrokerResponse {
        error_code: error.as_ref().map_or(ErrorCode::None, |error| error.code).code(),
        error_message: error.map(|error| error.message.into()),
        ..Default::default()
    }
}

async fn unregister(cluster: &Cluster, id: BrokerId) -> Result<(), Explained> {
    let refuse = |message| Err(Explained::new(ErrorCode::InvalidRequest, message));
    if cluster.view.image().broker(id).is_some_and(|broker| !broker.fenced) {
        return refuse(format!("Broker {id} is running; stop it before it is unregistered."));
    }
    let node = NodeId(id.0.max(0) as u64);
    if cluster.cluster_raft.status().voters.contains(&node) {
        return refuse(format!(
            "Broker {id} is a voter of the metadata quorum; remove it from the voters first."
        ));
    }
    // A node that the cluster could never call has no registration.
    let is_registered = cluster.committed.image().directory_of(id).is_some();
    if id.0 >= 0 && !is_registered && cluster.cluster_raft.status().learners.contains(&node) {
        return Ok(cluster.members.change(&Change::Remove(node.0)).await?);
    }
    let settings = cluster.settings().clone();
    cluster.change(TIMEOUT_MS, |image| brokers::unregister(image, &settings, id)).await?;
    // The quorum no longer has to keep log entries for it.
    if let Err(error) = cluster.members.change(&Change::Remove(node.0)).await {
        warn!(broker = id.0, %error, "unregistered broker is still an observer of the quorum");
    }
    Ok(())
}
