//! Content models: what an object allows beyond its declared properties, and a tuple beyond its declared items.

use super::shapes::{Kind, Shapes};
use super::{Comparison, stricter};
use crate::comparison::Rules;
use crate::json_schema::graph::Subschema;

/// What one keyword, or several together, allow for the undeclared members.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    Open,
    Closed,
    /// They must fit this subschema.
    Partial(usize),
}

/// A keyword for undeclared members.
pub(super) struct ContentKeyword {
    pub name: &'static str,
    /// The findings.
    pub closed: &'static str,
    pub narrowed: &'static str,
    pub is_waived_if_lenient: bool,
}

impl Content {
    /// Of `additionalProperties` or `additionalItems`. Only `true` is open, not `{}`.
    pub fn additional(shapes: &Shapes<'_>, id: Option<usize>) -> Self {
        id.map_or(Self::Open, |id| match shapes[id].source.constant {
            Some(true) => Self::Open,
            Some(false) => Self::Closed,
            None => Self::Partial(id),
        })
    }

    /// Of `unevaluatedProperties` or `unevaluatedItems`.
    pub fn unevaluated(shapes: &Shapes<'_>, id: Option<usize>) -> Self {
        Self::additional(shapes, id.filter(|it| shapes[*it].kind != Kind::Anything))
    }

    /// `other` decides what this leaves open.
    pub fn or(self, other: Self) -> Self {
        if self == Self::Open { other } else { self }
    }
}

impl Comparison<'_> {
    pub(super) fn contents(&mut self, keyword: &ContentKeyword, reader: Content, writer: Content) {
        match (reader, writer) {
            (Content::Open, _) | (_, Content::Closed) => {}
            (Content::Closed, _) => self.content_fails(keyword.closed, keyword),
            (Content::Partial(_), Content::Open) => self.content_fails(keyword.narrowed, keyword),
            (Content::Partial(wanted), Content::Partial(written)) => {
                self.compare(&format!("/{}", keyword.name), wanted, written);
            }
        }
    }

    pub(super) fn unevaluated(&mut self, keyword: &ContentKeyword, reader: &Subschema, writer: &Subschema) {
        let (wanted, written) = (reader.one(keyword.name), writer.one(keyword.name));
        match Content::unevaluated(self.reader, wanted) {
            // For Confluent's registry even `true` allows less than the absent keyword.
            Content::Open if wanted.is_some() && written.is_none() => {
                self.content_fails(keyword.narrowed, keyword)
            }
            content => self.contents(keyword, content, Content::unevaluated(self.writer, written)),
        }
    }

    /// Compares a member that one side declares with what the other side allows for undeclared ones.
    pub(super) fn covered(&mut self, kind: &'static str, place: &str, reader: usize, writer: usize) {
        if !self.compare(place, reader, writer) {
            self.walk.fail(kind, place, || {
                (
                    "only one schema declares this, and the other allows different values in its place"
                        .to_owned(),
                    "let the reader accept all values that the writer allows here".to_owned(),
                )
            });
        }
    }

    fn content_fails(&mut self, kind: &'static str, keyword: &ContentKeyword) {
        let (place, wording) = (format!("/{}", keyword.name), || stricter(keyword.name));
        match keyword.is_waived_if_lenient {
            true => self.fail_unless_lenient(kind, &place, wording),
            false => self.walk.fail(kind, &place, wording),
        }
    }
}
