//! What probes, metrics and reports know about a running broker.

use std::sync::Arc;

use milena_controller::balancer::Balancer;
use milena_mirror_manager::MirrorManager;
use milena_requests::api::services::Services;
use milena_server_common::events::timeline::Timeline;
use milena_tier_manager::TierManager;

use crate::group_lag::GroupLags;
use crate::traffic::TrafficHistory;
use crate::usage::UsageHistory;

/// The parts of a running broker, and the measurements that only operators ask for.
pub struct BrokerMonitor {
    /// The parts of the broker.
    pub services: Arc<Services>,
    pub(crate) balancer: Arc<Balancer>,
    pub(crate) timeline: Arc<Timeline>,
    /// How far consumer groups are behind.
    pub group_lags: Arc<GroupLags>,
    pub(crate) traffic_history: TrafficHistory,
    pub(crate) usage_history: UsageHistory,
    pub(crate) mirrors: Arc<MirrorManager>,
    /// `None` without a store.
    pub tiers: Option<Arc<TierManager>>,
}

impl BrokerMonitor {
    /// The monitor of the broker with these parts.
    pub fn new(
        services: Arc<Services>,
        balancer: Arc<Balancer>,
        timeline: Arc<Timeline>,
        mirrors: Arc<MirrorManager>,
        tiers: Option<Arc<TierManager>>,
    ) -> Self {
        let (groups, partitions) = (services.coordination.clone(), Arc::clone(&services.partitions));
        let group_lags = Arc::new(GroupLags::new(services.cluster.broker_id, groups, partitions));
        Self {
            services,
            balancer,
            timeline,
            group_lags,
            traffic_history: TrafficHistory::default(),
            usage_history: UsageHistory::default(),
            mirrors,
            tiers,
        }
    }
}
