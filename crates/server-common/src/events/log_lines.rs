//! Makes events of log lines: `info!(event = "disk", cause = "..", dir, "the disk is full")`. A line at the level debug
//! becomes an event without appearing in the usual log.

use std::fmt::Debug;

use milena_reports::TimelineEvent;
use tracing::field::{Field, Visit};
use tracing::{Level, Metadata};

use super::backlog::{BACKLOG, NOTED};
use crate::clock;

/// Whether the lines of this place in the code are events. Libraries use the field `event` for other things.
pub fn is_event(line: &Metadata<'_>) -> bool {
    line.is_event()
        && *line.level() <= Level::DEBUG
        && line.target().starts_with("milena")
        && line.fields().field("event").is_some()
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
