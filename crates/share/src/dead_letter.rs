//! The records of a dead letter queue (KIP-1191): one for each record that a share group has given up.
//!
//! A copy has the key and the value of its record. As in Kafka it lacks the headers, which often hold credentials.

use bytes::Bytes;
use milena_records::{BatchBuilder, BatchHeader, BatchRecords, Compression, Record, RecordHeader, batches};

use crate::{Cause, GivenUp};

/// The maximum number of bytes of a decompressed batch. The records of a larger one are not read.
pub const MAX_DECOMPRESSED: usize = 256 << 20;
/// An upper bound for the lengths and deltas of a record, or of one header.
const FRAMING: usize = 32;

/// How the dead letters of one share partition are written.
#[derive(Debug, Clone, Copy)]
pub struct DeadLetterFormat<'a> {
    /// The share group.
    pub group: &'a str,
    /// The topic that it reads.
    pub topic: &'a str,
    /// The partition that it reads.
    pub partition: i32,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub copies_records: bool,
    /// `max.message.bytes` of the dead letter queue.
    pub max_batch_bytes: usize,
    /// Timestamp of the dead letters, in milliseconds since 1970.
    pub now_ms: i64,
}

/// One batch for the dead letter queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetters {
    /// `None` if compaction has removed the records.
    pub batch: Option<Bytes>,
    /// The number of its records.
    pub count: usize,
    /// It covers all records that were given up below this offset.
    pub end: i64,
}

impl DeadLetterFormat<'_> {
    /// Makes the dead letters for the first records of `given_up`, as many as are in `log` and fit into one batch.
    /// `given_up` is in ascending order, and `log` was read from its first offset.
    pub fn batch(&self, given_up: &[GivenUp], log: &Bytes) -> DeadLetters {
        self.build(given_up, log, false)
    }

    /// As [`Self::batch`], for a compacted queue, which refuses a record without a key and takes one without a value
    /// for a deletion. Such a dead letter gets the key `group:topic:partition:offset`, or an empty value.
    pub fn batch_for_compaction(&self, given_up: &[GivenUp], log: &Bytes) -> DeadLetters {
        self.build(given_up, log, true)
    }

    fn build(&self, given_up: &[GivenUp], log: &Bytes, is_compacted: bool) -> DeadLetters {
        let (mut letters, mut end) = (BatchBuilder::new(Compression::None), i64::MIN);
        for (header, bytes) in batches(log).map_while(Result::ok) {
            match self.add_batch(&mut letters, given_up, (&header, &bytes), is_compacted) {
                Ok(()) => end = header.next_offset().0,
                Err(offset) => {
                    end = offset;
                    break;
                }
            }
        }
        let count = letters.record_count();
        DeadLetters { batch: (count > 0).then(|| letters.build().to_bytes()), count, end }
    }

    /// An error is the offset of the first record that does not fit.
    fn add_batch(
        &self,
        letters: &mut BatchBuilder,
        given_up: &[GivenUp],
        (header, bytes): (&BatchHeader, &Bytes),
        is_compacted: bool,
    ) -> Result<(), i64> {
        let (first, end) = (header.base_offset.0, header.next_offset().0);
        let ranges = given_up.iter().filter(|it| it.offsets.start < end && first < it.offsets.end);
        if ranges.clone().next().is_none() {
            return Ok(());
        }
        let opened = BatchRecords::open(bytes, MAX_DECOMPRESSED).ok();
        let records = opened.as_ref().and_then(|it| it.iter().collect::<Result<Vec<_>, _>>().ok());
        for range in ranges {
            for offset in range.offsets.start.max(first)..range.offsets.end.min(end) {
                let record = match &records {
                    Some(records) => match records.binary_search_by_key(&offset, |it| it.offset.0) {
                        Ok(at) => Some(&records[at]),
                        Err(_) => continue,
                    },
                    None => None,
                };
                self.add(letters, range, offset, record, is_compacted).ok_or(offset)?;
            }
        }
        Ok(())
    }

    /// Adds one dead letter, unless the batch is full. `record` is `None` if it cannot be read.
    fn add(
        &self,
        letters: &mut BatchBuilder,
        range: &GivenUp,
        offset: i64,
        record: Option<&Record<'_>>,
        is_compacted: bool,
    ) -> Option<()> {
        let origin = self.origin(range, offset);
        let origin = origin.iter().map(|(key, value)| header(key, value));
        let own_key =
            is_compacted.then(|| format!("{}:{}:{}:{offset}", self.group, self.topic, self.partition));
        let (own_key, own_value) = (own_key.as_deref().map(str::as_bytes), is_compacted.then_some(&[][..]));
        let copy = record
            .filter(|_| self.copies_records)
            .map(|it| (it.key.or(own_key), it.value.or(own_value), origin.clone().collect()));
        let (key, value, headers) =
            copy.filter(|it| BatchHeader::SIZE + size(it) <= self.max_batch_bytes).unwrap_or_else(|| {
                let why = if record.is_some() {
                    "the record exceeds max.message.bytes"
                } else {
                    "the record cannot be read"
                };
                let omitted = self.copies_records.then(|| header("__dlq.errors.copy.omitted", why));
                (own_key, own_value, origin.clone().chain(omitted).collect())
            });
        let letter = (key, value, headers);
        let fits =
            letters.record_count() == 0 || letters.estimated_size() + size(&letter) <= self.max_batch_bytes;
        fits.then(|| letters.push(self.now_ms, key, value, &letter.2))
    }

    /// The headers of the KIP. Programs may match Kafka's two messages, so they are the same.
    fn origin(&self, range: &GivenUp, offset: i64) -> [(&'static str, String); 6] {
        let message = match range.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::Exhausted => "Offset delivery count exceeded the threshold.",
        };
        [
            ("__dlq.errors.topic", self.topic.to_owned()),
            ("__dlq.errors.partition", self.partition.to_string()),
            ("__dlq.errors.offset", offset.to_string()),
            ("__dlq.errors.group", self.group.to_owned()),
            ("__dlq.errors.delivery.count", range.deliveries.to_string()),
            ("__dlq.errors.message", message.to_owned()),
        ]
    }
}

