//! The steps of a member towards its target, with tasks in two roles.
//!
//! A member first gives up what it must, in its old epoch. Then it takes each task as soon as it is free. A task that
//! only changes its role does so in one answer, because a client that closes a task loses the state in its memory.

use std::collections::BTreeSet;

use milena_bug_switches::{Bug, is_on};

use crate::epochs::group::{EpochGroup, EpochMember};
use crate::epochs::owned::{Owned, Target};
use crate::epochs::ownership::Ownership;
use crate::stored::{PartitionsOfTopic, StandbyTasks};
use crate::streams::tasks::{Roles, Task};

/// The standby tasks of a member.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Standbys {
    pub assigned: BTreeSet<Task>,
    pub revoking: BTreeSet<Task>,
    pub target: BTreeSet<Task>,
}

static NO_STANDBYS: Standbys =
    Standbys { assigned: BTreeSet::new(), revoking: BTreeSet::new(), target: BTreeSet::new() };

impl Standbys {
    pub fn is_at_target(&self) -> bool {
        self.revoking.is_empty() && self.assigned == self.target
    }

    pub fn must_revoke(&self, active_target: &Target) -> bool {
        !self.revoking.is_empty() || self.assigned.iter().any(|it| !self.keeps(it, active_target))
    }

    /// Those that a static member keeps while it is away.
    pub fn paused(&self, active_target: &Target) -> Option<Box<Self>> {
        self.with(
            self.assigned.iter().copied().filter(|it| self.keeps(it, active_target)).collect(),
            BTreeSet::new(),
        )
    }

    pub fn to_stored(&self) -> StandbyTasks {
        let [assigned, revoking, target] =
            [&self.assigned, &self.revoking, &self.target].map(|it| PartitionsOfTopic::list(it.iter()));
        StandbyTasks { assigned, revoking, target }
    }

    pub fn from_stored(stored: &StandbyTasks) -> Option<Box<Self>> {
        let [assigned, revoking, target] = [&stored.assigned, &stored.revoking, &stored.target]
            .map(|it| it.iter().flat_map(PartitionsOfTopic::each).collect());
        Self { assigned, revoking, target }.boxed()
    }

    /// A standby that is to become active stays until the active task is free.
    fn keeps(&self, task: &Task, active_target: &Target) -> bool {
        self.target.contains(task) || active_target.contains(task)
    }

    fn with(&self, assigned: BTreeSet<Task>, revoking: BTreeSet<Task>) -> Option<Box<Self>> {
        Self { assigned, revoking, target: self.target.clone() }.boxed()
    }

    fn boxed(self) -> Option<Box<Self>> {
        (self != NO_STANDBYS).then(|| Box::new(self))
    }
}

impl Ownership {
    pub fn standbys(&self) -> &Standbys {
        self.standbys.as_deref().unwrap_or(&NO_STANDBYS)
    }

    pub fn assigned_tasks(&self) -> Roles {
        Roles { active: self.assigned.keys().copied().collect(), standby: self.standbys().assigned.clone() }
    }

    pub fn target_tasks(&self) -> Roles {
        Roles { active: self.target.to_set(), standby: self.standbys().target.clone() }
    }

    /// The tasks that the member may have open, in any role.
    pub fn held_tasks(&self) -> impl Iterator<Item = Task> {
        self.owned().chain(self.standbys().assigned.union(&self.standbys().revoking).copied())
    }

    pub fn is_revoking_tasks(&self) -> bool {
        !self.revoking.is_empty() || !self.standbys().revoking.is_empty()
    }

    /// As [`Ownership::with_target`].
    pub fn with_target_tasks(&self, target: Roles, member_epoch: i32) -> Self {
        let standbys = Standbys { target: target.standby, ..self.standbys().clone() }.boxed();
        Self { standbys, ..self.clone() }.with_target(target.active, member_epoch)
    }

    /// Whether the member may still have a task that it was told to give up. It may not have seen the last change of
    /// the task's role.
    fn awaits_revocation(&self, reported: Option<&Roles>) -> bool {
        let Some(Roles { active, standby }) = reported else {
            return self.is_revoking_tasks() && !is_on(Bug::FreeTaskWithoutAcknowledgement);
        };
        let Standbys { assigned, revoking, .. } = self.standbys();
        self.revoking
            .keys()
            .chain(revoking)
            .any(|it| active.contains(it) || (standby.contains(it) && !assigned.contains(it)))
    }

    /// Revokes the tasks that the target does not have.
    fn revoked(&self) -> Self {
        let standbys = self.standbys();
        let revoking = self.assigned.filtered(|it| !self.target.contains(it));
        let (mut kept, dropped): (BTreeSet<Task>, _) =
            standbys.assigned.iter().partition(|it| standbys.keeps(it, &self.target));
        kept.extend(revoking.keys().filter(|it| standbys.target.contains(it)));
        Self {
            assigned: self.assigned.filtered(|it| self.target.contains(it)),
            revoking,
            target: self.target.clone(),
            standbys: standbys.with(kept, dropped),
            ..Self::at(self.epoch)
        }
    }
}

impl EpochMember {
    pub fn process_id(&self) -> &str {
        self.profile.streams.as_ref().map_or("", |it| &it.process_id)
    }
}

impl EpochGroup {
    /// The tasks of the other threads in the member's process.
    pub fn siblings(&self, id: &str) -> impl Iterator<Item = &Ownership> {
        let process = self.member(id).map(EpochMember::process_id);
        self.members()
            .filter(move |(other, it)| Some(it.process_id()) == process && ***other != *id)
            .map(|(_, it)| &it.ownership)
    }

    /// The member's next step, if it can take one. `reported` are the tasks that its heartbeat lists.
    pub fn reconciled_tasks(&self, id: &str, reported: Option<&Roles>) -> Option<Ownership> {
        let before = &self.member(id)?.ownership;
        if before.is_at_target() || before.awaits_revocation(reported) {
            return None;
        }
        let kept = before.revoked();
        if kept.awaits_revocation(reported) {
            return Some(kept);
        }
        let in_process: BTreeSet<Task> = self.siblings(id).flat_map(Ownership::held_tasks).collect();
        let is_free_here = |it: &&Task| !in_process.contains(it) || is_on(Bug::AssignTaskTwiceInProcess);
        let is_free = |it: &&Task| self.owner(it).is_none_or(|owner| owner == id);
        let (epoch, standbys) = (self.header.assignment_epoch, kept.standbys());
        let taken = kept.target.iter().filter(is_free_here).filter(is_free).map(|it| (*it, epoch));
        let assigned: Owned = kept.assigned.iter().chain(taken).collect();
        let copies = standbys.assigned.iter().chain(standbys.target.iter().filter(is_free_here));
        let standbys =
            standbys.with(copies.copied().filter(|it| assigned.get(it).is_none()).collect(), BTreeSet::new());
        let has_changed =
            assigned != before.assigned || standbys != before.standbys || before.is_revoking_tasks();
        has_changed.then(|| Ownership { assigned, standbys, target: kept.target, ..Ownership::at(epoch) })
    }
}
