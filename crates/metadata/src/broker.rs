//! The record of one broker, as every broker knows it.

use milena_wire::Uuid;

use crate::{BrokerEpoch, BrokerId};

/// A registered broker. Each restart of its process is a new registration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    /// Its number.
    pub id: BrokerId,
    /// Broker epoch. Filled in when the registration is applied.
    pub epoch: BrokerEpoch,
    /// Random id of the process.
    pub incarnation: Uuid,
    /// Addresses for clients, one per listener.
    pub endpoints: Vec<Endpoint>,
    /// Rack, if it has one.
    pub rack: Option<String>,
    /// The broker is unreachable or has not caught up yet. A fenced broker is in no ISR and leads nothing.
    pub fenced: bool,
    /// The broker is shutting down: it hands over its leaderships and joins no ISR.
    pub in_controlled_shutdown: bool,
    /// Ids of its log directories.
    pub log_dirs: Vec<Uuid>,
    /// Where other brokers reach it, as host:port.
    pub peer_address: String,
    /// Its `process.roles` has no controller: it may not become a voter of the metadata quorum.
    pub broker_only: bool,
}

impl Broker {
    /// Whether it may lead and be in an ISR.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Its address on the listener `name`.
    pub fn endpoint(&self, name: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.listener == name)
    }
}

impl crate::Image {
    /// Whether the clients of `leader` could follow a leadership to `successor`: that has each of their listeners.
    pub fn keeps_listeners(&self, leader: BrokerId, successor: BrokerId) -> bool {
        let Some((leader, successor)) = self.broker(leader).zip(self.broker(successor)) else { return true };
        leader.endpoints.iter().all(|it| successor.endpoint(&it.listener).is_some())
    }

    /// The listeners of active brokers that `id` lacks, each with whether at least half of them have it.
    pub fn lacking_listeners(&self, id: BrokerId) -> Vec<(&str, bool)> {
        let Some(own) = self.broker(id) else { return Vec::new() };
        let active = || self.brokers().filter(|it| it.is_active());
        let mut counts = std::collections::BTreeMap::<&str, usize>::new();
        for endpoint in
            active().flat_map(|it| &it.endpoints).filter(|it| own.endpoint(&it.listener).is_none())
        {
            *counts.entry(&endpoint.listener).or_default() += 1;
        }
        counts.into_iter().map(|(name, count)| (name, 2 * count >= active().count())).collect()
    }
}

/// Address of a broker for the clients of one listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// Name of the listener, in upper case.
    pub listener: String,
    /// Host, without brackets.
    pub host: String,
    pub port: u16,
    /// Kafka's code of the security protocol.
    pub security_protocol: i16,
}
