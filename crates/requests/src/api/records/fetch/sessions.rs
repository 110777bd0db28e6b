//! The fetch sessions of this broker (KIP-227): their ids and epochs, and the limits of all together.
//!
//! A request takes the partitions out of its session and puts them back with the response. If it ends without one, the
//! session ends too: the broker would count changes as sent that the client has not received.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use milena_config::BrokerConfig;
use milena_security::Client;
use milena_server_common::clock::monotonic_ms;
use milena_server_common::task;
use milena_wire::ErrorCode;

pub use super::eviction::Usage;
use super::eviction::{Candidate, PROTECTED_MS, victims};
use super::reader::ReadOptions;
use super::set::FetchSet;
use crate::api::context::Session;

/// Interval between searches for sessions that no client uses.
const SWEEP_MS: i64 = 10_000;
/// Time for which a connection that found nothing to evict gets only free room. Java asks with every fetch.
const REFUSED_MS: i64 = 30_000;

pub struct FetchSessions {
    limits: Usage,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    by_id: HashMap<i32, Entry>,
    usage: Usage,
    evictions: u64,
    /// Whether a task ends unused sessions. It runs only while there are sessions.
    is_swept: bool,
}

struct Entry {
    owner: Client,
    /// The connection of the latest request.
    connection: Weak<Session>,
    uses_topic_ids: bool,
    next_epoch: i32,
    partitions: usize,
    created_ms: i64,
    used_ms: i64,
    /// `None` while a request has it.
    session_state: Option<SessionState>,
}

/// What a session remembers between two requests.
pub(super) struct SessionState {
    pub(super) set: FetchSet,
    /// The metadata index and the options with which the partitions were read; `None` if all must be read again.
    pub(super) read_with: Option<(u64, ReadOptions)>,
}

/// A session during a request. It ends when this is dropped.
pub(super) struct OpenSession {
    sessions: Option<Arc<FetchSessions>>,
    id: i32,
}

impl FetchSessions {
    /// No sessions yet.
    pub fn new(config: &BrokerConfig) -> Self {
        let limit = |value: i32| value.max(0) as usize;
        let sessions = limit(config.max_incremental_fetch_session_cache_slots());
        let limits = Usage { sessions, partitions: limit(config.fetch_session_partitions()) };
        Self { limits, state: Mutex::default() }
    }

    /// The sessions that exist, and the number of those that were evicted while in use.
    pub fn counts(&self) -> (Usage, u64) {
        let state = self.state();
        (state.usage, state.evictions)
    }

    /// Creates a session, if there is room for it.
    pub(super) fn open(
        self: &Arc<Self>,
        connection: &Arc<Session>,
        partitions: usize,
        uses_topic_ids: bool,
    ) -> Option<OpenSession> {
        let now_ms = monotonic_ms();
        // Declared first, so that their partitions are released after the lock.
        let mut removed = Vec::new();
        let mut state = self.state();
        // Some clients ask for a new session with every request, and never continue one.
        let last = connection.fetch_session.load(Ordering::Relaxed);
        if state
            .own(connection, last)
            .is_some_and(|entry| entry.next_epoch == 1 && entry.session_state.is_some())
        {
            removed.extend(state.remove(last));
        }
        if !self.make_room(&mut state, connection, partitions, &mut removed) {
            return None;
        }
        // Random, so that a client of an earlier process does not continue the session of another client.
        let mut ids = std::iter::repeat_with(|| i32::from_be_bytes(milena_random::bytes()) & i32::MAX);
        let id = ids.find(|id| *id != 0 && !state.by_id.contains_key(id))?;
        connection.fetch_session.store(id, Ordering::Relaxed);
        let (owner, connection) = (connection.client.clone(), Arc::downgrade(connection));
        let entry = Entry {
            owner,
            connection,
            uses_topic_ids,
            next_epoch: 1,
            partitions,
            created_ms: now_ms,
            used_ms: now_ms,
            session_state: None,
        };
        state.usage = state.usage.with(partitions);
        state.by_id.insert(id, entry);
        if !std::mem::replace(&mut state.is_swept, true) {
            tokio::spawn(task::critical("fetch session expiry", Arc::clone(self).sweep()));
        }
        Some(OpenSession { sessions: Some(Arc::clone(self)), id })
    }

