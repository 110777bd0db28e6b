//! Compares two schemas: messages by name, fields by number. The verdicts and the names of failures are those of
//! Confluent's registry 8.3. Where it passes a change that loses or garbles values, there is a warning.

use std::collections::BTreeMap;

use super::tree::{Label, Scalar, keyword};
use super::types::{Kind, LinkedField, Type, TypeId, Types};
use super::{Result, invalid};
use crate::Finding;

/// Most messages and fields that one comparison visits.
const MAX_STEPS: usize = 2_000_000;
/// Most failures that are reported, and most warnings.
const MAX_FINDINGS: usize = 1_000;

/// Messages can refer to each other in long chains, so pairs wait in a list instead of on the stack.
struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    pairs: Vec<Pair<'a>>,
    positions: BTreeMap<(TypeId, TypeId), usize>,
    /// The position of the pair that is being compared; `None` for the files.
    current: Option<usize>,
    failures: Vec<Finding>,
    warnings: Vec<Finding>,
}

/// A message of the reader and the writer's of the same name.
struct Pair<'a> {
    read: &'a Type,
    written: &'a Type,
    has_failed: bool,
    /// The pairs that fail with this one: that around it, and those with a field that imports it.
    users: Vec<(usize, Option<&'a LinkedField>)>,
}

