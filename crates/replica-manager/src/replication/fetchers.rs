//! Starts one fetcher for each broker that leads partitions which this broker follows.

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
    leaders: BTreeMap<BrokerId, Arc<Followed>>,
    /// The leader from which each partition is fetched.
    fetched_from: HashMap<PartitionKey, BrokerId>,
}

impl Fetchers {
    /// No fetcher runs yet. Tasks run on the current runtime until `shutdown`.
    pub fn new(context: FetcherContext, shutdown: CancellationToken) -> Arc<Self> {
        Self::reporting_to(None, context, shutdown)
    }

    /// The same, and tells failure detection of leaders that cannot be reached.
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
        let key = PartitionKey::of(replica);
        let mut state = self.state.lock().unwrap();
        let before = state.fetched_from.insert(key, leader);
        if before == Some(leader) && !transition.is_new_epoch() {
            return;
        }
        if let Some(before) = before.filter(|before| *before != leader) {
            state.leaders[&before].stop(&key);
        }
        let followed = state.leaders.entry(leader).or_insert_with(|| self.start(leader));
        followed.start(key, Arc::clone(replica));
    }

    /// Stops fetching a partition: this broker leads it, has no replica any more, or there is no leader.
    pub(crate) fn stop(&self, key: PartitionKey) {
        let mut state = self.state.lock().unwrap();
        if let Some(leader) = state.fetched_from.remove(&key) {
            state.leaders[&leader].stop(&key);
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
        self.runtime.spawn(task::critical("replica fetcher", fetcher.run(self.shutdown.clone())));
        followed
    }
}
