//! What is written is read back, and no bytes make a reader panic.

use milena_wire::Uuid;
use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::{batch, plain, read_snapshot};
use crate::groups::{Committed, GroupsFold, OffsetKey};
use crate::metadata::records::Record;
use crate::metadata::{
    Acl, Broker, Credential, LogFold, METADATA_VERSION, Metadata, Partition, Position, Topic,
};
use crate::shares::{ShareKey, SharePartition, SharesFold};
use crate::transactions::{Status, Transaction, TransactionsFold};

fn text() -> impl Strategy<Value = String> {
    "[a-cü日]{0,5}"
}

fn uuid() -> impl Strategy<Value = Uuid> {
    any::<[u8; 16]>().prop_map(Uuid)
}

/// Mostly small numbers, which are lengths, tags and versions that exist.
fn bytes() -> impl Strategy<Value = Vec<u8>> {
    vec(prop_oneof![6 => Just(0), 4 => 1..4_u8, 1 => 4..30_u8, 1 => any::<u8>()], 0..120)
}

prop_compose! {
    fn partition()(
        placed in vec((any::<i32>(), uuid()), 0..4),
        [isr, removing, adding, elr, last_known_elr] in proptest::array::uniform5(vec(any::<i32>(), 0..3)),
        (leader, leader_epoch, partition_epoch, recovering) in any::<(i32, i32, i32, bool)>(),
    ) -> Partition {
        let (replicas, directories) = placed.into_iter().unzip();
        Partition {
            replicas, isr, removing, adding, leader, recovering, leader_epoch, partition_epoch, directories, elr,
            last_known_elr,
        }
    }
}

