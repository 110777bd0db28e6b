//! What must hold for the backup of a compacted partition. Each replica and the tier have other records left, so they are
//! compared by the table that a consumer makes of them: the newest committed value of each key.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use milena_log::AbortedTransaction;
use milena_records::{BatchRecords, Offset, batches};
use milena_replica::{FetchFrom, FetchRead, Read, RemoteRange};
use milena_tier::FetchLimits;

use super::oracles::ensure;
use super::store::at_once;
use super::{ABORTING, TOPIC, World};

const LIMITS: FetchLimits = FetchLimits { max_bytes: usize::MAX, at_least_one: true, read_committed: true };

/// By key, the offset of its newest value.
#[derive(Debug, Default, PartialEq, Eq)]
struct Table(BTreeMap<Vec<u8>, Offset>);

impl Table {
    fn add(&mut self, batch: &Bytes) {
        let records = BatchRecords::open(batch, usize::MAX).expect("it was read");
        for record in records.iter().flatten().filter(|_| !records.header().is_control()) {
            let key = record.key.unwrap_or_default().to_vec();
            match record.value {
                Some(_) => self.0.insert(key, record.offset),
                None => self.0.remove(&key),
            };
        }
    }

    /// Adds what a consumer of committed records gets of a response. Returns its next offset.
    fn add_fetched(&mut self, records: &Bytes, aborted: &[AbortedTransaction]) -> Option<Offset> {
        let mut next = None;
        for (header, batch) in batches(records).map_while(Result::ok) {
            let mut aborted = aborted.iter().filter(|it| it.producer_id == header.producer_id);
            if !aborted.any(|it| (it.first_offset..it.last_offset).contains(&header.base_offset)) {
                self.add(&batch);
            }
            next = Some(header.next_offset());
        }
        next
    }
}

impl World {
    /// A broker that copies the log anew would miss tombstones that are removed meanwhile, as in Apache Kafka.
    pub(super) fn clean(&mut self, at: usize) {
        if self.nodes.iter().all(|it| !it.is_new) {
            self.nodes[at].clean(self.now);
        }
    }

    /// A restore gives the table as it was at the end of the tier.
    pub(super) fn check_table_in_tier(&self) -> Result<(), String> {
        let Some(pointer) = self.image.tiers().pointer(TOPIC, 0) else { return Ok(()) };
        let mut table = Table::default();
        self.read_tier(
            RemoteRange { pointer: Arc::clone(pointer), offsets: pointer.start..pointer.end },
            &mut table,
        )?;
        self.check_table("the tier", &table, pointer.end)
    }

    /// A consumer reads the committed records of the leader from the start.
    pub(super) fn check_table_of_leader(&self) -> Result<(), String> {
        let mut replica = self.nodes[self.leader()].replica();
        let (mut table, mut at, end) = (Table::default(), replica.log_start(), replica.last_stable_offset());
        // A new leader may have removed values for newer ones that it does not know to be committed yet.
        if replica.leader_epoch() != self.partition().leader_epoch || end < self.stable_end {
            return Ok(());
        }
        while at < end {
            let from = FetchFrom {
                offset: at.0,
                max_bytes: 400,
                current_leader_epoch: -1,
                last_fetched_epoch: -1,
                from_follower: false,
            };
            let fetched = FetchRead::new(from, true, true).complete(&mut replica);
            let fetched = fetched.map_err(|it| format!("offset {at}: {it:?}"))?;
            at = match fetched.remote {
                Some(range) => self.read_tier(range, &mut table)?,
                None => table
                    .add_fetched(&fetched.records, &fetched.aborted)
                    .ok_or_else(|| format!("a consumer stays at {at}"))?,
            };
        }
        self.check_table("the leader", &table, end)
    }

    /// Returns the end of the range.
    fn read_tier(&self, mut range: RemoteRange, table: &mut Table) -> Result<Offset, String> {
        while !range.offsets.is_empty() {
            let found = self.store.reliably(|store| at_once(milena_tier::fetch(&store, &range, LIMITS)));
            let found = found.map_err(|it| format!("the committed manifest is not whole: {it}"))?;
            range.offsets.start =
                table.add_fetched(&found.records, &found.aborted).unwrap_or(range.offsets.end);
        }
        Ok(range.offsets.end)
    }

    fn check_table(&self, whose: &str, found: &Table, end: Offset) -> Result<(), String> {
        let mut wanted = Table::default();
        for (_, batch) in self.acknowledged.range(..end) {
            if batches(batch).flatten().all(|(header, _)| header.producer_id != ABORTING) {
                wanted.add(batch);
            }
        }
        ensure(*found == wanted, || format!("{whose} has another table at {end}: {found:?}, not {wanted:?}"))
    }
}
