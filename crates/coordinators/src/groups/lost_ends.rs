//! Keeps groups from skipping records, as the metadata notes it: lowers their offsets in logs that have lost their ends, and
//! marks them after a restored topic has replaced another.
//!
//! A note stays until all is done, so the next coordinator repeats what this one has begun. OffsetFetch waits for that, and
//! so do commits beyond a noted end.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use milena_cluster::{Committed, Controller, Leadership};
use milena_group::{Command, Groups, Leave, LostEnds, TopicId};
use milena_metadata::Image;
use milena_metadata::decide::lost_ends::{self, LostEnd};
use milena_metadata::decide::replacements;
use milena_quorum::Proposer;
use milena_server_common::{clock, task};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use super::{Applied, Catalogs, Coordination};

/// Most partitions in one command, which visits all groups.
const PARTITIONS_AT_ONCE: usize = 500;
/// Most groups whose members are being removed.
const GROUPS_AT_ONCE: usize = 256;
/// Most offsets in one event.
const OFFSETS_PER_EVENT: usize = 20;
/// Longest attempt to get current metadata.
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

struct Lowering {
    coordination: Coordination,
    raft: Proposer<Applied>,
    controller: Controller,
    committed: Committed,
    catalogs: Catalogs,
}

/// Works while this broker is the coordinator, until `shutdown`.
pub async fn run(
    coordination: Coordination,
    raft: Proposer<Applied>,
    controller: Controller,
    (committed, catalogs): (Committed, Catalogs),
    shutdown: CancellationToken,
) {
    let mut leadership = Leadership::of(&coordination.raft);
    let lowering = Lowering { coordination, raft, controller, committed, catalogs };
    let terms = async { while leadership.while_leading(|_| lowering.follow_notes()).await.is_some() {} };
    shutdown.run_until_cancelled(terms).await;
}

impl Lowering {
    async fn follow_notes(&self) {
        let mut changes = self.committed.changes();
        loop {
            let has_notes =
                |it: &Image| it.lost_ends().next().is_some() || it.replacements().next().is_some();
            if !has_notes(&self.committed.image()) {
                let Ok(()) = changes.changed().await else { return };
            } else if let Err(reason) = self.handle_some().await {
                debug!(reason, "offsets of groups not corrected; trying again");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    async fn handle_some(&self) -> Result<(), String> {
        // Outdated metadata may have notes that the former coordinator has handled.
        self.controller.catch_up(Instant::now() + TIMEOUT).await?;
        let (image, mut ends) = (self.committed.image(), LostEnds::default());
        if let Some(replacement) = image.replacements().next() {
            return self.replace(&image, &replacement).await;
        }
        let notes = Vec::from_iter(image.lost_ends().take(PARTITIONS_AT_ONCE));
        for &LostEnd { topic, index, leader_epoch, end, .. } in &notes {
            let Some(name) = image.stored_topic(topic).map(|it| &*it.name) else { continue };
            ends.add((TopicId(topic.0), name), index, leader_epoch.0, end.0);
        }
        self.lower(&ends).await?;
        // A member that joins from now on gets the lower offsets. Commits of the others may have been under way.
        let (lost, cause) = (ends.clone(), "a log that they read may have lost its end");
        let catalog = self.catalogs.clone().current();
        let removals = move |groups: &_| lost.removals(groups, &*catalog);
        if self.remove_members(removals, cause).await? {
            self.lower(&ends).await?;
        }
        let forget = |image: &_| Ok::<_, Infallible>(lost_ends::forget(image, &notes));
        self.controller.change(forget).await.map(drop).map_err(|error| error.to_string())
    }

    async fn replace(&self, image: &Image, note: &replacements::Replacement) -> Result<(), String> {
        if let Some(topic) = image.stored_topic(note.topic) {
            let (id, name, replaced) =
                (TopicId(topic.id.0), topic.name.to_string(), TopicId(note.replaced.0));
            let bounds =
                (0..topic.partitions.len()).map(|it| note.bounds.get(it).copied().unwrap_or((-1, -1)));
            let command = Command::replace_topic((id, &name), replaced, bounds, clock::unix_ms());
            self.raft.propose(command.encode().into()).await.map_err(|error| error.to_string())?;
            let cause = "a restored topic has replaced the one that they read";
            self.remove_members(move |groups| groups.readers((id, &name), replaced), cause).await?;
        }
        let forget = |image: &_| Ok::<_, Infallible>(replacements::forget(image, note));
        self.controller.change(forget).await.map(drop).map_err(|error| error.to_string())
    }

    async fn lower(&self, ends: &LostEnds) -> Result<(), String> {
        let groups = self.coordination.read().await.map_err(|refusal| refusal.to_string())?.clone();
        self.raft.propose(ends.command().encode().into()).await.map_err(|error| error.to_string())?;
        let ends = ends.clone();
        task::blocking(move || report(&ends, &groups)).await;
        Ok(())
    }

    /// Returns whether there were any.
    async fn remove_members(
        &self,
        find: impl FnOnce(&Groups) -> Vec<Leave> + Send + 'static,
        cause: &str,
    ) -> Result<bool, String> {
        let groups = self.coordination.snapshot();
        let removals = task::blocking(move || find(&groups)).await.ok_or("the broker is stopping")?;
        let has_any = !removals.is_empty();
        let remove = |leave: Leave| async move {
            let (group, members) = (format!("{:.250}", leave.group), leave.members.len());
            self.coordination.leave(leave).await.map_err(|refusal| refusal.to_string())?;
            info!(
                event = "group",
                group, members, cause, "members removed, so that they fetch their offsets again"
            );
            Ok::<_, String>(())
        };
        stream::iter(removals).map(remove).buffer_unordered(GROUPS_AT_ONCE).try_collect::<()>().await?;
        Ok(has_any)
    }
}

fn report(ends: &LostEnds, before: &Groups) {
    for (group, lowered) in ends.lowered(before) {
        for some in lowered.chunks(OFFSETS_PER_EVENT) {
            let named =
                some.iter().map(|it| format!("{}-{} from {} to {}", it.topic, it.partition, it.from, it.to));
            let (group, offsets) = (format!("{group:.250}"), Vec::from_iter(named).join(", "));
            let cause = "the log has lost its end, and new records get these offsets";
            warn!(event = "truncation", group, offsets, cause, "offsets of a group lowered");
        }
    }
}
