//! Answers other nodes: with this node's identity and state, and, once the Raft groups run, requests to them.

use std::collections::BTreeSet;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use milena_cluster::{Committed, answer_of, members, raft_status, releases};
use milena_coordinators::groups::{CoordinationState, is_import};
use milena_group::ShareQuorum;
use milena_host::Instant;
use milena_metadata::{BrokerId, Command};
use milena_peer::message::change_members_request::Change;
use milena_peer::message::{
    Applied, ChangeMembersRequest, ChangeMembersResponse, FormerAddressesResponse, HelloRequest,
    HelloResponse, NotLeader, Peer, ProposeRequest, ProposeResponse, ReadIndexRequest, ReadIndexResponse,
    ReadmitRequest, ReadmitResponse, Stage, StatusRequest, StatusResponse, StopRequest, StopResponse,
    change_members_response, propose_response, read_index_response,
};
use milena_peer::{Addresses, Controlled, PeerSecurity, Peers, async_trait};
use milena_quorum::{GroupHandle, GroupId, NodeId, ProposeError, Proposer, ReadError};
use milena_wire::Uuid;

use super::{NewNode, Refusal, duplicate_node};
use crate::node::stop_grants::StopGrants;

/// Longest wait for a Raft group on behalf of another node, which then asks again.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Longest wait for a quorum to confirm this node as the leader, on top of the round trips.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_millis(500);

/// State of this node's start.
#[derive(Debug, Clone)]
pub(crate) enum StartState {
    /// It is opening its data directory.
    Opening,
    /// It is looking for a cluster.
    New(NewNode),
    /// It belongs to a cluster. `voters` are those that are forming it, if that is in progress.
    Settled { cluster_id: String, voters: Vec<Peer> },
}

/// The Raft groups, once they run.
pub(crate) struct Groups {
    pub(crate) cluster: Proposer<milena_metadata::Outcome>,
    pub(crate) coordination: Proposer<milena_coordinators::groups::Applied>,
    /// Those that are formed at their first use.
    pub(crate) later: [GroupHandle; 2],
    pub(crate) committed: Committed,
    pub(crate) coordinated: CoordinationState,
    pub(crate) peers: Option<Peers>,
}

/// Represents this node to others.
pub(crate) struct JoinService {
    pub(crate) node: NodeId,
    /// Id of the data directory with the metadata log.
    pub(crate) directory: Uuid,
    /// Random id of this process.
    pub(crate) incarnation: Uuid,
    /// Address of this node for others, `host:port`.
    pub(crate) address: String,
    /// Addresses of the other nodes.
    pub(crate) addresses: Addresses,
    /// How connections to other nodes are protected.
    pub(crate) security: PeerSecurity,
    /// See [`super::former_addresses`]; set when the metadata is read.
    pub(crate) former_addresses: OnceLock<BTreeSet<String>>,
    /// When this start had joined the cluster and finished any rollback. The reported uptime counts from then.
    pub(crate) up_since: OnceLock<Instant>,
    /// Set when the node exchanges heartbeats.
    pub(crate) stop_grants: OnceLock<StopGrants>,
    state: Mutex<StartState>,
    groups: OnceLock<Groups>,
}

impl JoinService {
    /// The service of a node that is opening its data directory.
    pub(crate) fn new(
        node: NodeId,
        directory: Uuid,
        incarnation: Uuid,
        address: String,
        addresses: Addresses,
        security: PeerSecurity,
    ) -> Self {
        let (state, groups) = (Mutex::new(StartState::Opening), OnceLock::new());
        Self {
            node,
            directory,
            incarnation,
            address,
            addresses,
            security,
            former_addresses: OnceLock::new(),
            up_since: OnceLock::new(),
            stop_grants: OnceLock::new(),
            state,
            groups,
        }
    }

    /// How this node introduces itself in a request.
    pub(crate) fn introduction(&self) -> HelloRequest {
        HelloRequest {
            node: self.node.0,
            directory: self.directory.0.to_vec().into(),
            address: self.address.clone(),
            is_returning: false,
        }
    }

