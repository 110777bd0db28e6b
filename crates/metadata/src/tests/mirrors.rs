//! A mirror from its creation to its deletion.

use milena_records::LeaderEpoch;
use milena_wire::ErrorCode;

use super::records::acl;
use super::*;
use crate::Resource;
use crate::decide::acls;
use crate::decide::configs::{self, Alteration, Target};
use crate::decide::mirrors::MirrorRefusal;
use crate::decide::mirrors::commands::{self, Selection};
use crate::decide::mirrors::findings::{self, Finding, FindingKind};
use crate::decide::mirrors::promotion::{self, Terms};
use crate::decide::mirrors::settings::{self, SourceSetting};
use crate::decide::mirrors::source::{LeftOut, SourceTopic, SourceTopics, follow_acls, follow_topics};
use crate::decide::partitions::{self, MorePartitions};
use crate::mirror::{Mirror, MirrorFault, MirrorState};
use crate::records::TopicDeleted;

const WHOLE: Selection<'static> = Selection { mirror: "old", topics: &[] };
const ID: Uuid = Uuid([7; 16]);
const TERMS: Terms = Terms { quiet_ms: 2, timeout_ms: 60, accepts_loss: false };

fn orders(id: Uuid, leader_epochs: &[i32], retention_ms: &str) -> SourceTopic {
    let overrides = Some([("retention.ms".to_owned(), retention_ms.to_owned())].into());
    SourceTopic {
        name: "orders".into(),
        id,
        leader_epochs: leader_epochs.to_vec(),
        overrides,
        ..Default::default()
    }
}

impl Lab {
    /// Mirrors the topic `orders`, whose one partition is at epoch 50.
    fn mirroring() -> Self {
        let mut lab = Self::of(1);
        let mirror =
            Mirror { name: "old".into(), copies_acls: true, replication_factor: -1, ..Mirror::default() };
        lab.commit(commands::create(lab.image(), &mirror, &mut || 3).unwrap());
        assert_eq!(lab.follow(vec![orders(ID, &[50], "5")], &[]), []);
        lab
    }

    fn follow(&mut self, topics: Vec<SourceTopic>, deleted: &[&str]) -> LeftOut {
        let source = SourceTopics { topics, deleted: deleted.iter().map(|it| (*it).to_owned()).collect() };
        let (mirror, mut word) = (self.image().mirrors().get("old").unwrap().clone(), self.draw());
        let mut random = || {
            word = word.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            word
        };
        self.commit(follow_topics(self.image(), &self.config, (&mirror, &source), 0, &mut random))
    }

    fn find(&mut self, leader_epoch: i32, kind: FindingKind) {
        let finding = Finding { topic: ID, index: 0, leader_epoch: LeaderEpoch(leader_epoch), kind };
        self.commit(findings::note(self.image(), &[finding], 0));
    }

    fn mirrored(&self) -> (MirrorState, Vec<i32>) {
        let topic = self.image().topic("orders").unwrap();
        (
            self.image().mirrors().topic(topic.id).unwrap().state,
            topic.iter().map(|(_, it)| it.leader_epoch.0).collect(),
        )
    }
}

#[test]
fn copy_has_the_id_and_settings_of_the_source_and_epochs_above_it() {
    let mut lab = Lab::mirroring();
    assert_eq!(
        (lab.image().topic("orders").unwrap().id, lab.image().next_producer_id()),
        (ID, (1 << 40) + (3 << 32))
    );
    lab.follow(vec![orders(ID, &[950], "5")], &[]);
    assert_eq!(lab.mirrored().1, [1_050]);
    lab.follow(vec![orders(ID, &[951, 2], "6")], &[]);
    assert_eq!(lab.mirrored().1, [1_951, 1_002]);
    assert_eq!(lab.image().overrides(&Resource::Topic("orders".into()))["retention.ms"], "6");
}

