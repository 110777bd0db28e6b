//! Consumer groups: what is written, and what only time shows. `tests/suites/test_differential.py` compares the answers
//! with Apache Kafka's, and the simulator tries failures.

use super::lab::{Lab, Trace};
use crate::{
    BareHeartbeat, CommitOffsets, ConsumerHeartbeat, Event, Failure, FixedCatalog, GroupState, Heartbeat,
    Join, MemberUpdate, OffsetToCommit, PartitionSet, Protocol, Refusal, Reply, RequestId, Settings, Sync,
    TopicId, TopicPattern, write_assignment,
};

const TOPIC: TopicId = TopicId([1; 16]);

/// Group `g` and topic `t`.
struct Consumers {
    lab: Lab,
    requests: u64,
}

impl Consumers {
    fn new(partitions: i32) -> Self {
        let lab = Lab::new(Settings {
            offsets_retention_ms: 20_000,
            offsets_retention_check_interval_ms: 1_000,
            ..Settings::default()
        });
        let mut group = Self { lab, requests: 0 };
        group.pass_catalog(partitions);
        group
    }

    fn pass_catalog(&mut self, partitions: i32) {
        let catalog = FixedCatalog {
            index: 1,
            topics: vec![("t".to_owned(), TOPIC, partitions)],
            ..Default::default()
        };
        self.lab.step(Event::CatalogChanged(catalog.into()));
    }

    /// `None` if the answer waits.
    fn send(&mut self, heartbeat: ConsumerHeartbeat) -> Option<Result<MemberUpdate, Refusal>> {
        self.requests += 1;
        self.lab.step(Event::ConsumerHeartbeat(RequestId(self.requests), Box::new(heartbeat)));
        match self.lab.trace.last()? {
            Trace::Replied(id, Reply::ConsumerHeartbeat(it)) if id.0 == self.requests => {
                Some(it.clone().map_err(|it| it.refusal))
            }
            _ => None,
        }
    }

    fn accepted(&mut self, heartbeat: ConsumerHeartbeat) -> MemberUpdate {
        self.send(heartbeat).unwrap().unwrap()
    }

    fn renew(&mut self, member_id: &str, member_epoch: i32, instance_id: Option<&str>) -> Option<i32> {
        let heartbeat = BareHeartbeat { group: "g", member_id, member_epoch, instance_id };
        self.lab.coordinator.renew(self.lab.now, heartbeat, &self.lab.groups)
    }

    fn members(&self) -> Vec<crate::DescribedConsumer> {
        self.lab.coordinator.describe_consumers(&self.lab.groups, "g").unwrap().members
    }

    /// Each member sends a heartbeat, and acknowledges a new assignment.
    fn round(&mut self) {
        for member in self.members() {
            let update = self.accepted(beat(&member.member_id, member.member_epoch));
            self.accepted(ConsumerHeartbeat {
                owned: update.assignment,
                ..beat(&member.member_id, update.member_epoch)
            });
        }
    }

    /// A stable classic group of static members with these partitions. Returns their member ids.
    fn start_classic(&mut self, members: &[(&str, &[i32])]) -> Vec<String> {
        // Version 0, topic `t`, no user data.
        let metadata = bytes::Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff");
        let mut assignments = Vec::new();
        for (instance, partitions) in members {
            let join = Join {
                group: "g".to_owned(),
                member_id: String::new(),
                instance_id: Some((*instance).to_owned()),
                client_id: String::new(),
                client_host: String::new(),
                session_timeout_ms: 45_000,
                rebalance_timeout_ms: Some(60_000),
                protocol_type: "consumer".to_owned(),
                protocols: vec![Protocol { name: "range".to_owned(), metadata: metadata.clone() }],
                requires_known_member_id: true,
                supports_skip_assignment: true,
                fresh_uuid: "1".to_owned(),
            };
            let assignment = write_assignment(0, &vec![("t", partitions.to_vec())]);
            assignments.push((join.fresh_member_id(), assignment.into()));
            self.requests += 1;
            self.lab.step(Event::Join(RequestId(self.requests), join));
        }
        self.pass(7_000);
        for (member_id, _) in &assignments {
            let sync = Sync {
                group: "g".to_owned(),
                member_id: member_id.clone(),
                instance_id: None,
                generation: 1,
                protocol_type: None,
                protocol_name: None,
                assignments: assignments.clone(),
            };
            self.requests += 1;
            self.lab.step(Event::Sync(RequestId(self.requests), sync));
        }
        assignments.into_iter().map(|(member_id, _)| member_id).collect()
    }

