//! What a page is given, and the questions to the cluster that several pages ask.

use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use futures_util::future::join_all;
use maud::Markup;
use milena_admin::cluster::Members;
use milena_admin::conditions::Fenced;
use milena_admin::offsets::{self, at};
use milena_admin::topics::{self, TopicDescription};
use milena_admin::{TopicPartition, log_dirs};
use milena_client::{Client, Target};
use milena_registry_client::RegistryClient;
use milena_security::Operation;
use milena_wire::describe_cluster::DescribeClusterRequest;
use tokio::sync::Semaphore;

use crate::connections::ClientPool;
use crate::http::{PageError, PageRequest, PageResult, Params};
use crate::options::{Admission, ConsoleOptions};
use crate::schemas::SchemaCache;
use crate::sessions::{Sessions, SignedIn};
use crate::sign_on::SignOn;

/// Requests that read records at the same time; each holds some MiB.
const READERS: usize = 4;
/// Values that a [`Remembered`] holds.
const REMEMBERED: usize = 32;

/// What all requests share while the console is in use.
pub(crate) struct Site {
    pub options: Arc<ConsoleOptions>,
    pub sessions: Arc<Sessions>,
    pub clients: ClientPool,
    pub schemas: SchemaCache,
    /// Where programs reach the cluster's own registry.
    pub registry_url: Option<String>,
    /// Lets viewers in by tokens, besides those that the options admit.
    pub sign_on: Option<Arc<SignOn>>,
    pub readers: Semaphore,
    /// Results of actions for the page that follows, by session and a token in its address.
    pub results: Remembered<Markup>,
}

impl Site {
    pub fn new(options: Arc<ConsoleOptions>, sessions: Arc<Sessions>) -> Self {
        Self {
            options,
            sessions,
            clients: ClientPool::default(),
            schemas: SchemaCache::default(),
            registry_url: None,
            sign_on: None,
            readers: Semaphore::new(READERS),
            results: Remembered(RefCell::default()),
        }
    }
}

/// The newest few values by key.
pub(crate) struct Remembered<T>(RefCell<VecDeque<(String, T)>>);

impl<T: Clone> Remembered<T> {
    pub fn put(&self, key: String, value: T) {
        let mut values = self.0.borrow_mut();
        values.retain(|it| it.0 != key);
        values.push_front((key, value));
        values.truncate(REMEMBERED);
    }

    pub fn get(&self, key: &str) -> Option<T> {
        self.0.borrow().iter().find(|it| it.0 == key).map(|it| it.1.clone())
    }
}

/// One request of a viewer who was let in.
pub(crate) struct Visit<'a> {
    pub site: &'a Site,
    pub asked: &'a PageRequest,
    pub params: &'a Params,
    pub session: &'a SignedIn,
    pub client: &'a Client,
    pub members: Members,
    /// The brokers that are not fenced, and answer.
    pub live: Vec<i32>,
}

