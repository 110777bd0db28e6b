//! The bytes for which a typed text stands.

use milena_filter::{as_text, hex_digits};

pub(crate) fn from_hex(text: &str) -> Result<Vec<u8>, String> {
    hex::decode(text.replace(char::is_whitespace, ""))
        .map_err(|_| "hex needs two of 0-9 and a-f for each byte".to_owned())
}

pub(crate) fn from_quoted(text: &str) -> Result<Vec<u8>, String> {
    serde_json::from_str(text)
        .map(String::into_bytes)
        .map_err(|why| format!("it is no string of JSON: {why}"))
}

/// The keys without a schema that a search for `text` means: itself, an Integer, a Long, and binary data as hex or UUID.
pub(crate) fn keys(text: &str) -> Vec<Vec<u8>> {
    let long = text.parse::<i64>().ok().filter(|it| it.to_string() == text);
    let mut all = vec![Vec::from(text)];
    all.extend(long.map(|it| it.to_be_bytes().to_vec()));
    all.extend(long.and_then(|it| i32::try_from(it).ok()).map(|it| it.to_be_bytes().to_vec()));
    all.extend(hex_digits(text).and_then(|it| from_hex(&it).ok()).filter(|it| as_text(it).is_none()));
    all
}
