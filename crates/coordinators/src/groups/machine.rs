//! The state machine of the Raft group `coordination`: consumer groups and transactions in one log.
//!
//! They share a log so that one entry decides a transaction and the offsets committed in it. A command that begins with
//! [`TRANSACTION`] is about transactions, one that begins with [`IMPORT`] about both; all others are about groups. The
//! keys of stored pairs show which of the two they belong to.

use std::sync::{Arc, RwLock};

use bytes::Bytes;
use milena_cluster::{Committed, unreadable};
use milena_group::Groups;
use milena_levels::LaterRelease;
use milena_quorum::{Changes, StateMachine, Unreadable};
use milena_txn::{Command, KEY_PREFIX, MarkersOutcome, Settled, Transactions};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;
use tracing::error;

use super::ChangedGroups;
use super::import::{CLOSED, IMPORT, ReadImport};
use crate::transactions::{Completions, DueMarkers};

/// First byte of a command about transactions. No Protobuf tag begins with it, so no command about groups does.
pub(crate) const TRANSACTION: u8 = 0;

/// Visiting this number of groups takes about a millisecond.
const MANY_GROUPS: usize = 10_000;

/// Result of applying a command.
pub enum Applied {
    /// A command about groups.
    Group(milena_group::Answer),
    /// A command about transactions.
    Transaction(Decided),
}

/// Result of a command about transactions.
pub struct Decided {
    /// Answer of the transaction state.
    pub(crate) answer: milena_txn::Answer,
    /// Answer of the group state, if the command commits offsets and the transaction state has accepted it.
    pub(crate) offsets: Option<Result<(), milena_group::Refusal>>,
}

/// The replicated state, and the notifications sent when it changes. Clones share the same state.
#[derive(Clone, Default)]
pub struct CoordinationState {
    /// The replicated state of all groups.
    pub groups: Arc<RwLock<Groups>>,
    /// The replicated state of all transactions.
    pub transactions: Arc<RwLock<Transactions>>,
    /// Transactions whose markers must be sent.
    pub due: Arc<DueMarkers>,
    /// Requests that wait for a transaction to complete.
    pub completions: Completions,
    /// Groups whose committed offsets have changed.
    pub moved: Arc<ChangedGroups>,
    /// Signals that a share group starts elsewhere, or that the Raft group `share` is further in its formation.
    pub share_starts: watch::Sender<()>,
}

/// Applies the log of the Raft group to [`CoordinationState`].
pub struct CoordinationMachine {
    state: CoordinationState,
    /// Has the level at which the cluster writes.
    metadata: Committed,
    /// The last command of an import has been applied.
    is_import_closed: bool,
}

/// A decoded command of either kind.
enum Read {
    Group(milena_group::Command),
    Import(ReadImport),
    Transaction {
        command: Command,
        /// The offsets, where the command commits some.
        offsets: Option<milena_group::Command>,
    },
}

impl Read {
    /// Decodes all of a command, so that none of it is applied if a part cannot be read.
    fn new(command: &Bytes) -> Result<Self, String> {
        let group =
            |bytes: &Bytes| milena_group::Command::decode(bytes.clone()).map_err(|error| error.to_string());
        if command.first() == Some(&IMPORT) {
            return ReadImport::new(command).map(Self::Import);
        }
        if command.first() != Some(&TRANSACTION) {
            return group(command).map(Self::Group);
        }
        let command = Command::decode(command.slice(1..)).map_err(|error| error.to_string())?;
        let offsets = match &command {
            Command::CommitOffsets(commit) => Some(group(&commit.group_command)?),
            _ => None,
        };
        Ok(Self::Transaction { command, offsets })
    }
}

impl CoordinationMachine {
    /// A state machine that keeps `state` up to date.
    pub fn new(state: CoordinationState, metadata: Committed) -> Self {
        Self { state, metadata, is_import_closed: false }
    }

    /// The error for something that a later release wrote.
    fn unreadable(&self, found: String) -> Unreadable {
        unreadable(LaterRelease { cluster: self.metadata.image().level(), found })
    }

    fn apply_transaction(
        &mut self,
        index: u64,
        command: &Command,
        offsets: Option<&milena_group::Command>,
        changes: &mut Changes,
    ) -> Applied {
        let applied = self.state.transactions.write().unwrap().apply(index, command, changes);
        // The same log entry decides whether the offsets are committed.
        if let Some(Settled { producer, groups: names, commit }) = &applied.settled {
            let mut groups = self.state.groups.write().unwrap();
            let names = names.iter().map(String::as_str);
            groups.settle(names, producer.producer_id, producer.epoch, *commit, changes);
        }
        let offsets = match (offsets, &applied.answer) {
            (Some(offsets), milena_txn::Answer::OffsetsAdmitted(Ok(()))) => {
                Some(self.store_offsets(index, offsets, changes))
            }
            _ => None,
        };
        self.signal(command, &applied.answer);
        Applied::Transaction(Decided { answer: applied.answer, offsets })
    }

