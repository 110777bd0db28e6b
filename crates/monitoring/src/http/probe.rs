//! What the probes ask: a broker, or a node that is only a controller.

use std::sync::Arc;

use milena_cluster::liveness::Liveness;
use milena_cluster::raft_leadership::is_followed;
use milena_cluster::{Committed, Members};
use milena_server_common::events::timeline::Timeline;
use milena_server_common::latencies::RequestLatency;
use milena_server_common::recent::Rates;

use super::exposition::{Page, Scrape};
use super::metrics;
use super::readiness::{Readiness, of_quorum};
use crate::monitor::BrokerMonitor;

/// A node that answers probes and scrapers.
pub trait Probed: Send + Sync + 'static {
    /// Whether the node is ready and may stop.
    fn readiness(&self) -> Readiness;
    /// Content of `/metrics`.
    fn metrics(&self, scrape: Scrape) -> String;
    /// The events, once the node has started.
    fn timeline(&self) -> Option<&Timeline>;
    /// The metadata with the cluster's users, once it is known.
    fn committed(&self) -> Option<&Committed>;
}

impl Probed for BrokerMonitor {
    fn readiness(&self) -> Readiness {
        Readiness::of(&self.services)
    }

    fn timeline(&self) -> Option<&Timeline> {
        Some(&self.timeline)
    }

    fn metrics(&self, scrape: Scrape) -> String {
        metrics::render(self, scrape)
    }

    fn committed(&self) -> Option<&Committed> {
        Some(&self.services.cluster.committed)
    }
}

/// The probes of a node that is only a controller.
pub struct ControllerProbe {
    /// The members of the quorums.
    pub members: Members,
    /// The committed metadata.
    pub committed: Committed,
    /// Which other nodes are alive.
    pub liveness: Liveness,
    /// The events of this node.
    pub timeline: Arc<Timeline>,
    /// Times of its changes of the metadata.
    pub changes: Arc<RequestLatency>,
    /// Rates of the last minute.
    pub rates: Rates,
}

impl Probed for ControllerProbe {
    fn readiness(&self) -> Readiness {
        let groups = &self.members.formed();
        let mut readiness = Readiness { reasons: of_quorum(groups), ..Readiness::default() };
        readiness.count_votes(groups, &self.liveness);
        readiness
    }

    fn timeline(&self) -> Option<&Timeline> {
        Some(&self.timeline)
    }

    fn metrics(&self, scrape: Scrape) -> String {
        let mut page = Page::new(scrape);
        metrics::controller(
            &mut page,
            is_followed(&self.members.groups[0]),
            &self.committed.image(),
            Some(&self.liveness),
        );
        metrics::quorum::render(&mut page, &self.members.groups[0], &self.changes, &self.rates);
        metrics::zones::raft_groups(&mut page, &self.members);
        metrics::process(&mut page);
        page.into_text()
    }

    fn committed(&self) -> Option<&Committed> {
        Some(&self.committed)
    }
}
