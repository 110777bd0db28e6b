//! Scenarios, and a comparison with a model that has one state for each offset.

use proptest::prelude::*;

use super::*;
use crate::AcknowledgeType::*;

const LIMITS: Limits =
    Limits { deliveries: 5, window: 100, lock_ms: 1_000, may_renew: true, has_dead_letter_queue: false };

/// A window over a log, and the settings of its group.
struct Lab {
    window: Window,
    log: Vec<Batch>,
    limits: Limits,
    now_ms: u64,
}

impl Lab {
    fn new(batches: &[(i64, i64)]) -> Self {
        let log = batches.iter().map(|(first, end)| Batch { offsets: *first..*end, is_deliverable: true });
        Self { window: Window::new(0), log: log.collect(), limits: LIMITS, now_ms: 0 }
    }

    /// First offset, end and delivery count of each acquired range.
    fn fetch(&mut self, member: &str, mut wanted: i64, is_strict: bool) -> Vec<(i64, i64, i16)> {
        let mut fetch = Acquisition::new(member.into(), is_strict);
        while wanted > 0
            && let Some(from) = self.window.next_offset(&fetch, &self.limits)
            && let Some(batch) = self.log.iter().find(|it| from < it.offsets.end)
        {
            wanted -= self.window.acquire(&mut fetch, (from, batch), wanted, &self.limits, self.now_ms);
        }
        fetch.acquired().iter().map(|it| (it.offsets.start, it.offsets.end, it.delivery_count)).collect()
    }

    fn acknowledge_one(
        &mut self,
        member: &str,
        ack_types: &[(i64, i64, AcknowledgeType)],
    ) -> Result<(), Refusal> {
        let one = |(first, end, ack_type): &_| Acknowledgement { offsets: *first..*end, ack_type: *ack_type };
        let acknowledgements: Vec<_> = ack_types.iter().map(one).collect();
        self.window.acknowledge(member, &acknowledgements, &self.limits, self.now_ms)
    }

    fn after(&mut self, ms: u64) -> i64 {
        self.now_ms += ms;
        self.window.expire(&self.limits, self.now_ms)
    }
}

#[test]
fn members_get_different_records_and_acquiring_writes_nothing() {
    let mut lab = Lab::new(&[(0, 10), (10, 20), (20, 30)]);
    assert_eq!(lab.fetch("a", 3, false), [(0, 10, 1)]);
    assert_eq!(lab.fetch("b", 3, true), [(10, 13, 1)]);
    assert_eq!(lab.fetch("c", 500, false), [(13, 30, 1)]);
    assert_eq!(lab.fetch("a", 500, false), []);
    assert_eq!(lab.window.version(), 0);
}

#[test]
fn start_offset_waits_for_the_first_unfinished_record() {
    let mut lab = Lab::new(&[(0, 10)]);
    lab.fetch("a", 10, false);
    lab.acknowledge_one("a", &[(0, 2, Accept), (2, 3, Release), (3, 9, Reject)]).unwrap();
    let in_flight = InFlight { acquired: 1, released: 1, dead_letters: 0 };
    assert_eq!((lab.window.start(), lab.window.lag(0..15), lab.window.in_flight()), (2, 7, in_flight));
    assert_eq!(lab.fetch("b", 10, false), [(2, 3, 2)]);
    lab.acknowledge_one("b", &[(2, 3, Accept)]).unwrap();
    assert_eq!(lab.window.start(), 9);
}

#[test]
fn verdicts_count_all_or_none_and_only_from_the_holder() {
    let mut lab = Lab::new(&[(0, 5), (5, 10)]);
    assert_eq!(lab.acknowledge_one("a", &[(0, 1, Accept)]), Err(Refusal::NotHeld(0)));
    lab.fetch("a", 1, false);
    lab.fetch("b", 1, false);
    let before = lab.window.clone();
    assert_eq!(lab.acknowledge_one("a", &[(0, 2, Accept), (4, 6, Accept)]), Err(Refusal::NotHeld(5)));
    assert!(matches!(lab.acknowledge_one("b", &[(5, 11, Accept)]), Err(Refusal::Malformed(_))));
    assert_eq!(lab.window, before);
    lab.acknowledge_one("a", &[(0, 5, Accept)]).unwrap();
    assert_eq!(lab.acknowledge_one("b", &[(0, 10, Accept)]), Ok(()), "offsets below the start are ignored");
}

