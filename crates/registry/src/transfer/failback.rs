//! Frees the version numbers that the source of a failback has used, or will use, for other schemas.
//!
//! A version that is given up moves to a subject of its own, and keeps its id. Records may still name that: those of
//! topics that stay, and those that had reached the standby before their schema.

use std::collections::BTreeSet;

use milena_state_machine::{Changes, Replicated};
use serde::{Deserialize, Serialize};

use super::Item;
use crate::entry::Entry;
use crate::stored::record::Kind;
use crate::subject::GIVEN_UP;
use crate::{Registry, Version, subject};

/// The versions that a failback gives up.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct GivenUp {
    /// Subject, number and id.
    versions: BTreeSet<(String, i32, i32)>,
}

impl GivenUp {
    /// The versions that `theirs` lack, in their subjects and in those of replaced topics, and all that refer to these.
    pub fn of(registry: &Registry, theirs: &[Item], is_replaced: impl Fn(&str) -> bool) -> Self {
        let theirs = BTreeSet::from_iter(theirs.iter().filter_map(|it| match it {
            Item::Schema(it) => Some((it.subject.clone()?, it.version?, it.id?)),
            Item::Context { .. } | Item::Config { .. } | Item::Mode { .. } => None,
        }));
        let subjects = BTreeSet::from_iter(theirs.iter().map(|it| &*it.0));
        let follows = |subject: &str| subjects.contains(subject) || is_replaced(subject::topic(subject));
        let mut open = Vec::from_iter(registry.all().filter(|it| {
            follows(&it.subject) && !it.subject.contains(GIVEN_UP) && !theirs.contains(&identity(it))
        }));
        let mut versions = BTreeSet::new();
        while let Some(version) = open.pop() {
            if versions.insert(identity(version)) {
                open.extend(registry.referrers(version));
            }
        }
        Self { versions }
    }

    /// A phrase for each.
    pub fn names(&self) -> Vec<String> {
        Vec::from_iter(
            self.versions
                .iter()
                .map(|(subject, number, id)| format!("version {number} of {subject} (schema {id})")),
        )
    }

    /// The registry after they have moved.
    pub fn preview(&self, registry: &Registry) -> Registry {
        let mut next = registry.clone();
        self.records(registry).into_iter().for_each(|it| next.replay(it, &mut Changes::ignored()));
        next
    }

    /// Moves those that are still there. References follow, or they would mean the source's schemas.
    pub(crate) fn records(&self, registry: &Registry) -> Vec<Kind> {
        let moves = |it: &&Version| self.versions.contains(&identity(it));
        Vec::from_iter(registry.all().filter(moves).flat_map(|version| {
            let mut entry = Entry::from(version);
            for it in &mut entry.references {
                let referenced = registry
                    .version(&subject::within(version.context(), &it.subject), it.version.unwrap_or(0));
                if let Some(referenced) = referenced.filter(moves) {
                    it.subject = next_subject(&it.subject, referenced.id);
                }
            }
            let (subject, content) =
                (next_subject(&version.subject, version.id).into(), entry.content().into());
            [Kind::VersionRemoved(version.key()), Version { subject, content, ..version.clone() }.record()]
        }))
    }
}

fn identity(version: &Version) -> (String, i32, i32) {
    (version.subject.to_string(), version.number, version.id)
}

fn next_subject(subject: &str, id: i32) -> String {
    format!("{subject}{GIVEN_UP}{id}")
}
