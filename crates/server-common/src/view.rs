//! The cluster metadata that this broker has applied; it answers Metadata requests and resolves names for handlers.
//!
//! It lags behind the committed metadata until the affected partitions are created or removed, so that this broker can
//! serve everything that it reports to clients.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use milena_host::Instant;
use milena_metadata::{Broker, BrokerId, Endpoint, Image, PublicTopicId, Topic};
use milena_wire::Uuid;
use tokio::sync::watch;

/// How long Metadata responses still name a broker after it died or shut down, although it leads nothing any more:
/// about as long as Apache Kafka takes to notice a death (`broker.session.timeout.ms`). Clients depend on both limits.
///
/// A shorter time is harmful: librdkafka 2.12 closes its connection to a broker that is no longer named. Outstanding
/// requests then fail at once, and an idempotent producer resends them with a new epoch, whether or not they were
/// written. Requests to a coordinator on that broker wait for a connection that is never opened again, even if the
/// broker returns a moment later. During a rolling restart, a transactional loop stopped after each step for this
/// reason.
///
/// A longer time is harmful too: group members with sarama keep asking their old coordinator until it is no longer
/// named, and clients that choose any broker (franz-go, kafkajs) wait for one that hangs.
const NAMED_AFTER_FENCING: Duration = Duration::from_secs(9);

/// The latest applied metadata image.
pub struct View {
    image: ArcSwap<Image>,
    index: watch::Sender<u64>,
    /// When brokers that are now fenced were fenced, and whether that was in a controlled shutdown.
    fenced_since: Mutex<BTreeMap<BrokerId, (Instant, bool)>>,
}

/// Summary of a topic for request handlers.
#[derive(Debug, Clone)]
pub struct TopicSummary {
    pub name: String,
    pub id: Uuid,
    pub partitions: i32,
}

impl View {
    /// A view that begins with `image`.
    pub fn new(image: Arc<Image>) -> Self {
        let index = watch::Sender::new(image.index());
        Self { image: ArcSwap::new(image), index, fenced_since: Mutex::default() }
    }

    /// The current image. A request should call this once, so that its response is consistent.
    #[inline]
    pub fn image(&self) -> Guard<Arc<Image>> {
        self.image.load()
    }

    /// Publishes an image after its partitions were created.
    pub fn publish(&self, image: Arc<Image>) {
        let index = image.index();
        self.note_fenced(&image);
        self.image.store(image);
        self.index.send_replace(index);
    }

    fn note_fenced(&self, image: &Image) {
        let before = self.image.load();
        let mut fenced_since = self.fenced_since.lock().expect("no panic while the lock is held");
        fenced_since.retain(|id, _| image.broker(*id).is_some_and(|broker| broker.fenced));
        for broker in image.brokers().filter(|broker| broker.fenced) {
            if before.broker(broker.id).is_some_and(|before| !before.fenced) {
                fenced_since.insert(broker.id, (Instant::now(), broker.in_controlled_shutdown));
            }
        }
    }

    /// Whether Metadata responses name a broker: it is not fenced, or was fenced only recently.
    pub fn names(&self, broker: &Broker) -> bool {
        !broker.fenced || self.fencing(broker).is_some_and(|(since, _)| since.elapsed() < NAMED_AFTER_FENCING)
    }

    /// Whether a broker has been fenced since its controlled shutdown.
    pub fn has_shut_down(&self, broker: &Broker) -> bool {
        broker.fenced && self.fencing(broker).is_some_and(|(_, is_shutdown)| is_shutdown)
    }

    fn fencing(&self, broker: &Broker) -> Option<(Instant, bool)> {
        self.fenced_since.lock().expect("no panic while the lock is held").get(&broker.id).copied()
    }

    /// Reports the index of each new image.
    pub fn indexes(&self) -> watch::Receiver<u64> {
        self.index.subscribe()
    }

    /// Waits until the metadata at `index` is applied.
    pub async fn applied(&self, index: u64) {
        let mut applied = self.index.subscribe();
        // The sender lives as long as `self`.
        let _ = applied.wait_for(|applied| *applied >= index).await;
    }

    /// A topic by name.
    pub fn topic(&self, name: &str) -> Option<TopicSummary> {
        self.image().topic(name).map(TopicSummary::of)
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<TopicSummary> {
        self.image().topic_by_id(id).map(TopicSummary::of)
    }

    /// The topic that a request means by this id.
    pub fn public_topic(&self, id: PublicTopicId) -> Option<TopicSummary> {
        self.image().public_topic(id).map(TopicSummary::of)
    }

    /// The address of a broker for clients of a listener, if the broker is not fenced.
    pub fn endpoint(&self, id: BrokerId, listener: &str) -> Option<Endpoint> {
        let image = self.image();
        let broker = image.broker(id).filter(|broker| !broker.fenced)?;
        broker.endpoint(listener).cloned()
    }

    /// The rack of a broker, if it has one.
    pub fn rack(&self, id: BrokerId) -> Option<String> {
        self.image().broker(id)?.rack.clone()
    }
}

impl TopicSummary {
    fn of(topic: &Topic) -> Self {
        Self { name: topic.name.to_string(), id: topic.id, partitions: topic.partitions.len() as i32 }
    }
}
