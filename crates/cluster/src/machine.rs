//! The state machine of the Raft group `cluster`.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hasher};
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use bytes::Bytes;
use milena_levels::LaterRelease;
use milena_metadata::{Image, Outcome, State};
use milena_quorum::{Changes, StateMachine, Unreadable};
use milena_server_common::events::commands::AppliedCommands;
use tokio::sync::watch;

/// How many effective commands are remembered, for proposers that did not get the answer.
const REMEMBERED: usize = 1_024;

/// The latest committed image, with notifications of newer ones.
#[derive(Clone)]
pub struct Committed {
    image: Arc<ArcSwap<Image>>,
    index: watch::Sender<u64>,
    /// Digests of the latest effective commands, with their indexes.
    effective: Arc<Mutex<VecDeque<(u64, u64)>>>,
    /// Commands that have not become events yet.
    pub applied_commands: Arc<AppliedCommands>,
}

impl Default for Committed {
    fn default() -> Self {
        Self::new()
    }
}

impl Committed {
    /// Starts with an empty image.
    pub fn new() -> Self {
        let image = Arc::new(ArcSwap::from_pointee(Image::default()));
        Self {
            image,
            index: watch::Sender::new(0),
            effective: Arc::default(),
            applied_commands: Arc::default(),
        }
    }

    pub fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }

    /// Reports the index of each newer image.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.index.subscribe()
    }

    /// The index at which exactly this command took effect, if it is still remembered.
    pub(crate) fn applied_at(&self, command: &[u8]) -> Option<u64> {
        let wanted = digest(command);
        let effective = self.effective.lock().unwrap();
        effective.iter().find(|(digest, _)| *digest == wanted).map(|(_, index)| *index)
    }

    fn remember(&self, command: &[u8], index: u64) {
        let mut effective = self.effective.lock().unwrap();
        if effective.len() == REMEMBERED {
            effective.pop_front();
        }
        effective.push_back((digest(command), index));
    }

    /// Makes `image` the current one, unless it has the same index.
    pub fn publish(&self, image: &Image) {
        if image.index() != *self.index.borrow() {
            self.image.store(Arc::new(image.clone()));
            self.index.send_replace(image.index());
        }
    }
}

/// A command begins with the index that it was decided at, so equal commands can only be close to each other.
fn digest(command: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(command);
    hasher.finish()
}

/// Applies the log of the Raft group to [`State`].
pub struct ClusterMachine {
    state: State,
    committed: Committed,
}

impl ClusterMachine {
    /// An empty state machine that publishes its images in `committed`.
    pub fn new(committed: Committed) -> Self {
        Self { state: State::default(), committed }
    }
}

impl StateMachine for ClusterMachine {
    type Answer = Outcome;

    fn restore(&mut self, pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Result<(), Unreadable> {
        // Continuing without some topics would delete their data.
        self.state = State::restore(pairs).map_err(unreadable)?;
        Ok(())
    }

    fn apply(&mut self, index: u64, command: &Bytes, changes: &mut Changes) -> Result<Outcome, Unreadable> {
        let commands = &self.committed.applied_commands;
        let before = commands.is_open().then(|| self.state.image().clone());
        let outcome = self.state.apply(index, command, changes).map_err(unreadable)?;
        if outcome == Outcome::Applied {
            self.committed.remember(command, index);
            if let Some(before) = before {
                commands.push(index, command, before);
            }
        }
        Ok(outcome)
    }

    fn applied(&mut self, _index: u64) {
        self.committed.publish(self.state.image());
    }
}

/// Stops the Raft group on this node, with the reason.
pub fn unreadable(later: LaterRelease) -> Unreadable {
    Unreadable(later.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use milena_metadata::records::ProducerIdsAllocated;
    use milena_metadata::{Command, Record};

    #[test]
    fn equal_decision_of_another_broker_is_another_command() {
        let committed = Committed::new();
        let mut machine = ClusterMachine::new(committed.clone());
        let decided = Command {
            decided_at: 0,
            records: vec![Record::ProducerIdsAllocated(ProducerIdsAllocated { next: 1000 })],
        };
        let (ours, theirs) = (decided.encode_as(1), decided.encode_as(2));
        let outcomes = [(3, &theirs), (4, &ours)]
            .map(|(index, command)| machine.apply(index, command, &mut Changes::default()).unwrap());
        assert_eq!(outcomes, [Outcome::Applied, Outcome::Stale]);
        assert_eq!((committed.applied_at(&theirs), committed.applied_at(&ours)), (Some(3), None));
    }
}
