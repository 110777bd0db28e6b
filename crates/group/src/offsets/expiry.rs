//! Decides which offsets have expired, only from the applied state and the time in the log entry.

use std::collections::BTreeSet;

use milena_bug_switches::{Bug, is_on};
use milena_state_machine::Changes;

use crate::catalog::{Catalog, CatalogTopic};
use crate::classic::consumer_protocol::subscribed_topics;
use crate::epochs::group::EpochGroup;
use crate::groups::{Answer, Groups, StoredGroup};
use crate::offsets::committed::Committed;
use crate::offsets::expired;
use crate::stored;
use crate::topic::TopicId;

/// How long an empty group without commits stays at least. Leaders look for the records that it has missed meanwhile.
const STARTS_STAY_MS: i64 = 15_000;

/// The topics that a group's members consume, as far as the broker can tell.
#[derive(Debug, PartialEq)]
pub(crate) enum Subscription {
    /// These, in any number.
    Topics(BTreeSet<String>),
    /// These names, and the topics in the target of a consumer group, which include those of regular expressions.
    Assigned(BTreeSet<String>, BTreeSet<TopicId>),
    /// Consumers whose subscription does not parse: any topic may be among them.
    Unknown,
}

impl Subscription {
    /// Of the members of a classic group's generation.
    pub fn of(record: &stored::Group) -> Self {
        let protocol = record.protocol_name.as_deref().unwrap_or_default();
        let mut topics = BTreeSet::new();
        for member in &record.members {
            let offered = member.protocols.iter().find(|it| it.name == protocol);
            let Some(parsed) = offered.and_then(|it| subscribed_topics(&it.metadata)) else {
                return Self::Unknown;
            };
            topics.extend(parsed.into_iter().map(str::to_owned));
        }
        Self::Topics(topics)
    }

    pub fn of_consumers(group: &EpochGroup) -> Self {
        let names: BTreeSet<_> = group.members().flat_map(|(_, it)| &it.profile.topics).collect();
        let ids = group.members().flat_map(|(_, it)| it.ownership.target.iter()).map(|(topic, _)| *topic);
        Self::Assigned(names.into_iter().cloned().collect(), ids.collect())
    }

    /// No topic.
    pub fn none() -> Self {
        Self::Topics(BTreeSet::new())
    }

    /// Those that exist, some of them more than once.
    pub(crate) fn topics<'a>(&self, catalog: &'a dyn Catalog) -> Vec<CatalogTopic<'a>> {
        let (names, ids) = match self {
            Self::Topics(names) => (names, None),
            Self::Assigned(names, ids) => (names, Some(ids)),
            Self::Unknown => return catalog.topics().collect(),
        };
        let of_ids = ids.into_iter().flatten().filter_map(|id| catalog.topic(catalog.topic_name(*id)?));
        names.iter().filter_map(|it| catalog.topic(it)).chain(of_ids).collect()
    }

    pub(crate) fn includes(&self, id: TopicId, topic: &str) -> bool {
        match self {
            Self::Topics(topics) => topics.contains(topic),
            Self::Assigned(names, ids) => names.contains(topic) || ids.contains(&id),
            Self::Unknown => true,
        }
    }
}

impl Groups {
    /// Whether expiry would remove anything from the group now, and nothing that its members need.
    ///
    /// The command goes by the names in the last commits, because each node has other metadata when it applies it. So the
    /// group waits while members read such a topic under a new name, or may return to it after a restore.
    pub(crate) fn has_expired(
        &self,
        group: &str,
        now_ms: i64,
        retention_ms: i64,
        catalog: &dyn Catalog,
    ) -> bool {
        let Some(entry) = self.entries.get(group) else { return false };
        let expired = entry.expired(now_ms, retention_ms);
        if expired.is_empty() {
            return entry.is_unused();
        }
        let Some((_, subscription)) = entry.membership.expiry_rule() else { return false };
        let is_needed = |id| match catalog.topic_name(id) {
            Some(name) => subscription.includes(id, name),
            None => catalog.is_hidden(id) && !entry.membership.is_empty(),
        };
        !expired.into_iter().any(|(id, _)| is_needed(id))
    }

    /// Whether anything was written at `unix_ms` or later, by the clock of the coordinator of that time.
    pub(crate) fn has_changed_since(&self, unix_ms: i64) -> bool {
        let is_newer = |entry: &StoredGroup| {
            let mut offsets = entry.offsets.values().flat_map(|topic| topic.partitions.values());
            entry.membership.time_ms() >= unix_ms || offsets.any(|it| it.commit_time_ms >= unix_ms)
        };
        self.entries.values().any(is_newer)
    }

    pub(crate) fn expire_offsets(
        &mut self,
        index: u64,
        command: &stored::ExpireOffsets,
        changes: &mut Changes,
    ) -> Answer {
        for index in Vec::from_iter(self.earlier.expired(command.now_ms)) {
            self.earlier.forget(index, changes);
        }
        let (mut offsets, mut groups) = (0, 0);
        for it in &command.groups {
            let Some(entry) = self.entries.get_mut(&it.group) else { continue };
            if entry.membership.revision() != it.revision && !is_on(Bug::ExpireOffsetsInUse) {
                continue;
            }
            let expired = entry.expired(command.now_ms, command.retention_ms);
            if command.keeps_offsets {
                self.expired.add(&it.group, (entry, &expired), index, changes);
            }
            for (topic_id, partition) in expired.into_iter().rev() {
                entry.remove_offset(&it.group, topic_id, partition, changes);
                offsets += 1;
            }
            if entry.is_unused() {
                self.remove_entry(&it.group, changes);
                groups += 1;
            }
        }
        match self.expired.limit(expired::LIMITS, changes) {
            forgotten if forgotten.is_empty() => Answer::Removed { offsets, groups },
            forgotten => Answer::Forgotten(forgotten),
        }
    }
}

impl StoredGroup {
    /// Whether the group has no members, no offsets and no pending offsets, and is of a type that expires.
    fn is_unused(&self) -> bool {
        self.membership.can_expire()
            && self.membership.is_empty()
            && self.offsets.is_empty()
            && self.pending.is_empty()
    }

    /// Partitions whose offset has expired at `now_ms`.
    fn expired(&self, now_ms: i64, retention_ms: i64) -> Vec<(TopicId, i32)> {
        let Some((since, subscription)) = self.membership.expiry_rule() else { return Vec::new() };
        // To its clients such a group has no offsets, and Kafka removes it at once. But members that were removed may
        // still commit lost positions, which only the group can tell from others.
        let has_only_starts = self.membership.is_empty() && !self.has_commits() && self.lost.is_empty();
        let is_expired = |it: &Committed| match it.expire_time_ms {
            _ if has_only_starts && now_ms.saturating_sub(since) >= STARTS_STAY_MS => true,
            Some(expire_time_ms) => now_ms >= expire_time_ms,
            None => now_ms.saturating_sub(since.max(it.commit_time_ms)) >= retention_ms,
        };
        let topics = self.offsets.iter().filter(|(id, topic)| !subscription.includes(**id, &topic.name));
        topics
            .flat_map(|(id, topic)| topic.partitions.iter().map(|(partition, it)| (*id, *partition, it)))
            .filter(|(id, partition, it)| is_expired(it) && !self.has_pending(*id, *partition))
            .map(|(id, partition, _)| (id, partition))
            .collect()
    }
}
