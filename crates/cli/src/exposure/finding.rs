//! One weakness in the protection of a node, with its remedy.

use serde::Serialize;

/// The severity of a finding, the most severe first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Strangers can read or change data.
    Open,
    /// Something is less protected than it should be.
    Warning,
}

/// Something that should be changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// How grave it is.
    pub level: Severity,
    pub problem: String,
    /// Lines to add to the settings, in place of others of the same name.
    pub add: Vec<String>,
    /// What else there is to do.
    pub hint: Option<&'static str>,
}

impl Finding {
    pub(super) fn open(problem: impl Into<String>) -> Self {
        Self { level: Severity::Open, problem: problem.into(), add: Vec::new(), hint: None }
    }

    pub(super) fn warning(problem: impl Into<String>) -> Self {
        Self { level: Severity::Warning, ..Self::open(problem) }
    }

    pub(super) fn add(mut self, line: impl Into<String>) -> Self {
        self.add.push(line.into());
        self
    }

    pub(super) fn hint(self, hint: &'static str) -> Self {
        Self { hint: Some(hint), ..self }
    }
}
