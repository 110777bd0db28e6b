//! The partitions of this broker, found by topic name or id.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

use milena_cluster::availability::{self, Clients};
use milena_config::TopicConfig;
use milena_metadata::{BrokerId, PublicTopicId};
use milena_peer::liveness::Lease;
use milena_records::{BatchHeader, Offset};
use milena_replica::{RETRY_WINDOW_MS, RecentMemory};
use milena_server_common::clock;
use milena_server_common::latencies::RequestLatency;
use milena_server_common::memory_budget::MemoryBudget;
use milena_server_common::meters::{Changes, Traffic};
use milena_server_common::view::View;
use milena_server_common::zones::{ZoneBytes, ZoneTraffic};
use milena_wire::{ErrorCode, Text, Uuid};
use tokio::time::Instant;

use crate::late_transactions::LateTransactions;
use crate::listings::Listings;
use crate::namesakes::Alignments;
use crate::replica::Replica;
use crate::replication::CopyQuotas;
use crate::scrubber::Findings;
use crate::unwritable::OpenErrors;

/// Interval between checks of an expired lease.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// How a request names a topic.
#[derive(Debug, Clone)]
pub enum TopicRef {
    /// By name.
    Name(Text),
    /// By its public id (KIP-516).
    Id(Uuid),
}

/// All partitions of which this broker has a replica.
pub struct Partitions {
    /// Why logs could not be opened at a second attempt, while further ones follow.
    pub(crate) open_errors: OpenErrors,
    pub(crate) broker: BrokerId,
    map: RwLock<Map>,
    kept_from: Mutex<BTreeMap<(Uuid, i32), Offset>>,
    fetch_max_bytes: usize,
    /// Memory of responses that are being read or wait to be sent.
    pub answers: MemoryBudget,
    /// Memory of the newest batches.
    recent: Arc<RecentMemory>,
    view: Arc<View>,
    lease: Arc<Lease>,
    /// Batches refused because their partition was not here yet, oldest first.
    retried: Mutex<VecDeque<RetriedBatch>>,
    /// Bytes and records of all partitions since the start, including removed ones.
    pub traffic: Traffic,
    /// Their bytes by the zone of the other end.
    pub zone_traffic: ZoneTraffic,
    pub(crate) has_schema_rules: std::sync::OnceLock<()>,
    /// Counts leader elections of partitions that this broker leads.
    pub changes: Changes,
    /// Limits the copies that the balancer makes of them.
    pub copies: CopyQuotas,
    /// Times of the messages with batches for followers.
    pub follower_latency: RequestLatency,
    /// What the scrubber has found in them.
    pub findings: Findings,
    /// The topics of which clients see only some partitions.
    pub alignments: Alignments,
    /// The offsets that clients have asked for lately.
    pub listings: Listings,
    pub(crate) late_transactions: LateTransactions,
}

/// A batch for a partition of which this broker has no replica yet.
struct RetriedBatch {
    topic: TopicRef,
    index: i32,
    batch: BatchHeader,
    at_ms: i64,
}

/// Most batches that are remembered.
const MAX_RETRIED: usize = 64;

#[derive(Default)]
struct Map {
    ids: HashMap<Arc<str>, Uuid>,
    topics: HashMap<Uuid, Vec<Option<Arc<Replica>>>>,
    /// Replicas of this broker that were lost with their data directory.
    lost: BTreeMap<(Uuid, i32), Loss>,
}

/// How this broker knows that a replica is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    /// Its directory failed while this process ran.
    InThisRun,
    /// The metadata says so, after a failure in an earlier run.
    InMetadata,
}

impl Map {
    fn get(&self, id: Uuid, index: i32) -> Option<Arc<Replica>> {
        self.topics.get(&id)?.get(usize::try_from(index).ok()?)?.clone()
    }
}

impl Partitions {
    /// No partitions yet. A fetch gets at most `fetch_max_bytes`, and all fetches together little more than the memory
    /// budget `answers`. `view` knows the partitions of other brokers, `lease` says whether this broker may act as a
    /// leader, and `disk` is the one with the metadata log.
    pub fn new(
        broker: BrokerId,
        fetch_max_bytes: usize,
        answers: MemoryBudget,
        view: Arc<View>,
        lease: Arc<Lease>,
    ) -> Self {
        Self {
            open_errors: OpenErrors::default(),
            broker,
            map: RwLock::default(),
            kept_from: Mutex::default(),
            fetch_max_bytes,
            recent: Arc::new(RecentMemory::new(usize::MAX)),
            answers,
            view,
            lease,
            retried: Mutex::default(),
            traffic: Traffic::default(),
            zone_traffic: ZoneTraffic::default(),
            has_schema_rules: Default::default(),
            changes: Changes::default(),
            copies: CopyQuotas::default(),
            follower_latency: RequestLatency::default(),
            findings: Findings::default(),
            alignments: Alignments::default(),
            listings: Listings::default(),
            late_transactions: LateTransactions::default(),
        }
    }

