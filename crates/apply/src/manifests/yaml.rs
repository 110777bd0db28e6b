//! A tree of YAML in which each value knows its line. The library parses; aliases and merge keys are resolved here.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use granit_parser::{ErrorKind, Event, Parser, ScanError};
use milena_config::text::{UNREADABLE, is_unreadable, lines};

use super::templates::has_placeholder;
use crate::findings::{Place, Remark};

/// Bounds the recursion when a tree is dropped. Aliases nest deeper than the text does.
const MAX_DEPTH: usize = 256;
/// The beginnings of the keys that direct a strategic merge patch of Kubernetes.
const PATCH_DIRECTIVES: [&str; 4] = ["$patch", "$retainKeys", "$setElementOrder", "$deleteFromPrimitiveList"];

/// A value. It has no `Debug`, because it may be a password.
#[derive(Clone)]
pub struct Node {
    /// The key of a field; empty for a document and an item of a list.
    pub name: Rc<str>,
    /// The line of the key, or else of the value.
    pub place: Place,
    /// Shared, so that an alias costs no copy.
    pub value: Rc<Value>,
    depth: usize,
}

pub enum Value {
    /// Written as `null`.
    Null,
    /// Nothing is written, as where envsubst has met a variable that is not set. The parser gives `~` for it.
    Empty,
    /// A plain text has no quotes and no tag, so it may be a number or a boolean.
    Text {
        text: String,
        is_plain: bool,
    },
    List(Vec<Node>),
    /// A value with a tag such as `!vault` or `!include`, which another program must replace.
    Tagged,
    /// It may have a key twice: that is a mistake only in the resources that are read.
    Map(Vec<Node>),
}

/// A list or a map whose end has not come yet.
struct Open {
    place: Place,
    anchor: usize,
    is_tagged: bool,
    /// Of a map: keys and values in turn.
    children: Vec<Node>,
}

/// The documents of a file.
pub fn parse(file: &str, text: &str) -> Result<Vec<Node>, Remark> {
    let file: Rc<str> = file.into();
    let at = |line| Place { file: Rc::clone(&file), line };
    let (mut documents, mut open) = (Vec::new(), Vec::<Open>::new());
    let mut anchors = BTreeMap::<usize, Node>::new();
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| at(error.marker().line()).remark(syntax(&error)))?;
        let place = at(span.start.line());
        let is_tagged = event.tag().is_some_and(|it| it.core_suffix().is_none() && it.original() != "!");
        let (node, anchor) = match event {
            Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                let is_plain = style.is_plain() && tag.is_none();
                let value = match &*text {
                    _ if is_tagged => Value::Tagged,
                    "" | "~" if is_plain => Value::Empty,
                    "null" | "Null" | "NULL" if is_plain => Value::Null,
                    _ => Value::Text { text: text.into_owned(), is_plain },
                };
                (Node::new(place, value)?, anchor)
            }
            Event::Alias { anchor_id: anchor, .. } => match anchors.get(&anchor) {
                Some(node) => (Node { place, ..node.clone() }, 0),
                None => return Err(place.remark("an alias cannot stand within its own anchor")),
            },
            Event::SequenceStart { anchor_id: anchor, .. }
            | Event::MappingStart { anchor_id: anchor, .. } => {
                open.push(Open { place, anchor, is_tagged, children: Vec::new() });
                continue;
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let Some(Open { place, anchor, is_tagged, children }) = open.pop() else { continue };
                let value = if is_tagged {
                    Value::Tagged
                } else if matches!(event, Event::MappingEnd { .. }) {
                    map(&children)?
                } else {
                    Value::List(children)
                };
                (Node::new(place, value)?, anchor)
            }
            _ => continue,
        };
        if anchor != 0 {
            anchors.insert(anchor, node.clone());
        }
        open.last_mut().map_or(&mut documents, |it| &mut it.children).push(node);
    }
    Ok(documents)
}

/// Refuses a key or value whose bytes could not be decoded. A comment may have any.
pub fn check_encoding(file: &str, text: &str) -> Result<(), Remark> {
    if !is_unreadable(text) {
        return Ok(());
    }
    let in_scalar = || {
        let mut events = Parser::new_from_str(text).map_while(Result::ok);
        events.find_map(|(event, span)| {
            let Event::Scalar { value, .. } = event else { return None };
            value.contains(char::REPLACEMENT_CHARACTER).then_some(())?;
            let mut own_lines = (1..=span.end.line()).zip(lines(text));
            own_lines
                .find(|(number, line)| *number >= span.start.line() && is_unreadable(line))
                .map(|it| it.0)
        })
    };
    // A zero ends the text for the parser.
    let with_zero = lines(text).position(|line| line.contains('\0')).map(|at| at + 1);
    with_zero
        .or_else(in_scalar)
        .map_or(Ok(()), |line| Err(Place { file: file.into(), line }.remark(UNREADABLE)))
}

