//! Closes client connections when clients should use another broker: when the disk of this one has stalled while others
//! lead its partitions, and when it has no contact to any other broker.
//!
//! An isolated broker cannot know whether others lead its partitions by now. Its clients would stay with it: the newest
//! metadata that it can give them names itself as leader, and some clients send requests only to brokers to which they
//! are connected. So it disconnects them from time to time. If the other brokers are down instead, the clients find
//! none and return.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::availability::{BrokerHealth, ConnectionAvailability};
use milena_cluster::liveness::Liveness;
use milena_disk::Stillness;
use milena_peer::liveness::{Cause, PeerState};
use milena_quorum::GroupHandle;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::info;

use crate::network::limits::connection_gate::ConnectionGate;

/// Interval of the checks while a disk stalls or no other broker is alive. The lease ends at about the time at which
/// the others are found silent.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// How long others must report that they miss this broker. After a pause, their old reports arrive first.
const UNREACHED: Duration = Duration::from_secs(1);

/// Opens and closes the gate as long as it is polled. `cluster` is the metadata quorum; a broker that is its only voter
/// is never isolated.
pub async fn send_away(
    liveness: Liveness,
    cluster: GroupHandle,
    mut stillness: watch::Receiver<Stillness>,
    mut given_way: watch::Receiver<bool>,
    gate: Arc<ConnectionGate>,
) {
    let mut peers = liveness.peers();
    let mut availability = ConnectionAvailability::default();
    let mut unreached_since = None;
    loop {
        let disk_stalled = !stillness.borrow_and_update().standstill.is_zero();
        let has_given_way = *given_way.borrow_and_update();
        peers.mark_unchanged();
        // A broker that two others cannot reach gets no metadata, and would send its clients to former leaders.
        let is_unreached =
            liveness.beats().broken_links().iter().filter(|(_, to)| *to == cluster.node_id()).count() > 1;
        unreached_since = unreached_since.or(Some(Instant::now())).filter(|_| is_unreached);
        let cut_off = (is_cut_off(&liveness.beats().own_states())
            || (!liveness.lease().holds() && unreached_since.is_some_and(|it| it.elapsed() > UNREACHED)))
            && cluster.status().voters.iter().ne([&cluster.node_id()]);
        let health =
            BrokerHealth { has_lease: liveness.lease().holds(), disk_stalled, has_given_way, cut_off };
        let connections = gate.close(availability.is_closed(health, Instant::now()));
        if connections > 0 {
            info!(
                connections,
                disk_stalled = disk_stalled || has_given_way,
                cut_off,
                "client connections closed: clients look for other brokers"
            );
        }
        let changed = match disk_stalled || cut_off || is_unreached {
            true => {
                tokio::time::sleep(CHECK_INTERVAL).await;
                Ok(())
            }
            false => tokio::select! {
                changed = stillness.changed() => changed,
                changed = given_way.changed() => changed,
                changed = peers.changed() => changed,
            },
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Whether some peers are silent and none is alive. Peers that are known to be dead say nothing about the network.
fn is_cut_off(states: &[PeerState]) -> bool {
    let is = |state| states.contains(&state);
    is(PeerState::Dead(Cause::Silence)) && !is(PeerState::Alive)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broker_is_cut_off_when_others_are_silent_and_none_is_heard() {
        let (silent, gone) = (PeerState::Dead(Cause::Silence), PeerState::Dead(Cause::Refused));
        for (states, want) in [
            (&[silent, silent][..], true),
            (&[silent, gone], true),
            (&[silent, PeerState::Alive], false),
            (&[gone, gone], false),
            (&[PeerState::Unknown, PeerState::Unknown], false),
            (&[], false),
        ] {
            assert_eq!(is_cut_off(states), want, "{states:?}");
        }
    }
}
