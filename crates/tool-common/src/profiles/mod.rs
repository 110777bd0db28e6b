//! Profiles: the addresses and logins of a user's clusters under names, and the file that keeps them.

pub mod flags;

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use milena_admin::failure::{Failure, Outcome};
use serde::{Deserialize, Serialize};

use crate::outside::read_text;
use crate::security::SecurityArgs;

/// How one cluster is reached. It names files, and contains no password.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    /// Brokers to ask first, separated by commas.
    pub bootstrap_server: String,
    /// Encryption and login.
    #[serde(default)]
    pub security: SecurityArgs,
}

/// The content of the file. An unknown field is refused: a misspelt `ca` would end the encryption.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profiles {
    /// The profile of commands that name no cluster.
    pub current: Option<String>,
    /// By name.
    pub profiles: BTreeMap<String, Profile>,
}

impl Profiles {
    /// The user's profiles; none if there is no file.
    pub fn load() -> Outcome<Self> {
        let Some(path) = path() else { return Ok(Self::default()) };
        let failed = |why: String| Failure::new(format!("cannot use {}: {why}", path.display()));
        let mode = match fs::metadata(&path) {
            Ok(metadata) => metadata.mode(),
            // A service may have a home that it cannot enter.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied
                ) =>
            {
                return Ok(Self::default());
            }
            Err(error) => return Err(failed(error.to_string())),
        };
        if mode & 0o077 != 0 {
            return Err(failed("other users may read or change it".to_owned()).hint("run `chmod 600` on it"));
        }
        let text = read_text(&path).map_err(|error| failed(error.to_string()))?;
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        serde_json::from_str(&text)
            .map_err(|error| failed(error.to_string()).hint("correct or remove that file"))
    }

    /// Changes the file, unless `change` fails. Other commands that change it wait meanwhile.
    pub fn change<T>(change: impl FnOnce(&mut Self) -> Outcome<T>) -> Outcome<T> {
        let path = path()
            .ok_or_else(|| Failure::new("profiles have no place").hint("set HOME or XDG_CONFIG_HOME"))?;
        let failed = |error: io::Error| Failure::new(format!("cannot write {}: {error}", path.display()));
        let folder = path.parent().expect("the path has a folder");
        DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(failed)?;
        let lock = File::open(folder).map_err(failed)?;
        lock.lock().map_err(failed)?;
        let mut profiles = Self::load()?;
        let result = change(&mut profiles)?;
        profiles.save(&path).map_err(failed)?;
        Ok(result)
    }

    /// The profile with this name.
    pub fn get(&self, name: &str) -> Outcome<&Profile> {
        self.profiles.get(name).ok_or_else(|| {
            Failure::new(format!("there is no profile {name:?}"))
                .hint("`milena profile list` shows the profiles")
        })
    }

    fn save(&self, path: &Path) -> io::Result<()> {
        // The file may be a link into a repository of the user's settings.
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let (new, text) = (path.with_extension("new"), serde_json::to_string_pretty(self)?);
        let _ = fs::remove_file(&new);
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&new)?;
        writeln!(file, "{text}")?;
        file.sync_all()?;
        fs::rename(new, path)
    }
}

fn path() -> Option<PathBuf> {
    let folder = |variable| std::env::var_os(variable).map(PathBuf::from).filter(|it| it.is_absolute());
    Some(
        folder("XDG_CONFIG_HOME")
            .or_else(|| Some(folder("HOME")?.join(".config")))?
            .join("milena/profiles.json"),
    )
}
