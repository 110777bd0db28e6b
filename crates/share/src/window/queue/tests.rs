//! Scenarios of order, pauses and delays, through the stored state. The simulator has the random ones.

use milena_state_machine::Changes;
use milena_wire::Uuid;

use super::*;
use crate::AcknowledgeType::{self, *};
use crate::message::{Command, TakeOver};
use crate::{Acknowledgement, Acquisition, Batch, KeyHash, LeaderState, SharePartitionId, ShareStates};

const LIMITS: Limits =
    Limits { deliveries: 10, window: 10, lock_ms: 1_000, may_renew: true, has_dead_letter_queue: true };
const DELAYED: QueueRules =
    QueueRules { is_ordered: false, reads_times: true, max_delayed: 100_000, pause_ms: 0, max_pause_ms: 0 };
const ORDERED: QueueRules = QueueRules { is_ordered: true, ..DELAYED };
const NONE: [i64; 0] = [];

/// A leader over a log of one batch.
struct Lab {
    leader: LeaderState,
    states: ShareStates,
    log: Vec<Label>,
    rules: QueueRules,
    now_ms: i64,
}

fn id() -> SharePartitionId {
    SharePartitionId { group: "g".into(), topic_id: Uuid([7; 16]), partition: 0 }
}

fn take_over(states: &mut ShareStates, rules: QueueRules) -> LeaderState {
    let take_overs = vec![TakeOver { key: id().to_message(), start_offset: Some(0), ..TakeOver::default() }];
    states.apply(1, &Command { take_overs, ..Command::default() }, &mut Changes::ignored());
    let mut leader = LeaderState::new(states.get(&id()).unwrap(), states.pages(&id()), |_| None);
    leader.window.set_rules(rules);
    leader
}

impl Lab {
    /// Each record has a key, or an empty text for none, and a time.
    fn new(rules: QueueRules, records: &[(&str, i64)]) -> Self {
        let log = (0..).zip(records).map(|(offset, (key, at))| Label {
            offset,
            key: (!key.is_empty()).then(|| KeyHash::of(key.as_bytes())),
            deliver_at_ms: Some(*at),
        });
        let mut states = ShareStates::default();
        Self { leader: take_over(&mut states, rules), states, log: log.collect(), rules, now_ms: 1 }
    }

    fn fetch_as(&mut self, member: &str) -> Vec<i64> {
        let (window, end) = (&mut self.leader.window, self.log.len() as i64);
        window.set_time(|| self.now_ms);
        if let Some(from) = window.next_unlabelled() {
            window.label(from..end, self.log[from as usize..].to_vec());
        }
        window.advance(&LIMITS);
        let mut fetch = Acquisition::new(member.into(), true);
        window.acquire(&mut fetch, (0, &Batch { offsets: 0..end, is_deliverable: true }), 500, &LIMITS, 0);
        fetch.acquired().iter().flat_map(|it| it.offsets.clone()).collect()
    }

    fn fetch_at(&mut self, now_ms: i64) -> Vec<i64> {
        self.store();
        self.now_ms = now_ms;
        self.fetch_as("m")
    }

    fn fetch(&mut self) -> Vec<i64> {
        self.fetch_at(self.now_ms)
    }

    fn acknowledge(&mut self, offsets: Range<i64>, ack_type: AcknowledgeType) {
        self.leader.window.acknowledge("m", &[Acknowledgement { offsets, ack_type }], &LIMITS, 0).unwrap();
    }

    fn store(&mut self) {
        let Some(write) = self.leader.write(&id()) else { return };
        assert!(prost::Message::encoded_len(&write) < 1 << 20);
        self.leader.written(write.version);
        self.states.apply(2, &Command { writes: vec![write], ..Command::default() }, &mut Changes::ignored());
    }

    fn fail_over(&mut self) {
        self.store();
        self.leader = take_over(&mut self.states, self.rules);
    }
}

