//! The list of a partition's objects. The newest entries are in the manifest, older ones in pages that never change.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use milena_log::tiering::decode_producers;
use milena_metadata::records::TierPointerSet;
use milena_metadata::tier::{ObjectSummary, TierPointer};
use milena_partition::ProducerEntry;
use milena_records::Offset;
use milena_replica::TierEnd;
use milena_wire::Uuid;

use crate::part::{Decoded, seal, unseal};
use crate::stored::{self, Entry, Format};
use crate::{Content, Part, Parts, Store, TierError, keys};

/// No object is larger, and no list has more bytes: their sums cannot overflow.
const MOST_BYTES: u64 = 1 << 44;

/// A manifest with the pointer that names it.
#[derive(Debug, Clone, PartialEq)]
pub struct Manifest {
    pub(crate) pointer: TierPointer,
    pub(crate) stored: stored::Manifest,
}

impl Manifest {
    /// The manifest that `pointer` names.
    pub async fn load(parts: &dyn Parts, pointer: &TierPointer) -> Result<Arc<Self>, TierError> {
        let found = Self::load_or_newer(parts, pointer).await?;
        if found.pointer.manifest == pointer.manifest {
            Ok(found)
        } else {
            Err(Part::manifest(pointer).missing())
        }
    }

    /// As [`Self::load`], for a reader of records; see [`Part::download_or_newer`].
    pub(crate) async fn load_or_newer(
        parts: &dyn Parts,
        pointer: &TierPointer,
    ) -> Result<Arc<Self>, TierError> {
        Self::load_part(parts, Part::manifest(pointer)).await
    }

    pub(crate) async fn load_part(parts: &dyn Parts, part: Part) -> Result<Arc<Self>, TierError> {
        Self::in_content(parts.load(part.clone()).await?, &part)
    }

    /// As [`Self::load_or_newer`], from the store, past any cache.
    pub(crate) async fn download_or_newer(
        store: &dyn Store,
        pointer: &TierPointer,
    ) -> Result<Arc<Self>, TierError> {
        let part = Part::manifest(pointer);
        Self::in_content(part.download_or_newer(store).await?, &part)
    }

    fn in_content(content: Content, part: &Part) -> Result<Arc<Self>, TierError> {
        match content.decoded {
            Decoded::Manifest(manifest) => Ok(manifest),
            _ => Err(part.damaged()),
        }
    }

    /// The keys of all objects that it needs, its own included.
    pub async fn keys(&self, parts: &dyn Parts) -> Result<Vec<String>, TierError> {
        Ok(self.keys_with(&self.all_entries(parts).await?))
    }

    /// As [`Self::keys`], given all its entries.
    pub(crate) fn keys_with(&self, entries: &[Entry]) -> Vec<String> {
        let pointer = &self.pointer;
        let listed = entries.iter().chain(&self.stored.pages).map(|it| it.key(pointer));
        listed.chain([keys::object(pointer.owner, pointer, &pointer.manifest)]).collect()
    }

    /// Reads an object; `None` if it is no valid manifest.
    pub fn decode(bytes: Bytes) -> Option<Self> {
        let stored: stored::Manifest = unseal(bytes)?;
        let pointer = Arc::unwrap_or_clone(TierPointerSet::decode(&stored.pointer).ok()?.0);
        let is_valid = are_valid(&stored.pages, Format::Page)
            && are_valid(&stored.entries, Format::Batches)
            && stored.dropped.iter().all(|it| keys::is_name(&it.name))
            && keys::is_name(&pointer.manifest)
            && (Offset::ZERO..=pointer.end).contains(&pointer.start);
        is_valid.then_some(Self { pointer, stored })
    }

    pub(crate) fn encode(&mut self) -> Bytes {
        self.stored.pointer = TierPointerSet(Arc::new(self.pointer.clone())).encode();
        seal(&self.stored)
    }

    pub(crate) fn producers(&self) -> Vec<ProducerEntry> {
        decode_producers(&self.stored.producers).unwrap_or_default()
    }

    /// The entries of its pages, then those of objects.
    pub(crate) fn listed(&self) -> impl Iterator<Item = &Entry> {
        self.stored.pages.iter().chain(&self.stored.entries)
    }

    /// The first object that `is_wanted`. A page must be wanted if one of its objects is.
    pub(crate) async fn first(
        &self,
        parts: &dyn Parts,
        is_wanted: &(dyn Fn(&Entry) -> bool + Sync),
    ) -> Result<Option<Entry>, TierError> {
        for page in &self.stored.pages {
            if is_wanted(page)
                && let Some(found) = self.page(parts, page).await?.kept(page).find(|it| is_wanted(it))
            {
                return Ok(Some(found.clone()));
            }
        }
        Ok(self.stored.entries.iter().find(|it| is_wanted(it)).cloned())
    }

    pub(crate) async fn all_entries(&self, parts: &dyn Parts) -> Result<Vec<Entry>, TierError> {
        self.entries_of(parts, &(0..i64::MAX)).await
    }

