//! Queues for transaction markers, one per partition leader; one call carries the markers of many transactions.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use milena_peer::Peers;
use milena_peer::transactions::Transactional;
use milena_peer::transactions::message::{Marker, Partition, WriteMarkersRequest, WriteMarkersResponse};
use milena_quorum::NodeId;
use milena_server_common::view::View;
use milena_wire::ErrorCode;

use super::verifier::{error_code, topic_id};

/// Most transactions in one call.
const BATCH: usize = 256;
/// Most partitions in one call, of one or many transactions. The first marker in a partition without other records
/// costs its leader about a millisecond, and a call must finish within [`TIMEOUT`].
pub(super) const BATCH_PARTITIONS: usize = 1_024;
/// Most concurrent calls to one leader; later markers go together in the next call.
const IN_FLIGHT: usize = 4;
/// Longest duration of one call. The leader stops waiting for its replicas earlier.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The marker of one transaction for partitions of one leader.
#[derive(Debug, Clone)]
pub(super) struct MarkerJob {
    pub(super) transactional_id: Arc<str>,
    /// Number of the transaction within its transactional id.
    pub(super) sequence: u64,
    /// Number of earlier attempts.
    pub(super) attempts: u32,
    pub(super) marker: Marker,
}

/// Result of a job: one code per partition.
pub(super) struct Written {
    pub(super) job: MarkerJob,
    pub(super) codes: Vec<ErrorCode>,
}

/// Leader, and whether the marker is a retry. Retries have their own queue, so that a partition that cannot be written
/// to does not delay the others of its leader.
type Key = (NodeId, bool);

#[derive(Default)]
struct LeaderQueue {
    queue: VecDeque<MarkerJob>,
    in_flight: usize,
}

/// The queues of all leaders.
pub(super) struct MarkerQueues {
    me: NodeId,
    local: Arc<dyn Transactional>,
    peers: Option<Peers>,
    view: Arc<View>,
    queues: HashMap<Key, LeaderQueue>,
    calls: FuturesUnordered<BoxFuture<'static, (Key, Vec<Written>)>>,
}

impl MarkerQueues {
    /// Calls `local` for this broker and `peers` for the others.
    pub(super) fn new(
        me: NodeId,
        local: Arc<dyn Transactional>,
        peers: Option<Peers>,
        view: Arc<View>,
    ) -> Self {
        Self { me, local, peers, view, queues: HashMap::new(), calls: FuturesUnordered::new() }
    }

    /// Queues a job of at most [`BATCH_PARTITIONS`] for `leader`. [`MarkerQueues::flush`] sends it.
    pub(super) fn push(&mut self, leader: NodeId, job: MarkerJob) {
        debug_assert!(job.marker.partitions.len() <= BATCH_PARTITIONS);
        self.queues.entry((leader, job.attempts > 0)).or_default().queue.push_back(job);
    }

    /// Starts as many calls as are allowed.
    pub(super) fn flush(&mut self) {
        for (key, leader_queue) in &mut self.queues {
            while leader_queue.in_flight < IN_FLIGHT && !leader_queue.queue.is_empty() {
                leader_queue.in_flight += 1;
                let jobs = next_batch(&mut leader_queue.queue);
                self.calls.push(Box::pin(call(
                    *key,
                    jobs,
                    (key.0 == self.me).then(|| Arc::clone(&self.local)),
                    self.peers.clone(),
                    Arc::clone(&self.view),
                )));
            }
        }
    }

    /// Waits for the next finished call; never completes while there is none.
    pub(super) async fn next(&mut self) -> Vec<Written> {
        let Some((key, written)) = self.calls.next().await else { return std::future::pending().await };
        if let Some(leader_queue) = self.queues.get_mut(&key) {
            leader_queue.in_flight -= 1;
            if leader_queue.in_flight == 0 && leader_queue.queue.is_empty() {
                self.queues.remove(&key);
            }
        }
        written
    }
}

