//! Asks a cluster for everything that the checks need. A question that fails is noted, and the others are still asked.

use std::collections::BTreeMap;

use milena_broker::reports::{EventFilter, HostReport, ReportQuery, TimelineEvent};
use milena_client::{Client, Error};

use crate::admin::cluster::{self, Members, Quorum};
use crate::admin::configs::{self, Entry, Kind};
use crate::admin::reports;
use crate::admin::topics::{self, Moves, TopicDescription};
use crate::time;

const HOUR_MS: i64 = 3_600_000;

/// What a cluster has answered.
#[derive(Debug, Default)]
pub struct Examination {
    pub members: Members,
    pub quorum: Option<Quorum>,
    /// Brokers that are not reached at their advertised address, with the error.
    pub misadvertised: BTreeMap<i32, String>,
    pub topics: Vec<TopicDescription>,
    pub moves: Moves,
    pub topic_settings: BTreeMap<String, Vec<Entry>>,
    pub broker_settings: BTreeMap<i32, Vec<Entry>>,
    pub hosts: BTreeMap<i32, ExaminedHost>,
    /// Fencing and slow requests of the last hour.
    pub events: Vec<TimelineEvent>,
    /// What could not be asked, and why.
    pub unchecked: Vec<String>,
}

/// The report of a broker, and when it was made by the clock of this machine.
#[derive(Debug, Default)]
pub struct ExaminedHost {
    pub report: HostReport,
    pub asked_ms: i64,
    pub answered_ms: i64,
}

impl Examination {
    /// Fails only if the brokers are not known.
    pub async fn of(client: &Client) -> Result<Self, Error> {
        let members = cluster::members(client).await?;
        let mut found = Self::default();
        let addresses = async { Ok(cluster::misadvertised(client, &members).await) };
        found.misadvertised = found.in_time("advertised addresses", addresses).await.unwrap_or_default();
        found.quorum = found.in_time("the quorum", cluster::quorum(client)).await.flatten();
        found.topics = found.in_time("topics", topics::list(client)).await.unwrap_or_default();
        found.moves = found.in_time("reassignments", topics::reassignments(client)).await.unwrap_or_default();
        let names: Vec<_> = found.topics.iter().map(|it| it.name.clone()).collect();
        found.topic_settings = found.settings(client, "settings of topics", Kind::Topic, names).await;
        for broker in &members.brokers {
            found.examine_broker(client, broker.id).await;
        }
        let brokers: Vec<_> = found.hosts.keys().copied().collect();
        if !brokers.is_empty() {
            let kinds = ["fencing", "slow-request"].map(String::from).into();
            let filter = EventFilter { since_ms: time::now_ms() - HOUR_MS, kinds, ..EventFilter::default() };
            let list =
                found.known("events", reports::events(client, &brokers, filter).await).unwrap_or_default();
            found.events = list.events;
            found.unchecked.extend(list.warnings);
        }
        Ok(Self { members, ..found })
    }

    /// The answer, or a note that `what` is unchecked.
    pub fn known<T>(&mut self, what: &str, answer: Result<T, String>) -> Option<T> {
        answer.map_err(|why| self.unchecked.push(format!("{what}: {why}"))).ok()
    }

    /// The same for an answer that may never come.
    pub async fn in_time<T>(
        &mut self,
        what: &str,
        answer: impl Future<Output = Result<T, Error>>,
    ) -> Option<T> {
        let answer = tokio::time::timeout(reports::PATIENCE, answer).await;
        self.known(
            what,
            answer.map_or(Err("no answer in time".to_owned()), |it| it.map_err(|error| error.to_string())),
        )
    }

    async fn examine_broker(&mut self, client: &Client, id: i32) {
        let asked_ms = time::now_ms();
        let report = reports::ask(client, &[id], &ReportQuery::Host).await.remove(&id);
        let Some(report) = report.and_then(|report| self.known(&format!("broker {id}"), report)) else {
            return;
        };
        self.hosts.insert(id, ExaminedHost { report, asked_ms, answered_ms: time::now_ms() });
        let what = format!("settings of broker {id}");
        let settings = self.settings(client, &what, Kind::Broker, vec![id.to_string()]).await;
        self.broker_settings.extend(settings.into_values().map(|entries| (id, entries)));
    }

    /// Of several refusals only one is noted.
    async fn settings(
        &mut self,
        client: &Client,
        what: &str,
        kind: Kind,
        names: Vec<String>,
    ) -> BTreeMap<String, Vec<Entry>> {
        let described =
            self.in_time(what, configs::describe(client, kind, &names, false)).await.unwrap_or_default();
        self.unchecked
            .extend(described.iter().find_map(|it| it.as_ref().err()).map(|why| format!("{what}: {why}")));
        names.into_iter().zip(described).filter_map(|(name, entries)| Some((name, entries.ok()?))).collect()
    }
}

/// The value of one among some settings.
pub(super) fn value_of<'a>(entries: Option<&'a Vec<Entry>>, name: &str) -> Option<&'a str> {
    entries?.iter().find(|it| it.name == name)?.value.as_deref()
}
