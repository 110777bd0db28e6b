//! Recognizes a cluster that was copied or moved to other addresses. Its metadata names the nodes of the original,
//! which may still run and would take the copy's nodes for their own.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::Path;

use milena_config::quorum::Quorum;
use milena_quorum::NodeId;
use tracing::warn;

/// One address a line. Once the first node has registered its new address, the metadata no longer shows the move.
pub(crate) const FILE: &str = "former-addresses";

/// The `stored` addresses that this node must not call: those that the settings contradict, now or at an earlier start.
pub(crate) fn find(
    dir: &Path,
    configured: &Quorum,
    own: (NodeId, &str),
    stored: &BTreeMap<NodeId, String>,
) -> io::Result<BTreeSet<String>> {
    let path = dir.join(FILE);
    let mut former: BTreeSet<String> = match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeSet::new(),
        text => text?.lines().map(str::to_owned).collect(),
    };
    let known = former.len();
    if has_moved(configured, own, stored) {
        former.extend(stored.values().filter(|it| *it != own.1).cloned());
    }
    if former.len() > known && stored.len() > 1 {
        warn!(
            ?former,
            event = "quorum",
            "the settings name none of the stored addresses, as in a copy of a cluster; those are not called"
        );
        let unfinished = path.with_extension("tmp");
        fs::write(&unfinished, former.iter().flat_map(|it| [it, "\n"]).collect::<String>())?;
        File::open(&unfinished)?.sync_all()?;
        fs::rename(unfinished, path)?;
        File::open(dir)?.sync_all()?;
    }
    // The cluster may have moved back.
    former.retain(|it| !names(configured, it));
    Ok(former)
}

/// Bootstrap servers may be other names of the same nodes, so they alone contradict nothing.
fn has_moved(configured: &Quorum, (me, address): (NodeId, &str), stored: &BTreeMap<NodeId, String>) -> bool {
    let knows_a_voter = configured.voters.iter().any(|it| stored.contains_key(&NodeId(it.id as u64)));
    let is_elsewhere = stored.get(&me).is_some_and(|it| it != address);
    (knows_a_voter || is_elsewhere) && !stored.values().any(|it| names(configured, it))
}

fn names(configured: &Quorum, address: &str) -> bool {
    configured
        .voters
        .iter()
        .map(|it| &it.address)
        .chain(&configured.bootstrap_servers)
        .any(|it| it == address)
}

#[cfg(test)]
mod tests {
    use milena_config::quorum::Voter;

    use super::*;

    /// Each letter is an address, those of nodes from node 1 on.
    fn former(dir: &Path, [voters, servers, own, stored]: [&str; 4]) -> String {
        let configured = Quorum {
            voters: (1..).zip(voters.chars()).map(|(id, it)| Voter { id, address: it.into() }).collect(),
            bootstrap_servers: servers.chars().map(String::from).collect(),
            ..Quorum::default()
        };
        let stored = (1..).map(NodeId).zip(stored.chars().map(String::from)).collect();
        find(dir, &configured, (NodeId(1), own), &stored).unwrap().into_iter().collect()
    }

    #[test]
    fn stored_addresses_lose_only_if_the_settings_contradict_them_all() {
        for (start, want) in [
            (["abc", "", "a", "abcd"], ""),
            (["xbc", "", "x", "abcd"], ""),
            (["xyz", "", "x", ""], ""),
            (["", "l", "a", "abcd"], ""),
            (["", "b", "x", "abcd"], ""),
            (["xyz", "", "x", "abcd"], "abcd"),
            (["", "xyz", "x", "abcd"], "abcd"),
        ] {
            assert_eq!(former(tempfile::tempdir().unwrap().path(), start), want, "{start:?}");
        }
    }

    #[test]
    fn move_is_remembered_while_only_some_nodes_have_registered_again() {
        let dir = tempfile::tempdir().unwrap();
        for stored in ["abcd", "xycd"] {
            assert_eq!(former(dir.path(), ["xyz", "", "x", stored]), "abcd");
        }
    }
}
