//! Three replicas mean two copies.

use milena_config::describe::{self, Source};
use milena_levels::{FEATURE, Level};

use super::configs::{alter, alteration};
use super::controllers::controller;
use super::reassignments::{ask, sync};
use super::*;
use crate::Resource;
use crate::decide::features::{self, FeatureUpdate, UpgradeType};
use crate::decide::upgrade::{self, Member, ReleaseReport};
use crate::decide::{controllers, default_minimum, upkeep};
use crate::records::NoteSet;

const MIN_ISR: &str = "min.insync.replicas";
const TOPIC: (i8, &str) = (2, "t");
const CLUSTER: (i8, &str) = (4, "");

/// Sets the minimum, or removes it.
fn set(lab: &mut Lab, (code, name): (i8, &str), value: Option<&str>) {
    let operation = (MIN_ISR, i8::from(value.is_none()), value);
    assert_eq!(alter(lab, &[alteration(code, name, &[operation])]), [Ok(())]);
    lab.config = lab.config.with_dynamic(&lab.image().overrides(&Resource::ALL_BROKERS), &Default::default());
}

/// The minimum of partition 0 and what tools see, when nothing is left to do.
fn settled(lab: &mut Lab) -> (i32, String, Source) {
    lab.commit(default_minimum::settle(lab.image(), &lab.config));
    assert_eq!(default_minimum::settle(lab.image(), &lab.config).records, []);
    let entries = describe::topic(&lab.image().overrides(&Resource::Topic("t".into())), &lab.config);
    let entry = entries.into_iter().find(|it| it.name == MIN_ISR).unwrap();
    (lab.partition("t", 0).min_insync_replicas, entry.value.unwrap(), entry.source)
}

fn default(minimum: i32) -> (i32, String, Source) {
    (minimum, minimum.to_string(), Source::Default)
}

#[test]
fn new_topic_has_it_however_its_factor_was_given() {
    for (settings, topic, want) in [
        (&[][..], sized("t", 1, -1), 2),
        (&[], sized("t", 1, 3), 2),
        (&[], sized("t", 1, 4), 2),
        (&[], sized("t", 1, 2), 1),
        (&[], assigned("t", &[&[1, 2, 3]]), 2),
        (&[("default.replication.factor", "3")], sized("t", 1, -1), 2),
    ] {
        let mut lab = Lab::of(4).configured(settings);
        lab.create(std::slice::from_ref(&topic)).unwrap();
        assert_eq!(lab.partition("t", 0).min_insync_replicas, want, "{topic:?}");
        assert_eq!(settled(&mut lab), default(want), "{topic:?}");
    }
}

#[test]
fn later_setting_wins_until_it_is_removed() {
    for (resource, source) in [(TOPIC, Source::Topic), (CLUSTER, Source::DynamicDefaultBroker)] {
        for minimum in 1..=3 {
            let mut lab = Lab::of(3);
            lab.assign("t", &[&[1, 2, 3]]);
            set(&mut lab, resource, Some(&minimum.to_string()));
            assert_eq!(settled(&mut lab), (minimum, minimum.to_string(), source));
            set(&mut lab, resource, None);
            assert_eq!(lab.partition("t", 0).min_insync_replicas, 2);
            assert_eq!(settled(&mut lab), default(2));
        }
    }
}

#[test]
fn removal_of_the_clusters_minimum_does_not_lower_it_while_replicas_lag() {
    let mut lab = Lab::of(3);
    set(&mut lab, CLUSTER, Some("2"));
    lab.assign("t", &[&[1, 2, 3]]);
    sync(&mut lab, &[1]).unwrap();
    set(&mut lab, CLUSTER, None);
    assert_eq!((lab.partition("t", 0).min_insync_replicas, settled(&mut lab)), (2, default(2)));
}

#[test]
fn minimum_of_a_dedicated_controller_is_both_enforced_and_described() {
    for (minimum, replicas, is_topic_older) in
        [(1, 3, false), (1, 3, true), (2, 2, false), (2, 2, true), (3, 3, false), (3, 3, true)]
    {
        let mut lab = Lab::of(3);
        lab.commit(controllers::register(lab.image(), &controller(101, "a:9093")).unwrap());
        if is_topic_older {
            lab.create(&[sized("t", 1, replicas)]).unwrap();
        }
        let file = config(&[
            ("process.roles", "controller"),
            ("node.id", "101"),
            ("listeners", "CONTROLLER://a:9093"),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", "101@a:9093"),
            (MIN_ISR, &minimum.to_string()),
        ]);
        lab.commit(upkeep::upkeep(lab.image(), &file));
        if !is_topic_older {
            lab.create(&[sized("t", 1, replicas)]).unwrap();
        }
        assert_eq!(lab.partition("t", 0).min_insync_replicas, minimum);
        assert_eq!(settled(&mut lab), default(minimum), "{replicas} {is_topic_older}");
        assert_eq!(upkeep::upkeep(lab.image(), &file).records, []);
    }
}

