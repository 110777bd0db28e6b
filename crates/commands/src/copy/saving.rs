//! The copy by which another command saves records before it removes them.

use milena_admin::failure::{Failure, Outcome};
use milena_admin::topics;
use milena_client::Client;
use milena_tool_common::output::complain;

use super::copier::{Copier, Span, State};
use super::log::Log;
use super::{Selection, identity, journal, target};

/// Copies the committed records of `spans` to the same partitions of a topic, which is created if it is missing. A call
/// with the same first offsets goes on after the earlier ones. Returns the records of all calls.
pub(crate) async fn save(
    (from, topic): (&Client, &str),
    (to, name): (&Client, &str),
    spans: &[Span],
) -> Outcome<u64> {
    let source = Log::present(from, topic, true).await?;
    for &Span(partition, _, end) in spans {
        if source.bounds(partition).await?.end < end {
            return Err(Failure::new(format!(
                "the last records of {topic}-{partition} are not committed yet"
            ))
            .hint("`milena txn list` shows open transactions, and `milena txn abort` ends one"));
        }
    }
    let mut target = match target::find(to, name).await? {
        Some(target) => target,
        None => target::create(to, &target::design(to, name, &source).await?).await?,
    };
    if target.partitions < source.partitions {
        topics::add_partitions(to, name, source.partitions, None).await?;
        target.partitions = source.partitions;
    }
    let journal =
        journal(&target, &(identity(&source), Vec::from_iter(spans.iter().map(|it| (it.0, it.1)))))?;
    let (state, batch_bytes): (State<()>, _) =
        (journal.load().await?.unwrap_or_default(), target::examine(&source, &target).await);
    let route = Selection { partitioner: None, partitions: target.partitions };
    let mut copier = Copier::start((source, target), journal, state, batch_bytes).await?;
    copier.finish(&route).await?;
    copier.state.begin(copier.state.rest_of(spans));
    copier.finish(&route).await?;
    if copier.missed > 0 {
        complain!(
            "warning: retention has removed {} offsets of {topic} before they were saved",
            copier.missed
        );
    }
    Ok(copier.state.records)
}
