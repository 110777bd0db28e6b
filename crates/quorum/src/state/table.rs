//! A group's pairs in memory: sorted, in compressed blocks of some KiB.
//!
//! The table knows the former value of a changed pair, which the [`sum`] needs, and snapshots are written from it. So a
//! running node never reads sled. The blocks are also the values in sled, whose cost is per key.

use super::database::unreadable;
use super::snapshot::{decode_pairs, encode_pair};
use super::sum;
use crate::message::Applied;
use bytes::{Buf, Bytes};
use lz4_flex::block::uncompressed_size;
use milena_state_machine::Change;
use prost::Message;
use sled::IVec;
use std::collections::BTreeMap;
use std::io;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// Bytes of the pairs in a new block, before compression. A longer pair has a block of its own.
const BLOCK_BYTES: usize = 8 << 10;
/// A block that grows beyond this length is divided.
const LONGEST_BLOCK: usize = BLOCK_BYTES * 3 / 2;

/// Blocks by their first keys; `None` where a block is gone.
pub(super) type BlockChanges = BTreeMap<IVec, Option<IVec>>;

/// The pairs, and the position up to which entries are applied to them.
#[derive(Default)]
pub(super) struct Table {
    /// By their first keys. sled's cache shares their memory.
    blocks: BTreeMap<IVec, IVec>,
    applied: Applied,
    sum_of_pairs: u64,
    sum_of_blocks: u64,
    bytes: usize,
    plain_bytes: usize,
    /// What sled lacks, and its length. Absent if sled has the position too.
    unstored: Option<(BlockChanges, usize)>,
}

impl Table {
    /// A table of `pairs`, which ascend by key.
    pub(super) fn of_pairs(
        pairs: impl Iterator<Item = io::Result<(Bytes, Bytes)>>,
        applied: Applied,
    ) -> io::Result<Table> {
        let mut table = Table { applied, unstored: Some(Default::default()), ..Table::default() };
        let (mut sum, mut read) = (0_u64, Ok(()));
        let pairs = pairs.map_while(|pair| pair.map_err(|error| read = Err(error)).ok());
        table
            .add(pairs.inspect(|(key, value)| sum = sum.wrapping_add(sum::of_pair(key, value))), BLOCK_BYTES);
        read.map(|()| Table { sum_of_pairs: sum, ..table })
    }

    /// The table that was stored as a [`Self::head`] and blocks. Fails unless they all belong together.
    pub(super) fn of_stored(mut head: &[u8], blocks: BTreeMap<IVec, IVec>) -> io::Result<Table> {
        let mut table = Table::default();
        for (first, block) in blocks {
            table.set_block(first, Some(block));
        }
        let checksum = head.try_get_u64().ok();
        if checksum != Some(table.checksum(head)) {
            return Err(sum::wrong());
        }
        table.sum_of_pairs = head.try_get_u64()?;
        table.applied = Applied::decode(head).map_err(|_| unreadable("applied position"))?;
        Ok(Table { unstored: None, ..table })
    }

    /// A checksum of the whole table, the sum of the pairs, and the position.
    pub(super) fn head(&self) -> Vec<u8> {
        let rest = [&self.sum_of_pairs.to_be_bytes()[..], &self.applied.encode_to_vec()].concat();
        [&self.checksum(&rest).to_be_bytes()[..], &rest].concat()
    }

    pub(super) fn applied(&self) -> &Applied {
        &self.applied
    }

    /// The [`sum`] of the pairs.
    pub(super) fn sum(&self) -> u64 {
        self.sum_of_pairs
    }

    /// Length of all blocks.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// As [`Self::bytes`], before compression: about that of a snapshot.
    pub(super) fn plain_bytes(&self) -> usize {
        self.plain_bytes
    }

    /// Length of the blocks that sled lacks; `None` if it has the position too.
    pub(super) fn unstored_bytes(&self) -> Option<usize> {
        self.unstored.as_ref().map(|(_, bytes)| *bytes)
    }

    /// Returns what sled lacks, and counts it as stored.
    pub(super) fn take_unstored(&mut self) -> Option<BlockChanges> {
        self.unstored.take().map(|(blocks, _)| blocks)
    }

