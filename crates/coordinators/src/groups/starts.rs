//! Looks after the partitions in which a group has no offset: brings expired offsets back, waits for the starts of added
//! partitions, and asks the leaders where members have begun. [`Lookups`] and [`NonCommitters`] decide.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::Leadership;
use milena_cluster::liveness::node;
use milena_group::{
    Command, Groups, Listing, Lookups, NonCommitters, OffsetToCommit, Reader, Refusal, TopicId,
};
use milena_levels::Level;
use milena_peer::Peers;
use milena_peer::listings::{self, FindRequest, FindResponse, Found};
use milena_quorum::Proposer;
use milena_replica_manager::listings::{ClientKey, software_key};
use milena_replica_manager::partitions::Partitions;
use milena_server_common::{clock, task};
use milena_wire::Uuid;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::{Applied, Coordination, PAUSE};

/// Longest wait for a leader's answer.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest wait of a request for the starts of added partitions.
const ADDING_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest wait of a request for the twins of its client.
const TWIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Most starts in one command, and most readers in one request to a leader.
const AT_ONCE: usize = 1_000;
/// Most bytes of names in one of these.
const BYTES_AT_ONCE: usize = 512 << 10;

/// See the module.
pub struct Starts {
    coordination: Coordination,
    raft: Proposer<Applied>,
    partitions: Arc<Partitions>,
    /// `None` on a node without peers.
    peers: Option<Peers>,
    lookups: Mutex<Lookups>,
    noted: Notify,
}

impl Starts {
    pub fn new(
        coordination: Coordination,
        raft: Proposer<Applied>,
        partitions: Arc<Partitions>,
        peers: Option<Peers>,
    ) -> Self {
        Self { coordination, raft, partitions, peers, lookups: Mutex::default(), noted: Notify::new() }
    }

    /// Stores what the group should have in these partitions, before OffsetFetch answers that it has no offset there.
    pub async fn complete(&self, group: &str, places: &[(TopicId, i32)]) -> Result<(), Refusal> {
        let is_adding = |groups: &Groups| places.iter().any(|it| groups.awaits_start(group, it.0, it.1));
        self.coordination.wait_while(Instant::now() + ADDING_TIMEOUT, is_adding).await?;
        let known = || self.coordination.known();
        let expired = places.iter().filter(|(id, index)| known().can_revive(group, *id, *index));
        if let topics = BTreeSet::from_iter(expired.map(|it| it.0))
            && !topics.is_empty()
        {
            self.propose(&Command::revive_offsets(group.to_owned(), topics, clock::unix_ms())).await?;
            info!(event = "group", group = format!("{group:.250}"), "an expired group has its offsets back");
        }
        // The former owner may have begun a moment ago.
        let reader_of =
            |&(id, index): &(TopicId, i32)| self.lookups.lock().unwrap().reader_of(group, id, index).cloned();
        self.settle(places.iter().filter_map(reader_of).collect(), true).await
    }

    /// Follows a member that is about to be told that it has no offset in these partitions. `client` is its client id,
    /// address and software.
    pub async fn follow(&self, group: &str, client: [&str; 3], places: &[(TopicId, i32)]) {
        if self.partitions.view().image().level() < Level::DURABLE {
            return;
        }
        let client = client.map(Arc::<str>::from);
        let readers = Vec::from_iter(places.iter().map(|&(topic_id, partition)| {
            let [client_id, client_host, software] = client.clone();
            Reader { topic_id, partition, client_id, client_host, software }
        }));
        let topics = BTreeSet::from_iter(places.iter().map(|it| it.0)).into_iter();
        let known =
            BTreeSet::from_iter(topics.filter(|id| self.coordination.known().has_committed_in(group, *id)));
        let deadline = Instant::now() + TWIN_TIMEOUT;
        loop {
            {
                let (mut lookups, now_ms) = (self.lookups.lock().unwrap(), now_ms());
                if Instant::now() >= deadline
                    || !readers.iter().any(|it| lookups.awaits_twin(group, it, now_ms))
                {
                    readers
                        .iter()
                        .for_each(|it| lookups.note(group, it.clone(), known.contains(&it.topic_id), now_ms));
                    return self.noted.notify_one();
                }
            }
            sleep(PAUSE).await;
        }
    }

