//! The bytes of a journal. All numbers are big-endian.
//!
//! A file is a row of groups. Each was written and synced as a whole, and begins on a sector of its own. Its header has a
//! CRC-32C of the rest, the length of its entries, the journal's salt, the file's generation and its own position. So
//! neither what an earlier generation has left nor the content of a record passes for a group.

use std::fmt;

use milena_records::Offset;

use crate::log_ends::NameHash;
use crate::names::TopicId;
use crate::scan::crc32c;

/// The unit that a disk writes whole or not at all.
pub(super) const SECTOR: u64 = milena_disk::SECTOR as u64;
const HEADER_BYTES: usize = 32;
/// What an [`Entry::Bytes`] takes besides its data.
pub(super) const ENTRY_BYTES: u64 = 45;

const BYTES: u8 = 1;
const FORGET: u8 = 2;
const CONTINUED: u8 = 3;

/// Names a log. A folder keeps its name for as long as a journal has entries of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogId {
    pub name: NameHash,
    /// Half of the topic id.
    pub topic: u64,
}

impl LogId {
    pub fn new(name: NameHash, topic: TopicId) -> Self {
        Self { name, topic: u128::from_be_bytes(topic.0) as u64 }
    }

    /// Whether the ids differ at most in one character of their text, which has six bits. A start corrects that.
    pub fn may_be_of(self, topic: TopicId) -> bool {
        (self.topic ^ Self::new(self.name, topic).topic).count_ones() <= 6
    }
}

/// Where batches lie in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Extent {
    /// The base offset of their segment.
    pub segment: Offset,
    pub position: u64,
    /// The log end after them.
    pub end: Offset,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Entry<'a> {
    /// Batches. All that precedes them in their log is in earlier entries, or synced.
    Bytes(LogId, Extent, &'a [u8]),
    /// The earlier entries of this log are void.
    Forget(LogId),
    /// The journal goes on in the other file.
    Continued,
}

/// A place in the journal. Generations begin with 1, and take turns in the two files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub generation: u64,
    pub byte: u64,
}

/// A group that is being put together.
pub(super) struct Group {
    bytes: Vec<u8>,
    /// Where it begins in `bytes`: at an address that suits a direct write.
    start: usize,
}

impl Group {
    /// Its entries must not take more than `entry_bytes`.
    pub fn new(entry_bytes: u64) -> Self {
        let mut bytes = Vec::<u8>::with_capacity((Self::size(entry_bytes) + SECTOR) as usize);
        let start = bytes.as_ptr().addr().wrapping_neg() % SECTOR as usize;
        bytes.resize(start + HEADER_BYTES, 0);
        Self { bytes, start }
    }

    /// The room that a group with so many bytes of entries takes.
    pub fn size(entry_bytes: u64) -> u64 {
        (HEADER_BYTES as u64 + entry_bytes).next_multiple_of(SECTOR)
    }

    pub fn with(mut self, entry: Entry<'_>) -> Self {
        match entry {
            Entry::Bytes(log, extent, data) => {
                self.add_bytes(log, extent, data.len(), |bytes| bytes.extend_from_slice(data));
            }
            Entry::Forget(log) => self.begin_entry(FORGET, log),
            Entry::Continued => self.bytes.push(CONTINUED),
        }
        self
    }

    /// Adds an [`Entry::Bytes`] whose data `read` appends to the group. Returns false, and adds nothing, unless that was
    /// `len` bytes.
    pub fn add_bytes(
        &mut self,
        log: LogId,
        extent: Extent,
        len: usize,
        read: impl FnOnce(&mut Vec<u8>),
    ) -> bool {
        let (Extent { segment, position, end }, before) = (extent, self.bytes.len());
        self.begin_entry(BYTES, log);
        self.bytes.extend_from_slice(
            [segment.0 as u64, position, end.0 as u64].map(u64::to_be_bytes).as_flattened(),
        );
        self.bytes.extend((len as u32).to_be_bytes());
        read(&mut self.bytes);
        let is_whole = self.bytes.len() == before + ENTRY_BYTES as usize + len;
        if !is_whole {
            self.bytes.truncate(before);
        }
        is_whole
    }

    fn begin_entry(&mut self, kind: u8, log: LogId) {
        self.bytes.push(kind);
        self.bytes.extend_from_slice([log.name, log.topic].map(u64::to_be_bytes).as_flattened());
    }

