//! Finds out where a member begins after it was told that its group has no offset.
//!
//! It asks the partition's leader for an offset, as its `auto.offset.reset` says, and fetches from there. The leader knows
//! only its client id, address and software. Members of other groups may have the same, and are its *twins*. They are let in one
//! after the other. Those that still begin together all get the lowest of their offsets: a repeat is better than a gap.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::groups::Groups;
use crate::topic::TopicId;

/// The first pause before the leader is asked. It grows with the age of the lookup.
const PAUSES_MS: (u64, u64) = (10, 5_000);
/// Longest wait for a twin to begin.
const TWIN_WAIT_MS: u64 = 300;
/// How long a lower offset that the client has listed may still become its start.
const LOWER_WAIT_MS: u64 = 3_000;
/// A member lists its offset at once. A later listing may be that of another program, unless the client id names the group.
const LISTING_MS: u64 = 5_000;
/// A member that has not fetched by then gets no start.
const LIFE_MS: u64 = 5 * 60_000;
const MOST_LOOKUPS: usize = 100_000;

/// A client in one partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reader {
    pub topic_id: TopicId,
    pub partition: i32,
    pub client_id: Arc<str>,
    /// Its address, with a leading slash.
    pub client_host: Arc<str>,
    /// The name of its library; empty if it tells none.
    pub software: Arc<str>,
}

/// An offset that the leader has given a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Listing {
    pub offset: i64,
    /// The latest time at which that can have been, by the coordinator's clock.
    pub at_ms: u64,
    /// Whether the reader has fetched from there.
    pub is_fetched: bool,
    /// The port of the connection that has asked.
    pub port: u32,
}

/// Where a group has begun in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Began {
    pub group: Arc<str>,
    pub offset: i64,
    /// Whether it had commits in other partitions of the topic before.
    pub knew_topic: bool,
}

/// The members that have got no offset, and whose starts are not stored yet.
#[derive(Debug, Default)]
pub struct Lookups {
    by_reader: BTreeMap<Reader, Twins>,
    by_group: BTreeMap<(Arc<str>, TopicId, i32), Reader>,
}

#[derive(Debug, Default)]
struct Twins {
    groups: BTreeMap<Arc<str>, Asked>,
    latest_ms: u64,
    due_ms: u64,
}

#[derive(Debug, Clone, Copy)]
struct Asked {
    first_ms: u64,
    /// Later if another member has got the partition since.
    last_ms: u64,
    /// See [`Began::knew_topic`].
    knew_topic: bool,
}

impl Lookups {
    /// Notes that a member has got no offset.
    pub fn note(&mut self, group: &str, reader: Reader, knew_topic: bool, now_ms: u64) {
        let key = (Arc::<str>::from(group), reader.topic_id, reader.partition);
        if let Some(former) = self.by_group.get(&key).filter(|it| **it != reader).cloned() {
            self.forget(group, &former);
        }
        if self.by_group.len() < MOST_LOOKUPS {
            let twins = self.by_reader.entry(reader.clone()).or_default();
            let asked = Asked { first_ms: now_ms, last_ms: now_ms, knew_topic };
            twins.groups.entry(Arc::clone(&key.0)).or_insert(asked).last_ms = now_ms;
            (twins.latest_ms, twins.due_ms) = (now_ms, now_ms + PAUSES_MS.0);
            self.by_group.insert(key, reader);
        }
    }

    /// The member that has asked for a partition, if its start is not known yet.
    pub fn reader_of(&self, group: &str, id: TopicId, partition: i32) -> Option<&Reader> {
        self.by_group.get(&(group.into(), id, partition))
    }

    /// Whether a twin in another group is about to begin.
    pub fn awaits_twin(&self, group: &str, reader: &Reader, now_ms: u64) -> bool {
        let twins = self.by_reader.get(reader);
        twins.is_some_and(|it| now_ms < it.latest_ms + TWIN_WAIT_MS && !it.groups.contains_key(group))
    }

    /// When [`Self::take_due`] has something.
    pub fn next_due_ms(&self) -> Option<u64> {
        self.by_reader.values().map(|it| it.due_ms).min()
    }

    /// The readers about which their leaders are asked now.
    pub fn take_due(&mut self, now_ms: u64) -> Vec<Reader> {
        let due = self.by_reader.iter_mut().filter(|(_, it)| it.due_ms <= now_ms);
        let take = |(reader, it): (&Reader, &mut Twins)| {
            it.due_ms = now_ms + (now_ms.saturating_sub(it.latest_ms) / 2).clamp(PAUSES_MS.0, PAUSES_MS.1);
            reader.clone()
        };
        due.map(take).collect()
    }

    /// The starts that a leader's answer shows. `is_urgent`: the partition's next owner waits.
    pub fn began(&self, reader: &Reader, listings: &[Listing], now_ms: u64, is_urgent: bool) -> Vec<Began> {
        let mut twins = Vec::from_iter(self.by_reader.get(reader).into_iter().flat_map(|it| &it.groups));
        twins.sort_by_key(|(_, it)| it.first_ms);
        // Twins that have asked long apart cannot be taken for each other.
        let mut until_ms = 0;
        let together = twins.chunk_by(|(_, earlier), (_, later)| {
            until_ms = until_ms.max(earlier.last_ms + LISTING_MS);
            later.first_ms <= until_ms
        });
        together
            .filter_map(|it| began_together(reader, it, listings, (now_ms, is_urgent)))
            .flatten()
            .collect()
    }

