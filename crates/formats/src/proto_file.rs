//! Reads messages and enums from `.proto` text. The registry has validated it, so all other statements are skipped.

use std::collections::BTreeMap;

use crate::{Result, Undecodable, check_limits, json, qualified};

const INVALID: Undecodable = Undecodable("the schema is not valid Protobuf");

/// Types by full name.
#[derive(Debug, Default)]
pub(crate) struct ProtoTypes {
    pub messages: BTreeMap<String, ProtoMessage>,
    pub enums: BTreeMap<String, BTreeMap<i64, String>>,
}

#[derive(Debug, Default)]
pub(crate) struct ProtoMessage {
    pub fields: BTreeMap<i64, ProtoField>,
    /// Full names of the messages in it, in their order.
    pub nested: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct ProtoField {
    pub name: String,
    /// Its type as it is written.
    pub kind: String,
    pub is_repeated: bool,
}

/// The outline of a file.
#[derive(Debug, Default)]
pub(crate) struct ProtoFile {
    /// Full names of its outermost messages, in their order.
    pub outermost: Vec<String>,
    /// Paths, and whether the import is public.
    pub imports: Vec<(String, bool)>,
}

impl ProtoTypes {
    /// Adds the types of a file.
    pub fn read(&mut self, mut text: &str) -> Result<ProtoFile> {
        let (mut imports, mut rest) = (Vec::new(), text);
        while let words @ [_, ..] = &statement(&mut rest)[..] {
            if let ["import", .., path, ";"] = words
                && path.starts_with(['"', '\''])
            {
                imports.push((path.trim_matches(['"', '\'']).to_owned(), words[1] == "public"));
            }
        }
        Ok(ProtoFile { outermost: self.block(&mut text, String::new(), 0)?.nested, imports })
    }

    /// Reads statements up to the end of a block or of the file.
    fn block(&mut self, text: &mut &str, mut scope: String, depth: usize) -> Result<ProtoMessage> {
        check_limits(depth, "")?;
        let mut found = ProtoMessage::default();
        loop {
            let (kind, name, number, is_repeated) = match statement(text)[..] {
                [] if depth > 0 => return Err(INVALID),
                [] | [.., "}"] => return Ok(found),
                ["package", name, ";"] => {
                    scope = name.to_owned();
                    continue;
                }
                ref words @ [.., "{"] => {
                    self.inner_block(words, text, &scope, depth + 1, &mut found)?;
                    continue;
                }
                ["option", ..] => continue,
                ["map", "<", key, ",", value, ">", name, "=", number, ";"] => {
                    let entry = format!("{name} entry");
                    let fields = [(1, field(key, "key", false)), (2, field(value, "value", false))].into();
                    self.messages
                        .insert(qualified(&scope, &entry)?, ProtoMessage { fields, nested: Vec::new() });
                    (entry, name, number, true)
                }
                ["repeated", kind, name, "=", number, ";"] => (kind.to_owned(), name, number, true),
                [.., kind, name, "=", number, ";"] => (kind.to_owned(), name, number, false),
                // A value of an enum.
                [name, "=", number, ";"] => (String::new(), name, number, false),
                _ => continue,
            };
            if let Some(number) = integer(number) {
                found.fields.entry(number).or_insert(field(&kind, name, is_repeated));
            }
        }
    }

    fn inner_block(
        &mut self,
        words: &[&str],
        text: &mut &str,
        scope: &str,
        depth: usize,
        outer: &mut ProtoMessage,
    ) -> Result {
        let name = qualified(scope, words.get(1).unwrap_or(&""))?;
        let inner = self.block(text, name.clone(), depth)?;
        match words {
            ["message", _, _] => {
                outer.nested.push(name.clone());
                self.messages.insert(name, inner);
            }
            ["enum", _, _] => {
                self.enums
                    .insert(name, inner.fields.into_iter().map(|(number, it)| (number, it.name)).collect());
            }
            ["oneof", _, _] => outer.fields.extend(inner.fields),
            _ => {}
        }
        Ok(())
    }

    /// The full name of a type that a message names: the innermost scope wins.
    pub fn resolve(&self, mut scope: &str, name: &str) -> String {
        while !scope.is_empty() && !name.starts_with('.') {
            let full = format!("{scope}.{name}");
            if self.messages.contains_key(&full) || self.enums.contains_key(&full) {
                return full;
            }
            scope = scope.rsplit_once('.').unwrap_or_default().0;
        }
        name.trim_start_matches('.').to_owned()
    }
}

/// A decimal, hexadecimal or octal number.
fn integer(text: &str) -> Option<i64> {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |it| (-1, it));
    let (digits, radix) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (&digits[2..], 16),
        [b'0', ..] => (digits, 8),
        _ => (digits, 10),
    };
    u32::from_str_radix(digits, radix).ok().map(|it| sign * i64::from(it))
}

fn field(kind: &str, name: &str, is_repeated: bool) -> ProtoField {
    ProtoField { name: name.to_owned(), kind: kind.to_owned(), is_repeated }
}

/// The tokens up to the next `;`, `{` or `}`, without comments and without options in square brackets.
fn statement<'a>(text: &mut &'a str) -> Vec<&'a str> {
    let (mut words, mut brackets) = (Vec::new(), 0_usize);
    while let Some(token) = token(text) {
        match token {
            "[" => brackets += 1,
            "]" => brackets = brackets.saturating_sub(1),
            _ if brackets > 0 || token.starts_with('/') => {}
            _ => words.push(token),
        }
        if matches!(words.last(), Some(&(";" | "{" | "}"))) {
            break;
        }
    }
    words
}

fn token<'a>(text: &mut &'a str) -> Option<&'a str> {
    let is_word = |it: char| it.is_alphanumeric() || "_.-".contains(it);
    let rest = text.trim_start();
    let length = match rest.chars().next()? {
        '"' | '\'' => Some(json::quoted_length(rest)),
        _ if rest.starts_with("//") => rest.find('\n'),
        _ if rest.starts_with("/*") => rest[2..].find("*/").map(|at| at + 4),
        first if is_word(first) => rest.find(|it| !is_word(it)),
        first => Some(first.len_utf8()),
    };
    let (token, after) = rest.split_at(length.unwrap_or(rest.len()));
    *text = after;
    Some(token)
}
