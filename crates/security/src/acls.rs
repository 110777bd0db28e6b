//! The set of all entries, indexed so that a lookup for one client and resource does not scan the others.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;

use crate::{Acl, AclFilter, PatternType, Principal, ResourceType, WILDCARD};

/// All access control lists. A clone shares everything with its origin until one of them changes.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Acls {
    /// The entries of each principal, in order.
    principals: OrdMap<Principal, Arc<Vec<Acl>>>,
    /// How many entries have a pattern: one map for each kind of resource and type of pattern, by name.
    patterns: [OrdMap<Arc<str>, usize>; ResourceType::ALL.len() * PatternType::ALL.len()],
    matches_ranges: bool,
    /// The entries that the cluster has given to its first user.
    of_first_user: Arc<Vec<Acl>>,
}

/// The index of the map for these patterns.
fn place(kind: ResourceType, pattern: PatternType) -> usize {
    let at = |code: i8, first: i8| (code - first) as usize;
    at(kind.code(), ResourceType::ALL[0].code()) * PatternType::ALL.len()
        + at(pattern.code(), PatternType::ALL[0].code())
}

impl Acls {
    /// Whether a range of addresses applies to the clients in it. Otherwise it applies to none, as before Kafka 4.4.
    pub fn matches_ranges(&self) -> bool {
        self.matches_ranges
    }

    /// Sets [`Acls::matches_ranges`], which is off at first. All brokers of a cluster must agree on it.
    pub fn match_ranges(&mut self, is_on: bool) {
        self.matches_ranges = is_on;
    }

    /// The administrator that the cluster has created by itself, if that is known.
    pub fn first_user(&self) -> Option<&Principal> {
        self.of_first_user.first().map(|it| &it.principal)
    }

    /// Sets [`Acls::first_user`].
    pub fn set_first_user(&mut self, principal: &Principal) {
        self.of_first_user = Arc::new(Acl::for_everything(principal));
    }

    /// The parents of a group whose DENY entries apply to its members: `/a` and `/a/b` for `/a/b/c`, each also with a slash
    /// at its end.
    pub fn denying_parents(group: &str) -> impl Iterator<Item = &str> {
        group.match_indices('/').flat_map(move |(at, _)| [&group[..at], &group[..=at]])
    }

    /// Number of entries.
    pub fn len(&self) -> usize {
        self.principals.values().map(|acls| acls.len()).sum()
    }

    /// Whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.principals.is_empty()
    }

    /// All entries, ordered by principal and resource, the same on every broker.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.principals.values().flat_map(|acls| acls.iter())
    }

    /// The entries that a filter matches, ordered by resource, as responses group them.
    pub fn find(&self, filter: &AclFilter) -> Vec<&Acl> {
        let mut found: Vec<_> = self.iter().filter(|acl| filter.matches(acl)).collect();
        found.sort_unstable();
        found
    }

    /// Whether exactly this entry is in the set.
    pub fn contains(&self, acl: &Acl) -> bool {
        self.of(acl.principal.as_str()).0.binary_search(acl).is_ok()
    }

    /// Adds an entry; false if it is there already.
    pub fn insert(&mut self, acl: Acl) -> bool {
        let Err(at) = self.of(acl.principal.as_str()).0.binary_search(&acl) else { return false };
        let names = &mut self.patterns[place(acl.resource.kind, acl.resource.pattern)];
        *names.entry(acl.resource.name.clone()).or_default() += 1;
        let acls = self.principals.entry(acl.principal.clone()).or_default();
        Arc::make_mut(acls).insert(at, acl);
        true
    }

    /// Removes an entry; false if it is not there.
    pub fn remove(&mut self, acl: &Acl) -> bool {
        let Ok(at) = self.of(acl.principal.as_str()).0.binary_search(acl) else { return false };
        let acls = self.principals.get_mut(&acl.principal).expect("it holds the entry");
        Arc::make_mut(acls).remove(at);
        if acls.is_empty() {
            self.principals.remove(&acl.principal);
        }
        let names = &mut self.patterns[place(acl.resource.kind, acl.resource.pattern)];
        let count = names.get_mut(&acl.resource.name).expect("each entry is counted");
        *count -= 1;
        if *count == 0 {
            names.remove(&acl.resource.name);
        }
        true
    }

    /// The entries of one principal; those of `User:*` are only found under that name.
    pub(crate) fn of(&self, principal: &str) -> Entries<'_> {
        Entries(self.principals.get(principal).map_or(&[], |acls| acls))
    }

    /// The entries of each group of users.
    pub(crate) fn of_groups(&self) -> impl Iterator<Item = Entries<'_>> {
        let from_first = self.principals.range::<_, str>((Bound::Included("Group:"), Bound::Unbounded));
        from_first.take_while(|(principal, _)| principal.is_group()).map(|(_, acls)| Entries(acls))
    }

    /// Whether any entry, for any principal, has a pattern that applies to the resource. The entries that the cluster has
    /// given to its first user do not count: they would close what `allow.everyone.if.no.acl.found` opens.
    pub fn has_pattern(&self, kind: ResourceType, name: &str) -> bool {
        let literal = &self.patterns[place(kind, PatternType::Literal)];
        let prefixed = &self.patterns[place(kind, PatternType::Prefixed)];
        let last = |bound: Bound<&str>| {
            prefixed.range::<_, str>((Bound::Unbounded, bound)).next_back().map(|(name, _)| (&**name, ()))
        };
        let has_literal = |name: &str| {
            let is_given =
                |it: &&Acl| it.resource.kind == kind && *it.resource.name == *name && self.contains(it);
            literal.get(name).is_some_and(|count| *count > self.of_first_user.iter().filter(is_given).count())
        };
        has_literal(name) || has_literal(WILDCARD) || prefixes(name, last).next().is_some()
    }
}

