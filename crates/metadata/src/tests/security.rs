//! Users, access control lists and quotas.

use milena_quotas::{Alteration, Entity};
use milena_security::{Acl, AclFields, AclFilter, FilterFields, Principal, ScramCredential, ScramHash};

use super::*;
use crate::decide::{Decision, acls, quotas, users};
use crate::records::ScramCredentialSet;

fn credential(user: &str, password: Option<&str>) -> ScramCredentialSet {
    let hash = ScramHash::Sha256;
    let credential = password
        .map(|password| ScramCredential::from_password(hash, &password.into(), b"s".to_vec(), 4096).unwrap());
    ScramCredentialSet { user: user.into(), hash, credential }
}

fn newest() -> Lab {
    let mut lab = Lab::of(1);
    lab.commit(Decision {
        records: vec![crate::decide::upgrade::finalized(milena_levels::Level::NEWEST)],
        answer: (),
    });
    lab
}

#[test]
fn users_are_set_and_removed_and_the_cluster_gets_one_secret() {
    let mut lab = Lab::of(1);
    for (asked, random, want) in [
        (vec![credential("a", None)], "first", (vec![false], None, 0)),
        (
            vec![credential("a", Some("p")), credential("b", Some("q"))],
            "first",
            (vec![true; 2], Some("first"), 2),
        ),
        (vec![credential("a", Some("r"))], "second", (vec![true], Some("first"), 2)),
        (vec![credential("b", None), credential("c", None)], "second", (vec![true, false], Some("first"), 1)),
    ] {
        let decided = users::alter(lab.image(), &asked, &random.into());
        let answer = lab.commit(decided);
        let secret = lab.image().secret().map(|it| std::str::from_utf8(it.expose()).unwrap());
        assert_eq!((answer, secret, lab.image().users().count()), want, "{asked:?}");
    }
    let kept = lab.image().credential("a", ScramHash::Sha256).unwrap();
    assert!(kept.verify(ScramHash::Sha256, &"r".into()));
    let again = users::alter(lab.image(), &[credential("a", Some("r"))], &"third".into());
    assert_eq!((again.records.len(), again.answer), (0, vec![true]));
}

#[test]
fn change_of_one_credential_ends_the_other_only_in_a_pair() {
    use ScramHash::{Sha256, Sha512};
    let set = |hash, password: &str, salt: &str| {
        let credential = ScramCredential::from_password(hash, &password.into(), salt.into(), 4096).ok();
        ScramCredentialSet { user: "a".into(), hash, credential }
    };
    let removal = ScramCredentialSet { user: "a".into(), hash: Sha512, credential: None };
    // The salts of both, how many were set at once (0 by an earlier release), and whether the cluster was imported.
    for (salts, at_once, is_imported, is_pair) in [
        (["s", "s"], 2_usize, false, true),
        (["s", "s"], 2, true, true),
        (["s", "s"], 1, false, false),
        (["s", "t"], 2, false, false),
        (["s", "t"], 1, false, false),
        (["s", "t"], 0, false, true),
        (["s", "t"], 0, true, false),
    ] {
        for (change, ends) in [
            (set(Sha512, "new", "u"), is_pair),
            (removal.clone(), is_pair),
            (set(Sha512, "old", salts[1]), false),
        ] {
            let mut lab = newest();
            let import = is_imported.then(|| crate::records::NoteSet::ImportedCoordinatorEpoch(0).into());
            lab.commit(Decision { records: Vec::from_iter(import), answer: () });
            for first in [set(Sha256, "old", salts[0]), set(Sha512, "old", salts[1])].chunks(at_once.max(1)) {
                let decided = match at_once {
                    0 => Decision { records: vec![first[0].clone().into()], answer: vec![true] },
                    _ => users::alter(lab.image(), first, &"random".into()),
                };
                lab.commit(decided);
            }
            let decided = users::alter(lab.image(), std::slice::from_ref(&change), &"random".into());
            lab.commit(decided);
            let has_ended = lab.image().credential("a", Sha256).is_none();
            assert_eq!(has_ended, ends, "{salts:?} {at_once} {is_imported} {change:?}");
        }
    }
}

#[test]
fn entries_are_added_once_and_removed_by_filters() {
    let mut lab = Lab::of(1);
    let acl = |topic, operation| {
        let (resource_type, pattern_type, permission_type) = (2, 3, 3);
        let (principal, host) = ("User:a", "*");
        Acl::new(AclFields {
            resource_type,
            resource_name: topic,
            pattern_type,
            principal,
            host,
            operation,
            permission_type,
        })
        .unwrap()
    };
    let entries = [acl("x", 3), acl("x", 4), acl("y", 3)];
    for want in [3, 0] {
        let decided = acls::create(lab.image(), &entries);
        assert_eq!(decided.records.len(), want);
        lab.commit(decided);
    }
    let filter = |topic, operation| {
        AclFilter::new(FilterFields {
            resource_type: 2,
            resource_name: topic,
            pattern_type: 3,
            principal: None,
            host: None,
            operation,
            permission_type: 1,
        })
        .unwrap()
    };
    let decided = acls::delete(lab.image(), &[filter(Some("x"), 1), filter(None, 3)]);
    assert_eq!(decided.records.len(), 3);
    let removed = lab.commit(decided);
    assert_eq!(removed.iter().map(Vec::len).collect::<Vec<_>>(), [2, 2]);
    assert!(lab.image().acls().is_empty());
}

#[test]
fn first_users_come_with_their_entries_and_only_once() {
    let mut lab = newest();
    let entries = Acl::for_everything(&Principal::user("a"));
    let first = [credential("a", Some("p"))];
    let decided = users::create_first(lab.image(), &first, Some("a"), &"random".into());
    assert!(lab.commit(decided));
    assert_eq!((lab.image().users().count(), lab.image().secret().is_some()), (1, true));
    assert!(entries.iter().all(|entry| lab.image().acls().contains(entry)));
    assert!(entries.iter().all(|it| !lab.image().acls().has_pattern(it.resource.kind, &it.resource.name)));
    let other = Acl::for_everything(&Principal::user("b"));
    let decided = acls::create(lab.image(), &other);
    lab.commit(decided);
    assert!(entries.iter().all(|it| lab.image().acls().has_pattern(it.resource.kind, &it.resource.name)));

    let removed = users::alter(lab.image(), &[credential("a", None)], &"random".into());
    lab.commit(removed);
    let decided = users::create_first(lab.image(), &first, Some("a"), &"random".into());
    assert_eq!(decided, Decision::unchanged(false));
}

#[test]
fn quotas_are_changed_where_they_differ() {
    let mut lab = Lab::of(1);
    let entity = Entity::new([("user", None)]).unwrap();
    let (produce, fetch) = ("producer_byte_rate", "consumer_byte_rate");
    for (asked, records, left) in [
        (vec![(produce, Some(5.0)), (fetch, Some(7.0))], 2, 2),
        (vec![(produce, Some(5.0)), (fetch, Some(8.0))], 1, 2),
        (vec![(produce, None)], 1, 1),
        (vec![(produce, None)], 0, 1),
    ] {
        let asked = Alteration::new(entity.clone(), asked).unwrap();
        let decided = quotas::alter(lab.image(), std::slice::from_ref(&asked));
        assert_eq!(decided.records.len(), records, "{asked:?}");
        lab.commit(decided);
        assert_eq!(lab.image().quotas().iter().count(), left, "{asked:?}");
    }
}