#[test]
fn lock_expires_unless_it_is_renewed() {
    let mut lab = Lab::new(&[(0, 4)]);
    lab.fetch("a", 4, false);
    assert_eq!(lab.after(999), 0);
    lab.acknowledge_one("a", &[(0, 1, Renew)]).unwrap();
    assert_eq!((lab.window.version(), lab.after(1)), (0, 3));
    assert_eq!(lab.acknowledge_one("a", &[(1, 2, Accept)]), Err(Refusal::NotHeld(1)));
    lab.limits.may_renew = false;
    assert_eq!(lab.acknowledge_one("a", &[(0, 1, Renew)]), Err(Refusal::RenewalDisabled));
    assert_eq!((lab.after(998), lab.after(1)), (0, 1));
}

#[test]
fn full_window_takes_no_new_batch_and_still_delivers_released_records() {
    let mut lab = Lab::new(&[(0, 60), (60, 120), (120, 180)]);
    assert_eq!(lab.fetch("a", 500, false), [(0, 120, 1)]);
    lab.acknowledge_one("a", &[(0, 1, Release), (1, 120, Accept)]).unwrap();
    assert_eq!(lab.fetch("a", 500, false), [(0, 1, 2)]);
    lab.acknowledge_one("a", &[(0, 1, Accept)]).unwrap();
    assert_eq!(lab.fetch("a", 500, false), [(120, 180, 1)]);
}

#[test]
fn markers_aborted_records_and_compacted_gaps_are_finished_without_a_delivery() {
    let mut lab = Lab::new(&[(5, 10), (10, 11), (1_000, 1_002), (1_002, 1_003)]);
    (lab.log[1].is_deliverable, lab.log[3].is_deliverable) = (false, false);
    assert_eq!(lab.fetch("a", 500, false), [(5, 10, 1)]);
    lab.acknowledge_one("a", &[(5, 10, Accept)]).unwrap();
    assert_eq!(lab.fetch("a", 500, false), [(1_000, 1_002, 1)]);
    lab.acknowledge_one("a", &[(1_000, 1_002, Accept)]).unwrap();
    assert_eq!(lab.window.start(), 1_003);
}

#[test]
fn record_that_crashes_its_consumer_is_given_up_alone() {
    const POISON: i64 = 137;
    let mut lab = Lab::new(&[(0, 500)]);
    lab.limits.has_dead_letter_queue = true;
    let mut accepted = 0;
    while let [(first, end, _)] = lab.fetch("a", 500, false)[..] {
        if (first..end).contains(&POISON) {
            lab.window.release_all_of("a", &lab.limits);
        } else {
            lab.acknowledge_one("a", &[(first, end, Accept)]).unwrap();
            accepted += end - first;
        }
    }
    let given_up = GivenUp { offsets: POISON..POISON + 1, deliveries: 5, cause: Cause::Exhausted };
    assert_eq!(
        (accepted, lab.window.given_up().collect(), lab.window.start()),
        (499, vec![given_up], POISON)
    );
    lab.window.dead_lettered(0..500);
    assert_eq!(lab.window.start(), 500);
}

#[test]
fn deleted_records_are_finished_and_lost_offsets_are_read_again() {
    let mut lab = Lab::new(&[(0, 10), (10, 20)]);
    lab.fetch("a", 20, false);
    lab.window.discard_below(4);
    lab.acknowledge_one("a", &[(0, 8, Accept), (12, 20, Accept)]).unwrap();
    let mut stored = Window::from_progress(&lab.window.progress());
    stored.truncate(15);
    assert_eq!((stored.start(), stored.lag(0..20)), (8, 4 + 5));
    stored.truncate(6);
    assert_eq!((stored.start(), stored.end()), (6, 6));
}

