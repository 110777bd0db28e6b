//! Text files as editors save them: which bytes are which characters, and where lines end.

/// How two bytes are a unit of UTF-16.
pub type Unit = fn([u8; 2]) -> u16;

/// The length of the byte-order mark at the start of `bytes`, and the byte order if it is that of UTF-16.
pub fn byte_order_mark(bytes: &[u8]) -> (usize, Option<Unit>) {
    match bytes {
        [0xef, 0xbb, 0xbf, ..] => (3, None),
        [0xff, 0xfe, ..] => (2, Some(u16::from_le_bytes)),
        [0xfe, 0xff, ..] => (2, Some(u16::from_be_bytes)),
        _ => (0, None),
    }
}

/// The characters of a file.
///
/// A byte-order mark identifies UTF-8 or UTF-16, and is dropped. Without one, a zero byte in the first pair means
/// UTF-16. Any other text that is not UTF-8 is read as Latin-1, as Java reads properties. No byte is invalid in
/// Latin-1, so a comment in another encoding does no harm.
pub fn decode(bytes: Vec<u8>) -> String {
    match (byte_order_mark(&bytes), bytes.as_slice()) {
        ((mark, Some(unit)), _) => utf16(&bytes[mark..], unit),
        ((0, None), [1..=255, 0, ..]) => utf16(&bytes, u16::from_le_bytes),
        ((0, None), [0, 1..=255, ..]) => utf16(&bytes, u16::from_be_bytes),
        ((0, None), _) => utf8_or_latin1(bytes),
        ((mark, None), _) => utf8_or_latin1(bytes[mark..].to_vec()),
    }
}

fn utf8_or_latin1(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect())
}

fn utf16(bytes: &[u8], unit: Unit) -> String {
    let units: Vec<u16> = bytes.chunks_exact(2).map(|pair| unit([pair[0], pair[1]])).collect();
    String::from_utf16_lossy(&units)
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
    fn every_encoding_gives_the_same_text() {
        let text = "# Größe\nbroker.id=3\n";
        let units = || text.encode_utf16();
        let latin1: Vec<u8> = text.chars().map(|it| it as u8).collect();
        let with = |mark: &[u8], bytes: Vec<u8>| [mark, &bytes].concat();
        for (name, bytes) in [
            ("UTF-8", text.as_bytes().to_vec()),
            ("UTF-8 with its mark", with(b"\xef\xbb\xbf", text.into())),
            ("Latin-1", latin1),
            ("UTF-16LE with its mark", with(b"\xff\xfe", units().flat_map(u16::to_le_bytes).collect())),
            ("UTF-16BE with its mark", with(b"\xfe\xff", units().flat_map(u16::to_be_bytes).collect())),
            ("UTF-16LE", units().flat_map(u16::to_le_bytes).collect()),
            ("UTF-16BE", units().flat_map(u16::to_be_bytes).collect()),
        ] {
            assert_eq!(decode(bytes), text, "{name}");
        }
        assert_eq!(decode(Vec::new()), "");
        assert_eq!(decode(b"\xff\xfea".to_vec()), "", "half a unit is dropped");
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
            let text = decode(bytes);
            let _ = lines(&text).count();
        }
    }
}
