//! Waits until the controller grants this node's stop, and answers such requests while this node is the controller.

use std::sync::Mutex;
use std::time::Duration;

use milena_cluster::Members;
use milena_cluster::liveness::{Liveness, broker};
use milena_cluster::raft_leadership::is_followed;
use milena_controller::stops::Stops;
use milena_host::Instant;
use milena_peer::message::{StopRequest, StopResponse};
use milena_quorum::NodeId;
use tracing::{info, warn};

const REQUEST_INTERVAL: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// A node that no controller has answered for this long serves nobody, and protects nothing by waiting.
const ANSWER_WAIT: Duration = Duration::from_secs(5);
/// Longest wait for a stopped node to return while all others wait. If none does, the whole cluster is being stopped.
const RETURN_WAIT: Duration = Duration::from_secs(20);

/// This node's part in the stops of its cluster.
pub(crate) struct StopGrants {
    members: Members,
    liveness: Liveness,
    stops: Mutex<Stops>,
    began: Instant,
}

impl StopGrants {
    pub(crate) fn new(members: Members, liveness: Liveness) -> Self {
        Self { members, liveness, stops: Mutex::default(), began: Instant::now() }
    }

    /// Notes that a new process of `node` has called.
    pub(crate) fn starting(&self, node: NodeId) {
        if self.liveness.peers().borrow().contains_key(&node) {
            self.stops.lock().unwrap().starting(broker(node), self.began.elapsed());
        }
    }

    /// The answer to `node`, if this node is the controller.
    pub(crate) fn answer(&self, node: NodeId) -> Option<StopResponse> {
        is_followed(&self.members.groups[0]).then(|| self.decide(node))
    }

    fn decide(&self, node: NodeId) -> StopResponse {
        let groups = self.members.formed();
        let voters: Vec<_> =
            groups.iter().map(|it| (it.id(), it.status().voters.into_iter().map(broker).collect())).collect();
        let mut stops = self.stops.lock().unwrap();
        for group in groups {
            stops.lagging(group.id(), self.liveness.lagging_voters(group));
        }
        let (image, health) = (self.members.metadata.image(), self.liveness.all());
        stops.request(broker(node), &image, &voters, &health, self.began.elapsed())
    }

    /// Waits for the grant, at most for `max_wait`, and announces the stop.
    pub(crate) async fn wait(&self, max_wait: Duration) {
        let granted =
            tokio::time::timeout(max_wait, self.request_until_granted(RETURN_WAIT.min(max_wait / 10))).await;
        self.liveness.leave();
        if let Err(reason) = granted.unwrap_or(Err("milena.stop.wait.ms has passed")) {
            warn!(reason, event = "node", "the node stops without a grant");
        }
    }

    async fn request_until_granted(&self, return_wait: Duration) -> Result<(), &'static str> {
        let (mut answered, mut another_went_on) = (Instant::now(), Instant::now());
        let mut logged = String::new();
        loop {
            if let Some(StopResponse { needed_by, all_wait }) = self.request().await {
                if needed_by.is_empty() {
                    return Ok(());
                }
                answered = Instant::now();
                if !all_wait {
                    another_went_on = answered;
                } else if another_went_on.elapsed() >= return_wait {
                    return Err("all nodes were told to stop, and none has returned");
                }
                let needed_by = needed_by.join("; ");
                if needed_by != logged {
                    info!(needed_by, "the stop waits for other nodes; a second signal ends the wait");
                    logged = needed_by;
                }
            } else if answered.elapsed() >= ANSWER_WAIT {
                return Err("no controller answers");
            }
            tokio::time::sleep(REQUEST_INTERVAL).await;
        }
    }

    async fn request(&self) -> Option<StopResponse> {
        let cluster = &self.members.groups[0];
        let (me, leader) = (cluster.node_id(), cluster.leader().borrow().leader?);
        if leader == me {
            return self.answer(me);
        }
        self.members
            .peers
            .as_ref()?
            .request_stop(leader, StopRequest { node: me.0 }, REQUEST_TIMEOUT)
            .await
            .ok()
    }
}
