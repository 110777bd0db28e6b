//! Log lines and events about groups.

use milena_group::{GroupChange, StatusCode, StreamsStatus};
use tracing::{debug, info, warn};

pub(super) fn report(group: &str, change: &GroupChange) {
    let group = format!("{group:.250}");
    match change {
        GroupChange::Assigned { epoch, members, changed_members, cause } => {
            debug!(
                event = "rebalance",
                group, epoch, members, changed_members, cause, "consumer group has a new assignment"
            );
        }
        GroupChange::MemberExpired { member_id, client_id, cause } => {
            let (member_id, client_id) = (format!("{member_id:.250}"), format!("{client_id:.250}"));
            warn!(
                event = "group",
                group, member_id, client_id, cause, "member removed from its consumer group"
            );
        }
        // Each new application begins so.
        GroupChange::NotReady(status) if status.code == StatusCode::MissingInternalTopics => {
            debug!(
                event = "group",
                group,
                cause = status.detail,
                "streams group waits for its internal topics"
            );
        }
        GroupChange::NotReady(StreamsStatus { detail: cause, .. }) | GroupChange::TopicsNotCreated(cause) => {
            warn!(event = "group", group, cause, "streams group is not ready");
        }
        GroupChange::ShutdownRequested(member_id) => {
            let cause = "a member has failed and asked for it";
            warn!(event = "group", group, member_id, cause, "streams application shuts down");
        }
        GroupChange::TopicCreatedAgain(topic) => {
            let cause = "a topic that they read was created again";
            info!(
                event = "group",
                group, topic, cause, "members removed, so that they fetch their offsets again"
            );
        }
        GroupChange::Forgotten(offsets) => {
            let cause = "the offsets of newer expired groups need their room";
            warn!(event = "group", group, offsets, cause, "offsets of an expired group are forgotten");
        }
        GroupChange::Converted(to) => {
            info!(
                event = "group",
                group,
                to = to.name(),
                cause = "the protocol of its members",
                "group converted"
            );
        }
    }
}
