//! A classic group becomes a consumer group with its first member of that protocol, and a classic one again after its
//! last. Members keep their partitions and the group keeps its offsets.

use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};
use prost::Message;

use crate::classic::consumer_protocol::read_assignment;
use crate::classic::join::check_join;
use crate::classic::live::{ClassicState, LiveClassicGroup};
use crate::classic::messages::Join;
use crate::classic::requests::ClassicGroups;
use crate::consumer::classic_members::{
    classic_assignment, classic_profile, existing, is_common_protocol, protocols,
};
use crate::consumer::messages::ConsumerHeartbeat;
use crate::coordinator::step::Step;
use crate::coordinator::timers::Timer;
use crate::effect::GroupChange;
use crate::epochs::group::{EpochGroup, EpochMember, FIRST_EPOCH};
use crate::epochs::live::LiveEpochGroup;
use crate::epochs::messages::{HeartbeatRefused, JOIN_EPOCH};
use crate::epochs::ownership::Ownership;
use crate::refusal::Refusal;
use crate::stored::{self, Phase};
use crate::topic::PartitionSet;
use crate::{CONSUMER_PROTOCOL_TYPE, GroupType};

impl Step<'_> {
    /// The consumer group that this heartbeat would join, where there is no group or a classic one.
    pub(crate) fn first_consumer_group(
        &mut self,
        classic: &mut ClassicGroups,
        heartbeat: &ConsumerHeartbeat,
    ) -> Result<Box<LiveEpochGroup>, HeartbeatRefused> {
        heartbeat.check(&self.term.settings.consumer_assignors, || false)?;
        let id = &heartbeat.group;
        match heartbeat.member_epoch {
            JOIN_EPOCH => {}
            // The group has become classic or expired after it removed this member. GROUP_ID_NOT_FOUND would end the client.
            1.. if self.groups.contains(id) || self.groups.expired.contains(id) => {
                return Err(Refusal::UnknownMemberId.into());
            }
            _ => return Err(Refusal::GroupIdNotFound.because("there is no consumer group with this id")),
        }
        let (classic, revision) = (classic.find(self, id), self.groups.revision(id));
        if classic.as_ref().is_some_and(|it| it.in_flight.is_some()) {
            return Err(Refusal::Busy.into());
        }
        let classic = classic.filter(|it| !it.members.is_empty());
        let (epoch, revision) = classic.as_ref().map_or((0, revision), |it| (it.generation, it.revision));
        let epoch = epoch.max(FIRST_EPOCH);
        let header = stored::ConsumerGroupHeader {
            revision,
            group_epoch: epoch,
            assignment_epoch: epoch,
            ..Default::default()
        };
        let mut group = LiveEpochGroup::new(id, EpochGroup::new(header), self.now.monotonic_ms);
        if let Some(classic) = classic {
            self.upgrade(classic, &mut group).map_err(|reason| {
                Refusal::GroupIdNotFound.because(format!(
                    "Cannot upgrade classic group {id:.250} to consumer group because {reason}."
                ))
            })?;
        }
        Ok(group)
    }

    /// Copies the members of a classic group. Those that are in no generation yet join again.
    fn upgrade(&self, classic: &LiveClassicGroup, group: &mut LiveEpochGroup) -> Result<(), &'static str> {
        let (settings, catalog) = (&self.term.settings, &*self.term.catalog);
        match () {
            () if !settings.migration.upgrades => Err("group.consumer.migration.policy does not allow it"),
            () if classic.protocol_type.as_deref() != Some(CONSUMER_PROTOCOL_TYPE) => {
                Err("its members are not consumers; use another group.id")
            }
            () if classic.members.len() > settings.max_consumer_group_size => {
                Err("its members exceed group.consumer.max.size")
            }
            () => Ok(()),
        }?;
        let (mut assignments, mut reports) = (Vec::new(), Vec::new());
        for member in classic.members.values().filter(|it| !it.is_new) {
            let (profile, reported) = classic_profile(&member.to_stored(), catalog)
                .ok_or("a subscription cannot be read; stop its members first")?;
            let assigned = read_assignment(&member.assignment)
                .ok_or("an unsupported custom assignor is in use. Please refer to the documentation or switch to a default \
                 assignor before re-attempting the upgrade")?;
            group.put(
                &member.id,
                EpochMember { profile: Arc::new(profile), ownership: Ownership::at(classic.generation) },
            );
            assignments.push((&member.id, existing(assigned, catalog)));
            reports.push((&member.id, reported));
        }
        if classic.state == ClassicState::Stable {
            self.keep_as_target(group, &assignments);
        }
        // A cooperative member may still read a partition that it has reported and that is assigned to no member.
        for (id, partitions) in
            assignments.into_iter().chain(reports).filter(|_| !is_on(Bug::DropClassicAssignments))
        {
            let mut ownership = group.state.member(id).map(|it| it.ownership.clone()).unwrap_or_default();
            let free: Vec<_> = partitions.into_iter().filter(|it| group.state.owner(it).is_none()).collect();
            ownership.assigned =
                free.iter().map(|it| (*it, classic.generation)).chain(ownership.assigned.iter()).collect();
            ownership.target = ownership.target.iter().copied().chain(free).collect();
            group.set_ownership(id, ownership);
        }
        group.must_check_topics = true;
        group.decisions().reports.push(GroupChange::Converted(GroupType::Consumer));
        if group.decisions().profile_bytes > settings.max_entry_bytes / 2 {
            Err("its subscriptions are too large; stop its members first")
        } else {
            Ok(())
        }
    }

    /// Lets the assignments of a classic group count as the current target, if they are exactly the subscribed partitions.
    /// A static member can then change its protocol without a new epoch, for which all classic members would join again.
    fn keep_as_target(&self, group: &mut LiveEpochGroup, assignments: &[(&Arc<str>, PartitionSet)]) {
        let resolved = self.resolve(group);
        // Both lists are in the order of the member ids.
        let are_subscribed = assignments.iter().zip(&resolved.of_members).all(|((_, partitions), at)| {
            let topics = &resolved.distinct[*at];
            partitions
                .iter()
                .all(|(topic, index)| topics.get(topic).is_some_and(|count| (0..*count).contains(index)))
        });
        let assigned: PartitionSet = assignments.iter().flat_map(|(_, it)| it).copied().collect();
        let mut topics = resolved.distinct.iter().flatten();
        if are_subscribed
            && topics.all(|(topic, count)| (0..*count).all(|index| assigned.contains(&(*topic, index))))
        {
            let header = &mut group.state.header;
            (header.topics_hash, header.metadata_index) = (resolved.hash, self.term.catalog.index());
        }
    }

    /// Drops the live classic group, whose waiting members join again. A group with a proposal in flight learns of the
    /// conversion from the outcome.
    pub(crate) fn retire_classic(&mut self, classic: &mut ClassicGroups, id: &str) {
        if classic.get(id).is_none_or(|it| it.in_flight.is_some()) {
            return;
        }
        let mut group = classic.open(self, id);
        // All clients repeat a join after NOT_COORDINATOR. Kafka answers REBALANCE_IN_PROGRESS, after which franz-go
        // drops its partitions without a commit.
        for request in group.members.values_mut().filter_map(|it| it.awaiting_join.take()) {
            self.refuse(request, Refusal::NotCoordinator);
        }
        self.remove_all_members(&mut group, Refusal::RebalanceInProgress);
        for member_id in group.pending_joins.keys().cloned().collect::<Vec<_>>() {
            self.remove_pending(&mut group, &member_id);
        }
        self.term.timers.forget(group.deadline, Timer::Group(group.id));
    }

    /// A JoinGroup makes an empty consumer group a classic one, whatever the migration policy is.
    pub(crate) fn prepare_for_classic_join(
        &mut self,
        group: &mut LiveEpochGroup,
        join: &Join,
    ) -> Result<(), Refusal> {
        check_join(join, &self.term.settings)?;
        if group.state.is_empty() && group.converting.is_none() {
            if !join.member_id.is_empty() {
                return Err(Refusal::UnknownMemberId);
            }
            group.convert(self.empty_classic_record());
        }
        Ok(())
    }

    /// Makes a group of classic members a classic group, as soon as they are in one generation. A member of another
    /// generation would lose its partitions without committing their offsets.
    pub(crate) fn downgrade_if_due(&mut self, group: &mut LiveEpochGroup) {
        let (settings, state) = (&self.term.settings, &group.state);
        if !state.has_only_classic_members()
            || !settings.migration.downgrades
            || state.len() > settings.max_group_size
            || group.converting.is_some()
            || self.now.monotonic_ms < group.retry_at
            || self.is_catalog_behind(group)
        {
            return;
        }
        if let Some(record) =
            self.classic_record(state).filter(|it| it.encoded_len() <= settings.max_entry_bytes)
        {
            group.convert(record);
        }
    }

    fn classic_record(&self, group: &EpochGroup) -> Option<stored::Group> {
        let (leader, first) = group.members().next()?;
        if group.members().any(|(_, it)| it.ownership.epoch != first.ownership.epoch) {
            return None;
        }
        let members = group.members().map(|(id, it)| stored::Member {
            member_id: id.to_string(),
            instance_id: it.profile.instance_id.clone(),
            client_id: it.profile.client_id.clone(),
            client_host: it.profile.client_host.clone(),
            session_timeout_ms: it.profile.classic.as_ref().map_or(0, |it| it.session_timeout_ms),
            rebalance_timeout_ms: it.profile.rebalance_timeout_ms,
            protocols: protocols(it).to_vec(),
            assignment: classic_assignment(it, &*self.term.catalog),
        });
        Some(stored::Group {
            phase: Phase::Stable.into(),
            generation: first.ownership.epoch,
            protocol_name: Some(
                protocols(first).iter().find(|it| is_common_protocol(group, &it.name))?.name.clone(),
            ),
            leader: Some(leader.to_string()),
            members: members.collect(),
            must_rebalance: true,
            ..self.empty_classic_record()
        })
    }

    fn empty_classic_record(&self) -> stored::Group {
        let protocol_type = Some(CONSUMER_PROTOCOL_TYPE.to_owned());
        stored::Group { phase_time_ms: self.now.unix_ms, protocol_type, ..stored::Group::default() }
    }
}

impl LiveEpochGroup {
    fn convert(&mut self, record: stored::Group) {
        self.converting = Some(Vec::new());
        self.decisions().classic = Some(record);
        self.decisions().reports.push(GroupChange::Converted(GroupType::Classic));
    }
}
