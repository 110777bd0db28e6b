//! The lists of brokers that the balancer drains and fills. They are settings of the cluster, so they outlive a
//! controller and can name a broker that is down.

use std::collections::BTreeSet;

use crate::records::ConfigSet;
use crate::{BrokerId, Image, Record, Resource};

/// A setting that lists brokers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerList {
    /// Brokers whose replicas all move to other brokers.
    Drain,
    /// Brokers that receive their share of replicas from the others.
    Fill,
}

impl BrokerList {
    pub fn setting(self) -> &'static str {
        match self {
            Self::Drain => "milena.balance.drain.brokers",
            Self::Fill => "milena.balance.fill.brokers",
        }
    }

    /// The brokers in the list.
    pub fn read(self, image: &Image) -> BTreeSet<BrokerId> {
        let overrides = image.overrides(&Resource::ALL_BROKERS);
        let members = overrides.get(self.setting()).into_iter().flat_map(|text| text.split(','));
        members.filter_map(|id| id.trim().parse().ok().map(BrokerId)).collect()
    }

    /// The record that adds and removes brokers; `None` if the list stays the same.
    pub fn change(self, image: &Image, add: &[BrokerId], remove: &[BrokerId]) -> Option<Record> {
        let before = self.read(image);
        let after: BTreeSet<_> =
            before.iter().chain(add).copied().filter(|id| !remove.contains(id)).collect();
        let ids: Vec<String> = after.iter().map(BrokerId::to_string).collect();
        let value = (!ids.is_empty()).then(|| ids.join(","));
        let name = self.setting().to_owned();
        (after != before).then(|| ConfigSet { resource: Resource::ALL_BROKERS, name, value }.into())
    }
}
