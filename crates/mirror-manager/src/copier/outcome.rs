//! Hands the source's answer for one partition to its replica, and turns what that finds into changes of the metadata.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_disk::SpaceLevel;
use milena_metadata::decide::mirrors::findings::{Finding, FindingKind};
use milena_metadata::mirror::MirrorState;
use milena_mirror::{MirrorLeader, StepOutcome};
use milena_partition::EpochEnd;
use milena_records::{BatchHeader, LeaderEpoch, Offset};
use milena_replica::{CopyPermits, CopyStep, SourcePosition, SourceResponse};
use milena_replica_manager::replica::Replica;
use milena_server_common::clock;
use milena_wire::ErrorCode;
use milena_wire::fetch::PartitionData;
use tokio::time::Instant;
use tracing::warn;

use super::RETRY_PAUSE;
use super::fetcher::{Answered, Asked, FETCH_BY_NAME, Fetcher};
use crate::MirrorManager;
use crate::error::MirrorError;
use crate::source::Bound;

/// For how long the source must send nothing below its end before the rest counts as a gap.
const GAP_PATIENCE: Duration = Duration::from_secs(1);

impl Fetcher {
    /// What the replica gets; `None` if the offset is out of range.
    pub(super) fn response_of(
        &self,
        asked: &Asked,
        data: PartitionData,
        answered: &Answered,
    ) -> Option<Result<SourceResponse, MirrorError>> {
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            return None;
        }
        if let Err(error) = asked.route.check(data.error_code) {
            return Some(Err(error));
        }
        if data.diverging_epoch.end_offset >= 0 {
            let (epoch, end_offset) =
                (LeaderEpoch(data.diverging_epoch.epoch), Offset(data.diverging_epoch.end_offset));
            return Some(Ok(SourceResponse::Diverging(EpochEnd { epoch, end_offset })));
        }
        let (end, now) = (data.high_watermark, Instant::now());
        let is_gap = self.running.track(asked.route.place(), |track| {
            track.lag.observe(end, answered.asked_ms);
            let since =
                track.empty_since.filter(|(before, _)| *before == end).map_or(now, |(_, since)| since);
            track.empty_since =
                (answered.is_empty && end > asked.position.fetch_offset.0).then_some((end, since));
            track.empty_since.is_some() && now - since >= GAP_PATIENCE
        });
        // Only compaction leaves a gap at the end. While the topic is mirrored, the next batch closes it.
        let is_promoting = matches!(asked.route.topic.state, MirrorState::Promoting { .. });
        Some(Ok(match is_gap && is_promoting && asked.replica.config().compacts() {
            true => SourceResponse::EmptyUpTo(Offset(end)),
            false => {
                let bytes = data.records.unwrap_or_default().into_bytes();
                SourceResponse::Batches {
                    log_start: self.log_start(asked, data.log_start_offset, &bytes),
                    bytes,
                }
            }
        }))
    }

    /// The log start offset that the copy may take, if the source's is `theirs`.
    fn log_start(&self, asked: &Asked, theirs: i64, batches: &[u8]) -> Offset {
        // In both cases the copy could not go on with the old records, and the offsets would wait for it for ever.
        let overlaps =
            BatchHeader::parse(batches).is_ok_and(|it| it.base_offset < asked.position.fetch_offset);
        let lacks_space = matches!(asked.replica.disk_space(), SpaceLevel::Scarce | SpaceLevel::Full);
        let ours = if overlaps || lacks_space { theirs } else { asked.replica.log_start().0 };
        Offset(
            self.running
                .track(asked.route.place(), |it| it.start.observe((ours, theirs), clock::monotonic_ms())),
        )
    }

    /// Asks the source for the bounds of partitions that were out of range.
    pub(super) async fn take_out_of_range(
        &self,
        asked: &[&Asked],
        version: i16,
        found: &mut Vec<Finding>,
    ) -> Result<(), MirrorError> {
        if asked.is_empty() {
            return Ok(());
        }
        let places: Vec<_> = asked.iter().map(|it| (it.route.topic.name.clone(), it.route.index)).collect();
        let names: BTreeSet<String> = places.iter().map(|(name, _)| name.clone()).collect();
        let layout = self.source.layout(Some(&names)).await?;
        asked.iter().try_for_each(|it| super::check_id(&layout, &it.route.topic))?;
        let starts = self.source.offsets(&layout, &places, Bound::LogStart).await?;
        let ends = self.source.offsets(&layout, &places, Bound::HighWatermark).await?;
        for (asked, place) in asked.iter().zip(&places) {
            let (log_start, high_watermark) = (Offset(starts[place]), Offset(ends[place]));
            let response = match version < FETCH_BY_NAME && high_watermark < asked.position.fetch_offset {
                true => SourceResponse::Rewritten(high_watermark),
                false => SourceResponse::OutOfRange { log_start, high_watermark },
            };
            self.take(asked, &response, found).await;
        }
        Ok(())
    }

    /// Lets the replica process a response, and adds what the metadata must learn to `found`.
    pub(super) async fn take(&self, asked: &Asked, response: &SourceResponse, found: &mut Vec<Finding>) {
        let (image, place @ (topic, index)) = (self.manager.image(), asked.route.place());
        let is_copying = image.mirrors().topic(topic).is_some_and(|it| it.state.is_copying());
        let Some(mirror) = image.mirrors().get(&self.running.name).filter(|_| is_copying) else { return };
        let (notes, config) = (image.mirrors().partition(topic, index), asked.replica.config());
        let complete_ms = self.running.track(place, |track| track.lag.complete_ms());
        let mut leader = MirrorLeader { mirror, index, notes: &notes, config: &config, complete_ms };
        let step = self
            .manager
            .copy((&asked.replica, &asked.position), response, &leader.permits(clock::unix_ms()))
            .await;
        let (Some(offsets), end) = (asked.replica.leader_offsets(), asked.position.fetch_offset) else {
            return;
        };
        let has_grown = asked.replica.log_end() > end;
        if let SourceResponse::Batches { bytes, .. } = response
            && has_grown
        {
            self.running.copied_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        }
        let unknown_for = self.running.track(place, |track| {
            let since = track.unknown_epoch_since.unwrap_or_else(Instant::now);
            track.unknown_epoch_since = matches!(step, CopyStep::UnknownEpoch(_)).then_some(since);
            (track.error, track.retry_at) = (None, None);
            track.replicated_first = if has_grown { end } else { Offset::ZERO };
            track.lag.reach(offsets.high_watermark.0);
            leader.complete_ms = track.lag.complete_ms();
            since.elapsed()
        });
        let StepOutcome { error, finding } = leader.judge(step, end, unknown_for.as_millis() as i64);
        if let Some(error) = error {
            self.running.hold(place, &error, RETRY_PAUSE);
        }
        if let Some(FindingKind::Lost(lost)) = &finding {
            warn!(
                topic = asked.route.topic.name,
                partition = index,
                first = lost.start,
                last = lost.end - 1,
                event = "mirror",
                "the source has deleted records before they were copied"
            );
        }
        let kinds = finding.into_iter().chain(leader.time_to_note(!offsets.is_empty, clock::unix_ms()));
        found.extend(kinds.map(|kind| Finding {
            topic,
            index,
            leader_epoch: asked.position.leader_epoch,
            kind,
        }));
    }
}

impl MirrorManager {
    /// Lets a replica process a response, and writes the checkpoints first if it cuts its log.
    pub(crate) async fn copy(
        self: &Arc<Self>,
        (replica, position): (&Arc<Replica>, &SourcePosition),
        response: &SourceResponse,
        permits: &CopyPermits,
    ) -> CopyStep {
        if matches!(response, SourceResponse::Batches { bytes, .. } if !bytes.is_empty()) {
            replica.sync_creation().await;
        }
        let step = replica.copy(position, response, permits);
        if step != CopyStep::LowerRecoveryPoint {
            return step;
        }
        let manager = Arc::clone(self);
        match milena_host::thread::spawn_blocking(move || {
            manager.data_dirs.try_checkpoint(&manager.partitions)
        })
        .await
        {
            Ok(Ok(())) => replica.copy(position, response, permits),
            _ => CopyStep::Later("the checkpoints cannot be written".to_owned()),
        }
    }
}
