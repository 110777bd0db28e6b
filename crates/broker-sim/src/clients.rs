//! The clients' process: the drill's load, an operator, and the verdict on what they have seen.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use milena_admin::health::Health;
use milena_admin::topics::{self, NewTopic};
use milena_admin::{TopicPartition, reassignments};
use milena_client::{Client, ClientOptions};
use milena_drill::workload::{Access, Load, LoadShape, Recorder, fetch_committed, last_read, options};
use milena_history_check::{Event, History, Outcome, Settled};
use milena_host::Instant;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::plan::{PARTITIONS, Step};

const TOPIC: &str = "load";
/// Work resumes within this time after the last fault.
const RESUMES_WITHIN: Duration = Duration::from_secs(30);
/// The longest wait for anything else that ought to happen.
const PATIENCE: Duration = Duration::from_secs(120);
/// Interval of the looks at the progress.
const LOOK: Duration = Duration::from_secs(1);

pub struct Clients {
    pub bootstrap: Vec<String>,
    pub topic_settings: Vec<(String, String)>,
    /// The faults may begin.
    pub has_begun: oneshot::Sender<()>,
    /// It closes when the last fault has ended.
    pub steps: mpsc::UnboundedReceiver<Step>,
}

/// What the clients have seen. The history is not judged yet.
pub struct Seen {
    pub history: History,
    pub resumed_after: Duration,
}

impl Clients {
    /// An error says what has not happened in time.
    pub async fn run(mut self) -> Result<Seen, String> {
        let (brokers, access) =
            (self.bootstrap.len(), Access { bootstrap: self.bootstrap, ..Access::default() });
        let shape = LoadShape {
            topic: TOPIC.to_owned(),
            partitions: PARTITIONS,
            every: Duration::from_millis(100),
            pause: Duration::from_millis(60),
            record_size: 100,
            request_timeout: Duration::from_secs(2),
            transactional: true,
        };
        let admin =
            ClientOptions { deadline: Duration::from_secs(5), on_misadvertised: |_| {}, ..options(&shape) };
        let admin = until("a broker answers", || access.connect(admin.clone())).await?;
        until("the cluster is founded", || is_healthy(&admin, brokers)).await?;
        let (name, configs) = (TOPIC.to_owned(), self.topic_settings);
        let topic =
            NewTopic { name, partitions: PARTITIONS, replication_factor: 3, configs, ..NewTopic::default() };
        topics::create(&admin, &topic, false).await.map_err(text)?;
        let recorder = Arc::new(Recorder::start());
        let load = Load::start(&access, &shape, &recorder).await.map_err(text)?;
        let mut history = History::default();
        await_progress(&recorder, &mut history).await.map_err(|lacks| format!("no work begins: {lacks}"))?;
        let _ = self.has_begun.send(());
        let mut partitions = PARTITIONS;
        while let Some(step) = self.steps.recv().await {
            partitions += i32::from(step == Step::AddPartition);
            tokio::spawn(take_step(admin.clone(), step, partitions));
        }
        let healed = Instant::now();
        if let Err(lacks) = await_progress(&recorder, &mut history).await {
            let health = is_healthy(&admin, brokers).await.err().unwrap_or("green".to_owned());
            return Err(format!("work does not resume: {lacks}; health: {health}"));
        }
        let resumed_after = healed.elapsed();
        timeout(PATIENCE, load.stop(PATIENCE)).await.map_err(|_| "the load does not end")?;
        until("the cluster is healthy again", || is_healthy(&admin, brokers)).await?;
        let reader = access.connect(options(&shape)).await.map_err(text)?;
        last_read(&reader, &shape, &recorder, PATIENCE).await.map_err(|it| format!("last read: {it:?}"))?;
        fetch_committed(&reader, TOPIC, &recorder).await.map_err(text)?;
        history.events.append(&mut recorder.take().0.events);
        Ok(Seen { history, resumed_after })
    }
}

/// Waits for one interval in which every kind of work succeeds. An error says which has not.
async fn await_progress(recorder: &Recorder, history: &mut History) -> Result<(), String> {
    history.events.append(&mut recorder.take().0.events);
    let deadline = Instant::now() + RESUMES_WITHIN;
    loop {
        sleep(LOOK).await;
        let mut events = recorder.take().0.events;
        let done = BTreeSet::from_iter(events.iter().filter_map(work_of));
        history.events.append(&mut events);
        let writes = (0..PARTITIONS).map(|it| format!("write to {TOPIC}-{it}"));
        let all = writes.chain([format!("commit of {TOPIC}-committer"), "transaction".to_owned()]);
        let lacks = Vec::from_iter(all.filter(|it| !done.contains(it)));
        if lacks.is_empty() {
            return Ok(());
        } else if Instant::now() >= deadline {
            return Err(format!("no {}", lacks.join(", no ")));
        }
    }
}

fn work_of(event: &Event) -> Option<String> {
    let is_acked = |it: &Outcome| matches!(it, Outcome::Acked { .. });
    match event {
        Event::Send(it) if is_acked(&it.outcome) && it.transaction.is_none() => {
            Some(format!("write to {}", it.partition))
        }
        Event::Commit(it) if is_acked(&it.outcome) => Some(format!("commit of {}", it.group)),
        Event::Transaction(it) if it.settled == Settled::Committed => Some("transaction".to_owned()),
        _ => None,
    }
}

/// A step may fail while other faults last.
async fn take_step(admin: Client, step: Step, partitions: i32) {
    let result = match step {
        Step::AddPartition => topics::add_partitions(&admin, TOPIC, partitions, None).await,
        Step::Reassign { partition, replicas } => {
            let wanted = BTreeMap::from([(TopicPartition::new(TOPIC, partition), Some(replicas))]);
            reassignments::alter(&admin, &wanted, false).await.map(drop)
        }
    };
    if let Err(error) = result {
        warn!(%error, "the operator's step has failed");
    }
}

async fn is_healthy(admin: &Client, brokers: usize) -> Result<(), String> {
    let health = Health::of(admin, Some(brokers as u32)).await.map_err(|it| format!("{it:?}"))?;
    health.healthy.ok_or_else(|| health.reasons.join("; "))
}

async fn until<T, E: Display, F: Future<Output = Result<T, E>>>(
    what: &str,
    ask: impl Fn() -> F,
) -> Result<T, String> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match ask().await.map_err(text) {
            Err(_) if Instant::now() < deadline => sleep(LOOK).await,
            answer => return answer.map_err(|why| format!("not within {PATIENCE:?}: {what}: {why}")),
        }
    }
}

fn text(error: impl Display) -> String {
    error.to_string()
}
