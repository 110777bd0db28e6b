//! Keeps a broker that cannot check tokens from leading partitions that other brokers can serve.
//!
//! The last keys are on its disk, so only a broker that has never had them can lack them. That one stays fenced.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{join_all, select_all};
use milena_cluster::Committed;
use milena_cluster::liveness::node;
use milena_listeners::tokens::Tokens;
use milena_metadata::{BrokerId, Image};
use milena_peer::Peers;
use milena_replica_manager::data_dirs::DataDirs;
use milena_server_common::task;
use tracing::warn;

use crate::node::member::Member;
use crate::node::restart_delay;

/// Time between two questions to the other brokers, and the longest wait for an answer.
const INTERVAL: Duration = Duration::from_secs(1);
/// So often in a row no other broker must have keys. Brokers that start together need a moment to fetch theirs.
const LOOKS: u32 = 3;

/// Starts the tasks that fetch the keys and store them.
pub(crate) fn start(member: &mut Member, all: &[Arc<Tokens>]) {
    if all.is_empty() {
        return;
    }
    let kept = member.data_dirs.first().token_keys().ok().flatten().unwrap_or_default();
    for tokens in all {
        tokens.remember(&kept);
        member.tasks.spawn(task::critical_until("token keys", &member.shutdown, Arc::clone(tokens).watch()));
    }
    let keeping = keep(all.to_vec(), kept, Arc::clone(&member.data_dirs), Arc::clone(&member.has_token_keys));
    member.tasks.spawn(task::critical_until("copy of token keys", &member.shutdown, keeping));
}

/// Whether a listener has no keys after its first fetch.
pub(crate) async fn are_missing(all: &[Arc<Tokens>]) -> bool {
    for tokens in all {
        let _ = tokens.fetches().wait_for(|count| *count > 0).await;
    }
    !has_all(all)
}

/// Waits until there are keys, no other broker has any, or a partition cannot do without the broker `id`.
pub(crate) async fn wait(all: &[Arc<Tokens>], committed: &Committed, peers: &Peers, id: BrokerId) {
    warn!(
        event = "fencing",
        "the broker has no keys for tokens, and stays fenced while other brokers have them"
    );
    let mut looks = 0;
    while looks < LOOKS && !has_all(all) {
        let image = Arc::clone(&committed.image());
        if restart_delay::is_needed_by_partition(&image, id) {
            return;
        }
        looks = if others_have_keys(&image, peers, id).await { 0 } else { looks + 1 };
        tokio::time::sleep(INTERVAL).await;
    }
}

/// A live broker that does not answer counts.
async fn others_have_keys(image: &Image, peers: &Peers, id: BrokerId) -> bool {
    let others = Vec::from_iter(image.brokers().filter(|it| it.id != id));
    let answers = join_all(others.iter().map(|it| peers.has_token_keys(node(it.id), INTERVAL))).await;
    others.iter().zip(answers).any(|(broker, answer)| answer.unwrap_or(!broker.fenced))
}

fn has_all(all: &[Arc<Tokens>]) -> bool {
    all.iter().all(|it| it.missing_keys().is_none())
}

/// After each fetch, publishes whether there are keys, and writes them unless the disk has them as `kept`.
async fn keep(all: Vec<Arc<Tokens>>, mut kept: String, dirs: Arc<DataDirs>, has_keys: Arc<AtomicBool>) {
    let mut fetches = Vec::from_iter(all.iter().map(|it| it.fetches()));
    loop {
        has_keys.store(has_all(&all), Ordering::Relaxed);
        let lines = String::from_iter(all.iter().filter_map(|it| it.line_to_keep()));
        if lines != kept {
            let dirs = Arc::clone(&dirs);
            match task::blocking(move || dirs.first().write_token_keys(&lines).map(|()| lines)).await {
                Some(Ok(lines)) => kept = lines,
                Some(Err(error)) => warn!(%error, "the keys for tokens cannot be kept for the next start"),
                None => return,
            }
        }
        let _ = select_all(fetches.iter_mut().map(|it| Box::pin(it.changed()))).await;
    }
}
