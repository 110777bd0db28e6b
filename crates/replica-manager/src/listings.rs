//! The offsets that ListOffsets has given clients lately, and whether they have fetched from there. That shows where a
//! consumer begins if its group has no offset, or one that retention has passed.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

use milena_wire::Uuid;

const LIFE_MS: i64 = 5 * 60_000;
/// Of one client in one partition. Monitors list offsets all the time, and never fetch.
const MOST_OF_CLIENT: usize = 32;
/// Of all; further ones are not noted.
const MOST_LISTINGS: usize = 200_000;
const SLOTS: usize = 256;

/// A client id and an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientKey(u64);

impl ClientKey {
    pub fn new(client_id: &str, address: IpAddr) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one((client_id, address.to_canonical())))
    }

    /// For an address as groups store it.
    pub fn of_member(client_id: &str, client_host: &str) -> Option<Self> {
        Some(Self::new(client_id, client_host.trim_start_matches('/').parse().ok()?))
    }
}

/// One answer of ListOffsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Listing {
    pub offset: i64,
    /// By the monotonic clock.
    pub at_ms: i64,
    pub is_fetched: bool,
}

/// See the module.
pub struct Listings {
    noted: Mutex<Noted>,
    /// The listings without a fetch, counted by a few bits of their clients. Other clients' fetches take no lock.
    unfetched: [AtomicU32; SLOTS],
}

#[derive(Default)]
struct Noted {
    by_reader: BTreeMap<(Uuid, i32, ClientKey), Vec<Listing>>,
    count: usize,
}

impl Default for Listings {
    fn default() -> Self {
        Self { noted: Mutex::default(), unfetched: [const { AtomicU32::new(0) }; SLOTS] }
    }
}

impl Listings {
    pub fn note(&self, (topic, index): (Uuid, i32), client: ClientKey, offset: i64, at_ms: i64) {
        let Noted { by_reader, count } = &mut *self.noted.lock().unwrap();
        if *count >= MOST_LISTINGS {
            return;
        }
        let listings = by_reader.entry((topic, index, client)).or_default();
        if listings.len() == MOST_OF_CLIENT {
            let oldest = listings.remove(listings.iter().position(|it| !it.is_fetched).unwrap_or(0));
            self.slot(client).fetch_sub(u32::from(!oldest.is_fetched), Ordering::Relaxed);
            *count -= 1;
        }
        listings.push(Listing { offset, at_ms, is_fetched: false });
        self.slot(client).fetch_add(1, Ordering::Relaxed);
        *count += 1;
    }

    /// Whether the client's fetches must be noted.
    pub fn awaits_fetch(&self, client: ClientKey) -> bool {
        self.slot(client).load(Ordering::Relaxed) > 0
    }

    /// A fetch counts for the latest listing of its offset.
    pub fn note_fetch(&self, (topic, index): (Uuid, i32), client: ClientKey, offset: i64) {
        let mut noted = self.noted.lock().unwrap();
        let mut listings = noted.by_reader.get_mut(&(topic, index, client)).into_iter().flatten();
        if let Some(it) = listings.rfind(|it| it.offset == offset && !it.is_fetched) {
            it.is_fetched = true;
            self.slot(client).fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Those of one client, or of all.
    pub fn of(&self, (topic, index): (Uuid, i32), client: Option<ClientKey>) -> Vec<Listing> {
        let [first, last] = [0, u64::MAX].map(|it| (topic, index, client.unwrap_or(ClientKey(it))));
        self.noted.lock().unwrap().by_reader.range(first..=last).flat_map(|(_, it)| it).copied().collect()
    }

    pub(crate) fn expire(&self, now_ms: i64) {
        let Noted { by_reader, count } = &mut *self.noted.lock().unwrap();
        by_reader.retain(|(.., client), listings| {
            for it in listings.extract_if(.., |it| now_ms - it.at_ms > LIFE_MS) {
                self.slot(*client).fetch_sub(u32::from(!it.is_fetched), Ordering::Relaxed);
                *count -= 1;
            }
            !listings.is_empty()
        });
    }

    fn slot(&self, client: ClientKey) -> &AtomicU32 {
        &self.unfetched[client.0 as usize % SLOTS]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fetched_listing_outlasts_those_of_a_monitor_until_it_is_old() {
        let (listings, place) = (Listings::default(), (Uuid([1; 16]), 0));
        let client = ClientKey::new("app", "::ffff:10.0.0.1".parse().unwrap());
        listings.note(place, client, 7, 0);
        listings.note_fetch(place, client, 8);
        assert!(listings.awaits_fetch(client));
        listings.note_fetch(place, client, 7);
        assert!(!listings.awaits_fetch(client));
        (0..100).for_each(|it| listings.note(place, client, it, 1));
        let kept = listings.of(place, ClientKey::of_member("app", "/10.0.0.1"));
        assert_eq!(
            (kept.len(), kept[0]),
            (MOST_OF_CLIENT, Listing { offset: 7, at_ms: 0, is_fetched: true })
        );
        listings.expire(LIFE_MS + 2);
        assert_eq!((listings.of(place, None), listings.awaits_fetch(client)), (Vec::new(), false));
    }
}
