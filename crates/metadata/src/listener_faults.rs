//! Finds the brokers that clients of other brokers cannot reach, as far as the registrations show it.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use milena_config::quorum::join_address;

use crate::{Broker, BrokerId, Endpoint, Image};

/// Why the clients of a listener do not reach a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenerFault {
    pub broker: BrokerId,
    pub listener: String,
    pub kind: ListenerFaultKind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListenerFaultKind {
    /// Another broker advertises the same address. It is not known which of them listens there.
    SharedAddress { address: String, with: BrokerId },
    /// At least half of the active brokers have the listener.
    Lacking,
    /// Fewer have it, so it may be meant for their tools.
    LackingRare,
}

impl ListenerFault {
    pub fn shuts_clients_out(&self) -> bool {
        self.kind != ListenerFaultKind::LackingRare
    }
}

impl fmt::Display for ListenerFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { broker, listener, kind } = self;
        match kind {
            ListenerFaultKind::SharedAddress { address, with } => {
                write!(f, "broker {broker} advertises {address} for {listener}, as broker {with} does")
            }
            _ => write!(f, "broker {broker} lacks the listener {listener} of other brokers"),
        }
    }
}

impl Image {
    /// Whether `successor` has each listener of `leader`.
    pub fn keeps_listeners(&self, leader: BrokerId, successor: BrokerId) -> bool {
        let Some((leader, successor)) = self.broker(leader).zip(self.broker(successor)) else { return true };
        leader.endpoints.iter().all(|it| successor.endpoint(&it.listener).is_some())
    }

    /// Whether another active broker advertises an address of this one.
    pub fn shares_address(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|own| own.endpoints.iter().any(|it| self.twin(own, it).is_some()))
    }

    /// The faults of a broker beside the active ones; its shared addresses come first.
    pub fn listener_faults(&self, id: BrokerId) -> Vec<ListenerFault> {
        let Some(own) = self.broker(id) else { return Vec::new() };
        let shared = own.endpoints.iter().filter_map(|it| {
            let (with, address) = (self.twin(own, it)?, join_address(&it.host, it.port));
            Some((&it.listener, ListenerFaultKind::SharedAddress { address, with }))
        });
        let mut counts = BTreeMap::<_, usize>::new();
        for it in self.active().flat_map(|it| &it.endpoints).filter(|it| own.endpoint(&it.listener).is_none())
        {
            *counts.entry(&it.listener).or_default() += 1;
        }
        let lacking = counts.into_iter().map(|(name, count)| match 2 * count >= self.active().count() {
            true => (name, ListenerFaultKind::Lacking),
            false => (name, ListenerFaultKind::LackingRare),
        });
        shared
            .chain(lacking)
            .map(|(name, kind)| ListenerFault { broker: id, listener: name.clone(), kind })
            .collect()
    }

    fn twin(&self, own: &Broker, endpoint: &Endpoint) -> Option<BrokerId> {
        let is_same = |it: &Endpoint| {
            it.port == endpoint.port
                && (it.host.eq_ignore_ascii_case(&endpoint.host)
                    || is_loopback(&it.host) && is_loopback(&endpoint.host))
        };
        let has_it = |broker: &Broker| broker.endpoints.iter().any(is_same);
        let twin = self.active().find(|it| it.id != own.id && has_it(it))?;
        // Brokers on separate machines may all have one for their local tools.
        let machine = |it: &Broker| it.peer_address.rsplit_once(':').map(|it| it.0.to_owned());
        let is_for_tools = is_loopback(&endpoint.host)
            && own.endpoints.len() > 1
            && machine(own) != machine(twin)
            && self.active().filter(|it| it.endpoint(&endpoint.listener).is_some()).all(has_it);
        (!is_for_tools).then_some(twin.id)
    }

    fn active(&self) -> impl Iterator<Item = &Broker> {
        self.brokers().map(|it| &**it).filter(|it| it.is_active())
    }
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|it| it == IpAddr::from([127, 0, 0, 1]))
}
