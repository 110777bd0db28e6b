//! Decides which brokers are fenced and unfenced, from metadata and heartbeats. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_config::BrokerConfig;
use milena_metadata::{Broker, BrokerEpoch, BrokerId, Image};
use milena_peer::liveness::{Cause, Incarnation, PeerHealth, PeerState, Wants};

/// How long a disk may finish no write before its broker is fenced (`milena.disk.stall.timeout.ms`).
pub fn disk_stall_limit(config: &BrokerConfig) -> Duration {
    Duration::from_millis(config.disk_stall_timeout_ms().max(0) as u64)
}

/// How long the registered process of a broker may be silent while another process, or none, answers under its id. A
/// process answers its peers before it registers, so this only has to cover the time to connect to it.
const CONTACT_TIME: Duration = Duration::from_secs(1);

/// A decision about a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Fence(BrokerId, FenceReason),
    Unfence(BrokerId, BrokerEpoch),
    /// It leaves the ISRs that can do without it, because its disk has stalled. It is not fenced.
    Relieve(BrokerId),
}

/// Why a broker is fenced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FenceReason {
    /// Its process is dead.
    Dead(Cause),
    /// Another process answers in place of the registered one.
    Replaced,
    /// Its disk has finished no write for this many milliseconds.
    Stalled(u32),
    Full,
    /// Its followers cannot reach it.
    Unreached,
    /// Its metadata log stands still.
    NoMetadata,
}

impl std::fmt::Display for FenceReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Dead(cause) => cause.fmt(f),
            Self::Replaced => f.write_str("no heartbeat from the registered process"),
            Self::Unreached => f.write_str("the other replicas of its partitions cannot reach it"),
            Self::NoMetadata => f.write_str("it gets no metadata"),
            Self::Full => f.write_str("its disk is full"),
            Self::Stalled(ms) => write!(f, "its disk has finished no write for {ms} ms"),
        }
    }
}

/// State of a controller's term.
#[derive(Debug)]
pub(crate) struct Fencing {
    /// Longest time for which a broker's disk may finish no write.
    disk_stall_limit: Duration,
    /// When the current registration of each broker was first seen.
    registered: BTreeMap<BrokerId, (BrokerEpoch, Duration)>,
    /// Metadata index at which each broker was first seen as fenced. It must have applied that index before it is
    /// unfenced; otherwise it would continue as if it had not been fenced.
    fenced_at: BTreeMap<BrokerId, u64>,
    /// Full brokers that a tiered partition needs.
    needed: BTreeSet<BrokerId>,
}

impl Fencing {
    pub(crate) fn new(disk_stall_limit: Duration) -> Self {
        Self {
            disk_stall_limit,
            registered: BTreeMap::new(),
            fenced_at: BTreeMap::new(),
            needed: BTreeSet::new(),
        }
    }

    /// The decisions at time `now` of a monotonic clock. `health` has every broker, including this one, except those
    /// without any contact so far.
    pub(crate) fn actions(
        &mut self,
        image: &Image,
        health: &BTreeMap<BrokerId, PeerHealth>,
        now: Duration,
    ) -> Vec<Action> {
        self.registered.retain(|id, _| image.broker(*id).is_some());
        self.fenced_at.retain(|id, _| image.broker(*id).is_some_and(|broker| broker.fenced));
        let mut actions = Vec::new();
        self.needed = crate::full_disks::needed(image, health);
        let may_fence_for_disk = self.others_can_take_over(image, health);
        for broker in image.brokers() {
            let known = self.registered.entry(broker.id).or_insert((broker.epoch, now));
            if known.0 != broker.epoch {
                *known = (broker.epoch, now);
                self.fenced_at.remove(&broker.id);
            }
            let age = now.saturating_sub(known.1);
            if broker.fenced {
                self.fenced_at.entry(broker.id).or_insert(image.index());
            }
            let Some(peer) = health.get(&broker.id) else { continue };
            if !broker.fenced {
                let disk =
                    || self.disk_fault(broker.id, peer).filter(|_| may_fence_for_disk && lives(broker, peer));
                let why = fence_reason(broker, peer, age).or_else(disk);
                actions.extend(why.map(|why| Action::Fence(broker.id, why)));
            } else if self.is_back(broker, peer) {
                actions.push(Action::Unfence(broker.id, broker.epoch));
            }
        }
        actions
    }

