//! The clients of a namesake: finds its groups, and names the clients that must restart.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_admin::failure::{Failure, Outcome};
use milena_admin::{group_offsets, groups, some_of};
use milena_reports::merge::{CLIENT_ID, ClientRole, MergeRequest, NamesakeClient};
use milena_tool_common::output::{complain, printable};
use milena_wire::ErrorCode;
use tokio::time::{Instant, sleep};

use super::Pair;

/// How the ids of clients begin that notice another topic by themselves.
const OWN_CLIENTS: [&str; 3] = [CLIENT_ID, "milena-mirror", "milena-console"];
/// A broker keeps the connection of a consumer that has closed until its last fetch ends.
const CLOSING_TIME: Duration = Duration::from_secs(2);
const JAVA: &str = "apache-kafka-java";
const FRANZ_GO: &str = "kgo";

#[derive(Default)]
pub(super) struct Clients {
    connected: BTreeSet<NamesakeClient>,
    /// The groups that read the topic.
    groups: BTreeSet<String>,
    /// Their members, by client id and host.
    members: BTreeSet<(String, String)>,
}

impl Clients {
    /// Adds the present clients to those that were seen before.
    ///
    /// # Errors
    /// If a consumer is connected that is no member of a group. Nothing can move its positions to the restored topic.
    pub async fn look(&mut self, pair: &Pair) -> Outcome {
        let deadline = Instant::now() + CLOSING_TIME;
        loop {
            match self.look_once(pair).await {
                Err(_) if Instant::now() < deadline => sleep(CLOSING_TIME / 10).await,
                outcome => return outcome,
            }
        }
    }

    async fn look_once(&mut self, pair: &Pair) -> Outcome {
        let connected =
            pair.ask_all::<Vec<NamesakeClient>>(MergeRequest::Clients).await?.into_iter().flatten();
        let connected =
            BTreeSet::from_iter(connected.filter(|it| !OWN_CLIENTS.iter().any(|own| it.id.starts_with(own))));
        self.find_groups(pair).await?;
        let is_member = |it: &NamesakeClient| self.members.contains(&(it.id.clone(), it.host.clone()));
        let unknown = connected.iter().filter(|it| it.role == ClientRole::Consumer && !is_member(it));
        if let named = BTreeSet::from_iter(unknown.map(|it| format!("{:?} at {}", it.id, it.host)))
            && !named.is_empty()
        {
            let why = format!(
                "consumers that assign their own partitions would skip records of the restored topic: {}",
                some_of(named)
            );
            return Err(Failure::new(why).hint("stop them and run the command again, or use --as OTHER"));
        }
        self.connected.extend(connected);
        Ok(())
    }

    pub async fn find_groups(&mut self, Pair { client, name, .. }: &Pair) -> Outcome {
        for group in groups::list(client, &[], &[]).await?.into_iter().filter(|it| !it.is_share()) {
            let members = match groups::find(client, &group.id).await {
                // Its consumers then count as no members.
                Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => continue,
                found => found?.map(|it| it.members).unwrap_or_default(),
            };
            let commits =
                group_offsets::committed(client, &group.id).await?.keys().any(|it| it.topic == *name);
            if commits || members.iter().flat_map(|it| &it.assignment).any(|it| it.topic == *name) {
                self.members.extend(
                    members.into_iter().map(|it| (it.client, it.host.trim_start_matches('/').to_owned())),
                );
                self.groups.insert(group.id);
            }
        }
        Ok(())
    }

    /// Says where the groups go on.
    pub fn tell_offsets(&self) {
        for group in &self.groups {
            complain!(
                "note: group {group:?} goes on at its offsets from before the deletion, or at the start where it had none, so it may read records again"
            );
        }
    }

    /// `is_aligned`: all producers are known to count the partitions of the restored topic.
    pub fn tell_restarts(&self, is_aligned: bool) {
        let mut lines = BTreeSet::new();
        for NamesakeClient { id, host, software, role } in &self.connected {
            let why = match role {
                _ if software == FRANZ_GO => "it keeps the id of the other topic",
                ClientRole::Consumer => continue,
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
