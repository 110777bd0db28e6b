//! Tests of heartbeats over loopback: each node has its own runtime, listener and thread, like a separate process.

use milena_peer::liveness::{
    Cause, Expectations, Incarnation, Lease, Liveness, LogEnd, PeerState, RaftStatus, Wants,
};
use milena_peer::{Addresses, Identity, PeerSecurity, Routes, serve};
use milena_quorum::{GroupId, NodeId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const THREE: NodeId = NodeId(3);

struct Process {
    runtime: Runtime,
    liveness: Liveness,
    raft_status: Arc<Mutex<RaftStatus>>,
}

impl Process {
    fn start(id: NodeId, life: u8, addresses: &Addresses) -> Process {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let identity = Identity::unprotected("a-cluster", id).unwrap();
        let raft_status: Arc<Mutex<RaftStatus>> = Arc::default();
        let asked = raft_status.clone();
        // A long session time-out, so that a busy machine is not taken for a dead one.
        let expect = Expectations { first_session: Duration::from_secs(2), ..Expectations::default() };
        let liveness = Liveness::start(
            identity,
            incarnation(id, life),
            addresses.clone(),
            Lease::none(),
            expect,
            Box::new(move || asked.lock().unwrap().clone()),
        );
        let liveness = liveness.unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        addresses.set(id, listener.local_addr().unwrap().to_string());
        let routes = Routes::default().with(liveness.service(CancellationToken::new()));
        let (security, never) = (PeerSecurity::off(id), CancellationToken::new());
        runtime.spawn(serve(listener.into_std().unwrap(), security, routes, never));
        liveness.watch([ONE, TWO, THREE].into());
        Process { runtime, liveness, raft_status }
    }

    /// Closes its sockets without a shutdown message.
    fn kill(self) {
        drop(self.liveness);
        self.runtime.shutdown_background();
    }

    /// Waits until this node's information about `of` matches.
    fn wait(&self, of: NodeId, what: &str, wanted: impl Fn(&milena_peer::liveness::PeerHealth) -> bool) {
        let mut health = self.liveness.health();
        let seen = health.wait_for(|health| health.get(&of).is_some_and(&wanted));
        let seen = self.runtime.block_on(async { tokio::time::timeout(Duration::from_secs(30), seen).await });
        assert!(seen.is_ok(), "{of}: {what}");
    }
}

fn incarnation(id: NodeId, life: u8) -> Incarnation {
    let mut name = [life; 16];
    name[0] = id.0 as u8;
    Incarnation(name)
}

fn three() -> (Addresses, Process, Process, Process) {
    let addresses = Addresses::default();
    let [one, two, three] = [ONE, TWO, THREE].map(|id| Process::start(id, 1, &addresses));
    for (process, others) in [(&one, [TWO, THREE]), (&two, [ONE, THREE]), (&three, [ONE, TWO])] {
        others.iter().for_each(|of| process.wait(*of, "is heard", |peer| peer.state == PeerState::Alive));
    }
    (addresses, one, two, three)
}

#[test]
fn end_of_a_process_is_noticed_by_all_and_so_is_the_next_one() {
    let (addresses, one, two, three) = three();
    let end = LogEnd { group: GroupId::CLUSTER, term: 4, index: 44 };
    two.raft_status.lock().unwrap().ends = vec![end];
    three.kill();
    for process in [&one, &two] {
        process.wait(THREE, "is dead by evidence", |peer| peer.state.is_evident());
        assert_eq!(process.liveness.death_report(THREE).unwrap().incarnation, Some(incarnation(THREE, 1)));
    }
    // Each learns where the other's log ended.
    one.wait(TWO, "tells what it saw", |peer| {
        peer.sightings.get(&THREE).is_some_and(|report| report.ends == [end])
    });
    // It returns with another port.
    let three = Process::start(THREE, 2, &addresses);
    for process in [&one, &two] {
        process.wait(THREE, "is back", |peer| {
            peer.state == PeerState::Alive && peer.incarnation == Some(incarnation(THREE, 2))
        });
        assert_eq!(process.liveness.death_report(THREE), None);
    }
    [one, two, three].into_iter().for_each(Process::kill);
}

#[test]
fn address_that_refuses_whoever_looks_is_evidence() {
    let addresses = Addresses::default();
    // This listener accepts connections but never answers, so the stream times out after a second.
    let mute = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    addresses.set(TWO, mute.local_addr().unwrap().to_string());
    let one = Process::start(ONE, 1, &addresses);
    let _dialled = mute.accept().unwrap();
    // A port that refuses connections and is reserved for this test.
    let held = tokio::net::TcpSocket::new_v4().unwrap();
    held.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    addresses.set(TWO, held.local_addr().unwrap().to_string());
    one.runtime.block_on(one.liveness.probe(TWO));
    assert_eq!(one.liveness.health().borrow()[&TWO].state, PeerState::Dead(Cause::Refused));
    one.kill();
}

#[test]
fn what_a_broker_says_arrives() {
    let (_, one, two, three) = three();
    one.liveness.update_heartbeat(|body| {
        body.applied = 17;
        body.broker_epoch = 5;
        body.wants = Wants::Unfenced;
    });
    for process in [&two, &three] {
        process.wait(ONE, "said it", |peer| {
            let body = peer.saying;
            (body.applied, body.broker_epoch, body.wants) == (17, 5, Wants::Unfenced)
        });
    }
    [one, two, three].into_iter().for_each(Process::kill);
}

#[test]
fn lease_lasts_while_a_controller_with_a_quorum_grants_it() {
    let (_, one, two, three) = three();
    let holders = || BTreeMap::from([(ONE, incarnation(ONE, 1)), (TWO, incarnation(TWO, 1))]);
    let lease = two.liveness.lease();
    assert!(!lease.holds());
    // A node that does not lead, or that no quorum has followed for long, grants no lease.
    for raft_status in [None, Some((1, Duration::from_secs(60)))] {
        one.raft_status.lock().unwrap().controller = raft_status;
        one.liveness.grant_to(BTreeMap::new());
        one.liveness.grant_to(holders());
        one.liveness.update_heartbeat(|body| body.applied += 1);
        let applied = one.liveness.heartbeat_body().applied;
        two.wait(ONE, "beat", |peer| peer.saying.applied == applied);
        assert!(!lease.holds(), "{raft_status:?}");
    }
    one.raft_status.lock().unwrap().controller = Some((1, Duration::ZERO));
    let holds = |process: &Process| {
        let lease = process.liveness.lease();
        let mut beat = tokio::time::Instant::now();
        process.runtime.block_on(async {
            while !lease.holds() {
                beat += Duration::from_millis(5);
                tokio::time::sleep_until(beat).await;
            }
        });
    };
    holds(&one);
    holds(&two);
    assert!(!three.liveness.lease().holds(), "it is fenced");
    // The lease ends at most a session after the controller's death.
    one.kill();
    two.wait(ONE, "is dead", |peer| peer.state.is_dead());
    let remaining = lease.remaining().unwrap();
    assert!(remaining < Duration::from_secs(2), "{remaining:?}");
    two.runtime.block_on(async { tokio::time::sleep(remaining).await });
    assert!(!lease.holds());
    [two, three].into_iter().for_each(Process::kill);
}

/// A thread that read the state of the peers and called the module again once deadlocked with the thread that was about
/// to publish a change, and the control thread of a broker hung.
#[test]
fn who_looks_at_the_peers_may_ask_for_more_meanwhile() {
    let identity = Identity::unprotected("a-cluster", ONE).unwrap();
    let ask = Box::new(RaftStatus::default);
    let (lease, expect) = (Lease::none(), Expectations::default());
    let liveness =
        Liveness::start(identity, incarnation(ONE, 1), Addresses::default(), lease, expect, ask).unwrap();
    let (done, is_done) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let mut health = liveness.health();
        let looked = health.borrow();
        let telling = liveness.clone();
        let telling = std::thread::spawn(move || telling.watch([ONE, TWO].into()));
        // Time passes for the new peer, whose state cannot be published before the read ends.
        while liveness.silence(TWO).0.is_zero() {
            assert_eq!(liveness.death_report(TWO), None);
        }
        assert!(looked.is_empty());
        drop(looked);
        telling.join().unwrap();
        assert!(health.borrow_and_update().contains_key(&TWO));
        done.send(()).unwrap();
    });
    assert_eq!(is_done.recv_timeout(Duration::from_secs(30)), Ok(()), "they wait for each other");
}
