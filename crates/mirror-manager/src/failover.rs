//! Carries out a failover to the consistent point. The metadata has the choice, so new leaders and a new coordinator go
//! on with it. None of this waits for the source.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::Explained;
use milena_metadata::decide::mirrors::commands::Selection;
use milena_metadata::decide::mirrors::point::{self, Epochs};
use milena_metadata::decide::mirrors::{MirrorRefusal, promotion};
use milena_metadata::mirror::{ConsistentPoint, MirrorState};
use milena_metadata::{Image, Record};
use milena_records::{LeaderEpoch, Offset};
use milena_replica::{CopyPermits, SourceResponse};
use milena_replica_manager::replica::Replica;
use milena_server_common::clock;
use milena_wire::ErrorCode;
use tokio::time::sleep;
use tracing::warn;

use crate::MirrorManager;
use crate::error::MirrorError;
use crate::manager::Running;
use crate::progress::ClusterProgress;

const PAUSE: Duration = Duration::from_millis(100);
/// While the source lives, the point is missing for a moment in each round.
const ATTEMPTS: usize = 10;
const PROTECTION_PAUSE: Duration = Duration::from_secs(1);

impl MirrorManager {
    /// Chooses the point. Copies without transactions need none, and are promoted at once.
    pub(crate) async fn begin_consistent_failover(
        &self,
        mirror: &str,
        records: &mut Vec<Record>,
    ) -> Result<Vec<String>, Explained> {
        let mut attempts = 1..ATTEMPTS;
        loop {
            let image = self.image();
            let found = reachable_point(&image, mirror, &self.gather(&image, mirror).await);
            let decide = |image: &Image| match &found {
                Ok(Some(it)) => point::choose(image, mirror, it, clock::unix_ms()),
                Ok(None) => promotion::fail_over(image, Selection { mirror, topics: &[] }, clock::unix_ms()),
                Err(why) => Err(MirrorRefusal::NoConsistentPoint(why.clone())),
            };
            match self.command(records, decide).await {
                Err(refusal) if refusal.code == ErrorCode::PolicyViolation && attempts.next().is_some() => {
                    sleep(PAUSE).await
                }
                outcome => return outcome,
            }
        }
    }
}

/// The point to which all leaders can go back, or why there is none. `None` if the copies have no transactions.
pub(crate) fn reachable_point(
    image: &Image,
    mirror: &str,
    progress: &ClusterProgress,
) -> Result<Option<Arc<ConsistentPoint>>, String> {
    let point = image.mirrors().point(mirror);
    for (entry, topic) in image.mirrored_topics(mirror).filter(|(it, _)| it.state != MirrorState::Promoted) {
        for (index, _) in topic.iter() {
            let name = &entry.name;
            let known = progress.partitions.get(&(name.clone(), index));
            let known = known.ok_or_else(|| format!("no leader of {name}-{index} answers"))?;
            match point.map(|it| it.end(entry.id, index)) {
                _ if !known.has_transactions => {}
                Some(end) if (known.earliest_cut..=known.high_watermark).contains(&end) => {}
                Some(end) => return Err(format!("{name}-{index} can no longer be cut at offset {end}")),
                None => {
                    let why = progress.supervision.as_ref().and_then(|it| it.no_consistent_point.clone());
                    return Err(
                        why.unwrap_or_else(|| "none belongs to the offsets that were stored last".to_owned())
                    );
                }
            }
        }
    }
    Ok(point.cloned())
}

/// Keeps uploads and compaction on this broker from passing the point. Runs until it is dropped.
pub(crate) async fn protect_point(manager: &MirrorManager, running: &Running) {
    let mut misses = ATTEMPTS;
    loop {
        let image = manager.image();
        let point = image.mirrors().point(&running.name);
        misses = if point.is_some() { 0 } else { misses + 1 };
        if point.is_some() || misses == ATTEMPTS {
            for (entry, _) in image.mirrored_topics(&running.name) {
                for replica in manager.partitions.of_topic(entry.id) {
                    replica.set_consistent_point(point.map(|it| Offset(it.end(entry.id, replica.index))));
                }
            }
        }
        sleep(PROTECTION_PAUSE).await;
    }
}

/// Runs on every broker until it is dropped.
pub(crate) async fn run(manager: &Arc<MirrorManager>, running: &Running) {
    let (mut changes, mut reported) = (manager.cluster.view.indexes(), None);
    loop {
        let chosen = manager.image().mirrors().point(&running.name).filter(|it| it.is_chosen).cloned();
        let Some(point) = chosen else {
            if changes.changed().await.is_err() {
                return;
            }
            continue;
        };
        let error = advance(manager, running, &point).await.err();
        if let Some(error) = error.as_ref().filter(|_| error != reported) {
            warn!(mirror = running.name, %error, event = "mirror", "the failover waits");
        }
        reported = error;
        sleep(PAUSE).await;
    }
}

async fn advance(
    manager: &Arc<MirrorManager>,
    running: &Running,
    point: &ConsistentPoint,
) -> Result<(), MirrorError> {
    let (image, mut cut) = (manager.image(), Epochs::new());
    let topics: Vec<_> = image.mirrored_topics(&running.name).map(|(entry, _)| entry.id).collect();
    for topic in topics {
        for replica in manager.partitions.of_topic(topic) {
            let (place, Some(position)) = ((topic, replica.index), replica.source_position()) else {
                continue;
            };
            if running.track(place, |it| it.at_point != Some(position)) {
                match first_marker(&replica, Offset(point.end(topic, replica.index))).await? {
                    Some(offset) if Some(offset) < replica.look(|it| it.earliest_cut()) => {
                        return Err(MirrorError::Refused(format!(
                            "partition {} of topic {topic} can no longer be cut at offset {offset}; fail over without --consistent",
                            replica.index
                        )));
                    }
                    Some(offset) => {
                        let permits = CopyPermits { truncate: true, ..CopyPermits::default() };
                        manager
                            .copy((&replica, &position), &SourceResponse::Rewritten(offset), &permits)
                            .await;
                    }
                    None => running.track(place, |it| it.at_point = Some(position)),
                }
            }
            if replica.look(|it| it.was_cut()) == Some(true) {
                cut.insert(place, position.leader_epoch);
            }
        }
    }
    if !cut.is_empty() {
        return manager.change(|image| point::end_epochs(image, &cut)).await;
    }
    if manager.cluster.coordinator_id() != Some(manager.cluster.broker_id) {
        return Ok(());
    }
    let progress = manager.gather(&image, &running.name).await.partitions;
    let ready: Epochs = progress
        .values()
        .filter(|it| it.is_at_point)
        .filter_map(|it| Some(((image.topic(&it.topic)?.id, it.index), LeaderEpoch(it.leader_epoch))))
        .collect();
    manager.change(|image| point::finish(image, &running.name, &ready, clock::unix_ms())).await.map(drop)
}

/// The first marker from `offset` on. Records before it can stay: the promotion aborts their transactions.
async fn first_marker(replica: &Arc<Replica>, offset: Offset) -> Result<Option<Offset>, MirrorError> {
    let mut offset = offset.max(replica.look(|it| it.log_start()).unwrap_or(offset));
    while offset < replica.log_end() {
        match replica.header_at(offset).await.map_err(MirrorError::Unavailable)? {
            Some(batch) if batch.is_control() => return Ok(Some(batch.base_offset)),
            batch => offset = batch.map_or(offset + 1, |it| it.next_offset()),
        }
        tokio::task::coop::consume_budget().await;
    }
    Ok(None)
}
