//! What OffsetFetch does about the named partitions in which a group has no commit.

use std::sync::Mutex;

use milena_coordinators::groups::{Coordination, Starts};
use milena_group::{PartitionSet, Refusal, TopicId};

use crate::api::context::Caller;

/// The partitions for which a member's connection has got no offset, with its group and generation. It gets none there
/// until the next rebalance, so that a program which asks what it has committed does not see its own start.
#[derive(Default)]
pub(crate) struct Unanswered(Mutex<(String, i32, PartitionSet)>);

/// Returns the partitions among `places` in which the client may get the start of a group without commits.
pub(super) async fn resolve(
    caller: &Caller,
    (coordination, starts): (&Coordination, &Starts),
    group: &str,
    mut places: Vec<(TopicId, i32)>,
) -> Result<PartitionSet, Refusal> {
    let host = format!("/{}", caller.session.peer.ip());
    let (client, unanswered) = ((&*caller.client_id, &*host), &caller.session.unanswered.0);
    let Some(generation) = coordination.known().generation_of(group, client) else {
        return starts.complete(group, &places).await.map(|()| PartitionSet::new());
    };
    {
        let mut unanswered = unanswered.lock().unwrap();
        if (&*unanswered.0, unanswered.1) != (group, generation) {
            *unanswered = (group.to_owned(), generation, PartitionSet::new());
        }
        places.retain(|it| !unanswered.2.contains(it));
    }
    starts.complete(group, &places).await?;
    let (known, absent): (Vec<_>, Vec<_>) = places
        .into_iter()
        .partition(|&(id, index)| coordination.known().position(group, id, index).is_some());
    if !absent.is_empty() {
        starts.follow(group, [client.0, client.1, caller.software()], &absent).await;
        unanswered.lock().unwrap().2.extend(absent);
    }
    Ok(known.into_iter().collect())
}
