//! `milena.budget.bytes`: the size of the logs of each prefix on this broker. Only producers are refused, so replication,
//! markers and deletions go on.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use milena_config::BrokerConfig;
use milena_config::budgets::{Budget, Budgets};
use milena_host::Instant;
use milena_metadata::names;
use milena_replica_manager::partitions::Partitions;
use milena_replica_manager::replica::expiry::Expiry;
use milena_server_common::{excesses, task};
use milena_wire::Uuid;

use crate::api::services::Services;

/// Time between two measurements. A prefix exceeds its budget by what it writes in that time.
const INTERVAL: Duration = Duration::from_millis(250);
/// Shortest time between two searches for expired records of the prefixes that are beyond their budget.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);

/// The searches for expired records.
#[derive(Default)]
struct Expiries {
    /// The last one, by topic and partition.
    last: HashMap<(Uuid, i32), Option<Expiry>>,
    /// Before this time, none is repeated for a prefix that is beyond its budget.
    paused_until: Option<Instant>,
}

/// The last measurement, by prefix.
#[derive(Default)]
pub struct StoredBytes(RwLock<BTreeMap<String, u64>>);

impl StoredBytes {
    /// The bytes of a prefix that has a budget; `None` before the first measurement.
    pub fn of(&self, prefix: &str) -> Option<u64> {
        self.0.read().unwrap().get(prefix).copied()
    }

    /// The message for a producer if the budget of this topic refuses it. A follower must send it to the leader instead, and the
    /// repeat of a stored batch must succeed.
    pub(crate) fn refusal(
        &self,
        budgets: &Budgets,
        topic: &str,
        would_write: impl Fn() -> bool,
    ) -> Option<String> {
        let (prefix, limit) = budgets.of_topic(Budget::Bytes, topic)?;
        let bytes =
            self.of(prefix).filter(|it| *it >= limit && !names::is_internal(topic) && would_write())?;
        let rest = format!(
            "is {limit} for the topics {prefix}*, and they have {bytes} on this broker: delete records or shorten the \
             retention. If they are only compacted, delete one or raise the budget.{}",
            Budget::Bytes.advice_for(prefix)
        );
        let excess = budgets.excess(Budget::Bytes, &format!("{prefix}*"), &rest);
        excesses::note(&excess);
        excess.is_refused.then_some(excess.message)
    }
}

/// Measures while the budget is set, for as long as it is polled.
pub async fn measure(services: Arc<Services>) {
    let (mut changes, mut expiries) = (services.cluster.view.indexes(), Expiries::default());
    loop {
        changes.borrow_and_update();
        let config = Arc::clone(&services.cluster.settings());
        if !config.budgets().has(Budget::Bytes) {
            services.quotas.stored_bytes.0.write().unwrap().clear();
            let _ = changes.changed().await;
            continue;
        }
        let (partitions, began) = (Arc::clone(&services.partitions), Instant::now());
        // The lock of a log may wait for its disk.
        let Some(found) = task::blocking(move || sums(&config, &partitions, expiries)).await else { return };
        (*services.quotas.stored_bytes.0.write().unwrap(), expiries) = found;
        // With very many partitions, measuring takes no more than a fiftieth of a core.
        tokio::time::sleep(INTERVAL.max(began.elapsed().min(INTERVAL / 2) * 50)).await;
    }
}

/// Deleted topics, and deleted or expired records, do not count while their files are still there: a deletion or a shorter
/// retention must make room at once. Finding expired records reads files, so it is done only for a prefix at its limit.
fn sums(
    config: &BrokerConfig,
    partitions: &Partitions,
    mut before: Expiries,
) -> (BTreeMap<String, u64>, Expiries) {
    let (budgets, replicas, began) = (config.budgets(), partitions.visible(), Instant::now());
    let may_search = before.paused_until.is_none_or(|it| it <= began);
    let mut expiries = Expiries { paused_until: before.paused_until, ..Expiries::default() };
    let interval = Duration::from_millis(config.log_retention_check_interval_ms().max(1) as u64);
    let mut of_prefix = BTreeMap::from_iter(budgets.prefixes(Budget::Bytes).map(|it| (it, Vec::new())));
    for replica in replicas.iter().filter(|it| !names::is_internal(&it.topic)) {
        if let Some(budget) = budgets.of_topic(Budget::Bytes, &replica.topic) {
            of_prefix.entry(budget).or_default().push(replica);
        }
    }
    let mut sums = BTreeMap::new();
    for ((prefix, limit), replicas) in of_prefix {
        let is_reached = replicas.iter().map(|it| it.size_bytes()).sum::<u64>() >= limit;
        let mut sum = |interval| -> u64 {
            let bytes = replicas.iter().map(|replica| {
                if !is_reached {
                    return replica.bytes_from_start();
                }
                let key = (replica.topic_id, replica.index);
                replica.retained_bytes(
                    expiries.last.entry(key).or_insert(before.last.remove(&key).flatten()),
                    interval,
                )
            });
            bytes.sum()
        };
        let mut bytes = sum(interval);
        if bytes >= limit && may_search {
            // Records may have expired, or been uploaded, since the last search. This too takes at most a fiftieth of a core.
            bytes = sum(began.elapsed());
            expiries.paused_until = Some(began + SEARCH_INTERVAL.max(began.elapsed() * 50).min(interval));
        }
        sums.insert(prefix.to_owned(), bytes);
    }
    (sums, expiries)
}
