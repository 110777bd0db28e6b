//! Starts, added partitions and expired offsets.

use std::collections::BTreeMap;

use milena_state_machine::Changes;

use super::lab::Lab;
use crate::stored::command::Kind;
use crate::{
    Answer, Command, Event, Failure, FixedCatalog, NonCommitters, OffsetToCommit, Settings, TopicId, stored,
};

const TOPIC: TopicId = TopicId([1; 16]);
const WEEK_MS: u64 = 7 * 86_400_000;

fn at(partition: i32, offset: i64) -> OffsetToCommit {
    OffsetToCommit {
        topic_id: TOPIC,
        topic: "t".into(),
        partition,
        offset,
        leader_epoch: 3,
        metadata: "note".into(),
    }
}

impl Lab {
    fn with_topic(partitions: i32) -> Self {
        let mut lab = Self::new(Settings::default());
        lab.set_partitions(partitions);
        lab
    }

    /// With 0 there is no topic.
    fn set_partitions(&mut self, count: i32) {
        let topics = Vec::from_iter((count > 0).then(|| ("t".to_owned(), TOPIC, count)));
        self.step(Event::CatalogChanged(
            FixedCatalog { topics, keeps_positions: true, ..Default::default() }.into(),
        ));
    }

    fn subscribe(&mut self, group: &str) {
        let metadata = [&[0, 0, 0, 0, 0, 1, 0, 1][..], b"t", &[0xff; 4]].concat().into();
        let protocols = vec![stored::Protocol { name: "range".into(), metadata }];
        self.apply(&Command(Kind::FormGeneration(stored::FormGeneration {
            group: group.into(),
            revision: self.groups.revision(group),
            time_ms: self.now.unix_ms,
            generation: self.groups.membership(group).map_or(0, |it| it.generation()) + 1,
            protocol_type: "consumer".into(),
            protocol_name: "range".into(),
            members: vec![stored::Member { member_id: "m".into(), protocols, ..Default::default() }],
            ..Default::default()
        })));
    }

    fn stop(&mut self, group: &str) {
        let (revision, time_ms) = (self.groups.revision(group), self.now.unix_ms);
        let empty =
            stored::EmptyGroup { group: group.into(), revision, time_ms, protocol_type: "consumer".into() };
        self.apply(&Command(Kind::EmptyGroup(empty)));
    }

    fn set_offset(&mut self, group: &str, offset: OffsetToCommit) {
        let item = stored::CommitItem {
            group: group.into(),
            generation: -1,
            offsets: vec![offset.into()],
            ..Default::default()
        };
        self.apply(&Command(Kind::CommitBatch(stored::CommitBatch {
            leader_time_ms: self.now.unix_ms,
            items: vec![item],
        })));
    }

    fn stopped_at(&mut self, group: &str, offset: i64) {
        self.stop(group);
        self.set_offset(group, at(0, offset));
    }

    fn positions(&self, group: &str) -> [Option<i64>; 3] {
        self.check_state();
        [0, 1, 2].map(|it| self.groups.position(group, TOPIC, it))
    }
}

#[test]
fn subscribers_get_added_partitions_whether_they_run_are_stopped_or_have_expired() {
    let mut lab = Lab::with_topic(1);
    lab.stopped_at("expired", 5);
    lab.advance(2 * WEEK_MS, |_| ());
    lab.stopped_at("stopped", 5);
    lab.subscribe("running");
    lab.set_offset("assigning", at(0, 5));
    lab.set_partitions(3);
    assert_eq!(
        ["expired", "stopped", "running", "assigning"].map(|it| lab.positions(it)),
        [
            [Some(5), Some(0), Some(0)],
            [Some(5), Some(0), Some(0)],
            [None, Some(0), Some(0)],
            [Some(5), None, None]
        ]
    );
    assert_eq!(["expired", "stopped", "running"].map(|it| lab.groups.offsets(it).count()), [0, 3, 0]);
}

#[test]
fn new_topic_is_read_from_its_start_but_not_one_from_before_the_first_look() {
    for (before, want) in [(Some(0), Some(0)), (None, None)] {
        let mut lab = before.map_or_else(|| Lab::new(Settings::default()), Lab::with_topic);
        lab.subscribe("g");
        lab.set_partitions(1);
        assert_eq!(lab.positions("g"), [want, None, None]);
    }
}

