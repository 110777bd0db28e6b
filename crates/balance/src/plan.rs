//! The result of a round, and the records that carry it out.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use milena_metadata::decide::Decision;
use milena_metadata::decide::broker_lists::BrokerList;
use milena_metadata::decide::moves::MoveStep;
use milena_metadata::records::PartitionSet;
use milena_metadata::{BrokerId, Image, ListenerFault, MoveCause, Partition, Record, Resource};
use milena_wire::Uuid;

use crate::layout::BrokerSummary;

/// What the balancer does next, and why it does not do more.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Plan {
    /// The steps to take, in order.
    pub moves: Vec<Move>,
    /// Copies that earlier rounds have started.
    pub running: Vec<Move>,
    /// Why causes are not acted on.
    pub waiting: Vec<Wait>,
    /// Partitions that should leave a broker and cannot.
    pub stuck: BTreeMap<(BrokerId, Obstacle), Vec<String>>,
    /// The brokers before the moves.
    pub brokers: Vec<BrokerSummary>,
    /// Brokers that have received their share now.
    pub filled: Vec<BrokerId>,
    /// Brokers whose disks need no more relief.
    pub(crate) relieved: Vec<BrokerId>,
    /// Whether the moves include all that can be done for busy brokers.
    pub(crate) evens_traffic: bool,
}

/// One step in the move of a replica or a leadership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// What happens.
    pub step: MoveStep,
    pub topic: Arc<str>,
    pub topic_id: Uuid,
    /// Number of the partition.
    pub index: i32,
    /// The broker that gives.
    pub from: BrokerId,
    /// The broker that receives.
    pub to: BrokerId,
    /// Bytes left to copy.
    pub bytes: u64,
    /// The kind of reason.
    pub cause: MoveCause,
    /// The reason with its figures, for people.
    pub why: String,
}

/// Why the balancer does not act on a cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wait {
    Down { broker: BrokerId, left_ms: i64 },
    Full { broker: BrokerId, left_ms: i64 },
    DiskFills { broker: BrokerId, left_ms: i64 },
    Outage { down: usize, brokers: usize },
    Settling { left_ms: i64 },
    NoSample(BrokerId),
    Unhealthy(String),
    Reassignment(String),
    NoRelief(BrokerId),
    TooFullToFill(BrokerId),
    Listener(ListenerFault),
    Busy { broker: BrokerId, left_ms: i64 },
}

/// Why a replica cannot leave a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    NoLeader,
    NoBroker,
    Listener,
    NoSpace,
    Reassignment,
    MinimumAboveReplicas,
}

impl Plan {
    /// The records for `image`, and the moves that they make. The plan was made on `planned_on`: a partition that has
    /// changed since then is left to the next round, and so is everything if brokers or settings have changed.
    pub fn decide(&self, planned_on: &Image, image: &Image) -> Decision<Option<Vec<Move>>> {
        let settings = |image: &Image| image.overrides(&Resource::ALL_BROKERS);
        if !planned_on.brokers().eq(image.brokers()) || settings(planned_on) != settings(image) {
            return Decision::unchanged(None);
        }
        let mut changed: BTreeMap<(Uuid, i32), Partition> = BTreeMap::new();
        let mut made = Vec::new();
        for next in &self.moves {
            let key @ (topic, index) = (next.topic_id, next.index);
            let same = image
                .stored_partition(topic, index)
                .filter(|it| planned_on.stored_partition(topic, index) == Some(it));
            let Some(before) = changed.get(&key).or(same.map(|it| &**it)) else { continue };
            if let Some(after) = next.step.take(image, before, (next.from, next.to), next.cause) {
                changed.insert(key, after);
                made.push(next.clone());
            }
        }
        let set = |((topic, index), partition)| PartitionSet { topic, index, partition }.into();
        let mut records: Vec<Record> = changed.into_iter().map(set).collect();
        // A dead broker that returns gets its share back.
        let replaced = made.iter().filter(|it| (it.step, it.cause) == (MoveStep::Replica, MoveCause::Dead));
        let dead: Vec<BrokerId> =
            replaced.map(|it| it.from).filter(|id| image.broker(*id).is_some()).collect();
        records.extend(BrokerList::Fill.change(image, &dead, &self.filled));
        Decision { records, answer: Some(made) }
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |ms: &i64| ms.unsigned_abs().div_ceil(1000);
        match self {
            Self::Down { broker, left_ms } => {
                write!(f, "broker {broker} is down; it counts as dead in {} s", seconds(left_ms))
            }
            Self::Full { broker, left_ms } => write!(
                f,
                "broker {broker} is fenced while its disk is full; all its replicas move in {} s if that lasts",
                seconds(left_ms)
            ),
            Self::DiskFills { broker, left_ms } => write!(
                f,
                "the disk of broker {broker} is filling up; it is relieved in {} s if that lasts",
                seconds(left_ms)
            ),
            Self::Outage { down, brokers } => write!(
                f,
                "{down} of {brokers} brokers are down; only partitions with one in-sync replica or too few are repaired"
            ),
            Self::Settling { left_ms } => {
                write!(
                    f,
                    "a broker or the controller has changed; load is evened out in {} s",
                    seconds(left_ms)
                )
            }
            Self::NoSample(broker) => write!(f, "broker {broker} has not reported its load"),
            Self::Unhealthy(partition) => write!(f, "{partition} is offline or under-replicated"),
            Self::Reassignment(partition) => write!(f, "a client is reassigning {partition}"),
            Self::NoRelief(broker) => write!(
                f,
                "the disk of broker {broker} is filling up and no replica can move; add a broker or shorten retention"
            ),
            Self::Listener(fault) => write!(f, "{fault}; it gets its share when that is corrected"),
            Self::TooFullToFill(broker) => {
                write!(f, "broker {broker} has too little free space to take its share")
            }
            Self::Busy { broker, left_ms } => {
                write!(
                    f,
                    "broker {broker} leads much traffic; leaderships move in {} s if that lasts",
                    seconds(left_ms)
                )
            }
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoLeader => "there is no leader to copy from",
            Self::NoBroker => "no other broker can take a replica; add a broker",
            Self::NoSpace => "no other broker has enough free space",
            Self::Reassignment => "a client's reassignment is under way",
            Self::Listener => {
                "the brokers that could take a replica lack a listener or share an address; milena doctor names them"
            }
            Self::MinimumAboveReplicas => "min.insync.replicas is above the number of replicas; lower it",
        })
    }
}
