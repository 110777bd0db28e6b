//! Finds the objects that the store has lost, and uploads their records again as far as the disk has them.
//!
//! The offsets of a lost manifest or page get a *placeholder*: the entry of an object that never existed. It is read,
//! reported and replaced like any lost object.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use milena_metadata::tier::TierPointer;
use milena_partition::Producers;
use milena_records::Offset;

use super::upload::COMMIT_AFTER_MS;
use super::{Draft, Round};
use crate::stored::{self, Chunk, Entry};
use crate::{Manifest, Part, TierError, keys, successors};

impl Round<'_> {
    /// A manifest in place of the one that `before` names, which the store lacks.
    pub(super) async fn replace_lost(&self, before: &TierPointer) -> Result<Manifest, TierError> {
        let names = self.store.list(keys::partition(before.owner, before)).await?;
        let (offsets, mut entries) = (before.start.0..before.end.0, Vec::new());
        match successors::newest_after(&names, &before.manifest) {
            Some(newer) if before.owner == self.place.owner => return Err(self.overtaken_by(newer)),
            _ if !self.would_abandon(&names, &offsets) => {}
            Some(newer) => {
                let newer = TierPointer { manifest: newer.clone(), ..before.clone() };
                entries = Manifest::load(self.parts, &newer).await?.all_entries(self.parts).await?;
                entries.retain(|it| it.end <= offsets.end);
            }
            None => return Err(Part::manifest(before).missing()),
        }
        let (start, end) = entries
            .first()
            .zip(entries.last())
            .map_or((offsets.start, offsets.start), |(first, last)| (first.start, last.end));
        entries.splice(..0, self.placeholder(offsets.start..start, before.first.time_ms));
        entries.extend(self.placeholder(end..offsets.end, before.uploaded_ms));
        let sequence = keys::sequence(&before.manifest).unwrap_or_default();
        Ok(Manifest {
            pointer: before.clone(),
            stored: stored::Manifest { sequence, entries, ..Default::default() },
        })
    }

    /// Whether a placeholder for `offsets` would make orphans of objects whose records the disk lacks.
    fn would_abandon(&self, names: &[String], offsets: &Range<i64>) -> bool {
        let expiry = self.work.expiry;
        let remote = offsets.start.max(expiry.start.0)..offsets.end.min(expiry.local_start.0);
        let mut starts = names.iter().filter(|it| keys::has_batches(it)).filter_map(|it| keys::sequence(it));
        !remote.is_empty() && starts.any(|start| (start as i64) < remote.end)
    }

    fn placeholder(&self, Range { start, end }: Range<i64>, max_timestamp: i64) -> Option<Entry> {
        // Retention by size would drop an entry without bytes at once.
        let chunks =
            vec![Chunk { end, bytes: 1, max_timestamp, first_timestamp: max_timestamp, ..Chunk::default() }];
        let (owner, name, uploaded_ms) =
            (self.owner(), format!("{}/{start:020}-0", keys::BATCHES), self.work.timing.now_ms);
        (start < end).then(|| Entry {
            owner,
            name,
            bytes: 1,
            objects: 1,
            start,
            end,
            max_timestamp,
            uploaded_ms,
            chunks,
            ..Entry::default()
        })
    }

    fn overtaken_by(&self, manifest: &str) -> TierError {
        TierError::Refused(format!(
            "{} is newer than this cluster's manifest, so this cluster is a copy or an older snapshot; see `milena tier take-over --help`",
            self.key(manifest)
        ))
    }
}