    /// Its sectors.
    pub fn finish(&mut self, salt: u64, at: Position) -> &[u8] {
        let len = self.bytes.len() - self.start - HEADER_BYTES;
        self.bytes.resize(self.start + Self::size(len as u64) as usize, 0);
        let bytes = &mut self.bytes[self.start..];
        bytes[4..8].copy_from_slice(&(len as u32).to_be_bytes());
        bytes[8..HEADER_BYTES]
            .copy_from_slice([salt, at.generation, at.byte].map(u64::to_be_bytes).as_flattened());
        let checksum = crc32c(&bytes[4..HEADER_BYTES + len]);
        bytes[..4].copy_from_slice(&checksum.to_be_bytes());
        bytes
    }
}

/// What a file has of one generation.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Content<'a> {
    /// Those of the groups before the first one that is missing or unsound.
    pub entries: Vec<Entry<'a>>,
    /// Where those groups end.
    pub end: u64,
    /// Whether a later group follows. It was written after the unsound one had been synced.
    pub has_hole: bool,
}

impl<'a> Content<'a> {
    pub fn read(file: &'a [u8], salt: u64, generation: u64) -> Self {
        let group = |byte| read_group(file, salt, Position { generation, byte });
        let mut content = Self::default();
        while let Some((entries, size)) = group(content.end) {
            content.entries.extend(entries);
            content.end += size;
        }
        content.has_hole =
            (content.end..file.len() as u64).step_by(SECTOR as usize).any(|it| group(it).is_some());
        content
    }
}

/// The entries and the size of the group at `at`, if a sound one is there.
fn read_group(file: &[u8], salt: u64, at: Position) -> Option<(Vec<Entry<'_>>, u64)> {
    let bytes = file.get(at.byte as usize..)?;
    let mut header = Reader(bytes);
    let (checksum, len) = (header.u32()?, header.u32()?);
    ([header.u64()?, header.u64()?, header.u64()?] == [salt, at.generation, at.byte]).then_some(())?;
    let (mut reader, mut entries) = (Reader(header.bytes(len)?), Vec::new());
    (crc32c(&bytes[4..HEADER_BYTES + len as usize]) == checksum).then_some(())?;
    while !reader.0.is_empty() {
        entries.push(reader.entry()?);
    }
    Some((entries, Group::size(len.into())))
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn entry(&mut self) -> Option<Entry<'a>> {
        match self.bytes(1)?[0] {
            BYTES => {
                let log = self.log()?;
                let extent = Extent { segment: self.offset()?, position: self.u64()?, end: self.offset()? };
                let len = self.u32()?;
                extent.position.checked_add(len.into())?;
                Some(Entry::Bytes(log, extent, self.bytes(len)?))
            }
            FORGET => self.log().map(Entry::Forget),
            CONTINUED => Some(Entry::Continued),
            _ => None,
        }
    }

    fn log(&mut self) -> Option<LogId> {
        Some(LogId { name: self.u64()?, topic: self.u64()? })
    }

    fn offset(&mut self) -> Option<Offset> {
        self.u64()?.try_into().ok().map(Offset)
    }

    fn u64(&mut self) -> Option<u64> {
        self.bytes(8)?.try_into().ok().map(u64::from_be_bytes)
    }

    fn u32(&mut self) -> Option<u32> {
        self.bytes(4)?.try_into().ok().map(u32::from_be_bytes)
    }

    fn bytes(&mut self, len: u32) -> Option<&'a [u8]> {
        self.0.split_off(..len as usize)
    }
}

/// The file `flush-checkpoint`: one line with these numbers and their CRC-32C. The default says that there is no
/// entry, and stands there while the files are created or removed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Mark {
    /// Random, and the same in all groups of a journal.
    pub salt: u64,
    /// The entries of earlier generations are void.
    pub oldest: u64,
    /// The journal is known to reach this far.
    pub synced: Position,
}

impl Mark {
    pub fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split(' ').map(|it| it.parse().ok());
        let mut next = || numbers.next()?;
        let mark =
            Self { salt: next()?, oldest: next()?, synced: Position { generation: next()?, byte: next()? } };
        (mark.to_string() == text && mark.oldest < u64::MAX).then_some(mark)
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers =
            format!("{} {} {} {}", self.salt, self.oldest, self.synced.generation, self.synced.byte);
        writeln!(f, "{numbers} {:08x}", crc32c(numbers.as_bytes()))
    }
}
