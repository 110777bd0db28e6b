//! Tells nodes of two histories of one cluster id apart: after empty nodes have founded the cluster again, or after it
//! was recovered from one node.
//!
//! Each call names the caller's [`Founding`]. A node has none below level 12, and while it founds a cluster. Then the
//! data directories in the metadata decide: of two registered nodes of one history, the later one knows the directory of
//! the earlier one. So each call also names the caller's directory and the one that it knows for the receiver.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Mutex;

use milena_bug_switches::{Bug, is_on};
use milena_host::Instant;
use milena_quorum::{Founding, NodeId};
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

/// Reads the identity of the history from the metadata.
pub type ReadFounding = Box<dyn Fn() -> Option<Founding> + Send + Sync>;

/// Keeps other histories away from one node.
pub(crate) struct Guard {
    me: NodeId,
    history: History,
    founding: ReadFounding,
    /// When the latest call to or from a node was refused, unless one has worked since.
    met: Mutex<BTreeMap<NodeId, Instant>>,
    /// The latest call of each node that has another cluster id and is unknown here.
    strangers: Mutex<BTreeMap<NodeId, Instant>>,
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.history.fmt(f)
    }
}

impl Guard {
    pub(crate) fn new(me: NodeId, history: History, founding: ReadFounding) -> Self {
        Self { me, history, founding, met: Mutex::default(), strangers: Mutex::default() }
    }

    /// A node that is still joining has no history yet: it may be reading the entries from before a recovery.
    pub(crate) fn founding(&self) -> Option<Founding> {
        (self.founding)().filter(|_| self.is_registered())
    }

    /// The header with the directories, for a call to `to`.
    pub(crate) fn directories(&self, to: NodeId) -> Option<String> {
        let History { directory, registered, .. } = &self.history;
        self.is_registered().then(|| format!("{directory:x}/{:x}", registered(to).unwrap_or(0)))
    }

    /// Whether a caller with these headers is of another history.
    pub(crate) fn refuses(&self, caller: NodeId, founding: Option<Founding>, directories: &str) -> bool {
        let is_same = self.founding().zip(founding).and_then(|(ours, theirs)| ours.is_same_as(theirs));
        let refuses = is_same.map_or_else(|| self.has_other_directories(caller, directories), |it| !it);
        let refuses = refuses && !is_on(Bug::IgnoreFounding);
        self.note(caller, refuses);
        if refuses && self.knows(caller) {
            self.history.replaced.send_if_modified(|it| it.insert(caller));
        }
        refuses
    }

    /// Whether a caller with this header knows that another directory has taken the place of this node's.
    pub(crate) fn is_replaced(&self, directories: &str) -> bool {
        parse(directories)[1].is_some_and(|it| it != self.history.directory) && self.is_registered()
    }

    /// Records whether `node` has another history.
    pub(crate) fn note(&self, node: NodeId, is_other: bool) {
        let mut met = self.met.lock().unwrap();
        if !is_other {
            met.remove(&node);
        } else if met.insert(node, Instant::now()).is_none() {
            tracing::error!(caller = %node, event = "quorum", "a node is refused: it {OTHER_HISTORY}");
        }
    }

    pub(crate) fn note_stranger(&self, caller: NodeId) {
        if self.founding().is_some() && !self.knows(caller) {
            self.strangers.lock().unwrap().insert(caller, Instant::now());
        }
    }

    /// A stranger counts if it `is_listed`: it was to join this cluster, and has founded its own. Others have only a stale
    /// address.
    pub(crate) fn met(&self, is_listed: impl Fn(NodeId) -> bool) -> BTreeMap<NodeId, Instant> {
        let mut met = self.strangers.lock().unwrap().clone();
        met.retain(|node, _| is_listed(*node) && !self.knows(*node));
        met.extend(self.met.lock().unwrap().iter());
        met
    }

    fn knows(&self, node: NodeId) -> bool {
        (self.history.registered)(node).is_some()
    }

    fn has_other_directories(&self, caller: NodeId, header: &str) -> bool {
        let [theirs @ Some(_), mine_there] = parse(header) else { return false };
        let theirs_here = (self.history.registered)(caller);
        mine_there != Some(self.history.directory)
            && theirs_here != theirs
            && mine_there.or(theirs_here).is_some()
            && self.is_registered()
    }

    fn is_registered(&self) -> bool {
        self.history.is_founder || (self.history.registered)(self.me) == Some(self.history.directory)
    }
}

/// Reads the header with the directories: the caller's, and the one that it knows for the receiver.
fn parse(header: &str) -> [Option<u128>; 2] {
    let mut ids = header.split('/').map(|it| u128::from_str_radix(it, 16).ok().filter(|it| *it != 0));
    [ids.next().flatten(), ids.next().flatten()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foundings_decide_and_without_them_the_directories() {
        type Node = (u128, [u128; 2], Option<Founding>);
        let guard = |me, (directory, known, founding): Node, is_founder| {
            let registered = Box::new(move |id: NodeId| Some(known[id.0 as usize]).filter(|it| *it != 0));
            let history = History { directory, is_founder, registered, replaced: watch::Sender::default() };
            Guard::new(NodeId(me), history, Box::new(move || founding))
        };
        let [old, raised, new, twin, recovered] = [
            Founding::UNNAMED,
            Founding::UNNAMED.continued(7),
            Founding::new(8),
            Founding::new(9),
            Founding::new(8).continued(9),
        ]
        .map(Some);
        let (one_of_two, alone) = (|it| (1, [1, 2], it), |it| (1, [1, 0], it));
        for (case, first, other, is_founder, want) in [
            ("same history", one_of_two(old), (2, [1, 2], old), false, false),
            ("joins with an empty disk", one_of_two(old), (3, [0, 0], None), false, false),
            ("has registered its new disk", one_of_two(old), (3, [1, 3], old), false, false),
            ("has unregistered the first", one_of_two(old), (2, [0, 2], old), false, false),
            ("founds the cluster again", one_of_two(new), (3, [0, 0], None), true, true),
            ("has founded or recovered it", one_of_two(old), (3, [0, 3], old), false, true),
            ("has also replaced the first", one_of_two(old), (3, [4, 3], old), false, true),
            ("has read the new level first", one_of_two(old), (2, [1, 2], raised), false, false),
            ("has recovered it and raised the level", one_of_two(old), (3, [0, 3], raised), false, true),
            ("is a late founder", alone(new), (3, [0, 0], None), true, false),
            ("has founded it beside a single node", alone(new), (3, [0, 3], twin), false, true),
            ("the same beside an earlier level", alone(old), (3, [0, 3], twin), false, true),
            ("reads the entries before a recovery", alone(recovered), (3, [4, 2], new), false, false),
            ("knows only former disks", one_of_two(new), (3, [4, 3], new), false, false),
        ] {
            let nodes = [guard(0, first, false), guard(1, other, is_founder)];
            for (from, to) in [(&nodes[0], &nodes[1]), (&nodes[1], &nodes[0])] {
                let directories = from.directories(to.me).unwrap_or_default();
                assert_eq!(
                    to.refuses(from.me, from.founding(), &directories),
                    want,
                    "{case}: from {}",
                    from.me
                );
                assert_eq!(to.met(|_| false).contains_key(&from.me), want, "{case}");
            }
        }
    }
}
