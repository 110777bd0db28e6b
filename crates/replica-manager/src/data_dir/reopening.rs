//! Opens the log that the last run has left of a partition, or creates one.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_config::TopicConfig;
use milena_log::recovery::{Owner, Refusal, Step};
use milena_log::{Error, Reason, TopicId, fs};
use milena_metadata::tier::TierPointer;
use milena_replica::{RecoveredLog, keep_tier};
use milena_server_common::clock;
use milena_wire::Uuid;
use tracing::warn;

use super::DataDir;
use super::existing_logs::{ExistingLog, Name, OpenState};
use crate::opened_log::OpenedLog;
use crate::replication::PartitionKey;

impl DataDir {
    /// Opens the log of a partition, or creates it. A directory of that name that belongs to another topic is set aside
    /// first. After an error the call can be repeated.
    pub(crate) fn open_partition(
        &self,
        topic: &str,
        id: Uuid,
        index: i32,
        config: &TopicConfig,
        tier: Option<&TierPointer>,
        owner: Owner<'_>,
    ) -> Result<OpenedLog, Error> {
        let (name, id) = ((topic.to_owned(), index), TopicId(id.0));
        let left = self.existing.lock().unwrap().claim(&name);
        if let Some(left) = left
            && let Some(opened) = self.reopen(&name, id, config, tier, owner, &left)?
        {
            return Ok(opened);
        }
        let path = self.root.partition_path(topic, index);
        if fs::exists(&path) {
            refuse_other_case(&path)?;
            // Includes the directory of a deleted partition that could not be renamed.
            self.set_aside(topic, index)?;
        }
        self.clear_checkpoints(&name)?;
        let recovered = RecoveredLog::create(&self.storage, &path, id, config, clock::unix_ms())?;
        self.partitions.fetch_add(1, Ordering::Relaxed);
        Ok(self.opened(recovered))
    }

    fn opened(&self, recovered: RecoveredLog) -> OpenedLog {
        OpenedLog { recovered, disk: self.health(), threads: Arc::clone(&self.threads) }
    }

    /// Opens a log left by the last run; `None` if the partition begins empty.
    fn reopen(
        &self,
        name: &Name,
        id: TopicId,
        config: &TopicConfig,
        tier: Option<&TierPointer>,
        owner: Owner<'_>,
        left: &ExistingLog,
    ) -> Result<Option<OpenedLog>, Error> {
        // This check comes first: damage in a log of another topic does not matter.
        let found = self.root.corrected_topic_id(&left.path, id).ok();
        if found.is_some_and(|found| found != id) {
            let is_foreign = |path: &Path| self.root.topic_id(path).is_ok_and(|found| found != id);
            self.existing.lock().unwrap().remove_foreign(&name.0, is_foreign);
            return Ok(None);
        }
        let (sources, key) = (self.repair_sources.get(), PartitionKey { topic: Uuid(id.0), index: name.1 });
        let others = |from| sources.map(|it| it.read(&name.0, key, from)).unwrap_or_default();
        let leader = |from| Vec::from_iter(sources.and_then(|it| it.read_only_leader(&name.0, key, from)));
        let (mut owner, unix_ms) = (owner, clock::unix_ms());
        (owner.others, owner.leader) = (&others, &leader);
        (owner.found_id, owner.expected_id) = (found, Some(id));
        owner.is_known_damaged = left.state == OpenState::Damaged;
        match tier.filter(|_| config.remote_storage_enable()) {
            // Retention explains no gap if the log may be newer than the metadata.
            Some(tier) if sources.is_some_and(|it| it.is_rolled_back()) => owner.tier_end = Some(tier.end),
            Some(tier) => keep_tier(&mut owner, tier, config, unix_ms),
            None => {}
        }
        let opened = RecoveredLog::recover(
            &self.storage,
            &left.path,
            left.shutdown,
            left.offsets,
            config,
            owner,
            unix_ms,
        );
        let state = match &opened {
            Ok(_) => OpenState::Opened,
            Err(it) if owner.is_known_damaged || matches!(it.error, Error::Damaged { .. }) => {
                OpenState::Damaged
            }
            Err(_) => OpenState::Failed,
        };
        self.existing.lock().unwrap().set_state(name, state);
        match opened {
            Ok(recovered) => Ok(Some(self.opened(recovered))),
            Err(Refusal { error, step: Step::SetAside, .. }) => {
                let (topic, index) = (&*name.0, name.1);
                let aside = self.discard(topic, index, Reason::Damage)?;
                self.existing.lock().unwrap().forget(name.clone());
                self.damaged.add(1);
                self.note_new_stray();
                warn!(
                    topic, partition = index, %error, aside = %aside.display(), event = "disk",
                    "a damaged log is set aside; the partition is copied from its leader"
                );
                Ok(None)
            }
            Err(refusal) => Err(refusal.error),
        }
    }
}

/// Fails if `path` exists only because the file system ignores case, as that of macOS does by default. The directory
/// then holds the records of another topic, and must not be set aside.
pub(super) fn refuse_other_case(path: &Path) -> Result<(), Error> {
    let failed = |source| Error::Io { action: "create", path: path.to_owned(), offset: None, source };
    let (Some(parent), Some(wanted)) = (path.parent(), path.file_name()) else { return Ok(()) };
    let mut other = None;
    for name in fs::of_host().names(parent).map_err(failed)? {
        match std::ffi::OsString::from(name) {
            name if name == wanted => return Ok(()),
            name if name.eq_ignore_ascii_case(wanted) => other = Some(name),
            _ => {}
        }
    }
    let Some(other) = other else { return Ok(()) };
    let why = format!(
        "the file system ignores case, and {} belongs to another topic: delete one of the two topics",
        other.display()
    );
    Err(failed(io::Error::new(io::ErrorKind::AlreadyExists, why)))
}
