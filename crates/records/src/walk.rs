//! One pass over the records of a batch that reads what a broker must know and skips the rest.
//!
//! Allocates nothing per record. Compressed records are inflated piece by piece, so the memory taken
//! does not grow with what they inflate to.

use crate::RecordsError;
use crate::compression::Inflater;
use crate::prefixes::{Packed, Prefix, length_bit};
use crate::source::{SliceSource, Source};

/// What a broker needs of a record without its key and value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shape {
    pub(crate) timestamp_delta: i64,
    pub(crate) offset_delta: i32,
    /// Bytes of the record without its length prefix.
    pub(crate) size: u32,
    /// `None` for a null. The prefixes are read only by a walk with `PREFIXES`.
    pub(crate) key: Option<Packed>,
    pub(crate) value: Option<Packed>,
    pub(crate) header_lengths: u64,
}

impl Shape {
    /// Reads one record, its length prefix included, and checks the prefix against the size of the fields.
    #[inline]
    fn read<const PREFIXES: bool>(source: &mut impl Source) -> Result<Self, RecordsError> {
        let declared = source.varint()?;
        let start = source.position();
        source.byte()?; // attributes of a record: none are defined
        let timestamp_delta = source.varlong()?;
        let offset_delta = source.varint()?;
        let (key, value) = (skip_nullable::<PREFIXES>(source)?, skip_nullable::<PREFIXES>(source)?);
        let headers = source.varint()?;
        let header_lengths = if headers != 0 { skip_headers(source, headers)? } else { 0 };
        let found = source.position() - start;
        if u64::try_from(declared) != Ok(found) {
            return Err(RecordsError::Length { declared, found });
        }
        Ok(Self { timestamp_delta, offset_delta, size: declared as u32, key, value, header_lengths })
    }
}

#[inline]
fn skip_nullable<const PREFIXES: bool>(source: &mut impl Source) -> Result<Option<Packed>, RecordsError> {
    let Ok(mut left) = usize::try_from(source.varint()?) else { return Ok(None) };
    let mut prefix = u64::MAX;
    if PREFIXES && left >= size_of::<Prefix>() {
        left -= size_of::<Prefix>();
        for _ in 0..size_of::<Prefix>() {
            prefix = prefix << 8 | u64::from(source.byte()?);
        }
    }
    if left > 0 {
        source.skip(left)?;
    }
    Ok(Packed::new(prefix))
}

fn skip_headers(source: &mut impl Source, count: i32) -> Result<u64, RecordsError> {
    if count < 0 {
        return Err(RecordsError::HeaderCount(count));
    }
    let mut lengths = 0;
    for _ in 0..count {
        let key = source.varint()?;
        if key < 0 {
            return Err(RecordsError::HeaderKey(key));
        }
        source.skip(key as usize)?;
        skip_nullable::<false>(source)?;
        lengths |= length_bit(key as usize);
    }
    Ok(lengths)
}

/// Why a walk stopped: at which record, counted from 0, and what was wrong there.
pub(crate) type Stop = (i32, RecordsError);

/// Walks `count` uncompressed records that must fill `body`.
/// Returns the bytes they take.
pub(crate) fn walk_slice<const PREFIXES: bool>(
    body: &[u8],
    count: i32,
    mut visit: impl FnMut(i32, Shape),
) -> Result<u64, Stop> {
    let mut source = SliceSource::new(body);
    for index in 0..count {
        visit(index, Shape::read::<PREFIXES>(&mut source).map_err(|error| (index, error))?);
    }
    match source.remaining() {
        0 => Ok(source.position()),
        _ => Err((count, RecordsError::Trailing)),
    }
}

/// Walks `count` records that must fill what `inflater` yields. Returns the bytes they take inflated.
pub(crate) fn walk_stream<const PREFIXES: bool>(
    inflater: Inflater<'_>,
    count: i32,
    mut visit: impl FnMut(i32, Shape),
) -> Result<u64, Stop> {
    let mut source = StreamSource::new(inflater);
    let mut index = 0;
    while index < count {
        let used = source.whole_records::<PREFIXES>(&mut index, count, &mut visit)?;
        if used == 0 && index < count {
            // The next record begins in this piece and ends in another one.
            visit(index, Shape::read::<PREFIXES>(&mut source).map_err(|error| (index, error))?);
            index += 1;
        }
    }
    match source.inflater.piece() {
        Ok([]) => Ok(source.position),
        Ok(_) => Err((count, RecordsError::Trailing)),
        Err(error) => Err((count, error)),
    }
}

pub(crate) struct StreamSource<'a> {
    inflater: Inflater<'a>,
    position: u64,
}

impl<'a> StreamSource<'a> {
    pub(crate) fn new(inflater: Inflater<'a>) -> Self {
        Self { inflater, position: 0 }
    }

    /// Hands the next `count` bytes to `take`, piece by piece.
    #[inline]
    pub(crate) fn read(&mut self, count: usize, mut take: impl FnMut(&[u8])) -> Result<(), RecordsError> {
        let mut left = count;
        while left > 0 {
            let piece = self.inflater.piece()?;
            let length = piece.len().min(left);
            if length == 0 {
                return Err(RecordsError::Truncated);
            }
            take(&piece[..length]);
            self.advance(length);
            left -= length;
        }
        Ok(())
    }

    /// Visits the records that lie within the current piece, up to `count` in all; returns the bytes they take.
    fn whole_records<const PREFIXES: bool>(
        &mut self,
        index: &mut i32,
        count: i32,
        visit: &mut impl FnMut(i32, Shape),
    ) -> Result<usize, Stop> {
        let mut slice = SliceSource::new(self.inflater.piece().map_err(|error| (*index, error))?);
        let mut used = 0;
        while *index < count {
            match Shape::read::<PREFIXES>(&mut slice) {
                Ok(shape) => visit(*index, shape),
                Err(RecordsError::Truncated) => break,
                Err(error) => return Err((*index, error)),
            }
            *index += 1;
            used = slice.position() as usize;
        }
        self.advance(used);
        Ok(used)
    }

    fn advance(&mut self, count: usize) {
        self.inflater.consume(count);
        self.position += count as u64;
    }
}

impl Source for StreamSource<'_> {
    fn byte(&mut self) -> Result<u8, RecordsError> {
        let byte = *self.inflater.piece()?.first().ok_or(RecordsError::Truncated)?;
        self.advance(1);
        Ok(byte)
    }

    fn skip(&mut self, count: usize) -> Result<(), RecordsError> {
        self.read(count, |_| {})
    }

    fn position(&self) -> u64 {
        self.position
    }
}
