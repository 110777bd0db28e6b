//! Raises a cluster of an earlier release to [`Level::FLOOR`], below which no node serves.
//!
//! A silent node does not hold this back, or one dead broker would prevent every start. If it returns with an earlier
//! release, the others refuse its calls.

use std::collections::{BTreeMap, BTreeSet};

use milena_levels::Level;
use milena_security::{Acl, Host};

use crate::decide::Decision;
use crate::decide::upgrade::{self, Member};
use crate::records::{
    AclAdded, AclRemoved, FeatureSet, GROUP_VERSION, METADATA_VERSION, SHARE_VERSION, STREAMS_VERSION,
};
use crate::{BrokerId, Image, Record};

/// The features that a level has raised, with their values before and after.
const FEATURES: [(Level, &str, i16, i16); 5] = [
    (Level(4), GROUP_VERSION, 0, 1),
    (Level(5), SHARE_VERSION, 0, 1),
    (Level(9), SHARE_VERSION, 1, 2),
    (Level(9), METADATA_VERSION, 30, 33),
    (Level(9), STREAMS_VERSION, 0, 1),
];

/// No client has this address.
const NO_HOST: &str = "0.0.0.0";

/// Why a node cannot serve in a cluster below the floor.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BelowFloor {
    #[error(
        "node {node} runs a release that knows levels up to {newest}, and this one serves from level {floor} on: upgrade \
         to 0.12.0 first, or stop all nodes and then start them with this release. If the others run this release \
         already, stop node {node} only. The cluster's level and this node's records are unchanged",
        floor = Level::FLOOR
    )]
    EarlierRelease { node: BrokerId, newest: Level },
    #[error(
        "the cluster writes at level {0}, this release serves from level {floor} on, and milena.upgrade.finalize=manual \
         keeps it from raising the level: run `milena cluster upgrade finalize` while all nodes run 0.12.0, or remove \
         that setting. The cluster's level and this node's records are unchanged",
        floor = Level::FLOOR
    )]
    Manual(Level),
}

/// Refuses to serve beside a node whose `newest` level is below the floor.
pub fn check_release(node: BrokerId, newest: Level) -> Result<(), BelowFloor> {
    if newest < Level::FLOOR { Err(BelowFloor::EarlierRelease { node, newest }) } else { Ok(()) }
}

/// Raises a formatted cluster to the floor, if it is below. Answers with the ACLs that this removes.
pub fn raise(image: &Image, members: &[Member], is_manual: bool) -> Result<Decision<Vec<Acl>>, BelowFloor> {
    if image.level() >= Level::FLOOR || image.cluster_id().is_none() {
        return Ok(Decision::unchanged(Vec::new()));
    }
    for Member { id, said } in members {
        said.as_ref().map_or(Ok(()), |it| check_release(*id, it.newest))?;
    }
    if is_manual {
        return Err(BelowFloor::Manual(image.level()));
    }
    let mut decision = remove_ignored_ranges(image);
    decision.records.push(upgrade::finalized(Level::FLOOR));
    decision.records.extend(raised_features(image));
    Ok(decision)
}

/// A feature that an operator has lowered stays as it is.
fn raised_features(image: &Image) -> impl Iterator<Item = Record> {
    let mut raised = BTreeMap::new();
    for (level, name, before, after) in FEATURES {
        if level > image.level() && raised.get(name).copied().unwrap_or(image.feature(name)) == before {
            raised.insert(name, after);
        }
    }
    raised.into_iter().map(|(name, level)| FeatureSet { name: name.to_owned(), level }.into())
}

/// Early releases have stored ranges of addresses as plain text, which matched no client. An upgrade must not change
/// what a client may do, so these entries go. A resource without any entry may be open to all, so it keeps one.
fn remove_ignored_ranges(image: &Image) -> Decision<Vec<Acl>> {
    let is_ignored = |acl: &&Acl| acl.host.is_range() && !image.acls().matches_ranges();
    let (ignored, others): (Vec<&Acl>, Vec<&Acl>) = image.acls().iter().partition(is_ignored);
    let mut closed = BTreeSet::from_iter(others.iter().map(|acl| &acl.resource));
    let mut records = Vec::new();
    for &acl in &ignored {
        records.push(AclRemoved(acl.clone()).into());
        if closed.insert(&acl.resource) {
            records.push(AclAdded(Acl { host: Host::new(NO_HOST), ..acl.clone() }).into());
        }
    }
    Decision { records, answer: ignored.into_iter().cloned().collect() }
}
