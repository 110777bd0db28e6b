//! The first start on the directories of an Apache Kafka: performs the steps that `milena_import::decide` names.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_config::BrokerConfig;
use milena_coordinators::groups::encode_import;
use milena_group::ImportCommand;
use milena_import::apache::ApacheNode;
use milena_import::decide::plan::Plan;
use milena_import::decide::report::{NodeReport, Reports};
use milena_import::decide::steps::{self, Participant, Step};
use milena_import::decide::{Refusal, coordination};
use milena_import::tree::{self, Pending};
use milena_import::{Depth, Survey};
use milena_log::apache::ApacheKafka;
use milena_log::fs;
use milena_metadata::Image;
use milena_metadata::decide::Decision;
use milena_monitoring::http::Startup;
use milena_peer::message::{ProposeRequest, propose_response};
use milena_server_common::clock;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use crate::node::member::Member;
use crate::node::start::{StartError, configured_dirs};

/// Longest wait for one answer of a Raft group.
const ATTEMPT: Duration = Duration::from_secs(5);
/// Pause before a step is tried again.
const PAUSE: Duration = Duration::from_millis(100);
/// Interval between log lines that say how far the import is.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Does what `milena import` does, if `milena.import` is set and the directories are an Apache Kafka's.
pub(crate) async fn link_if_asked(config: &BrokerConfig, startup: &Arc<Startup>) -> Result<(), StartError> {
    let mut dirs = if config.import() { configured_dirs(config) } else { Vec::new() };
    dirs.retain(|dir| tree::awaits_import(dir) || tree::is_imported(dir));
    let is_apaches =
        |dir: &PathBuf| ApacheKafka::find(&*fs::of_host(), dir).map_or(true, |found| found.is_some());
    if !dirs.iter().any(|dir| tree::awaits_import(dir)) || !dirs.iter().any(is_apaches) {
        return Ok(());
    }
    let (config, mut log) = (config.clone(), StepLog::new(startup));
    blocking(move || {
        let mut progress =
            |step: &str, done, all| log.enter(format!("importing: {step} partition {done} of {all}"));
        let survey = Survey::of(&dirs, &config, Depth::Bounded, &mut progress)?;
        let found = &survey.summary;
        if found.node_id != config.node_id() {
            let dir = dirs[0].clone();
            return Err(StartError::OtherNode { dir, found: found.node_id, configured: config.node_id() });
        }
        if config.roles().broker {
            steps::check_authorizer(found.acls, &config)?;
        }
        tree::build(&survey, &mut progress)?;
        found.left_out.iter().for_each(|what| warn!("not imported: {what}"));
        info!(
            topics = found.topics,
            partitions = found.partitions,
            bytes = found.bytes,
            "linked Apache Kafka's files"
        );
        Ok(())
    })
    .await
}

/// Takes this node's part in bringing metadata, groups and transactions into the cluster, if its directories wait for
/// that. Returns when all of it is in.
pub(crate) async fn take_over(member: &Member) -> Result<(), StartError> {
    let roots: Vec<&Path> = member.data_dirs.all().iter().map(|dir| dir.root()).collect();
    if let Some(Pending { directories, partitions, report }) = Pending::read(roots[0])? {
        let present: Vec<String> = member.data_dirs.ids().iter().map(ToString::to_string).collect();
        if let Some(id) = directories.into_iter().find(|id| !present.contains(id)) {
            return Err(StartError::ImportedDirMissing(id));
        }
        // The node's report would promise logs that it does not have.
        let found: i64 = member.data_dirs.all().iter().map(|dir| dir.partition_count()).sum();
        if found != partitions as i64 {
            return Err(StartError::ImportedLogsMissing { imported: partitions, found });
        }
        let imported = roots.iter().filter(|root| Pending::is_in(root)).filter_map(|root| root.parent());
        let node = Arc::new(ApacheNode::open(&imported.map(Path::to_owned).collect::<Vec<_>>())?);
        let mut import = Import { member, node, report, log: StepLog::new(&member.startup) };
        tokio::select! {
            done = import.run() => done?,
            reason = member.failed() => return Err(StartError::Registration(reason)),
        }
    }
    // The first directory goes first: it decides whether the next start looks at the others.
    roots.into_iter().filter(|root| Pending::is_in(root)).try_for_each(Pending::clear)?;
    Ok(())
}

/// Waits until every broker of an import has taken up its partitions. Returns the index of metadata that shows it.
pub(crate) async fn await_end(member: &Member) -> Result<u64, StartError> {
    let (absent, mut log) = (absent_brokers(&member.config), StepLog::new(&member.startup));
    let was_importing = member.controller.image().is_importing();
    loop {
        let (missing, index) = member.change(|image| steps::end(image, &absent)).await?;
        let Some(missing) = missing else {
            if was_importing {
                info!(event = "node", "the import of Apache Kafka is complete");
            }
            return Ok(index);
        };
        log.enter(format!("importing: waiting for {missing}"));
        tokio::select! {
            () = sleep(PAUSE) => {}
            reason = member.failed() => return Err(StartError::Registration(reason)),
        }
    }
}

struct Import<'a> {
    member: &'a Member,
    node: Arc<ApacheNode>,
    report: NodeReport,
    log: StepLog,
}

