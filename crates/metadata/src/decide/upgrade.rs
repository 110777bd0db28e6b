//! Raising the cluster's level (feature `milena.level`), by hand or automatically.
//!
//! Members are asked for the levels that they know. A record could not hold them: an earlier release would drop the field
//! from its snapshots, and nodes would differ.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_levels::{FEATURE, Level};

use crate::decide::features::{FeatureUpdate, UpgradeType};
use crate::records::FeatureSet;
use crate::{BrokerId, Image, Record, Refusal};

/// A node that reads what the cluster writes: a broker, a controller, or a member of a Raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: BrokerId,
    /// What it reports about its release; `None` if it does not answer.
    pub said: Option<ReleaseReport>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReleaseReport {
    pub release: String,
    /// The newest level that it knows.
    pub newest: Level,
    /// How long its process has run.
    pub up_for: Duration,
}

/// Why the cluster cannot write at a level yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UpgradeBlocker {
    #[error("node {0} does not answer: start it, or unregister it (milena cluster unregister {0})")]
    Silent(BrokerId),
    #[error(
        "node {id} runs release {release}, which knows levels up to {newest}: start it with release {wanted} or later"
    )]
    TooOld { id: BrokerId, release: String, newest: Level, wanted: &'static str },
}

/// What keeps the cluster from writing at `level`.
pub fn blockers(image: &Image, members: &[Member], level: Level) -> Vec<UpgradeBlocker> {
    let report = |id: BrokerId| members.iter().find(|member| member.id == id)?.said.as_ref();
    let blocker = |id: BrokerId| match report(id) {
        None => Some(UpgradeBlocker::Silent(id)),
        Some(report) if report.newest < level => Some(UpgradeBlocker::TooOld {
            id,
            release: report.release.clone(),
            newest: report.newest,
            wanted: level.row().map_or("a later one", |row| row.release),
        }),
        Some(_) => None,
    };
    readers(image, members).into_iter().filter_map(blocker).collect()
}

/// All nodes that read what the cluster writes, including those that registered after `members` were asked.
fn readers(image: &Image, members: &[Member]) -> BTreeSet<BrokerId> {
    let brokers = image.brokers().map(|broker| broker.id);
    let controllers = image.controllers().map(|controller| controller.id);
    brokers.chain(controllers).chain(members.iter().map(|member| member.id)).collect()
}

/// The level to which the cluster is raised automatically. Every member must know it and have run for `after`, and no
/// broker may be fenced.
pub fn due(image: &Image, members: &[Member], after: Duration) -> Option<Level> {
    let (now, next) = (image.level(), Level::NEWEST);
    let is_settled = |member: &Member| member.said.as_ref().is_some_and(|report| report.up_for >= after);
    let is_due = now < next
        && image.brokers().all(|broker| !broker.fenced)
        && members.iter().all(is_settled)
        && blockers(image, members, next).is_empty();
    is_due.then_some(next)
}

/// The record that raises the level; none if it is there already.
pub(super) fn raise(
    image: &Image,
    members: &[Member],
    update: &FeatureUpdate,
) -> Result<Option<Record>, Refusal> {
    let (now, wanted) = (image.level(), Level::of_feature(update.level));
    let reason = match () {
        () if wanted < now => format!(
            "The cluster writes at level {now} and cannot go back: earlier releases could not read what was written since."
        ),
        () if !wanted.is_known() => {
            format!("This release ({}) knows levels up to {}.", milena_levels::RELEASE, Level::NEWEST)
        }
        () if update.upgrade != UpgradeType::Upgrade => "A level can only be raised.".to_owned(),
        () if wanted == now => return Ok(None),
        () => match blockers(image, members, wanted) {
            blockers if blockers.is_empty() => return Ok(Some(finalized(wanted))),
            blockers => blockers.iter().map(UpgradeBlocker::to_string).collect::<Vec<_>>().join("; "),
        },
    };
    Err(Refusal::InvalidFeatureLevel { feature: update.name.clone(), level: update.level, reason })
}

pub(crate) fn finalized(level: Level) -> Record {
    Record::FeatureSet(FeatureSet { name: FEATURE.to_owned(), level: level.0 })
}
