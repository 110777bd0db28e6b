//! Creates the topics requested for the first start of a cluster in containers (`KAFKA_CREATE_TOPICS`).

use std::time::Duration;

use milena_cluster::Controller;
use milena_config::BrokerConfig;
use milena_config::topic_list::TopicToCreate;
use milena_metadata::decide::Decision;
use milena_metadata::decide::topics::{self, CreateTopicsAnswer};
use milena_metadata::{Image, Refusal};
use tokio::time::Instant;
use tracing::{debug, info, warn};

/// Interval between checks for enough brokers.
const PAUSE: Duration = Duration::from_secs(1);
/// Longest wait for enough brokers: machines of a new cluster may have to load an image first.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Topics that are still to be created.
pub(crate) struct FirstTopics {
    pub(crate) controller: Controller,
    pub(crate) config: BrokerConfig,
    pub(crate) wanted: Vec<TopicToCreate>,
}

impl FirstTopics {
    /// Creates the topics for which there are enough brokers.
    pub(crate) fn decide(&self, image: &Image) -> Result<Decision<CreateTopicsAnswer>, Refusal> {
        // Another broker of the new cluster may have created them.
        let absent: Vec<_> =
            self.wanted.iter().filter(|topic| image.topic(&topic.name).is_none()).map(new).collect();
        topics::create(image, &self.config, &absent, false, &mut milena_random::word)
    }

    /// Logs what was decided, and keeps the topics that need more brokers.
    pub(crate) fn note(&mut self, outcomes: CreateTopicsAnswer) {
        let mut early = Vec::new();
        for (name, outcome) in outcomes {
            match outcome {
                Ok(created) => info!(topic = name, partitions = created.partitions, "topic created"),
                Err(Refusal::TooFewBrokers { .. }) => early.push(name),
                Err(refusal) => warn!(topic = name, %refusal, "topic not created"),
            }
        }
        self.wanted.retain(|topic| early.contains(&topic.name));
    }

    /// Creates the remaining topics when enough brokers have registered.
    pub(crate) async fn await_brokers(mut self) {
        for topic in &self.wanted {
            let (topic, replicas) = (&topic.name, topic.replication_factor);
            info!(topic, replicas, "topic not created yet: waiting for enough brokers");
        }
        let deadline = Instant::now() + TIMEOUT;
        while !self.wanted.is_empty() && Instant::now() < deadline {
            tokio::time::sleep(PAUSE).await;
            match self.controller.change(|image| self.decide(image)).await {
                Ok(changed) => self.note(changed.answer),
                Err(error) => debug!(reason = %error, "topics not created yet"),
            }
        }
        for topic in &self.wanted {
            let (topic, replicas) = (&topic.name, topic.replication_factor);
            warn!(topic, replicas, "topic not created: there are still fewer brokers than replicas");
        }
    }
}

fn new(topic: &TopicToCreate) -> topics::NewTopic {
    let policy = topic.cleanup_policy.iter();
    topics::NewTopic {
        name: topic.name.clone(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        assignments: Vec::new(),
        configs: policy.map(|policy| ("cleanup.policy".to_owned(), Some(policy.clone()))).collect(),
    }
}
