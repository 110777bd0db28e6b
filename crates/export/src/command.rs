//! The flags of `milena export`, the order of its steps, and what it prints.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use milena_admin::failure::{Failure, Outcome};
use milena_admin::some_of;
use milena_kraft::metadata::Metadata;
use milena_tool_common::output::{printable, say};
use milena_tool_common::progress::Progress;
use milena_transfer::{Plan, TransferOutcome};

use crate::digest::id_of;
use crate::internal_topics::{self, InternalTopic};
use crate::node::{Node, identify};
use crate::partitions::{self, Replicas, Written};
use crate::release::Release;
use crate::state::State;
use crate::target::Target;
use crate::{failure, metadata, plan};

/// Write a stopped node's data as directories on which Apache Kafka starts
///
/// Topics with their ids, records and settings, groups, offsets, transactions, users, ACLs and quotas go along.
/// Milena's own data stays as it is.
///
/// Examples:
///   milena export --to /var/lib/apache /var/lib/kafka/data
///   milena export --for 3.9 --to /mnt/1/apache /mnt/1/data --with /mnt/2/data --with /mnt/3/data
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct ExportArgs {
    /// All data directories of one node
    #[arg(value_name = "DATA_DIR", required = true)]
    dirs: Vec<PathBuf>,
    /// A new or empty directory for Kafka's log.dirs; once for all, or once for each DATA_DIR
    #[arg(long, value_name = "DIR", required = true)]
    to: Vec<PathBuf>,
    /// The oldest release of Apache Kafka that must start on it
    #[arg(long = "for", value_name = "RELEASE", default_value = "4.3")]
    release: Release,
    /// The data directory of another node, or a copy of its meta.properties and its folder raft; once for each node
    #[arg(long, value_name = "DIR")]
    with: Vec<PathBuf>,
    /// Ids of nodes that are lost, and are not exported
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    without: Vec<i32>,
    /// Make hard links of the closed segments instead of copies
    #[arg(long)]
    link: bool,
}

/// What all nodes of the cluster get alike.
struct Shared {
    metadata: Metadata,
    internal_topics: Vec<InternalTopic>,
}