    /// Keeps at most so many `bytes` of the newest batches in memory.
    #[must_use]
    pub fn with_recent_bytes(self, bytes: usize) -> Self {
        Self { recent: Arc::new(RecentMemory::new(bytes)), ..self }
    }

    /// The counters for a client or follower in `zone`. A broker without a rack counts nothing.
    pub fn zone_bytes(&self, zone: Option<&str>) -> Option<Arc<ZoneBytes>> {
        self.view.rack(self.broker).map(|_| self.zone_traffic.of(zone))
    }

    /// Whether this broker may act as a leader now: append, acknowledge, report the latest offset. After a pause or a
    /// network partition another broker may have been elected, and this one must not contradict it.
    #[inline]
    pub fn may_lead(&self) -> bool {
        self.lease.holds()
    }

    /// Whether this broker may act as a leader, now or within [`availability::LEASE_GRACE`]. Returns false earlier if
    /// the metadata shows that this broker is fenced.
    pub async fn may_lead_again(&self) -> bool {
        let began = Instant::now();
        loop {
            let is_fenced = self.view.image().broker(self.broker).is_some_and(|broker| broker.fenced);
            match availability::of_partition_leader(self.may_lead(), is_fenced, began.elapsed()) {
                Clients::Served => return true,
                Clients::Held => tokio::time::sleep(LEASE_CHECK_INTERVAL).await,
                Clients::SentAway => return false,
            }
        }
    }

    /// Completes when this broker may no longer lead. Requests that wait for replicas then wait in vain: the followers
    /// fetch from another leader, or from none.
    pub async fn deposed(&self) {
        while self.may_lead_again().await {
            match self.lease.remaining() {
                None => std::future::pending().await,
                Some(left) => tokio::time::sleep(left).await,
            }
        }
    }

    /// The applied metadata.
    #[inline]
    pub fn view(&self) -> &View {
        &self.view
    }

    /// Largest size of a fetch response: `fetch.max.bytes`.
    #[inline]
    pub fn fetch_max_bytes(&self) -> usize {
        self.fetch_max_bytes
    }

    /// The replica, or the error code for clients. If another broker leads the partition, the code makes clients
    /// refresh their metadata and go there.
    pub fn find(&self, topic: &TopicRef, index: i32) -> Result<Arc<Replica>, ErrorCode> {
        self.replica(topic, index).filter(|it| !it.is_hidden).ok_or_else(|| {
            match (self.leader(topic, index), topic) {
                // No other broker has taken over yet.
                (Some(_), _) if self.is_lost_here(topic, index) => ErrorCode::KafkaStorageError,
                (Some(_), _) => ErrorCode::NotLeaderOrFollower,
                (None, TopicRef::Id(id)) if self.view.image().public_topic(PublicTopicId(*id)).is_none() => {
                    ErrorCode::UnknownTopicId
                }
                (None, _) => ErrorCode::UnknownTopicOrPartition,
            }
        })
    }

    /// Whether any topic here has had schema rules since the start. Until then producers pay nothing for them.
    pub fn has_schema_rules(&self) -> bool {
        self.has_schema_rules.get().is_some()
    }

    fn replica(&self, topic: &TopicRef, index: i32) -> Option<Arc<Replica>> {
        let map = self.map.read().unwrap();
        let id = match topic {
            TopicRef::Name(name) => *map.ids.get(&**name)?,
            TopicRef::Id(id) => {
                // A restored replica is here before the image with its new public id is published.
                let image = self.view.image();
                Some(image.to_stored(PublicTopicId(*id))).filter(|id| image.deletion(*id).is_none())?
            }
        };
        map.get(id, index)
    }

    /// How a request would name the topic with this stored id.
    pub fn reference(&self, id: Uuid) -> TopicRef {
        TopicRef::Id(self.view.image().to_public(id).0)
    }

    /// Id of the partition's leader, -1 if it has none, and the leader epoch; `None` if there is no such partition.
    pub fn leader(&self, topic: &TopicRef, index: i32) -> Option<(i32, i32)> {
        let image = self.view.image();
        let topic = match topic {
            TopicRef::Name(name) => image.topic(name)?,
            TopicRef::Id(id) => image.public_topic(PublicTopicId(*id))?,
        };
        let partition = topic.partition(index)?;
        Some((partition.leader.map_or(-1, |id| id.0), partition.leader_epoch.0))
    }

