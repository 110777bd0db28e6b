//! Finds the topics that match a subscription, and notices new partitions.

use std::time::Duration;

use tokio::time::Instant;

use super::membership::Membership;
use crate::{Client, Error, Topic};

/// Whether a topic is to be read.
pub type TopicMatcher = Box<dyn Fn(&Topic) -> bool + Send + Sync>;

pub(crate) struct Following {
    /// `None` if the subscription names its topics.
    matches: Option<TopicMatcher>,
    every: Duration,
    refreshed_at: Option<Instant>,
    /// How many partitions the topics had then.
    partitions: usize,
}

impl Following {
    pub(crate) fn new(matches: Option<TopicMatcher>, every: Duration) -> Self {
        Self { matches, every, refreshed_at: None, partitions: 0 }
    }

    /// Asks for a rebalance if the topics or their partitions have changed.
    pub(crate) async fn refresh_if_due(
        &mut self,
        client: &Client,
        membership: &mut Membership,
    ) -> Result<(), Error> {
        if self.refreshed_at.is_some_and(|at| at.elapsed() < self.every) {
            return Ok(());
        }
        let (asked, named) = (Instant::now(), Vec::from_iter(membership.topics.iter().map(String::as_str)));
        let metadata = if self.matches.is_some() {
            client.refresh_all().await?
        } else {
            client.refresh(&named).await.or_else(|error| match error.code() {
                Some(milena_wire::ErrorCode::UnknownTopicOrPartition) => Ok(client.metadata()),
                _ => Err(error),
            })?
        };
        self.refreshed_at = Some(Instant::now());
        let is_read = |it: &Topic| {
            self.matches.as_ref().map_or_else(|| named.contains(&&*it.name), |matches| matches(it))
        };
        // Topics cached before this request may have been deleted since.
        let present = Vec::from_iter(metadata.topics().filter(|it| it.learnt >= asked && is_read(it)));
        if self.matches.is_some() {
            membership.subscribe(present.iter().map(|it| it.name.clone()).collect());
        }
        let partitions = present.iter().map(|it| it.partitions.len()).sum();
        if std::mem::replace(&mut self.partitions, partitions) != partitions {
            membership.signal().raise(false);
        }
        Ok(())
    }
}
