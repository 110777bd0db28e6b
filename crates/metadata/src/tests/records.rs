//! A kind of record is a message in `proto/metadata.proto` and a [`Kind`](crate::records::Kind) in the folder `records`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use super::delegation_tokens::token;
use super::*;
use milena_quotas::{Entity, Limit, QuotaKind};
use milena_security::{Acl, AclFields, ScramCredential, ScramHash};

use crate::mirror::*;
use crate::records::*;
use crate::tier::{TierFolder, TierPointer};
use crate::{DedicatedController, Resource};

/// One of each kind, in an order in which each has an effect.
fn one_of_each() -> Vec<Record> {
    let lab = Lab::of(1);
    let broker = (**lab.image().broker(BrokerId(1)).unwrap()).clone();
    let controller =
        DedicatedController { id: BrokerId(101), directory: Uuid([7; 16]), peer_address: "c:9093".into() };
    let (kept, to_delete, folder) = (Uuid([1; 16]), Uuid([2; 16]), Uuid([4; 16]));
    let partition = {
        let mut lab = Lab::of(1);
        lab.assign("a", &[&[1]]);
        lab.partition("a", 0)
    };
    let set = |topic: &str| ConfigSet {
        resource: Resource::Topic(topic.into()),
        name: "retention.ms".into(),
        value: Some("1".into()),
    };
    vec![
        ClusterFormatted { cluster_id: "c".into() }.into(),
        BrokerRegistered { id: BrokerId(2), ..broker.clone() }.into(),
        broker.into(),
        BrokerChanged { id: BrokerId(1), fenced: true, in_controlled_shutdown: true }.into(),
        BrokerUnregistered { id: BrokerId(2) }.into(),
        DedicatedController { id: BrokerId(102), ..controller.clone() }.into(),
        controller.into(),
        ControllerUnregistered { id: BrokerId(102) }.into(),
        TopicCreated { id: kept, name: "kept".into() }.into(),
        TopicCreated { id: to_delete, name: "doomed".into() }.into(),
        PartitionSet { topic: kept, index: 0, partition: partition.clone() }.into(),
        PartitionSet { topic: to_delete, index: 0, partition }.into(),
        set("kept").into(),
        set("doomed").into(),
        MirrorSet(Box::new(mirror("kept"))).into(),
        MirrorSet(Box::new(mirror("gone"))).into(),
        MirroredAclSet { mirror: "kept".into(), acl: acl("b"), is_copied: true }.into(),
        MirroredAclSet { mirror: "gone".into(), acl: acl("b"), is_copied: true }.into(),
        MirroredSettingSet {
            mirror: "kept".into(),
            setting: Setting::OfGroup("g".into(), "n".into()),
            value: Some("1".into()),
        }
        .into(),
        MirroredSettingSet {
            mirror: "gone".into(),
            setting: Setting::OfGroup("g".into(), "n".into()),
            value: Some("1".into()),
        }
        .into(),
        MirrorPointSet { mirror: "kept".into(), point: Some(point()) }.into(),
        MirrorPointSet { mirror: "gone".into(), point: Some(point()) }.into(),
        MirrorRemoved { name: "gone".into() }.into(),
        ProducerIdsMoved { from: 0 }.into(),
        MirroredTopicSet(mirrored(
            kept,
            MirrorState::Promoting { deadline_ms: 9, quiet_ms: 2, accepts_loss: true },
        ))
        .into(),
        MirroredTopicSet(mirrored(to_delete, MirrorState::Failed(MirrorFault::Replaced))).into(),
        notes(kept).into(),
        notes(to_delete).into(),
        RegistryStageSet(crate::registry::RegistryStage {
            opens_ports: true,
            founders: vec![1, 2],
            is_formed: true,
            reserved_ids: 0,
        })
        .into(),
        TierStoreSet(Uuid([3; 16])).into(),
        TierOwnershipSet::Claim(crate::tier_ownership::Claim { sequence: 1, random: 2 }).into(),
        TierOwnershipSet::Broker(BrokerId(1), Box::default()).into(),
        TierOwnershipSet::Earlier(Uuid([4; 16]), Some(true)).into(),
        TierOwnershipSet::Earlier(Uuid([4; 16]), None).into(),
        TierFolderSet(TierFolder { id: folder, topic: to_delete, deleted: None }).into(),
        TierPointerSet(TierPointer::empty(Uuid([3; 16]), folder, 0).into()).into(),
        hidden(kept, "kept", None).into(),
        TopicRestored { id: kept, name: "other".into() }.into(),
        PublicIdSet { id: kept, public_id: Uuid([21; 16]) }.into(),
        PublicIdSet { id: kept, public_id: Uuid([22; 16]) }.into(),
        PublicIdSet { id: to_delete, public_id: Uuid([23; 16]) }.into(),
        hidden(to_delete, "doomed", Some(folder)).into(),
        TopicDeleted { id: to_delete }.into(),
        TierFolderRemoved(folder).into(),
        FeatureSet { name: "f".into(), level: 1 }.into(),
        ProducerIdsAllocated { next: 7 }.into(),
        NoteSet::Import { key: "kept".into(), value: Some("a".into()) }.into(),
        NoteSet::Import { key: "gone".into(), value: Some("b".into()) }.into(),
        NoteSet::Import { key: "gone".into(), value: None }.into(),
        ClusterSecretSet("secret".into()).into(),
        AclAdded(acl("kept")).into(),
        AclAdded(acl("gone")).into(),
        AclRemoved(acl("gone")).into(),
        credential("kept").into(),
        credential("gone").into(),
        ScramCredentialSet { credential: None, ..credential("gone") }.into(),
        quota(&[("user", Some("kept")), ("client-id", None)]).into(),
        quota(&[("ip", Some("::1"))]).into(),
        DelegationTokenSet(token("kept")).into(),
        DelegationTokenSet(token("gone")).into(),
        DelegationTokenRemoved { id: "gone".into() }.into(),
        QuotaSet { limit: None, ..quota(&[("ip", Some("::1"))]) }.into(),
    ]
}

