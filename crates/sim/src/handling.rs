//! What people do to the files of a stopped cluster, among the other faults.
//!
//! Either a log loses its records together with every file that would tell, so that only its followers protect them.
//! Or its last segment is damaged, and the start must repair it from the other replicas.

use std::sync::Arc;

use bytes::Bytes;
use milena_bug_switches::Bug;
use milena_log::recovery::{Owner, Policy, Standing};
use milena_log::{FileSystem, LastShutdown, Log, OpenOptions, Storage};
use milena_records::{BatchHeader, Offset};
use milena_replica::{Checkpointed, log_config};

use crate::disk::log_path;
use crate::world::{TOPIC, World};
use crate::{Fault, Options, Plan, Report};

/// The acts of a run, and what they led to.
#[derive(Debug, Clone, Copy, Default)]
pub struct Acts {
    /// How often a follower refused to truncate.
    pub refusals: u64,
    /// Logs that a start repaired.
    pub repairs: u64,
    /// Changes of the metadata while the topic was hidden.
    pub hidden_changes: u64,
    /// The node and partition whose log lacks committed records unnoticed.
    shortened: Option<(usize, usize)>,
    /// Those whose log is damaged right before it is opened.
    damaged: Option<(usize, usize)>,
}

/// Runs one seed. Without another `bug`, logs are not compared after a crash.
pub fn run(seed: u64, bug: Option<Bug>, options: &Options) -> (Report, Acts) {
    let mut plan = Plan { min_isr: 2, ..Plan::of(seed, 50_000) };
    for (nth, (_, fault)) in plan.faults.iter_mut().enumerate() {
        // These cost a further copy.
        let is_too_much = matches!(
            fault,
            Fault::PowerLoss { .. }
                | Fault::Blackout { .. }
                | Fault::Reassign { .. }
                | Fault::MinIsr { .. }
                | Fault::DiskError { .. }
        );
        if is_too_much && nth % 2 == 1 {
            // In these runs it deletes the topic, which stays hidden for a while.
            *fault = Fault::Preferred;
        } else if nth % 2 == 0 {
            *fault = Fault::Damage { node: nth / 2 % plan.nodes, partition: nth % plan.partitions };
        }
    }
    let mut world = World::new(&plan, options);
    world.acts = Some(Acts::default());
    let report = milena_bug_switches::with(bug.or(Some(Bug::TrustLogEndAfterCrash)), || world.report());
    (report, world.acts.unwrap_or_default())
}

impl World {
    /// Stops a cluster whose replicas are all in sync, and changes one log.
    pub(crate) fn handle_files(&mut self, node: usize, partition: usize) {
        let Some(mut acts) = self.acts.filter(|it| it.shortened.is_none()) else { return };
        let record = self.raft.image().stored_partition(TOPIC, partition as i32).expect("it is never erased");
        let in_sync = record.isr.iter().filter_map(|id| self.replica(id.0 as usize, partition));
        let committed = Vec::from_iter(in_sync.map(|it| it.high_watermark()));
        let (Some(replica), &[a, b, c]) = (self.replica(node, partition), &committed[..]) else { return };
        // Compaction has dropped records because of later ones.
        let (start, end) = (replica.earliest_cut(), a.min(b).min(c));
        let is_unnoticed = self.random.per_mille(600) && start < end;
        for it in 0..self.nodes.len() {
            let down_ms = self.random.range(10, 1_500);
            if is_unnoticed && self.nodes[it].up {
                self.nodes[it].stopping = Some(down_ms);
                self.complete_shutdown(it);
            } else {
                self.kill(it, down_ms);
            }
        }
        if is_unnoticed {
            let kept = [Offset::ZERO, start + (end - start) / 2][self.random.below(2)];
            self.shorten(node, partition, kept);
            acts.shortened = Some((node, partition));
        } else {
            acts.damaged = Some((node, partition));
        }
        self.acts = Some(acts);
    }