impl Draft<'_> {
    /// Compares the store with the manifest. Only the manifest of another writer ends the round.
    pub(super) async fn search(&mut self) -> Result<(), TierError> {
        let (round, own) = (self.round, &self.manifest.pointer.manifest);
        let compared = match round.store.list(keys::partition(round.place.owner, &round.place)).await {
            Ok(names) => {
                match successors::newest_after(&names, own).filter(|it| successors::is_foreign(it, own)) {
                    Some(newer) => return Err(round.overtaken_by(newer)),
                    None => self.compare(&names).await,
                }
            }
            Err(error) => Err(error),
        };
        self.result.has_searched = compared.is_ok();
        self.result.failure = compared.err().or(self.result.failure.take());
        Ok(())
    }

    /// `names` are the objects below the cluster's own store id.
    async fn compare(&mut self, names: &[String]) -> Result<(), TierError> {
        let (round, entries) = (self.round, self.entries_despite_lost_pages().await?);
        let mut needed = BTreeSet::from_iter(self.manifest.keys(round.parts).await?);
        if !round.work.may_be_copy
            || successors::newest_after(names, &self.manifest.pointer.manifest).is_none()
        {
            self.drop_orphans(names, &needed).await?;
        }
        // A partition without a manifest needs none.
        names.iter().map(|it| round.key(it)).chain([round.key("")]).for_each(|key| _ = needed.remove(&key));
        let owners = entries
            .iter()
            .chain(&self.manifest.stored.pages)
            .map(Entry::store_id)
            .chain([self.manifest.pointer.owner]);
        let earlier = BTreeSet::from_iter(owners.filter(|it| *it != round.place.owner));
        for owner in earlier {
            let names = round.store.list(keys::partition(owner, &round.place)).await?;
            self.result.earlier.extend(names.first().map(|_| owner));
            names.iter().for_each(|it| _ = needed.remove(&keys::object(owner, &round.place, it)));
        }
        // The cache still has that page.
        if self.manifest.stored.pages.iter().any(|it| needed.contains(&it.key(&round.place))) {
            self.set_entries(entries);
        }
        self.unlisted = needed;
        Ok(())
    }

    async fn entries_despite_lost_pages(&mut self) -> Result<Vec<Entry>, TierError> {
        let (round, mut entries, mut has_lost) = (self.round, Vec::new(), false);
        for page in &self.manifest.stored.pages {
            match self.manifest.page(round.parts, page).await {
                Err(lost @ TierError::Missing(_)) => {
                    let names = round.store.list(keys::partition(page.store_id(), &round.place)).await?;
                    if round.would_abandon(&names, &(page.start..page.end)) {
                        return Err(lost);
                    }
                    entries.extend(round.placeholder(page.start..page.end, page.max_timestamp));
                    has_lost = true;
                }
                found => entries.extend(found?.kept(page).cloned()),
            }
        }
        entries.extend_from_slice(&self.manifest.stored.entries);
        if has_lost {
            self.set_entries(entries.clone());
        }
        Ok(entries)
    }

    /// Replaces the lost objects whose records the disk has, and notes the first of the others.
    pub(super) async fn upload_lost(&mut self) -> Result<(), TierError> {
        if !self.unlisted.iter().any(|it| keys::has_batches(it)) {
            return Ok(());
        }
        let (round, before) = (self.round, self.manifest.all_entries(self.round.parts).await?);
        let mut rest = VecDeque::from_iter(before.iter().flat_map(|it| self.split_at_disk(it)));
        let (mut entries, mut producers) = (Vec::new(), Producers::default());
        while let Some(entry) = rest.pop_front() {
            let can_upload = round.work.config.uploads() && self.is_local(&entry);
            if !((can_upload || self.result.missing.is_none()) && self.is_lost(&entry).await?) {
                entries.push(entry);
            } else if !can_upload {
                self.result.missing = Some(entry.key(&round.place));
                entries.push(entry);
            } else if round.work.config.compacts() {
                // An older object may have a value whose tombstone has left the disk.
                return self.replace_local([entries, vec![entry], rest.into()].concat()).await;
            } else {
                let offsets = Offset(entry.start).max(self.manifest.pointer.start)..Offset(entry.end);
                let uploaded = self.upload_again(offsets, &mut producers).await?;
                round
                    .placeholder(uploaded.end..entry.end, entry.max_timestamp)
                    .into_iter()
                    .for_each(|it| rest.push_front(it));
                entries.push(uploaded);
                if round.leader.elapsed_ms() >= COMMIT_AFTER_MS {
                    self.result.has_searched = false;
                    entries.extend(rest.drain(..));
                }
            }
        }
        if entries != before {
            self.set_entries(entries);
        }
        Ok(())
    }

    /// Divides a placeholder where the disk begins. A real entry stays whole, because its object may be put back.
    fn split_at_disk(&self, entry: &Entry) -> Vec<Entry> {
        let at = self.round.work.expiry.local_start.0;
        if !is_placeholder(entry) || self.is_local(entry) || entry.end <= at {
            return vec![entry.clone()];
        }
        [entry.start..at, at..entry.end]
            .into_iter()
            .filter_map(|it| self.round.placeholder(it, entry.max_timestamp))
            .collect()
    }

    /// A listing may lack a new object, so a read decides.
    async fn is_lost(&self, entry: &Entry) -> Result<bool, TierError> {
        let key = entry.key(&self.round.place);
        if is_placeholder(entry) || !self.unlisted.contains(&key) {
            return Ok(is_placeholder(entry));
        }
        match self.round.store.get(key, Some(0..1)).await {
            Err(TierError::Missing(_)) => Ok(true),
            found => found.map(|_| false),
        }
    }
}

fn is_placeholder(entry: &Entry) -> bool {
    entry.footer_bytes == 0
}
