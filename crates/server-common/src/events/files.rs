//! The files of the timeline: one event on each line, as JSON.
//!
//! They lie directly in the data directory, where earlier releases and Apache Kafka only look for folders. They are never
//! flushed, and nothing depends on them: a line that cannot be read is skipped.
#![allow(clippy::disallowed_methods, reason = "a simulated node keeps its events in memory")]

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;

use milena_reports::{EventFilter, EventList, TimelineEvent};

use super::backlog::Origin;

/// Size at which a file replaces the older one of its origin.
pub(super) const FILE_BYTES: u64 = 4 << 20;

/// The files in a directory.
pub(super) struct EventFiles(pub(super) PathBuf);

impl EventFiles {
    /// Appends all of the events or none.
    pub(super) fn append(&self, origin: Origin, events: &[TimelineEvent]) -> io::Result<()> {
        let mut lines = Vec::new();
        for event in events {
            serde_json::to_writer(&mut lines, event)?;
            lines.push(b'\n');
        }
        let [older, newer] = self.paths(origin);
        if newer.metadata().is_ok_and(|it| it.len() + lines.len() as u64 > FILE_BYTES) {
            fs::rename(&newer, older)?;
        }
        let mut file = OpenOptions::new().read(true).append(true).create(true).mode(0o640).open(newer)?;
        let (length, mut last) = (file.metadata()?.len(), *b"\n");
        if length > 0 {
            file.read_exact_at(&mut last, length - 1)?;
        }
        // A crash may have left half a line.
        if last != *b"\n" {
            lines.insert(0, b'\n');
        }
        file.write_all(&lines).inspect_err(|_| drop(file.set_len(length)))
    }

    /// The newest events that match, and perhaps some more.
    pub(super) fn read(&self, filter: &EventFilter) -> EventList {
        let mut list = EventList::default();
        for path in Origin::ALL.into_iter().flat_map(|origin| self.paths(origin)) {
            if let Err(error) = File::open(&path).and_then(|file| read_file(file, filter, &mut list))
                && error.kind() != io::ErrorKind::NotFound
            {
                list.warnings.push(format!("{} cannot be read: {error}", path.display()));
            }
        }
        list
    }

    fn paths(&self, origin: Origin) -> [PathBuf; 2] {
        let name = if origin == Origin::Clients { "client-events" } else { "events" };
        ["old.jsonl", "jsonl"].map(|ending| self.0.join(format!("{name}.{ending}")))
    }
}

fn read_file(file: File, filter: &EventFilter, list: &mut EventList) -> io::Result<()> {
    for line in BufReader::new(file.take(2 * FILE_BYTES)).split(b'\n') {
        list.events.extend(serde_json::from_slice(&line?).ok().filter(|event| filter.matches(event)));
        if list.events.len() > 2 * filter.limit {
            list.keep_newest(filter.limit);
        }
    }
    Ok(())
}
