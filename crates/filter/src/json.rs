//! Walks through JSON as text, without a tree: memory does not grow with a record.

use std::borrow::Cow;
use std::fmt;

use memchr::memmem::Finder;
use milena_schema_formats::json::unescaped;
use serde::de::{Deserialize, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// Takes the name of a member, or `None` for an element, and its JSON. Returns whether that is enough.
type Each<'e, 'a> = &'e mut dyn FnMut(Option<&str>, &'a str) -> bool;

/// Passes on the members of an object, or the elements of an array. Returns whether the text is JSON as far as it was read.
pub(crate) fn walk<'a>(text: &'a str, each: Each<'_, 'a>) -> bool {
    if !is_enclosed(text.as_bytes()) {
        return serde_json::from_str::<IgnoredAny>(text).is_ok();
    }
    let mut input = serde_json::Deserializer::from_str(text);
    input.deserialize_any(Children(each)).and_then(|()| input.end()).err().is_none_or(|it| it.is_data())
}

/// Whether it begins and ends like an object or an array.
pub(crate) fn is_enclosed(bytes: &[u8]) -> bool {
    matches!(bytes, [b'{', .., b'}'] | [b'[', .., b']'])
}

/// The content of a string.
pub(crate) fn string(text: &str) -> Option<Cow<'_, str>> {
    let content = text.strip_prefix('"')?.strip_suffix('"')?;
    Some(if content.bytes().any(|it| it == b'\\') { unescaped(content) } else { content.into() })
}

/// A name of letters, digits and underscores, which is found without parsing the text around it.
#[derive(Debug, Clone)]
pub(crate) struct PlainName(Finder<'static>);

impl PlainName {
    pub fn new(name: &str) -> Option<Box<Self>> {
        let is_plain = !name.is_empty() && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
        is_plain.then(|| Self(Finder::new(&format!("\"{name}\"")).into_owned()).into())
    }

    /// Whether a document has members of this name, and `holds` for the JSON of each. In doubt it is false.
    pub fn is_sure_of_all<'a>(&self, document: &'a [u8], holds: impl Fn(&'a str) -> bool) -> bool {
        let hides_letter = |at: usize| matches!(document[at..], [_, b'u', b'0', b'0', b'3'..=b'7', ..]);
        // JSON within a string has a backslash before the quote that ends a name.
        let name = &self.0.needle()[1..self.0.needle().len() - 1];
        let hides_name = |at: usize| hides_letter(at) || document[..at].ends_with(name);
        let after_name =
            |at: usize| document[at + self.0.needle().len()..].trim_ascii_start().strip_prefix(b":");
        let value = |rest| <&RawValue>::deserialize(&mut serde_json::Deserializer::from_slice(rest));
        let mut members = self.0.find_iter(document).filter_map(after_name).peekable();
        is_enclosed(document)
            && members.peek().is_some()
            && members.all(|rest| value(rest).is_ok_and(|it| holds(it.get())))
            && !memchr::memchr_iter(b'\\', document).any(hides_name)
    }
}

/// An error is the only way to stop the parser.
struct Children<'e, 'a>(Each<'e, 'a>);

impl<'a> Visitor<'a> for Children<'_, 'a> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut members: A) -> Result<(), A::Error> {
        while let Some((name, value)) = members.next_entry::<&RawValue, &RawValue>()? {
            if self.0(string(name.get()).as_deref(), value.get()) {
                return Err(Error::custom(""));
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut elements: A) -> Result<(), A::Error> {
        while let Some(value) = elements.next_element::<&RawValue>()? {
            if self.0(None, value.get()) {
                return Err(Error::custom(""));
            }
        }
        Ok(())
    }
}
