//! Finds the partitions in which a transaction holds `read_committed` consumers back for longer than any may last.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use milena_config::BrokerConfig;
use milena_records::Offset;
use milena_server_common::clock;
use milena_wire::Uuid;

use crate::partitions::Partitions;
use crate::replica::Replica;

const INTERVAL_MS: i64 = 5_000;

/// Followers watch too, so that a new leader knows the time.
#[derive(Default)]
pub(crate) struct LateTransactions(Mutex<Watched>);

#[derive(Default)]
struct Watched {
    at_ms: i64,
    /// The last stable offsets that are below their high watermarks, and since when each has stood still.
    held: BTreeMap<(Uuid, i32), (Offset, i64)>,
}

impl LateTransactions {
    /// Takes the lock of each log, unless it has done so lately.
    pub(crate) fn watch(&self, replicas: &[Arc<Replica>]) {
        let at_ms = clock::monotonic_ms();
        if at_ms - self.0.lock().unwrap().at_ms < INTERVAL_MS {
            return;
        }
        let stable = Vec::from_iter(replicas.iter().filter_map(|replica| {
            let held =
                replica.look(|it| Some(it.last_stable_offset()).filter(|at| *at < it.high_watermark()))??;
            Some(((replica.topic_id, replica.index), held))
        }));
        let mut watched = self.0.lock().unwrap();
        let since = |(place, offset)| {
            let before = watched.held.get(&place).filter(|it| it.0 == offset);
            (place, before.copied().unwrap_or((offset, at_ms)))
        };
        *watched = Watched { at_ms, held: stable.into_iter().map(since).collect() };
    }
}

impl Partitions {
    /// The names of such partitions that this broker leads. The coordinator gets two rounds to abort a transaction.
    pub fn with_late_transactions(&self, config: &BrokerConfig) -> Vec<String> {
        let longest_ms = i64::from(config.transaction_max_timeout_ms())
            + 2 * i64::from(config.transaction_abort_timed_out_transaction_cleanup_interval_ms());
        let watched = self.late_transactions.0.lock().unwrap();
        let late = watched.held.iter().filter(|(_, (_, since_ms))| watched.at_ms - since_ms > longest_ms);
        let image = self.view().image();
        let led = late.filter_map(|(&(topic, index), _)| {
            image.partition(topic, index).filter(|it| it.leader == Some(self.broker))?;
            Some(format!("{}-{index}", image.topic_by_id(topic)?.name))
        });
        led.collect()
    }
}
