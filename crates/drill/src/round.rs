//! One round: a fresh topic, the load, the fault, the healing, the last read, the verdict.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_admin::failure::Outcome;
use milena_admin::topics;
use milena_client::Topic;
use milena_history_check::{self as check, Event, HistoryCheck, Micros};
use milena_host::Instant;
use serde::Serialize;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::access::Access;
use crate::cut::Cut;
use crate::fault::Fault;
use crate::figures::{self, Latency, PartitionOutage, Transactions};
use crate::injector::FaultInjector;
use crate::last_read::last_read;
use crate::load::Load;
use crate::nodes::Nodes;
use crate::plan::{ClusterUnderTest, Plan};
use crate::power::PowerLoss;
use crate::probe::{Probe, first_change};
use crate::recorder::Recorder;
use crate::shape::LoadShape;
use crate::system::wait_until;
use crate::{cluster, committer, load, setup, table};

/// Minimum time and number of ticks that the load runs before the fault, to establish a baseline.
const WARM_UP: Duration = Duration::from_millis(1_000);
const WARM_UP_TICKS: u32 = 4;
/// The load runs for this long after the cluster has recovered.
const COOL_DOWN: Duration = Duration::from_millis(500);
/// The longest wait for a change of metadata once all partitions acknowledge writes again.
const CHANGE: Duration = Duration::from_secs(10);
/// Capacity of the channel for the probes' acknowledgements.
const ACKS: usize = 1_024;

/// What a round has shown.
#[derive(Debug, Serialize)]
pub struct Round {
    /// Counted from one.
    pub number: usize,
    /// The broker that was hit; `None` if all were, or none.
    pub victim: Option<i32>,
    /// The controller before the fault.
    pub controller: i32,
    /// When the fault began, in microseconds of the round.
    pub fault_at: Micros,
    /// When healing began.
    pub healed_at: Micros,
    /// When all replicas were in sync again; none if they never were.
    pub whole_at: Option<Micros>,
    /// From the fault to the first change of metadata, where that was tried.
    pub control_us: Option<Micros>,
    /// Each partition of the load.
    pub partitions: Vec<PartitionOutage>,
    /// From a record's `send` to its acknowledgement.
    pub latency: Latency,
    /// Transactions, if there were any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transactions: Option<Transactions>,
    /// What a loss of power of all brokers has dropped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub power_loss: Option<PowerLoss>,
    /// Error counts by client and error name.
    pub errors: BTreeMap<String, BTreeMap<String, u64>>,
    /// What changed although nothing was done.
    pub disturbances: Vec<String>,
    /// What the checker says.
    pub verdict: HistoryCheck,
}

