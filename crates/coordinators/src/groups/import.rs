//! The commands that bring the groups and transactions of an Apache Kafka into the Raft group `coordination`.
//!
//! They are applied before any coordinator runs. The last one closes the import for good, so that a command that was
//! delayed on its way cannot undo what clients have done since.

use bytes::Bytes;
use milena_group::{Groups, ImportCommand};
use milena_quorum::Changes;
use milena_state_machine::Replicated;
use milena_txn::{KEY_PREFIX, ProducerIdAndEpoch, Transactions};

/// First byte of such a command. No Protobuf tag begins with it.
pub(super) const IMPORT: u8 = 1;
/// Key of the pair that is stored once the import is closed.
pub(super) const CLOSED: &[u8] = b"i";

/// The bytes to propose for `command`.
pub fn encode_import(command: &ImportCommand) -> Bytes {
    [&[IMPORT][..], &command.encode()].concat().into()
}

/// Whether `bytes` are a command of an import that this release can apply.
pub fn is_import(bytes: &Bytes) -> bool {
    bytes.first() == Some(&IMPORT) && ReadImport::new(bytes).is_ok()
}

/// A command with all its pairs decoded.
pub(super) struct ReadImport {
    command: ImportCommand,
    groups: Vec<milena_group::Record>,
    transactions: Vec<milena_txn::Record>,
}

impl ReadImport {
    pub(super) fn new(bytes: &Bytes) -> Result<Self, String> {
        let command = ImportCommand::decode(bytes.slice(1..)).map_err(|error| error.to_string())?;
        let (mut groups, mut transactions) = (Vec::new(), Vec::new());
        for (key, value) in command.pairs() {
            match key.starts_with(KEY_PREFIX) {
                true => transactions.extend(Transactions::read(key, value).map_err(|it| it.to_string())?),
                false => groups.extend(Groups::read(key, value).map_err(|it| it.to_string())?),
            }
        }
        Ok(Self { command, groups, transactions })
    }

    /// Applies it at log position `index`. Returns whether it has closed the import.
    pub(super) fn apply(
        self,
        index: u64,
        groups: &mut Groups,
        transactions: &mut Transactions,
        changes: &mut Changes,
    ) -> bool {
        self.groups.into_iter().for_each(|record| groups.replay(record, changes));
        self.transactions.into_iter().for_each(|record| transactions.replay(record, changes));
        groups.import_share_groups(index, &self.command, changes);
        if !self.command.is_last() {
            return false;
        }
        // A transaction and its offsets may have come from different nodes.
        for (group, producer_id, epoch) in groups.pending_producers() {
            let producer = ProducerIdAndEpoch { producer_id, epoch };
            if let Some(commit) = transactions.adopt_pending(&group, producer, changes) {
                groups.settle([group.as_str()], producer_id, epoch, commit, changes);
            }
        }
        transactions.complete_imported(changes);
        changes.put(CLOSED, Bytes::new());
        true
    }
}
