//! Adds up the new partitions of a plan. The brokers check each request by itself, so they would refuse only the later
//! ones, after the earlier ones were made.

use std::collections::BTreeMap;

use milena_admin::topics;
use milena_client::{Client, Error};
use milena_config::BrokerConfig;
use milena_config::budgets::Budget;

use super::state::broker_settings;
use crate::findings::{Findings, Remark};
use crate::plan::{Action, Change};

pub(super) async fn check(client: &Client, changes: &[Change], findings: &mut Findings) -> Result<(), Error> {
    let requests = super::batches(changes)
        .filter(|batch| matches!(batch[0].action, Action::CreateTopic { .. } | Action::AddPartitions { .. }))
        .count();
    if requests == 0 {
        return Ok(());
    }
    let names = [Budget::Partitions.setting(), "milena.budget.log.only", "num.partitions"];
    let settings = match broker_settings(client, &names).await {
        Err(error) if super::is_denied(&error) => {
            let text =
                "this user may not read the brokers' settings, so the sum of new partitions is not checked";
            findings.warnings.extend((requests > 1).then(|| Remark::general(text.to_owned())));
            return Ok(());
        }
        settings => settings?,
    };
    let Some(config) = BrokerConfig::new(settings).ok().filter(|it| it.budgets().has(Budget::Partitions))
    else {
        return Ok(());
    };
    let (budgets, mut sums) = (config.budgets(), BTreeMap::<&str, u64>::new());
    // Returns the excess that the brokers would refuse.
    let mut add = |topic: &str, partitions: u64| {
        let sum = sums.entry(budgets.of_topic(Budget::Partitions, topic)?.0).or_default();
        *sum += partitions;
        budgets.topic_excess(Budget::Partitions, topic, *sum).filter(|it| it.is_refused)
    };
    for topic in topics::describe_all(client).await?.iter().filter(|it| !it.internal) {
        add(&topic.name, topic.partitions.len() as u64);
    }
    for change in changes {
        let excess = match &change.action {
            Action::CreateTopic { name, topic } => {
                add(name, topic.partitions.as_ref().map_or(config.num_partitions(), |it| it.0) as u64)
            }
            Action::AddPartitions { topic, from, to } => add(topic, (to - from) as u64),
            _ => None,
        };
        findings.mistakes.extend(excess.map(|it| Remark { place: change.place.clone(), text: it.message }));
    }
    Ok(())
}