    /// Ends the lookups of a reader whose groups have a position, have lost that member, or have waited too long.
    pub fn tidy(&mut self, reader: &Reader, groups: &Groups, now_ms: u64) {
        let Some(twins) = self.by_reader.get(reader) else { return };
        let is_over = |(group, asked): &(&Arc<str>, &Asked)| {
            now_ms > asked.last_ms + LIFE_MS
                || groups.position(group, reader.topic_id, reader.partition).is_some()
                || groups.membership(group).is_none_or(|it| it.is_empty())
        };
        for group in Vec::from_iter(twins.groups.iter().filter(is_over).map(|it| Arc::clone(it.0))) {
            self.forget(&group, reader);
        }
    }

    fn forget(&mut self, group: &str, reader: &Reader) {
        self.by_group.remove(&(group.into(), reader.topic_id, reader.partition));
        let Some(twins) = self.by_reader.get_mut(reader) else { return };
        twins.groups.remove(group);
        if twins.groups.is_empty() {
            self.by_reader.remove(reader);
        }
    }
}

/// `None` until each of these twins can have begun.
fn began_together(
    reader: &Reader,
    twins: &[(&Arc<str>, &Asked)],
    listings: &[Listing],
    (now_ms, is_urgent): (u64, bool),
) -> Option<Vec<Began>> {
    let is_own = |group: &str, asked: &Asked, it: &Listing| {
        let follows = |asked_ms| {
            it.at_ms >= asked_ms && (it.at_ms <= asked_ms + LISTING_MS || reader.client_id.contains(group))
        };
        // What a former member has only listed is no start.
        follows(asked.last_ms) || (it.is_fetched && follows(asked.first_ms))
    };
    let is_any = |it: &&Listing| it.is_fetched && twins.iter().any(|(group, asked)| is_own(group, asked, it));
    if listings.iter().filter(is_any).count() < twins.len() {
        return None;
    }
    let began = |&(group, asked): &(&Arc<str>, &Asked)| {
        let own = || listings.iter().filter(|it| is_own(group, asked, it));
        let Listing { offset, port, .. } = *own().filter(|it| it.is_fetched).min_by_key(|it| it.offset)?;
        // On another connection, it may be the member's while the fetch was another program's.
        let may_follow = |it: &Listing| {
            it.offset < offset && (it.port != port || (!is_urgent && now_ms < it.at_ms + LOWER_WAIT_MS))
        };
        (!own().any(may_follow)).then(|| Began {
            group: Arc::clone(group),
            offset,
            knew_topic: asked.knew_topic,
        })
    };
    twins.iter().map(began).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader() -> Reader {
        Reader {
            topic_id: TopicId([1; 16]),
            partition: 0,
            client_id: "app".into(),
            client_host: "/10.0.0.1".into(),
            software: "".into(),
        }
    }

    #[test]
    fn start_is_an_offset_that_the_member_has_listed_and_fetched_after_it_asked() {
        let (end, start) = ((50, 110, true), (0, 120, true));
        for (asked_ms, listings, is_urgent, want) in [
            (&[100][..], &[end][..], false, &[50][..]),
            // From before the lookup.
            (&[115], &[end], true, &[]),
            // A client may only want to know the end.
            (&[100], &[(50, 110, false)], true, &[]),
            (&[100], &[(50, 110, false), start], false, &[0]),
            // It may yet begin at the lower one.
            (&[100], &[end, (0, 120, false)], false, &[]),
            (&[100], &[end, (0, 120, false)], true, &[50]),
            // It is paused, and another program has fetched.
            (&[100], &[end, (0, 121, false)], true, &[]),
            (&[100], &[(50, 5_101, true)], true, &[]),
            // Twins.
            (&[100, 105], &[end], true, &[]),
            (&[100, 105], &[end, start], false, &[0, 0]),
            (&[100, 130], &[start, (50, 140, true)], false, &[0, 50]),
            // A twin that was paused long before does not hold it up.
            (&[100, 7_000], &[(0, 121, false), (50, 7_010, true)], false, &[50]),
        ] {
            let mut lookups = Lookups::default();
            asked_ms.iter().for_each(|at| lookups.note(&format!("g{at}"), reader(), false, *at));
            let listings = listings.iter().map(|&(offset, at_ms, is_fetched)| Listing {
                offset,
                at_ms,
                is_fetched,
                port: u32::from(at_ms == 121),
            });
            let began = lookups.began(&reader(), &Vec::from_iter(listings.clone()), 200, is_urgent);
            assert_eq!(Vec::from_iter(began.iter().map(|it| it.offset)), want, "{asked_ms:?} {listings:?}");
        }
    }

    #[test]
    fn successor_of_a_paused_member_gets_its_own_start() {
        for later_ms in [1_000, 7_000] {
            let mut lookups = Lookups::default();
            [100, later_ms].into_iter().for_each(|at| lookups.note("g", reader(), false, at));
            let paused = Listing { offset: 1, at_ms: 110, is_fetched: false, port: 1 };
            let successor = Listing { offset: 2, at_ms: later_ms + 10, is_fetched: true, port: 2 };
            let began = lookups.began(&reader(), &[paused, successor], later_ms + 20, false);
            assert_eq!(Vec::from_iter(began.iter().map(|it| it.offset)), [2]);
        }
    }

    #[test]
    fn twin_waits_for_a_moment_and_a_lookup_ends_with_its_group() {
        let mut lookups = Lookups::default();
        lookups.note("g", reader(), false, 100);
        let waits =
            [("g", 101), ("h", 101), ("h", 400)].map(|(group, at)| lookups.awaits_twin(group, &reader(), at));
        assert_eq!(waits, [false, true, false]);
        assert_eq!([109, 110, 111].map(|at| lookups.take_due(at).len()), [0, 1, 0]);
        lookups.tidy(&reader(), &Groups::default(), 120);
        assert_eq!((lookups.next_due_ms(), lookups.reader_of("g", reader().topic_id, 0)), (None, None));
    }
}