prop_compose! {
    fn metadata()(
        topics in btree_map(text(), (uuid(), btree_map(0..9, partition(), 0..3)), 0..3),
        brokers in btree_map(0..9, (any::<(i64, bool)>(), vec(uuid(), 0..3), option::of(text())), 0..3),
        configs in btree_map((any::<i8>(), text()), btree_map(text(), text(), 1..3), 0..3),
        acls in btree_map(uuid(), (any::<[i8; 4]>(), text(), text(), text()), 0..3),
        users in btree_map((text(), 1..3_i8), (bytes(), bytes(), bytes(), any::<i32>()), 0..3),
        quotas in btree_map(btree_map(text(), option::of(text()), 0..3), btree_map(text(), 0.0..1e18, 1..3), 0..3),
        (level, next_producer_id, zk_migration) in (23..31_i16, 0..i64::MAX, 0..4_i8),
    ) -> Metadata {
        let broker = |((epoch, fenced), log_dirs, rack)| Broker { epoch, fenced, log_dirs, rack, ..Broker::default() };
        let acl = |(codes, resource_name, principal, host): ([i8; 4], _, _, _)| {
            let [resource_type, pattern_type, operation, permission] = codes;
            Acl { resource_type, resource_name, pattern_type, principal, host, operation, permission }
        };
        let user = |(salt, stored_key, server_key, iterations)| Credential { salt, stored_key, server_key, iterations };
        Metadata {
            position: Position { epoch: 2, end_offset: 9 },
            features: [(METADATA_VERSION.to_owned(), level), ("group.version".to_owned(), 1)].into(),
            topics: topics.into_iter().map(|(name, (id, partitions))| (name, Topic { id, partitions })).collect(),
            brokers: brokers.into_iter().map(|(id, it)| (id, broker(it))).collect(),
            acls: acls.into_iter().map(|(id, it)| (id, acl(it))).collect(),
            users: users.into_iter().map(|(key, it)| (key, user(it))).collect(),
            configs,
            quotas,
            next_producer_id,
            zk_migration,
            ..Metadata::default()
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn snapshot_gives_its_metadata_back(state in metadata()) {
        prop_assert_eq!(read_snapshot(&state.to_snapshot(1), state.position).unwrap().finish(), state);
    }

    #[test]
    fn changed_byte_of_a_snapshot_never_gives_other_metadata(state in metadata(), at: Index, by in 1..=255_u8) {
        let mut snapshot = state.to_snapshot(1);
        *at.get_mut(&mut snapshot) ^= by;
        if let Ok(fold) = read_snapshot(&snapshot, state.position) {
            prop_assert_eq!(fold.finish(), state);
        }
    }

    #[test]
    fn offset_is_read_back(names in (text(), text(), text()), numbers: (i32, i64, i32, i64), expires: Option<u32>) {
        let ((group, topic, metadata), (partition, offset, leader_epoch, commit_time_ms)) = (names, numbers);
        // The version with an expiry time has no leader epoch.
        let (leader_epoch, expire_time_ms) = (expires.map_or(leader_epoch, |_| -1), expires.map(i64::from));
        let (topic_id, record_offset) = (None, 5);
        let it = Committed { offset, leader_epoch, metadata, commit_time_ms, expire_time_ms, topic_id, record_offset };
        let (key, mut fold) = (OffsetKey { group, topic, partition }, GroupsFold::default());
        let entry = it.to_entry(&key).unwrap();
        let (header, bytes) = batch(plain(), (5, 0), entry.key.as_deref(), Some(&entry.value));
        fold.apply(&header, &bytes).unwrap();
        prop_assert_eq!(fold.finish().offsets, [(key, it)].into());
    }

    #[test]
    fn transaction_is_read_back(
        id in text(),
        status in select(&Status::ALL[..]),
        partitions in vec((text(), vec(any::<i32>(), 0..3)), 0..3),
        (producer_id, producer_epoch, timeout_ms, update_time_ms, start_time_ms) in any::<(i64, i16, i32, i64, i64)>(),
        (previous_producer_id, next_producer_id) in (-1..1_i64, -1..1_i64),
        (next_producer_epoch, client_version) in (-1..1_i16, 0..3_i16),
    ) {
        let it = Transaction {
            producer_id, previous_producer_id, next_producer_id, producer_epoch, next_producer_epoch, timeout_ms,
            status, partitions, update_time_ms, start_time_ms, client_version,
        };
        let (entry, mut fold) = (it.to_entry(&id).unwrap(), TransactionsFold::default());
        let (header, bytes) = batch(plain(), (0, 0), entry.key.as_deref(), Some(&entry.value));
        fold.apply(&header, &bytes).unwrap();
        prop_assert_eq!(fold.finish(), [(id, it)].into());
    }

    #[test]
    fn share_start_is_read_back(group in text(), topic_id in uuid(), numbers: (i32, i32, i64)) {
        let (key, mut fold) = (ShareKey { group, topic_id, partition: numbers.0 }, SharesFold::default());
        let it = SharePartition { state_epoch: numbers.1, start_offset: numbers.2, ranges: 0 };
        let entry = it.to_entry(&key, 1).unwrap();
        let (header, bytes) = batch(plain(), (0, 0), entry.key.as_deref(), Some(&entry.value));
        fold.apply(&header, &bytes).unwrap();
        prop_assert_eq!(fold.finish(), [(key, it)].into());
    }

    /// Every beginning of the bytes is tried, as a message must reach to the last one.
    #[test]
    fn metadata_record_that_is_read_is_written_again(kind in select(Record::TYPES), version: Index, body in bytes()) {
        let version = version.index(usize::from(kind.1) + 1) as u8;
        for length in 0..=body.len() {
            let Ok(record) = Record::decode(&[&[1, kind.0, version], &body[..length]].concat()) else { continue };
            let written = record.encode(version.into());
            prop_assert_eq!(&Record::decode(&written).unwrap().encode(version.into()), &written);
        }
    }

    #[test]
    fn no_record_makes_a_fold_panic(kind in 0..26_u8, key in bytes(), value in bytes(), is_control: bool) {
        for length in 0..key.len().min(30) {
            let builder = if is_control { plain().control() } else { plain() };
            let (header, bytes) = batch(builder, (0, 0), Some(&[&[0, kind], &key[..length]].concat()), Some(&value));
            let errors = [
                LogFold::default().apply(&header, &bytes),
                GroupsFold::default().apply(&header, &bytes),
                TransactionsFold::default().apply(&header, &bytes),
                SharesFold::default().apply(&header, &bytes),
            ];
            prop_assert!(errors.iter().all(|it| it.as_ref().err().is_none_or(|error| error.offset == 0)));
        }
    }
}
