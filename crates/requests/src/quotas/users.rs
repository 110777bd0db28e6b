//! What each user does on this broker, and its budgets of connections, producer ids and groups. A client without a
//! login goes by its address.
//!
//! A connection looks its user up once. A request then costs a few relaxed additions.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI16, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use milena_config::budgets::{Budget, Excess};
use milena_reports::usage::UserUsage;
use milena_security::{Client, Principal};
use milena_server_common::meters::{self, Counter};
use milena_server_common::settings::Settings;
use milena_server_common::{clock, excesses};
use milena_wire::{ApiKey, ErrorCode};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::quotas::creations::CreationCount;

/// Throttle time of a refusal. It slows a client that tries again and again.
pub(crate) const PAUSE_MS: i32 = 1_000;
/// Most users without a connection that are remembered.
const MOST_IDLE: usize = 2_000;
/// Most connections of a user that are being refused at one time. Further ones are just closed.
const MOST_REFUSALS: usize = 1_024;
/// How long a user must have got no connection before its consumers get an error. They wait out a shorter shortage.
const SHORTAGE_MS: i64 = 30_000;

tokio::task_local! {
    /// The user of the connection that this task serves. Responses are encoded where no session is at hand.
    pub(crate) static SERVED: Arc<User>;
}

/// Counts an error code in a response, for the broker and for the user.
pub(crate) fn count_error(api: ApiKey, code: i16) {
    meters::count_error(api, code);
    // Every classic consumer gets it once, as a step of joining.
    if code == ErrorCode::MemberIdRequired.code() {
        return;
    }
    let _ = SERVED.try_with(|user| {
        user.errors.add(1);
        user.last_error.store(code, Ordering::Relaxed);
    });
}

/// The users of this broker.
#[derive(Default)]
pub struct Users(Mutex<Table>);

#[derive(Default)]
struct Table {
    users: BTreeMap<Arc<str>, Arc<User>>,
    /// How many there were after idle ones were last forgotten.
    kept: usize,
}

/// What all connections of a user share.
pub(crate) struct User {
    pub(crate) name: Arc<str>,
    settings: Arc<Settings>,
    connections: AtomicU64,
    /// Places for connections beyond the budget that stay open to return an error.
    refusals: Semaphore,
    /// The first refusal since the last connection within the budget, by the monotonic clock; `i64::MAX` without one.
    refused_since_ms: AtomicI64,
    requests: Counter,
    metadata_requests: Counter,
    bytes_in: Counter,
    pub(crate) bytes_out: Counter,
    errors: Counter,
    last_error: AtomicI16,
    producer_ids: Mutex<CreationCount>,
    groups: Mutex<CreationCount>,
    topics: Mutex<CreationCount>,
}

/// Counts a connection until it is dropped.
pub(crate) struct UserConnection(pub(crate) Arc<User>);

impl Drop for UserConnection {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Users {
    /// The user of a client.
    pub(crate) fn of(&self, client: &Client, settings: &Arc<Settings>) -> Arc<User> {
        match client.principal == Principal::anonymous() {
            true => self.user(&client.host.to_canonical().to_string(), settings),
            false => self.user(client.principal.name(), settings),
        }
    }

    /// The figures of each user, without those of the last seconds.
    pub fn report(&self) -> Vec<UserUsage> {
        let users = Vec::from_iter(self.0.lock().unwrap().users.values().cloned());
        users.iter().map(|it| it.report(clock::monotonic_ms())).collect()
    }

    fn user(&self, name: &str, settings: &Arc<Settings>) -> Arc<User> {
        let mut table = self.0.lock().unwrap();
        if let Some(user) = table.users.get(name) {
            return Arc::clone(user);
        }
        if table.users.len() >= table.kept + MOST_IDLE / 2 {
            table.forget_idle();
        }
        let user = Arc::new(User::new(name.into(), Arc::clone(settings)));
        table.users.insert(Arc::clone(&user.name), Arc::clone(&user));
        user
    }
}

impl Table {
    /// Keeps the idle users that have created most, so that their budgets hold when they connect again.
    fn forget_idle(&mut self) {
        let now_ms = clock::monotonic_ms();
        let created = |it: &User| {
            [&it.producer_ids, &it.groups]
                .map(|count| count.lock().unwrap().last_hour(now_ms))
                .iter()
                .sum::<f64>()
        };
        let idle = self.users.values().filter(|it| Arc::strong_count(it) == 1);
        let mut idle = Vec::from_iter(idle.map(|it| (created(it), Arc::clone(&it.name))));
        idle.sort_by(|one, other| other.0.total_cmp(&one.0));
        idle.iter().skip(MOST_IDLE / 2).for_each(|(_, name)| drop(self.users.remove(name)));
        self.kept = self.users.len();
    }
}

impl User {
    fn new(name: Arc<str>, settings: Arc<Settings>) -> Self {
        Self {
            name,
            settings,
            connections: AtomicU64::new(0),
            refusals: Semaphore::new(MOST_REFUSALS),
            refused_since_ms: AtomicI64::new(i64::MAX),
            requests: Counter::default(),
            metadata_requests: Counter::default(),
            bytes_in: Counter::default(),
            bytes_out: Counter::default(),
            errors: Counter::default(),
            last_error: AtomicI16::new(0),
            producer_ids: Mutex::default(),
            groups: Mutex::default(),
            topics: Mutex::default(),
        }
    }

    /// Counts a new connection, unless the user has `spare` ones beyond its budget. The caller logs a refusal.
    pub(crate) fn connect(self: &Arc<Self>, spare: u64) -> Result<UserConnection, Excess> {
        let (others, connection) =
            (self.connections.fetch_add(1, Ordering::Relaxed), UserConnection(Arc::clone(self)));
        let advice = "close the clients that are no longer used";
        self.check(Budget::Connections, |limit| others < limit.saturating_add(spare), advice)?;
        if spare == 0 {
            self.refused_since_ms.store(i64::MAX, Ordering::Relaxed);
        }
        Ok(connection)
    }

