//! One round of a partition's leader: it deletes, drops and uploads objects, and commits the manifest that says so.
//!
//! A round may end at any point. What it has uploaded is then in no manifest, and a later round finds and deletes it.

mod cleanup;
mod repair;
mod upload;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use milena_metadata::decide::tiers::TierCommit;
use milena_metadata::tier::TierPointer;
use milena_records::Offset;
use milena_replica::{FetchRead, Fetched};
use milena_wire::Uuid;

use crate::part::seal;
use crate::stored::{self, Entry, Inherited, Page};
use crate::{Answer, Content, Manifest, Part, Parts, Store, TierError, Work, keys};

/// Memory for an upload, until it is dropped.
pub type Reservation = Box<dyn Send>;

/// What a round needs of its broker.
pub trait Leader: Send + Sync {
    /// Reads the local log.
    fn read(&self, read: FetchRead) -> Answer<'_, Fetched>;
    /// Waits until so many bytes may be held and uploaded.
    fn reserve(&self, bytes: usize) -> Answer<'_, Reservation>;
    /// Commits a pointer, and waits until the replica has it. `manifest` is what it names.
    fn commit(&self, commit: TierCommit, manifest: Content) -> Answer<'_, ()>;
    /// Random bits for a name.
    fn random(&self) -> u64;
    /// For how long the round has run.
    fn elapsed_ms(&self) -> i64;
    /// See [`milena_log::Log::removals`].
    fn removals(&self) -> u64;
}

/// The sizes of what is written. A reader depends on none of them.
#[derive(Debug, Clone, Copy)]
pub struct Sizes {
    /// An object is written with one request, so that a failure leaves nothing that a listing would not show.
    pub object_bytes: usize,
    /// A chunk is read with one request.
    pub chunk_bytes: usize,
    pub page_entries: usize,
}

impl Default for Sizes {
    fn default() -> Self {
        Self { object_bytes: 16 << 20, chunk_bytes: 2 << 20, page_entries: 200 }
    }
}

/// A round that is about to run.
pub struct Round<'a> {
    /// What is due.
    pub work: &'a Work,
    /// Id and name of the topic.
    pub topic: (Uuid, &'a str),
    /// The partition's [empty pointer](TierPointer::empty), with this cluster's store id.
    pub place: TierPointer,
    /// The sizes of new objects.
    pub sizes: Sizes,
    pub store: &'a dyn Store,
    /// Manifests and pages.
    pub parts: &'a dyn Parts,
    /// The broker.
    pub leader: &'a dyn Leader,
}

/// What a round has done.
#[derive(Debug, Default)]
pub struct RoundResult {
    /// Bytes of the batches that it has uploaded.
    pub uploaded_bytes: u64,
    pub uploaded_objects: u64,
    /// Objects that it has deleted.
    pub deleted: u64,
    /// Objects that it has found in no manifest.
    pub orphans: u64,
    /// Why it has left a part of its work.
    pub failure: Option<TierError>,
    /// Other store ids below which the partition has objects.
    pub earlier: Vec<Uuid>,
    /// Whether it has compared the folder with the manifest, and uploaded all that was lost and is on the disk.
    pub(crate) has_searched: bool,
    /// The key of an object that the manifest needs and the store lacks.
    pub(crate) missing: Option<String>,
    pub(crate) end: Offset,
    pub(crate) dropped_ms: Option<i64>,
    pub(crate) deleted_to_ms: i64,
}

/// The next manifest, while it is being made.
struct Draft<'a> {
    round: &'a Round<'a>,
    manifest: Manifest,
    result: RoundResult,
    /// By key, the objects that it needs and the store may not have as they were written.
    doubts: BTreeMap<String, repair::Doubt>,
}