    /// Interval between checks without changes.
    pub(crate) fn recheck() -> Duration {
        CONTACT_TIME
    }

    /// Why to fence a broker whose process is alive: its disk accepts no writes.
    fn disk_fault(&self, id: BrokerId, peer: &PeerHealth) -> Option<FenceReason> {
        let stalled = Duration::from_millis(peer.saying.disk_still_ms.into());
        match peer.saying.disk_full && !self.needed.contains(&id) {
            true => Some(FenceReason::Full),
            false => {
                (stalled >= self.disk_stall_limit).then_some(FenceReason::Stalled(peer.saying.disk_still_ms))
            }
        }
    }

    /// Whether at least as many disks work as do not. If all brokers share one disk or hypervisor, fencing them in turn
    /// would only make things worse.
    fn others_can_take_over(&self, image: &Image, health: &BTreeMap<BrokerId, PeerHealth>) -> bool {
        let counted = image.live_brokers().filter(|broker| !self.needed.contains(&broker.id));
        let (faulty, sound): (Vec<_>, Vec<_>) = counted
            .filter_map(|broker| health.get_key_value(&broker.id))
            .filter(|(_, peer)| peer.state == PeerState::Alive)
            .partition(|(id, peer)| self.disk_fault(**id, peer).is_some());
        sound.len() >= faulty.len()
    }

    fn is_back(&self, broker: &Broker, peer: &PeerHealth) -> bool {
        lives(broker, peer)
            && !broker.in_controlled_shutdown
            && peer.saying.broker_epoch == broker.epoch.0
            && peer.saying.wants == Wants::Unfenced
            && self.disk_fault(broker.id, peer).is_none()
            && self.fenced_at.get(&broker.id).is_some_and(|index| peer.saying.applied >= *index)
    }
}

fn is_registered(broker: &Broker, peer: &PeerHealth) -> bool {
    peer.incarnation == Some(Incarnation(broker.incarnation.0))
}

fn fence_reason(broker: &Broker, peer: &PeerHealth, age: Duration) -> Option<FenceReason> {
    match peer.state {
        _ if peer.may_have_lease => None,
        // A process that was never reached is unidentified, but no other process runs at its address either.
        PeerState::Dead(cause) if is_registered(broker, peer) => Some(FenceReason::Dead(cause)),
        PeerState::Dead(cause) if age > CONTACT_TIME => Some(FenceReason::Dead(cause)),
        PeerState::Alive if !is_registered(broker, peer) && age > CONTACT_TIME => Some(FenceReason::Replaced),
        PeerState::Dead(_) | PeerState::Alive | PeerState::Unknown => None,
    }
}

