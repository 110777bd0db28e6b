//! The slow pass over all logs. Its progress is in the file `scrub-progress`, so that restarts do not keep it from
//! ending.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use milena_host::Instant;
use milena_host::waiting::block_on;
use milena_log::{CleaningError, fs};
use milena_records::Offset;
use milena_server_common::{clock, task};
use tracing::{debug, warn};

use super::schedule::Schedule;
use super::{Scrubber, verify};

/// The pass works for this long before it rests.
const SHORTEST_WORK: Duration = Duration::from_millis(2);
/// The speed of a pass is known after this time.
const MEASURED: Duration = Duration::from_secs(60);
/// Interval of the checks whether a pass is due, and of the writes of its progress.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// A pass that has begun.
#[derive(Debug, Clone, Default)]
struct Pass {
    began_ms: i64,
    /// Topic, partition and offset up to which it has come.
    reached: (String, i32, i64),
}

impl Scrubber {
    pub(super) async fn verify_in_background(self: &Arc<Self>) {
        let text = fs::read_to_string(&self.progress_file()).unwrap_or_default();
        let mut words = text.split_whitespace();
        let is_past = |time: &i64| (1..=clock::unix_ms()).contains(time);
        self.state().verified_ms = words.next().and_then(|it| it.parse().ok()).filter(is_past);
        let mut pass = parse(words).filter(|it| is_past(&it.began_ms));
        let interval_ms = self.settings.broker().scrub_interval_ms();
        let mut last_ms = None;
        if interval_ms == 0 {
            return;
        }
        loop {
            tokio::time::sleep(CHECK_INTERVAL.min(Duration::from_millis(interval_ms as u64))).await;
            let now_ms = clock::unix_ms();
            let is_recent = |time: i64| (0..interval_ms).contains(&(now_ms - time));
            if pass.is_some() || !last_ms.into_iter().chain(self.state().verified_ms).any(is_recent) {
                let (this, pass) =
                    (Arc::clone(self), pass.take().unwrap_or(Pass { began_ms: now_ms, ..Pass::default() }));
                last_ms = Some(now_ms);
                task::blocking(move || this.go_on(pass)).await;
            }
        }
    }

    /// Records that everything was verified that the logs held at `began_ms`.
    pub(super) fn all_verified(&self, began_ms: i64) {
        let before = self.state().verified_ms.filter(|it| *it <= clock::unix_ms());
        self.state().verified_ms = before.max(Some(began_ms));
        self.save(None);
    }

    fn go_on(&self, Pass { began_ms, reached: (topic, index, offset) }: Pass) {
        let mut replicas = self.partitions.all();
        let interval = Duration::from_millis(self.settings.broker().scrub_interval_ms() as u64);
        let all_bytes: u64 = replicas.iter().map(|it| it.size_bytes()).sum();
        replicas.retain(|it| (&*it.topic, it.index) >= (&*topic, index));
        replicas.sort_by(|a, b| (&a.topic, a.index).cmp(&(&b.topic, b.index)));
        let (mut works_since, mut saved, mut is_complete) = (Instant::now(), Instant::now(), true);
        let used = Duration::from_millis((clock::unix_ms() - began_ms).max(0) as u64);
        let left_bytes = replicas.iter().map(|it| it.size_bytes()).sum();
        let mut schedule = Schedule::new(left_bytes, interval.saturating_sub(used));
        let (resumed, mut has_warned) = (Instant::now(), false);
        let mut pace = |bytes| {
            schedule.count(bytes);
            if works_since.elapsed() >= SHORTEST_WORK {
                // A disk that stood still must not end the pass for hours.
                self.rest(schedule.rest(works_since.elapsed(), resumed.elapsed()).min(CHECK_INTERVAL));
                works_since = Instant::now();
                has_warned = has_warned
                    || (resumed.elapsed() > MEASURED
                        && warn_if_late(all_bytes, schedule.best_rate(), interval));
            }
            !self.shutdown.is_cancelled()
        };
        for replica in replicas {
            let from = if (&*replica.topic, replica.index) == (&*topic, index) { offset } else { 0 };
            let reached = |end: Offset| {
                if is_complete && saved.elapsed() > CHECK_INTERVAL {
                    self.save(Some(Pass {
                        began_ms,
                        reached: (replica.topic.to_string(), replica.index, end.0),
                    }));
                    saved = Instant::now();
                }
            };
            match verify(&replica, Offset(from), &mut pace, reached) {
                Ok(()) => {}
                Err(CleaningError::GivenUp) => return,
                Err(error) => {
                    warn!(topic = %replica.topic, partition = replica.index, %error, "log not verified");
                    is_complete = false;
                }
            }
        }
        if is_complete && self.partitions.unopened(self.broker, None).is_empty() {
            self.all_verified(began_ms);
        }
    }

    /// Blocks this thread, but not beyond the shutdown.
    pub(super) fn rest(&self, time: Duration) {
        block_on(&self.runtime, self.shutdown.run_until_cancelled(async { tokio::time::sleep(time).await }));
    }

    /// Not synced: without the file, the next pass only begins earlier.
    fn save(&self, pass: Option<Pass>) {
        let pass = pass.map(|Pass { began_ms, reached: (topic, index, offset) }| {
            format!("{began_ms} {topic} {index} {offset}\n")
        });
        let text = format!("{}\n{}", self.state().verified_ms.unwrap_or(0), pass.unwrap_or_default());
        if let Err(error) = fs::write(&self.progress_file(), &text) {
            debug!(%error, "progress of the scrubber not written");
        }
    }

    fn progress_file(&self) -> PathBuf {
        self.data_dirs.first().root().join("scrub-progress")
    }
}

/// Says what a pass can do, if it cannot verify `bytes` within its `interval`. Returns whether that is so.
fn warn_if_late(bytes: u64, bytes_per_second: f64, interval: Duration) -> bool {
    let needed_s = bytes as f64 / bytes_per_second;
    let is_late = needed_s > interval.as_secs_f64();
    if is_late {
        warn!(
            bytes,
            bytes_per_second = bytes_per_second as u64,
            needed_ms = (needed_s * 1e3) as u64,
            event = "disk",
            "verifying the logs takes longer than milena.scrub.interval.ms; raise it, or run `milena cluster verify`"
        );
    }
    is_late
}

fn parse<'a>(mut words: impl Iterator<Item = &'a str>) -> Option<Pass> {
    let (began_ms, topic) = (words.next()?.parse().ok()?, words.next()?.to_owned());
    Some(Pass { began_ms, reached: (topic, words.next()?.parse().ok()?, words.next()?.parse().ok()?) })
}
