//! Holds the start of a node until its cluster has reached [`Level::FLOOR`]. [`milena_metadata::decide::floor`] decides.

use std::time::Duration;

use milena_cluster::ChangeError;
use milena_config::BrokerConfig;
use milena_controller::levels;
use milena_levels::Level;
use milena_monitoring::http::Startup;
use milena_replica_manager::data_dirs::DataDirs;
use tokio::time::Instant;
use tracing::warn;

use crate::node::joined::Joined;
use crate::node::start::StartError;

/// Interval between the log lines of a node that waits.
const LOG_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Waits for a majority of the voters as long as it takes. A node without metadata reaches the floor when it registers.
pub(crate) async fn reach(
    joined: &Joined,
    config: &BrokerConfig,
    startup: &Startup,
) -> Result<(), StartError> {
    let Joined { quorum, controller, members, .. } = joined;
    while !quorum.is_new && controller.image().level() < Level::FLOOR {
        let voters = quorum.cluster.status().voters;
        let voters = Vec::from_iter(voters.iter().map(ToString::to_string)).join(", ");
        let waiting = format!("waiting for a majority of the voters {voters} to check the cluster's level");
        startup.enter(waiting.clone());
        let attempt = async {
            controller.catch_up(Instant::now() + LOG_INTERVAL).await.map_err(ChangeError::Unknown)?;
            levels::reach_floor(members, controller, config).await
        };
        let attempt = tokio::select! {
            attempt = attempt => attempt,
            reason = quorum.cluster.stopped() => return Err(StartError::Registration(reason)),
        };
        match attempt {
            Ok(()) => break,
            Err(ChangeError::Refused(refusal)) => return Err(StartError::BelowFloor(refusal)),
            Err(reason) => warn!(%reason, "{waiting}"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    Ok(())
}

/// Data directories in which no log was opened yet. If the start ends meanwhile, they keep the mark of a clean shutdown.
pub(crate) struct Untouched<'a>(&'a DataDirs);

impl<'a> Untouched<'a> {
    pub(crate) fn new(dirs: &'a DataDirs) -> Self {
        Self(dirs)
    }

    pub(crate) fn begin_use(self) {
        std::mem::forget(self);
    }
}

impl Drop for Untouched<'_> {
    fn drop(&mut self) {
        self.0.all().iter().for_each(|dir| dir.undo_opening());
    }
}
