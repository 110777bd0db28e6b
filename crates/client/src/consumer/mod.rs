//! Reading records: of given partitions, or as a member of a group.

mod commits;
mod epochs;
mod fetched;
mod fetcher;
mod following;
mod membership;
mod offsets;
mod options;
mod protocol;

use std::collections::BTreeMap;
use std::time::Duration;

use milena_wire::ErrorCode;
use tokio::time::Instant;

use crate::{Client, Error};
use fetcher::Fetcher;
use following::Following;
use membership::Membership;

pub use commits::offset_fetch_code;
pub use fetched::Fetched;
pub(crate) use fetched::unreadable;
pub use following::TopicMatcher;
pub use offsets::TopicPartition;
pub use options::{ConsumerOptions, GroupOptions, OffsetReset, OffsetSpec};

/// Reads records. One answer per broker may wait in memory; no more is read ahead.
pub struct Consumer {
    client: Client,
    options: ConsumerOptions,
    fetcher: Fetcher,
    membership: Option<Membership>,
    following: Option<Following>,
    /// Cleared while a rebalance is under way, so that an interrupted one starts again.
    settled: bool,
    committed_at: Instant,
}

impl Consumer {
    /// Reads `partitions`, each from its given position.
    pub fn assign(
        client: &Client,
        options: ConsumerOptions,
        partitions: impl IntoIterator<Item = (TopicPartition, OffsetSpec)>,
    ) -> Self {
        let mut consumer = Self::new(client, options, None);
        consumer.fetcher.assign(partitions.into_iter().collect());
        consumer
    }

    /// Reads `topics` as a member of a group; it joins in the first [`Consumer::poll`].
    pub fn subscribe(
        client: &Client,
        options: ConsumerOptions,
        group: GroupOptions,
        topics: impl IntoIterator<Item = String>,
    ) -> Self {
        let membership = Membership::new(client.clone(), group, topics.into_iter().collect());
        Self::new(client, options, Some(membership))
    }

    /// Reads the matching topics as a member of a group, including those that are created later. [`Consumer::poll`]
    /// searches for them at the interval `every`.
    pub fn subscribe_matching(
        client: &Client,
        options: ConsumerOptions,
        group: GroupOptions,
        matches: TopicMatcher,
        every: Duration,
    ) -> Self {
        let mut consumer = Self::subscribe(client, options, group, []);
        consumer.following = Some(Following::new(Some(matches), every));
        consumer
    }

    /// Lets a member look at this interval whether its topics have been created, or have more partitions.
    pub fn watching_topics(mut self, every: Duration) -> Self {
        self.following.get_or_insert_with(|| Following::new(None, every));
        self
    }

    /// Notices when a log is truncated below a position (KIP-320). The consumer then goes back to where the logs
    /// differ, or fails with [`OffsetReset::None`]. `epochs` are the leader epochs before the positions, where known.
    pub fn notice_truncation(&mut self, epochs: impl IntoIterator<Item = (TopicPartition, i32)>) {
        self.fetcher.notices_truncation = true;
        self.fetcher.epochs.extend(epochs.into_iter().filter(|(_, epoch)| *epoch >= 0));
    }

    /// A leader epoch that confirms the records before `offset`, if the consumer notices truncation and knows one.
    pub fn epoch_before(&self, partition: &TopicPartition, offset: i64) -> Option<i32> {
        self.fetcher.epoch_before(partition, offset)
    }

    /// Reads these partitions from now on, outside of a group. Those that it reads already keep their positions.
    pub fn reassign(&mut self, partitions: impl IntoIterator<Item = (TopicPartition, OffsetSpec)>) {
        self.fetcher.reassign(partitions.into_iter().collect());
    }

    fn new(client: &Client, options: ConsumerOptions, membership: Option<Membership>) -> Self {
        let fetcher = Fetcher::new(client.clone(), options.clone());
        Self {
            client: client.clone(),
            options,
            fetcher,
            membership,
            following: None,
            settled: true,
            committed_at: Instant::now(),
        }
    }

