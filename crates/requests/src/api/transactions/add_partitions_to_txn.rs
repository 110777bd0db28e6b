//! AddPartitionsToTxn (24), versions 0 to 5: adds partitions to a transaction before records are written to them
//! (KIP-98). From version 4 on, brokers of Apache Kafka use it for several transactions, or only to verify that
//! partitions belong to one (KIP-890). Version 2 adds PRODUCER_FENCED, 5 TRANSACTION_ABORTABLE.

use std::sync::Arc;

use milena_coordinators::error_codes::transaction_code;
use milena_coordinators::transactions::TransactionCoordinator;
use milena_server_common::view::View;
use milena_txn::{Partitions, ProducerIdAndEpoch, TopicId};
use milena_wire::ErrorCode;
use milena_wire::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult, AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
};

use crate::api::context::Context;

/// Adds or verifies partitions; those of one transaction succeed together or not at all.
pub(crate) async fn answer(
    context: Context<(TransactionCoordinator, Arc<View>)>,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    if context.version < 4 {
        let asked = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics,
        };
        let results = one(&context, asked).await.topic_results;
        return AddPartitionsToTxnResponse { results_by_topic_v3_and_below: results, ..Default::default() };
    }
    let asked = request.transactions.into_iter().map(|asked| one(&context, asked));
    let results_by_transaction = futures_util::future::join_all(asked).await;
    AddPartitionsToTxnResponse { results_by_transaction, ..Default::default() }
}

async fn one(
    context: &Context<(TransactionCoordinator, Arc<View>)>,
    asked: AddPartitionsToTxnTransaction,
) -> AddPartitionsToTxnResult {
    let (coordinator, view) = &context.parts;
    let known = resolve(view, &asked.topics);
    let codes = if asked.transactional_id.is_empty() {
        vec![ErrorCode::InvalidRequest; known.len()]
    } else if known.iter().any(Option::is_none) {
        // If one partition does not exist, no partition is added; the others get OPERATION_NOT_ATTEMPTED.
        let blame = |known: &Option<_>| match known {
            Some(_) => ErrorCode::OperationNotAttempted,
            None => ErrorCode::UnknownTopicOrPartition,
        };
        known.iter().map(blame).collect()
    } else {
        let partitions: Vec<_> = known.into_iter().flatten().collect();
        decide(coordinator, &asked, &partitions).await
    };
    let codes = codes.into_iter().map(|code| crate::api::code_of_fencing(code, context.version >= 2));
    AddPartitionsToTxnResult {
        topic_results: results(asked.topics, codes),
        transactional_id: asked.transactional_id,
    }
}

/// A partition with id and name of its topic.
type NamedPartition = (TopicId, String, i32);

/// The partitions in the order of the request; `None` for those that do not exist.
fn resolve(view: &View, topics: &[AddPartitionsToTxnTopic]) -> Vec<Option<NamedPartition>> {
    let mut partitions = Vec::new();
    for topic in topics {
        let summary = view.topic(&topic.name);
        partitions.extend(topic.partitions.iter().map(|index| {
            let summary = summary.as_ref().filter(|it| (0..it.partitions).contains(index))?;
            Some((TopicId(summary.id.0), summary.name.clone(), *index))
        }));
    }
    partitions
}

/// Returns one code per partition.
async fn decide(
    coordinator: &TransactionCoordinator,
    asked: &AddPartitionsToTxnTransaction,
    partitions: &[NamedPartition],
) -> Vec<ErrorCode> {
    let producer = ProducerIdAndEpoch { producer_id: asked.producer_id, epoch: asked.producer_epoch };
    if asked.verify_only {
        let wanted: Vec<_> = partitions.iter().map(|(id, _, index)| (*id, *index)).collect();
        let checked = coordinator.check_partitions(&asked.transactional_id, producer, &wanted).await;
        return match checked {
            Ok(verdicts) => verdicts
                .into_iter()
                .map(|verdict| verdict.map_or_else(transaction_code, |()| ErrorCode::None))
                .collect(),
            Err(code) => vec![code; partitions.len()],
        };
    }
    let wanted: Partitions =
        partitions.iter().map(|(id, name, index)| (*id, name.as_str(), *index)).collect();
    let id = asked.transactional_id.to_string();
    let added = coordinator.add_partitions(id, producer, wanted).await;
    vec![added.err().unwrap_or(ErrorCode::None); partitions.len()]
}

fn results(
    topics: Vec<AddPartitionsToTxnTopic>,
    codes: impl IntoIterator<Item = ErrorCode>,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let mut codes = codes.into_iter();
    let topics = topics.into_iter().map(|topic| AddPartitionsToTxnTopicResult {
        name: topic.name,
        results_by_partition: topic
            .partitions
            .into_iter()
            .map(|partition_index| AddPartitionsToTxnPartitionResult {
                partition_index,
                partition_error_code: codes.next().unwrap_or(ErrorCode::UnknownServerError).code(),
            })
            .collect(),
    });
    topics.collect()
}
