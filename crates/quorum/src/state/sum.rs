//! The checksum of a group's applied state. sled skips what it cannot read and goes on, so it may hold old values under
//! a new position. The checksum is the sum of the pairs' hashes: a change updates it without reading the others.

use crate::wal::crc32c;

/// The part of one pair in the sum.
pub(super) fn of_pair(key: &[u8], value: &[u8]) -> u64 {
    let mixed = (u64::from(crc32c(key)) << 32 | u64::from(crc32c(value))).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}

/// A sum with the encoded position to which it belongs. Releases up to 0.9.0 move the position and leave the sum.
pub(super) fn encode(sum: u64, applied: &[u8]) -> Vec<u8> {
    [&sum.to_be_bytes(), applied].concat()
}

/// The stored sum, if it belongs to the stored position. A tree without a position has no pairs.
pub(super) fn decode(stored: Option<&[u8]>, applied: Option<&[u8]>) -> Option<u64> {
    let Some(applied) = applied else { return Some(0) };
    Some(u64::from_be_bytes(stored?.strip_suffix(applied)?.try_into().ok()?))
}

/// Whether every member stores its state at this index. Busy members would otherwise have no sums to compare.
pub(super) fn is_common(index: u64) -> bool {
    index % 4096 == 4095
}
