//! Checks that the records before a cursor are still those that its reader has got.

use futures_util::future::try_join_all;
use milena_client::{Client, OffsetSpec};

use crate::cursor::{Cursor, Offsets};
use crate::problem::{Answer, Problem};

/// Fails if the cursor has the id of another topic.
pub(super) async fn check_topic(client: &Client, cursor: &Cursor) -> Answer<()> {
    let id = client.topic(&cursor.topic, false).await?.id;
    match cursor.topic_id.is_some_and(|it| it != id) {
        true => Err(Problem::new(410, "the cursor is of an earlier topic of this name; read from=start")),
        false => Ok(()),
    }
}

/// Fails if a partition was truncated below the cursor, and names the cursor that skips nothing.
pub(super) async fn check_epochs(client: &Client, cursor: &Cursor) -> Answer<()> {
    let ask = |(index, epoch): (i32, i32)| async move {
        client.end_of_epoch(&(cursor.topic.clone(), index), epoch).await.map(|end| (index, end))
    };
    let mut common = cursor.clone();
    for (index, end) in try_join_all(cursor.epochs.clone().into_iter().map(ask)).await? {
        let (epoch, next) = (cursor.epochs[&index], cursor.next[&index]);
        let next = match end {
            Some((found, end)) if found == epoch => next.min(end),
            // The reader's epoch may have begun anywhere.
            _ => {
                common.epochs.remove(&index);
                client.offsets(&cursor.topic, &[index], OffsetSpec::Earliest, true).await?[&index]
            }
        };
        common.next.insert(index, next);
    }
    if common.next == cursor.next {
        return Ok(());
    }
    let text = "records before the cursor were lost, as in an unclean election";
    Err(Problem::new(
        410,
        format!("{text}; to skip none of those in their place, go on at the cursor {common}"),
    ))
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