impl Import<'_> {
    async fn run(&mut self) -> Result<(), StartError> {
        let (member, id) = (self.member, self.member.meta.node_id);
        let node = Arc::clone(&self.node);
        // A dedicated controller of Apache Kafka starts beside Milena's folder.
        if NodeReport::of(&blocking(move || node.metadata()).await?).position != self.report.position {
            return Err(StartError::KafkaRanAgain);
        }
        while let Err(reason) = member.controller.catch_up(Instant::now() + ATTEMPT).await {
            self.log.enter(format!("importing: waiting for the metadata quorum: {reason}"));
        }
        loop {
            let image = member.controller.image();
            match self.next(&image)? {
                Step::Propose(records) => self.propose_on(&image, records).await?,
                Step::Wait(missing) if member.peering.is_none() => {
                    return Err(StartError::ImportAlone(missing));
                }
                Step::Wait(missing) => {
                    self.log.enter(format!("importing: waiting for {missing}"));
                    let mut changes = member.quorum.committed.changes();
                    changes.borrow_and_update();
                    if member.controller.image().index() == image.index() {
                        let _ = timeout(LOG_INTERVAL, changes.changed()).await;
                    }
                }
                Step::Decide(reports, records) => {
                    self.plan(reports).await?;
                    self.propose_on(&image, records).await?;
                }
                Step::Load(reports) => {
                    self.log.enter("importing: loading topics, settings and users".to_owned());
                    let plan = self.plan(reports).await?;
                    while !member.change(|image| steps::load(image, &plan)).await?.0 {}
                }
                Step::Supply(partitions) => {
                    self.supply(partitions, &image).await?;
                    member.change(|image| Ok::<_, Refusal>(steps::supplied(image, id))).await?;
                }
                Step::Close => {
                    self.coordinate(&ImportCommand::last()).await;
                    member.change(|image| Ok::<_, Refusal>(steps::closed(image))).await?;
                }
                Step::Start => return Ok(()),
            }
        }
    }

    fn next(&self, image: &Image) -> Result<Step, Refusal> {
        let Member { meta, quorum, config, .. } = self.member;
        let voters: Vec<i32> = quorum.cluster.status().voters.iter().map(|id| id.0 as i32).collect();
        let (id, cluster_id, absent) = (meta.node_id, &meta.cluster_id, &absent_brokers(config));
        steps::next(image, &Participant { id, cluster_id, report: &self.report, voters: &voters, absent })
    }

    /// Proposes records unless the metadata has changed since they were decided on `seen`.
    async fn propose_on(
        &self,
        seen: &Image,
        records: Vec<milena_metadata::Record>,
    ) -> Result<(), StartError> {
        let decide = |image: &Image| match image.index() == seen.index() {
            true => Ok::<_, Refusal>(Decision { records: records.clone(), answer: () }),
            false => Ok(Decision::unchanged(())),
        };
        self.member.change(decide).await.map(drop)
    }

    async fn plan(&self, reports: Reports) -> Result<Plan, StartError> {
        let (node, config) = (Arc::clone(&self.node), self.member.config.clone());
        let secret = milena_random::bytes::<32>().to_vec().into();
        blocking(move || Ok(Plan::new(&node.metadata()?, &reports, &config, &secret)?)).await
    }

    async fn supply(&mut self, partitions: Vec<(String, i32)>, image: &Image) -> Result<(), StartError> {
        for (topic, index) in partitions {
            self.log.enter(format!("importing: reading {topic}-{index}"));
            let node = Arc::clone(&self.node);
            let state = blocking(move || node.internal_state(&topic, index)).await?;
            for command in coordination::commands(&state, image, clock::unix_ms()) {
                self.coordinate(&command).await;
            }
        }
        Ok(())
    }

    /// Has the group `coordination` apply the command, at least once.
    async fn coordinate(&mut self, command: &ImportCommand) {
        let command = encode_import(command);
        while let Err(reason) = self.try_to_coordinate(&command).await {
            // Another node has closed the import.
            if steps::admits_brokers(&self.member.controller.image()) {
                return;
            }
            self.log.enter(format!("importing: waiting for the quorum of groups and transactions: {reason}"));
            sleep(PAUSE).await;
        }
    }

    async fn try_to_coordinate(&self, command: &Bytes) -> Result<(), String> {
        let (raft, peers) = (&self.member.quorum.coordination, &self.member.quorum.peers);
        let leader = raft.leader().borrow().leader.ok_or("no leader is known")?;
        let Some(peers) = peers.as_ref().filter(|_| leader != raft.node_id()) else {
            let proposed =
                timeout(ATTEMPT, raft.propose(command.clone())).await.map_err(|_| "no answer in time")?;
            return proposed.map(drop).map_err(|error| error.to_string());
        };
        let request = ProposeRequest { group: raft.id().0.into(), command: command.clone() };
        match peers.propose(leader, request, ATTEMPT).await.map_err(|error| error.to_string())?.outcome {
            Some(propose_response::Outcome::Applied(_)) => Ok(()),
            other => Err(format!("node {leader} answers {other:?}")),
        }
    }
}

fn absent_brokers(config: &BrokerConfig) -> Vec<i32> {
    config.import_absent_brokers().iter().filter_map(|id| id.trim().parse().ok()).collect()
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    milena_host::thread::spawn_blocking(work).await.expect("reading Apache Kafka's files does not panic")
}

/// Tells probes of every step, and the log of one now and then.
struct StepLog {
    startup: Arc<Startup>,
    logged: Option<Instant>,
}

impl StepLog {
    fn new(startup: &Arc<Startup>) -> Self {
        Self { startup: Arc::clone(startup), logged: None }
    }

    fn enter(&mut self, step: String) {
        if self.logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            self.logged = Some(Instant::now());
            info!("{step}");
        }
        self.startup.enter(step);
    }
}
