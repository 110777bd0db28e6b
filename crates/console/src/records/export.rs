//! Records as CSV for spreadsheets.

use milena_admin::record::Consumed;
use milena_admin::time::rfc3339;

use super::decode::{Decoded, RecordDecoder};

/// The byte order mark makes Excel read UTF-8.
pub(crate) const CSV_HEAD: &str = "\u{feff}partition,offset,timestamp,key,value,headers\r\n";

pub(crate) fn csv_line(consumed: &Consumed<'_>, decoder: &RecordDecoder<'_>) -> String {
    let record = &consumed.record;
    let headers: Vec<_> =
        record.headers.map(|it| format!("{}={}", it.key_text(), Decoded::guess(it.value).whole())).collect();
    let cells =
        [&*decoder.key(record).whole(), &decoder.value(record).whole(), &headers.join("\n")].map(cell);
    format!(
        "{},{},{},{}\r\n",
        consumed.partition,
        record.offset.0,
        rfc3339(record.timestamp),
        cells.join(",")
    )
}

/// A spreadsheet would run a cell that begins like a formula, also a quoted one. An apostrophe keeps it text.
fn cell(text: &str) -> String {
    let is_formula = text.starts_with(['\t', '\r', '\n', '\''])
        || text.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
    format!("\"{}{}\"", if is_formula { "'" } else { "" }, text.replace('"', "\"\""))
}
