//! What `milena group` shows of a streams group beyond its offsets, and the deletion of its internal topics.

use milena_admin::failure::Outcome;
use milena_admin::streams::{self, StreamsGroup, Subtopology, Task};
use milena_admin::{groups, topics};
use milena_client::Client;
use milena_tool_common::output::{self, Align, Table, complain};
use milena_wire::ErrorCode;
use serde::Serialize;

use crate::each::Each;

#[derive(Debug, Serialize)]
pub(super) struct ShownTopology {
    statuses: Vec<String>,
    subtopologies: Vec<Subtopology>,
}

impl ShownTopology {
    pub(super) fn of(group: StreamsGroup) -> Self {
        Self { statuses: group.statuses, subtopologies: group.subtopologies }
    }

    /// Why the group does not run.
    pub(super) fn statuses(&self) -> Option<Table> {
        let mut table = Table::new([("STATUS", Align::Left)]);
        for status in &self.statuses {
            table.row([output::printable(status)]);
        }
        (!self.statuses.is_empty()).then_some(table)
    }

    pub(super) fn topics(&self) -> Table {
        let mut table = Table::new(["SUBTOPOLOGY", "ROLE", "TOPIC"].map(|name| (name, Align::Left)));
        for it in &self.subtopologies {
            for (role, topics) in [
                ("source", &it.source_topics),
                ("repartition-source", &it.repartition_source_topics),
                ("repartition-sink", &it.repartition_sink_topics),
                ("changelog", &it.changelog_topics),
            ] {
                for topic in topics {
                    table.row([output::printable(&it.id), role.to_owned(), topic.clone()]);
                }
            }
        }
        table
    }
}

/// Such as `0_0,1_0`.
pub(super) fn cell(tasks: &[Task]) -> String {
    output::printable(&tasks.iter().map(Task::to_string).collect::<Vec<_>>().join(","))
}

/// The group goes first: its coordinator refuses that while the application runs, and the topics then stay.
pub(super) async fn delete_with_topics(client: &Client, group: &str, each: &mut Each) -> Outcome {
    let (internal, others) = streams::describe(client, group).await?.internal_topics();
    groups::delete_one(client, group).await?;
    each.done(&format!("group {group} deleted"))?;
    for topic in others {
        complain!("warning: topic {topic} stays: its name is not that of an internal topic of {group}");
    }
    if internal.is_empty() {
        return Ok(());
    }
    for (topic, result) in topics::delete(client, &internal).await? {
        if !result.as_ref().is_err_and(|it| it.code() == Some(ErrorCode::UnknownTopicOrPartition)) {
            each.result(result, &format!("topic {topic} deleted"))?;
        }
    }
    Ok(())
}
