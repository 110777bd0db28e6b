//! Notes about logs that may have lost their ends.

use milena_records::Offset;

use super::{Lab, registration};
use crate::BrokerId;
use crate::decide::brokers::{self, Kept, Registration};
use crate::decide::isr::{self, NewIsr};
use crate::decide::lost_ends;

/// A single broker with two partitions.
fn lab() -> Lab {
    let mut lab = Lab::of(1);
    lab.assign("t", &[&[1], &[1]]);
    lab
}

/// Restarts the broker, which doubts the log of partition 0. Returns which partitions recover.
fn restart(lab: &mut Lab) -> [bool; 2] {
    let kept = Kept { epoch: Some(lab.epoch(1)), ..Kept::default() };
    let incarnation = milena_wire::Uuid(u128::from(lab.draw()).to_be_bytes());
    let request = Registration { kept, incarnation, ..registration(1, None) };
    let mut decision = brokers::register(lab.image(), &lab.config, &request).unwrap();
    lost_ends::recover_doubtful(lab.image(), BrokerId(1), |_, index| index == 0, &mut decision);
    lab.commit(decision);
    let before = lab.partition("t", 0);
    lab.unfence(1);
    assert_eq!(lab.shape("t", 0), (vec![1], vec![1], vec![], Some(1)));
    assert!(!lab.partition("t", 0).is_elected_uncleanly(&before));
    [0, 1].map(|index| lab.partition("t", index).recovering)
}

/// The leader of partition 0 ends its recovery.
fn report(lab: &mut Lab, end: i64) {
    let (topic, before) = (lab.image().topic("t").unwrap().id, lab.partition("t", 0));
    let wanted = NewIsr {
        topic,
        index: 0,
        leader_epoch: before.leader_epoch,
        partition_epoch: before.partition_epoch,
        isr: vec![(BrokerId(1), lab.epoch(1))],
        recovering: false,
        flushed: false,
    };
    let mut decision = isr::alter(lab.image(), &lab.config, BrokerId(1), lab.epoch(1), &[wanted]).unwrap();
    decision.records.extend(lost_ends::note(lab.image(), &decision.records, |_, _| Some(Offset(end))));
    lab.commit(decision);
}

fn notes(lab: &Lab) -> Vec<(i32, i32, i64)> {
    lab.image().lost_ends().map(|it| (it.index, it.leader_epoch.0, it.end.0)).collect()
}

#[test]
fn only_a_doubtful_log_recovers() {
    assert_eq!(restart(&mut lab()), [true, false]);
}

#[test]
fn note_keeps_the_lowest_end_until_the_latest_loss_is_handled() {
    let mut lab = lab();
    restart(&mut lab);
    report(&mut lab, 100);
    assert_eq!(notes(&lab), [(0, 2, 100)]);
    assert_eq!(lab.image().import_notes().count(), 0, "an import would remove it");
    let first = Vec::from_iter(lab.image().lost_ends());
    restart(&mut lab);
    report(&mut lab, 250);
    lab.commit(lost_ends::forget(lab.image(), &first));
    assert_eq!(notes(&lab), [(0, 4, 100)]);
    lab.commit(lost_ends::forget(lab.image(), &Vec::from_iter(lab.image().lost_ends())));
    assert_eq!(notes(&lab), []);
}

#[test]
fn later_start_from_the_same_metadata_has_higher_epochs_up_to_a_limit() {
    use crate::decide::{Decision, downtime};
    const DAY_MS: i64 = 86_400_000;
    let mut lab = lab();
    lab.commit(downtime::note_running(lab.image(), DAY_MS));
    assert_eq!(downtime::note_running(lab.image(), DAY_MS + 1).records, []);
    let start = |lab: &Lab, now_ms| {
        let mut decision = Decision::unchanged(());
        downtime::skip_epochs(lab.image(), now_ms, &mut decision);
        decision
    };
    let epoch_after = |down_ms| {
        start(&lab, DAY_MS + down_ms).preview(lab.image()).topic("t").unwrap().partitions[1].leader_epoch.0
    };
    let downtimes = [-DAY_MS, 999, 2_000, DAY_MS, 5 * DAY_MS, 5 * DAY_MS + 300_000, 9_000 * DAY_MS];
    assert_eq!(downtimes.map(epoch_after), [0, 0, 2, 86_400, 345_888, 345_889, 450_000]);
    for year in 1..3_000 {
        lab.commit(start(&lab, year * 400 * DAY_MS));
    }
    assert_eq!(lab.partition("t", 0).leader_epoch.0, 1 << 30);
}
