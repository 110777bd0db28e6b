//! Gathers the changes of all share partitions of this broker into one command at a time. While a command is on its way,
//! the next one grows.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use milena_config::OffsetReset;
use milena_group::StartFrom;
use milena_replica::OffsetQuery;
use milena_server_common::clock;
use milena_share::LeaderState;
use milena_share::message::{Answer, Command, PartitionState, TakeOver};
use prost::Message;
use tracing::{debug, info};

use super::partition::{Phase, SharePartition, now_ms};
use super::{Shares, dead_letters};

/// A command takes no further partition beyond this size.
const COMMAND_BYTES: usize = 2 << 20;
/// Pause after a command without an answer.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// A command, and the partitions of its writes and of its take-overs.
#[derive(Default)]
struct Gathered {
    command: Command,
    writing: Vec<Arc<SharePartition>>,
    loading: Vec<Arc<SharePartition>>,
}

pub(crate) async fn run(shares: &Arc<Shares>) {
    let mut dead_letters = FuturesUnordered::new();
    loop {
        let storing = store_next(shares);
        tokio::pin!(storing);
        let stored = loop {
            tokio::select! {
                stored = &mut storing => break stored,
                Some(()) = dead_letters.next() => {}
            }
        };
        let due = stored.into_iter().filter(dead_letters::begins);
        dead_letters.extend(due.map(|partition| dead_letters::write_all(shares, partition)));
    }
}

/// Proposes one command, and returns the partitions for which it was answered.
async fn store_next(shares: &Shares) -> Vec<Arc<SharePartition>> {
    let gathered = gather(shares, shares.queue.take().await).await;
    if gathered.writing.is_empty() && gathered.loading.is_empty() {
        return Vec::new();
    }
    let answer = shares.store.propose(&gathered.command).await;
    let taken_over = answer.iter().flat_map(|it| &it.taken_over);
    // A schedule is too large for an answer. It is read from this node's own state, once that has the take-over.
    if taken_over.filter_map(|it| it.state.as_ref()).any(|it| it.delayed() > 0) {
        drop(shares.store.read().await);
    }
    let is_answered = answer.map(|answer| distribute(shares, &gathered, answer)).is_some();
    let partitions = gathered.writing.into_iter().chain(gathered.loading);
    if is_answered {
        shares.meters.commands.add(1);
        return partitions.collect();
    }
    partitions.for_each(|it| it.enqueue());
    tokio::time::sleep(RETRY_PAUSE).await;
    Vec::new()
}

async fn gather(shares: &Shares, partitions: Vec<Arc<SharePartition>>) -> Gathered {
    let (mut gathered, mut bytes) = (Gathered::default(), 0);
    for partition in partitions {
        if bytes > COMMAND_BYTES {
            partition.enqueue();
            continue;
        }
        let (write, is_loading) = partition.with_phase(|phase| match phase {
            Phase::Led(state) => (state.write(&partition.id), false),
            Phase::Loading => (None, !partition.is_retired()),
            Phase::Fenced => (None, false),
        });
        if let Some(write) = write {
            bytes += write.encoded_len();
            gathered.command.writes.push(write);
            gathered.writing.push(partition);
        } else if is_loading {
            let take_over = take_over(shares, &partition).await;
            bytes += take_over.encoded_len();
            gathered.command.take_overs.push(take_over);
            gathered.loading.push(partition);
        }
    }
    gathered
}

fn distribute(shares: &Shares, gathered: &Gathered, answer: Answer) {
    for ((partition, write), is_owner) in
        gathered.writing.iter().zip(&gathered.command.writes).zip(answer.written)
    {
        if !is_owner {
            fence(partition);
            continue;
        }
        let has_queue = partition.with_phase(|phase| {
            let Phase::Led(state) = phase else { return false };
            state.written(write.version);
            state.window.has_queue()
        });
        // Keys are free now, and the schedule may change again.
        if has_queue {
            partition.waiters.wake();
        }
        partition.announce_stored();
    }
    for (partition, taken_over) in gathered.loading.iter().zip(answer.taken_over) {
        match taken_over.state {
            Some(state) => lead(shares, partition, &state),
            None => fence(partition),
        }
    }
}

