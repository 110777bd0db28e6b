//! Resolves the names and regular expressions of subscriptions to topics.
//!
//! The results are not stored. The group stores their hash, which tells whether its target is still right.

use std::collections::BTreeMap;

use crate::assign::SubscribedTopics;
use crate::catalog::{Catalog, CatalogTopic};
use crate::pattern::TopicPattern;
use crate::stored::MemberProfile;
use crate::topic::TopicId;

/// Compiled regular expressions of a group, by their text.
pub(crate) type Patterns = BTreeMap<String, TopicPattern>;

/// The topics of some members.
pub(crate) struct ResolvedSubscriptions {
    pub distinct: Vec<SubscribedTopics>,
    /// For each member, an index into `distinct`.
    pub of_members: Vec<usize>,
    /// Does not depend on the members' ids or order, or on members without topics.
    pub hash: u64,
}

impl ResolvedSubscriptions {
    /// A regular expression gives each member the matching topics that this member may describe.
    pub fn of<'a>(
        members: impl Iterator<Item = &'a MemberProfile>,
        patterns: &mut Patterns,
        catalog: &dyn Catalog,
    ) -> Self {
        let (mut known, mut matches, mut indexes) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let (mut distinct, mut of_members, mut hashes) = (Vec::new(), Vec::new(), Vec::new());
        let mut hash = 0_u64;
        for member in members {
            let MemberProfile { topics, regex, principal, client_host, .. } = member;
            let viewer = (!regex.is_empty()).then_some((principal, client_host));
            let index = known.entry((topics, regex, viewer)).or_insert_with(|| {
                let matching = matches.entry(regex).or_insert_with(|| matching(regex, patterns, catalog));
                let visible =
                    matching.iter().filter(|it| catalog.may_describe(principal, client_host, it.name));
                let named = topics.iter().filter_map(|name| catalog.topic(name));
                let found: SubscribedTopics =
                    named.chain(visible.copied()).map(|it| (it.id, it.partitions)).collect();
                *indexes.entry(found).or_insert_with_key(|found| {
                    hashes.push(found.iter().fold(TopicsHash::default(), |hash, (id, count)| {
                        hash.with_topic(catalog.public_id(*id), *count)
                    }));
                    distinct.push(found.clone());
                    distinct.len() - 1
                })
            });
            of_members.push(*index);
            if !distinct[*index].is_empty() {
                // Two members may exchange their permissions. A static member stays the same on another host.
                let place = viewer.map_or("", |(_, host)| member.instance_id.as_ref().unwrap_or(host));
                hash = hash.wrapping_add(hashes[*index].with(principal.as_bytes()).with(place.as_bytes()).0);
            }
        }
        Self { distinct, of_members, hash }
    }
}

fn matching<'a>(regex: &str, patterns: &mut Patterns, catalog: &'a dyn Catalog) -> Vec<CatalogTopic<'a>> {
    if regex.is_empty() {
        return Vec::new();
    }
    if !patterns.contains_key(regex) {
        patterns.extend(TopicPattern::new(regex).map(|it| (regex.to_owned(), it)));
    }
    let Some(pattern) = patterns.get(regex) else { return Vec::new() };
    catalog.topics().filter(|it| pattern.matches(it.name)).collect()
}

/// FNV-1a. The value is stored, so it must be the same in every release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TopicsHash(u64);

impl Default for TopicsHash {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl TopicsHash {
    /// Changes with everything that can change the topics of a subscription.
    pub fn of_catalog(catalog: &dyn Catalog) -> Self {
        let permissions = Self::default().with(&catalog.permissions_version().to_be_bytes());
        catalog
            .topics()
            .fold(permissions, |hash, it| hash.with_topic(catalog.public_id(it.id), it.partitions))
    }

    fn with_topic(self, id: TopicId, partitions: i32) -> Self {
        self.with(&id.0).with(&partitions.to_be_bytes())
    }

    fn with(self, bytes: &[u8]) -> Self {
        Self(bytes.iter().fold(self.0, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)))
    }
}