fn syntax(error: &ScanError) -> String {
    // The library quotes the character, which may belong to a password.
    let why = match error.kind() {
        ErrorKind::UnexpectedCharacter { .. } => {
            "a value that begins with this character needs quotes".to_owned()
        }
        _ => error.info(),
    };
    format!("invalid YAML at column {}: {why}", error.marker().col() + 1)
}

/// A field of the map itself wins over a merged one, and an earlier merged one over a later.
fn map(keys_and_values: &[Node]) -> Result<Value, Remark> {
    let field = |pair: &[Node; 2]| {
        let name = pair[0].text().unwrap_or("?").into();
        Node { name, place: pair[0].place.clone(), ..pair[1].clone() }
    };
    let (merges, mut fields): (Vec<_>, Vec<_>) =
        keys_and_values.as_chunks().0.iter().map(field).partition(|it| &*it.name == "<<");
    for merge in &merges {
        let mut known: BTreeSet<_> = fields.iter().map(|it| Rc::clone(&it.name)).collect();
        for source in merge.list().unwrap_or(std::slice::from_ref(merge)) {
            let merged = source.entries()?.iter().filter(|it| known.insert(Rc::clone(&it.name)));
            fields.extend(merged.cloned());
        }
    }
    Ok(Value::Map(fields))
}

impl Node {
    fn new(place: Place, value: Value) -> Result<Self, Remark> {
        let depth = match &value {
            Value::List(children) | Value::Map(children) => children.iter().map(|it| it.depth + 1).max(),
            _ => None,
        };
        match depth.unwrap_or(0) {
            MAX_DEPTH.. => Err(place.remark(format!("values are nested more than {MAX_DEPTH} deep"))),
            depth => Ok(Self { name: "".into(), place, value: Rc::new(value), depth }),
        }
    }

    /// This value, which mistakes call by this name.
    pub fn named(name: &str, node: &Node) -> Self {
        Self { name: name.into(), ..node.clone() }
    }

    /// A mistake whose sentence begins with the name of this field.
    pub fn mistake(&self, predicate: &str) -> Remark {
        let name = if self.name.is_empty() { "this item" } else { &self.name };
        self.place.remark(format!("{name} {predicate}"))
    }

    fn must_be(&self, what: &str) -> Remark {
        match *self.value {
            Value::Tagged => self.mistake("has a tag for another program; render it first"),
            _ => self.mistake(&format!("must be {what}")),
        }
    }

    pub fn is_null(&self) -> bool {
        matches!(*self.value, Value::Null | Value::Empty)
    }

    pub fn text(&self) -> Result<&str, Remark> {
        match &*self.value {
            Value::Text { text, .. } => Ok(text),
            Value::Null | Value::Empty => Err(self.mistake("has no value")),
            _ => Err(self.must_be("a single value")),
        }
    }

    pub fn list(&self) -> Result<&[Node], Remark> {
        match &*self.value {
            Value::List(items) => Ok(items),
            _ => Err(self.must_be("a list")),
        }
    }

    /// The fields of a map, of which no two have the same name.
    pub fn entries(&self) -> Result<&[Node], Remark> {
        let Value::Map(fields) = &*self.value else { return Err(self.must_be("a map of fields")) };
        let mut lines = BTreeMap::new();
        for field in fields {
            if PATCH_DIRECTIVES.iter().any(|it| field.name.starts_with(it)) {
                return Err(field.mistake("belongs to a patch; render it first"));
            }
            if let Some(line) = lines.insert(&field.name, field.place.line) {
                let is_top = ["apiVersion", "kind"].contains(&&*field.name);
                let advice = if is_top { "; separate resources by a line ---" } else { "" };
                return Err(field.mistake(&format!("is already given in line {line}{advice}")));
            }
        }
        Ok(fields)
    }

    /// Checks that this is a map with no other fields than these. A misspelt field must not go unnoticed.
    pub fn allow_only(&self, known: &[&str]) -> Result<&Self, Remark> {
        match self.entries()?.iter().find(|it| !known.contains(&&*it.name)) {
            Some(field) => {
                Err(field.mistake(&format!("is not a field here; known are {}", known.join(", "))))
            }
            None => Ok(self),
        }
    }

