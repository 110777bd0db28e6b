//! The offsets that ListOffsets has given clients lately, and whether they have fetched from there. That shows where a
//! consumer begins if its group has no offset, or one that retention has passed.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

use milena_wire::Uuid;
use tokio::sync::Notify;

const LIFE_MS: i64 = 5 * 60_000;
/// Of one client in one partition. Monitors list offsets all the time, and never fetch.
const MOST_OF_CLIENT: usize = 32;
/// Of all; further ones are not noted.
const MOST_LISTINGS: usize = 200_000;
/// A listing within this time follows from a refused fetch.
const RESET_MS: i64 = 10_000;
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
    /// The offset from which the client could not fetch just before.
    pub refused: Option<i64>,
    /// See [`software_key`].
    pub software: u32,
    /// Of the client's connection.
    pub port: u16,
}

impl Listing {
    pub fn new(offset: i64, at_ms: i64, software: &str, port: u16) -> Self {
        Self { offset, at_ms, is_fetched: false, refused: None, software: software_key(software), port }
    }
}

/// Stands for the name of a client's library.
pub fn software_key(name: &str) -> u32 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(name) as u32
}

/// See the module.
pub struct Listings {
    noted: Mutex<Noted>,
    /// The listings without a fetch, counted by a few bits of their clients. Other clients' fetches take no lock.
    unfetched: [AtomicU32; SLOTS],
    /// Tells one task that a fetch was out of range.
    pub refused: Notify,
}

#[derive(Default)]
struct Noted {
    by_reader: BTreeMap<(Uuid, i32, ClientKey), Vec<Listing>>,
    count: usize,
    /// The offset and the time of each reader's last fetch that was out of range.
    refusals: BTreeMap<(Uuid, i32, ClientKey), (i64, i64)>,
}

impl Default for Listings {
    fn default() -> Self {
        Self {
            noted: Mutex::default(),
            unfetched: [const { AtomicU32::new(0) }; SLOTS],
            refused: Notify::new(),
        }
    }
}

impl Listings {
    pub fn note(&self, (topic, index): (Uuid, i32), client: ClientKey, listing: Listing) {
        let Noted { by_reader, count, refusals } = &mut *self.noted.lock().unwrap();
        if *count >= MOST_LISTINGS {
            return;
        }
        let listings = by_reader.entry((topic, index, client)).or_default();
        if listings.len() == MOST_OF_CLIENT {
            let oldest = listings.remove(listings.iter().position(|it| !it.is_fetched).unwrap_or(0));
            self.slot(client).fetch_sub(u32::from(!oldest.is_fetched), Ordering::Relaxed);
            *count -= 1;
        }
        let refusal =
            refusals.get(&(topic, index, client)).filter(|(_, at_ms)| listing.at_ms - at_ms <= RESET_MS);
        listings.push(Listing { refused: refusal.map(|it| it.0), ..listing });
        self.slot(client).fetch_add(1, Ordering::Relaxed);
        *count += 1;
    }

    pub fn note_refusal(&self, (topic, index): (Uuid, i32), client: ClientKey, offset: i64, at_ms: i64) {
        self.refused.notify_one();
        let refusals = &mut self.noted.lock().unwrap().refusals;
        if refusals.len() < MOST_LISTINGS {
            refusals.insert((topic, index, client), (offset, at_ms));
        }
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
        let Noted { by_reader, count, refusals } = &mut *self.noted.lock().unwrap();
        refusals.retain(|_, (_, at_ms)| now_ms - *at_ms <= RESET_MS);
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
        listings.note_refusal(place, client, 2, 0);
        listings.note(place, client, Listing::new(7, 0, "", 1));
        listings.note_fetch(place, client, 8);
        assert!(listings.awaits_fetch(client));
        listings.note_fetch(place, client, 7);
        assert!(!listings.awaits_fetch(client));
        (0..100).for_each(|it| listings.note(place, client, Listing::new(it, 1, "", 1)));
        let kept = listings.of(place, ClientKey::of_member("app", "/10.0.0.1"));
        assert_eq!(
            (kept.len(), kept[0]),
            (MOST_OF_CLIENT, Listing { is_fetched: true, refused: Some(2), ..Listing::new(7, 0, "", 1) })
        );
        listings.expire(LIFE_MS + 2);
        assert_eq!((listings.of(place, None), listings.awaits_fetch(client)), (Vec::new(), false));
    }
}