    /// Notes that sled has nothing of this table.
    pub(super) fn lose_stored(&mut self) {
        let all = self.blocks.iter().map(|(first, block)| (first.clone(), Some(block.clone())));
        self.unstored = Some((all.collect(), self.bytes));
    }

    /// All pairs as they are now, ascending by key.
    pub(super) fn pairs(&self) -> impl Iterator<Item = io::Result<(Bytes, Bytes)>> + use<> {
        Vec::from_iter(self.blocks.values().cloned()).into_iter().flat_map(|block| pairs_of(&block))
    }

    /// Takes the pairs and the position of `other`.
    pub(super) fn replace(&mut self, other: Table) {
        for first in Vec::from_iter(self.blocks.keys().cloned()) {
            self.set_block(first, None);
        }
        for (first, block) in other.blocks {
            self.set_block(first, Some(block));
        }
        self.sum_of_pairs = other.sum_of_pairs;
        self.move_to(other.applied);
    }

    /// Applies the changes that lead to a position. Later changes win.
    pub(super) fn apply(
        &mut self,
        changes: impl Iterator<Item = Change>,
        applied: Applied,
    ) -> io::Result<()> {
        let mut newest = BTreeMap::new();
        newest.extend(changes);
        let mut changes = newest.into_iter().peekable();
        while let Some((key, _)) = changes.peek() {
            let (first, next) = self.block_for(key);
            let in_block = |(key, _): &Change| next.as_ref().is_none_or(|next| key[..] < next[..]);
            self.change_block(first, std::iter::from_fn(|| changes.next_if(in_block)))?;
        }
        self.move_to(applied);
        Ok(())
    }

    /// The first key of the block into which `key` belongs, and that of the next block.
    fn block_for(&self, key: &[u8]) -> (Option<IVec>, Option<IVec>) {
        let before = self.blocks.range::<[u8], _>((Unbounded, Included(key))).next_back();
        let Some((first, _)) = before.or_else(|| self.blocks.first_key_value()) else { return (None, None) };
        let next = self.blocks.range::<[u8], _>((Excluded(&first[..]), Unbounded)).next();
        (Some(first.clone()), next.map(|(next, _)| next.clone()))
    }

    /// Merges changes, which ascend by key, into a block.
    fn change_block(&mut self, first: Option<IVec>, changes: impl Iterator<Item = Change>) -> io::Result<()> {
        let block = first.and_then(|first| self.set_block(first, None));
        let former: Vec<_> = block.iter().flat_map(|block| pairs_of(block)).collect::<io::Result<_>>()?;
        let (mut merged, mut former) = (Vec::with_capacity(former.len()), former.into_iter().peekable());
        for (key, value) in changes {
            merged.extend(std::iter::from_fn(|| former.next_if(|(other, _)| *other < key)));
            if let Some((_, value)) = former.next_if(|(other, _)| *other == key) {
                self.sum_of_pairs = self.sum_of_pairs.wrapping_sub(sum::of_pair(&key, &value));
            }
            if let Some(value) = value {
                self.sum_of_pairs = self.sum_of_pairs.wrapping_add(sum::of_pair(&key, &value));
                merged.push((key, value));
            }
        }
        merged.extend(former);
        let bytes: usize = merged.iter().map(|(key, value)| key.len() + value.len()).sum();
        self.add(merged.into_iter(), if bytes > LONGEST_BLOCK { BLOCK_BYTES } else { bytes });
        Ok(())
    }

    /// Makes blocks of at most `block_bytes` from pairs that ascend by key.
    fn add(&mut self, pairs: impl Iterator<Item = (Bytes, Bytes)>, block_bytes: usize) {
        let (mut pairs, mut block) = (pairs.peekable(), Vec::new());
        while let Some((first, value)) = pairs.next() {
            block.clear();
            encode_pair(&mut block, &first, &value);
            let mut bytes = first.len() + value.len();
            while let Some((key, value)) = pairs.next_if(|(key, value)| {
                bytes += key.len() + value.len();
                bytes <= block_bytes
            }) {
                encode_pair(&mut block, &key, &value);
            }
            self.set_block(first[..].into(), Some(lz4_flex::block::compress_prepend_size(&block).into()));
        }
    }

