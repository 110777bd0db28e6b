//! Small facts that are stored as a key and a text, under `i/` and that key. Only this file knows the texts.

use bytes::Bytes;
use milena_levels::Level;
use milena_records::{LeaderEpoch, Offset};
use milena_security::Principal;
use milena_state_machine::{Changes, Founding};
use milena_wire::Uuid;

use super::{Kind, Record};
use crate::decide::lost_ends::LostEnd;
use crate::decide::replacements::Replacement;
use crate::stored::{DecodeError, proto, text};
use crate::{BrokerId, Image};

/// Key of the note that exists from the first command of an import until every broker has taken up its partitions.
pub const IMPORT_STAGE: &str = "stage";

const IMPORTED_EPOCH: &str = "coordinator.epoch";
const FOUNDING: &str = "founding";
const LATE_FOUNDER: &str = "founding.late.";
const FIRST_USER: &str = "first-user";
const LOST_END: &str = "lost-end.";
const REPLACEMENT: &str = "replacement.";

/// A note was set or removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NoteSet {
    /// The nodes agree on the import of an Apache Kafka by these; crate `import` gives them their meaning.
    Import {
        key: String,
        value: Option<String>,
    },
    /// See [`Image::imported_coordinator_epoch`]. It stays after the import.
    ImportedCoordinatorEpoch(i32),
    /// The identity of the cluster's history.
    Founding(Founding),
    /// Whether the cluster was founded without this voter, which has not come since.
    LateFounder {
        id: BrokerId,
        is_awaited: bool,
    },
    /// The name of the administrator that the cluster has created by itself.
    FirstUser(String),
    LostEnd(LostEnd),
    LostEndHandled {
        topic: Uuid,
        index: i32,
    },
    Replacement(Replacement),
    ReplacementHandled {
        topic: Uuid,
    },
}

impl NoteSet {
    fn key(&self) -> String {
        match self {
            Self::Import { key, .. } => key.clone(),
            Self::ImportedCoordinatorEpoch(_) => IMPORTED_EPOCH.to_owned(),
            Self::Founding(_) => FOUNDING.to_owned(),
            Self::FirstUser(_) => FIRST_USER.to_owned(),
            Self::LateFounder { id, .. } => format!("{LATE_FOUNDER}{id}"),
            Self::LostEnd(LostEnd { topic, index, .. }) | Self::LostEndHandled { topic, index } => {
                format!("{LOST_END}{topic}.{index}")
            }
            Self::Replacement(Replacement { topic, .. }) | Self::ReplacementHandled { topic } => {
                format!("{REPLACEMENT}{topic}")
            }
        }
    }

    /// `None` removes the note.
    fn value(&self) -> Option<String> {
        match self {
            Self::Import { value, .. } => value.clone(),
            Self::ImportedCoordinatorEpoch(epoch) => Some(epoch.to_string()),
            Self::Founding(founding) => Some(founding.to_string()),
            Self::FirstUser(name) => Some(name.clone()),
            Self::LateFounder { is_awaited, .. } => is_awaited.then(String::new),
            Self::LostEnd(it) => Some(format!("{} {}", it.leader_epoch.0, it.end.0)),
            Self::Replacement(it) => {
                let bounds = it.bounds.iter().map(|(start, end)| format!(" {start}:{end}"));
                Some(format!("{}{}", it.replaced, String::from_iter(bounds)))
            }
            Self::LostEndHandled { .. } | Self::ReplacementHandled { .. } => None,
        }
    }

    fn parse(key: &str, value: Option<&str>) -> Option<Self> {
        Some(if key == FOUNDING {
            Self::Founding(value?.parse().ok()?)
        } else if key == FIRST_USER {
            Self::FirstUser(value?.to_owned())
        } else if key == IMPORTED_EPOCH {
            Self::ImportedCoordinatorEpoch(value?.parse().ok()?)
        } else if let Some(id) = key.strip_prefix(LATE_FOUNDER) {
            Self::LateFounder { id: BrokerId(id.parse().ok()?), is_awaited: value.is_some() }
        } else if let Some(partition) = key.strip_prefix(LOST_END) {
            let (topic, index) = pair(partition, '.')?;
            let Some(value) = value else { return Some(Self::LostEndHandled { topic, index }) };
            let (epoch, end) = pair(value, ' ')?;
            Self::LostEnd(LostEnd { topic, index, leader_epoch: LeaderEpoch(epoch), end: Offset(end) })
        } else if let Some(topic) = key.strip_prefix(REPLACEMENT) {
            let topic = topic.parse().ok()?;
            let Some(value) = value else { return Some(Self::ReplacementHandled { topic }) };
            let mut words = value.split(' ');
            let replaced = words.next()?.parse().ok()?;
            let bounds = words.map(|word| pair(word, ':')).collect::<Option<_>>()?;
            Self::Replacement(Replacement { topic, replaced, bounds })
        } else {
            Self::Import { key: key.to_owned(), value: value.map(str::to_owned) }
        })
    }
}

