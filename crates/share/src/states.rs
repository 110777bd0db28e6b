//! The replicated state of the Raft group `share`: the progress of every share partition.

use std::collections::BTreeMap;

use bytes::Bytes;
use milena_bug_switches::{Bug, is_on};
use milena_levels::{NotWhole, whole};
use milena_state_machine::{Changes, Replicated};
use prost::Message;

use crate::message::{
    Answer, Command, Locks, Page, PartitionState, Progress, Remove, TakeOver, TakenOver, Write,
};
use crate::{SharePartitionId, Window};

/// The progress of all share partitions. It depends only on the log.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ShareStates {
    partitions: BTreeMap<SharePartitionId, PartitionState>,
    /// The encoded pages of each schedule, by base offset.
    schedules: BTreeMap<SharePartitionId, BTreeMap<i64, Bytes>>,
}

/// A stored pair is not what this crate wrote.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum UnreadableState {
    /// It names no share partition.
    #[error("unknown key {0:?}")]
    Key(Vec<u8>),
    /// Its value does not decode.
    #[error("a value does not decode: {0}")]
    Value(#[from] NotWhole),
}

impl ShareStates {
    /// Applies the committed command at log position `index`. A command that does not fit the state changes nothing.
    pub fn apply(&mut self, index: u64, command: &Command, changes: &mut Changes) -> Answer {
        let written = command.writes.iter().map(|it| self.write(it, changes).is_some()).collect();
        let taken_over =
            command.take_overs.iter().map(|it| TakenOver { state: self.take_over(index, it, changes) });
        let answer = Answer { written, taken_over: taken_over.collect() };
        command.removes.iter().for_each(|it| self.remove(it, changes));
        answer
    }

    /// The state of one share partition.
    pub fn get(&self, id: &SharePartitionId) -> Option<&PartitionState> {
        self.partitions.get(id)
    }

    /// The schedule of one share partition. The pages are decoded as they are taken.
    pub fn pages(&self, id: &SharePartitionId) -> impl Iterator<Item = Page> + use<> {
        let pages = self.schedules.get(id).cloned().unwrap_or_default();
        pages.into_values().map(|it| Page::decode(it).expect("`put_page` has encoded it"))
    }

    /// The states of all.
    pub fn iter(&self) -> impl Iterator<Item = (&SharePartitionId, &PartitionState)> {
        self.partitions.iter()
    }

    /// `None` if the writer is fenced. A write that is repeated, or overtaken by a later one, succeeds without effect.
    fn write(&mut self, write: &Write, changes: &mut Changes) -> Option<()> {
        let id = SharePartitionId::from_message(&write.key)?;
        let state = self
            .partitions
            .get(&id)
            .filter(|it| it.owner == write.owner || is_on(Bug::AcceptWriteOfDeposedLeader))?;
        if state.version < write.version || is_on(Bug::ApplyLateShareWrite) {
            let (progress, seen_in_epoch) = (write.progress.clone(), Some(state.leader_epoch));
            let state = PartitionState { version: write.version, progress, seen_in_epoch, ..*state };
            write.pages.iter().for_each(|page| self.put_page(&id, page, changes));
            self.replay((id, Some(state)), changes);
        }
        Some(())
    }

    fn take_over(&mut self, index: u64, it: &TakeOver, changes: &mut Changes) -> Option<PartitionState> {
        let id = SharePartitionId::from_message(&it.key)?;
        let before = match self.partitions.get(&id) {
            Some(state) if it.leader_epoch < state.leader_epoch || it.state_epoch < state.state_epoch => {
                return None;
            }
            Some(state) if it.state_epoch == state.state_epoch => state.clone(),
            _ => PartitionState {
                state_epoch: it.state_epoch,
                progress: Some(Progress::at(it.start_offset?)),
                seen_in_epoch: (!it.is_chosen_by_operator).then_some(it.leader_epoch),
                ..PartitionState::default()
            },
        };
        let state = PartitionState { leader_epoch: it.leader_epoch, owner: index, version: 0, ..before };
        self.replay((id, Some(state.clone())), changes);
        Some(state)
    }

    fn remove(&mut self, remove: &Remove, changes: &mut Changes) {
        let is_meant =
            |id: &_| self.partitions.get(id).is_some_and(|it| it.state_epoch <= remove.state_epoch);
        if let Some(id) = SharePartitionId::from_message(&remove.key).filter(is_meant) {
            self.replay((id, None), changes);
        }
    }

    fn put_page(&mut self, id: &SharePartitionId, page: &Page, changes: &mut Changes) {
        let value = (!page.offset_deltas.is_empty()).then(|| Bytes::from(page.encode_to_vec()));
        changes.set(id.to_stored_page(page.base_offset), || value.clone());
        let pages = self.schedules.entry(id.clone()).or_default();
        match value {
            Some(value) => pages.insert(page.base_offset, value),
            None => pages.remove(&page.base_offset),
        };
        if pages.is_empty() {
            self.schedules.remove(id);
        }
    }
}

