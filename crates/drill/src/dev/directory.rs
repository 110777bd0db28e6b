//! The directory with the data and logs of the nodes.

use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use milena_admin::counted;
use milena_admin::failure::{Failure, Outcome};

/// Removes the directory `$0` at the end of its input, which this program and all nodes hold open. That works after
/// SIGKILL too.
const REMOVER: &str = r#"trap '' HUP INT TERM; read -r _; command -p rm -rf -- "$0""#;

pub struct Directory {
    pub path: PathBuf,
    owner: Owner,
}

enum Owner {
    /// The directory is kept, and locked meanwhile.
    User { _lock: File },
    /// It is temporary, and this process runs [`REMOVER`].
    Remover(Child),
}

impl Directory {
    /// A new directory that only this user can read.
    pub fn temporary() -> Outcome<Self> {
        let name = format!("milena-dev-{:016x}", milena_random::word());
        let path = std::path::absolute(std::env::temp_dir().join(name))?;
        let mut remover = Command::new("/bin/sh");
        remover.args(["-c", REMOVER]).arg(&path).process_group(0);
        let remover = remover.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let remover = remover.map_err(|error| Failure::new(format!("cannot run /bin/sh: {error}")))?;
        let directory = Self { path, owner: Owner::Remover(remover) };
        DirBuilder::new().mode(0o700).create(&directory.path).map_err(|error| {
            Failure::new(format!("cannot create {}: {error}", directory.path.display()))
                .hint("name another place with TMPDIR or --data-dir")
        })?;
        Ok(directory)
    }

    /// The user's directory for so many nodes.
    pub fn named(path: &Path, count: u16) -> Outcome<Self> {
        let (path, name) = (std::path::absolute(path)?, path.display());
        let lock = fs::create_dir_all(&path).and_then(|()| File::open(&path));
        let lock = lock.map_err(|error| Failure::new(format!("cannot use the directory {name}: {error}")))?;
        lock.try_lock().map_err(|error| match error {
            fs::TryLockError::WouldBlock => Failure::new(format!("another `milena dev` uses {name}")),
            fs::TryLockError::Error(error) => Failure::new(format!("cannot lock {name}: {error}")),
        })?;
        if path.join("meta.properties").exists() {
            return Err(Failure::new(format!("{name} is the data directory of one broker"))
                .hint("run `milena serve --data-dir` on it, or name another directory"));
        }
        let directory = Self { path, owner: Owner::User { _lock: lock } };
        // A node whose data was removed still has its log, and the other way round.
        let is_there = |id: &i32| directory.data(*id).exists() || directory.log(*id).exists();
        match (1..=9).rfind(is_there) {
            Some(found) if found != i32::from(count) => {
                Err(Failure::new(format!("{name} holds a cluster of {}", counted(found as usize, "broker")))
                    .hint(format!("add -n {found}, or name another directory")))
            }
            _ => Ok(directory),
        }
    }

    pub fn is_kept(&self) -> bool {
        matches!(self.owner, Owner::User { .. })
    }

    pub fn data(&self, id: i32) -> PathBuf {
        self.path.join(format!("node{id}"))
    }

    pub fn log(&self, id: i32) -> PathBuf {
        self.path.join(format!("node{id}.log"))
    }

    /// Keeps a temporary directory for as long as `node` or a process of it exists.
    pub fn outlast(&self, node: &mut Command) -> Outcome {
        if let Owner::Remover(Child { stdin: Some(input), .. }) = &self.owner {
            node.stdin(std::os::fd::AsFd::as_fd(input).try_clone_to_owned()?);
        }
        Ok(())
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if let Owner::Remover(remover) = &mut self.owner {
            // This closes its input first.
            let _ = remover.wait();
        }
    }
}
