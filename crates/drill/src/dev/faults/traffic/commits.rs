//! OffsetCommit and TxnOffsetCommit.

use std::time::Duration;

use milena_admin::TopicPartition;
use milena_wire::offset_commit::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use milena_wire::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
};
use milena_wire::{ApiKey, ErrorCode};

use super::super::armed::{Hit, Subject};
use super::super::fault::Kind;
use super::{Asked, Library, Passage, Traffic, bounded, short};

/// Holds the answer to a commit until the command is killed.
const KILL_TIME: Duration = Duration::from_millis(200);
/// Longer than the default interval of heartbeats.
const HEARTBEAT_TIME: Duration = Duration::from_millis(3500);
/// After COORDINATOR_NOT_AVAILABLE librdkafka connects again and again, and then rests for up to ten seconds.
const REFUSAL: ErrorCode = ErrorCode::CoordinatorLoadInProgress;

pub struct Commit {
    group: String,
    offsets: Vec<(TopicPartition, i64)>,
    /// Its id and producer.
    transaction: Option<(String, (i64, i16))>,
}

/// The offsets of either request, and the response that refuses them. The two have types of their own with equal fields.
macro_rules! offsets_and_refusal {
    ($traffic:expr, $request:expr, $response:ident, $topic:ident, $partition:ident) => {{
        let (mut offsets, mut refusal) = (Vec::new(), $response::default());
        for topic in $request.topics {
            let mut partitions = Vec::new();
            for it in topic.partitions {
                offsets.push((
                    $traffic.partition(&topic.name, topic.topic_id, it.partition_index),
                    it.committed_offset,
                ));
                partitions
                    .push($partition { partition_index: it.partition_index, error_code: REFUSAL.code() });
            }
            refusal.topics.push($topic { name: topic.name, topic_id: topic.topic_id, partitions });
        }
        (offsets, refusal)
    }};
}

/// The partitions that either response has accepted.
macro_rules! accepted {
    ($traffic:expr, $response:expr) => {
        Vec::from_iter($response.topics.iter().flat_map(|topic| {
            let accepted = topic.partitions.iter().filter(|it| it.error_code == 0);
            accepted.map(|it| $traffic.partition(&topic.name, topic.topic_id, it.partition_index))
        }))
    };
}

impl Traffic {
    pub(super) fn commit(&mut self, library: Library, passage: &mut Passage) -> Option<Asked> {
        if passage.head.api == ApiKey::OffsetCommit {
            let mut it: OffsetCommitRequest = passage.read()?;
            // After its eviction aiokafka commits without a member id. A group with further members would refuse that.
            if it.member_id.is_empty() && self.is_paused(&it.group_id, passage.now) {
                (it.member_id, it.generation_id_or_member_epoch) = ("evicted".into(), 1);
                passage.send(&it);
            }
            let (offsets, refusal) = offsets_and_refusal!(
                self,
                it,
                OffsetCommitResponse,
                OffsetCommitResponseTopic,
                OffsetCommitResponsePartition
            );
            let commit = Commit { group: short(&it.group_id), offsets, transaction: None };
            return if self.refuses(&commit, (&it.member_id, library), passage) {
                passage.answer(&refusal)
            } else {
                Some(Asked::Commit(commit))
            };
        }
        let it: TxnOffsetCommitRequest = passage.read()?;
        let (offsets, refusal) = offsets_and_refusal!(
            self,
            it,
            TxnOffsetCommitResponse,
            TxnOffsetCommitResponseTopic,
            TxnOffsetCommitResponsePartition
        );
        bounded(&mut self.writers.unended, short(&it.transactional_id));
        let transaction = Some((short(&it.transactional_id), (it.producer_id, it.producer_epoch)));
        let commit = Commit { group: short(&it.group_id), offsets, transaction };
        if self.refuses(&commit, (&it.member_id, Library::Other), passage) {
            passage.answer(&refusal)
        } else {
            Some(Asked::Commit(commit))
        }
    }

