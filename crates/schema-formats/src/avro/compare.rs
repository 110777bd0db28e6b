//! Avro's schema resolution: whether a reader can read all that a writer can write.
//!
//! Paths are JSON pointers into the reader's schema, as Confluent's are. A branch has its position in the writer's
//! union.

use super::model::{Field, Indexed, Kind, Model, Type, TypeId};
use crate::budget::{BYTES_PER_STEP, listed, shortened};
use crate::comparison::{Rules, Walk, starting_at};
use crate::{Finding, Invalid};

pub(super) fn findings(reader: &Model, writer: &Model) -> Result<Vec<Finding>, Invalid> {
    let mut resolution = Resolution { reader, writer, walk: Walk::new(""), field: None };
    resolution.compare("", reader.root, writer.root);
    resolution.walk.findings()
}

struct Resolution<'a> {
    reader: &'a Model,
    writer: &'a Model,
    walk: Walk,
    /// The innermost field. Descriptions name it, because a path has only its position.
    field: Option<&'a str>,
}

impl Rules for Resolution<'_> {
    fn walk(&mut self) -> &mut Walk {
        &mut self.walk
    }

    fn apply(&mut self, reader_id: TypeId, writer_id: TypeId) {
        let (reader, writer) = (&self.reader[reader_id], &self.writer[writer_id]);
        match (&reader.kind, &writer.kind) {
            (Kind::Union(choices), Kind::Union(branches)) => {
                let mut last = 0;
                for (at, branch) in branches.iter().enumerate() {
                    last = self.choose(&format!("/{at}"), choices, last, *branch).unwrap_or(last);
                }
            }
            (Kind::Union(choices), _) => _ = self.choose("", choices, 0, writer_id),
            (_, Kind::Union(branches)) => {
                for (at, branch) in branches.iter().enumerate() {
                    self.compare(&format!("/{at}"), reader_id, *branch);
                }
            }
            (wanted, written) if wanted.keyword() == written.keyword() || is_promoted(written, wanted) => {
                self.names(reader, writer);
                self.logical_types(reader, writer);
                self.contents(reader_id, writer_id);
            }
            _ => self.type_mismatch(reader, writer),
        }
    }
}

impl<'a> Resolution<'a> {
    fn contents(&mut self, reader: TypeId, writer: TypeId) {
        let (reader, writer) = (&self.reader[reader], &self.writer[writer]);
        match (&reader.kind, &writer.kind) {
            (Kind::Array(wanted), Kind::Array(written)) => _ = self.compare("/items", *wanted, *written),
            (Kind::Map(wanted), Kind::Map(written)) => _ = self.compare("/values", *wanted, *written),
            (Kind::Record(wanted), Kind::Record(written)) => {
                for (at, field) in wanted.iter().enumerate() {
                    self.field(&format!("/fields/{at}"), field, written);
                }
            }
            (Kind::Enum { symbols, default: None }, Kind::Enum { symbols: written, .. }) => {
                self.symbols(reader, symbols, written);
            }
            (Kind::Fixed(wanted), Kind::Fixed(written)) if wanted != written => {
                self.walk.fail("FIXED_SIZE_MISMATCH", "/size", || {
                    let name = reader.label();
                    (
                        format!("`{name}` has {wanted} bytes for the reader and {written} for the writer"),
                        "give both the same size".to_owned(),
                    )
                });
            }
            _ => {}
        }
    }

    /// Finds the position of the reader's branch that reads a type.
    fn choose(&mut self, place: &str, choices: &[TypeId], start: usize, writer_id: TypeId) -> Option<usize> {
        let writer = &self.writer[writer_id];
        let is_namesake =
            |it: &Type| it.kind.keyword() == writer.kind.keyword() && it.name() == writer.name();
        let namesake = starting_at(start, choices.len())
            .find(|at| !self.walk.spend(1) || is_namesake(&self.reader[choices[*at]]));
        let chosen = starting_at(namesake.unwrap_or(start), choices.len())
            .find(|at| self.fits(choices[*at], writer_id));
        if chosen.is_none() {
            self.walk.fail("MISSING_UNION_BRANCH", place, || {
                let (label, field) = (writer.label(), in_field(self.field));
                let remedy = match namesake {
                    Some(_) => format!("make the branch `{label}` compatible"),
                    None => format!("add `{label}` to the reader's union"),
                };
                (format!("no branch of the reader's union{field} reads the writer's `{label}`"), remedy)
            });
        }
        // This adds the warnings of the chosen branch, or tells why the obvious one fails.
        if let Some(at) = chosen.or(namesake) {
            self.compare(place, choices[at], writer_id);
        }
        chosen
    }

