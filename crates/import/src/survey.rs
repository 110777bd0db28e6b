//! Reads everything that one node's import depends on, and says what would be taken over and what prevents it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use milena_config::BrokerConfig;
use milena_kraft::groups::Group;
use milena_kraft::metadata::Metadata;
use milena_kraft::transactions::Status;
use milena_metadata::names;
use milena_transfer::{Kind, Plan, PlanRow, TransferOutcome};
use milena_wire::Uuid;
use serde::Serialize;

use crate::apache::{ApacheNode, PartitionFolder};
use crate::decide::coordination::InternalState;
use crate::decide::report::{NodeReport, ReplicaEnd};
use crate::decide::settings;
use crate::decide::state::{self, InternalCounts};
use crate::{Error, Progress, some_of};

/// Bytes of records whose checksums [`Depth::Bounded`] verifies.
const VERIFIED_BYTES: u64 = 256 << 20;

/// How much of the records is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// A fixed amount, so that the time does not depend on the size. Beyond it only the ends of each segment.
    Bounded,
    /// Every batch.
    Everything,
}

/// What an import of one node would do. The fields are the JSON of `milena import`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Summary {
    pub directories: Vec<PathBuf>,
    pub cluster_id: String,
    pub node_id: i32,
    /// The level of `metadata.version`.
    pub metadata_version: Option<i16>,
    /// Whether its broker has closed all logs; `None` for a node that is no broker.
    pub stopped_cleanly: Option<bool>,
    /// The registered brokers, all of which must be imported.
    pub brokers: Vec<i32>,
    /// The voters, of which a majority must be imported; empty if unknown.
    pub voters: Vec<i32>,
    /// Topics of the cluster, without the internal ones.
    pub topics: usize,
    /// Their replicas on this node.
    pub partitions: usize,
    /// Bytes of those.
    pub bytes: u64,
    /// Bytes of those whose checksums were verified.
    pub verified_bytes: u64,
    /// Groups in this node's replicas of the internal topics.
    pub groups: usize,
    /// Their committed offsets.
    pub offsets: usize,
    /// Transactional ids in this node's replicas.
    pub transactional_ids: usize,
    /// Those whose transaction is open, or lacks markers.
    pub unfinished_transactions: usize,
    /// SCRAM users.
    pub users: usize,
    /// Entries of the access control lists.
    pub acls: usize,
    pub quotas: usize,
    /// What the operator must know or do.
    pub notes: Vec<String>,
    /// What is not taken over, and why.
    pub left_out: Vec<String>,
    /// What prevents the import, each with its remedy.
    pub obstacles: Vec<String>,
    /// What happens to each kind of state. The two lists above are parts of it.
    pub plan: Vec<PlanRow>,
}

impl Summary {
    /// The kinds of state that are taken over.
    pub fn copied(&self) -> impl Iterator<Item = &str> {
        self.plan.iter().filter(|it| it.verdict == TransferOutcome::Copied).map(|it| it.what.as_str())
    }
}

/// A node that has been read.
pub struct Survey {
    /// What was found.
    pub summary: Summary,
    pub(crate) node: ApacheNode,
    pub(crate) report: NodeReport,
    /// The replicas to link: index of the directory, topic id, folder.
    pub(crate) replicas: Vec<(usize, Uuid, PartitionFolder)>,
    /// Replicas that were found, readable or not.
    found: BTreeSet<(String, i32)>,
    /// Names by what is to be said of them.
    remarks: BTreeMap<Remark, Vec<String>>,
    /// What is left out or refused of the folders.
    findings: Plan,
    share_groups: BTreeSet<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Remark {
    Torn,
    Gap,
    Unassigned,
    StreamsGroup,
    DeliveredAgain,
}

impl Survey {
    /// Reads the directories of one node. Changes nothing.
    ///
    /// # Errors
    /// If the node or its metadata cannot be read. All other problems are [`Summary::obstacles`].
    pub fn of(
        paths: &[PathBuf],
        config: &BrokerConfig,
        depth: Depth,
        progress: Progress<'_>,
    ) -> Result<Self, Error> {
        let node = ApacheNode::open(paths)?;
        let metadata = node.metadata()?;
        let (summary, report) = (summarize(&node, &metadata), NodeReport::of(&metadata));
        let (replicas, found, remarks, findings, share_groups) = Default::default();
        let mut survey = Self { summary, node, report, replicas, found, remarks, findings, share_groups };
        let dirs = survey.node.dirs.iter().enumerate();
        let all: Vec<_> =
            dirs.flat_map(|(at, dir)| dir.partitions.iter().map(move |it| (at, it.clone()))).collect();
        for (done, (dir, name)) in all.iter().enumerate() {
            progress("reading", done, all.len());
            match survey.read_replica(*dir, name, &metadata, depth) {
                Err(error) if error.is_unreadable() => return Err(error),
                Err(error) => survey.findings.refuse(Kind::Topics, error.to_string()),
                Ok(()) => {}
            }
        }
        progress("reading", all.len(), all.len());
        survey.check_completeness(&metadata);
        survey.write_remarks();
        survey.write_plan(&metadata, config);
        Ok(survey)
    }

