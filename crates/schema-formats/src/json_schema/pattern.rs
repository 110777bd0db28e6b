//! Regular expressions in schemas. They are written for Java or JavaScript, which know more than the crate `regex`.

use regex::{Regex, RegexBuilder};
use regex_syntax::ast::ErrorKind;
use regex_syntax::ast::parse::Parser;

/// The limits in bytes with which a pattern is compiled, in turn. The first that suffices stands for its size.
const SIZE_LIMITS: [usize; 4] = [16 << 10, 128 << 10, 1 << 20, 10 << 20];

/// Refuses only what is wrong in every dialect. Look-around and back-references pass.
pub(super) fn is_valid(pattern: &str) -> bool {
    !Parser::new().parse(pattern).is_err_and(|error| {
        matches!(
            error.kind(),
            ErrorKind::ClassUnclosed
                | ErrorKind::ClassRangeInvalid
                | ErrorKind::GroupUnclosed
                | ErrorKind::GroupUnopened
                | ErrorKind::RepetitionCountInvalid
                | ErrorKind::EscapeUnexpectedEof
        ) || pattern.starts_with(['*', '+', '?'])
    })
}

/// The pattern, unless `regex` cannot compile it, and one of [`SIZE_LIMITS`] as the cost of trying.
pub(super) fn compile(pattern: &str) -> (Option<Regex>, usize) {
    let pattern = translated(pattern);
    let mut cost = 0;
    for limit in SIZE_LIMITS {
        cost = limit;
        match RegexBuilder::new(&pattern).size_limit(limit).build() {
            Err(regex::Error::CompiledTooBig(_)) => {}
            built => return (built.ok(), cost),
        }
    }
    (None, cost)
}

/// Writes out the short classes. Digits and word characters are only ASCII in Java and JavaScript, and boon would parse
/// the pattern again for each class.
pub(super) fn translated(pattern: &str) -> String {
    let (mut out, mut characters) = (String::new(), pattern.chars());
    while let Some(character) = characters.next() {
        match (character == '\\').then(|| characters.next()).flatten() {
            Some('d') => out.push_str("[0-9]"),
            Some('D') => out.push_str("[^0-9]"),
            Some('w') => out.push_str("[0-9A-Za-z_]"),
            Some('W') => out.push_str("[^0-9A-Za-z_]"),
            Some('s') => out.push_str(r"[\p{White_Space}]"),
            Some('S') => out.push_str(r"[^\p{White_Space}]"),
            escaped => out.extend([character].into_iter().chain(escaped)),
        }
    }
    out
}
