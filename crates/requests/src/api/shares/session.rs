//! What ShareFetch and ShareAcknowledge have in common: the member, its acknowledgements, and the naming of leaders.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use milena_cluster::Explained;
use milena_metadata::{BrokerId, Endpoint, PublicTopicId};
use milena_replica_manager::partitions::TopicRef;
use milena_security::{Operation, ResourceType};
use milena_share::{
    AcknowledgeType, Acknowledgement, AcknowledgementBatch, Member, Refusal, SharePartitionId,
};
use milena_share_manager::{Confirmation, ShareSettings, Shares, now_ms};
use milena_wire::{ErrorCode, Text, Uuid};
use tokio::time::Instant;

use super::check_enabled;
use crate::api::context::Context;

/// Most characters of a member id, as in Kafka.
const MAX_MEMBER_ID: usize = 36;

/// Public topic id and partition index.
pub(super) type PartitionId = (Uuid, i32);

/// A request of a member to the leader of its partitions.
pub(super) struct MemberRequest {
    pub(super) context: Context<Arc<Shares>>,
    pub(super) member: Member,
    pub(super) settings: ShareSettings,
}

/// The acknowledgements of a request. They have changed the windows, and may not be stored yet.
pub(super) struct Acknowledged {
    partitions: Vec<(PartitionId, Result<Pending, Explained>)>,
    deadline: Instant,
}

/// The acknowledgements of one partition.
struct Pending {
    id: SharePartitionId,
    acknowledgements: Vec<Acknowledgement>,
    applied: Result<Option<Confirmation>, Explained>,
}

/// The leader to which a client should turn (KIP-951).
pub(super) struct Leader {
    pub(super) id: i32,
    pub(super) epoch: i32,
    pub(super) endpoint: Endpoint,
    pub(super) rack: Option<String>,
}

impl MemberRequest {
    /// Checks what Kafka checks before the session, in its order.
    pub(super) fn new(
        context: Context<Arc<Shares>>,
        group: Option<&Text>,
        member_id: Option<&Text>,
    ) -> Result<Self, Explained> {
        check_enabled(context.parts.partitions.view())?;
        let group = group.ok_or(Refusal::Malformed("the group id is missing; set group.id"))?;
        if !context.may(Operation::Read, ResourceType::Group, group) {
            return Err(ErrorCode::GroupAuthorizationFailed.into());
        }
        let member = Member { group: (**group).into(), id: checked_member_id(member_id)?.into() };
        Ok(Self { settings: context.parts.settings(group), context, member })
    }

    pub(super) fn shares(&self) -> &Arc<Shares> {
        &self.context.parts
    }

    pub(super) fn lock_timeout_ms(&self) -> i32 {
        self.settings.limits.lock_ms as i32
    }

    /// The group's share partition, if the client may read it. That a topic id is unknown is not a secret.
    pub(super) fn readable(&self, (topic_id, partition): PartitionId) -> Result<SharePartitionId, ErrorCode> {
        let session = &self.context.session;
        let name =
            session.access.has_rules().then(|| session.access.name_for_permissions(topic_id)).flatten();
        let topic_id = self.shares().partitions.view().image().to_stored(PublicTopicId(topic_id));
        match name.is_none_or(|name| self.context.may(Operation::Read, ResourceType::Topic, &name)) {
            true => Ok(SharePartitionId { group: Arc::clone(&self.member.group), topic_id, partition }),
            false => Err(ErrorCode::TopicAuthorizationFailed),
        }
    }

    /// Applies the acknowledgements of each partition by itself.
    pub(super) fn acknowledge(
        &self,
        partitions: impl Iterator<Item = (PartitionId, Vec<AcknowledgementBatch>)>,
        is_renewal: bool,
    ) -> Acknowledged {
        let partitions = partitions.map(|(id, batches)| (id, self.acknowledge_one(id, &batches, is_renewal)));
        Acknowledged {
            partitions: partitions.collect(),
            deadline: Instant::now() + self.settings.write_timeout,
        }
    }

    /// The leaders of the partitions whose error sends the client to another broker.
    ///
    /// The client may have newer metadata than this broker, and these requests carry no leader epoch that would tell.
    /// franz-go follows an outdated answer and stays with a dead leader, so no leader is named that may be outdated.
    pub(super) async fn leaders(
        &self,
        errors: Vec<(PartitionId, ErrorCode)>,
    ) -> BTreeMap<PartitionId, Leader> {
        let is_misdirected = |code| code == ErrorCode::NotLeaderOrFollower;
        if !errors.iter().any(|it| is_misdirected(it.1)) || !self.shares().learn_leaders().await {
            return BTreeMap::new();
        }
        let misdirected = errors.into_iter().filter(|it| is_misdirected(it.1));
        misdirected.filter_map(|(id, _)| Some((id, self.leader(id)?))).collect()
    }

