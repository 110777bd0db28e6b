//! Regular expressions with the syntax and the meaning of Java's, for the rules that name clients.
//!
//! The crate `regex` has no look-around and no back references, and reads `\w`, `\p{Alpha}` and classes in other ways. Here
//! such a difference would give a client another name than Kafka gives it.

mod class;
mod matching;
mod syntax;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use regex_syntax::hir::ClassUnicode;

pub(crate) use matching::{Search, TooComplex};

/// A pattern that is ready to be matched.
#[derive(Debug, Clone)]
pub(crate) struct Pattern {
    steps: Vec<Step>,
    /// How many groups capture, without the whole match.
    groups: usize,
    names: BTreeMap<String, usize>,
    has_back_references: bool,
}

/// One instruction. Jumps are relative, so that a repetition can copy its part.
#[derive(Debug, Clone)]
enum Step {
    /// Takes one of these characters.
    Take(ClassUnicode),
    /// Continues at the first target, and at the second if that fails.
    Fork(isize, isize),
    Jump(isize),
    /// A group begins.
    Open(usize),
    /// A group ends.
    Close(usize),
    /// A round of a repetition begins.
    Round,
    /// The round ends. If it took nothing, the repetition ends with this jump.
    LeaveIfEmpty(isize),
    /// A back reference: matches the text of a group again. `None` if case matters.
    Again(usize, Option<class::Folding>),
    Boundary(Boundary),
    /// Matches a part by itself. A later failure does not return into it.
    Part(Part, Vec<Step>),
}

#[derive(Debug, Clone)]
enum Boundary {
    Begin,
    End,
    /// The end, or the place before a line terminator that ends the text.
    LastLineEnd,
    LineBegin,
    LineEnd,
    /// Whether one of these characters is on exactly one side.
    Word(ClassUnicode, bool),
}

#[derive(Debug, Clone, Copy)]
enum Part {
    Atomic,
    /// Whether the part must match here, or must not.
    Ahead(bool),
    /// Whether the part must end here, or must not.
    Behind(bool),
}

/// The characters that each group has captured; group 0 is the whole match.
pub(crate) type Groups = Vec<Option<Range<usize>>>;

impl Pattern {
    /// Reads a pattern. The error says what is wrong with it, or what is not supported.
    pub fn parse(text: &str) -> Result<Self, String> {
        syntax::parse(text)
    }

    /// The number of the last group.
    pub fn groups(&self) -> usize {
        self.groups
    }

    /// The number of a named group.
    pub fn group(&self, name: &str) -> Option<usize> {
        self.names.get(name).copied()
    }
}
