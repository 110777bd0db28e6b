use bytes::Bytes;

use super::*;
use crate::{CommitInTransaction, CommitOffsets, OffsetToCommit, Refusal, StartFrom};

const TOPIC: TopicId = TopicId([1; 16]);
const OTHER: TopicId = TopicId([9; 16]);
const OFFSETS: [i64; 5] = [5, 20, 40, 50, 51];
/// The first leader epoch after the loss.
const EPOCH: i32 = 2;

/// Groups whose stored pairs give the same state after each command.
#[derive(Default)]
struct Lab {
    groups: Groups,
    pairs: BTreeMap<Bytes, Option<Bytes>>,
    index: u64,
}

#[derive(Debug, Clone, Copy)]
enum Client {
    Unknown,
    Informed,
    Member,
}

fn position(offset: i64, leader_epoch: i32) -> OffsetToCommit {
    OffsetToCommit { offset, leader_epoch, ..Groups::default().present_offset("g", TOPIC, "t", 0) }
}

fn request(offset: i64, leader_epoch: i32) -> CommitOffsets {
    CommitOffsets {
        group: "g".into(),
        member_id: String::new(),
        instance_id: None,
        generation: -1,
        retention_ms: None,
        knows_group_id_not_found: true,
        offsets: vec![position(offset, leader_epoch)],
    }
}

fn ends(leader_epoch: i32, end: i64) -> LostEnds {
    let mut ends = LostEnds::default();
    ends.add((TOPIC, "t"), 0, leader_epoch, end);
    ends
}

impl Lab {
    /// The group `g` has committed this offset, and the log ends at 100.
    fn after_loss(offset: i64) -> Self {
        let mut lab = Self::default();
        lab.commit(Client::Unknown, offset, 0);
        lab.apply(ends(EPOCH, 100).command().0);
        lab
    }

    fn apply(&mut self, kind: Kind) {
        let mut changes = Changes::default();
        self.index += 1;
        self.groups.apply(self.index, &Command::decode(&*Command(kind).encode()).unwrap(), &mut changes);
        self.pairs.extend(changes.take());
        let stored = self.pairs.clone().into_iter().filter_map(|(key, value)| Some((key, value?)));
        assert_eq!(Groups::restore(stored).unwrap(), self.groups);
    }

    /// The member `m` subscribes to a topic.
    fn join(&mut self, topic: &str) {
        let metadata = [&[0, 0, 0, 0, 0, 1, 0, topic.len() as u8], topic.as_bytes(), &[0; 4]].concat().into();
        let protocols = vec![stored::Protocol { name: "range".into(), metadata }];
        self.apply(Kind::FormGeneration(stored::FormGeneration {
            group: "g".into(),
            revision: self.groups.revision("g"),
            generation: 1,
            protocol_type: "consumer".into(),
            protocol_name: "range".into(),
            leader: "m".into(),
            members: vec![stored::Member { member_id: "m".into(), protocols, ..Default::default() }],
            ..Default::default()
        }));
        let revision = self.groups.revision("g");
        self.apply(Kind::StoreAssignment(stored::StoreAssignment {
            group: "g".into(),
            revision,
            ..Default::default()
        }));
    }

    fn commit(&mut self, client: Client, offset: i64, leader_epoch: i32) -> i64 {
        let (mut commit, mut item) = (request(offset, leader_epoch), stored::CommitItem::default());
        (item.group, item.generation) = ("g".into(), -1);
        match client {
            Client::Unknown => self.groups.check_positions(&mut commit, 0, false).unwrap(),
            Client::Informed => self.groups.check_positions(&mut commit, self.index, false).unwrap(),
            Client::Member => {
                self.join("t");
                (item.member_id, item.generation) = ("m".into(), 1);
            }
        }
        item.offsets = commit.offsets.into_iter().map(Into::into).collect();
        self.apply(Kind::CommitBatch(stored::CommitBatch { leader_time_ms: 0, items: vec![item] }));
        self.offset()
    }

    /// The group has committed `offset` in another topic with 50 records, and the restored log begins at 3.
    fn replace(&mut self, offset: i64) {
        let offsets = vec![OffsetToCommit { topic_id: OTHER, ..position(offset, -1) }.into()];
        let item = stored::CommitItem { group: "g".into(), generation: -1, offsets, ..Default::default() };
        self.apply(Kind::CommitBatch(stored::CommitBatch { leader_time_ms: 0, items: vec![item] }));
        self.apply(Command::replace_topic((TOPIC, "t"), OTHER, [(3, 50)].into_iter(), 0).0);
    }

    /// What the group would store for each of `OFFSETS`; -9 if the commit is refused.
    fn stored(&self, is_member: bool, is_old: bool, is_informed: bool) -> [i64; 5] {
        let since = if is_old { 0 } else { self.groups.latest_loss("g") };
        let source = crate::CommitSource { is_member, since, trusted_to: 0 };
        OFFSETS.map(|offset| {
            let mut offsets = [position(offset, -1)];
            self.groups
                .check_replaced("g", &mut offsets, source, |_| is_informed)
                .map_or(-9, |()| offsets[0].offset)
        })
    }

