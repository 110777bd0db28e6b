//! What a short disk gives up, and in which order: first the segments that tiered storage has, then deleted topics.

use milena_disk::SpaceLevel;

use crate::data_dir::DataDir;
use crate::partitions::Partitions;

/// Deleted topics leave so many reserves of a disk free. That is where it warns.
const FREE_RESERVES: u64 = 4;
/// They wait for uploads only down to so many, where producers are slowed. The store may be away.
const RESERVES_DURING_UPLOADS: u64 = 2;

/// The bytes in a data directory that leave it when the disk runs low.
#[derive(Debug, Clone, Copy, Default)]
pub struct SpareSpace {
    /// In segments that tiered storage has.
    pub uploaded: u64,
    /// In the other segments of deleted topics.
    pub deleted: u64,
    /// In segments that leave after their upload.
    pending: u64,
}

impl SpareSpace {
    /// Counts the open logs in `dir`.
    pub fn of(dir: &DataDir, partitions: &Partitions) -> Self {
        let mut sum = Self::default();
        for replica in partitions.all().iter().filter(|it| (it.is_hidden || it.is_tiered()) && dir.hosts(it))
        {
            let uploaded = replica.removable_bytes();
            let rest = replica.size_bytes().saturating_sub(uploaded.unwrap_or(0));
            sum.uploaded += uploaded.unwrap_or(0);
            if replica.is_hidden {
                sum.deleted += rest;
            } else if uploaded.is_some() {
                sum.pending += rest;
            }
        }
        sum
    }

    /// The bytes that deleted topics must free in `dir`, because tiered ones cannot.
    pub fn lacking_in(self, dir: &DataDir) -> u64 {
        let health = dir.health();
        let is_full = health.level() == SpaceLevel::Full;
        dir.volume_bytes().map_or(0, |(_, free)| self.lacking(free as u64, health.reserve_bytes(), is_full))
    }

    fn lacking(self, free: u64, reserve: u64, is_full: bool) -> u64 {
        let below = |reserves: u64| (reserves * reserve).saturating_sub(free + self.uploaded);
        match is_full {
            // Without a reserve only a failed write tells.
            true if reserve == 0 => u64::from(self.uploaded == 0),
            true => below(FREE_RESERVES),
            false => below(FREE_RESERVES).saturating_sub(self.pending).max(below(RESERVES_DURING_UPLOADS)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_topics_free_only_what_tiered_ones_cannot() {
        for case @ (free, reserve, is_full, uploaded, pending, want) in [
            (400, 100, false, 0, 0, 0),
            (350, 100, false, 0, 0, 50),
            (350, 100, false, 20, 10, 20),
            (50, 100, true, 900, 0, 0),
            (200, 100, false, 0, 900, 0),
            (190, 100, false, 0, 900, 10),
            (90, 100, true, 0, 900, 310),
            (0, 0, true, 5, 0, 0),
            (0, 0, true, 0, 0, 1),
        ] {
            let spare = SpareSpace { uploaded, pending, deleted: 0 };
            assert_eq!(spare.lacking(free, reserve, is_full), want, "{case:?}");
        }
    }
}
