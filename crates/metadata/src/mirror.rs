//! Mirrors: which topics follow another cluster, and how far each has come on its way to an ordinary topic.
//!
//! How much is copied is no part of the metadata: the end of a partition's log is the position.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use milena_quotas::{Entity, QuotaKind};
use milena_records::LeaderEpoch;
use milena_security::Acl;
use milena_wire::Uuid;

use crate::{Image, Topic, names};

/// Follows one source cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mirror {
    pub name: String,
    /// Addresses of the source, separated by commas.
    pub bootstrap: String,
    /// The source's cluster id. Another cluster at the same addresses is not followed.
    pub source_cluster_id: String,
    /// How brokers connect to the source.
    pub client: ClientSettings,
    /// The topics that are copied.
    pub topics: NameFilter,
    /// The groups whose offsets are copied.
    pub groups: NameFilter,
    /// The state in which a new topic of the source begins. After a promotion none is added.
    pub state: MirrorState,
    /// Whether the source's ACLs are copied.
    pub copies_acls: bool,
    /// The entries that the mirror has added below level 10. [`Mirrors::copied_acls`] has all.
    pub copied_acls: BTreeSet<Acl>,
    /// Whether records that the source has lost are cut off here too, without an operator's decision.
    pub follows_truncation: bool,
    /// Most bytes that each broker copies in a second; 0 is no limit.
    pub bytes_per_second: u64,
    /// Of the copies; -1 is the cluster's default.
    pub replication_factor: i16,
}

/// Settings of Kafka's clients for encryption and login. They hold keys and passwords, and are never shown.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ClientSettings(pub BTreeMap<String, String>);

/// Selects topics or groups by names in which `*` stands for any text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NameFilter {
    /// A name must match one of these.
    pub included: Vec<String>,
    /// It must match none of these.
    pub excluded: Vec<String>,
}

/// The state of a mirrored topic. Only a promoted one accepts producers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MirrorState {
    /// Its leaders copy, or wait for a source that is away.
    #[default]
    Mirroring,
    /// An operator has stopped the copying.
    Paused,
    /// It cannot be followed until an operator decides. It stays readable.
    Failed(MirrorFault),
    /// Its leaders copy the last records.
    Promoting {
        /// When the promotion is given up, in milliseconds since 1970.
        deadline_ms: i64,
        /// For how long the source must get no record.
        quiet_ms: i64,
        /// Whether topics, settings and groups may be left behind that cannot be copied.
        accepts_loss: bool,
    },
    /// It is an ordinary topic.
    Promoted,
}

/// Why a topic cannot be followed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirrorFault {
    /// The source no longer has records that were copied, after an unclean election or a loss of data.
    Truncated = 1,
    /// The source has another topic of this name.
    Replaced = 2,
    /// The source has deleted the topic.
    Deleted = 3,
    /// The copy lagged for so long that the source may have removed a tombstone or a marker that is missing here.
    MissedTombstones = 4,
    /// The source sends batches that cannot be stored.
    Unreadable = 5,
}

/// A topic that a mirror has created. The entry outlives the topic, so that its id is never used again: an absent broker
/// may still hold its folders.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MirroredTopic {
    pub id: Uuid,
    /// Its name on both sides.
    pub name: String,
    /// Name of its mirror; once the topic has left that, it is empty or [begins with `~`](crate::decide::mirrors::removal).
    pub mirror: String,
    /// Its id at the source; zero if the source has no topic ids.
    pub source_id: Uuid,
    pub state: MirrorState,
    /// Since when, in milliseconds since 1970.
    pub since_ms: i64,
    /// What an operator must know about the state; may be empty.
    pub reason: String,
    /// As it was last seen. Not known below level 10.
    pub at_source: Durability,
}

/// How well the records of a topic are protected. 0 stands for unknown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Durability {
    /// The replication factor.
    pub replicas: usize,
    /// The replicas that must have a record before it is acknowledged; at most all.
    pub min_isr: usize,
}

/// Something that a mirror copies and that belongs to no topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Setting {
    Quota(Entity, QuotaKind),
    /// A group, and the name of one of its settings.
    OfGroup(String, String),
}

