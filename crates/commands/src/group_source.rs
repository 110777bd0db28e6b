//! The member of `milena consume --group`. A consumer's automatic commit would include records that were fetched but
//! not printed.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_admin::counted;
use milena_client::{Consumer, Error, Fetched, OffsetSpec, TopicPartition};
use milena_tool_common::output::complain;
use milena_tool_common::record::reading::Source;
use milena_wire::ErrorCode;

type Offsets = BTreeMap<TopicPartition, i64>;

/// After these errors the next poll joins the group again, and reads from the last commit.
const REBALANCING: [ErrorCode; 3] =
    [ErrorCode::RebalanceInProgress, ErrorCode::IllegalGeneration, ErrorCode::UnknownMemberId];
/// The wait of a poll that only finds the positions.
const POLL: Duration = Duration::from_millis(500);

/// Commits where it begins in each partition, and from there on only what has reached the output.
pub(crate) struct GroupSource {
    consumer: Consumer,
    /// Records from here on may be fetched, but are not printed.
    ends: Offsets,
    /// These partitions get no offset until they give a record. Each has its end.
    spared: Offsets,
    /// The generation that `unprinted` and `committed` belong to.
    generation: Option<i32>,
    /// The first offset that is not printed yet.
    unprinted: Offsets,
    committed: Offsets,
}

impl GroupSource {
    /// `consumer` must not commit by itself.
    pub(crate) fn new(consumer: Consumer, ends: Offsets, spared: Offsets) -> Self {
        Self {
            consumer,
            ends,
            spared,
            generation: None,
            unprinted: Offsets::new(),
            committed: Offsets::new(),
        }
    }

    /// Joins the group only to commit where reading begins.
    pub(crate) async fn commit_starts(mut self) -> Result<(), Error> {
        while self.generation.is_none() || self.positions().len() < self.consumer.assignment().len() {
            self.poll(POLL, None).await?;
        }
        self.close().await
    }

    /// Notes the start of each partition that is new to this generation. `fetched` has moved the positions already.
    fn note_starts(&mut self, fetched: &[Fetched]) {
        let generation = self.consumer.generation().map(|it| it.0);
        if generation != self.generation {
            (self.generation, self.unprinted, self.committed) = (generation, Offsets::new(), Offsets::new());
        }
        for batch in fetched {
            let partition = (batch.topic.to_string(), batch.partition);
            let first = batch.iter().flatten().next().map_or(batch.header().base_offset, |it| it.offset);
            self.spared.remove(&partition);
            self.unprinted.entry(partition).or_insert(first.0);
        }
        for (partition, position) in
            self.positions().into_iter().filter(|it| !self.spared.contains_key(&it.0))
        {
            self.unprinted.entry(partition).or_insert(position);
        }
    }

    async fn commit(&mut self) -> Result<(), Error> {
        let mut changed = self.unprinted.clone();
        changed.retain(|partition, offset| self.committed.get(partition) != Some(offset));
        self.consumer.commit_offsets(&changed).await?;
        self.committed.extend(changed);
        Ok(())
    }
}

impl Source for GroupSource {
    async fn poll(&mut self, timeout: Duration, _: Option<u64>) -> Result<Vec<Fetched>, Error> {
        // Any poll may give partitions to another member.
        if let Err(error) = self.commit().await
            && error.code().is_none_or(|it| !REBALANCING.contains(&it))
        {
            return Err(error);
        }
        // The brokers would store an end that a member asks for as the group's start.
        if self.generation.is_none() && !self.spared.is_empty() {
            self.consumer.join().await?;
            for partition in self.consumer.assignment() {
                if let Some(end) = self.spared.get(&partition) {
                    self.consumer.seek(&partition, OffsetSpec::At(*end))?;
                }
            }
        }
        let fetched = self.consumer.poll(timeout).await?;
        for ((topic, index), offsets) in self.consumer.take_missed() {
            let count = counted((offsets.end - offsets.start) as usize, "record");
            complain!(
                "warning: {count} of {topic}-{index} were removed before the group read them; it goes on with the oldest that remain"
            );
        }
        self.note_starts(&fetched);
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
            if let Some(unprinted) = self.unprinted.get_mut(&partition) {
                *unprinted =
                    self.ends.get(&partition).map_or(position, |end| position.min(*end.max(unprinted)));
            }
        }
    }

    async fn close(mut self) -> Result<(), Error> {
        // A signal may have ended the first poll.
        self.note_starts(&[]);
        let committed = self.commit().await;
        committed.and(self.consumer.close().await)
    }
}