    /// Whether this broker lost its replica with the directory and no other broker leads the partition.
    fn is_lost_here(&self, topic: &TopicRef, index: i32) -> bool {
        let image = self.view.image();
        let topic = match topic {
            TopicRef::Name(name) => image.topic(name),
            TopicRef::Id(id) => image.public_topic(PublicTopicId(*id)),
        };
        let Some((topic, partition)) = topic.and_then(|it| Some((it, it.partition(index)?))) else {
            return false;
        };
        let is_led_elsewhere = partition.leader.is_some_and(|leader| leader != self.broker);
        !is_led_elsewhere && self.is_lost(topic.id, index)
    }

    /// Whether this broker lost its replica with a data directory.
    pub(crate) fn is_lost(&self, id: Uuid, index: i32) -> bool {
        self.map.read().unwrap().lost.contains_key(&(id, index))
    }

    /// All replicas that this broker lost with their data directories.
    pub(crate) fn lost(&self) -> BTreeSet<(Uuid, i32)> {
        self.map.read().unwrap().lost.keys().copied().collect()
    }

    /// Removes a replica whose directory has failed, and records that it must not be created anew.
    pub(crate) fn mark_lost(&self, id: Uuid, index: i32, how: Loss) {
        let mut map = self.map.write().unwrap();
        if let Some(slot) = map.topics.get_mut(&id).and_then(|topic| topic.get_mut(index as usize)) {
            *slot = None;
        }
        let known = map.lost.entry((id, index)).or_insert(how);
        if how == Loss::InThisRun {
            *known = how;
        }
    }

    /// Returns whether a lost replica may be created anew because another replica has the data. If its directory failed
    /// while this process ran, it must wait for a restart, unless this broker `leads` the partition: then an operator
    /// elected it without the lost data.
    pub(crate) fn restore_lost(&self, id: Uuid, index: i32, leads: bool) -> bool {
        let mut map = self.map.write().unwrap();
        let may = leads || map.lost.get(&(id, index)) != Some(&Loss::InThisRun);
        if may {
            map.lost.remove(&(id, index));
        }
        may
    }

    /// Records a producer's batch that was refused because the partition is not here. If the partition appears soon, as
    /// after its topic was created, later batches of that producer must not be appended before this one.
    pub fn will_be_retried(&self, topic: &TopicRef, index: i32, batch: &[u8]) {
        let Ok(batch) = BatchHeader::parse(batch) else { return };
        if batch.producer_id.0 < 0 {
            return;
        }
        let topic_kept = match topic {
            TopicRef::Name(name) => TopicRef::Name(name.detached()),
            TopicRef::Id(id) => TopicRef::Id(*id),
        };
        let at_ms = clock::monotonic_ms();
        let mut retried = self.retried.lock().unwrap();
        if retried.len() == MAX_RETRIED {
            retried.pop_front();
        }
        retried.push_back(RetriedBatch { topic: topic_kept, index, batch, at_ms });
        drop(retried);
        // The partition may have been added at the same time.
        if let Some(replica) = self.replica(&self.next_attempt(topic), index) {
            self.pass_retried(&replica);
        }
    }

    /// Where a producer sends a refused batch again: after a deletion, to the topic that gets the name. A replaced topic is
    /// left out, because the restored one would keep its producers waiting for a gap that no retry fills.
    fn next_attempt(&self, topic: &TopicRef) -> TopicRef {
        let TopicRef::Id(id) = topic else { return topic.clone() };
        let image = self.view.image();
        let deletion = image.deletion(image.to_stored(PublicTopicId(*id))).filter(|it| !it.is_replaced);
        deletion.map_or(TopicRef::Id(*id), |it| TopicRef::Name(it.name.as_str().into()))
    }

    fn pass_retried(&self, replica: &Replica) {
        let now = clock::monotonic_ms();
        let mut of_it = Vec::new();
        self.retried.lock().unwrap().retain(|it| {
            let is_here = it.index == replica.index
                && match &self.next_attempt(&it.topic) {
                    TopicRef::Name(name) => **name == *replica.topic,
                    TopicRef::Id(id) => self.view.image().to_stored(PublicTopicId(*id)) == replica.topic_id,
                };
            of_it.extend(is_here.then_some(it.batch));
            !is_here && now - it.at_ms < RETRY_WINDOW_MS
        });
        // Without the `retried` lock: the partition may be waiting for its disk.
        of_it.iter().for_each(|batch| replica.will_be_retried(Some(batch)));
    }

    /// Says from which offsets on partitions keep their records from retention and compaction.
    pub fn keep_from(&self, offsets: BTreeMap<(Uuid, i32), Offset>) {
        let mut kept = self.kept_from.lock().unwrap();
        for id in kept.keys().filter(|it| !offsets.contains_key(it)).chain(offsets.keys()) {
            if let Some(replica) = self.get(id.0, id.1) {
                replica.keep_from(offsets.get(id).copied());
            }
        }
        *kept = offsets;
    }

