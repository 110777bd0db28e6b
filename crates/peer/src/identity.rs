//! Identifies cluster, sender and receiver in the metadata of every call, and checks them.

use crate::history::{Guard, History, OTHER_HISTORY, ReadFounding};
use crate::peer_stream::Caller;
use crate::security::PeerSecurity;
use milena_bug_switches::{Bug, is_on};
use milena_host::Instant;
use milena_levels::Level;
use milena_quorum::{Founding, NodeId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI16, Ordering};
use std::sync::{Arc, OnceLock};
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::{Request, Status};

const CLUSTER: &str = "milena-cluster";
/// Replaces [`CLUSTER`] once the history has an identity. Releases that cannot compare it then refuse the call.
const FOUNDED_CLUSTER: &str = "milena-founded-cluster";
const FOUNDING: &str = "milena-founding";
const FROM: &str = "milena-from";
const TO: &str = "milena-to";
/// See [`crate::history`].
const DIRECTORIES: &str = "milena-directories";
const PROTOCOL_KEY: &str = "milena-protocol";
/// The newest level that the caller supports. The first release sends none and supports the first level.
const LEVEL: &str = "milena-level";

/// Sent with every call and in the response to a follower. Release 0.12.0 replicates with no node that leaves it out.
pub(crate) const PROTOCOL: u32 = 2;

/// Identity of this node for other nodes. Clones share the level.
#[derive(Clone, Debug)]
pub struct Identity {
    cluster: MetadataValue<Ascii>,
    node: NodeId,
    /// The level at which the cluster writes. Nodes that cannot read it cannot join.
    writes_at: Arc<AtomicI16>,
    history: Arc<OnceLock<Guard>>,
    security: PeerSecurity,
}

impl Identity {
    /// The identity of a node whose connections are not protected, as in tests.
    pub fn unprotected(cluster_id: &str, node: NodeId) -> Option<Identity> {
        Self::new(cluster_id, node, PeerSecurity::off(node))
    }

    /// `None` if the cluster id contains characters that are not allowed in a header.
    pub fn new(cluster_id: &str, node: NodeId, security: PeerSecurity) -> Option<Identity> {
        let writes_at = Arc::new(AtomicI16::new(Level::FIRST.0));
        Some(Identity {
            cluster: cluster_id.parse().ok()?,
            node,
            writes_at,
            history: Arc::default(),
            security,
        })
    }

    /// How connections are protected.
    pub(crate) fn security(&self) -> &PeerSecurity {
        &self.security
    }

    /// Sets the level at which the cluster writes from now on.
    pub fn write_at(&self, level: Level) {
        self.writes_at.store(level.0, Ordering::Relaxed);
    }

    /// Refuses nodes of another history from now on.
    pub fn guard(&self, history: History, founding: ReadFounding) {
        self.history.get_or_init(|| Guard::new(self.node, history, founding));
    }

    /// `None` while the node joins or founds a cluster.
    pub(crate) fn founding(&self) -> Option<Founding> {
        self.history.get()?.founding()
    }

    /// Whether the node may ask another one to give up entries: not before it has a history of its own.
    pub(crate) fn may_order_rollback(&self) -> bool {
        self.history.get().is_none_or(|it| it.founding().is_some())
    }

    /// Records the result of a call to `node`.
    pub(crate) fn note_history(&self, node: NodeId, is_other: bool) {
        self.history.get().inspect(|it| it.note(node, is_other));
    }

    /// When this node last met each node that has another history.
    pub(crate) fn other_histories(&self, is_listed: impl Fn(NodeId) -> bool) -> BTreeMap<NodeId, Instant> {
        self.history.get().map(|it| it.met(is_listed)).unwrap_or_default()
    }

    /// As [`Self::check`], for a request for a vote. A directory that returns after another one has taken its place lacks
    /// what that one has acknowledged, so it votes only when it has caught up.
    pub(crate) fn check_candidate<T>(&self, request: &Request<T>) -> Result<(), Status> {
        self.check(request)?;
        let directories: String = parsed(request.metadata(), DIRECTORIES).unwrap_or_default();
        match self.history.get().is_some_and(|it| it.is_replaced(&directories)) {
            true => Err(Status::failed_precondition("this node has run with another directory meanwhile")),
            false => Ok(()),
        }
    }

