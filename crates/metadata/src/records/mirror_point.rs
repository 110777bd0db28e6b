//! The consistent points of mirrors. Stored as `rp/` and the mirror's name.

use std::sync::Arc;

use bytes::Bytes;
use milena_levels::whole;
use milena_state_machine::Changes;

use super::{Kind, Record};
use crate::Image;
use crate::mirror::ConsistentPoint;
use crate::stored::{DecodeError, encoded, proto, uuid};

/// A mirror has another consistent point, or none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorPointSet {
    pub mirror: String,
    /// The point from now on.
    pub point: Option<ConsistentPoint>,
}

impl Kind for MirrorPointSet {
    type Message = proto::MirrorPointSet;

    fn to_message(&self) -> proto::MirrorPointSet {
        let point = self.point.clone().map(|ConsistentPoint { ends, is_chosen }| {
            let topics = ends.into_iter().map(|(id, ends)| proto::TopicEnds { topic: id.0.to_vec(), ends });
            proto::ConsistentPoint { topics: topics.collect(), is_chosen }
        });
        proto::MirrorPointSet { mirror: self.mirror.clone(), point }
    }

    fn from_message(it: proto::MirrorPointSet) -> Result<Self, DecodeError> {
        let point = it.point.map(|proto::ConsistentPoint { topics, is_chosen }| {
            let ends = topics.into_iter().map(|it| uuid(&it.topic).map(|id| (id, it.ends)));
            ends.collect::<Result<_, _>>().map(|ends| ConsistentPoint { ends, is_chosen })
        });
        Ok(Self { mirror: it.mirror, point: point.transpose()? })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        let key = [b"rp/", self.mirror.as_bytes()].concat();
        if let Some(point) = &self.point {
            image.mirrors.points.insert(self.mirror.clone(), Arc::new(point.clone()));
            changes.set(key, || Some(encoded(&self.to_message())));
        } else if image.mirrors.points.remove(&self.mirror).is_some() {
            changes.remove(key);
        }
    }
}

pub(super) fn read(_name: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![MirrorPointSet::from_message(whole(&**value)?)?.into()])
}
