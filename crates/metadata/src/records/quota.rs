//! Client quotas. Each is stored as `q/` and its message, and its value as eight bytes.

use bytes::Bytes;
use milena_levels::whole;
use milena_quotas::{Entity, EntityType, Limit, QuotaKind};
use milena_state_machine::Changes;

use super::{Kind, Record};
use crate::Image;
use crate::stored::{DecodeError, encoded, number, proto};

/// A quota was set or removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaSet {
    /// The entity that the quota applies to.
    pub entity: Entity,
    /// What it limits.
    pub kind: QuotaKind,
    /// Its value; none once it is removed.
    pub limit: Option<Limit>,
}

impl Kind for QuotaSet {
    type Message = proto::QuotaSet;

    fn to_message(&self) -> proto::QuotaSet {
        proto::QuotaSet { quota: Some(self.quota()), limit: self.limit.map(Limit::get) }
    }

    fn from_message(it: proto::QuotaSet) -> Result<Self, DecodeError> {
        read_quota(&it.quota.ok_or(DecodeError::Missing("quota"))?, it.limit)
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.quotas.set(self.entity.clone(), self.kind, self.limit);
        let key = [b"q/", &encoded(&self.quota())[..]].concat();
        match self.limit {
            Some(limit) => changes.put(key, limit.get().to_be_bytes().to_vec()),
            None => changes.remove(key),
        }
    }
}

impl QuotaSet {
    fn quota(&self) -> proto::Quota {
        let part = |of_type| Some(self.entity.part(of_type)?.get().unwrap_or_default().to_owned());
        proto::Quota {
            user: part(EntityType::User),
            client_id: part(EntityType::ClientId),
            ip: part(EntityType::Ip),
            name: self.kind.name().to_owned(),
        }
    }
}

pub(super) fn read(quota: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    let limit = f64::from_be_bytes(number(value)?);
    Ok(vec![read_quota(&whole(quota)?, Some(limit))?.into()])
}

fn read_quota(quota: &proto::Quota, limit: Option<f64>) -> Result<QuotaSet, DecodeError> {
    let parts = [
        (EntityType::User, &quota.user),
        (EntityType::ClientId, &quota.client_id),
        (EntityType::Ip, &quota.ip),
    ];
    let named = parts.into_iter().filter_map(|(of_type, name)| Some((of_type.name(), name.as_deref()?)));
    let entity =
        Entity::new(named.map(|(of_type, name)| (of_type, Some(name).filter(|name| !name.is_empty()))));
    let kind = QuotaKind::from_name(&quota.name).ok_or(DecodeError::Missing("name of a quota"))?;
    let limit = limit.map(|limit| Limit::new(kind, limit)).transpose();
    Ok(QuotaSet {
        entity: entity.map_err(|_| DecodeError::Missing("quota entity"))?,
        kind,
        limit: limit.map_err(|_| DecodeError::Missing("value of a quota"))?,
    })
}
