//! Share groups: what is written, where they start, and how they keep apart from other groups. The simulator tries failures.

use super::lab::{Lab, Trace};
use crate::{
    ChangeShareOffsets, Command, ConsumerHeartbeat, DeleteGroup, Event, FixedCatalog, MemberUpdate,
    PartitionSet, Refusal, Reply, RequestId, Settings, ShareHeartbeat, ShareQuorum, StartFrom, TopicId,
};

const TOPIC: TopicId = TopicId([1; 16]);

/// Group `g` and topic `t`.
struct Shares {
    lab: Lab,
    requests: u64,
}

impl Shares {
    fn new(partitions: i32) -> Self {
        let settings = Settings { max_share_group_size: 3, offsets_retention_ms: 1, ..Settings::default() };
        let mut group = Self { lab: Lab::new(settings), requests: 0 };
        group.grow(partitions);
        group
    }

    fn grow(&mut self, partitions: i32) {
        let topics = vec![("t".to_owned(), TOPIC, partitions)];
        let catalog = FixedCatalog { index: partitions as u64, topics, ..Default::default() };
        self.lab.step(Event::CatalogChanged(catalog.into()));
    }

    fn ask(&mut self, event: impl FnOnce(RequestId) -> Event) -> Reply {
        self.requests += 1;
        self.lab.step(event(RequestId(self.requests)));
        self.lab.check_state();
        let Some(Trace::Replied(_, reply)) = self.lab.trace.pop() else { panic!("no answer") };
        reply
    }

    fn beat(&mut self, member: &str, member_epoch: i32) -> Result<MemberUpdate, Refusal> {
        let topics = (member_epoch == 0).then(|| vec!["t".to_owned()]);
        let heartbeat = ShareHeartbeat {
            group: "g".into(),
            member_id: member.into(),
            member_epoch,
            topics,
            ..Default::default()
        };
        match self.ask(|id| Event::ShareHeartbeat(id, Box::new(heartbeat))) {
            Reply::ConsumerHeartbeat(answer) => answer.map_err(|it| it.refusal),
            other => panic!("{other:?}"),
        }
    }

    /// The member's epoch, and its partitions if it is sent them.
    fn received(&mut self, member: &str, member_epoch: i32) -> (i32, Option<Vec<i32>>) {
        let update = self.beat(member, member_epoch).unwrap();
        (update.member_epoch, update.assignment.map(|it| it.into_iter().map(|it| it.1).collect()))
    }

    fn change(&mut self, altered: &[(i32, i64)], deleted: &[TopicId]) -> Reply {
        let altered: Vec<_> =
            altered.iter().map(|(partition, offset)| (TOPIC, *partition, *offset)).collect();
        let change = ChangeShareOffsets {
            group: "g".into(),
            creates_group: !altered.is_empty(),
            altered,
            deleted: deleted.into(),
        };
        self.ask(|id| Event::ChangeShareOffsets(id, change))
    }

    fn join_as_consumer(&mut self) -> Result<(), Refusal> {
        let heartbeat = ConsumerHeartbeat {
            group: "g".into(),
            member_id: "c".into(),
            rebalance_timeout_ms: Some(1_000),
            topics: Some(vec!["t".into()]),
            owned: Some(PartitionSet::new()),
            ..Default::default()
        };
        match self.ask(|id| Event::ConsumerHeartbeat(id, Box::new(heartbeat))) {
            Reply::ConsumerHeartbeat(answer) => answer.map(drop).map_err(|it| it.refusal),
            other => panic!("{other:?}"),
        }
    }

    fn starts(&self) -> [Option<(u64, StartFrom)>; 3] {
        [0, 1, 2]
            .map(|index| self.lab.groups.share_start("g", TOPIC, index).map(|it| (it.state_epoch, it.from)))
    }
}

#[test]
fn members_share_partitions_and_only_changes_are_written() {
    let mut group = Shares::new(2);
    assert_eq!(group.received("a", 0), (2, Some(vec![0, 1])));
    group.lab.advance(1_000, |_| {});
    assert_eq!(group.received("b", 0), (3, Some(vec![1])));
    let entries = group.lab.log.len();
    assert_eq!(group.received("a", 2), (3, Some(vec![0])));
    assert_eq!(group.received("a", 2), (3, Some(vec![0])), "the answer was lost");
    assert_eq!(group.received("a", 3), (3, None));
    assert_eq!(group.received("b", 0), (3, Some(vec![1])), "a repeated join");
    assert_eq!(group.beat("a", 4), Err(Refusal::FencedMemberEpoch));
    assert_eq!(group.lab.log.len(), entries);

    group.beat("c", 0).unwrap();
    assert_eq!(group.beat("d", 0), Err(Refusal::GroupMaxSizeReached));
    group.lab.advance(45_000, |_| {});
    assert_eq!(group.beat("a", 3), Err(Refusal::UnknownMemberId));
}