    /// Works while this broker is the coordinator, until `shutdown`.
    pub async fn run(self: Arc<Self>, shutdown: CancellationToken) {
        let mut leadership = Leadership::of(&self.coordination.raft);
        let work = || async { tokio::join!(self.settle_lookups(), self.drop_unused()).0 };
        let terms = async { while leadership.while_leading(|_| work()).await.is_some() {} };
        shutdown.run_until_cancelled(terms).await;
    }

    async fn settle_lookups(&self) {
        loop {
            let due_ms = self.lookups.lock().unwrap().next_due_ms();
            let pause = due_ms.map_or(Duration::MAX, |it| Duration::from_millis(it.saturating_sub(now_ms())));
            if timeout(pause, self.noted.notified()).await.is_ok() {
                sleep(PAUSE).await;
            }
            let due = self.lookups.lock().unwrap().take_due(now_ms());
            // After a failure they are due again.
            let _ = self.settle(due, false).await;
        }
    }

    /// Stores the starts that the leaders know of these readers.
    async fn settle(&self, readers: Vec<Reader>, is_urgent: bool) -> Result<(), Refusal> {
        let (mut starts, mut gaps) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for (reader, found, answered_ms) in self.ask_leaders(&readers).await {
            let listings = Vec::from_iter(found.listings.iter().map(|it| Listing {
                offset: it.offset,
                at_ms: answered_ms.saturating_sub(it.age_ms),
                port: it.port,
                is_fetched: it.is_fetched,
            }));
            let (topic_id, partition, view) = (reader.topic_id, reader.partition, self.partitions.view());
            let Some(topic) = view.topic_by_id(Uuid(topic_id.0)).map(|it| it.name) else { continue };
            for it in self.lookups.lock().unwrap().began(reader, &listings, now_ms(), is_urgent) {
                let (offset, start) = (it.offset, found.log_start);
                if it.knew_topic && offset > start {
                    gaps.entry(Arc::clone(&it.group))
                        .or_default()
                        .push(format!("{topic}-{partition} from {start} to {offset}"));
                }
                let (topic, metadata) = (topic.clone(), String::new());
                starts.push((
                    it.group.to_string(),
                    OffsetToCommit { topic_id, topic, partition, offset, leader_epoch: -1, metadata },
                ));
            }
        }
        for some in in_portions(starts, |(group, it)| group.len() + it.topic.len()) {
            self.propose(&Command::store_starts(clock::unix_ms(), some)).await?;
        }
        let groups = self.coordination.snapshot();
        readers.iter().for_each(|it| self.lookups.lock().unwrap().tidy(it, &groups, now_ms()));
        for (group, offsets) in gaps {
            let (group, offsets) = (format!("{group:.250}"), offsets.join(", "));
            let cause = "it has read the topic before, but had no offset in these partitions";
            warn!(event = "missed", group, offsets, cause, "a group may have missed records");
        }
        Ok(())
    }

    async fn drop_unused(&self) {
        let mut watch = NonCommitters::default();
        loop {
            sleep(Duration::from_millis(NonCommitters::INTERVAL_MS)).await;
            let groups = self.coordination.snapshot();
            let reader = |(topic_id, partition)| Reader {
                topic_id,
                partition,
                client_id: "".into(),
                client_host: "".into(),
                software: "".into(),
            };
            let readers = Vec::from_iter(NonCommitters::partitions(&groups).into_iter().map(reader));
            let found = self.ask_leaders(&readers).await.into_iter();
            let ends =
                found.map(|(it, found, _)| ((it.topic_id, it.partition), found.high_watermark)).collect();
            for group in watch.look(&groups, &ends) {
                if self.propose(&Command::drop_starts(group.clone())).await.is_ok() {
                    let (group, cause) =
                        (format!("{group:.250}"), "it gets records, and has never committed");
                    info!(
                        event = "group",
                        group, cause, "a group will follow auto.offset.reset at its next rebalance"
                    );
                }
            }
        }
    }