/// A type, as far as compatibility tells types apart.
enum Shape<'a> {
    /// One type for all that can replace each other.
    Scalar(Scalar),
    Message(&'a str, Option<TypeId>),
    Map(&'a Type),
    Group,
}

pub(super) fn compare(reader: &Types, writer: &Types) -> Result<Vec<Finding>> {
    let (pairs, positions, failures, warnings) = Default::default();
    let mut comparison = Comparison { reader, writer, pairs, positions, current: None, failures, warnings };
    comparison.files();
    let (mut next, mut steps) = (0, 0);
    while let Some(&Pair { read, written, .. }) = comparison.pairs.get(next) {
        steps += [read, written].iter().map(|it| 1 + it.fields.len() + it.nested.len()).sum::<usize>();
        if steps > MAX_STEPS {
            return Err(invalid(format!("the comparison takes more than {MAX_STEPS} steps")));
        }
        comparison.current = Some(next);
        comparison.oneofs(read, written);
        comparison.required_fields(read, written);
        comparison.fields(read, written);
        comparison.messages(&read.nested, &written.nested);
        next += 1;
    }
    comparison.fail_users();
    Ok(comparison.failures.into_iter().chain(comparison.warnings).collect())
}

impl<'a> Comparison<'a> {
    fn files(&mut self) {
        let (read, written) = (self.reader.root(), self.writer.root());
        let [new, old] = [read, written].map(|it| &it.tree.package);
        if new != old {
            let what = format!("the package is `{new}` in the reader and `{old}` in the writer");
            self.fail("PACKAGE_CHANGED", "", what, "use the same package in both");
        }
        self.messages(&read.outermost, &written.outermost);
    }

    fn messages(&mut self, read: &[TypeId], written: &[TypeId]) {
        let (reader, writer) = (self.reader, self.writer);
        let by_name: BTreeMap<_, _> = read.iter().map(|id| (reader[*id].local_name(), *id)).collect();
        for &id in written {
            let name = writer[id].local_name();
            match by_name.get(name) {
                Some(read) => self.enqueue(*read, id, None),
                None if writer[id].is_map_entry => {}
                None => self.fail(
                    "MESSAGE_REMOVED",
                    name.rsplit('.').next().unwrap_or(name),
                    format!("the reader lacks the writer's message `{name}`"),
                    &format!("define `{name}` in the reader too, even if no field uses it"),
                ),
            }
        }
    }

    fn enqueue(&mut self, read: TypeId, written: TypeId, field: Option<&'a LinkedField>) {
        let at = *self.positions.entry((read, written)).or_insert(self.pairs.len());
        if at == self.pairs.len() {
            let (read, written) = (&self.reader[read], &self.writer[written]);
            self.pairs.push(Pair { read, written, has_failed: false, users: Vec::new() });
        }
        self.pairs[at].users.extend(self.current.map(|user| (user, field)));
    }

    fn oneofs(&mut self, read: &Type, written: &Type) {
        // For each oneof of the reader: how many of its fields the writer has outside of oneofs, and inside.
        let mut origins = BTreeMap::<&str, [usize; 2]>::new();
        for (oneof, number) in read.fields.iter().filter_map(|it| Some((it.oneof.as_ref()?, it.number))) {
            let counts = origins.entry(oneof).or_default();
            if let Some(old) = counted_field(written, number) {
                counts[usize::from(old.oneof.is_some())] += 1;
            }
        }
        for (oneof, [outside, inside]) in &origins {
            let kind = match (outside, inside) {
                (2.., _) => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                (1, 1..) => "FIELD_MOVED_TO_EXISTING_ONEOF",
                _ => continue,
            };
            let what = format!("the reader's oneof `{oneof}` has fields that the writer can set together");
            self.fail(
                kind,
                oneof,
                what,
                "move only one field into a oneof, and give its other fields new numbers",
            );
        }
        for old in counted_fields(written) {
            if let Some(oneof) = old.oneof.as_deref().filter(|it| origins.contains_key(it))
                && counted_field(read, old.number).is_none_or(|it| it.oneof != old.oneof)
            {
                let what = format!("the reader's oneof `{oneof}` lacks the writer's field `{}`", old.name);
                self.fail("ONEOF_FIELD_REMOVED", &place(old), what, "keep the field in this oneof in both");
            }
        }
    }

    fn required_fields(&mut self, read: &Type, written: &Type) {
        for old in counted_fields(written).filter(|it| it.is_required()) {
            if counted_field(read, old.number).is_none() {
                let what = format!("the reader lacks the writer's required field `{}`", old.name);
                self.fail(
                    "REQUIRED_FIELD_REMOVED",
                    &place(old),
                    what,
                    "keep the field in both, or make it optional in the writer",
                );
            }
        }
        for new in counted_fields(read).filter(|it| it.is_required()) {
            if counted_field(written, new.number).is_none_or(|it| it.oneof.is_some()) {
                let what = format!("the writer lacks the reader's required field `{}`", new.name);
                self.fail(
                    "REQUIRED_FIELD_ADDED",
                    &place(new),
                    what,
                    "keep the field in both, or make it optional in the reader",
                );
            }
        }
    }

    fn fields(&mut self, read: &'a Type, written: &'a Type) {
        let numbers: BTreeMap<_, _> = written.fields.iter().map(|it| (&it.name, it.number)).collect();
        for new @ LinkedField { name, number, .. } in &read.fields {
            if let Some(old) =
                numbers.get(name).filter(|_| written.field(*number).is_none_or(|it| it.name != *name))
            {
                let what = format!("`{name}` has the number {number} in the reader and {old} in the writer");
                self.warn(
                    "FIELD_NUMBER_CHANGED",
                    new,
                    what,
                    "use the same number in both: records hold no names",
                );
            }
            if let Some(old) = written.field(*number) {
                self.field(new, old);
            }
        }
    }

    fn field(&mut self, new: &'a LinkedField, old: &'a LinkedField) {
        // Confluent does not compare a field that enters or leaves a oneof.
        let is_binding = new.oneof == old.oneof && is_counted(new) && is_counted(old);
        let (read, written) = (shape(self.reader, &new.kind), shape(self.writer, &old.kind));
        let is_number = matches!(read, Shape::Scalar(it) if it != Scalar::Bytes);
        let user = is_binding.then_some(new);
        let mismatches: Vec<_> = match (read, written) {
            (Shape::Map(read), Shape::Map(written)) => (read.fields.iter().zip(&written.fields))
                .filter_map(|(new, old)| self.mismatch(&new.kind, &old.kind, user))
                .collect(),
            _ => self.mismatch(&new.kind, &old.kind, user).into_iter().collect(),
        };
        if mismatches.is_empty() && new.label != old.label {
            self.labels(new, old, is_binding && is_number);
        }
        for kind in mismatches {
            let (read, written) = (describe(self.reader, &new.kind), describe(self.writer, &old.kind));
            let what = format!("`{}` is {read} in the reader and {written} in the writer", new.name);
            let remedy = "use the same type in both, or give the changed field a new number";
            if is_binding {
                self.fail(kind, &place(new), what, remedy)
            } else {
                self.warn(kind, new, what, remedy)
            }
        }
    }

    /// An imported message is compared later, on behalf of `user`. The file's own messages are all compared anyway.
    fn mismatch(
        &mut self,
        read: &'a Kind,
        written: &'a Kind,
        user: Option<&'a LinkedField>,
    ) -> Option<&'static str> {
        match (shape(self.reader, read), shape(self.writer, written)) {
            (Shape::Scalar(new), Shape::Scalar(old)) => (new != old).then_some("FIELD_SCALAR_KIND_CHANGED"),
            (Shape::Message(new, _), Shape::Message(old, _)) if new != old => {
                Some("FIELD_NAMED_TYPE_CHANGED")
            }
            (Shape::Message(_, new), Shape::Message(_, old)) => {
                if self.reader.is_imported(new?) || self.writer.is_imported(old?) {
                    self.enqueue(new?, old?, Some(user?));
                }
                None
            }
            (Shape::Map(_), Shape::Map(_)) | (Shape::Group, Shape::Group) => None,
            _ => Some("FIELD_KIND_CHANGED"),
        }
    }

    fn labels(&mut self, new: &LinkedField, old: &LinkedField, is_binding: bool) {
        let [read, written] = [new, old].map(|it| keyword(it.label.unwrap_or(Label::Optional).as_str_name()));
        let what = format!("`{}` is {read} in the reader and {written} in the writer", new.name);
        let remedy = "use the same label in both, or give the changed field a new number";
        if is_binding && new.label.is_some() && old.label.is_some() {
            self.fail("FIELD_NUMERIC_LABEL_CHANGED", &place(new), what, remedy);
        } else if new.is_repeated() != old.is_repeated() || new.is_required() {
            self.warn("FIELD_LABEL_CHANGED", new, what, remedy);
        }
    }

    /// A field fails if its imported message has failed, and so does the message with that field.
    fn fail_users(&mut self) {
        let mut failed: Vec<_> = (0..self.pairs.len()).filter(|at| self.pairs[*at].has_failed).collect();
        while let Some(at) = failed.pop() {
            let name = &self.pairs[at].read.name;
            for (user, field) in std::mem::take(&mut self.pairs[at].users) {
                failed.push(user);
                self.current = Some(user);
                if let Some(field) = field {
                    let what = format!("the reader's `{name}` in `{}` cannot read the writer's", field.name);
                    self.fail(
                        "FIELD_NAMED_TYPE_CHANGED",
                        &place(field),
                        what,
                        "refer to a compatible version of its file",
                    );
                }
            }
        }
    }

    fn fail(&mut self, kind: &'static str, place: &str, description: String, remedy: &str) {
        if let Some(at) = self.current {
            self.pairs[at].has_failed = true;
        }
        if self.failures.len() < MAX_FINDINGS {
            let (path, remedy) = (self.path(place), remedy.to_owned());
            self.failures.push(Finding { kind, path, description, remedy, is_warning: false });
        }
    }

    fn warn(&mut self, kind: &'static str, field: &LinkedField, description: String, remedy: &str) {
        if self.warnings.len() < MAX_FINDINGS {
            let (path, remedy) = (self.path(&place(field)), remedy.to_owned());
            self.warnings.push(Finding { kind, path, description, remedy, is_warning: true });
        }
    }

    fn path(&self, place: &str) -> String {
        let message = self.current.map(|at| self.pairs[at].read.local_name().replace('.', "/") + "/");
        format!("#/{}{place}", message.unwrap_or_default())
    }
}

