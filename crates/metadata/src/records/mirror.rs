//! Mirrors. Stored below `r/`: `m` and a mirror's name, `t` and a topic's id, `p` with a topic's id and a partition's
//! number in four bytes, and `i` for the producer ids.

use std::sync::Arc;

use bytes::Bytes;
use milena_levels::whole;
use milena_records::LeaderEpoch;
use milena_state_machine::Changes;
use milena_wire::Uuid;

use super::{Kind, MirrorPointSet, Record, acl, mirror_acl, mirror_setting};
use crate::Image;
use crate::mirror::{
    ClientSettings, Durability, Mirror, MirrorFault, MirrorState, MirroredPartition, MirroredTopic,
    NameFilter,
};
use crate::stored::proto::mirror_state::Kind as StateKind;
use crate::stored::{DecodeError, encoded, number, proto, uuid};

/// A mirror was created or changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorSet(pub Box<Mirror>);

impl Kind for MirrorSet {
    type Message = proto::Mirror;

    fn to_message(&self) -> proto::Mirror {
        let Self(it) = self;
        let filter = |NameFilter { included, excluded }| Some(proto::NameFilter { included, excluded });
        let setting = |(name, value)| proto::ClientSetting { name, value };
        proto::Mirror {
            name: it.name.clone(),
            bootstrap: it.bootstrap.clone(),
            source_cluster_id: it.source_cluster_id.clone(),
            client: it.client.0.clone().into_iter().map(setting).collect(),
            topics: filter(it.topics.clone()),
            groups: filter(it.groups.clone()),
            state: Some(state_to_message(it.state)),
            copies_acls: it.copies_acls,
            copied_acls: it.copied_acls.iter().map(acl::to_message).collect(),
            follows_truncation: it.follows_truncation,
            bytes_per_second: it.bytes_per_second,
            replication_factor: it.replication_factor.into(),
        }
    }

    fn from_message(it: proto::Mirror) -> Result<Self, DecodeError> {
        let filter = |filter: Option<proto::NameFilter>| {
            let proto::NameFilter { included, excluded } = filter.unwrap_or_default();
            NameFilter { included, excluded }
        };
        let replication_factor = it.replication_factor.try_into();
        Ok(Self(Box::new(Mirror {
            name: it.name,
            bootstrap: it.bootstrap,
            source_cluster_id: it.source_cluster_id,
            client: ClientSettings(it.client.into_iter().map(|it| (it.name, it.value)).collect()),
            topics: filter(it.topics),
            groups: filter(it.groups),
            state: state_from_message(it.state)?,
            copies_acls: it.copies_acls,
            copied_acls: it.copied_acls.iter().map(acl::from_message).collect::<Result<_, _>>()?,
            follows_truncation: it.follows_truncation,
            bytes_per_second: it.bytes_per_second,
            replication_factor: replication_factor.map_err(|_| DecodeError::Missing("replication factor"))?,
        })))
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.mirrors.mirrors.insert(self.0.name.as_str().into(), Arc::new((*self.0).clone()));
        changes.set(mirror_key(&self.0.name), || Some(encoded(&self.to_message())));
    }
}

/// A mirror is gone, with its keys and passwords.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorRemoved {
    pub name: String,
}

impl Kind for MirrorRemoved {
    type Message = String;

    fn to_message(&self) -> String {
        self.name.clone()
    }

    fn from_message(name: String) -> Result<Self, DecodeError> {
        Ok(Self { name })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.mirrors.mirrors.remove(self.name.as_str());
        changes.remove(mirror_key(&self.name));
        mirror_acl::forget(image, &self.name, changes);
        mirror_setting::forget(image, &self.name, changes);
        MirrorPointSet { mirror: self.name.clone(), point: None }.replay(image, changes);
    }
}

/// A topic began to follow its source, or has another state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirroredTopicSet(pub MirroredTopic);

impl Kind for MirroredTopicSet {
    type Message = proto::MirroredTopic;

    fn to_message(&self) -> proto::MirroredTopic {
        let MirroredTopic { id, name, mirror, source_id, state, since_ms, reason, at_source } =
            self.0.clone();
        let (source_replicas, source_min_isr) = (at_source.replicas as u32, at_source.min_isr as u32);
        let (id, source_id, state) = (id.0.to_vec(), source_id.0.to_vec(), Some(state_to_message(state)));
        proto::MirroredTopic {
            id,
            name,
            mirror,
            source_id,
            state,
            since_ms,
            reason,
            source_replicas,
            source_min_isr,
        }
    }

    fn from_message(message: proto::MirroredTopic) -> Result<Self, DecodeError> {
        let proto::MirroredTopic { id, name, mirror, source_id, state, since_ms, reason, .. } = message;
        let at_source = Durability {
            replicas: message.source_replicas as usize,
            min_isr: message.source_min_isr as usize,
        };
        let (id, source_id, state) = (uuid(&id)?, uuid(&source_id)?, state_from_message(state)?);
        Ok(Self(MirroredTopic { id, name, mirror, source_id, state, since_ms, reason, at_source }))
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.mirrors.topics.insert(self.0.id.0, Arc::new(self.0.clone()));
        changes.set([b"r/t", &self.0.id.0[..]].concat(), || Some(encoded(&self.to_message())));
    }
}