#[test]
fn round_is_finished_after_a_failure_and_by_the_next_coordinator() {
    for fails_over in [false, true] {
        let mut lab = Lab::with_topic(1);
        (0..3_000).for_each(|it| lab.stopped_at(&format!("g{it}"), 5));
        lab.holds = true;
        lab.set_partitions(3);
        assert!(lab.groups.awaits_start("other", TOPIC, 1) && !lab.groups.awaits_start("other", TOPIC, 0));
        if fails_over {
            lab.fail_over(1);
            lab.set_partitions(3);
        } else {
            lab.fail(Failure::Indeterminate, false);
        }
        lab.advance(100, |_| ());
        assert_eq!(
            (lab.groups.all_offsets().count(), lab.groups.awaits_start("other", TOPIC, 2)),
            (9_000, false)
        );
    }
}

#[test]
fn start_replaces_no_offset_and_shows_to_tools_with_the_first_commit() {
    let mut lab = Lab::with_topic(3);
    lab.subscribe("g");
    for offset in [7, 9] {
        lab.apply(&Command::store_starts(0, [("g".to_owned(), at(1, offset))]));
    }
    let seen = |lab: &Lab| {
        [lab.groups.offset("g", TOPIC, 1), lab.groups.offset_of_members("g", TOPIC, 1)]
            .map(|it| Some(it?.offset))
    };
    assert_eq!(seen(&lab), [None, Some(7)]);
    lab.stopped_at("g", 5);
    assert_eq!(seen(&lab), [Some(7), None]);
    lab.apply(&Command::drop_starts("g".into()));
    assert_eq!(lab.positions("g"), [Some(5), Some(7), None]);
}

#[test]
fn group_loses_its_starts_if_records_wait_through_a_whole_interval_of_one_generation() {
    let (mut lab, mut watch) = (Lab::with_topic(1), NonCommitters::default());
    lab.subscribe("g");
    lab.apply(&Command::store_starts(0, [("g".to_owned(), at(0, 7))]));
    let mut look = |lab: &Lab, end| watch.look(&lab.groups, &BTreeMap::from([((TOPIC, 0), end)])).len();
    assert_eq!([7, 7, 8].map(|end| look(&lab, end)), [0; 3]);
    lab.subscribe("g");
    assert_eq!([8, 8].map(|end| look(&lab, end)), [0, 1]);
    lab.apply(&Command::drop_starts("g".into()));
    assert_eq!(lab.positions("g"), [None; 3]);
}

#[test]
fn expired_offsets_return_unless_their_group_or_topic_was_deleted() {
    let delete_topic = Kind::DeleteTopics(stored::DeleteTopics { topic_ids: vec![TOPIC.to_stored()] });
    let delete_group = Kind::DeleteGroup(stored::DeleteGroup { group: "g".into() });
    for (deletion, want) in
        [(None, Some((5, 3, "note"))), (Some(delete_topic), None), (Some(delete_group), None)]
    {
        let mut lab = Lab::with_topic(1);
        lab.stopped_at("g", 5);
        lab.advance(2 * WEEK_MS, |_| ());
        assert!(!lab.groups.contains("g") && lab.groups.can_revive("g", TOPIC, 0));
        deletion.into_iter().for_each(|it| _ = lab.apply(&Command(it)));
        lab.apply(&Command::revive_offsets("g".into(), [TOPIC], lab.now.unix_ms));
        assert_eq!(
            lab.groups.offset("g", TOPIC, 0).map(|it| (it.offset, it.leader_epoch, &*it.metadata)),
            want
        );
        assert_eq!((lab.groups.contains("g"), lab.groups.expired_count()), (want.is_some(), 0));
        lab.check_state();
    }
}

#[test]
fn groups_without_commits_expire_at_the_next_check_and_are_forgotten_before_the_oldest() {
    let mut lab = Lab::with_topic(1);
    for group in ["old", "later"] {
        lab.stopped_at(group, 5);
        lab.advance(2 * WEEK_MS, |_| ());
    }
    lab.stop("started");
    assert_eq!(
        lab.apply(&Command::store_starts(lab.now.unix_ms, [("started".to_owned(), at(0, 7))])),
        Answer::Noted
    );
    lab.advance(lab.settings.offsets_retention_check_interval_ms, |_| ());
    assert_eq!((lab.groups.group_count(), lab.groups.expired_count()), (0, 3));
    let forgotten = lab.groups.expired.limit((1, usize::MAX), &mut Changes::ignored());
    assert_eq!(
        forgotten,
        [("started", "t-0=7"), ("old", "t-0=5")].map(|it| (it.0.to_owned(), it.1.to_owned()))
    );
}