    /// Stores the offsets of a commit that the transaction state has accepted.
    fn store_offsets(
        &mut self,
        index: u64,
        offsets: &milena_group::Command,
        changes: &mut Changes,
    ) -> Result<(), milena_group::Refusal> {
        match self.state.groups.write().unwrap().apply(index, offsets, changes) {
            milena_group::Answer::OffsetsPending(outcome) => outcome,
            other => {
                error!(index, ?other, "unexpected group command in a transactional offset commit");
                Err(milena_group::Refusal::CoordinatorNotAvailable)
            }
        }
    }

    /// Notifies the tasks that act on the change.
    fn signal(&self, command: &Command, answer: &milena_txn::Answer) {
        match command {
            Command::InitProducerId(milena_txn::InitProducerId { transactional_id, .. })
            | Command::EndTransaction(milena_txn::EndTransaction { transactional_id, .. })
            | Command::TimeOut(milena_txn::TimeOut { transactional_id, .. }) => {
                let is_due =
                    self.state.transactions.read().unwrap().markers_due_of(transactional_id).is_some();
                if is_due {
                    self.state.due.push(transactional_id);
                }
            }
            Command::MarkersWritten(it) => {
                if *answer == milena_txn::Answer::Markers(MarkersOutcome::Complete) {
                    self.state.completions.completed(&it.transactional_id);
                }
            }
            Command::DeleteTopics { .. } => self.state.completions.all_completed(),
            Command::AddPartitions(_)
            | Command::AddOffsets(_)
            | Command::CommitOffsets(_)
            | Command::Expire(_) => {}
        }
    }
}

/// Runs long work while another thread takes over the tasks of this one, which send the heartbeats of all Raft groups.
fn beside_raft<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

impl StateMachine for CoordinationMachine {
    type Answer = Applied;

