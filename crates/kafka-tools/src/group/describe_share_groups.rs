//! `kafka-share-groups --describe`: offsets, members and state of share groups.

use std::collections::BTreeMap;
use std::io::Write;

use milena_admin::groups::{self, GroupDescription, Member};
use milena_admin::share_offsets::{self, ShareOffsets};
use milena_client::Client;
use milena_tool_common::output::{self, complain};

use super::describe_groups::{assignment, coordinator, write_row};
use super::group_arguments::MISSING;
use crate::common::exception::Exception;
use crate::common::java::width;
use crate::common::options::{Options, Refusal};

/// The columns that only `--verbose` shows.
const EPOCHS: &[&str] = &["LEADER-EPOCH", "MEMBER-EPOCH", "GROUP-EPOCH", "ASSIGNMENT-EPOCH"];

/// Describes groups in the order of their names; nothing is printed if one of them cannot be described.
pub async fn run(options: &Options, client: &Client, ids: &[String]) -> Result<(), Refusal> {
    let mut described = BTreeMap::new();
    for id in ids {
        let group =
            groups::describe_share(client, id).await.map_err(|error| Exception::from(error).in_future())?;
        described.insert(id.as_str(), group);
    }
    let verbose = options.has("verbose");
    for group in described.values() {
        if options.count(&["members", "state"]) == 0 {
            print_offsets(&group.id, &share_offsets::describe(client, &group.id).await?, verbose)?;
            continue;
        }
        if group.state == "Empty" {
            complain!("\nShare group '{}' has no active members.", group.id);
        }
        if options.has("state") {
            print_state(client, group, verbose)?;
        } else if !group.members.is_empty() {
            print_members(group, verbose)?;
        }
    }
    Ok(())
}

/// Partitions that failed are left out, as by Apache's tool.
fn print_offsets(group: &str, offsets: &ShareOffsets, verbose: bool) -> Result<(), Refusal> {
    let known = offsets.iter().filter_map(|(partition, it)| Some((partition, it.as_ref().ok()?)));
    let rows: Vec<_> = known
        .map(|(partition, it)| {
            let (topic, index) = (partition.topic.clone(), partition.partition.to_string());
            [group.to_owned(), topic, index, cell(it.leader_epoch), cell(it.start), cell(it.lag)]
        })
        .collect();
    if rows.is_empty() {
        let mut out = output::stdout();
        writeln!(out, "\nShare group '{group}' has no offset information.")?;
        return Ok(out.flush()?);
    }
    let columns = [
        ("GROUP", 15),
        ("TOPIC", 15),
        ("PARTITION", 10),
        ("LEADER-EPOCH", 13),
        ("START-OFFSET", 13),
        ("LAG", 0),
    ];
    print_table(columns, &rows, verbose)
}

fn print_members(group: &GroupDescription, verbose: bool) -> Result<(), Refusal> {
    let row = |it: &Member| {
        let assigned = if it.assignment.is_empty() { String::new() } else { assignment(&it.assignment) };
        let count = it.assignment.len().to_string();
        [group.id.clone(), it.id.clone(), it.host.clone(), it.client.clone(), count, cell(it.epoch), assigned]
    };
    let mut rows: Vec<_> = group.members.iter().map(row).collect();
    rows.sort();
    let columns = [
        ("GROUP", 15),
        ("CONSUMER-ID", 15),
        ("HOST", 15),
        ("CLIENT-ID", 15),
        ("#PARTITIONS", 12),
        ("MEMBER-EPOCH", 13),
        ("ASSIGNMENT", 0),
    ];
    print_table(columns, &rows, verbose)
}

fn print_state(client: &Client, group: &GroupDescription, verbose: bool) -> Result<(), Refusal> {
    let row = [
        group.id.clone(),
        coordinator(client, group),
        group.state.clone(),
        cell(group.epochs.map(|it| it.0)),
        cell(group.epochs.map(|it| it.1)),
        group.members.len().to_string(),
    ];
    let columns = [
        ("GROUP", 15),
        ("COORDINATOR (ID)", 25),
        ("STATE", 15),
        ("GROUP-EPOCH", 12),
        ("ASSIGNMENT-EPOCH", 17),
        ("#MEMBERS", 0),
    ];
    print_table(columns, &[row], verbose)
}

fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| MISSING.to_owned(), |it| it.to_string())
}

/// `columns` are names and least widths; 0 leaves a column without padding.
fn print_table<const N: usize>(
    columns: [(&str, usize); N],
    rows: &[[String; N]],
    verbose: bool,
) -> Result<(), Refusal> {
    let shown: Vec<usize> = (0..N).filter(|at| verbose || !EPOCHS.contains(&columns[*at].0)).collect();
    let width_of = |at: &usize| match columns[*at].1 {
        0 => 0,
        least => width(least, rows.iter().map(|row| row[*at].as_str())),
    };
    let widths: Vec<usize> = shown.iter().map(width_of).collect();
    let mut out = output::stdout();
    for row in [columns.map(|(name, _)| name.to_owned())].iter().chain(rows) {
        write_row(&mut out, &shown.iter().map(|at| row[*at].clone()).collect::<Vec<_>>(), &widths)?;
    }
    writeln!(out)?;
    Ok(out.flush()?)
}
