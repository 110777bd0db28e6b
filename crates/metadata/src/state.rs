//! The replicated state: an image, changed by committed commands only.

use bytes::Bytes;
use milena_bug_switches::{Bug, is_on};
use milena_levels::LaterRelease;
use milena_state_machine::{Changes, Replicated};

use crate::stored::{DecodeError, number};
use crate::{Command, Image, Record};

/// The result of applying a committed command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Its records took effect.
    Applied,
    /// It was decided on another state and did nothing: decide again.
    Stale,
}

/// The cluster's state machine.
///
/// Replaying the commands, applying them live, and restoring the stored records give equal images.
#[derive(Debug, Clone, Default)]
pub struct State {
    image: Image,
}

/// The key of [`Image::index`]. Its value is eight bytes.
const INDEX: &[u8] = b"m/index";

/// A stored pair as it is read.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "there is one at a time")]
pub enum Stored {
    Record(Record),
    /// Index of the last command that changed the metadata.
    Index(u64),
}

impl Replicated for State {
    type Record = Stored;
    type Error = DecodeError;

    fn replay(&mut self, stored: Stored, changes: &mut Changes) {
        match stored {
            Stored::Record(record) => record.replay(&mut self.image, changes),
            Stored::Index(index) => {
                self.image.index = index;
                changes.put(INDEX, index.to_be_bytes().to_vec());
            }
        }
    }

    fn read(key: &[u8], value: Bytes) -> Result<Vec<Stored>, DecodeError> {
        if key == INDEX {
            return Ok(vec![Stored::Index(u64::from_be_bytes(number(&value)?))]);
        }
        Ok(Record::read(key, &value)?.into_iter().map(Stored::Record).collect())
    }
}

impl State {
    /// The metadata now.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Rebuilds the state from stored pairs, in ascending order of keys.
    ///
    /// # Errors
    /// If a pair cannot be read: a later release wrote it, and this one would lose it.
    pub fn restore(pairs: impl IntoIterator<Item = (Bytes, Bytes)>) -> Result<Self, LaterRelease> {
        let mut state = Self::default();
        let replayed = state.replay_stored(pairs);
        let cluster = state.image.level();
        match replayed {
            Err(error) => Err(LaterRelease { cluster, found: format!("stored cluster metadata: {error}") }),
            Ok(()) if !cluster.is_known() => Err(LaterRelease { cluster, found: String::new() }),
            Ok(()) => Ok(state),
        }
    }

    /// Applies the command at `index` of the log. A command decided on another state does nothing.
    ///
    /// # Errors
    /// If the command cannot be read, or raises the cluster to a level that this release does not know. Nothing has
    /// changed then. Nodes of a later release apply it, so this one must not continue without it.
    pub fn apply(
        &mut self,
        index: u64,
        command: &[u8],
        changes: &mut Changes,
    ) -> Result<Outcome, LaterRelease> {
        let command = Command::decode(command).map_err(|error| LaterRelease {
            cluster: self.image.level(),
            found: format!("entry {index} of the metadata log: {error}"),
        })?;
        if command.decided_at != self.image.index && !applies_although_stale(&command) {
            return Ok(Outcome::Stale);
        }
        if let Some(cluster) = command.raises_to().filter(|level| !level.is_known()) {
            return Err(LaterRelease { cluster, found: String::new() });
        }
        for mut record in command.records {
            record.committed(index);
            self.replay(Stored::Record(record), changes);
        }
        self.replay(Stored::Index(index), changes);
        Ok(Outcome::Applied)
    }
}

/// Whether a command takes effect although it was decided on another state. True only with an injected bug.
fn applies_although_stale(command: &Command) -> bool {
    is_on(Bug::ApplyStaleIsrChange) && command.records.iter().all(Record::is_of_partition)
}
