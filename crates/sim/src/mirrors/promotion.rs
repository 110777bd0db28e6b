//! A planned promotion. The product decides, while the last producers at the source have not quite stopped.

use milena_metadata::decide::mirrors::promotion::{Terms, abandon, begin, finish};
use milena_mirror::{CopyState, Next, Promotion, Report, Task};
use milena_records::Offset;

use super::{TOPIC, TOPIC_NAME, WHOLE, World};

/// Each step of the world takes a millisecond.
const TIMEOUT_MS: i64 = 600;

impl World {
    /// Returns the offset up to which the copy must have the source's records, unless the promotion was given up.
    pub(super) fn promote(&mut self) -> Result<Option<Offset>, String> {
        let terms =
            Terms { quiet_ms: [0, 10][self.random.below(2)], timeout_ms: TIMEOUT_MS, accepts_loss: true };
        let Ok(begun) = begin(&self.image, WHOLE, terms, 0) else { return Ok(None) };
        self.accepted_to = self.image.mirrors().partition(TOPIC, 0).lost.last().map_or(0, |it| it.end);
        self.commit(begun);
        let (mut promotion, mut next, mut promised, mut now_ms) = (Promotion::default(), Next::Wait, None, 0);
        loop {
            for _ in 0..self.random.below(6) {
                now_ms += 1;
                self.straggle();
                self.step()?;
            }
            // The next coordinator knows only the metadata.
            if self.random.per_mille(10) {
                (promotion, next) = (Promotion::default(), Next::Wait);
            }
            next = match next {
                Next::Wait => promotion.attempt(terms.quiet_ms, now_ms > TIMEOUT_MS, now_ms),
                Next::Do(task) => {
                    // The offsets of groups that are read now may name any record so far.
                    promised = if task == Task::CopyLastState { Some(self.source.end()) } else { promised };
                    let report = self.carry_out(task, &promotion);
                    promotion.advance(report, now_ms)
                }
                next => next,
            };
            match next {
                Next::Promoted => return Ok(promised),
                Next::GiveUp(why) => {
                    self.commit(abandon(&self.image, WHOLE.mirror, &why, 0).expect("the mirror exists"));
                    return Ok(None);
                }
                _ => {}
            }
        }
    }

    fn straggle(&mut self) {
        match self.random.below(200) {
            0..6 => self.source.produce(&mut self.random),
            6..10 => self.source.end_transaction(self.random.per_mille(500)),
            10 => self.source.elect(1, 0),
            _ => {}
        }
    }

    fn carry_out(&mut self, task: Task, promotion: &Promotion) -> Report {
        let place = (TOPIC_NAME.to_owned(), 0);
        match task {
            _ if self.random.per_mille(20) => Report::Failed("the source does not answer".to_owned()),
            Task::Survey | Task::ReadEnds | Task::ConfirmEnds => {
                Report::Ends([(place, self.source.end().0)].into())
            }
            Task::ReadStableEnds => Report::Ends([(place, self.source.last_stable_offset().0)].into()),
            Task::CheckGroups | Task::CopyLastState | Task::StoreOffsets => Report::Done,
            Task::ReadCopies => {
                let leader = &self.nodes[self.leader()].replica;
                let copy = CopyState {
                    high_watermark: leader.high_watermark().0,
                    last_stable_offset: leader.last_stable_offset().0,
                    keeps_deleted: leader.log_start() < self.source.log_start,
                };
                let is_current = leader.leader_epoch() == self.partition().leader_epoch;
                Report::Copies(is_current.then_some((place, copy)).into_iter().collect())
            }
            Task::Finish => {
                let ends = [((TOPIC, 0), promotion.ends()[&place])].into();
                let finished = finish(&self.image, WHOLE.mirror, &ends, "", 0).expect("the mirror exists");
                let report = if finished.answer.is_empty() { Report::Outdated } else { Report::Done };
                self.commit(finished);
                report
            }
        }
    }
}
