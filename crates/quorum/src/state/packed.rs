//! Changes that wait to be stored, packed into large buffers.
//!
//! One thread makes them and another one frees them. The allocator takes a large buffer back at once. Small allocations
//! would stay with the first thread, between those of the state machine.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use milena_state_machine::Change;

/// Size of a buffer, unless a batch needs more.
const BUFFER_BYTES: usize = 1 << 20;
/// In place of the length of a value: the key is removed.
const REMOVED: u32 = u32::MAX;

/// The rest of the current buffer.
#[derive(Default)]
pub(super) struct Packer(BytesMut);

/// For each change the two lengths, the key and the value. Iterating yields the changes, oldest first.
#[derive(Clone)]
pub(crate) struct PackedChanges(Bytes);

impl Packer {
    pub(super) fn pack(&mut self, changes: &[Change]) -> PackedChanges {
        let bytes =
            changes.iter().map(|(key, value)| 8 + key.len() + value.as_ref().map_or(0, Bytes::len)).sum();
        // At a low rate all earlier batches are freed by now, and the same memory serves again.
        if !self.0.try_reclaim(BUFFER_BYTES) && self.0.capacity() < bytes {
            self.0 = BytesMut::with_capacity(BUFFER_BYTES.max(bytes));
        }
        for (key, value) in changes {
            self.0.put_u32_le(key.len() as u32);
            self.0.put_u32_le(value.as_ref().map_or(REMOVED, |value| value.len() as u32));
            self.0.put_slice(key);
            self.0.put_slice(value.as_deref().unwrap_or_default());
        }
        PackedChanges(self.0.split().freeze())
    }
}

impl Iterator for PackedChanges {
    type Item = Change;

    fn next(&mut self) -> Option<Change> {
        let (key, value) = (self.0.try_get_u32_le().ok()?, self.0.get_u32_le());
        Some((self.0.split_to(key as usize), (value != REMOVED).then(|| self.0.split_to(value as usize))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_come_back_as_they_were_while_later_ones_are_packed() {
        let change =
            |key: &'static str, len: Option<usize>| (Bytes::from(key), len.map(|len| vec![7; len].into()));
        let batches = [
            vec![change("a", Some(3)), change("a", None), change("", Some(0))],
            vec![],
            vec![change("fills most", Some(BUFFER_BYTES - 100))],
            vec![change("larger than a buffer", Some(2 * BUFFER_BYTES)), change("b", None)],
            vec![change("c", Some(1))],
        ];
        let mut packer = Packer::default();
        let packed = batches.each_ref().map(|batch| packer.pack(batch));
        assert!(packed.map(Vec::from_iter) == batches);
    }
}
