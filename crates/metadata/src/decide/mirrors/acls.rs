//! Follows the ACLs of a source. Each decision is bounded; the caller repeats it until it has no records.

use std::collections::BTreeSet;

use milena_security::{Acl, PatternType, Permission, ResourceType, WILDCARD};

use super::mirror_set;
use crate::Image;
use crate::decide::Decision;
use crate::mirror::Mirror;
use crate::records::{AclAdded, AclRemoved, MirroredAclSet};

/// About this many bytes of entries are changed with one command.
const COMMAND_BYTES: usize = 512 << 10;

/// Adds the source's ACLs, and removes those that were copied and that the source has deleted. Denials are added first
/// and removed last, so that no step allows what the source denies.
pub fn follow_acls(image: &Image, mirror: &str, source: &BTreeSet<Acl>) -> Decision<()> {
    let mut decision = Decision::unchanged(());
    let Some(before) = image.mirrors().get(mirror).filter(|it| it.copies_acls) else { return decision };
    let added = source.iter().filter(|acl| !image.acls().contains(acl));
    let removed = image.mirrors().copied_acls(mirror).filter(|acl| !source.contains(acl));
    let mut changed: Vec<&Acl> = added.chain(removed).collect();
    changed.sort_by_cached_key(|acl| match (acl.permission == Permission::Deny, source.contains(acl)) {
        (true, true) => 0,
        (false, true) => 1,
        (false, false) => 2,
        (true, false) => 3,
    });
    let mut copied_acls = before.copied_acls.clone();
    for acl in bounded(changed.into_iter()) {
        let is_copied = source.contains(acl);
        if is_copied {
            decision.records.push(AclAdded(acl.clone()).into());
        } else if image.acls().contains(acl) {
            decision.records.push(AclRemoved(acl.clone()).into());
        }
        copied_acls.remove(acl);
        decision
            .records
            .push(MirroredAclSet { mirror: mirror.to_owned(), acl: acl.clone(), is_copied }.into());
    }
    if copied_acls != before.copied_acls {
        decision.records.push(mirror_set(Mirror { copied_acls, ..Mirror::clone(before) }));
    }
    decision
}

/// Lets entries that were here before the mirror count as copied.
pub fn adopt(image: &Image, mirror: &str, entries: &[Acl]) -> Decision<()> {
    let copied: BTreeSet<&Acl> = image.mirrors().copied_acls(mirror).collect();
    let exists = image.mirrors().get(mirror).is_some();
    let new = bounded(entries.iter().filter(|acl| exists && !copied.contains(acl)));
    let records =
        new.map(|acl| MirroredAclSet { mirror: mirror.to_owned(), acl: acl.clone(), is_copied: true }.into());
    Decision { records: records.collect(), answer: () }
}

/// The entries of this cluster that are about what a mirror copies, where `topics` are the source's. Entries for other
/// resources than topics count only if the mirror is about the whole cluster.
pub fn concerned<'a>(
    image: &'a Image,
    mirror: &'a Mirror,
    topics: &'a BTreeSet<String>,
) -> impl Iterator<Item = &'a Acl> {
    let is_whole = mirror.topics.included.iter().any(|it| it == "*");
    image.acls().iter().filter(move |acl| {
        let name = &*acl.resource.name;
        match (acl.resource.kind, acl.resource.pattern) {
            (ResourceType::Topic, PatternType::Prefixed) => {
                topics.range(name.to_owned()..).next().is_some_and(|it| it.starts_with(name))
            }
            (ResourceType::Topic, _) => name == WILDCARD || topics.contains(name),
            (ResourceType::Group, _) => is_whole && mirror.groups.matches(name),
            _ => is_whole,
        }
    })
}

/// As many entries as fit into a command.
fn bounded<'a>(entries: impl Iterator<Item = &'a Acl>) -> impl Iterator<Item = &'a Acl> {
    let mut bytes = 0;
    entries.take_while(move |acl| {
        let (has_room, it) = (bytes < COMMAND_BYTES, acl.fields());
        bytes += it.resource_name.len() + it.principal.len() + it.host.len() + 32;
        has_room
    })
}
