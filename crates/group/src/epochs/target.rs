//! When a group with epochs gets a new target assignment.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};

use crate::assign::{SubscribedTopics, Subscriber};
use crate::coordinator::step::Step;
use crate::effect::GroupChange;
use crate::epochs::live::LiveEpochGroup;
use crate::epochs::ownership::Ownership;
use crate::epochs::subscriptions::ResolvedSubscriptions;
use crate::topic::{PartitionSet, TopicId};

/// The members whose target changes, each with its new partitions.
pub(crate) type Retargeted = Vec<(Arc<str>, Ownership)>;

/// How long a new coordinator waits for the metadata that its predecessor had. After a forced recovery of the quorum
/// that metadata never comes.
const CATALOG_TIMEOUT_MS: u64 = 60_000;
/// Interval between checks for that metadata.
const CATALOG_RETRY_MS: u64 = 100;

impl Step<'_> {
    /// Computes a new target if the group needs one and may have one now; otherwise sets the group's timer.
    pub(crate) fn update_target(&mut self, group: &mut LiveEpochGroup) {
        let now = self.now.monotonic_ms;
        if group.converting.is_some() || !(group.must_check_topics || group.state.is_assigning()) {
            return;
        }
        if group.state.is_empty() {
            group.state.header.assignment_epoch = group.state.header.group_epoch;
            return group.assigned_at = None;
        }
        if now < group.retry_at || self.is_catalog_behind(group) {
            return self.wake_at(group, group.retry_at.max(now + CATALOG_RETRY_MS));
        }
        group.must_check_topics = false;
        group.state.rules().check_topics(self, group);
        if !group.state.is_assigning() {
            return;
        }
        let interval_ms = u64::try_from(group.timings.assignment_interval_ms).unwrap_or(0);
        match group.assigned_at.map_or(group.delayed_until, |at| at + interval_ms) {
            earliest if now < earliest => self.wake_at(group, earliest),
            _ => self.assign(group),
        }
    }

    pub(crate) fn check_subscribed_topics(&self, group: &mut LiveEpochGroup) {
        if !group.state.is_assigning() && self.resolve(group).hash != group.state.header.topics_hash {
            group.raise_epoch("the subscribed topics changed");
        }
    }

    /// Whether a topic has got a new public id. That raises the group's epoch and leaves the assignment as it is.
    pub(crate) fn has_renamed_topic<'a>(
        &self,
        mut partitions: impl Iterator<Item = &'a (TopicId, i32)>,
    ) -> bool {
        partitions.any(|(id, _)| self.term.catalog.was_renamed(*id))
    }

    /// Whether the target was computed from newer metadata than this broker has. Topics would seem deleted.
    pub(crate) fn is_catalog_behind(&self, group: &LiveEpochGroup) -> bool {
        self.term.catalog.index() < group.state.header.metadata_index
            && self.now.monotonic_ms < group.loaded_at + CATALOG_TIMEOUT_MS
            && !is_on(Bug::AssignFromOlderMetadata)
    }

    pub(crate) fn resolve(&self, group: &mut LiveEpochGroup) -> ResolvedSubscriptions {
        let profiles = || group.state.members().map(|(_, it)| &*it.profile);
        let used: BTreeSet<&String> = profiles().map(|it| &it.regex).collect();
        group.patterns.retain(|text, _| used.contains(text));
        ResolvedSubscriptions::of(profiles(), &mut group.patterns, &*self.term.catalog)
    }

    /// Divides the subscribed topics among the members.
    pub(crate) fn assign_subscribed(
        &self,
        group: &mut LiveEpochGroup,
        assignor: impl FnOnce(&[SubscribedTopics], &[Subscriber<'_>]) -> Vec<PartitionSet>,
    ) -> Retargeted {
        let resolved = self.resolve(group);
        let state = &group.state;
        let subscribers =
            state.members().zip(resolved.of_members).map(|((_, it), subscription)| Subscriber {
                instance_id: it.profile.instance_id.as_deref(),
                subscription,
                target: it.ownership.target.as_slice(),
            });
        let subscribers: Vec<_> = subscribers.collect();
        let targets = assignor(&resolved.distinct, &subscribers);
        let changed: Vec<_> = (state.members().zip(targets))
            .filter(|((_, it), target)| it.ownership.target.iter().ne(target))
            .map(|((id, it), target)| (Arc::clone(id), state.retargeted(it, target)))
            .collect();
        group.state.rules().record_target(group.decisions(), resolved.distinct);
        group.state.header.topics_hash = resolved.hash;
        changed
    }

    fn assign(&mut self, group: &mut LiveEpochGroup) {
        let changed = group.state.rules().assign(self, group);
        let state = &group.state;
        let report = GroupChange::Assigned {
            epoch: state.header.group_epoch,
            members: state.len(),
            changed_members: changed.len(),
            cause: group.cause.unwrap_or("a change under the former coordinator"),
        };
        for (id, ownership) in changed {
            group.set_ownership(&id, ownership);
        }
        let header = &mut group.state.header;
        header.assignment_epoch = header.group_epoch;
        header.metadata_index = self.term.catalog.index();
        group.assigned_at = Some(self.now.monotonic_ms);
        group.decisions().reports.push(report);
    }
}
