//! `milena cluster add-voter`, `remove-voter` and `unregister`

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::topics::{self, TopicDescription};
use milena_admin::voters::{self, VoterKey};
use milena_client::{Client, Error};
use milena_metadata::names;
use milena_reports::words::listed;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::say;
use milena_wire::ErrorCode;
use milena_wire::Uuid;

/// Arguments of the commands that change the members of the cluster.
#[derive(Debug, Args)]
pub struct MemberArgs {
    /// The broker's id.
    #[arg(value_name = "BROKER")]
    id: i32,
    /// Forget the broker although it may have the last replica of a partition, also of a deleted topic.
    #[arg(long, hide = true)]
    accept_loss: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl MemberArgs {
    /// Makes the broker a voter.
    pub async fn add_voter(self) -> Outcome {
        let client = self.connection.open().await?;
        let Some(directory) = voters::directory(&client, self.id).await? else {
            let failure = Failure::new(format!("broker {} is not in the cluster", self.id));
            return Err(failure.hint("start it first: it joins as an observer, and can then be made a voter"));
        };
        let voter = VoterKey { id: self.id, directory };
        voters::add(&client, None, voter, Vec::new(), self.connection.timeout).await?;
        say(format_args!("broker {} votes", self.id))
    }

    /// Makes the voter an observer.
    pub async fn remove_voter(self) -> Outcome {
        let client = self.connection.open().await?;
        // A voter that never registered has no directory id.
        let directory = voters::directory(&client, self.id).await?.unwrap_or(Uuid::ZERO);
        voters::remove(&client, None, VoterKey { id: self.id, directory }).await?;
        say(format_args!("broker {} votes no longer", self.id))
    }

    /// Forgets a broker or a dedicated controller that will not come back.
    pub async fn unregister(self) -> Outcome {
        let client = self.connection.open().await?;
        if !self.accept_loss {
            check_no_last_replica(&client, self.id).await?;
        }
        let as_broker = voters::unregister(&client, self.id).await;
        if as_broker.as_ref().is_err_and(|it| it.code() == Some(ErrorCode::BrokerIdNotRegistered)) {
            match voters::unregister_controller(&client, self.id).await {
                Ok(()) => return say(format_args!("controller {} is forgotten", self.id)),
                Err(
                    Error::NoCommonVersion { .. }
                    | Error::Refused { code: ErrorCode::ControllerIdNotRegistered, .. },
                ) => {}
                Err(error) => return Err(error.into()),
            }
        }
        as_broker?;
        // The broker is forgotten even if this fails.
        let _ = crate::deleted::tell_left_on(&client, self.id).await;
        let holds =
            |topic: &TopicDescription| topic.partitions.iter().any(|it| it.replicas.contains(&self.id));
        let is_empty = topics::describe_all(&client).await.is_ok_and(|all| !all.iter().any(holds));
        let advice = if is_empty { "" } else { "; reassign the partitions that it held" };
        say(format_args!("broker {} is forgotten{advice}", self.id))
    }
}

/// A forgotten broker is eligible for no election, even if it comes back.
async fn check_no_last_replica(client: &Client, id: i32) -> Outcome {
    let mut topics = topics::describe_all(client).await?;
    topics.retain(|topic| {
        let mut offline = topic.partitions.iter().filter(|it| it.leader.is_none());
        !names::is_internal(&topic.name) && offline.any(|it| it.replicas.contains(&id))
    });
    if let Some(names) = listed(topics.iter().map(|it| &it.name)) {
        return Err(Failure::new(format!("broker {id} has replicas of topics that are offline ({names})"))
            .hint("they may be the last ones: start their brokers, or give them up with --accept-loss"));
    }
    crate::deleted::check_none_offline_on(client, id, "--accept-loss").await
}
