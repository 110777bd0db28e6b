//! Checks the batches of a Produce request against the schema rules of their topics, before any is appended.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_records::Prefixes;
use milena_registry_manager::{Batch, BatchDecision, RegistryManager};
use milena_replica::{Acks, ValidBatch};
use milena_replica_manager::partitions::Partitions;
use milena_replica_manager::replica::Replica;
use milena_security::{Operation, ResourceType};
use milena_wire::Records;
use milena_wire::produce::ProduceRequest;

use super::produce::{Place, WITH_ZSTD};
use crate::api::context::Caller;

/// The verdicts about a request's batches, and the batches that have none yet.
#[derive(Default)]
pub(super) struct SchemaChecks {
    decisions: BTreeMap<Place, BatchDecision>,
    open: Vec<(Place, Batch)>,
    /// The batches whose ids were read by their usual validation, which need not be repeated.
    pub validated: BTreeMap<Place, ValidBatch>,
}

impl SchemaChecks {
    /// Passes the batches that need no wait.
    pub fn begin(
        registry: &RegistryManager,
        partitions: &Partitions,
        caller: &Caller,
        request: &ProduceRequest,
    ) -> Self {
        let (mut checks, session) = (Self::default(), &caller.session);
        for (at, topic) in request.topic_data.iter().enumerate().take_while(|_| partitions.has_schema_rules())
        {
            let name = super::produce::topic_ref(caller.version, topic);
            for (place, data) in topic.partition_data.iter().enumerate() {
                let Ok(replica) = partitions.find(&name, data.index) else { continue };
                let may_write = |_: &_| {
                    session.access.shows(
                        &session.client,
                        Operation::Write,
                        ResourceType::Topic,
                        &replica.topic,
                    )
                };
                let Some(rules) = replica.config().schema_rules().filter(may_write) else { break };
                let bytes = data.records.clone().map(Records::into_bytes).unwrap_or_default();
                let batch = Batch { topic: Arc::clone(&replica.topic), rules, bytes };
                let (mut prefixes, acks) =
                    (Prefixes::default(), Acks::from_wire(request.acks).filter(|_| !rules.needs_parsing()));
                let valid = acks.and_then(|it| {
                    replica
                        .validate(batch.bytes.clone(), it, caller.version >= WITH_ZSTD, Some(&mut prefixes))
                        .ok()
                });
                match valid.filter(|_| registry.passes_at_once(&batch, &prefixes)) {
                    Some(valid) => {
                        checks.decisions.insert((at, place), BatchDecision::Pass);
                        checks.validated.insert((at, place), valid);
                    }
                    None => checks.open.push(((at, place), batch)),
                }
            }
        }
        checks
    }

    pub fn is_done(&self) -> bool {
        self.open.is_empty()
    }

    pub async fn finish(&mut self, registry: &Arc<RegistryManager>, caller: &Caller) {
        // The request waits now.
        self.validated.clear();
        if !self.is_done() {
            let (places, batches): (Vec<_>, _) = self.open.drain(..).unzip();
            let decisions = registry.judge(batches, &caller.session.client, &caller.client_id).await;
            self.decisions.extend(places.into_iter().zip(decisions));
        }
    }

    /// A replica or its rules may be newer than the check.
    pub fn decision(&self, place: Place, partitions: &Partitions, replica: &Replica) -> &BatchDecision {
        self.decisions.get(&place).unwrap_or_else(|| {
            let is_needed =
                partitions.has_schema_rules() && replica.config().schema_rules().is_some_and(|it| it.refuses);
            if is_needed { &BatchDecision::Unknown } else { &BatchDecision::Pass }
        })
    }
}
