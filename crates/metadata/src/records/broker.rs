//! Brokers. Stored as `b/` and the broker's id in four bytes.

use std::sync::Arc;

use bytes::Bytes;
use milena_levels::whole;
use milena_state_machine::Changes;

use super::{Kind, Record};
use crate::stored::{DecodeError, encoded, proto, uuid};
use crate::{Broker, BrokerEpoch, BrokerId, Endpoint, Image};

/// A broker started. Its epoch becomes the index of the command.
pub type BrokerRegistered = Broker;

impl Kind for BrokerRegistered {
    type Message = proto::Broker;

    fn to_message(&self) -> proto::Broker {
        let endpoint = |it: &Endpoint| proto::Endpoint {
            listener: it.listener.clone(),
            host: it.host.clone(),
            port: it.port.into(),
            security_protocol: it.security_protocol.into(),
        };
        proto::Broker {
            id: self.id.0,
            epoch: self.epoch.0,
            incarnation: self.incarnation.0.to_vec(),
            endpoints: self.endpoints.iter().map(endpoint).collect(),
            rack: self.rack.clone(),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            log_dirs: self.log_dirs.iter().map(|dir| dir.0.to_vec()).collect(),
            peer_address: self.peer_address.clone(),
            broker_only: self.broker_only,
        }
    }

    fn from_message(broker: proto::Broker) -> Result<Self, DecodeError> {
        let endpoint = |it: proto::Endpoint| {
            Ok(Endpoint {
                listener: it.listener,
                host: it.host,
                port: u16::try_from(it.port).map_err(|_| DecodeError::Missing("port"))?,
                security_protocol: i16::try_from(it.security_protocol)
                    .map_err(|_| DecodeError::Missing("security protocol"))?,
            })
        };
        Ok(Self {
            id: BrokerId(broker.id),
            epoch: BrokerEpoch(broker.epoch),
            incarnation: uuid(&broker.incarnation)?,
            endpoints: broker.endpoints.into_iter().map(endpoint).collect::<Result<_, DecodeError>>()?,
            rack: broker.rack,
            fenced: broker.fenced,
            in_controlled_shutdown: broker.in_controlled_shutdown,
            log_dirs: broker.log_dirs.iter().map(|dir| uuid(dir)).collect::<Result<_, _>>()?,
            peer_address: broker.peer_address,
            broker_only: broker.broker_only,
        })
    }

    fn committed(&mut self, index: u64) {
        self.epoch = BrokerEpoch(index as i64);
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.brokers.insert(self.id, Arc::new(self.clone()));
        store(image, self.id, changes);
    }
}

/// A broker was fenced, unfenced, or began to shut down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerChanged {
    pub id: BrokerId,
    /// Whether it is fenced now.
    pub fenced: bool,
    /// Whether it is shutting down now.
    pub in_controlled_shutdown: bool,
}

impl Kind for BrokerChanged {
    type Message = proto::BrokerChanged;

    fn to_message(&self) -> proto::BrokerChanged {
        proto::BrokerChanged {
            id: self.id.0,
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
        }
    }

    fn from_message(it: proto::BrokerChanged) -> Result<Self, DecodeError> {
        Ok(Self { id: BrokerId(it.id), fenced: it.fenced, in_controlled_shutdown: it.in_controlled_shutdown })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        let Some(broker) = image.brokers.get_mut(&self.id) else { return };
        let broker = Arc::make_mut(broker);
        broker.fenced = self.fenced;
        broker.in_controlled_shutdown = self.in_controlled_shutdown;
        store(image, self.id, changes);
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerUnregistered {
    pub id: BrokerId,
}

impl Kind for BrokerUnregistered {
    type Message = i32;

    fn to_message(&self) -> i32 {
        self.id.0
    }

    fn from_message(id: i32) -> Result<Self, DecodeError> {
        Ok(Self { id: BrokerId(id) })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.brokers.remove(&self.id);
        store(image, self.id, changes);
    }
}

fn store(image: &Image, id: BrokerId, changes: &mut Changes) {
    let key = [b"b/", &id.0.to_be_bytes()[..]].concat();
    changes.set(key, || image.broker(id).map(|broker| encoded(&broker.to_message())));
}

pub(super) fn read(_key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![Broker::from_message(whole(&**value)?)?.into()])
}
