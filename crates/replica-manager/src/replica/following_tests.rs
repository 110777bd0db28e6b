use std::path::Path;
use std::sync::Arc;

use milena_config::{BrokerConfig, TopicConfig};
use milena_log::fs::{Fault, MemoryFs};
use milena_log::{Log, Storage, TopicId};
use milena_partition::{Leadership, Producers};
use milena_peer::replica::message::Diverging;
use milena_records::{BatchBuilder, Compression, ProducerEpoch, ProducerId};
use milena_wire::Uuid;

use super::*;
use crate::opened_log::OpenedLog;
use crate::replica::log_config;

const TOPIC: Uuid = Uuid([7; 16]);
const FILE: &str = "/words-0/00000000000000000000.log";

/// A follower of broker 0 in epoch 3. It has two records of epoch 1 and one of epoch 2, each in its own batch; the
/// leader has the first two.
fn follower() -> (MemoryFs, Arc<Replica>) {
    let fs = MemoryFs::new();
    let storage = Storage::new(Arc::new(fs.clone()), 16);
    let config =
        Arc::new(TopicConfig::resolve(&Default::default(), &BrokerConfig::new(Default::default()).unwrap()));
    let settings = Arc::new(log_config(&config));
    let log = Log::create(&storage, Path::new("/words-0"), TopicId(TOPIC.0), settings, 0).unwrap();
    let opened = OpenedLog {
        log,
        producers: Producers::default(),
        high_watermark: Offset::ZERO,
        disk: Arc::default(),
    };
    let replica = Arc::new(Replica::new(("words".into(), TOPIC, 0), 1, config, opened, Arc::default()));
    replica.lead(leadership(0, 3));
    for offset in 0..3 {
        // Large enough for an index entry after it.
        let word = [b'x'; 5000];
        let mut builder = BatchBuilder::new(Compression::None);
        builder = builder.producer(ProducerId(9), ProducerEpoch(0), offset as i32);
        builder.push(1_000, None, Some(&word), &[]);
        let mut batch = builder.build();
        batch.stamp(Offset(offset), LeaderEpoch(if offset < 2 { 1 } else { 2 }));
        assert_eq!(
            replica.follow(&PartitionBatches { records: batch.to_bytes(), ..answer(&replica) }),
            FollowStep::SendPosition
        );
    }
    (fs, replica)
}

fn leadership(leader: i32, epoch: i32) -> Leadership {
    Leadership {
        leader,
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: epoch,
        replicas: vec![0, 1],
        isr: vec![0, 1],
        elr: Vec::new(),
        lost: Vec::new(),
        min_insync_replicas: 1,
        recovering: false,
    }
}

/// A response to the current position.
fn answer(replica: &Replica) -> PartitionBatches {
    let Position { leader_epoch, fetch_offset, last_fetched_epoch, .. } = replica.position().unwrap();
    PartitionBatches { leader_epoch, fetch_offset, last_fetched_epoch, ..Default::default() }
}

fn diverging(replica: &Replica) -> PartitionBatches {
    PartitionBatches { diverging: Some(Diverging { epoch: 1, end_offset: 2 }), ..answer(replica) }
}

#[test]
fn end_that_is_stated_is_the_logs_whatever_failed_in_a_truncation() {
    let mut cut_and_failed = 0;
    for nth in 0..12 {
        let (fs, replica) = follower();
        fs.fail_at(nth, Fault::Error(std::io::ErrorKind::StorageFull));
        let next = replica.follow(&diverging(&replica));
        // A failed log sends no position.
        let stated = replica.position().map_or(replica.log_end().0, |position| position.fetch_offset);
        assert_eq!(stated, replica.log_end().0, "change {nth}");
        assert_eq!(replica.position().is_none(), replica.has_failed(), "change {nth}");
        cut_and_failed +=
            usize::from(next == FollowStep::SendPositionLater && replica.log_end() == Offset(2));
    }
    assert!(cut_and_failed > 0);
}

#[test]
fn log_that_finds_no_room_to_begin_anew_asks_for_what_comes_next() {
    let mut failed_and_empty = 0;
    for nth in 0..12 {
        let (fs, replica) = follower();
        let (refusal, log_start, log_end) = (Refusal::OffsetOutOfRange.into(), 9, 12);
        let answer = PartitionBatches { refusal, log_start, log_end, ..answer(&replica) };
        fs.fail_at(nth, Fault::Error(std::io::ErrorKind::StorageFull));
        let next = replica.follow(&answer);
        if let Some(position) = replica.position() {
            assert_eq!((position.fetch_offset, position.log_start), (9, 9), "change {nth}");
            assert_eq!((replica.log_end(), replica.producers().len()), (Offset(9), 0), "change {nth}");
            failed_and_empty += usize::from(next == FollowStep::SendPositionLater);
        }
    }
    assert!(failed_and_empty > 0);
}

#[test]
fn producers_of_records_that_were_cut_off_are_forgotten_though_the_log_cannot_be_read_at_first() {
    let sequences =
        |replica: &Replica| replica.producers().iter().map(|it| it.last_sequence).collect::<Vec<_>>();
    let damage = |fs: &MemoryFs| fs.flip(Path::new(FILE), 16, 0xff);
    for readable_again in [true, false] {
        let (fs, replica) = follower();
        damage(&fs);
        assert_eq!(replica.follow(&diverging(&replica)), FollowStep::SendPositionLater);
        assert_eq!((replica.log_end(), sequences(&replica)), (Offset(2), vec![2]));
        if readable_again {
            damage(&fs);
        }
        replica.lead(leadership(1, 4));
        // A client repeats what the old leader did not acknowledge.
        let mut builder = BatchBuilder::new(Compression::None).producer(ProducerId(9), ProducerEpoch(0), 2);
        builder.push(1_000, None, Some(b"again"), &[]);
        let repeated = replica.append(builder.build().to_bytes(), crate::replica::Acks::Leader, true, None);
        assert_eq!(repeated.is_ok(), readable_again);
        assert_eq!(replica.log_end(), Offset(if readable_again { 3 } else { 2 }));
    }
}
