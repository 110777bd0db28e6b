//! Faults for the application under test, and the report of what it went through.
//!
//! They live in a proxy in front of ordinary brokers, which advertise its ports. `traffic` decides, and `relay` acts.

mod armed;
pub mod chaos;
pub mod fault;
mod ledger;
mod ranges;
mod reads;
mod relay;
pub mod report;
mod traffic;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use milena_admin::failure::{Failure, Outcome};
use milena_admin::{check, transactions};
use milena_client::{Client, ClientOptions, Error, Target};
use milena_wire::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milena_wire::leave_group::{LeaveGroupRequest, MemberIdentity};
use milena_wire::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use milena_wire::{ApiKey, Text};
use tokio::sync::watch;

use crate::access::Access;
use crate::nodes::Place;
use armed::Hit;
use fault::{Fault, Kind};
use report::Report;
pub use traffic::OWN_CLIENT;
use traffic::{Call, Member, Traffic};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The longest time that a request is held while the cluster is asked for a fault.
const CALL_TIME: Duration = Duration::from_secs(5);

const OUTCOME_TIME: Duration = Duration::from_secs(1);

/// The proxies of all brokers.
#[derive(Clone)]
pub struct Faults(Arc<Shared>);

struct Shared {
    traffic: Mutex<Traffic>,
    access: Access,
    began: Instant,
    seed: Option<u64>,
    /// For each node.
    is_up: Vec<watch::Sender<bool>>,
}

impl Faults {
    /// Listens for as long as the current runtime runs.
    pub fn start(places: &[Place], access: Access, seed: Option<u64>) -> Self {
        let is_up = places.iter().map(|_| watch::Sender::new(true)).collect();
        let faults =
            Self(Arc::new(Shared { traffic: Mutex::default(), access, began: Instant::now(), seed, is_up }));
        for (place, is_up) in places.iter().zip(&faults.0.is_up) {
            let [front, node] =
                [place.address(), place.listener()].map(|it| it.parse().expect("it is of loopback"));
            tokio::spawn(relay::serve(faults.clone(), front, node, is_up.subscribe()));
        }
        faults
    }

    /// Tells the proxy of the node with this index whether its process exists.
    pub fn set_up(&self, at: usize, is_up: bool) {
        self.0.is_up[at].send_replace(is_up);
    }

    /// Adds something that was done to a node to the report.
    pub fn note(&self, name: &str, what: &str) {
        let mut traffic = self.traffic();
        traffic.ledger.disturbances += 1;
        traffic.armed.note(name.to_owned(), self.now(), what.to_owned());
    }

    /// Returns the number of the fault.
    pub fn arm(&self, fault: Fault) -> Outcome<usize> {
        self.traffic().armed.arm(fault, self.now())
    }

    /// Waits until a fault has happened, and says what it has done.
    pub async fn happened(&self, id: usize, patience: Duration) -> Outcome<String> {
        let fault = self.traffic().armed.requested(id).map(|it| it.0.clone());
        let fault = fault.ok_or_else(|| Failure::new(format!("no line has armed a fault {id}")))?;
        let what = |it: &Traffic| {
            let happened = it.armed.requested(id)?.1?;
            let is_whole =
                fault.kind != Kind::Redeliver || it.ledger.is_full || it.ledger.repeats > happened.repeats;
            is_whole.then(|| happened.what.clone())
        };
        let _ = tokio::time::timeout(patience, self.until(|it| what(it).is_some())).await;
        what(&self.traffic()).ok_or_else(|| {
            Failure::new(format!("the fault '{fault}' has not happened within {} s", patience.as_secs_f64()))
        })
    }

    /// Ends all faults, and chaos. Returns when the node that chaos has killed is back.
    pub async fn calm(&self) {
        self.traffic().armed.calm();
        self.traffic().pauses.clear();
        self.until(|it| !it.is_node_killed).await;
    }

    /// Waits a moment for the brokers' answers to writes and commits that are under way.
    pub async fn report(&self) -> Report {
        // A client that has just ended may have left requests in its connection.
        tokio::time::sleep(POLL_INTERVAL).await;
        let _ = tokio::time::timeout(OUTCOME_TIME, self.until(|it| it.open_outcomes == 0)).await;
        Report::of(&self.traffic(), self.0.seed)
    }

    /// Completes when chaos wants the command killed.
    pub async fn restart_due(&self) {
        self.until(|it| it.is_restart_due).await;
        self.traffic().is_restart_due = false;
    }

    /// Removes the members of a killed command, which would keep their partitions until their sessions time out.
    pub async fn remove_members(&self) {
        let members = self.traffic().take_members();
        if let Ok(client) = self.client().await {
            for member in members {
                // The member may have left.
                let _ = remove(&client, &member).await;
            }
        }
    }

    async fn carry_out(self, (call, hit, what): (Call, Hit, String)) {
        let done = async {
            match &call {
                Call::Remove(member) => remove(&self.client().await?, member).await,
                Call::Fence(id) => transactions::force_terminate(&self.client().await?, id).await,
            }
        };
        let (done, mut traffic) = (done.await, self.traffic());
        if let Call::Remove(member) = &call {
            traffic.forget_member(member);
        }
        match done {
            Ok(()) => traffic.happen(hit, self.now(), what),
            Err(_) => traffic.armed.take_back(hit),
        }
    }

    async fn client(&self) -> Result<Client, Error> {
        let options = ClientOptions {
            client_id: OWN_CLIENT.to_owned(),
            deadline: CALL_TIME,
            ..crate::cluster::probing_options()
        };
        self.0.access.connect(options).await
    }

    async fn until(&self, holds: impl Fn(&Traffic) -> bool) {
        while !holds(&self.traffic()) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.0.traffic.lock().unwrap()
    }

    fn now(&self) -> Duration {
        self.0.began.elapsed()
    }
}

/// Removes a member from its group with the member's own request to leave. The member sees a session time-out.
async fn remove(client: &Client, member: &Member) -> Result<(), Error> {
    let (to, group_id, member_id) =
        (Target::Group(&member.group), Text::from(&member.group), Text::from(&member.id));
    let code = match member.protocol {
        ApiKey::ConsumerGroupHeartbeat => {
            let request =
                ConsumerGroupHeartbeatRequest { group_id, member_id, member_epoch: -1, ..Default::default() };
            client.send_retrying(to, request, i16::MAX, |it| it.error_code).await?.error_code
        }
        ApiKey::StreamsGroupHeartbeat => {
            let request =
                StreamsGroupHeartbeatRequest { group_id, member_id, member_epoch: -1, ..Default::default() };
            client.send_retrying(to, request, i16::MAX, |it| it.error_code).await?.error_code
        }
        _ => {
            let members = vec![MemberIdentity {
                member_id,
                reason: Some("a fault of `milena dev`".into()),
                ..Default::default()
            }];
            let request = LeaveGroupRequest { group_id, members, ..Default::default() };
            let left = client.send_retrying(to, request, i16::MAX, |it| it.error_code).await?;
            left.members.first().map_or(left.error_code, |it| it.error_code)
        }
    };
    check(|| format!("remove a member of group {}", member.group), code, None)
}
