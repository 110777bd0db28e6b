//! AddRaftVoter (80), versions 0 and 1: makes a broker a voter of both Raft groups (KIP-853). Before, it is an
//! observer, like every broker that does not vote. Version 1 can request a response before the change is committed
//! (KIP-1186); Milena responds afterwards in any case.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::{Cluster, Explained};
use milena_metadata::BrokerId;
use milena_peer::message::Peer;
use milena_peer::message::change_members_request::Change;
use milena_quorum::NodeId;
use milena_server_common::audit::Line;
use milena_wire::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};
use milena_wire::{ErrorCode, Uuid};

use crate::api::context::Context;

pub(crate) async fn answer(
    context: Context<Arc<Cluster>>,
    request: AddRaftVoterRequest,
) -> AddRaftVoterResponse {
    let outcome = add(&context, &request).await;
    let error = outcome.err();
    AddRaftVoterResponse {
        error_code: error.as_ref().map_or(ErrorCode::None, |error| error.code).code(),
        error_message: error.map(|error| error.message.into()),
        ..Default::default()
    }
}

/// Changes the voters, and writes `what` to the audit log.
pub(super) async fn change_voters(
    context: &Context<Arc<Cluster>>,
    change: &Change,
    what: String,
) -> Result<(), Explained> {
    let voters = Vec::from_iter(context.parts.cluster_raft.status().voters.iter().map(|it| it.0));
    let audited = context.actor().begin([Line::new(what).before(format!("{voters:?}"))]);
    context.parts.members.change(change).await?;
    audited.end(true);
    Ok(())
}

async fn add(context: &Context<Arc<Cluster>>, request: &AddRaftVoterRequest) -> Result<(), Explained> {
    let cluster = &context.parts;
    check_cluster(cluster, request.cluster_id.as_deref())?;
    let node = node(request.voter_id)?;
    let key = key(request.voter_id, request.voter_directory_id);
    let image = cluster.view.image().clone();
    let [on_metadata, on_groups] = cluster.members.votes(node).await;
    // With dedicated controllers, brokers vote only in the group `coordination`.
    if on_metadata && (on_groups || image.controllers().next().is_some()) {
        let message = format!("The voter id for {key} is already part of the set of voters.");
        return Err(Explained::new(ErrorCode::DuplicateVoter, message));
    }
    let broker = image.broker(BrokerId(request.voter_id));
    let directory = broker.and_then(|broker| broker.log_dirs.first().copied());
    if let Some(directory) = directory.filter(|it| *it != request.voter_directory_id) {
        let message = format!("Broker {} is registered with directory id {directory}.", request.voter_id);
        return Err(Explained::new(ErrorCode::InvalidVoterKey, message));
    }
    if broker.is_some_and(|broker| broker.broker_only) {
        return Err(Explained::new(ErrorCode::InvalidRequest, not_a_controller(&key)));
    }
    // The address where the broker registered for other brokers takes precedence: Kafka's tools send the controller
    // listener instead.
    let controller = image.controller(BrokerId(request.voter_id)).map(|it| &it.peer_address);
    let registered = broker
        .map(|broker| &broker.peer_address)
        .or(controller)
        .cloned()
        .filter(|address| !address.is_empty());
    let given = request.listeners.first();
    let given = given.map(|it| milena_config::quorum::join_address(&it.host, it.port));
    let Some(address) = registered.or(given) else {
        let message = format!("No address is known at which {key} can be reached.");
        return Err(Explained::new(ErrorCode::InvalidRequest, message));
    };
    let change = Change::AddVoter(Peer { node: node.0, address });
    let max_wait = Duration::from_millis(request.timeout_ms.max(0) as u64);
    match tokio::time::timeout(max_wait, change_voters(context, &change, format!("voter added: {node}")))
        .await
    {
        Ok(changed) => changed,
        Err(_) => Err(Explained::new(
            ErrorCode::RequestTimedOut,
            "the new voter has not caught up within the time-out",
        )),
    }
}

/// Error message for a node that was not started as a controller. Apache Kafka uses the same code for a node that
/// cannot vote.
fn not_a_controller(key: &str) -> String {
    format!(
        "Aborted add voter operation for {key} since its process.roles is broker. Restart it with \
         process.roles=broker,controller and a listener named in controller.listener.names, then add it again."
    )
}

/// Refuses a request for another cluster. Without a cluster id the request is valid for any.
pub(crate) fn check_cluster(cluster: &Cluster, asked: Option<&str>) -> Result<(), Explained> {
    let image = cluster.view.image();
    let ours = image.cluster_id().unwrap_or_default();
    match asked {
        Some(asked) if asked != ours => {
            let message = format!("The cluster id is {ours}, not {asked}.");
            Err(Explained::new(ErrorCode::InconsistentClusterId, message))
        }
        _ => Ok(()),
    }
}

/// The node id of a voter.
pub(crate) fn node(voter_id: i32) -> Result<NodeId, Explained> {
    let refused =
        |_| Explained::new(ErrorCode::InvalidRequest, format!("Invalid negative voter id {voter_id}."));
    u64::try_from(voter_id).map(NodeId).map_err(refused)
}

/// Formats a voter like Apache Kafka.
pub(crate) fn key(id: i32, directory: Uuid) -> String {
    format!("(id={id}, directoryId={directory})")
}
