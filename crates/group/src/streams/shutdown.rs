//! A member's request that all instances of its application shut down.
//!
//! The request ends when the members of that time are gone. In Kafka it holds until the group is empty, which never
//! happens if a supervisor starts each instance again before the last one has left.

use milena_bug_switches::{Bug, is_on};

use crate::effect::GroupChange;
use crate::epochs::group::EpochGroup;
use crate::epochs::live::LiveEpochGroup;
use crate::stored::{ShutdownRequest, StreamsApplication};
use crate::streams::messages::{StatusCode, StreamsStatus};

impl LiveEpochGroup {
    /// A client repeats its request with each heartbeat, which does not extend it to later members.
    pub(super) fn request_shutdown(&mut self, member_id: &str) {
        let request = self.state.application().shutdown.as_ref();
        if request.is_some_and(|it| it.member_ids.binary_search_by(|id| id.as_str().cmp(member_id)).is_ok()) {
            return;
        }
        let running = self.state.members().filter(|(id, _)| is_running(&self.state, id));
        let member_ids = running.map(|(id, _)| id.to_string()).collect();
        let requested_by = format!("{member_id:.250}");
        self.decisions().reports.push(GroupChange::ShutdownRequested(requested_by.clone()));
        self.change_application().shutdown = Some(ShutdownRequest { requested_by, member_ids });
    }

    pub(super) fn end_fulfilled_shutdown(&mut self) {
        let Some(request) = &self.state.application().shutdown else { return };
        let is_fulfilled = !request.member_ids.iter().any(|id| is_running(&self.state, id));
        if is_fulfilled && (self.state.is_empty() || !is_on(Bug::ShutDownUntilEmpty)) {
            self.change_application().shutdown = None;
        }
    }
}

impl StreamsApplication {
    pub(crate) fn shutdown_status(&self) -> Option<StreamsStatus> {
        let member = &self.shutdown.as_ref()?.requested_by;
        let detail = format!("Member {member} has failed and requested a shutdown of the whole application.");
        Some(StatusCode::ShutdownApplication.because(detail))
    }
}

fn is_running(group: &EpochGroup, id: &str) -> bool {
    group.member(id).is_some_and(|it| !it.ownership.is_paused)
}