#[test]
fn key_is_free_only_when_the_end_of_its_record_is_stored() {
    let mut lab = Lab::new(ORDERED, &[("a", 0), ("a", 0), ("", 0), ("", 0), ("a", 0), ("b", 0)]);
    assert_eq!(lab.fetch(), [0, 2, 3, 5]);
    assert_eq!(lab.leader.window.blocking_keys(), [BlockingKey { offset: 0, waiting: 2 }]);
    lab.acknowledge(0..1, Release);
    lab.fail_over();
    assert_eq!(lab.fetch(), [0, 2, 3, 5]);
    lab.acknowledge(0..1, Accept);
    assert_eq!(lab.fetch_as("m"), NONE);
    assert_eq!(lab.fetch(), [1]);
    lab.acknowledge(1..2, Reject);
    assert_eq!(lab.fetch(), NONE);
    lab.leader.window.dead_lettered(1..2);
    assert_eq!(lab.fetch(), [4]);
}

#[test]
fn slow_key_stops_others_only_at_the_limit_of_parked_records() {
    let records = [vec![("slow", 0); 100], vec![("other", 0)], vec![("slow", 0); 2], vec![("", 0)]].concat();
    let mut lab = Lab::new(QueueRules { max_delayed: 400, ..ORDERED }, &records);
    assert_eq!((lab.fetch(), lab.leader.window.full(&LIMITS)), (vec![0, 100], Some(Full::Schedule)));
    assert_eq!(lab.leader.window.waiting(), Waiting { blocked: 100, paused: 0, delayed: 0 });
    lab.fail_over();
    assert_eq!(lab.fetch(), [0, 100, 103]);
    for offset in 0..99 {
        lab.acknowledge(offset..offset + 1, Accept);
        assert_eq!(lab.fetch(), [offset + 1]);
    }
}

#[test]
fn members_of_an_ordered_group_get_equal_portions() {
    let mut lab = Lab::new(ORDERED, &[("", 0); 9]);
    let members = ["a", "b", "c"];
    members.into_iter().for_each(|it| lab.leader.window.note_fetcher(&it.into(), 1_000, 0));
    assert_eq!(members.map(|it| lab.fetch_as(it)), [[0, 1, 2], [3, 4, 5], [6, 7, 8]]);
}

#[test]
fn pause_doubles_up_to_its_limit_and_outlasts_a_leader() {
    let mut lab =
        Lab::new(QueueRules { pause_ms: 100, max_pause_ms: 300, ..QueueRules::default() }, &[("", 0)]);
    assert_eq!(lab.fetch(), [0]);
    for pause_ms in [100, 200, 300, 300] {
        lab.acknowledge(0..1, Release);
        lab.fail_over();
        assert_eq!(lab.fetch_at(lab.now_ms + pause_ms), NONE);
        assert_eq!(lab.fetch_at(lab.now_ms + 1), [0]);
    }
}

#[test]
fn delayed_records_and_those_of_their_keys_take_no_room() {
    let mut lab = Lab::new(ORDERED, &[vec![("a", 500)], vec![("a", 0); 39_999], vec![("b", 0)]].concat());
    assert_eq!(lab.fetch(), NONE, "one write does not take all pages");
    assert_eq!(lab.fetch(), [40_000]);
    lab.acknowledge(40_000..40_001, Accept);
    lab.fail_over();
    let progress = lab.leader.window.progress();
    assert_eq!((progress.start_offset, progress.lag(0..40_001)), (0, 40_000));
    assert_eq!(lab.leader.window.blocking_keys(), [BlockingKey { offset: 0, waiting: 39_999 }]);
    assert_eq!(lab.fetch_at(499), NONE);
    for offset in 0..300 {
        assert_eq!(lab.fetch_at(500), [offset]);
        lab.acknowledge(offset..offset + 1, Accept);
    }
}

