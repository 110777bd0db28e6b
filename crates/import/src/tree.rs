//! Milena's folder in each directory of an Apache Kafka: builds it, removes it, or frees Apache's files.
//!
//! The folder is built under another name, synced and renamed, and it is renamed before it is removed. So each of the
//! three can be killed at any point and run again.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use milena_levels::Level;
use milena_log::apache::{IMPORTED, OWN_FOLDER, folder_kind, own_root};
use milena_log::fs::RealFs;
use milena_log::{DirEntryKind, FileSystem, MetaProperties};
use milena_metadata::names;
use milena_records::Offset;
use milena_wire::Uuid;
use serde::{Deserialize, Serialize};

use crate::apache::{ApacheDir, CHECKPOINTS, KafkaLock, PartitionFolder, list, read_text};
use crate::decide::report::NodeReport;
use crate::{Error, Progress, Survey, some_of};

/// The folder while it is built or removed.
const UNFINISHED: &str = "milena.part";
/// File with a [`Pending`], until the cluster has taken over everything of this node.
const PENDING: &str = "import.json";
/// File that says that Apache's files are given up.
const FINISHED: &str = "import-finished";
/// Begins the line of [`IMPORTED`] that has the number of the node's directories.
const DIRECTORIES: &str = "directories=";
/// Begins each line of [`IMPORTED`] that names a folder whose segments were linked.
const LINKED: &str = "linked=";
const CLEAN_MARK: &str = ".kafka_cleanshutdown";
const META_PROPERTIES: &str = "meta.properties";
/// Apache's files at the root of a directory, besides the checkpoints.
const ROOT_FILES: [&str; 4] = [CLEAN_MARK, "bootstrap.checkpoint", ".lock", META_PROPERTIES];

/// What the first start of an imported node needs to know.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    /// Ids of all its directories.
    pub directories: Vec<String>,
    /// Number of partitions in them.
    pub partitions: usize,
    /// What it tells the other nodes.
    pub report: NodeReport,
}

impl Pending {
    /// Reads it from Milena's folder `root`; `None` if no import waits there.
    pub fn read(root: &Path) -> Result<Option<Self>, Error> {
        let path = root.join(PENDING);
        let parse = |text: String| serde_json::from_str(&text).map_err(|error| Error::damaged(&path, error));
        read_text(&path)?.map(parse).transpose()
    }

    /// Whether an import waits in Milena's folder `root`.
    pub fn is_in(root: &Path) -> bool {
        root.join(PENDING).exists()
    }

    /// Notes that the cluster needs nothing more from Apache's files around `root`.
    pub fn clear(root: &Path) -> Result<(), Error> {
        remove(&root.join(PENDING))?;
        sync_dir(root)
    }
}

/// Whether `dir` has Milena's folder.
pub fn is_imported(dir: &Path) -> bool {
    own_root(dir) != dir
}

/// Whether `dir` has no such folder, and may be a directory of an Apache Kafka.
pub fn awaits_import(dir: &Path) -> bool {
    let is_foreign = |text: String| !text.contains("milena.level") && !dir.join("raft").exists();
    !is_imported(dir) && read_text(&dir.join(META_PROPERTIES)).ok().flatten().is_some_and(is_foreign)
}

/// Builds Milena's folder in each directory of the node. Folders that an interrupted import has left are built again.
pub fn build(survey: &Survey, progress: Progress<'_>) -> Result<(), Error> {
    if !survey.summary.obstacles.is_empty() {
        return Err(Error::Obstacles(survey.summary.obstacles.clone()));
    }
    let dirs = &survey.node.dirs;
    let _locks = dirs.iter().map(|dir| exclude_imports(&dir.path)).collect::<Result<Vec<_>, _>>()?;
    for dir in dirs {
        let own = dir.path.join(OWN_FOLDER);
        match own.exists() {
            true if !is_imported(&dir.path) => return Err(Error::InTheWay(own)),
            true if !Pending::is_in(&own) || own.join("raft").exists() => {
                return Err(Error::PartlyImported(dir.path.clone()));
            }
            _ => {}
        }
    }
    dirs.iter().try_for_each(|dir| remove_own(&dir.path))?;
    let built = fill(survey, progress);
    if built.is_err() {
        // Apache Kafka would not start beside them.
        dirs.iter().for_each(|dir| drop(remove(&dir.path.join(UNFINISHED))));
    }
    built?;
    for dir in dirs.iter().rev() {
        let unfinished = dir.path.join(UNFINISHED);
        fs::rename(&unfinished, dir.path.join(OWN_FOLDER)).map_err(Error::io("rename", &unfinished))?;
        sync_dir(&dir.path)?;
    }
    Ok(())
}

