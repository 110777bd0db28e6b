//! The inputs of the process: text files and the environment, in any encoding.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use milena_config::{JavaProperties, providers, text};
use milena_http_client::Proxies;

/// The text of a file that people wrote, see [`text::decode`].
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    std::fs::read(path).map(text::decode)
}

/// The process's variables. Those that are not UTF-8 are read as Latin-1.
pub fn variables() -> impl Iterator<Item = (String, String)> {
    let decode = |bytes: OsString| text::decode(bytes.into_vec());
    std::env::vars_os().map(move |(name, value)| (decode(name), decode(value)))
}

/// The same of another process, as they were at its start.
pub fn variables_of(pid: u32) -> io::Result<Vec<(String, String)>> {
    let variable = |pair: &[u8]| {
        let at = pair.iter().position(|byte| *byte == b'=')?;
        Some((text::decode(pair[..at].to_vec()), text::decode(pair[at + 1..].to_vec())))
    };
    Ok(crate::platform::environment(pid)?.split(|byte| *byte == 0).filter_map(variable).collect())
}

/// Lets requests for keys, tokens and schemas use the proxies that the environment names.
pub fn install_proxies() {
    let variables: Vec<_> = variables().collect();
    let java = JavaProperties::read(&variables);
    let variable = |name: &str| variables.iter().find(|(it, _)| it == name).map(|(_, value)| value.as_str());
    Proxies::read(|name| java.get(name), variable).install();
}

/// Reads what settings refer to by `config.providers`.
#[derive(Debug, Clone, Copy)]
pub struct Outside;

impl providers::Outside for Outside {
    fn variable(&self, name: &str) -> Option<String> {
        std::env::var_os(name).map(|value| text::decode(value.into_vec()))
    }

    fn read(&self, file: &Path) -> Result<Vec<u8>, String> {
        std::fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))
    }

    fn real_path(&self, path: &Path) -> Option<PathBuf> {
        path.canonicalize().ok()
    }
}

/// The same with given variables, of which later ones win.
#[derive(Debug)]
pub struct WithVariables(pub Vec<(String, String)>);

impl providers::Outside for WithVariables {
    fn variable(&self, name: &str) -> Option<String> {
        self.0.iter().rfind(|(it, _)| it == name).map(|(_, value)| value.clone())
    }

    fn read(&self, file: &Path) -> Result<Vec<u8>, String> {
        Outside.read(file)
    }

    fn real_path(&self, path: &Path) -> Option<PathBuf> {
        Outside.real_path(path)
    }
}
