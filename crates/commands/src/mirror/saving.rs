//! `milena mirror failback --save`

use std::ops::ControlFlow::Break;

use milena_admin::failure::{Failure, Outcome};
use milena_admin::topics::{self, NewTopic};
use milena_admin::{counted, transactions};
use milena_client::Client;
use milena_tool_common::output::complain;
use milena_wire::ErrorCode;
use tokio::time::{Instant, sleep};

use crate::copy::copier::Span;
use crate::copy::log::Log;
use crate::copy::target::replication_factor;

/// Ends the name of a topic with saved records.
pub(super) const SAVED: &str = ".saved";

/// Copies the committed records of `spans` to the source, where they stay until an operator deletes them.
pub(super) async fn save(here: &Client, source: &Client, topic: &str, spans: &[Span]) -> Outcome {
    let (log, mut has_any) = (Log::present(here, topic, true).await?, false);
    for span in spans {
        end_transactions(&log, *span).await?;
        has_any = has_any || has_records(here, topic, *span, true).await?;
    }
    if !has_any {
        return Ok(());
    }
    let largest = i32::MAX.to_string();
    let settings = [
        ("cleanup.policy", "delete"),
        ("retention.ms", "-1"),
        ("retention.bytes", "-1"),
        ("message.timestamp.type", "CreateTime"),
        ("max.message.bytes", largest.as_str()),
    ];
    let saved = NewTopic {
        name: format!("{topic}{SAVED}"),
        partitions: log.partitions,
        replication_factor: replication_factor(source, &log).await?,
        assignment: Vec::new(),
        configs: settings.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
    };
    match topics::create(source, &saved, false).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => {}
        created => created?,
    }
    let records = crate::copy::save((here, topic), (source, &saved.name), spans).await?;
    complain!(
        "saved {} of {topic} in topic {} at the source; ACLs for the name {topic} do not cover it",
        counted(records as usize, "record"),
        saved.name
    );
    Ok(())
}

/// Whether `span` has more than markers. Offsets that retention has taken count as records.
pub(super) async fn has_records(
    client: &Client,
    topic: &str,
    span: Span,
    only_committed: bool,
) -> Outcome<bool> {
    if span.offsets().is_empty() {
        return Ok(false);
    }
    let log = Log::present(client, topic, only_committed).await?;
    let (reached, removed) = log.scan(span.0, span.offsets(), |_, _| Break(())).await?;
    Ok(reached < span.offsets().end || removed > 0)
}

/// Aborts the transactions that the loss of the site has left open. Committed records may lie behind them.
async fn end_transactions(log: &Log, Span(partition, _, end): Span) -> Outcome {
    let (client, began) = (&log.client, Instant::now());
    let open = transactions::Filter { states: vec!["Ongoing".to_owned()], ..Default::default() };
    while log.bounds(partition).await?.end < end {
        if began.elapsed() > client.options().deadline {
            return Err(Failure::new(format!(
                "an open transaction holds back the records of {}-{partition}",
                log.name
            ))
            .hint("no topic was replaced; `milena txn find-hanging` shows the transaction"));
        }
        for listed in transactions::list(client, &open).await? {
            if transactions::describe(client, &listed.id)
                .await?
                .partitions
                .iter()
                .any(|it| it.topic == log.name)
            {
                transactions::force_terminate(client, &listed.id).await?;
            }
        }
        sleep(client.options().retry_backoff).await;
    }
    Ok(())
}