    fn leader(&self, (topic_id, index): PartitionId) -> Option<Leader> {
        let partitions = &self.shares().partitions;
        let (id, epoch) = partitions.leader(&TopicRef::Id(topic_id), index)?;
        if partitions.find(&TopicRef::Id(topic_id), index).is_ok_and(|it| it.is_leader()) {
            return None;
        }
        let endpoint = partitions.view().endpoint(BrokerId(id), &self.context.session.listener)?;
        Some(Leader { id, epoch, endpoint, rack: partitions.view().rack(BrokerId(id)) })
    }

    fn acknowledge_one(
        &self,
        id: PartitionId,
        batches: &[AcknowledgementBatch],
        is_renewal: bool,
    ) -> Result<Pending, Explained> {
        let (acknowledgements, id) = (Acknowledgement::parse(batches, is_renewal)?, self.readable(id)?);
        Ok(Pending { applied: self.apply(&id, &acknowledgements), id, acknowledgements })
    }

    fn apply(
        &self,
        id: &SharePartitionId,
        acknowledgements: &[Acknowledgement],
    ) -> Result<Option<Confirmation>, Explained> {
        let partition = self.shares().partition(id)?;
        let Some(first) = acknowledgements.first() else { return Ok(None) };
        let not_held = Refusal::NotHeld(first.offsets.start);
        let partition = partition.ok_or(not_held)?;
        let version = partition.change(|window| {
            window.acknowledge(&self.member.id, acknowledgements, &self.settings.limits, now_ms())?;
            Ok::<_, Refusal>(window.version())
        });
        // A window that is not loaded has no locks, unless they are stored.
        if version.is_none() && self.settings.stores_locks() {
            return Err(ErrorCode::NotLeaderOrFollower.into());
        }
        let version = version.ok_or(not_held)??;
        self.shares().meters.count(acknowledgements);
        let only_renews = acknowledgements.iter().all(|it| it.ack_type == AcknowledgeType::Renew);
        Ok((!only_renews || self.settings.stores_locks()).then(|| partition.confirmation(version)))
    }

    async fn confirm(&self, pending: Result<Pending, Explained>, deadline: Instant) -> Result<(), Explained> {
        let Pending { id, acknowledgements, applied } = pending?;
        let result = match applied {
            Ok(Some(confirmation)) => confirmation.stored(deadline).await.map_err(Explained::from),
            other => other.map(drop),
        };
        // Clients do not repeat acknowledgements at the new leader, which has the locks now.
        let has_moved = result.as_ref().is_err_and(|it| it.code == ErrorCode::NotLeaderOrFollower);
        if has_moved && self.settings.stores_locks() && !acknowledgements.is_empty() {
            return Ok(Box::pin(self.shares().forward(&id, &self.member.id, &acknowledgements)).await?);
        }
        result
    }
}

impl Acknowledged {
    /// Waits until the changes are stored. A partition that was named twice has its first error.
    pub(super) async fn confirmed(
        self,
        member: &MemberRequest,
    ) -> BTreeMap<PartitionId, Result<(), Explained>> {
        let mut results = BTreeMap::new();
        let (ids, pending): (Vec<_>, Vec<_>) = self.partitions.into_iter().unzip();
        let confirmed = join_all(pending.into_iter().map(|it| member.confirm(it, self.deadline))).await;
        for (id, result) in ids.into_iter().zip(confirmed) {
            let known = results.entry(id).or_insert(Ok(()));
            if known.is_ok() {
                *known = result;
            }
        }
        results
    }
}

pub(super) fn checked_member_id(id: Option<&Text>) -> Result<&str, Refusal> {
    let id = id.map(|it| &**it).filter(|it| (1..=MAX_MEMBER_ID).contains(&it.chars().count()));
    id.ok_or(Refusal::Malformed("the member id must have 1 to 36 characters"))
}

/// The code and the message of a result, as responses have them.
pub(super) fn code_and_message(result: Result<(), Explained>) -> (i16, Option<Text>) {
    result.map_or_else(|it| (it.code.code(), Some(it.message.into())), |()| (0, None))
}

/// Gathers the partitions of each topic, which are neighbours.
pub(super) fn by_topic<T>(
    partitions: impl Iterator<Item = (Uuid, T)>,
) -> impl Iterator<Item = (Uuid, Vec<T>)> {
    let topics = milena_group::by_topic(partitions.map(|(id, it)| (milena_group::TopicId(id.0), it)));
    topics.into_iter().map(|(id, partitions)| (Uuid(id.0), partitions))
}
