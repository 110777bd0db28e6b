//! What reads and searches of an old partition ask of the store.

use std::collections::BTreeMap;
use std::future::ready;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::FutureExt;
use milena_config::{BrokerConfig, Overrides, TopicConfig};
use milena_metadata::decide::tiers::TierCommit;
use milena_metadata::tier::TierPointer;
use milena_records::{LeaderEpoch, Offset};
use milena_replica::{FetchRead, Fetched};
use milena_wire::Uuid;

use super::{Expiry, Schedule, Timing, Work};
use crate::part::seal;
use crate::stored::{Entry, Page};
use crate::tests::manifest;
use crate::{Answer, Content, Leader, Part, Reservation, Round, Sizes, Store, keys};

const HOUR_MS: i64 = 3_600_000;

/// A partition with one offset in each object. The objects with batches are only listed.
struct Partition {
    pointer: TierPointer,
    objects: BTreeMap<String, Bytes>,
    reads: Mutex<Vec<String>>,
}

impl Partition {
    fn new(pages: usize, newest: usize) -> Self {
        let page_entries = Sizes::default().page_entries;
        let count = pages * page_entries + newest;
        let mut manifest = manifest(count as i64);
        let key = |name: &str| keys::object(manifest.pointer.owner, &manifest.pointer, name);
        let mut objects =
            BTreeMap::from_iter(manifest.stored.entries.iter().map(|it| (key(&it.name), Bytes::new())));
        for number in 0..pages {
            let page = Page { entries: manifest.stored.entries.drain(..page_entries).collect() };
            let name = format!("p/{number}-a");
            objects.insert(key(&name), seal(&page));
            manifest.stored.pages.push(Entry::of_page(page.entries[0].owner.clone(), name, &page.entries));
        }
        (manifest.pointer.objects, manifest.stored.producers) = (count as u64, vec![0; 1 << 20].into());
        objects.insert(Part::manifest(&manifest.pointer).key, manifest.encode());
        Self { pointer: manifest.pointer, objects, reads: Mutex::default() }
    }

    /// How often manifests and pages were read.
    fn reads(&self) -> [usize; 2] {
        ["/m/", "/p/"]
            .map(|folder| self.reads.lock().unwrap().iter().filter(|it| it.contains(folder)).count())
    }
}

impl Store for Partition {
    fn get(&self, key: String, _: Option<Range<u64>>) -> Answer<'_, Bytes> {
        self.reads.lock().unwrap().push(key.clone());
        Box::pin(ready(Ok(self.objects[&key].clone())))
    }

    fn list(&self, folder: String) -> Answer<'_, Vec<String>> {
        Box::pin(ready(Ok(self.objects.keys().map(|it| it[folder.len() + 1..].to_owned()).collect())))
    }

    fn put(&self, key: String, _: Vec<Bytes>) -> Answer<'_, ()> {
        panic!("{key} is written")
    }

    fn folders(&self) -> Answer<'_, Vec<String>> {
        panic!("all folders are listed")
    }

    fn delete(&self, keys: Vec<String>) -> Answer<'_, ()> {
        panic!("{keys:?} are deleted")
    }
}

impl Leader for Partition {
    fn read(&self, _: FetchRead) -> Answer<'_, Fetched> {
        panic!("the log is read")
    }

    fn reserve(&self, _: usize) -> Answer<'_, Reservation> {
        panic!("an upload begins")
    }

    fn commit(&self, _: TierCommit, _: Content) -> Answer<'_, ()> {
        panic!("the manifest has changed")
    }

    fn random(&self) -> u64 {
        0
    }

    fn elapsed_ms(&self) -> i64 {
        0
    }

    fn removals(&self) -> u64 {
        0
    }
}

#[test]
fn reader_of_small_excerpts_finds_each_object_and_seldom_needs_the_manifest() {
    let (partition, most_bytes) = (Partition::new(60, 30), 32 << 10);
    let (store, mut kept): (&dyn Store, Option<Content>) = (&partition, None);
    for offset in (0..partition.pointer.end.0).map(Offset) {
        let part = Part::excerpt(&partition.pointer, offset);
        if !kept.as_ref().is_some_and(|it| it.serves(&part)) {
            let content = part.cut(&store, kept, most_bytes).now_or_never().unwrap().unwrap();
            assert!(content.bytes <= most_bytes);
            assert_eq!(content.excerpt().unwrap().objects[0].name, format!("d/{}-a", offset.0));
            kept = Some(content);
        }
    }
    // An excerpt has about a hundred objects and thirty pages.
    let [manifests, pages] = partition.reads();
    assert!(manifests <= 3 && pages <= 3 * 60, "{manifests} manifests, {pages} pages");
}

#[test]
fn excerpt_serves_only_its_own_manifest_and_offsets() {
    let partition = Partition::new(0, 10);
    let (store, own): (&dyn Store, _) = (&partition, &partition.pointer);
    let content = Part::excerpt(own, Offset(3)).cut(&store, None, 1 << 20).now_or_never().unwrap().unwrap();
    let next = TierPointer { manifest: "m/2-a".into(), ..own.clone() };
    for (pointer, offset, want) in
        [(own, 2, false), (own, 3, true), (own, 9, true), (own, 10, false), (&next, 5, false)]
    {
        assert_eq!(
            content.serves(&Part::excerpt(pointer, Offset(offset))),
            want,
            "{} {offset}",
            pointer.manifest
        );
    }
}

#[test]
fn search_reads_each_page_once_and_is_rarer_with_many_objects() {
    for (pages, want_hours) in [(3, 6), (100, 18)] {
        let partition = Partition::new(pages, 1);
        let (store, pointer): (&dyn Store, _) = (&partition, &partition.pointer);
        let work = search_of(pointer);
        let round = Round {
            work: &work,
            topic: (Uuid::ZERO, "t"),
            place: TierPointer::empty(pointer.owner, pointer.folder, pointer.index),
            sizes: Sizes::default(),
            store,
            parts: &store,
            leader: &partition,
        };
        let mut schedule = Schedule::with(None, work.timing);
        schedule.finish(&work, &round.run().now_or_never().unwrap(), 0);
        // Each round reads the manifest, and the first page for retention.
        assert_eq!((partition.reads(), schedule.sweep_at_ms), ([1 + 1, 1 + pages], want_hours * HOUR_MS));
    }
}

fn search_of(pointer: &TierPointer) -> Work {
    let end = pointer.end;
    Work {
        timing: Timing { now_ms: 0, delete_delay_ms: HOUR_MS, interval_ms: 0, producer_expiration_ms: 0 },
        config: Arc::new(TopicConfig::resolve(
            &Overrides::new(),
            &BrokerConfig::new(Overrides::new()).unwrap(),
        )),
        leader_epoch: LeaderEpoch(0),
        before: Some(Arc::new(pointer.clone())),
        epochs: Vec::new(),
        upload: end..end,
        bytes: 0,
        expiry: Expiry {
            start: Offset::ZERO,
            local_start: end,
            kept_from: end,
            older_than_ms: i64::MIN,
            excess_bytes: 0,
        },
        cleaned: None,
        sweeps: true,
        suspects: Vec::new(),
        may_be_copy: false,
        deleted_to_ms: i64::MIN,
    }
}
