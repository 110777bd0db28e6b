//! Decodes messages of batches from the frames of HTTP/2 without copying the records, as tonic would.

use std::collections::VecDeque;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;

use super::encode::PREFIX;
use super::message::Batches;

/// The bytes that have arrived and are not decoded yet.
#[derive(Default)]
pub(super) struct Decoder {
    /// None of them is empty.
    pieces: VecDeque<Bytes>,
    len: usize,
    /// Length of the next message, once its prefix is read.
    expected: Option<usize>,
}

impl Decoder {
    pub(super) fn push(&mut self, piece: Bytes) {
        self.len += piece.len();
        self.pieces.extend(Some(piece).filter(|piece| !piece.is_empty()));
    }

    /// The next message, if it is complete. One of more than `longest` bytes is refused as soon as its prefix is there.
    pub(super) fn next(&mut self, longest: usize) -> Result<Option<Batches>, String> {
        if self.expected.is_none() && self.len >= PREFIX {
            self.expected = Some(match (self.get_u8(), self.get_u32() as usize) {
                (0, length) if length <= longest => length,
                (0, length) => return Err(format!("a message of {length} bytes is longer than {longest}")),
                _ => return Err("a message is compressed".to_owned()),
            });
        }
        let Some(length) = self.expected.take_if(|length| *length <= self.len) else { return Ok(None) };
        // prost reads a single piece much faster.
        let batches = match self.chunk().len() >= length {
            true => Batches::decode(self.copy_to_bytes(length)),
            false => Batches::decode(self.take(length)),
        };
        batches.map(Some).map_err(|error| error.to_string())
    }
}

impl Buf for Decoder {
    fn remaining(&self) -> usize {
        self.len
    }

    fn chunk(&self) -> &[u8] {
        self.pieces.front().map_or(&[], |piece| piece)
    }

    fn advance(&mut self, mut count: usize) {
        self.len -= count;
        while let Some(passed) = self.pieces.pop_front_if(|piece| piece.len() <= count) {
            count -= passed.len();
        }
        if let Some(piece) = self.pieces.front_mut() {
            piece.advance(count);
        }
    }

    /// The leader sends the records of a partition as one piece, so they mostly arrive as one.
    fn copy_to_bytes(&mut self, len: usize) -> Bytes {
        if let Some(whole) =
            self.pieces.front().filter(|piece| piece.len() >= len).map(|piece| piece.slice(..len))
        {
            self.advance(len);
            return whole;
        }
        let mut copy = BytesMut::with_capacity(len);
        copy.put(self.take(len));
        copy.freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::encode::encode;
    use crate::replica::message::PartitionBatches;

    fn batches(sizes: &[usize]) -> Batches {
        let partition = |size: &usize| PartitionBatches {
            fetch_offset: 1 << 40,
            records: (0..*size).map(|at| at as u8).collect(),
            ..PartitionBatches::default()
        };
        Batches { partitions: sizes.iter().map(partition).collect() }
    }

    fn decode(pieces: impl IntoIterator<Item = Bytes>) -> Result<Vec<Batches>, String> {
        let (mut decoder, mut messages) = (Decoder::default(), Vec::new());
        for piece in pieces {
            decoder.push(piece);
            while let Some(message) = decoder.next(100_000)? {
                messages.push(message);
            }
        }
        Ok(messages)
    }

    #[test]
    fn messages_are_the_same_however_the_stream_is_cut() {
        let messages = [batches(&[0, 5, 20_000]), batches(&[]), batches(&[9_000, 1])];
        let whole: Vec<u8> = messages.iter().cloned().flat_map(encode).flatten().collect();
        for size in (1..40).chain([1_000, 9_001, whole.len()]) {
            let pieces = whole.chunks(size).flat_map(|piece| [Bytes::copy_from_slice(piece), Bytes::new()]);
            assert_eq!(decode(pieces), Ok(messages.to_vec()), "size={size}");
        }
    }

    #[test]
    fn records_that_arrive_as_one_piece_are_not_copied() {
        let message = batches(&[20_000]);
        let decoded = decode(encode(message.clone())).unwrap();
        assert_eq!(decoded[0].partitions[0].records.as_ptr(), message.partitions[0].records.as_ptr());
    }

    #[test]
    fn changed_bytes_give_what_prost_makes_of_them() {
        let whole = encode(batches(&[3, 40])).concat();
        for (at, value) in (PREFIX..whole.len()).flat_map(|at| [0, 1, 0x7f, 0xff].map(|value| (at, value))) {
            let mut changed = whole.clone();
            changed[at] = value;
            let want = Batches::decode(&changed[PREFIX..]).ok().map(|message| vec![message]);
            assert_eq!(decode(changed.chunks(7).map(Bytes::copy_from_slice)).ok(), want, "{at} {value}");
        }
    }

    #[test]
    fn long_and_compressed_messages_are_refused_by_their_prefix() {
        for (prefix, want) in [
            ([0, 0, 1, 0x86, 0xa1], "a message of 100001 bytes is longer than 100000"),
            ([1, 0, 0, 0, 0], "a message is compressed"),
        ] {
            assert_eq!(decode([Bytes::copy_from_slice(&prefix)]), Err(want.to_owned()));
        }
    }
}