    fn field(&mut self, place: &str, field: &'a Field, written: &Indexed<Field>) {
        let names = || [&field.name].into_iter().chain(&field.aliases);
        self.walk.spend(lookup_steps(names()));
        let mut sources = names().filter_map(|it| written.named(it));
        match (sources.next(), sources.next()) {
            (Some(source), None) => {
                let outer = self.field.replace(&field.name);
                self.compare(&format!("{place}/type"), field.type_id, source.type_id);
                self.field = outer;
            }
            // Confluent refuses this without a name for it, also if the alias is the field's own name.
            (Some(first), Some(second)) => self.walk.fail("READER_FIELD_AMBIGUOUS", place, || {
                let (name, both) = (shortened(&field.name), listed([&first.name, &second.name]));
                (
                    format!(
                        "the name and the aliases of the reader's field `{name}` match the writer's {both}"
                    ),
                    format!("remove the alias `{}`", shortened(&second.name)),
                )
            }),
            (None, _) if field.default.is_none() => self.missing_default(place, field),
            (None, _) => {}
        }
    }

    fn missing_default(&mut self, place: &str, field: &Field) {
        // The default of an enum does not help here, but Java's library then reports another finding.
        let (kind, place) = match self.reader[field.type_id].kind {
            Kind::Enum { default: Some(_), .. } => ("TYPE_MISMATCH", &*format!("{place}/type")),
            _ => ("READER_FIELD_MISSING_DEFAULT_VALUE", place),
        };
        self.walk.fail(kind, place, || {
            let name = shortened(&field.name);
            (
                format!("the reader's field `{name}` has no default, and the writer lacks it"),
                format!("give `{name}` a default"),
            )
        });
    }

    fn symbols(&mut self, reader: &Type, known: &Indexed<String>, written: &[String]) {
        self.walk.spend(lookup_steps(written.iter()));
        let missing: Vec<_> = written.iter().filter(|it| known.position(it).is_none()).collect();
        if !missing.is_empty() {
            self.walk.fail("MISSING_ENUM_SYMBOLS", "/symbols", || {
                (
                    format!("the reader's enum `{}` lacks {}", reader.label(), listed(missing)),
                    "give the reader's enum these symbols, or a default of its own".to_owned(),
                )
            });
        }
    }

    fn names(&mut self, reader: &Type, writer: &Type) {
        let (Some(heading), Some(written)) = (&reader.heading, writer.name()) else { return };
        self.walk.spend(heading.aliases.len());
        // In a namespace, an alias such as `.A` is printed as `A`, and then means another name.
        let can_be_alias = heading.name.namespace.is_empty() || !written.namespace.is_empty();
        if heading.name.simple != written.simple && !(can_be_alias && heading.aliases.contains(written)) {
            self.walk.fail("NAME_MISMATCH", "/name", || {
                let alias = if can_be_alias { &format!(", or the alias `{written}`") } else { "" };
                (
                    format!("the reader's type is named `{}`, and the writer's `{written}`", heading.name),
                    format!("give the reader's type the name `{}`{alias}", written.simple),
                )
            });
        }
    }

    fn logical_types(&mut self, reader: &Type, writer: &Type) {
        if reader.logical != writer.logical {
            self.walk.warn("LOGICAL_TYPE_CHANGED", "", || {
                let [wanted, written] = [reader, writer]
                    .map(|it| it.logical.as_ref().map_or_else(|| it.label(), ToString::to_string));
                let field = in_field(self.field);
                (
                    format!(
                        "the reader takes the writer's `{written}`{field} as `{wanted}`, without conversion"
                    ),
                    "keep the logical type, and add a field for the other one".to_owned(),
                )
            });
        }
    }

    fn type_mismatch(&mut self, reader: &Type, writer: &Type) {
        self.walk.fail("TYPE_MISMATCH", "", || {
            let [wanted, written] = [reader, writer].map(|it| match it.name() {
                Some(name) => format!("{} `{name}`", it.kind.keyword()),
                None => format!("`{}`", it.kind.keyword()),
            });
            (
                format!("the reader's {wanted}{} cannot read the writer's {written}", in_field(self.field)),
                format!("keep the type, or give the reader a union with {written}"),
            )
        });
    }
}

fn is_promoted(from: &Kind, to: &Kind) -> bool {
    matches!(
        (from, to),
        (Kind::Int, Kind::Long | Kind::Float | Kind::Double)
            | (Kind::Long, Kind::Float | Kind::Double)
            | (Kind::Float, Kind::Double)
            | (Kind::Text, Kind::Bytes)
            | (Kind::Bytes, Kind::Text)
    )
}

fn lookup_steps<'a>(names: impl Iterator<Item = &'a String>) -> usize {
    names.map(|it| 1 + it.len() / BYTES_PER_STEP).sum()
}

fn in_field(field: Option<&str>) -> String {
    field.map(|it| format!(" in the field `{}`", shortened(it))).unwrap_or_default()
}
