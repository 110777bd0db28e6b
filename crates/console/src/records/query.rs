//! Which records a viewer asks for. A filter is data, never a program.

use std::collections::BTreeMap;
use std::ops::Range;

use milena_admin::TopicPartition;
use milena_admin::topics::TopicDescription;
use milena_formats::json;
use milena_records::Record;

use super::decode::{Decoded, RecordDecoder};
use crate::http::{PageError, PageResult};
use crate::visit::{Visit, partitions_of};

/// Most partitions with records that are read together: the address of the next page has an offset for each.
const PARTITIONS: usize = 2_000;
/// Producers' timestamps need not ascend. A search ends at the first record that is this much later than its time.
const DISORDER_MS: i64 = 60_000;
/// How often a search replaces JSON's escapes: a string in JSON often holds JSON itself.
const NESTING: usize = 3;

/// Offsets by partition. A missing partition begins at its log start offset.
pub(crate) type ScanPositions = BTreeMap<i32, i64>;

pub(crate) struct RecordQuery<'a> {
    pub topic: &'a str,
    pub is_backwards: bool,
    pub decoder: RecordDecoder<'a>,
    /// The offsets to read in each partition whose leader has answered.
    pub ranges: BTreeMap<i32, Range<i64>>,
    /// Where the previous page has ended.
    pub cursor: Option<ScanPositions>,
    /// What is left out, and why.
    pub warnings: Vec<String>,
    starts: ScanPositions,
    key: Option<&'a str>,
    /// In lower case.
    text: Option<String>,
    times: Range<i64>,
}

impl<'a> RecordQuery<'a> {
    /// Reads the form, and finds the offsets that it means.
    pub async fn new(visit: &Visit<'a>, topic: &'a TopicDescription) -> PageResult<Self> {
        let (params, decoder) = (visit.params, RecordDecoder::new(visit)?);
        let (since, until, offset) = (params.time("since")?, params.time("until")?, params.number("offset")?);
        let mut query = Self {
            topic: &topic.name,
            is_backwards: params
                .given("order")
                .map_or(since.is_none() && offset.is_none(), |it| it == "newest"),
            decoder,
            ranges: BTreeMap::new(),
            cursor: params.given("cursor").map(parse_cursor).transpose()?,
            warnings: Vec::new(),
            starts: ScanPositions::new(),
            key: params.given("key"),
            text: params.given("text").map(str::to_lowercase),
            times: since.unwrap_or(i64::MIN)..until.unwrap_or(i64::MAX),
        };
        let partitions = select(topic, params.text("partition"))?;
        for (it, (start, end)) in visit.bounds(&partitions).await {
            query.starts.insert(it.partition, start);
            query.ranges.insert(it.partition, offset.unwrap_or(start).clamp(start, end)..end);
        }
        for (time, is_end) in [(since, false), (until.map(|it| it.saturating_add(DISORDER_MS)), true)] {
            let Some(time) = time else { continue };
            for (it, offset) in visit.offsets_at(&partitions, time).await {
                query
                    .ranges
                    .entry(it.partition)
                    .and_modify(|range| cut(range, if offset < 0 { i64::MAX } else { offset }, is_end));
            }
        }
        query.note_omissions(&partitions);
        Ok(query)
    }

    fn note_omissions(&mut self, partitions: &[TopicPartition]) {
        let mut silent = partitions.iter().filter(|it| !self.ranges.contains_key(&it.partition));
        if let Some(first) = silent.next() {
            self.warnings.push(format!(
                "partitions whose leader does not answer are left out: {}, beginning with {first}",
                1 + silent.count()
            ));
        }
        if let Some((&first, _)) =
            self.ranges.iter().filter(|(index, it)| it.end > self.starts[index]).nth(PARTITIONS)
        {
            self.ranges.split_off(&first);
            self.warnings.push(format!("only {PARTITIONS} partitions are read at once; enter {first}-{} as partition for the next ones", first + PARTITIONS as i32 - 1));
        }
    }

    /// Keeps only the offsets before the cursor, or those from it on.
    pub fn cut_at_cursor(&mut self, keeps_earlier: bool) {
        let Some(cursor) = &self.cursor else { return };
        for (partition, range) in &mut self.ranges {
            cut(range, cursor.get(partition).copied().unwrap_or(0), keeps_earlier);
        }
    }

    /// The cursor after these positions. Other partitions stay where they were.
    pub fn cursor_at(&self, positions: ScanPositions) -> String {
        let mut all = self.cursor.clone().unwrap_or_default();
        all.extend(positions);
        all.retain(|partition, offset| self.starts.get(partition) != Some(offset));
        all.iter().fold("_".to_owned(), |text, (partition, offset)| text + &format!("{partition}.{offset}_"))
    }

    pub fn ends(&self) -> ScanPositions {
        self.ranges.iter().map(|(partition, range)| (*partition, range.end)).collect()
    }

    pub fn is_search(&self) -> bool {
        self.key.is_some() || self.text.is_some() || self.times.end < i64::MAX
    }

    /// Compares with key and value as they are shown.
    pub fn matches(&self, record: &Record<'_>) -> bool {
        let is_key = |wanted: &str| {
            record.key.is_some_and(|key| key == wanted.as_bytes() || self.decoder.key(record).is(wanted))
        };
        let has_text = |wanted: &String| {
            let has = |text: &str| contains(text, wanted, NESTING);
            let has_bytes = |bytes: Option<&[u8]>| has(&String::from_utf8_lossy(bytes.unwrap_or_default()));
            let is_in = |it: Decoded<'_>| has(&it.text) || has_bytes(it.binary);
            let mut headers = record.headers;
            is_in(self.decoder.value(record))
                || is_in(self.decoder.key(record))
                || headers.any(|it| has(&it.key_text()) || has_bytes(it.value))
        };
        (self.times.start..=self.times.end).contains(&record.timestamp)
            && self.key.is_none_or(is_key)
            && self.text.as_ref().is_none_or(has_text)
    }
}

/// Whether a text contains `wanted`, which is in lower case, as it is written or with JSON's escapes replaced.
fn contains(text: &str, wanted: &str, nesting: usize) -> bool {
    text.to_lowercase().contains(wanted)
        || (nesting > 0 && text.contains('\\') && contains(&json::unescaped(text), wanted, nesting - 1))
}

fn cut(range: &mut Range<i64>, at: i64, keeps_earlier: bool) {
    let at = at.clamp(range.start, range.end);
    *range = if keeps_earlier { range.start..at } else { at..range.end };
}

/// All partitions, one, or `first-last`.
fn select(topic: &TopicDescription, text: &str) -> PageResult<Vec<TopicPartition>> {
    let mut partitions = partitions_of(topic);
    if !text.is_empty() {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let range = first.trim().parse().ok().zip(last.trim().parse().ok());
        partitions.retain(|it| {
            range.is_some_and(|(first, last): (i32, i32)| (first..=last).contains(&it.partition))
        });
    }
    match partitions.is_empty() {
        true => Err(PageError::invalid(format!(
            "there is no partition '{text}'; the topic has 0-{}",
            topic.partitions.len().saturating_sub(1)
        ))),
        false => Ok(partitions),
    }
}

fn parse_cursor(text: &str) -> PageResult<ScanPositions> {
    let position = |it: &str| {
        it.split_once('.').and_then(|(partition, offset)| partition.parse().ok().zip(offset.parse().ok()))
    };
    let positions: Option<_> = text.split('_').filter(|it| !it.is_empty()).map(position).collect();
    positions.ok_or_else(|| PageError::invalid("the cursor in the address is damaged; search again"))
}