/// What the leaders of a mirrored partition must remember for their successors.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MirroredPartition {
    /// A time at which the copy had all records of the source; `None` during the first copy. It is renewed only for
    /// compacted topics.
    pub complete_ms: Option<i64>,
    /// When the first copy of a compacted topic got its first record.
    pub began_ms: Option<i64>,
    /// Offsets that the source deleted before they were copied, ascending.
    pub lost: Vec<Range<i64>>,
    /// A replica may have begun its log anew at offsets up to this one, so no own record may get a lower one.
    pub skipped_to: i64,
    /// Whether the leader may cut off what the source no longer has.
    pub may_truncate: bool,
    /// Once promoted: the first leader epoch in which this cluster wrote.
    pub first_own_epoch: Option<LeaderEpoch>,
    /// Once promoted: the offset from which the source's records are not here. A failover notes it a moment later.
    pub source_end: Option<i64>,
}

/// End offsets at which the committed transactions agree with the copied offsets of groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsistentPoint {
    /// By topic id here and partition.
    pub ends: BTreeMap<Uuid, Vec<i64>>,
    /// Whether a failover to this point is under way. The topics are paused meanwhile.
    pub is_chosen: bool,
}

impl ConsistentPoint {
    /// The end of a partition. One that the source has created later was empty.
    pub fn end(&self, topic: Uuid, index: i32) -> i64 {
        self.ends.get(&topic).and_then(|ends| ends.get(index as usize)).copied().unwrap_or(0)
    }
}

/// Everything about mirrors in an [`Image`].
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Mirrors {
    pub(crate) mirrors: OrdMap<Arc<str>, Arc<Mirror>>,
    pub(crate) topics: OrdMap<[u8; 16], Arc<MirroredTopic>>,
    pub(crate) partitions: OrdMap<([u8; 16], i32), Arc<MirroredPartition>>,
    pub(crate) shared_ids_below: Option<i64>,
    pub(crate) acls: OrdMap<String, OrdSet<Acl>>,
    pub(crate) settings: OrdMap<(String, Setting), String>,
    pub(crate) points: OrdMap<String, Arc<ConsistentPoint>>,
}

impl Mirrors {
    /// All mirrors, in the order of their names.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Mirror>> {
        self.mirrors.values()
    }

    /// The mirror with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<Mirror>> {
        self.mirrors.get(name)
    }

    /// The entries that a mirror removes when its source does.
    pub fn copied_acls(&self, mirror: &str) -> impl Iterator<Item = &Acl> {
        let older = self.get(mirror).into_iter().flat_map(|it| &it.copied_acls);
        older.chain(self.acls.get(mirror).into_iter().flatten())
    }

    /// The values that a mirror has last seen at its source.
    pub fn source_settings(&self, mirror: &str) -> BTreeMap<Setting, String> {
        let own = self.settings.iter().filter(|((name, _), _)| name == mirror);
        own.map(|((_, setting), value)| (setting.clone(), value.clone())).collect()
    }

    /// The point that belongs to the offsets which a mirror has stored last.
    pub fn point(&self, mirror: &str) -> Option<&Arc<ConsistentPoint>> {
        self.points.get(mirror)
    }

    /// Whether a mirror has ever created a topic.
    pub fn has_topics(&self) -> bool {
        !self.topics.is_empty()
    }

    /// Whether both have the same topics in the same states.
    pub fn has_topics_of(&self, other: &Self) -> bool {
        self.topics == other.topics
    }

    /// The entry of a topic that a mirror has created, also if it is promoted or deleted.
    pub fn topic(&self, id: Uuid) -> Option<&Arc<MirroredTopic>> {
        self.topics.get(&id.0)
    }

    /// The entry of a topic that is not promoted.
    pub fn unpromoted(&self, id: Uuid) -> Option<&Arc<MirroredTopic>> {
        self.topic(id).filter(|topic| topic.state != MirrorState::Promoted)
    }

    /// The entries of a mirror, also those of topics that were deleted here.
    pub fn topics_of<'a>(&'a self, mirror: &'a str) -> impl Iterator<Item = &'a Arc<MirroredTopic>> {
        self.topics.values().filter(move |topic| topic.mirror == mirror)
    }

    /// What is noted about a partition.
    pub fn partition(&self, topic: Uuid, index: i32) -> Arc<MirroredPartition> {
        self.partitions.get(&(topic.0, index)).cloned().unwrap_or_default()
    }

    /// The producer ids below this one were given out before the first mirror or skip. A source may have them too.
    pub fn shared_ids_below(&self) -> i64 {
        self.shared_ids_below.unwrap_or(0)
    }

    /// The mirror that would copy a topic of this name from its source.
    pub fn expecting(&self, topic: &str) -> Option<&Arc<Mirror>> {
        self.all().find(|mirror| mirror.state != MirrorState::Promoted && mirror.copies_topic(topic))
    }
}

