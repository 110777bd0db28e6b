//! Finds the records of a partition that only one of two clusters has.
//!
//! A mirror keeps the leader epochs of batches, and each site writes in epochs of its own. So the epochs show where the
//! logs part, as between a follower and its leader (KIP-279). The batches before that offset are compared too, since a
//! topic of the same name may be another one.

use std::ops::Range;

use milena_admin::TopicPartition;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::offsets::{self, at};
use milena_client::{Client, Error, Target};
use milena_mirror::Comparison;
use milena_records::{BatchHeader, Offset};
use milena_wire::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use milena_wire::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};

/// The last version of Fetch that names topics.
const FETCH_BY_NAME: i16 = 12;
/// How long a broker may take to read a batch from tiered storage.
const FETCH_WAIT_MS: i32 = 10_000;

/// A partition in one cluster.
pub(super) struct Log<'a> {
    client: &'a Client,
    partition: &'a TopicPartition,
    leader: i32,
    leader_epoch: i32,
    pub(super) offsets: Range<i64>,
}

impl<'a> Log<'a> {
    /// The client has just asked its leader for `offsets`.
    pub(super) fn new(
        client: &'a Client,
        partition: &'a TopicPartition,
        offsets: Range<i64>,
    ) -> Outcome<Self> {
        let metadata = client.metadata();
        let known = metadata.topic(&partition.topic).and_then(|it| it.partition(partition.partition));
        let led = known.and_then(|it| Some((it.leader?, it.leader_epoch)));
        let (leader, leader_epoch) = led.ok_or_else(|| Failure::new(format!("{partition} has no leader")))?;
        Ok(Self { client, partition, leader, leader_epoch, offsets })
    }

    /// The offset up to which `other` is known to have, or to have had, the records of this log.
    pub(super) async fn common_end(&mut self, other: &mut Log<'_>) -> Outcome<i64> {
        loop {
            match self.compare(other).await {
                Err(_) if other.follow_log_start().await? || self.follow_log_start().await? => {}
                compared => return compared,
            }
        }
    }

    /// Returns whether records were deleted during the comparison.
    async fn follow_log_start(&mut self) -> Outcome<bool> {
        let starts = offsets::all_at(self.client, std::slice::from_ref(self.partition), at::EARLIEST).await?;
        let start = starts[self.partition].min(self.offsets.end);
        Ok(std::mem::replace(&mut self.offsets.start, start) < start)
    }

    async fn compare(&self, other: &Log<'_>) -> Outcome<i64> {
        let (mut epoch, mut end) =
            (self.leader_epoch.min(other.leader_epoch), self.offsets.end.min(other.offsets.end));
        loop {
            let (ours, theirs) = (self.end_of(epoch).await?, other.end_of(epoch).await?);
            end = end.min(ours.1).min(theirs.1);
            let earlier = ours.0.min(theirs.0);
            if ours.0 == theirs.0 || !(0..epoch).contains(&earlier) {
                break;
            }
            epoch = earlier;
        }
        let start = self.offsets.start.max(other.offsets.start);
        let mut comparison = Comparison::new(Offset(start)..Offset(end));
        while let Some(offset) = comparison.next_offset() {
            comparison.compare(self.header(offset).await?, other.header(offset).await?);
        }
        let end = comparison.first_difference().map_or(end, |it| it.0);
        // Without a common record nothing shows that the other log has ever had the earlier ones.
        if end <= start {
            return Ok(self.offsets.start);
        }
        if end == self.offsets.end {
            return Ok(end);
        }
        // A failover aborts the transactions whose markers it lacks, although they may be committed here.
        let (ours, theirs) = (self.aborted_at(end - 1).await?, other.aborted_at(end - 1).await?);
        Ok(theirs.into_iter().filter(|it| !ours.contains(it)).fold(end, i64::min).max(self.offsets.start))
    }

    /// The first offsets of the aborted transactions around `offset`.
    async fn aborted_at(&self, offset: i64) -> Outcome<Vec<i64>> {
        Ok(self
            .fetch(Offset(offset), true)
            .await?
            .aborted_transactions
            .iter()
            .flatten()
            .map(|it| it.first_offset)
            .collect())
    }

    /// The last epoch up to `leader_epoch`, and where it ends; -1 if the leader knows none.
    async fn end_of(&self, leader_epoch: i32) -> Outcome<(i32, i64)> {
        let partitions = vec![OffsetForLeaderPartition {
            partition: self.partition.partition,
            current_leader_epoch: self.leader_epoch,
            leader_epoch,
        }];
        let topics = vec![OffsetForLeaderTopic { topic: self.partition.topic.as_str().into(), partitions }];
        let request = OffsetForLeaderEpochRequest { replica_id: -1, topics };
        let answer = self.client.send_to(Target::Broker(self.leader), request).await?;
        let found = answer.topics.into_iter().flat_map(|it| it.partitions).next().unwrap_or_default();
        self.check(found.error_code).map(|()| (found.leader_epoch, found.end_offset))
    }

    async fn header(&self, offset: Offset) -> Outcome<Option<BatchHeader>> {
        Ok(BatchHeader::parse(&self.fetch(offset, false).await?.records.unwrap_or_default().into_bytes())
            .ok())
    }

    async fn fetch(&self, offset: Offset, is_committed: bool) -> Outcome<PartitionData> {
        let partitions = vec![FetchPartition {
            partition: self.partition.partition,
            fetch_offset: offset.0,
            partition_max_bytes: 1,
            ..Default::default()
        }];
        let topics = vec![FetchTopic {
            topic: self.partition.topic.as_str().into(),
            partitions,
            ..Default::default()
        }];
        let request = FetchRequest {
            max_wait_ms: FETCH_WAIT_MS,
            min_bytes: 1,
            isolation_level: is_committed.into(),
            topics,
            ..Default::default()
        };
        let answer = self.client.send_at_most(Target::Broker(self.leader), request, FETCH_BY_NAME).await?;
        let found = answer.responses.into_iter().flat_map(|it| it.partitions).next().unwrap_or_default();
        self.check(found.error_code).map(|()| found)
    }

    fn check(&self, code: i16) -> Outcome {
        match code {
            0 => Ok(()),
            code => Err(Error::refused(format!("compare {}", self.partition), code, None).into()),
        }
    }
}
