//! `milena cluster recover`: makes a cluster of one stopped node, or lets another node join that cluster.
//!
//! The new Raft log is prepared beside the old one, which is kept. A run that is interrupted can be repeated.

mod plan;

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_cluster::{ClusterMachine, Committed};
use milena_log::{LogDir, MetaProperties};
use milena_metadata::BrokerId;
use milena_quorum::{Founding, GroupId, NodeId, StoredLog};
use milena_tool_common::consent;
use milena_tool_common::output::{printable, say};

use crate::node::{identify, lock};
use crate::{cannot, failure};
use plan::Plan;

/// The folder with the new files, until they are in place. Its `meta.properties` is written last.
const NEW: &str = "recovering";
const META: &str = "meta.properties";
const RAFT: &str = "raft";
const ASSIGNMENT: &str = "replicas.json";

/// Make a cluster of one stopped node, after the majority of the voters was lost for good.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// The node's directory with the metadata: metadata.log.dir, or the first of log.dirs.
    dir: PathBuf,
    /// Instead, set this node's metadata aside, so that it can join a running cluster with its partitions.
    #[arg(long)]
    rejoin: bool,
    /// Recover from a node that is no voter. The settings of all other nodes must name its address.
    #[arg(long, conflicts_with = "rejoin")]
    no_voter_left: bool,
    /// Do not ask.
    #[arg(short = 'y', long, visible_alias = "yes")]
    accept_loss: bool,
}

impl RecoverArgs {
    pub fn run(self) -> Outcome {
        let (root, meta) = identify(&self.dir)?;
        let (dir, new) = (lock(&root)?, root.join(NEW));
        match new.join(META).exists() {
            true => say(format_args!("finishing an interrupted recovery"))?,
            false => self.prepare(&dir, meta).inspect_err(|_| drop(fs::remove_dir_all(&new)))?,
        }
        let owner = fs::metadata(root.join(META));
        owner.and_then(|it| give_to(&it, &new)).map_err(cannot("change the owner of", &new))?;
        let kept = put_in_place(&root).map_err(cannot("replace the metadata in", &root))?;
        dir.write_founding(None).and_then(|()| dir.sync_all()).map_err(failure)?;
        say(format_args!("done; the former metadata is in {}", kept.display()))?;
        match kept.join(ASSIGNMENT).exists() {
            true => say(format_args!(
                "start this node before any other; {} has the former replicas",
                kept.join(ASSIGNMENT).display()
            )),
            false => say(format_args!("start this node while the cluster runs")),
        }
    }

    fn prepare(&self, dir: &LogDir, meta: MetaProperties) -> Outcome {
        let (old, new, directory) = (dir.root().join(RAFT), dir.root().join(NEW), milena_random::uuid());
        if !old.is_dir() {
            return Err(Failure::new(format!("there is no folder raft in {}", dir.root().display()))
                .hint("give metadata.log.dir, or the first of log.dirs"));
        }
        let clear = || -> io::Result<()> {
            if new.exists() {
                fs::remove_dir_all(&new)?;
            }
            fs::create_dir_all(new.join(RAFT))
        };
        let copy = || -> io::Result<()> {
            clear()?;
            fs::read_dir(&old)?.try_for_each(|file| {
                file.and_then(|it| fs::copy(it.path(), new.join(RAFT).join(it.file_name()))).map(drop)
            })
        };
        let copied = copy();
        // Damaged metadata is a reason to rejoin, too.
        let former = (self.rejoin && copied.is_ok()).then(|| founding(&new)).flatten();
        if self.rejoin { clear() } else { copied }.map_err(cannot("copy", &old))?;
        let (raft, node) = (
            StoredLog::open(&new).map_err(failure)?.expect("its folder was created"),
            NodeId(meta.node_id as u64),
        );
        if self.rejoin {
            self.confirm(&[
                format!("node {node} forgets its metadata, and takes that of the running cluster"),
                "if its settings name no other node, it must not be a voter: see milena cluster remove-voter"
                    .to_owned(),
                "its replicas lose the records that their leaders lack; other logs are set aside".to_owned(),
            ])?;
            raft.begin_empty(node).map_err(failure)?;
            let earlier = || fs::read_to_string(dir.root().join(StoredLog::EMPTIED)).unwrap_or_default();
            let former = former.map_or_else(earlier, |it| it.to_string());
            fs::write(new.join(StoredLog::EMPTIED), former).map_err(cannot("write to", &new))?;
        } else {
            let plan = Plan::of(&raft, BrokerId(meta.node_id), directory, self.no_voter_left)?;
            self.confirm(&plan.effects)?;
            for (group, commands) in plan.commands {
                raft.force_single_voter(group, node, commands).map_err(failure)?;
            }
            fs::write(new.join(ASSIGNMENT), plan.assignment.to_string()).map_err(cannot("write to", &new))?;
        }
        drop(raft);
        dir.sync_all().map_err(failure)?;
        lock(&new)?
            .write_meta_properties(&MetaProperties { directory_id: directory.to_string(), ..meta })
            .map_err(failure)
    }

    fn confirm(&self, effects: &[String]) -> Outcome {
        effects.iter().try_for_each(|it| say(format_args!("{}", printable(it))))?;
        if self.accept_loss { Ok(()) } else { consent::ask() }
    }
}

/// The identity of the history in the Raft log of `dir`, if it can be read.
fn founding(dir: &Path) -> Option<Founding> {
    let metadata = Committed::new();
    StoredLog::open(dir).ok()??.replay(GroupId::CLUSTER, &mut ClusterMachine::new(metadata.clone())).ok()?;
    metadata.image().founding()
}

/// Gives what root has made at `path` to the owner of another file, or the node could not write it.
fn give_to(owner: &fs::Metadata, path: &Path) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    if found.uid() != 0 || owner.uid() == 0 {
        return Ok(());
    }
    if found.is_dir() {
        fs::read_dir(path)?.try_for_each(|it| give_to(owner, &it?.path()))?;
    }
    lchown(path, Some(owner.uid()), Some(owner.gid()))
}

/// Exchanges the old files for the new ones. Returns the folder with the old ones.
fn put_in_place(root: &Path) -> io::Result<PathBuf> {
    let (new, old) = (root.join(NEW), root.join(NEW).join("old"));
    fs::create_dir_all(&old)?;
    if new.join(RAFT).exists() {
        fs::copy(root.join(META), old.join(META))?;
        for from in
            [new.join(ASSIGNMENT), root.join("state"), root.join(RAFT)].iter().filter(|it| it.exists())
        {
            fs::rename(from, old.join(from.file_name().expect("it was joined")))?;
        }
        fs::rename(new.join(RAFT), root.join(RAFT))?;
    }
    let kept = (1..)
        .map(|nth| root.join(format!("before-recovery.{nth}")))
        .find(|it| !it.exists())
        .expect("some number is free");
    fs::rename(old, &kept)?;
    fs::rename(new.join(META), root.join(META))?;
    fs::remove_dir_all(new).map(|()| kept)
}