/// Key, value and headers.
type Letter<'a> = (Option<&'a [u8]>, Option<&'a [u8]>, Vec<RecordHeader<'a>>);

fn header<'a>(key: &'a str, value: &'a str) -> RecordHeader<'a> {
    RecordHeader { key: key.as_bytes(), value: Some(value.as_bytes()) }
}

/// An upper bound for the size of the record in a batch.
fn size((key, value, headers): &Letter<'_>) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let of_headers: usize = headers.iter().map(|it| FRAMING + it.key.len() + length(it.value)).sum();
    FRAMING + length(*key) + length(*value) + of_headers
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMAT: DeadLetterFormat<'static> = DeadLetterFormat {
        group: "g",
        topic: "t",
        partition: 2,
        copies_records: true,
        max_batch_bytes: 1_500,
        now_ms: 9,
    };

    /// Records with values of these sizes, from offset 0.
    fn log(sizes: &[usize]) -> Bytes {
        let mut batch = BatchBuilder::new(Compression::Gzip);
        sizes.iter().for_each(|size| batch.push(1, Some(b"k"), Some(&vec![0; *size]), &[header("own", "x")]));
        batch.build().to_bytes()
    }

    fn rejected(offsets: std::ops::Range<i64>) -> GivenUp {
        GivenUp { offsets, deliveries: 3, cause: Cause::Rejected }
    }

    /// For each letter, the size of its value and its headers.
    fn read(letters: &DeadLetters) -> Vec<(Option<usize>, String)> {
        let text = |it: RecordHeader<'_>| {
            format!("{}={}", it.key_text(), String::from_utf8_lossy(it.value.unwrap()))
        };
        let records = BatchRecords::open(letters.batch.as_ref().unwrap(), 1 << 20).unwrap();
        let records = records.iter().map(Result::unwrap);
        records
            .map(|it| (it.value.map(<[u8]>::len), it.headers.map(text).collect::<Vec<_>>().join(" ")))
            .collect()
    }

    fn origin(offset: i64) -> String {
        format!(
            "__dlq.errors.topic=t __dlq.errors.partition=2 __dlq.errors.offset={offset} __dlq.errors.group=g \
             __dlq.errors.delivery.count=3 __dlq.errors.message=Offset rejected by client."
        )
    }

    #[test]
    fn letter_names_its_origin_and_has_the_value_only_on_request_and_never_the_headers() {
        let (log, given_up) = (log(&[5, 6, 7]), [rejected(1..2)]);
        let copied = FORMAT.batch(&given_up, &log);
        assert_eq!((read(&copied), copied.end), (vec![(Some(6), origin(1))], 3));
        let bare = DeadLetterFormat { copies_records: false, ..FORMAT }.batch(&given_up, &log);
        assert_eq!(read(&bare), [(None, origin(1))]);
    }

    #[test]
    fn letter_in_a_compacted_queue_has_a_key_and_a_value() {
        let mut log = BatchBuilder::new(Compression::None);
        log.push(1, Some(b"k"), Some(b"v"), &[]);
        log.push(1, None, Some(b"v"), &[]);
        log.push(1, Some(b"k"), None, &[]);
        log.push(1, Some(b"k"), Some(&[0; 20_000]), &[]);
        let (log, given_up) = (log.build().to_bytes(), [rejected(0..4)]);
        let pairs = |letters: DeadLetters| {
            let text =
                |it: Option<&[u8]>| it.map_or("null".into(), |it| String::from_utf8_lossy(it).into_owned());
            let records = BatchRecords::open(letters.batch.as_ref().unwrap(), 1 << 20).unwrap();
            let records = records.iter().map(Result::unwrap);
            records.map(|it| format!("{}={}", text(it.key), text(it.value))).collect::<Vec<_>>().join(" ")
        };
        let copying = DeadLetterFormat { max_batch_bytes: 10_000, ..FORMAT };
        let naming = DeadLetterFormat { copies_records: false, ..copying };
        assert_eq!(pairs(copying.batch(&given_up, &log)), "k=v null=v k=null null=null");
        assert_eq!(pairs(copying.batch_for_compaction(&given_up, &log)), "k=v g:t:2:1=v k= g:t:2:3=");
        assert_eq!(
            pairs(naming.batch_for_compaction(&given_up, &log)),
            "g:t:2:0= g:t:2:1= g:t:2:2= g:t:2:3="
        );
    }

    #[test]
    fn batch_ends_before_the_limit_and_a_record_beyond_it_is_not_copied() {
        let log = log(&[2_000, 900, 900]);
        let first = FORMAT.batch(&[rejected(0..3)], &log);
        let omitted = format!("{} __dlq.errors.copy.omitted=the record exceeds max.message.bytes", origin(0));
        assert_eq!((read(&first), first.end), (vec![(None, omitted)], 1));
        let second = FORMAT.batch(&[rejected(1..3)], &log);
        assert_eq!((read(&second)[0].0, second.count, second.end), (Some(900), 1, 2));
        assert!(second.batch.unwrap().len() <= FORMAT.max_batch_bytes);
    }
}