    /// As [`Self::check`], for a call that makes this node give up entries. A similar history does not suffice.
    pub(crate) fn check_same_history<T>(&self, request: &Request<T>) -> Result<(), Status> {
        self.check(request)?;
        let theirs = parsed(request.metadata(), FOUNDING).unwrap_or(Founding::UNNAMED);
        match self.founding() {
            Some(ours) if ours != theirs && !is_on(Bug::IgnoreFounding) => {
                Err(Status::failed_precondition("this node keeps its entries"))
            }
            _ => Ok(()),
        }
    }

    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Builds a call from this node to `to`.
    pub(crate) fn call<T>(&self, to: NodeId, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let metadata = request.metadata_mut();
        let founding = self.founding();
        let is_named = founding.is_some_and(|it| it != Founding::UNNAMED);
        metadata.insert(if is_named { FOUNDED_CLUSTER } else { CLUSTER }, self.cluster.clone());
        metadata.insert(FROM, self.node.0.into());
        metadata.insert(TO, to.0.into());
        metadata.insert(LEVEL, Level::NEWEST.0.into());
        let directories = self.history.get().and_then(|it| it.directories(to));
        for (key, text) in [(FOUNDING, founding.map(|it| it.to_string())), (DIRECTORIES, directories)] {
            if let Some(value) = text.and_then(|it| it.parse().ok()) {
                metadata.insert(key, value);
            }
        }
        add_protocol(metadata);
        request
    }

    /// Returns the caller; refuses a call from another cluster, for another node, or from a release that cannot read what
    /// the cluster writes.
    pub(crate) fn check<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        let metadata = request.metadata();
        if metadata.get(FOUNDED_CLUSTER).or(metadata.get(CLUSTER)) != Some(&self.cluster) {
            if let Some((guard, caller)) = self.history.get().zip(node(metadata, FROM).ok()) {
                guard.note_stranger(caller);
            }
            let ours = self.cluster.to_str().unwrap_or_default();
            return Err(Status::failed_precondition(format!("{OTHER_CLUSTER} {ours}")));
        }
        if node(metadata, TO)? != self.node {
            return Err(Status::failed_precondition(format!("{OTHER_NODE} {}", self.node)));
        }
        let caller = node(metadata, FROM)?;
        if let Some(Caller(Some(proven))) =
            request.extensions().get().filter(|it| **it != Caller(Some(caller)))
        {
            return Err(Status::permission_denied(format!("this is a connection of node {proven}")));
        }
        let directories = metadata.get(DIRECTORIES).and_then(|it| it.to_str().ok()).unwrap_or_default();
        if self.history.get().is_some_and(|it| it.refuses(caller, parsed(metadata, FOUNDING), directories)) {
            return Err(Status::failed_precondition(format!("node {} {OTHER_HISTORY}", self.node)));
        }
        let knows = parsed(metadata, LEVEL).map_or(Level::FIRST, Level);
        let writes_at = Level(self.writes_at.load(Ordering::Relaxed));
        if knows < writes_at {
            let release = writes_at.row().map_or("a later release", |row| row.release);
            return Err(Status::failed_precondition(format!(
                "the cluster writes at level {writes_at}, and the release of node {caller} knows levels up to {knows}: \
                 start release {release} or later there"
            )));
        }
        Ok(caller)
    }
}

/// How the refusal of a call for another cluster begins, in every release.
const OTHER_CLUSTER: &str = "this node belongs to cluster";
/// As [`OTHER_CLUSTER`], of a call for another node.
const OTHER_NODE: &str = "this is node";

/// Whether a call was refused because it has reached another node than the one that it names.
pub(crate) fn is_from_another_node(status: &Status) -> bool {
    status.code() == tonic::Code::FailedPrecondition
        && [OTHER_CLUSTER, OTHER_NODE].iter().any(|words| status.message().starts_with(words))
}

