//! The layout of the tables in sled.
//!
//! | key | value |
//! |---|---|
//! | `log identity` | the identity of the Raft log to which the tables belong |
//! | `b`, the group, the first key of a block | the block |
//! | `h`, the group | the head of the table; absent while its blocks change |
//!
//! Releases up to 0.11.0 have a tree for each group. Such trees are dropped, and snapshot and log rebuild the state.
#![allow(clippy::disallowed_methods, reason = "sled keeps real files")]

use super::table::{BlockChanges, Table};
use milena_state_machine::GroupId;
use sled::{Db, IVec};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

const IDENTITY: &[u8] = b"log identity";
const BLOCK: u8 = b'b';
const HEAD: u8 = b'h';

/// What a database holds.
pub(super) struct Contents {
    pub tables: BTreeMap<GroupId, Table>,
    /// It also holds keys that belong to no head, so changes must not be written over it.
    pub has_leftovers: bool,
}

pub(super) fn open(dir: &Path, cache_bytes: u64) -> io::Result<Db> {
    // An opening on a full disk leaves an unfinished snapshot, which sled would read as its latest one.
    for entry in std::fs::read_dir(dir).into_iter().flatten() {
        let path = entry?.path();
        if path.extension().is_some_and(|it| it == "generating") {
            std::fs::remove_file(path)?;
        }
    }
    let config = sled::Config::new().path(dir).cache_capacity(cache_bytes).mode(sled::Mode::LowSpace);
    // The state writer flushes when necessary; an idle node does nothing.
    Ok(config.flush_every_ms(None).open()?)
}

/// Reads and verifies all tables, which must belong to the log `identity`.
pub(super) fn read(db: &Db, identity: [u8; 16]) -> io::Result<Contents> {
    let (mut blocks, mut tables) = (BTreeMap::<u8, BTreeMap<IVec, IVec>>::new(), BTreeMap::new());
    let mut belongs_to = None;
    // A group's blocks come before its head.
    for pair in db.iter() {
        let (key, value) = pair?;
        match &key[..] {
            [BLOCK, group, first @ ..] => drop(blocks.entry(*group).or_default().insert(first.into(), value)),
            [HEAD, group] => {
                let table = Table::of_stored(&value, blocks.remove(group).unwrap_or_default())?;
                tables.insert(GroupId(*group), table);
            }
            IDENTITY => belongs_to = Some(value),
            _ => {}
        }
    }
    if !tables.is_empty() && belongs_to.is_none_or(|it| it != identity) {
        return Err(unreadable("identity, the state belongs to another log"));
    }
    Ok(Contents { tables, has_leftovers: !blocks.is_empty() || db.tree_names().len() > 1 })
}

/// Writes the changed blocks of a table in the order of their keys, and then its head. An atomic batch would be written
/// in random order, and would keep a node of sled's tree in memory for each key.
pub(super) fn write(
    db: &Db,
    identity: [u8; 16],
    group: GroupId,
    blocks: BlockChanges,
    head: Vec<u8>,
) -> io::Result<()> {
    db.insert(IDENTITY, &identity)?;
    db.remove([HEAD, group.0])?;
    for (first, block) in blocks {
        let key = [&[BLOCK, group.0], &first[..]].concat();
        match block {
            Some(block) => db.insert(key, block)?,
            None => db.remove(key)?,
        };
    }
    db.insert([HEAD, group.0], head)?;
    Ok(())
}

pub(super) fn unreadable(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("applied state: unreadable {what}"))
}
