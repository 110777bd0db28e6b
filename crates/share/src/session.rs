//! The share sessions of one broker. A session remembers the partitions that a member fetches, numbers its requests, and
//! ends with the connection that opened it.
//!
//! The first partition of a fetch may use up its limits, so the partitions of a session form a queue: one that has
//! delivered records goes to the back. Of n partitions, one with records is skipped by at most n - 1 fetches.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_bug_switches::{Bug, is_on};
use milena_wire::Uuid;

use crate::Refusal;

/// The epoch that opens a session, in place of an earlier one.
pub const OPEN_EPOCH: i32 = 0;
/// The epoch that closes a session.
pub const CLOSE_EPOCH: i32 = -1;

/// The maximum number of partitions of all sessions together. A client may name partitions that do not exist.
const MAX_PARTITIONS: usize = 1_000_000;

/// A member of a share group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    pub group: Arc<str>,
    pub id: Arc<str>,
}

/// Tells the connections of one broker apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionId(pub u64);

/// One session for each member.
#[derive(Debug, Default)]
pub struct Sessions {
    sessions: BTreeMap<Member, Session>,
    partitions: usize,
    /// How often a partition was added to a session.
    additions: u64,
}

#[derive(Debug)]
struct Session {
    connection: ConnectionId,
    next_epoch: i32,
    partitions: BTreeMap<(Uuid, i32), QueuePosition>,
    /// How often a partition went to the back of the queue.
    turns: u64,
}

/// The lowest comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QueuePosition {
    /// The value of `turns` when the partition was added, or last moved to the back.
    turn: u64,
    /// Orders partitions that were added together, differently each time: some members fetch only once in a session.
    shuffle: u64,
}

impl Sessions {
    pub fn count(&self) -> usize {
        self.sessions.len()
    }

    /// Whether the member has a session.
    pub fn contains(&self, member: &Member) -> bool {
        self.sessions.contains_key(member)
    }

    /// Opens a session without partitions.
    ///
    /// # Errors
    /// If `limit` other members have one.
    pub fn open(&mut self, member: &Member, connection: ConnectionId, limit: usize) -> Result<(), Refusal> {
        self.close(member);
        if self.sessions.len() >= limit {
            return Err(Refusal::SessionLimitReached);
        }
        let session = Session { connection, next_epoch: 1, partitions: BTreeMap::new(), turns: 0 };
        self.sessions.insert(member.clone(), session);
        Ok(())
    }

    /// Counts a further request of the session, or closes it.
    ///
    /// # Errors
    /// If there is no session, or it expects another epoch.
    pub fn advance(&mut self, member: &Member, epoch: i32) -> Result<(), Refusal> {
        if epoch == OPEN_EPOCH {
            return Err(Refusal::InvalidSessionEpoch);
        }
        let session = self.sessions.get_mut(member).ok_or(Refusal::SessionNotFound)?;
        match epoch {
            CLOSE_EPOCH => self.close(member),
            _ if epoch == session.next_epoch => session.next_epoch = epoch.checked_add(1).unwrap_or(1),
            _ => return Err(Refusal::InvalidSessionEpoch),
        }
        Ok(())
    }

    /// Changes the partitions of a session, and returns them in the order in which a fetch must read them. The caller
    /// reports the result to [`Sessions::delivered`].
    ///
    /// # Errors
    /// If the sessions would have too many partitions. This one is closed then.
    pub fn partitions(
        &mut self,
        member: &Member,
        added: &[(Uuid, i32)],
        forgotten: &[(Uuid, i32)],
    ) -> Result<Vec<(Uuid, i32)>, Refusal> {
        let Some(session) = self.sessions.get_mut(member) else { return Ok(Vec::new()) };
        self.partitions -= session.partitions.len();
        for id in added.iter().take(MAX_PARTITIONS + 1) {
            session.partitions.entry(*id).or_insert_with(|| {
                self.additions += 1;
                QueuePosition { turn: session.turns, shuffle: scrambled(self.additions) }
            });
        }
        forgotten.iter().for_each(|it| _ = session.partitions.remove(it));
        self.partitions += session.partitions.len();
        if self.partitions > MAX_PARTITIONS {
            self.close(member);
            return Err(Refusal::SessionLimitReached);
        }
        let mut queue: Vec<_> = session.partitions.iter().collect();
        if is_on(Bug::RotateBySessionEpoch) {
            queue.rotate_left((session.next_epoch as usize - 1) % session.partitions.len().max(1));
        } else {
            queue.sort_unstable_by_key(|(_, position)| **position);
        }
        Ok(queue.into_iter().map(|(id, _)| *id).collect())
    }

    /// A fetch has delivered records of these partitions, in this order. They go to the back of the queue, except the
    /// last of several: it had only what the others left of the limits.
    pub fn delivered(&mut self, member: &Member, partitions: &[(Uuid, i32)]) {
        let Some(session) = self.sessions.get_mut(member) else { return };
        for id in partitions.iter().take(partitions.len().saturating_sub(1).max(1)) {
            if let Some(position) = session.partitions.get_mut(id) {
                session.turns += 1;
                position.turn = session.turns;
            }
        }
    }

