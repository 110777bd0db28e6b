//! Java's properties syntax, as `server.properties` has it.
//!
//! Lines of `key=value`, `key:value` or `key value`; `#` and `!` start a comment line; a backslash at the end of a line
//! joins the next one without its indentation; `\t \n \r \f \uXXXX` and any other escaped character are read. A later
//! line wins over an earlier one with the same key. [`text::decode`] makes a file's bytes a text.

use crate::{Overrides, StartError, text};

/// Reads the text of a properties file. `file` names it in messages.
pub fn parse(file: &str, text: &str) -> Result<Overrides, StartError> {
    let mut found = Overrides::new();
    for (line, logical) in logical_lines(text) {
        let fault =
            |reason: &str| StartError::Properties { file: file.to_owned(), line, reason: reason.to_owned() };
        if text::is_unreadable(&logical) {
            return Err(fault(text::UNREADABLE));
        }
        let (key, value) = split(&logical);
        let key = unescape(key).ok_or_else(|| fault("bad \\u escape"))?;
        let value = unescape(trim_end(value)).ok_or_else(|| fault("bad \\u escape"))?;
        found.insert(key, value);
    }
    Ok(found)
}

/// Writes `value` so that [`parse`], and Java, read it back. Characters beyond ASCII are escaped, because Java's tools
/// read Latin-1. So are leading and trailing blanks, which would be lost.
pub fn escape(value: &str) -> String {
    let (begin, end) = (value.len() - value.trim_start().len(), value.trim_end().len());
    let mut out = String::with_capacity(value.len());
    for (at, character) in value.char_indices() {
        match character {
            '\\' => out.push_str("\\\\"),
            ' '..='~' if (begin..end).contains(&at) => out.push(character),
            _ => {
                for unit in character.encode_utf16(&mut [0; 2]) {
                    out.push_str(&format!("\\u{unit:04x}"));
                }
            }
        }
    }
    out
}

/// Reads the value of a variable as Kafka does after its image has written it into a properties file; nothing if a `\u`
/// lacks its four digits. A line end without a backslash is kept, although it would split the value in a file.
pub(crate) fn unescape_variable(value: &str) -> Option<String> {
    let (mut joined, mut continues) = (String::new(), false);
    for line in value.split_inclusive('\n') {
        let line = if continues { line.trim_start_matches([' ', '\t', '\x0c']) } else { line };
        let content = line.trim_end_matches(['\r', '\n']);
        continues = ends_escaped(content);
        joined.push_str(if continues { &content[..content.len() - 1] } else { line });
    }
    unescape(&joined)
}

/// Whether a backslash is dropped that was probably meant to stay, as that of `\w` in a pattern.
pub(crate) fn loses_backslash(value: &str) -> bool {
    let is_escape = |sign: char| sign.is_whitespace() || "tnrfu\"'=:#!$".contains(sign);
    let mut escaped = value.split(r"\\").flat_map(|part| part.split('\\').skip(1));
    escaped.any(|rest| rest.starts_with(|sign| !is_escape(sign)))
}

/// The value without the blanks that follow it, except for an escaped one.
fn trim_end(value: &str) -> &str {
    let trimmed = value.trim_end();
    let kept = if ends_escaped(trimmed) { value[trimmed.len()..].chars().next() } else { None };
    &value[..trimmed.len() + kept.map_or(0, char::len_utf8)]
}

/// Sentences for values that seem to end in a comment, which Java's syntax does not have.
pub fn comments_in_values(settings: &Overrides) -> impl Iterator<Item = String> {
    let commented = settings.iter().filter(|(_, value)| value.contains(" #") || value.contains("\t#"));
    commented.map(|(name, _)| {
        format!("the value of {name} contains \" #\" and what follows it: a comment needs a line of its own")
    })
}

/// Joins continued lines, drops comments and empty lines; keeps the number of each first line.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut lines = Vec::new();
    let mut open: Option<(usize, String)> = None;
    for (at, natural) in text::lines(text).enumerate() {
        let natural = natural.trim_start_matches([' ', '\t', '\x0c']);
        let (number, mut so_far) = match open.take() {
            Some(started) => started,
            None if natural.is_empty() || natural.starts_with(['#', '!']) => continue,
            None => (at + 1, String::new()),
        };
        so_far.push_str(natural);
        if ends_escaped(&so_far) {
            so_far.pop();
            open = Some((number, so_far));
        } else {
            lines.push((number, so_far));
        }
    }
    lines.extend(open);
    lines
}

/// Whether an odd number of backslashes ends the line.
fn ends_escaped(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Splits at the first separator that is not escaped.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line
        .char_indices()
        .find(|(_, character)| {
            let separator = !escaped && matches!(character, '=' | ':' | ' ' | '\t' | '\x0c');
            escaped = !escaped && *character == '\\';
            separator
        })
        .map_or(line.len(), |(at, _)| at);
    let blank = [' ', '\t', '\x0c'];
    let rest = line[end..].trim_start_matches(blank);
    let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (&line[..end], rest.trim_start_matches(blank))
}

/// Resolves escapes; nothing if a `\u` lacks its four digits.
fn unescape(text: &str) -> Option<String> {
    let mut out = Vec::with_capacity(text.len());
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        if character != '\\' {
            out.extend(character.encode_utf16(&mut [0; 2]).iter());
            continue;
        }
        let unit = match characters.next() {
            None => break,
            Some('t') => u16::from(b'\t'),
            Some('n') => u16::from(b'\n'),
            Some('r') => u16::from(b'\r'),
            Some('f') => 0x0c,
            Some('u') => {
                let digits: String = characters.by_ref().take(4).collect();
                if digits.len() != 4 || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                    return None;
                }
                u16::from_str_radix(&digits, 16).ok()?
            }
            Some(other) => {
                out.extend(other.encode_utf16(&mut [0; 2]).iter());
                continue;
            }
        };
        out.push(unit);
    }
    Some(String::from_utf16_lossy(&out))
}
