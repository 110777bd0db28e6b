//! AddOffsetsToTxn (25), versions 0 to 4: adds a consumer group's offsets to a transaction (KIP-98). Version 2 adds
//! PRODUCER_FENCED, 4 TRANSACTION_ABORTABLE.

use milena_coordinators::transactions::TransactionCoordinator;
use milena_txn::ProducerIdAndEpoch;
use milena_wire::ErrorCode;
use milena_wire::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use crate::api::context::Context;

pub(crate) async fn answer(
    context: Context<TransactionCoordinator>,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let coordinator = &context.parts;
    let producer = ProducerIdAndEpoch { producer_id: request.producer_id, epoch: request.producer_epoch };
    let outcome = match request.transactional_id.is_empty() {
        true => Err(ErrorCode::InvalidRequest),
        false => {
            let id = request.transactional_id.to_string();
            coordinator.add_offsets(id, producer, request.group_id.to_string()).await
        }
    };
    let code = outcome.err().unwrap_or(ErrorCode::None);
    AddOffsetsToTxnResponse {
        error_code: crate::api::code_of_fencing(code, context.version >= 2).code(),
        ..Default::default()
    }
}