    /// Leaves a log as it was when it ended at `end`, but keeps the mark of the orderly stop.
    fn shorten(&mut self, node: usize, partition: usize, end: Offset) {
        self.trace(|_| format!("node {node} loses partition {partition} from offset {end} on"));
        let (disk, config) = (&mut self.nodes[node].disk, Arc::new(log_config(&self.topic_config)));
        let storage = Storage::new(Arc::new(disk.fs.clone()), 16);
        storage.keep_summaries();
        let options = OpenOptions::new(LastShutdown::Clean, 0);
        let owner = Owner::of(Standing::OnlyCopy, Policy::Refetch);
        let opened =
            Log::recover(&storage, (&log_path(partition), None), &config, (&options, owner), &mut |_| ());
        let end = opened.and_then(|(mut log, _)| log.truncate_to(end)).expect("the log was closed in order");
        let log_start = disk.checkpoints[partition].log_start.min(end);
        let cleaned_to = disk.checkpoints[partition].cleaned_to.min(end);
        disk.checkpoints[partition] =
            Checkpointed { recovery_point: end, high_watermark: end, log_start, cleaned_to };
    }

    /// Whether a log has lost committed records unnoticed, and has not copied them again.
    pub(crate) fn is_shortened(&self, node: usize, partition: usize) -> bool {
        self.acts.is_some_and(|it| it.shortened == Some((node, partition)))
    }

    /// A follower refuses only a leader that lacks committed records.
    pub(crate) fn oracle_refusal(&mut self, node: usize, partition: usize) {
        let committed = self.promised[partition].committed.len() as i64;
        let is_whole =
            self.is_shortened(node, partition) && self.committed_end(node, partition) >= Some(committed);
        let refuses = self.replica(node, partition).is_some_and(|it| it.refuses_leader());
        match &mut self.acts {
            Some(acts) if is_whole => acts.shortened = None,
            Some(acts) => acts.refusals += u64::from(refuses),
            None if refuses => {
                self.violate(|| format!("node {node} refuses the leader of partition {partition}"))
            }
            None => {}
        }
    }

    /// The batches from an offset on, of each other replica whose broker answers.
    pub(crate) fn read_others(&self, node: usize, partition: usize, from: Offset) -> Vec<Bytes> {
        let others = (0..self.nodes.len())
            .filter(|it| *it != node && self.runs(*it) && self.network.both_ways(node, *it));
        others.filter_map(|it| self.nodes[it].disk.read_log(partition, from)).collect()
    }

    /// Shortens the last segment or flips a bit of its records, if that is due and another replica has them.
    pub(crate) fn damage_closed_log(&mut self, node: usize, partition: usize) -> Option<()> {
        self.acts.as_mut()?.damaged.take_if(|it| *it == (node, partition))?;
        let (fs, dir) = (self.nodes[node].disk.fs.clone(), log_path(partition));
        let last =
            fs.list(&dir).ok()?.into_iter().map(|it| it.name).filter(|it| it.ends_with(".log")).max()?;
        let (path, bytes) = (dir.join(&last), Bytes::from(fs.content(&dir.join(&last))?));
        let batches = Vec::from_iter(milena_records::batches(&bytes).flatten());
        let (before, rest) = batches.split_at(batches.len().saturating_sub(1 + self.random.below(5)));
        let ((header, batch), position) =
            (rest.first()?, before.iter().map(|(_, it)| it.len()).sum::<usize>());
        self.read_others(node, partition, header.base_offset)
            .iter()
            .find(|it| it.starts_with(&bytes[position..]))?;
        match self.random.below(3) {
            0 => fs.flip(&path, position + BatchHeader::SIZE, 1),
            1 => fs.edit(&path, |it| it.truncate(position)),
            _ => fs.edit(&path, |it| it.truncate(position + self.random.below(batch.len()))),
        }
        self.trace(|_| {
            format!("node {node} finds offset {} of partition {partition} damaged", header.base_offset)
        });
        Some(())
    }
}
