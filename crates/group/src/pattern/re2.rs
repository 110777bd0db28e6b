//! Translates RE2's syntax into that of the `regex` crate.
//!
//! The two differ in quoting, octal escapes, flags, braces and operators within classes. Topic names are ASCII without
//! line ends, so every character and class becomes an explicit set of ASCII characters, and only the flag `i` matters.

use std::collections::BTreeSet;
use std::fmt::Write;

use regex_syntax::hir::{Class, HirKind};

/// RE2's highest count in `{n,m}`.
const MAX_REPEAT: u32 = 1_000;

const BAD_ESCAPE: &str = "an escape sequence is invalid (back-references do not exist)";
const BAD_CLASS: &str = "a character class has an unknown name or a reversed range";

/// One bit for each ASCII character.
type Ascii = u128;
type Parsed<T> = Result<T, &'static str>;

pub(super) fn translate(text: &str) -> Parsed<String> {
    let mut parser = Translation { rest: text, ..Translation::default() };
    while let Some(next) = parser.take() {
        parser.item(next)?;
    }
    if parser.open.is_empty() { Ok(parser.out) } else { Err("a ( is not closed") }
}

#[derive(Default)]
struct Translation<'a> {
    rest: &'a str,
    out: String,
    ignores_case: bool,
    /// Open groups: where each begins in `out`, and the flag outside of it.
    open: Vec<(usize, bool)>,
    /// Where the item begins in `out` that a repetition would apply to.
    operand: Option<usize>,
    follows_repetition: bool,
    names: BTreeSet<&'a str>,
}

impl<'a> Translation<'a> {
    fn take(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn skip(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Takes the text before `end`, and `end`.
    fn until(&mut self, end: &str) -> Option<&'a str> {
        let (text, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(text)
    }

    fn item(&mut self, first: char) -> Parsed<()> {
        let repetition = match first {
            '*' | '+' | '?' => Some(first.to_string()),
            '{' => self.counts()?,
            _ => None,
        };
        if let Some(operator) = repetition {
            return self.repeat(&operator);
        }
        self.follows_repetition = false;
        match first {
            '(' => self.group()?,
            ')' => {
                let (start, ignores_case) = self.open.pop().ok_or("a ) has no (")?;
                (self.operand, self.ignores_case) = (Some(start), ignores_case);
                self.out.push(')');
            }
            '|' => {
                self.operand = None;
                self.out.push('|');
            }
            '^' => self.write("^"),
            '$' => self.write("$"),
            '.' => self.write_set(Ascii::MAX),
            '[' => {
                let set = self.class()?;
                self.write_set(set);
            }
            '\\' => self.escape()?,
            literal => self.write_literal(literal.into()),
        }
        Ok(())
    }

    /// After `{`: the operator, or `None` if the brace is an ordinary character.
    fn counts(&mut self) -> Parsed<Option<String>> {
        let number = |text: &str| {
            let is_number = !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
            (is_number && (text == "0" || !text.starts_with('0'))).then(|| text.parse().unwrap_or(u32::MAX))
        };
        let Some((counts, rest)) = self.rest.split_once('}') else { return Ok(None) };
        let (min, max) = counts.split_once(',').unwrap_or((counts, ""));
        let (Some(min), Some(max)) = (number(min), number(if max.is_empty() { min } else { max })) else {
            return Ok(None);
        };
        if min > max || max > MAX_REPEAT {
            return Err("repeat counts must ascend and be at most 1000");
        }
        self.rest = rest;
        Ok(Some(format!("{{{counts}}}")))
    }

    fn repeat(&mut self, operator: &str) -> Parsed<()> {
        if std::mem::replace(&mut self.follows_repetition, true) {
            return Err("a repetition follows another one");
        }
        let start = self.operand.ok_or("a repetition has nothing to repeat (any text is .*)")?;
        // A lazy repetition matches the same whole names.
        self.skip("?");
        self.out.insert_str(start, "(?:");
        let _ = write!(self.out, "){operator}");
        Ok(())
    }

    /// After `(`.
    fn group(&mut self) -> Parsed<()> {
        const UNKNOWN: &str = "a (? is followed by neither flags nor a new name (look-around does not exist)";
        let outside = self.ignores_case;
        if self.skip("?P<") || self.skip("?<") {
            let name = self.until(">").ok_or(UNKNOWN)?;
            let is_word = !name.is_empty() && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
            if !is_word || !self.names.insert(name) {
                return Err(UNKNOWN);
            }
        } else if self.skip("?") {
            let (flags, rest) = self.rest.split_at(self.rest.find([':', ')']).ok_or(UNKNOWN)?);
            let (on, off) = flags.split_once('-').unwrap_or((flags, ""));
            if flags.ends_with('-') || !on.chars().chain(off.chars()).all(|it| "imsU".contains(it)) {
                return Err(UNKNOWN);
            }
            self.ignores_case = (outside || on.contains('i')) && !off.contains('i');
            self.rest = rest;
            if self.take() == Some(')') {
                return Ok(());
            }
        }
        self.open.push((self.out.len(), outside));
        self.operand = None;
        self.out.push_str("(?:");
        Ok(())
    }

    /// After a backslash outside of a class.
    fn escape(&mut self) -> Parsed<()> {
        if let Some(assertion) = [r"\A", r"\z", r"\b", r"\B"].into_iter().find(|it| self.skip(&it[1..])) {
            self.write(assertion);
        } else if self.skip("Q") {
            let quoted = self.until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.rest));
            quoted.chars().for_each(|it| self.write_literal(it.into()));
        } else if let Some(set) = self.escaped_class()? {
            self.write_set(set);
        } else {
            let code = self.escaped_character()?;
            self.write_literal(code);
        }
        Ok(())
    }