    /// Stores addresses of other nodes that are not known yet.
    pub(crate) fn learn(&self, peers: &[Peer]) {
        for peer in peers.iter().filter(|peer| peer.node != self.node.0 && !peer.address.is_empty()) {
            if self.addresses.get(NodeId(peer.node)).is_none() {
                self.addresses.set(NodeId(peer.node), peer.address.as_str());
            }
        }
    }

    /// Whether the cluster was copied or moved to other addresses.
    pub(crate) fn has_former_addresses(&self) -> bool {
        self.former_addresses.get().is_some_and(|it| !it.is_empty())
    }

    /// Whether a node had `address` before that.
    pub(crate) fn is_former(&self, address: &str) -> bool {
        self.former_addresses.get().is_some_and(|it| it.contains(address))
    }

    /// Sends the messages for `node` to `address` from now on, unless that takes them from a running process.
    async fn relocate(&self, node: NodeId, address: &str) -> Result<(), Refusal> {
        if let Some(known) = self.addresses.get(node) {
            duplicate_node::check_move(self, node, &known, address).await?;
        }
        self.addresses.set(node, address);
        Ok(())
    }

    pub(crate) fn set_state(&self, state: StartState) {
        *self.state.lock().unwrap() = state;
    }

    /// Makes the running Raft groups available.
    pub(crate) fn open(&self, groups: Groups) {
        let _ = self.groups.set(groups);
    }

    /// The cluster id, or an empty text if there is none yet.
    pub(crate) fn cluster_id(&self) -> String {
        match &*self.state.lock().unwrap() {
            StartState::Settled { cluster_id, .. } => cluster_id.clone(),
            StartState::Opening | StartState::New(_) => String::new(),
        }
    }

    fn group(&self, group: u32) -> Option<&GroupHandle> {
        let groups = self.groups.get()?;
        [&*groups.cluster, &*groups.coordination]
            .into_iter()
            .chain(&groups.later)
            .find(|handle| u32::from(handle.id().0) == group)
    }

    fn peers(&self) -> Vec<Peer> {
        let known = self.addresses.all().into_iter();
        let others = known.map(|(node, address)| Peer { node: node.0, address });
        others.chain([Peer { node: self.node.0, address: self.address.clone() }]).collect()
    }

    /// The process that answers at a node's known address.
    async fn incumbent(&self, node: NodeId) -> Option<Bytes> {
        if node == self.node {
            return Some(self.incarnation.0.to_vec().into());
        }
        let address = self.addresses.get(node)?;
        let response = self
            .security
            .hello(&address, HelloRequest::default(), duplicate_node::CONNECT_TIMEOUT)
            .await
            .ok()?;
        (response.node == node.0 && response.cluster_id == self.cluster_id()).then_some(response.incarnation)
    }

    /// Readmits a voter to a group that this node leads. Returns the group that exists by the state of that one.
    async fn readmit_to_group(&self, request: &ReadmitRequest) -> Result<Option<GroupId>, String> {
        let (groups, group) =
            self.groups.get().zip(self.group(request.group)).ok_or("its leader is starting")?;
        let node = NodeId(request.node);
        self.relocate(node, &request.address).await.map_err(|it| it.to_string())?;
        let readmitted = tokio::time::timeout(TIMEOUT, group.readmit(node)).await;
        readmitted.map_err(|_| "no majority of its voters answers")?.map_err(|it| it.to_string())?;
        let has_schemas = !groups.committed.image().registry().founders.is_empty();
        let coordinated = groups.coordinated.groups.read().unwrap().clone();
        let has_shares = coordinated.share_quorum() != ShareQuorum::Unneeded;
        Ok(match group.id() {
            GroupId::CLUSTER if has_schemas => Some(GroupId::SCHEMAS),
            GroupId::COORDINATION if has_shares => Some(GroupId::SHARE),
            _ => None,
        })
    }

    /// A node of the cluster that this one reaches, but that gets no answer at this node's address.
    pub(crate) async fn failed_callback(&self) -> Option<NodeId> {
        let request = HelloRequest { address: String::new(), is_returning: true, ..self.introduction() };
        let own = Peer { node: self.node.0, address: self.address.clone() };
        for (node, address) in self.addresses.all() {
            let response = self.security.hello(&address, request.clone(), TIMEOUT).await;
            if response.is_ok_and(|it| it.incumbent.is_empty() && it.peers.contains(&own)) {
                return Some(node);
            }
        }
        None
    }

