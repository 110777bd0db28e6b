//! How far the copies have come: on this broker, and in the whole cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::Explained;
use milena_metadata::decide::mirrors::{MirrorRefusal, durability};
use milena_metadata::mirror::{Mirror, MirrorState, MirroredTopic};
use milena_metadata::{BrokerId, Image};
use milena_peer::mirror::ReportProgress;
use milena_quorum::NodeId;
use milena_reports::mirrors::{
    MirrorProgress, MirrorStatus, PartitionProgress, PartitionStatus, Supervision, TopicStatus,
};
use milena_reports::readiness::FIRST_COPY;
use milena_reports::words::listed;
use milena_server_common::clock;
use tokio::runtime::Handle;

use crate::MirrorManager;
use crate::copier::Track;
use crate::failover::reachable_point;
use crate::supervisor::LATE_RECORDS;

/// Longest wait for the report of another broker.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Longest wait for a consistent point, which is missing for a moment in each round.
const POINT_TIMEOUT: Duration = Duration::from_millis(300);

/// The reports of all leaders, by topic name and partition, and of the coordinator.
#[derive(Default)]
pub(crate) struct ClusterProgress {
    pub(crate) partitions: BTreeMap<(String, i32), PartitionProgress>,
    pub(crate) supervision: Option<Supervision>,
}

impl MirrorManager {
    /// What this broker knows about a mirror.
    pub fn progress(&self, mirror: &str) -> MirrorProgress {
        let Some(running) = self.running.lock().unwrap().get(mirror).cloned() else {
            return MirrorProgress::default();
        };
        let (image, now_ms, mut partitions) = (self.image(), clock::unix_ms(), Vec::new());
        for (entry, _) in image.mirrored_topics(mirror) {
            for replica in self.partitions.of_topic(entry.id) {
                let Some(offsets) = replica.leader_offsets() else { continue };
                let of_log = replica.look(|it| PartitionProgress {
                    has_transactions: offsets.is_mirrored && it.has_transactions(),
                    earliest_cut: it.earliest_cut().0,
                    own_start: it.own_start().map(|start| start.0),
                    ..PartitionProgress::default()
                });
                let level_at = replica
                    .look(|it| it.source_position().filter(|_| it.is_level_with_followers()))
                    .flatten();
                let (mut tracks, mut unknown) = (running.tracks.lock().unwrap(), Track::default());
                let Track { lag, error, start, at_point, .. } =
                    tracks.get_mut(&(entry.id, replica.index)).unwrap_or(&mut unknown);
                if offsets.is_mirrored {
                    lag.reach(offsets.high_watermark.0);
                }
                // A leader that has not reached the source's end since its election knows only that the lag is not longer.
                let notes = image.mirrors().partition(entry.id, replica.index);
                let since_ms =
                    notes.complete_ms.is_none().then_some(notes.began_ms.unwrap_or(entry.since_ms));
                let is_copying = entry.state.is_copying();
                partitions.push(PartitionProgress {
                    topic: entry.name.clone(),
                    index: replica.index,
                    leader_epoch: offsets.leader_epoch.0,
                    is_promoted: !offsets.is_mirrored,
                    high_watermark: offsets.high_watermark.0,
                    last_stable_offset: offsets.last_stable_offset.0,
                    source_end: lag.source_end(),
                    is_current: is_copying && error.is_none() && lag.is_current(now_ms),
                    lag_seconds: match is_copying && error.is_none() {
                        true => lag.milliseconds(since_ms, now_ms),
                        false => lag.complete_ms().or(since_ms).map(|time_ms| (now_ms - time_ms).max(0)),
                    }
                    .filter(|_| offsets.is_mirrored)
                    .map(|ms| ms as f64 / 1e3),
                    error: error.clone().filter(|_| is_copying),
                    aborted: offsets
                        .aborted
                        .iter()
                        .map(|it| [it.producer_id.0, it.first_offset.0, it.last_offset.0])
                        .collect(),
                    keeps_deleted: offsets.is_mirrored && start.is_waiting(),
                    is_at_point: level_at.is_some() && level_at == *at_point,
                    ..of_log.unwrap_or_default()
                });
            }
        }
        let supervision = running.observed.lock().unwrap().as_ref().map(|it| it.report(&image));
        MirrorProgress { partitions, supervision, copied_bytes: running.copied_bytes.load(Ordering::Relaxed) }
    }

