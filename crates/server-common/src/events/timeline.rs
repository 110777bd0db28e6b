//! Writes the events of a node and reads them again. At most one thread waits for the disk, and no caller waits long.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use milena_host::thread::spawn_blocking;
use milena_reports::{EventFilter, EventList};
use tokio::time::{sleep, timeout};
use tracing::debug;

use super::backlog::{BACKLOG, Backlog, NOTED, Origin};
use super::commands::AppliedCommands;
use super::files::EventFiles;

/// Events wait this long for others, and for the end of the failover that they may be about.
const DELAY: Duration = Duration::from_millis(500);
/// Longest wait for the disk.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The events of a node.
pub struct Timeline {
    pub(super) node: i32,
    pub(super) backlog: &'static Mutex<Backlog>,
    pub(super) commands: Arc<AppliedCommands>,
    /// While this is locked by a reader, each event is either in the files or in the backlog.
    pub(super) files: Arc<tokio::sync::Mutex<EventFiles>>,
}

impl Timeline {
    /// The timeline in the data directory `dir`. Nothing is read or written yet.
    pub fn new(node: i32, dir: &Path, commands: Arc<AppliedCommands>) -> Self {
        Self { node, backlog: &BACKLOG, commands, files: Arc::new(EventFiles(dir.to_owned()).into()) }
    }

    /// Notes changes of the metadata from now on. The future writes events until it is dropped.
    pub fn start(self: Arc<Self>) -> impl Future<Output = ()> {
        self.commands.open();
        async move {
            loop {
                sleep(DELAY).await;
                self.write().await;
                if self.backlog.lock().unwrap().is_empty() {
                    NOTED.notified().await;
                }
            }
        }
    }

    /// Writes the backlog. Events that the disk does not take stay there.
    pub async fn write(&self) {
        self.note_commands();
        let (backlog, node) = (self.backlog, self.node);
        let writing = async {
            let files = Arc::clone(&self.files).lock_owned().await;
            spawn_blocking(move || write_backlog(backlog, node, &files)).await
        };
        let _ = timeout(TIMEOUT, writing).await;
    }

    /// The events that `filter` selects.
    pub async fn read(&self, mut filter: EventFilter) -> EventList {
        filter.limit = filter.limit.min(EventFilter::MOST);
        let reading = async {
            let (files, filter) = (Arc::clone(&self.files).lock_owned().await, filter.clone());
            spawn_blocking(move || (files.read(&filter), Some(files))).await.ok()
        };
        let (mut list, _locked) = timeout(TIMEOUT, reading).await.ok().flatten().unwrap_or_else(|| {
            let warning =
                "the disk does not answer; only events that are not written yet are shown".to_owned();
            (EventList { warnings: vec![warning], ..EventList::default() }, None)
        });
        self.note_commands();
        for origin in Origin::ALL {
            let (unwritten, _) = self.backlog.lock().unwrap().unwritten(origin, self.node);
            list.events.extend(unwritten.into_iter().filter(|event| filter.matches(event)));
        }
        list.keep_newest(filter.limit);
        list
    }

    fn note_commands(&self) {
        for event in self.commands.take_events() {
            self.backlog.lock().unwrap().push(event);
        }
    }
}

fn write_backlog(backlog: &Mutex<Backlog>, node: i32, files: &EventFiles) {
    for origin in Origin::ALL {
        let (events, end) = backlog.lock().unwrap().unwritten(origin, node);
        if events.is_empty() {
            continue;
        }
        match files.append(origin, &events) {
            Ok(()) => backlog.lock().unwrap().written(origin, end),
            Err(error) => debug!(%error, "events not written; trying again"),
        }
    }
}
