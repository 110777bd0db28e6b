//! Finds the topics that match a subscription, as Kafka's consumer does with a regular expression.

use std::time::Duration;

use tokio::time::Instant;

use super::protocol::Subscription;
use crate::{Client, Error, Topic};

/// Whether a topic is to be read.
pub type TopicMatcher = Box<dyn Fn(&Topic) -> bool + Send + Sync>;

pub(crate) struct Following {
    matches: TopicMatcher,
    every: Duration,
    refreshed_at: Option<Instant>,
}

impl Following {
    pub(crate) fn new(matches: TopicMatcher, every: Duration) -> Self {
        Self { matches, every, refreshed_at: None }
    }

    /// The topics that match now; `None` if it is too early to look again.
    pub(crate) async fn refresh_if_due(&mut self, client: &Client) -> Result<Option<Subscription>, Error> {
        if self.refreshed_at.is_some_and(|at| at.elapsed() < self.every) {
            return Ok(None);
        }
        let asked = std::time::Instant::now();
        let metadata = client.refresh_all().await?;
        self.refreshed_at = Some(Instant::now());
        // Topics cached before this request may have been deleted since.
        let present = metadata.topics().filter(|it| it.learnt >= asked);
        Ok(Some(present.filter(|it| (self.matches)(it)).map(|it| it.name.clone()).collect()))
    }
}
