//! When each user has last written and read each topic on this broker.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use milena_reports::usage::{TopicUser, TopicUsers};
use milena_server_common::clock;
use milena_wire::Uuid;

/// Most pairs of topic and user. The older half is forgotten when there are more.
const MOST: usize = 50_000;

/// What a client does with records.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Use {
    Write,
    Read,
}

/// The times of this broker.
pub struct TopicUses(Mutex<Table>);

struct Table {
    since_ms: i64,
    /// By stored id of the topic and user, one time for each [`Use`].
    times: BTreeMap<(Uuid, Arc<str>), [Option<i64>; 2]>,
}

/// What one connection has noted in this second. It spares most requests the lock of the table.
#[derive(Default)]
pub(crate) struct NotedUses([AtomicU64; 4]);

impl NotedUses {
    /// Whether this use must be noted.
    pub(crate) fn is_new(&self, topic: Uuid, used: Use, now_ms: i64) -> bool {
        // Ids are random, so any part of one is a hash.
        let hash = u128::from_le_bytes(topic.0) as u64;
        let stamp = hash ^ (((now_ms / 1_000) as u64) << 1 | used as u64);
        self.0[hash as usize % self.0.len()].swap(stamp, Ordering::Relaxed) != stamp
    }
}

impl Default for TopicUses {
    fn default() -> Self {
        Self(Mutex::new(Table { since_ms: clock::unix_ms(), times: BTreeMap::new() }))
    }
}

impl TopicUses {
    pub(crate) fn note(&self, topic: Uuid, user: &Arc<str>, used: Use, now_ms: i64) {
        let Table { since_ms, times } = &mut *self.0.lock().unwrap();
        times.entry((topic, Arc::clone(user))).or_default()[used as usize] = Some(now_ms);
        if times.len() > MOST {
            let latest = |it: &[Option<i64>; 2]| it[0].max(it[1]).unwrap_or_default();
            let median = *Vec::from_iter(times.values().map(latest)).select_nth_unstable(MOST / 2).1;
            times.retain(|_, it| latest(it) > median);
            *since_ms = median + 1;
        }
    }

    /// The users of the topic with this stored id.
    pub fn of(&self, topic: Uuid) -> TopicUsers {
        let (table, mut report) = (self.0.lock().unwrap(), TopicUsers::default());
        report.since_ms = table.since_ms;
        for ((_, user), times) in table.times.range((topic, Arc::from(""))..).take_while(|it| it.0.0 == topic)
        {
            report.users.push(TopicUser {
                user: user.to_string(),
                last_write_ms: times[0],
                last_read_ms: times[1],
            });
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_table_forgets_the_older_half_and_says_since_when_it_is_complete() {
        let (uses, topic) = (TopicUses::default(), Uuid([1; 16]));
        (0..=MOST as i64).for_each(|it| uses.note(topic, &it.to_string().into(), Use::Read, it));
        let report = uses.of(topic);
        let oldest = report.users.iter().filter_map(|it| it.last_read_ms).min();
        assert_eq!((report.users.len(), Some(report.since_ms)), (MOST / 2, oldest));
        assert_eq!(uses.of(Uuid([0; 16])).users, []);
    }

    #[test]
    fn connection_notes_each_use_once_a_second() {
        let (noted, topic) = (NotedUses::default(), Uuid([1; 16]));
        let uses = [(Use::Write, 0), (Use::Write, 999), (Use::Write, 1_000), (Use::Read, 1_000)];
        assert_eq!(uses.map(|(used, ms)| noted.is_new(topic, used, ms)), [true, false, true, true]);
    }
}
