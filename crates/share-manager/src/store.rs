//! The Raft group `share` as its users see it: commands go to its leader, on this node or another.

use std::sync::RwLockReadGuard;
use std::time::Duration;

use bytes::Bytes;
use milena_cluster::raft_status;
use milena_group::{ShareStart, StartFrom};
use milena_levels::whole;
use milena_peer::Peers;
use milena_peer::share::{StoreRequest, StoreResponse, Storing};
use milena_quorum::Proposer;
use milena_share::message::{Answer, Command, Progress};
use milena_share::{SharePartitionId, ShareStates};
use prost::Message;
use tokio::time::timeout;

use super::machine::StoredShares;

/// Longest wait for one command, or for a read. Commands may be repeated.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The Raft group `share`, which stores the state of share partitions.
#[derive(Clone)]
pub struct ShareStore {
    pub raft: Proposer<Answer>,
    /// The stored state of all share partitions.
    pub states: StoredShares,
    /// The connections to other nodes; `None` on a single node.
    pub peers: Option<Peers>,
}

impl ShareStore {
    /// Proposes a command. Without an answer it may or may not take effect.
    pub(crate) async fn propose(&self, command: &Command) -> Option<Answer> {
        let mut changes = self.raft.leader();
        let leader =
            timeout(TIMEOUT, changes.wait_for(|now| now.leader.is_some())).await.ok()?.ok()?.leader?;
        let command = Bytes::from(command.encode_to_vec());
        let proposing = async {
            if leader == self.raft.node_id() {
                return self.propose_here(command).await;
            }
            let response = self.peers.as_ref()?.store_shares(leader, StoreRequest { command }, TIMEOUT).await;
            Answer::decode(response.ok()?.answer?).ok()
        };
        tokio::select! {
            answer = proposing => answer,
            // A leader that hangs is replaced long before the request times out.
            _ = changes.wait_for(|now| now.leader != Some(leader)) => None,
        }
    }

    /// The state with every acknowledgement that was confirmed before the call; `None` while the group has no leader.
    pub async fn read(&self) -> Option<RwLockReadGuard<'_, ShareStates>> {
        let caught_up = async {
            let _ = self.raft.leader().wait_for(|now| now.leader.is_some()).await;
            raft_status::catch_up(&self.raft, self.peers.as_ref()).await
        };
        timeout(TIMEOUT, caught_up).await.ok()?.then(|| self.states.read().unwrap())
    }

    async fn propose_here(&self, command: Bytes) -> Option<Answer> {
        Some(timeout(TIMEOUT, self.raft.propose(command)).await.ok()?.ok()?.answer)
    }
}

/// The stored window and leader epoch of a share partition, if its start offset is known.
pub fn window(states: &ShareStates, id: &SharePartitionId, start: ShareStart) -> Option<(Progress, i32)> {
    match (states.get(id).filter(|it| it.state_epoch >= start.state_epoch), start.from) {
        (Some(state), _) => Some((state.progress.clone().unwrap_or_default(), state.leader_epoch)),
        (None, StartFrom::Offset(offset @ 0..)) => Some((Progress::at(offset), 0)),
        (None, StartFrom::Beginning) => Some((Progress::at(0), 0)),
        (None, _) => None,
    }
}

#[milena_peer::async_trait]
impl Storing for ShareStore {
    async fn store(&self, StoreRequest { command }: StoreRequest) -> StoreResponse {
        // In the log, a command that cannot be read would stop every node of this release.
        let answer = match whole::<Command>(command.clone()) {
            Ok(_) => self.propose_here(command).await,
            Err(_) => None,
        };
        StoreResponse { answer: answer.map(|it| it.encode_to_vec().into()) }
    }
}