    /// Adds a replica, replacing one of the same topic and index.
    pub(crate) fn insert(&self, replica: Arc<Replica>) {
        replica.keep_recent_in(&self.recent);
        let kept = self.kept_from.lock().unwrap();
        replica.keep_from(kept.get(&(replica.topic_id, replica.index)).copied());
        let mut map = self.map.write().unwrap();
        // `will_be_retried` looks for the partition after it has recorded a batch, and waits for this lock.
        self.pass_retried(&replica);
        map.ids.insert(Arc::clone(&replica.topic), replica.topic_id);
        let topic = map.topics.entry(replica.topic_id).or_default();
        let at = replica.index as usize;
        if topic.len() <= at {
            topic.resize(at + 1, None);
        }
        topic[at] = Some(replica);
    }

    /// Removes a topic and returns its partitions.
    pub(crate) fn remove_topic(&self, id: Uuid) -> Vec<Arc<Replica>> {
        self.map.write().unwrap().lost.retain(|(topic, _), _| *topic != id);
        self.remove_replicas(id)
    }

    /// As [`Self::remove_topic`], but lost replicas stay lost.
    pub(crate) fn remove_replicas(&self, id: Uuid) -> Vec<Arc<Replica>> {
        let mut map = self.map.write().unwrap();
        let replica: Vec<_> = map.topics.remove(&id).into_iter().flatten().flatten().collect();
        // The name may be left of replicas that have moved away or failed.
        if let Some(topic) = self.view.image().stored_topic(id)
            && map.ids.get(&topic.name) == Some(&id)
        {
            map.ids.remove(&topic.name);
        }
        replica
    }

    pub(crate) fn remove(&self, id: Uuid, index: i32) -> Option<Arc<Replica>> {
        let mut map = self.map.write().unwrap();
        map.lost.remove(&(id, index));
        let at = usize::try_from(index).ok()?;
        map.topics.get_mut(&id)?.get_mut(at)?.take()
    }

    pub fn of_topic(&self, id: Uuid) -> Vec<Arc<Replica>> {
        let map = self.map.read().unwrap();
        map.topics.get(&id).into_iter().flatten().flatten().cloned().collect()
    }

    /// The settings of a topic's partitions, if one is here.
    pub(crate) fn config_of(&self, id: Uuid) -> Option<Arc<TopicConfig>> {
        Some(self.map.read().unwrap().topics.get(&id)?.iter().flatten().next()?.config())
    }

    /// One partition by topic id, even if the topic is hidden.
    pub fn get(&self, id: Uuid, index: i32) -> Option<Arc<Replica>> {
        self.map.read().unwrap().get(id, index)
    }

    /// The partitions that clients may know of: those of hidden topics are left out.
    pub fn visible(&self) -> Vec<Arc<Replica>> {
        self.all().into_iter().filter(|it| !it.is_hidden).collect()
    }

    /// All partitions, in no particular order.
    pub fn all(&self) -> Vec<Arc<Replica>> {
        self.map.read().unwrap().topics.values().flatten().flatten().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::no_partitions;
    use availability::LEASE_GRACE;

    #[tokio::test(start_paused = true)]
    async fn broker_is_deposed_when_its_lease_has_been_over_for_a_while() {
        let lasting = Lease::none();
        lasting.set(milena_peer::liveness::boottime() + Duration::from_secs(600));
        for (lease, within, want) in [
            (Lease::always(), LEASE_GRACE * 2, false),
            (lasting, LEASE_GRACE * 2, false),
            (Lease::none(), LEASE_GRACE / 2, false),
            (Lease::none(), LEASE_GRACE * 100, true),
        ] {
            let view = Arc::new(View::new(Arc::default()));
            let partitions = Partitions::new(BrokerId(1), 1, MemoryBudget::new(1), view, Arc::new(lease));
            let deposed = tokio::time::timeout(within, partitions.deposed()).await.is_ok();
            assert_eq!(deposed, want, "{within:?}");
        }
    }

    #[test]
    fn replica_whose_directory_failed_waits_for_the_next_process_unless_it_is_to_lead() {
        let partitions = no_partitions();
        let id = Uuid([7; 16]);
        partitions.mark_lost(id, 0, Loss::InMetadata);
        partitions.mark_lost(id, 1, Loss::InThisRun);
        // The metadata now says so as well.
        partitions.mark_lost(id, 1, Loss::InMetadata);
        assert_eq!([0, 1].map(|index| partitions.restore_lost(id, index, false)), [true, false]);
        assert_eq!([0, 1].map(|index| partitions.is_lost(id, index)), [false, true]);
        assert!(partitions.restore_lost(id, 1, true) && !partitions.is_lost(id, 1));
    }
}
