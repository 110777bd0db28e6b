//! The broker's current settings: those of the start, overridden by dynamic ones.

use arc_swap::{ArcSwap, Guard};
use milena_config::BrokerConfig;
use milena_metadata::{BrokerId, Image, Resource};
use std::sync::Arc;

use crate::zones::ZoneRanges;

/// Settings that may change while the broker runs.
pub struct Settings {
    broker: ArcSwap<BrokerConfig>,
    /// The zones of clients. A node does not start if they cannot be read.
    pub zones: ZoneRanges,
}

impl Settings {
    /// The settings of the start, without dynamic ones.
    pub fn new(start: BrokerConfig) -> Self {
        Self { zones: ZoneRanges::of(&start).unwrap_or_default(), broker: ArcSwap::from_pointee(start) }
    }

    /// The current settings.
    #[inline]
    pub fn broker(&self) -> Guard<Arc<BrokerConfig>> {
        self.broker.load()
    }

    /// Applies the dynamic settings for all brokers and for this one.
    pub fn apply(&self, image: &Image, broker: BrokerId) {
        let all = image.overrides(&Resource::ALL_BROKERS);
        let own = image.overrides(&Resource::Broker(broker.0.to_string()));
        self.broker.store(Arc::new(self.broker.load().with_dynamic(&all, &own)));
    }
}
