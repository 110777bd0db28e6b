//! How different releases handle each other's commands, and when a cluster's level rises.

use std::time::Duration;

use bytes::Bytes;
use milena_levels::{FEATURE, LaterRelease, Level};

use super::*;
use crate::decide::features::{FeatureUpdate, UpgradeType, update};
use crate::decide::upgrade::{self, Member, ReleaseReport, due};
use crate::records::FeatureSet;

const HOUR: Duration = Duration::from_secs(3600);
const NEWEST: i16 = Level::NEWEST.0;
const LATER: i16 = NEWEST + 1;

fn member(id: i32, newest: i16, hours: u32) -> Member {
    let release = format!("0.{newest}.0");
    Member {
        id: BrokerId(id),
        said: Some(ReleaseReport { release, newest: Level(newest), up_for: hours * HOUR }),
    }
}

/// The rules for the next level are tried on the first one.
fn at_first_level(brokers: i32) -> Lab {
    let mut lab = Lab::of(brokers);
    lab.commit(Decision { records: vec![upgrade::finalized(Level::FIRST)], answer: () });
    lab
}

fn silent(id: i32) -> Member {
    Member { id: BrokerId(id), said: None }
}

fn to_level(level: i16, upgrade: UpgradeType) -> [FeatureUpdate; 1] {
    [FeatureUpdate { name: FEATURE.to_owned(), level, upgrade }]
}

/// A command of one record in a field that this release does not know, as a later one may write it.
fn of_later_release(decided_at: u64) -> Bytes {
    let mut bytes = Command { decided_at, records: Vec::new() }.encode().to_vec();
    // Field 2 of the command, a record; in it field 99, a text.
    bytes.extend([0x12, 0x05, 0x9a, 0x06, 0x02, b'h', b'i']);
    bytes.into()
}

/// As [`of_later_release`], with a field that a known record did not have: field 15 of FeatureSet.
fn with_later_field(decided_at: u64) -> Bytes {
    let mut bytes = Command { decided_at, records: Vec::new() }.encode().to_vec();
    bytes.extend([0x12, 0x09, 0x4a, 0x07, 0x0a, 0x01, b'a', 0x10, 0x01, 0x78, 0x01]);
    bytes.into()
}

#[test]
fn command_of_a_later_release_is_an_error_and_changes_nothing() {
    let mut lab = Lab::of(1);
    let before = lab.image().clone();
    let raised = vec![Record::FeatureSet(FeatureSet { name: FEATURE.to_owned(), level: LATER })];
    let raised = Command { decided_at: before.index(), records: raised }.encode();
    let unknown = |found: &str| LaterRelease {
        cluster: Level::FLOOR,
        found: format!("entry 99 of the metadata log: {found}"),
    };
    let fields = "it has fields that this release does not know";
    for (command, want) in [
        (of_later_release(before.index()), unknown(fields)),
        (with_later_field(before.index()), unknown(fields)),
        // A node that cannot read a command cannot know whether it takes effect.
        (of_later_release(0), unknown(fields)),
        (raised, LaterRelease { cluster: Level(LATER), found: String::new() }),
    ] {
        let mut changes = Changes::default();
        assert_eq!(lab.state.apply(99, &command, &mut changes), Err(want));
        assert_eq!((lab.image(), changes.take()), (&before, vec![]));
    }
}

#[test]
fn state_of_a_later_release_is_an_error() {
    let pair =
        |key: &'static [u8], value: &'static [u8]| (Bytes::from_static(key), Bytes::from_static(value));
    let level = pair(b"f/milena.level", &[0, LATER as u8]);
    let found = |found: &str| format!("stored cluster metadata: metadata message without a valid {found}");
    for (pairs, cluster, found) in [
        (vec![level.clone()], LATER, String::new()),
        // The level is named though it comes later.
        (vec![pair(b"A/1", b""), level], LATER, found("key")),
        (vec![pair(b"z/1", b"")], 1, found("key")),
    ] {
        let refusal = State::restore(pairs).map(|_| ());
        assert_eq!(refusal, Err(LaterRelease { cluster: Level(cluster), found }));
    }
}

