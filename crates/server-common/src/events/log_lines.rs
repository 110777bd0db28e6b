//! Makes events of log lines: `info!(event = "disk", cause = "..", dir, "the disk is full")`. A line at the level debug
//! becomes an event without appearing in the usual log.

use std::fmt::Debug;
use std::sync::Mutex;
use std::time::Duration;

use milena_host::Instant;
use milena_reports::TimelineEvent;
use tracing::field::{Field, Visit};
use tracing::{Level, Metadata};

use super::backlog::{BACKLOG, NOTED};
use crate::clock;

/// How long dropped lines are reported after the last one.
const DROPS_REPORTED: Duration = Duration::from_secs(3_600);

/// The number of dropped lines, and the time of the last.
static DROPPED: Mutex<(u64, Option<Instant>)> = Mutex::new((0, None));

/// Whether the lines of this place in the code are events. Libraries use the field `event` for other things.
pub fn is_event(line: &Metadata<'_>) -> bool {
    line.is_event()
        && *line.level() <= Level::DEBUG
        && line.target().starts_with("milena")
        && line.fields().field("event").is_some()
}

/// Counts a line that has not reached the process's output.
pub fn note_dropped_line() {
    let mut dropped = DROPPED.lock().unwrap();
    *dropped = (dropped.0 + 1, Some(Instant::now()));
}

/// Adds to the timeline that lines wait for their reader. Unlike the lines, the event outlives the process.
pub fn note_unread_output() {
    BACKLOG.lock().unwrap().push(TimelineEvent {
        time_ms: clock::unix_ms(),
        kind: "node".to_owned(),
        message: "standard output is not read; waiting log and audit lines are lost if the process ends"
            .to_owned(),
        ..TimelineEvent::default()
    });
    NOTED.notify_one();
}

/// The lines that were dropped since the start; zero if none was lately.
pub fn dropped_lately() -> u64 {
    let (lines, last) = *DROPPED.lock().unwrap();
    if last.is_some_and(|it| it.elapsed() < DROPS_REPORTED) { lines } else { 0 }
}

/// Adds such a line to the timeline. Never waits for the disk.
pub fn note_log_line(line: &tracing::Event<'_>) {
    let mut fields = LineFields(TimelineEvent { time_ms: clock::unix_ms(), ..TimelineEvent::default() });
    line.record(&mut fields);
    let mut event = fields.0;
    event.cause = ["cause", "why", "reason", "error"].iter().find_map(|name| event.details.remove(*name));
    BACKLOG.lock().unwrap().push(event);
    NOTED.notify_one();
}

struct LineFields(TimelineEvent);

impl Visit for LineFields {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "event" => self.0.kind = value.to_owned(),
            "message" => self.0.message = value.to_owned(),
            name => drop(self.0.details.insert(name.to_owned(), value.to_owned())),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}
