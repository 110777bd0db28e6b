//! Logs that were set aside because this broker is no longer their replica, as after a long absence. Deletes those whose
//! records the cluster has, and names the others to the operator.

mod leader;
mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milena_log::{Stray, StrayLog};
use milena_metadata::{BrokerId, names};
use milena_peer::Peers;
use milena_peer::replica::message::{CompareRequest, CompareResponse, Coverage, StrayEnd};
use milena_quorum::NodeId;
use milena_server_common::task;
use milena_wire::Uuid;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

pub use leader::StrayService;
use rules::Reason;

use crate::data_dir::DataDir;
use crate::data_dirs::DataDirs;
use crate::partitions::Partitions;
use crate::replication::PartitionKey;

/// Interval between reviews while a stray log waits for its partition.
const PAUSE: Duration = Duration::from_secs(3);
/// Interval between reviews of the others: an operator deletes them, or retention passes them.
const LONG_PAUSE: Duration = Duration::from_secs(30);
/// Longest wait for a leader.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A stray log that stays for now.
#[derive(Debug, Clone)]
pub struct KeptStray {
    /// The log.
    pub stray: Stray,
    /// Why it stays.
    pub reason: Reason,
}

impl KeptStray {
    /// The shell command that deletes it.
    pub(crate) fn command(&self) -> String {
        format!("rm -r '{}'", self.stray.path.to_string_lossy().replace('\'', r"'\''"))
    }
}

/// Reviews the stray logs of this broker.
pub struct StrayReview {
    /// This broker's data directories.
    pub data_dirs: Arc<DataDirs>,
    /// This broker's replicas.
    pub partitions: Arc<Partitions>,
    /// `None` on a single broker.
    pub peers: Option<Peers>,
    pub broker: BrokerId,
}

impl StrayReview {
    /// Runs until the future is dropped. A directory without stray logs is listed only once.
    pub async fn run(self) {
        let mut all_due = Instant::now() + LONG_PAUSE;
        loop {
            sleep(PAUSE).await;
            let are_all_due = Instant::now() >= all_due;
            if are_all_due {
                all_due = Instant::now() + LONG_PAUSE;
            }
            for dir in self.data_dirs.all().iter().filter(|dir| !dir.has_failed()) {
                let is_due = |it: &KeptStray| are_all_due || it.reason.is_temporary();
                if dir.has_new_strays()
                    || (are_all_due && dir.has_future_strays())
                    || dir.kept_strays().iter().any(is_due)
                {
                    self.review(dir).await;
                }
            }
        }
    }

    async fn review(&self, dir: &Arc<DataDir>) {
        let listed = Arc::clone(dir);
        let strays = match task::blocking(move || listed.find_strays()).await {
            Some(Ok(strays)) => strays,
            Some(Err(error)) => return warn!(%error, "stray logs not listed"),
            None => return,
        };
        let (mut kept, mut covered) = (Vec::new(), Vec::new());
        for (reason, stray) in self.reasons(&strays).await.into_iter().zip(strays) {
            match reason {
                Some(reason) => kept.push(KeptStray { stray, reason }),
                None => covered.push(stray),
            }
        }
        log_kept(dir, &kept);
        dir.keep_strays(kept);
        let dir = Arc::clone(dir);
        task::blocking(move || remove(&dir, &covered)).await;
    }

    /// For each stray log why it stays; `None` if it may go.
    async fn reasons(&self, strays: &[Stray]) -> Vec<Option<Reason>> {
        let image = Arc::clone(&self.partitions.view().image());
        let mut reasons = vec![Some(Reason::Unconfirmed); strays.len()];
        let mut by_leader = BTreeMap::<BrokerId, (Vec<usize>, CompareRequest)>::new();
        for (at, stray) in strays.iter().enumerate() {
            let log = stray.log.ok_or(Reason::Unreadable);
            match log.and_then(|log| Ok((rules::leader_to_ask(&image, self.broker, &log)?, log))) {
                Ok((leader, log)) => {
                    let (positions, request) = by_leader.entry(leader).or_default();
                    positions.push(at);
                    request.ends.push(end_of(&log));
                }
                // The name proves that its topic was deleted, and that was erased while this broker was down.
                Err(Reason::UnknownTopic)
                    if stray.path.file_name().is_some_and(|it| names::is_hidden(&it.to_string_lossy())) =>
                {
                    reasons[at] = None;
                }
                Err(reason) => reasons[at] = Some(reason),
            }
        }
        for (leader, (positions, request)) in by_leader {
            for (at, coverage) in positions.into_iter().zip(self.ask(leader, request).await.coverages) {
                reasons[at] = match Coverage::try_from(coverage) {
                    Ok(Coverage::Complete) => None,
                    Ok(Coverage::Partial) => Some(Reason::Diverged),
                    Ok(Coverage::Unknown) | Err(_) => Some(Reason::Unconfirmed),
                };
            }
        }
        reasons
    }

    /// The response is empty if the leader does not answer.
    async fn ask(&self, leader: BrokerId, request: CompareRequest) -> CompareResponse {
        match (&self.peers, u64::try_from(leader.0)) {
            _ if leader == self.broker => leader::compare(&self.partitions, &request),
            (Some(peers), Ok(id)) => {
                peers.compare_strays(NodeId(id), request, TIMEOUT).await.unwrap_or_default()
            }
            _ => CompareResponse::default(),
        }
    }
}

fn end_of(log: &StrayLog) -> StrayEnd {
    let key = PartitionKey { topic: Uuid(log.topic_id.0), index: log.partition };
    StrayEnd { key: Some(key.to_message()), last_epoch: log.end.epoch.0, end_offset: log.end.end_offset.0 }
}

fn remove(dir: &DataDir, covered: &[Stray]) {
    let (mut logs, mut bytes) = (0, 0);
    for stray in covered {
        match dir.remove_stray(stray) {
            Ok(()) => (logs, bytes) = (logs + 1, bytes + stray.bytes),
            Err(error) => warn!(%error, "stray log not deleted; the next start tries again"),
        }
    }
    if logs > 0 {
        let dir = dir.root().display();
        info!(event = "disk", %dir, logs, bytes, "stray logs deleted: their partitions have all their records");
    }
}

/// Logs each stray log when it is new, and when it is no longer expected to go. One event sums up those that stay.
fn log_kept(dir: &DataDir, kept: &[KeptStray]) {
    let state = |it: &KeptStray| (it.stray.path.clone(), it.reason.is_temporary());
    let known: BTreeSet<_> = dir.kept_strays().iter().map(state).collect();
    let mut has_news = false;
    for it in kept.iter().filter(|it| !known.contains(&state(it))) {
        let (path, bytes, cause) = (it.stray.path.display(), it.stray.bytes, it.reason);
        if cause.is_temporary() {
            info!(%path, bytes, %cause, "stray log kept for now");
        } else {
            warn!(%path, bytes, %cause, "stray log kept; if its records are not needed, run: {}", it.command());
            has_news = true;
        }
    }
    if has_news {
        let staying = kept.iter().filter(|it| !it.reason.is_temporary());
        let (logs, bytes) = (staying.clone().count(), staying.map(|it| it.stray.bytes).sum::<u64>());
        warn!(
            event = "disk", dir = %dir.root().display(), logs, bytes,
            "stray logs are kept because they may have the last copy of records; the broker's log has the command that \
             deletes each"
        );
    }
}