    /// A place for a connection beyond the budget, once the shortage has lasted. Leaked clients ask for them all the time, so
    /// there are many. But they take at most an eighth of the connections that the file limit, the broker and the listener allow.
    pub(crate) fn begin_refusal(&self, listener: &str, file_limit: usize) -> Option<SemaphorePermit<'_>> {
        let now_ms = clock::monotonic_ms();
        if self.refused_since_ms.fetch_min(now_ms, Ordering::Relaxed) > now_ms - SHORTAGE_MS {
            return None;
        }
        let config = self.settings.broker();
        let of_listener = config.limit_of_listener(listener, "max.connections").unwrap_or(usize::MAX);
        let most = file_limit.min(of_listener).min(config.max_connections().max(0) as usize);
        self.refusals
            .try_acquire()
            .ok()
            .filter(|_| MOST_REFUSALS - self.refusals.available_permits() <= most / 8)
    }

    /// Counts a request whose response was sent.
    pub(crate) fn answered(&self, api: ApiKey, bytes: usize) {
        self.requests.add(1);
        self.bytes_in.add(bytes as u64);
        if api == ApiKey::Metadata {
            self.metadata_requests.add(1);
        }
    }

    /// Counts a new producer id, unless the budget refuses it. A transactional id counts once.
    pub(crate) fn create_producer_id(
        &self,
        transactional_id: Option<&str>,
        client_id: &str,
    ) -> Result<(), Excess> {
        let advice = "use one producer for many records";
        self.create(Budget::ProducerIds, &self.producer_ids, (transactional_id, client_id), advice)
    }

    /// Counts a group that does not exist yet, unless the budget refuses it.
    pub(crate) fn create_group(&self, group: &str) -> Result<(), Excess> {
        self.create(Budget::Groups, &self.groups, (Some(group), group), "use the same group.id at each start")
    }

    /// Counts a new topic.
    pub(crate) fn created_topic(&self, topic: &str) {
        self.topics.lock().unwrap().add(None, topic, clock::monotonic_ms());
    }

    /// The throttle time after a request for topics or partitions has got these error messages.
    pub(crate) fn refused_partitions<'a>(&self, messages: impl Iterator<Item = &'a str>) -> i32 {
        let refusals =
            Vec::from_iter(messages.filter_map(|it| Excess::of_refusal(&self.name, it.to_owned())));
        // The other bounds refuse a mistake in one request, not a leak.
        refusals.iter().filter(|it| it.budget == Budget::Partitions).for_each(excesses::note);
        if refusals.is_empty() { 0 } else { PAUSE_MS }
    }

    fn create(
        &self,
        budget: Budget,
        count: &Mutex<CreationCount>,
        (name, example): (Option<&str>, &str),
        advice: &str,
    ) -> Result<(), Excess> {
        let (mut count, now_ms) = (count.lock().unwrap(), clock::monotonic_ms());
        if !name.is_some_and(|it| count.has(it)) {
            self.check(budget, |limit| count.has_room(limit, now_ms), advice).inspect_err(excesses::note)?;
            count.add(name, example, now_ms);
        }
        Ok(())
    }

    fn check(&self, budget: Budget, has_room: impl Fn(u64) -> bool, advice: &str) -> Result<(), Excess> {
        let (config, name) = (self.settings.broker(), &self.name);
        let Some(limit) = config.budgets().of_user(budget, name).filter(|it| !has_room(*it)) else {
            return Ok(());
        };
        let excess = config.budgets().excess(
            budget,
            name,
            &format!("is {limit} for {name}, and is used up: {advice}."),
        );
        if excess.is_refused {
            return Err(excess);
        }
        excesses::note(&excess);
        Ok(())
    }

    fn report(&self, now_ms: i64) -> UserUsage {
        let mut report = UserUsage {
            user: self.name.to_string(),
            connections: self.connections.load(Ordering::Relaxed),
            ..UserUsage::default()
        };
        let total = &mut report.total;
        (total.requests, total.metadata_requests) = (self.requests.get(), self.metadata_requests.get());
        (total.bytes_in, total.bytes_out, total.errors) =
            (self.bytes_in.get(), self.bytes_out.get(), self.errors.get());
        let last_error = ErrorCode::from_code(self.last_error.load(Ordering::Relaxed));
        report.last_error = last_error.filter(|it| it.is_error()).map(|it| it.name().to_owned());
        [report.producer_ids, report.groups, report.topics] =
            [&self.producer_ids, &self.groups, &self.topics].map(|it| it.lock().unwrap().report(now_ms));
        report
    }
}

#[cfg(test)]
mod tests {
    use milena_config::BrokerConfig;

    use super::*;

    #[test]
    fn idle_users_are_forgotten_but_not_those_with_a_connection_or_a_used_budget() {
        let budget = [("milena.budget.groups.per.hour".to_owned(), "*:1".to_owned())];
        let settings = Arc::new(Settings::new(BrokerConfig::new(budget.into()).unwrap()));
        let users = Users::default();
        let connected = users.user("connected", &settings);
        assert_eq!(users.user("leaking", &settings).create_group("a"), Ok(()));
        (0..10 * MOST_IDLE).for_each(|it| drop(users.user(&it.to_string(), &settings)));
        assert!(users.report().len() <= MOST_IDLE + 1);
        assert!(Arc::ptr_eq(&connected, &users.user("connected", &settings)));
        let results = ["a", "b"].map(|group| users.user("leaking", &settings).create_group(group).is_ok());
        assert_eq!(results, [true, false]);
    }
}
