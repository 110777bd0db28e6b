//! Starts up to `num.replica.fetchers` fetchers for each broker that leads partitions which this broker follows. Each has
//! a connection of its own.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use milena_cluster::liveness::Liveness;
use milena_metadata::BrokerId;
use milena_partition::Transition;
use milena_server_common::task;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::PartitionKey;
use super::fetcher::{Fetcher, FetcherContext};
use super::followed::Followed;
use crate::replica::Replica;

/// The fetchers of this broker. Each partition is in at most one of them, and in none while this broker leads it.
pub struct Fetchers {
    context: Arc<FetcherContext>,
    runtime: Handle,
    liveness: Option<Liveness>,
    shutdown: CancellationToken,
    state: Mutex<FetchersState>,
}

#[derive(Default)]
struct FetchersState {
    /// `num.replica.fetchers`; 0 until the settings are applied.
    count: u32,
    fetchers: BTreeMap<FetcherId, Arc<Followed>>,
    /// The fetcher of each partition.
    fetched_by: HashMap<PartitionKey, FetcherId>,
}

/// A leader, and the number of one of its fetchers.
type FetcherId = (BrokerId, u32);

impl Fetchers {
    /// No fetcher runs yet. Tasks run on the current runtime until `shutdown`.
    pub fn new(context: FetcherContext, shutdown: CancellationToken) -> Arc<Self> {
        Self::reporting_to(None, context, shutdown)
    }

    /// As [`Self::new`], and tells failure detection of leaders that cannot be reached.
    pub fn reporting_to(
        liveness: Option<Liveness>,
        context: FetcherContext,
        shutdown: CancellationToken,
    ) -> Arc<Self> {
        let (context, runtime) = (Arc::new(context), Handle::current());
        Arc::new(Self { context, runtime, liveness, shutdown, state: Mutex::default() })
    }

    /// Fetches a partition from `leader`. A new leader epoch restarts with the partition's current position.
    pub(crate) fn follow(&self, replica: &Arc<Replica>, leader: BrokerId, transition: Transition) {
        self.assign(&mut self.state.lock().unwrap(), replica, leader, transition.is_new_epoch());
    }

    /// Applies `num.replica.fetchers`.
    pub(crate) fn set_count(&self, count: u32) {
        let mut state = self.state.lock().unwrap();
        if std::mem::replace(&mut state.count, count) == count {
            return;
        }
        for (key, (leader, _)) in state.fetched_by.clone() {
            if let Some(replica) = self.context.partitions.get(key.topic, key.index) {
                self.assign(&mut state, &replica, leader, false);
            }
        }
    }

    fn assign(&self, state: &mut FetchersState, replica: &Arc<Replica>, leader: BrokerId, restarts: bool) {
        let key = PartitionKey::of(replica);
        let id = (leader, fetcher_number(key, state.count));
        let before = state.fetched_by.insert(key, id);
        if before == Some(id) && !restarts {
            return;
        }
        if let Some(before) = before.filter(|before| *before != id) {
            state.fetchers[&before].stop(&key);
        }
        state.fetchers.entry(id).or_insert_with(|| self.start(leader)).start(key, Arc::clone(replica));
    }

    /// Stops fetching a partition: this broker leads it, has no replica any more, or there is no leader.
    pub(crate) fn stop(&self, key: PartitionKey) {
        let mut state = self.state.lock().unwrap();
        if let Some(id) = state.fetched_by.remove(&key) {
            state.fetchers[&id].stop(&key);
        }
    }

    fn start(&self, leader: BrokerId) -> Arc<Followed> {
        let followed = Arc::<Followed>::default();
        let fetcher = Fetcher {
            context: Arc::clone(&self.context),
            leader,
            followed: Arc::clone(&followed),
            liveness: self.liveness.clone(),
        };
        let fetching = task::critical("replica fetcher", fetcher.run(self.shutdown.clone()));
        milena_scheduler::spawn(&self.runtime, fetching);
        followed
    }
}

/// Which of `count` fetchers has a partition. The partitions of a topic take turns, as in Kafka.
fn fetcher_number(key: PartitionKey, count: u32) -> u32 {
    (u32::from(key.topic.0[15]) + key.index as u32) % count.max(1)
}
