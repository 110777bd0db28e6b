//! Levels: what a cluster may write, so that every release in it can read it.
//!
//! A release that adds a kind of record, a field, a file format or a new meaning of a message adds a row of [`LEVELS`]
//! and a constant of [`Level`]. A cluster writes at one level, which rises only when every member knows the next one.
//! Code that writes something new compares the cluster's level with that constant first.
//!
//! A node serves only from [`Level::FLOOR`] on. Below it, only the readers of old data know of levels.
//!
//! [`whole`] is the reading side: it refuses a protobuf message with unknown fields.

mod whole;

pub use whole::{NotWhole, whole};

use std::fmt;

/// Name of the finalized feature that holds the cluster's level. Without it a cluster is at [`Level::FIRST`].
pub const FEATURE: &str = "milena.level";

/// The release that this is.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// A numbered set of everything that may be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(pub i16);

/// What a level is made of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Row {
    pub level: Level,
    /// First release that knows it.
    pub release: &'static str,
    /// What it unlocks, in words for an operator. Empty up to the floor, where no cluster waits.
    pub unlocks: &'static [&'static str],
}

/// Every level that this release knows, in ascending order.
pub static LEVELS: &[Row] = &[
    Row { level: Level(1), release: "0.1.0", unlocks: &[] },
    Row { level: Level(2), release: "0.2.0", unlocks: &[] },
    Row { level: Level(3), release: "0.3.0", unlocks: &[] },
    Row { level: Level(4), release: "0.4.0", unlocks: &[] },
    Row { level: Level(5), release: "0.5.0", unlocks: &[] },
    Row { level: Level(6), release: "0.6.0", unlocks: &[] },
    Row { level: Level(7), release: "0.7.0", unlocks: &[] },
    Row { level: Level(8), release: "0.8.0", unlocks: &[] },
    Row { level: Level(9), release: "0.9.0", unlocks: &[] },
    Row { level: Level(10), release: "0.10.0", unlocks: &[] },
    Row { level: Level(11), release: "0.11.0", unlocks: &[] },
    Row { level: Level(12), release: "0.12.0", unlocks: &[] },
    Row { level: Level(13), release: "0.12.0", unlocks: &[] },
    Row { level: Level(14), release: "0.12.0", unlocks: &[] },
    Row {
        level: Level::DURABLE,
        release: "0.13.0",
        unlocks: &["elections that rely on flushed replicas", "positions that groups keep without a commit"],
    },
];

impl Level {
    /// The level of the first release.
    pub const FIRST: Level = Level(1);
    /// The lowest level at which a node serves: the newest one of the previous release.
    pub const FLOOR: Level = Level(14);
    /// Every node flushes its replicas unless their topic caches. Groups have starts, and keep expired offsets.
    pub const DURABLE: Level = Level(15);
    /// The newest level that this release knows.
    pub const NEWEST: Level = Level::DURABLE;

    /// The level that a finalized [`FEATURE`] stands for; 0 where there is none.
    pub fn of_feature(finalized: i16) -> Level {
        Level(finalized).max(Level::FIRST)
    }

    /// Whether this release can read what is written at this level.
    pub fn is_known(self) -> bool {
        self <= Level::NEWEST
    }

    /// Its row; `None` for a level that this release does not know.
    pub fn row(self) -> Option<&'static Row> {
        LEVELS.iter().find(|row| row.level == self)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The error for something committed or stored by a later release, which this one cannot read.
///
/// A node that skipped it would differ from the others for good, so the node stops.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LaterRelease {
    /// The level that the cluster writes at, as far as this node could read it.
    pub cluster: Level,
    /// What cannot be read and where, such as `entry 17 of the metadata log holds an unknown record`; empty where the
    /// level says it all.
    pub found: String,
}

impl fmt::Display for LaterRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LaterRelease { cluster, found } = self;
        let newest = Level::NEWEST;
        if !found.is_empty() {
            write!(f, "{found}; ")?;
        }
        write!(
            f,
            "the cluster writes at level {cluster}, this release ({RELEASE}) knows levels up to {newest}: start a later \
             release here, nothing was changed or lost"
        )
    }
}

impl std::error::Error for LaterRelease {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_follow_each_other_and_the_last_one_is_the_newest() {
        let levels: Vec<i16> = LEVELS.iter().map(|row| row.level.0).collect();
        assert_eq!(levels, (1..=Level::NEWEST.0).collect::<Vec<_>>());
        assert_eq!(LEVELS[0].level, Level::FIRST);
    }

    #[test]
    fn later_release_is_named_with_what_to_do() {
        let later = |found: &str| LaterRelease { cluster: Level(16), found: found.to_owned() }.to_string();
        let rest = format!(
            "the cluster writes at level 16, this release ({RELEASE}) knows levels up to 15: start a later release here, \
             nothing was changed or lost"
        );
        assert_eq!(later(""), rest);
        assert_eq!(
            later("entry 7 holds an unknown record"),
            format!("entry 7 holds an unknown record; {rest}")
        );
    }
}
