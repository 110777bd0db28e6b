//! APIs for consumer groups and their committed offsets.

pub(crate) mod absent_offsets;
pub(crate) mod consumer_group_describe;
pub(crate) mod consumer_group_heartbeat;
pub(crate) mod corrections;
pub(crate) mod delete_groups;
pub(crate) mod describe_groups;
pub(crate) mod find_coordinator;
pub(crate) mod heartbeat;
pub(crate) mod join_group;
pub(crate) mod leave_group;
pub(crate) mod list_groups;
pub(crate) mod offset_changes;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod replaced_topics;
pub(crate) mod sync_group;

use milena_coordinators::groups::Coordination;
use milena_wire::Text;

use crate::api::context::Caller;

/// Counts a group for the client's user if it does not exist yet. Returns the message of a budget that refuses it: the
/// response then has POLICY_VIOLATION, and [`PAUSE_MS`](crate::quotas::users::PAUSE_MS) as its throttle time.
pub(crate) fn refused_as_new(caller: &Caller, coordination: &Coordination, group: &str) -> Option<Text> {
    let is_new = !coordination.known().contains(group);
    let excess = caller.session.user.get().filter(|_| is_new)?.create_group(group).err()?;
    Some(excess.message.into())
}
