//! What clients use on this broker, measured against the cluster's quotas and budgets. Each broker measures for itself.
//!
//! Crate `quotas` decides which quota holds and how long a client waits. Without any quota of a kind, asking for it costs
//! one look at the metadata.

mod addresses;
mod creations;
pub(crate) mod mutations;
pub mod stored_bytes;
pub mod topic_uses;
pub mod users;

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use milena_config::BrokerConfig;
use milena_host::Instant;
use milena_quotas::{Entity, Held, Name, QuotaKind, Usage};
use milena_security::Principal;
use milena_server_common::meters::Counter;
use milena_server_common::view::View;

use crate::quotas::addresses::Addresses;
use crate::quotas::stored_bytes::StoredBytes;
use crate::quotas::topic_uses::TopicUses;
use crate::quotas::users::Users;

/// The quotas of the cluster, and what clients have used on this broker.
pub struct ClientQuotas {
    view: Arc<View>,
    start: Instant,
    /// One for each kind, in the order of [`QuotaKind::ALL`].
    measured: [Measured; QuotaKind::ALL.len()],
    addresses: Addresses,
    /// What each user does.
    pub users: Users,
    /// Which users write and read each topic.
    pub topic_uses: TopicUses,
    /// The size of each prefix that has a budget.
    pub stored_bytes: StoredBytes,
}

/// All about the quotas of one kind.
struct Measured {
    usage: Mutex<Usage>,
    throttles: Throttles,
}

/// How often clients were throttled.
#[derive(Default)]
pub struct Throttles {
    /// Responses with a throttle time, and refused connections.
    pub count: Counter,
    /// Sum of the throttle times in milliseconds.
    pub milliseconds: Counter,
}

/// The quota of one kind that holds for a client.
pub(crate) struct Quota {
    quotas: Arc<ClientQuotas>,
    kind: QuotaKind,
    /// Boxed, as every fetch that waits keeps room for a quota.
    held: Box<Held>,
}

impl ClientQuotas {
    /// Measures by the quotas in `view`, over the windows that are set.
    pub fn new(config: &BrokerConfig, view: Arc<View>) -> Self {
        let seconds = |number: i32, size: i32| Duration::from_secs(number.max(1) as u64 * size.max(1) as u64);
        let size = config.quota_window_size_seconds();
        // The last sample is the one that has just begun.
        let window = seconds(config.quota_window_num() - 1, size);
        let of_changes =
            seconds(config.controller_quota_window_num(), config.controller_quota_window_size_seconds());
        let measured = QuotaKind::ALL.map(|kind| {
            let usage = match kind {
                QuotaKind::ProducerByteRate | QuotaKind::ConsumerByteRate => Usage::new(window, None),
                // A client that waits longer takes the broker for dead.
                QuotaKind::RequestPercentage | QuotaKind::ConnectionCreationRate => {
                    Usage::new(window, Some(seconds(1, size)))
                }
                QuotaKind::ControllerMutationRate => Usage::new(of_changes, None),
            };
            Measured { usage: Mutex::new(usage), throttles: Throttles::default() }
        });
        Self {
            view,
            start: Instant::now(),
            measured,
            addresses: Addresses::default(),
            users: Users::default(),
            topic_uses: TopicUses::default(),
            stored_bytes: StoredBytes::default(),
        }
    }

    /// The quota of this kind that holds for a client, if there is one.
    pub(crate) fn of_client(
        self: &Arc<Self>,
        kind: QuotaKind,
        user: &Principal,
        client_id: &str,
    ) -> Option<Quota> {
        let image = self.view.image();
        let held = Some(image.quotas()).filter(|it| it.has(kind))?.of_client(kind, user.name(), client_id)?;
        Some(Quota { quotas: Arc::clone(self), kind, held: Box::new(held) })
    }

    /// Counts a new connection. If its address has too many, returns how long it must wait for the next one.
    pub(crate) async fn connected(&self, ip: IpAddr) -> Result<(), Duration> {
        let kind = QuotaKind::ConnectionCreationRate;
        let quotas = self.view.image().quotas().clone();
        if !quotas.has(kind) {
            return Ok(());
        }
        let ip = ip.to_canonical();
        let Some((name, limit)) = self.addresses.find(&quotas, ip).await else { return Ok(()) };
        let share = Entity::of_ip(Name::Of(ip.to_string().into()));
        let held = Held { limit, entity: Entity::of_ip(name), share };
        let counted = self.usage(kind).try_spend(&held, 1.0, self.start.elapsed());
        counted.inspect_err(|wait| self.throttles(kind).add(*wait))
    }

    /// How often clients were throttled by quotas of a kind.
    pub fn throttles(&self, kind: QuotaKind) -> &Throttles {
        &self.measured[kind as usize].throttles
    }

    /// The clients that have used the largest part of their quota lately, with that part: above 1 they are throttled.
    pub fn busiest(&self, kind: QuotaKind, most: usize) -> Vec<(Entity, f64)> {
        let usage = self.usage(kind);
        let busiest = usage.busiest(most, self.start.elapsed());
        busiest.into_iter().map(|(share, part)| (share.clone(), part)).collect()
    }

    /// The clients with the highest use per second lately: that rate, and how long they must wait.
    pub fn rates(&self, kind: QuotaKind, most: usize) -> Vec<(Entity, f64, Duration)> {
        self.usage(kind).rates(most, self.start.elapsed())
    }

    fn usage(&self, kind: QuotaKind) -> MutexGuard<'_, Usage> {
        self.measured[kind as usize].usage.lock().unwrap()
    }
}

impl Throttles {
    fn add(&self, wait: Duration) {
        if !wait.is_zero() {
            self.count.add(1);
            self.milliseconds.add(wait.as_millis() as u64);
        }
    }
}

impl Quota {
    /// How long the client must wait until it is within its quota. The response names this time, which counts as a throttle.
    pub(crate) fn wait(&self) -> Duration {
        let wait = self.quotas.usage(self.kind).wait(&self.held, self.now());
        self.quotas.throttles(self.kind).add(wait);
        wait
    }

    /// How much the client may use at once.
    pub(crate) fn room(&self) -> f64 {
        self.quotas.usage(self.kind).room(&self.held, self.now())
    }

    /// Counts what the client has used. Returns the throttle time for the response.
    pub(crate) fn spend(&self, amount: f64) -> Duration {
        let wait = self.record(amount);
        self.quotas.throttles(self.kind).add(wait);
        wait
    }

    /// Counts what the client has used. The response contains no throttle time for it.
    pub(crate) fn record(&self, amount: f64) -> Duration {
        self.quotas.usage(self.kind).spend(&self.held, amount, self.now())
    }

    fn now(&self) -> Duration {
        self.quotas.start.elapsed()
    }
}
