//! The role of a dedicated controller (`process.roles=controller`): it votes on metadata, and fences brokers and elects
//! partition leaders while it is the active controller. It has no partitions.

use std::sync::Arc;

use milena_cluster::liveness::Liveness;
use milena_cluster::{ChangeError, Cluster, Committed, Explained, raft_leadership};
use milena_controller::{failure_detection, levels};
use milena_metadata::decide::controllers;
use milena_metadata::{BrokerId, DedicatedController, Refusal};
use milena_monitoring::http::ControllerProbe;
use milena_replica_manager::data_dirs::DataDirs;
use milena_server_common::access::Access;
use milena_server_common::settings::Settings;
use milena_server_common::task;
use milena_server_common::view::View;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tracing::warn;

use crate::node::member::{DiskWatches, Member};
use crate::node::registration::{Deadline, RETRY_PAUSE};
use crate::node::services;
use crate::node::start::StartError;

/// Registers the controller and starts its tasks on `control`.
pub(crate) async fn start(member: &mut Member, control: &Handle) -> Result<DiskWatches, StartError> {
    let id = BrokerId(member.meta.node_id);
    let (Some(peering), Some(liveness)) = (&member.peering, member.liveness.clone()) else {
        return Err(StartError::NoPeers { node: id.0 });
    };
    let own = DedicatedController {
        id,
        directory: peering.join_service.directory,
        peer_address: peering.join_service.address.clone(),
    };
    member.startup.enter("registering with the controller");
    tokio::select! {
        registered = register(member, &own) => registered?,
        reason = member.failed() => return Err(StartError::Registration(reason)),
    }
    let data_dir = member.data_dirs.first();
    data_dir.mark_founded().map_err(StartError::data_dir(data_dir.root()))?;
    let committed = member.quorum.committed.clone();
    let (settings, data_dirs) = (Arc::clone(&member.settings), Arc::clone(&member.data_dirs));
    // Not the member's view: heartbeats would announce each of its changes.
    let view = Arc::new(View::new(committed.image()));
    let following = follow_metadata(settings, data_dirs, committed.clone(), Arc::clone(&view), id);
    control.spawn(task::critical_until("metadata applier", &member.shutdown, following));
    let watches = member.watch(control)?;
    serve_tools(member, view, liveness.clone(), control);
    member.startup.end(Arc::new(ControllerProbe {
        members: member.members.clone(),
        committed,
        liveness,
        timeline: Arc::clone(&member.timeline),
        changes: Arc::clone(&member.controller.latency),
        rates: Default::default(),
    }));
    Ok(watches)
}

fn serve_tools(member: &mut Member, view: Arc<View>, liveness: Liveness, control: &Handle) {
    let access = match Access::new(&member.config, Arc::clone(&view)) {
        Ok(access) => Arc::new(access),
        // Nothing else on this node asks the authorizer, so it runs without one.
        Err(error) => {
            warn!(%error, "clients with --bootstrap-controller are refused");
            return member.peering.iter().for_each(|it| it.join_service.security.pass_on_kafka_clients(None));
        }
    };
    let cluster = Cluster { view, ..services::cluster(member, Arc::default()) };
    let reporting =
        failure_detection::report_applied(liveness, Arc::clone(&cluster.everywhere), member.shutdown.clone());
    control.spawn(task::critical("metadata progress of brokers", reporting));
    services::serve_controller_port(member, Arc::new(cluster), access);
}

/// Transfers the Raft leaderships of this controller to other voters.
pub(crate) async fn hand_over(member: &Member) {
    if let Some(liveness) = &member.liveness {
        liveness.leave();
    }
    for group in &member.quorum.groups() {
        if group.leader().borrow().is_self {
            raft_leadership::transfer(group, |_| true).await;
        }
    }
}

/// Gives a new cluster its id and registers this controller. Retries while there is no quorum.
async fn register(member: &Member, own: &DedicatedController) -> Result<(), StartError> {
    let mut deadline = Deadline::new(&member.config, &member.members);
    let mut is_logged = false;
    loop {
        let error = match try_to_register(member, own, deadline.at).await {
            Ok(()) => return Ok(()),
            Err(ChangeError::Refused(refusal)) => return Err(refusal.into()),
            Err(error) if deadline.has_passed() => return Err(Explained::from(error).into()),
            Err(error) => error,
        };
        if !std::mem::replace(&mut is_logged, true) {
            warn!(reason = %error, "not registered yet; trying again");
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn try_to_register(
    member: &Member,
    own: &DedicatedController,
    deadline: Instant,
) -> Result<(), ChangeError<Refusal>> {
    let (controller, cluster_id) = (&member.controller, &member.meta.cluster_id);
    controller.catch_up(deadline).await.map_err(ChangeError::Unknown)?;
    levels::format(&member.members, controller, &member.config, cluster_id).await?;
    controller.change(|image| controllers::register(image, own)).await?;
    Ok(())
}

/// Applies cluster-wide dynamic settings, on which the controller's decisions depend, and notes the cluster's level in the
/// data directory.
async fn follow_metadata(
    settings: Arc<Settings>,
    data_dirs: Arc<DataDirs>,
    committed: Committed,
    view: Arc<View>,
    id: BrokerId,
) {
    let mut changes = committed.changes();
    loop {
        changes.borrow_and_update();
        let image = committed.image();
        settings.apply(&image, id);
        data_dirs.write_at(image.level());
        view.publish(image);
        if changes.changed().await.is_err() {
            return;
        }
    }
}
