//! Reads the text of JSON into a tree.

use std::collections::BTreeMap;

use super::number::NON_FINITE;
use super::{Json, MAX_NESTING};
use crate::Invalid;

/// Longest number, as in Jackson.
const MAX_NUMBER_BYTES: usize = 1000;

/// What a text may have beyond the standard. Confluent's registry accepts the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syntax {
    Standard,
    /// Comments.
    AvroSchema,
    /// Numbers that are not finite, which become strings, and any text after the value.
    JsonSchema,
}

impl Syntax {
    pub fn parse(self, text: &str) -> Result<Json, Invalid> {
        let mut reader = Reader { text, rest: text, syntax: self };
        let value = reader.value(0)?;
        reader.skip_blanks();
        match reader.rest.is_empty() || self == Self::JsonSchema {
            true => Ok(value),
            false => Err(reader.refusal("expected the end of the text")),
        }
    }
}

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
    syntax: Syntax,
}

impl Reader<'_> {
    fn value(&mut self, depth: usize) -> Result<Json, Invalid> {
        self.skip_blanks();
        match self.rest.as_bytes().first() {
            Some(b'[' | b'{') if depth >= MAX_NESTING => {
                Err(self.refusal(&format!("it is nested deeper than {MAX_NESTING} levels")))
            }
            Some(b'[') => self.array(depth + 1),
            Some(b'{') => self.object(depth + 1),
            Some(b'"') => self.string().map(Json::Text),
            _ => self.word(),
        }
    }

    fn array(&mut self, depth: usize) -> Result<Json, Invalid> {
        let mut items = Vec::new();
        self.take('[');
        while !self.take(']') {
            if !items.is_empty() {
                self.expect(',', "expected `,` or `]`")?;
            }
            items.push(self.value(depth)?);
        }
        Ok(Json::Array(items))
    }

    fn object(&mut self, depth: usize) -> Result<Json, Invalid> {
        let (mut members, mut positions) = (Vec::new(), BTreeMap::new());
        self.take('{');
        while !self.take('}') {
            if !members.is_empty() {
                self.expect(',', "expected `,` or `}`")?;
            }
            let key = self.string()?;
            self.expect(':', "expected `:`")?;
            let position = *positions.entry(key.clone()).or_insert(members.len());
            let member = (key, self.value(depth)?);
            match members.get_mut(position) {
                Some(earlier) => *earlier = member,
                None => members.push(member),
            }
        }
        Ok(Json::Object(members))
    }

    fn string(&mut self) -> Result<String, Invalid> {
        self.expect('"', "expected a string")?;
        let mut text = String::new();
        loop {
            let end = self.rest.bytes().position(|it| matches!(it, b'"' | b'\\' | ..b' '));
            let (plain, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
            text.push_str(plain);
            self.rest = rest;
            match rest.as_bytes().first() {
                Some(b'"') => {
                    self.rest = &rest[1..];
                    return Ok(text);
                }
                Some(b'\\') => text.push(self.escape()?),
                Some(_) => return Err(self.refusal("a control character in a string needs an escape")),
                None => return Err(self.refusal("a string does not end")),
            }
        }
    }

    fn escape(&mut self) -> Result<char, Invalid> {
        // JSON allows half of a surrogate pair, but UTF-8 cannot hold it.
        let half_pair = || {
            let digits = self.rest.strip_prefix("\\u")?.get(..4)?;
            digits.bytes().all(|it| it.is_ascii_hexdigit()).then_some((char::REPLACEMENT_CHARACTER, 6))
        };
        let found = crate::json::escape(self.rest).or_else(half_pair);
        let (character, length) = found.ok_or_else(|| self.refusal("unknown escape"))?;
        self.rest = &self.rest[length..];
        Ok(character)
    }

    fn word(&mut self) -> Result<Json, Invalid> {
        let end = self.rest.bytes().position(|it| !it.is_ascii_alphanumeric() && !b"+-.".contains(&it));
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        let value = match word {
            "null" => Json::Null,
            "true" | "false" => Json::Bool(word == "true"),
            _ if self.syntax == Syntax::JsonSchema && NON_FINITE.contains(&word) => word.into(),
            _ if !is_number(word) => return Err(self.refusal("expected a value")),
            _ if word.len() > MAX_NUMBER_BYTES => {
                return Err(self.refusal(&format!("a number is longer than {MAX_NUMBER_BYTES} characters")));
            }
            _ => Json::Number(word.to_owned()),
        };
        self.rest = rest;
        Ok(value)
    }

    fn skip_blanks(&mut self) {
        loop {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\r', '\n']);
            match (self.syntax == Syntax::AvroSchema).then(|| after_comment(self.rest)).flatten() {
                Some(rest) => self.rest = rest,
                None => return,
            }
        }
    }

    fn take(&mut self, sign: char) -> bool {
        self.skip_blanks();
        self.rest.strip_prefix(sign).map(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, sign: char, reason: &str) -> Result<(), Invalid> {
        if self.take(sign) { Ok(()) } else { Err(self.refusal(reason)) }
    }

    fn refusal(&self, reason: &str) -> Invalid {
        let before = &self.text[..self.text.len() - self.rest.len()];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|it| *it != '\n').count() + 1;
        Invalid(format!("invalid JSON at line {line}, column {column}: {reason}"))
    }
}

fn after_comment(text: &str) -> Option<&str> {
    match text.strip_prefix("//") {
        Some(line) => Some(line.split_once(['\r', '\n']).unwrap_or_default().1),
        None => Some(text.strip_prefix("/*")?.split_once("*/")?.1),
    }
}

fn is_number(word: &str) -> bool {
    let unsigned = word.strip_prefix('-').unwrap_or(word);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
    let parts = [whole, fraction, exponent.strip_prefix(['+', '-']).unwrap_or(exponent)];
    parts.iter().all(|part| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit()))
        && (whole == "0" || !whole.starts_with('0'))
}
