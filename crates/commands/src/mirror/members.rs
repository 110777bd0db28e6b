//! The consumers of the topics that a failback replaces. A group with members takes no offsets from a mirror.
//!
//! A site that has just started again still lists the members from before its loss, until their sessions end. Their
//! clients send no requests.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_admin::failure::{Failure, Outcome};
use milena_admin::groups::{self, GroupDescription, GroupType};
use milena_admin::{TopicPartition, live_brokers, reports};
use milena_client::{Client, ClientOptions, Target};
use milena_reports::{ReportQuery, TrafficReport};
use milena_wire::leave_group::{LeaveGroupRequest, MemberIdentity};
use milena_wire::share_group_heartbeat::ShareGroupHeartbeatRequest;

/// Longer than the default interval of heartbeats in every protocol.
const SILENCE: Duration = Duration::from_secs(6);
/// The id under which a broker counts clients once it has too many to tell apart.
const OTHERS: &str = "(others)";
/// The member epoch with which a member leaves.
const LEAVE_EPOCH: i32 = -1;

/// Returns a problem for each group that reads a replaced partition, and the groups whose members are all dead.
pub(super) async fn examine(
    here: &Client,
    is_replaced: impl Fn(&TopicPartition) -> bool,
) -> Outcome<(Vec<String>, Vec<GroupDescription>)> {
    let (mut readers, mut problems, mut dead) = (Vec::new(), Vec::new(), Vec::new());
    for listed in groups::list(here, &[], &[]).await?.iter().filter(|it| it.state != "Empty") {
        let group = groups::describe_any(here, &listed.id).await?;
        let read = group.members.iter().flat_map(|it| &it.assignment).find(|it| is_replaced(it)).cloned();
        // A group that rebalances shows no assignment.
        if read.is_some() || (listed.state != "Stable" && !group.members.is_empty()) {
            readers.push((group, read));
        }
    }
    let active = if readers.is_empty() { BTreeSet::new() } else { active_clients(here).await? };
    for (group, read) in readers {
        if active.contains(OTHERS) || group.members.iter().any(|it| active.contains(&it.client)) {
            problems.extend(
                read.map(|it| format!("group {} still reads {it} here; stop its consumers", group.id)),
            );
        } else {
            dead.push(group);
        }
    }
    Ok((problems, dead))
}

/// Removes the members of a group. If the coordinator refuses that, they go when their sessions end.
pub(super) async fn remove(here: &Client, group: &GroupDescription) -> Outcome {
    for member in &group.members {
        let (group_id, member_id) = (group.id.as_str().into(), member.id.as_str().into());
        if group.kind == GroupType::Share {
            let request = ShareGroupHeartbeatRequest {
                group_id,
                member_id,
                member_epoch: LEAVE_EPOCH,
                ..Default::default()
            };
            here.send_to(Target::Group(&group.id), request).await?;
        } else {
            let members = vec![MemberIdentity { member_id, ..Default::default() }];
            here.send_to(
                Target::Group(&group.id),
                LeaveGroupRequest { group_id, members, ..Default::default() },
            )
            .await?;
        }
    }
    Ok(())
}

/// The ids of the clients that send a request in the next seconds.
async fn active_clients(here: &Client) -> Outcome<BTreeSet<String>> {
    // Under the usual id, these questions would pass for the requests of a `milena consume`.
    let options = ClientOptions { client_id: "milena-failback".to_owned(), ..here.options().clone() };
    let addresses = Vec::from_iter(here.metadata().brokers.values().map(|it| match it.host.contains(':') {
        true => format!("[{}]:{}", it.host, it.port),
        false => format!("{}:{}", it.host, it.port),
    }));
    let client = Client::connect(&addresses, options).await?;
    let before = requests(&client).await?;
    tokio::time::sleep(SILENCE).await;
    let grown = requests(&client).await?.into_iter().filter(|(id, count)| before.get(id) != Some(count));
    Ok(grown.map(|(id, _)| id).collect())
}

/// The numbers of requests by client id.
async fn requests(client: &Client) -> Outcome<BTreeMap<String, u64>> {
    let mut counts = BTreeMap::new();
    for (broker, report) in
        reports::ask::<TrafficReport>(client, &live_brokers(client), &ReportQuery::Traffic).await
    {
        let report = report
            .map_err(|why| Failure::new(format!("broker {broker} does not name its clients: {why}")))?;
        report.clients.into_iter().for_each(|([id, ..], it)| *counts.entry(id).or_default() += it.count);
    }
    Ok(counts)
}
