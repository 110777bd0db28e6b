//! Answers probes while a node starts.
//!
//! A start may take long, since a node waits for others or recovers its logs after a crash. Without answers, an
//! orchestrator would kill the node again and again.

use std::sync::{Arc, OnceLock};

use milena_cluster::Committed;
use milena_quorum::GroupHandle;
use milena_security::Acl;
use milena_server_common::events::timeline::Timeline;

use super::exposition::{Page, Scrape};
use super::metrics;
use super::probe::Probed;
use super::readiness::Readiness;
use crate::http::progress::Progress;

/// A node that is starting; after the start, that node.
pub struct Startup {
    /// The current step of the start.
    pub progress: Progress,
    node: OnceLock<Arc<dyn Probed>>,
    /// See [`Self::expect_vote`].
    voter_of: OnceLock<GroupHandle>,
}

impl Default for Startup {
    fn default() -> Self {
        Self::new()
    }
}

impl Startup {
    /// A node at the first step of its start.
    pub fn new() -> Self {
        Self {
            progress: Progress::new("opening data directories"),
            node: OnceLock::new(),
            voter_of: OnceLock::new(),
        }
    }

    /// Reports the next step of the start.
    pub fn enter(&self, step: impl Into<String>) {
        self.progress.enter(step);
    }

    /// Whether an ACL that may apply to a user or a group of this name names a host; also while the ACLs are not known.
    pub fn has_acls_by_host(&self, user: &str) -> bool {
        let Some(image) = self.committed().map(|it| it.image()) else { return true };
        let applies = |acl: &Acl| {
            let name = acl.principal.name();
            [user, "*"].contains(&name)
                || (acl.denies_group() && milena_security::Acls::denying_parents(user).any(|it| it == name))
        };
        image.acls().iter().any(|acl| acl.host.as_str() != "*" && applies(acl))
    }

    /// Notes that the settings name this node as one of at least three voters of `group`. It is then not ready while
    /// only two others vote, so that an orchestrator evicts neither of them.
    pub fn expect_vote(&self, group: GroupHandle) {
        self.voter_of.get_or_init(|| group);
    }

    fn missing_vote(&self) -> Option<String> {
        let group = self.voter_of.get()?;
        let (me, voters) = (group.node_id(), group.status().voters);
        (voters.len() == 2 && !voters.contains(&me))
            .then(|| format!("does not vote, and only 2 voters are left: milena cluster add-voter {me}"))
    }

    /// Passes further requests to the started node.
    pub fn end(&self, node: Arc<dyn Probed>) {
        let _ = self.node.set(node);
    }
}

impl Probed for Startup {
    fn readiness(&self) -> Readiness {
        match self.node.get() {
            Some(node) => {
                let mut readiness = node.readiness();
                readiness.reasons.extend(self.missing_vote());
                readiness
            }
            None => {
                let reason = format!("starting: {}", self.progress.step());
                Readiness { reasons: vec![reason], ..Readiness::default() }
            }
        }
    }

    fn timeline(&self) -> Option<&Timeline> {
        self.node.get()?.timeline()
    }

    fn metrics(&self, scrape: Scrape) -> String {
        match self.node.get() {
            Some(node) => node.metrics(scrape),
            None => {
                let mut page = Page::new(scrape);
                metrics::process(&mut page);
                page.into_text()
            }
        }
    }

    fn committed(&self) -> Option<&Committed> {
        self.node.get()?.committed()
    }
}
