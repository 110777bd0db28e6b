//! OffsetDelete.

use crate::classic::live::{ClassicState, LiveClassicGroup};
use crate::coordinator::step::{PendingRequest, ProposalOwner, Step};
use crate::event::RequestId;
use crate::groups::kinds::Membership;
use crate::offsets::expiry::Subscription;
use crate::offsets::messages::DeleteOffsets;
use crate::refusal::Refusal;
use crate::stored::command::Kind;
use crate::{CONSUMER_PROTOCOL_TYPE, stored};

impl Step<'_> {
    /// OffsetDelete. It keeps the offsets of topics to which members subscribe.
    pub fn delete_offsets(
        &mut self,
        group: Option<&LiveClassicGroup>,
        request: RequestId,
        delete: DeleteOffsets,
    ) {
        if !self.admit(request, PendingRequest::DeleteOffsets) {
            return;
        }
        let subscription = match self.protected_topics(group, &delete.group) {
            Ok(subscription) => subscription,
            Err(refusal) => return self.refuse(request, refusal),
        };
        let mut outcomes = Vec::with_capacity(delete.partitions.len());
        let mut partitions = Vec::new();
        for (topic_id, topic, partition) in delete.partitions {
            if subscription.includes(topic_id, &topic) {
                outcomes.push(Some(Err(Refusal::GroupSubscribedToTopic)));
            } else if self.groups.position(&delete.group, topic_id, partition).is_none() {
                outcomes.push(Some(Ok(())));
            } else {
                outcomes.push(None);
                partitions.push(stored::TopicPartition { topic_id: topic_id.to_stored(), partition });
            }
        }
        if partitions.is_empty() {
            let outcomes = outcomes.into_iter().flatten().collect();
            return self.reply(request, crate::Reply::DeleteOffsets(Ok(outcomes)));
        }
        let command = stored::DeleteOffsets { group: delete.group, partitions };
        self.propose(ProposalOwner::DeleteOffsets(request, outcomes), Kind::DeleteOffsets(command));
    }

    fn protected_topics(&self, group: Option<&LiveClassicGroup>, id: &str) -> Result<Subscription, Refusal> {
        if let Some(group) = group
            && group.state != ClassicState::Empty
        {
            if group.protocol_type.as_deref() != Some(CONSUMER_PROTOCOL_TYPE) {
                return Err(Refusal::NonEmptyGroup);
            }
            if group.revision == 0 {
                // The group has not formed its first generation yet.
                return Ok(Subscription::Unknown);
            }
        }
        match self.groups.membership(id) {
            Some(membership) => membership.protected_topics(),
            None if group.is_some() => Membership::default().protected_topics(),
            None => Err(Refusal::GroupIdNotFound),
        }
    }

    /// Merges the results from the log with those that were known before.
    pub fn offsets_deleted(
        &mut self,
        request: RequestId,
        before: Vec<Option<Result<(), Refusal>>>,
        decided: Result<Vec<Result<(), Refusal>>, Refusal>,
    ) {
        let reply = decided.map(|decided| {
            let mut decided = decided.into_iter();
            before.into_iter().filter_map(|it| it.or_else(|| decided.next())).collect()
        });
        self.reply(request, crate::Reply::DeleteOffsets(reply));
    }
}
