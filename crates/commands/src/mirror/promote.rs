//! `milena mirror promote`
//!
//! The brokers promote, also after the command was interrupted. The command only waits and reports.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use milena_admin::failure::{Failure, Outcome};
use milena_admin::mirrors::{self, state};
use milena_admin::{counted, some_of, time};
use milena_client::Client;
use milena_reports::mirrors::{MirrorChange, MirrorStatus, TopicStatus};

use milena_tool_common::output::{complain, printable, say};

use tokio::time::{Instant, sleep};

use super::Selection;

/// The interval at which the brokers are asked.
const POLL: Duration = Duration::from_millis(100);
/// How long the command waits beyond the time-out of a promotion, for an election or for the leaders.
const GRACE: Duration = Duration::from_secs(30);

/// Arguments of `milena mirror promote`.
#[derive(Debug, Args)]
#[command(mut_arg("timeout", |it| it.help("After this time the promotion is given up, and the topics go on mirroring")))]
pub struct PromoteArgs {
    /// For how long the source must get no record.
    #[arg(long, value_name = "SPAN", default_value = "2s", value_parser = time::parse_span)]
    quiet_time: Duration,
    /// Promote although records, topics, groups or ACLs of the source could not be copied.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    selection: Selection,
}

impl PromoteArgs {
    pub(super) async fn run(self) -> Outcome {
        let (selection, timeout) = (&self.selection, self.selection.connection.timeout);
        if self.quiet_time >= timeout {
            return Err(
                Failure::new("--quiet-time is not shorter than --timeout").hint("give a longer --timeout")
            );
        }
        let client = selection.connection.open().await?;
        let before = mirrors::describe(&client, &selection.name).await?;
        warn_of_left_out(selection, &before);
        let milliseconds = |span: Duration| u32::try_from(span.as_millis()).unwrap_or(u32::MAX);
        let change = MirrorChange::Promote {
            topics: selection.topics.clone(),
            quiet_ms: milliseconds(self.quiet_time),
            timeout_ms: milliseconds(timeout),
            accept_loss: self.accept_loss,
        };
        mirrors::change(&client, &selection.name, change).await?;
        let after = until_promoted(&client, selection, &before, timeout, true).await?;
        let mut reasons: Vec<_> =
            selection.of(&after).map(|it| &it.reason).filter(|it| !it.is_empty()).collect();
        reasons.dedup();
        reasons.into_iter().for_each(|reason| complain!("warning: {}", printable(reason)));
        say(format_args!(
            "{} promoted; producers may write here",
            counted(selection.of(&after).count(), "topic")
        ))
    }
}

pub(super) fn warn_of_left_out(selection: &Selection, mirror: &MirrorStatus) {
    let mut weaker = BTreeMap::<_, Vec<_>>::new();
    for topic in selection.of(mirror) {
        if let Some(how) = &topic.less_durable {
            weaker.entry(how).or_default().push(&topic.name);
        }
    }
    for (how, topics) in weaker {
        complain!("warning: less durable than at the source: {}: {}", some_of(topics), printable(how));
    }
    let left_out = mirror.supervision.iter().flat_map(|it| &it.left_out);
    left_out.for_each(|what| complain!("warning: not copied: {}", printable(what)));
    if mirror.copied_acls > 0 && !mirror.copies_acls {
        complain!(
            "warning: the ACLs were last copied when the first promotion began; compare them with the source's"
        );
    }
}

/// Returns the status in which every leader accepts producers.
pub(super) async fn until_promoted(
    client: &Client,
    selection: &Selection,
    before: &MirrorStatus,
    timeout: Duration,
    is_verbose: bool,
) -> Outcome<MirrorStatus> {
    let (began, mut printed) = (Instant::now(), String::new());
    loop {
        let mirror = mirrors::describe(client, &selection.name).await;
        let mirror = mirror
            .map_err(|failure| failure.hint("the brokers go on; `milena mirror status` shows the result"))?;
        let Some(obstacle) = obstacle(selection, before, &mirror)? else { return Ok(mirror) };
        if began.elapsed() > timeout.saturating_add(GRACE) {
            let hint = format!("`milena mirror status {}` shows how it goes on", selection.name);
            return Err(
                Failure::new(format!("the promotion has not ended: {}", printable(&obstacle))).hint(hint)
            );
        }
        if is_verbose && obstacle != printed {
            say(format_args!("waiting: {}", printable(&obstacle)))?;
            printed = obstacle;
        }
        sleep(POLL).await;
    }
}

/// What a promotion waits for; an error if it has been given up.
fn obstacle(selection: &Selection, before: &MirrorStatus, now: &MirrorStatus) -> Outcome<Option<String>> {
    if now.is_failing_over {
        return Ok(Some("the replicas go back to the consistent point".to_owned()));
    }
    // A broker that has just started may not know of the promotion yet.
    let is_old = |it: &TopicStatus| {
        before.topics.iter().any(|old| (&old.name, old.since_ms) == (&it.name, it.since_ms))
    };
    let has_stopped =
        |it: &&TopicStatus| ![state::PROMOTING, state::PROMOTED].contains(&it.state.as_str()) && !is_old(it);
    if let Some(topic) = selection.of(now).find(has_stopped) {
        return Err(given_up(&now.name, topic));
    }
    if selection.of(now).any(mirrors::is_mirrored)
        || (selection.topics.is_empty() && now.state != state::PROMOTED)
    {
        let waits_for = now.supervision.as_ref().and_then(|it| it.promotion_waits_for.clone());
        return Ok(Some(waits_for.unwrap_or_else(|| "the coordinator examines the source".to_owned())));
    }
    let closed = selection.of(now).flat_map(|topic| {
        let closed =
            topic.partitions.iter().filter(|it| !it.progress.as_ref().is_some_and(|it| it.is_promoted));
        closed.map(|it| format!("{}-{}", topic.name, it.index))
    });
    let closed: Vec<_> = closed.collect();
    Ok((!closed.is_empty())
        .then(|| format!("the topics are promoted, but no leader of {} answers yet", some_of(&closed))))
}

fn given_up(mirror: &str, topic: &TopicStatus) -> Failure {
    let (name, reason) = (&topic.name, printable(&topic.reason));
    match topic.state.as_str() {
        state::FAILED => Failure::new(format!("topic {name} has failed: {reason}")).hint(&topic.remedy),
        state if reason.is_empty() => Failure::new(format!("the promotion was cancelled: topic {name} is {state}")),
        _ => Failure::new(reason).hint(format!(
            "the topics go on mirroring; remove the cause and promote again, or `milena mirror failover {mirror}` does \
             not wait for the source"
        )),
    }
}
