//! The Raft group `schemas` as its users see it: changes go to its leader, on this node or another.

use std::sync::Arc;
use std::time::Duration;

use milena_peer::Peers;
use milena_peer::registry::{ChangeRequest, ChangeResponse, ChangeSchemas};
use milena_quorum::{ProposeError, Proposer};
use milena_registry::api::{self, Need, Outcome, Situation};
use milena_registry::entry::to_json;
use milena_registry::{Code, ParsedSchemas, Policy, Refusal};
use milena_reports::registry::{RegistryRequest, RegistryResponse};
use milena_server_common::clock;
use prost::Message;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout};

use crate::StoredSchemas;

/// Longest time for a change.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);
/// Most threads that parse and compare schemas.
const THREADS: usize = 4;

/// The Raft group `schemas` and its state.
pub struct SchemaStore {
    pub raft: Proposer<bool>,
    pub(crate) state: StoredSchemas,
    pub(crate) parsed: ParsedSchemas,
    pub(crate) peers: Option<Peers>,
    /// The leader decides one change at a time.
    turn: Mutex<()>,
    /// When this node last knew that no forgotten id can be given out. Locked while ids skip.
    pub(crate) ids_checked: Mutex<Option<Instant>>,
    threads: Arc<Semaphore>,
}

impl SchemaStore {
    /// `peers` is `None` on a single node.
    pub fn new(raft: Proposer<bool>, state: StoredSchemas, peers: Option<Peers>) -> Arc<Self> {
        let threads = Arc::new(Semaphore::new(THREADS));
        Arc::new(Self {
            raft,
            state,
            parsed: ParsedSchemas::default(),
            peers,
            turn: Mutex::default(),
            ids_checked: Mutex::default(),
            threads,
        })
    }

    /// Takes the changes of other nodes, and decides them on `runtime`.
    pub fn service(self: Arc<Self>, runtime: Handle) -> ChangeSchemas {
        Arc::new(move |change| {
            let changing = runtime.spawn(timeout(TIMEOUT, Arc::clone(&self).change_here(change)));
            Box::pin(async {
                changing.await.ok().and_then(Result::ok).unwrap_or_else(|| reply(unconfirmed().into(), 0))
            })
        })
    }

    /// Answers from this node's state.
    pub(crate) fn decide(
        &self,
        request: &RegistryRequest,
        policy: &Policy,
        may: &dyn Fn(Need<'_>) -> bool,
    ) -> Outcome {
        let registry = &self.state.load_full();
        api::answer(
            Situation { registry, parsed: &self.parsed, policy, may, now_ms: clock::unix_ms() },
            request,
        )
    }

    /// Does work that may take long apart from the threads that serve clients.
    pub(crate) async fn apart(&self, decide: Box<dyn FnOnce() -> Outcome + Send>) -> Outcome {
        let thread = Arc::clone(&self.threads).acquire_owned().await;
        let decided = milena_host::thread::spawn_blocking(move || (decide(), thread).0).await;
        decided.unwrap_or_else(|_| {
            Code::Internal.because("the request has caused a panic; see the broker's log").into()
        })
    }

    /// Lets the leader make a change. `None` if there is none, and nothing has changed.
    pub(crate) async fn change(
        self: &Arc<Self>,
        request: &RegistryRequest,
        policy: &Policy,
    ) -> Option<RegistryResponse> {
        let (mut leaders, RegistryRequest { method, target, body }) = (self.raft.leader(), request.clone());
        let (leader, change) =
            (leaders.borrow().leader?, ChangeRequest { method, target, body, policy: to_json(policy) });
        let changed = match self.peers.as_ref().filter(|_| leader != self.raft.node_id()) {
            None => Some(Arc::clone(self).change_here(change).await),
            Some(peers) => tokio::select! {
                changed = peers.change_schemas(leader, change, TIMEOUT) => changed.ok(),
                // A leader that hangs is replaced long before the request times out.
                _ = leaders.wait_for(|now| now.leader != Some(leader)) => None,
            },
        };
        let Some(ChangeResponse { status, body, index }) = changed else { return Some(unconfirmed().into()) };
        if index > 0 {
            self.raft.wait_applied(index).await;
        }
        (status > 0).then_some(RegistryResponse { status: status as u16, body })
    }

    async fn change_here(self: Arc<Self>, change: ChangeRequest) -> ChangeResponse {
        let ChangeRequest { method, target, body, policy } = change;
        let (Ok(policy), Ok(index)) = (serde_json::from_str(&policy), self.raft.read_index().await) else {
            return ChangeResponse::default();
        };
        self.raft.wait_applied(index).await;
        let (_turn, store) = (self.turn.lock().await, Arc::clone(&self));
        let decide = move || store.decide(&RegistryRequest { method, target, body }, &policy, &|_| true);
        let outcome = self.apart(Box::new(decide)).await;
        let Some(command) = outcome.command else {
            return reply(outcome.response, self.raft.applied_index());
        };
        match self.raft.propose(command.encode_to_vec().into()).await {
            Ok(applied) if applied.answer => reply(outcome.response, applied.index),
            Ok(_) | Err(ProposeError::NotLeader { .. }) => ChangeResponse::default(),
            Err(error @ ProposeError::TooLarge { .. }) => {
                reply(Code::TooLarge.because(error.to_string()).into(), 0)
            }
            Err(_) => reply(unconfirmed().into(), 0),
        }
    }
}

pub(crate) fn unconfirmed() -> Refusal {
    Code::TimedOut.because("the request has not ended in time: the broker is busy, or too few voters answer; a change may still take effect")
}

fn reply(RegistryResponse { status, body }: RegistryResponse, index: u64) -> ChangeResponse {
    ChangeResponse { status: status.into(), body, index }
}
