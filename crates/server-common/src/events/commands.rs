//! Keeps applied commands of the metadata log until they are put into words, which must not delay Raft or a failover.
//!
//! Every node does so. The history of the cluster is then complete on each, also if the controller is gone.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use milena_metadata::{Command, Image};
use milena_reports::TimelineEvent;

use super::backlog::NOTED;
use super::changes;
use crate::clock;

/// Most commands that wait; further ones become no events.
const MOST: usize = 1_024;

tokio::task_local! {
    /// The client whose request is running.
    pub static REQUESTER: String;
}

/// Commands that have not become events yet.
#[derive(Default)]
pub struct AppliedCommands {
    is_open: AtomicBool,
    waiting: Mutex<VecDeque<AppliedCommand>>,
    /// The latest command that this node proposed for a client, and that client. They are proposed one by one.
    proposed: Mutex<Option<(Bytes, String)>>,
}

struct AppliedCommand {
    time_ms: i64,
    index: u64,
    command: Bytes,
    before: Image,
    requester: Option<String>,
}

impl AppliedCommands {
    /// False while the node starts: the commands that it replays then are old.
    pub fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }

    pub(super) fn open(&self) {
        self.is_open.store(true, Ordering::Relaxed);
    }

    /// Remembers the client for which this node proposes a command, if there is one.
    pub fn proposing(&self, command: &Bytes) {
        if let Ok(requester) = REQUESTER.try_with(String::clone) {
            *self.proposed.lock().unwrap() = Some((command.clone(), requester));
        }
    }

    /// Adds a command that has changed the image `before`.
    pub fn push(&self, index: u64, command: &Bytes, before: Image) {
        let requester = self.proposed.lock().unwrap().take_if(|(ours, _)| ours == command).map(|(_, it)| it);
        let mut waiting = self.waiting.lock().unwrap();
        if waiting.len() < MOST {
            waiting.push_back(AppliedCommand {
                time_ms: clock::unix_ms(),
                index,
                command: command.clone(),
                before,
                requester,
            });
        }
        NOTED.notify_one();
    }

    /// Removes the waiting commands and returns their events.
    pub(super) fn take_events(&self) -> Vec<TimelineEvent> {
        let waiting = std::mem::take(&mut *self.waiting.lock().unwrap());
        let mut events = Vec::new();
        for it in waiting {
            let Ok(command) = Command::decode(&it.command) else { continue };
            for mut event in changes::describe(&it.before, &command.records) {
                event
                    .details
                    .extend(it.requester.clone().map(|requester| ("requested_by".to_owned(), requester)));
                events.push(TimelineEvent { time_ms: it.time_ms, metadata_index: Some(it.index), ..event });
            }
        }
        events
    }
}