    fn write_plan(&mut self, metadata: &Metadata, config: &BrokerConfig) {
        let (translated, summary) = (settings::translate(metadata, config), &mut self.summary);
        let internal = InternalCounts {
            offsets: summary.offsets,
            share_groups: self.share_groups.len(),
            transactions: summary.transactional_ids,
        };
        let mut plan = state::plan(metadata, &translated, internal);
        plan.append(std::mem::take(&mut self.findings));
        let others = self.node.dirs.iter().flat_map(|dir| dir.others.iter().map(|name| dir.path.join(name)));
        let others: Vec<_> = others.map(|path| path.display().to_string()).collect();
        if !others.is_empty() {
            plan.leave_out(
                Kind::Topics,
                format!("folders that hold no current replica: {}", some_of(others)),
            );
        }
        summary.notes.extend(translated.notes);
        (summary.left_out, summary.obstacles, summary.plan) =
            (plan.phrases(TransferOutcome::LeftOut), plan.phrases(TransferOutcome::Refused), plan.rows());
    }

    fn read_replica(
        &mut self,
        dir: usize,
        name: &(String, i32),
        metadata: &Metadata,
        depth: Depth,
    ) -> Result<(), Error> {
        let (topic, index) = name;
        let is_new = self.found.insert(name.clone());
        let folder = self.node.dirs[dir].partition(name)?;
        if !is_new {
            return Err(Error::damaged(&folder.path, "another directory has this partition too"));
        }
        let known = metadata.topics.get(topic);
        let Some(id) = folder.topic_id()?.or(known.map(|it| it.id)) else {
            self.findings
                .leave_out(Kind::Topics, format!("{}: it belongs to no topic", folder.path.display()));
            return Ok(());
        };
        let assigned = known.filter(|it| it.id == id).and_then(|it| it.partitions.get(index));
        if !assigned.is_some_and(|it| it.replicas.contains(&self.summary.node_id)) {
            // This node's copy of the metadata may not be the newest, so the replica is linked all the same.
            self.remark(Remark::Unassigned, format!("{topic}-{index}"));
            self.found.remove(name);
        }
        let end = folder.end(match depth {
            Depth::Bounded => VERIFIED_BYTES.saturating_sub(self.summary.verified_bytes),
            Depth::Everything => u64::MAX,
        })?;
        if end.is_torn {
            self.remark(Remark::Torn, format!("{topic}-{index}"));
        }
        self.report.add(id, *index, ReplicaEnd { epoch: end.epoch, offset: end.offset.0 });
        if names::is_internal(topic) {
            return self.node.internal_state(topic, *index).map(|state| self.count(state));
        }
        if end.has_gap && !self.node.dirs[dir].compacted.contains(name) {
            self.remark(Remark::Gap, format!("{topic}-{index}"));
        }
        self.report.coordinator_epoch = self.report.coordinator_epoch.max(folder.coordinator_epoch());
        self.summary.partitions += 1;
        self.summary.bytes += folder.bytes();
        self.summary.verified_bytes += end.verified_bytes;
        self.replicas.push((dir, id, folder));
        Ok(())
    }

    fn count(&mut self, state: InternalState) {
        match state {
            InternalState::Groups(found) => {
                let names = found.groups.keys().chain(found.offsets.keys().map(|key| &key.group));
                self.summary.groups += names.collect::<BTreeSet<_>>().len();
                self.summary.offsets += found.offsets.len();
                for (name, _) in found.groups.iter().filter(|(_, it)| matches!(it, Group::Streams { .. })) {
                    self.remark(Remark::StreamsGroup, format!("{name:?}"));
                }
            }
            InternalState::Transactions(found) => {
                use Status::{CompleteAbort, CompleteCommit, Dead, Empty};
                let is_over =
                    |status: &Status| matches!(status, Empty | CompleteCommit | CompleteAbort | Dead);
                self.summary.transactional_ids += found.len();
                self.summary.unfinished_transactions +=
                    found.values().filter(|it| !is_over(&it.status)).count();
            }
            InternalState::Shares(found) => {
                self.share_groups.extend(found.keys().map(|it| it.group.clone()));
                for (key, _) in found.iter().filter(|(_, it)| it.ranges > 0) {
                    self.remark(Remark::DeliveredAgain, format!("{:?}", key.group));
                }
            }
        }
    }

