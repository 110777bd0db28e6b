//! Answers probes while a node starts.
//!
//! A start may take long, since a node waits for others or recovers its logs after a crash. Without answers, an
//! orchestrator would kill the node again and again.

use std::sync::{Arc, OnceLock};

use milena_cluster::Committed;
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
}

impl Default for Startup {
    fn default() -> Self {
        Self::new()
    }
}

impl Startup {
    /// A node at the first step of its start.
    pub fn new() -> Self {
        Self { progress: Progress::new("opening data directories"), node: OnceLock::new() }
    }

    /// Reports the next step of the start.
    pub fn enter(&self, step: impl Into<String>) {
        self.progress.enter(step);
    }

    /// Whether an ACL that may apply to a user names a host; also while the ACLs are not known.
    pub fn has_acls_by_host(&self, user: &str) -> bool {
        let applies = |acl: &Acl| acl.host.as_str() != "*" && [user, "*"].contains(&acl.principal.name());
        self.committed().is_none_or(|it| it.image().acls().iter().any(applies))
    }

    /// Passes further requests to the started node.
    pub fn end(&self, node: Arc<dyn Probed>) {
        let _ = self.node.set(node);
    }
}

impl Probed for Startup {
    fn readiness(&self) -> Readiness {
        match self.node.get() {
            Some(node) => node.readiness(),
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
