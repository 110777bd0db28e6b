//! RemoveRaftVoter (81), version 0: makes a voter of the Raft groups an observer (KIP-853). It continues as a broker,
//! or can return as one, even with an empty directory. UnregisterBroker removes a broker that will not return.

use std::sync::Arc;

use milena_cluster::{Cluster, Explained};
use milena_metadata::BrokerId;
use milena_peer::message::change_members_request::Change;
use milena_wire::ErrorCode;
use milena_wire::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use super::add_raft_voter::{change_voters, check_cluster, key, node};
use crate::api::context::Context;

pub(crate) async fn answer(
    context: Context<Arc<Cluster>>,
    request: RemoveRaftVoterRequest,
) -> RemoveRaftVoterResponse {
    let error = remove(&context, &request).await.err();
    RemoveRaftVoterResponse {
        error_code: error.as_ref().map_or(ErrorCode::None, |error| error.code).code(),
        error_message: error.map(|error| error.message.into()),
        ..Default::default()
    }
}

async fn remove(context: &Context<Arc<Cluster>>, request: &RemoveRaftVoterRequest) -> Result<(), Explained> {
    let cluster = &context.parts;
    check_cluster(cluster, request.cluster_id.as_deref())?;
    let node = node(request.voter_id)?;
    let image = cluster.view.image().clone();
    let directory =
        image.broker(BrokerId(request.voter_id)).and_then(|broker| broker.log_dirs.first().copied());
    let is_another = directory.is_some_and(|directory| directory != request.voter_directory_id);
    // The node may vote in only one group: with dedicated controllers brokers do, and so does a node whose removal from
    // the second group failed.
    if is_another || cluster.members.votes(node).await == [false, false] {
        let key = key(request.voter_id, request.voter_directory_id);
        let message = format!("Cannot remove voter {key}: it is not part of the set of voters.");
        return Err(Explained::new(ErrorCode::VoterNotFound, message));
    }
    change_voters(context, &Change::RemoveVoter(node.0), format!("voter removed: {node}")).await
}
