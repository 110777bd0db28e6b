//! Single fetches that do not wait. Unlike a consumer's, they go on without a partition that has no leader, and leave
//! batches compressed until they are needed.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::join_all;
use milena_admin::{TopicPartition, check};
use milena_client::{Client, Error, Target};
use milena_records::{BatchRecords, batches};
use milena_wire::fetch::{FetchPartition, FetchRequest, FetchTopic};

/// The last version that names topics.
const BY_NAME: i16 = 12;
/// Most bytes of one round of fetches, unless single batches are larger.
pub(super) const ROUND_BYTES: i32 = 4 << 20;
/// Largest batch after decompression.
pub(crate) const INFLATED_BYTES: usize = 32 << 20;

/// Batches by partition. `wanted` has partition, offset and most bytes; earlier ones are served first.
pub(crate) async fn batches_of(
    client: &Client,
    topic: &str,
    wanted: &[(i32, i64, i32)],
) -> BTreeMap<i32, Result<Bytes, Error>> {
    let (metadata, mut by_leader) = (client.metadata(), BTreeMap::<_, Vec<_>>::new());
    for &(partition, fetch_offset, partition_max_bytes) in wanted {
        let leader = metadata.topic(topic).and_then(|it| it.partition(partition)?.leader);
        by_leader.entry(leader).or_default().push(FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes,
            ..Default::default()
        });
    }
    let answers = join_all(by_leader.iter().map(|(leader, partitions)| {
        let topics =
            vec![FetchTopic { topic: topic.into(), partitions: partitions.clone(), ..Default::default() }];
        let request = FetchRequest {
            replica_id: -1,
            max_bytes: ROUND_BYTES / by_leader.len() as i32,
            topics,
            ..Default::default()
        };
        // Without a leader, any broker says why the partition cannot be read.
        client.send_once(leader.map_or(Target::Any, Target::Broker), request, BY_NAME)
    }));
    let mut found = BTreeMap::new();
    for (asked, answer) in by_leader.values().zip(answers.await) {
        match answer {
            Err(error) => found.extend(asked.iter().map(|it| (it.partition, Err(error.clone())))),
            Ok(answer) => found.extend(answer.responses.into_iter().flat_map(|it| it.partitions).map(|it| {
                let checked = check(|| format!("read {topic}-{}", it.partition_index), it.error_code, None);
                (
                    it.partition_index,
                    checked.map(|()| it.records.map(|it| it.into_bytes()).unwrap_or_default()),
                )
            })),
        }
    }
    found
}

/// The first batch at or after an offset, unless it is a transaction marker.
pub(crate) async fn batch_at(
    client: &Client,
    at: &TopicPartition,
    offset: i64,
) -> Result<Option<BatchRecords>, Error> {
    let bytes = batches_of(client, &at.topic, &[(at.partition, offset, 1)])
        .await
        .remove(&at.partition)
        .transpose()?
        .unwrap_or_default();
    let Some((_, batch)) = batches(&bytes).map_while(Result::ok).find(|(header, _)| !header.is_control())
    else {
        return Ok(None);
    };
    let unreadable =
        |reason| Error::BadRecords { topic: at.topic.clone(), partition: at.partition, offset, reason };
    BatchRecords::open(&batch, INFLATED_BYTES).map(Some).map_err(|error| unreadable(error.to_string()))
}

/// The timestamp of the first record at or after an offset.
pub(crate) async fn time_of(client: &Client, at: &TopicPartition, offset: i64) -> Option<i64> {
    let batch = batch_at(client, at, offset).await.ok()??;
    batch
        .iter()
        .map_while(Result::ok)
        .find(|it| it.offset.0 >= offset)
        .map(|it| it.timestamp)
        .filter(|it| *it >= 0)
}
