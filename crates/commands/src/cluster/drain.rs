//! `milena cluster drain`, `undrain` and `replace`
//!
//! The balancer moves the replicas, also after the command was interrupted. The command passes the broker's vote on,
//! because that needs the operator's permission to alter the cluster.

use std::time::Duration;

use clap::Args;
use milena_admin::drain::{self, begin, check_on, find_broker, is_drained, stuck};
use milena_admin::failure::{Failure, Outcome};
use milena_admin::voters::{self, VoterKey};
use milena_admin::{balance, cluster, counted};
use milena_client::Client;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::output::say;
use milena_wire::Uuid;
use milena_wire::describe_cluster::BalanceReport;

use super::balance::size;

/// Arguments of `milena cluster drain`.
#[derive(Debug, Args)]
pub struct DrainArgs {
    /// The broker's id.
    #[arg(value_name = "BROKER")]
    id: i32,
    /// Begin although some replicas have no other place.
    #[arg(long)]
    as_far_as_possible: bool,
    /// Return once the drain has begun; run the command again to complete it.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Arguments of `milena cluster undrain`.
#[derive(Debug, Args)]
pub struct UndrainArgs {
    /// The broker's id.
    #[arg(value_name = "BROKER")]
    id: i32,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Arguments of `milena cluster replace`.
#[derive(Debug, Args)]
pub struct ReplaceArgs {
    /// Id of the lost broker.
    #[arg(value_name = "BROKER")]
    id: i32,
    /// Begin although some replicas cannot be created anew.
    #[arg(long)]
    as_far_as_possible: bool,
    /// Forget the broker although it may have the last replica of a deleted topic.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl DrainArgs {
    pub async fn run(self) -> Outcome {
        let (client, id) = (self.connection.open().await?, self.id);
        begin(&client, id, self.as_far_as_possible).await?;
        if self.no_wait {
            return say(format_args!(
                "broker {id} is being drained; `milena cluster drain {id}` waits for the end"
            ));
        }
        let report = until_empty(&client, id).await?;
        // The balancer passes over them, because `replace` must not wait for a lost broker.
        let purge = "`milena topic delete NAME --purge --only-deleted`";
        crate::deleted::check_none_offline_on(&client, id, purge).await?;
        pass_vote_on(&client, &report, id, self.connection.timeout).await?;
        crate::deleted::tell_left_on(&client, id).await?;
        say(format_args!(
            "broker {id} is empty and may be switched off; then run `milena cluster unregister {id}`"
        ))
    }
}

impl UndrainArgs {
    pub async fn run(self) -> Outcome {
        let (client, id) = (self.connection.open().await?, self.id);
        if !drain::end(&client, id).await? {
            return say(format_args!("broker {id} is not being drained"));
        }
        say(format_args!("broker {id} takes its share again"))
    }
}

impl ReplaceArgs {
    pub async fn run(self) -> Outcome {
        let (client, id) = (self.connection.open().await?, self.id);
        // Without a controller no broker is fenced, however long it has been dead.
        if cluster::quorum(&client).await?.is_some_and(|it| it.controller().is_none()) {
            let hint = "start the voters; if they are lost for good, stop this node and use `milena cluster recover DIR`";
            return Err(Failure::new("no majority of the voters answers").hint(hint));
        }
        let registered = cluster::members(&client).await?.brokers.into_iter().find(|it| it.id == id);
        if registered.as_ref().is_some_and(|it| !it.fenced) {
            let hint = format!("`milena cluster drain {id}` empties a running broker");
            return Err(Failure::new(format!("broker {id} is running")).hint(hint));
        }
        begin(&client, id, self.as_far_as_possible).await?;
        let report = until_empty(&client, id).await?;
        // Only now: the other topics need their replicas either way.
        if !self.accept_loss {
            crate::deleted::check_none_offline_on(&client, id, "--accept-loss").await?;
        }
        pass_vote_on(&client, &report, id, self.connection.timeout).await?;
        crate::deleted::tell_left_on(&client, id).await?;
        match registered {
            Some(_) => voters::unregister(&client, id).await?,
            None => balance::put_on(&client, None, &[id]).await?,
        }
        say(format_args!("broker {id} is replaced and forgotten"))
    }
}

/// Prints the progress, and returns the report in which the broker is empty.
async fn until_empty(client: &Client, id: i32) -> Outcome<BalanceReport> {
    let mut printed = None;
    loop {
        let report = balance::report(client, &[]).await?;
        check_on(&report)?;
        // An unregistered broker leaves the report with its last replica.
        let Some(broker) = find_broker(&report, id).ok().filter(|it| &*it.state != "drained") else {
            return Ok(report);
        };
        if !is_drained(broker) {
            return Err(Failure::new(format!("the drain of broker {id} was taken back")));
        }
        if !broker.obstacles.is_empty() && report.moves.iter().all(|it| &*it.stage == "past") {
            return Err(
                stuck(broker).hint("the drain goes on when that changes; `milena cluster undrain` ends it")
            );
        }
        let is_paused = &*report.state == "paused";
        let progress = (broker.replicas, is_paused, report.waiting.len());
        if printed.replace(progress) != Some(progress) {
            let reasons =
                report.waiting.iter().map(|it| &**it).chain(is_paused.then_some("the balancer is paused"));
            let reasons: String = reasons.flat_map(|reason| ["; ", reason]).collect();
            let replicas = counted(broker.replicas as usize, "replica");
            say(format_args!("broker {id} has {replicas} left, {}{reasons}", size(broker.size_bytes)))?;
        }
        tokio::time::sleep(balance::POLL).await;
    }
}

/// Takes a voter out of the metadata quorum, which tolerates as many failures afterwards as before.
async fn pass_vote_on(client: &Client, report: &BalanceReport, id: i32, timeout: Duration) -> Outcome {
    let quorum = cluster::quorum(client).await?.ok_or_else(|| Failure::new("the voters are not known"))?;
    let voters: Vec<i32> = quorum.voters.iter().map(|it| it.id).collect();
    if !voters.contains(&id) {
        return Ok(());
    }
    // An even number has a voter to spare, for example the successor that an interrupted command has added.
    if !voters.len().is_multiple_of(2) {
        let brokers = cluster::members(client).await?.brokers;
        let rack = |id: i32| brokers.iter().find(|it| it.id == id).and_then(|it| it.rack.as_deref());
        let in_same_rack =
            |new: &i32| voters.iter().filter(|it| **it != id && rack(**it) == rack(*new)).count();
        let candidates = report.brokers.iter().filter(|it| it.may_vote).map(|it| it.broker_id);
        let Some(successor) = candidates.filter(|it| !voters.contains(it)).min_by_key(in_same_rack) else {
            let hint = format!(
                "add a node and run this again, or accept fewer voters: `milena cluster remove-voter {id}`"
            );
            return Err(Failure::new(format!("broker {id} is empty, but no other broker can take its vote"))
                .hint(hint));
        };
        voters::add(client, None, voter(client, successor).await?, Vec::new(), timeout).await?;
        say(format_args!("broker {successor} votes"))?;
    }
    voters::remove(client, None, voter(client, id).await?).await?;
    say(format_args!("broker {id} votes no longer"))
}

async fn voter(client: &Client, id: i32) -> Outcome<VoterKey> {
    Ok(VoterKey { id, directory: voters::directory(client, id).await?.unwrap_or(Uuid::ZERO) })
}
