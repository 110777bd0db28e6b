//! Mends a log whose end differs from its entry in `log-ends`.

use bytes::Bytes;
use milena_partition::EpochEnd;
use milena_records::{BatchHeader, LeaderEpoch, StoredBatch};

use crate::error::Error;
use crate::log::Log;
use crate::scrub::OtherReplicas;

impl Log {
    /// Takes the batches that are missing before the noted end from `others`, as far as they have them. Returns whether
    /// there were any: the owner then opens the log again, for its producers.
    pub fn restore_end(&mut self, others: &OtherReplicas<'_>, now_ms: i64) -> Result<bool, Error> {
        let before = self.log_end;
        let Some(noted) = self.noted_end()?.filter(|it| it.end_offset > before) else { return Ok(false) };
        let has_last = |other: &Bytes| {
            BatchHeader::parse(other).is_ok_and(|it| {
                (it.partition_leader_epoch, it.next_offset()) == (noted.epoch, noted.end_offset)
            })
        };
        let have_last = Vec::from_iter(others(noted.end_offset + -1).iter().map(has_last));
        while self.log_end < noted.end_offset {
            let answers = others(self.log_end);
            let is_equal = |nth: usize| answers.len() == have_last.len() && have_last[nth];
            let found =
                answers.iter().enumerate().find_map(|(nth, it)| self.missing_in(it, noted, is_equal(nth)));
            let Some(batches) = found else { break };
            self.append(&batches, now_ms)?;
            self.flush()?;
        }
        Ok(self.log_end > before)
    }

    /// The batches of another replica that this log had. Two logs are equal up to a batch of the same epoch.
    fn missing_in(&self, other: &Bytes, noted: EpochEnd, is_equal: bool) -> Option<Vec<StoredBatch>> {
        let (mut next, mut batches) = (self.log_end, Vec::new());
        for (header, batch) in milena_records::batches(other).map_while(Result::ok) {
            if header.base_offset != next || next >= noted.end_offset || header.verify_crc(&batch).is_err() {
                break;
            }
            next = header.next_offset();
            batches.push(StoredBatch::received(&batch));
        }
        let last =
            batches.iter().rposition(|it| is_equal || it.header().partition_leader_epoch == noted.epoch)?;
        batches.truncate(last + 1);
        Some(batches)
    }

    /// Takes back a rise of the epoch that only a damaged header has shown. It would win an election.
    pub(crate) fn correct_last_epoch(&mut self) -> Result<(), Error> {
        let noted =
            self.noted_end()?.filter(|it| it.end_offset == self.log_end && it.epoch != LeaderEpoch::NONE);
        if let Some((noted, last)) = noted.zip(self.epochs.entries().last().copied())
            && last.epoch > noted.epoch
            && last.start_offset < self.log_end
        {
            self.epochs_changed |= self.epochs.truncate_from_end(last.start_offset);
            self.epochs.assign(noted.epoch, last.start_offset);
            self.suspect_from(last.start_offset);
        }
        Ok(())
    }
}
