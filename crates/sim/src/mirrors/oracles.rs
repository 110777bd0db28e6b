//! What must hold for a mirrored partition, read back from the files of its replicas.

use milena_partition::Origin;
use milena_records::{BatchHeader, LeaderEpoch, Offset};
use milena_replica::{OffsetQuery, OffsetRead, SourcePosition};

use super::{TOPIC, World};

fn check(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise()) }
}

fn identity(batch: &BatchHeader) -> (Offset, u32) {
    (batch.base_offset, batch.crc)
}

impl World {
    /// After a response to `asked`: only the source's batches and epochs are in the log, and no offset is skipped in
    /// silence.
    pub(super) fn check_copied(&self, at: usize, asked: &SourcePosition) -> Result<(), String> {
        let (node, end) = (&self.nodes[at], asked.fetch_offset);
        if node.replica.source_position().is_none() {
            return Ok(());
        }
        let foreign = node.batches(end).into_iter().find(|it| !self.source.written.contains(&identity(it)));
        check(foreign.is_none(), || format!("the copy has a batch that the source never had: {foreign:?}"))?;
        let latest = node.replica.log().epochs().latest();
        check(latest < node.replica.leader_epoch(), || {
            format!("the copy has epoch {latest}, which is not below its leader's")
        })?;
        let (start, lost) = (node.replica.log_start(), self.image.mirrors().partition(TOPIC, 0));
        let is_noted = start <= end || start.0 <= lost.lost.last().map_or(self.accepted_to, |it| it.end);
        check(is_noted || node.replica.leader_epoch() != asked.leader_epoch, || {
            format!("the offsets {end} to {start} are skipped in silence")
        })
    }

    /// A consumer takes a position, or validates one. Unless the source loses records, it is never sent back.
    pub(super) fn consume(&mut self, at: usize) -> Result<(), String> {
        let is_current = self.nodes[at].replica.leader_epoch() == self.partition().leader_epoch;
        let node = &mut self.nodes[at];
        let Some(latest) =
            node.read(OffsetRead::new(OffsetQuery::Latest, -1, false)).ok().filter(|_| is_current)
        else {
            return Ok(());
        };
        if self.is_unclean || node.replica.state().origin() != Origin::Mirrored {
            return Ok(());
        }
        // A consumer that began at the end of the source has the epoch of the source's leader, which no batch may have.
        let from_source = node.replica.end_of_epoch(LeaderEpoch(self.source.epoch), -1).ok().flatten();
        check(from_source.is_some_and(|(_, end)| end.0 >= latest.offset), || {
            format!("a consumer from the source is told that its epoch ends at {from_source:?}")
        })?;
        self.positions.retain(|(offset, _)| *offset > node.replica.log_start());
        for (offset, epoch) in &self.positions {
            let found = node.replica.end_of_epoch(*epoch, -1).ok().flatten();
            check(found.is_some_and(|(known, end)| known == *epoch && end >= *offset), || {
                format!("a consumer at offset {offset} of epoch {epoch} is told of a truncation: {found:?}")
            })?;
        }
        self.positions.extend(
            (latest.leader_epoch >= 0).then_some((Offset(latest.offset), LeaderEpoch(latest.leader_epoch))),
        );
        Ok(())
    }

    pub(super) fn check_replicas_agree(&self) -> Result<(), String> {
        let leader = &self.nodes[self.leader()];
        let from = self.nodes.iter().map(|node| node.replica.log_start()).max().unwrap_or_default();
        for (at, node) in self.nodes.iter().enumerate() {
            check(node.batches(from) == leader.batches(from), || {
                format!("broker {at} has other batches than its leader")
            })?;
        }
        let (committed, end) = (leader.replica.high_watermark(), leader.replica.log_end());
        check(committed == end, || format!("the high watermark stays at {committed} of {end}"))
    }

    pub(super) fn check_copy_is_complete(&self) -> Result<(), String> {
        let (leader, start) = (&self.nodes[self.leader()], self.source.log_start);
        let bounds = (leader.replica.log_start(), leader.replica.log_end());
        let state = self.image.mirrors().topic(TOPIC).map(|it| (it.state, &it.reason));
        check(bounds == (start, self.source.end()), || format!("the copy stays at {bounds:?}: {state:?}"))?;
        let theirs =
            self.source.batches.iter().map(|batch| batch.header()).filter(|it| it.next_offset() > start);
        let is_same = leader.batches(start).iter().map(identity).eq(theirs.map(|it| identity(&it)));
        check(is_same, || "the copy has other batches than the source".to_owned())
    }

    /// After a planned promotion the leader has the source's batches up to `end`, and has aborted none of them.
    pub(super) fn check_nothing_is_lost(&self, end: Offset) -> Result<(), String> {
        let ours = self.nodes[self.leader()].batches(Offset::ZERO);
        let lost = self.source.batches.iter().map(|it| it.header()).find(|it| {
            (self.source.log_start..end).contains(&it.base_offset)
                && !ours.iter().any(|ours| identity(ours) == identity(it))
        });
        check(lost.is_none(), || format!("the promotion has lost {lost:?}"))?;
        // A producer may begin a transaction at the source after the last check. Its copy cannot stay open.
        let began_later = |marker: &BatchHeader| {
            let earlier = ours
                .iter()
                .rev()
                .filter(|it| it.producer_id == marker.producer_id && it.base_offset < marker.base_offset);
            earlier.take_while(|it| !it.is_control()).last().is_some_and(|first| first.base_offset >= end)
        };
        let marker = ours
            .iter()
            .find(|it| it.is_control() && !self.source.written.contains(&identity(it)) && !began_later(it));
        check(marker.is_none(), || format!("the promotion has aborted a transaction: {marker:?}"))
    }

    /// Every acknowledged batch is in the log once, and no transaction of the source holds consumers back.
    pub(super) fn check_promoted(&self) -> Result<(), String> {
        let leader = &self.nodes[self.leader()];
        let stored: Vec<_> = leader.batches(Offset::ZERO).iter().map(identity).collect();
        for (offset, crc) in self.producers.iter().flat_map(|producer| &producer.acknowledged) {
            let found: Vec<_> = stored.iter().filter(|(_, it)| it == crc).collect();
            check(found == [&(*offset, *crc)], || {
                format!("a batch that was acknowledged at offset {offset} is at {found:?}")
            })?;
        }
        let (stable, end) = (leader.replica.last_stable_offset(), leader.replica.log_end());
        check(stable == end, || format!("a transaction of the source stays open at offset {stable}"))
    }
}
