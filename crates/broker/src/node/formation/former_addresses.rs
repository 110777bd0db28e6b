//! Recognizes a cluster that was copied or moved to other addresses. Its metadata names the nodes of the original,
//! which may still run and would take the copy's nodes for their own.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::Duration;

use futures_util::future::select_ok;
use milena_config::quorum::{Quorum, join_address, split_address};
use milena_listeners::sockets::machine_name;
use milena_log::fs::{self, Open};
use milena_log::{read_summed, replace_summed};
use milena_quorum::NodeId;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::{JoinService, LEADER_TIMEOUT, ROUND_PAUSE};

/// One address a line. Once the first node has registered its new address, the metadata no longer shows the move.
pub(crate) const FILE: &str = "former-addresses";
/// Shows that [`FILE`] must exist. It lies with the metadata that names the addresses.
const MARK: &str = "raft/moved";

/// Longest time in which a node asks that needs the answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest wait of a node with metadata, which may be the first one to start.
const MEMBER_TIMEOUT: Duration = Duration::from_millis(200);

/// The addresses that earlier starts have noted.
pub(crate) fn read(dir: &Path) -> io::Result<BTreeSet<String>> {
    let text = match fs::try_exists(&dir.join(MARK))? && !fs::try_exists(&dir.join(FILE))? {
        true => Err("it does not exist".to_owned()),
        false => read_summed(&*fs::of_host(), &dir.join(FILE)).map_err(|error| error.to_string()),
    };
    let text = text.map_err(|error| {
        io::Error::other(format!(
            "the file is lost or damaged ({error}); start another node of this cluster first, or write the \
             original's addresses into the file and delete {FILE}.crc"
        ))
    })?;
    Ok(text.trim_start_matches('\u{feff}').split_whitespace().map(str::to_owned).collect())
}

fn write(dir: &Path, former: &BTreeSet<String>) -> io::Result<()> {
    let lines: String = former.iter().flat_map(|it| [it, "\n"]).collect();
    replace_summed(&*fs::of_host(), &dir.join(FILE), &lines).map_err(io::Error::other)
}

/// The former addresses that a running node knows. A node `needs_answer` if it is new or has lost its file: it cannot
/// recognize the original's addresses in the metadata. `None` if no node has answered.
pub(crate) async fn ask(
    own: &JoinService,
    configured: &Quorum,
    stored: &BTreeMap<NodeId, String>,
    needs_answer: bool,
) -> Option<Vec<String>> {
    let known = own.addresses.all().into_values().chain(configured.bootstrap_servers.iter().cloned());
    let others: BTreeSet<String> = known.filter(|it| *it != own.address).collect();
    let is_in_doubt = needs_answer || stored.values().any(|it| *it != own.address && !others.contains(it));
    if others.is_empty() || !is_in_doubt {
        return None;
    }
    let deadline = Instant::now() + ANSWER_TIMEOUT;
    loop {
        let first = select_ok(others.iter().map(|it| Box::pin(ask_one(own, it))));
        let reason = match timeout(if needs_answer { LEADER_TIMEOUT } else { MEMBER_TIMEOUT }, first).await {
            Ok(Ok((former, _))) => return Some(former),
            _ if !needs_answer => return None,
            Ok(Err(reason)) => reason,
            Err(_) => "no answer in time".to_owned(),
        };
        if Instant::now() > deadline {
            warn!(reason, "no node has answered the request for former addresses");
            return None;
        }
        sleep(ROUND_PAUSE).await;
    }
}

/// The addresses that this node must not call: the `stored` ones that the settings contradict, those that another node
/// has `told`, and those that earlier starts have `noted`.
pub(crate) fn find(
    dir: &Path,
    configured: &Quorum,
    own: (NodeId, &str),
    stored: &BTreeMap<NodeId, String>,
    told: Option<Vec<String>>,
    noted: io::Result<BTreeSet<String>>,
) -> io::Result<BTreeSet<String>> {
    let is_lost = noted.is_err();
    let mut former = match noted {
        Err(_) if told.is_some() || has_moved(configured, own, stored) => BTreeSet::new(),
        noted => noted?,
    };
    let (known, told) = (former.len(), told.unwrap_or_default());
    if has_moved(configured, own, stored) {
        former.extend(stored.values().filter(|it| *it != own.1).cloned());
    }
    // A single node replaces the only stored address with its registration.
    let is_single = stored.len() == 1 && stored.contains_key(&own.0) && told.is_empty();
    if former.len() > known && !is_single {
        warn!(
            ?former,
            event = "quorum",
            "the settings name none of the stored addresses, as in a copy of a cluster; those are not called"
        );
    }
    former.extend(told);
    if is_lost || (former.len() > known && !is_single) {
        write(dir, &former)?;
    }
    if !former.is_empty() && !is_single && !fs::exists(&dir.join(MARK)) {
        fs::of_host().open(&dir.join(MARK), Open::Truncate)?.sync()?;
        fs::of_host().sync_dir(dir)?;
    }
    // The cluster may have moved back.
    former.retain(|it| !names(configured, it));
    if !former.is_empty() {
        info!(?former, "former addresses of the cluster are not called");
    }
    Ok(former)
}

async fn ask_one(own: &JoinService, address: &str) -> Result<Vec<String>, String> {
    let answer = own.security.former_addresses(address).await.map_err(|why| format!("{address}: {why}"))?;
    if answer.cluster_id != own.cluster_id() {
        return Err(format!("{address} belongs to another cluster"));
    }
    Ok(answer.addresses)
}

/// Bootstrap servers may be other names of the same nodes, so they alone contradict nothing.
fn has_moved(configured: &Quorum, (me, address): (NodeId, &str), stored: &BTreeMap<NodeId, String>) -> bool {
    let knows_a_voter = configured.voters.iter().any(|it| stored.contains_key(&NodeId(it.id as u64)));
    // Up to release 0.10.0, a node with a controller listener gave its machine's name in place of the advertised host.
    let is_renamed = |stored: &str| {
        split_address(address).is_some_and(|(host, port)| {
            configured.advertised.is_none()
                && configured.host == Some(host)
                && stored == join_address(&machine_name(), port)
        })
    };
    let is_elsewhere = stored.get(&me).is_some_and(|it| it != address && !is_renamed(it));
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
        std::fs::create_dir_all(dir.join("raft")).unwrap();
        find(dir, &configured, (NodeId(1), own), &stored, None, read(dir)).unwrap().into_iter().collect()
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