fn fill(survey: &Survey, progress: Progress<'_>) -> Result<(), Error> {
    let dirs = &survey.node.dirs;
    let ids = dirs.iter().map(|dir| dir.id.unwrap_or_else(milena_random::uuid).to_string());
    let pending = Pending {
        directories: ids.collect(),
        partitions: survey.replicas.len(),
        report: survey.report.clone(),
    };
    let text = serde_json::to_string(&pending).expect("numbers and texts are JSON");
    let mark = format!(
        "The segments here are hard links to those of the Apache Kafka one folder up.\n{DIRECTORIES}{}\n",
        dirs.len()
    );
    let mut volumes = Vec::new();
    for (at, (dir, id)) in dirs.iter().zip(&pending.directories).enumerate() {
        let root = dir.path.join(UNFINISHED);
        fs::create_dir(&root).map_err(Error::io("create", &root))?;
        volumes.push((RealFs.open_volume(&root).map_err(Error::io("open", &root))?, root.clone()));
        fill_root(dir, id, &root)?;
        let folders = survey.replicas.iter().filter(|(dir, ..)| *dir == at);
        let names = folders.filter_map(|(.., folder)| folder.path.file_name()?.to_str());
        write(&root.join(IMPORTED), &names.fold(mark.clone(), |mark, name| mark + LINKED + name + "\n"))?;
        write(&root.join(PENDING), &text)?;
    }
    for (done, (dir, id, folder)) in survey.replicas.iter().enumerate() {
        progress("linking", done, survey.replicas.len());
        link_partition(folder, *id, &volumes[*dir].1)?;
    }
    progress("linking", survey.replicas.len(), survey.replicas.len());
    volumes.iter().try_for_each(|(volume, root)| volume.sync().map_err(Error::io("sync", root)))
}