/// Whether the registered process is alive.
fn lives(broker: &Broker, peer: &PeerHealth) -> bool {
    peer.state == PeerState::Alive && is_registered(broker, peer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use milena_metadata::Record;
    use milena_peer::liveness::HeartbeatBody;
    use milena_wire::Uuid;

    const LIMIT: Duration = Duration::from_secs(20);
    const ME: BrokerId = BrokerId(1);
    const OTHER: BrokerId = BrokerId(2);
    /// Metadata index of the registration, which is also the broker epoch.
    const EPOCH: BrokerEpoch = BrokerEpoch(7);

    fn image(fenced: bool, in_controlled_shutdown: bool) -> Image {
        let broker = Broker {
            id: OTHER,
            epoch: EPOCH,
            incarnation: Uuid([2; 16]),
            endpoints: Vec::new(),
            rack: None,
            fenced,
            in_controlled_shutdown,
            log_dirs: Vec::new(),
            peer_address: String::new(),
            broker_only: false,
        };
        Image::default().with(7, &[Record::BrokerRegistered(broker)])
    }

    fn peer(incarnation: u8, state: PeerState, wants: Wants, applied: u64) -> BTreeMap<BrokerId, PeerHealth> {
        let saying = HeartbeatBody { broker_epoch: EPOCH.0, applied, wants, ..HeartbeatBody::default() };
        let incarnation = (incarnation > 0).then_some(Incarnation([incarnation; 16]));
        BTreeMap::from([(OTHER, PeerHealth { incarnation, saying, state, ..PeerHealth::default() })])
    }

    const REFUSED: PeerState = PeerState::Dead(Cause::Refused);
    const FENCE: Action = Action::Fence(OTHER, FenceReason::Dead(Cause::Refused));

    #[test]
    fn dead_process_is_fenced_at_once_and_another_one_after_a_second() {
        let second = Duration::from_millis(1001);
        for (incarnation, state, at_once, later) in [
            (2, REFUSED, vec![FENCE], vec![FENCE]),
            // An earlier process was dead: the registered one may not have been contacted yet.
            (1, REFUSED, vec![], vec![FENCE]),
            (0, REFUSED, vec![], vec![FENCE]),
            (2, PeerState::Alive, vec![], vec![]),
            (1, PeerState::Alive, vec![], vec![Action::Fence(OTHER, FenceReason::Replaced)]),
            (0, PeerState::Unknown, vec![], vec![]),
        ] {
            let mut fencing = Fencing::new(LIMIT);
            let health = peer(incarnation, state, Wants::Unfenced, 0);
            let image = image(false, false);
            assert_eq!(fencing.actions(&image, &health, Duration::ZERO), at_once, "{health:?}");
            assert_eq!(fencing.actions(&image, &health, second), later, "{health:?}");
        }
        assert_eq!(Fencing::new(LIMIT).actions(&image(false, false), &BTreeMap::new(), second), vec![]);
        assert_ne!(ME, OTHER);
    }

    #[test]
    fn silent_broker_is_not_fenced_while_it_may_have_a_lease_of_the_previous_controller() {
        let mut health = peer(2, PeerState::Dead(Cause::Silence), Wants::Unfenced, 0);
        for (may_have_lease, want) in
            [(true, vec![]), (false, vec![Action::Fence(OTHER, FenceReason::Dead(Cause::Silence))])]
        {
            health.get_mut(&OTHER).unwrap().may_have_lease = may_have_lease;
            assert_eq!(Fencing::new(LIMIT).actions(&image(false, false), &health, Duration::ZERO), want);
        }
    }

    #[test]
    fn fenced_broker_is_unfenced_once_it_knows_that_it_was_fenced() {
        let back = vec![Action::Unfence(OTHER, EPOCH)];
        for (health, leaving, want) in [
            (peer(2, PeerState::Alive, Wants::Unfenced, 7), false, back.clone()),
            // It has not applied the metadata in which it is fenced.
            (peer(2, PeerState::Alive, Wants::Unfenced, 6), false, vec![]),
            (peer(2, PeerState::Alive, Wants::Fenced, 7), false, vec![]),
            (peer(2, PeerState::Alive, Wants::Shutdown, 7), false, vec![]),
            (peer(2, PeerState::Alive, Wants::Unfenced, 7), true, vec![]),
            (peer(1, PeerState::Alive, Wants::Unfenced, 7), false, vec![]),
            (peer(2, REFUSED, Wants::Unfenced, 7), false, vec![]),
        ] {
            // The index of an image is that of the last command that changed it.
            let image = image(true, leaving);
            let mut fencing = Fencing::new(LIMIT);
            fencing.fenced_at.insert(OTHER, 7);
            fencing.registered.insert(OTHER, (EPOCH, Duration::ZERO));
            assert_eq!(fencing.actions(&image, &health, Duration::ZERO), want, "{health:?}");
        }
    }

    /// The decisions if brokers 1, 2, .. report that their disks have finished no write for this long.
    fn fenced_for(still: &[u32]) -> Vec<Action> {
        let (mut all, mut health) = (Image::default(), BTreeMap::new());
        for (at, disk_still_ms) in still.iter().enumerate() {
            let id = BrokerId(at as i32 + 1);
            let mut one = image(false, false).broker(OTHER).map(|one| Broker::clone(one)).unwrap();
            (one.id, one.epoch) = (id, BrokerEpoch(7 + at as i64));
            all = all.with(7 + at as u64, &[Record::BrokerRegistered(one)]);
            let mut peer = peer(2, PeerState::Alive, Wants::Unfenced, 7).remove(&OTHER).unwrap();
            peer.saying.disk_still_ms = *disk_still_ms;
            health.insert(id, peer);
        }
        Fencing::new(LIMIT).actions(&all, &health, Duration::ZERO)
    }

    #[test]
    fn broker_whose_disk_has_stalled_is_fenced_if_others_work() {
        let fence = |id, ms| Action::Fence(BrokerId(id), FenceReason::Stalled(ms));
        for (still, want) in [
            (vec![0, 20_000, 0], vec![fence(2, 20_000)]),
            (vec![0, 19_000, 0], vec![]),
            (vec![300, 20_000, 0], vec![fence(2, 20_000)]),
            (vec![0, 30_000], vec![fence(2, 30_000)]),
            // Other brokers are no better.
            (vec![25_000, 20_000, 0], vec![]),
            (vec![20_000, 20_000, 20_000], vec![]),
            (vec![0, 20_000, 0, 21_000, 0], vec![fence(2, 20_000), fence(4, 21_000)]),
            (vec![30_000], vec![]),
        ] {
            assert_eq!(fenced_for(&still), want, "{still:?}");
        }
    }

    #[test]
    fn broker_whose_disk_is_full_is_fenced_until_it_has_space() {
        let mut health = peer(2, PeerState::Alive, Wants::Unfenced, 7);
        health.insert(ME, health[&OTHER].clone());
        health.get_mut(&OTHER).unwrap().saying.disk_full = true;
        let mut both = image(false, false);
        let mut me = both.broker(OTHER).map(|one| Broker::clone(one)).unwrap();
        me.id = ME;
        both = both.with(8, &[Record::BrokerRegistered(me)]);
        let mut fencing = Fencing::new(LIMIT);
        let fence = vec![Action::Fence(OTHER, FenceReason::Full)];
        assert_eq!(fencing.actions(&both, &health, Duration::ZERO), fence);
        fencing.fenced_at.insert(OTHER, 7);
        assert_eq!(fencing.actions(&image(true, false), &health, Duration::ZERO), vec![]);
        health.get_mut(&OTHER).unwrap().saying.disk_full = false;
        let back = vec![Action::Unfence(OTHER, EPOCH)];
        assert_eq!(fencing.actions(&image(true, false), &health, Duration::ZERO), back);
    }

    #[test]
    fn broker_stays_fenced_until_its_disk_works_again() {
        let mut health = peer(2, PeerState::Alive, Wants::Unfenced, 7);
        for (disk_still_ms, want) in [(20_000, vec![]), (0, vec![Action::Unfence(OTHER, EPOCH)])] {
            health.get_mut(&OTHER).unwrap().saying.disk_still_ms = disk_still_ms;
            let mut fencing = Fencing::new(LIMIT);
            fencing.fenced_at.insert(OTHER, 7);
            fencing.registered.insert(OTHER, (EPOCH, Duration::ZERO));
            assert_eq!(fencing.actions(&image(true, false), &health, Duration::ZERO), want);
        }
    }

    #[test]
    fn new_registration_need_not_know_of_an_earlier_fencing() {
        let mut fencing = Fencing::new(LIMIT);
        fencing.fenced_at.insert(OTHER, 1_000);
        fencing.registered.insert(OTHER, (BrokerEpoch(3), Duration::ZERO));
        let health = peer(2, PeerState::Alive, Wants::Unfenced, 7);
        assert_eq!(
            fencing.actions(&image(true, false), &health, Duration::ZERO),
            vec![Action::Unfence(OTHER, EPOCH)]
        );
    }
}