    /// Answers other brokers. The report is made on `runtime`, because it waits for the locks of partitions.
    pub fn reporter(self: Arc<Self>, runtime: Handle) -> ReportProgress {
        Arc::new(move |mirror| {
            let manager = Arc::clone(&self);
            let report = runtime.spawn(async move { serde_json::to_vec(&manager.progress(&mirror)).ok() });
            Box::pin(async move { report.await.ok().flatten().unwrap_or_default().into() })
        })
    }

    /// The mirror with this name, or all of them, with the progress on all brokers.
    pub async fn status(&self, name: Option<&str>) -> Result<Vec<MirrorStatus>, Explained> {
        let image = self.image();
        if let Some(name) = name.filter(|name| image.mirrors().get(name).is_none()) {
            let refusal = MirrorRefusal::Unknown(name.to_owned());
            return Err(Explained::new(refusal.code(), refusal.to_string()));
        }
        let mut all = Vec::new();
        for mirror in image.mirrors().all().filter(|it| name.is_none_or(|name| it.name == name)) {
            let mut status = self.status_of(&image, mirror).await;
            if status.no_consistent_point.is_some() && image.mirrors().point(&mirror.name).is_none() {
                let mut changes = self.cluster.view.indexes();
                let lacks_point = || self.image().mirrors().point(&mirror.name).is_none();
                let returns = async { while lacks_point() && changes.changed().await.is_ok() {} };
                if tokio::time::timeout(POINT_TIMEOUT, returns).await.is_ok() {
                    status = self.status_of(&self.image(), mirror).await;
                }
            }
            all.push(status);
        }
        Ok(all)
    }

    /// Whether a failover had no obstacle a few seconds ago. `None` on other brokers than the coordinator, and for a
    /// mirror that has ended.
    pub fn is_ready(&self, mirror: &str) -> Option<bool> {
        self.image().mirrors().get(mirror).filter(|it| it.state != MirrorState::Promoted)?;
        let running = self.running.lock().unwrap().get(mirror).cloned()?;
        running.observed.lock().unwrap().as_ref().map(|it| it.is_ready)
    }

    pub(crate) async fn status_of(&self, image: &Image, mirror: &Mirror) -> MirrorStatus {
        mirror_status(image, mirror, self.gather(image, &mirror.name).await)
    }

    /// Asks the leaders and the coordinator. What a former leader says is left out.
    pub(crate) async fn gather(&self, image: &Image, mirror: &str) -> ClusterProgress {
        let leaders =
            image.mirrored_topics(mirror).flat_map(|(_, topic)| topic.iter()).filter_map(|(_, it)| it.leader);
        let brokers: BTreeSet<BrokerId> = leaders.chain(self.cluster.coordinator_id()).collect();
        let asked: Vec<_> = brokers.into_iter().map(|broker| self.progress_of(broker, mirror)).collect();
        let mut all = ClusterProgress::default();
        for report in join_all(asked).await.into_iter().flatten() {
            let is_current = |it: &PartitionProgress| {
                let partition = image.topic(&it.topic).and_then(|topic| topic.partition(it.index));
                partition.is_some_and(|partition| it.leader_epoch >= partition.leader_epoch.0)
            };
            let current = report.partitions.into_iter().filter(is_current);
            all.partitions.extend(current.map(|it| ((it.topic.clone(), it.index), it)));
            all.supervision = all.supervision.or(report.supervision);
        }
        all
    }

    pub(crate) async fn progress_of(&self, broker: BrokerId, mirror: &str) -> Option<MirrorProgress> {
        if broker == self.cluster.broker_id {
            return Some(self.progress(mirror));
        }
        let (peers, node) = (self.cluster.members.peers.as_ref()?, NodeId(broker.0.try_into().ok()?));
        serde_json::from_slice(&peers.mirror_progress(node, mirror.to_owned(), TIMEOUT).await.ok()?).ok()
    }
}

