//! Describes a stopped cluster to crate `transfer`, which says what an export copies, leaves out and refuses.

use milena_admin::failure::{Failure, Outcome};
use milena_admin::some_of;
use milena_group::GroupType;
use milena_transfer::{Access, ClusterState, Kind, Part, Plan, Target, Transfer, TransferOutcome};

use crate::release::Release;
use crate::state::State;

/// The plan for the cluster as a whole. The later steps add single settings and partitions.
pub(crate) fn of(state: &State, release: Release) -> Plan {
    let (image, acls) = (&*state.image, state.image.acls());
    let shares = state.groups.generations().filter(|it| it.1 == GroupType::Share);
    let shares = Vec::from_iter(shares.map(|it| it.0));
    let mut source = ClusterState::new(Access::of(!acls.is_empty(), false), |kind| match kind {
        Kind::Topics
        | Kind::DeletedTopics
        | Kind::HiddenTopics
        | Kind::ClusterSettings
        | Kind::Users
        | Kind::Acls
        | Kind::Quotas
        | Kind::Tokens
        | Kind::GroupSettings
        | Kind::Mirrors => Part::Read(kind.count(image)),
        Kind::EarlierOffsets => Part::Read(state.groups.earlier_count()),
        Kind::Defaults => Part::Uncounted,
        Kind::Offsets => Part::Read(state.groups.all_offsets().count()),
        Kind::ShareProgress => Part::Read(if release.has_share_groups() { shares.len() } else { 0 }),
        Kind::Transactions => Part::Read(state.transactions.len()),
        Kind::Schemas if image.registry().is_formed => Part::Uncounted,
        Kind::Schemas => Part::Read(0),
    });
    source.range =
        acls.iter().find(|it| it.host.is_range()).map(|it| (it.host.to_string(), acls.matches_ranges()));
    let target = Target {
        access: None,
        may_be_open: false,
        matches_ranges: release >= Release::V4_4,
        replicas: usize::MAX,
    };
    let mut plan = milena_transfer::plan(Transfer::Export, &source, &target);
    let ignored = "Apache Kafka's authorizer knows no groups";
    if let Some(acl) = acls.iter().find(|it| it.denies_group()) {
        plan.check_groups(Transfer::Export, acl.principal.as_str(), ignored, false);
    } else if let Some(acl) = acls.iter().find(|it| it.principal.is_group()) {
        plan.leave_out(Kind::Acls, format!("the rights of groups, such as {}: {ignored}", acl.principal));
    }
    if !shares.is_empty() {
        let what = match release.has_share_groups() {
            true => {
                "acknowledgements, delivery counts and delays after the start offsets, so those records come again"
            }
            false => "share groups, which Apache Kafka has from 4.2 on",
        };
        plan.leave_out(Kind::ShareProgress, format!("{what}: {}", some_of(shares)));
    }
    for (group, group_type, ..) in state.groups.generations() {
        if group_type != GroupType::Share && !release.has_groups(group_type) {
            let what = format!(
                "the protocol of group {group}, which Apache Kafka {release} lacks; restart its members with \
                 group.protocol=classic"
            );
            plan.leave_out(Kind::Offsets, what);
        }
    }
    let mirrored = image.topics().filter(|it| image.mirrors().unpromoted(it.id).is_some());
    let mirrored = Vec::from_iter(mirrored.map(|it| &it.name));
    if !mirrored.is_empty() {
        let what = format!(
            "Apache Kafka cannot go on with mirrored topics: {}; start Milena, and use `milena mirror promote` or \
             `milena mirror failover`, or delete these topics",
            some_of(mirrored)
        );
        plan.refuse(Kind::Mirrors, what);
    }
    plan
}

/// Fails with all that `plan` refuses.
pub(crate) fn check(plan: &Plan, release: Release) -> Outcome {
    let refused = plan.phrases(TransferOutcome::Refused);
    if refused.is_empty() {
        return Ok(());
    }
    let failure = Failure::new(refused.join(". Also, "));
    let has_range = refused.iter().any(|it| it.starts_with("an ACL names the range"));
    Err(if has_range && release < Release::V4_4 {
        failure.hint("to keep ranges, give --for 4.4")
    } else {
        failure
    })
}
