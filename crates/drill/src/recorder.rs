//! Records the clients' operations and their results.

use std::collections::BTreeMap;
use std::sync::Mutex;

use milena_history_check::{Event, History, Micros, Outcome};
use milena_host::Instant;

/// Collects the events of one round. Bounded by the length of the round and the rate of its load.
pub struct Recorder {
    origin: Instant,
    events: Mutex<Vec<Event>>,
    /// Error counts by client and error name.
    errors: Mutex<BTreeMap<String, BTreeMap<String, u64>>>,
}

impl Recorder {
    /// Time begins now.
    pub fn start() -> Self {
        Self { origin: Instant::now(), events: Mutex::default(), errors: Mutex::default() }
    }

    pub fn now(&self) -> Micros {
        self.at(Instant::now())
    }

    /// A moment in the round's time.
    pub fn at(&self, moment: Instant) -> Micros {
        moment.saturating_duration_since(self.origin).as_micros() as u64
    }

    /// Takes note of an event.
    pub fn record(&self, event: Event) {
        self.events.lock().unwrap().push(event);
    }

    /// When the latest record was acknowledged that has not been taken.
    pub fn latest_ack(&self) -> Option<Micros> {
        self.events.lock().unwrap().iter().rev().find_map(|event| match event {
            Event::Send(it) if matches!(it.outcome, Outcome::Acked { .. }) => Some(it.ended),
            _ => None,
        })
    }

    /// Takes note of `count` errors that `client` saw.
    pub fn errors(&self, client: &str, name: &str, count: u64) {
        let mut errors = self.errors.lock().unwrap();
        *errors.entry(client.to_owned()).or_default().entry(name.to_owned()).or_default() += count;
    }

    /// Returns what was collected, and clears the recorder.
    pub fn take(&self) -> (History, BTreeMap<String, BTreeMap<String, u64>>) {
        let events = std::mem::take(&mut *self.events.lock().unwrap());
        (History { events }, std::mem::take(&mut *self.errors.lock().unwrap()))
    }
}
