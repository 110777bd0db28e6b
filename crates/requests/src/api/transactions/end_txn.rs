//! EndTxn (26), versions 0 to 5: commits or aborts a transaction (KIP-98). The response is sent when the decision is
//! committed; the markers are written afterwards. Version 2 adds PRODUCER_FENCED, 4 TRANSACTION_ABORTABLE. From version
//! 5 on the response has a new producer epoch for the next transaction (KIP-890).

use milena_coordinators::transactions::TransactionCoordinator;
use milena_txn::ProducerIdAndEpoch;
use milena_wire::ErrorCode;
use milena_wire::end_txn::{EndTxnRequest, EndTxnResponse};

use crate::api::context::Context;

pub(crate) async fn answer(
    context: Context<TransactionCoordinator>,
    request: EndTxnRequest,
) -> EndTxnResponse {
    let coordinator = &context.parts;
    let producer = ProducerIdAndEpoch { producer_id: request.producer_id, epoch: request.producer_epoch };
    let bumps = context.version >= 5;
    let outcome = match request.transactional_id.is_empty() {
        true => Err(ErrorCode::InvalidRequest),
        false => {
            coordinator.end(request.transactional_id.to_string(), producer, request.committed, bumps).await
        }
    };
    match outcome {
        Ok(next) if bumps => {
            EndTxnResponse { producer_id: next.producer_id, producer_epoch: next.epoch, ..Default::default() }
        }
        Ok(_) => EndTxnResponse::default(),
        Err(code) => EndTxnResponse {
            error_code: crate::api::code_of_fencing(code, context.version >= 2).code(),
            ..Default::default()
        },
    }
}
