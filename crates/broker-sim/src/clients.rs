//! The clients' process: the drill's load, and the last reads after it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use milena_client::Client;
use milena_drill::table;
use milena_drill::workload::{
    Access, Load, LoadShape, Recorder, commit_once, committers_group, fetch_committed, last_read, options,
};
use milena_history_check::{Event, History, Micros, Outcome};
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};

use crate::fault::{HEARTBEATS_PASS, Kind, SHORT_PACKETS_PASS, Step};
use crate::injector::Order;
use crate::network::address;
use crate::node::CLIENT_PORT;
use crate::operator::{Operator, PATIENCE, text};
use crate::plan::{PARTITIONS, Plan};
use crate::progress::{LONG_COMMITTER, Progress, TRANSACTION};

pub const TOPIC: &str = "load";
const TABLE: &str = "table";

/// What the clients have seen. The history is not judged yet.
pub struct Seen {
    pub history: History,
    /// When the faults could begin.
    pub began: Micros,
    pub longest_stall: Micros,
}

pub struct Clients {
    plan: Plan,
    access: Access,
    operator: Operator,
}

impl Clients {
    /// Waits for a healthy cluster. Like all errors here, this one says what has not happened in time.
    pub async fn connect(plan: Plan) -> Result<Self, String> {
        let bootstrap = plan.cluster.brokers().map(|it| address(it, CLIENT_PORT).to_string()).collect();
        let access = Access { bootstrap, ..Access::default() };
        let operator = Operator::connect(&access, options(&shape(&plan, TOPIC)), plan.cluster).await?;
        operator.await_health().await.map(|()| Self { plan, access, operator })
    }

    /// The faults begin at `has_begun`. `orders` closes when the last one has ended.
    pub async fn work(
        &self,
        topic: &'static str,
        has_begun: oneshot::Sender<Arc<Recorder>>,
        mut orders: mpsc::UnboundedReceiver<Order>,
    ) -> Result<Seen, String> {
        let (operator, shape, table) = (&self.operator, shape(&self.plan, topic), format!("{topic}-{TABLE}"));
        operator.create(topic, self.plan.topic_settings.clone()).await?;
        table::create(&operator.client, table.clone()).await.map_err(|it| format!("{it:?}"))?;
        let (recorder, is_writing) = (Arc::new(Recorder::start()), watch::Sender::new(true));
        let load = Load::start(&self.access, &shape, &recorder).await.map_err(text)?;
        let values =
            table::write(self.client().await?, table.clone(), 0, 2 * shape.pause, is_writing.subscribe());
        let (values, long_commits) = (
            tokio::spawn(values),
            tokio::spawn(commit_long(self.client().await?, topic, Arc::clone(&recorder))),
        );
        let mut progress = Progress::new(&self.plan, topic, &recorder, operator);
        progress.resumes().await.map_err(|why| format!("before the faults: {why}"))?;
        let (_, began, mut partitions) = (has_begun.send(Arc::clone(&recorder)), recorder.now(), PARTITIONS);
        progress.expect(|_| false);
        loop {
            match orders.try_recv() {
                Ok(Order::OneFaultIsLeft(kind)) => {
                    progress.expect(|work| self.plan.bears_one_fault() && goes_on(work, &kind));
                }
                Ok(Order::Take(step, node)) => {
                    partitions += i32::from(step == Step::AddPartition);
                    tokio::spawn(operator.clone().take(step, node, topic, partitions));
                }
                Err(TryRecvError::Empty) => progress.look().await?,
                Err(TryRecvError::Disconnected) => break,
            }
        }
        progress.resumes().await.map_err(|why| format!("after the faults: {why}"))?;
        is_writing.send_replace(false);
        long_commits.abort();
        timeout(PATIENCE, load.stop(PATIENCE)).await.map_err(|_| "the load does not end")?;
        operator.await_health().await?;
        let (reader, values) = (self.client().await?, values.await.map_err(text)?);
        let compared = async { table::compare(&reader, table, &values?, PATIENCE).await };
        let outdated = compared.await.map_err(|it| format!("compacted topic: {it:?}"))?.outdated_keys;
        (outdated == 0).ok_or_else(|| format!("{outdated} keys lack their last acknowledged value"))?;
        let Progress { mut history, longest_stall, .. } = progress;
        history.events.append(&mut self.read(&shape, &recorder).await?);
        Ok(Seen { history, began, longest_stall })
    }

    /// Checks that the cluster has the records and the offset that `former` had acknowledged `by` then.
    pub async fn find(&self, former: &History, by: Micros) -> Result<(), String> {
        let (mut records, mut offset) = (BTreeSet::new(), None);
        for event in self
            .read(&LoadShape { transactional: false, ..shape(&self.plan, TOPIC) }, &Recorder::start())
            .await?
        {
            match event {
                Event::Poll(it) => records.extend(it.records),
                Event::FetchedCommit(it) => offset = it.offset,
                _ => {}
            }
        }
        let is_lost = |event: &&Event| match event {
            Event::Send(it) if let Outcome::Acked { offset: Some(at), .. } = it.outcome => {
                it.ended < by && !records.contains(&(at, it.value))
            }
            Event::Commit(it) if let Outcome::Acked { .. } = it.outcome => {
                it.ended < by && it.group == committers_group(TOPIC) && Some(it.offset) > offset
            }
            _ => false,
        };
        former.events.iter().find(is_lost).map_or(Ok(()), |it| Err(format!("lost: {it:?}")))
    }

    async fn read(&self, shape: &LoadShape, recorder: &Recorder) -> Result<Vec<Event>, String> {
        let reader = self.client().await?;
        last_read(&reader, shape, recorder, PATIENCE).await.map_err(|it| format!("last read: {it:?}"))?;
        fetch_committed(&reader, &shape.topic, recorder).await.map_err(text)?;
        Ok(recorder.take().0.events)
    }

    async fn client(&self) -> Result<Client, String> {
        self.access.connect(options(&shape(&self.plan, TOPIC))).await.map_err(text)
    }
}

/// Whether the brokers work around a fault.
fn goes_on(work: &str, fault: &Kind) -> bool {
    match fault {
        // A transaction needs the link between the coordinator and each of its leaders.
        Kind::Cut { .. } => work != TRANSACTION,
        // A leader of partitions stays while its heartbeats pass and its followers' streams open.
        Kind::LongWritesLost { above_bytes: HEARTBEATS_PASS, .. } => work.ends_with(LONG_COMMITTER),
        _ => true,
    }
}

fn shape(plan: &Plan, topic: &str) -> LoadShape {
    LoadShape {
        topic: topic.to_owned(),
        partitions: PARTITIONS,
        every: plan.pause * 3 / 2,
        pause: plan.pause,
        record_size: if plan.has_wrong_mtu() { SHORT_PACKETS_PASS } else { 100 },
        request_timeout: Duration::from_secs(2) + 12 * plan.longest_delay(),
        transactional: true,
    }
}

/// Puts entries that are longer than a packet into the coordinator's log.
async fn commit_long(client: Client, topic: &'static str, recorder: Arc<Recorder>) {
    let metadata = "m".repeat(4_000);
    loop {
        commit_once(&client, LONG_COMMITTER, (topic, 0), &metadata, &recorder).await;
        sleep(Duration::from_secs(1)).await;
    }
}
