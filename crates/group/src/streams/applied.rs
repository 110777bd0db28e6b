//! The replicated half of a streams group: its application and description, and the offsets that it accepts and keeps.

use std::sync::{Arc, LazyLock};

use milena_bug_switches::{Bug, is_on};
use milena_state_machine::Changes;
use prost::Message;

use crate::epochs::group::EpochGroup;
use crate::fence::Committer;
use crate::groups::records::{APPLICATION, DESCRIPTION};
use crate::offsets::expiry::Subscription;
use crate::refusal::Refusal;
use crate::stored::{ChangeConsumerGroup, StreamsApplication, Subtopology, TopologyDescription};
use crate::streams::tasks::task;

impl EpochGroup {
    /// Without subtopologies until the first member has joined.
    pub fn application(&self) -> &StreamsApplication {
        static NONE: LazyLock<StreamsApplication> = LazyLock::new(StreamsApplication::default);
        self.application.as_deref().unwrap_or(&NONE)
    }

    /// The topics that the members read.
    pub fn input_topics(&self) -> Subscription {
        let inputs = self.application().subtopologies.iter().flat_map(Subtopology::inputs);
        Subscription::Topics(inputs.filter(|_| !self.is_empty()).map(str::to_owned).collect())
    }

    /// A member commits only for active tasks that it has had since the epoch of its commit.
    ///
    /// Kafka accepts any partition in the present epoch. But a client learns its epoch in one thread and closes tasks
    /// in another, and a member that gives up tasks twice in a row stays in its epoch.
    pub fn check_task_commit<'a>(
        &self,
        committer: &Committer<'_>,
        mut partitions: impl Iterator<Item = (&'a str, i32)>,
    ) -> Result<(), Refusal> {
        let sent = committer.generation;
        if sent < 0 && self.is_empty() {
            return Ok(());
        }
        let member = self.member(committer.member_id).ok_or(Refusal::UnknownMemberId)?;
        let is_current = self.check_epoch(member, sent).is_ok();
        let is_allowed = |(topic, index)| {
            let subtopologies = self.application().subtopologies.iter().enumerate();
            let mut tasks =
                subtopologies.filter(|(_, it)| it.reads(topic)).map(|(at, _)| task(at, index)).peekable();
            (is_current && (tasks.peek().is_none() || is_on(Bug::AcceptCommitForForeignTask)))
                || tasks.any(|it| member.ownership.owned_since(&it).is_some_and(|since| since <= sent))
        };
        if sent <= self.epoch_of(member) && partitions.all(is_allowed) {
            Ok(())
        } else {
            Err(Refusal::StaleMemberEpoch)
        }
    }

    /// Adds to the command what differs between this copy and the applied group.
    pub fn add_application_changes(&self, applied: Option<&Self>, command: &mut ChangeConsumerGroup) {
        let description = applied.and_then(|it| it.description.as_ref());
        command.application =
            changed(self.application.as_ref(), applied.and_then(|it| it.application.as_ref())).map(Box::new);
        command.description = changed(self.description.as_ref(), description);
        command.drops_description = self.description.is_none() && description.is_some();
    }

    /// Shares with the applied group what is the same in both.
    pub fn reuse_application(&mut self, applied: &Self) {
        reuse(&mut self.application, applied.application.as_ref());
        reuse(&mut self.description, applied.description.as_ref());
    }

    /// The group has the command's header already.
    pub fn apply_application_changes(
        &mut self,
        id: &str,
        command: &ChangeConsumerGroup,
        changes: &mut Changes,
    ) {
        if !self.header.is_streams_group {
            self.remove_application_keys(id, changes);
            (self.application, self.description) = (None, None);
            return;
        }
        if let Some(application) = command.application.as_deref() {
            self.store_application(id, application.clone(), changes);
        }
        if command.drops_description || command.description.is_some() {
            self.store_description(id, command.description.clone(), changes);
        }
    }

    pub fn store_application(&mut self, id: &str, application: StreamsApplication, changes: &mut Changes) {
        changes.put(key(APPLICATION, id), application.encode_to_vec());
        self.application = Some(Arc::new(application));
    }

    pub fn store_description(
        &mut self,
        id: &str,
        description: Option<TopologyDescription>,
        changes: &mut Changes,
    ) {
        match &description {
            Some(it) => changes.put(key(DESCRIPTION, id), it.encode_to_vec()),
            None => changes.remove(key(DESCRIPTION, id)),
        }
        self.description = description.map(Arc::new);
    }

    pub fn remove_application_keys(&self, id: &str, changes: &mut Changes) {
        if self.application.is_some() {
            changes.remove(key(APPLICATION, id));
            changes.remove(key(DESCRIPTION, id));
        }
    }
}

fn key(prefix: &[u8], group: &str) -> Vec<u8> {
    [prefix, group.as_bytes()].concat()
}

fn is_same<T: PartialEq>(one: &Arc<T>, other: Option<&Arc<T>>) -> bool {
    other.is_some_and(|other| Arc::ptr_eq(one, other) || one == other)
}

fn changed<T: Clone + PartialEq>(now: Option<&Arc<T>>, applied: Option<&Arc<T>>) -> Option<T> {
    now.filter(|it| !is_same(it, applied)).map(|it| T::clone(it))
}

fn reuse<T: PartialEq>(now: &mut Option<Arc<T>>, applied: Option<&Arc<T>>) {
    if now.as_ref().is_some_and(|it| is_same(it, applied)) {
        *now = applied.cloned();
    }
}