impl ExportArgs {
    pub fn run(self) -> Outcome {
        if self.to.len() > 1 && self.to.len() != self.dirs.len() {
            let what =
                format!("--to is given {} times for {} data directories", self.to.len(), self.dirs.len());
            return Err(Failure::new(what).hint("give it once, or once for each data directory"));
        }
        let node = Node::open(&self.dirs)?;
        let others = self.with.iter().map(|dir| other_node(dir, &node)).collect::<Outcome<Vec<_>>>()?;
        let nodes: Vec<&Node> = [&node].into_iter().chain(others.iter().flatten()).collect();
        let state = State::read(&nodes, self.without.iter().copied().collect())?;
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as i64);
        let mut plan = plan::of(&state, self.release);
        let shared = Shared::new(&state, self.release, now_ms, &mut plan)?;
        plan::check(&plan, self.release)?;
        let replicas = partitions::find(&node, &shared.metadata, &state.image, &mut plan)?;
        partitions::check_whole(&replicas, node.id, &shared.metadata, &state.image, &mut plan);
        plan::check(&plan, self.release)?;
        let written = self.write(&node, &shared, &replicas, now_ms)?;
        self.report(&node, &state, replicas.iter().map(|dir| dir.all.len()).sum(), &written)?;
        if nodes.len() > 1 {
            let fingerprint = Shared::new(&state, self.release, 0, &mut Plan::default())?.fingerprint();
            say(format_args!(
                "  fingerprint  {fingerprint}: start Apache Kafka only if every node has this one"
            ))?;
        }
        for what in plan.phrases(TransferOutcome::Copied) {
            say(format_args!("  copied       {what}"))?;
        }
        for what in plan.phrases(TransferOutcome::LeftOut) {
            say(format_args!("  note         left out: {}", printable(&what)))?;
        }
        if replicas.iter().any(|dir| !dir.are_closed && !dir.all.is_empty()) {
            let note = "the node was not stopped cleanly: Apache Kafka checks the logs at its first start";
            say(format_args!("  note         {note}"))?;
        }
        Ok(())
    }

    fn write(&self, node: &Node, shared: &Shared, replicas: &[Replicas], now_ms: i64) -> Outcome<Written> {
        let (mut targets, mut written) = (Target::begin_all(&self.to)?, Written::default());
        let (count, progress) = (targets.len(), Progress::start("partitions", true));
        for (at, dir) in replicas.iter().enumerate() {
            let target = &mut targets[at % count];
            target.is_clean &= dir.are_closed || dir.all.is_empty();
            for replica in &dir.all {
                target.add_replica(replica, self.link, &mut written)?;
                progress.count();
            }
        }
        for topic in &shared.internal_topics {
            let registered = &shared.metadata.topics[topic.name];
            for (&index, _) in registered.partitions.iter().filter(|(_, it)| it.replicas.contains(&node.id)) {
                targets[0].add_internal(topic, registered.id, index, &topic.segment(index, now_ms))?;
            }
        }
        targets[0].add_metadata(&shared.metadata, node, now_ms)?;
        let broker_epoch = shared.metadata.brokers.get(&node.id).map(|broker| broker.epoch);
        targets.iter().try_for_each(|target| target.complete(node, broker_epoch)).map_err(failure)?;
        targets.into_iter().rev().try_for_each(Target::release)?;
        Ok(written)
    }

    fn report(&self, node: &Node, state: &State, replicas: usize, written: &Written) -> Outcome {
        let (image, mib) = (&state.image, |bytes: u64| bytes as f64 / f64::from(1 << 20));
        let users: BTreeSet<_> = image.users().map(|(name, ..)| name).collect();
        let open =
            state.transactions.iter().filter(|(_, it)| it.state() == milena_txn::State::Ongoing).count();
        let dirs: Vec<_> = self.to.iter().map(|dir| dir.display().to_string()).collect();
        let lines = [
            format!(
                "exported node {} of cluster {} for Apache Kafka {} or later",
                node.id, node.cluster_id, self.release
            ),
            format!(
                "  cluster      topics: {}, groups: {}, offsets: {}, transactional ids: {} ({open} open), users: {}, \
                 ACLs: {}, quotas: {}",
                metadata::exported_topics(image).count(),
                state.groups.group_count(),
                state.groups.all_offsets().count(),
                state.transactions.len(),
                users.len(),
                image.acls().len(),
                image.quotas().iter().count(),
            ),
            format!(
                "  this node    partitions: {replicas}, copied: {:.1} MiB, linked: {:.1} MiB",
                mib(written.copied),
                mib(written.linked)
            ),
            format!(
                "  start with   node.id={}, log.dirs={} and controller.quorum.voters",
                node.id,
                dirs.join(",")
            ),
        ];
        lines.iter().try_for_each(|line| say(format_args!("{line}")))?;
        match state.without.is_empty() {
            true => Ok(()),
            false => say(format_args!(
                "  without      nodes {}: format them empty for Kafka",
                some_of(&state.without)
            )),
        }
    }
}

/// `None` for a directory of `node` itself, so that all nodes can be given the same list.
fn other_node(dir: &Path, node: &Node) -> Outcome<Option<Node>> {
    match identify(dir)? {
        (_, meta) if (meta.node_id, &meta.cluster_id) == (node.id, &node.cluster_id) => Ok(None),
        _ => Node::open(&[dir.to_owned()]).map(Some),
    }
}

impl Shared {
    fn new(state: &State, release: Release, now_ms: i64, plan: &mut Plan) -> Outcome<Self> {
        let mut metadata = metadata::translate(state, release, plan);
        let internal_topics = internal_topics::translate(state, release, now_ms)?;
        internal_topics.iter().for_each(|topic| topic.register(&mut metadata, state));
        Ok(Self { metadata, internal_topics })
    }

    /// A hash of metadata and internal topics. The nodes compare that of the time 0, as their clocks differ.
    fn fingerprint(&self) -> String {
        let topics = self.internal_topics.iter().flat_map(InternalTopic::timeless);
        id_of([self.metadata.to_snapshot(0)].into_iter().chain(topics)).to_string()
    }
}