#[test]
fn clients_change_only_what_the_source_does_not_decide() {
    let lab = Lab::mirroring();
    let set = |name: &str| {
        let (target, operations) =
            (Target { code: 2, name: "orders".into() }, vec![(name.into(), 0, Some("1".into()))]);
        let decision = configs::alter_incrementally(
            lab.image(),
            &lab.config,
            BrokerId(1),
            &[Alteration { target, operations }],
            false,
        );
        decision.answer[0].1.as_ref().map_err(Refusal::code).copied()
    };
    assert_eq!([set("retention.ms"), set("min.insync.replicas")], [Err(ErrorCode::PolicyViolation), Ok(())]);
    let more = MorePartitions { name: "orders".into(), count: 2, assignments: None };
    let answer = partitions::create(lab.image(), &lab.config, &[more], false, &mut || 1).answer;
    assert_eq!(answer[0].1, Err(Refusal::Mirrored { topic: "orders".into(), mirror: "old".into() }));
}

#[test]
fn copy_that_outlives_its_source_fails_and_a_new_topic_is_not_mixed_in() {
    let mut lab = Lab::mirroring();
    lab.follow(Vec::new(), &["orders"]);
    assert_eq!(lab.commit(commands::resync(lab.image(), &lab.config, WHOLE, 0).unwrap()), [""; 0]);
    assert_eq!(lab.mirrored().0, MirrorState::Failed(MirrorFault::Deleted));
    let anew = || vec![orders(Uuid([8; 16]), &[0, 0], "5")];
    lab.follow(anew(), &[]);
    assert_eq!(lab.mirrored(), (MirrorState::Failed(MirrorFault::Replaced), vec![1_050]));
    assert_eq!(lab.commit(commands::resync(lab.image(), &lab.config, WHOLE, 0).unwrap()), ["orders"]);
    lab.follow(anew(), &[]);
    assert_eq!(lab.mirrored(), (MirrorState::Mirroring, vec![1_051, 1_051]));
}

#[test]
fn copy_that_is_deleted_here_stays_deleted_and_never_gets_its_id_again() {
    let mut lab = Lab::mirroring();
    lab.commit(Decision { records: vec![TopicDeleted { id: ID }.into()], answer: () });
    lab.follow(vec![orders(ID, &[50], "5")], &[]);
    assert_eq!(lab.image().topic("orders"), None);
    lab.commit(
        commands::resync(lab.image(), &lab.config, Selection { topics: &["ord*".into()], ..WHOLE }, 0)
            .unwrap(),
    );
    lab.follow(vec![orders(ID, &[50], "5")], &[]);
    let entry = lab.image().mirrors().topic(lab.image().topic("orders").unwrap().id).unwrap();
    assert!(entry.id != ID && entry.source_id == ID, "{entry:?}");
}

#[test]
fn copy_stops_once_when_its_source_has_given_up_records() {
    let mut lab = Lab::mirroring();
    // A take-over without a loss, a restore and a promotion skip a thousand epochs each.
    lab.follow(vec![orders(ID, &[3_050], "5")], &[]);
    assert_eq!(lab.mirrored(), (MirrorState::Mirroring, vec![4_050]));
    lab.follow(vec![orders(ID, &[1_003_050], "5")], &[]);
    // The source creates the topic anew, and then restores it.
    lab.follow(vec![orders(Uuid([9; 16]), &[0], "5")], &[]);
    lab.follow(vec![orders(ID, &[1_003_050], "5")], &[]);
    assert_eq!(lab.mirrored(), (MirrorState::Failed(MirrorFault::Truncated), vec![1_004_050]));
    lab.commit(commands::resync(lab.image(), &lab.config, WHOLE, 0).unwrap());
    lab.follow(vec![orders(ID, &[1_003_050], "5")], &[]);
    assert_eq!(lab.mirrored(), (MirrorState::Mirroring, vec![1_004_050]));
}

#[test]
fn copy_of_a_copy_gets_a_new_id() {
    let (mut lab, id) = (Lab::mirroring(), Uuid([9; 16]));
    lab.follow(vec![SourceTopic { name: "words".into(), ..orders(id, &[1_001], "5") }], &[]);
    assert_ne!(lab.image().topic("words").unwrap().id, id);
}

