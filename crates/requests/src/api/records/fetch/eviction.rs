//! Decides which fetch sessions make room for a new one. Pure.
//!
//! A client without a session loses nothing but efficiency. So a session that is in use is evicted only for a reason
//! that cannot be turned around a moment later: otherwise two clients would evict each other with every fetch.

use std::collections::HashMap;
use std::hash::Hash;

/// Age from which a session may be replaced by one with more partitions, as in Apache Kafka.
pub(super) const PROTECTED_MS: i64 = 120_000;

/// A number of sessions and of their partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    pub sessions: usize,
    /// Partitions of all of them.
    pub partitions: usize,
}

impl Usage {
    pub(super) fn with(self, partitions: usize) -> Self {
        Self { sessions: self.sessions + 1, partitions: self.partitions + partitions }
    }

    pub(super) fn without(self, partitions: usize) -> Self {
        Self { sessions: self.sessions - 1, partitions: self.partitions - partitions }
    }

    pub(super) fn fits(self, limits: Self) -> bool {
        self.sessions <= limits.sessions && self.partitions <= limits.partitions
    }

    /// The larger of its two shares of `limits`, in a unit that depends only on `limits`.
    fn share(self, limits: Self) -> u128 {
        let times = |used: usize, other_limit: usize| used as u128 * other_limit as u128;
        times(self.sessions, limits.partitions).max(times(self.partitions, limits.sessions))
    }
}

/// A session that exists.
pub(super) struct Candidate<O> {
    pub(super) id: i32,
    pub(super) owner: O,
    pub(super) partitions: usize,
    pub(super) age_ms: i64,
}

/// The sessions to evict for a new one of `owner` with so many `partitions`; `None` if it gets no room.
///
/// Owners that would still have more than this owner give up their smallest sessions. Failing that, an old session gives
/// way to a larger one, unless its owner has less than this owner.
pub(super) fn victims<O: Hash + Eq + Copy>(
    mut sessions: Vec<Candidate<O>>,
    (owner, partitions): (O, usize),
    limits: Usage,
) -> Option<Vec<i32>> {
    let (mut by_owner, mut all) = (HashMap::<O, Usage>::new(), Usage::default().with(partitions));
    for session in &sessions {
        let usage = by_owner.entry(session.owner).or_default();
        (*usage, all) = (usage.with(session.partitions), all.with(session.partitions));
    }
    let own = by_owner.get(&owner).copied().unwrap_or_default();
    sessions.sort_unstable_by_key(|session| (session.partitions, session.id));
    let replaced = sessions.iter().find(|session| {
        session.age_ms >= PROTECTED_MS
            && session.partitions < partitions
            && by_owner[&session.owner].share(limits) >= own.share(limits)
            && all.without(session.partitions).fits(limits)
    });
    let mut victims = Vec::new();
    for session in &sessions {
        let left = by_owner[&session.owner].without(session.partitions);
        if !all.fits(limits) && left.share(limits) >= own.with(partitions).share(limits) {
            by_owner.insert(session.owner, left);
            all = all.without(session.partitions);
            victims.push(session.id);
        }
    }
    if all.fits(limits) { Some(victims) } else { replaced.map(|session| vec![session.id]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: i64 = PROTECTED_MS;

    #[test]
    fn sessions_are_evicted_for_a_fair_share_or_for_a_larger_one() {
        let limits = Usage { sessions: 3, partitions: 100 };
        for (sessions, new, want) in [
            (&[('a', 5, 0)][..], ('a', 5), Some(vec![])),
            // An owner with all sessions gives up its smallest one, but not to itself, and does not get it back.
            (&[('a', 5, 0), ('a', 2, 0), ('a', 9, 0)], ('b', 1), Some(vec![2])),
            (&[('a', 5, 0), ('a', 2, 0), ('a', 9, 0)], ('a', 20), None),
            (&[('a', 5, 0), ('b', 1, OLD), ('a', 9, 0)], ('a', 2), None),
            (&[('a', 5, 0), ('b', 1, 0), ('a', 9, 0)], ('b', 1), None),
            // An old session gives way to a larger one.
            (&[('a', 5, OLD), ('a', 2, 0), ('a', 9, OLD)], ('a', 6), Some(vec![1])),
            (&[('a', 5, OLD), ('a', 2, 0), ('a', 9, OLD)], ('a', 5), None),
            // The limit of partitions.
            (&[('a', 45, 0), ('a', 50, 0)], ('b', 10), Some(vec![1])),
            (&[('a', 45, 0), ('a', 50, 0)], ('b', 60), None),
            (&[], ('a', 101), None),
        ] {
            let candidate = |(id, &(owner, partitions, age_ms))| Candidate { id, owner, partitions, age_ms };
            let candidates = (1..).zip(sessions).map(candidate).collect();
            assert_eq!(victims(candidates, new, limits), want, "{sessions:?} {new:?}");
        }
    }
}
