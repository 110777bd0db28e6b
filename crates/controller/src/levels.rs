//! The cluster's level: sets the first one, raises it to the floor and later automatically, and refuses nodes that do not know it.
//!
//! `milena_metadata::decide::upgrade` decides when the level can rise.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::liveness::broker;
use milena_cluster::releases::{ask, ask_one, own};
use milena_cluster::{ChangeError, Committed, Controller, Members};
use milena_config::BrokerConfig;
use milena_levels::{FEATURE, Level};
use milena_metadata::decide::features::{self, FeatureUpdate, UpgradeType};
use milena_metadata::decide::{floor, founding, registry, upgrade};
use milena_metadata::{BrokerId, Image, Refusal};
use milena_peer::Identity;
use milena_quorum::GroupStatus;
use milena_server_common::settings::Settings;
use tracing::{info, warn};

/// Interval at which the controller checks whether to raise the level.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Gives a new cluster its id and its level. Every node calls this before it registers.
pub async fn format(
    members: &Members,
    controller: &Controller,
    config: &BrokerConfig,
    cluster_id: &str,
) -> Result<(), ChangeError<Refusal>> {
    // `coordination` has no other members, and its first election may take long.
    let GroupStatus { voters, learners, .. } = members.groups[0].status();
    let founders = voters.union(&learners).filter(|_| controller.image().cluster_id().is_none());
    let ask_twice = async |node| match ask_one(members, node).await {
        silent if silent.said.is_none() => ask_one(members, node).await,
        answered => answered,
    };
    let founders = join_all(founders.map(|node| ask_twice(*node))).await;
    // A silent founder must run this release when it comes.
    let known = founders.iter().filter_map(|it| Some(it.said.as_ref()?.newest));
    let level = known.fold(Level::NEWEST, Level::min).max(Level::FLOOR);
    let me = broker(members.groups[0].node_id());
    let format = |image: &Image| {
        let mut decision = features::format(image, cluster_id, level);
        if !decision.records.is_empty() {
            decision.records.extend(registry::open_ports(&decision.preview(image)).records);
            let silent = founders.iter().filter(|it| it.said.is_none());
            decision.records.extend(silent.map(|it| founding::set_awaited(it.id, true)));
        }
        decision.records.extend(image.awaits(me).then(|| founding::set_awaited(me, false)));
        Ok(decision)
    };
    controller.change(format).await?;
    // This node may have joined an old cluster, or an earlier release may have formatted this one first.
    reach_floor(members, controller, config).await
}

/// Raises the cluster to [`Level::FLOOR`] if it is below. The node must have caught up with the metadata.
pub async fn reach_floor(
    members: &Members,
    controller: &Controller,
    config: &BrokerConfig,
) -> Result<(), ChangeError<Refusal>> {
    let before = controller.image();
    if before.level() >= Level::FLOOR || before.cluster_id().is_none() {
        return Ok(());
    }
    let (asked, is_manual) = (ask(members, &before).await, config.upgrade_finalize() != "auto");
    let raise = |image: &Image| floor::raise(image, &asked, is_manual).map_err(Refusal::BelowFloor);
    // Before the change, whose answer may be lost.
    for acl in raise(&before).map_err(ChangeError::Refused)?.answer {
        warn!(
            principal = acl.principal.as_str(),
            host = %acl.host,
            permission = ?acl.permission,
            operation = ?acl.operation,
            resource = ?acl.resource,
            "ACL removed with the raise of the level: its range of addresses matched no client; add it again with `kafka-acls --add` to put it in force"
        );
    }
    controller.change(raise).await?;
    info!(from = %before.level(), to = %Level::FLOOR, event = "quorum", "level raised to the floor");
    Ok(())
}

/// Keeps `identity` up to date, by which calls from nodes that do not know the cluster's level are refused.
pub async fn guard(committed: Committed, identity: Identity) {
    let mut changes = committed.changes();
    loop {
        changes.borrow_and_update();
        identity.write_at(committed.image().level());
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Raises the level while this node is the controller, unless `milena.upgrade.finalize` is `manual`. Each node tells how
/// long its process has run, so no timer has to survive a change of the controller.
pub async fn raise_when_due(
    members: Members,
    committed: Committed,
    controller: Controller,
    settings: Arc<Settings>,
) {
    let mut changes = committed.changes();
    loop {
        // An idle node does nothing.
        if committed.image().level() >= Level::NEWEST {
            if changes.changed().await.is_err() {
                return;
            }
            continue;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
        let after = Duration::from_millis(settings.broker().upgrade_finalize_after_ms().max(0) as u64);
        let leads = members.groups[0].leader().borrow().is_self;
        if !leads || settings.broker().upgrade_finalize() != "auto" || own().up_for < after {
            continue;
        }
        raise(&members, &controller, after).await;
    }
}

/// Raises the level if every node knows the next one and has run for `after`.
async fn raise(members: &Members, controller: &Controller, after: Duration) {
    let image = controller.image();
    let asked = ask(members, &image).await;
    let Some(level) = upgrade::due(&image, &asked, after) else { return };
    let update = [FeatureUpdate { name: FEATURE.to_owned(), level: level.0, upgrade: UpgradeType::Upgrade }];
    let node = BrokerId(members.groups[0].node_id().0 as i32);
    match controller.change(|image| features::update(image, node, &update, &asked, false)).await {
        Ok(_) => info!(%level, "every node knows the next level; the cluster writes at it from now on"),
        Err(error) => warn!(%level, %error, "the cluster's level was not raised"),
    }
}
