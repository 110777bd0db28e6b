//! Notes by which the nodes agree on the import of an Apache Kafka; crate `import` gives them their meaning. The
//! notes of [`crate::decide::founding`] and [`crate::decide::lost_ends`] have the same form, because [`Record`] cannot get
//! another variant. Stored as `i/` and the note's key.

use bytes::Bytes;
use milena_levels::{Ability, Level};
use milena_state_machine::Changes;

use super::{Kind, Record};
use crate::Image;
use crate::stored::{DecodeError, proto, text};

/// Key of the note that exists from the first command of an import until every broker has taken up its partitions.
pub const IMPORT_STAGE: &str = "stage";
/// Key of the note that stays after an import, with [`Image::imported_coordinator_epoch`].
pub const IMPORTED_COORDINATOR_EPOCH: &str = "coordinator.epoch";

/// The keys of the notes about the founding begin with this.
pub(crate) const FOUNDING: &str = "founding";
/// The keys of the notes about logs that have lost their ends begin with this.
pub(crate) const LOST_END: &str = "lost-end.";
/// The keys of the notes about restored topics that have replaced others begin with this.
pub(crate) const REPLACEMENT: &str = "replacement.";

/// A note was set or removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportNoteSet {
    /// Which.
    pub key: String,
    /// Its text; `None` removes it.
    pub value: Option<String>,
}

impl Kind for ImportNoteSet {
    type Message = proto::ImportNoteSet;

    fn ability(&self) -> Option<Ability> {
        Some(Ability::Import)
    }

    fn level(&self) -> Level {
        match &self.key {
            key if key.starts_with(FOUNDING) => Level::FOUNDINGS,
            key if key.starts_with(LOST_END) => Level::JOURNALS,
            key if key.starts_with(REPLACEMENT) => Level::RESTORES,
            _ => Ability::Import.level(),
        }
    }

    fn to_message(&self) -> proto::ImportNoteSet {
        proto::ImportNoteSet { key: self.key.clone(), value: self.value.clone() }
    }

    fn from_message(it: proto::ImportNoteSet) -> Result<Self, DecodeError> {
        Ok(Self { key: it.key, value: it.value })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        match &self.value {
            Some(value) => image.import_notes.insert(self.key.as_str().into(), value.as_str().into()),
            None => image.import_notes.remove(self.key.as_str()),
        };
        changes.set([b"i/", self.key.as_bytes()].concat(), || self.value.clone().map(Bytes::from));
    }
}

impl Image {
    /// Whether an import has begun and not ended. Until it ends, only the replicas that it has chosen are elected.
    pub fn is_importing(&self) -> bool {
        self.import_notes.contains_key(IMPORT_STAGE)
    }

    /// The highest epoch of a transaction coordinator of the imported cluster; 0 without an import. Partitions refuse
    /// markers with a lower one than they have seen, so this cluster's epochs count from here.
    pub fn imported_coordinator_epoch(&self) -> i32 {
        self.import_note(IMPORTED_COORDINATOR_EPOCH).and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    /// The text of a note.
    pub fn import_note(&self, key: &str) -> Option<&str> {
        self.import_notes.get(key).map(|value| &**value)
    }

    /// All notes of an import, in the order of their keys.
    pub fn import_notes(&self) -> impl Iterator<Item = (&str, &str)> {
        let notes = self.import_notes.iter().map(|(key, value)| (&**key, &**value));
        notes.filter(|(key, _)| ![FOUNDING, LOST_END, REPLACEMENT].iter().any(|it| key.starts_with(it)))
    }
}

pub(super) fn read(key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![ImportNoteSet { key: text(key)?, value: Some(text(value)?) }.into()])
}
