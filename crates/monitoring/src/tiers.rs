//! Answers the requests about tiered storage.

use milena_cluster::Explained;
use milena_reports::tier_loss::TierLossRequest;
use milena_reports::tiers::{RestoreOptions, TierReport, TierRequest};
use milena_requests::api::context::Context;
use milena_server_common::audit::Line;
use milena_wire::ErrorCode;

use crate::monitor::BrokerMonitor;

const NO_STORE: &str = "milena.tier.store is not set on this broker";

/// The answer as JSON.
pub(crate) async fn answer(
    monitor: &BrokerMonitor,
    context: &Context,
    request: TierRequest,
) -> Result<Vec<u8>, Explained> {
    let audited = context.actor().begin(audit_line(monitor, &request));
    let refused = |why: String| Explained::new(ErrorCode::InvalidRequest, why);
    let manager = || monitor.tiers.as_ref().ok_or_else(|| refused(NO_STORE.to_owned()));
    let answer = match request {
        TierRequest::RestoreWith(options) => {
            serde_json::to_vec(&manager()?.restore(&options, &mut Vec::new()).await?)
        }
        TierRequest::Status => serde_json::to_vec(&report(monitor)),
        TierRequest::TakeOver { is_confirmed } => {
            serde_json::to_vec(&manager()?.take_over(is_confirmed).await.map_err(refused)?)
        }
        TierRequest::Repair(keys) => serde_json::to_vec(&manager()?.repair(&keys).await.map_err(refused)?),
        TierRequest::Adopt { is_confirmed, accepts_loss } => {
            serde_json::to_vec(&manager()?.adopt(is_confirmed, accepts_loss).await.map_err(refused)?)
        }
        TierRequest::RestoreTopic { name, new_name } => {
            serde_json::to_vec(&manager()?.restore_topic(&name, &new_name).await.map_err(refused)?)
        }
        TierRequest::RestoreCluster { from, dry_run } => serde_json::to_vec(
            &manager()?
                .restore(&RestoreOptions { from, dry_run, ..Default::default() }, &mut Vec::new())
                .await?,
        ),
    };
    audited.end(true);
    Ok(answer.expect("a report has only names as keys"))
}

/// The answer as JSON.
pub(crate) async fn answer_about_loss(
    monitor: &BrokerMonitor,
    context: &Context,
    request: TierLossRequest,
) -> Result<Vec<u8>, String> {
    let manager = monitor.tiers.as_ref().ok_or(NO_STORE)?;
    let answer = match request {
        TierLossRequest::TierCopies => serde_json::to_vec(&manager.copies().await?),
        TierLossRequest::TakeOverEffects => serde_json::to_vec(&manager.take_over_effects().await?),
        TierLossRequest::KeepTierCopies(copies) => {
            let lines = Vec::from_iter(copies.iter().map(|it| {
                let what = format!(
                    "lost records given up: {:?} in {} below offset {}",
                    it.name, it.folder, it.lost.end
                );
                Line::new(what).before(it.lost.start)
            }));
            let audited = context.actor().begin(lines);
            manager.keep_copies(&copies).await?;
            audited.end(true);
            serde_json::to_vec(&())
        }
    };
    Ok(answer.expect("a report has only names as keys"))
}

/// For a request that changes the store. A restore has the lines of its records.
fn audit_line(monitor: &BrokerMonitor, request: &TierRequest) -> Option<Line> {
    let what = match request {
        TierRequest::TakeOver { is_confirmed } => format!("store take-over: yes={is_confirmed}"),
        TierRequest::Adopt { is_confirmed, accepts_loss } => {
            is_confirmed.then(|| format!("earlier store ids adopted: accept-loss={accepts_loss}"))?
        }
        TierRequest::Repair(keys) => format!("store repaired: {keys:?}"),
        TierRequest::Status
        | TierRequest::RestoreWith(_)
        | TierRequest::RestoreTopic { .. }
        | TierRequest::RestoreCluster { .. } => return None,
    };
    let TierReport { store_id, earlier_store_ids, .. } = report(monitor);
    Some(Line::new(what).before(format!("store id {}, earlier {:?}", store_id?, earlier_store_ids.keys())))
}

pub(crate) fn report(monitor: &BrokerMonitor) -> TierReport {
    let without = || milena_tier_manager::without_store(&monitor.services.cluster.view.image());
    monitor.tiers.as_ref().map_or_else(without, |it| it.report())
}
