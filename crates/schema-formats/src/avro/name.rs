//! The names of records, enums and fixed types.

use std::fmt;
use std::sync::Arc;

use super::model::Kind;
use crate::Invalid;

/// Longest namespace, and longest name within it. Both are repeated wherever the type is printed or compared.
const MAX_NAME_BYTES: usize = 1024;

/// It is displayed in full.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub simple: String,
    /// Empty if there is none.
    pub namespace: Arc<str>,
}

impl Name {
    /// A name with a dot has its own namespace.
    pub fn new(written: &str, enclosing: &Arc<str>) -> Result<Self, Invalid> {
        let (namespace, simple) = match written.rsplit_once('.') {
            Some((namespace, simple)) => (namespace.into(), simple),
            None => (enclosing.clone(), written),
        };
        match namespace.len().max(simple.len()) {
            ..=MAX_NAME_BYTES => Ok(Self { simple: simple.to_owned(), namespace }),
            _ => Err(too_long()),
        }
    }

    pub fn without_namespace(&self) -> Self {
        Self { simple: self.simple.clone(), namespace: Arc::default() }
    }

    /// How it is written in a namespace.
    pub fn relative_to(&self, namespace: &str) -> String {
        let is_keyword = Kind::primitive(&self.simple).is_some()
            || ["record", "enum", "fixed", "array", "map", "union"].contains(&&*self.simple);
        if *self.namespace == *namespace && !is_keyword { self.simple.clone() } else { self.to_string() }
    }

    pub fn is_valid(&self) -> bool {
        is_identifier(&self.simple)
            && (self.namespace.is_empty() || self.namespace.split('.').all(is_identifier))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dot = if self.namespace.is_empty() { "" } else { "." };
        write!(out, "{}{dot}{}", self.namespace, self.simple)
    }
}

pub(super) fn is_identifier(text: &str) -> bool {
    text.starts_with(|it: char| !it.is_ascii_digit())
        && text.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_')
}

pub(super) fn too_long() -> Invalid {
    Invalid(format!("a name or a namespace is longer than {MAX_NAME_BYTES} bytes"))
}