    /// Closes the sessions that a connection has opened, and returns their members.
    pub fn disconnected(&mut self, connection: ConnectionId) -> Vec<Member> {
        let opened = self.sessions.iter().filter(|(_, it)| it.connection == connection);
        let members: Vec<_> = opened.map(|(member, _)| member.clone()).collect();
        members.iter().for_each(|member| self.close(member));
        members
    }

    fn close(&mut self, member: &Member) {
        self.partitions -= self.sessions.remove(member).map_or(0, |it| it.partitions.len());
    }
}

/// The output function of SplitMix64: neighbouring numbers give unrelated results.
fn scrambled(number: u64) -> u64 {
    let bits = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &str) -> Member {
        Member { group: "g".into(), id: id.into() }
    }

    #[test]
    fn requests_of_a_session_count_up_until_it_is_closed() {
        let (mut sessions, a) = (Sessions::default(), member("a"));
        assert_eq!(sessions.advance(&a, 1), Err(Refusal::SessionNotFound));
        sessions.open(&a, ConnectionId(1), 1).unwrap();
        for (epoch, want) in [
            (0, Err(Refusal::InvalidSessionEpoch)),
            (2, Err(Refusal::InvalidSessionEpoch)),
            (1, Ok(())),
            (1, Err(Refusal::InvalidSessionEpoch)),
            (2, Ok(())),
            (-1, Ok(())),
            (-1, Err(Refusal::SessionNotFound)),
        ] {
            assert_eq!(sessions.advance(&a, epoch), want, "{epoch}");
        }
    }

    #[test]
    fn session_that_was_replaced_over_another_connection_outlives_the_first() {
        let (mut sessions, a) = (Sessions::default(), member("a"));
        sessions.open(&a, ConnectionId(1), 1).unwrap();
        assert_eq!(sessions.open(&member("b"), ConnectionId(2), 1), Err(Refusal::SessionLimitReached));
        sessions.open(&a, ConnectionId(2), 1).unwrap();
        assert_eq!(sessions.disconnected(ConnectionId(1)), []);
        assert_eq!((sessions.disconnected(ConnectionId(2)), sessions.count()), (vec![a], 0));
    }

    fn partition(index: usize) -> (Uuid, i32) {
        (Uuid([1; 16]), index as i32)
    }

    #[test]
    fn partitions_are_remembered_and_take_turns() {
        let (mut sessions, a) = (Sessions::default(), member("a"));
        sessions.open(&a, ConnectionId(1), 1).unwrap();
        let all = [0, 1, 2].map(partition);
        let [p, q, r] = sessions.partitions(&a, &all, &[]).unwrap()[..] else { panic!("three partitions") };
        sessions.advance(&a, 1).unwrap();
        assert_eq!(sessions.partitions(&a, &all, &[]), Ok(vec![p, q, r]), "nothing was delivered");
        sessions.delivered(&a, &[p, q]);
        assert_eq!(sessions.partitions(&a, &[], &[]), Ok(vec![q, r, p]));
        sessions.delivered(&a, &[q]);
        assert_eq!(sessions.partitions(&a, &[], &[p]), Ok(vec![r, q]));
        sessions.advance(&a, CLOSE_EPOCH).unwrap();
        assert_eq!((sessions.partitions(&a, &[p], &[]), sessions.partitions), (Ok(vec![]), 0));
    }

    /// One fetch of up to 500 records from partitions that offer so many each. Adds what they deliver to `sums`.
    fn fetch(sessions: &mut Sessions, offers: &[usize], sums: &mut [usize]) {
        let (all, mut left) = (Vec::from_iter((0..offers.len()).map(partition)), 500);
        let mut order = sessions.partitions(&member("a"), &all, &[]).unwrap();
        order.retain(|(_, index)| {
            let count = offers[*index as usize].min(left);
            left -= count;
            sums[*index as usize] += count;
            count > 0
        });
        sessions.delivered(&member("a"), &order);
    }

    #[test]
    fn partitions_with_a_backlog_get_equal_shares_however_the_member_acknowledges() {
        let backlogs: [&[usize]; 5] =
            [&[500; 2], &[500; 12], &[500, 500, 0, 0, 0, 0, 0, 0], &[400; 3], &[499; 2]];
        for (offers, requests) in backlogs.into_iter().flat_map(|it| (1..=4).map(move |count| (it, count))) {
            let (mut sessions, mut sums) = (Sessions::default(), vec![0; offers.len()]);
            sessions.open(&member("a"), ConnectionId(1), 1).unwrap();
            for epoch in 1..=120 * requests {
                if epoch % requests == 0 {
                    fetch(&mut sessions, offers, &mut sums);
                }
                sessions.advance(&member("a"), epoch).unwrap();
            }
            let share = 120 * 500 / offers.iter().filter(|it| **it > 0).count();
            let want: Vec<_> = offers.iter().map(|it| if *it > 0 { share } else { 0 }).collect();
            assert_eq!(sums, want, "{offers:?}, {requests} requests for each fetch");
        }
    }

    #[test]
    fn members_that_fetch_once_in_a_session_begin_with_different_partitions() {
        let (mut sessions, mut sums) = (Sessions::default(), [0; 6]);
        for _ in 0..400 {
            sessions.open(&member("a"), ConnectionId(1), 1).unwrap();
            fetch(&mut sessions, &[500, 500, 500, 500, 0, 0], &mut sums);
        }
        assert!(sums[..4].iter().all(|it| (75..125).contains(&(it / 500))), "{sums:?}");
    }
}