/// Confluent's verdict takes no notice of groups.
fn is_counted(field: &LinkedField) -> bool {
    !matches!(field.kind, Kind::Group(_))
}

fn counted_field(message: &Type, number: i32) -> Option<&LinkedField> {
    message.field(number).filter(|it| is_counted(it))
}

fn counted_fields(message: &Type) -> impl Iterator<Item = &LinkedField> {
    message.fields.iter().filter(|it| is_counted(it))
}

/// The path of a field within its message.
fn place(LinkedField { oneof, number, .. }: &LinkedField) -> String {
    oneof.as_ref().map_or_else(|| number.to_string(), |oneof| format!("{oneof}/{number}"))
}

fn shape<'a>(types: &'a Types, kind: &'a Kind) -> Shape<'a> {
    match kind {
        Kind::Scalar(scalar) => Shape::Scalar(match scalar {
            Scalar::Int32 | Scalar::Uint32 | Scalar::Uint64 | Scalar::Bool => Scalar::Int64,
            Scalar::Sint32 => Scalar::Sint64,
            Scalar::Sfixed32 => Scalar::Fixed32,
            Scalar::Sfixed64 => Scalar::Fixed64,
            Scalar::String => Scalar::Bytes,
            other => *other,
        }),
        Kind::Enum(_) => Shape::Scalar(Scalar::Int64),
        Kind::Message(id) if types[*id].is_map_entry => Shape::Map(&types[*id]),
        Kind::Message(id) => Shape::Message(types[*id].local_name(), Some(*id)),
        Kind::Unknown(name) => Shape::Message(name, None),
        Kind::Group(_) => Shape::Group,
    }
}

fn describe(types: &Types, kind: &Kind) -> String {
    let name = |kind: &Kind| match kind {
        Kind::Scalar(scalar) => keyword(scalar.as_str_name()),
        Kind::Enum(id) | Kind::Message(id) => types[*id].name.clone(),
        Kind::Group(_) => "a group".to_owned(),
        Kind::Unknown(name) => name.clone(),
    };
    match shape(types, kind) {
        Shape::Map(entry) => format!("map<{}, {}>", name(&entry.fields[0].kind), name(&entry.fields[1].kind)),
        _ => name(kind),
    }
}
