//! The ownership of a store. Stored as `w/c` for the claim, `w/b` and a broker's id, and `w/e` and an earlier store id.

use std::sync::Arc;

use bytes::Bytes;
use milena_levels::whole;
use milena_state_machine::Changes;
use milena_wire::Uuid;

use super::{Kind, Record};
use crate::stored::proto::tier_ownership::Part;
use crate::stored::{DecodeError, encoded, proto, uuid};
use crate::tier_ownership::{Claim, Location, TierBroker};
use crate::{BrokerId, Image};

/// A part of the [`Ownership`](crate::tier_ownership::Ownership) has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TierOwnershipSet {
    /// The claim is renewed.
    Claim(Claim),
    /// What a broker has noted.
    Broker(BrokerId, Box<TierBroker>),
    /// Whether an earlier store id is adopted; `None` forgets it.
    Earlier(Uuid, Option<bool>),
}

impl Kind for TierOwnershipSet {
    type Message = proto::TierOwnership;

    fn to_message(&self) -> proto::TierOwnership {
        let part = match self.clone() {
            Self::Claim(Claim { sequence, random }) => Part::Claim(proto::TierClaim { sequence, random }),
            Self::Broker(id, it) => Part::Broker(proto::TierBroker {
                id: id.0,
                path: it.location.path,
                inode: it.location.inode,
                volume: it.location.volume,
                store_mount: it.store_mount,
                lost_store_id: it.lost_store_id.map(|it| it.0.to_vec()),
                recalled_topics: it.recalled_topics.iter().map(|it| it.0.to_vec()).collect(),
            }),
            Self::Earlier(id, is_adopted) => {
                Part::Earlier(proto::EarlierStoreId { id: id.0.to_vec(), is_adopted })
            }
        };
        proto::TierOwnership { part: Some(part) }
    }

    fn from_message(message: proto::TierOwnership) -> Result<Self, DecodeError> {
        Ok(match message.part.ok_or(DecodeError::Missing("part"))? {
            Part::Claim(proto::TierClaim { sequence, random }) => Self::Claim(Claim { sequence, random }),
            Part::Broker(it) => {
                let broker = TierBroker {
                    location: Location { path: it.path, inode: it.inode, volume: it.volume },
                    store_mount: it.store_mount,
                    lost_store_id: it.lost_store_id.as_deref().map(uuid).transpose()?,
                    recalled_topics: it
                        .recalled_topics
                        .iter()
                        .map(|it| uuid(it))
                        .collect::<Result<_, _>>()?,
                };
                Self::Broker(BrokerId(it.id), broker.into())
            }
            Part::Earlier(it) => Self::Earlier(uuid(&it.id)?, it.is_adopted),
        })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        let ownership = Arc::make_mut(&mut image.tiers.ownership);
        let key = match self {
            Self::Claim(claim) => {
                ownership.claim = Some(*claim);
                b"w/c".to_vec()
            }
            Self::Broker(id, broker) => {
                ownership.brokers.insert(*id, TierBroker::clone(broker));
                [b"w/b", &id.0.to_be_bytes()[..]].concat()
            }
            Self::Earlier(id, is_adopted) => {
                ownership.earlier.remove(id);
                ownership.earlier.extend(is_adopted.map(|it| (*id, it)));
                [b"w/e", &id.0[..]].concat()
            }
        };
        changes.set(key, || (!matches!(self, Self::Earlier(_, None))).then(|| encoded(&self.to_message())));
    }
}

pub(super) fn read(_key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![TierOwnershipSet::from_message(whole(&**value)?)?.into()])
}
