//! Finds the partition that a record's producer would have chosen in the deleted topic. Clients hash keys differently, so
//! this learns from records that were placed among that topic's partitions.

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::copy::partitioner::Partitioner;

/// A hash does not agree with so many keys by chance.
const CONVINCING_KEYS: u32 = 16;

/// What is known of the producers.
#[derive(Default)]
pub(super) struct Placement {
    /// The partitions of the deleted topic.
    partitions: i32,
    /// Those of the namesake before the restore.
    before: i32,
    /// By producer id. All producers without one count as one.
    producers: HashMap<i64, Tally>,
    /// All producers with an id, which changes at every start.
    idempotent: Tally,
    /// Time and partition of the latest record of each key.
    keys: HashMap<u64, (i64, i32)>,
    counted: HashSet<u64>,
}

/// Keys, and how many of them each of [`Partitioner::ALL`] explains.
#[derive(Default)]
struct Tally {
    keys: u32,
    explained: [u32; 3],
}

impl Tally {
    /// Whether some of the producers use it: it explains clearly more keys than chance does.
    fn includes(&self, partitioner: Partitioner, partitions: i32) -> bool {
        let by_chance = self.keys / partitions as u32;
        self.explained[partitioner as usize] > by_chance + (self.keys - by_chance) / 4
    }

    /// Allows for a few records that another tool has written.
    fn fits(&self, partitioner: Partitioner) -> bool {
        self.keys > 0 && self.explained[partitioner as usize] * 10 >= self.keys * 9
    }
}

/// The partition for a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Placed {
    Known(i32),
    Guessed(i32),
}

impl Placed {
    pub fn partition(self) -> i32 {
        let (Self::Known(partition) | Self::Guessed(partition)) = self;
        partition
    }
}

impl Placement {
    pub fn new(partitions: i32, before: i32) -> Self {
        Self { partitions, before, ..Self::default() }
    }

    /// Takes note of a record that its producer has placed among the partitions of the deleted topic.
    pub fn learn(&mut self, producer: i64, key: &[u8], partition: i32, timestamp: i64) {
        let latest = self.keys.entry(digest(key)).or_insert((timestamp, partition));
        *latest = (*latest).max((timestamp, partition));
        if !self.counted.insert(digest((producer, key, partition))) {
            return;
        }
        let own = self.producers.entry(producer).or_default();
        for tally in [own].into_iter().chain((producer >= 0).then_some(&mut self.idempotent)) {
            tally.keys += 1;
            for it in Partitioner::ALL {
                tally.explained[it as usize] += u32::from(it.partition(key, self.partitions) == partition);
            }
        }
    }

    /// The place for a record from `partition` of the namesake.
    pub fn place(&self, producer: i64, key: Option<&[u8]>, partition: i32) -> Placed {
        let same = partition % self.partitions;
        let is_added = (self.before..self.partitions).contains(&partition);
        let Some(key) = key.filter(|_| !is_added && self.partitions > 1) else { return Placed::Known(same) };
        // By default Java's producer is idempotent, and librdkafka's is not.
        let usual = if producer >= 0 { Partitioner::Murmur2 } else { Partitioner::Crc32 };
        let candidates = [usual].into_iter().chain(Partitioner::ALL);
        let hashed = |it: Partitioner| it.partition(key, self.partitions);
        let by = |tally: &Tally| candidates.clone().find(|it| tally.fits(*it)).map(hashed);
        let (own, seen) = (self.producers.get(&producer), self.keys.get(&digest(key)).map(|it| it.1));
        // Producers without an id may differ, so what they did with this very key comes first.
        let is_used = |it: &i32| self.counted.contains(&digest((producer, key, *it)));
        let used = [own.and_then(by), Some(same), seen].into_iter().flatten().find(is_used);
        if self.before == self.partitions {
            // A record is misplaced only if an operator has added partitions to the namesake.
            let sure = own
                .and_then(|tally| by(tally).filter(|it| tally.keys >= CONVINCING_KEYS || seen == Some(*it)));
            return Placed::Known(sure.filter(|_| used != Some(same)).unwrap_or(same));
        }
        let similar = Some(&self.idempotent).filter(|it| producer >= 0 && it.keys > 0);
        let known = match own {
            Some(own) => used.or_else(|| by(own)).or(seen),
            None => seen.or_else(|| by(similar?)),
        };
        let guess = || {
            let explains =
                |it: &Partitioner| it.partition(key, self.before) == partition || hashed(*it) == partition;
            let is_in_use = |it: &Partitioner| own.is_none_or(|own| own.includes(*it, self.partitions));
            candidates.clone().filter(is_in_use).find(explains).map_or(same, hashed)
        };
        known.map_or_else(|| Placed::Guessed(guess()), Placed::Known)
    }
}

/// Stands for a key in a map, whatever its length.
pub(super) fn digest(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
