//! Headers as lines that a browser's text area does not change: `name=text`, or `name:KIND=...` for all others.

use milena_filter::as_text;
use serde_json::Value;

use crate::records::stored::Header;
use crate::records::typed::{from_hex, from_quoted};

/// A longer header is named by its position.
const LINE_BYTES: usize = 1_024;
const KINDS: [&str; 4] = [":hex", ":json", ":null", ":kept"];

pub(super) fn print(headers: &[Header]) -> String {
    let is_odd = |it: char| it == '=' || it.is_control() || it == char::REPLACEMENT_CHARACTER;
    let line = |(at, (name, value)): (usize, &Header)| {
        let name = String::from_utf8_lossy(name);
        let is_long = name.len() + value.as_ref().map_or(0, Vec::len) > LINE_BYTES;
        match value {
            _ if is_long || name.contains(is_odd) || KINDS.iter().any(|it| name.ends_with(it)) => {
                format!("{:.100}:kept={at}\n", name.replace(is_odd, "?"))
            }
            None => format!("{name}:null=\n"),
            Some(bytes) => match as_text(bytes) {
                None => format!("{name}:hex={}\n", hex::encode(bytes)),
                Some(text) if text.contains(['\r', '\n']) => format!("{name}:json={}\n", Value::from(text)),
                Some(text) => format!("{name}={text}\n"),
            },
        }
    };
    headers.iter().enumerate().map(line).collect()
}

/// `:kept` takes a header of `original`, each at most once.
pub(super) fn read(text: &str, original: &[Header]) -> Result<Vec<Header>, String> {
    let mut left = Vec::from_iter(original.iter().map(Some));
    let mut header = |line: &str| -> Result<Header, String> {
        let (name, value) = line.split_once('=').ok_or("it is not name=value")?;
        Ok(match name.rsplit_once(':') {
            Some((name, "hex")) => (name.into(), Some(from_hex(value)?)),
            Some((name, "json")) => (name.into(), Some(from_quoted(value)?)),
            Some((name, "null")) if value.is_empty() => (name.into(), None),
            Some((_, "null")) => return Err("remove :null to give it a value".to_owned()),
            Some((_, "kept")) => {
                let kept = value.parse().ok().and_then(|at: usize| left.get_mut(at)?.take());
                kept.ok_or("remove :kept to give it another value")?.clone()
            }
            _ => (name.into(), Some(value.into())),
        })
    };
    let lines = text.lines().zip(1..).filter(|it| !it.0.trim().is_empty());
    lines.map(|(line, number)| header(line).map_err(|why| format!("headers, line {number}: {why}"))).collect()
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![vec(any::<u8>(), 0..4), "([a =é\r\n\"]|:hex|:null|:kept|:json){0,3}".prop_map(Vec::from)]
    }

    proptest! {
        #[test]
        fn headers_pass_a_text_area_unchanged(headers in vec((bytes(), option::of(bytes())), 0..6)) {
            let text = print(&headers);
            prop_assert!(!text.contains(['\r', '\0']));
            prop_assert_eq!(read(&text, &headers), Ok(headers));
        }
    }
}