    /// After a backslash: a class such as `d` or `p{Lu}`.
    fn escaped_class(&mut self) -> Parsed<Option<Ascii>> {
        let Some(letter) = self.rest.chars().next().filter(|it| "dDsSwWpP".contains(*it)) else {
            return Ok(None);
        };
        self.take();
        let mut is_negated = letter.is_ascii_uppercase();
        let class = match letter.to_ascii_lowercase() {
            'd' => "[[:digit:]]".to_owned(),
            's' => "[[:space:]]".to_owned(),
            'w' => "[[:word:]]".to_owned(),
            _ if self.skip("{") => {
                is_negated ^= self.skip("^");
                unicode_class(self.until("}").ok_or(BAD_CLASS)?)?
            }
            _ => unicode_class(&self.take().ok_or(BAD_CLASS)?.to_string())?,
        };
        self.named_set(&class, is_negated).map(Some)
    }

    /// After a backslash: the code of one character.
    fn escaped_character(&mut self) -> Parsed<u32> {
        let octal = self.rest.bytes().take(3).take_while(|it| (b'0'..=b'7').contains(it)).count();
        if octal > 1 || self.rest.starts_with('0') {
            let (digits, rest) = self.rest.split_at(octal);
            self.rest = rest;
            return u32::from_str_radix(digits, 8).map_err(|_| BAD_ESCAPE);
        }
        match self.take().ok_or(BAD_ESCAPE)? {
            'x' => {
                let digits: Option<String> = match self.skip("{") {
                    true => self.until("}").map(str::to_owned),
                    false => [self.take(), self.take()].into_iter().collect(),
                };
                let code =
                    digits.filter(|it| !it.starts_with('+')).and_then(|it| u32::from_str_radix(&it, 16).ok());
                code.filter(|it| *it <= char::MAX.into()).ok_or(BAD_ESCAPE)
            }
            'a' => Ok(7),
            't' => Ok(9),
            'n' => Ok(10),
            'v' => Ok(11),
            'f' => Ok(12),
            'r' => Ok(13),
            other if other.is_ascii_alphanumeric() => Err(BAD_ESCAPE),
            other => Ok(other.into()),
        }
    }

