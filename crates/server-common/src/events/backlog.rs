//! Events that are not written yet, and the limits of their number.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;

use milena_host::NodeLocal;
use milena_reports::TimelineEvent;
use tokio::sync::Notify;

use super::changes::ERASURE;

/// The backlog of this node. It is never locked during I/O.
pub(super) static BACKLOG: NodeLocal<Mutex<Backlog>> = NodeLocal::new(|| Mutex::new(Backlog::new()));
/// Wakes the task that writes the backlog.
pub(super) static NOTED: NodeLocal<Notify> = NodeLocal::new(Notify::new);

/// Most events of one origin in memory while the disk takes none; the oldest are dropped.
pub(super) const MOST: usize = 1_000;
/// Most characters of one text in an event.
const TEXT_LENGTH: usize = 500;
const MINUTE_MS: i64 = 60_000;

/// What causes an event. Each origin has its own limits, so that clients cannot displace the history of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Cluster,
    Clients,
}

impl Origin {
    pub(super) const ALL: [Self; 2] = [Self::Cluster, Self::Clients];

    fn of(kind: &str) -> Self {
        if matches!(
            kind,
            "login" | "denied" | "budget" | "slow-request" | "transaction" | "group" | "rebalance"
        ) {
            Self::Clients
        } else {
            Self::Cluster
        }
    }

    /// Most events of one kind in a minute.
    fn per_minute(self) -> usize {
        if self == Self::Clients { 10 } else { 200 }
    }
}

pub(super) struct Backlog {
    /// For each origin its events with their numbers, which grow.
    queues: [VecDeque<(u64, TimelineEvent)>; 2],
    next: u64,
    /// For each kind when its present minute began, and its events since then.
    minutes: BTreeMap<String, (i64, usize)>,
}

impl Backlog {
    pub(super) const fn new() -> Self {
        Self { queues: [VecDeque::new(), VecDeque::new()], next: 0, minutes: BTreeMap::new() }
    }

    /// Adds an event unless its kind has had too many. The first one too many says that others are left out.
    pub(super) fn push(&mut self, mut event: TimelineEvent) {
        // A storm of deletions causes erasures, and nothing else tells what became of their topics.
        if event.kind == "topic" && event.message.starts_with(ERASURE) {
            return self.enqueue(Origin::Clients, event);
        }
        let origin = Origin::of(&event.kind);
        let (began_ms, count) = self.minutes.entry(event.kind.clone()).or_insert((event.time_ms, 0));
        if (event.time_ms - *began_ms).abs() >= MINUTE_MS {
            (*began_ms, *count) = (event.time_ms, 0);
        }
        *count += 1;
        match count.saturating_sub(origin.per_minute()) {
            0 => {}
            1 => {
                let message = "further events of this kind are left out for up to a minute".to_owned();
                event =
                    TimelineEvent { time_ms: event.time_ms, kind: event.kind, message, ..Default::default() };
            }
            _ => return,
        }
        self.enqueue(origin, event);
    }

    fn enqueue(&mut self, origin: Origin, mut event: TimelineEvent) {
        for text in event.details.values_mut().chain(&mut event.cause).chain([&mut event.message]) {
            if let Some((end, _)) = text.char_indices().nth(TEXT_LENGTH) {
                *text = format!("{}...", &text[..end]);
            }
        }
        let queue = &mut self.queues[origin as usize];
        if queue.len() == MOST {
            queue.pop_front();
        }
        queue.push_back((self.next, event));
        self.next += 1;
    }

    /// The events of an origin as those of `node`, and the number to pass to [`Self::written`].
    pub(super) fn unwritten(&self, origin: Origin, node: i32) -> (Vec<TimelineEvent>, u64) {
        let events =
            self.queues[origin as usize].iter().map(|(_, event)| TimelineEvent { node, ..event.clone() });
        (events.collect(), self.next)
    }

    /// Removes the events with numbers below `end`.
    pub(super) fn written(&mut self, origin: Origin, end: u64) {
        self.queues[origin as usize].retain(|(number, _)| *number >= end);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queues.iter().all(VecDeque::is_empty)
    }
}