    fn classic_heartbeat(&mut self, member_id: &str) -> Option<Trace> {
        let heartbeat = Heartbeat {
            group: "g".to_owned(),
            member_id: member_id.to_owned(),
            instance_id: None,
            generation: 1,
        };
        self.requests += 1;
        self.lab.step(Event::Heartbeat(RequestId(self.requests), heartbeat));
        self.lab.trace.pop()
    }

    fn pass(&mut self, ms: u64) {
        self.lab.advance(ms, |_| {});
    }

    /// The entries since the last call.
    fn entries(&mut self) -> Vec<String> {
        self.lab
            .trace
            .drain(..)
            .filter_map(|it| if let Trace::Logged(entry) = it { Some(entry) } else { None })
            .collect()
    }
}

fn beat(member: &str, member_epoch: i32) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        group: "g".to_owned(),
        member_id: member.to_owned(),
        member_epoch,
        ..Default::default()
    }
}

fn join(member: &str) -> ConsumerHeartbeat {
    let (topics, owned) = (Some(vec!["t".to_owned()]), Some(PartitionSet::new()));
    ConsumerHeartbeat { rebalance_timeout_ms: Some(10_000), topics, owned, ..beat(member, 0) }
}

#[test]
fn thousand_members_join_in_two_entries_and_a_rebalance_writes_for_those_that_it_changes() {
    let mut group = Consumers::new(1_001);
    group.lab.holds = true;
    for number in 0..1_000 {
        assert_eq!(group.send(join(&format!("m{number:03}"))), None);
    }
    group.lab.release();
    assert_eq!((group.entries().len(), group.lab.answered.len()), (2, 1_000));
    group.pass(1_000);
    group.round();
    group.entries();

    group.pass(1_000);
    group.round();
    assert_eq!(group.entries(), [""; 0], "steady heartbeats");
    group.accepted(join("new"));
    group.round();
    let written = ["m000 new", "m000", "m000", "new"].map(|members| format!("change [{members}] remove []"));
    assert_eq!(group.entries(), written, "target, revocation, acknowledgement, grant");
    assert!(group.lab.groups.states().eq([("g", GroupState::Stable, 1_001)]));
    group.lab.check_state();
}

#[test]
fn member_is_at_rest_while_it_knows_its_target_and_its_group_does_not_change() {
    let mut group = Consumers::new(2);
    let instance_id = Some("i".to_owned());
    let joined = group.accepted(ConsumerHeartbeat { instance_id, ..join("a") });
    let epoch = joined.member_epoch;
    group.accepted(beat("a", epoch));
    assert_eq!(group.renew("a", epoch, None), None, "assignment not acknowledged");
    group.accepted(ConsumerHeartbeat { owned: joined.assignment, ..beat("a", epoch) });
    for (member, epoch, instance, want) in [
        ("a", epoch, None, Some(1_000)),
        ("a", epoch, Some("i"), Some(1_000)),
        ("a", epoch, Some("j"), None),
        ("a", epoch - 1, None, None),
        ("a", epoch + 1, None, None),
        ("b", epoch, None, None),
    ] {
        assert_eq!(group.renew(member, epoch, instance), want, "{member} {epoch} {instance:?}");
    }
    // Longer than two sessions.
    for _ in 0..100 {
        group.pass(1_000);
        assert_eq!(group.renew("a", epoch, None), Some(1_000));
    }

    group.lab.holds = true;
    assert_eq!(group.send(beat("a", crate::PAUSE_EPOCH)), None);
    assert_eq!(group.renew("a", epoch, None), None, "change on its way");
    group.lab.release();
    assert_eq!(group.renew("a", epoch, None), None, "change applied");
}

#[test]
fn member_that_does_not_revoke_gets_its_assignment_again_and_is_then_removed() {
    let mut group = Consumers::new(2);
    assert_eq!(group.accepted(join("a")).heartbeat_interval_ms, 1_000);
    assert_eq!(group.accepted(join("b")).heartbeat_interval_ms, 250);
    for (after_ms, received) in [(1_000, Some(1)), (4_999, None), (1, Some(1)), (4_999, None)] {
        group.pass(after_ms);
        assert_eq!(group.accepted(beat("a", 2)).assignment.map(|it| it.len()), received);
        assert_eq!(group.accepted(beat("b", 2)).assignment, None);
    }
    group.pass(1);
    assert_eq!(group.send(beat("a", 2)), Some(Err(Refusal::UnknownMemberId)));
    assert_eq!(group.accepted(beat("b", 3)).assignment, Some([(TOPIC, 0), (TOPIC, 1)].into()));
}

