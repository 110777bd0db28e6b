//! Tells a key that is a number of eight bytes from one with a schema. Most such numbers begin with a zero, like an id.

use milena_records::Record;
use milena_schema_formats::RecordPart;

/// Whether the bytes alone cannot tell.
pub fn is_possible(record: &Record<'_>, part: RecordPart) -> bool {
    part == RecordPart::Key
        && record.key.is_some_and(|it| it.len() == 8)
        && !{ record.headers }.any(|it| it.key == part.header().as_bytes())
}

/// Whether a schema of the subject `found` is meant for values or for another topic, and not for the keys of `own`.
pub fn is_foreign(found: Option<&str>, own: &str) -> bool {
    let name = found.and_then(|it| it.rsplit(':').next());
    name.is_some_and(|it| it != own && (it.ends_with("-key") || it.ends_with("-value")))
}
