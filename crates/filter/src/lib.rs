//! Decides whether a record matches a filter expression of JSONPath (RFC 9535). The caller decodes what has a schema.
//!
//! A library parses the expression. It is evaluated here, on the text of a record and within a budget: the library would
//! build a tree of each record, and has no limit of time or memory.

mod condition;
mod evaluation;
mod headers;
mod json;
mod pattern;
mod scalar;
mod syntax;
#[cfg(test)]
mod tests;

use std::fmt;

use milena_records::Record;
use milena_schema_formats::{RecordPart, SchemaId};

use condition::{Condition, Operand, Path};
pub use headers::header_number;
use pattern::Pattern;
pub use scalar::{as_text, hex_digits};

/// A condition on a record.
#[derive(Debug, Clone)]
pub struct Filter {
    condition: Condition,
    /// Whether it names the key, and the value.
    needs: [bool; 2],
}

/// A key or value as the caller shows it.
#[derive(Debug, Clone)]
pub enum Shown {
    /// It has no schema. Its bytes count as JSON, as text or as binary.
    Bytes,
    /// This text stands for its bytes.
    Text(String),
    /// Decoded with Avro or JSON Schema.
    Json(String),
    /// Decoded to JSON, whose names match both as declared and in camel case.
    Protobuf(String),
    /// Why it cannot be decoded.
    Undecodable(String),
}

/// What is wrong with a filter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mistake {
    /// The place, in bytes from the beginning.
    pub at: usize,
    /// The reason.
    pub why: String,
    characters_before: usize,
}

impl Filter {
    /// Reads an expression, such as `@.value.id == 42`.
    pub fn parse(text: &str) -> Result<Self, Mistake> {
        condition::compile(text).map_err(|it| Mistake::new(text, it))
    }

    /// Matches the records that have this text in key, value or headers, in upper or lower case.
    pub fn containing(text: &str) -> Result<Self, Mistake> {
        let pattern = syntax::check_length(text).and_then(|()| Pattern::plain(text).map_err(|why| (0, why)));
        let pattern = pattern.map_err(|it| Mistake::new(text, it))?;
        Ok(Self { condition: Condition::Search(Operand::Path(Path::default()), pattern), needs: [true; 2] })
    }

    /// Whether it may look at this part.
    pub fn needs(&self, part: RecordPart) -> bool {
        self.needs[part as usize]
    }

    /// Whether it may look at a part of this record that names a schema.
    pub fn needs_schema(&self, record: &Record<'_>) -> bool {
        [(RecordPart::Key, record.key), (RecordPart::Value, record.value)].into_iter().any(|(part, bytes)| {
            let has_header = || { record.headers }.any(|it| it.key == part.header().as_bytes());
            self.needs(part) && bytes.is_some_and(|it| SchemaId::split(it).is_some() || has_header())
        })
    }

    /// The error says why the answer is not known. `show` is called only for a part whose content counts, and once.
    pub fn matches(
        &self,
        topic: &str,
        partition: i32,
        record: &Record<'_>,
        show: &dyn Fn(RecordPart) -> Shown,
    ) -> Result<bool, String> {
        evaluation::evaluate(&self.condition, (topic, partition, record), show)
    }
}

impl Mistake {
    fn new(text: &str, (at, why): (usize, String)) -> Self {
        let at = text.floor_char_boundary(at);
        Self { at, why, characters_before: text[..at].chars().count() }
    }

    /// Two lines: the filter, and a mark under the place.
    pub fn pointer(&self, text: &str) -> String {
        format!("{}\n{}^", text.replace(char::is_control, " "), " ".repeat(self.characters_before))
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "at character {}: {}", self.characters_before + 1, self.why)
    }
}

impl std::error::Error for Mistake {}