/// The notes about a mirrored partition have changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirroredPartitionSet {
    pub topic: Uuid,
    pub index: i32,
    /// The notes from now on.
    pub partition: MirroredPartition,
}

impl Kind for MirroredPartitionSet {
    type Message = proto::MirroredPartitionSet;

    fn to_message(&self) -> proto::MirroredPartitionSet {
        let partition = Some(partition_to_message(&self.partition));
        proto::MirroredPartitionSet { topic: self.topic.0.to_vec(), index: self.index, partition }
    }

    fn from_message(it: proto::MirroredPartitionSet) -> Result<Self, DecodeError> {
        let partition = partition_from_message(it.partition.ok_or(DecodeError::Missing("partition"))?);
        Ok(Self { topic: uuid(&it.topic)?, index: it.index, partition })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.mirrors.partitions.insert((self.topic.0, self.index), Arc::new(self.partition.clone()));
        let key = partition_key(self.topic, self.index);
        changes.set(key, || Some(encoded(&partition_to_message(&self.partition))));
    }
}

/// The first mirror or skip has moved the producer ids of this cluster away from those of any source. Happens once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerIdsMoved {
    /// The ids below this one were given out before.
    pub from: i64,
}

impl Kind for ProducerIdsMoved {
    type Message = i64;

    fn to_message(&self) -> i64 {
        self.from
    }

    fn from_message(from: i64) -> Result<Self, DecodeError> {
        Ok(Self { from })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.mirrors.shared_ids_below = Some(self.from);
        changes.put(b"r/i".to_vec(), self.from.to_be_bytes().to_vec());
    }
}

/// Removes the notes about a partition whose topic is deleted.
pub(super) fn forget_partition(image: &mut Image, topic: Uuid, index: i32, changes: &mut Changes) {
    if image.mirrors.partitions.remove(&(topic.0, index)).is_some() {
        changes.remove(partition_key(topic, index));
    }
}

pub(super) fn read(key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![match key {
        [b'm', ..] => MirrorSet::from_message(whole(&**value)?)?.into(),
        [b't', ..] => MirroredTopicSet::from_message(whole(&**value)?)?.into(),
        [b'p', place @ ..] if place.len() > 16 => MirroredPartitionSet {
            topic: uuid(&place[..16])?,
            index: i32::from_be_bytes(number(&place[16..])?),
            partition: partition_from_message(whole(&**value)?),
        }
        .into(),
        b"i" => ProducerIdsMoved { from: i64::from_be_bytes(number(value)?) }.into(),
        _ => return Err(DecodeError::Missing("key")),
    }])
}

fn mirror_key(name: &str) -> Vec<u8> {
    [b"r/m", name.as_bytes()].concat()
}

fn partition_key(topic: Uuid, index: i32) -> Vec<u8> {
    [b"r/p", &topic.0[..], &index.to_be_bytes()].concat()
}

fn state_to_message(state: MirrorState) -> proto::MirrorState {
    let of = |kind: StateKind| proto::MirrorState { kind: kind.into(), ..Default::default() };
    match state {
        MirrorState::Mirroring => of(StateKind::Mirroring),
        MirrorState::Paused => of(StateKind::Paused),
        MirrorState::Failed(fault) => proto::MirrorState { fault: fault as i32, ..of(StateKind::Failed) },
        MirrorState::Promoting { deadline_ms, quiet_ms, accepts_loss } => {
            proto::MirrorState { deadline_ms, quiet_ms, accepts_loss, ..of(StateKind::Promoting) }
        }
        MirrorState::Promoted => of(StateKind::Promoted),
    }
}

fn state_from_message(state: Option<proto::MirrorState>) -> Result<MirrorState, DecodeError> {
    let missing = || DecodeError::Missing("state of a mirror");
    let proto::MirrorState { kind, fault, deadline_ms, quiet_ms, accepts_loss } =
        state.ok_or_else(missing)?;
    Ok(match StateKind::try_from(kind).map_err(|_| missing())? {
        StateKind::Mirroring => MirrorState::Mirroring,
        StateKind::Paused => MirrorState::Paused,
        StateKind::Failed => MirrorState::Failed(MirrorFault::from_code(fault).ok_or_else(missing)?),
        StateKind::Promoting => MirrorState::Promoting { deadline_ms, quiet_ms, accepts_loss },
        StateKind::Promoted => MirrorState::Promoted,
    })
}

fn partition_to_message(it: &MirroredPartition) -> proto::MirroredPartition {
    proto::MirroredPartition {
        complete_ms: it.complete_ms,
        began_ms: it.began_ms,
        skipped_to: it.skipped_to,
        lost: it.lost.iter().map(|lost| proto::OffsetRange { start: lost.start, end: lost.end }).collect(),
        may_truncate: it.may_truncate,
        first_own_epoch: it.first_own_epoch.map(|epoch| epoch.0),
        source_end: it.source_end,
    }
}

fn partition_from_message(it: proto::MirroredPartition) -> MirroredPartition {
    MirroredPartition {
        complete_ms: it.complete_ms,
        began_ms: it.began_ms,
        skipped_to: it.skipped_to,
        lost: it.lost.iter().map(|lost| lost.start..lost.end).collect(),
        may_truncate: it.may_truncate,
        first_own_epoch: it.first_own_epoch.map(LeaderEpoch),
        source_end: it.source_end,
    }
}
