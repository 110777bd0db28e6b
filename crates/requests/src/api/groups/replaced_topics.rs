//! Refuses commits that may be positions in a topic which a restored one has replaced.

use milena_coordinators::groups::Coordination;
use milena_group::{
    CommitInTransaction, CommitOffsets, CommitSource, Leave, LeavingMember, OffsetToCommit, Refusal,
};
use milena_server_common::view::View;
use milena_wire::Uuid;
use tracing::warn;

use crate::api::context::Caller;

/// It does not wait, as the next commit of the connection would overtake this one.
pub(super) fn check_commit(
    caller: &Caller,
    (coordination, view): (&Coordination, &View),
    commit: &mut CommitOffsets,
) -> Result<(), Refusal> {
    let latest_loss = coordination.known().latest_loss(&commit.group);
    let source =
        caller.session.commits.source(&commit.group, latest_loss, (&commit.member_id, commit.generation));
    check(caller, (coordination, view), (&commit.group, &mut commit.offsets), Some(source), |it| {
        caller.session.commits.has_fetched(it)
    })
}

/// The consumer fetches its offsets on another connection. A member that has done so is fenced by its generation.
/// Before that it can have a new one, as Java joins again in the background.
pub(crate) fn check_transaction(
    caller: &Caller,
    (coordination, view): (&Coordination, &View),
    commit: &mut CommitInTransaction,
) -> Result<(), Refusal> {
    let latest_loss = coordination.known().latest_loss(&commit.group);
    let mut source =
        caller.session.commits.source(&commit.group, latest_loss, (&commit.member_id, commit.generation));
    let was_fetched = |it| coordination.was_fetched(&commit.group, it);
    let unfetched_restore = |it: &OffsetToCommit| {
        let restore = coordination.known().restore_of(&commit.group, it.topic_id, it.partition);
        restore.filter(|restore| !was_fetched((*restore, it.partition)))
    };
    let unfetched = commit.offsets.iter().filter(|_| latest_loss > 0).filter_map(unfetched_restore).max();
    // Without any fetch the position is from before, however new the producer's connection is.
    if unfetched.is_some_and(|it| coordination.knows_fetches_since(it)) {
        source.since = 0;
    }
    let source = Some(source).filter(|it| !it.is_member || unfetched.is_some());
    check(caller, (coordination, view), (&commit.group, &mut commit.offsets), source, was_fetched)
}

/// Removes a member whose commit was refused. It joins under a new id, and the group would wait for the old one.
pub(super) async fn remove_member(
    caller: &Caller,
    (coordination, view): (&Coordination, &View),
    commit: CommitOffsets,
) {
    let latest_loss = coordination.known().latest_loss(&commit.group);
    // Until then it may be a member from before the restore.
    let is_handled = view.image().replacements().next().is_none();
    let members = vec![LeavingMember { member_id: commit.member_id, instance_id: None }];
    let left = coordination.leave(Leave { group: commit.group, members }).await;
    if is_handled && left.is_ok_and(|each| each.iter().all(|it| it.outcome.is_ok())) {
        caller.session.commits.note_further_removal(latest_loss);
    }
}

/// The error must not be retriable, because some clients repeat a commit under the identity that they have by then.
fn check(
    caller: &Caller,
    (coordination, view): (&Coordination, &View),
    (group, offsets): (&str, &mut [OffsetToCommit]),
    source: Option<CommitSource>,
    has_fetched: impl Fn((u64, i32)) -> bool,
) -> Result<(), Refusal> {
    let image = view.image();
    let is_replacing = |it: &OffsetToCommit| image.is_replacing(Uuid(it.topic_id.0));
    if image.replacements().next().is_some() && offsets.iter().any(is_replacing) {
        return Err(Refusal::UnknownMemberId);
    }
    let checked =
        source.map_or(Ok(()), |it| coordination.known().check_replaced(group, offsets, it, has_fetched));
    let Err(OffsetToCommit { topic, partition, offset, .. }) = checked else { return Ok(()) };
    if source.is_some_and(|it| !it.is_member) && caller.session.commits.note_refusal() {
        let (group, client) = (format!("{group:.250}"), caller.session.peer);
        let cause = "the offset may be of the topic that a restore has replaced; restart a consumer that does not join again";
        warn!(event = "group", group, topic, partition, offset, %client, cause, "commit refused");
    }
    Err(Refusal::UnknownMemberId)
}
