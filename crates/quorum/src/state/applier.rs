//! Applies committed entries to the state machine; implements openraft's interface of the applied state.

use super::packed::Packer;
use super::snapshot::SnapshotFile;
use super::sum;
use super::writer::{AppliedBatch, StateWriter};
use crate::machine::{AnyAnswer, AnyMachine, Unreadable};
use crate::types::{LogId, Payload, Snapshot, SnapshotMeta, StoredMembership, Types};
use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use milena_host::thread::spawn_blocking;
use milena_state_machine::{Changes, GroupId};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use std::io;
use std::sync::{Arc, Mutex, OnceLock};
use thiserror::Error;
use tokio::sync::{oneshot, watch};

/// Entries after which a batch is closed, so that its proposers do not wait for later entries.
const BATCH_ENTRIES: usize = 1024;
/// As [`BATCH_ENTRIES`], for their changes.
const BATCH_CHANGES: usize = 1024;
/// Bytes of commands and changes after which a batch is closed.
const BATCH_BYTES: u64 = 1 << 20;

/// The state machine of a group and the state writer of its stored state.
pub(crate) struct Applier {
    /// Absent only while a snapshot is being restored. Never locked: the mutex only makes the applier `Sync`, as
    /// openraft requires.
    machine: Mutex<Option<Box<dyn AnyMachine>>>,
    group: GroupId,
    state_writer: Arc<StateWriter>,
    packer: Packer,
    last: Option<LogId>,
    membership: StoredMembership,
    last_sender: watch::Sender<Option<LogId>>,
    unreadable: Arc<OnceLock<Unreadable>>,
}

impl Applier {
    /// `machine` is already in the state as of `last`. `unreadable` is set if it cannot read a command or a snapshot.
    pub(crate) fn new(
        group: GroupId,
        machine: Box<dyn AnyMachine>,
        state_writer: Arc<StateWriter>,
        last: Option<LogId>,
        membership: StoredMembership,
        last_sender: watch::Sender<Option<LogId>>,
        unreadable: Arc<OnceLock<Unreadable>>,
    ) -> Self {
        last_sender.send_replace(last);
        Applier {
            machine: Mutex::new(Some(machine)),
            group,
            state_writer,
            packer: Packer::default(),
            last,
            membership,
            last_sender,
            unreadable,
        }
    }

    /// Keeps the reason, and returns the error with which openraft stops the group. The error is short because openraft
    /// logs it often.
    fn stop(&self, why: Unreadable) -> io::Error {
        self.unreadable.get_or_init(|| why);
        io::Error::other("written by a later release")
    }

    async fn finish(&mut self, batch: &mut Open) -> io::Result<()> {
        let Some(last) = batch.last.take() else {
            return Ok(());
        };
        let bytes = batch.bytes + batch.changes.bytes() as u64;
        let membership = std::mem::take(&mut batch.membership_changed)
            .then(|| SnapshotMeta { last_log_id: Some(last), last_membership: self.membership.clone() });
        let entries = std::mem::take(&mut batch.entries);
        let changes = self.packer.pack(&batch.changes.take());
        let applied = AppliedBatch { changes, last, membership, entries, bytes };
        self.state_writer.store(applied).await?;
        batch.bytes = 0;
        self.last = Some(last);
        self.machine().applied(last.index());
        for (responder, answer) in batch.answers.drain(..) {
            responder.send(answer);
        }
        self.last_sender.send_replace(Some(last));
        Ok(())
    }

    fn machine(&mut self) -> &mut dyn AnyMachine {
        &mut **self.machine.get_mut().unwrap().as_mut().expect("no snapshot is being restored")
    }
}

/// A batch that is being applied.
#[derive(Default)]
struct Open {
    changes: Changes,
    answers: Vec<(ApplyResponder<Types>, AnyAnswer)>,
    last: Option<LogId>,
    membership_changed: bool,
    entries: u64,
    bytes: u64,
}