    /// The entries that have some of these offsets.
    pub(crate) async fn entries_of(
        &self,
        parts: &dyn Parts,
        offsets: &Range<i64>,
    ) -> Result<Vec<Entry>, TierError> {
        let overlaps = |it: &Entry| it.start < offsets.end && offsets.start < it.end;
        let mut all = Vec::new();
        for page in &self.stored.pages {
            if overlaps(page) {
                all.extend(self.page(parts, page).await?.kept(page).cloned());
            }
        }
        all.extend_from_slice(&self.stored.entries);
        all.retain(overlaps);
        Ok(all)
    }

    /// Removes the oldest objects for as long as they are `expired`. Returns them, and the pages that became empty.
    pub(crate) async fn remove_oldest(
        &mut self,
        parts: &dyn Parts,
        expired: &mut (dyn FnMut(ObjectSummary) -> bool + Send),
    ) -> Result<Vec<Entry>, TierError> {
        let mut removed = Vec::new();
        let mut remove = |entries: &mut Vec<Entry>, removed: &mut Vec<Entry>| {
            let count = entries.iter().take_while(|it| expired(it.summary())).count();
            removed.extend(entries.drain(..count));
        };
        while let Some(page) = self.stored.pages.first().cloned() {
            let mut entries = self.page(parts, &page).await?.kept(&page).cloned().collect();
            remove(&mut entries, &mut removed);
            if !entries.is_empty() {
                self.stored.pages[0] = Entry::of_page(page.owner, page.name, &entries);
                return Ok(removed);
            }
            removed.push(self.stored.pages.remove(0));
        }
        remove(&mut self.stored.entries, &mut removed);
        Ok(removed)
    }

    pub(crate) async fn page(&self, parts: &dyn Parts, page: &Entry) -> Result<Arc<stored::Page>, TierError> {
        page.load_page(parts, &self.pointer).await
    }
}

/// What a replica needs to go on at the end of `pointer`.
pub async fn tier_end(parts: &dyn Parts, pointer: Arc<TierPointer>) -> Result<TierEnd, TierError> {
    Ok(TierEnd { producers: Manifest::load(parts, &pointer).await?.producers(), pointer })
}

impl stored::Page {
    pub(crate) fn kept(&self, own: &Entry) -> impl Iterator<Item = &Entry> {
        let start = own.start;
        self.entries.iter().filter(move |it| it.end > start)
    }
}

impl Entry {
    /// The entry of a page with these entries, of which there is at least one.
    pub(crate) fn of_page(owner: Bytes, name: String, entries: &[Self]) -> Self {
        Self {
            format: Format::Page.into(),
            owner,
            name,
            bytes: entries.iter().map(|it| it.bytes).sum(),
            objects: entries.len() as u64,
            start: entries[0].start,
            end: entries[entries.len() - 1].end,
            max_timestamp: entries.iter().map(|it| it.max_timestamp).fold(-1, i64::max),
            ..Self::default()
        }
    }

    /// The page that it stands for.
    pub(crate) async fn load_page(
        &self,
        parts: &dyn Parts,
        pointer: &TierPointer,
    ) -> Result<Arc<stored::Page>, TierError> {
        match parts.load(Part::page(pointer, self)).await?.decoded {
            Decoded::Page(page) => Ok(page),
            _ => Err(Part::page(pointer, self).damaged()),
        }
    }

    pub(crate) fn store_id(&self) -> Uuid {
        Uuid(self.owner[..].try_into().unwrap_or_default())
    }

    pub(crate) fn key(&self, pointer: &TierPointer) -> String {
        keys::object(self.store_id(), pointer, &self.name)
    }

    /// Whether it stands for records whose manifest or page was lost. Its object never existed.
    pub(crate) fn is_placeholder(&self) -> bool {
        self.footer_bytes == 0
    }

    /// The size of its object with batches.
    pub(crate) fn object_bytes(&self) -> u64 {
        self.position + self.bytes + self.footer_bytes
    }

    /// Reads the end of that object; with `is_deep` all of it.
    pub(crate) async fn check(
        &self,
        store: &dyn Store,
        pointer: &TierPointer,
        is_deep: bool,
    ) -> Result<(), TierError> {
        for at in 0..if is_deep { self.chunks.len() } else { 0 } {
            Part::chunk(pointer, self, at).download(store).await?;
        }
        Part::footer(pointer, self).download(store).await.map(drop)
    }

    pub(crate) fn summary(&self) -> ObjectSummary {
        let time_ms = if self.max_timestamp >= 0 { self.max_timestamp } else { self.uploaded_ms };
        ObjectSummary { end: Offset(self.end), bytes: self.bytes, time_ms }
    }
}

/// Whether the entries have this format, follow each other without a gap, and agree with their chunks.
pub(crate) fn are_valid(entries: &[Entry], format: Format) -> bool {
    let has_chunks = |it: &Entry| {
        it.chunks.last().is_some_and(|last| last.end == it.end)
            && it.chunks.is_sorted_by(|before, next| before.end < next.end)
            && it.chunks.iter().map(|it| it.bytes).fold(0, u64::saturating_add) == it.bytes
    };
    entries.is_sorted_by(|before, next| before.end == next.start)
        && entries.iter().all(|it| {
            it.format == i32::from(format)
                && it.owner.len() == 16
                && keys::is_name(&it.name)
                && (0..it.end).contains(&it.start)
                && [it.position, it.bytes, it.footer_bytes, it.objects].iter().all(|it| *it < MOST_BYTES)
                && (format == Format::Page || has_chunks(it))
        })
}