    /// After `[`. A `]` that comes first is an ordinary character.
    fn class(&mut self) -> Parsed<Ascii> {
        let is_negated = self.skip("^");
        let mut set = self.class_item()?;
        while !self.skip("]") {
            set |= self.class_item()?;
        }
        Ok(if is_negated { !set } else { set })
    }

    fn class_item(&mut self) -> Parsed<Ascii> {
        if self.rest.starts_with("[:") && self.rest.contains(":]") {
            self.skip("[:");
            let is_negated = self.skip("^");
            let name =
                self.until(":]").filter(|it| regex_syntax::ast::ClassAsciiKind::from_name(it).is_some());
            return self.named_set(&format!("[[:{}:]]", name.ok_or(BAD_CLASS)?), is_negated);
        }
        let before = self.rest;
        if self.skip("\\")
            && let Some(set) = self.escaped_class()?
        {
            return Ok(set);
        }
        self.rest = before;
        let first = self.class_character()?;
        let last =
            if !self.rest.starts_with("-]") && self.skip("-") { self.class_character()? } else { first };
        if last < first { Err(BAD_CLASS) } else { Ok(self.folded(range(first, last))) }
    }

    fn class_character(&mut self) -> Parsed<u32> {
        match self.take().ok_or("a [ is not closed")? {
            '\\' => self.escaped_character(),
            other => Ok(other.into()),
        }
    }

    /// The ASCII characters of a class in the syntax of the `regex` crate.
    fn named_set(&self, class: &str, is_negated: bool) -> Parsed<Ascii> {
        let set = match regex_syntax::parse(class).map_err(|_| BAD_CLASS)?.kind() {
            HirKind::Class(Class::Unicode(class)) => {
                class.iter().fold(0, |set, it| set | range(it.start().into(), it.end().into()))
            }
            // A category of one character, such as the line separator.
            _ => 0,
        };
        Ok(if is_negated { !self.folded(set) } else { self.folded(set) })
    }

    /// With both cases of each letter, if the flag `i` is set.
    fn folded(&self, set: Ascii) -> Ascii {
        let upper = (set | set >> 32) & range('A'.into(), 'Z'.into());
        if self.ignores_case { set | upper | upper << 32 } else { set }
    }

    fn write_literal(&mut self, code: u32) {
        self.write_set(self.folded(range(code, code)));
    }

    fn write_set(&mut self, mut set: Ascii) {
        // No name has this byte.
        self.write(if set == 0 { r"[\xff" } else { "[" });
        while set != 0 {
            let first = set.trailing_zeros();
            let last = first + (set >> first).trailing_ones() - 1;
            let _ = write!(self.out, r"\x{first:02x}-\x{last:02x}");
            set &= !range(first, last);
        }
        self.out.push(']');
    }

    fn write(&mut self, operand: &str) {
        self.operand = Some(self.out.len());
        self.out.push_str(operand);
    }
}

/// The ASCII characters from `first` to `last`, inclusive.
fn range(first: u32, last: u32) -> Ascii {
    Ascii::MAX.checked_shl(first).unwrap_or(0) & Ascii::MAX >> (127 - last.min(127))
}

/// RE2 knows general categories by their short names, and scripts.
fn unicode_class(name: &str) -> Parsed<String> {
    let is_name = name.starts_with(|it: char| it.is_ascii_uppercase())
        && name.bytes().all(|it| it.is_ascii_alphabetic() || it == b'_');
    match name {
        _ if !is_name => Err(BAD_CLASS),
        "Any" => Ok(r"\p{Any}".to_owned()),
        _ if name.len() <= 2 && name != "Yi" => Ok(format!(r"\p{{gc={name}}}")),
        _ => Ok(format!(r"\p{{sc={name}}}")),
    }
}
