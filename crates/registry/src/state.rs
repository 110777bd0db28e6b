//! The replicated state. A clone shares all that it does not change.
//!
//! Stored as `v`, subject, zero and number for a version; `c` or `m` and the scope for a config or mode; `x` and the name
//! for a context; `r` for the revision.

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use milena_bug_switches::{Bug, is_on};
use milena_levels::whole;
use milena_state_machine::{Changes, Replicated};
use prost::Message;

use crate::digests::Digests;
use crate::stored::record::Kind;
use crate::stored::{self, Command, Content, Record};
use crate::subject;

/// What a stored pair takes in memory beyond its bytes.
const OVERHEAD_BYTES: usize = 512;

/// Subject and number of a version.
type Key = (Arc<str>, i32);
/// Versions by one of their properties.
type Index<T> = OrdMap<(T, Key), Arc<Version>>;

/// All subjects with their schemas, configs and modes.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Registry {
    revision: u64,
    bytes: usize,
    versions: OrdMap<Key, Arc<Version>>,
    by_id: Index<i32>,
    by_guid: Index<u128>,
    by_reference: Index<Key>,
    pub(crate) configs: OrdMap<String, Arc<str>>,
    pub(crate) modes: OrdMap<String, Arc<str>>,
    pub(crate) contexts: OrdMap<String, stored::Context>,
}

/// A version of a subject.
#[derive(Debug, Clone, PartialEq)]
pub struct Version {
    pub(crate) subject: Arc<str>,
    pub(crate) number: i32,
    pub(crate) id: i32,
    pub(crate) is_deleted: bool,
    pub(crate) time_ms: i64,
    pub(crate) content: Arc<Content>,
    pub(crate) digests: Digests,
}

impl Registry {
    /// Applies a committed command. Returns false if it was decided on another revision, and has changed nothing.
    pub fn apply(&mut self, command: Command, changes: &mut Changes) -> bool {
        if command.revision != self.revision && !is_on(Bug::ApplyOutdatedSchemas) {
            return false;
        }
        command.records.into_iter().filter_map(|it| it.kind).for_each(|it| self.replay(it, changes));
        self.replay(Kind::RevisionSet(self.revision + 1), changes);
        true
    }

    /// The number of commands that have changed it.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// About the memory that it takes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The number of versions, soft-deleted ones included.
    pub fn version_count(&self) -> usize {
        self.versions.len()
    }

    /// By subject and number.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Version> {
        self.versions.values().map(|it| &**it)
    }

    /// The oldest first, soft-deleted ones included.
    pub(crate) fn versions(&self, subject: &str) -> impl DoubleEndedIterator<Item = &Version> + use<'_> {
        let subject = Arc::<str>::from(subject);
        self.versions.range((subject.clone(), 0)..=(subject, i32::MAX)).map(|(_, it)| &**it)
    }

    /// Those that are not deleted, the newest first.
    pub(crate) fn live(&self, subject: &str) -> impl Iterator<Item = &Version> + use<'_> {
        self.versions(subject).rev().filter(|it| !it.is_deleted)
    }

    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<&Version> {
        self.versions.get(&(subject.into(), number)).map(|it| &**it)
    }

    /// In all contexts.
    pub(crate) fn with_id(&self, id: i32) -> impl Iterator<Item = &Version> {
        find(&self.by_id, id)
    }

    pub(crate) fn has_id(&self, subject: &str, id: i32) -> bool {
        self.by_id
            .get_next(&(id, (subject.into(), 0)))
            .is_some_and(|(_, it)| it.id == id && *it.subject == *subject)
    }

    pub(crate) fn with_guid(&self, guid: u128) -> impl Iterator<Item = &Version> {
        find(&self.by_guid, guid)
    }

    pub(crate) fn referrers(&self, version: &Version) -> impl Iterator<Item = &Version> + use<'_> {
        find(&self.by_reference, (version.subject.clone(), version.number))
    }

    /// The highest id that a context has ever had.
    pub(crate) fn last_id(&self, context: &str) -> i32 {
        if is_on(Bug::ReuseSchemaIds) {
            return self.all().map(|it| it.id).max().unwrap_or(0);
        }
        self.contexts.get(context).map_or(0, |it| it.last_id)
    }

    /// The encoded command after which the next `count` ids of every context are never given out.
    pub fn skipping_ids(&self, count: i32) -> Bytes {
        let contexts = self.contexts.keys().map(|it| &**it).chain([subject::DEFAULT]);
        let skip = |name| self.raised(name, self.last_id(name).saturating_add(count));
        let records = contexts.filter_map(skip).map(|kind| Record { kind: Some(kind) }).collect();
        Command { revision: self.revision, records }.encode_to_vec().into()
    }

    /// The record that lets a context exist, with at least this last id.
    pub(crate) fn raised(&self, context: &str, id: i32) -> Option<Kind> {
        let last_id = self.last_id(context).max(id);
        let next = stored::Context { name: context.to_owned(), last_id, is_deleted: false };
        (self.contexts.get(context) != Some(&next)).then_some(Kind::ContextSet(next))
    }

    fn insert(&mut self, version: Version, changes: &mut Changes) {
        let (key, version) = ((version.subject.clone(), version.number), Arc::new(version));
        self.remove(&key);
        changes.set(stored_key(&key), || Some(encoded(version.record())));
        self.bytes += version.bytes();
        for referenced in version.referenced() {
            self.by_reference.insert((referenced, key.clone()), version.clone());
        }
        self.by_id.insert((version.id, key.clone()), version.clone());
        self.by_guid.insert((version.content.guid(), key.clone()), version.clone());
        self.versions.insert(key, version);
    }

    fn remove(&mut self, key: &Key) {
        let Some(version) = self.versions.remove(key) else { return };
        self.bytes -= version.bytes();
        for referenced in version.referenced() {
            self.by_reference.remove(&(referenced, key.clone()));
        }
        self.by_id.remove(&(version.id, key.clone()));
        self.by_guid.remove(&(version.content.guid(), key.clone()));
    }

    fn set(
        &mut self,
        record: &Kind,
        stored::Setting { scope, value }: &stored::Setting,
        changes: &mut Changes,
    ) {
        let (prefix, all) = match record {
            Kind::ConfigSet(_) => ('c', &mut self.configs),
            _ => ('m', &mut self.modes),
        };
        changes.set(format!("{prefix}{scope}"), || (!value.is_empty()).then(|| encoded(record.clone())));
        let bytes = |value: &str| OVERHEAD_BYTES + scope.len() + value.len();
        self.bytes -= all.remove(scope).map_or(0, |it| bytes(&it));
        if !value.is_empty() {
            self.bytes += bytes(value);
            all.insert(scope.clone(), value.as_str().into());
        }
    }
}

