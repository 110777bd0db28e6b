//! Checks that the files which were read are the ones that kustomize would give.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use crate::findings::Remark;
use crate::manifests::kustomization::{self, ADVICE, FILE_NAMES};
use crate::manifests::{Manifests, Summary};

/// `read` has all files and folders by their real paths. A Secret that is not listed counts only if its file is an argument.
pub fn check(
    read: &BTreeMap<PathBuf, Summary>,
    arguments: &[PathBuf],
    manifests: &mut Manifests,
) -> Vec<Remark> {
    let (mut mistakes, mut folders, mut listed) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for (file, summary) in read {
        let (Some(folder), Some(paths)) = (file.parent(), &summary.listed) else { continue };
        folders.insert(folder);
        for (path, place) in paths {
            match folder.join(path).canonicalize().ok().filter(|it| read.contains_key(it)) {
                Some(path) => _ = listed.insert(path),
                None => mistakes.push(place.remark(format!("{path} is not among the files; {ADVICE}"))),
            }
        }
    }
    let mut searched = BTreeSet::new();
    let arguments = BTreeSet::from_iter(arguments.iter().filter_map(|it| it.canonicalize().ok()));
    for (file, summary) in read.iter().filter(|(_, it)| it.resource.is_some() || it.secret.is_some()) {
        // Whether the file is listed, or lies in a listed folder with a kustomization of its own.
        let mut is_listed = listed.contains(file);
        for folder in file.ancestors().skip(1).filter(|it| it.is_absolute()) {
            let has_kustomization = folders.contains(folder);
            if has_kustomization && !is_listed {
                let text = format!("the kustomization of {} does not list this file", folder.display());
                if let Some(place) = &summary.resource {
                    mistakes.push(place.remark(format!("{text}; list it, or {ADVICE}")));
                } else if let Some(place) = summary.secret.as_ref().filter(|_| !arguments.contains(file)) {
                    manifests.pass_over_secrets(&place.file, &text);
                }
                break;
            }
            if !has_kustomization && searched.insert(folder) {
                mistakes.extend(check_above(folder, read, manifests));
            }
            is_listed = listed.contains(folder) || (is_listed && !has_kustomization);
        }
    }
    mistakes
}

/// Reads a kustomization above the files, which is no argument. Only it tells that a file is a patch and no whole
/// resource, or that a user has a Secret.
fn check_above(folder: &Path, read: &BTreeMap<PathBuf, Summary>, manifests: &mut Manifests) -> Vec<Remark> {
    let mut mistakes = Vec::new();
    for file in FILE_NAMES.iter().map(|it| folder.join(it)).filter(|it| it.is_file()) {
        let text = milena_config::text::decode(&fs::read(&file).unwrap_or_default());
        manifests.pass_over_generators(&file.display().to_string(), &text);
        for (path, named_at) in kustomization::patches(&file.display().to_string(), &text) {
            let patch = folder.join(path).canonicalize().ok().and_then(|it| read.get(&it)?.resource.as_ref());
            mistakes
                .extend(patch.map(|it| it.remark(format!("this file is a patch of {named_at}; {ADVICE}"))));
        }
    }
    mistakes
}
