//! Follows which records of one partition its readers were given, and what their groups have committed.
//!
//! A fetch names no group. Its connection belongs to the group whose offset a client with the same id has just asked for.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::ranges::Ranges;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reader {
    Group(String),
    /// A consumer that has asked for no group's offset, by the number of its first connection.
    Alone(u64),
    /// One of several with the same client id.
    Unsure,
}

/// The broker of a fetch, and the ledger's count of disturbances then. A consumer connects again only after one has changed.
pub type Route = (u16, u32);

#[derive(Default)]
struct Progress {
    route: Route,
    given: Ranges,
    /// From its latest fetch offset to the end of what it got then.
    latest: Range<i64>,
}

#[derive(Default)]
struct Group {
    committed: Option<i64>,
    clients: BTreeSet<String>,
    /// Where it began without an offset.
    began_at: i64,
    /// Without members, a tool may have asked for the group's offset, and the next reader may be unrelated.
    has_members: bool,
}

#[derive(Default)]
pub struct Reads {
    /// The offsets that are known to hold records for consumers: no markers of transactions, and no aborted ones.
    pub records: Ranges,
    /// Those that a broker has named in an answer to a write.
    pub acknowledged: Ranges,
    pub log_start: i64,
    /// By client id.
    readers: BTreeMap<(String, Reader), Progress>,
    groups: BTreeMap<String, Group>,
    /// The committed offsets that clients have asked for and not yet fetched from, by client id and group; -1 for none.
    starts: BTreeMap<(String, String), i64>,
}

impl Reads {
    pub fn note_offset(&mut self, client: &str, group: &str, offset: i64, has_members: bool) {
        self.starts.insert((client.to_owned(), group.to_owned()), offset);
        let group = self.group_of(client, group);
        group.committed = Some(offset).filter(|it| *it >= 0);
        group.has_members |= has_members;
    }

    /// The reader behind a connection's first fetch.
    pub fn identify(&self, client: &str, offset: i64, connection: u64, route: Route) -> Reader {
        let starts = self.starts.iter().filter(|(it, start)| it.0 == client && [offset, -1].contains(start));
        let mut found = Vec::from_iter(starts.map(|(it, _)| Reader::Group(it.1.clone())));
        if found.is_empty() {
            // It may have connected again.
            let goes_on =
                |it: &Progress| it.route != route && (it.latest.start..=it.latest.end).contains(&offset);
            found.extend(
                self.readers.iter().filter(|it| it.0.0 == client && goes_on(it.1)).map(|it| it.0.1.clone()),
            );
        }
        if found.iter().any(|it| self.is_member(it)) {
            found.retain(|it| self.is_member(it));
        }
        if found.len() > 1 { Reader::Unsure } else { found.pop().unwrap_or(Reader::Alone(connection)) }
    }

    pub fn note_fetch(&mut self, client: &str, reader: &Reader, offset: i64, route: Route) {
        if let Reader::Group(group) = reader {
            let key = (client.to_owned(), group.clone());
            if let Some(start) = self.starts.get(&key).copied().filter(|it| [offset, -1].contains(it)) {
                self.starts.remove(&key);
                self.group_of(client, group).began_at = if start < 0 { offset } else { 0 };
            }
        }
        let progress = self.readers.entry((client.to_owned(), reader.clone())).or_default();
        (progress.latest, progress.route) = (offset..offset, route);
    }

    /// Returns the records that the reader had been given before.
    pub fn note_given(&mut self, client: &str, reader: &Reader, offsets: Range<i64>) -> Vec<Range<i64>> {
        let same = self.readers.iter().filter(|it| it.0.1 == *reader && *reader != Reader::Unsure);
        let again = same.flat_map(|it| it.1.given.within(offsets.clone()));
        let again = again.flat_map(|it| self.records.within(it)).collect();
        let progress = self.readers.entry((client.to_owned(), reader.clone())).or_default();
        progress.given.add(offsets.clone());
        progress.latest = offsets;
        again
    }

    /// Returns the records that the commit passes although the group was never given them, and whether its start
    /// explains that.
    pub fn note_commit(&mut self, client: &str, group: &str, offset: i64) -> (Vec<Range<i64>>, bool) {
        let state = self.group_of(client, group);
        let (before, began_at) = (state.committed.replace(offset), state.began_at);
        self.starts.retain(|it, start| it.1 != group || *start >= 0);
        let passed = before.unwrap_or(0)..offset;
        let gaps = self.given(group, passed.clone()).gaps(passed);
        (
            gaps.into_iter().flat_map(|it| self.records.within(it)).collect(),
            before.is_none() && began_at > self.log_start,
        )
    }

    pub fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    pub fn was_given(&self, group: &str) -> bool {
        self.given(group, 0..i64::MAX).iter().len() > 0
    }

    /// Whether the group was given records below `end` that it has not committed.
    pub fn has_uncommitted(&self, group: &str, end: i64) -> bool {
        let start = self.groups.get(group).and_then(|it| it.committed).unwrap_or(0);
        self.given(group, start..end).iter().any(|it| self.records.within(it).next().is_some())
    }

    /// A measure of the memory in use.
    pub fn entries(&self) -> usize {
        let readers = self.readers.values().map(|it| 10 + it.given.iter().len());
        let names = self.groups.values().map(|it| 1 + it.clients.len()).sum::<usize>() + self.starts.len();
        self.records.iter().len() + self.acknowledged.iter().len() + readers.sum::<usize>() + 10 * (names + 1)
    }

    /// With the readers that may belong to the group, so that it is never blamed by mistake.
    fn given(&self, name: &str, offsets: Range<i64>) -> Ranges {
        let (mut given, group) = (Ranges::default(), self.groups.get(name));
        for ((client, reader), progress) in &self.readers {
            let belongs = match reader {
                Reader::Group(it) if it == name || self.is_member(reader) => it == name,
                _ => group.is_some_and(|it| it.clients.contains(client)),
            };
            if belongs {
                given.extend(progress.given.within(offsets.clone()));
            }
        }
        given
    }

    fn is_member(&self, reader: &Reader) -> bool {
        matches!(reader, Reader::Group(name) if self.groups.get(name).is_some_and(|it| it.has_members))
    }

    fn group_of(&mut self, client: &str, name: &str) -> &mut Group {
        let group = self.groups.entry(name.to_owned()).or_default();
        group.clients.insert(client.to_owned());
        group
    }
}