#[test]
fn it_follows_the_target_replicas_and_refuses_no_write() {
    let mut lab = Lab::of(4);
    lab.assign("t", &[&[1]]);
    ask(&mut lab, Some(&[1, 2, 3]), true).unwrap();
    assert_eq!(settled(&mut lab), default(1), "one replica is in sync");
    sync(&mut lab, &[1, 2]).unwrap();
    assert_eq!(settled(&mut lab), default(2));
    sync(&mut lab, &[1, 2, 3]).unwrap();
    sync(&mut lab, &[1]).unwrap();
    assert_eq!(settled(&mut lab), default(2), "lagging replicas do not lower it");
    sync(&mut lab, &[1, 2, 3]).unwrap();
    ask(&mut lab, Some(&[1, 2]), true).unwrap();
    assert_eq!(settled(&mut lab), default(1));
    ask(&mut lab, Some(&[1, 4]), true).unwrap();
    assert_eq!((lab.partition("t", 0).replicas.len(), settled(&mut lab)), (3, default(1)));
}

#[test]
fn each_partition_of_an_older_topic_gets_it_when_two_replicas_are_in_sync() {
    let mut lab = Lab::of(3).configured(&[(MIN_ISR, "1")]);
    lab.assign("t", &[&[1, 2, 3], &[2, 3, 1]]);
    sync(&mut lab, &[1]).unwrap();
    assert_eq!(settled(&mut lab), (1, "1".into(), Source::StaticBroker));
    let mut lab = lab.configured(&[]);
    assert_eq!((settled(&mut lab).0, lab.partition("t", 1).min_insync_replicas), (1, 2));
    alter(&mut lab, &[alteration(2, "t", &[("retention.ms", 0, Some("5"))])]);
    assert_eq!(lab.partition("t", 0).min_insync_replicas, 1);
    sync(&mut lab, &[1, 3]).unwrap();
    assert_eq!(settled(&mut lab), default(2));
}

#[test]
fn minimum_of_a_file_that_this_broker_lacks_is_not_lowered() {
    let mut lab = Lab::of(3).configured(&[(MIN_ISR, "3")]);
    lab.assign("t", &[&[1, 2, 3]]);
    let mut lab = lab.configured(&[]);
    lab.commit(upkeep::upkeep(lab.image(), &lab.config));
    assert_eq!(settled(&mut lab).0, 3);
    for ((code, name), setting) in [(CLUSTER, "log.retention.ms"), (TOPIC, "retention.ms")] {
        assert_eq!(alter(&mut lab, &[alteration(code, name, &[(setting, 0, Some("60000"))])]), [Ok(())]);
        assert_eq!(settled(&mut lab).0, 3, "{setting}");
    }
    set(&mut lab, TOPIC, Some("3"));
    set(&mut lab, TOPIC, None);
    assert_eq!(settled(&mut lab), default(2));
}

#[test]
fn imported_minimum_of_one_ends_with_the_first_raise() {
    for (is_imported, want) in [(true, 2), (false, 1)] {
        let mut lab = Lab::of(3);
        lab.assign("t", &[&[1, 2, 3]]);
        set(&mut lab, CLUSTER, Some("1"));
        let mut records = vec![upgrade::finalized(Level::FLOOR)];
        records.extend(is_imported.then(|| NoteSet::ImportedCoordinatorEpoch(7).into()));
        lab.commit(Decision { records, answer: () });
        let said =
            Some(ReleaseReport { release: String::new(), newest: Level::NEWEST, up_for: Default::default() });
        let members = [1, 2, 3].map(|id| Member { id: BrokerId(id), said: said.clone() });
        let raise =
            [FeatureUpdate { name: FEATURE.into(), level: Level::DURABLE.0, upgrade: UpgradeType::Upgrade }];
        lab.commit(features::update(lab.image(), BrokerId(1), &raise, &members, false).unwrap());
        let mut lab = lab.configured(&[]);
        assert_eq!(settled(&mut lab).0, want);
    }
}