impl Image {
    /// The mirrors and their topics.
    pub fn mirrors(&self) -> &Mirrors {
        &self.mirrors
    }

    /// The topics of a mirror that exist, each with its entry.
    pub fn mirrored_topics<'a>(
        &'a self,
        mirror: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<MirroredTopic>, &'a Topic)> {
        self.mirrors.topics_of(mirror).filter_map(|entry| Some((entry, self.topic_by_id(entry.id)?)))
    }
}

impl Mirror {
    /// Whether a topic of the source is copied. The brokers' own topics never are.
    pub fn copies_topic(&self, name: &str) -> bool {
        !names::is_internal(name) && self.topics.matches(name)
    }
}

impl MirroredTopic {
    /// Whether a topic of the source with its name and with this id is known to be another one.
    pub fn is_replaced_by(&self, id: Uuid) -> bool {
        ![id, self.source_id].contains(&Uuid::ZERO) && id != self.source_id
    }
}

impl fmt::Debug for ClientSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}

impl NameFilter {
    /// Whether it selects `name`.
    pub fn matches(&self, name: &str) -> bool {
        let fits = |pattern: &String| Self::fits(pattern, name);
        self.included.iter().any(fits) && !self.excluded.iter().any(fits)
    }

    /// Whether one pattern matches the whole of `name`.
    pub fn fits(pattern: &str, name: &str) -> bool {
        let mut parts = pattern.split('*');
        let Some(rest) = parts.next().and_then(|first| name.strip_prefix(first)) else { return false };
        let Some(last) = parts.next_back() else { return rest.is_empty() };
        let after = parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1));
        after.is_some_and(|rest| rest.ends_with(last))
    }
}

impl MirrorState {
    /// Its name for operators.
    pub fn name(self) -> &'static str {
        match self {
            Self::Mirroring => "mirroring",
            Self::Paused => "paused",
            Self::Failed(_) => "failed",
            Self::Promoting { .. } => "promoting",
            Self::Promoted => "promoted",
        }
    }

    /// Whether leaders fetch from the source.
    pub fn is_copying(self) -> bool {
        matches!(self, Self::Mirroring | Self::Promoting { .. })
    }
}

impl MirrorFault {
    pub(crate) fn from_code(code: i32) -> Option<Self> {
        let all = [Self::Truncated, Self::Replaced, Self::Deleted, Self::MissedTombstones, Self::Unreadable];
        all.into_iter().find(|fault| *fault as i32 == code)
    }

    /// The commands that end it.
    pub fn remedy(self, mirror: &str, topic: &str) -> String {
        let command = |verb: &str| format!("`milena mirror {verb} {mirror} --topics {topic}`");
        let (resync, keep) =
            (command("resync"), format!("{} keeps this copy as an ordinary topic", command("failover")));
        match self {
            Self::Truncated => format!("{resync} cuts these records off and goes on; {keep}"),
            Self::Replaced | Self::Unreadable => {
                format!("{resync} deletes this copy and begins anew; {keep}")
            }
            Self::Deleted => format!("`milena topic delete {topic}` deletes this copy; {keep}"),
            Self::MissedTombstones => format!(
                "{resync} deletes this copy and begins anew; `milena mirror resume {mirror} --topics {topic} --accept-loss` goes on"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn star_stands_for_any_text() {
        for (pattern, name, want) in [
            ("orders", "orders", true),
            ("orders", "orders2", false),
            ("*", "", true),
            ("orders*", "orders.eu", true),
            ("*.eu", "orders.eu", true),
            ("a*a", "a", false),
            ("a*b*c", "a-c-b", false),
            ("a*b*c", "a-b-b-c", true),
            (".*", "orders", false),
        ] {
            assert_eq!(NameFilter::fits(pattern, name), want, "{pattern} {name}");
        }
    }

    #[test]
    fn client_settings_show_no_value() {
        let settings = ClientSettings([("ssl.key.password".to_owned(), "swordfish".to_owned())].into());
        assert_eq!(format!("{settings:?}"), r#"["ssl.key.password"]"#);
    }
}