    /// The next records, batch by batch; none if no record arrives within `timeout`.
    ///
    /// As a member of a group this also joins and rejoins it, which may take as long as a rebalance takes; `timeout`
    /// counts from its end.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Vec<Fetched>, Error> {
        let mut deadline = Instant::now() + timeout;
        loop {
            self.commit_if_due().await?;
            self.refresh_topics().await?;
            if self.rejoin_if_due().await? {
                deadline = Instant::now() + timeout;
            }
            let Some(signal) = self.membership.as_ref().map(Membership::signal) else {
                return self.fetcher.next(deadline).await;
            };
            tokio::select! {
                fetched = self.fetcher.next(deadline) => return fetched,
                () = signal.raised() => {}
            }
        }
    }

    /// Further records of the present assignment. Unlike [`Consumer::poll`], it neither commits nor joins.
    pub async fn poll_more(&mut self, timeout: Duration) -> Result<Vec<Fetched>, Error> {
        self.fetcher.next(Instant::now() + timeout).await
    }

    /// Lets the partitions take turns as if there had been so many fetches before.
    pub fn skip_rounds(&mut self, rounds: usize) {
        self.fetcher.rounds = self.fetcher.rounds.wrapping_add(rounds);
    }

    /// Joins the group, or takes part in a rebalance if there is one, without reading.
    pub async fn join(&mut self) -> Result<(), Error> {
        self.refresh_topics().await?;
        self.rejoin_if_due().await.map(drop)
    }

    /// The partitions that are read now: the given ones, or the member's assignment.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.fetcher.partitions().cloned().collect()
    }

    /// The generation and the member id by which the partitions are read; `None` outside of a group.
    pub fn generation(&self) -> Option<(i32, &str)> {
        let membership = self.membership.as_ref()?;
        Some((membership.generation, &membership.member_id))
    }

    /// Offset after the last record that was returned, of each partition where it is known.
    pub fn positions(&self) -> BTreeMap<TopicPartition, i64> {
        self.fetcher.positions()
    }

    /// The offsets that were deleted before they were read, since the last call; see [`ConsumerOptions::keeps_what_is_left`].
    pub fn take_missed(&mut self) -> Vec<(TopicPartition, std::ops::Range<i64>)> {
        std::mem::take(&mut self.fetcher.missed)
    }

    /// Moves the position in an assigned partition.
    pub fn seek(&mut self, partition: &TopicPartition, spec: OffsetSpec) -> Result<(), Error> {
        match self.fetcher.seek(partition, spec) {
            true => Ok(()),
            false => Err(Error::NotAssigned { topic: partition.0.clone(), partition: partition.1 }),
        }
    }

    /// Commits the positions: everything returned so far counts as done. Nothing to do outside of a group.
    pub async fn commit(&mut self) -> Result<(), Error> {
        self.commit_offsets(&self.fetcher.positions()).await
    }

    /// Commits these offsets instead.
    pub async fn commit_offsets(&mut self, offsets: &BTreeMap<TopicPartition, i64>) -> Result<(), Error> {
        self.committed_at = Instant::now();
        match &self.membership {
            Some(membership) => membership.commit(&self.client, offsets, &self.fetcher).await,
            None => Ok(()),
        }
    }

    /// Commits (if that is automatic) and leaves the group.
    pub async fn close(mut self) -> Result<(), Error> {
        let Some(membership) = &self.membership else { return Ok(()) };
        let committed = match membership.options.auto_commit {
            Some(_) if !membership.signal().is_lost() => self.commit().await,
            _ => Ok(()),
        };
        if let Some(membership) = &mut self.membership {
            membership.leave().await?;
        }
        committed
    }

    async fn commit_if_due(&mut self) -> Result<(), Error> {
        let Some(membership) = &self.membership else { return Ok(()) };
        let due = membership.options.auto_commit.is_some_and(|every| self.committed_at.elapsed() >= every);
        if !due || !self.settled || membership.signal().is_due() {
            return Ok(());
        }
        match self.commit().await {
            // The rebalance that is under way commits again.
            Err(error) if joins_again(&error) => Ok(()),
            committed => committed,
        }
    }

    /// Rejoins if the set of matching topics has changed.
    async fn refresh_topics(&mut self) -> Result<(), Error> {
        if let (Some(following), Some(membership)) = (&mut self.following, &mut self.membership) {
            following.refresh_if_due(&self.client, membership).await?;
        }
        Ok(())
    }

    /// Takes part in a rebalance if there is one; returns whether there was.
    async fn rejoin_if_due(&mut self) -> Result<bool, Error> {
        let Some(membership) = &mut self.membership else { return Ok(false) };
        let signal = membership.signal();
        if self.settled && !signal.is_due() {
            return Ok(false);
        }
        self.settled = false;
        if membership.options.auto_commit.is_some() && !signal.is_lost() {
            match membership.commit(&self.client, &self.fetcher.positions(), &self.fetcher).await {
                Err(error) if !joins_again(&error) => return Err(error),
                _ => {}
            }
        }
        self.fetcher.assign(BTreeMap::new());
        let share = membership.join().await?;
        let partitions: Vec<TopicPartition> = share
            .into_iter()
            .flat_map(|(topic, partitions)| partitions.into_iter().map(move |it| (topic.clone(), it)))
            .collect();
        let committed = match partitions.is_empty() {
            true => BTreeMap::new(),
            false => membership.committed(&self.client, &partitions).await?,
        };
        let mut starts = BTreeMap::new();
        for partition in partitions {
            let start = committed.get(&partition).map(|(offset, _)| OffsetSpec::At(*offset));
            let start = start
                .or(self.options.reset.start())
                .ok_or_else(|| Error::NoPosition { topic: partition.0.clone(), partition: partition.1 })?;
            starts.insert(partition, start);
        }
        self.fetcher.assign(starts);
        if self.fetcher.notices_truncation {
            self.notice_truncation(committed.into_iter().map(|(partition, (_, epoch))| (partition, epoch)));
        }
        self.settled = true;
        self.committed_at = Instant::now();
        Ok(true)
    }
}

fn joins_again(error: &Error) -> bool {
    matches!(
        error.code(),
        Some(
            ErrorCode::RebalanceInProgress
                | ErrorCode::IllegalGeneration
                | ErrorCode::UnknownMemberId
                | ErrorCode::FencedInstanceId
        )
    )
}
