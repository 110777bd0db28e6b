//! The copy in sled: a full disk, a power loss, and what an earlier release or a killed process has left.

use super::*;
use crate::convert::log_id_to;
use crate::test_disk::{disk, failing, full_for};
use crate::types::log_id;
use milena_log::FileSystem;
use milena_log::fs::MemoryFs;

const GROUPS: [GroupId; 2] = [GroupId::CLUSTER, GroupId::COORDINATION];
const IDENTITY: [u8; 16] = [7; 16];

pub(super) fn before_write(disk: &Disk) -> io::Result<()> {
    disk.below_sled.as_ref().map_or(Ok(()), |it| it.sync_dir(Path::new("/")))
}

fn sound() -> Arc<Disk> {
    disk(&MemoryFs::new())
}

fn at(index: u64) -> Applied {
    Applied { last: Some(log_id_to(&log_id(1, index))), ..Applied::default() }
}

/// Sets the keys to the numbers, or removes them for 0, and stores the state.
fn store(state: &GroupState, index: u64, changes: &[(&str, u64)]) -> io::Result<()> {
    let change = |(key, it): &(&str, u64)| (key.to_string().into(), (*it > 0).then(|| it.to_string().into()));
    state.apply(changes.iter().map(change), at(index))?;
    state.store()
}

fn open(disk: &Arc<Disk>, root: &Path) -> [GroupState; 2] {
    let store = StateStore::open(disk.clone(), &root.join("state"), IDENTITY, 1 << 20).unwrap();
    assert!(!root.join("state.broken-1").exists());
    GROUPS.map(|group| store.group(group))
}

/// The index and the pairs.
fn shown(state: &GroupState) -> String {
    let pairs =
        state.pairs().map(Result::unwrap).map(|(key, value)| [&b" "[..], &key, b"=", &value].concat());
    let index = state.applied().last.map_or(0, |it| it.index);
    format!("{index}:{}", String::from_utf8(pairs.flatten().collect()).unwrap())
}

fn reopened(root: &Path) -> [String; 2] {
    open(&sound(), root).each_ref().map(shown)
}

fn open_sled(root: &Path) -> sled::Db {
    wait_until_free(&root.join("state")).unwrap();
    database::open(&root.join("state"), 1 << 20).unwrap()
}

#[test]
fn full_disk_at_any_write_loses_no_change_of_any_group() {
    for fault_at in 0..7 {
        let (root, fs) = (tempfile::tempdir().unwrap(), MemoryFs::new());
        let states = open(&failing(&fs, u64::MAX / 2, full_for(3)), root.path());
        states.iter().for_each(|state| store(state, 1, &[("kept", 1), ("gone", 1)]).unwrap());
        fs.fail_at(fault_at, full_for(3));
        for round in 2..5 {
            let changes = [(&*format!("new{round}"), round), ("gone", round % 4)];
            states.iter().for_each(|state| store(state, round, &changes).unwrap());
        }
        states[1].replace([Ok((Bytes::from("only"), Bytes::from("1")))].into_iter(), at(9)).unwrap();
        states[1].store().unwrap();
        assert!(fs.has_failed(), "{fault_at}");
        drop(states);
        assert_eq!(reopened(root.path()), ["4: kept=1 new2=2 new3=3 new4=4", "9: only=1"], "{fault_at}");
    }
}

#[test]
fn database_opens_again_after_an_opening_without_space() {
    let root = tempfile::tempdir().unwrap();
    store(&open(&sound(), root.path())[0], 1, &[("a", 1)]).unwrap();
    std::fs::write(root.path().join("state/snap.0000000000FFFFFF.generating"), "").unwrap();
    assert_eq!(reopened(root.path()), ["1: a=1", "0:"]);
}

/// A thread that outlives its node, as after a failed start, could otherwise keep the database open beside the next node.
#[test]
fn closed_database_is_not_opened_again() {
    let root = tempfile::tempdir().unwrap();
    let [state, _other] = open(&sound(), root.path());
    store(&state, 1, &[("a", 1)]).unwrap();
    state.store.close();
    let refused = store(&state, 2, &[("a", 2)]).unwrap_err();
    assert!(refused.to_string().contains("the database is closed"), "{refused}");
    assert_eq!(reopened(root.path()), ["1: a=1", "0:"]);
}

/// After a power loss sled may open the database, and have an old value under a new position without any sign.
#[test]
fn state_is_kept_after_a_power_loss_unless_it_lacks_a_write() {
    let (root, disk) = (tempfile::tempdir().unwrap(), sound());
    store(&open(&disk, root.path())[0], 1, &[("a", 1)]).unwrap();
    let (key, former) = open_sled(root.path()).first().unwrap().unwrap();
    let states = open(&disk, root.path());
    assert_eq!(shown(&states[0]), "1: a=1");
    store(&states[0], 2, &[("a", 2)]).unwrap();
    drop(states);
    open_sled(root.path()).insert(key, former).unwrap();
    let store = StateStore::open(disk, &root.path().join("state"), IDENTITY, 1 << 20).unwrap();
    assert_eq!(shown(&store.group(GROUPS[0])), "0:");
    assert!(root.path().join("state.broken-1").is_dir());
}

#[test]
fn table_that_was_being_written_at_a_kill_is_left_out_and_its_blocks_are_removed() {
    let (root, disk) = (tempfile::tempdir().unwrap(), sound());
    open(&disk, root.path()).iter().for_each(|state| store(state, 1, &[("a", 1)]).unwrap());
    open_sled(root.path()).remove(b"h\0").unwrap().unwrap();
    assert_eq!(reopened(root.path()), ["0:", "1: a=1"]);
    store(&open(&disk, root.path())[0], 2, &[("b", 2)]).unwrap();
    assert_eq!(reopened(root.path()), ["2: b=2", "1: a=1"]);
}

#[test]
fn trees_of_an_earlier_release_are_dropped() {
    let root = tempfile::tempdir().unwrap();
    let db = open_sled(root.path());
    db.insert("log identity", &IDENTITY).unwrap();
    db.open_tree("group 0 generation 0").unwrap().insert("pa", "1").unwrap();
    drop(db);
    store(&open(&sound(), root.path())[0], 5, &[("b", 2)]).unwrap();
    assert_eq!(open_sled(root.path()).tree_names().len(), 1);
    assert_eq!(reopened(root.path())[0], "5: b=2");
}

#[test]
fn file_shrinks_with_the_state() {
    let root = tempfile::tempdir().unwrap();
    let len = || std::fs::metadata(root.path().join("state/db")).unwrap().len();
    let [state, other] = open(&sound(), root.path());
    store(&other, 1, &[("a", 1)]).unwrap();
    let keys = || (0..1200_u32).map(|it| Bytes::from(it.to_be_bytes().to_vec()));
    let mut noise = vec![0; 4000];
    getrandom::fill(&mut noise).unwrap();
    // Blocks are compressed one by one, and two of these pairs are in each.
    let value = |key: &Bytes| noise.iter().map(|it| it ^ key[3]).collect::<Bytes>();
    state.apply(keys().map(|key| (key.clone(), Some(value(&key)))), at(1)).unwrap();
    state.store().unwrap();
    assert!(len() > SMALL_FILE_BYTES, "{}", len());
    state.apply(keys().map(|key| (key, None)), at(2)).unwrap();
    state.store().unwrap();
    assert!(len() <= 1 << 20, "{}", len());
    drop((state, other));
    assert_eq!(reopened(root.path()), ["2:", "1: a=1"]);
}
