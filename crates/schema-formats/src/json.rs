//! Formats JSON as text, so that the order of fields and the digits of numbers stay as they were written.

use std::borrow::Cow;

use crate::MAX_DEPTH;
use crate::tree::Json;
use crate::tree::number::as_integer_or_double;

/// What a piece of formatted JSON is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JsonPiece {
    /// The name of a field.
    Name,
    /// A string.
    Text,
    /// A number, `true`, `false` or `null`.
    Literal,
    /// Brackets, separators and white space.
    Layout,
}

/// Whether a text is a JSON object or array.
pub fn is_document(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[']) && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

/// Passes on the pieces of a document, or of its beginning, with a line for each value.
pub fn format(text: &str, each: &mut dyn FnMut(JsonPiece, &str)) {
    let line = format!("\n{}", "  ".repeat(MAX_DEPTH / 4));
    let (mut rest, mut depth, mut last) = (text.trim_start(), 0_usize, b' ');
    while let Some(&first) = rest.as_bytes().first() {
        let (token, after) = rest.split_at(token_length(rest));
        rest = after.trim_start();
        let (opened, closes) = (matches!(last, b'{' | b'['), matches!(first, b'}' | b']'));
        depth = (depth + usize::from(opened)).saturating_sub(closes.into());
        if last == b',' || opened != closes {
            each(JsonPiece::Layout, &line[..line.len().min(1 + 2 * depth)]);
        }
        match first {
            b'"' if rest.starts_with(':') => each(JsonPiece::Name, token),
            b'"' => each(JsonPiece::Text, token),
            b':' => each(JsonPiece::Layout, ": "),
            b'{' | b'}' | b'[' | b']' | b',' => each(JsonPiece::Layout, token),
            _ => each(JsonPiece::Literal, token),
        }
        last = first;
    }
}

/// A text with the characters in the places of JSON's escapes, for a search. It need not be JSON, and is none afterwards.
pub fn unescaped(text: &str) -> Cow<'_, str> {
    with_characters(text, |_| true)
}

/// The JSON with letters, digits and signs in the places of their escapes: many writers escape all but ASCII.
/// Characters that cannot be seen, or that change the direction of a text, stay escaped.
pub fn readable(text: &str) -> Cow<'_, str> {
    with_characters(text, |it| it == '\'' || it.escape_debug().len() == 1)
}

/// The bytes that Java's Jackson 2 writes for the tree that it has read from `text`. `None` if that is no JSON, or has
/// half of a surrogate pair.
pub fn as_jackson(text: &str) -> Option<String> {
    let (printed, mut out) =
        (Json::parse(text).ok()?.with_numbers(as_integer_or_double).to_string(), String::new());
    if printed.contains(char::REPLACEMENT_CHARACTER) {
        serde_json::from_str::<serde_json::Value>(text).ok()?;
    }
    for character in printed.chars() {
        match character.encode_utf16(&mut [0; 2]) {
            [high, low] => out += &format!("\\u{high:04X}\\u{low:04X}"),
            _ => out.push(character),
        }
    }
    Some(out)
}

fn with_characters(text: &str, is_wanted: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains('\\') {
        return text.into();
    }
    let (mut out, mut rest) = (String::new(), text);
    while let Some(at) = rest.find('\\') {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        let (found, length) = escape(rest).map_or((None, 1), |(it, length)| (Some(it), length));
        match found.filter(|it| is_wanted(*it)) {
            Some(character) => out.push(character),
            None => out.push_str(&rest[..length]),
        }
        rest = &rest[length..];
    }
    (out + rest).into()
}

/// The character and the length of the escape with which `text` begins.
pub(crate) fn escape(text: &str) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix("\\u").filter(|it| !it.starts_with('+'))?;
        u16::from_str_radix(digits, 16).ok()
    };
    let character = match text.as_bytes().get(1)? {
        b'u' => {
            let character = char::decode_utf16([unit(0)?].into_iter().chain(unit(6))).next()?.ok()?;
            return Some((character, 6 * character.len_utf16()));
        }
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        same @ (b'"' | b'\\' | b'/') => char::from(*same),
        _ => return None,
    };
    Some((character, 2))
}

fn token_length(text: &str) -> usize {
    match text.starts_with('"') {
        true => quoted_length(text),
        false => text.find(|it| "{}[],: \t\r\n".contains(it)).unwrap_or(text.len()).max(1),
    }
}

/// Length of the string with which `text` begins, with both quotes.
pub(crate) fn quoted_length(text: &str) -> usize {
    let (bytes, mut at) = (text.as_bytes(), 1);
    while at < bytes.len() && bytes[at] != bytes[0] {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    bytes.len().min(at + 1)
}

pub(crate) fn string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// JSON has no numbers for infinity and NaN.
pub(crate) fn float(number: impl Into<f64> + std::fmt::Debug + Copy) -> String {
    if number.into().is_finite() { format!("{number:?}") } else { format!("\"{number:?}\"") }
}

/// Begins the next element of an array, or with a name that of an object.
pub(crate) fn next(json: &mut String, name: Option<&str>) {
    if !json.ends_with(['{', '[']) {
        json.push(',');
    }
    if let Some(name) = name {
        json.push_str(&string(name));
        json.push(':');
    }
}