    fn restore(&mut self, pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Result<(), Unreadable> {
        let mut of_transactions = Vec::new();
        let mut is_import_closed = false;
        let pairs = pairs.filter(|(key, _)| {
            is_import_closed |= key == CLOSED;
            key != CLOSED
        });
        let of_groups = pairs.filter_map(|pair| match pair.0.starts_with(KEY_PREFIX) {
            true => {
                of_transactions.push(pair);
                None
            }
            false => Some(pair),
        });
        // Continuing would lose committed offsets or transactions.
        let groups = Groups::restore(of_groups)
            .map_err(|error| self.unreadable(format!("stored consumer groups: {error}")))?;
        let transactions = Transactions::restore(of_transactions)
            .map_err(|error| self.unreadable(format!("stored transactions: {error}")))?;
        self.is_import_closed = is_import_closed;
        // The former state is freed without the lock.
        let _former = std::mem::replace(&mut *self.state.groups.write().unwrap(), groups);
        *self.state.transactions.write().unwrap() = transactions;
        self.state.moved.replaced();
        self.state.share_starts.send_replace(());
        Ok(())
    }

    fn apply(&mut self, index: u64, command: &Bytes, changes: &mut Changes) -> Result<Applied, Unreadable> {
        let read = Read::new(command).map_err(|error| {
            self.unreadable(format!("entry {index} of the log of groups and transactions: {error}"))
        })?;
        let unchanged = changes.as_slice().len();
        let answer = match read {
            Read::Group(command) => {
                let mut groups = self.state.groups.write().unwrap();
                let is_long = command.visits_all_groups() && groups.group_count() > MANY_GROUPS;
                let mut apply = || groups.apply(index, &command, changes);
                Applied::Group(if is_long { beside_raft(apply) } else { apply() })
            }
            Read::Import(part) => {
                if !self.is_import_closed {
                    let mut transactions = self.state.transactions.write().unwrap();
                    let mut groups = self.state.groups.write().unwrap();
                    self.is_import_closed = part.apply(index, &mut groups, &mut transactions, changes);
                }
                Applied::Group(milena_group::Answer::Noted)
            }
            Read::Transaction { command, offsets } => {
                self.apply_transaction(index, &command, offsets.as_ref(), changes)
            }
        };
        let changed = &changes.as_slice()[unchanged..];
        changed.iter().for_each(|(key, _)| self.state.moved.changed(key));
        if changed.iter().any(|(key, _)| milena_group::is_about_share_starts(key)) {
            self.state.share_starts.send_replace(());
        }
        Ok(answer)
    }

    fn applied(&mut self, _index: u64) {}
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use milena_group::{CommitInTransaction, OffsetToCommit, TopicId};
    use milena_txn::{CommitOffsets, EndTransaction, InitProducerId, Partitions, ProducerIdAndEpoch, State};

    use super::*;

    const PRODUCER: ProducerIdAndEpoch = ProducerIdAndEpoch { producer_id: 7, epoch: 0 };
    const TOPIC: TopicId = TopicId([1; 16]);

    /// A state machine with the pairs that its store holds.
    #[derive(Default)]
    struct TestMachine {
        state: CoordinationState,
        pairs: BTreeMap<Bytes, Bytes>,
        index: u64,
    }

    impl TestMachine {
        fn apply(&mut self, command: &Command) -> Decided {
            let mut bytes = vec![TRANSACTION];
            bytes.extend(command.encode());
            match self.apply_to(CoordinationMachine::new(self.state.clone(), Committed::new()), &bytes.into())
            {
                Applied::Transaction(decided) => decided,
                Applied::Group(_) => panic!("answer of a group to {command:?}"),
            }
        }

        fn apply_to(&mut self, mut machine: CoordinationMachine, bytes: &Bytes) -> Applied {
            self.index += 1;
            let mut changes = Changes::default();
            let applied = machine.apply(self.index, bytes, &mut changes).unwrap();
            for (key, value) in changes.take() {
                match value {
                    Some(value) => self.pairs.insert(key, value),
                    None => self.pairs.remove(&key),
                };
            }
            applied
        }

        fn restored(&self) -> CoordinationState {
            let state = CoordinationState::default();
            let mut pairs = self.pairs.clone().into_iter();
            CoordinationMachine::new(state.clone(), Committed::new()).restore(&mut pairs).unwrap();
            state
        }
    }

    fn init() -> Command {
        Command::InitProducerId(InitProducerId {
            transactional_id: "x".into(),
            now_ms: 1,
            timeout_ms: 60_000,
            expected: None,
            fresh_producer_id: PRODUCER.producer_id,
        })
    }

    fn commit_offset(offset: i64) -> Command {
        let commit = CommitInTransaction {
            group: "g".into(),
            member_id: String::new(),
            instance_id: None,
            generation: -1,
            producer_id: PRODUCER.producer_id,
            producer_epoch: PRODUCER.epoch,
            offsets: vec![OffsetToCommit {
                topic_id: TOPIC,
                topic: "t".into(),
                partition: 0,
                offset,
                leader_epoch: -1,
                metadata: String::new(),
            }],
        };
        let (command, _) = milena_group::Command::commit_in_transaction(commit, 2, 4096);
        Command::CommitOffsets(CommitOffsets {
            transactional_id: "x".into(),
            now_ms: 2,
            producer: PRODUCER,
            group: "g".into(),
            adds_group: true,
            group_command: command.encode().into(),
        })
    }

    fn end(commit: bool) -> Command {
        Command::EndTransaction(EndTransaction {
            transactional_id: "x".into(),
            now_ms: 3,
            producer: PRODUCER,
            commit,
            bumps: true,
            fresh_producer_id: None,
        })
    }

    fn offset(state: &CoordinationState) -> Option<i64> {
        state.groups.read().unwrap().offset("g", TOPIC, 0).map(|it| it.offset)
    }

    #[test]
    fn command_of_a_later_release_is_an_error_and_changes_nothing() {
        let mut machine = TestMachine::default();
        machine.apply(&init());
        let before = (
            machine.state.groups.read().unwrap().clone(),
            machine.state.transactions.read().unwrap().clone(),
        );
        let Command::CommitOffsets(mut commit) = commit_offset(42) else { unreachable!() };
        // Field 1000, as a later release may add it.
        let unknown = [0xc2, 0x3e, 0x00];
        commit.group_command = Bytes::copy_from_slice(&unknown);
        let of_groups = Bytes::copy_from_slice(&unknown);
        let of_transactions = [&[TRANSACTION][..], &unknown].concat().into();
        let in_both = [&[TRANSACTION][..], &Command::CommitOffsets(commit).encode()].concat().into();
        for command in [of_groups, of_transactions, in_both] {
            let mut changes = Changes::default();
            let mut later = CoordinationMachine::new(machine.state.clone(), Committed::new());
            let why = later.apply(9, &command, &mut changes).err().unwrap().0;
            assert!(why.starts_with("entry 9 of the log of groups and transactions: "), "{why}");
            assert!(why.contains("the cluster writes at level 1, "), "{why}");
            let after = (
                machine.state.groups.read().unwrap().clone(),
                machine.state.transactions.read().unwrap().clone(),
            );
            assert!(after == before && changes.as_slice().is_empty(), "{command:?}");
        }
    }

    #[test]
    fn offsets_of_a_transaction_are_settled_by_the_entry_that_decides_it() {
        for (commit, expected) in [(true, Some(42)), (false, None)] {
            let mut machine = TestMachine::default();
            machine.apply(&init());
            assert_eq!(machine.apply(&commit_offset(42)).offsets, Some(Ok(())));
            assert_eq!(offset(&machine.state), None);
            assert!(machine.state.groups.read().unwrap().has_pending("g", TOPIC, 0));
            machine.apply(&end(commit));
            assert_eq!(offset(&machine.state), expected, "commit={commit}");
            assert!(!machine.state.groups.read().unwrap().has_pending("g", TOPIC, 0));
        }
    }

    #[test]
    fn imported_offsets_follow_their_transaction_and_a_late_command_changes_nothing() {
        use milena_group::{ImportCommand, ImportedPartition};
        for (state, at_once, after_commit) in [
            (State::Ongoing, None, Some(42)),
            (State::PrepareCommit, Some(42), Some(42)),
            (State::PrepareAbort, None, None),
        ] {
            let transaction = milena_txn::ImportedTransaction {
                producer: PRODUCER,
                previous_producer_id: None,
                next_producer_id: None,
                state,
                version: milena_txn::TransactionVersion::V0,
                partitions: Partitions::default(),
                timeout_ms: 60_000,
                start_time_ms: Some(1),
                update_time_ms: 1,
            };
            let committed = milena_group::Committed {
                offset: 42,
                leader_epoch: -1,
                metadata: String::new(),
                commit_time_ms: 1,
                expire_time_ms: None,
                is_start: false,
            };
            let (mut part, (key, value)) = (ImportCommand::default(), transaction.into_pair("x"));
            part.add_pair(key, value);
            part.add_classic_group("g", None, 0, 1);
            let of = ImportedPartition { topic_id: TOPIC, topic: "t", partition: 0 };
            part.add_pending_offset("g", of, &committed, (PRODUCER.producer_id, PRODUCER.epoch), 0);
            let mut test = TestMachine::default();
            // Restored before each command, as after a restart.
            let import = |test: &mut TestMachine, command| {
                let mut machine = CoordinationMachine::new(test.state.clone(), Committed::new());
                machine.restore(&mut test.pairs.clone().into_iter()).unwrap();
                test.apply_to(machine, &crate::groups::encode_import(command));
            };
            let last = ImportCommand::last();
            [&part, &part, &last].into_iter().for_each(|command| import(&mut test, command));
            assert_eq!(offset(&test.state), at_once, "{state:?}");
            test.apply(&end(true));
            import(&mut test, &part);
            assert_eq!(offset(&test.state), after_commit, "{state:?}");
            assert!(!test.state.groups.read().unwrap().has_pending("g", TOPIC, 0), "{state:?}");
        }
    }

    #[test]
    fn offsets_of_a_fenced_producer_reach_no_group() {
        let mut machine = TestMachine::default();
        machine.apply(&init());
        // The same transactional id again: its epoch is now 1.
        machine.apply(&init());
        let decided = machine.apply(&commit_offset(42));
        let refused = milena_txn::Answer::OffsetsAdmitted(Err(milena_txn::Refusal::ProducerFenced));
        assert_eq!((decided.answer, decided.offsets), (refused, None));
        assert!(!machine.state.groups.read().unwrap().contains("g"));
    }

    #[test]
    fn both_machines_come_back_from_the_same_pairs() {
        let mut machine = TestMachine::default();
        machine.apply(&init());
        machine.apply(&commit_offset(42));
        let restored = machine.restored();
        assert!(restored.groups.read().unwrap().has_pending("g", TOPIC, 0));
        assert_eq!(*restored.transactions.read().unwrap(), *machine.state.transactions.read().unwrap());
        machine.apply(&end(true));
        assert_eq!(offset(&machine.restored()), Some(42));
        let state =
            |state: CoordinationState| state.transactions.read().unwrap().find("x").map(|it| it.state());
        assert_eq!(state(machine.restored()), Some(State::CompleteCommit));
    }

    #[tokio::test]
    async fn a_decision_with_partitions_makes_markers_due() {
        let mut machine = TestMachine::default();
        machine.state.due.open();
        machine.apply(&init());
        let partitions: Partitions = [(milena_txn::TopicId([1; 16]), "t", 0)].into_iter().collect();
        machine.apply(&Command::AddPartitions(milena_txn::AddPartitions {
            transactional_id: "x".into(),
            now_ms: 2,
            producer: PRODUCER,
            partitions,
        }));
        machine.apply(&end(true));
        assert_eq!(machine.state.due.take().await, ["x".to_owned()].into());
    }
}
