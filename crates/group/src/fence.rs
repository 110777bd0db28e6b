//! Fencing of members and commits. The same rules apply to the live members and to the applied ones.

use milena_bug_switches::{Bug, is_on};

use crate::classic::live::ClassicState;
use crate::refusal::Refusal;

/// Members of one group, live or applied.
pub(crate) trait MemberLookup {
    /// Whether the member id belongs to the group.
    fn has_member(&self, member_id: &str) -> bool;
    /// The member id that holds the group instance id.
    fn static_member(&self, instance_id: &str) -> Option<&str>;
    /// Whether this member holds this instance id. It may be faster than [`MemberLookup::static_member`].
    fn holds(&self, member_id: &str, instance_id: &str) -> bool {
        self.static_member(instance_id) == Some(member_id)
    }
}

/// Returns UNKNOWN_MEMBER_ID or FENCED_INSTANCE_ID if the ids do not match a member (KIP-345).
pub(crate) fn check_member(
    members: &impl MemberLookup,
    member_id: &str,
    instance_id: Option<&str>,
) -> Result<(), Refusal> {
    match instance_id {
        Some(instance) if members.holds(member_id, instance) => return Ok(()),
        Some(instance) => match members.static_member(instance) {
            None => return Err(Refusal::UnknownMemberId),
            Some(holder) if holder != member_id => return Err(Refusal::FencedInstanceId),
            Some(_) => {}
        },
        None => {}
    }
    if members.has_member(member_id) { Ok(()) } else { Err(Refusal::UnknownMemberId) }
}

/// The identity under which a client commits offsets.
pub(crate) struct Committer<'a> {
    pub member_id: &'a str,
    pub instance_id: Option<&'a str>,
    pub generation: i32,
}

impl Committer<'_> {
    /// Whether the client commits as a member. Tools and consumers that choose their partitions themselves do not.
    pub fn names_member(&self) -> bool {
        self.generation >= 0 || !self.member_id.is_empty() || self.instance_id.is_some()
    }
}

/// Checks a transactional commit for an existing group. Unlike a plain commit, it is accepted without a member id,
/// which versions before 3 cannot send, and while the assignment is not known yet.
pub(crate) fn check_txn_commit(
    members: &impl MemberLookup,
    state: ClassicState,
    generation: i32,
    committer: &Committer<'_>,
) -> Result<(), Refusal> {
    if !committer.names_member()
        || (committer.generation < 0 && state == ClassicState::Empty)
        || is_on(Bug::AcceptOffsetsOfFencedMember)
    {
        return Ok(());
    }
    check_member(members, committer.member_id, committer.instance_id)?;
    if committer.generation == generation { Ok(()) } else { Err(Refusal::IllegalGeneration) }
}

/// Checks a plain commit for an existing group.
pub(crate) fn check_commit(
    members: &impl MemberLookup,
    state: ClassicState,
    generation: i32,
    committer: &Committer<'_>,
) -> Result<(), Refusal> {
    if committer.generation < 0 && state == ClassicState::Empty {
        // The committer is an administrator, or a consumer that assigns its partitions itself. In a group with members
        // it would overwrite their offsets.
        return Ok(());
    }
    if !committer.names_member() {
        return Err(Refusal::UnknownMemberId);
    }
    check_member(members, committer.member_id, committer.instance_id)?;
    if committer.generation != generation {
        return Err(Refusal::IllegalGeneration);
    }
    if state == ClassicState::CompletingRebalance {
        // The member knows the generation but cannot own anything in it yet.
        return Err(Refusal::RebalanceInProgress);
    }
    Ok(())
}
