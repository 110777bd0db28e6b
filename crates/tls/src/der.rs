//! The little of DER that is needed to bring old formats into a form that the libraries read.

use x509_parser::asn1_rs::{Any, FromDer};

pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OBJECT_ID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
/// The first of the optional fields of a structure.
pub(crate) const FIELD_0: u8 = 0xa0;

/// The content of the first value, which must have this tag, and the bytes that follow the value.
pub(crate) fn take(tag: u8, bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (rest, value) = Any::from_der(bytes).ok()?;
    (bytes[0] == tag).then_some((value.data, rest))
}

/// The values that follow each other in `bytes`, each with its tag and length.
pub(crate) fn values(mut bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let mut values = Vec::new();
    while let Some(tag) = bytes.first() {
        let (_, rest) = take(*tag, bytes)?;
        values.push(&bytes[..bytes.len() - rest.len()]);
        bytes = rest;
    }
    Some(values)
}

/// A value whose content is these parts.
pub(crate) fn value(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let mut value = vec![tag];
    if content.len() < 0x80 {
        value.push(content.len() as u8);
    } else {
        let length = &content.len().to_be_bytes()[content.len().leading_zeros() as usize / 8..];
        value.push(0x80 | length.len() as u8);
        value.extend(length);
    }
    value.extend(content);
    value
}
