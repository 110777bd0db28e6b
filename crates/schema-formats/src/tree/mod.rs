//! JSON as a tree that keeps the order of keys and the text of numbers.
//!
//! `serde_json` has features for both, but they would change every other JSON output of the program.

pub(crate) mod number;
mod reader;
#[cfg(test)]
mod tests;

use std::fmt::{self, Write};

use crate::Invalid;
use crate::budget::BYTES_PER_STEP;
pub(crate) use reader::Syntax;

/// Deepest nesting of arrays and objects. An optional record takes four levels of an Avro schema.
pub const MAX_NESTING: usize = 300;

/// A JSON value. It is displayed without blanks, and with the escapes that Java's Jackson writes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Json {
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number, as it was written.
    Number(String),
    /// A string, with its escapes resolved.
    Text(String),
    Array(Vec<Json>),
    /// An object. A key that was written twice has its first position and its last value.
    Object(Vec<(String, Json)>),
}

impl Json {
    /// Reads one value. A refusal names the line and the column.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        Syntax::Standard.parse(text)
    }

    /// The value of a key, if this is an object. The search is linear.
    pub fn get(&self, key: &str) -> Option<&Self> {
        self.as_object()?.iter().find(|it| it.0 == key).map(|it| &it.1)
    }

    /// The text, if this is a string.
    pub fn as_str(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    /// The number, if `T` can hold it. An integer type takes neither a point nor an exponent.
    pub fn as_number<T: std::str::FromStr>(&self) -> Option<T> {
        if let Self::Number(text) = self { text.parse().ok() } else { None }
    }

    /// The items, if this is an array.
    pub fn as_array(&self) -> Option<&[Self]> {
        if let Self::Array(items) = self { Some(items) } else { None }
    }

    /// The keys and values, if this is an object.
    pub fn as_object(&self) -> Option<&[(String, Self)]> {
        if let Self::Object(members) = self { Some(members) } else { None }
    }

    /// This value with the keys of all objects in Java's order, which is that of UTF-16.
    pub fn sorted(mut self) -> Self {
        self.change_each(&|value| {
            if let Self::Object(members) = value {
                members.sort_by(|a, b| a.0.encode_utf16().cmp(b.0.encode_utf16()));
            }
        });
        self
    }

    /// This value with each number replaced.
    pub(crate) fn with_numbers(mut self, replacement: fn(&str) -> Self) -> Self {
        self.change_each(&|value| {
            if let Self::Number(text) = value {
                *value = replacement(text);
            }
        });
        self
    }

    /// The items of an array, or the values of an object.
    pub(crate) fn children(&self) -> impl Iterator<Item = &Self> {
        let values = self.as_object().unwrap_or_default().iter().map(|it| &it.1);
        self.as_array().unwrap_or_default().iter().chain(values)
    }

    /// How many levels of arrays and objects it has.
    pub(crate) fn nesting(&self) -> usize {
        let own = usize::from(matches!(self, Self::Array(_) | Self::Object(_)));
        own + self.children().map(Self::nesting).max().unwrap_or(0)
    }

    /// About how many steps it takes to copy or compare it.
    pub(crate) fn weight(&self) -> usize {
        let bytes = match self {
            Self::Number(text) | Self::Text(text) => text.len(),
            Self::Object(members) => members.iter().map(|it| it.0.len()).sum(),
            _ => 0,
        };
        1 + bytes / BYTES_PER_STEP + self.children().map(Self::weight).sum::<usize>()
    }

    /// About the memory that it takes beyond its own size.
    pub(crate) fn bytes(&self) -> usize {
        let own = match self {
            Self::Null | Self::Bool(_) => 0,
            Self::Number(text) | Self::Text(text) => text.capacity() + 8,
            Self::Array(items) => items.capacity() * size_of::<Self>(),
            Self::Object(members) => {
                members.capacity() * size_of::<(String, Self)>()
                    + members.iter().map(|it| it.0.capacity()).sum::<usize>()
            }
        };
        own + self.children().map(Self::bytes).sum::<usize>()
    }

    pub(crate) fn change_each(&mut self, change: &dyn Fn(&mut Self)) {
        match self {
            Self::Array(items) => items.iter_mut().for_each(|it| it.change_each(change)),
            Self::Object(members) => members.iter_mut().for_each(|it| it.1.change_each(change)),
            _ => {}
        }
        change(self);
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl fmt::Display for Json {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = |at: usize| if at == 0 { "" } else { "," };
        match self {
            Self::Null => out.write_str("null"),
            Self::Bool(value) => write!(out, "{value}"),
            Self::Number(text) => out.write_str(text),
            Self::Text(text) => write_quoted(text, out),
            Self::Array(items) => {
                out.write_char('[')?;
                for (at, item) in items.iter().enumerate() {
                    write!(out, "{}{item}", separator(at))?;
                }
                out.write_char(']')
            }
            Self::Object(members) => {
                out.write_char('{')?;
                for (at, (key, value)) in members.iter().enumerate() {
                    out.write_str(separator(at))?;
                    write_quoted(key, out)?;
                    write!(out, ":{value}")?;
                }
                out.write_char('}')
            }
        }
    }
}

fn write_quoted(text: &str, out: &mut fmt::Formatter<'_>) -> fmt::Result {
    out.write_char('"')?;
    for character in text.chars() {
        match character {
            '"' | '\\' => write!(out, "\\{character}"),
            '\u{8}' => out.write_str("\\b"),
            '\u{c}' => out.write_str("\\f"),
            '\n' => out.write_str("\\n"),
            '\r' => out.write_str("\\r"),
            '\t' => out.write_str("\\t"),
            ..' ' => write!(out, "\\u{:04X}", u32::from(character)),
            _ => out.write_char(character),
        }?;
    }
    out.write_char('"')
}
