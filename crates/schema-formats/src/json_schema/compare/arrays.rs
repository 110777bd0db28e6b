//! Arrays and tuples.

use super::Comparison;
use super::content::{Content, ContentKeyword};
use super::scalars::{Bound, is_switched_on};
use super::shapes::{Kind, Shapes};
use crate::comparison::Rules;
use crate::json_schema::graph::Subschema;
use crate::json_schema::keywords::Draft;

const BOUNDS: [Bound; 4] = [
    Bound::upper("maxItems", "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"),
    Bound::lower("minItems", "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"),
    Bound::upper("maxContains", "MAX_CONTAINS_ADDED", "MAX_CONTAINS_DECREASED"),
    Bound::lower("minContains", "MIN_CONTAINS_ADDED", "MIN_CONTAINS_INCREASED"),
];

const ADDITIONAL: ContentKeyword = ContentKeyword {
    name: "additionalItems",
    closed: "ADDITIONAL_ITEMS_REMOVED",
    narrowed: "ADDITIONAL_ITEMS_NARROWED",
    is_waived_if_lenient: false,
};

const UNEVALUATED: ContentKeyword = ContentKeyword {
    name: "unevaluatedItems",
    closed: "UNEVALUATED_ITEMS_REMOVED",
    narrowed: "UNEVALUATED_ITEMS_NARROWED",
    is_waived_if_lenient: false,
};

/// What a schema says about the items of an array.
struct Items<'a> {
    each: Option<usize>,
    tuple: &'a [usize],
    additional: Content,
    /// With the unevaluated ones.
    undeclared: Content,
}

impl<'a> Items<'a> {
    fn of(shapes: &Shapes<'_>, schema: &'a Subschema) -> Self {
        let (each, rest) = match schema.one("items") {
            // Since draft 2019-09, `true` and `false` count as the rest of an empty tuple.
            Some(id) if schema.draft == Draft::Modern && shapes[id].source.constant.is_some() => {
                (None, Some(id))
            }
            each => (each, schema.one(ADDITIONAL.name)),
        };
        let additional = Content::additional(shapes, rest);
        let undeclared = additional.or(Content::unevaluated(shapes, schema.one(UNEVALUATED.name)));
        Self { each, tuple: schema.list("items"), additional, undeclared }
    }
}

impl Comparison<'_> {
    pub(super) fn arrays(&mut self, reader: &Subschema, writer: &Subschema) {
        let (wanted, written) = (Items::of(self.reader, reader), Items::of(self.writer, writer));
        match (wanted.each, written.each) {
            (Some(wanted), Some(written)) => _ = self.compare("/items", wanted, written),
            (Some(_), None) => self.walk.fail("SCHEMA_ADDED", "/items", || {
                (
                    "only the reader has a schema for all items".to_owned(),
                    "remove the reader's `items`".to_owned(),
                )
            }),
            (None, _) => {}
        }
        for at in 0..wanted.tuple.len().max(written.tuple.len()) {
            let place = format!("/items/{at}");
            match (wanted.tuple.get(at), written.tuple.get(at)) {
                (Some(wanted), Some(written)) => _ = self.compare(&place, *wanted, *written),
                (Some(item), None) => self.added_item(&place, *item, written.undeclared),
                (None, _) => self.removed_item(&place, written.tuple[at], wanted.undeclared),
            }
        }
        self.contents(&ADDITIONAL, wanted.additional, written.additional);
        self.unevaluated(&UNEVALUATED, reader, writer);
        self.bounds(&BOUNDS, reader, writer);
        if is_switched_on("uniqueItems", reader, writer) {
            self.keyword_fails("UNIQUE_ITEMS_ADDED", "uniqueItems", reader, writer);
        }
        self.overlooked("CONTAINS_CHANGED", &["contains"], reader, writer);
    }

    fn added_item(&mut self, place: &str, item: usize, written: Content) {
        match written {
            Content::Partial(rest) => {
                self.covered("ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", place, item, rest);
            }
            Content::Open if self.reader[item].kind != Kind::Anything => {
                self.walk.fail("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", place, || {
                    (
                        "the reader restricts this item, and the writer allows any value there".to_owned(),
                        "give the item the schema `{}`".to_owned(),
                    )
                });
            }
            _ => {}
        }
    }

    fn removed_item(&mut self, place: &str, item: usize, wanted: Content) {
        match wanted {
            Content::Partial(rest) => {
                self.covered("ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", place, rest, item);
            }
            Content::Closed if self.writer[item].kind != Kind::Nothing => {
                self.walk.fail("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", place, || {
                    (
                        "the writer has this item, and the reader's tuple ends before it".to_owned(),
                        "give the reader this item, or let it allow further items".to_owned(),
                    )
                });
            }
            _ => {}
        }
    }
}
