//! Tells nodes of two histories of one cluster id apart: after empty nodes have founded the cluster again, or after it
//! was recovered from one node. Their Raft logs have different entries under the same terms and indexes, and must never
//! meet.
//!
//! The metadata names the data directory of each node. Of two registered nodes of one history, the later one knows the
//! directory of the earlier one. So each call names the caller's directory and the one that it knows for the receiver.

use std::collections::BTreeSet;
use std::fmt;

use milena_quorum::NodeId;
use tokio::sync::watch;

/// Part of the refusal of a call from another history.
pub const OTHER_HISTORY: &str = "has another history of this cluster";

/// What this node knows of data directories.
pub struct History {
    /// The id of its own.
    pub directory: u128,
    /// Whether this process has founded the cluster. It then counts as registered.
    pub is_founder: bool,
    /// The directory of a node in the metadata.
    pub registered: Box<dyn Fn(NodeId) -> Option<u128> + Send + Sync>,
    /// The nodes that this one knew, and that have called it from another history.
    pub replaced: watch::Sender<BTreeSet<NodeId>>,
}

impl fmt::Debug for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("History").field("directory", &self.directory).finish_non_exhaustive()
    }
}

impl History {
    /// The header of a call. A node that is still joining has no history yet.
    pub(crate) fn introduction(&self, me: NodeId, to: NodeId) -> Option<String> {
        self.is_registered(me)
            .then(|| format!("{:x}/{:x}", self.directory, (self.registered)(to).unwrap_or(0)))
    }

    /// Whether a caller with this header is of another history.
    pub(crate) fn refuses(&self, me: NodeId, caller: NodeId, introduction: &str) -> bool {
        let mut ids =
            introduction.split('/').map(|it| u128::from_str_radix(it, 16).ok().filter(|it| *it != 0));
        let (Some(theirs @ Some(_)), Some(mine_there)) = (ids.next(), ids.next()) else { return false };
        let theirs_here = (self.registered)(caller);
        let refuses = mine_there != Some(self.directory)
            && theirs_here != theirs
            && mine_there.or(theirs_here).is_some()
            && self.is_registered(me);
        if refuses && theirs_here.is_some() && self.replaced.send_if_modified(|it| it.insert(caller)) {
            tracing::error!(%caller, event = "quorum", "a node is refused: it {OTHER_HISTORY}");
        }
        refuses
    }

    fn is_registered(&self, me: NodeId) -> bool {
        self.is_founder || (self.registered)(me) == Some(self.directory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_refuse_each_other_only_if_neither_knows_the_others_directory() {
        let node = |(directory, known): (u128, [u128; 2]), is_founder| History {
            directory,
            is_founder,
            registered: Box::new(move |id| Some(known[id.0 as usize]).filter(|it| *it != 0)),
            replaced: watch::Sender::default(),
        };
        for (case, other, is_founder, want) in [
            ("same history", (2, [1, 2]), false, false),
            ("joins with an empty disk", (3, [0, 0]), false, false),
            ("has registered its new disk", (3, [1, 3]), false, false),
            ("has unregistered the first", (2, [0, 2]), false, false),
            ("founds the cluster again", (3, [0, 0]), true, true),
            ("has founded or recovered it", (3, [0, 3]), false, true),
            ("has also replaced the first", (3, [4, 3]), false, true),
        ] {
            let nodes = [node((1, [1, 2]), false), node(other, is_founder)];
            for (from, to) in [(NodeId(0), NodeId(1)), (NodeId(1), NodeId(0))] {
                let header = nodes[from.0 as usize].introduction(from, to);
                assert_eq!(
                    header.is_some_and(|it| nodes[to.0 as usize].refuses(to, from, &it)),
                    want,
                    "{case}: from {from}"
                );
            }
        }
    }
}
