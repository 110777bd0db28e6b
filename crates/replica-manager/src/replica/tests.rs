//! Tests of one replica without a broker: requests that race with other changes.

use std::sync::Arc;

use bytes::Bytes;
use milena_config::{BrokerConfig, Overrides, TopicConfig};
use milena_partition::{Guard, Leadership, Marker};
use milena_peer::replica::message::Position;
use milena_records::{
    BatchBuilder, BatchHeader, Compression, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TransactionResult,
};
use milena_server_common::clock;
use milena_wire::{ErrorCode, Uuid};
use tempfile::TempDir;

use super::{Acks, FetchFrom, Follower, PositionResult, Replica};
use crate::data_dir::{DataDir, OnDamage};

const TOPIC: Uuid = Uuid([7; 16]);
const PRODUCER: ProducerId = ProducerId(9);
/// Longer than the default retention.
const LATER_MS: i64 = 30 * 24 * 3_600_000;

/// The replica on broker 0, and the metadata of its partition.
struct Copy {
    replica: Arc<Replica>,
    leadership: Leadership,
    _dir: TempDir,
}

impl Copy {
    /// Led by broker 0, the only in-sync replica.
    fn led(settings: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path(), 64).unwrap();
        let overrides: Overrides =
            settings.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let broker = BrokerConfig::new(Default::default()).unwrap();
        let config = Arc::new(TopicConfig::resolve(&overrides, &broker));
        let opened = data_dir.open_partition("words", TOPIC, 0, &config, OnDamage::Refuse).unwrap();
        let replica = Arc::new(Replica::new(("words".into(), TOPIC, 0), 0, config, opened, Arc::default()));
        let leadership = Leadership {
            leader: -1,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: 0,
            replicas: vec![0, 1],
            isr: vec![0],
            elr: Vec::new(),
            lost: Vec::new(),
            min_insync_replicas: 1,
            recovering: false,
        };
        let mut copy = Self { replica, leadership, _dir: dir };
        copy.elect(0, &[0]);
        copy
    }

    fn elect(&mut self, leader: i32, isr: &[i32]) {
        self.leadership.leader = leader;
        self.leadership.isr = isr.to_vec();
        self.leadership.leader_epoch = LeaderEpoch(self.leadership.leader_epoch.0 + 1);
        self.leadership.partition_epoch += 1;
        self.replica.lead(self.leadership.clone());
    }

    fn write(&self, batch: BatchBuilder, guard: Guard) -> Result<super::Appended, ErrorCode> {
        let appended = self.replica.append(bytes(batch), Acks::Leader, true, Some(guard));
        appended.map_err(|refusal| self.replica.code_for(&refusal))
    }

    /// Number of bytes that a consumer gets.
    fn fetch(&self, offset: i64) -> Result<usize, ErrorCode> {
        let from = FetchFrom {
            offset,
            max_bytes: 1 << 20,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            from_follower: true,
        };
        let fetched = self.replica.fetch(&from, true, true).map_err(|refusal| refusal.code())?;
        Ok(fetched.records.len())
    }
}

fn batch(sequence: i32) -> BatchBuilder {
    let mut batch = BatchBuilder::new(Compression::None).producer(PRODUCER, ProducerEpoch(0), sequence);
    batch.push(clock::unix_ms(), None, Some(b"word"), &[]);
    batch
}

fn bytes(batch: BatchBuilder) -> Bytes {
    batch.build().to_bytes()
}

#[test]
fn what_was_read_before_retention_is_not_given_without_what_was_aborted_in_it() {
    let copy = Copy::led(&[]);
    copy.write(batch(0).transactional(), Guard::WAIVED).unwrap();
    let marker = Marker {
        producer_id: PRODUCER,
        producer_epoch: ProducerEpoch(0),
        coordinator_epoch: 0,
        result: TransactionResult::Abort,
        transaction_version: 0,
    };
    copy.replica.append_marker(&marker, None).unwrap();
    let removals = copy.replica.with(|state| state.log.removals()).unwrap();
    let aborted = || copy.replica.aborted(Offset(0), Offset(1), removals).unwrap().map(|all| all.len());
    assert_eq!(aborted(), Some(1));
    copy.replica.retain(clock::unix_ms() + LATER_MS, LATER_MS);
    assert_eq!(aborted(), None);
    assert_eq!(copy.fetch(0), Err(ErrorCode::OffsetOutOfRange));
}

#[tokio::test]
async fn a_repeat_is_not_acknowledged_before_the_flush_of_its_first_arrival() {
    let copy = Copy::led(&[("flush.messages", "1")]);
    let sent = bytes(batch(0));
    let send = || copy.replica.append(sent.clone(), Acks::Leader, true, None).unwrap();
    assert!(send().must_flush);
    // As when the client disconnects during the flush.
    let flush = copy.replica.due_flush(true).unwrap();
    let repeated = send();
    assert_eq!((repeated.base_offset, repeated.must_flush), (Offset(0), true));
    drop(flush);
    assert_eq!(copy.replica.flushed(&repeated).await, ErrorCode::None);
    assert!(!send().must_flush);
}

#[test]
fn a_transaction_with_a_late_verification_is_not_refused_forever() {
    let mut copy = Copy::led(&[]);
    copy.elect(1, &[1]);
    let first = bytes(batch(0).transactional());
    let header = BatchHeader::parse(&first).unwrap();
    assert_eq!(copy.replica.verify(&header, false), None, "another broker leads");
    // While the coordinator is asked about other partitions of the request.
    copy.elect(0, &[0]);
    let refused = copy.write(batch(0).transactional(), Guard::UNASKED);
    assert_eq!(refused, Err(ErrorCode::NotEnoughReplicas));
    let guard = copy.replica.verify(&header, false).expect("it is asked about when it comes again");
    assert_eq!(copy.write(batch(0).transactional(), guard).map(|it| it.end), Ok(Offset(1)));
}

#[test]
fn consumer_is_sent_to_a_replica_in_its_rack_that_is_in_sync_and_has_what_it_wants() {
    let mut copy = Copy::led(&[]);
    copy.write(batch(0), Guard::WAIVED).unwrap();
    let follower = Follower { broker: 1, broker_epoch: 0 };
    for (isr, nearby, offset, preferred) in [
        (&[0, 1][..], &[1][..], 0, Some(1)),
        (&[0, 1], &[0, 1], 0, None),
        (&[0, 1], &[1], 2, None),
        (&[0], &[1], 0, None),
    ] {
        copy.elect(0, isr);
        let leader_epoch = copy.leadership.leader_epoch.0;
        let position =
            Position { leader_epoch, fetch_offset: 1, last_fetched_epoch: Some(1), ..Position::default() };
        assert!(matches!(copy.replica.take_position(&follower, &position), PositionResult::Accepted { .. }));
        let found = copy.replica.preferred_read_replica(nearby, offset);
        assert_eq!(found, preferred, "in sync {isr:?}, nearby {nearby:?}, offset {offset}");
    }
}
