//! Deletes versions, subjects and contexts. A soft deletion hides a version, but its id still answers.

use milena_security::Operation::Delete;

use super::target::version_number;
use super::{Call, Reply};
use crate::entry::to_json;
use crate::stored::record::Kind;
use crate::stored::{Context, Setting};
use crate::{Code, Refusal, Version};

impl Call<'_> {
    pub(super) fn delete_subject(&mut self, subject: &str) -> Reply {
        let is_permanent = self.admit_deletion(subject)?;
        let (deleted, live): (Vec<_>, Vec<_>) =
            self.at.registry.versions(subject).partition(|it| it.is_deleted);
        let versions = match (is_permanent, live.is_empty()) {
            (_, true) if deleted.is_empty() => return Err(Refusal::no_subject(subject)),
            (true, true) => deleted,
            (false, false) => live,
            (true, false) => {
                return Err(Code::SubjectNotDeleted.because(format!("Subject '{subject}' {NOT_DELETED}")));
            }
            (false, true) => {
                return Err(Code::SubjectDeleted.because(format!("Subject '{subject}' {DELETED}")));
            }
        };
        self.delete(subject, &versions, is_permanent)?;
        Ok(to_json(&Vec::from_iter(versions.iter().map(|it| it.number))))
    }

    pub(super) fn delete_version(&mut self, subject: &str, number: &str) -> Reply {
        let (is_permanent, number) = (self.admit_deletion(subject)?, version_number(number)?);
        let last =
            self.at.registry.versions(subject).next_back().filter(|_| is_permanent).map(|it| it.number);
        let version = self.version(subject, number.or(last), true)?;
        let about = |what| format!("Subject '{subject}' Version {} {what}", version.number);
        match (is_permanent, version.is_deleted) {
            (true, false) => Err(Code::VersionNotDeleted.because(about(NOT_DELETED))),
            (false, true) => Err(Code::VersionDeleted.because(about(DELETED))),
            _ => self.delete(subject, &[version], is_permanent).map(|()| version.number.to_string()),
        }
    }

    /// Its last id is kept, so that no id is given twice.
    pub(super) fn delete_context(&mut self, name: &str) -> Reply {
        self.require_cluster()?;
        if self.at.registry.all().any(|it| it.context() == name) {
            return Err(Code::ContextNotEmpty
                .because(format!("context {name} is not empty; delete its subjects permanently")));
        }
        let known = self.at.registry.contexts.get(name).cloned();
        self.records.extend(known.map(|it| Kind::ContextSet(Context { is_deleted: true, ..it })));
        Ok(String::new())
    }

    /// Returns whether it is permanent.
    fn admit_deletion(&self, subject: &str) -> Result<bool, Refusal> {
        let is_permanent = self.target.flag("permanent");
        if is_permanent { self.require_cluster() } else { self.require(Delete, subject) }
            .map(|()| is_permanent)
    }

    fn delete(&mut self, subject: &str, versions: &[&Version], is_permanent: bool) -> Result<(), Refusal> {
        let registry = self.at.registry;
        registry.check_writable(subject)?;
        let goes = |it: &Version| {
            *it.subject == *subject && versions.binary_search_by_key(&it.number, |it| it.number).is_ok()
        };
        let stays = |it: &&Version| (is_permanent || !it.is_deleted) && !goes(it);
        for version in versions {
            if let Some(referrer) = registry.referrers(version).find(stays) {
                return Err(Code::Referenced.because(format!(
                    "One or more references exist to the schema in version {} of {subject}, such as schema {}",
                    version.number, referrer.id
                )));
            }
            self.records
                .push(if is_permanent { Kind::VersionRemoved } else { Kind::VersionDeleted }(version.key()));
        }
        if is_permanent && registry.versions(subject).count() == versions.len() {
            let none = Setting { scope: subject.to_owned(), value: String::new() };
            self.records.extend([Kind::ConfigSet(none.clone()), Kind::ModeSet(none)]);
        }
        Ok(())
    }
}

const DELETED: &str = "was soft deleted. Set permanent=true to delete permanently";
const NOT_DELETED: &str = "was not deleted first before being permanently deleted";