fn fill_root(dir: &ApacheDir, id: &str, root: &Path) -> Result<(), Error> {
    let meta = MetaProperties {
        cluster_id: dir.cluster_id.clone(),
        node_id: dir.node_id,
        directory_id: id.to_owned(),
        level: Level::NEWEST,
    };
    write(&root.join(META_PROPERTIES), &meta.to_string())?;
    for name in CHECKPOINTS.map(|kind| kind.file()) {
        write(&root.join(name), &read_text(&dir.path.join(name))?.unwrap_or_default())?;
    }
    if dir.is_clean {
        // Without Apache's broker epoch, which might equal one of this cluster by chance.
        write(&root.join(CLEAN_MARK), r#"{"version":0,"brokerEpoch":-1}"#)?;
    }
    Ok(())
}

/// Links what grows with the records, and copies the small files. Crate `log` never writes to a linked file.
fn link_partition(folder: &PartitionFolder, topic_id: Uuid, root: &Path) -> Result<(), Error> {
    let own = root.join(folder.path.file_name().unwrap_or_default());
    fs::create_dir(&own).map_err(Error::io("create", &own))?;
    write(&own.join("partition.metadata"), &format!("version: 0\ntopic_id: {topic_id}"))?;
    for name in folder.names() {
        let (from, to) = (folder.path.join(name), own.join(name));
        let (stem, suffix) = name.split_once('.').unwrap_or((name, ""));
        let segment =
            stem.parse().ok().and_then(|base| folder.segments.binary_search_by_key(&base, |it| it.0.0).ok());
        match (suffix, segment) {
            ("log", Some(at)) if folder.segments[at].1 == 0 => write(&to, "")?,
            ("index" | "timeindex" | "txnindex", Some(at)) if folder.segments[at].1 == 0 => {}
            // Kafka pads the indexes of an open segment with megabytes of zeros. They are built again anyway.
            ("index" | "timeindex", Some(at)) if folder.is_dirty(at) => write(&to, "")?,
            ("log" | "index" | "timeindex" | "txnindex", Some(_)) => link(&from, &to)?,
            _ if suffix == "snapshot" || name == "leader-epoch-checkpoint" => {
                let bytes = fs::read(&from).map_err(Error::io("read", &from))?;
                fs::write(&to, bytes).map_err(Error::io("write", &to))?;
            }
            _ => {}
        }
    }
    Ok(())
}

fn link(from: &Path, to: &Path) -> Result<(), Error> {
    fs::hard_link(from, to).map_err(|source| match (source.kind(), fs::metadata(from)) {
        (ErrorKind::StorageFull, _) | (_, Err(_)) => Error::io("link", from)(source),
        (_, Ok(found)) => Error::Link { path: from.to_owned(), owner: found.uid(), source },
    })
}

/// Removes Milena's folder from each of `dirs`, so that Apache Kafka starts there as it was stopped. Returns the number
/// of records that were written since the import; unless they may be discarded, there must be none.
pub fn undo(dirs: &[PathBuf], may_discard: bool) -> Result<i64, Error> {
    let (mut locks, mut records, mut partitions) = (Vec::new(), 0, Vec::new());
    for dir in dirs {
        let own = dir.join(OWN_FOLDER);
        if own.join(FINISHED).exists() || (is_imported(dir) && !dir.join(META_PROPERTIES).exists()) {
            return Err(Error::Finished(dir.clone()));
        }
        if !dir.join(META_PROPERTIES).exists() || (!is_imported(dir) && !awaits_import(dir)) {
            return Err(Error::NotImported(dir.clone()));
        }
        locks.push((exclude_imports(dir)?, is_imported(dir).then(|| exclude_brokers(&own)).transpose()?));
        // Without any one of its folders, Milena can neither start nor export what the others hold.
        if let Some(all) = imported_together(&own)?.filter(|all| *all > dirs.len()) {
            return Err(Error::NotAll { dir: dir.clone(), all });
        }
        if is_imported(dir) && !Pending::is_in(&own) {
            for (name, count) in written_since(dir, dirs)? {
                records += count;
                partitions.push(name);
            }
        }
    }
    if records > 0 && !may_discard {
        return Err(Error::WrittenSince { records, partitions: some_of(partitions) });
    }
    dirs.iter().try_for_each(|dir| remove_own(dir)).map(|()| records)
}

/// How many directories the import had that made Milena's folder `own`.
fn imported_together(own: &Path) -> Result<Option<usize>, Error> {
    let mark = read_text(&own.join(IMPORTED))?.unwrap_or_default();
    Ok(mark.lines().find_map(|line| line.strip_prefix(DIRECTORIES)?.parse().ok()))
}

/// The partitions in Milena's folder of `dir` that end after Apache's in any of `dirs`, and by how many offsets.
fn written_since(dir: &Path, dirs: &[PathBuf]) -> Result<Vec<(String, i64)>, Error> {
    let (own, mut found) = (dir.join(OWN_FOLDER), Vec::new());
    for name in list(&own)? {
        match folder_kind(&name) {
            Some(DirEntryKind::Partition { topic, .. }) if !names::is_internal(&topic) => {}
            _ => continue,
        }
        let ours = PartitionFolder::open(&own.join(&name), false, Offset::ZERO);
        let theirs =
            dirs.iter().find_map(|dir| PartitionFolder::open(&dir.join(&name), false, Offset::ZERO).ok());
        let theirs =
            theirs.filter(|it| ours.as_ref().is_ok_and(|ours| ours.topic_id().ok() == it.topic_id().ok()));
        let before = theirs.and_then(|it| it.end_unverified()).unwrap_or(Offset::ZERO);
        // A log that cannot be read may hold records.
        let count = ours.ok().and_then(|it| it.end_unverified()).map_or(1, |end| end.0 - before.0);
        if count > 0 {
            found.push((name, count));
        }
    }
    Ok(found)
}

/// Removes Apache's files from each of `dirs`, also while Milena runs. Returns the bytes that this has freed, and what
/// it has kept: that was not taken over, and may be the last copy of something.
pub fn finish(dirs: &[PathBuf]) -> Result<(u64, Vec<PathBuf>), Error> {
    let mut locks = Vec::new();
    for dir in dirs {
        match own_root(dir) {
            own if own == *dir => return Err(Error::NotImported(dir.clone())),
            own if Pending::is_in(&own) => return Err(Error::NotStarted(dir.clone())),
            _ => locks.push((exclude_imports(dir)?, KafkaLock::take(dir)?)),
        }
    }
    for own in dirs.iter().map(|dir| own_root(dir)) {
        write(&own.join(FINISHED), "")?;
        sync_dir(&own)?;
    }
    let (mut freed, mut kept) = (0, Vec::new());
    for dir in dirs {
        let mark = read_text(&own_root(dir).join(IMPORTED))?.unwrap_or_default();
        let linked: BTreeSet<&str> = mark.lines().filter_map(|line| line.strip_prefix(LINKED)).collect();
        let is_obsolete = |name: &String| match folder_kind(name) {
            Some(_) if !dir.join(name).is_dir() => false,
            Some(DirEntryKind::Partition { topic, .. }) => {
                linked.contains(&**name)
                    || names::is_internal(&topic)
                    || name == milena_kraft::metadata::DIRECTORY
            }
            Some(kind) => kind == DirEntryKind::Deleted,
            None => ROOT_FILES.contains(&&**name) || CHECKPOINTS.iter().any(|kind| kind.file() == name),
        };
        let (obsolete, others): (Vec<_>, Vec<_>) = list(dir)?.into_iter().partition(is_obsolete);
        kept.extend(
            others
                .iter()
                .filter(|name| ![OWN_FOLDER, "lost+found"].contains(&name.as_str()))
                .map(|name| dir.join(name)),
        );
        for path in obsolete.iter().map(|name| dir.join(name)) {
            let files =
                fs::read_dir(&path).into_iter().flatten().flatten().filter_map(|it| it.metadata().ok());
            // Of a symbolic link only the link is removed.
            if !path.is_symlink() {
                freed += files.filter(|it| it.nlink() == 1).map(|it| it.blocks() * 512).sum::<u64>();
            }
            remove(&path)?;
        }
        sync_dir(dir)?;
    }
    Ok((freed, kept))
}

/// Locks the directory itself, so that no file has to be created beside Apache's.
fn exclude_imports(dir: &Path) -> Result<File, Error> {
    let file = File::open(dir).map_err(Error::io("open", dir))?;
    match file.try_lock() {
        Err(fs::TryLockError::WouldBlock) => Err(Error::InUse(dir.to_owned())),
        // Not every file system can lock a directory.
        Ok(()) | Err(fs::TryLockError::Error(_)) => Ok(file),
    }
}

fn exclude_brokers(own: &Path) -> Result<Box<dyn Send + Sync>, Error> {
    RealFs.lock(&own.join(".lock")).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => Error::InUse(own.to_owned()),
        _ => Error::io("lock", own)(error),
    })
}

fn remove_own(dir: &Path) -> Result<(), Error> {
    let (own, unfinished) = (dir.join(OWN_FOLDER), dir.join(UNFINISHED));
    remove(&unfinished)?;
    if is_imported(dir) {
        fs::rename(&own, &unfinished).map_err(Error::io("rename", &own))?;
        sync_dir(dir)?;
        remove(&unfinished)?;
    }
    Ok(())
}

fn remove(path: &Path) -> Result<(), Error> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::io("remove", path)(error)),
        _ => Ok(()),
    }
}

fn write(path: &Path, text: &str) -> Result<(), Error> {
    fs::write(path, text).map_err(Error::io("write", path))
}

fn sync_dir(dir: &Path) -> Result<(), Error> {
    RealFs.sync_dir(dir).map_err(Error::io("sync", dir))
}
