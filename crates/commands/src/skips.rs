//! Names the groups that may skip records after a failover or a restore.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_admin::failure::Outcome;
use milena_admin::group_offsets::OffsetKind;
use milena_admin::offsets::{self, at};
use milena_admin::{TopicPartition, groups, share_offsets, some_of, topics};
use milena_client::Client;
use milena_tool_common::output::{complain, printable};

/// Longest that the search delays the end of a command.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Warns of groups whose offsets in these topics are missing or lie below the log start, and names those without members.
pub(crate) async fn warn(client: &Client, topics: BTreeSet<&str>) {
    if !matches!(tokio::time::timeout(TIMEOUT, search(client, topics)).await, Ok(Ok(()))) {
        complain!("warning: not all groups could be checked for offsets that are missing or deleted");
    }
}

async fn search(client: &Client, names: BTreeSet<&str>) -> Outcome {
    let shares = share_offsets::groups(client).await?;
    let all = topics::describe_all(client).await?;
    let mut assigning = Vec::new();
    for groups::Listing { id, protocol, .. } in groups::list(client, &[], &[]).await? {
        let kind = if shares.contains(&id) { OffsetKind::ShareStart } else { OffsetKind::Committed };
        let (next, group) = (kind.read(client, &id).await?, printable(&id));
        let partitions = Vec::from_iter(next.keys().filter(|it| names.contains(&*it.topic)).cloned());
        assigning.extend((protocol.is_empty() && !partitions.is_empty()).then(|| group.to_string()));
        // A copy on a full disk follows the source's deletions before the offsets of groups have passed them.
        for (partition, start) in offsets::all_at(client, &partitions, at::EARLIEST).await? {
            if let Some(first) = next[&partition].filter(|it| (0..start).contains(it)) {
                let last = start - 1;
                complain!(
                    "warning: group {group} skips the deleted offsets {first} to {last} of {partition}"
                );
            }
        }
        let read = BTreeSet::from_iter(partitions.iter().map(|it| &*it.topic));
        let lacking = all
            .iter()
            .filter(|it| read.contains(&*it.name))
            .flat_map(|topic| topic.partitions.iter().map(|it| TopicPartition::new(&*topic.name, it.index)));
        let lacking = some_of(lacking.filter(|it| !next.contains_key(it)));
        if !lacking.is_empty() {
            complain!(
                "warning: group {group} has no offset in {lacking}, so auto.offset.reset decides there"
            );
        }
    }
    if !assigning.is_empty() {
        complain!(
            "note: consumers that assign their own partitions keep their positions, and can skip new records; restart \
             them before the producers. They commit as {}",
            some_of(assigning)
        );
    }
    Ok(())
}
