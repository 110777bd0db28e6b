//! Decides whether a cluster is the writer of its store id, or a copy of that writer.
//!
//! The writer renews its claim when a broker starts, while it uploads, and when it is challenged. A copy lacks the claims
//! since it was made. A broker that cannot tell challenges the claim, and waits for a writer to answer.

use milena_metadata::tier_ownership::{Claim, Location};
use milena_wire::Uuid;

use crate::{Store, TierError, keys};

/// The sequence of the claim with which another cluster has adopted a store id.
const ADOPTED: u64 = u64::MAX;
/// Ends the name of a challenge.
const CHALLENGE: &str = "-challenge";

/// The claims and challenges that the store has for a store id.
#[derive(Debug)]
pub struct Claims {
    store_id: Uuid,
    names: Vec<String>,
}

/// What a starting broker can tell from the location of its data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Provenance {
    /// The writer has used this very directory, whose lock shows that it has ended.
    Original,
    /// The machine was restarted, or the volume is on another one, or is a snapshot.
    Unknown,
    /// The files were copied to another path.
    Copied,
}

impl Provenance {
    /// Compares the location with the one that the broker had `before`.
    pub fn of(before: &Location, now: &Location) -> Self {
        match () {
            () if before.path.is_empty() || now.path.is_empty() => Self::Unknown,
            () if before.inode == now.inode && before.volume == now.volume => Self::Original,
            // Some file systems give other inodes with each mount, so those alone prove nothing.
            () if before.inode != now.inode && before.path != now.path => Self::Copied,
            () => Self::Unknown,
        }
    }
}

impl Claims {
    pub async fn list(store: &dyn Store, store_id: Uuid) -> Result<Self, TierError> {
        let mut names = store.list(keys::claims(store_id)).await?;
        names.retain(|it| parse(it).is_some());
        Ok(Self { store_id, names })
    }

    /// The greatest claim.
    pub fn newest(&self) -> Option<Claim> {
        self.names.iter().filter_map(|it| parse(it)).max()
    }

    /// Whether the writer must renew its claim. `has_written` says whether it has written objects since its last check.
    pub fn need_renewal(&self, own: Option<Claim>, has_written: bool) -> bool {
        // A store that refuses deletions is not filled with claims.
        own.is_none_or(|own| {
            self.names.contains(&(name(own) + CHALLENGE)) || (has_written && self.names == [name(own)])
        })
    }

    /// Asks the writer of `claim` to renew it.
    pub async fn challenge(&self, store: &dyn Store, claim: Claim) -> Result<(), TierError> {
        self.add(store, name(claim) + CHALLENGE).await
    }

    /// Writes a claim unless it is there, and deletes the lesser ones.
    pub async fn publish(&self, store: &dyn Store, claim: Claim) -> Result<(), TierError> {
        self.add(store, name(claim)).await?;
        let lesser =
            Vec::from_iter(self.names.iter().filter(|it| parse(it) < Some(claim)).map(|it| self.key(it)));
        if lesser.is_empty() { Ok(()) } else { store.delete(lesser).await }
    }

    async fn add(&self, store: &dyn Store, name: String) -> Result<(), TierError> {
        if self.names.contains(&name) { Ok(()) } else { store.put(self.key(&name), vec![name.into()]).await }
    }

    fn key(&self, name: &str) -> String {
        format!("{}/{name}", keys::claims(self.store_id))
    }
}

/// The claim with which the cluster of the store id `adopter` ends the writes below another id for good.
pub fn adoption_by(adopter: Uuid) -> Claim {
    Claim { sequence: ADOPTED, random: u128::from_be_bytes(adopter.0) as u64 }
}

/// Whether a claim is an [adoption](adoption_by).
pub fn is_adoption(claim: Claim) -> bool {
    claim.sequence == ADOPTED
}

fn name(claim: Claim) -> String {
    format!("{:020}-{:016x}", claim.sequence, claim.random)
}

fn parse(name: &str) -> Option<Claim> {
    let (sequence, random) = name.trim_end_matches(CHALLENGE).split_once('-')?;
    Some(Claim { sequence: sequence.parse().ok()?, random: u64::from_str_radix(random, 16).ok()? })
}

#[cfg(test)]
proptest::proptest! {
    #[test]
    fn any_name_is_ignored_or_stands_for_one_claim(sequence: u64, random: u64, text in ".{0,3}[-+0-9a-f]{0,40}") {
        for claim in parse(&text).into_iter().chain([Claim { sequence, random }]) {
            assert_eq!([parse(&name(claim)), parse(&(name(claim) + CHALLENGE))], [Some(claim); 2]);
        }
    }
}