impl RaftStateMachine<Types> for Applier {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut batch = Open::default();
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            let (index, term) = (entry.log_id.index(), entry.log_id.committed_leader_id().term);
            tracing::trace!(target: crate::STEPS, group = %self.group, index, term, "applied");
            let mut answer = None;
            match entry.payload {
                Payload::Blank => {}
                Payload::Normal(command) => {
                    match self.machine().apply(index, &command.0, &mut batch.changes) {
                        Ok(applied) => answer = applied,
                        Err(why) => {
                            // The commands before the unreadable one have taken effect.
                            self.finish(&mut batch).await?;
                            return Err(self.stop(why));
                        }
                    }
                    batch.bytes += command.0.len() as u64;
                }
                Payload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    batch.membership_changed = true;
                }
            }
            batch.last = Some(entry.log_id);
            batch.entries += 1;
            batch.answers.extend(responder.map(|responder| (responder, answer)));
            if batch.entries as usize >= BATCH_ENTRIES
                || sum::is_common(index)
                || batch.bytes + batch.changes.bytes() as u64 >= BATCH_BYTES
                || batch.changes.as_slice().len() >= BATCH_CHANGES
            {
                self.finish(&mut batch).await?;
                // All groups share this thread, and a member that catches up has thousands of entries to apply.
                tokio::task::yield_now().await;
            }
        }
        self.finish(&mut batch).await
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Builder> {
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        // Requested here, in the order of the entries, so that the snapshot contains no later entry.
        Builder(Some(self.state_writer.snapshot()))
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotFile) -> io::Result<()> {
        let installed = self.state_writer.install(snapshot).await?;
        let mut machine = self.machine.get_mut().unwrap().take().expect("no snapshot is being restored");
        let restored = spawn_blocking(move || {
            restore(&mut *machine, installed.pairs()?, installed.meta.last_log_id)?;
            Ok(machine)
        });
        let restored = restored.await.map_err(io::Error::other)?;
        let machine = restored.map_err(|error| match error {
            RestoreError::Io(error) => error,
            RestoreError::Unreadable(why) => self.stop(why),
        })?;
        *self.machine.get_mut().unwrap() = Some(machine);
        self.last = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.last_sender.send_replace(self.last);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        // At the start openraft only wants to know the position. Later it sends the file to a member.
        let snapshot = match self.state_writer.has_started() {
            true => self.state_writer.sound_snapshot().await?,
            false => self.state_writer.current_snapshot(),
        };
        Ok(snapshot.map(|snapshot| Snapshot { meta: snapshot.meta.clone(), snapshot }))
    }
}

/// Why a state machine was not restored.
#[derive(Debug, Error)]
pub(crate) enum RestoreError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
}

/// Restores a state machine from stored pairs.
pub(crate) fn restore(
    machine: &mut dyn AnyMachine,
    pairs: impl Iterator<Item = io::Result<(Bytes, Bytes)>>,
    last: Option<LogId>,
) -> Result<(), RestoreError> {
    let mut failed = None;
    let mut sound = pairs.map_while(|pair| pair.map_err(|error| failed = Some(error)).ok());
    let restored = machine.restore(&mut sound);
    drop(sound);
    // Report an I/O error first: it may be the reason why the state machine missed a pair.
    if let Some(error) = failed {
        return Err(error.into());
    }
    restored?;
    if let Some(last) = last {
        machine.applied(last.index());
    }
    Ok(())
}

/// Waits for the state writer to write the requested snapshot.
pub(crate) struct Builder(Option<io::Result<oneshot::Receiver<io::Result<SnapshotFile>>>>);

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let asked = self.0.take().unwrap_or_else(|| Err(io::Error::other("a builder builds once")))?;
        let snapshot = asked.await.map_err(|_| io::Error::other("the group has stopped"))??;
        Ok(Snapshot { meta: snapshot.meta.clone(), snapshot })
    }
}
