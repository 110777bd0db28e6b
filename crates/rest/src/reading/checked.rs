//! Checks that the records before a cursor are still those that its reader has got.

use std::ops::Range;
use std::time::Duration;

use futures_util::future::try_join_all;
use milena_client::{Client, Consumer, OffsetReset, OffsetSpec};

use super::consumer_options;
use crate::cursor::{Cursor, Offsets};
use crate::problem::{Answer, Problem};

/// Longest wait for a record that a partition is known to have.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Fails if the cursor has the id of another topic.
pub(super) async fn check_topic(client: &Client, cursor: &Cursor) -> Answer<()> {
    let id = client.topic(&cursor.topic, false).await?.id;
    match cursor.topic_id.is_some_and(|it| it != id) {
        true => Err(Problem::new(410, "the cursor is of an earlier topic of this name; read from=start")),
        false => Ok(()),
    }
}

/// Fails if a partition was truncated below the cursor, and names the cursor that skips nothing. Epochs without records
/// are removed from the cursor. A group's epoch `may_be_empty` from the start, as ListOffsets gives the leader's.
pub(super) async fn check_epochs(client: &Client, cursor: &mut Cursor, may_be_empty: bool) -> Answer<()> {
    let (topic, asked) = (&*cursor.topic.clone(), cursor.next.clone());
    let ask = |(index, epoch): (i32, i32)| async move {
        client.end_of_epoch(&(topic.to_owned(), index), epoch).await.map(|end| (index, epoch, end))
    };
    for (index, epoch, end) in try_join_all(cursor.epochs.clone().into_iter().map(ask)).await? {
        let next = asked[&index];
        let common = match end {
            Some((found, end)) if found == epoch && end >= next => continue,
            Some((_, end)) if end == next && may_be_empty => next,
            Some((_, end)) if end < next && is_compacted(client, topic, index, end..next).await? => next,
            Some((found, end)) if found == epoch => end,
            // The reader's epoch may have begun anywhere.
            _ => client.offsets(topic, &[index], OffsetSpec::Earliest, true).await?[&index],
        };
        cursor.epochs.remove(&index);
        cursor.next.insert(index, common);
    }
    if cursor.next == asked {
        return Ok(());
    }
    let text = "records before the cursor were lost, as in an unclean election";
    Err(Problem::new(
        410,
        format!("{text}; to skip none of those in their place, go on at the cursor {cursor}"),
    ))
}

/// Whether the partition has no record at these offsets, but a later one.
async fn is_compacted(client: &Client, topic: &str, index: i32, offsets: Range<i64>) -> Answer<bool> {
    if client.offsets(topic, &[index], OffsetSpec::Latest, true).await?[&index] <= offsets.end {
        return Ok(false);
    }
    let start = [((topic.to_owned(), index), OffsetSpec::At(offsets.start))];
    let batches =
        Consumer::assign(client, consumer_options(OffsetReset::None), start).poll(READ_TIMEOUT).await?;
    let first = batches.iter().flat_map(|it| it.iter()).next().transpose()?;
    Ok(first.is_some_and(|it| it.offset.0 >= offsets.end))
}

/// Adds the leader epochs that the cursor lacks. The partitions begin at `starts`.
pub(super) async fn add_epochs(client: &Client, cursor: &mut Cursor, starts: &Offsets) -> Answer<()> {
    let lacking =
        cursor.next.iter().filter(|(it, next)| !cursor.epochs.contains_key(it) && **next > starts[it]);
    let found =
        try_join_all(lacking.map(|(it, next)| epoch_before(client, &cursor.topic, *it, *next))).await?;
    cursor.epochs.extend(found);
    Ok(())
}

/// The partition, and the first leader epoch that ends at `offset` or later.
async fn epoch_before(client: &Client, topic: &str, index: i32, offset: i64) -> Answer<(i32, i32)> {
    let (partition, mut least, mut most) = ((topic.to_owned(), index), 0, i32::MAX);
    while least < most {
        // Epochs are small numbers, so the search first doubles.
        let epoch = least + least.min((most - least) / 2);
        match client.end_of_epoch(&partition, epoch).await? {
            Some((_, end)) if end < offset => least = epoch + 1,
            _ => most = epoch,
        }
    }
    Ok((index, least))
}
