//! What has exceeded a budget in this process: for the log, the metrics and `milena doctor`.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use milena_config::budgets::{Budget, Budgets, Excess};
use milena_host::Instant;
use milena_host::NodeLocal;
use milena_reports::usage::ExcessReport;
use tracing::warn;

/// Time between two log lines about the same budget and subject.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// How long an excess is reported.
const KEPT: Duration = Duration::from_secs(600);
/// Most subjects of one budget that are logged and reported. Clients choose the names of topics.
const MOST: usize = 100;

static EXCESSES: NodeLocal<Mutex<BTreeMap<Budget, Excesses>>> = NodeLocal::new(Mutex::default);

#[derive(Default)]
struct Excesses {
    refused: u64,
    logged: u64,
    /// By subject, the last excess that has a line in the log, and its time.
    lines: BTreeMap<String, (Excess, Instant)>,
}

/// Counts an excess, and logs it unless it has a recent line.
pub fn note(excess: &Excess) {
    let Excess { budget, subject, message, is_refused, .. } = excess;
    let mut all = EXCESSES.lock().unwrap();
    let Excesses { refused, logged, lines } = all.entry(*budget).or_default();
    *(if *is_refused { refused } else { logged }) += 1;
    let is_recent =
        |(last, at): &(Excess, Instant)| at.elapsed() < LOG_INTERVAL && last.is_refused == *is_refused;
    if lines.get(subject).is_some_and(is_recent) {
        return;
    }
    if lines.len() >= MOST {
        lines.retain(|_, it| is_recent(it));
    }
    if lines.len() < MOST {
        lines.insert(subject.clone(), (excess.clone(), Instant::now()));
        drop(all);
        let action = if *is_refused { "refused" } else { "not refused" };
        warn!(event = "budget", cause = message, subject, "budget exceeded, {action}");
    }
}

/// For each budget that was exceeded: how often that was refused, and how often only logged.
pub fn counts() -> Vec<(Budget, u64, u64)> {
    EXCESSES.lock().unwrap().iter().map(|(budget, it)| (*budget, it.refused, it.logged)).collect()
}

/// The excesses of the last minutes, of the budgets that are still set.
pub fn recent(budgets: &Budgets) -> Vec<ExcessReport> {
    let all = EXCESSES.lock().unwrap();
    let lines = all.values().flat_map(|it| it.lines.values());
    let lines = lines.filter(|(it, at)| at.elapsed() < KEPT && budgets.has(it.budget));
    Vec::from_iter(lines.map(|(it, _)| ExcessReport {
        setting: it.budget.setting().to_owned(),
        subject: it.subject.clone(),
        message: it.message.clone(),
        is_refused: it.is_refused,
    }))
}