    fn commit_in_transaction(&mut self, offset: i64, leader_epoch: i32) {
        let CommitOffsets { group, member_id, instance_id, generation, offsets, .. } =
            request(offset, leader_epoch);
        let commit = CommitInTransaction {
            group,
            member_id,
            instance_id,
            generation,
            producer_id: 7,
            producer_epoch: 0,
            offsets,
        };
        self.apply(Command::commit_in_transaction(commit, 0, 100).0.0);
    }

    fn offset(&self) -> i64 {
        self.groups.offset("g", TOPIC, 0).map_or(-1, |it| it.offset)
    }
}

#[test]
fn only_offsets_beyond_the_end_are_lowered_and_named() {
    for (offset, want) in [(99, (99, 0)), (100, (100, 0)), (200, (100, -1))] {
        let (mut lab, ends) = (Lab::default(), ends(EPOCH, 100));
        lab.commit(Client::Unknown, offset, 0);
        let named = (offset > 100)
            .then(|| ("g", vec![LoweredOffset { topic: "t", partition: 0, from: offset, to: 100 }]));
        assert_eq!(ends.lowered(&lab.groups), Vec::from_iter(named));
        lab.apply(ends.command().0);
        assert_eq!(lab.groups.offset("g", TOPIC, 0).map(|it| (it.offset, it.leader_epoch)), Some(want));
        let before = lab.groups.clone();
        lab.apply(ends.command().0);
        assert_eq!(lab.groups, before, "repeated");
    }
}

#[test]
fn lost_position_is_ignored_and_other_commits_are_kept() {
    use Client::*;
    for (committed, client, offset, leader_epoch, want) in [
        (200, Unknown, 200, 0, 100),
        (200, Unknown, 200, -1, 100),
        (200, Unknown, 150, 0, 100),
        (200, Unknown, 230, 0, 100),
        (90, Unknown, 200, 0, 100),
        (200, Informed, 200, 0, 100),
        (200, Member, 200, 0, 100),
        (200, Unknown, 200, EPOCH, 200),
        (200, Unknown, 150, -1, 150),
        (200, Unknown, 230, -1, 230),
        (200, Unknown, 50, 0, 50),
        (200, Informed, 200, -1, 200),
        (200, Informed, 150, 0, 150),
        (200, Member, 200, -1, 200),
        (200, Member, 150, 0, 150),
    ] {
        let got = Lab::after_loss(committed).commit(client, offset, leader_epoch);
        assert_eq!(got, want, "{committed}, then {client:?} commits {offset} in epoch {leader_epoch}");
    }
}

#[test]
fn client_that_always_sends_epoch_0_gets_past_the_lost_positions() {
    let mut lab = Lab::after_loss(200);
    assert_eq!([150, 200, 201, 200].map(|it| lab.commit(Client::Unknown, it, 0)), [100, 100, 201, 200]);
    assert_eq!(lab.groups.latest_loss("g"), 0);
}

#[test]
fn lost_position_does_not_replace_a_later_commit_or_survive_a_second_loss() {
    let mut lab = Lab::after_loss(200);
    assert_eq!([120, 200].map(|it| lab.commit(Client::Unknown, it, -1)), [120, 120]);
    let mut lab = Lab::after_loss(200);
    lab.apply(ends(EPOCH + 2, 250).command().0);
    assert_eq!(lab.commit(Client::Unknown, 200, -1), 100);
}

#[test]
fn offsets_of_transactions_are_lowered_before_and_after_the_loss() {
    for is_before in [true, false] {
        let mut lab = Lab::default();
        lab.commit(Client::Unknown, 90, 0);
        for is_commit in [is_before, !is_before] {
            if is_commit {
                lab.commit_in_transaction(200, 0)
            } else {
                lab.apply(ends(EPOCH, 100).command().0)
            }
        }
        lab.groups.settle(["g"], 7, 0, true, &mut Changes::ignored());
        assert_eq!(lab.offset(), 100, "{is_before}");
    }
}

#[test]
fn members_that_read_the_topic_are_removed_and_commit_nothing_without_their_id() {
    for (topic, removed, outcome) in
        [("t", vec!["m"], Err(Refusal::UnknownMemberId)), ("other", vec![], Ok(()))]
    {
        let (mut lab, ends) = (Lab::default(), ends(EPOCH, 100));
        lab.commit(Client::Unknown, 100, 0);
        lab.join(topic);
        lab.apply(ends.command().0);
        let removals = ends.removals(&lab.groups, &catalog(&[("t", TOPIC, 1), ("other", OTHER, 1)]));
        assert_eq!(
            Vec::from_iter(removals.iter().flat_map(|it| &it.members).map(|it| &*it.member_id)),
            removed
        );
        assert_eq!(lab.groups.check_positions(&mut request(210, -1), 0, true), outcome);
        assert_eq!(lab.groups.check_positions(&mut request(210, -1), lab.index, true), Ok(()));
    }
}

