//! Snapshot files: they are read as they were written, and damaged ones are refused.

use super::snapshot::{IncomingSnapshot, LaterSnapshot, SnapshotFile};
use crate::test_disk::{self, after_power_loss, memory_with};
use crate::types::{SnapshotMeta, log_id};
use crate::wal::crc32c;
use bytes::Bytes;
use milena_log::fs::MemoryFs;
use milena_state_machine::GroupId;
use proptest::prelude::*;
use std::io;
use std::path::Path;

const DIR: &str = "/raft";
const GROUP: GroupId = GroupId::CLUSTER;

type Pairs = Vec<(Bytes, Bytes)>;

fn write(disk: &MemoryFs, pairs: &Pairs) -> SnapshotFile {
    let meta = SnapshotMeta { last_log_id: Some(log_id(3, 14)), ..SnapshotMeta::default() };
    SnapshotFile::write(&test_disk::disk(disk), Path::new(DIR), GROUP, meta, pairs.iter().cloned().map(Ok))
        .unwrap()
}

fn read(disk: &MemoryFs) -> io::Result<(SnapshotMeta, Pairs)> {
    let file = SnapshotFile::open(&test_disk::disk(disk), &SnapshotFile::path(Path::new(DIR), GROUP), GROUP)?;
    let pairs = file.pairs()?.collect::<io::Result<Pairs>>()?;
    Ok((file.meta, pairs))
}

fn pairs() -> impl Strategy<Value = Pairs> {
    let bytes = |max| prop::collection::vec(any::<u8>(), 0..max).prop_map(Bytes::from);
    prop::collection::vec((bytes(30), bytes(200_000)), 0..6)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn snapshot_is_read_as_it_was_written_also_after_power_loss(pairs in pairs()) {
        let disk = memory_with(DIR);
        let written = write(&disk, &pairs);
        let (meta, found) = read(&after_power_loss(&disk, || false)).unwrap();
        prop_assert_eq!((&meta, &found), (&written.meta, &pairs));
    }

    #[test]
    fn damaged_or_shortened_snapshot_is_refused(pairs in pairs(), at in any::<prop::sample::Index>(), bit in 0..8u8) {
        let disk = memory_with(DIR);
        let written = write(&disk, &pairs);
        let path = written.path.clone();
        let whole = disk.content(&path).unwrap();
        let at = at.index(whole.len());
        disk.flip(&path, at, 1 << bit);
        prop_assert!(read(&disk).is_err(), "bit {} of byte {}", bit, at);
        disk.edit(&path, |it| *it = whole[..at].to_vec());
        prop_assert!(read(&disk).is_err(), "cut at {}", at);
    }

    #[test]
    fn arbitrary_bytes_are_no_snapshot_and_no_panic(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
        let disk = memory_with(DIR);
        let path = write(&disk, &Pairs::new()).path;
        disk.edit(&path, |it| *it = bytes);
        prop_assert!(read(&disk).is_err());
    }
}

#[test]
fn snapshot_of_a_later_format_is_told_apart_from_damage() {
    let disk = memory_with(DIR);
    let written = write(&disk, &Pairs::new());
    let mut bytes = disk.content(&written.path).unwrap();
    // The head's block: length, checksum, then the magic word with the format's digit at its end.
    let len = u32::from_le_bytes(*bytes.first_chunk().unwrap()) as usize;
    bytes[8 + 7] = b'2';
    let crc = crc32c(&bytes[8..8 + len]);
    bytes[4..8].copy_from_slice(&crc.to_le_bytes());
    disk.edit(&written.path, |it| *it = bytes);
    let error = read(&disk).unwrap_err();
    let later = error.get_ref().and_then(|error| error.downcast_ref());
    assert_eq!(later, Some(&LaterSnapshot { found: 2, known: 1 }));
}

#[test]
fn incoming_snapshot_must_have_the_announced_length_and_leaves_nothing_otherwise() {
    let disk = memory_with(DIR);
    let sent = write(&disk, &vec![(Bytes::from("key"), Bytes::from("value"))]);
    let bytes = sent.read(0, usize::MAX).unwrap();
    let receive = |expected: u64, bytes: &[u8]| {
        let mut file = IncomingSnapshot::create(test_disk::disk(&disk), Path::new(DIR), GROUP, 7, expected)?;
        file.write(bytes)?;
        file.finish()
    };
    for (expected, got) in
        [(sent.len, &bytes[..bytes.len() - 1]), (sent.len - 1, &bytes[..]), (sent.len + 1, &bytes)]
    {
        let refused = receive(expected, got).map(drop);
        assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert_eq!(test_disk::disk(&disk).list(Path::new(DIR)).unwrap(), std::slice::from_ref(&sent.path));
    }
    assert_eq!(receive(sent.len, &bytes).unwrap().meta, sent.meta);
}