    /// Adds the information that only a member of a running cluster has.
    async fn formed(&self, groups: &Groups, request: &HelloRequest, answer: &mut HelloResponse) {
        if groups.committed.image().cluster_id().is_none() {
            return;
        }
        let leads = groups.cluster.leader().borrow().is_self;
        let confirmed = async {
            groups.cluster.read_index().await.is_ok()
                && raft_status::catch_up(&groups.coordination, groups.peers.as_ref()).await
        };
        let max_wait = CONFIRMATION_TIMEOUT + groups.cluster.round_trip() * 6;
        answer.is_leader = leads && tokio::time::timeout(max_wait, confirmed).await.unwrap_or_default();
        let image = groups.committed.image();
        answer.set_stage(Stage::Formed);
        // A voter of any group must be readmitted if it has lost its log.
        let mut voters = groups.cluster.status().voters;
        voters.extend(groups.coordination.status().voters);
        voters.extend(groups.later.iter().flat_map(|it| it.status().voters));
        answer.voters = voters
            .into_iter()
            .map(|id| Peer { node: id.0, address: self.addresses.get(id).unwrap_or_default() })
            .collect();
        let registered = image.directory_of(BrokerId(request.node as i32));
        answer.registered_directory = registered.map(|id| id.0.to_vec().into()).unwrap_or_default();
        // The node may have returned with another address, and must be reachable before it can change the metadata.
        // A new node at a former address is never learned from the metadata.
        if answer.registered_directory == request.directory || self.is_former(&request.address) {
            // It gets a refusal with its request to be a member.
            let _ = self.relocate(NodeId(request.node), &request.address).await;
        }
    }
}

/// Proposes another node's command to `group`.
async fn propose<A: Send + 'static>(
    group: &Proposer<A>,
    command: Bytes,
    answer: fn(A) -> Bytes,
) -> propose_response::Outcome {
    use propose_response::Outcome;
    // The caller limits the time.
    match group.propose(command).await {
        Ok(done) => {
            Outcome::Applied(Applied { index: done.index, term: done.term, answer: answer(done.answer) })
        }
        Err(ProposeError::NotLeader { leader }) => {
            Outcome::NotLeader(NotLeader { leader: leader.map(|id| id.0) })
        }
        Err(error @ ProposeError::TooLarge { .. }) => Outcome::Refused(error.to_string()),
        Err(error @ (ProposeError::Indeterminate | ProposeError::Stopped { .. })) => {
            Outcome::Indeterminate(error.to_string())
        }
    }
}

#[async_trait]
impl Controlled for JoinService {
    async fn hello(&self, request: HelloRequest) -> Option<HelloResponse> {
        let own = releases::own();
        let mut answer = HelloResponse {
            node: self.node.0,
            incarnation: self.incarnation.0.to_vec().into(),
            peers: self.peers(),
            newest_level: own.newest.0 as u32,
            release: own.release,
            up_ms: self.up_since.get().map_or(0, |it| it.elapsed().as_millis() as u64),
            peer_security: self.security.mode().name().to_owned(),
            has_peer_credentials: self.security.has_credentials(),
            unprotected: self.security.plain_links().into_iter().map(|node| node.0).collect(),
            ..Default::default()
        };
        match &*self.state.lock().unwrap() {
            StartState::Opening => return None,
            StartState::New(me) => {
                answer.is_wanted = me.wanted.is_some();
                answer.cluster_id = me.wanted.clone().unwrap_or_else(|| me.proposal.clone());
                answer.voters = me.voters.clone();
            }
            StartState::Settled { cluster_id, voters } => {
                answer.set_stage(Stage::Forming);
                answer.cluster_id = cluster_id.clone();
                answer.voters = voters.clone();
            }
        }
        if let Some(grants) = self.stop_grants.get().filter(|_| !request.directory.is_empty()) {
            grants.starting(NodeId(request.node));
        }
        if request.is_returning {
            answer.incumbent = self.incumbent(NodeId(request.node)).await.unwrap_or_default();
        } else if let Some(groups) = self.groups.get().filter(|_| !request.address.is_empty()) {
            self.formed(groups, &request, &mut answer).await;
        }
        Some(answer)
    }

