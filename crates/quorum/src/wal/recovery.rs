//! Reads the log back after a restart.
//!
//! Every record is checked. If the last segment ends in something that is not a valid record, that part may or may not
//! have been durable. If a later record has a durable position beyond it, the part had been durable: the log is
//! damaged, and the node must not start. Otherwise the write was never completed or acknowledged, and it is truncated.

use super::group_log::{GroupLog, Position, Slot, StoredVote};
use super::record::{self, FORMAT, Found, HEADER, Kind, MAGIC, SegmentHead};
use super::{Damage, end_mark, segment_path};
use crate::disk::{Disk, DiskFile};
use crate::error::OpenError;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Bytes read at a time.
const READ_BYTES: usize = 256 << 10;

/// The result of reading the log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Recovery {
    /// Segment files read.
    pub segments: usize,
    /// Bytes read.
    pub bytes: u64,
    pub records: u64,
    /// Bytes truncated at the end: a write that a crash interrupted before it was acknowledged.
    pub torn_bytes: u64,
}

pub(super) struct Recovered {
    pub identity: [u8; 16],
    pub groups: BTreeMap<u8, GroupLog>,
    pub segments: BTreeMap<u32, Option<Arc<DiskFile>>>,
    pub segment: u32,
    pub position: u64,
    pub crc: u32,
    pub report: Recovery,
}

pub(super) fn recover(disk: &Disk, dir: &Path) -> Result<Recovered, OpenError> {
    let (stale, numbers) = find_segments(disk, dir)?;
    let mark = end_mark::read(dir);
    if let Some((segment, _)) = mark.filter(|(segment, _)| Some(segment) > numbers.last()) {
        return Err(damage(&segment_path(dir, segment), 0, "the file is missing"));
    }
    if numbers.is_empty() {
        let mut identity = [0; 16];
        getrandom::fill(&mut identity).expect("the system has randomness");
        return Ok(Recovered {
            identity,
            groups: BTreeMap::new(),
            segments: BTreeMap::new(),
            segment: 1,
            position: 0,
            crc: 0,
            report: Recovery::default(),
        });
    }
    let mut replay = Replay::default();
    let mut segments = BTreeMap::new();
    let mut window = Window::default();
    for (nth, number) in numbers.iter().enumerate() {
        let path = segment_path(dir, *number);
        let file = disk.open(&path).map_err(OpenError::io("open", &path))?;
        let len = file.len().map_err(OpenError::io("read", &path))? as usize;
        let is_last = nth + 1 == numbers.len();
        replay.report.segments += 1;
        replay.report.bytes += len as u64;
        window.open(file.clone());
        let end = replay.segment(*number, nth == 0, &path, &mut window)?;
        if is_last && mark > Some((*number, end as u64)) {
            return Err(damage(
                &path,
                end,
                "no sound record, though the log went further when the node stopped",
            ));
        }
        if is_last && end < len {
            let bytes = file.read_all().map_err(OpenError::io("read", &path))?;
            replay.check_torn(&path, &bytes, end)?;
            replay.report.torn_bytes = (len - end) as u64;
            tracing::warn!(
                segment = %path.display(),
                position = end,
                bytes = len - end,
                "cut an unfinished write from the end of the raft log"
            );
            file.set_len(end as u64).map_err(OpenError::io("cut", &path))?;
        }
        // A killed process may have left its last write in the page cache, and openraft counts the whole log as durable.
        // If its flush has failed, no other stores those pages. A failure that nobody has seen comes at the first attempt.
        if is_last && mark != Some((*number, len as u64)) {
            let rewrite = || write_again(&file, replay.durable..end);
            rewrite().or_else(|_| rewrite()).map_err(OpenError::io("flush", &path))?;
            disk.sync_dir(dir).map_err(OpenError::io("flush", dir))?;
        }
        if !is_last && end < len {
            return Err(damage(&path, end, "no record, but the log goes on in the next segment"));
        }
        segments.insert(*number, Some(file));
    }
    let recovered = replay.finish(dir, *numbers.last().expect("not empty"), segments)?;
    delete_stale(disk, dir, &stale, &recovered)?;
    Ok(recovered)
}

