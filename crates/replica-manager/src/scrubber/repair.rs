//! Replaces damaged segments. Where that is impossible, the log is copied anew once another replica has proved sound.

use std::ops::Range;

use milena_log::{CleaningError, SegmentCheck};
use milena_metadata::BrokerId;
use milena_records::{BatchHeader, Offset};
use tracing::{error, warn};

use super::Scrubber;
use crate::replica::Replica;
use crate::replication::PartitionKey;

/// Most replacements of a segment in one attempt. Each is verified, and a bad disk may damage all.
const ROUNDS: usize = 5;

impl Scrubber {
    /// Verifies the suspected segments of a replica, and repairs what it can.
    pub(super) fn repair(&self, replica: &Replica) {
        if !replica.is_damaged() {
            return;
        }
        let _rewriting = replica.rewriting.lock().unwrap();
        let mut is_beyond_repair = false;
        for offset in replica.suspects() {
            match self.repair_segment(replica, offset) {
                Ok(true) => {
                    replica.clear_suspect(offset);
                    self.state().damage.remove(&(PartitionKey::of(replica), offset));
                }
                Ok(false) => is_beyond_repair = true,
                Err(CleaningError::GivenUp) => {}
                Err(CleaningError::Fault(error)) => {
                    warn!(topic = %replica.topic, partition = replica.index, %error, "repair failed; trying again");
                    replica.note_damage(&error);
                }
            }
        }
        replica.set_needs_copy(
            is_beyond_repair && self.may_fetch() && (!self.has_level() || self.has_sound_source(replica)),
        );
    }

    fn may_fetch(&self) -> bool {
        self.settings.broker().log_damage() == "refetch"
    }

    /// Returns whether the segment of `offset` is sound now.
    fn repair_segment(&self, replica: &Replica, offset: Offset) -> Result<bool, CleaningError> {
        let mut pace = |_| !self.shutdown.is_cancelled();
        let mut sources = if self.may_fetch() && self.has_level() {
            self.other_replicas(replica, false)
        } else {
            Vec::new()
        };
        if let Some(lost) = replica.check_segment(offset)?.filter(SegmentCheck::is_lost) {
            sources = Vec::from_iter(self.source_of_lost(replica, &sources, lost.offsets()));
        }
        let mut fetch = |at| {
            let read = |(nth, id): (usize, &_)| {
                Some((nth, self.read(*id, replica, at, None).ok()?.records)).filter(|(_, it)| !it.is_empty())
            };
            let (nth, records) = sources.iter().enumerate().find_map(read)?;
            sources.swap(0, nth);
            Some(records)
        };
        let mut replaced = None;
        for _ in 0..ROUNDS {
            let Some(check) = replica.check_segment(offset)? else { return Ok(true) };
            let Some(finding) = check.verify(&mut pace)? else {
                if let Some(finding) = replaced {
                    self.repaired(replica, finding);
                    // What has damaged one copy may have damaged the others.
                    for id in sources {
                        self.is_sound_on(id, replica, check.offsets());
                    }
                }
                return Ok(true);
            };
            if !replica.has_segment(&check) {
                return Err(CleaningError::GivenUp);
            }
            let text = finding.to_string();
            if self.state().damage.insert((PartitionKey::of(replica), offset), text.clone()).as_ref()
                != Some(&text)
            {
                error!(topic = %replica.topic, partition = replica.index, cause = text, event = "disk", "a segment is damaged");
            }
            let Some(check) = replica.begin_repair(offset)? else { return Ok(true) };
            let Some(new) = check.rebuild(&finding, &mut fetch, &mut pace)? else { return Ok(false) };
            if !replica.swap_cleaned(new)? {
                return Err(CleaningError::GivenUp);
            }
            replaced = Some(text);
        }
        Ok(false)
    }

    /// The one replica from which a lost segment is taken. A mix of two compactions can bring deleted keys back, so a
    /// compacted log only has a gap confirmed. Otherwise it is copied anew.
    fn source_of_lost(
        &self,
        replica: &Replica,
        others: &[BrokerId],
        lost: Range<Offset>,
    ) -> Option<BrokerId> {
        let (first, source) = others
            .iter()
            .filter(|id| self.is_sound_on(**id, replica, lost.clone()))
            .filter_map(|id| {
                let records = self.read(*id, replica, lost.start, None).ok()?.records;
                Some((BatchHeader::parse(&records).ok()?.base_offset, *id))
            })
            .min()?;
        let is_mixed = replica.config().compacts() && first < lost.end;
        (!is_mixed).then_some(source)
    }

    fn repaired(&self, replica: &Replica, finding: String) {
        warn!(topic = %replica.topic, partition = replica.index, cause = finding, event = "disk", "a damaged segment was repaired; check the disk");
        let mut state = self.state();
        state.repaired += 1;
        if state.latest.began_ms > 0 && !state.latest.is_done {
            state.latest.repaired.push(finding);
        }
    }
}
