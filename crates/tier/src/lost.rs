//! Finds the offsets whose objects the store no longer has. It changes nothing, and uses no cache.

use std::collections::BTreeSet;
use std::ops::Range;

use milena_metadata::tier::TierPointer;
use milena_wire::Uuid;

use crate::{Manifest, Store, TierError, keys};

/// The lost ones among the uploaded `offsets` of a partition, in order. Its objects may also lie below the `earlier`
/// store ids.
pub async fn lost_offsets(
    store: &dyn Store,
    pointer: &TierPointer,
    earlier: &[Uuid],
    offsets: Range<i64>,
) -> Result<Vec<Range<i64>>, TierError> {
    if offsets.is_empty() {
        return Ok(Vec::new());
    }
    let (mut listed, mut first_listed) = (BTreeSet::new(), offsets.end);
    for owner in BTreeSet::from_iter(earlier.iter().copied().chain([pointer.owner])) {
        for name in
            store.list(keys::partition(owner, pointer)).await?.iter().filter(|it| keys::has_batches(it))
        {
            first_listed = first_listed.min(keys::sequence(name).unwrap_or(0) as i64);
            listed.insert(keys::object(owner, pointer, name));
        }
    }
    let entries = async { Manifest::download_or_newer(store, pointer).await?.all_entries(&store).await };
    let entries = match entries.await {
        // The list may be put back, and then every object that is left counts.
        Err(TierError::Missing(_) | TierError::Damaged(_)) => {
            return Ok(gaps(offsets, std::iter::once(first_listed..i64::MAX)));
        }
        entries => entries?,
    };
    let mut present = Vec::new();
    for entry in entries.into_iter().filter(|it| it.start < offsets.end && !it.is_placeholder()) {
        // A listing may be incomplete, so a read decides.
        if !listed.contains(&entry.key(pointer)) {
            match entry.check(store, pointer, false).await {
                Err(TierError::Missing(_)) => continue,
                checked => checked?,
            }
        }
        present.push(entry.start..entry.end);
    }
    Ok(gaps(offsets, present.into_iter()))
}

/// The parts of `offsets` that none of the sorted ranges `present` covers.
fn gaps(offsets: Range<i64>, present: impl Iterator<Item = Range<i64>>) -> Vec<Range<i64>> {
    let (mut gaps, mut next) = (Vec::new(), offsets.start);
    for range in present {
        gaps.push(next..range.start.min(offsets.end));
        next = next.max(range.end);
    }
    gaps.push(next..offsets.end);
    gaps.retain(|it| !it.is_empty());
    gaps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_the_offsets_that_no_object_has() {
        for (present, want) in [
            (&[][..], &[(10, 40)][..]),
            (&[(0, 20), (20, 50)], &[]),
            (&[(0, 5), (20, 30)], &[(10, 20), (30, 40)]),
            (&[(5, 20), (30, 40)], &[(20, 30)]),
            (&[(45, 50)], &[(10, 40)]),
        ] {
            let found = gaps(10..40, present.iter().map(|it: &(i64, i64)| it.0..it.1));
            assert_eq!(Vec::from_iter(found.iter().map(|it| (it.start, it.end))), want, "{present:?}");
        }
    }
}