#[test]
fn level_rises_when_every_member_knows_it() {
    let lab = at_first_level(2);
    let silent_3 = "node 3 does not answer: start it, or unregister it (milena cluster unregister 3)";
    let old_2 = "node 2 runs release 0.1.0, which knows levels up to 1: start it with release 0.2.0 or later";
    for (level, upgrade, members, want) in [
        (2, UpgradeType::Upgrade, vec![member(1, 2, 0), member(2, 2, 0)], Ok(1)),
        (1, UpgradeType::Upgrade, vec![], Ok(0)),
        (2, UpgradeType::Upgrade, vec![member(1, 2, 0), member(2, 1, 0)], Err(old_2.to_owned())),
        // A voter that is no broker counts, too.
        (
            2,
            UpgradeType::Upgrade,
            vec![member(1, 2, 0), member(2, 2, 0), silent(3)],
            Err(silent_3.to_owned()),
        ),
        (
            2,
            UpgradeType::Upgrade,
            vec![member(1, 2, 0), member(2, 1, 0), silent(3)],
            Err(format!("{old_2}; {silent_3}")),
        ),
        // Registered since the members were asked.
        (
            2,
            UpgradeType::Upgrade,
            vec![member(1, 2, 0)],
            Err("node 2 does not answer: start it, or unregister it (milena cluster unregister 2)".to_owned()),
        ),
        (2, UpgradeType::UnsafeDowngrade, vec![], Err("A level can only be raised.".to_owned())),
        (
            LATER,
            UpgradeType::Upgrade,
            vec![member(1, LATER, 0), member(2, LATER, 0)],
            Err(format!("This release ({}) knows levels up to {NEWEST}.", milena_levels::RELEASE)),
        ),
    ] {
        let decided = update(lab.image(), BrokerId(1), &to_level(level, upgrade), &members, false);
        let refusal = |reason| Refusal::InvalidFeatureLevel { feature: FEATURE.to_owned(), level, reason };
        assert_eq!(decided.map(|it| it.records.len()), want.map_err(refusal), "{level} {members:?}");
    }
}

#[test]
fn raised_level_does_not_come_down() {
    let mut lab = at_first_level(1);
    let members = [member(1, 2, 0)];
    let raised = update(lab.image(), BrokerId(1), &to_level(2, UpgradeType::Upgrade), &members, false);
    lab.commit(raised.unwrap());
    for level in [0, 1] {
        let down = to_level(level, UpgradeType::UnsafeDowngrade);
        let refusal = update(lab.image(), BrokerId(1), &down, &members, false).unwrap_err().to_string();
        assert!(refusal.contains("writes at level 2 and cannot go back"), "{refusal}");
    }
}

#[test]
fn level_rises_by_itself_when_all_have_run_long_enough_and_are_well() {
    let mut lab = at_first_level(2);
    let after = 72 * HOUR;
    for (members, want) in [
        (vec![member(1, NEWEST, 72), member(2, NEWEST, 100)], Some(Level::NEWEST)),
        (vec![member(1, NEWEST, 71), member(2, NEWEST, 100)], None),
        (vec![member(1, NEWEST - 1, 72), member(2, NEWEST, 72)], None),
        (vec![member(1, NEWEST, 72), silent(2)], None),
        (vec![member(1, NEWEST, 72)], None),
    ] {
        assert_eq!(due(lab.image(), &members, after), want, "{members:?}");
    }
    let members = [member(1, NEWEST, 72), member(2, NEWEST, 72)];
    lab.fence(2);
    assert_eq!(due(lab.image(), &members, after), None, "a broker is fenced");
    lab.unfence(2);
    let raised = update(lab.image(), BrokerId(1), &to_level(NEWEST, UpgradeType::Upgrade), &members, false);
    lab.commit(raised.unwrap());
    assert_eq!(due(lab.image(), &members, after), None, "it has risen");
}
