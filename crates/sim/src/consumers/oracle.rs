//! What must hold for a consumer group: after each entry, for each answer, at each moment, and at rest.

use std::collections::BTreeMap;

use milena_group::{
    ConsumerDescription, Coordinator, GroupState, GroupType, Groups, PartitionSet, Refusal, Reply,
};

use super::client::Consumer;
use super::{ConsumersWorld, GROUP, SESSION_MS, settings};

impl ConsumersWorld {
    fn described(&self, groups: &Groups) -> Option<ConsumerDescription> {
        self.frame.coordinator.describe_consumers(groups, GROUP)
    }

    /// Two clients read one partition only if one of them was removed and does not know that yet.
    pub(super) fn check_readers(&self) {
        let mut readers = BTreeMap::new();
        for client in self.clients.iter().filter(|it| it.granted_after == Some(it.removals)) {
            for partition in &client.reading {
                if let Some(other) = readers.insert(partition, &client.member_id) {
                    panic!("two members read one partition: {other} and {}", client.member_id);
                }
            }
        }
    }

    pub(super) fn check_reply(&self, client: &Consumer, reply: &Reply) {
        let (Reply::ConsumerHeartbeat(outcome), id) = (reply, &client.member_id) else { return };
        match outcome.as_ref().map_err(|it| it.refusal) {
            Ok(update) if update.member_epoch == client.epoch => {}
            Ok(update) => {
                assert!(update.member_epoch > client.epoch, "a member epoch falls: {id}");
                let is_logged = self
                    .described(&self.frame.groups)
                    .is_none_or(|it| update.member_epoch <= it.assignment_epoch);
                assert!(is_logged, "a member is sent an epoch that is not in the log: {id}");
            }
            Err(Refusal::Busy | Refusal::CoordinatorNotAvailable | Refusal::NotCoordinator) => {}
            Err(Refusal::UnknownMemberId) if !client.is_member || client.hangs_until > 0 => {}
            Err(Refusal::UnreleasedInstanceId) if !client.is_member => {}
            Err(refusal) => panic!("a member that keeps the rules is refused: {id} with {refusal:?}"),
        }
    }

    pub(super) fn check_expiry(&self, member_id: &str, cause: &str) {
        let is_diligent = |it: &Consumer| it.member_id == member_id && it.hangs_until == 0;
        assert!(
            !self.clients.iter().any(is_diligent),
            "a member that keeps the rules is removed: {member_id}, {cause}"
        );
    }

    pub(super) fn check_entry(&mut self, before: &Groups) {
        let group = self.described(&self.frame.groups);
        let members: Vec<String> = match &group {
            Some(group) => group.members.iter().map(|it| it.member_id.clone()).collect(),
            None => {
                let classic = Coordinator::new(0, self.now, &self.frame.groups, settings())
                    .describe(&self.frame.groups, GROUP);
                classic.into_iter().flat_map(|it| it.members).map(|it| it.member_id).collect()
            }
        };
        for client in &mut self.clients {
            let was_member = std::mem::replace(&mut client.is_member, members.contains(&client.member_id));
            client.removals += usize::from(was_member && !client.is_member);
        }
        assert!(self.frame.groups.offset_count(GROUP) >= before.offset_count(GROUP), "offsets are lost");
        match (&group, self.described(before)) {
            (Some(group), Some(before)) => self.note_releases(group, &before),
            _ => self.released.clear(),
        }
        if let Some(group) = group {
            check_group(&group, self.described(before));
            self.check_commits(&group, before);
        }
    }

    /// Notes the epoch that each member has at least reached when it gives a partition up.
    fn note_releases(&mut self, group: &ConsumerDescription, before: &ConsumerDescription) {
        for (member, former) in
            group.members.iter().flat_map(|it| before.members.iter().map(move |former| (it, former)))
        {
            for partition in
                former.owned.difference(&member.owned).filter(|_| member.member_id == former.member_id)
            {
                self.released.insert(
                    (member.member_id.clone(), *partition),
                    member.member_epoch.min(before.assignment_epoch),
                );
            }
        }
    }

    /// As in Apache Kafka, a member may commit for any partition in its present epoch.
    fn check_commits(&self, group: &ConsumerDescription, before: &Groups) {
        for (topic, _, partition, offset) in self.frame.groups.offsets(GROUP) {
            if before.offset(GROUP, topic, partition) != Some(offset) {
                let (id, epoch) = (&offset.metadata, offset.leader_epoch);
                assert!(
                    group.members.iter().any(|it| it.member_id == *id),
                    "a commit of a former member takes effect: {id}"
                );
                let is_late =
                    self.released.get(&(id.clone(), (topic, partition))).is_some_and(|it| epoch < *it);
                assert!(!is_late, "a late commit for a partition that was given up takes effect: {id}");
            }
        }
    }

    /// Everything is read, and neither heartbeats nor a failover write or move anything.
    pub(super) fn check_rest(&mut self) {
        let is_classic = self.clients.iter().all(|it| it.classic.is_some());
        let wanted_type = if is_classic { GroupType::Classic } else { GroupType::Consumer };
        assert!(
            self.frame.groups.group_type(GROUP) == Some(wanted_type),
            "the group does not become {wanted_type:?}"
        );
        assert!(
            self.frame.groups.states().eq([(GROUP, GroupState::Stable, self.clients.len())]),
            "the group does not become stable"
        );
        let subscribed = |client: &Consumer| -> PartitionSet {
            let topics = self.catalog().topics.iter().filter(|it| client.wish.topics().contains(&&*it.0));
            topics.flat_map(|(_, id, count)| (0..*count).map(|index| (*id, index))).collect()
        };
        assert!(
            self.clients.iter().all(|it| it.reading.is_subset(&subscribed(it))),
            "a member reads a topic that it has dropped"
        );
        let mut read: Vec<_> = self.clients.iter().flat_map(|it| &it.reading).copied().collect();
        read.sort();
        let wanted: PartitionSet = self.clients.iter().flat_map(subscribed).collect();
        assert!(read.into_iter().eq(wanted), "not every partition is read once");

        let seen = |world: &Self| {
            (
                world.frame.index,
                world.clients.iter().map(|it| (it.epoch, it.reading.clone())).collect::<Vec<_>>(),
            )
        };
        let before = seen(self);
        self.pass(SESSION_MS as u64);
        assert!(seen(self) == before, "steady heartbeats change the group");
        self.fail_over();
        self.pass(2 * SESSION_MS as u64);
        assert!(seen(self) == before, "a failover changes the group");
    }
}

fn check_group(group: &ConsumerDescription, before: Option<ConsumerDescription>) {
    let (mut owned, mut targets) = (PartitionSet::new(), PartitionSet::new());
    for member in &group.members {
        assert!(member.owned.iter().all(|it| owned.insert(*it)), "a partition has two owners");
        assert!(member.target.iter().all(|it| targets.insert(*it)), "a partition is in two targets");
        assert!(member.member_epoch <= group.assignment_epoch, "a member is ahead of the target");
    }
    assert!(group.assignment_epoch <= group.group_epoch, "the target is ahead of the group");
    let has_not_fallen = |it: ConsumerDescription| {
        it.group_epoch <= group.group_epoch && it.assignment_epoch <= group.assignment_epoch
    };
    assert!(before.is_none_or(has_not_fallen), "an epoch of the group falls");
}
