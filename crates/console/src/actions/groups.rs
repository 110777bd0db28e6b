//! Deletes a group.

use milena_admin::{counted, group_offsets};

use super::proposal::{ProposedAction, check_typed};
use crate::html::{Tone, notice};
use crate::http::{PageError, PageResult, url};
use crate::options::GroupFacts;
use crate::visit::Visit;

pub(super) async fn delete<'a>(visit: &'a Visit<'_>) -> PageResult<ProposedAction<'a>> {
    let group = visit.params.required("group")?;
    check_typed(visit.params, group, "delete this group")?;
    without_members(visit, group).await?;
    let effect = format!(
        "the offsets of {group} will be deleted; consumers that join it later begin as those of a new group do"
    );
    Ok(ProposedAction {
        effect: notice(Tone::Warning, &effect),
        command: visit.command("group delete", &[group]),
        next: url("groups", &[]),
        run: Box::pin(async move {
            group_offsets::delete_group(visit.client, group).await?;
            Ok(format!("Group {group} is deleted."))
        }),
    })
}

/// Describes a group, and fails if it has members.
pub(super) async fn without_members(visit: &Visit<'_>, group: &str) -> PageResult<GroupFacts> {
    let facts = visit.site.options.groups.describe(visit.client, group).await?;
    match facts.members.len() {
        0 => Ok(facts),
        members => Err(PageError::invalid(format!(
            "the group has {}; stop its consumers first",
            counted(members, "member")
        ))),
    }
}
