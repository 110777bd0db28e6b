//! What happens to share partitions without a request: locks expire, pauses and delays end,
//! records leave the log, leaders change.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_share::Window;

use super::Shares;
use super::partition::{SharePartition, now_ms};

/// Interval between checks of the locks.
const TICK: Duration = Duration::from_millis(100);
/// Everything else is checked once in this many ticks, and by each request.
const TICKS_PER_REVIEW: u64 = 10;
/// A share partition without requests is unloaded after this time.
const IDLE_MS: u64 = 10 * 60 * 1_000;

pub(crate) async fn run(shares: &Shares) {
    for tick in 0..u64::MAX {
        let partitions = shares.all();
        if partitions.is_empty() {
            shares.has_loaded.notified().await;
        }
        for partition in partitions {
            expire(shares, &partition);
            if tick.is_multiple_of(TICKS_PER_REVIEW) {
                review(shares, &partition);
            }
        }
        tokio::time::sleep(TICK).await;
    }
}

fn expire(shares: &Shares, partition: &Arc<SharePartition>) {
    let now_ms = now_ms();
    let is_due = |window: &Window| window.has_queue() || window.next_expiry().is_some_and(|at| at <= now_ms);
    if partition.look(is_due) == Some(true) {
        let limits = shares.settings(&partition.id.group).limits;
        let count = partition.change(|window| {
            window.advance(&limits);
            window.expire(&limits, now_ms)
        });
        shares.meters.expired.add(count.unwrap_or(0) as u64);
    }
}

fn review(shares: &Shares, partition: &Arc<SharePartition>) {
    let is_current = shares.is_current(partition);
    let is_idle = now_ms() > partition.used_ms.load(Ordering::Relaxed) + IDLE_MS
        && partition.look(|it| {
            it.next_expiry().is_none() && it.given_up().next().is_none() && it.waiting().delayed == 0
        }) == Some(true);
    if is_current {
        partition.follow_log_start();
    }
    partition.excerpts.lock().unwrap().expire();
    if partition.look(Window::has_queue) == Some(true) {
        let settings = shares.settings(&partition.id.group);
        partition.report_notices(&settings.limits, &shares.meters);
        partition.count_keys(&settings.limits);
        partition.follow(&settings);
        if settings.rules.reads_times {
            shares.has_delays.notify_one();
        }
    } else {
        *partition.key_count.lock().unwrap() = Default::default();
    }
    if !is_current || is_idle {
        shares.unload(partition);
    }
}