fn mirror(name: &str) -> Mirror {
    let client = ClientSettings([("sasl.mechanism".into(), "PLAIN".into())].into());
    Mirror {
        name: name.into(),
        client,
        copied_acls: [acl("a")].into(),
        replication_factor: -1,
        ..Mirror::default()
    }
}

fn hidden(id: Uuid, name: &str, folder: Option<Uuid>) -> TopicHidden {
    let markers = vec![deletions::MARKER];
    TopicHidden(crate::deletion::Deletion {
        id,
        name: name.into(),
        time_ms: 5,
        sequence: 7,
        folder,
        is_replaced: true,
        has_lost_replicas: true,
        markers,
    })
}

fn point() -> ConsistentPoint {
    ConsistentPoint { ends: [(Uuid([7; 16]), vec![3, 0])].into(), is_chosen: true }
}

fn mirrored(id: Uuid, state: MirrorState) -> MirroredTopic {
    MirroredTopic { id, state, mirror: "kept".into(), reason: "why".into(), ..MirroredTopic::default() }
}

fn notes(topic: Uuid) -> MirroredPartitionSet {
    let partition = MirroredPartition { lost: vec![3..7, 9..10], complete_ms: Some(0), ..Default::default() };
    MirroredPartitionSet { topic, index: 0, partition }
}

pub(super) fn acl(topic: &str) -> Acl {
    let fields = AclFields {
        resource_type: 2,
        resource_name: topic,
        pattern_type: 3,
        principal: "User:a",
        host: "*",
        operation: 3,
        permission_type: 3,
    };
    Acl::new(fields).unwrap()
}

fn quota(parts: &[(&'static str, Option<&'static str>)]) -> QuotaSet {
    let entity = Entity::new(parts.iter().copied()).unwrap();
    let kind = if entity.is_ip() { QuotaKind::ConnectionCreationRate } else { QuotaKind::RequestPercentage };
    QuotaSet { entity, kind, limit: Limit::new(kind, 7.0).ok() }
}

fn credential(user: &str) -> ScramCredentialSet {
    let hash = ScramHash::Sha512;
    let credential = ScramCredential::from_password(hash, &"p".into(), b"salt".to_vec(), 4096).unwrap();
    ScramCredentialSet { user: user.into(), hash, credential: Some(credential) }
}

#[test]
fn every_kind_survives_the_log_the_store_and_a_restore() {
    let records = one_of_each();
    let kind = |record: &Record| format!("{record:?}").split_once('(').unwrap().0.to_owned();
    let tried: BTreeSet<String> = records.iter().map(kind).collect();
    assert_eq!(tried, Record::KINDS.iter().map(|it| (*it).to_owned()).collect());

    let (mut state, mut stored) = (State::default(), BTreeMap::new());
    for (index, record) in (1..).zip(records) {
        let command = Command { decided_at: state.image().index(), records: vec![record] };
        assert_eq!(Command::decode(&command.encode()), Ok(command.clone()));
        let before = state.image().clone();
        let mut changes = Changes::default();
        assert_eq!(state.apply(index, &command.encode(), &mut changes), Ok(Outcome::Applied));
        assert_ne!(state.image(), &Image { index, ..before }, "without an effect: {command:?}");
        for (key, value) in changes.take() {
            match value {
                Some(value) => stored.insert(key, value),
                None => stored.remove(&key),
            };
        }
        assert_eq!(State::restore(stored.clone()).unwrap().image(), state.image(), "after {command:?}");
    }
}

/// Only the record's folder and the decisions that produce it may name a kind of record.
#[test]
fn kinds_are_known_to_their_folder_alone() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut files = Vec::new();
    for entry in fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path()) {
        if entry.is_file() {
            files.push((entry.clone(), fs::read_to_string(entry).unwrap()));
        }
    }
    assert!(files.len() > 5, "{files:?}");
    for (file, text) in files {
        let named: Vec<_> = Record::KINDS.iter().filter(|kind| text.contains(**kind)).collect();
        assert!(named.is_empty(), "{} knows {named:?}", file.display());
    }
}