#[test]
fn own_topic_of_the_same_name_is_left_alone() {
    let mut lab = Lab::mirroring();
    lab.assign("words", &[&[1]]);
    let left_out =
        lab.follow(vec![SourceTopic { name: "words".into(), ..orders(Uuid([9; 16]), &[0], "5") }], &[]);
    assert_eq!(left_out[0].1, "this cluster has a topic of that name; it is copied once that is deleted");
    assert_eq!(lab.image().mirrors().topic(lab.image().topic("words").unwrap().id), None);
}

#[test]
fn promotion_needs_consent_to_a_loss_and_begins_a_new_epoch() {
    let mut lab = Lab::mirroring();
    lab.find(1_049, FindingKind::Failed(MirrorFault::Truncated, "of a former leader".into()));
    lab.find(1_050, FindingKind::Lost(3..7));
    let lost = MirrorRefusal::Lost { topic: "orders".into(), index: 0, start: 3, last: 6 };
    assert_eq!(promotion::begin(lab.image(), WHOLE, TERMS, 0).err(), Some(lost));
    assert_eq!(
        commands::delete(lab.image(), "old").err(),
        Some(MirrorRefusal::HasTopics { count: 1, topic: "orders".into() })
    );
    lab.commit(promotion::begin(lab.image(), WHOLE, Terms { accepts_loss: true, ..TERMS }, 0).unwrap());
    lab.follow(vec![orders(ID, &[50, 0], "5")], &[]);
    let finish = |lab: &Lab, count| {
        promotion::finish(lab.image(), "old", &(0..count).map(|at| ((ID, at), 9)).collect(), "", 0).unwrap()
    };
    assert_eq!(finish(&lab, 1).records, [], "a partition was added since the ends were read");
    assert_eq!(lab.commit(finish(&lab, 2)), ["orders"]);
    assert_eq!(lab.mirrored(), (MirrorState::Promoted, vec![1_051, 1_001]));
    lab.commit(commands::delete(lab.image(), "old").unwrap());
    assert_eq!(lab.image().mirrors().partition(ID, 0).first_own_epoch, Some(LeaderEpoch(1_051)));
}

#[test]
fn only_copied_acls_are_removed_and_none_is_copied_once_a_promotion_begins() {
    let mut lab = Lab::mirroring();
    lab.commit(acls::create(lab.image(), &[acl("own")]));
    let follow = |lab: &mut Lab, topics: &[&str]| {
        lab.commit(follow_acls(lab.image(), "old", &topics.iter().map(|it| acl(it)).collect()));
        ["own", "a", "b"].map(|topic| lab.image().acls().contains(&acl(topic)))
    };
    assert_eq!(follow(&mut lab, &["own", "a"]), [true, true, false]);
    assert_eq!(follow(&mut lab, &["b"]), [true, false, true]);
    lab.commit(promotion::begin(lab.image(), WHOLE, TERMS, 0).unwrap());
    assert_eq!(follow(&mut lab, &["a"]), [true, false, true]);
}

#[test]
fn settings_are_those_of_the_topic_and_the_defaults_that_differ() {
    let source = [
        ("retention.ms", "604800000", false),
        ("max.message.bytes", "5000000", false),
        ("cleanup.policy", "delete", true),
        ("min.insync.replicas", "2", true),
        ("confluent.tier.enable", "true", true),
        ("confluent.other", "true", false),
        ("segment.ms", "soon", true),
    ];
    let source = source.map(|(name, value, is_set)| SourceSetting {
        name: name.into(),
        value: Some(value.into()),
        is_set,
    });
    let chosen = settings::choose(&source, &config(&[]));
    assert_eq!(Vec::from_iter(chosen.overrides.keys()), ["cleanup.policy", "max.message.bytes"]);
    let left_out: Vec<_> = chosen.left_out.iter().map(|(name, _)| name).collect();
    assert_eq!(left_out, ["min.insync.replicas", "confluent.tier.enable", "segment.ms"]);
}