    /// The answers that have come, each with its time.
    async fn ask_leaders<'a>(&self, readers: &'a [Reader]) -> Vec<(&'a Reader, Found, u64)> {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for it in readers {
            let leader = self
                .partitions
                .view()
                .image()
                .partition(Uuid(it.topic_id.0), it.partition)
                .and_then(|it| it.leader);
            leader.into_iter().for_each(|leader| by_leader.entry(node(leader)).or_default().push(it));
        }
        let ask = |(leader, readers): (_, Vec<&'a Reader>)| async move {
            let named = readers.iter().map(|it| listings::Reader {
                topic_id: it.topic_id.0.to_vec().into(),
                partition: it.partition,
                client_id: it.client_id.to_string(),
                client_host: it.client_host.to_string(),
                software: it.software.to_string(),
            });
            let request = FindRequest { readers: named.collect() };
            let response = match self.peers.as_ref().filter(|_| leader != self.coordination.raft.node_id()) {
                Some(peers) => peers.find_listings(leader, request, LEADER_TIMEOUT).await.ok(),
                None => {
                    timeout(LEADER_TIMEOUT, find_listings(Arc::clone(&self.partitions), request)).await.ok()
                }
            };
            // Ages are rounded down.
            let (found, at_ms) = (response.unwrap_or_default().readers, now_ms() + 1);
            Vec::from_iter(readers.into_iter().zip(found).map(|(reader, found)| (reader, found, at_ms)))
        };
        let mut asked = Vec::new();
        for (leader, readers) in by_leader {
            asked.extend(
                in_portions(readers, |it| it.client_id.len()).into_iter().map(|it| ask((leader, it))),
            );
        }
        join_all(asked).await.into_iter().flatten().collect()
    }

    async fn propose(&self, command: &Command) -> Result<(), Refusal> {
        let stored = timeout(self.coordination.max_wait, self.raft.propose(command.encode().into())).await;
        stored.ok().and_then(Result::ok).map(drop).ok_or(Refusal::NotCoordinator)
    }
}

/// A leader's side. It may wait for the locks of logs.
pub async fn find_listings(partitions: Arc<Partitions>, request: FindRequest) -> FindResponse {
    let find = move || {
        let found = |it: &listings::Reader| {
            let place = (Uuid((*it.topic_id).try_into().ok()?), it.partition);
            let offsets = partitions.get(place.0, place.1)?.checkpointed()?;
            let client = ClientKey::of_member(&it.client_id, &it.client_host);
            let listed = client.into_iter().flat_map(|it| partitions.listings.of(place, Some(it)));
            let listed = listed.filter(|listing| listing.software == software_key(&it.software));
            let age_ms = |at_ms: i64| (clock::monotonic_ms() - at_ms).max(0) as u64;
            let listings = listed.map(|it| listings::Listing {
                offset: it.offset,
                age_ms: age_ms(it.at_ms),
                port: it.port.into(),
                is_fetched: it.is_fetched,
            });
            Some(Found {
                log_start: offsets.log_start.0,
                high_watermark: offsets.high_watermark.0,
                listings: listings.collect(),
            })
        };
        FindResponse { readers: request.readers.iter().map(|it| found(it).unwrap_or_default()).collect() }
    };
    task::blocking(find).await.unwrap_or_default()
}

fn in_portions<T>(items: Vec<T>, bytes: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let (mut portions, mut sum) = (Vec::<Vec<T>>::new(), 0);
    for item in items {
        sum += bytes(&item);
        match portions.last_mut().filter(|it| it.len() < AT_ONCE && sum <= BYTES_AT_ONCE) {
            Some(portion) => portion.push(item),
            None => {
                sum = bytes(&item);
                portions.push(vec![item]);
            }
        }
    }
    portions
}

fn now_ms() -> u64 {
    clock::monotonic_ms() as u64
}
