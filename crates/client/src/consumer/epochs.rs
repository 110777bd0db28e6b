//! Asks leaders where their leader epochs end, which shows whether a log was truncated (KIP-320).

use milena_wire::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use super::offsets::{TopicPartition, leader};
use crate::retry::Retry;
use crate::{Client, Error, Target};

impl Client {
    /// The latest leader epoch of a partition up to `epoch`, and the offset at which it ends. `None` if `epoch` is later
    /// than the leader's.
    pub async fn end_of_epoch(
        &self,
        partition: &TopicPartition,
        epoch: i32,
    ) -> Result<Option<(i32, i64)>, Error> {
        let mut retry = Retry::new(self.options());
        loop {
            match ask(self, partition, epoch).await {
                Ok(end) => return Ok(end),
                Err(error) => retry.pause_after(error).await?,
            }
            self.forget_topic(&partition.0);
        }
    }
}

async fn ask(
    client: &Client,
    asked: &TopicPartition,
    leader_epoch: i32,
) -> Result<Option<(i32, i64)>, Error> {
    let (topic, partition) = (&asked.0, asked.1);
    let partitions = vec![OffsetForLeaderPartition { partition, leader_epoch, current_leader_epoch: -1 }];
    let topics = vec![OffsetForLeaderTopic { topic: topic.into(), partitions }];
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics };
    let answer = client.send_once(Target::Broker(leader(client, asked).await?), request, i16::MAX).await?;
    match answer.topics.first().and_then(|it| it.partitions.first()) {
        Some(it) if it.error_code == 0 => {
            Ok((it.end_offset >= 0).then_some((it.leader_epoch, it.end_offset)))
        }
        other => {
            let what = format!("find the end of an epoch of {topic}-{partition}");
            Err(Error::refused(what, other.map_or(-1, |it| it.error_code), None))
        }
    }
}
