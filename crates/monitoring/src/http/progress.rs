//! Current step of a node's start, for logs and probes.

use std::sync::Mutex;

/// The current step.
pub struct Progress(Mutex<String>);

impl Progress {
    pub(crate) fn new(step: &str) -> Self {
        Self(Mutex::new(step.to_owned()))
    }

    /// Begins the next step.
    pub fn enter(&self, step: impl Into<String>) {
        *self.0.lock().unwrap() = step.into();
    }

    pub(crate) fn step(&self) -> String {
        self.0.lock().unwrap().clone()
    }
}
