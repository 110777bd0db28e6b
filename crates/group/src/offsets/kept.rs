//! The kept changes of offsets and their limits. Adding one visits only the changes of its own group.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use milena_state_machine::Changes;
use prost::Message;

use crate::groups::records::earlier_key;
use crate::stored::EarlierOffsets;

/// How much is kept. The latest change always is.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// Most changes of one partition in a group. A script may make a change for each partition.
    pub changes_per_partition: usize,
    /// Most changes of all groups.
    pub changes: usize,
    /// A change is forgotten when the later ones have this many offsets.
    pub offsets: usize,
}

/// A clone takes constant time.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct KeptChanges {
    /// By the log index at which they were kept.
    by_index: OrdMap<u64, Arc<EarlierOffsets>>,
    by_group: OrdSet<(Arc<str>, u64)>,
    offsets: usize,
}

impl KeptChanges {
    pub fn len(&self) -> usize {
        self.by_index.len()
    }

    /// The indexes of the changes that have expired.
    pub fn expired(&self, now_ms: i64) -> impl Iterator<Item = u64> {
        self.by_index.iter().filter(move |(_, it)| it.expires_ms <= now_ms).map(|(index, _)| *index)
    }

    /// The changes of a group with their indexes, the latest first.
    pub fn of_group(&self, group: &str) -> impl Iterator<Item = (u64, &EarlierOffsets)> + use<'_> {
        let group = Arc::<str>::from(group);
        let found = self.by_group.range((group.clone(), 0)..=(group, u64::MAX));
        found.rev().map(|(_, index)| (*index, &*self.by_index[index]))
    }

    pub fn put(&mut self, index: u64, earlier: EarlierOffsets, changes: &mut Changes) {
        changes.put(earlier_key(index), earlier.encode_to_vec());
        self.offsets += earlier.offsets.len();
        self.by_group.insert((earlier.group.as_str().into(), index));
        self.by_index.insert(index, Arc::new(earlier));
    }

    /// Forgets what is beyond the limits after a change of `group`.
    pub fn limit(&mut self, group: &str, limits: Limits, changes: &mut Changes) {
        while let Some((index, oldest)) = self.by_index.get_min()
            && (self.len() > limits.changes || self.offsets - oldest.offsets.len() >= limits.offsets)
        {
            self.forget(*index, changes);
        }
        let mut of_partitions = BTreeMap::<_, usize>::new();
        let beyond = self.of_group(group).filter(|(_, it)| {
            let counts = it
                .offsets
                .iter()
                .map(|it| *of_partitions.entry(it.place()).and_modify(|it| *it += 1).or_insert(1));
            counts.min() > Some(limits.changes_per_partition)
        });
        for index in Vec::from_iter(beyond.map(|(index, _)| index)) {
            self.forget(index, changes);
        }
    }

    pub fn forget(&mut self, index: u64, changes: &mut Changes) {
        let Some(earlier) = self.by_index.remove(&index) else { return };
        self.by_group.remove(&(Arc::from(earlier.group.as_str()), index));
        self.offsets -= earlier.offsets.len();
        changes.remove(earlier_key(index));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::stored::OffsetToCommit;

    const LIMITS: Limits = Limits { changes_per_partition: 2, changes: 9, offsets: 16 };

    proptest! {
        /// Nodes of release 0.11.0 walk all changes, and must come to the same state.
        #[test]
        fn keeps_what_a_walk_over_all_changes_keeps(
            added in prop::collection::vec(("[abc]", prop::collection::btree_set(0..4, 1..4)), 0..60)
        ) {
            let (mut kept, mut latest_first) = (KeptChanges::default(), Vec::new());
            for (index, (group, partitions)) in (0..).zip(added) {
                let offsets = partitions.iter().map(|&partition| OffsetToCommit { partition, ..Default::default() });
                let earlier = EarlierOffsets { group: group.clone(), offsets: offsets.collect(), ..Default::default() };
                kept.put(index, earlier, &mut Changes::ignored());
                kept.limit(&group, LIMITS, &mut Changes::ignored());

                latest_first.insert(0, (index, group.clone(), partitions));
                let (mut counts, mut all, mut offsets) = ([0; 4], 0, 0);
                latest_first.retain(|(_, of, partitions)| {
                    let of_partitions = partitions.iter().filter(|_| *of == group).map(|&it| {
                        counts[it as usize] += 1;
                        counts[it as usize]
                    });
                    let is_beyond = all >= LIMITS.changes
                        || offsets >= LIMITS.offsets
                        || of_partitions.min() > Some(LIMITS.changes_per_partition);
                    (all, offsets) = (all + 1, offsets + partitions.len());
                    !is_beyond
                });
                prop_assert!(kept.by_index.keys().rev().eq(latest_first.iter().map(|it| &it.0)));
                let of_group = latest_first.iter().filter(|it| it.1 == group).map(|it| it.0);
                prop_assert!(kept.of_group(&group).map(|it| it.0).eq(of_group));
            }
        }
    }
}
