//! What brokers do so that the locks of an ordered group outlast a change of the leader, and hold up little.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_peer::share::{AcknowledgeRequest, AcknowledgedRange};
use milena_share::{Acknowledgement, AcknowledgementBatch, Acquisition, SharePartitionId, Window};
use milena_wire::ErrorCode;
use tokio::time::{Instant, sleep};

use super::partition::{SharePartition, now_ms};
use super::service::{code_of, named};
use super::{ShareSettings, Shares};

/// Longest wait of a stopping broker for acknowledgements.
const DRAIN_TIME: Duration = Duration::from_secs(3);
/// Longest search for the new leader.
const SEARCH_TIME: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(20);
/// Locks begin anew if their write has taken longer.
const SLOW_WRITE: Duration = Duration::from_millis(100);

/// The records that a member held when its session ended.
pub(crate) struct Abandoned {
    pub(crate) partition: Arc<SharePartition>,
    pub(crate) member: Arc<str>,
    pub(crate) offsets: Vec<Range<i64>>,
}

impl Shares {
    /// Ends the deliveries to ordered groups before the broker stops, and waits a moment for their acknowledgements.
    /// Clients drop those for a broker that is gone, so their keys would wait for the end of the locks.
    pub async fn drain(&self) {
        self.is_stopping.store(true, Ordering::Release);
        self.all().iter().for_each(|it| it.waiters.wake());
        let deadline = Instant::now() + DRAIN_TIME;
        let has_locks = |it: &Window| it.stores_locks() && it.next_expiry().is_some();
        while Instant::now() < deadline && self.all().iter().any(|it| it.look(has_locks) == Some(true)) {
            sleep(PAUSE).await;
        }
    }

    /// Whether a group with these settings gets no more records here.
    pub fn is_draining(&self, settings: &ShareSettings) -> bool {
        settings.stores_locks() && self.is_stopping.load(Ordering::Acquire)
    }

    /// Passes acknowledgements to the present leader, which may be this broker, and waits until they are stored.
    pub async fn forward(
        &self,
        id: &SharePartitionId,
        member: &str,
        acknowledgements: &[Acknowledgement],
    ) -> Result<(), ErrorCode> {
        let range = |it: &Acknowledgement| AcknowledgedRange {
            first_offset: it.offsets.start,
            last_offset: it.offsets.end - 1,
            acknowledge_type: it.ack_type as i32,
        };
        let request = AcknowledgeRequest {
            group: id.group.to_string(),
            member: member.to_owned(),
            partition: Some(named(id.topic_id, id.partition)),
            ranges: acknowledgements.iter().map(range).collect(),
        };
        let deadline = Instant::now() + SEARCH_TIME;
        loop {
            let leader = self.leader(id.topic_id, id.partition).ok_or(ErrorCode::NotLeaderOrFollower)?;
            let code = match self.store.peers.as_ref().filter(|_| leader != self.store.raft.node_id()) {
                Some(peers) => {
                    let response = peers.acknowledge_shares(leader, request.clone(), SEARCH_TIME).await;
                    response.ok().and_then(|it| code_of(it.code)).ok_or(ErrorCode::NotLeaderOrFollower)?
                }
                None => self.acknowledge_here(&request).await.err().unwrap_or(ErrorCode::None),
            };
            match code {
                ErrorCode::None => return Ok(()),
                ErrorCode::NotLeaderOrFollower if Instant::now() < deadline => sleep(PAUSE).await,
                code => return Err(code),
            }
        }
    }

    pub(crate) async fn acknowledge_here(&self, request: &AcknowledgeRequest) -> Result<(), ErrorCode> {
        let batch = |it: &AcknowledgedRange| AcknowledgementBatch {
            first: it.first_offset,
            last: it.last_offset,
            types: vec![it.acknowledge_type as i8],
        };
        let batches = Vec::from_iter(request.ranges.iter().map(batch));
        let acknowledgements = Acknowledgement::parse(&batches, true).or(Err(ErrorCode::InvalidRequest))?;
        let replica = self.led_here(request.partition.as_ref().ok_or(ErrorCode::InvalidRequest)?)?;
        let id = SharePartitionId {
            group: request.group.as_str().into(),
            topic_id: replica.topic_id,
            partition: replica.index,
        };
        let (partition, settings) =
            (self.partition(&id)?.ok_or(ErrorCode::InvalidRecordState)?, self.settings(&id.group));
        let version = partition.change(|window| {
            window
                .acknowledge(&request.member, &acknowledgements, &settings.limits, now_ms())
                .map(|()| window.version())
        });
        let version =
            version.ok_or(ErrorCode::NotLeaderOrFollower)?.or(Err(ErrorCode::InvalidRecordState))?;
        self.meters.count(&acknowledgements);
        partition.confirmation(version).stored(Instant::now() + settings.write_timeout).await
    }
}

impl SharePartition {
    /// Waits until the locks of a fetch are stored, if they must be. Returns whether the member may get the records.
    pub async fn store_locks(
        self: &Arc<Self>,
        fetch: &Acquisition,
        since: Instant,
        settings: &ShareSettings,
    ) -> bool {
        let Some(version) = fetch.lock_version() else { return true };
        let max_wait = settings.write_timeout.min(Duration::from_millis(settings.limits.lock_ms / 2));
        let is_stored = self.confirmation(version).stored(since + max_wait).await.is_ok();
        if !is_stored {
            self.change(|window| window.take_back(fetch));
        } else if since.elapsed() > SLOW_WRITE {
            self.change(|window| window.restart_locks(fetch, &settings.limits, now_ms()));
        }
        is_stored
    }
}

/// Releases the records of ended sessions. A session also ends because this broker stops or no longer leads, which the
/// client may learn first. Its member works on then, and keeps its locks.
pub(crate) async fn release_abandoned(shares: &Shares) {
    loop {
        shares.has_abandoned.notified().await;
        let abandoned = std::mem::take(&mut *shares.abandoned.lock().unwrap());
        if shares.is_stopping.load(Ordering::Acquire)
            || !shares.learn_leaders().await
            || !shares.partitions.may_lead()
        {
            continue;
        }
        for Abandoned { partition, member, offsets } in
            abandoned.into_iter().filter(|it| shares.is_current(&it.partition))
        {
            let limits = shares.settings(&partition.id.group).limits;
            partition.change(|window| window.release_held(&member, offsets, &limits));
        }
    }
}
