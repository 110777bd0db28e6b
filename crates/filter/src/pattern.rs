//! Regular expressions of bounded size, which also look behind JSON's escapes and at binary data as hex.

use milena_schema_formats::json;
use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::hir::{Hir, HirKind};

use crate::scalar::{as_text, hex_digits};

/// Memory of a compiled pattern, and of its cache.
const MAX_BYTES: usize = 1 << 20;
const MAX_NESTING: u32 = 32;
/// How often a search replaces JSON's escapes: a string in JSON often holds JSON itself.
const ESCAPE_LEVELS: usize = 3;
/// So many positions of a pattern count as one reading of the text. Few patterns are as slow as they could be.
const POSITIONS_PER_READING: usize = 4;

#[derive(Debug, Clone)]
pub(crate) struct Pattern {
    regex: Regex,
    /// For the hex of binary data, if the pattern consists of such digits.
    in_hex: Option<Regex>,
    /// The work for each byte that is searched.
    pub cost: usize,
}

impl Pattern {
    /// `is_whole` is for the function `match`.
    pub fn new(pattern: &str, is_whole: bool) -> Result<Self, String> {
        if pattern.contains('\u{8}') {
            return Err(
                r"'\b' is a backspace; for the edge of a word, write the backslash twice: '\\b'".to_owned()
            );
        }
        let parsed = regex_syntax::ParserBuilder::new().nest_limit(MAX_NESTING).build().parse(pattern);
        let cost = 1 + positions(&parsed.map_err(|it| refusal(&it))?) / POSITIONS_PER_READING;
        let build = |it: &str| if is_whole { compile(&format!(r"\A(?:{it})\z")) } else { compile(it) };
        let given = pattern.trim_start_matches("(?i)").trim_matches(['^', '$']);
        let in_hex = hex_digits(given).map(|digits| build(&pattern.replace(given, &digits))).transpose()?;
        Ok(Self { regex: build(pattern)?, in_hex, cost })
    }

    /// This very text, in upper or lower case.
    pub fn plain(text: &str) -> Result<Self, String> {
        // The console shows JSON with a space after each name, however it is stored.
        let pattern = regex::escape(text).replace("\": ", "\" *: *");
        let in_hex = hex_digits(text).as_deref().map(compile).transpose()?;
        Ok(Self { regex: compile(&format!("(?i){pattern}"))?, in_hex, cost: 1 })
    }

    pub fn is_in_string(&self, text: &str) -> bool {
        self.regex.is_match(text.as_bytes())
    }

    /// For bytes that may be JSON, or binary.
    pub fn is_in(&self, bytes: &[u8]) -> bool {
        self.is_behind_escapes(bytes, ESCAPE_LEVELS)
            || self
                .in_hex
                .as_ref()
                .is_some_and(|it| as_text(bytes).is_none() && it.is_match(hex::encode(bytes).as_bytes()))
    }

    fn is_behind_escapes(&self, bytes: &[u8], levels: usize) -> bool {
        self.regex.is_match(bytes)
            || (levels > 0
                && memchr::memchr(b'\\', bytes).is_some()
                && self.is_behind_escapes(
                    json::unescaped(&String::from_utf8_lossy(bytes)).as_bytes(),
                    levels - 1,
                ))
    }
}

fn compile(pattern: &str) -> Result<Regex, String> {
    RegexBuilder::new(pattern)
        .size_limit(MAX_BYTES)
        .dfa_size_limit(MAX_BYTES)
        .build()
        .map_err(|it| refusal(&it))
}

/// The last line of the library's message has the reason.
fn refusal(error: &dyn ToString) -> String {
    let message = error.to_string();
    format!(
        "the pattern is not valid: {}",
        message.lines().last().unwrap_or_default().trim_start_matches("error: ")
    )
}

/// The most positions of a pattern at which a search can be at once.
fn positions(pattern: &Hir) -> usize {
    let inner = pattern.kind().subs().iter().map(positions).fold(0, usize::saturating_add);
    match pattern.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Repetition(it) => inner.saturating_mul(it.max.unwrap_or(it.min).max(1) as usize),
        _ => inner.max(1),
    }
}
