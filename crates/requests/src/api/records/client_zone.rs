//! The zone of a client's connection: where its bytes are counted, and whether it is sent to a nearer replica.
//!
//! A client that sends no rack has not asked for another replica, and may not understand the response.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use milena_replica_manager::partitions::Partitions;
use milena_server_common::zones::ZoneBytes;

/// How often in a period such a client is sent away from one partition. If it returns again, it ignores the replica
/// or cannot reach it, and the leader serves it.
const REDIRECTS: u8 = 2;
const PERIOD_MS: i64 = 60_000;

/// The zone of one connection.
#[derive(Default)]
pub(crate) struct ClientZone {
    /// By `milena.zone.cidr.blocks`.
    of_address: Option<Arc<str>>,
    reads_from_leaders: AtomicBool,
    bytes: OnceLock<Option<Arc<ZoneBytes>>>,
    redirects: Mutex<Redirects>,
}

#[derive(Default)]
struct Redirects {
    until_ms: i64,
    by_partition: BTreeMap<(Arc<str>, i32), u8>,
}

impl ClientZone {
    pub(crate) fn new(of_address: Option<Arc<str>>) -> Self {
        Self { of_address, ..Self::default() }
    }

    /// The client is never sent to another replica because of its address.
    pub(crate) fn keep_at_leaders(&self) {
        self.reads_from_leaders.store(true, Ordering::Relaxed);
    }

    /// The rack in which the client should read. `client_rack` is that of its request, or empty.
    pub(crate) fn rack<'a>(&'a self, client_rack: &'a str) -> Option<&'a str> {
        match client_rack {
            "" => self.of_address.as_deref().filter(|_| !self.reads_from_leaders.load(Ordering::Relaxed)),
            rack => Some(rack),
        }
    }

    /// The counters, which the first call chooses. Clients choose their `client_rack`, so only a broker's counts.
    pub(crate) fn bytes(&self, partitions: &Partitions, client_rack: &str) -> Option<&ZoneBytes> {
        let choose = || {
            let is_known =
                partitions.view().image().brokers().any(|it| it.rack.as_deref() == Some(client_rack));
            partitions.zone_bytes(self.of_address.as_deref().or(is_known.then_some(client_rack)))
        };
        self.bytes.get_or_init(choose).as_deref()
    }

    /// Counts an attempt to send a client without a rack to another replica; `false` if there were too many.
    pub(crate) fn may_redirect(&self, topic: &Arc<str>, index: i32, now_ms: i64) -> bool {
        let mut redirects = self.redirects.lock().unwrap();
        if now_ms >= redirects.until_ms {
            *redirects = Redirects { until_ms: now_ms + PERIOD_MS, ..Redirects::default() };
        }
        let count = redirects.by_partition.entry((Arc::clone(topic), index)).or_default();
        *count = count.saturating_add(1);
        *count <= REDIRECTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_that_keeps_returning_is_served_until_the_period_ends() {
        let (zone, topic) = (ClientZone::default(), Arc::from("t"));
        let attempts = [(0, 0), (0, 1), (0, 2), (1, 3), (0, PERIOD_MS - 1), (0, PERIOD_MS)];
        let sent = attempts.map(|(index, now_ms)| zone.may_redirect(&topic, index, now_ms));
        assert_eq!(sent, [true, true, false, true, false, true]);
    }
}