    fn remark(&mut self, remark: Remark, name: String) {
        self.remarks.entry(remark).or_default().push(name);
    }

    /// Looks for directories and replicas that the metadata expects on this node.
    fn check_completeness(&mut self, metadata: &Metadata) {
        let me = self.summary.node_id;
        let registered = metadata.brokers.get(&me).map(|it| &it.log_dirs[..]).unwrap_or_default();
        for id in registered.iter().filter(|id| self.node.dirs.iter().all(|dir| dir.id != Some(**id))) {
            let obstacle =
                format!("the broker has one more directory, with the id {id}; give all of log.dirs");
            self.findings.refuse(Kind::Topics, obstacle);
        }
        let (mut alone, mut replicated) = (Vec::new(), Vec::new());
        for (name, topic) in &metadata.topics {
            for (index, partition) in topic.partitions.iter().filter(|(_, it)| it.replicas.contains(&me)) {
                if !self.found.contains(&(name.clone(), *index)) {
                    let list = if partition.replicas == [me] { &mut alone } else { &mut replicated };
                    list.push(format!("{name}-{index}"));
                }
            }
        }
        if !alone.is_empty() {
            self.findings.refuse(Kind::Topics, format!(
                "the only replica of {} is in none of the directories. Give all of log.dirs, or restore the folders; \
                 Apache Kafka makes empty ones if it is started and stopped",
                some_of(alone)
            ));
        }
        if !replicated.is_empty() {
            let names = some_of(replicated);
            self.summary
                .notes
                .push(format!("this node has no folder of {names}; another broker must have the records"));
        }
    }

    fn write_remarks(&mut self) {
        let Summary { notes, bytes, verified_bytes, .. } = &mut self.summary;
        for (remark, mut names) in std::mem::take(&mut self.remarks) {
            names.sort();
            names.dedup();
            let names = some_of(names);
            match remark {
                Remark::Torn => notes.push(format!("an unfinished write is cut off in a copy of {names}")),
                Remark::Gap => notes.push(format!(
                    "offsets are missing between the segments of {names}; unless compaction has removed them, files are lost"
                )),
                Remark::Unassigned => notes.push(format!(
                    "this node's metadata does not assign {names} to it; unless newer metadata does, they are set aside"
                )),
                Remark::StreamsGroup => self.findings.leave_out(Kind::Offsets, format!(
                    "the topology of the streams groups {names}: their offsets are kept, and the first member sends it again"
                )),
                Remark::DeliveredAgain => self.findings.leave_out(Kind::ShareProgress, format!(
                    "acknowledgements after the start offsets of the share groups {names}: those records come again"
                )),
            }
        }
        if verified_bytes < bytes {
            notes
                .push("of most segments only both ends were verified; --verify reads every batch".to_owned());
        }
    }
}

/// What the metadata and the directories' names say.
fn summarize(node: &ApacheNode, metadata: &Metadata) -> Summary {
    let mut with_logs = node.dirs.iter().filter(|dir| !dir.partitions.is_empty());
    let is_broker = metadata.brokers.contains_key(&node.id());
    let mut summary = Summary {
        directories: node.dirs.iter().map(|dir| dir.path.clone()).collect(),
        cluster_id: node.dirs[0].cluster_id.clone(),
        node_id: node.id(),
        metadata_version: metadata.metadata_version(),
        stopped_cleanly: is_broker
            .then(|| node.dirs.iter().any(|dir| dir.is_clean) && with_logs.all(|dir| dir.is_clean)),
        brokers: metadata.brokers.keys().copied().collect(),
        voters: metadata.voters.clone(),
        topics: metadata.topics.keys().filter(|name| !names::is_internal(name)).count(),
        users: metadata.users.keys().map(|(name, _)| name).collect::<BTreeSet<_>>().len(),
        acls: metadata.acls.len(),
        quotas: metadata.quotas.values().map(BTreeMap::len).sum(),

        ..Summary::default()
    };
    summary.notes.push(
        "server.properties is not in the directories: start Milena with the same one, or its defaults apply, \
         retention of 7 days among them"
            .to_owned(),
    );
    if summary.brokers.iter().chain(&summary.voters).any(|id| *id != node.id()) {
        summary.notes.push(format!(
            "Milena serves clients once all brokers ({}) and a majority of the controllers are imported and started",
            some_of(&summary.brokers)
        ));
    }
    summary
}
