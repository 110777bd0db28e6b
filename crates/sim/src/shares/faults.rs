//! Faults of the share group.

use milena_group::{ChangeShareOffsets, Event, RequestId};

use super::{GROUP, SharesWorld, TOPIC};
use crate::frame::Framed;

const MOST_CLIENTS: usize = 5;
const MOST_PARTITIONS: usize = 4;

impl SharesWorld {
    pub(super) fn inject_fault(&mut self) {
        let client = (!self.clients.is_empty()).then(|| self.random.below(self.clients.len()));
        let partition = self.random.below(self.logs.len());
        match (self.random.below(1_000), client) {
            (0..25, _) if self.clients.len() < MOST_CLIENTS && self.happens("a client starts") => {
                self.start_client()
            }
            (25..33, Some(at)) if self.happens("a client leaves") => self.end_client(at, true),
            (33..36, Some(at)) if self.happens("a client's machine is lost") => self.end_client(at, false),
            (36..44, Some(at)) if self.happens("a client hangs") => {
                self.clients[at].hangs_until = self.now.monotonic_ms + self.random.range(0, 10_000)
            }
            (44..47, _) if self.logs.len() < MOST_PARTITIONS && self.happens("the topic grows") => {
                self.grow()
            }
            (47..55, _) if self.happens("a leader is cut off") => self.elect(partition, true),
            (55..63, _) if self.happens("a leader is killed") => self.kill_leader(partition, true),
            (63..65, _) if self.happens("an election is unclean") => self.kill_leader(partition, false),
            (65..69, _) if self.happens("another broker coordinates") => self.fail_over(),
            (69..99, _) if !self.frame.proposed.is_empty() && self.happens("proposals time out") => {
                self.time_out()
            }
            (99, _) if self.happens("an operator stops the clients and moves the start") => {
                self.reset(partition)
            }
            _ => {}
        }
    }

    fn happens(&mut self, what: &str) -> bool {
        self.outcome.incidents.happens(|| format!("{:>8.3} s {what}", self.now.monotonic_ms as f64 / 1e3))
    }

    fn grow(&mut self) {
        let is_added = self.frame.groups.share_start(GROUP, TOPIC.1, self.logs.len() as i32).is_some();
        self.add_partition(is_added);
    }

    fn kill_leader(&mut self, partition: usize, is_clean: bool) {
        self.tenures.iter_mut().filter(|it| it.partition == partition).for_each(|it| it.has_ended = true);
        self.elect(partition, is_clean);
    }

    /// The group refuses while it still has a member.
    fn reset(&mut self, partition: usize) {
        while !self.clients.is_empty() {
            self.end_client(0, true);
        }
        while !self.frame.proposed.is_empty() {
            self.commit_next();
        }
        let altered = vec![(TOPIC.1, partition as i32, 0)];
        let change =
            ChangeShareOffsets { group: GROUP.to_owned(), creates_group: true, altered, deleted: Vec::new() };
        let request = RequestId(self.number());
        self.step(Event::ChangeShareOffsets(request, change));
    }

    pub(super) fn fail_over(&mut self) {
        self.replace_coordinator();
        self.check_store();
        self.pass_catalog();
    }
}
