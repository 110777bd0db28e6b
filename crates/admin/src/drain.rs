//! Begins and ends the drain of a broker. The balancer moves the replicas.

use milena_client::Client;
use milena_metadata::decide::broker_lists::BrokerList;
use milena_wire::describe_cluster::{BalanceBroker, BalanceReport};

use crate::balance;
use crate::failure::{Failure, Outcome};

/// What a drain would move. Fails if it could not finish.
pub async fn plan(client: &Client, id: i32, as_far_as_possible: bool) -> Outcome<BalanceReport> {
    let report = balance::report(client, &[id]).await?;
    let broker = find_broker(&report, id)?;
    check_on(&report)?;
    if &*report.state == "paused" {
        return Err(Failure::new("the balancer is paused").hint("run `milena cluster balance resume`"));
    }
    if report.brokers.iter().all(is_drained) {
        return Err(
            Failure::new(format!("no broker would be left without broker {id}")).hint("add a broker first")
        );
    }
    if !broker.obstacles.is_empty() && !as_far_as_possible {
        return Err(stuck(broker).hint("nothing was changed; --as-far-as-possible moves the other replicas"));
    }
    Ok(report)
}

/// Starts a drain, unless it could not finish.
pub async fn begin(client: &Client, id: i32, as_far_as_possible: bool) -> Outcome {
    plan(client, id, as_far_as_possible).await?;
    Ok(balance::put_on(client, Some(BrokerList::Drain), &[id]).await?)
}

/// Lets a broker receive its share of replicas again. Returns whether it was being drained.
pub async fn end(client: &Client, id: i32) -> Outcome<bool> {
    let was_drained = is_drained(find_broker(&balance::report(client, &[]).await?, id)?);
    if was_drained {
        balance::put_on(client, Some(BrokerList::Fill), &[id]).await?;
    }
    Ok(was_drained)
}

/// Fails if the balancer is off.
pub fn check_on(report: &BalanceReport) -> Outcome {
    if &*report.state != "off" {
        return Ok(());
    }
    let why = report.waiting.first().map_or("milena.balance.enable is false", |it| it);
    Err(Failure::new(format!("the balancer is off: {why}")))
}

pub fn find_broker(report: &BalanceReport, id: i32) -> Outcome<&BalanceBroker> {
    let found = report.brokers.iter().find(|it| it.broker_id == id);
    found.ok_or_else(|| Failure::new(format!("broker {id} is not in the cluster")))
}

/// Whether a broker is being drained, or has been.
pub fn is_drained(broker: &BalanceBroker) -> bool {
    matches!(&*broker.state, "draining" | "drained")
}

/// Says why a broker cannot be emptied.
pub fn stuck(broker: &BalanceBroker) -> Failure {
    let obstacles: Vec<&str> = broker.obstacles.iter().map(|it| &**it).collect();
    Failure::new(format!("broker {} cannot be emptied: {}", broker.broker_id, obstacles.join("; ")))
}
