//! `milena security init`: makes the files of a protected cluster.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_tls::{Authority, is_host};
use milena_tool_common::output;

use super::init_files::Plan;
use super::password;

/// Random bytes of a password or secret.
const RANDOM_BYTES: usize = 24;
const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;
/// This file is written last, so the others are complete if it exists.
const SERVER_PROPERTIES: &str = "server.properties";

/// Arguments of `milena security init`.
#[derive(Debug, Args)]
pub struct InitArgs {
    /// Directory for the files; created if it is not there.
    #[arg(long, value_name = "DIR", default_value = "tls")]
    dir: PathBuf,
    /// Name or IP address by which clients connect to a broker; may be repeated. One certificate is for all of them.
    #[arg(long = "host", value_name = "HOST", required = true, value_parser = host)]
    hosts: Vec<String>,
    /// Name of the first user, who may do everything.
    #[arg(long, value_name = "NAME", default_value = "admin", value_parser = user)]
    user: String,
    /// File that contains the user's password. Without it one is made up.
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<PathBuf>,
    /// Ask for the user's password.
    #[arg(long, conflicts_with = "new_password_file")]
    ask_password: bool,
    /// Do nothing if the files are there.
    #[arg(long)]
    if_not_exists: bool,
}

impl InitArgs {
    pub fn run(self) -> Outcome {
        let server_properties = self.dir.join(SERVER_PROPERTIES);
        if self.if_not_exists && server_properties.exists() {
            return say(&format!("{} is there already\n", server_properties.display()));
        }
        let advertised = self.hosts.iter().find(|host| !host.starts_with("*.")).ok_or_else(|| {
            Failure::new("clients cannot connect to a name with an asterisk")
                .hint("add --host NAME for the first broker")
        })?;
        let dir = std::path::absolute(&self.dir)?;
        let plan = Plan {
            dir: dir.to_str().ok_or_else(|| Failure::new("the directory's name is not UTF-8"))?.to_owned(),
            host: advertised.clone(),
            user: self.user.clone(),
            password: self.password()?,
            peer_secret: random_text()?,
        };
        write_all(&self.dir, &self.files(&plan)?)?;
        say(&self.summary(&plan))
    }

    fn password(&self) -> Outcome<String> {
        let password = match &self.new_password_file {
            Some(file) => password::of_file(file)?,
            None if self.ask_password => password::ask(&self.user)?,
            None => return random_text(),
        };
        match password.chars().any(char::is_control) {
            false => Ok(password),
            true => Err(Failure::new("the password has more than one line, or other control characters")),
        }
    }

    /// Name, mode and content of each file, in the order in which they are written.
    fn files(&self, plan: &Plan) -> Outcome<[(&'static str, u32, String); 5]> {
        let failed = |error| Failure::new(format!("cannot make the certificates: {error}"));
        let authority = Authority::generate("Kafka authority", SystemTime::now()).map_err(failed)?;
        Ok([
            ("ca.key", PRIVATE, authority.key()),
            ("ca.pem", PUBLIC, authority.certificate().to_owned()),
            ("broker.pem", PRIVATE, authority.issue("broker", &self.hosts).map_err(failed)?),
            ("client.properties", PRIVATE, plan.client_properties()),
            (SERVER_PROPERTIES, PRIVATE, plan.server_properties()),
        ])
    }

    fn summary(&self, plan: &Plan) -> String {
        let (dir, hosts, address) = (self.dir.display(), self.hosts.join(", "), plan.address());
        let user = &plan.user;
        format!(
            "\
{dir}/server.properties  settings of a broker
{dir}/client.properties  login of {user}, with the password
{dir}/broker.pem         key and certificate for {hosts}
{dir}/ca.pem             truststore for clients
{dir}/ca.key             key of the authority that signed; keep it where no broker is

next:
  milena serve --config {dir}/server.properties
  milena topic create first -b {address} --command-config {dir}/client.properties
  milena security check --config {dir}/server.properties
"
        )
    }
}

fn say(text: &str) -> Outcome {
    let mut out = output::stdout();
    out.write_all(text.as_bytes())?;
    Ok(out.flush()?)
}

/// Writes new files, all or none: an existing one is never touched.
fn write_all(dir: &Path, files: &[(&str, u32, String)]) -> Outcome {
    let failed = |path: &Path, error: io::Error| match error.kind() {
        io::ErrorKind::AlreadyExists => {
            Failure::new(format!("{} is there already, and stays as it is", path.display()))
                .hint("choose another directory: --dir DIR")
        }
        _ => Failure::new(format!("cannot write {}: {error}", path.display())),
    };
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(|error| failed(dir, error))?;
    let mut written = Vec::new();
    for (name, mode, content) in files {
        let path = dir.join(name);
        let result =
            OpenOptions::new().write(true).create_new(true).mode(*mode).open(&path).and_then(|mut file| {
                written.push(path.clone());
                file.write_all(content.as_bytes())?;
                file.sync_all()
            });
        if let Err(error) = result {
            // This call created them, and they are useless without the others.
            written.iter().for_each(|path| _ = std::fs::remove_file(path));
            return Err(failed(&path, error));
        }
    }
    Ok(File::open(dir)?.sync_all()?)
}

/// A random text for a password or a secret.
pub fn random_text() -> Outcome<String> {
    let mut bytes = [0; RANDOM_BYTES];
    getrandom::fill(&mut bytes).map_err(|error| Failure::new(format!("no random numbers: {error}")))?;
    Ok(URL_SAFE_NO_PAD.encode(bytes))
}

fn host(text: &str) -> Result<String, String> {
    match is_host(text) {
        true => Ok(text.to_owned()),
        false => Err("expected a host name or an IP address, without a port".to_owned()),
    }
}

fn user(text: &str) -> Result<String, String> {
    match text.is_empty() || text.contains(':') || text.chars().any(char::is_control) {
        false => Ok(text.to_owned()),
        true => Err("a name has at least one character, and no colon".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn files_are_written_all_or_none_and_never_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let inner = dir.path().join("a/b");
        let files = [("one", PRIVATE, "1".to_owned()), ("two", PUBLIC, "2".to_owned())];
        write_all(&inner, &files).unwrap();
        for (name, mode, content) in &files {
            let path = inner.join(name);
            assert_eq!(std::fs::read_to_string(&path).unwrap(), *content);
            assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & *mode, *mode);
            assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o077 & !mode, 0, "{name}");
        }
        std::fs::remove_file(inner.join("one")).unwrap();
        let again = [("one", PRIVATE, "new".to_owned()), ("two", PUBLIC, "new".to_owned())];
        assert!(
            matches!(write_all(&inner, &again), Err(Failure::Said { what, .. }) if what.contains("two is there already"))
        );
        assert!(!inner.join("one").exists());
        assert_eq!(std::fs::read_to_string(inner.join("two")).unwrap(), "2");
    }
}