    pub(super) fn committed(&mut self, mut commit: Commit, passage: &mut Passage) -> Option<()> {
        let accepted = match &commit.transaction {
            None => accepted!(self, passage.read::<OffsetCommitResponse>()?),
            Some(_) => accepted!(self, passage.read::<TxnOffsetCommitResponse>()?),
        };
        commit.offsets.retain(|it| accepted.contains(&it.0));
        let (client, moves_on) = (&passage.head.client, self.moves_on(&commit));
        for (partition, offset) in &commit.offsets {
            match &commit.transaction {
                None => self.ledger.note_commit(client, &commit.group, partition, *offset),
                Some((id, producer)) if !self.ledger.is_full => {
                    let offset = (client.clone(), commit.group.clone(), partition.clone(), *offset);
                    self.ledger.transaction(id, *producer).offsets.push(offset);
                }
                Some(_) => {}
            }
        }
        self.slow_down(passage, &commit.subject(client), moves_on);
        // The commit of a transaction is its end.
        let is_commit = !accepted.is_empty() && commit.transaction.is_none() && !passage.step.closes;
        let fits = |kind, is_drawn: bool| {
            matches!(kind, Kind::LoseCommitAck | Kind::Restart) && is_commit && (moves_on || !is_drawn)
        };
        let hit = self.armed.hit(&commit.subject(client), passage.now, fits)?;
        self.after_commit(hit, format!("group {} committed {}", commit.group, commit.places()), passage);
        None
    }

    pub(super) fn after_commit(&mut self, hit: Hit, commit: String, passage: &mut Passage) {
        if hit.kind == Kind::Restart {
            self.is_restart_due = true;
            passage.step.not_before = passage.step.not_before.max(passage.now + KILL_TIME);
            self.happen(hit, passage.now, format!("{commit}, and the command was killed"));
        } else {
            passage.step.closes = true;
            self.happen(hit, passage.now, format!("{commit}, and the answer was lost"));
        }
    }

    /// Applies the faults that come before a commit.
    fn refuses(
        &mut self,
        commit: &Commit,
        (member, library): (&str, Library),
        passage: &mut Passage,
    ) -> bool {
        if self.unaware.get(member).is_some_and(|until| passage.now < *until) {
            return true;
        }
        let (moves_on, member) = (self.moves_on(commit), self.members.at_work(&commit.group, member));
        let fits = |kind, is_drawn: bool| match kind {
            Kind::RefuseCommit => moves_on || !is_drawn,
            Kind::Evict | Kind::Redeliver => moves_on && member.is_some(),
            _ => false,
        };
        let Some(hit) = self.armed.hit(&commit.subject(&passage.head.client), passage.now, fits) else {
            return false;
        };
        let places = commit.places();
        if let Some(member) = member.filter(|_| hit.kind != Kind::RefuseCommit) {
            // franz-go keeps its partitions if a commit tells it of its removal. It gives them up if a heartbeat does.
            let awaits_heartbeat = library == Library::FranzGo && member.protocol == ApiKey::Heartbeat;
            if awaits_heartbeat {
                *bounded(&mut self.unaware, member.id.clone()) = passage.now + HEARTBEAT_TIME;
            }
            passage.step.call = Some(member.removal(hit, &format!("before its commit of {places}")));
            return awaits_heartbeat;
        }
        self.happen(
            hit,
            passage.now,
            format!("group {} got {} for its commit of {places}", commit.group, REFUSAL.name()),
        );
        true
    }

    fn moves_on(&self, commit: &Commit) -> bool {
        let moves = |(partition, offset): &(_, i64)| {
            self.ledger.partitions.get(partition).is_some_and(|it| it.has_uncommitted(&commit.group, *offset))
        };
        self.ledger.is_full || commit.offsets.iter().any(moves)
    }
}

impl Commit {
    fn subject<'a>(&'a self, client: &'a str) -> Subject<'a> {
        let topics = self.offsets.iter().map(|it| it.0.topic.as_str()).collect();
        Subject { client, topics, groups: vec![&self.group], target: &self.group }
    }

    fn places(&self) -> String {
        let first = self.offsets.first().map(|(partition, offset)| format!("{partition}@{offset}"));
        let others = (self.offsets.len() > 1).then(|| format!(" and {} more", self.offsets.len() - 1));
        first.into_iter().chain(others).collect()
    }
}
