//! Asks a cluster for everything that the checks need. A failed request is noted, and the others are still sent.

use std::collections::BTreeMap;
use std::ops::Range;

use milena_client::{Client, Error};
use milena_reports::mirrors::MirrorStatus;
use milena_reports::{EventFilter, HostReport, ReportQuery, TimelineEvent};

use super::set_aside;
use crate::cluster::{self, MIN_ISR, Members, Quorum, UnhealthyPartitions};
use crate::conditions::{self, Fenced};
use crate::configs::{self, Entry, Kind};
use crate::mirrors;
use crate::reports;
use crate::tiers::TierStatus;
use crate::time;
use crate::topics::{self, Moves, TopicDescription};
use crate::usage::Usage;
use crate::zones;

pub(super) const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";
const HOUR_MS: i64 = 3_600_000;

/// What a cluster has answered.
#[derive(Debug, Default)]
pub struct Examination {
    /// The brokers.
    pub members: Members,
    /// Why some of them are fenced.
    pub fenced: Fenced,
    /// The metadata quorum, if the brokers report it.
    pub quorum: Option<Quorum>,
    /// Brokers that are not reached at their advertised address, with the error.
    pub misadvertised: BTreeMap<i32, String>,
    pub topics: Vec<TopicDescription>,
    /// Reassignments under way.
    pub moves: Moves,
    pub topic_settings: BTreeMap<String, Vec<Entry>>,
    pub broker_settings: BTreeMap<i32, Vec<Entry>>,
    /// Reports by broker.
    pub hosts: BTreeMap<i32, ExaminedHost>,
    /// Events of disks, elections, fencing, rollbacks and slow requests of the last hour, and older unclean elections.
    pub events: Vec<TimelineEvent>,
    /// The requests that failed, with their errors.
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
        Ok(Self::ask(client, cluster::members(client).await?, None).await)
    }

    /// A quick examination: it asks only the `live` brokers, and only for the topic settings that the checks read.
    pub async fn brief(client: &Client, members: Members, live: &[i32]) -> Self {
        Self::ask(client, members, Some(live)).await
    }

    /// The mirrors, for [`Diagnosis::check_mirrors`](super::Diagnosis::check_mirrors). They are not asked for unless a
    /// broker has given its report, which needs the same permission.
    pub async fn mirrors(&mut self, client: &Client) -> Vec<MirrorStatus> {
        match self.hosts.is_empty() {
            true => Vec::new(),
            false => self.in_time("mirrors", mirrors::list(client)).await.unwrap_or_default(),
        }
    }

    /// Tiered storage on the brokers that have given their report, for
    /// [`Diagnosis::check_tiers`](super::Diagnosis::check_tiers).
    pub async fn tiers(&self, client: &Client) -> TierStatus {
        TierStatus::of(client, &Vec::from_iter(self.hosts.keys().copied())).await
    }

    /// The Raft groups, for [`Diagnosis::check_zones`](super::Diagnosis::check_zones).
    pub async fn zones(&self, client: &Client) -> zones::Answer {
        zones::ask(client, &Vec::from_iter(self.hosts.keys().copied())).await
    }

    /// The users, for [`Diagnosis::check_usage`](super::Diagnosis::check_usage).
    pub async fn usage(&self, client: &Client) -> Usage {
        Usage::of(client, &Vec::from_iter(self.hosts.keys().copied())).await
    }

    pub(crate) fn min_isr(&self, topic: &TopicDescription) -> usize {
        value_of(self.topic_settings.get(&topic.name), MIN_ISR).and_then(|it| it.parse().ok()).unwrap_or(1)
    }

    pub(crate) fn unhealthy(&self) -> UnhealthyPartitions {
        let minimums = self.topics.iter().map(|it| (it.name.clone(), self.min_isr(it))).collect();
        UnhealthyPartitions::of(&self.topics, &minimums, &self.moves)
    }

    async fn ask(client: &Client, members: Members, only: Option<&[i32]>) -> Self {
        let keys = only.is_some().then_some(&[MIN_ISR, UNCLEAN_ELECTION][..]);
        let mut found = Self::default();
        let addresses = async { Ok(cluster::misadvertised(client, &members).await) };
        found.misadvertised = found.in_time("advertised addresses", addresses).await.unwrap_or_default();
        found.quorum = found.in_time("the quorum", cluster::quorum(client)).await.flatten();
        found.topics = found.in_time("topics", topics::describe_all(client)).await.unwrap_or_default();
        found.moves = found.in_time("reassignments", topics::reassignments(client)).await.unwrap_or_default();
        let names: Vec<_> = found.topics.iter().map(|it| it.name.clone()).collect();
        found.topic_settings = found.settings(client, "settings of topics", Kind::Topic, names, keys).await;
        let unfenced =
            members.brokers.iter().filter(|it| !it.fenced && !found.misadvertised.contains_key(&it.id));
        let live = only.map_or_else(|| unfenced.map(|it| it.id).collect(), <[i32]>::to_vec);
        found.fenced = Fenced::of(client, &members, &live).await;
        let mut answering = found.fenced.answering();
        answering.extend(found.fenced.without_keys(client).await.into_keys());
        let is_asked = |id: &i32| only.is_none_or(|only| only.contains(id)) || answering.contains(id);
        for broker in members.brokers.iter().filter(|it| is_asked(&it.id)) {
            if conditions::is_retired(&found.fenced.get(broker.id)) {
                continue;
            }
            // The error of a request would blame its address.
            if broker.fenced && !answering.contains(&broker.id) {
                found.unchecked.push(format!("broker {}: it is fenced and cannot be asked", broker.id));
                continue;
            }
            found.examine_broker(client, broker.id).await;
        }
        let hour_ago = time::now_ms() - HOUR_MS;
        if let Some(since_ms) = set_aside::elections_since_ms(&found) {
            found.events = found.ask_events(client, "elections", &["election"], since_ms..hour_ago).await;
            found.events.retain(set_aside::is_unclean_election);
        }
        if !found.hosts.is_empty() {
            let kinds = ["disk", "election", "fencing", "rollback", "slow-request"];
            let recent =
                found.ask_events(client, "events of the last hour", &kinds, hour_ago..i64::MAX).await;
            found.events.extend(recent);
        }
        found.unchecked.dedup();
        Self { members, ..found }
    }

    async fn ask_events(
        &mut self,
        client: &Client,
        what: &str,
        kinds: &[&str],
        ms: Range<i64>,
    ) -> Vec<TimelineEvent> {
        let brokers = Vec::from_iter(self.hosts.keys().copied());
        let kinds = kinds.iter().map(|it| (*it).to_owned()).collect();
        let filter =
            EventFilter { since_ms: ms.start, until_ms: ms.end - 1, kinds, limit: EventFilter::MOST };
        let list = self.known("events", reports::events(client, &brokers, filter).await).unwrap_or_default();
        self.unchecked.extend(list.warnings);
        if list.truncated {
            self.unchecked.push(format!("older {what}: there are too many"));
        }
        list.events
    }

    /// The answer, or a note that `what` is unchecked.
    pub fn known<T>(&mut self, what: &str, answer: Result<T, String>) -> Option<T> {
        answer.map_err(|why| self.unchecked.push(format!("{what}: {why}"))).ok()
    }

    /// As [`Self::known`], for an answer that may never come.
    pub async fn in_time<T>(
        &mut self,
        what: &str,
        answer: impl Future<Output = Result<T, Error>>,
    ) -> Option<T> {
        let answer = tokio::time::timeout(reports::TIMEOUT, answer).await;
        self.known(
            what,
            answer.map_or(Err("no answer in time".to_owned()), |it| it.map_err(|error| error.to_string())),
        )
    }

    async fn examine_broker(&mut self, client: &Client, id: i32) {
        let asked_ms = time::now_ms();
        let report = reports::ask_one(client, id, &ReportQuery::Host).await;
        let Some(report) = self.known(&format!("broker {id}"), report) else { return };
        self.hosts.insert(id, ExaminedHost { report, asked_ms, answered_ms: time::now_ms() });
        let what = format!("settings of broker {id}");
        let settings = self.settings(client, &what, Kind::Broker, vec![id.to_string()], None).await;
        self.broker_settings.extend(settings.into_values().map(|entries| (id, entries)));
    }

    /// Of several refusals only one is noted.
    async fn settings(
        &mut self,
        client: &Client,
        what: &str,
        kind: Kind,
        names: Vec<String>,
        keys: Option<&[&str]>,
    ) -> BTreeMap<String, Vec<Entry>> {
        let described = self
            .in_time(what, configs::describe_keys(client, kind, &names, keys, false))
            .await
            .unwrap_or_default();
        self.unchecked
            .extend(described.iter().find_map(|it| it.as_ref().err()).map(|why| format!("{what}: {why}")));
        names.into_iter().zip(described).filter_map(|(name, entries)| Some((name, entries.ok()?))).collect()
    }
}

/// The value of the named setting.
pub(super) fn value_of<'a>(entries: Option<&'a Vec<Entry>>, name: &str) -> Option<&'a str> {
    entries?.iter().find(|it| it.name == name)?.value.as_deref()
}