fn lead(shares: &Shares, partition: &Arc<SharePartition>, state: &PartitionState) {
    let end_of_epoch = |epoch| partition.replica().end_of_epoch(epoch, partition.tenure.leader_epoch);
    // Without the log it is unknown which of the stored offsets still exist.
    let Ok(end) = state.seen_in_epoch.map_or(Ok(None), end_of_epoch) else { return fence(partition) };
    let pages = {
        let states = shares.store.states.read().unwrap();
        match states.get(&partition.id) {
            _ if state.delayed() == 0 => None,
            Some(own) if own == state => Some(states.pages(&partition.id)),
            _ => return partition.enqueue(),
        }
    };
    let has_unknown_locks = has_unknown_locks(shares, partition, state);
    let mut state = LeaderState::new(state, pages.into_iter().flatten(), |_| end.map(|(_, end)| end.0));
    let settings = shares.settings(&partition.id.group);
    state.window.set_rules(settings.rules);
    state.window.allow_stored_locks(settings.stores_locks());
    state.window.inherit_locks(now_ms());
    if has_unknown_locks {
        let end = end_of_epoch(partition.tenure.leader_epoch - 1).ok().flatten();
        state.window.await_unknown_locks(end.map_or(i64::MAX, |it| it.1.0), &settings.limits);
    }
    if state.window.has_unknown_locks() {
        let (group, topic, partition) = dead_letters::names(partition);
        info!(
            event = "group",
            group,
            topic,
            partition,
            "the share group waits for the duration of a lock, because the former leader has stored no locks"
        );
    }
    partition.rules_index.store(settings.index, Ordering::Relaxed);
    let (id, start_offset) = (&partition.id, state.window.start());
    debug!(group = ?id.group, topic = %partition.replica().topic, id.partition, start_offset, "share partition loaded");
    partition.with_phase(|phase| *phase = Phase::Led(state));
    partition.enqueue();
    partition.waiters.wake();
}

fn has_unknown_locks(shares: &Shares, partition: &SharePartition, state: &PartitionState) -> bool {
    let has_predecessor = partition.has_predecessor.load(Ordering::Relaxed)
        || state.seen_in_epoch.is_some_and(|it| it < partition.tenure.leader_epoch);
    let group = || shares.coordinated.groups.read().unwrap().describe_share_group(&partition.id.group);
    has_predecessor
        && state.locks().is_none()
        && shares.settings(&partition.id.group).rules.is_ordered
        && group().is_some_and(|it| !it.members.is_empty())
}

fn fence(partition: &SharePartition) {
    partition.with_phase(|phase| *phase = Phase::Fenced);
    partition.retire();
    partition.announce_stored();
}

async fn take_over(shares: &Shares, partition: &SharePartition) -> TakeOver {
    partition.has_predecessor.fetch_or(shares.may_have_locks(&partition.id), Ordering::Relaxed);
    let tenure = &partition.tenure;
    let settings = shares.settings(&partition.id.group);
    let (leader_epoch, read_committed) = (tenure.leader_epoch, settings.read_committed);
    let find = |query| async move {
        let found = tenure.replica.find_offset(query, leader_epoch, read_committed).await;
        found.ok().map(|it| it.offset)
    };
    let (start_offset, is_chosen_by_operator) =
        match (tenure.start.from, settings.config.share_offset_reset()) {
            // In Kafka a negative offset stands for none.
            (StartFrom::Offset(offset @ 0..), _) => (Some(offset), true),
            (StartFrom::Beginning, _) | (_, OffsetReset::Earliest) => {
                (find(OffsetQuery::Earliest).await, false)
            }
            (_, OffsetReset::Latest) => (find(OffsetQuery::Latest).await, false),
            (_, OffsetReset::ByDuration(age)) => {
                let since =
                    clock::unix_ms().saturating_sub(age.as_millis().try_into().unwrap_or(i64::MAX)).max(0);
                // The end is taken first: a record that arrives between the two is young enough.
                let (latest, found) =
                    (find(OffsetQuery::Latest).await, find(OffsetQuery::Timestamp(since)).await);
                (found.and_then(|offset| if offset < 0 { latest } else { Some(offset) }), false)
            }
        };
    TakeOver {
        key: partition.id.to_message(),
        state_epoch: tenure.start.state_epoch,
        leader_epoch: tenure.leader_epoch,
        start_offset,
        is_chosen_by_operator,
    }
}
