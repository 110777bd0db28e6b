//! The promises of a streams group.

use std::collections::BTreeSet;

use milena_group::{FixedCatalog, GroupState, Refusal};

use super::thread::{Answer, StreamThread};
use super::{GROUP, INPUTS, StreamsWorld};

impl StreamsWorld {
    /// Only a thread that was removed and has not noticed may still have a task of another one.
    pub(super) fn check_open_tasks(&self) {
        let (mut active, mut in_processes) = (BTreeSet::new(), BTreeSet::new());
        for it in self.threads.iter().filter(|it| !it.is_removed) {
            assert!(
                it.active.iter().all(|task| active.insert(task)),
                "a task is active twice: {}",
                it.member_id
            );
            let mut open = it.active.iter().chain(&it.standby);
            assert!(
                open.all(|task| in_processes.insert((it.process, task))),
                "a process has a task twice: {}",
                it.member_id
            );
        }
    }

    pub(super) fn check_answer(&self, thread: &StreamThread, answer: &Answer) {
        let id = &thread.member_id;
        match answer.as_ref().map_err(|it| it.refusal) {
            Ok(update) => {
                let logged = self.described.as_ref().map_or(0, |it| it.assignment_epoch);
                assert!(
                    update.member_epoch <= logged,
                    "a member is sent an epoch that is not in the log: {id}"
                );
            }
            // The predecessor of a static member may have crashed.
            Err(Refusal::CoordinatorNotAvailable | Refusal::Busy | Refusal::UnreleasedInstanceId) => {}
            Err(Refusal::UnknownMemberId) if thread.hangs_until > 0 => {}
            Err(refusal) => panic!("a member that keeps the rules is refused: {id} with {refusal:?}"),
        }
    }

    pub(super) fn check_expiry(&self, id: &str, cause: &str) {
        let is_healthy = self.threads.iter().any(|it| it.member_id == id && it.hangs_until == 0);
        assert!(!is_healthy, "a member that keeps the rules is removed: {id}, {cause}");
    }

    pub(super) fn check_entry(&mut self) {
        let before = std::mem::replace(
            &mut self.described,
            self.frame.coordinator.describe_streams(&self.frame.groups, GROUP),
        );
        let (Some(before), Some(after)) = (before, &self.described) else { return };
        assert!(
            before.group_epoch <= after.group_epoch && before.assignment_epoch <= after.assignment_epoch,
            "an epoch of the group falls"
        );
        for thread in &mut self.threads {
            let [was_member, is_member] =
                [&before, after].map(|it| it.members.iter().any(|it| it.member_id == thread.member_id));
            thread.is_removed |= was_member && !is_member;
        }
        for (_, topic, _, partition, committed) in self.frame.groups.all_offsets() {
            let Some(id) = self.committers.remove(&committed.offset) else { continue };
            let subtopology = INPUTS[usize::from(topic.0[0])].0;
            let others = after.members.iter().filter(|it| it.member_id != id);
            let is_foreign =
                others.filter_map(|it| it.assigned.active.get(subtopology)).any(|it| it.contains(&partition));
            assert!(!is_foreign, "a commit for the task of another member takes effect: {id}");
        }
    }

    pub(super) fn check_rest(&mut self) {
        let group = self.described.as_ref().expect("the group exists");
        assert!(group.status_details.is_empty(), "the application does not run again");
        assert!(
            group.state == GroupState::Stable && group.members.len() == self.threads.len(),
            "the group does not come to rest"
        );
        self.threads.iter_mut().for_each(|it| it.is_removed = false);
        self.check_distribution();
        self.check_endpoints();
        let entries = self.frame.index;
        self.pass(6_000);
        assert!(self.frame.index == entries, "a quiet group writes");
        // Older than what the group has stored. A state that the former coordinator has skipped would rightly count.
        self.older_catalog = FixedCatalog { timings: self.catalog.timings, ..FixedCatalog::default() };
        self.fail_over();
        self.pass(6_000);
        assert!(self.frame.index == entries, "a failover changes the group");
        self.commits = self
            .threads
            .iter()
            .flat_map(|it| it.active.iter().map(|task| (0, it.commit(*task, 0))))
            .collect();
        let wanted = self.outcome.committed + self.commits.len();
        self.pass(5_000);
        assert!(self.outcome.committed == wanted, "the owner of a task cannot commit");
    }

    fn check_distribution(&self) {
        let (threads, partitions) = (|| self.threads.iter(), self.partitions() as usize);
        let (tasks, processes) =
            (INPUTS.len() * partitions, BTreeSet::from_iter(threads().map(|it| it.process)).len());
        assert!(threads().flat_map(|it| &it.active).count() == tasks, "a task is not active");
        let standbys = partitions * (processes - 1).min(self.catalog.streams.standby_replicas as usize);
        assert!(threads().flat_map(|it| &it.standby).count() == standbys, "the number of standbys is wrong");
        let fair = tasks / threads().len()..=tasks.div_ceil(threads().len());
        assert!(threads().all(|it| fair.contains(&it.active.len())), "the threads' loads differ");
        let busy = BTreeSet::from_iter(threads().filter(|it| !it.active.is_empty()).map(|it| it.process));
        assert!(busy.len() == processes.min(tasks), "a process is idle while another has several tasks");
    }

    fn check_endpoints(&self) {
        let mut actual = BTreeSet::new();
        for it in &self.threads {
            for (role, tasks) in [&it.active, &it.standby].into_iter().enumerate() {
                actual.extend(tasks.iter().map(|(at, index)| (it.process, role, INPUTS[*at].1, *index)));
            }
        }
        for thread in &self.threads {
            let mut known = BTreeSet::new();
            for it in &thread.endpoints {
                for (role, topics) in [&it.active, &it.standby].into_iter().enumerate() {
                    for (topic, partitions) in topics {
                        known.extend(
                            partitions.iter().map(|index| (it.endpoint.port, role, topic.as_str(), *index)),
                        );
                    }
                }
            }
            assert!(known == actual, "a query would go to the wrong instance: {}", thread.member_id);
        }
    }
}
