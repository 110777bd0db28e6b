//! The clients of a namesake: has its groups go on at their offsets in the restored topic, and names the clients that must
//! restart.

use std::collections::{BTreeMap, BTreeSet};

use milena_admin::failure::Outcome;
use milena_admin::groups::{self, GroupType, Member};
use milena_admin::{TopicPartition, check, group_offsets};
use milena_client::{Client, Error, Target};
use milena_reports::merge::{CLIENT_ID, ClientRole, MergeRequest, NamesakeClient};
use milena_reports::words::listed;
use milena_tool_common::output::{complain, printable};
use milena_wire::ErrorCode;
use milena_wire::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milena_wire::leave_group::{LeaveGroupRequest, MemberIdentity};
use milena_wire::streams_group_heartbeat::StreamsGroupHeartbeatRequest;

use super::Pair;
use crate::copy::log::Log;

/// The member epoch with which a member leaves (KIP-848).
const LEAVE_EPOCH: i32 = -1;
/// A member that joins first makes a commit fail.
const COMMIT_ATTEMPTS: usize = 5;
/// How the ids of clients begin that notice another topic by themselves.
const OWN_CLIENTS: [&str; 3] = [CLIENT_ID, "milena-mirror", "milena-console"];
const JAVA: &str = "apache-kafka-java";
const FRANZ_GO: &str = "kgo";

#[derive(Default)]
pub(super) struct Clients {
    connected: BTreeSet<NamesakeClient>,
    /// The groups that read the topic, and whether they have committed in it.
    groups: BTreeMap<String, bool>,
    /// Their members, by client id and host.
    members: BTreeSet<(String, String)>,
}

impl Clients {
    /// Adds the present clients to those that were seen before.
    pub async fn look(&mut self, pair: &Pair) -> Outcome {
        let connected = pair.ask_all::<Vec<NamesakeClient>>(MergeRequest::Clients).await?;
        self.connected.extend(
            connected
                .into_iter()
                .flatten()
                .filter(|it| !OWN_CLIENTS.iter().any(|own| it.id.starts_with(own))),
        );
        self.find_groups(pair).await
    }

    pub async fn find_groups(&mut self, Pair { client, name, .. }: &Pair) -> Outcome {
        for group in groups::list(client, &[], &[]).await?.into_iter().filter(|it| !it.is_share()) {
            let members = match groups::find(client, &group.id).await {
                // Its consumers are then named for a restart.
                Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => continue,
                found => found?.map(|it| it.members).unwrap_or_default(),
            };
            let commits =
                group_offsets::committed(client, &group.id).await?.keys().any(|it| it.topic == *name);
            if commits || members.iter().flat_map(|it| &it.assignment).any(|it| it.topic == *name) {
                self.members.extend(
                    members.into_iter().map(|it| (it.client, it.host.trim_start_matches('/').to_owned())),
                );
                self.groups.insert(group.id, commits);
            }
        }
        Ok(())
    }

    /// Removes the members from their groups. They can then not commit the namesake's positions in the restored topic, and
    /// join again by themselves.
    pub async fn evict(&self, client: &Client) -> Outcome {
        for group in self.groups.keys() {
            evict(client, group).await?;
        }
        Ok(())
    }

    /// Evicts for the last time. A group without an offset in a partition gets its start, or it might skip to the end.
    pub async fn hand_over(&self, restored: &Log) -> Outcome {
        let (client, name) = (&restored.client, &restored.name);
        self.evict(client).await?;
        for group in self.groups.iter().filter_map(|(group, commits)| commits.then_some(group)) {
            let (known, mut starts) = (group_offsets::committed(client, group).await?, BTreeMap::new());
            for at in (0..restored.partitions)
                .map(|it| TopicPartition::new(name, it))
                .filter(|it| !known.contains_key(it))
            {
                starts.insert(at.clone(), restored.bounds(at.partition).await?.start);
            }
            for attempt in 1.. {
                match group_offsets::commit(client, group, &starts).await {
                    Ok(()) => break,
                    Err(error) if attempt == COMMIT_ATTEMPTS => return Err(error.into()),
                    Err(_) => evict(client, group).await?,
                }
            }
            if let Some(partitions) = listed(starts.keys()) {
                complain!(
                    "note: group {group:?} had no offset in {partitions}, and begins at the start there"
                );
            }
        }
        for group in self.groups.keys() {
            complain!(
                "note: group {group:?} goes on at its offsets from before the deletion, so it may read records again"
            );
        }
        Ok(())
    }

    /// `is_aligned`: all producers are known to count the partitions of the restored topic.
    pub fn tell_restarts(&self, is_aligned: bool) {
        let mut lines = BTreeSet::new();
        for NamesakeClient { id, host, software, role } in &self.connected {
            let why = match role {
                _ if software == FRANZ_GO => "it keeps the id of the other topic",
                ClientRole::Consumer if self.members.contains(&(id.clone(), host.clone())) => continue,
                ClientRole::Consumer => "it keeps its positions in the other topic",
                ClientRole::IdempotentProducer if software != JAVA => {
                    "its sequence numbers may not fit the restored topic"
                }
                _ if !is_aligned => "a producer still places keys by the other topic's number of partitions",
                _ => continue,
            };
            let kind = if *role == ClientRole::Consumer { "consumer" } else { "producer" };
            let software = if software.is_empty() { "unknown library" } else { software };
            lines.insert(format!("restart: {kind} {id:?} at {host} ({}): {why}", printable(software)));
        }
        if !self.members.is_empty() {
            complain!(
                "note: a consumer that assigns its partitions itself must restart; it is not named if it has the client id and address of a group's member"
            );
        } else if lines.is_empty() {
            complain!("note: no client that uses the new topic needs a restart");
        }
        lines.iter().for_each(|line| complain!("{line}"));
    }
}

async fn evict(client: &Client, group: &str) -> Result<(), Error> {
    let Some(found) = groups::find(client, group).await? else { return Ok(()) };
    for member in &found.members {
        let code = leave(client, (group, found.kind), member).await?;
        if code != ErrorCode::UnknownMemberId.code() {
            check(|| format!("have the members of group {group} join again"), code, None)?;
        }
    }
    Ok(())
}

/// Leaves in the name of a member, and returns the error code.
async fn leave(client: &Client, (group, kind): (&str, GroupType), member: &Member) -> Result<i16, Error> {
    let (to, group_id, member_id) = (Target::Group(group), group.into(), member.id.as_str().into());
    Ok(if kind == GroupType::Streams {
        let request = StreamsGroupHeartbeatRequest {
            group_id,
            member_id,
            member_epoch: LEAVE_EPOCH,
            ..Default::default()
        };
        client.send_retrying(to, request, i16::MAX, |it| it.error_code).await?.error_code
    } else if kind == GroupType::Consumer && member.upgraded != Some(false) {
        let request = ConsumerGroupHeartbeatRequest {
            group_id,
            member_id,
            member_epoch: LEAVE_EPOCH,
            ..Default::default()
        };
        client.send_retrying(to, request, i16::MAX, |it| it.error_code).await?.error_code
    } else {
        let group_instance_id = member.instance.as_deref().map(Into::into);
        let members = vec![MemberIdentity { member_id, group_instance_id, reason: None }];
        let request = LeaveGroupRequest { group_id, members, ..Default::default() };
        let answer = client.send_retrying(to, request, i16::MAX, |it| it.error_code).await?;
        answer.members.first().map_or(answer.error_code, |it| it.error_code)
    })
}
