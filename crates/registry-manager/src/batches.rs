//! Checks produced batches against the schemas of their topics, and counts the violations.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use milena_config::SchemaRules;
use milena_host::Instant;
use milena_host::NodeLocal;
use milena_records::{BatchHeader, BatchRecords, Prefixes};
use milena_registry::validation::{self, Violations};
use milena_security::Client;
use tokio::sync::Semaphore;
use tracing::warn;

use crate::RegistryManager;

/// Most bytes that the records of a checked batch may inflate to.
const INFLATED_BYTES: usize = 64 << 20;
/// Most topics with a counter, and most clients that are named within [`INTERVAL`].
const MOST: usize = 1_000;
/// A client is named once in this time for each topic.
const INTERVAL: Duration = Duration::from_secs(60);
/// Limits the batches that are inflated at one time.
static THREADS: NodeLocal<Semaphore> = NodeLocal::new(|| Semaphore::new(4));

/// A batch for a topic with rules.
pub struct Batch {
    pub topic: Arc<str>,
    pub rules: SchemaRules,
    /// As the producer has sent it.
    pub bytes: Bytes,
}

/// What happens to such a batch.
#[derive(Debug, Clone)]
pub enum BatchDecision {
    /// It is appended.
    Pass,
    /// It is refused for these records, by index.
    Refuse(Vec<(i32, String)>),
    /// This broker may not know its schema yet; the producer must send it again.
    Unknown,
}

#[derive(Default)]
pub(crate) struct Counts {
    by_topic: Mutex<BTreeMap<Arc<str>, u64>>,
    named: Mutex<BTreeMap<String, Instant>>,
}

impl RegistryManager {
    /// Whether a batch passes without a wait. Its rules should need no parsing.
    pub fn passes_at_once(&self, batch: &Batch, prefixes: &Prefixes) -> bool {
        validation::passes_by_prefixes(&self.store.state.load(), (&batch.topic, batch.rules), prefixes)
            || self.check(batch).count == 0
    }

    /// A batch is refused only by a state that has every schema which was registered before the call.
    pub async fn judge(
        self: &Arc<Self>,
        batches: Vec<Batch>,
        client: &Client,
        client_id: &str,
    ) -> Vec<BatchDecision> {
        let (batches, revision) = (Arc::new(batches), self.state().revision());
        let mut found = self.check_apart(&batches).await;
        let is_current = found.iter().all(|it| it.count == 0) || self.catch_up().await;
        if self.state().revision() != revision && found.iter().any(|it| it.count > 0) {
            found = self.check_apart(&batches).await;
        }
        let decision = |(batch, found): (&Batch, Violations)| {
            if found.count > 0 && is_current {
                self.violations.add(batch, &found, (client, client_id));
            }
            match found.count > 0 && batch.rules.refuses {
                true if is_current => BatchDecision::Refuse(found.records),
                true => BatchDecision::Unknown,
                false => BatchDecision::Pass,
            }
        };
        batches.iter().zip(found).map(decision).collect()
    }

    /// By topic, the records that have broken its rules since the start.
    pub fn violations(&self) -> BTreeMap<Arc<str>, u64> {
        self.violations.by_topic.lock().unwrap().clone()
    }

    async fn check_apart(self: &Arc<Self>, batches: &Arc<Vec<Batch>>) -> Vec<Violations> {
        let (manager, all, thread) = (Arc::clone(self), Arc::clone(batches), THREADS.acquire().await);
        let checked = milena_host::thread::spawn_blocking(move || {
            (all.iter().map(|it| manager.check(it)).collect(), thread).0
        })
        .await;
        checked.unwrap_or_else(|_| {
            batches.iter().map(|_| whole_batch("its check has panicked; see the broker's log")).collect()
        })
    }

    fn check(&self, Batch { topic, rules, bytes }: &Batch) -> Violations {
        let found = match BatchRecords::open(bytes, INFLATED_BYTES) {
            Ok(records) => {
                validation::check((&self.store.state.load(), &self.store.parsed), (topic, *rules), &records)
            }
            Err(error) => whole_batch(&error.to_string()),
        };
        // The append refuses a damaged batch, with the code on which producers send it again.
        let is_intact =
            |it: BatchHeader| bytes.get(..it.total_size()).is_some_and(|batch| it.verify_crc(batch).is_ok());
        if found.count > 0 && BatchHeader::parse(bytes).is_ok_and(is_intact) {
            found
        } else {
            Violations::default()
        }
    }
}

impl Counts {
    fn add(
        &self,
        Batch { topic, rules, .. }: &Batch,
        found: &Violations,
        (client, client_id): (&Client, &str),
    ) {
        let mut by_topic = self.by_topic.lock().unwrap();
        let counted =
            if by_topic.len() < MOST || by_topic.contains_key(topic) { Arc::clone(topic) } else { "".into() };
        *by_topic.entry(counted).or_default() += found.count;
        let (mut named, key) =
            (self.named.lock().unwrap(), format!("{topic} {} {client_id:.200}", client.principal));
        named.retain(|_, at| at.elapsed() < INTERVAL);
        if named.len() < MOST && !named.contains_key(&key) {
            named.insert(key, Instant::now());
            warn!(
                event = "schema", %topic, client_id, principal = client.principal.as_str(), host = %client.host,
                cause = found.records[0].1, refused = rules.refuses, "a client sends records that break the schema rules of a topic"
            );
        }
    }
}

fn whole_batch(why: &str) -> Violations {
    Violations { count: 1, records: vec![(0, format!("the schemas of the batch cannot be checked: {why}"))] }
}