fn write_again(file: &DiskFile, bytes: Range<usize>) -> io::Result<()> {
    let mut content = vec![0; bytes.len()];
    let len = file.read_at(bytes.start as u64, &mut content)?;
    file.write_at(bytes.start as u64, &content[..len])?;
    file.sync()
}

/// Deletes the segments before a gap, which a crash left while they were being deleted. If the rest of the log lacks
/// committed entries, the gap is a lost file instead.
fn delete_stale(disk: &Disk, dir: &Path, stale: &[u32], rest: &Recovered) -> Result<(), OpenError> {
    if let Some(before) = stale.last()
        && rest.groups.values().any(|log| log.committed > log.last())
    {
        return Err(damage(&segment_path(dir, before + 1), 0, "the file is missing"));
    }
    let mut paths = stale.iter().map(|number| segment_path(dir, *number));
    paths.try_for_each(|path| disk.remove(&path).map_err(OpenError::io("delete", &path)))
}

/// The segments before the last gap in their numbers, and those after it. Unfinished new segments are deleted.
fn find_segments(disk: &Disk, dir: &Path) -> Result<(Vec<u32>, Vec<u32>), OpenError> {
    let mut numbers = Vec::new();
    for path in disk.list(dir).map_err(OpenError::io("list", dir))? {
        let number = path.file_stem().and_then(|stem| stem.to_str()).and_then(|stem| stem.parse().ok());
        match (path.extension().and_then(|extension| extension.to_str()), number) {
            (Some("log"), Some(number)) => numbers.push(number),
            (Some("new"), Some(_)) => disk.remove(&path).map_err(OpenError::io("delete", &path))?,
            _ => {}
        }
    }
    numbers.sort_unstable();
    let gap = (1..numbers.len()).rev().find(|at| numbers[at - 1] + 1 != numbers[*at]).unwrap_or(0);
    Ok((numbers.drain(..gap).collect(), numbers))
}

/// Reads a file from front to back through a buffer that is smaller than the file: touching new memory costs more than
/// reading from the page cache.
#[derive(Default)]
struct Window {
    file: Option<Arc<DiskFile>>,
    start: usize,
    buffer: Vec<u8>,
    filled: usize,
}

impl Window {
    fn open(&mut self, file: Arc<DiskFile>) {
        (self.file, self.start, self.filled) = (Some(file), 0, 0);
    }

    /// The rest of the file from `at` on, or at least as much as the record there claims to need.
    fn record_at(&mut self, at: usize) -> io::Result<&[u8]> {
        self.fill(at, HEADER)?;
        let claimed = record::claimed_size(&self.buffer[at - self.start..self.filled]);
        self.fill(at, claimed)?;
        Ok(&self.buffer[at - self.start..self.filled])
    }

    fn fill(&mut self, at: usize, need: usize) -> io::Result<()> {
        if at >= self.start && at + need <= self.start + self.filled {
            return Ok(());
        }
        if self.buffer.len() < need.max(READ_BYTES) {
            self.buffer.resize(need.max(READ_BYTES), 0);
        }
        let file = self.file.as_ref().expect("a file was opened");
        self.filled = file.read_at(at as u64, &mut self.buffer)?;
        self.start = at;
        Ok(())
    }
}

#[derive(Default)]
struct Replay {
    identity: Option<[u8; 16]>,
    groups: BTreeMap<u8, GroupLog>,
    crc: u32,
    end: u64,
    /// Where the last write began. The segment was durable up to there.
    durable: usize,
    report: Recovery,
}

impl Replay {
    /// Replays one segment and returns the end of its valid records.
    fn segment(
        &mut self,
        number: u32,
        first: bool,
        path: &Path,
        window: &mut Window,
    ) -> Result<usize, OpenError> {
        let mut at = 0;
        loop {
            let bytes = window.record_at(at).map_err(OpenError::io("read", path))?;
            let Some(found) = record::decode(bytes) else { break };
            let payload = &bytes[HEADER..found.size()];
            if at == 0
                && found.head.kind == Kind::Segment
                && let Some(format) = SegmentHead::format(payload).filter(|format| *format > FORMAT)
            {
                return Err(OpenError::LaterFormat { path: path.to_owned(), found: format, known: FORMAT });
            }
            let chained = found.previous == self.crc || (first && at == 0);
            if !chained {
                return Err(damage(path, at, "a record is missing before this one"));
            }
            let taken = if at == 0 {
                self.head(number, first, &found, payload)
            } else {
                self.record(number, at as u32, &found, payload)
            };
            taken.map_err(|what| damage(path, at, &what))?;
            (self.crc, self.durable) = (found.crc, found.durable as usize);
            self.report.records += 1;
            at += found.size();
        }
        if at == 0 {
            return Err(damage(path, 0, "the segment does not start with a sound record"));
        }
        self.end = at as u64;
        Ok(at)
    }

