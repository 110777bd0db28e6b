//! The member of `milena consume --group`. A consumer's automatic commit would include records that were fetched but
//! not printed, and the end of each partition in which the group has no offset.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_client::{Consumer, Error, Fetched, TopicPartition};
use milena_tool_common::record::reading::Source;
use milena_wire::ErrorCode;

type Offsets = BTreeMap<TopicPartition, i64>;

/// After these errors the next poll joins the group again, and reads from the last commit.
const REBALANCING: [ErrorCode; 3] =
    [ErrorCode::RebalanceInProgress, ErrorCode::IllegalGeneration, ErrorCode::UnknownMemberId];

/// Commits only what has reached the output.
pub(crate) struct GroupSource {
    consumer: Consumer,
    /// Records from here on may be fetched, but are not printed.
    ends: Offsets,
    /// The first offset that is not printed yet, of each partition that has given records in this generation.
    unprinted: Offsets,
    to_commit: Offsets,
}

impl GroupSource {
    /// `consumer` must not commit by itself.
    pub(crate) fn new(consumer: Consumer, ends: Offsets) -> Self {
        Self { consumer, ends, unprinted: Offsets::new(), to_commit: Offsets::new() }
    }

    fn generation(&self) -> Option<i32> {
        self.consumer.generation().map(|it| it.0)
    }
}

impl Source for GroupSource {
    async fn poll(&mut self, timeout: Duration, _: Option<u64>) -> Result<Vec<Fetched>, Error> {
        // Any poll may give partitions to another member.
        let committed = self.consumer.commit_offsets(&self.to_commit).await;
        self.to_commit.clear();
        if let Err(error) = committed
            && error.code().is_none_or(|it| !REBALANCING.contains(&it))
        {
            return Err(error);
        }
        let generation = self.generation();
        let fetched = self.consumer.poll(timeout).await?;
        if self.generation() != generation {
            self.unprinted.clear();
        }
        for batch in &fetched {
            if let Some(Ok(first)) = batch.iter().next() {
                self.unprinted.entry((batch.topic.to_string(), batch.partition)).or_insert(first.offset.0);
            }
        }
        Ok(fetched)
    }

    fn positions(&self) -> Offsets {
        self.consumer.positions()
    }

    fn go_back(&mut self, batch: &Fetched, offset: i64, rest: &[Fetched]) {
        self.consumer.go_back(batch, offset, rest);
    }

    /// Positions also pass the markers of transactions, which would otherwise count as lag.
    fn confirm(&mut self) {
        for (partition, position) in self.consumer.positions() {
            let position = self.ends.get(&partition).map_or(position, |end| position.min(*end));
            if let Some(unprinted) = self.unprinted.get_mut(&partition)
                && position > *unprinted
            {
                *unprinted = position;
                self.to_commit.insert(partition, position);
            }
        }
    }

    async fn close(mut self) -> Result<(), Error> {
        let committed = self.consumer.commit_offsets(&self.to_commit).await;
        committed.and(self.consumer.close().await)
    }
}