impl Replicated for Registry {
    type Record = Kind;
    type Error = String;

    fn replay(&mut self, record: Kind, changes: &mut Changes) {
        match record {
            Kind::VersionSet(stored::Version { subject, number, id, is_deleted, time_ms, content }) => {
                let (subject, content) = (subject.into(), content.unwrap_or_default().into());
                self.insert(
                    Version {
                        subject,
                        number,
                        id,
                        is_deleted,
                        time_ms,
                        content,
                        digests: Digests::default(),
                    },
                    changes,
                );
            }
            Kind::VersionDeleted(key) => {
                if let Some(version) = self.version(&key.subject, key.number).cloned() {
                    self.insert(Version { is_deleted: true, ..version }, changes);
                }
            }
            Kind::VersionRemoved(key) => {
                let key = (key.subject.into(), key.number);
                self.remove(&key);
                changes.remove(stored_key(&key));
            }
            Kind::ConfigSet(ref it) | Kind::ModeSet(ref it) => self.set(&record, it, changes),
            Kind::ContextSet(ref it) => {
                self.contexts.insert(it.name.clone(), it.clone());
                changes.put(format!("x{}", it.name), encoded(record));
            }
            Kind::RevisionSet(revision) => {
                self.revision = revision;
                changes.put("r", encoded(record));
            }
        }
    }

    fn read(_key: &[u8], value: Bytes) -> Result<Vec<Kind>, String> {
        Ok(Vec::from_iter(whole::<Record>(value).map_err(|it| it.to_string())?.kind))
    }
}

impl Version {
    pub(crate) fn context(&self) -> &str {
        subject::split(&self.subject).0
    }

    pub(crate) fn key(&self) -> stored::VersionKey {
        stored::VersionKey { subject: self.subject.to_string(), number: self.number }
    }

    pub(crate) fn record(&self) -> Kind {
        let Self { number, id, is_deleted, time_ms, .. } = *self;
        let (subject, content) = (self.subject.to_string(), Some(Content::clone(&self.content)));
        Kind::VersionSet(stored::Version { subject, number, id, is_deleted, time_ms, content })
    }

    pub(crate) fn bytes(&self) -> usize {
        OVERHEAD_BYTES + self.subject.len() + self.content.encoded_len()
    }

    fn referenced(&self) -> impl Iterator<Item = Key> {
        self.content
            .references
            .iter()
            .map(|it| (subject::within(self.context(), &it.subject).into(), it.version))
    }
}

fn find<T: Ord + Clone>(index: &Index<T>, wanted: T) -> impl Iterator<Item = &Version> {
    let from = index.range((wanted.clone(), (Arc::default(), 0))..);
    from.take_while(move |(key, _)| key.0 == wanted).map(|(_, it)| &**it)
}

fn stored_key((subject, number): &Key) -> Vec<u8> {
    [b"v", subject.as_bytes(), &[0], &number.to_be_bytes()].concat()
}

fn encoded(kind: Kind) -> Bytes {
    Record { kind: Some(kind) }.encode_to_vec().into()
}
