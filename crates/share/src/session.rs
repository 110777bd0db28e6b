//! The share sessions of one broker. A session remembers the partitions that a member fetches, numbers its requests, and
//! ends with the connection that opened it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milena_wire::Uuid;

use crate::Refusal;

/// The epoch that opens a session, in place of an earlier one.
pub const OPEN_EPOCH: i32 = 0;
/// The epoch that closes a session.
pub const CLOSE_EPOCH: i32 = -1;

/// Most partitions of all sessions together. A client may name partitions that do not exist.
const MAX_PARTITIONS: usize = 1_000_000;

/// A member of a share group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// Group id.
    pub group: Arc<str>,
    /// Member id.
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
}

#[derive(Debug)]
struct Session {
    connection: ConnectionId,
    next_epoch: i32,
    partitions: BTreeSet<(Uuid, i32)>,
}

impl Sessions {
    /// The number of sessions.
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
        self.sessions
            .insert(member.clone(), Session { connection, next_epoch: 1, partitions: BTreeSet::new() });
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

    /// Changes the partitions of a session, and returns them. Each request begins with another one, so that a busy
    /// partition does not starve the others.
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
        session.partitions.extend(added.iter().take(MAX_PARTITIONS + 1));
        forgotten.iter().for_each(|it| _ = session.partitions.remove(it));
        self.partitions += session.partitions.len();
        if self.partitions > MAX_PARTITIONS {
            self.close(member);
            return Err(Refusal::SessionLimitReached);
        }
        let mut partitions: Vec<_> = session.partitions.iter().copied().collect();
        let first = (session.next_epoch as usize - 1) % partitions.len().max(1);
        partitions.rotate_left(first);
        Ok(partitions)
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

    #[test]
    fn partitions_are_remembered_and_take_turns() {
        let (mut sessions, a) = (Sessions::default(), member("a"));
        let [p, q, r] = [0, 1, 2].map(|index| (Uuid([1; 16]), index));
        sessions.open(&a, ConnectionId(1), 1).unwrap();
        assert_eq!(sessions.partitions(&a, &[p, q, r], &[]), Ok(vec![p, q, r]));
        sessions.advance(&a, 1).unwrap();
        assert_eq!(sessions.partitions(&a, &[], &[q]), Ok(vec![r, p]));
        sessions.advance(&a, CLOSE_EPOCH).unwrap();
        assert_eq!((sessions.partitions(&a, &[p], &[]), sessions.partitions), (Ok(vec![]), 0));
    }
}
