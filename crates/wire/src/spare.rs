//! Reuses the buffer of one small frame for the next.
//!
//! The allocator hands out all free blocks of a page before it repeats one, so a new buffer is usually a cache miss.

use std::cell::Cell;

use bytes::BytesMut;

/// Capacity of a reused buffer: enough for heartbeats and for the commits and fetches of a few partitions.
const CAPACITY: usize = 256;

/// Remembers the latest buffer that it gave out. Meant for a thread-local variable.
#[derive(Default)]
pub struct SpareBuffer(Cell<BytesMut>);

impl SpareBuffer {
    /// An empty buffer for at least `bytes`. It is the previous one if all slices of that have been dropped.
    pub fn take(&self, bytes: usize) -> BytesMut {
        if bytes > CAPACITY {
            return BytesMut::with_capacity(bytes);
        }
        let mut spare = self.0.take();
        if !spare.try_reclaim(CAPACITY) {
            spare = BytesMut::with_capacity(CAPACITY);
        }
        let buffer = spare.split_off(0);
        self.0.set(spare);
        buffer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_is_reused_only_when_no_slice_of_it_is_left() {
        let spare = SpareBuffer::default();
        let frame = |bytes: &[u8]| {
            let mut buffer = spare.take(bytes.len());
            buffer.extend_from_slice(bytes);
            buffer.freeze()
        };
        let kept = frame(b"first").slice(1..);
        let second = frame(b"second");
        let address = second.as_ptr();
        drop(second);
        let large = frame(&[7; CAPACITY + 1]);
        let third = frame(b"third");
        assert_eq!(
            (&kept[..], &large[..], &third[..]),
            (&b"irst"[..], &[7; CAPACITY + 1][..], &b"third"[..])
        );
        assert_eq!(third.as_ptr(), address);
    }
}
