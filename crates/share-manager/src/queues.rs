//! What every broker does for groups with order or delays even while they do not fetch: it keeps their records from
//! retention, and takes over their locks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_group::ShareStart;
use milena_metadata::Resource;
use milena_records::Offset;
use milena_reports::KeptLog;
use milena_server_common::clock;
use milena_share::{QueueRules, SharePartitionId};
use milena_wire::Uuid;
use tokio::time::sleep;

use super::dead_letters::MAX_REPORTED;
use super::partition::now_ms;
use super::{Shares, store};

/// Interval at which the groups' progress is followed.
const INTERVAL: Duration = Duration::from_secs(1);
/// Changes of the metadata within this time are followed together.
const PAUSE: Duration = Duration::from_millis(100);
/// How long records stay after their group's delays were switched off. They are due then, and a member has to get them.
const GRACE_MS: u64 = 600_000;

/// A share partition with order or delays. This broker may get a replica of it at any time.
struct Queue {
    id: SharePartitionId,
    /// A partition that was added after the group got its offsets has none until a member joins.
    start: Option<ShareStart>,
    is_ordered: bool,
    keeps_records: bool,
}

pub(crate) async fn follow(shares: &Shares) {
    let (mut metadata, mut starts) = (shares.cluster.view.indexes(), shares.start_changes());
    loop {
        let has_queues = shares.follow_queues();
        sleep(PAUSE).await;
        tokio::select! {
            _ = metadata.changed() => {}
            _ = starts.changed() => {}
            () = sleep(INTERVAL), if has_queues => {}
        }
    }
}

impl Shares {
    /// Some of the partitions led here that keep records beyond their retention for a group with delays.
    pub fn kept_logs(&self) -> Vec<KeptLog> {
        let kept = self.queues().into_iter().filter_map(|queue| {
            let Queue { id, .. } = &queue;
            let replica = self
                .partitions
                .find(&self.partitions.reference(id.topic_id), id.partition)
                .ok()
                .filter(|it| it.is_leader())?;
            let offset = self.kept_from(&queue)?.max(replica.log_start());
            Some(KeptLog {
                bytes: replica.overdue_bytes(offset, clock::unix_ms())?,
                group: format!("{:.250}", id.group),
                topic: replica.topic.to_string(),
                partition: id.partition,
                offset: offset.0,
            })
        });
        kept.take(MAX_REPORTED).collect()
    }

    /// Returns whether there are any.
    pub(crate) fn follow_queues(&self) -> bool {
        let (queues, mut kept) = (self.queues(), BTreeMap::new());
        for queue in &queues {
            if let Some(offset) = self.kept_from(queue) {
                let lowest = kept.entry((queue.id.topic_id, queue.id.partition)).or_insert(offset);
                *lowest = offset.min(*lowest);
            }
            // The rest of a lock counts from the take-over.
            if queue.is_ordered && self.may_have_locks(&queue.id) {
                let _ = self.partition(&queue.id);
            }
        }
        let awaited = self.awaiting_offsets();
        kept.extend(awaited.iter().map(|it| (*it, Offset::ZERO)));
        self.partitions.keep_from(kept);
        !queues.is_empty() || !awaited.is_empty()
    }

    /// The mirrored partitions, while a group with delays has no start at all. Its offsets come after the first copy.
    fn awaiting_offsets(&self) -> Vec<(Uuid, i32)> {
        let image = self.cluster.view.image();
        let is_awaited = image.resources().any(|it| {
            matches!(it, Resource::Group(group) if self.settings(group).rules.reads_times
                && self.coordinated.groups.read().unwrap().share_topics(group).is_empty())
        });
        let topics = image.topics().take_while(|_| is_awaited);
        let topics = topics.filter(|it| image.mirrors().unpromoted(it.id).is_some());
        topics.flat_map(|topic| topic.iter().map(|(index, _)| (topic.id, index))).collect()
    }

    /// Whether this broker leads, and the stored state has locks or is of an earlier leader.
    pub(crate) fn may_have_locks(&self, id: &SharePartitionId) -> bool {
        let Ok(Some(tenure)) = self.tenure(id) else { return false };
        let states = self.store.states.read().unwrap();
        states.get(id).filter(|it| it.state_epoch == tenure.start.state_epoch).is_some_and(|it| {
            it.leader_epoch < tenure.leader_epoch || it.locks().is_some_and(|it| !it.ranges.is_empty())
        })
    }

    /// A node whose state is behind, or has none yet, keeps more.
    fn kept_from(&self, Queue { id, start, keeps_records, .. }: &Queue) -> Option<Offset> {
        let stored = || store::window(&self.store.states.read().unwrap(), id, (*start)?);
        keeps_records.then(|| Offset(stored().map_or(0, |it| it.0.kept_from())))
    }

    fn queues(&self) -> Vec<Queue> {
        let (image, mut queues) = (self.cluster.view.image(), Vec::new());
        let mut kept_until = self.kept_until_ms.lock().unwrap();
        kept_until.retain(|_, until_ms| now_ms() < *until_ms);
        let configured = image.resources().filter(|it| matches!(it, Resource::Group(_)));
        let names = configured.map(|it| it.name().to_owned()).chain(kept_until.keys().cloned());
        for group in &BTreeSet::from_iter(names) {
            let QueueRules { is_ordered, reads_times, .. } = self.settings(group).rules;
            kept_until.extend(reads_times.then(|| (group.clone(), now_ms() + GRACE_MS)));
            let keeps_records = kept_until.contains_key(group);
            let groups = self.coordinated.groups.read().unwrap();
            let topics = groups.share_topics(group).into_iter().filter(|_| is_ordered || keeps_records);
            for topic in topics {
                let topic_id = Uuid(topic.0);
                // A restore stores the offsets before it creates their topic.
                let partitions = match image.stored_topic(topic_id) {
                    Some(it) => it.partitions.len() as i32,
                    None => groups.partitions_with_share_offsets(group, topic),
                };
                queues.extend((0..partitions).map(|partition| Queue {
                    id: SharePartitionId { group: group.as_str().into(), topic_id, partition },
                    start: groups.share_start(group, topic, partition),
                    is_ordered,
                    keeps_records,
                }));
            }
        }
        queues
    }
}