    /// Continues a session of the same user.
    pub(super) fn resume(
        self: &Arc<Self>,
        connection: &Arc<Session>,
        (id, epoch): (i32, i32),
        uses_topic_ids: bool,
    ) -> Result<(OpenSession, SessionState), ErrorCode> {
        let entry = |state: &mut State| {
            let entry = state.own(connection, id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
            if entry.next_epoch == epoch && entry.uses_topic_ids != uses_topic_ids {
                return Err(ErrorCode::FetchSessionTopicIdError);
            }
            let is_next = entry.next_epoch == epoch;
            let mut session_state =
                entry.session_state.take_if(|_| is_next).ok_or(ErrorCode::InvalidFetchSessionEpoch)?;
            (entry.next_epoch, entry.used_ms) = (epoch.checked_add(1).unwrap_or(1), monotonic_ms());
            // Permissions may depend on the client's address.
            if entry.connection.as_ptr() != Arc::as_ptr(connection) {
                (entry.connection, session_state.read_with) = (Arc::downgrade(connection), None);
            }
            Ok(session_state)
        };
        let session_state = entry(&mut self.state())?;
        Ok((OpenSession { sessions: Some(Arc::clone(self)), id }, session_state))
    }

    /// Ends a session, if it is of the same user.
    pub(super) fn close(&self, connection: &Session, id: i32) {
        let mut state = self.state();
        let removed = state.own(connection, id).is_some().then(|| state.remove(id));
        drop(state);
        drop(removed);
    }

    /// Whether a session of this client with so many partitions fits, now that others were removed for it.
    fn make_room(
        &self,
        state: &mut State,
        connection: &Session,
        partitions: usize,
        removed: &mut Vec<Entry>,
    ) -> bool {
        let fits = |state: &State| state.usage.with(partitions).fits(self.limits);
        let now_ms = monotonic_ms();
        if !fits(state) {
            state.remove_unused(|entry| entry.connection.strong_count() == 0, removed);
        }
        if !fits(state) && now_ms >= connection.may_evict_at_ms.load(Ordering::Relaxed) {
            let candidates = state.by_id.iter().map(|(id, entry)| Candidate {
                id: *id,
                owner: (&entry.owner.principal, entry.owner.host),
                partitions: entry.partitions,
                age_ms: now_ms - entry.created_ms,
            });
            let owner = (&connection.client.principal, connection.client.host);
            match victims(candidates.collect(), (owner, partitions), self.limits) {
                Some(ids) => {
                    state.evictions += ids.len() as u64;
                    removed.extend(ids.into_iter().filter_map(|id| state.remove(id)));
                }
                None => connection.may_evict_at_ms.store(now_ms + REFUSED_MS, Ordering::Relaxed),
            }
        }
        fits(state)
    }

    /// Ends unused sessions, until there are no sessions.
    async fn sweep(self: Arc<Self>) {
        loop {
            tokio::time::sleep(Duration::from_millis(SWEEP_MS as u64)).await;
            // A client may continue its session on a new connection, so that gets a moment.
            let limit_ms =
                |entry: &Entry| if entry.connection.strong_count() == 0 { SWEEP_MS } else { PROTECTED_MS };
            let (mut removed, now_ms) = (Vec::new(), monotonic_ms());
            let mut state = self.state();
            state.remove_unused(|entry| now_ms - entry.used_ms >= limit_ms(entry), &mut removed);
            state.is_swept = !state.by_id.is_empty();
            if !state.is_swept {
                return;
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic while the lock is held")
    }
}

impl State {
    fn own(&mut self, connection: &Session, id: i32) -> Option<&mut Entry> {
        self.by_id.get_mut(&id).filter(|entry| entry.owner.principal == connection.client.principal)
    }

    fn remove(&mut self, id: i32) -> Option<Entry> {
        self.by_id.remove(&id).inspect(|entry| self.usage = self.usage.without(entry.partitions))
    }

    fn remove_unused(&mut self, is_unused: impl Fn(&Entry) -> bool, removed: &mut Vec<Entry>) {
        for (_, entry) in self.by_id.extract_if(|_, entry| entry.session_state.is_some() && is_unused(entry))
        {
            self.usage = self.usage.without(entry.partitions);
            removed.push(entry);
        }
    }
}

impl OpenSession {
    /// Records a new number of partitions. False if the session was evicted or has outgrown the limit; its client then
    /// asks for a new one, for which others may be evicted.
    pub(super) fn resize(&self, partitions: usize) -> bool {
        let Some(sessions) = &self.sessions else { return false };
        let state = &mut *sessions.state();
        let Some(entry) = state.by_id.get_mut(&self.id) else { return false };
        state.usage =
            state.usage.without(std::mem::replace(&mut entry.partitions, partitions)).with(partitions);
        state.usage.fits(sessions.limits)
    }

    /// Keeps the session for the next request, and returns its id for the response. If it was evicted meanwhile, the next
    /// request finds that out: after the id 0, franz-go would never ask for a session again.
    pub(super) fn keep(mut self, session_state: SessionState) -> i32 {
        if let Some(sessions) = self.sessions.take()
            && let Some(entry) = sessions.state().by_id.get_mut(&self.id)
        {
            (entry.session_state, entry.used_ms) = (Some(session_state), monotonic_ms());
        }
        self.id
    }
}

impl Drop for OpenSession {
    fn drop(&mut self) {
        if let Some(sessions) = &self.sessions {
            sessions.state().remove(self.id);
        }
    }
}
