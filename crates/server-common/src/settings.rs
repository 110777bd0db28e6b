//! The broker's current settings: those of the start, overridden by dynamic ones.

use arc_swap::{ArcSwap, Guard};
use milena_config::{BrokerConfig, Layer, Overrides};
use milena_metadata::decide::broker_files;
use milena_metadata::{BrokerId, Image, Resource};
use std::sync::{Arc, Mutex};

use crate::zones::ZoneRanges;

/// A part of the node that may be unable to use a valid setting, because that names a file.
pub trait Reconfigurable: Send + Sync {
    /// Says why a request that sets `given` must be refused. After it, this node's dynamic settings would be `next`. May
    /// read files.
    fn check(&self, given: &Overrides, next: &Overrides) -> Result<(), String>;

    /// Whether the stored value of this setting could not be used.
    fn ignores(&self, name: &str) -> bool;
}

/// Settings that may change while the broker runs.
pub struct Settings {
    broker: ArcSwap<BrokerConfig>,
    parts: Mutex<Vec<Arc<dyn Reconfigurable>>>,
    /// The zones of clients. A node does not start if they cannot be read.
    pub zones: ZoneRanges,
}

impl Settings {
    /// The settings of the start, without dynamic ones.
    pub fn new(start: BrokerConfig) -> Self {
        Self {
            zones: ZoneRanges::of(&start).unwrap_or_default(),
            broker: ArcSwap::from_pointee(start),
            parts: Mutex::default(),
        }
    }

    /// The current settings.
    #[inline]
    pub fn broker(&self) -> Guard<Arc<BrokerConfig>> {
        self.broker.load()
    }

    /// The current settings without those that a part ignores.
    pub fn in_force(&self) -> BrokerConfig {
        let (config, parts) = (self.broker(), self.parts.lock().unwrap());
        let mut own = config.layer(Layer::DynamicBroker).clone();
        own.retain(|name, _| !parts.iter().any(|it| it.ignores(name)));
        config.with_dynamic(config.layer(Layer::DynamicDefault), &own)
    }

    /// Lets `part` check the changes of this node's settings from now on.
    pub fn register(&self, part: Arc<dyn Reconfigurable>) {
        self.parts.lock().unwrap().push(part);
    }

    /// [`Reconfigurable::check`] of all parts.
    pub fn check(&self, given: &Overrides, next: &Overrides) -> Result<(), String> {
        let parts = self.parts.lock().unwrap().clone();
        parts.iter().try_for_each(|it| it.check(given, next))
    }

    /// Applies the cluster's values of shared settings, and the dynamic ones for all brokers and for this one. Returns
    /// whether the former have changed.
    pub fn apply(&self, image: &Image, broker: BrokerId) -> bool {
        let all = image.overrides(&Resource::ALL_BROKERS);
        let own = image.overrides(&Resource::Broker(broker.0.to_string()));
        let next = Arc::new(broker_files::shared(image, &self.broker()).with_dynamic(&all, &own));
        self.broker.swap(Arc::clone(&next)).layer(Layer::Static) != next.layer(Layer::Static)
    }
}