    /// A field. One without a value counts as absent, as in Kubernetes.
    pub fn get(&self, name: &str) -> Option<&Node> {
        let Value::Map(fields) = &*self.value else { return None };
        fields.iter().find(|it| &*it.name == name && !it.is_null())
    }

    /// A field whose absence would select a default. It is also found if it is empty, so that reading it is a mistake.
    pub fn given(&self, name: &str) -> Option<&Node> {
        let Value::Map(fields) = &*self.value else { return None };
        fields.iter().find(|it| &*it.name == name && !matches!(*it.value, Value::Null))
    }

    /// A given field of a field, which must be a map. Charts often repeat a label, so only a contradiction is a
    /// mistake.
    pub fn get_in(&self, map: &str, name: &str) -> Result<Option<&Node>, Remark> {
        let Some(map) = self.get(map) else { return Ok(None) };
        let agrees =
            |it: &Node| &*it.name != name || map.get(name).is_none_or(|first| first.text() == it.text());
        match &*map.value {
            Value::Map(fields) if fields.iter().all(agrees) => Ok(map.given(name)),
            _ => map.entries().map(|_| None),
        }
    }

    /// This value and all values within it. The content of an anchor comes once, because aliases can multiply it.
    pub fn descendants(&self) -> Vec<&Node> {
        let (mut all, mut seen, mut next) = (vec![self], BTreeSet::new(), 0);
        while let Some(&node) = all.get(next) {
            if let Value::List(children) | Value::Map(children) = &*node.value
                && seen.insert(Rc::as_ptr(&node.value))
            {
                all.extend(children);
            }
            next += 1;
        }
        all
    }

    pub fn require(&self, name: &str) -> Result<&Node, Remark> {
        self.get(name).ok_or_else(|| self.mistake(&format!("lacks {name}")))
    }

    /// The meaning of one of some words.
    pub fn one_of<T: Copy>(&self, words: &[(&str, T)]) -> Result<T, Remark> {
        let text = self.text()?;
        words.iter().find(|(word, _)| word.eq_ignore_ascii_case(text)).map(|it| it.1).ok_or_else(|| {
            let words: Vec<&str> = words.iter().map(|it| it.0).collect();
            self.mistake(&format!("cannot be {text:?}; choose from {}", words.join(", ")))
        })
    }

    /// The text that Strimzi gets for a value. Kubernetes reads YAML 1.1 and passes JSON on, so `yes` becomes `true`, and
    /// `6.048e+08`, as Helm writes large numbers, becomes `604800000`.
    pub fn scalar(&self) -> Result<String, Remark> {
        let text = self.rendered()?;
        if !matches!(*self.value, Value::Text { is_plain: true, .. }) {
            return Ok(text.to_owned());
        }
        let number = text.replace('_', "");
        let digits = number.trim_start_matches(['-', '+']);
        if digits.len() > 1 && digits.starts_with('0') && digits.bytes().all(|it| it.is_ascii_digit()) {
            return Err(self.mistake("begins with 0, which makes a number octal; remove the 0"));
        }
        let whole = |it: &f64| it.fract() == 0.0 && it.abs() < 2f64.powi(53);
        Ok(match (&*text.to_ascii_lowercase(), number.parse::<i64>(), number.parse().ok().filter(whole)) {
            ("true" | "yes" | "on", ..) => "true".to_owned(),
            ("false" | "no" | "off", ..) => "false".to_owned(),
            (_, Ok(number), _) => number.to_string(),
            (_, _, Some(number)) => number.to_string(),
            _ => text.to_owned(),
        })
    }

    /// The name of something in the cluster. Kafka would store a placeholder in an ACL or a user without complaint.
    pub fn identifier(&self) -> Result<&str, Remark> {
        match self.rendered()? {
            "" => Err(self.mistake("is empty")),
            text if text.trim() != text || text.contains(char::is_control) => {
                Err(self.mistake("has a blank at its beginning or end, or a control character"))
            }
            text if text.len() > i16::MAX as usize / 2 => Err(self.mistake("is too long")),
            text => Ok(text),
        }
    }

    fn rendered(&self) -> Result<&str, Remark> {
        match self.text()? {
            text if has_placeholder(text) => Err(self.mistake("has a placeholder; fill it in first")),
            text => Ok(text),
        }
    }
}
