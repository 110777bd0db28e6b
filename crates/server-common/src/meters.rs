//! Counters of client requests, for `/metrics`. Counting is one relaxed addition; sums are computed when requested.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use milena_host::NodeLocal;
use milena_metadata::{BrokerId, Partition, PartitionChanged};
use milena_wire::ApiKey;

use crate::recent::Rates;

/// All counted API keys are below this.
const API_KEYS: usize = 128;
/// Most names and versions of client software that are told apart. Clients choose them.
const MOST_SOFTWARE: usize = 200;
/// Limit of the characters of such a name or version.
const SOFTWARE_LENGTH: usize = 64;

/// Error codes in the responses of this process. Responses are encoded in places that have no part of the broker.
static ERRORS: NodeLocal<Mutex<BTreeMap<(ApiKey, i16), u64>>> = NodeLocal::new(Mutex::default);

/// Counts an error code in a response.
#[inline]
pub fn count_error(api: ApiKey, code: i16) {
    *ERRORS.lock().unwrap().entry((api, code)).or_default() += 1;
}

/// How often each API has answered with each error code.
pub fn errors() -> BTreeMap<(ApiKey, i16), u64> {
    ERRORS.lock().unwrap().clone()
}

/// A number that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    #[inline]
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// The current value.
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Records and requests of one partition, or of all (Kafka's BrokerTopicMetrics).
#[derive(Debug, Default)]
pub struct Traffic {
    /// Records written.
    pub messages_in: Counter,
    /// Bytes of the batches written.
    pub bytes_in: Counter,
    /// Bytes of the batches read.
    pub bytes_out: Counter,
    /// Produce requests, counted once per partition.
    pub produce_requests: Counter,
    pub failed_produce_requests: Counter,
    /// Fetch requests, counted once per partition.
    pub fetch_requests: Counter,
    pub failed_fetch_requests: Counter,
}

impl Traffic {
    /// Counts one Produce request; `appended` has records and bytes if it succeeded.
    #[inline]
    pub fn produced(&self, appended: Option<(u64, u64)>) {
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
    #[inline]
    pub fn fetched(&self, bytes: Option<u64>) {
        self.fetch_requests.add(1);
        match bytes {
            Some(bytes) => self.bytes_out.add(bytes),
            None => self.failed_fetch_requests.add(1),
        }
    }
}

/// Changes of partitions. Only the leader of a partition counts them.
#[derive(Debug, Default)]
pub struct Changes {
    /// Replicas that left an ISR.
    pub isr_shrinks: Counter,
    /// Replicas that joined an ISR.
    pub isr_expands: Counter,
    /// Elections of this broker as leader in place of another one, or of none.
    pub elections: Counter,
    /// Such elections without all acknowledged records.
    pub unclean_elections: Counter,
}

impl Changes {
    /// Counts a committed change if `me` leads the partition.
    pub fn count(&self, me: BrokerId, change: &PartitionChanged) {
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
        if after.is_elected_uncleanly(before) {
            self.unclean_elections.add(1);
        }
    }
}

/// Counters of client connections and requests.
#[derive(Debug)]
pub struct Meters {
    requests: [Counter; API_KEYS],
    /// Clients that were let in by a listener with TLS or logins.
    pub successful_authentications: Counter,
    /// Clients that such a listener has refused.
    pub failed_authentications: Counter,
    /// Requests that took longer than `milena.slow.request.ms`.
    pub slow_requests: Counter,
    /// Rates of the last minute.
    pub rates: Rates,
    listeners: Mutex<BTreeMap<Arc<str>, ConnectionCounts>>,
    /// By listener, name and version.
    software: Mutex<BTreeMap<[String; 3], SoftwareUse>>,
}

/// Connections of one listener since the start.
#[derive(Debug, Clone, Copy, Default)]
pub struct ConnectionCounts {
    /// Connections accepted since the start.
    pub accepted: u64,
    /// Those of them that have ended.
    pub closed: u64,
}

/// Each connection of a client software holds a clone.
#[derive(Debug, Clone, Default)]
pub struct SoftwareUse(Arc<()>);

impl SoftwareUse {
    fn connections(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}

impl Default for Meters {
    fn default() -> Self {
        Self {
            requests: std::array::from_fn(|_| Counter::default()),
            successful_authentications: Counter::default(),
            failed_authentications: Counter::default(),
            slow_requests: Counter::default(),
            rates: Rates::default(),
            listeners: Mutex::default(),
            software: Mutex::default(),
        }
    }
}

impl Meters {
    /// Counts a request.
    #[inline]
    pub fn requested(&self, api: ApiKey) {
        if let Some(counter) = usize::try_from(api.code()).ok().and_then(|at| self.requests.get(at)) {
            counter.add(1);
        }
    }

    /// The APIs that were called, with the number of calls.
    pub fn requests(&self) -> impl Iterator<Item = (ApiKey, u64)> {
        ApiKey::ALL.iter().filter_map(|&api| {
            let count = self.requests.get(usize::try_from(api.code()).ok()?)?.get();
            (count > 0).then_some((api, count))
        })
    }

    /// Counts a connection until the returned guard is dropped.
    pub fn connected(&self, listener: &Arc<str>) -> Connected<'_> {
        self.listeners.lock().unwrap().entry(Arc::clone(listener)).or_default().accepted += 1;
        Connected(self, Arc::clone(listener))
    }

    /// The listeners that have had connections.
    pub fn listeners(&self) -> BTreeMap<Arc<str>, ConnectionCounts> {
        self.listeners.lock().unwrap().clone()
    }

    /// Current number of client connections.
    pub fn connections(&self) -> u64 {
        self.listeners().values().map(|it| it.accepted - it.closed).sum()
    }

    /// Number of client connections since the start.
    pub fn accepted(&self) -> u64 {
        self.listeners().values().map(|it| it.accepted).sum()
    }

    /// Counts a connection by listener, name and version of its software, until the result is dropped.
    pub fn uses_software(&self, labels: [&str; 3]) -> SoftwareUse {
        let mut key = labels.map(|label| label.chars().take(SOFTWARE_LENGTH).collect::<String>());
        let mut software = self.software.lock().unwrap();
        if !software.contains_key(&key) {
            software.retain(|_, it| it.connections() > 0);
            if software.len() >= MOST_SOFTWARE {
                key[1..].fill("other".to_owned());
            }
        }
        software.entry(key).or_default().clone()
    }

    /// Connections by listener, name and version of their software.
    pub fn software(&self) -> Vec<([String; 3], usize)> {
        self.software.lock().unwrap().iter().map(|(key, it)| (key.clone(), it.connections())).collect()
    }
}

/// Guard of a counted connection, with its listener.
pub struct Connected<'a>(&'a Meters, Arc<str>);

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        if let Some(counts) = self.0.listeners.lock().unwrap().get_mut(&self.1) {
            counts.closed += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_counts_while_it_lasts() {
        let meters = Meters::default();
        let connected = meters.connected(&"A".into());
        assert_eq!((meters.connections(), meters.accepted()), (1, 1));
        drop(connected);
        assert_eq!((meters.connections(), meters.accepted()), (0, 1));
    }

    #[test]
    fn clients_cannot_add_series_without_limit() {
        let meters = Meters::default();
        let uses = |version: usize| meters.uses_software(["A", "rdkafka", &version.to_string()]);
        let connections: Vec<_> = (0..MOST_SOFTWARE + 5).map(uses).collect();
        let software = meters.software();
        assert_eq!(software.len(), MOST_SOFTWARE + 1);
        assert_eq!(software[0], (["A", "other", "other"].map(String::from), 5));
        drop(connections);
        let _connection = uses(999);
        assert_eq!(meters.software(), [(["A", "rdkafka", "999"].map(String::from), 1)]);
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
