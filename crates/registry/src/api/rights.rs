//! Permissions. The subjects `T-key` and `T-value` have the ACLs of topic T, and any other those of a topic with its name.

use std::collections::BTreeSet;

use milena_security::Operation;

use super::Call;
use crate::{Code, Refusal, Version, subject};

/// A permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need<'a> {
    Topic(Operation, &'a str),
    /// Describe on a topic, for an answer that can do without it. A denial is not worth a line in the log.
    Listing(&'a str),
    /// Alter on the cluster.
    Cluster,
}

impl Call<'_> {
    pub(super) fn require(&self, operation: Operation, subject: &str) -> Result<(), Refusal> {
        let topic = subject::topic(subject);
        match (self.at.may)(Need::Topic(operation, topic)) {
            true => Ok(()),
            false => Err(Code::Denied.because(format!(
                "User is denied operation {operation:?} on Subject: {subject}; it needs an ACL for {operation:?} on the topic {topic}"
            ))),
        }
    }

    pub(super) fn require_cluster(&self) -> Result<(), Refusal> {
        match (self.at.may)(Need::Cluster) {
            true => Ok(()),
            false => Err(Code::Denied
                .because("User is denied this operation; it needs an ACL for Alter on the cluster")),
        }
    }

    pub(super) fn shows(&self, subject: &str) -> bool {
        (self.at.may)(Need::Listing(subject::topic(subject)))
    }

    /// Whether the client may describe this version, or one that refers to it, directly or not.
    pub(super) fn may_read(&self, version: &Version) -> bool {
        let (mut open, mut seen) = (vec![version], BTreeSet::new());
        while let Some(next) = open.pop() {
            if self.shows(&next.subject) {
                return true;
            }
            open.extend(self.at.registry.referrers(next).filter(|it| seen.insert((&it.subject, it.number))));
        }
        false
    }
}
