//! Deletions that can be undone.

use milena_wire::Uuid;

use super::{Lab, config, numbers, sized, with_configs};
use crate::decide::deletions::Removal;
use crate::decide::topics::TopicToDelete;
use crate::decide::{Decision, deletions, protection};
use crate::deletion::OwedMarker;
use crate::records::ConfigSet;
use crate::{BrokerId, Refusal, Resource};

pub(super) const MARKER: OwedMarker = OwedMarker {
    partition: 0,
    producer_id: 7,
    producer_epoch: 1,
    coordinator_epoch: 2,
    is_committed: true,
    transaction_version: 2,
};

impl Lab {
    fn hide(&mut self, name: &str, now_ms: i64) -> Uuid {
        let wanted = [TopicToDelete { name: Some(name.into()), id: Uuid::ZERO }];
        self.commit(deletions::delete(self.image(), &self.config, &wanted, now_ms).unwrap())[0].id
    }

    fn hidden(&self) -> Vec<&str> {
        self.image().deletions().into_iter().map(|it| &*it.0.name).collect()
    }
}

#[test]
fn hidden_topic_is_found_by_no_name_or_id_and_returns_with_its_settings() {
    let mut lab = Lab::of(3);
    lab.create(&[with_configs("a.b", &[("retention.ms", Some("5"))])]).unwrap();
    let settings = lab.image().overrides(&Resource::Topic("a.b".into()));
    let id = lab.hide("a.b", 0);
    let image = lab.image();
    assert_eq!(
        [image.topic("a.b"), image.topic(&image.stored_topic(id).unwrap().name), image.topic_by_id(id)],
        [None; 3]
    );
    assert_eq!(
        (image.topic_count(), image.resources().filter(|it| matches!(it, Resource::Topic(_))).count()),
        (0, 0)
    );

    let new = lab.assign("a_b", &[&[1]]);
    let collision = Refusal::CollidingTopic { name: "a.b".into(), existing: "a_b".into() };
    assert_eq!(deletions::restore(lab.image(), id, "a.b", &mut || 7), Err(collision));
    lab.commit(deletions::replace(lab.image(), &lab.config, (id, "a_b"), 0, &mut || 7).unwrap());
    assert_eq!((lab.image().topic("a_b").unwrap().id, lab.image().deletions()[0].0.id), (id, new));
    assert_eq!(lab.image().overrides(&Resource::Topic("a_b".into())), settings);
    assert_eq!(deletions::restore(lab.image(), id, "c", &mut || 7), Err(Refusal::NotRestorable));
}

#[test]
fn hidden_topic_has_elections_and_returns_only_with_its_markers() {
    let mut lab = Lab::of(3);
    lab.assign("a", &[&[1, 2]]);
    let id = lab.hide("a", 0);
    lab.fence(1);
    let owed = Refusal::OwesMarker { topic: "a".into(), partition: 0, replicas: vec![1, 2] };
    for (is_owed, want) in [(true, Err(owed)), (false, Ok(()))] {
        lab.commit(Decision {
            records: deletions::note_markers(lab.image(), &[(id, MARKER)], is_owed),
            answer: (),
        });
        assert_eq!(deletions::restore(lab.image(), id, "a", &mut || 7).map(|it| lab.commit(it)), want);
    }
    assert_eq!(numbers(&lab.partition("a", 0).isr), [2]);
}

#[test]
fn oldest_deletions_give_way_whatever_the_clocks_say() {
    let mut lab = Lab::of(3).configured(&[("milena.undo.max.topics", "2")]);
    for (name, partitions, now_ms, want) in [
        ("a", 1, 9, &["a"][..]),
        ("b", 1, 5, &["a", "b"]),
        ("c", 1, 1, &["b", "c"]),
        ("wide", 25, 1, &["wide"]),
        ("d", 1, 1, &["wide", "d"]),
    ] {
        lab.create(&[sized(name, partitions, 1)]).unwrap();
        lab.hide(name, now_ms);
        assert_eq!(lab.hidden(), want);
    }
}