    fn head(&mut self, number: u32, first: bool, found: &Found, payload: &[u8]) -> Result<(), String> {
        let head = match (found.head.kind, SegmentHead::decode(payload)) {
            (Kind::Segment, Some(head)) if found.head.index == u64::from(number) => head,
            _ => return Err("the segment does not start with its own head".to_owned()),
        };
        if *self.identity.get_or_insert(head.identity) != head.identity {
            return Err("the segment belongs to another log".to_owned());
        }
        if !first && head.previous_len != self.end {
            return Err(format!("the segment before ends at {}, expected {}", self.end, head.previous_len));
        }
        Ok(())
    }

    fn record(&mut self, segment: u32, position: u32, found: &Found, payload: &[u8]) -> Result<(), String> {
        let head = found.head;
        let log = self.groups.entry(head.group).or_default();
        let at = Position { term: head.term, index: head.index };
        match head.kind {
            Kind::Segment => return Err("a segment head within a segment".to_owned()),
            kind if kind.is_entry() => {
                let payload_len = found.payload_len as u32;
                let slot = Slot { term: head.term, segment, position, payload_len, kind, payload: None };
                log.push(head.index, slot)?;
            }
            Kind::Vote => {
                log.vote = Some(StoredVote { term: head.term, node: head.index, committed: payload == [1] });
            }
            Kind::Committed => (log.committed, log.committed_recorded) = (Some(at), Some(at)),
            Kind::Truncate if payload == [1] => log.truncate_after(None),
            Kind::Truncate => log.truncate_after(Some(head.index)),
            _ => log.purge(at),
        }
        Ok(())
    }

    /// Refuses to truncate at `end` if a later record shows that this position had been durable.
    fn check_torn(&self, path: &Path, bytes: &[u8], end: usize) -> Result<(), OpenError> {
        let magic = MAGIC.to_le_bytes();
        for at in end + 1..bytes.len().saturating_sub(HEADER - 1) {
            if bytes[at + 16..at + 18] == magic
                && let Some(later) = record::decode(&bytes[at..])
                && later.durable as usize > end
            {
                let what =
                    format!("no sound record, though one at position {at} was written after it was durable");
                return Err(damage(path, end, &what));
            }
        }
        Ok(())
    }

    fn finish(
        self,
        dir: &Path,
        segment: u32,
        segments: BTreeMap<u32, Option<Arc<DiskFile>>>,
    ) -> Result<Recovered, OpenError> {
        for (group, log) in &self.groups {
            let next = log.purged.map_or(0, |purged| purged.index + 1);
            if log.len() > 0 && log.first() > next {
                let what = format!("group {group}: entries {next} to {} are missing", log.first() - 1);
                return Err(damage(
                    &segment_path(dir, *segments.keys().next().expect("not empty")),
                    0,
                    &what,
                ));
            }
        }
        Ok(Recovered {
            identity: self.identity.expect("every segment has a head"),
            groups: self.groups,
            segments,
            segment,
            position: self.end,
            crc: self.crc,
            report: self.report,
        })
    }
}

/// Checks the records of a segment that may be growing.
pub(super) fn verify(disk: &Disk, path: &Path) -> Result<(), OpenError> {
    let bytes = disk.open(path).and_then(|file| file.read_all()).map_err(OpenError::io("read", path))?;
    let mut end = 0;
    while let Some(found) = record::decode(&bytes[end..]) {
        end += found.size();
    }
    if end == 0 {
        return Err(damage(path, 0, "the segment does not start with a sound record"));
    }
    Replay::default().check_torn(path, &bytes, end)
}

fn damage(path: &Path, position: usize, what: &str) -> OpenError {
    OpenError::Damaged(Damage { file: PathBuf::from(path), position: position as u64, what: what.to_owned() })
}