    /// Returns the block that had this first key.
    fn set_block(&mut self, first: IVec, block: Option<IVec>) -> Option<IVec> {
        let former = match &block {
            Some(block) => self.blocks.insert(first.clone(), block.clone()),
            None => self.blocks.remove(&first),
        };
        let len = |block: &Option<IVec>| block.as_ref().map_or(0, |block| first.len() + block.len());
        let part = |block: &Option<IVec>| block.as_ref().map_or(0, |block| sum::of_pair(&first, block));
        let plain = |block: &Option<IVec>| {
            block.as_deref().and_then(|it| uncompressed_size(it).ok()).map_or(0, |it| it.0)
        };
        self.plain_bytes = self.plain_bytes + plain(&block) - plain(&former);
        self.bytes = self.bytes + len(&block) - len(&former);
        self.sum_of_blocks = self.sum_of_blocks.wrapping_add(part(&block)).wrapping_sub(part(&former));
        let (unstored, bytes) = self.unstored.get_or_insert_default();
        *bytes += len(&block);
        *bytes -= len(&unstored.insert(first.clone(), block).flatten());
        former
    }

    fn move_to(&mut self, applied: Applied) {
        self.applied = applied;
        self.unstored.get_or_insert_default();
    }

    fn checksum(&self, rest_of_head: &[u8]) -> u64 {
        self.sum_of_blocks.wrapping_add(sum::of_pair(&[], rest_of_head))
    }
}

fn pairs_of(block: &[u8]) -> impl Iterator<Item = io::Result<(Bytes, Bytes)>> + use<> {
    let (pairs, error) = match lz4_flex::block::decompress_size_prepended(block) {
        Ok(pairs) => (pairs.into(), None),
        Err(_) => (Bytes::new(), Some(Err(unreadable("block")))),
    };
    decode_pairs(pairs).chain(error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn batches() -> impl Strategy<Value = Vec<Vec<Change>>> {
        let len = prop_oneof![10 => 0..2000_usize, 1 => Just(2 * LONGEST_BLOCK)];
        let value =
            prop::option::weighted(0.7, (any::<u8>(), len).prop_map(|(it, len)| vec![it; len].into()));
        let key = prop::collection::vec(0..5_u8, 0..4).prop_map(Bytes::from);
        prop::collection::vec(prop::collection::vec((key, value), 0..60), 1..12)
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

        #[test]
        fn table_and_its_stored_blocks_hold_what_a_map_holds(batches in batches(), replaced_at in 0..12_usize) {
            let (mut table, mut stored, mut model) = (Table::default(), BTreeMap::new(), BTreeMap::new());
            for (nth, batch) in batches.into_iter().enumerate() {
                for (key, value) in batch.clone() {
                    match value {
                        Some(value) => model.insert(key, value),
                        None => model.remove(&key),
                    };
                }
                let whole = Table::of_pairs(model.clone().into_iter().map(Ok), Applied::default()).unwrap();
                let sum = whole.sum();
                match nth == replaced_at {
                    true => table.replace(whole),
                    false => table.apply(batch.into_iter(), Applied::default()).unwrap(),
                }
                prop_assert!(table.pairs().map(Result::unwrap).eq(model.clone()) && table.sum() == sum);
                let plain_bytes: usize = model.iter().map(|(key, value)| 8 + key.len() + value.len()).sum();
                prop_assert_eq!(table.plain_bytes(), plain_bytes);
                if nth % 3 == 0 {
                    continue;
                }
                for (first, block) in table.take_unstored().unwrap() {
                    match block {
                        Some(block) => stored.insert(first, block),
                        None => stored.remove(&first),
                    };
                }
                let read = Table::of_stored(&table.head(), stored.clone()).unwrap();
                prop_assert!(read.pairs().map(Result::unwrap).eq(model.clone()));
                prop_assert_eq!((read.sum(), read.bytes(), read.unstored_bytes()), (sum, table.bytes(), None));
                let mut lacking = stored.clone();
                prop_assert!(lacking.pop_last().is_none() || Table::of_stored(&table.head(), lacking).is_err());
            }
        }
    }
}
