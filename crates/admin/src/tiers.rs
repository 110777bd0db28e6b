//! Tiered storage: the reports of all brokers as one, and restores.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::{Client, Target};
use milena_reports::ReportQuery;
use milena_reports::tier_loss::TierLossRequest;
use milena_reports::tiers::{DeletedTopic, Restored, TierReport, TierRequest};
use milena_wire::describe_cluster::DescribeClusterRequest;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::failure::{Failure, Outcome};
use crate::reports;

/// Tiered storage of a cluster.
#[derive(Debug, Default, Serialize)]
pub struct TierStatus {
    /// The address of the store; `None` if no broker has one.
    pub store: Option<String>,
    /// The cluster's folder in it.
    pub store_id: Option<String>,
    /// The store ids from before a restore or a take-over that still have objects, and whether each is adopted.
    pub earlier_store_ids: BTreeMap<String, bool>,
    /// The topics whose backup is being copied to the disks.
    pub recalled_topics: BTreeSet<String>,
    /// Age of the backup of settings and offsets; `None` if it is not known.
    pub backup_age_seconds: Option<f64>,
    /// By name.
    pub topics: BTreeMap<String, TopicStatus>,
    /// Those that can be restored.
    pub deleted: Vec<DeletedTopic>,
    /// Attempts of each operation since the brokers' starts.
    pub requests: BTreeMap<String, u64>,
    /// What does not work, each a phrase.
    pub problems: Vec<String>,
    /// The brokers that gave no report, with the reason.
    pub unanswered: BTreeMap<i32, String>,
}

/// A topic, as its leaders report it.
#[derive(Debug, Default, Serialize)]
pub struct TopicStatus {
    /// `tiered`, `backup`, `read-only` or `mirrored`.
    pub mode: String,
    /// Partitions without a leader's report. The figures lack them.
    pub unknown_partitions: usize,
    /// Bytes in the store.
    pub remote_bytes: u64,
    /// Objects with records.
    pub objects: u64,
    /// Bytes on the leaders' disks.
    pub local_bytes: u64,
    /// Bytes that are not uploaded.
    pub pending_bytes: u64,
    /// The longest that records have waited for their upload.
    pub pending_seconds: f64,
}

impl TierStatus {
    /// Asks these brokers.
    pub async fn of(client: &Client, brokers: &[i32]) -> Self {
        let mut status = Self::default();
        for (id, report) in reports::ask(client, brokers, &ReportQuery::Tier(TierRequest::Status)).await {
            match report {
                Ok(report) => status.add(id, report),
                Err(why) => drop(status.unanswered.insert(id, why)),
            }
        }
        status
    }

    fn add(&mut self, id: i32, report: TierReport) {
        if report.store.is_some() {
            (self.store, self.store_id, self.deleted) = (report.store, report.store_id, report.deleted);
            self.earlier_store_ids = report.earlier_store_ids;
            self.recalled_topics.extend(report.recalled_topics);
        }
        self.backup_age_seconds = self.backup_age_seconds.or(report.backup_age_seconds);
        let lasts = report.disk_full_in_seconds.map(|seconds| match seconds / 60.0 {
            minutes @ ..120.0 => format!("its disk is full in {minutes:.0} min at the present rate"),
            minutes => format!("its disk is full in {:.0} h at the present rate", minutes / 60.0),
        });
        self.problems.extend(
            report.problems.into_iter().chain(lasts).map(|it| format!("tiered storage on broker {id}: {it}")),
        );
        for (operation, it) in report.requests {
            *self.requests.entry(operation).or_default() += it.successes + it.failures;
        }
        for (name, it) in report.topics {
            let sum = self
                .topics
                .entry(name)
                .or_insert(TopicStatus { unknown_partitions: it.partitions, ..Default::default() });
            sum.mode = it.mode.max(std::mem::take(&mut sum.mode));
            sum.unknown_partitions = sum.unknown_partitions.saturating_sub(it.led);
            sum.remote_bytes += it.remote_bytes;
            sum.objects += it.objects;
            sum.local_bytes += it.local_bytes;
            sum.pending_bytes += it.pending_bytes;
            sum.pending_seconds = sum.pending_seconds.max(it.pending_seconds);
        }
    }
}

/// Sends a request for a restore to the coordinator, once.
pub async fn restore(client: &Client, request: TierRequest) -> Outcome<Restored> {
    send(client, request).await
}

/// As [`restore`], for any request.
pub async fn send<T: DeserializeOwned>(client: &Client, request: TierRequest) -> Outcome<T> {
    ask(client, None, &ReportQuery::Tier(request)).await
}

/// Asks a broker, or else the coordinator.
pub async fn ask_about_loss<T: DeserializeOwned>(
    client: &Client,
    broker: Option<i32>,
    request: &TierLossRequest,
) -> Outcome<T> {
    ask(client, broker, request).await
}

async fn ask<T: DeserializeOwned>(
    client: &Client,
    broker: Option<i32>,
    query: &impl Serialize,
) -> Outcome<T> {
    let query = serde_json::to_vec(query).expect("a query has no maps");
    let request = DescribeClusterRequest { report_query: query.into(), ..Default::default() };
    let target = broker.map_or(Target::Group("milena-restore"), Target::Broker);
    let answer = client.send_once(target, request, i16::MAX).await.map_err(|error| {
        Failure::from(error).hint("run the command again, with a longer --timeout for a large cluster")
    })?;
    match answer.error_message.filter(|_| answer.error_code != 0) {
        Some(why) => Err(Failure::new(why.to_string())),
        None => serde_json::from_slice(&answer.report)
            .map_err(|_| Failure::new("this broker has no tiered storage of Milena's")),
    }
}
