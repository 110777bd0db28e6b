//! Reads the files and folders of the command line, and the folder of passwords.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use milena_security::Secret;

use crate::findings::{Findings, Remark};
use crate::kustomize;
use crate::manifests::{Manifests, SecretRef, Summary, is_program, kustomization};
use crate::plan::{Action, Change};

const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];
/// How much of any other file is searched for resources.
const SEARCHED_BYTES: u64 = 1 << 20;

/// Adds the resources in files, in folders and on standard input.
pub fn read(paths: &[PathBuf], manifests: &mut Manifests, findings: &mut Findings) {
    // By their real paths, because a link may lead back to its own folder.
    let mut seen = BTreeMap::new();
    let mut files = Vec::new();
    let mut pending: Vec<PathBuf> = paths.iter().rev().cloned().collect();
    while let Some(path) = pending.pop() {
        let real = path.canonicalize().unwrap_or_else(|_| path.clone());
        if seen.contains_key(&real) {
            continue;
        }
        let is_stdin = path == Path::new("-");
        let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
        let mut add = |bytes: Vec<u8>| {
            files.extend([path.clone(), real.clone()]);
            manifests.read(&name, &milena_config::text::decode(&bytes), findings)
        };
        let done = if is_stdin {
            let mut bytes = Vec::new();
            io::stdin().read_to_end(&mut bytes).map(|_| add(bytes))
        } else if is_program(&name) && !path.is_dir() {
            Err(io::Error::other("it is a program; render it first, and pipe the result to milena apply -"))
        } else if path.join("Chart.yaml").exists() {
            Err(io::Error::other("it is a chart; render it first: helm template CHART | milena apply -"))
        } else if path.is_dir() {
            children(&path, manifests, findings)
                .map(|it| pending.extend(it.into_iter().rev()))
                .map(|()| Summary::default())
        } else {
            fs::read(&path).map(add)
        };
        match done {
            Ok(summary) => _ = seen.insert(real, summary),
            Err(error) => findings.mistakes.push(Remark::general(format!("cannot read {name}: {error}"))),
        }
    }
    for folder in paths.iter().filter(|it| it.is_dir()) {
        let real = folder.canonicalize().unwrap_or_else(|_| folder.clone());
        if !files.iter().any(|it| it.starts_with(folder) || it.starts_with(&real)) {
            manifests.pass_over_folder(folder);
        }
    }
    // A kustomization with a mistake lists nothing.
    if findings.mistakes.is_empty() {
        findings.mistakes = kustomize::check(&seen, paths, manifests);
    }
}

/// The files and folders to read. Hidden names are left out: `.git`, and the copies in a mounted ConfigMap.
fn children(folder: &Path, manifests: &mut Manifests, findings: &mut Findings) -> io::Result<Vec<PathBuf>> {
    let mut names = fs::read_dir(folder)?.map(|it| Ok(it?.file_name())).collect::<io::Result<Vec<_>>>()?;
    names.sort();
    if names.is_empty() {
        manifests.pass_over_folder(folder);
    }
    let mut found = Vec::new();
    for name in names {
        let (path, is_hidden) = (folder.join(&name), name.as_encoded_bytes().starts_with(b"."));
        let is_yaml = kustomization::FILE_NAMES.iter().any(|it| name == *it)
            || path
                .extension()
                .is_some_and(|it| EXTENSIONS.iter().any(|known| it.eq_ignore_ascii_case(known)));
        if !is_hidden && (is_yaml || path.is_dir()) {
            found.push(path);
        } else if !is_hidden && !path.exists() {
            manifests.pass_over_empty(format!("the link {} leads nowhere", path.display()));
        } else if path.is_file() && (is_yaml || !is_hidden) {
            // A file that the caller may not read, such as a key, is judged by its name.
            let mut bytes = Vec::new();
            let _ = File::open(&path).and_then(|it| it.take(SEARCHED_BYTES).read_to_end(&mut bytes));
            let text = milena_config::text::decode(&bytes);
            manifests.pass_over_file(&path.display().to_string(), &text, &mut findings.warnings);
        }
    }
    Ok(found)
}

/// Gives each user the password of its Secret: from the files, or else from `folder`.
pub fn find_passwords(manifests: &mut Manifests, folder: Option<&Path>, findings: &mut Findings) {
    let mut find = |user: &str, secret: &SecretRef| match password(manifests, folder, user, secret) {
        Ok(password) => {
            let doubt = manifests.doubt_about_secret(secret).filter(|_| password.is_none());
            let warning = |why: &Remark| Remark {
                text: format!("{}, so no password is read from it", why.text),
                ..why.clone()
            };
            findings.warnings.extend(doubt.map(warning));
            password
        }
        Err(mistake) => {
            findings.mistakes.push(mistake);
            None
        }
    };
    let found: Vec<_> = manifests.users.iter().map(|(name, it)| find(name, it.secret.as_ref()?)).collect();
    manifests.users.values_mut().zip(found).for_each(|(user, password)| user.password = password);
}

fn password(
    manifests: &Manifests,
    folder: Option<&Path>,
    user: &str,
    secret: &SecretRef,
) -> Result<Option<Secret>, Remark> {
    if let Some(password) = manifests.password(secret)? {
        return Ok(Some(password));
    }
    let path = folder.map(|it| it.join(&secret.name).join(&secret.key));
    // A generated password lies under the user's name, whatever name Strimzi has given to its Secret.
    let generated = folder.filter(|_| !secret.is_named).map(|it| it.join(user).join(&secret.key));
    for path in path.iter().chain(&generated) {
        match fs::read(path) {
            Ok(bytes) => return secret.password(bytes).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                return Err(secret.place.remark(format!("cannot read {}: {error}", path.display())));
            }
        }
    }
    let SecretRef { place, name, key, is_named: true, .. } = secret else { return Ok(None) };
    let other = match path {
        Some(path) => format!("there is no file {}", path.display()),
        None => format!("no --secrets DIR has a file {name}/{key}"),
    };
    Err(place.remark(format!("the files have no Secret {name} with the key {key}, and {other}")))
}

/// Makes the passwords that new users lack. Each is on disk before a broker gets it, so that none is ever lost.
pub fn generate_passwords(changes: &mut [Change], folder: &Path, findings: &mut Findings) {
    for change in changes {
        let Action::SetPassword { user, password: slot @ None, .. } = &mut change.action else { continue };
        let (folder, password) = (folder.join(&*user), Secret::from(milena_admin::users::salt()));
        match write_password(&folder, &password) {
            Ok(()) => *slot = Some(password),
            Err(error) => findings.mistakes.push(Remark {
                place: change.place.clone(),
                text: format!(
                    "user {user} has no password, and {}/password cannot be made: {error}",
                    folder.display()
                ),
            }),
        }
    }
}

fn write_password(folder: &Path, password: &Secret) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    let mut file =
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(folder.join("password"))?;
    file.write_all(password.expose())?;
    file.sync_all()
}
