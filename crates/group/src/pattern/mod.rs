//! Regular expressions of subscriptions, with the syntax and meaning of RE2, as Kafka's clients document them.

mod re2;
#[cfg(test)]
mod tests;

use regex::bytes::{Regex, RegexBuilder};

/// The maximum number of bytes of an expression.
const MAX_LENGTH: usize = 8 << 10;
/// The maximum number of bytes of a compiled expression.
const MAX_COMPILED_BYTES: usize = 1 << 20;

/// A regular expression for whole topic names.
#[derive(Debug, Clone)]
pub struct TopicPattern {
    text: String,
    compiled: Regex,
}

/// Why a text is not a [`TopicPattern`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPattern {
    /// RE2 refuses it.
    #[error("{0}; the syntax is that of RE2")]
    Syntax(&'static str),
    #[error("it is longer than {MAX_LENGTH} bytes; subscribe to names instead")]
    TooLong,
    /// It needs too much memory.
    #[error("it is too complex; use smaller repeat counts and fewer nested groups")]
    TooComplex,
}

impl TopicPattern {
    /// Compiles an expression.
    ///
    /// # Errors
    /// If RE2 refuses it, or it exceeds a limit.
    pub fn new(text: &str) -> Result<Self, InvalidPattern> {
        if text.len() > MAX_LENGTH {
            return Err(InvalidPattern::TooLong);
        }
        let whole = format!("^(?:{})$", re2::translate(text).map_err(InvalidPattern::Syntax)?);
        let compiled = RegexBuilder::new(&whole).unicode(false).size_limit(MAX_COMPILED_BYTES).build();
        Ok(Self { text: text.to_owned(), compiled: compiled.map_err(|_| InvalidPattern::TooComplex)? })
    }

    /// The expression as the client wrote it.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether the whole name matches.
    pub fn matches(&self, topic: &str) -> bool {
        self.compiled.is_match(topic.as_bytes())
    }
}

impl PartialEq for TopicPattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}
