//! What decides when a record may be delivered: its key, and the time in its header `milena-deliver-at`.

use std::num::NonZeroU64;
use std::ops::Range;

use bytes::Bytes;
use jiff::civil::date;
use jiff::fmt::temporal::Pieces;
use milena_records::{BatchHeader, OpenError, Record, Rules, batches, visit_records};

const HEADER: &[u8] = b"milena-deliver-at";
/// From 1973 to 9999. Other numbers are seconds, microseconds or a duration.
const MILLISECONDS: Range<i64> = 100_000_000_000..253_402_300_800_000;
const MAX_TIME_BYTES: usize = 128;
/// Most labels that wait for room in a window.
pub(crate) const MAX_LABELS: usize = 20_000;

/// Stands for a key. It is stored, so the function never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyHash(pub(crate) NonZeroU64);

/// The key and the time of one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Label {
    /// The offset of the record.
    pub offset: i64,
    /// `None` for a record without a key.
    pub key: Option<KeyHash>,
    /// Milliseconds since 1970; 0 without the header, and `None` if it cannot be read.
    pub deliver_at_ms: Option<i64>,
}

impl KeyHash {
    /// FNV-1a of 64 bits.
    pub fn of(key: &[u8]) -> Self {
        let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        Self(NonZeroU64::new(key.iter().fold(0xcbf2_9ce4_8422_2325, step)).unwrap_or(NonZeroU64::MIN))
    }
}

impl Label {
    /// Of several headers the last one counts, as in Kafka's clients.
    pub fn of(record: &Record<'_>) -> Self {
        let header = record.headers.filter(|it| it.key.eq_ignore_ascii_case(HEADER)).last();
        Self {
            offset: record.offset.0,
            key: record.key.map(KeyHash::of),
            deliver_at_ms: header.map_or(Some(0), |it| delivery_time(it.value?)),
        }
    }

    /// The labels from `from` on of the batches that are deliverable, and the offsets that they cover. It fails only if
    /// the first batch cannot be read.
    pub fn of_batches(
        from: i64,
        records: &Bytes,
        is_deliverable: impl Fn(&BatchHeader) -> bool,
    ) -> Result<(Range<i64>, Vec<Self>), OpenError> {
        let (mut end, mut labels) = (from, Vec::new());
        for (header, bytes) in batches(records).map_while(Result::ok) {
            if is_deliverable(&header) {
                match Self::of_batch(from, &bytes) {
                    Ok(more) => labels.extend(more),
                    Err(error) if end == from => return Err(error),
                    Err(_) => break,
                }
            }
            end = labels.get(MAX_LABELS).map_or(header.next_offset().0, |it: &Self| it.offset);
            if labels.len() >= MAX_LABELS {
                labels.truncate(MAX_LABELS);
                break;
            }
        }
        Ok((from..end, labels))
    }

    /// The labels of a batch from `from` on. Of a huge one only the first are read.
    pub fn of_batch(from: i64, batch: &Bytes) -> Result<Vec<Self>, OpenError> {
        let mut labels = Vec::new();
        // With a limit below that of Produce, an accepted batch could stop the group.
        visit_records(batch, Rules::default().inflated_limit, |record| {
            labels.extend((record.offset.0 >= from).then(|| Self::of(&record)));
            labels.len() <= MAX_LABELS
        })?;
        Ok(labels)
    }

    /// Whether compaction has removed records of the batch.
    pub fn are_missing_in(header: &BatchHeader) -> bool {
        i64::from(header.record_count) < header.next_offset().0 - header.base_offset.0
    }
}

/// The value of the header in milliseconds since 1970, rounded up; `None` if it cannot be read.
pub fn delivery_time(value: &[u8]) -> Option<i64> {
    let plausible = |ms: i64| MILLISECONDS.contains(&ms).then_some(ms);
    // Java's LongSerializer.
    if let Ok(long @ [0, ..]) = <[u8; 8]>::try_from(value) {
        return plausible(i64::from_be_bytes(long));
    }
    if value.len() > MAX_TIME_BYTES {
        return None;
    }
    // Header mappers that write JSON add the quotes.
    let text = std::str::from_utf8(value).ok()?.trim_start_matches('\u{feff}').trim().trim_matches('"');
    if let Ok(number) = text.parse::<f64>() {
        return plausible(number.ceil() as i64);
    }
    // Java appends the name of the zone. Only an offset says what it means.
    let (text, has_zone) = text.split_once('[').map_or((text, false), |(text, _)| (text, true));
    // A `Timestamp` would end before the last day of 9999, which programs write for "never".
    let pieces = Pieces::parse(text).ok()?;
    let offset = pieces.to_numeric_offset().map(|it| it.seconds()).or((!has_zone).then_some(0))?;
    let local = pieces.date().to_datetime(pieces.time().unwrap_or_default());
    let since = local.duration_since(date(1970, 1, 1).into());
    let ms = since.as_millis() as i64 + i64::from(since.subsec_nanos() % 1_000_000 > 0);
    Some((ms - i64::from(offset) * 1_000).min(MILLISECONDS.end - 1))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// `date -d 2027-01-01T12:00:00Z +%s`.
    const NOON: i64 = 1_798_804_800_000;

    #[test]
    fn times_are_read_as_programs_write_them() {
        for (text, want) in [
            ("1798804800000", Some(NOON)),
            ("\u{feff} 1798804800000\r\n", Some(NOON)),
            ("1798804800000.25", Some(NOON + 1)),
            ("2027-01-01T12:00:00Z", Some(NOON)),
            ("\"2027-01-01t12:00z\"", Some(NOON)),
            ("2027-01-01T12:00:00.000001+00:00", Some(NOON + 1)),
            ("2027-01-01T13:00+01:00[Europe/Berlin]", Some(NOON)),
            ("2027-01-01 07:00:00-0500", Some(NOON)),
            ("2027-01-01T13:00+01:00[GMT+01:00]", Some(NOON)),
            ("9999-12-31T23:59:59.9999999Z", Some(MILLISECONDS.end - 1)),
            ("20270101T120000Z", Some(NOON)),
            ("2027-01-01T12:00:00", Some(NOON)),
            ("2027-01-01T13:00[Europe/Berlin]", None),
            ("2027-02-30T12:00:00Z", None),
            ("1798804800", None),
            ("1798804800000000", None),
            ("NaN", None),
            ("tomorrow", None),
            ("", None),
        ] {
            assert_eq!(delivery_time(text.as_bytes()), want, "{text:?}");
        }
    }

    #[test]
    fn hash_is_that_of_the_published_vectors() {
        assert_eq!(KeyHash::of(b"foobar").0.get(), 0x8594_4171_f739_67e8);
    }

    proptest! {
        #[test]
        fn every_form_gives_the_same_time(ms in MILLISECONDS.start..200_000_000_000_000) {
            let iso = jiff::Timestamp::from_millisecond(ms).unwrap().to_string();
            for value in [iso.as_bytes(), ms.to_string().as_bytes(), &ms.to_be_bytes()] {
                prop_assert_eq!(delivery_time(value), Some(ms));
            }
        }

        #[test]
        fn no_text_gives_a_time_after_9999(text in "[-+:.TZe 0-9]{0,30}|\\PC*") {
            prop_assert!(delivery_time(text.as_bytes()) < Some(MILLISECONDS.end));
        }
    }
}
