//! What recovery is told about a log, and how it answers if the log does not open.

use bytes::Bytes;
use milena_records::Offset;

use super::{Flaw, Others, Policy, Standing, Step, decide};
use crate::error::Error;
use crate::names::TopicId;
use crate::scrub::OtherReplicas;

/// What the owner of a log knows beyond its files.
#[derive(Clone, Copy)]
pub struct Owner<'a> {
    /// The replica's place in the metadata.
    pub standing: Standing,
    /// What the operator wants for damage.
    pub policy: Policy,
    /// The high watermark of the checkpoint.
    pub high_watermark: Offset,
    pub others: &'a OtherReplicas<'a>,
    /// Reads the leader alone, as the others may wait for this replica.
    pub leader: &'a OtherReplicas<'a>,
    /// The topic id in the log's folder, if the owner has read it.
    pub found_id: Option<TopicId>,
    /// The topic id that a folder may get if it has none.
    pub expected_id: Option<TopicId>,
    /// Whether the topic flushes records before it acknowledges them.
    pub is_flushed: bool,
    /// Whether an earlier attempt to open or repair the log has failed on damage.
    pub is_known_damaged: bool,
    /// Where tiered storage ends, if the partition must keep its records there.
    pub tier_end: Option<Offset>,
    /// A local log of so many bytes leaves no room for those records within `retention.bytes`.
    pub retention_bytes: Option<u64>,
}

/// Why a log did not open, and what its owner does about that.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct Refusal {
    /// The damage, or the fault of the disk.
    pub error: Error,
    /// [`Step::SetAside`] or [`Step::StayOffline`].
    pub step: Step,
}

impl<'a> Owner<'a> {
    /// A replica that knows nothing else, and reaches no other replica.
    pub const fn of(standing: Standing, policy: Policy) -> Self {
        Self {
            standing,
            policy,
            high_watermark: Offset::ZERO,
            others: &no_replicas,
            leader: &no_replicas,
            found_id: None,
            expected_id: None,
            is_flushed: false,
            is_known_damaged: false,
            tier_end: None,
            retention_bytes: None,
        }
    }

    /// A replica with the high watermark of its checkpoint.
    pub fn new(
        (standing, policy): (Standing, Policy),
        high_watermark: Offset,
        others: &'a OtherReplicas<'a>,
    ) -> Self {
        Self { high_watermark, others, ..Self::of(standing, policy) }
    }

    pub(super) fn decide(&self, flaw: Flaw, others: Others) -> Step {
        decide(flaw, self.standing, self.policy, others)
    }
}

fn no_replicas(_: Offset) -> Vec<Bytes> {
    Vec::new()
}