#[test]
fn records_behind_a_due_one_leave_room_for_other_keys() {
    let mut lab = Lab::new(ORDERED, &[vec![("a", 50)], vec![("a", 0); 99], vec![("b", 60)]].concat());
    assert_eq!(lab.fetch(), NONE);
    assert_eq!([50, 60].map(|it| lab.fetch_at(it)), [[0], [100]]);
    lab.acknowledge(0..1, Accept);
    assert_eq!(lab.fetch(), [1]);
    lab.acknowledge(1..2, Release);
    lab.leader.window.discard_below(7);
    assert_eq!(lab.fetch(), [7]);
    lab.fail_over();
    assert_eq!(lab.fetch(), [7, 100]);
    for offset in 7..99 {
        lab.acknowledge(offset..offset + 1, Accept);
        assert_eq!(lab.fetch(), [offset + 1]);
    }
}

#[test]
fn full_schedule_waits_and_deleted_records_are_counted() {
    let mut lab =
        Lab::new(QueueRules { max_delayed: 2, ..DELAYED }, &[("", 90), ("", 80), ("", 70), ("", 0)]);
    assert_eq!((lab.fetch(), lab.leader.window.full(&LIMITS)), (vec![], Some(Full::Schedule)));
    lab.leader.window.discard_below(1);
    assert_eq!(lab.leader.window.take_notices(), Notices { deleted: 1, ..Notices::default() });
    assert_eq!([1, 70, 99].map(|it| lab.fetch_at(it)), [[3], [2], [1]]);
}

#[test]
fn changed_settings_apply_to_waiting_records() {
    let mut lab = Lab::new(DELAYED, &[("a", 90), ("a", 80), ("b", 500)]);
    assert_eq!(lab.fetch(), NONE);
    lab.leader.window.set_rules(ORDERED);
    assert_eq!(lab.fetch_at(80), NONE);
    assert_eq!(lab.fetch_at(90), [0]);
    lab.rules = QueueRules::default();
    lab.leader.window.set_rules(lab.rules);
    assert_eq!(lab.fetch(), [1, 2]);
    lab.fail_over();
    assert!(!lab.leader.window.has_queue());
}

#[test]
fn records_behind_a_delayed_one_keep_their_own_times_when_it_no_longer_holds_them() {
    let frees: [fn(&mut Window); 2] = [|it| it.discard_below(1), |it| it.set_rules(DELAYED)];
    for free in frees {
        let mut lab = Lab::new(ORDERED, &[("a", 1 << 50), ("a", 0), ("a", 70)]);
        assert_eq!(lab.fetch(), NONE);
        lab.fail_over();
        free(&mut lab.leader.window);
        assert_eq!(lab.fetch(), [1]);
        lab.acknowledge(1..2, Accept);
        assert_eq!((lab.fetch_at(69), lab.fetch_at(70)), (vec![], vec![2]));
    }
}

#[test]
fn parked_records_get_their_delays_when_these_are_switched_on() {
    for (reads_times, fails_over) in [(true, false), (true, true), (false, true)] {
        // The first of the two is parked from the window, the second from the log.
        let mut records = [("a", 0); 30];
        (records[3].1, records[20].1) = (500, 900);
        let mut lab = Lab::new(QueueRules { reads_times: false, ..ORDERED }, &records);
        assert_eq!(lab.fetch(), [0]);
        assert_eq!(lab.leader.window.waiting(), Waiting { blocked: 29, paused: 0, delayed: 0 });
        lab.rules.reads_times = reads_times;
        lab.leader.window.set_rules(lab.rules);
        if fails_over {
            lab.fail_over();
            assert_eq!(lab.fetch(), [0]);
        }
        for (offset, (_, due_ms)) in (0..).zip(records).skip(1) {
            lab.acknowledge(offset - 1..offset, Accept);
            if reads_times && due_ms > 0 {
                assert_eq!(lab.fetch_at(due_ms - 1), NONE, "offset {offset}");
                lab.now_ms = due_ms;
            }
            assert_eq!(lab.fetch(), [offset]);
        }
    }
}