    fn former_addresses(&self) -> Option<FormerAddressesResponse> {
        let addresses = self.former_addresses.get()?.iter().cloned().collect();
        Some(FormerAddressesResponse { cluster_id: self.cluster_id(), addresses })
    }

    fn request_stop(&self, request: StopRequest) -> Option<StopResponse> {
        self.stop_grants.get()?.answer(NodeId(request.node))
    }

    async fn propose(&self, request: ProposeRequest) -> ProposeResponse {
        use propose_response::Outcome;
        let is_for = |group: &GroupHandle| request.group == u32::from(group.id().0);
        let outcome = match self.groups.get() {
            None => Outcome::NotLeader(NotLeader::default()),
            // An import runs before there is a coordinator.
            Some(it)
                if is_for(&it.coordination)
                    && it.committed.image().is_importing()
                    && is_import(&request.command) =>
            {
                propose(&it.coordination, request.command, |_| Bytes::new()).await
            }
            // Otherwise only the coordinator itself proposes to the other group.
            Some(it) if !is_for(&it.cluster) => {
                Outcome::Refused(format!("node {} takes commands about metadata alone", self.node))
            }
            // In the log, it would stop every node of this release.
            Some(_) if let Err(error) = Command::decode(&request.command) => {
                Outcome::Refused(format!("node {} cannot read the command: {error}", self.node))
            }
            Some(it) => propose(&it.cluster, request.command, answer_of).await,
        };
        ProposeResponse { outcome: Some(outcome) }
    }

    async fn read_index(&self, request: ReadIndexRequest) -> ReadIndexResponse {
        use read_index_response::Outcome;
        let outcome = match self.group(request.group) {
            None => Outcome::NotLeader(NotLeader::default()),
            Some(group) => match tokio::time::timeout(TIMEOUT, group.read_index()).await {
                Err(_) => Outcome::Failed("no quorum confirmed the leadership in time".to_owned()),
                Ok(Ok(index)) => Outcome::Index(index),
                Ok(Err(ReadError::NotLeader { leader })) => {
                    Outcome::NotLeader(NotLeader { leader: leader.map(|id| id.0) })
                }
                Ok(Err(error)) => Outcome::Failed(error.to_string()),
            },
        };
        ReadIndexResponse { outcome: Some(outcome) }
    }

    async fn readmit(&self, request: ReadmitRequest) -> ReadmitResponse {
        match self.readmit_to_group(&request).await {
            Ok(further) => ReadmitResponse {
                is_readmitted: true,
                further_groups: further.into_iter().map(|it| it.0.into()).collect(),
                ..Default::default()
            },
            Err(obstacle) => ReadmitResponse { obstacle, ..Default::default() },
        }
    }

    async fn status(&self, request: StatusRequest) -> StatusResponse {
        let Some(group) = self.group(request.group) else { return StatusResponse::default() };
        let mut status = raft_status::to_message(&group.status());
        if request.verifies {
            (status.state_sums, status.damage) =
                (group.state_sums().into_iter().collect(), group.verify_files().await);
        }
        status
    }

    async fn change_members(&self, request: ChangeMembersRequest) -> ChangeMembersResponse {
        if let Some(Change::AddLearner(peer)) = &request.change
            && !peer.address.is_empty()
            && let Err(refusal) = self.relocate(NodeId(peer.node), &peer.address).await
        {
            return ChangeMembersResponse {
                outcome: Some(change_members_response::Outcome::Refused(refusal.to_string())),
            };
        }
        let outcome = match self.group(request.group) {
            Some(group) => members::change(group, &self.addresses, request.change).await,
            None => change_members_response::Outcome::NotLeader(NotLeader::default()),
        };
        ChangeMembersResponse { outcome: Some(outcome) }
    }
}
