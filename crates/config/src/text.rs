//! Text files as editors save them: which bytes are which characters, and where lines end.

/// What to tell of characters that [`is_unreadable`] finds. It repeats none of them, because they may be a secret.
pub const UNREADABLE: &str = "the text is neither UTF-8 nor UTF-16 with a byte order mark; save it as UTF-8";

/// A line that [`decode`] could not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {UNREADABLE}")]
pub struct Unreadable {
    /// Counted from 1.
    pub line: usize,
}

/// The characters of a file that may have comments.
///
/// A byte order mark identifies UTF-8 or UTF-16, and is dropped. Without one the file is UTF-8. Invalid bytes become
/// U+FFFD, so a comment in Latin-1 does no harm. The parser must refuse all else that [`is_unreadable`].
pub fn decode(bytes: &[u8]) -> String {
    encoding_rs::UTF_8.decode(bytes).0.into_owned()
}

/// As [`decode`], for a file in which every character counts.
pub fn decode_exactly(bytes: &[u8]) -> Result<String, Unreadable> {
    let (text, _, has_invalid_bytes) = encoding_rs::UTF_8.decode(bytes);
    // A file may spell U+FFFD correctly.
    if has_invalid_bytes || text.contains('\0') {
        check(&text)?;
    }
    Ok(text.into_owned())
}

/// Whether a part of a decoded text had invalid bytes, or the zeros of UTF-16 without a byte order mark.
pub fn is_unreadable(text: &str) -> bool {
    text.contains([char::REPLACEMENT_CHARACTER, '\0'])
}

/// Refuses the first line that [`is_unreadable`].
pub fn check(text: &str) -> Result<(), Unreadable> {
    lines(text).position(is_unreadable).map_or(Ok(()), |at| Err(Unreadable { line: at + 1 }))
}

/// Lines without their ends: `\n`, `\r\n`, or a lone `\r`.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.split('\n').flat_map(|line| line.strip_suffix('\r').unwrap_or(line).split('\r'))
}

/// The secret in a file: without its line end and the blank lines after it. Blanks on its own line are part of it.
pub fn secret(text: &str) -> &str {
    let content = text.trim_end().len();
    text[content..].find(['\r', '\n']).map_or(text, |blanks| &text[..content + blanks])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_ends_with_its_last_line() {
        for (text, want) in [("a", "a"), ("a \r\n", "a "), ("a\n  \n", "a"), ("a\nb\n", "a\nb"), ("\n", "")] {
            assert_eq!(secret(text), want, "{text:?}");
        }
    }

    #[test]
    fn file_gives_its_text_or_the_line_that_cannot_be_read() {
        let text = "a=1\nb=Größe\n";
        let utf16 = |mark: &str, unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
            mark.encode_utf16().chain(text.encode_utf16()).flat_map(unit).collect()
        };
        for (name, bytes, want) in [
            ("UTF-8", Vec::from(text), Ok(text)),
            ("UTF-8 with its mark", format!("\u{feff}{text}").into_bytes(), Ok(text)),
            ("UTF-16LE with its mark", utf16("\u{feff}", u16::to_le_bytes), Ok(text)),
            ("UTF-16BE with its mark", utf16("\u{feff}", u16::to_be_bytes), Ok(text)),
            ("nothing", Vec::new(), Ok("")),
            ("U+FFFD itself", Vec::from("\u{fffd}"), Ok("\u{fffd}")),
            ("Latin-1", text.chars().map(|it| it as u8).collect(), Err(2)),
            ("UTF-16LE", utf16("", u16::to_le_bytes), Err(1)),
            ("UTF-16BE", utf16("", u16::to_be_bytes), Err(1)),
            ("half a unit", b"\xff\xfea".to_vec(), Err(1)),
        ] {
            assert_eq!(decode_exactly(&bytes).as_deref().map_err(|it| it.line), want, "{name}");
        }
    }

    #[test]
    fn properties_may_have_latin_1_only_in_comments() {
        let parse = |bytes: &[u8]| crate::properties::parse("f", &decode(bytes)).map_err(|it| it.to_string());
        assert_eq!(parse(b"# Gr\xf6\xdfe\r\na=\\u00f6\r\n"), Ok([("a".to_owned(), "ö".to_owned())].into()));
        for (bytes, line) in
            [(&b"a=1\nb=\xf6"[..], 2), (b"\xf6=1", 1), (b"a\0=\x001\0", 1), (b"#\0\n\0a\0", 2)]
        {
            assert_eq!(parse(bytes), Err(format!("f:{line}: {UNREADABLE}")), "{bytes:?}");
        }
    }

    #[test]
    fn lines_end_as_on_every_system() {
        for text in ["a\n\nb", "a\r\n\r\nb", "a\r\rb"] {
            assert_eq!(lines(text).collect::<Vec<_>>(), ["a", "", "b"], "{text:?}");
        }
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_a_text(bytes: Vec<u8>) {
            let text = decode(&bytes);
            let _ = lines(&text).count();
        }
    }
}
