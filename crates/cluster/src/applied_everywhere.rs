//! Tracks how far each broker has applied the metadata. A change is answered only when every live broker knows it, so that
//! no broker answers with an "unknown topic" error for a new topic.

use std::collections::{BTreeMap, BTreeSet};

use milena_metadata::{BrokerEpoch, BrokerId, Image};
use tokio::sync::watch;

/// The applied index of each broker, from its latest heartbeat.
#[derive(Debug, Default)]
pub struct AppliedEverywhere {
    reported: watch::Sender<Reported>,
}

#[derive(Debug, Default)]
struct Reported {
    applied: BTreeMap<BrokerId, (BrokerEpoch, u64)>,
    stalled: BTreeSet<BrokerId>,
}

impl AppliedEverywhere {
    /// Records that a broker has applied everything up to `index` in this broker epoch.
    pub fn report(&self, id: BrokerId, epoch: BrokerEpoch, index: u64) {
        self.reported.send_if_modified(|reported| {
            let newer = (epoch, index);
            let known = reported.applied.entry(id).or_insert(newer);
            let is_news = *known < newer;
            if is_news {
                *known = newer;
            }
            is_news
        });
    }

    /// Sets the brokers that have given way because of their disks. They accept no client until they have caught up, so
    /// no change waits for them.
    pub fn set_stalled(&self, stalled: BTreeSet<BrokerId>) {
        self.reported.send_if_modified(|reported| {
            std::mem::replace(&mut reported.stalled, stalled) != reported.stalled
        });
    }

    /// Waits until every live broker except `me` has applied `index`, ignoring brokers that are fenced in the meantime.
    /// `image` returns the latest metadata, and `changes` reports newer versions.
    pub async fn wait(
        &self,
        me: BrokerId,
        index: u64,
        image: impl Fn() -> std::sync::Arc<Image>,
        mut changes: watch::Receiver<u64>,
    ) {
        let mut reported = self.reported.subscribe();
        loop {
            changes.borrow_and_update();
            let all = is_everywhere(&reported.borrow_and_update(), &image(), me, index);
            if all {
                return;
            }
            let changed = tokio::select! {
                changed = reported.changed() => changed,
                changed = changes.changed() => changed,
            };
            if changed.is_err() {
                return;
            }
        }
    }
}

/// Whether every live broker has applied `index`. Brokers without any heartbeat so far are ignored.
fn is_everywhere(reported: &Reported, image: &Image, me: BrokerId, index: u64) -> bool {
    let mut awaited =
        image.live_brokers().filter(|broker| broker.id != me && !reported.stalled.contains(&broker.id));
    awaited.all(|broker| match reported.applied.get(&broker.id) {
        Some((epoch, applied)) => *epoch < broker.epoch || *applied >= index,
        None => true,
    })
}
