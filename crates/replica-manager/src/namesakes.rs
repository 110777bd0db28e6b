//! What a broker knows about *namesakes*: topics that have the name of a deleted one. A restore moves their records and
//! their clients to the deleted topic.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use milena_host::Instant;
pub use milena_reports::merge::{CLIENT_ID, ClientRole};
use milena_wire::Uuid;

/// For how long an interrupted restore still hides partitions.
const ALIGNED_FOR: Duration = Duration::from_secs(600);

/// The number of partitions that clients see of each namesake during a restore, by its public id.
#[derive(Debug, Default)]
pub struct Alignments(Mutex<BTreeMap<Uuid, (usize, Instant)>>);

impl Alignments {
    /// Sets or renews a number. Returns whether it is new.
    pub fn set(&self, topic: Uuid, partitions: usize) -> bool {
        let mut all = self.0.lock().unwrap();
        all.retain(|_, (_, since)| since.elapsed() < ALIGNED_FOR);
        all.insert(topic, (partitions, Instant::now())).is_none_or(|(before, _)| before != partitions)
    }

    /// The numbers in force.
    pub fn all(&self) -> Vec<(Uuid, usize)> {
        let all = self.0.lock().unwrap();
        all.iter().filter(|(_, it)| it.1.elapsed() < ALIGNED_FOR).map(|(id, it)| (*id, it.0)).collect()
    }
}
