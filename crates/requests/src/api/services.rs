//! The parts of a running broker, and how handlers request those that they use.

use std::sync::Arc;

use milena_cluster::Cluster;
use milena_coordinators::groups::{Coordination, Starts};
use milena_coordinators::producer_ids::ProducerIds;
use milena_coordinators::transactions::{TransactionCoordinator, TxnVerifier};
use milena_listeners::tls::ListenerTls;
use milena_listeners::tokens::Tokens;
use milena_metadata::BrokerEpoch;
use milena_registry_manager::RegistryManager;
use milena_replica_manager::cleaner::CleanerMeters;
use milena_replica_manager::data_dirs::DataDirs;
use milena_replica_manager::in_parallel::in_parallel;
use milena_replica_manager::partitions::Partitions;
use milena_server_common::access::Access;
use milena_server_common::client_traffic::ClientTraffic;
use milena_server_common::latencies::Latencies;
use milena_server_common::meters::Meters;
use milena_server_common::settings::Settings;
use milena_server_common::view::View;
use milena_share_manager::Shares;
use tracing::warn;

pub use crate::api::records::fetch::sessions::{FetchSessions, Usage};
use crate::quotas::ClientQuotas;

/// The parts of a running broker.
pub struct Services {
    /// What clients may do.
    pub access: Arc<Access>,
    /// How fast they may do it.
    pub quotas: Arc<ClientQuotas>,
    /// The metadata, the brokers and the quorums.
    pub cluster: Arc<Cluster>,
    /// This broker's replicas.
    pub partitions: Arc<Partitions>,
    /// What consumers fetch from them.
    pub fetch_sessions: Arc<FetchSessions>,
    /// The group coordinator.
    pub coordination: Coordination,
    /// Looks after the partitions in which groups have no offset.
    pub starts: Arc<Starts>,
    /// Delivers records to share groups.
    pub shares: Arc<Shares>,
    pub registry: Arc<RegistryManager>,
    /// The transaction coordinator.
    pub transactions: TransactionCoordinator,
    /// Asks the coordinator of a transaction on behalf of partitions that this broker leads.
    pub verifier: Arc<TxnVerifier>,
    /// Hands out producer ids.
    pub producer_ids: ProducerIds,
    /// This broker's data directories.
    pub data_dirs: Arc<DataDirs>,
    /// Counters of requests and connections.
    pub meters: Meters,
    /// Requests and bytes of each client.
    pub client_traffic: ClientTraffic,
    /// How long requests take.
    pub latencies: Arc<Latencies>,
    /// Certificates of the encrypted listeners.
    pub certificates: Vec<Arc<ListenerTls>>,
    /// Checks of tokens, one for each listener with OAUTHBEARER.
    pub tokens: Vec<Arc<Tokens>>,
    /// Metrics of the log cleaner.
    pub cleaner: Arc<CleanerMeters>,
}

impl Services {
    /// Closes every partition and records that on disk. Returns whether the next start may trust the files.
    pub fn close(&self, epoch: BrokerEpoch) -> bool {
        // This comes first because the operations below may fail.
        self.data_dirs.suspect_if_failed();
        let closed = in_parallel(&self.partitions.all(), |replica| {
            let before = replica.checkpointed();
            let closed = replica.close().inspect_err(|error| {
                warn!(topic = %replica.topic, partition = replica.index, %error, "log not closed");
            });
            (closed.is_ok(), closed.unwrap_or(before).map(|offsets| (Arc::clone(replica), offsets)))
        });
        let is_clean = closed.iter().all(|(is_closed, _)| *is_closed);
        let offsets: Vec<_> = closed.into_iter().filter_map(|(_, offsets)| offsets).collect();
        self.data_dirs.close(&offsets, is_clean, epoch.0)
    }
}

/// A part of the broker that a handler uses. The handler selects it by its type.
pub trait Part {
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
    Arc<FetchSessions>: fetch_sessions;
    Arc<DataDirs>: data_dirs;
    Coordination: coordination;
    Arc<Starts>: starts;
    Arc<Shares>: shares;
    Arc<RegistryManager>: registry;
    TransactionCoordinator: transactions;
    Arc<TxnVerifier>: verifier;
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