/// Whether that node belongs to another cluster, as after empty voters have drawn a new cluster id.
pub(crate) fn is_from_another_cluster(status: &Status) -> bool {
    status.message().starts_with(OTHER_CLUSTER)
}

/// Adds this node's protocol version to a call or a response.
pub(crate) fn add_protocol(metadata: &mut MetadataMap) {
    metadata.insert(PROTOCOL_KEY, PROTOCOL.into());
}

fn node(metadata: &MetadataMap, key: &str) -> Result<NodeId, Status> {
    parsed(metadata, key)
        .map(NodeId)
        .ok_or_else(|| Status::invalid_argument(format!("no {key} in the metadata")))
}

fn parsed<T: std::str::FromStr>(metadata: &MetadataMap, key: &str) -> Option<T> {
    metadata.get(key)?.to_str().ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_that_cannot_read_what_the_cluster_writes_is_refused() {
        let (here, there) =
            (Identity::unprotected("c", NodeId(1)).unwrap(), Identity::unprotected("c", NodeId(2)).unwrap());
        let first_release = || {
            let mut call = there.call(NodeId(1), ());
            call.metadata_mut().remove(LEVEL);
            call
        };
        let check = |call: &Request<()>| here.check(call).map_err(|refused| refused.message().to_owned());
        assert_eq!(check(&first_release()), Ok(NodeId(2)));
        here.clone().write_at(Level(2));
        let refusal = "the cluster writes at level 2, and the release of node 2 knows levels up to 1: start release 0.2.0 \
                       or later there";
        assert_eq!(check(&first_release()), Err(refusal.to_owned()));
        assert_eq!(check(&there.call(NodeId(1), ())), Ok(NodeId(2)));
    }

    /// A node with the directory `own`, which knows these directories of the nodes 0 and 1.
    fn guarded(node: u64, own: u128, known: [u128; 2], founding: Option<Founding>) -> Identity {
        let identity = Identity::unprotected("c", NodeId(node)).unwrap();
        let registered = Box::new(move |id: NodeId| Some(known[id.0 as usize]));
        let history = History { directory: own, is_founder: false, registered, replaced: Default::default() };
        identity.guard(history, Box::new(move || founding));
        identity
    }

    #[test]
    fn node_that_has_not_opened_its_metadata_is_let_in() {
        let (member, empty) =
            (guarded(0, 1, [1, 2], Some(Founding::new(7))), Identity::unprotected("c", NodeId(1)).unwrap());
        assert_eq!(member.check(&empty.call(NodeId(0), ())).ok(), Some(NodeId(1)));
        assert_eq!(empty.check(&member.call(NodeId(1), ())).ok(), Some(NodeId(0)));
    }

    #[test]
    fn history_without_identity_is_not_rolled_back_for_one_that_has_one() {
        let [old, raised] = [Founding::UNNAMED, Founding::UNNAMED.continued(7)].map(Some);
        for (leader, member, want) in [(old, old, true), (raised, raised, true), (raised, old, false)] {
            let (call, member) =
                (guarded(0, 1, [1, 2], leader).call(NodeId(1), ()), guarded(1, 2, [1, 2], member));
            assert_eq!(member.check(&call).ok(), Some(NodeId(0)));
            assert_eq!(member.check_same_history(&call).is_ok(), want, "{leader:?}");
            assert_eq!(
                call.metadata().contains_key(CLUSTER),
                leader == old,
                "earlier releases need this key"
            );
        }
    }

    #[test]
    fn directory_that_was_replaced_votes_only_when_it_knows_that() {
        let founding = Some(Founding::new(7));
        let call = guarded(0, 1, [1, 3], founding).call(NodeId(1), ());
        for (own, known, votes) in [(2, 2, false), (2, 3, true), (3, 3, true)] {
            assert_eq!(
                guarded(1, own, [1, known], founding).check_candidate(&call).is_ok(),
                votes,
                "{own} {known}"
            );
        }
    }

    #[test]
    fn every_call_says_its_protocol() {
        let identity = Identity::unprotected("cluster", NodeId(1)).unwrap();
        assert_eq!(parsed(identity.call(NodeId(2), ()).metadata(), PROTOCOL_KEY), Some(2));
    }
}