#[test]
fn absent_static_member_keeps_only_its_target_and_only_for_a_session() {
    let mut group = Consumers::new(2);
    let instance_id = Some("i".to_owned());
    group.accepted(ConsumerHeartbeat { instance_id: instance_id.clone(), ..join("a") });
    group.accepted(ConsumerHeartbeat { instance_id, ..beat("a", -2) });
    group.pass(40_000);
    assert_eq!(group.accepted(join("b")).assignment, Some([(TOPIC, 1)].into()));
    group.pass(5_000);
    assert_eq!(group.accepted(beat("b", 3)).assignment, Some([(TOPIC, 0), (TOPIC, 1)].into()));
}

#[test]
fn static_member_that_changes_its_protocol_disturbs_the_others_only_if_partitions_must_move() {
    let rebalance = Err(Refusal::RebalanceInProgress);
    for (what, partitions, instance, topic, want) in [
        ("it takes its own place", 4, "b", "t", Ok(())),
        ("the topic has grown", 6, "b", "t", rebalance),
        ("it is another member", 4, "c", "t", rebalance),
        ("it subscribes to another topic", 4, "b", "u", rebalance),
    ] {
        let mut group = Consumers::new(partitions);
        let ids = group.start_classic(&[("a", &[0, 1]), ("b", &[2, 3])]);
        let (instance_id, topics) = (Some(instance.to_owned()), Some(vec![topic.to_owned()]));
        let joined = group.accepted(ConsumerHeartbeat { instance_id, topics, ..join("new") });
        if want.is_ok() {
            assert_eq!((joined.member_epoch, joined.assignment), (1, Some([(TOPIC, 2), (TOPIC, 3)].into())));
        }
        group.pass(2_000);
        for _ in 0..2 {
            let answer = group.classic_heartbeat(&ids[0]);
            assert_eq!(
                answer,
                Some(Trace::Replied(RequestId(group.requests), Reply::Heartbeat(want))),
                "{what}"
            );
            group.lab.fail_over(0);
            group.pass_catalog(partitions);
        }
        group.lab.check_state();
    }
}

#[test]
fn failed_entry_gives_an_error_on_which_clients_try_again() {
    for (failure, refusal) in [
        (Failure::LeadershipLost, Refusal::NotCoordinator),
        (Failure::Indeterminate, Refusal::CoordinatorNotAvailable),
        (Failure::TooLarge, Refusal::CoordinatorNotAvailable),
    ] {
        let mut group = Consumers::new(1);
        group.lab.holds = true;
        group.send(join("a"));
        group.lab.fail(failure, false);
        assert_eq!(
            group.lab.trace,
            [Trace::Replied(RequestId(1), Reply::ConsumerHeartbeat(Err(refusal.into())))]
        );
        assert_eq!(group.accepted(join("a")).member_epoch, 2);
    }
}

#[test]
fn offsets_of_matched_topics_expire_only_after_the_last_member_has_left() {
    let mut group = Consumers::new(1);
    group.accepted(ConsumerHeartbeat { topics: None, pattern: TopicPattern::new("t.*").ok(), ..join("a") });
    let offsets = [(TOPIC, "t"), (TopicId([2; 16]), "other")].map(|(topic_id, name)| OffsetToCommit {
        topic_id,
        topic: name.to_owned(),
        partition: 0,
        offset: 5,
        leader_epoch: -1,
        metadata: String::new(),
    });
    let commit = CommitOffsets {
        group: "g".to_owned(),
        member_id: "a".to_owned(),
        instance_id: None,
        generation: 2,
        retention_ms: None,
        knows_group_id_not_found: true,
        offsets: offsets.into(),
    };
    group.lab.step(Event::CommitOffsets(RequestId(0), commit));
    group.pass(30_000);
    group.accepted(beat("a", -1));
    group.pass(19_000);
    assert!(group.lab.groups.offsets("g").map(|it| it.1).eq(["t"]));
    group.pass(1_000);
    assert_eq!((group.lab.groups.group_count(), group.lab.pairs.len()), (0, 0));
}