/// One offset in the model: deliveries that have ended, the holder with its deadline, and whether it is finished.
type Modelled = (i16, Option<(u8, u64)>, bool);

#[derive(Debug, Clone)]
enum Step {
    Fetch(u8, i64, bool),
    Acknowledge(u8, i64, i64, usize),
    Wait(u64),
    Close(u8),
    NewLeader,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..2_u8, 1..12_i64, any::<bool>()).prop_map(|(member, wanted, strict)| Step::Fetch(member, wanted, strict)),
        12 => (0..2_u8, 0..12_i64, 1..4_i64, 0..5_usize).prop_map(|(member, at, len, it)| Step::Acknowledge(member, at, len, it)),
        1 => (0..900_u64).prop_map(Step::Wait),
        1 => (0..2_u8).prop_map(Step::Close),
        1 => Just(Step::NewLeader),
    ]
}

fn end_delivery(it: &mut Modelled) {
    *it = (it.0 + 1, None, it.0 + 1 >= LIMITS.deliveries);
}

proptest! {
    #[test]
    fn window_agrees_with_a_state_for_each_offset(steps in prop::collection::vec(step(), 0..150)) {
        let mut lab = Lab::new(&(0..20).map(|at| (at * 5, at * 5 + 5)).collect::<Vec<_>>());
        lab.limits.window = 12;
        let mut model: Vec<Modelled> = vec![(0, None, false); 200];
        for step in steps {
            match step {
                Step::Fetch(member, wanted, is_strict) => {
                    let acquired = lab.fetch(&member.to_string(), wanted, is_strict);
                    prop_assert!(!is_strict || acquired.iter().map(|it| it.1 - it.0).sum::<i64>() <= wanted);
                    for (first, end, count) in acquired {
                        for it in &mut model[first as usize..end as usize] {
                            prop_assert_eq!(*it, (count - 1, None, false));
                            it.1 = Some((member, lab.now_ms + LIMITS.lock_ms));
                        }
                    }
                }
                Step::Acknowledge(member, at, length, ack_type) => {
                    let (first, ack_type) = (lab.window.start() + at, AcknowledgeType::ALL[ack_type]);
                    let offsets = &mut model[first as usize..(first + length) as usize];
                    let holds = offsets.iter().all(|it| it.1.is_some_and(|lock| lock.0 == member));
                    prop_assert_eq!(lab.acknowledge_one(&member.to_string(), &[(first, first + length, ack_type)]).is_ok(), holds);
                    for it in offsets.iter_mut().filter(|_| holds) {
                        match ack_type {
                            Release => end_delivery(it),
                            Renew => it.1 = Some((member, lab.now_ms + LIMITS.lock_ms)),
                            Gap | Accept | Reject => *it = (0, None, true),
                        }
                    }
                }
                Step::Wait(ms) => {
                    lab.after(ms);
                    model.iter_mut().filter(|it| it.1.is_some_and(|lock| lock.1 <= lab.now_ms)).for_each(end_delivery);
                }
                Step::Close(member) => {
                    lab.window.release_all_of(&member.to_string(), &lab.limits);
                    model.iter_mut().filter(|it| it.1.is_some_and(|lock| lock.0 == member)).for_each(end_delivery);
                }
                Step::NewLeader => {
                    lab.window = Window::from_progress(&lab.window.progress());
                    model.iter_mut().for_each(|it| it.1 = None);
                }
            }
            prop_assert_eq!(Some(lab.window.start() as usize), model.iter().position(|it| !it.2));
            prop_assert_eq!(lab.window.lag(0..200) as usize, model.iter().filter(|it| !it.2).count());
            prop_assert_eq!(lab.window.in_flight().acquired as usize, model.iter().filter(|it| it.1.is_some()).count());
            let runs: Vec<_> = lab.window.runs.iter().collect();
            prop_assert!(runs.windows(2).all(|it| it[0].1.end == *it[1].0 && it[0].1.state != it[1].1.state));
        }
    }
}