#[test]
fn only_as_many_are_erased_as_time_and_space_demand() {
    let mut lab = Lab::of(3);
    let ids = [("a", 0), ("b", 10), ("c", 20)].map(|(name, now_ms)| {
        lab.assign(name, &[&[1]]);
        lab.hide(name, now_ms)
    });
    for (undo_ms, now_ms, count) in [("100", 99, 0), ("100", 110, 2), ("0", 0, 3)] {
        assert_eq!(
            deletions::expired(lab.image(), &config(&[("milena.undo.ms", undo_ms)]), now_ms),
            ids[..count]
        );
    }
    for (needed, want) in [(0, &ids[..0]), (50, &ids[1..2]), (51, &ids[1..])] {
        assert_eq!(deletions::oldest(lab.image(), needed, |it| (it.id != ids[0]).then_some(50)), want);
    }
    let bytes = |it: &crate::Topic| Some(if it.id == ids[1] { 100 } else { 1 });
    for (needed, want) in [(1, &ids[..1]), (100, &ids[1..2]), (101, &ids[..2]), (500, &ids[..])] {
        assert_eq!(deletions::oldest(lab.image(), needed, bytes), want);
    }
}

#[test]
fn deletion_is_final_without_time() {
    let mut lab = Lab::of(3).configured(&[("milena.undo.ms", "0")]);
    lab.assign("a", &[&[1]]);
    let id = lab.hide("a", 0);
    assert_eq!(lab.image().stored_topic(id), None);
}

#[test]
fn no_removal_takes_a_protected_topic() {
    let mut lab = Lab::of(3);
    lab.create(&[with_configs("a", &[("milena.protected", Some("true"))])]).unwrap();
    for how in [Removal::Keep { now_ms: 0 }, Removal::Replace { now_ms: 0 }, Removal::Erase] {
        let removed = deletions::remove(lab.image(), &lab.config, lab.image().topic("a").unwrap(), how);
        assert_eq!(removed, Err(Refusal::Protected { topic: "a".into(), act: "deletion" }));
    }
}

#[test]
fn each_name_of_a_topic_keeps_its_id() {
    let mut lab = Lab::of(3);
    let a = lab.assign("a", &[&[1]]);
    let [b, c, rest @ ..] = [("a", "b"), ("b", "c"), ("c", "a"), ("a", "b")].map(|(from, to)| {
        lab.hide(from, 0);
        lab.commit(deletions::restore(lab.image(), a, to, &mut || 7).unwrap());
        let id = lab.image().to_public(a);
        assert_eq!(&*lab.image().public_topic(id).unwrap().name, to);
        id.0
    });
    assert!(a != b && b != c && c != a);
    assert_eq!(rest, [a, b]);
}

#[test]
fn protected_topic_keeps_only_the_defaults_that_an_edited_file_shortens() {
    for (edit, dynamic_ms, want) in [
        (("log.retention.hours", "1"), None, Some(("retention.ms", "604800000"))),
        (("log.retention.hours", "1"), Some("3600000"), None),
        (("log.retention.hours", "999"), None, None),
        (("log.retention.bytes", "5"), None, Some(("retention.bytes", "-1"))),
        (("log.cleanup.policy", "compact"), None, Some(("cleanup.policy", "delete"))),
        (("log.cleaner.delete.retention.ms", "1"), None, None),
    ] {
        let mut lab = Lab::of(3);
        assert_eq!(protection::keep_retention(lab.image(), &lab.config, BrokerId(1)), []);
        let (resource, value) = (Resource::Broker(String::new()), dynamic_ms.map(str::to_owned));
        let records = vec![ConfigSet { resource, name: "log.retention.ms".into(), value }.into()];
        lab.commit(Decision { records, answer: () });
        lab.create(&[with_configs("a", &[("milena.protected", Some("true"))])]).unwrap();
        let topic = Resource::Topic("a".into());
        let mut settings = (*lab.image().overrides(&topic)).clone();
        for file in [config(&[]), config(&[edit])] {
            let records = protection::keep_retention(lab.image(), &file, BrokerId(1));
            lab.commit(Decision { records, answer: () });
        }
        settings.extend(want.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(*lab.image().overrides(&topic), settings, "{edit:?}");
    }
}
