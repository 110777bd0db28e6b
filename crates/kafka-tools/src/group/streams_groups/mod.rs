//! `kafka-streams-groups`

mod change;
mod describe;
mod flags;

use std::process::ExitCode;

use milena_admin::groups::{self, GroupType, Listing};
use milena_client::{Client, Error};
use milena_tool_common::output::complain;

use super::consumer_groups;
use super::group_arguments::{self, print_error};
use crate::common::exception::Exception;
use crate::common::options::{Options, Refusal};
use crate::common::tool::{self, Spec, When};

const STATES: &[&str] = &["Assigning", "Dead", "Empty", "NotReady", "Reconciling", "Stable"];

const SPEC: Spec = Spec {
    intro: "This tool helps to list, describe, delete and manage the offsets of streams groups.",
    flags: flags::FLAGS,
    throw,
};

pub fn main(arguments: &[String]) -> ExitCode {
    tool::run(&SPEC, arguments, flags::check, work)
}

/// Unlike Apache's other tools for groups, this one exits with 1 after an exception.
fn throw(exception: &Exception, when: When) -> ExitCode {
    match when {
        When::Parsing => complain!("{}", exception.message()),
        // A closed standard output must not hide the exit code.
        When::Running if exception.is_terse() => drop(print_error(exception.message())),
        When::Running => _ = consumer_groups::throw_as(&SPEC, "streams group", exception, when),
    }
    ExitCode::FAILURE
}

async fn work(options: Options) -> Result<(), Refusal> {
    let client = consumer_groups::connect(&options).await?;
    if options.has("list") {
        let states = options.value("state")?.filter(|it| !it.is_empty());
        let states = consumer_groups::filter(states, "state", STATES)?;
        return group_arguments::print_listed(&listed(&client, &states).await?, options.has("state"));
    }
    let ids: Vec<String> = match options.has("all-groups") {
        true => listed(&client, &[]).await?.into_iter().map(|it| it.id).collect(),
        false => options.values("group").map(str::to_owned).collect(),
    };
    if options.has("describe") {
        describe::run(&options, &client, &ids).await
    } else if options.has("delete") {
        change::delete(&options, &client, &ids, &listed(&client, &[]).await?).await
    } else if options.has("reset-offsets") {
        change::reset(&options, &client, &ids).await
    } else {
        change::delete_offsets(&options, &client).await
    }
}

async fn listed(client: &Client, states: &[String]) -> Result<Vec<Listing>, Error> {
    groups::list(client, states, &[GroupType::Streams.name().to_owned()]).await
}