impl Round<'_> {
    /// Does the work. After an error the manifest may or may not be committed.
    pub async fn run(&self) -> Result<RoundResult, TierError> {
        let manifest = match &self.work.before {
            Some(before) if before.end <= self.work.expiry.start => self.load_expired(before).await?,
            Some(before) => match Manifest::load(self.parts, before).await {
                Err(error) if self.work.sweeps && self.gives_up(&error, before.start) => {
                    self.replace_lost(before).await?
                }
                loaded => Manifest::clone(&*loaded?),
            },
            None => Manifest { pointer: self.place.clone(), stored: Default::default() },
        };
        let mut draft =
            Draft { round: self, manifest, result: RoundResult::default(), doubts: BTreeMap::new() };
        // Uploads go on in a store that refuses to delete or to list.
        draft.result.failure = draft.delete_dropped().await.err();
        let committed = draft.manifest.clone();
        if self.work.sweeps {
            draft.search().await?;
        }
        draft.drop_expired().await?;
        draft.upload_lost().await?;
        draft.replace_cleaned().await?;
        if let Err(error) = draft.upload_new().await {
            draft.result.failure = Some(error);
        }
        let is_doubted = draft.doubts.contains_key(&self.key(&committed.pointer.manifest));
        if draft.manifest != committed || is_doubted || committed.pointer.owner != self.place.owner {
            draft.commit().await?;
        }
        let dropped_ms = draft.manifest.stored.dropped.iter().map(|it| it.since_ms).min();
        Ok(RoundResult { end: draft.manifest.pointer.end, dropped_ms, ..draft.result })
    }

    /// A manifest of which all records are deleted. If it or a page is lost, an empty one takes its place.
    async fn load_expired(&self, before: &TierPointer) -> Result<Manifest, TierError> {
        let whole = async {
            let manifest = Manifest::load(self.parts, before).await?;
            manifest.all_entries(self.parts).await.map(|_| Manifest::clone(&manifest))
        };
        match (whole.await, keys::sequence(&before.manifest)) {
            (Err(TierError::Missing(_) | TierError::Damaged(_)), Some(sequence)) => Ok(Manifest {
                pointer: before.clone(),
                stored: stored::Manifest { sequence, ..Default::default() },
            }),
            (whole, _) => whole,
        }
    }

    /// Writes an object under a new name that begins with `beginning`, and returns the name.
    async fn put(&self, beginning: String, pieces: Vec<Bytes>) -> Result<String, TierError> {
        let name = self.name(&beginning);
        self.store.put(self.key(&name), pieces).await?;
        Ok(name)
    }

    fn name(&self, beginning: &str) -> String {
        format!("{beginning}-{:016x}", self.leader.random())
    }

    /// All keys that a round writes or deletes come from here, so they lie below the cluster's own store id.
    fn key(&self, name: &str) -> String {
        keys::object(self.place.owner, &self.place, name)
    }

    fn owner(&self) -> Bytes {
        Bytes::copy_from_slice(&self.place.owner.0)
    }
}

impl Draft<'_> {
    async fn commit(&mut self) -> Result<(), TierError> {
        let (round, leader_epoch) = (self.round, self.round.work.leader_epoch);
        let first = self.manifest.first(round.parts, &|_| true).await?;
        self.write_pages().await?;
        let previous = self.manifest.pointer.manifest.clone();
        if !previous.is_empty() {
            self.drop_object(self.manifest.pointer.owner, previous.clone());
        }
        let (bytes, objects) =
            self.manifest.listed().fold((0, 0), |sum, it| (sum.0 + it.bytes, sum.1 + it.objects));
        let Manifest { pointer, stored } = &mut self.manifest;
        let foreign = round.work.before.iter().filter(|it| it.owner != round.place.owner);
        stored
            .inherited
            .extend(foreign.map(|it| Inherited { owner: it.owner.0.to_vec().into(), end: it.end.0 }));
        (stored.sequence, stored.leader_epoch) = (stored.sequence + 1, leader_epoch.0);
        (pointer.owner, pointer.bytes, pointer.objects) = (round.place.owner, bytes, objects);
        pointer.first = first.map(|it| it.summary()).unwrap_or_default();
        pointer.manifest = round.name(&format!("{}/{:012}", keys::MANIFESTS, stored.sequence));
        let pointer = Arc::new(pointer.clone());
        let encoded = self.manifest.encode();
        let content = Part::manifest(&pointer).verify(encoded.clone())?;
        round.store.put(round.key(&pointer.manifest), vec![encoded]).await?;
        round
            .leader
            .commit(TierCommit { topic: round.topic.0, leader_epoch, previous, pointer }, content)
            .await
    }

    async fn write_pages(&mut self) -> Result<(), TierError> {
        let (round, stored) = (self.round, &mut self.manifest.stored);
        while stored.entries.len() > round.sizes.page_entries {
            let page = Page { entries: stored.entries.drain(..round.sizes.page_entries).collect() };
            let name = round
                .put(format!("{}/{:020}", keys::PAGES, page.entries[0].start), vec![seal(&page)])
                .await?;
            stored.pages.push(Entry::of_page(round.owner(), name, &page.entries));
        }
        Ok(())
    }
}
