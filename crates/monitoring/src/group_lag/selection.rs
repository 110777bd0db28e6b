//! Chooses the groups that have series of their own, where there are too many for all.
//!
//! Leaked groups have no members and commit for a short time. Among groups without a consumer, one that has crashed
//! cannot be told from them. It has either a high lag or a late commit, so each of the two gets half of the places.

use std::cmp::Reverse;

/// Groups whose lag or members a broker reports one by one.
pub(crate) const MOST_GROUPS: usize = 5_000;

/// A group without members has a consumer that assigns partitions itself if it has gone on committing for this time.
const STEADY_MS: i64 = 10_000;
/// Such a consumer is taken for gone this long after its last commit.
const GONE_MS: i64 = 60 * 60_000;

/// The evidence that a consumer uses a group, strongest last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Usage {
    Idle,
    Commits,
    Members,
}

impl Usage {
    pub(super) fn of(members: usize, members_changed_ms: i64, committed_ms: i64, now_ms: i64) -> Self {
        let is_steady = committed_ms.saturating_sub(members_changed_ms) >= STEADY_MS;
        match members {
            0 if is_steady && now_ms.saturating_sub(committed_ms) < GONE_MS => Self::Commits,
            0 => Self::Idle,
            _ => Self::Members,
        }
    }
}

/// A group with offsets in partitions that this broker leads.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate<G> {
    pub(super) group: G,
    pub(super) usage: Usage,
    /// Its lag in these partitions.
    pub(super) records: i64,
    /// Its last commit in them.
    pub(super) committed_ms: i64,
    pub(super) partitions: usize,
}

/// Returns `most` of the candidates, and the others. Ties go by the order in which they are given.
pub(super) fn choose<G>(candidates: &mut [Candidate<G>], most: usize) -> (&[Candidate<G>], &[Candidate<G>]) {
    if candidates.len() <= most {
        return (candidates, &[]);
    }
    candidates.sort_by_key(|it| Reverse((it.usage, it.records)));
    let used = candidates.partition_point(|it| it.usage != Usage::Idle).min(most);
    if used < most {
        candidates[used + (most - used) / 2..].sort_by_key(|it| Reverse((it.records > 0, it.committed_ms)));
    }
    candidates.split_at(most)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consumers_come_first_and_then_the_highest_lags_and_the_latest_commits() {
        let all = [
            ("leaked", Usage::Idle, 50, 2),
            ("leaked without lag", Usage::Idle, 0, 9),
            ("crashed lately", Usage::Idle, 1, 8),
            ("far behind", Usage::Idle, 900, 1),
            ("assigns itself", Usage::Commits, 7, 1),
            ("has members", Usage::Members, 0, 0),
        ]
        .map(|(group, usage, records, committed_ms)| Candidate {
            group,
            usage,
            records,
            committed_ms,
            partitions: 1,
        });
        for (most, want) in [
            (1, &["has members"][..]),
            (2, &["has members", "assigns itself"]),
            (4, &["has members", "assigns itself", "far behind", "crashed lately"]),
            (6, &all.map(|it| it.group)),
        ] {
            let mut candidates = all;
            let (chosen, omitted) = choose(&mut candidates, most);
            assert_eq!(Vec::from_iter(chosen.iter().map(|it| it.group)), want);
            assert_eq!(omitted.len(), all.len() - most);
        }
    }

    #[test]
    fn group_without_members_is_used_while_it_goes_on_committing() {
        for (members, committed_ms, now_ms, want) in [
            (1, 0, GONE_MS, Usage::Members),
            (0, STEADY_MS - 1, STEADY_MS, Usage::Idle),
            (0, STEADY_MS, GONE_MS, Usage::Commits),
            (0, STEADY_MS, STEADY_MS + GONE_MS, Usage::Idle),
        ] {
            assert_eq!(Usage::of(members, 0, committed_ms, now_ms), want, "{committed_ms} {now_ms}");
        }
    }
}