#[test]
fn members_with_a_partition_without_a_commit_stay_unless_an_offset_was_lowered() {
    for (offset, removals) in [(100, 0), (101, 1)] {
        // Only the partition with the commit is in doubt.
        let (mut lab, ends) = (Lab::default(), ends(EPOCH, 100));
        lab.commit(Client::Member, offset, 0);
        lab.apply(ends.command().0);
        assert_eq!(ends.removals(&lab.groups, &catalog(&[("t", TOPIC, 2)])).len(), removals, "{offset}");
    }
}

#[test]
fn chosen_start_of_a_share_group_is_lowered_in_a_new_state_epoch() {
    for (offset, want) in [(100, 1), (200, 2)] {
        let mut lab = Lab::default();
        lab.apply(Kind::ChangeShareOffsets(stored::ChangeShareOffsets {
            group: "g".into(),
            creates_group: true,
            altered: vec![stored::StartOffset { topic_id: TOPIC.to_stored(), partition: 0, offset }],
            ..Default::default()
        }));
        lab.apply(ends(EPOCH, 100).command().0);
        let start = lab.groups.share_start("g", TOPIC, 0).unwrap();
        assert_eq!((start.from, start.state_epoch), (StartFrom::Offset(100), want));
    }
}

#[test]
fn lost_positions_go_with_their_offset_topic_or_group() {
    let partitions = vec![stored::TopicPartition { topic_id: TOPIC.to_stored(), partition: 0 }];
    for kind in [
        Kind::DeleteOffsets(stored::DeleteOffsets { group: "g".into(), partitions }),
        Kind::DeleteTopics(stored::DeleteTopics { topic_ids: vec![TOPIC.to_stored()] }),
        Kind::DeleteGroup(stored::DeleteGroup { group: "g".into() }),
    ] {
        let mut lab = Lab::after_loss(200);
        assert_eq!(lab.groups.latest_loss("g"), 2);
        lab.apply(kind);
        assert_eq!(lab.groups.latest_loss("g"), 0);
    }
}

#[test]
fn positions_in_a_replaced_topic_stay_refused() {
    let mut lab = Lab::default();
    lab.commit(Client::Unknown, 10, -1);
    lab.replace(40);
    for (is_member, is_old, is_informed, want) in [
        (true, true, false, [-9; 5]),
        (true, true, true, [5, 20, 10, 10, 51]),
        (true, false, false, OFFSETS),
        (true, false, true, OFFSETS),
        (false, true, false, [-9; 5]),
        (false, true, true, [-9; 5]),
        (false, false, false, [5, 20, -9, -9, 51]),
        (false, false, true, OFFSETS),
    ] {
        assert_eq!(lab.stored(is_member, is_old, is_informed), want, "{is_member} {is_old} {is_informed}");
    }
    lab.commit(Client::Informed, 15, -1);
    assert_eq!(lab.stored(true, false, false), OFFSETS);
    lab.commit(Client::Informed, 150, -1);
    lab.apply(ends(EPOCH, 100).command().0);
    lab.commit(Client::Informed, 200, EPOCH);
    assert_eq!(lab.stored(false, true, true), [-9; 5]);
    lab.join("t");
    assert_eq!(lab.stored(false, true, true), OFFSETS);
    assert_eq!(lab.groups.readers((TOPIC, "t"), OTHER).len(), 1);
}

#[test]
fn a_group_with_offsets_only_in_the_replaced_topic_begins_at_the_start() {
    for (committed, want) in [(40, Some(3)), (-1, None)] {
        let mut lab = Lab::default();
        lab.replace(committed);
        assert_eq!(lab.groups.offset("g", TOPIC, 0).map(|it| it.offset), want);
    }
}

#[test]
fn a_share_group_that_has_read_only_the_replaced_topic_begins_at_the_start() {
    let mut lab = Lab::default();
    lab.apply(Kind::ChangeShareOffsets(stored::ChangeShareOffsets {
        group: "g".into(),
        creates_group: true,
        altered: vec![stored::StartOffset { topic_id: OTHER.to_stored(), partition: 0, offset: 40 }],
        ..Default::default()
    }));
    lab.apply(Command::replace_topic((TOPIC, "t"), OTHER, [(3, 50)].into_iter(), 0).0);
    assert_eq!(lab.groups.share_start("g", TOPIC, 0).unwrap().from, StartFrom::Offset(3));
}

fn catalog(topics: &[(&str, TopicId, i32)]) -> crate::FixedCatalog {
    let topics = topics.iter().map(|&(name, id, partitions)| (name.to_owned(), id, partitions)).collect();
    crate::FixedCatalog { topics, ..Default::default() }
}
