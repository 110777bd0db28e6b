//! Says what each broker does, from the metadata and the heartbeats by which the controller fences. Pure. The balancer,
//! `cluster health`, the doctor and the console all go by it.

use std::collections::BTreeMap;

use milena_metadata::decide::broker_lists::BrokerList;
use milena_metadata::{Broker, BrokerId, Image};
use milena_peer::liveness::{DiskState, PeerHealth, PeerState, Wants};
use milena_reports::{BrokerCondition, BrokerReport};

/// All registered brokers. `health` is empty on a single node.
pub fn of_all(image: &Image, health: &BTreeMap<BrokerId, PeerHealth>) -> Vec<BrokerReport> {
    let drained = BrokerList::Drain.read(image);
    // A deleted topic needs the broker only while it is offline.
    let holds_replicas = |id| {
        image.stored_topics().any(|topic| {
            let mut held = topic.partitions.iter().filter(|it| it.replicas.contains(&id));
            held.any(|it| it.leader.is_none() || image.deletion(topic.id).is_none())
        })
    };
    let report = |broker: &Broker| BrokerReport {
        id: broker.id.0,
        condition: condition(
            broker.fenced,
            broker.in_controlled_shutdown,
            health.get(&broker.id),
            broker.epoch.0,
        ),
        drained: drained.contains(&broker.id) && !holds_replicas(broker.id),
    };
    image.brokers().map(|broker| report(broker)).collect()
}

fn condition(
    is_fenced: bool,
    in_controlled_shutdown: bool,
    peer: Option<&PeerHealth>,
    epoch: i64,
) -> BrokerCondition {
    let (state, saying) = peer.map(|it| (it.state, it.saying)).unwrap_or_default();
    // The last heartbeat that this node has heard may be of the process before.
    let is_leaving = saying.wants == Wants::Shutdown && saying.broker_epoch >= epoch;
    match state {
        PeerState::Dead(_) if is_leaving || in_controlled_shutdown => BrokerCondition::Stopped,
        PeerState::Dead(_) => BrokerCondition::Down,
        _ if is_leaving || (in_controlled_shutdown && !is_fenced) => BrokerCondition::ShuttingDown,
        // A single node has no heartbeats.
        PeerState::Unknown if is_fenced || peer.is_some() => BrokerCondition::Unknown,
        PeerState::Unknown => BrokerCondition::Up,
        PeerState::Alive if saying.disk == DiskState::Stalled && !saying.disk_full => {
            BrokerCondition::DiskStandsStill
        }
        PeerState::Alive if !is_fenced => BrokerCondition::Up,
        PeerState::Alive if saying.disk_full => BrokerCondition::DiskFull,
        PeerState::Alive if saying.disk_still_ms > 0 => BrokerCondition::DiskStandsStill,
        PeerState::Alive => BrokerCondition::Starting,
    }
}

#[cfg(test)]
mod tests {
    use milena_peer::liveness::{Cause, HeartbeatBody};

    use super::*;

    #[test]
    fn fenced_broker_is_down_only_if_its_process_is() {
        use BrokerCondition::{
            DiskFull, DiskStandsStill, Down, ShuttingDown, Starting, Stopped, Unknown, Up,
        };
        let usual = HeartbeatBody { wants: Wants::Unfenced, ..HeartbeatBody::default() };
        let (full, leaving) =
            (HeartbeatBody { disk_full: true, ..usual }, HeartbeatBody { wants: Wants::Shutdown, ..usual });
        let (alive, dead) = (PeerState::Alive, PeerState::Dead(Cause::Refused));
        for (is_fenced, state, saying, want) in [
            (false, alive, usual, Up),
            (false, alive, HeartbeatBody { disk: DiskState::Stalled, ..usual }, DiskStandsStill),
            (true, alive, full, DiskFull),
            (true, dead, full, Down),
            (true, alive, HeartbeatBody { disk_still_ms: 20_000, ..usual }, DiskStandsStill),
            (true, alive, HeartbeatBody::default(), Starting),
            (false, alive, leaving, ShuttingDown),
            (true, dead, leaving, Stopped),
            // Without a majority of voters no broker is fenced.
            (false, dead, usual, Down),
            (false, PeerState::Unknown, usual, Unknown),
            (true, PeerState::Unknown, HeartbeatBody::default(), Unknown),
        ] {
            let peer = PeerHealth { state, saying, ..PeerHealth::default() };
            assert_eq!(condition(is_fenced, false, Some(&peer), 0), want, "{peer:?}");
        }
        assert_eq!(condition(false, false, None, 0), Up);
        let earlier = PeerHealth { state: dead, saying: leaving, ..PeerHealth::default() };
        assert_eq!(condition(true, false, Some(&earlier), 1), Down);
    }
}