impl Visit<'_> {
    /// Whether the console passes on this viewer's requests for records. The brokers' ACLs apply afterwards.
    pub fn check_trusted(&self) -> PageResult {
        match self.site.options.admission {
            Admission::Anonymous { trusts_all: false } if !self.asked.is_loopback() => {
                Err(PageError::forbidden(
                    "without logins, records and actions are only for a browser on the console's own machine; \
                 milena.console.trust=all (or --trust-all) opens them to every browser that reaches this port",
                ))
            }
            _ => Ok(()),
        }
    }

    /// As [`Self::check_trusted`], for actions.
    pub fn check_may_act(&self) -> PageResult {
        match self.site.options.is_read_only {
            true => {
                Err(PageError::forbidden("this console is read-only (milena.console=read, or --read-only)"))
            }
            false => self.check_trusted(),
        }
    }

    /// Asked before questions that need an operation on the cluster: each refusal would be written to the audit log.
    pub async fn may(&self, operation: Operation) -> bool {
        let request =
            DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
        let answer = self.client.send_to(Target::Any, request).await;
        answer.ok().is_none_or(|it| it.cluster_authorized_operations & operation.bit() != 0)
    }

    /// Why brokers are fenced, as far as the viewer may know.
    pub async fn fenced(&self) -> Fenced {
        match self.members.brokers.iter().any(|it| it.fenced) && self.may(Operation::Describe).await {
            true => Fenced::of(self.client, &self.members, &self.live).await,
            false => Fenced::unknown(&self.members),
        }
    }

    /// The brokers that are not fenced and yet do not answer: without a majority of voters no broker is fenced.
    pub fn silent(&self) -> Vec<i32> {
        self.members
            .brokers
            .iter()
            .filter(|it| !it.fenced && !self.live.contains(&it.id))
            .map(|it| it.id)
            .collect()
    }

    /// The registry that has the schemas of records.
    pub fn registry(&self) -> RegistryClient {
        self.site
            .options
            .registry
            .as_ref()
            .map_or_else(|| RegistryClient::of(self.client), |it| it.client.clone())
    }

    /// Whether that is the cluster's own, which the command line uses too.
    pub fn has_own_registry(&self) -> bool {
        self.site.options.registry.is_none()
    }

    /// The topic that the request names.
    pub async fn topic(&self) -> PageResult<TopicDescription> {
        self.topic_named(self.params.required("topic")?).await
    }

    pub async fn topic_named(&self, name: &str) -> PageResult<TopicDescription> {
        let described = topics::describe(self.client, &[name.to_owned()], i32::MAX).await?.pop();
        Ok(described.ok_or_else(|| PageError::missing(format!("there is no topic {name}")))??)
    }

    /// Log start offset and high watermark of those partitions whose leaders answer.
    pub async fn bounds(&self, partitions: &[TopicPartition]) -> HashMap<TopicPartition, (i64, i64)> {
        self.find_leaders(partitions).await;
        let (starts, ends) =
            (self.offsets_at(partitions, at::EARLIEST).await, self.offsets_at(partitions, at::LATEST).await);
        ends.into_iter()
            .filter_map(|(it, end)| starts.get(&it).map(|start| (it, (*start, end.max(*start)))))
            .collect()
    }

    /// Lets the client learn the present leaders. A topic that was deleted meanwhile fails only its own partitions.
    pub async fn find_leaders(&self, partitions: &[TopicPartition]) {
        let mut names: Vec<_> = partitions.iter().map(|it| it.topic.as_str()).collect();
        names.dedup();
        let _ = self.client.refresh(&names).await;
    }

    /// Offsets by time, from the leaders that the client knows; -1 after the last record.
    pub async fn offsets_at(&self, partitions: &[TopicPartition], time: i64) -> HashMap<TopicPartition, i64> {
        let metadata = self.client.metadata();
        let leader = |it: &TopicPartition| metadata.topic(&it.topic)?.partition(it.partition)?.leader;
        let led = partitions.iter().filter(|it| leader(it).is_some_and(|id| self.live.contains(&id)));
        let wanted: Vec<_> = led.map(|it| (it.clone(), time)).collect();
        // A leader that is changing is waited for; one that stays unavailable fails only its own partitions.
        let answers = match offsets::list(self.client, wanted.clone()).await {
            Ok(answers) => answers,
            Err(_) => offsets::list_once(self.client, &wanted).await,
        };
        answers.into_iter().filter_map(|(it, found)| Some((it, found.ok()?.offset))).collect()
    }

    /// Broker, partition and bytes of the replicas of one topic or of all, as far as the viewer may know them.
    pub async fn sizes(&self, topic: Option<&TopicDescription>) -> Vec<(i32, TopicPartition, i64)> {
        let brokers = if self.may(Operation::Describe).await { self.live.clone() } else { Vec::new() };
        let answers = join_all(brokers.iter().map(|id| log_dirs::sizes(self.client, *id, topic))).await;
        let mut sizes = Vec::new();
        for (id, answer) in brokers.into_iter().zip(answers) {
            sizes.extend(answer.into_iter().flatten().map(|(partition, bytes)| (id, partition, bytes)));
        }
        sizes
    }

    /// Bytes of all replicas by topic.
    pub async fn topic_sizes(&self) -> HashMap<String, i64> {
        let mut sums = HashMap::new();
        self.sizes(None)
            .await
            .into_iter()
            .for_each(|(_, it, bytes)| *sums.entry(it.topic).or_default() += bytes);
        sums
    }

    /// A command line for this cluster: `milena`, the words of `command`, and `arguments` quoted for a shell.
    pub fn command(&self, command: &str, arguments: &[&str]) -> String {
        let (options, is_apaches) = (&self.site.options, command.starts_with("kafka-"));
        let is_protected =
            options.endpoints.first().is_some_and(|it| it.is_encrypted || it.mechanism.is_some());
        let mut connection = vec![if is_apaches { "--bootstrap-server" } else { "-b" }, &options.bootstrap];
        if is_protected {
            connection.extend(["--command-config", "client.properties"]);
        }
        let words: Vec<_> = arguments.iter().chain(&connection).map(|it| quoted(it)).collect();
        format!("milena {command} {}", words.join(" "))
    }
}

pub(crate) fn partitions_of(topic: &TopicDescription) -> Vec<TopicPartition> {
    topic.partitions.iter().map(|it| TopicPartition::new(&*topic.name, it.index)).collect()
}

/// A word for a shell. Control characters are spelled out, because a terminal obeys them inside of quotes too.
pub(crate) fn quoted(word: &str) -> String {
    if !word.is_empty() && word.chars().all(|it| it.is_ascii_alphanumeric() || "-_.,:=@/+".contains(it)) {
        word.to_owned()
    } else if word.contains(|it: char| it.is_control() && it != '\n') {
        format!("$'{}'", word.as_bytes().escape_ascii())
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}
