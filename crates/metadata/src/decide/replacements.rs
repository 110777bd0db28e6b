//! Restored topics that take the name of a later topic. Clients commit by name, so a consumer's position in the replaced
//! topic would count for the restored one.
//!
//! The command that restores the topic also leaves a note. The group coordinator marks the groups, removes their members,
//! and then removes the note. Until then the topic takes no commit.

use milena_wire::Uuid;

use crate::decide::Decision;
use crate::deletion::Deletion;
use crate::records::NoteSet;
use crate::{Image, Record};

/// A restored topic whose name another topic has had since its deletion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replacement {
    /// Stored id of the restored topic.
    pub topic: Uuid,
    /// Stored id of the other one.
    pub replaced: Uuid,
    /// For each partition the start of the restored log and the end of the replaced one. Empty unless the restored topic has
    /// got the other one's records.
    pub bounds: Vec<(i64, i64)>,
}

impl Image {
    /// The replacements that the group coordinator has not handled yet.
    pub fn replacements(&self) -> impl Iterator<Item = Replacement> {
        self.replacements.values().cloned()
    }

    /// Whether the topic is one of those.
    pub fn is_replacing(&self, topic: Uuid) -> bool {
        self.replacements.contains_key(&topic)
    }
}

/// The note that belongs into the command of a restore. A later one in the same command overrides it.
pub fn note(topic: Uuid, replaced: Uuid, bounds: Vec<(i64, i64)>) -> Record {
    NoteSet::Replacement(Replacement { topic, replaced, bounds }).into()
}

/// The note for a restore as `name`, if another topic has had that name last. One that is no longer kept is known only
/// until a restart.
pub(super) fn note_for(image: &Image, restored: &Deletion, name: &str) -> Option<Record> {
    let kept = image.deletions().into_iter().rfind(|(it, _)| it.name == name).map(|it| it.0.id);
    let replaced =
        [kept, image.deleted_epochs.last_of(name)].into_iter().flatten().find(|it| *it != restored.id)?;
    Some(note(restored.id, replaced, Vec::new()))
}

/// Removes the note of a handled replacement, unless the topic was restored again.
pub fn forget(image: &Image, handled: &Replacement) -> Decision<()> {
    let is_unchanged = image.replacements.get(&handled.topic) == Some(handled);
    let record = is_unchanged.then(|| NoteSet::ReplacementHandled { topic: handled.topic }.into());
    Decision { records: Vec::from_iter(record), answer: () }
}
