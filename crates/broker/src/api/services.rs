//! The parts of a running broker, and how handlers request those that they use.

use std::sync::Arc;

use milena_metadata::BrokerEpoch;
use tracing::warn;

use crate::access::Access;
use crate::client_traffic::ClientTraffic;
use crate::controller::cluster::Cluster;
use crate::coordinators::groups::Coordination;
use crate::coordinators::producer_ids::ProducerIds;
use crate::coordinators::transactions::{Enlister, TransactionCoordinator};
use crate::events::timeline::Timeline;
use crate::latencies::Latencies;
use crate::meters::Meters;
use crate::network::listener_tls::ListenerTls;
use crate::network::tokens::Tokens;
use crate::operations::group_lag::GroupLags;
use crate::operations::traffic::TrafficHistory;
use crate::quotas::ClientQuotas;
use crate::replicas::cleaner::CleanerMeters;
use crate::replicas::data_dirs::DataDirs;
use crate::replicas::partitions::Partitions;
use crate::settings::Settings;
use crate::shares::Shares;
use crate::view::View;

/// The parts of a running broker.
pub(crate) struct Services {
    /// What clients may do.
    pub(crate) access: Arc<Access>,
    /// How fast they may do it.
    pub(crate) quotas: Arc<ClientQuotas>,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) coordination: Coordination,
    pub(crate) shares: Arc<Shares>,
    pub(crate) transactions: TransactionCoordinator,
    /// Asks the coordinator of a transaction on behalf of partitions that this broker leads.
    pub(crate) enlister: Arc<Enlister>,
    pub(crate) producer_ids: ProducerIds,
    pub(crate) data_dirs: Arc<DataDirs>,
    pub(crate) meters: Meters,
    pub(crate) client_traffic: ClientTraffic,
    pub(crate) traffic_history: TrafficHistory,
    /// How long requests take.
    pub(crate) latencies: Arc<Latencies>,
    /// Certificates of the encrypted listeners.
    pub(crate) certificates: Vec<Arc<ListenerTls>>,
    /// Checks of tokens, one for each listener with OAUTHBEARER.
    pub(crate) tokens: Vec<Arc<Tokens>>,
    /// How far consumer groups are behind.
    pub(crate) group_lags: Arc<GroupLags>,
    pub(crate) timeline: Arc<Timeline>,
    /// Metrics of the log cleaner.
    pub(crate) cleaner: Arc<CleanerMeters>,
}

impl Services {
    /// Closes every partition and records that on disk. Returns whether the next start may trust the files.
    pub(crate) fn close(&self, epoch: BrokerEpoch) -> bool {
        // This comes first because the operations below may fail.
        self.data_dirs.suspect_if_failed();
        let all = self.partitions.all();
        let mut offsets = Vec::with_capacity(all.len());
        let mut is_clean = true;
        for replica in &all {
            let before = replica.checkpointed();
            let closed = replica.close().unwrap_or_else(|error| {
                warn!(topic = %replica.topic, partition = replica.index, %error, "log not closed");
                is_clean = false;
                before
            });
            offsets.extend(closed.map(|offsets| (Arc::clone(replica), offsets)));
        }
        self.data_dirs.close(&offsets, is_clean, epoch.0)
    }
}

/// A part of the broker that a handler uses. The handler selects it by its type.
pub(crate) trait Part {
    /// The part of this broker.
    fn of(services: &Arc<Services>) -> Self;
}

/// One line for each part: its type, and its field in [`Services`].
macro_rules! parts {
    ($($part:ty: $($field:ident).+;)*) => {$(
        impl Part for $part {
            fn of(services: &Arc<Services>) -> Self {
                services.$($field).+.clone()
            }
        }
    )*};
}

parts! {
    Arc<Cluster>: cluster;
    Arc<View>: cluster.view;
    Arc<Settings>: cluster.settings;
    Arc<Partitions>: partitions;
    Arc<DataDirs>: data_dirs;
    Coordination: coordination;
    Arc<Shares>: shares;
    TransactionCoordinator: transactions;
    Arc<Enlister>: enlister;
    ProducerIds: producer_ids;
}

impl Part for () {
    fn of(_services: &Arc<Services>) -> Self {}
}

impl<A: Part, B: Part> Part for (A, B) {
    fn of(services: &Arc<Services>) -> Self {
        (A::of(services), B::of(services))
    }
}

impl<A: Part, B: Part, C: Part> Part for (A, B, C) {
    fn of(services: &Arc<Services>) -> Self {
        (A::of(services), B::of(services), C::of(services))
    }
}