fn pair<A: std::str::FromStr, B: std::str::FromStr>(text: &str, separator: char) -> Option<(A, B)> {
    let (first, second) = text.split_once(separator)?;
    first.parse().ok().zip(second.parse().ok())
}

impl Kind for NoteSet {
    type Message = proto::ImportNoteSet;

    fn level(&self) -> Level {
        if matches!(self, Self::FirstUser(_)) { Level::DURABLE } else { Level::FIRST }
    }

    fn to_message(&self) -> proto::ImportNoteSet {
        proto::ImportNoteSet { key: self.key(), value: self.value() }
    }

    fn from_message(it: proto::ImportNoteSet) -> Result<Self, DecodeError> {
        Self::parse(&it.key, it.value.as_deref()).ok_or(DecodeError::Missing("note"))
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        match self.clone() {
            Self::Import { key, value: Some(value) } => {
                _ = image.import_notes.insert(key.into(), value.into())
            }
            Self::Import { key, value: None } => _ = image.import_notes.remove(key.as_str()),
            Self::ImportedCoordinatorEpoch(epoch) => image.imported_coordinator_epoch = Some(epoch),
            Self::Founding(founding) => image.founding = Some(founding),
            Self::FirstUser(name) => image.acls.set_first_user(&Principal::user(&name)),
            Self::LateFounder { id, is_awaited: true } => _ = image.late_founders.insert(id),
            Self::LateFounder { id, is_awaited: false } => _ = image.late_founders.remove(&id),
            Self::LostEnd(it) => _ = image.lost_ends.insert((it.topic, it.index), it),
            Self::LostEndHandled { topic, index } => _ = image.lost_ends.remove(&(topic, index)),
            Self::Replacement(it) => _ = image.replacements.insert(it.topic, it),
            Self::ReplacementHandled { topic } => _ = image.replacements.remove(&topic),
        }
        changes.set([b"i/", self.key().as_bytes()].concat(), || self.value().map(Bytes::from));
    }
}

impl Image {
    /// Whether an import has begun and not ended. Until it ends, only the replicas that it has chosen are elected.
    pub fn is_importing(&self) -> bool {
        self.import_notes.contains_key(IMPORT_STAGE)
    }

    /// The highest epoch of a transaction coordinator of the imported cluster; `None` without an import. Partitions refuse
    /// markers with a lower one than they have seen, so this cluster's epochs count from here.
    pub fn imported_coordinator_epoch(&self) -> Option<i32> {
        self.imported_coordinator_epoch
    }

    /// The epoch that the markers of a transaction coordinator carry: its Raft `term`, counted from the imported epoch.
    pub fn coordinator_epoch(&self, term: u64) -> i32 {
        i32::try_from(term).unwrap_or(i32::MAX).saturating_add(self.imported_coordinator_epoch.unwrap_or(0))
    }

    pub fn import_note(&self, key: &str) -> Option<&str> {
        self.import_notes.get(key).map(|value| &**value)
    }

    /// All notes of an import, in the order of their keys.
    pub fn import_notes(&self) -> impl Iterator<Item = (&str, &str)> {
        self.import_notes.iter().map(|(key, value)| (&**key, &**value))
    }
}

pub(super) fn read(key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![
        NoteSet::from_message(proto::ImportNoteSet { key: text(key)?, value: Some(text(value)?) })?.into(),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_of_release_0_12_are_read_and_written_unchanged() {
        let (id, topic) = ("AQEBAQEBAQEBAQEBAQEBAQ", Uuid([1; 16]));
        let lost = LostEnd { topic, index: 2, leader_epoch: LeaderEpoch(3), end: Offset(40) };
        let replaced = |bounds| NoteSet::Replacement(Replacement { topic, replaced: topic, bounds });
        let founding = Founding::new(7).continued(8);
        for (key, value, want) in [
            ("founding".to_owned(), Some(founding.to_string()), NoteSet::Founding(founding)),
            (
                "founding.late.3".into(),
                Some("".into()),
                NoteSet::LateFounder { id: BrokerId(3), is_awaited: true },
            ),
            ("founding.late.3".into(), None, NoteSet::LateFounder { id: BrokerId(3), is_awaited: false }),
            (format!("lost-end.{id}.2"), Some("3 40".into()), NoteSet::LostEnd(lost)),
            (format!("lost-end.{id}.2"), None, NoteSet::LostEndHandled { topic, index: 2 }),
            (format!("replacement.{id}"), Some(id.into()), replaced(vec![])),
            (format!("replacement.{id}"), Some(format!("{id} 0:5 2:9")), replaced(vec![(0, 5), (2, 9)])),
            (format!("replacement.{id}"), None, NoteSet::ReplacementHandled { topic }),
            ("coordinator.epoch".into(), Some("5".into()), NoteSet::ImportedCoordinatorEpoch(5)),
            ("stage".into(), None, NoteSet::Import { key: "stage".into(), value: None }),
        ] {
            let message = proto::ImportNoteSet { key, value };
            assert_eq!(want.to_message(), message);
            assert_eq!(NoteSet::from_message(message), Ok(want));
        }
    }
}
