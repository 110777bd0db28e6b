//! Strings, numbers and enums, and the bounds that all types have.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use super::Comparison;
use super::shapes::{Kind, Shape};
use crate::budget::{listed, shortened};
use crate::comparison::Wording;
use crate::json_schema::graph::Subschema;
use crate::tree::Json;
use crate::tree::number::Exact;

/// A keyword that limits a number or a count.
pub(super) struct Bound {
    keyword: &'static str,
    /// The findings.
    added: &'static str,
    tightened: &'static str,
    /// How a tighter value compares to a looser one.
    tighter: Ordering,
}

const LENGTH_BOUNDS: [Bound; 2] = [
    Bound::upper("maxLength", "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"),
    Bound::lower("minLength", "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"),
];

const NUMBER_BOUNDS: [Bound; 4] = [
    Bound::upper("maximum", "MAXIMUM_ADDED", "MAXIMUM_DECREASED"),
    Bound::lower("minimum", "MINIMUM_ADDED", "MINIMUM_INCREASED"),
    Bound::upper("exclusiveMaximum", "EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"),
    Bound::lower("exclusiveMinimum", "EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"),
];

impl Bound {
    pub const fn upper(keyword: &'static str, added: &'static str, tightened: &'static str) -> Self {
        Self { keyword, added, tightened, tighter: Ordering::Less }
    }

    pub const fn lower(keyword: &'static str, added: &'static str, tightened: &'static str) -> Self {
        Self { keyword, added, tightened, tighter: Ordering::Greater }
    }
}

impl Comparison<'_> {
    pub(super) fn bounds(&mut self, bounds: &[Bound], reader: &Subschema, writer: &Subschema) {
        for &Bound { keyword, added, tightened, tighter } in bounds {
            let (kind, is_overlooked) = match (limit(reader, keyword), limit(writer, keyword)) {
                (Some(_), None) => (added, false),
                (Some(wanted), Some(written)) if wanted.partial_cmp(&written) == Some(tighter) => {
                    // Confluent's registry holds the writer's `exclusiveMaximum` against the reader's `maximum`.
                    (tightened, keyword == "exclusiveMaximum" && limit(reader, "maximum") >= Some(written))
                }
                // In draft 4 the exclusive bounds are flags.
                _ if is_switched_on(keyword, reader, writer) => (added, true),
                _ => continue,
            };
            match is_overlooked {
                true => self.walk.warn(kind, &format!("/{keyword}"), || difference(keyword, reader, writer)),
                false => self.keyword_fails(kind, keyword, reader, writer),
            }
        }
    }

    pub(super) fn strings(&mut self, reader: &Subschema, writer: &Subschema) {
        self.bounds(&LENGTH_BOUNDS, reader, writer);
        let differs = |keyword| reader.has(keyword) && reader.value(keyword) != writer.value(keyword);
        if differs("pattern") {
            let kind = if writer.has("pattern") { "PATTERN_CHANGED" } else { "PATTERN_ADDED" };
            self.keyword_fails(kind, "pattern", reader, writer);
        }
        if differs("format") {
            self.walk.warn("FORMAT_CHANGED", "/format", || difference("format", reader, writer));
        }
    }

    pub(super) fn numbers(&mut self, reader: &Shape<'_>, writer: &Shape<'_>) {
        self.bounds(&NUMBER_BOUNDS, reader.source, writer.source);
        self.divisors(reader.source, writer.source);
        if (&reader.kind, &writer.kind) == (&Kind::Type("integer"), &Kind::Type("number")) {
            self.walk.fail("TYPE_NARROWED", "", || {
                (
                    "the reader takes only integers, and the writer any number".to_owned(),
                    "give the reader the type `number`".to_owned(),
                )
            });
        }
    }

    pub(super) fn enums(&mut self, reader: &Subschema, writer: &Subschema) {
        let [wanted, written] = [reader, writer].map(|it| {
            it.value("enum")
                .into_iter()
                .flat_map(Json::children)
                .cloned()
                .map(Json::sorted)
                .collect::<BTreeSet<_>>()
        });
        if !written.is_subset(&wanted) {
            let kind = if wanted.is_subset(&written) { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" };
            self.walk.fail(kind, "/enum", || {
                let missing = listed(written.difference(&wanted).map(Json::to_string));
                (
                    format!("the reader's `enum` lacks {missing}"),
                    "give the reader all values of the writer".to_owned(),
                )
            });
        }
    }

    pub(super) fn constants(&mut self, reader: &Subschema, writer: &Subschema) {
        let [wanted, written] = [reader, writer].map(|it| it.value("const").cloned().map(Json::sorted));
        if wanted != written {
            self.keyword_fails("ENUM_ARRAY_CHANGED", "const", reader, writer);
        }
    }

    pub(super) fn keyword_fails(
        &mut self,
        kind: &'static str,
        keyword: &str,
        reader: &Subschema,
        writer: &Subschema,
    ) {
        self.walk.fail(kind, &format!("/{keyword}"), || difference(keyword, reader, writer));
    }

    fn divisors(&mut self, reader: &Subschema, writer: &Subschema) {
        let kind = match [reader, writer].map(|it| Exact::reduced(&it.value("multipleOf")?.to_string())) {
            [None, _] => return,
            [Some(_), None] => "MULTIPLE_OF_ADDED",
            [Some(wanted), Some(written)] if written.is_multiple_of(&wanted) => return,
            [Some(wanted), Some(written)] if wanted.is_multiple_of(&written) => "MULTIPLE_OF_EXPANDED",
            _ => "MULTIPLE_OF_CHANGED",
        };
        self.keyword_fails(kind, "multipleOf", reader, writer);
    }
}

/// Whether a flag is set only for the reader.
pub(super) fn is_switched_on(keyword: &str, reader: &Subschema, writer: &Subschema) -> bool {
    [reader, writer].map(|it| it.value(keyword) == Some(&Json::Bool(true))) == [true, false]
}

fn limit(schema: &Subschema, keyword: &str) -> Option<f64> {
    let written = schema.value(keyword).and_then(Json::as_number);
    match keyword {
        "minContains" | "maxContains" if !schema.has("contains") => None,
        "minContains" if schema.draft.keyword(keyword).is_some() => written.or(Some(1.0)),
        _ => written,
    }
}

fn difference(keyword: &str, reader: &Subschema, writer: &Subschema) -> Wording {
    let [wanted, written] = [reader, writer].map(|it| {
        it.value(keyword).map_or("not set".to_owned(), |it| shortened(&it.to_string()).into_owned())
    });
    let remedy = match (reader.has(keyword), writer.has(keyword)) {
        (_, true) => format!("set the reader's `{keyword}` to {written}"),
        (true, false) => format!("remove the reader's `{keyword}`"),
        // Only `minContains` has a value without being set.
        (false, false) => "remove the reader's `contains`, which needs one matching item".to_owned(),
    };
    (format!("`{keyword}` is {wanted} for the reader and {written} for the writer"), remedy)
}
