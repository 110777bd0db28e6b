//! Membership in a share group: a task sends the heartbeats and publishes the assignment.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_wire::ErrorCode;
use milena_wire::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::PartitionId;
use super::session::Identity;
use crate::{Client, Error, Target};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// The member's partitions, or the error that ended its heartbeats.
type Assignment = Result<BTreeSet<PartitionId>, Error>;

pub(super) struct ShareMembership {
    client: Client,
    identity: Identity,
    assignment: watch::Receiver<Assignment>,
    heartbeats: JoinHandle<()>,
}

impl ShareMembership {
    pub fn join(client: Client, identity: Identity, topics: &[String]) -> Self {
        let (publisher, assignment) = watch::channel(Ok(BTreeSet::new()));
        // Every heartbeat names the topics. The coordinator then repeats the assignment, which repairs a lost response.
        let request = ShareGroupHeartbeatRequest {
            subscribed_topic_names: Some(topics.iter().map(Into::into).collect()),
            ..heartbeat(&identity, JOIN_EPOCH)
        };
        let sender = client.clone();
        let heartbeats = tokio::spawn(async move {
            let error = send_heartbeats(&sender, request, &publisher).await;
            publisher.send_modify(|it| *it = Err(error));
        });
        Self { client, identity, assignment, heartbeats }
    }

    pub fn assignment(&mut self) -> Assignment {
        self.assignment.borrow_and_update().clone()
    }

    /// Waits for an assignment that [`ShareMembership::assignment`] has not returned yet.
    pub async fn changed(&mut self) {
        // The channel closes only after it has published an error, which ends the caller's poll.
        let _ = self.assignment.changed().await;
    }

    /// Leaves, so that the other members need not wait for the session time-out.
    pub async fn leave(&mut self) -> Result<(), Error> {
        self.heartbeats.abort();
        self.assignment()?;
        let group = &self.identity.group;
        let request = heartbeat(&self.identity, LEAVE_EPOCH);
        let answer = self.client.send_once(Target::Group(group), request, i16::MAX).await?;
        match answer.error_code {
            code if code == 0 || is_no_member(code) => Ok(()),
            code => Err(Error::refused(format!("leave share group {group}"), code, None)),
        }
    }
}

impl Drop for ShareMembership {
    fn drop(&mut self) {
        self.heartbeats.abort();
    }
}

fn heartbeat(identity: &Identity, member_epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: identity.group.clone(),
        member_id: identity.member.clone(),
        member_epoch,
        ..Default::default()
    }
}

fn is_no_member(code: i16) -> bool {
    matches!(
        ErrorCode::from_code(code),
        Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch | ErrorCode::GroupIdNotFound)
    )
}

/// Runs until a heartbeat fails permanently.
async fn send_heartbeats(
    client: &Client,
    mut request: ShareGroupHeartbeatRequest,
    publisher: &watch::Sender<Assignment>,
) -> Error {
    let group = request.group_id.clone();
    let shortest = client.options().retry_backoff;
    let (mut pause, mut is_assigned) = (shortest, false);
    loop {
        let code_of = |it: &ShareGroupHeartbeatResponse| it.error_code;
        let answer =
            match client.send_retrying(Target::Group(&group), request.clone(), i16::MAX, code_of).await {
                Ok(answer) => answer,
                Err(error) => return error,
            };
        if request.member_epoch != JOIN_EPOCH && is_no_member(answer.error_code) {
            request.member_epoch = JOIN_EPOCH;
            (pause, is_assigned) = (shortest, false);
            publisher.send_modify(|it| *it = Ok(BTreeSet::new()));
            continue;
        }
        if answer.error_code != 0 {
            let message = answer.error_message.map(String::from);
            return Error::refused(format!("join share group {group}"), answer.error_code, message);
        }
        request.member_epoch = answer.member_epoch;
        if let Some(assignment) = answer.assignment {
            let topics = assignment.topic_partitions.iter();
            let partitions: BTreeSet<_> =
                topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index))).collect();
            is_assigned = !partitions.is_empty();
            publisher.send_modify(|it| *it = Ok(partitions));
        }
        // A new group assigns nothing until its state is initialised, which takes far less than one interval.
        let interval =
            Duration::from_millis(answer.heartbeat_interval_ms.try_into().unwrap_or(0)).max(shortest);
        pause = if is_assigned { interval } else { pause.min(interval) };
        sleep(pause).await;
        pause *= 2;
    }
}
