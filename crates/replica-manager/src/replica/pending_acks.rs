//! Waits for all batches of one request until they are flushed and replicated as requested.

use std::future::ready;
use std::pin::pin;
use std::sync::Arc;

use milena_host::Instant;
use milena_replica::Appended;
use milena_wire::ErrorCode;
use tokio::task::unconstrained;

use super::Replica;

/// An appended batch that is not acknowledged yet.
pub struct PendingAck {
    pub replica: Arc<Replica>,
    /// The batch.
    pub appended: Appended,
}

/// Waits for all of `batches`, at most until `deadline`. Once `deposed` completes, batches that are not replicated
/// fail: a leader without connection to its replicas would otherwise keep producers waiting until their own time-out.
/// Returns the codes in the order of `batches`.
pub async fn wait_for_acks(
    batches: &[PendingAck],
    deadline: Instant,
    deposed: impl Future<Output = ()>,
) -> Vec<ErrorCode> {
    let mut deposed = pin!(deposed);
    let mut is_deposed = false;
    let mut codes = Vec::with_capacity(batches.len());
    // Flushes end roughly in the order of the batches, so mostly only the last one wakes this task.
    for it in batches.iter().rev() {
        // Each batch is polled at least once, even after an earlier one has failed: what all replicas have is
        // acknowledged.
        let settled = pin!(unconstrained(it.replica.settled(&it.appended, deadline)));
        let code = tokio::select! {
            biased;
            code = settled => code,
            () = ready(()), if is_deposed => ErrorCode::NotLeaderOrFollower,
            () = &mut deposed, if !is_deposed => {
                is_deposed = true;
                ErrorCode::NotLeaderOrFollower
            }
        };
        codes.push(code);
    }
    codes.reverse();
    codes
}
