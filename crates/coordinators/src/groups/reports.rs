//! Log lines and events about consumer groups.

use milena_group::GroupChange;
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
