//! Folders and checkpoints go by the name of their topic, which changes when it is hidden or restored. Only closed logs
//! are renamed. They are found by their topic id, so a start completes whatever the last run has missed.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use milena_log::{Error, LastShutdown};
use milena_metadata::{Image, names};
use milena_wire::Uuid;
use tracing::warn;

use super::DataDir;
use super::existing_logs::{Name, OpenState};
use crate::data_dirs::DataDirs;
use crate::replica::Replica;

/// Two topics may have exchanged their names. So all logs leave theirs for a hidden one before any takes its new name.
#[derive(Clone, Copy)]
enum Step {
    Leave,
    Take,
}

impl DataDirs {
    /// Closes a replica, so that its log can be renamed and opened again.
    pub(crate) fn release(&self, replica: &Replica) {
        // A move may take it to another directory meanwhile.
        while !replica.is_closed() {
            let dir = self.of(replica);
            let _guard = dir.checkpoints.lock().unwrap();
            if let Some(offsets) = replica.release_if(|| dir.hosts(replica)) {
                // Its writes are complete, but not synced.
                let shutdown = LastShutdown::ProcessCrash;
                dir.existing.lock().unwrap().put_back(
                    (replica, &dir.root),
                    offsets,
                    shutdown,
                    OpenState::Failed,
                );
            }
        }
    }

    /// Gives closed logs the names of their topics. After a failure they cannot be opened until a later call succeeds.
    pub(crate) fn follow_names(&self, image: &Image) {
        let renamed = [Step::Leave, Step::Take].into_iter().try_for_each(|step| self.rename_all(image, step));
        if let Err(error) = renamed {
            warn!(%error, event = "disk", "logs of a deleted or restored topic are not renamed; trying again");
        }
        for dir in self.all() {
            let misnamed = dir.renames(image, Step::Take);
            let mut existing = dir.existing.lock().unwrap();
            // They are no stray logs.
            misnamed.keys().for_each(|it| drop(existing.claim(it)));
            existing.misnamed = misnamed.into_iter().collect();
        }
    }

    /// Fails while a log should leave this name, or get it. The partition would begin empty otherwise.
    pub(crate) fn check_renamed(&self, topic: &str, index: i32) -> Result<(), Error> {
        let is_it = |name: &Name| name.0 == topic && name.1 == index;
        let waits = |dir: &DataDir| {
            dir.existing.lock().unwrap().misnamed.iter().any(|it| is_it(&it.0) || is_it(&it.1))
        };
        let Some(dir) = self.in_use().find(|dir| waits(dir)) else { return Ok(()) };
        let source = io::Error::other("the log of a deleted or restored topic is not renamed yet");
        Err(Error::Io { action: "open", path: dir.root.partition_path(topic, index), offset: None, source })
    }

    fn rename_all(&self, image: &Image, step: Step) -> Result<(), Error> {
        self.in_each(|dir| {
            let renames = dir.renames(image, step);
            for (topic, index) in renames.values() {
                // A topic that was erased while this broker was down.
                if dir.has_found(topic, *index) {
                    dir.set_aside(topic, *index)?;
                }
                self.in_each(|it| it.clear_known(topic, *index))?;
            }
            if renames.is_empty() { Ok(()) } else { dir.rename(&renames) }
        })
    }
}

impl DataDir {
    /// The folder of a replica that is here.
    pub(crate) fn folder_of(&self, replica: &Replica) -> PathBuf {
        self.root.partition_path(&replica.topic, replica.index)
    }

    /// The partitions whose logs are here and not open, under any name.
    pub(crate) fn closed_logs(&self) -> Vec<(Uuid, i32)> {
        self.existing.lock().unwrap().closed().map(|(name, id)| (id, name.1)).collect()
    }

    /// `topic`, or the former name if its log could not be renamed.
    pub(super) fn name_on_disk(&self, topic: &str, index: i32) -> String {
        let existing = self.existing.lock().unwrap();
        let misnamed = existing.misnamed.iter().find(|(_, to)| to.0 == topic && to.1 == index);
        misnamed.map_or(topic, |(from, _)| &from.0).to_owned()
    }

    fn renames(&self, image: &Image, step: Step) -> BTreeMap<Name, Name> {
        let existing = self.existing.lock().unwrap();
        let renames = existing.closed().filter_map(|(from, id)| {
            let name = &image.stored_topic(id).filter(|it| *it.name != from.0)?.name;
            // A folder that an operator has copied must not take the place of its original.
            if self.root.topic_id(&self.root.partition_path(name, from.1)).is_ok_and(|it| it.0 == id.0) {
                return None;
            }
            let to = match step {
                Step::Leave if names::is_hidden(&from.0) => return None,
                Step::Leave => names::hidden(&from.0, id),
                Step::Take => name.to_string(),
            };
            Some((from.clone(), (to, from.1)))
        });
        renames.collect()
    }

    fn rename(&self, renames: &BTreeMap<Name, Name>) -> Result<(), Error> {
        let _guard = self.checkpoints.lock().unwrap();
        self.copy_checkpoints(renames)?;
        let path = |name: &Name| self.root.partition_path(&name.0, name.1);
        let renamed = renames.iter().try_for_each(|(from, to)| {
            self.storage.rename_log(&path(from), &path(to))?;
            self.existing.lock().unwrap().rename(from, to, path(to));
            Ok(())
        });
        // The next checkpoints have only the new names.
        self.root.sync_names().and(renamed)
    }
}