fn mirror_status(image: &Image, mirror: &Mirror, mut progress: ClusterProgress) -> MirrorStatus {
    let no_consistent_point = reachable_point(image, &mirror.name, &progress).err();
    let in_point = image.mirrors().point(&mirror.name).into_iter().flat_map(|it| it.ends.keys());
    let deleted = listed(in_point.filter_map(|id| Some(&image.deletion(*id)?.name)));
    if let Some((known, names)) = progress.supervision.as_mut().zip(deleted) {
        known.left_out.push(format!(
            "the offsets of groups since the deletion of {names}: if an application was reset, reset it again after a failover"
        ));
    }
    let entries = image.mirrors().topics_of(&mirror.name);
    let mut topics: Vec<_> = entries.map(|entry| topic_status(image, entry, &mut progress)).collect();
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    MirrorStatus {
        name: mirror.name.clone(),
        bootstrap: mirror.bootstrap.clone(),
        source_cluster_id: mirror.source_cluster_id.clone(),
        state: mirror.state.name().to_owned(),
        copies_acls: mirror.copies_acls,
        copied_acls: image.mirrors().copied_acls(&mirror.name).count(),
        is_failing_over: image.mirrors().point(&mirror.name).is_some_and(|it| it.is_chosen),
        no_consistent_point,
        bytes_per_second: mirror.bytes_per_second,
        supervision: progress.supervision,
        topics,
    }
}

fn topic_status(image: &Image, entry: &MirroredTopic, progress: &mut ClusterProgress) -> TopicStatus {
    let MirroredTopic { id, name, mirror, state, since_ms, reason, .. } = entry;
    let status = TopicStatus {
        name: name.clone(),
        source_id: entry.source_id.to_string(),
        since_ms: *since_ms,
        ..TopicStatus::default()
    };
    let Some(topic) = image.topic_by_id(*id) else {
        let remedy = format!("`milena mirror resync {mirror} --topics {name}` copies it again");
        let has_ended = image.mirrors().get(mirror).is_none_or(|it| it.state == MirrorState::Promoted);
        return TopicStatus {
            state: "deleted".to_owned(),
            remedy: if has_ended { String::new() } else { remedy },
            ..status
        };
    };
    let partitions = topic.iter().map(|(index, _)| PartitionStatus {
        index,
        lost: image.mirrors().partition(*id, index).lost.iter().map(|it| [it.start, it.end - 1]).collect(),
        copied_end: image.mirrors().partition(*id, index).source_end,
        consistent_end: image.mirrors().point(mirror).map(|it| it.end(*id, index)),
        progress: progress.partitions.remove(&(name.clone(), index)),
    });
    let partitions: Vec<_> = partitions.collect();
    let remedy = match state {
        MirrorState::Failed(fault) => fault.remedy(mirror, name),
        MirrorState::Promoted => String::new(),
        _ if partitions.iter().all(|it| it.lost.is_empty()) => String::new(),
        _ => format!(
            "`milena mirror resume {mirror} --topics {name} --accept-loss` takes note of the lost records"
        ),
    };
    let is_first_copy = |it: &PartitionStatus| {
        image.mirrors().partition(*id, it.index).complete_ms.is_none()
            && it.progress.as_ref().and_then(PartitionProgress::lag_records) > Some(0)
    };
    let reason = match reason.as_str() {
        "" if *state == MirrorState::Mirroring && partitions.iter().any(is_first_copy) => FIRST_COPY,
        reason => reason,
    };
    let has_late_records = *state == MirrorState::Promoted && reason.starts_with(LATE_RECORDS);
    TopicStatus {
        state: state.name().to_owned(),
        reason: reason.to_owned(),
        remedy,
        has_late_records,
        less_durable: durability::shortfall(entry, topic),
        partitions,
        ..status
    }
}
