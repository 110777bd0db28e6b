//! Counters of client requests, for `/metrics`. Counting is one relaxed addition; sums are computed when requested.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use milena_metadata::{BrokerId, Partition, PartitionChanged};
use milena_wire::ApiKey;

/// All counted API keys are below this.
const API_KEYS: usize = 128;

/// A number that only grows.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// The current value.
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Records and requests of one partition, or of all (Kafka's BrokerTopicMetrics).
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    /// Records written.
    pub(crate) messages_in: Counter,
    /// Bytes of the batches written.
    pub(crate) bytes_in: Counter,
    /// Bytes of the batches read.
    pub(crate) bytes_out: Counter,
    /// Produce requests, counted once per partition.
    pub(crate) produce_requests: Counter,
    /// Failed Produce requests.
    pub(crate) failed_produce_requests: Counter,
    /// Fetch requests, counted once per partition.
    pub(crate) fetch_requests: Counter,
    /// Failed Fetch requests.
    pub(crate) failed_fetch_requests: Counter,
}

impl Traffic {
    /// Counts one Produce request; `appended` has records and bytes if it succeeded.
    pub(crate) fn produced(&self, appended: Option<(u64, u64)>) {
        self.produce_requests.add(1);
        match appended {
            Some((records, bytes)) => {
                self.messages_in.add(records);
                self.bytes_in.add(bytes);
            }
            None => self.failed_produce_requests.add(1),
        }
    }

    /// Counts one Fetch request; `bytes` is set if it succeeded.
    pub(crate) fn fetched(&self, bytes: Option<u64>) {
        self.fetch_requests.add(1);
        match bytes {
            Some(bytes) => self.bytes_out.add(bytes),
            None => self.failed_fetch_requests.add(1),
        }
    }
}

/// Changes of partitions. Only the leader of a partition counts them.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// Replicas that left an ISR.
    pub(crate) isr_shrinks: Counter,
    /// Replicas that joined an ISR.
    pub(crate) isr_expands: Counter,
    /// Elections of this broker as leader in place of another one, or of none.
    pub(crate) elections: Counter,
    /// Such elections without all acknowledged records.
    pub(crate) unclean_elections: Counter,
}

impl Changes {
    /// Counts a committed change if `me` leads the partition.
    pub(crate) fn count(&self, me: BrokerId, change: &PartitionChanged) {
        let (Some(before), after) = (&change.before, &change.after) else { return };
        if after.leader != Some(me) {
            return;
        }
        let lacks = |one: &Partition, other: &Partition| one.isr.iter().any(|id| !other.isr.contains(id));
        if lacks(before, after) {
            self.isr_shrinks.add(1);
        }
        if lacks(after, before) {
            self.isr_expands.add(1);
        }
        if before.leader != after.leader {
            self.elections.add(1);
        }
        if after.recovering && !before.recovering {
            self.unclean_elections.add(1);
        }
    }
}

/// Counters of client connections and requests.
#[derive(Debug)]
pub(crate) struct Meters {
    requests: [Counter; API_KEYS],
    connections: AtomicI64,
    accepted: Counter,
    /// Clients that were let in by a listener with TLS or logins.
    pub(crate) successful_authentications: Counter,
    /// Clients that such a listener has refused.
    pub(crate) failed_authentications: Counter,
}

impl Default for Meters {
    fn default() -> Self {
        Self {
            requests: std::array::from_fn(|_| Counter::default()),
            connections: AtomicI64::new(0),
            accepted: Counter::default(),
            successful_authentications: Counter::default(),
            failed_authentications: Counter::default(),
        }
    }
}

impl Meters {
    /// Counts a request.
    pub(crate) fn requested(&self, api: ApiKey) {
        if let Some(counter) = usize::try_from(api.code()).ok().and_then(|at| self.requests.get(at)) {
            counter.add(1);
        }
    }

    /// The APIs that were called, with the number of calls.
    pub(crate) fn requests(&self) -> impl Iterator<Item = (ApiKey, u64)> {
        ApiKey::ALL.iter().filter_map(|&api| {
            let count = self.requests.get(usize::try_from(api.code()).ok()?)?.get();
            (count > 0).then_some((api, count))
        })
    }

    /// Counts a connection until the returned guard is dropped.
    pub(crate) fn connected(&self) -> Connected<'_> {
        self.accepted.add(1);
        self.connections.fetch_add(1, Ordering::Relaxed);
        Connected(self)
    }

    /// Current number of client connections.
    pub(crate) fn connections(&self) -> i64 {
        self.connections.load(Ordering::Relaxed)
    }

    /// Number of client connections since the start.
    pub(crate) fn accepted(&self) -> u64 {
        self.accepted.get()
    }
}

/// Guard of a counted connection.
pub(crate) struct Connected<'a>(&'a Meters);

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_connection_counts_while_it_lasts() {
        let meters = Meters::default();
        let connected = meters.connected();
        assert_eq!((meters.connections(), meters.accepted()), (1, 1));
        drop(connected);
        assert_eq!((meters.connections(), meters.accepted()), (0, 1));
    }

    #[test]
    fn the_leader_counts_what_happens_to_its_partition() {
        let ids = |ids: &[i32]| ids.iter().map(|&id| BrokerId(id)).collect::<Vec<_>>();
        let partition = |leader: i32, isr: &[i32]| {
            let all = Partition::new(ids(&[1, 2, 3]), ids(isr), 2);
            Arc::new(Partition { leader: Some(BrokerId(leader)), ..all })
        };
        let counted = |me: i32, before: Arc<Partition>, after: Arc<Partition>| {
            let changes = Changes::default();
            let (name, topic) = ("t".into(), milena_wire::Uuid::ZERO);
            changes.count(
                BrokerId(me),
                &PartitionChanged { name, topic, index: 0, before: Some(before), after },
            );
            (changes.isr_shrinks.get(), changes.isr_expands.get(), changes.elections.get())
        };
        let all = || partition(1, &[1, 2, 3]);
        assert_eq!(counted(1, all(), partition(1, &[1, 2])), (1, 0, 0));
        assert_eq!(counted(1, partition(1, &[1, 2]), all()), (0, 1, 0));
        assert_eq!(counted(2, all(), partition(2, &[2, 3])), (1, 0, 1));
        assert_eq!(counted(3, all(), partition(2, &[2, 3])), (0, 0, 0), "not the leader's");
    }

    #[test]
    fn every_api_has_a_counter() {
        let meters = Meters::default();
        ApiKey::ALL.iter().for_each(|&api| meters.requested(api));
        assert!(meters.requests().eq(ApiKey::ALL.iter().map(|&api| (api, 1))));
    }
}