impl Replicated for ShareStates {
    type Record = (SharePartitionId, Option<PartitionState>);
    type Error = UnreadableState;

    fn replay(&mut self, (id, state): Self::Record, changes: &mut Changes) {
        changes.set(id.to_stored(), || state.as_ref().map(|it| it.encode_to_vec().into()));
        // An operator has moved the start, or the state is removed.
        if state.as_ref().is_none_or(|it| it.delayed() == 0) {
            let pages = self.schedules.remove(&id).unwrap_or_default();
            pages.into_keys().for_each(|base| changes.set(id.to_stored_page(base), || None));
        }
        match state {
            Some(state) => self.partitions.insert(id, state),
            None => self.partitions.remove(&id),
        };
    }

    fn read(key: &[u8], value: Bytes) -> Result<Vec<Self::Record>, UnreadableState> {
        let id = SharePartitionId::from_stored(key).ok_or_else(|| UnreadableState::Key(key.to_vec()))?;
        Ok(vec![(id, Some(whole(value)?))])
    }

    /// Pages are stored beside the records.
    fn replay_stored(
        &mut self,
        pairs: impl IntoIterator<Item = (Bytes, Bytes)>,
    ) -> Result<(), UnreadableState> {
        let (mut first_error, changes) = (Ok(()), &mut Changes::ignored());
        for (key, value) in pairs {
            let replayed = match SharePartitionId::from_stored_page(&key) {
                Some(id) => whole(value).map(|page| self.put_page(&id, &page, changes)).map_err(Into::into),
                None => {
                    Self::read(&key, value).map(|it| it.into_iter().for_each(|it| self.replay(it, changes)))
                }
            };
            first_error = first_error.and(replayed);
        }
        first_error
    }
}

impl PartitionState {
    /// The number of records in its schedule.
    pub fn delayed(&self) -> u64 {
        self.progress.as_ref().map_or(0, |it| it.delayed)
    }

    /// `None` if its last writer has not stored locks.
    pub fn locks(&self) -> Option<&Locks> {
        self.progress.as_ref()?.locks.as_ref()
    }

    /// The stored window, without the schedule.
    pub fn window(&self) -> Window {
        self.progress.as_ref().map_or_else(|| Window::new(0), Window::from_progress)
    }
}

#[cfg(test)]
mod tests {
    use milena_wire::Uuid;

    use super::*;

    fn id() -> SharePartitionId {
        SharePartitionId { group: "g".into(), topic_id: Uuid([7; 16]), partition: 3 }
    }

    fn take_over(state_epoch: u64, leader_epoch: i32, start_offset: Option<i64>) -> Command {
        let key = id().to_message();
        let it = TakeOver { key, state_epoch, leader_epoch, start_offset, is_chosen_by_operator: false };
        Command { take_overs: vec![it], ..Command::default() }
    }

    fn write(owner: u64, version: u64, start_offset: i64) -> Command {
        let progress = Some(Progress::at(start_offset));
        Command {
            writes: vec![Write { key: id().to_message(), owner, version, progress, pages: Vec::new() }],
            ..Command::default()
        }
    }

    fn remove(state_epoch: u64) -> Command {
        Command { removes: vec![Remove { key: id().to_message(), state_epoch }], ..Command::default() }
    }

    #[test]
    fn only_the_newest_owner_writes_and_the_store_gives_the_same_state() {
        let (mut states, mut pairs) = (ShareStates::default(), BTreeMap::new());
        let steps = [
            (take_over(5, 1, None), false, None),
            (take_over(5, 1, Some(10)), true, Some(10)),
            (write(2, 2, 30), true, Some(30)),
            // Overtaken.
            (write(2, 1, 20), true, Some(30)),
            // The start offset counts only once.
            (take_over(5, 2, Some(99)), true, Some(30)),
            (write(2, 3, 40), false, Some(30)),
            (take_over(5, 1, Some(10)), false, Some(30)),
            (write(5, 1, 50), true, Some(50)),
            // An operator has moved the start offset back.
            (take_over(6, 2, Some(0)), true, Some(0)),
            (write(5, 2, 60), false, Some(0)),
            (take_over(5, 3, Some(10)), false, Some(0)),
            (remove(5), false, Some(0)),
            (remove(6), false, None),
            (write(9, 1, 70), false, None),
        ];
        for (index, (command, succeeds, start)) in (1..).zip(steps) {
            let mut changes = Changes::default();
            let answer = states.apply(index, &command, &mut changes);
            let has_succeeded =
                answer.written == [true] || answer.taken_over.iter().any(|it| it.state.is_some());
            assert_eq!(
                (has_succeeded, states.get(&id()).map(|it| it.window().start())),
                (succeeds, start),
                "{index}"
            );
            for (key, value) in changes.take() {
                match value {
                    Some(value) => pairs.insert(key, value),
                    None => pairs.remove(&key),
                };
            }
            let mut restored = ShareStates::default();
            restored.replay_stored(pairs.clone()).unwrap();
            assert_eq!(restored, states, "{index}");
        }
    }
}
