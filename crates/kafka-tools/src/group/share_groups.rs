//! `kafka-share-groups`: flags, list, delete, reset and delete offsets. Describing has a file of its own.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::ExitCode;

use milena_admin::groups::{self, Listing};
use milena_admin::{TopicPartition, share_offsets};
use milena_client::{Client, Error};
use milena_tool_common::output::{self, complain};
use milena_wire::ErrorCode;

use super::group_arguments::{check_available, print_error, print_listed};
use super::{consumer_groups, describe_share_groups, reset_offsets};
use crate::common::exception::Exception;
use crate::common::java::{column, width};
use crate::common::options::{Flag, Options, Refusal, optional, refuse, switch, value};
use crate::common::tool::{self, Spec, When};

const ACTIONS: &[&str] = &["list", "describe", "delete", "reset-offsets", "delete-offsets"];
const SCENARIOS: &[&str] =
    &["from-file", "to-current", "to-datetime", "to-earliest", "to-latest", "to-offset"];
const SCOPES: &[&str] = &["all-topics", "from-file", "topic"];

const FLAGS: &[Flag] = &[
    value("bootstrap-server", "server to connect to", "REQUIRED: The broker to connect to."),
    value("command-config", "command config property file", "A properties file for the client."),
    value("timeout", "timeout (ms)", "Longest wait in milliseconds; 30000 if left out."),
    switch("list", "List share groups."),
    switch("describe", "Show a share group: its offsets, members or state."),
    switch("delete", "Delete share groups that have no members."),
    switch("reset-offsets", "Move the start offsets of a share group that has no members."),
    switch("delete-offsets", "Delete a share group's offsets in topics."),
    value("group", "share group", "The group; may be repeated with --describe and --delete."),
    switch("all-groups", "All share groups."),
    value("topic", "topic", "Topic, or topic:0,1 to reset some partitions; may be repeated."),
    switch("all-topics", "All topics the group has offsets in."),
    switch("dry-run", "Only show what would be reset."),
    switch("execute", "Do reset."),
    value("to-datetime", "datetime", "Reset to a point in time, YYYY-MM-DDThh:mm:ss.sss."),
    switch("to-earliest", "Reset to the start."),
    switch("to-latest", "Reset to the end."),
    value("to-offset", "offset", "Reset to this offset."),
    switch("to-current", "Reset to the present start offset."),
    value("from-file", "path to CSV file", "Reset to the offsets in a file of topic,partition,offset."),
    switch("export", "Print the new offsets in the form that --from-file reads."),
    switch("members", "Describe the members."),
    switch("offsets", "Describe the offsets; the default."),
    optional("state", "states", "Describe the state; with --list, show or filter by state."),
    switch("verbose", "Describe the epochs too."),
];

const SPEC: Spec = Spec {
    intro: "This tool helps to list, describe, delete and manage the offsets of share groups.",
    flags: FLAGS,
    throw,
};

pub fn main(arguments: &[String]) -> ExitCode {
    tool::run(&SPEC, arguments, check, work)
}

fn throw(exception: &Exception, when: When) -> ExitCode {
    if exception.is_terse() {
        complain!("{}", exception.message());
        return ExitCode::FAILURE;
    }
    consumer_groups::throw_as(&SPEC, "share group", exception, when)
}

fn check(options: &Options) -> Result<(), Refusal> {
    check_available(options)?;
    options.require(&["bootstrap-server"])?;
    let groups = options.count(&["group", "all-groups"]);
    if options.has("describe") {
        refuse(groups == 0, "Option [describe] takes one of these options: [all-groups], [group]")?;
        consumer_groups::check_describe(options)?;
    }
    if options.has("delete") {
        refuse(groups == 0, "Option [delete] takes the options [group] or [all-groups].")?;
        refuse(groups == 2, "Option [delete] takes either [group] or [all-groups], not both.")?;
        refuse(
            options.count(&["topic", "all-topics"]) > 0,
            "Option [delete] does not take the options [topic] or [all-topics].",
        )?;
    }
    if options.has("delete-offsets") {
        let is_complete = options.has("group") && options.has("topic");
        refuse(!is_complete, "Option [delete-offsets] takes the following options: [group], [topic]")?;
    }
    if options.has("reset-offsets") {
        check_reset(options)?;
    }
    options.exclude("group", &["all-groups", "list"])?;
    options.exclude("topic", &["list", "describe"])?;
    let actions: Vec<String> = ACTIONS.iter().map(|action| format!("--{action}")).collect();
    refuse(
        options.count(ACTIONS) != 1,
        &format!("Command must include exactly one action: {}.", actions.join(", ")),
    )
}

fn check_reset(options: &Options) -> Result<(), Refusal> {
    let modes = options.count(&["dry-run", "execute"]);
    for (is_wrong, words) in [
        (modes == 2, "only accepts one of [execute] and [dry-run]"),
        (modes == 0, "takes the option: [execute] or [dry-run]"),
        (!options.has("group"), "takes the option: [group]"),
    ] {
        refuse(is_wrong, &format!("Option [reset-offsets] {words}"))?;
    }
    for names in [SCOPES, SCENARIOS] {
        let message = format!("Option [reset-offsets] takes one of these options: [{}]", names.join("], ["));
        refuse(options.count(names) == 0, &message)?;
    }
    // Kafka 4.3 took `--topic` with `--all-topics`, so scripts may have both.
    options.exclude("topic", &["from-file"])?;
    options.exclude("all-topics", &["from-file"])?;
    reset_offsets::check_one_of(options, SCENARIOS)
}

