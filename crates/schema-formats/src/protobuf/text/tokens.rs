//! Splits text into words, strings and signs, and reads literals.

use crate::Invalid;
use crate::protobuf::Result;

/// The letter after a backslash, and the character that it stands for.
pub(super) const ESCAPES: [(char, char); 10] = [
    ('a', '\x07'),
    ('b', '\x08'),
    ('t', '\t'),
    ('n', '\n'),
    ('v', '\x0b'),
    ('f', '\x0c'),
    ('r', '\r'),
    ('"', '"'),
    ('\'', '\''),
    ('\\', '\\'),
];

pub(super) struct Tokens<'a> {
    text: &'a str,
    /// Empty at the end of the text.
    pub current: &'a str,
    /// The offset of `current`.
    pub start: usize,
}

impl<'a> Tokens<'a> {
    pub fn new(text: &'a str) -> Result<Self> {
        let mut tokens = Self { text, current: "", start: 0 };
        tokens.advance()?;
        Ok(tokens)
    }

    /// Returns the current token and moves to the next one, past comments.
    pub fn advance(&mut self) -> Result<&'a str> {
        let passed = self.current;
        loop {
            let rest = self.text[self.start + self.current.len()..].trim_ascii_start();
            self.start = self.text.len() - rest.len();
            let length = token_length(rest).ok_or_else(|| self.fault("a string or comment does not end"))?;
            self.current = &rest[..length];
            if !matches!(rest.as_bytes(), [b'/', b'/' | b'*', ..]) {
                return Ok(passed);
            }
        }
    }

    /// Moves past a sign, if it is there.
    pub fn skip(&mut self, sign: &str) -> Result<bool> {
        if self.current == sign { self.advance().map(|_| true) } else { Ok(false) }
    }

    pub fn expect(&mut self, sign: &str) -> Result {
        if self.skip(sign)? { Ok(()) } else { Err(self.fault(&format!("expected '{sign}'"))) }
    }

    pub fn word(&mut self, meaning: &str) -> Result<&'a str> {
        if is_word(self.current) { self.advance() } else { Err(self.fault(&format!("expected {meaning}"))) }
    }

    /// Strings that follow each other are one.
    pub fn string(&mut self) -> Result<String> {
        let mut whole = String::new();
        while is_string(self.current) {
            let quoted = self.advance()?;
            whole += &unescaped(&quoted[1..quoted.len() - 1]);
        }
        Ok(whole)
    }

    pub fn fault(&self, why: &str) -> Invalid {
        fault_at(self.text, self.start, why)
    }
}

pub(super) fn fault_at(text: &str, offset: usize, why: &str) -> Invalid {
    let lines = text[..text.floor_char_boundary(offset)].rsplit('\n');
    let column = lines.clone().next().unwrap_or_default().chars().count() + 1;
    Invalid(format!("line {}, column {column}: {why}", lines.count()))
}

pub(super) fn is_string(token: &str) -> bool {
    token.starts_with(['"', '\''])
}

/// Whether it is one name or number.
pub(in crate::protobuf) fn is_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(is_in_word)
}

/// A decimal, hexadecimal or octal number.
pub(in crate::protobuf) fn integer(text: &str) -> Option<i128> {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |it| (-1, it));
    let (digits, radix) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (&digits[2..], 16),
        [b'0', ..] => (digits, 8),
        _ => (digits, 10),
    };
    u64::from_str_radix(digits, radix).ok().map(|it| sign * i128::from(it))
}

/// As in Confluent's registry, an escaped number is a character and not a byte, and an unknown escape is its letter.
pub(in crate::protobuf) fn unescaped(mut text: &str) -> String {
    let mut out = String::new();
    while let Some((before, escape)) = text.split_once('\\') {
        out += before;
        let (digits, radix, most) = escape.strip_prefix(['x', 'X']).map_or((escape, 8, 3), |it| (it, 16, 2));
        let count = digits.chars().take(most).take_while(|it| it.is_digit(radix)).count();
        if let Ok(code) = u32::from_str_radix(&digits[..count], radix) {
            out.extend(char::from_u32(code));
            text = &digits[count..];
        } else {
            let mut rest = escape.chars();
            out.extend(
                rest.next().map(|letter| ESCAPES.iter().find(|it| it.0 == letter).map_or(letter, |it| it.1)),
            );
            text = rest.as_str();
        }
    }
    out + text
}

fn is_in_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '_' | '.' | '-' | '+')
}

/// Of the token or comment at the start; `None` if it does not end.
fn token_length(text: &str) -> Option<usize> {
    match text.as_bytes() {
        [b'/', b'/', ..] => Some(text.find('\n').unwrap_or(text.len())),
        [b'/', b'*', ..] => text[2..].find("*/").map(|at| at + 4),
        bytes @ [quote @ (b'"' | b'\''), ..] => {
            let mut at = 1;
            while bytes.get(at)? != quote {
                at += if bytes[at] == b'\\' { 2 } else { 1 };
            }
            Some(at + 1)
        }
        _ if text.starts_with(is_in_word) => Some(text.find(|it| !is_in_word(it)).unwrap_or(text.len())),
        _ => Some(text.ceil_char_boundary(1)),
    }
}
