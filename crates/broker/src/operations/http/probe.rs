//! What the probes ask: a broker, or a node that is only a controller.

use std::sync::Arc;

use super::exposition::{Page, Scrape};
use super::metrics;
use super::readiness::{Readiness, of_quorum};
use crate::api::services::Services;
use crate::controller::liveness::Liveness;
use crate::controller::raft_leadership::is_followed;
use crate::controller::{Committed, Members};
use crate::events::timeline::Timeline;
use crate::latencies::RequestLatency;
use crate::recent::Rates;

/// A node that answers probes and scrapers.
pub(crate) trait Probed: Send + Sync + 'static {
    /// Whether the node is ready and may stop.
    fn readiness(&self) -> Readiness;
    /// Content of `/metrics`.
    fn metrics(&self, scrape: Scrape) -> String;
    /// The events, once the node has started.
    fn timeline(&self) -> Option<&Timeline>;
    /// The metadata with the cluster's users, once it is known.
    fn committed(&self) -> Option<&Committed>;
}

impl Probed for Services {
    fn readiness(&self) -> Readiness {
        Readiness::of(self)
    }

    fn timeline(&self) -> Option<&Timeline> {
        Some(&self.timeline)
    }

    fn metrics(&self, scrape: Scrape) -> String {
        metrics::render(self, scrape)
    }

    fn committed(&self) -> Option<&Committed> {
        Some(&self.cluster.committed)
    }
}

/// The probes of a node that is only a controller.
pub(crate) struct ControllerProbe {
    pub(crate) members: Members,
    pub(crate) committed: Committed,
    pub(crate) liveness: Liveness,
    pub(crate) timeline: Arc<Timeline>,
    /// Times of its changes of the metadata.
    pub(crate) changes: Arc<RequestLatency>,
    pub(crate) rates: Rates,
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
        metrics::controller(&mut page, is_followed(&self.members.groups[0]), &self.committed.image());
        metrics::quorum::render(&mut page, &self.members.groups[0], &self.changes, &self.rates);
        metrics::process(&mut page);
        page.into_text()
    }

    fn committed(&self) -> Option<&Committed> {
        Some(&self.committed)
    }
}
