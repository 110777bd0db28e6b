//! What the tests of Avro and JSON Schema share. Their texts have `'` for `"`.

use proptest::prelude::*;

use crate::{Format, Schema, SchemaSource};

pub fn quoted(text: &str) -> String {
    text.replace('\'', "\"")
}

pub fn parse(format: Format, text: &str, references: &[(&str, &str)]) -> Result<Box<dyn Schema>, String> {
    let references: Vec<_> = references.iter().map(|it| (it.0.to_owned(), quoted(it.1))).collect();
    format
        .parse(SchemaSource { text: &quoted(text), references: &references, is_new: true })
        .map_err(|it| it.0)
}

/// The kind and the path of each finding, or why there are none. A warning is in parentheses.
pub fn findings(old: &dyn Schema, new: &dyn Schema, is_lenient: bool) -> String {
    let line = |it: crate::Finding| match it.is_warning {
        true => format!("({} {})", it.kind, it.path),
        false => format!("{} {}", it.kind, it.path),
    };
    new.reads(old, is_lenient)
        .map_or_else(|it| it.0, |all| all.into_iter().map(line).collect::<Vec<_>>().join(", "))
}

/// The rows of a table with `|` between its cells. A line that begins with `|` continues the row.
pub fn rows<const N: usize>(table: &str) -> Vec<[String; N]> {
    let lines = table.trim().lines().map(str::trim).collect::<Vec<_>>().join("\n").replace("\n|", "|");
    let cells = |row: &str| row.split('|').map(|it| it.trim().to_owned()).collect::<Vec<_>>();
    lines.lines().map(|row| cells(row).try_into().unwrap()).collect()
}

/// The texts for the numbers below `count`, with commas between them.
pub fn joined(count: usize, each: impl Fn(usize) -> String) -> String {
    (0..count).map(each).collect::<Vec<_>>().join(",")
}

pub fn nested(opening: &str, innermost: &str, closing: &str, depth: usize) -> String {
    [&opening.repeat(depth), innermost, &closing.repeat(depth)].concat()
}

/// Runs a test with the 2 MiB of stack that a thread has, less 256 KiB for the callers.
pub fn on_small_stack(test: fn()) {
    std::thread::Builder::new().stack_size(1792 << 10).spawn(test).unwrap().join().unwrap();
}

pub fn with_cases(cases: u32) -> ProptestConfig {
    ProptestConfig { cases, failure_persistence: None, ..ProptestConfig::default() }
}

/// An ASCII text with a few characters replaced.
pub fn damaged(text: &'static str) -> impl Strategy<Value = String> {
    let damage = proptest::string::string_regex(r"[\\'{}\[\],:/*#%.é a0e-]{0,2}").unwrap();
    (0..text.len() - 2, 0..3_usize, damage)
        .prop_map(|(at, length, new)| [&text[..at], &new, &text[at + length..]].concat())
}
