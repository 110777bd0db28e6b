//! Replaces damaged segments. Where that is impossible, the log is copied anew once another replica has proved sound.

use std::ops::Range;
use std::sync::Arc;

use milena_log::recovery::{Others, Step};
use milena_log::{CleaningError, SegmentCheck};
use milena_metadata::BrokerId;
use milena_records::{BatchHeader, Offset};
use milena_replica::step_while_open;
use tracing::{error, warn};

use super::Scrubber;
use crate::replica::Replica;
use crate::replication::PartitionKey;

/// Most replacements of a segment in one attempt. Each is verified, and a bad disk may damage all.
const ROUNDS: usize = 5;
/// The words of [`milena_log::Error::Damaged`]. Other brokers send their errors only as text.
const DAMAGED: &str = " is damaged at position ";

impl Scrubber {
    /// Verifies the suspected segments of a replica, and repairs what it can.
    pub(super) fn repair(&self, replica: &Replica) {
        if !replica.is_damaged() {
            return;
        }
        let _rewriting = replica.rewriting.lock().unwrap();
        let may_fetch = self.step(replica, Others::NotAsked) == Step::Fetch;
        let mut unrepaired = Vec::new();
        for offset in replica.suspects() {
            match self.repair_segment(replica, offset, may_fetch) {
                Ok(None) => {
                    replica.clear_suspect(offset);
                    self.state().damage.remove(&(PartitionKey::of(replica), offset));
                }
                Ok(Some(offsets)) => unrepaired.push(offsets),
                Err(CleaningError::GivenUp) => {}
                Err(CleaningError::Fault(error)) => {
                    warn!(topic = %replica.topic, partition = replica.index, %error, "repair failed; trying again");
                    replica.note_damage(&error);
                }
            }
        }
        let has_source = !unrepaired.is_empty() && may_fetch && self.has_sound_source(replica);
        let step = self.step(replica, if has_source { Others::Have } else { Others::Lack });
        replica.set_needs_copy(matches!(step, Step::HandOver | Step::SetAside));
        self.advise(replica, if has_source { &[] } else { &unrepaired });
    }

    fn step(&self, replica: &Replica, others: Others) -> Step {
        let image = self.partitions.view().image();
        image.stored_partition(replica.topic_id, replica.index).map_or(Step::ServeAround, |partition| {
            step_while_open(self.settings.broker().log_damage(), self.broker, partition, others)
        })
    }

    /// Names the command that gives up the beginning of a log, as far as that is among the `unrepaired` offsets and every
    /// other replica lacks it too. The broker does not run it: a backup may have those records.
    fn advise(&self, replica: &Replica, unrepaired: &[Range<Offset>]) {
        let (key, start) = (PartitionKey::of(replica), replica.log_start());
        let end = unrepaired.iter().fold(start, |end, it| if it.contains(&end) { it.end } else { end });
        if end == start || !replica.config().deletes() {
            self.state().advice.remove(&key);
            return;
        }
        let (topic, partition) = (&replica.topic, replica.index);
        let advice = match self.lost_everywhere(replica, start..end) {
            Ok(end) => {
                let json = format!(
                    r#"{{"version":1,"partitions":[{{"topic":"{topic}","partition":{partition},"offset":{end}}}]}}"#
                );
                format!(
                    "no replica can read the records before offset {end}; to go on without them: echo '{json}' >cut.json \
                     && milena kafka-delete-records --offset-json-file cut.json --bootstrap-server HOST:PORT"
                )
            }
            Err(why) => format!("do not delete the records from offset {start} on: {why}"),
        };
        if self.state().advice.insert(key, advice.clone()).as_ref() != Some(&advice) {
            error!(%topic, partition, "{advice}");
        }
    }

    /// The end of the first of the `lost` offsets that no other replica can read, or why none is known to be so.
    fn lost_everywhere(&self, replica: &Replica, lost: Range<Offset>) -> Result<Offset, String> {
        let image = Arc::clone(&self.partitions.view().image());
        let partition =
            image.stored_partition(replica.topic_id, replica.index).ok_or("the partition is unknown")?;
        partition.replicas.iter().filter(|id| **id != self.broker).try_fold(lost.end, |end, &id| {
            let read = |at| self.read(id, replica, at, None).map(|it| it.records.is_empty());
            let mut from = lost.start;
            while from < end {
                from = match image.is_active(id).then(|| read(from)) {
                    Some(Ok(false)) if from > lost.start => break,
                    Some(Ok(false)) => {
                        return Err(format!("broker {id} has some, which milena.log.damage=refetch fetches"));
                    }
                    // Its log ends there.
                    Some(Ok(true)) => end,
                    // The answer names the file and the position, so it changes where that flaw ends.
                    Some(Err(flaw)) if flaw.contains(DAMAGED) => {
                        end_of_run(from..end, |at| read(at).is_err_and(|it| it == flaw))
                    }
                    _ => return Err(format!("broker {id} may have them, and must run with its log open")),
                };
            }
            Ok(from)
        })
    }

    /// Returns the offsets that stay damaged in the segment of `offset`, unless it is sound now.
    fn repair_segment(
        &self,
        replica: &Replica,
        offset: Offset,
        may_fetch: bool,
    ) -> Result<Option<Range<Offset>>, CleaningError> {
        let mut pace = |_| !self.shutdown.is_cancelled();
        let mut sources = if may_fetch { self.other_replicas(replica, false) } else { Vec::new() };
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
            let Some(check) = replica.check_segment(offset)? else { return Ok(None) };
            let Some(finding) = check.verify(&mut pace)? else {
                if let Some(finding) = replaced {
                    self.repaired(replica, finding);
                    // What has damaged one copy may have damaged the others.
                    for id in sources {
                        self.is_sound_on(id, replica, check.offsets());
                    }
                }
                return Ok(None);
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
            let Some(check) = replica.begin_repair(offset)? else { return Ok(None) };
            let Some(new) = check.rebuild(&finding, &mut fetch, &mut pace)? else {
                return Ok(Some(finding.offsets));
            };
            if !replica.swap_cleaned(new)? {
                return Err(CleaningError::GivenUp);
            }
            replaced = Some(text);
        }
        Ok(Some(offset..offset))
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

/// The end of the run that begins with the first of `offsets`, found by bisection.
fn end_of_run(offsets: Range<Offset>, is_in_run: impl Fn(Offset) -> bool) -> Offset {
    let (mut last, mut end) = (offsets.start, offsets.end);
    while last + 1 < end {
        let middle = Offset(last.0.midpoint(end.0));
        if is_in_run(middle) { last = middle } else { end = middle }
    }
    end
}