/// The entries of one principal, in order.
#[derive(Clone, Copy)]
pub(crate) struct Entries<'a>(&'a [Acl]);

impl<'a> Entries<'a> {
    /// The entries with exactly this pattern.
    pub(crate) fn with_pattern(self, kind: ResourceType, pattern: PatternType, name: &str) -> &'a [Acl] {
        let order = |acl: &Acl| order(acl, kind, pattern, name);
        let from = &self.0[self.0.partition_point(|acl| order(acl).is_lt())..];
        let count = from.iter().take_while(|acl| order(acl).is_eq()).count();
        &from[..count]
    }

    /// The entries whose prefix matches the name, longest first.
    pub(crate) fn with_prefix_of<'n>(
        self,
        kind: ResourceType,
        name: &'n str,
    ) -> impl Iterator<Item = &'a Acl> + use<'a, 'n> {
        let last = move |bound: Bound<&str>| {
            let before = |acl: &Acl| match bound {
                Bound::Included(name) => order(acl, kind, PatternType::Prefixed, name).is_le(),
                Bound::Excluded(name) => order(acl, kind, PatternType::Prefixed, name).is_lt(),
                Bound::Unbounded => true,
            };
            let upto = &self.0[..self.0.partition_point(before)];
            let found = &upto.last()?.resource;
            let same = upto.iter().rev().take_while(|acl| acl.resource == *found).count();
            let fits = found.kind == kind && found.pattern == PatternType::Prefixed;
            fits.then(|| (&*found.name, &upto[upto.len() - same..]))
        };
        prefixes(name, last).flatten()
    }

    /// The entries whose patterns apply to a resource: its name, `*`, and its prefixes.
    pub(crate) fn for_resource<'n>(
        self,
        kind: ResourceType,
        name: &'n str,
    ) -> impl Iterator<Item = &'a Acl> + use<'a, 'n> {
        let literal = self.with_pattern(kind, PatternType::Literal, name);
        let all = self.with_pattern(kind, PatternType::Literal, WILDCARD);
        literal.iter().chain(all).chain(self.with_prefix_of(kind, name))
    }

    /// The entries for resources of this kind.
    pub(crate) fn of_kind(self, kind: ResourceType) -> &'a [Acl] {
        let from = self.0.partition_point(|acl| acl.resource.kind < kind);
        let to = self.0.partition_point(|acl| acl.resource.kind <= kind);
        &self.0[from..to]
    }
}

/// Compares an entry's pattern with the given one.
fn order(acl: &Acl, kind: ResourceType, pattern: PatternType, name: &str) -> Ordering {
    let resource = &acl.resource;
    resource.kind.cmp(&kind).then(resource.pattern.cmp(&pattern)).then_with(|| (*resource.name).cmp(name))
}

/// All prefixes of a name in a sorted set, longest first, in a few steps instead of one for each letter.
///
/// `last` finds the last element of the set up to a bound.
fn prefixes<'a, 'n, T>(
    name: &'n str,
    last: impl Fn(Bound<&str>) -> Option<(&'a str, T)>,
) -> impl Iterator<Item = T> {
    // All remaining prefixes sort at or before this bound.
    let mut bound: Bound<&'n str> = Bound::Included(name);
    std::iter::from_fn(move || {
        loop {
            let (found, value) = last(bound)?;
            let common = name.bytes().zip(found.bytes()).take_while(|(a, b)| a == b).count();
            if common == found.len() {
                bound = Bound::Excluded(&name[..common]);
                return Some(value);
            }
            // Longer prefixes than the common part would sort between what was found and the bound.
            bound = Bound::Included(&name[..name.floor_char_boundary(common)]);
        }
    })
}

impl FromIterator<Acl> for Acls {
    fn from_iter<I: IntoIterator<Item = Acl>>(entries: I) -> Self {
        let mut acls = Self::default();
        for acl in entries {
            acls.insert(acl);
        }
        acls
    }
}

impl fmt::Debug for Acls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}