async fn work(options: Options) -> Result<(), Refusal> {
    let client = consumer_groups::connect(&options).await?;
    if options.has("list") {
        list(&options, &client).await
    } else if options.has("describe") {
        let ids = match options.has("all-groups") {
            true => share_offsets::groups(&client).await?,
            false => options.values("group").map(str::to_owned).collect(),
        };
        describe_share_groups::run(&options, &client, &ids).await
    } else if options.has("delete") {
        delete(&options, &client).await
    } else if options.has("reset-offsets") {
        reset(&options, &client).await
    } else {
        delete_offsets(&options, &client).await
    }
}

async fn listed(client: &Client, states: &[String]) -> Result<Vec<Listing>, Error> {
    groups::list(client, states, &[groups::GroupType::Share.name().to_owned()]).await
}

async fn list(options: &Options, client: &Client) -> Result<(), Refusal> {
    let states = options.value("state")?.filter(|it| !it.is_empty());
    let states = consumer_groups::filter(states, "state", &["Dead", "Empty", "Stable"])?;
    print_listed(&listed(client, &states).await?, options.has("state"))
}

/// DeleteGroups deletes a group of any type, so only listed share groups are named in it.
async fn delete(options: &Options, client: &Client) -> Result<(), Refusal> {
    let listed = listed(client, &[]).await?;
    let mut ids: Vec<&str> = match options.has("all-groups") {
        true => listed.iter().map(|it| it.id.as_str()).collect(),
        false => options.values("group").collect(),
    };
    ids.sort_unstable();
    ids.dedup();
    let mut results = BTreeMap::new();
    for id in ids {
        let result = match listed.iter().find(|it| it.id == id) {
            None => Err(Exception::kafka(
                "GroupIdNotFoundException",
                format!("Group '{id}' is not a share group."),
            )),
            Some(it) if it.state != "Empty" => {
                Err(Exception::kafka("GroupNotEmptyException", format!("Share group '{id}' is not EMPTY.")))
            }
            Some(_) => groups::delete_one(client, id).await.map_err(Exception::from),
        };
        results.insert(id.to_owned(), result);
    }
    consumer_groups::print_deleted_groups("share groups", &results)
}

async fn reset(options: &Options, client: &Client) -> Result<(), Refusal> {
    let group = options.value("group")?.unwrap_or_default();
    match groups::describe_share(client, group).await {
        Ok(described) if described.members.is_empty() => {}
        Ok(_) => return Err(Exception::terse(format!("Share group '{group}' is not empty.")).into()),
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {}
        Err(error) => return Err(Exception::terse(Exception::from(error).message()).into()),
    }
    let partitions: Vec<TopicPartition> = match options.has("topic") {
        true => reset_offsets::named_partitions(options, client)
            .await?
            .ok_or_else(|| Exception::of_code(ErrorCode::UnknownTopicOrPartition.code(), None))?,
        false if options.has("from-file") => Vec::new(),
        false => share_offsets::describe(client, group).await?.into_keys().collect(),
    };
    reset_offsets::check_partitions(client, &partitions).await?;
    let plan = match options.has("to-current") {
        true => {
            reset_offsets::current(client, &start_offsets(client, group, &partitions).await?, &partitions)
                .await?
        }
        false => reset_offsets::plan(options, client, group, &partitions).await?,
    };
    if options.has("execute") {
        share_offsets::alter(client, group, &plan)
            .await
            .map_err(|error| reset_offsets::not_altered(&plan, error))?;
    }
    let plans = BTreeMap::from([(group.to_owned(), plan)]);
    if options.has("export") { reset_offsets::export(&plans, true) } else { reset_offsets::print(&plans) }
}

/// Fails if an offset cannot be read: the partition would be taken for a new one, and reset to its end.
async fn start_offsets(
    client: &Client,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<reset_offsets::Plan, Error> {
    let mut described = share_offsets::describe(client, group).await?;
    let mut starts = BTreeMap::new();
    for (partition, offset) in partitions.iter().filter_map(|it| described.remove_entry(it)) {
        starts.extend(offset?.start.map(|start| (partition, start)));
    }
    Ok(starts)
}

async fn delete_offsets(options: &Options, client: &Client) -> Result<(), Refusal> {
    let group = options.value("group")?.unwrap_or_default();
    let mut topics: Vec<String> = options.values("topic").map(str::to_owned).collect();
    topics.sort();
    topics.dedup();
    let results = match share_offsets::delete(client, group, &topics).await {
        Ok(results) => results,
        Err(error) => topics.into_iter().map(|topic| (topic, Err(error.clone()))).collect(),
    };
    if let Some(error) = results.values().find_map(|it| it.as_ref().err()) {
        let exception = Exception::from(error.clone());
        match error.code() {
            Some(ErrorCode::TopicAuthorizationFailed | ErrorCode::UnknownTopicOrPartition) => {}
            _ if consumer_groups::concerns_the_group(error) => print_error(exception.message())?,
            _ => print_error(&format!("Encounter some unknown error: {exception}"))?,
        }
    }
    let width = width(15, results.keys().map(String::as_str));
    let mut out = output::stdout();
    writeln!(out, "\n{} STATUS", column("TOPIC", width))?;
    for (topic, result) in results {
        let failed = |error| format!("Error: {}", Exception::from(error).message());
        writeln!(
            out,
            "{} {}",
            column(&topic, width),
            result.map_or_else(failed, |()| "Successful".to_owned())
        )?;
    }
    Ok(out.flush()?)
}
