//! The checksum of a group's applied state, which members of all releases compare. It is the sum of the pairs' hashes:
//! a change updates it without reading the others.

use crate::wal::crc32c;
use std::io;

/// Is hashed before every key.
const KEY_PREFIX: &[u8] = b"p";

/// The part of one pair in the sum.
pub(super) fn of_pair(key: &[u8], value: &[u8]) -> u64 {
    let hashes = u64::from(crc32c(&[KEY_PREFIX, key].concat())) << 32 | u64::from(crc32c(value));
    let mixed = hashes.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}

/// The error of a stored state that does not fit its checksum.
pub(super) fn wrong() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "applied state: unreadable pairs, their checksum is wrong")
}

/// Whether every member notes its sum at this index. Busy members would otherwise have no sums to compare.
pub(super) fn is_common(index: u64) -> bool {
    index % 4096 == 4095
}
