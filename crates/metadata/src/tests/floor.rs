//! What the raise to the floor does to the metadata of earlier releases.

use std::time::Duration;

use milena_levels::Level;
use milena_security::{Acl, Authorizer, Client, Host, Operation, Principal};

use crate::decide::floor::{BelowFloor, raise};
use crate::decide::upgrade::{self, Member, ReleaseReport};
use crate::records::{AclAdded, ClusterFormatted, FeatureSet};
use crate::{BrokerId, Image, Record};

const FEATURES: [&str; 4] = ["group.version", "share.version", "metadata.version", "streams.version"];

fn cluster(level: i16, records: impl IntoIterator<Item = Record>) -> Image {
    let first = [ClusterFormatted { cluster_id: "c".to_owned() }.into(), upgrade::finalized(Level(level))];
    Image::default().with(1, &Vec::from_iter(first.into_iter().chain(records)))
}

#[test]
fn only_an_earlier_release_that_answers_or_the_operator_prevents_the_raise() {
    let member = |newest: Option<i16>| {
        let report = |it| ReleaseReport { release: String::new(), newest: Level(it), up_for: Duration::ZERO };
        Member { id: BrokerId(2), said: newest.map(report) }
    };
    for (level, other, is_manual, want) in [
        (11, Some(14), false, Ok(Level::FLOOR)),
        (1, None, false, Ok(Level::FLOOR)),
        (11, Some(11), false, Err(BelowFloor::EarlierRelease { node: BrokerId(2), newest: Level(11) })),
        (13, Some(14), true, Err(BelowFloor::Manual(Level(13)))),
        (14, Some(11), true, Ok(Level::FLOOR)),
    ] {
        let image = cluster(level, []);
        let raised = raise(&image, &[member(other)], is_manual).map(|it| it.preview(&image).level());
        assert_eq!(raised, want, "{level} {other:?}");
    }
    assert_eq!(
        raise(&Image::default(), &[], true).unwrap().records,
        [],
        "a new cluster is formatted instead"
    );
}

#[test]
fn features_come_with_the_raise_unless_they_were_switched_off() {
    for (level, before, want) in [
        (3, [0, 0, 30, 0], [1, 2, 33, 1]),
        (4, [0, 0, 30, 0], [0, 2, 33, 1]),
        (8, [1, 1, 30, 0], [1, 2, 33, 1]),
        (8, [1, 0, 30, 0], [1, 0, 33, 1]),
        (9, [1, 1, 33, 0], [1, 1, 33, 0]),
    ] {
        let set = |(name, level): (&str, i16)| FeatureSet { name: name.to_owned(), level }.into();
        let image = cluster(level, FEATURES.into_iter().zip(before).map(set));
        let raised = raise(&image, &[], false).unwrap().preview(&image);
        assert_eq!(FEATURES.map(|name| raised.feature(name)), want, "{level} {before:?}");
    }
}

#[test]
fn raise_lets_no_client_in_by_a_range_or_by_its_removal() {
    let client = Client { principal: Principal::user("a"), host: [10, 0, 0, 7].into() };
    let acl = Acl { host: Host::new("10.0.0.0/8"), ..Acl::for_everything(&client.principal).remove(0) };
    let allows = |image: &Image, is_open_without_acls| {
        let (kind, name) = (acl.resource.kind, &acl.resource.name);
        let authorizer = Authorizer::new(Vec::new(), is_open_without_acls);
        authorizer.decide(image.acls(), &client, Operation::Describe, kind, name).allows()
    };
    for (level, removed, is_allowed) in [(8, vec![acl.clone()], false), (9, vec![], true)] {
        let image = cluster(level, [AclAdded(acl.clone()).into()]);
        let decision = raise(&image, &[], false).unwrap();
        let raised = decision.preview(&image);
        assert_eq!(decision.answer, removed);
        for is_open in [false, true] {
            assert_eq!(
                [allows(&image, is_open), allows(&raised, is_open)],
                [is_allowed; 2],
                "{level} {is_open}"
            );
        }
        assert!(allows(&raised.with(3, &[AclAdded(acl.clone()).into()]), false), "added again");
    }
}