fn next_batch(queue: &mut VecDeque<MarkerJob>) -> Vec<MarkerJob> {
    let mut partitions = 0;
    let fits = |job: &&MarkerJob| {
        partitions += job.marker.partitions.len();
        partitions <= BATCH_PARTITIONS
    };
    let count = queue.iter().take(BATCH).take_while(fits).count();
    queue.drain(..count).collect()
}

async fn call(
    key: Key,
    jobs: Vec<MarkerJob>,
    local: Option<Arc<dyn Transactional>>,
    peers: Option<Peers>,
    view: Arc<View>,
) -> (Key, Vec<Written>) {
    let request = WriteMarkersRequest { markers: jobs.iter().map(|job| job.marker.clone()).collect() };
    let answering = async {
        match (local, peers) {
            (Some(local), _) => tokio::time::timeout(TIMEOUT, local.write_markers(request)).await.ok(),
            (None, Some(peers)) => peers.write_markers(key.0, request, TIMEOUT).await.ok(),
            (None, None) => None,
        }
    };
    let answer = tokio::select! {
        biased;
        answer = answering => answer,
        () = outdated(&view, &jobs) => None,
    };
    (key, written(jobs, answer))
}

/// Waits until one of the partitions has another leader epoch. If the former leader's machine or disk is paused, the call
/// would last until its time-out.
async fn outdated(view: &View, jobs: &[MarkerJob]) {
    let are_current = || {
        let image = view.image();
        let epoch = |at: &Partition| Some(image.stored_partition(topic_id(at), at.index)?.leader_epoch.0);
        jobs.iter().flat_map(|job| &job.marker.partitions).all(|at| epoch(at) == at.leader_epoch)
    };
    let mut changes = view.indexes();
    while are_current() {
        changes.changed().await.expect("`view` has the sender");
    }
}

/// Combines jobs with their codes. Without a matching response the result of a job is open.
fn written(jobs: Vec<MarkerJob>, answer: Option<WriteMarkersResponse>) -> Vec<Written> {
    let mut results = answer.map(|it| it.markers).unwrap_or_default().into_iter();
    let with_codes = jobs.into_iter().map(|job| {
        let codes = results.next().map(|it| it.codes).unwrap_or_default();
        let count = job.marker.partitions.len();
        let codes = match codes.len() == count {
            true => codes.into_iter().map(error_code).collect(),
            false => vec![ErrorCode::NetworkException; count],
        };
        Written { job, codes }
    });
    with_codes.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use milena_peer::transactions::message::MarkerResult;

    fn job(id: &str, partitions: usize) -> MarkerJob {
        let partitions = vec![Partition::default(); partitions];
        let marker = Marker { partitions, ..Marker::default() };
        MarkerJob { transactional_id: id.into(), sequence: 1, attempts: 0, marker }
    }

    #[test]
    fn a_batch_is_bounded_by_partitions() {
        let mut queue = VecDeque::from([job("a", 1_024), job("b", 1_000), job("c", 24), job("d", 1)]);
        let ids = |batch: Vec<MarkerJob>| {
            batch.iter().map(|it| it.transactional_id.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(ids(next_batch(&mut queue)), ["a"]);
        assert_eq!(ids(next_batch(&mut queue)), ["b", "c"]);
        assert_eq!(ids(next_batch(&mut queue)), ["d"]);
    }

    #[test]
    fn a_result_that_does_not_fit_its_marker_leaves_it_open() {
        let answer = WriteMarkersResponse {
            markers: vec![MarkerResult { codes: vec![0, 6] }, MarkerResult { codes: vec![0] }],
        };
        let open = ErrorCode::NetworkException;
        let codes = |answer| {
            let written = written(vec![job("a", 2), job("b", 2), job("c", 1)], answer);
            written.into_iter().map(|it| it.codes).collect::<Vec<_>>()
        };
        let known = vec![ErrorCode::None, ErrorCode::NotLeaderOrFollower];
        assert_eq!(codes(Some(answer)), [known, vec![open; 2], vec![open]]);
        assert_eq!(codes(None), [vec![open; 2], vec![open; 2], vec![open]]);
    }
}