#[test]
fn partition_added_between_a_reset_and_the_first_member_is_read_from_its_beginning() {
    use StartFrom::*;
    for resets_again in [false, true] {
        let mut group = Shares::new(2);
        group.change(&[(0, 7)], &[]);
        group.grow(4);
        if resets_again {
            group.change(&[(3, 0)], &[]);
        }
        group.beat("a", 0).unwrap();
        assert_eq!(group.starts().map(|it| it.unwrap().1), [Offset(7), Setting, Beginning]);
    }
}

#[test]
fn offsets_without_a_count_of_partitions_let_later_ones_start_at_their_beginning() {
    use StartFrom::*;
    let mut group = Shares::new(0);
    group.change(&[(1, 7)], &[]);
    group.grow(3);
    group.beat("a", 0).unwrap();
    assert_eq!(group.starts().map(|it| it.unwrap().1), [Setting, Offset(7), Beginning]);
}

#[test]
fn start_is_chosen_once_and_each_change_has_a_higher_state_epoch() {
    use StartFrom::*;
    let mut group = Shares::new(2);
    assert_eq!(group.change(&[], &[TOPIC]), Reply::ShareOffsets(Err(Refusal::GroupIdNotFound)));
    assert_eq!(group.change(&[(1, 7)], &[]), Reply::ShareOffsets(Ok(())));
    assert_eq!(group.starts(), [None, Some((2, Offset(7))), None]);
    group.beat("a", 0).unwrap();
    group.grow(3);
    group.lab.advance(1_000, |_| {});
    let starts = [Some((3, Setting)), Some((2, Offset(7))), Some((3, Beginning))];
    assert_eq!((group.received("a", 2).1, group.starts()), (Some(vec![0, 1, 2]), starts));
    assert_eq!(group.change(&[(0, 0)], &[]), Reply::ShareOffsets(Err(Refusal::NonEmptyGroup)));

    group.beat("a", -1).unwrap();
    group.lab.advance(3_600_000, |_| {});
    assert_eq!(group.starts(), starts, "an empty share group does not expire");
    assert_eq!(group.change(&[], &[TOPIC]), Reply::ShareOffsets(Ok(())));
    assert_eq!(group.starts(), [None; 3]);
    group.beat("a", 0).unwrap();
    assert_eq!(group.starts(), [Some((9, Setting)); 3]);
    group.lab.step(Event::TopicsDeleted(vec![TOPIC]));
    assert_eq!(group.starts(), [None; 3]);
}

#[test]
fn group_keeps_its_kind_until_it_is_deleted() {
    let mut group = Shares::new(1);
    group.beat("a", 0).unwrap();
    group.beat("a", -1).unwrap();
    assert_eq!(group.join_as_consumer(), Err(Refusal::GroupIdNotFound));
    let deleted = group.ask(|id| Event::DeleteGroup(id, DeleteGroup { group: "g".into() }));
    assert_eq!((deleted, group.lab.pairs.len()), (Reply::DeleteGroup(Ok(())), 0));
    assert_eq!(group.join_as_consumer(), Ok(()));
    assert_eq!(group.beat("a", 0), Err(Refusal::GroupIdNotFound));
    assert_eq!(group.change(&[(0, 0)], &[]), Reply::ShareOffsets(Err(Refusal::GroupIdNotFound)));
}

#[test]
fn raft_group_of_shares_gets_its_founders_once() {
    let mut group = Shares::new(1);
    assert_eq!(group.lab.groups.share_quorum(), ShareQuorum::Unneeded);
    group.beat("a", 0).unwrap();
    assert_eq!(group.lab.groups.share_quorum(), ShareQuorum::Needed);
    for (command, want) in [
        (Command::found_share_quorum(vec![1, 2, 3]), ShareQuorum::Forming(vec![1, 2, 3])),
        (Command::found_share_quorum(vec![4]), ShareQuorum::Forming(vec![1, 2, 3])),
        (Command::share_quorum_formed(), ShareQuorum::Formed),
        (Command::found_share_quorum(vec![4]), ShareQuorum::Formed),
    ] {
        group.lab.apply(&command);
        group.lab.check_state();
        assert_eq!(group.lab.groups.share_quorum(), want);
    }
}