pub async fn run(plan: &Plan, number: usize, under_test: &mut ClusterUnderTest<'_>) -> Outcome<Round> {
    let client = under_test.client;
    let ids: Vec<i32> = under_test.nodes.list.iter().map(|it| it.id).collect();
    let controller = cluster::controller(client).await?;
    let victim = match plan.fault {
        Fault::RollingRestart | Fault::PowerLossAll | Fault::Nothing => None,
        _ => Some(setup::choose_victim(plan.aim, controller, &ids, number)),
    };
    let topic = format!("drill-{number}-{}", std::process::id());
    setup::create_topic(client, plan, &topic, &ids, victim).await?;
    let shape = LoadShape { topic: topic.clone(), ..plan.shape.clone() };
    let recorder = Arc::new(Recorder::start());
    let led = cluster::topic(client, &topic).await?;
    let access = under_test.nodes.access.clone();
    let load = Load::start(&access, &shape, &recorder).await?;
    let (is_writing, mut table_writer) = (watch::Sender::new(true), JoinSet::new());
    if plan.fault == Fault::PowerLossAll {
        if number == 1 {
            table::create(client, table::name()).await?;
        }
        let client = access.connect(load::options(&shape)).await?;
        table_writer.spawn(table::write(client, table::name(), number, table::PAUSE, is_writing.subscribe()));
    }
    let (probes, zombie_probes) = setup::open_probes(plan, &led, victim, &ids, &access, &recorder).await?;
    // Vary the fault's timing relative to the brokers' periodic work.
    let odd = Duration::from_micros((recorder.now().wrapping_mul(7_919)) % 300_000);
    tokio::time::sleep(WARM_UP.max(plan.shape.every * WARM_UP_TICKS) + odd).await;

    let mut injector = FaultInjector { plan, under_test, recorder: &recorder };
    let fault_at = recorder.now();
    let mut recovery = Recovery::default();
    let mut disturbances = Vec::new();
    let mut power_loss = None;
    let mut zombie_writes = JoinSet::new();
    let healed_at = match (victim, plan.fault) {
        (Some(victim), _) => {
            let firewall = injector.firewall(victim, controller, &ids)?;
            injector.inject(victim, firewall.as_ref()).await?;
            let began = Instant::now();
            let mut flapping = JoinSet::new();
            if let Some(firewall) = firewall.clone().filter(|_| plan.cut == Cut::Flapping) {
                flapping.spawn(firewall.flap(began + plan.lasts));
            }
            zombie_probes.into_iter().for_each(|probe| drop(zombie_writes.spawn(probe.write_to_zombie())));
            let survivors = ids.iter().zip(&access.bootstrap).filter(|(id, _)| **id != victim);
            let bootstrap = survivors.map(|(_, at)| at.clone()).collect();
            let survivors = Access { bootstrap, ..access };
            recovery = await_recovery(plan, probes, &survivors, &topic, &recorder).await;
            tokio::time::sleep(plan.lasts.saturating_sub(began.elapsed())).await;
            if let Some(Ok(flapped)) = flapping.join_next().await {
                flapped?;
            }
            let healed_at = recorder.now();
            injector.heal(victim, firewall.as_ref(), number).await?;
            healed_at
        }
        (None, Fault::Nothing) => {
            disturbances = cluster::disturbances(client, &topic, plan.lasts).await?;
            recorder.now()
        }
        (None, Fault::PowerLossAll) => {
            power_loss = Some(injector.cut_power(&topic).await?);
            tokio::time::sleep(plan.lasts).await;
            injector.restore_power()?;
            recorder.now()
        }
        (None, _) => {
            injector.roll(&topic, &ids).await?;
            recorder.now()
        }
    };
    // A broker that has just started may still name the leaders and in-sync replicas from before a loss of power.
    let is_current = |now: &Topic| {
        let mut pairs = now.partitions.iter().zip(&led.partitions);
        power_loss.is_none() || pairs.all(|(now, before)| now.leader_epoch > before.leader_epoch)
    };
    let is_whole = |now: &Topic| is_current(now) && cluster::is_in_sync(now);
    let whole = cluster::wait_for_topic(client, &topic, plan.timeout, is_whole).await;
    let whole_at = whole.then(|| recorder.now());
    if let Some(at) = whole_at {
        recorder.record(Event::Fault(check::Fault { at, what: "all replicas are in sync".into() }));
    }
    // Give the victim time to answer the requests sent during the fault.
    tokio::time::sleep(COOL_DOWN).await;
    zombie_writes.shutdown().await;
    load.stop(plan.timeout).await;
    is_writing.send_replace(false);
    if let Some((loss, acknowledged)) = power_loss.as_mut().zip(table_writer.join_all().await.pop()) {
        under_test.table.extend(acknowledged?);
        loss.compaction = table::compare(client, table::name(), &under_test.table, plan.timeout).await?;
    }
    last_read(client, &shape, &recorder, plan.timeout).await?;
    let _ = committer::fetch_committed(client, &topic, &recorder).await;
    let _ = topics::delete(client, std::slice::from_ref(&topic)).await;
    let _ = milena_admin::undo::purge(client, &topic).await;

    let (history, errors) = recorder.take();
    if let Some(file) = &plan.history_file {
        std::fs::write(file.with_extension(format!("{number}.jsonl")), history.to_json_lines())?;
    }
    let verdict = check::check(&history);
    let server = recovery.at_servers.iter().map(|(partition, at)| (*partition, at - fault_at)).collect();
    let partitions = figures::partitions(&history, &led, victim, fault_at, &server);
    let latency = figures::latencies(&history, &partitions, fault_at);
    Ok(Round {
        number,
        victim,
        controller,
        fault_at,
        healed_at,
        whole_at,
        control_us: recovery.by_the_controller.map(|at| at - fault_at),
        partitions,
        latency,
        transactions: Transactions::of(&history),
        power_loss,
        errors,
        disturbances,
        verdict,
    })
}

/// When the probes saw the outage end, in microseconds of the round.
#[derive(Default)]
struct Recovery {
    /// The first acknowledgement of each partition that is probed.
    at_servers: BTreeMap<i32, Micros>,
    /// The first change of metadata.
    by_the_controller: Option<Micros>,
}

/// Asks every partition, and the controller, until each has answered or the time limit has passed.
async fn await_recovery(
    plan: &Plan,
    probes: Vec<Probe>,
    survivors: &Access,
    topic: &str,
    recorder: &Arc<Recorder>,
) -> Recovery {
    let began = Instant::now();
    let left = || plan.timeout.saturating_sub(began.elapsed());
    let mut recovery = Recovery::default();
    let mut probing = JoinSet::new();
    let (found, mut acks) = mpsc::channel(ACKS);
    for probe in probes {
        probing.spawn(probe.first_acks(found.clone()));
    }
    drop(found);
    let mut changes = JoinSet::new();
    if let Ok(admin) = survivors.connect(cluster::probing_options()).await {
        changes.spawn(first_change(admin, topic.to_owned(), recorder.clone()));
    }
    let all = if survivors.bootstrap.is_empty() { 0 } else { plan.partitions as usize };
    while recovery.at_servers.len() < all && !left().is_zero() {
        match tokio::time::timeout(left(), acks.recv()).await {
            Ok(Some((partition, at))) => drop(recovery.at_servers.entry(partition).or_insert(at)),
            _ => break,
        }
    }
    probing.shutdown().await;
    let change = tokio::time::timeout(left().min(CHANGE), changes.join_next()).await;
    recovery.by_the_controller = change.ok().flatten().and_then(Result::ok);
    recovery
}

/// Waits until every broker's process runs.
pub async fn all_alive(nodes: &mut Nodes, timeout: Duration) -> bool {
    wait_until(timeout, || nodes.list.iter_mut().all(super::nodes::Node::is_alive)).await
}
