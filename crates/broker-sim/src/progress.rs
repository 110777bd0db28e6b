//! Judges whether the load's work goes on, and whether health tells when it does not.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_drill::workload::{Recorder, committers_group};
use milena_history_check::{Event, History, Micros, Outcome, Settled};
use tokio::time::sleep;

use crate::operator::Operator;
use crate::plan::{LONGEST_STALL, PARTITIONS, Plan};

/// The group whose commits are longer than a packet.
pub const LONG_COMMITTER: &str = "long";
pub const TRANSACTION: &str = "transaction";
/// Health is asked during stalls of this length.
const SUSPICIOUS_STALL: Micros = 10_000_000;
const LOOK: Duration = Duration::from_millis(200);

pub struct Progress<'a> {
    plan: &'a Plan,
    recorder: &'a Recorder,
    operator: &'a Operator,
    pub history: History,
    /// By their names.
    works: BTreeMap<String, Work>,
    /// When health has last failed.
    alarm: Micros,
    pub longest_stall: Micros,
    /// How often the clients have got each error since the work was last due.
    errors: BTreeMap<String, u64>,
}

struct Work {
    succeeded: Micros,
    /// Since when it has no excuse.
    due: Option<Micros>,
}

impl<'a> Progress<'a> {
    pub fn new(plan: &'a Plan, topic: &str, recorder: &'a Recorder, operator: &'a Operator) -> Self {
        let writes = (0..PARTITIONS).map(|it| format!("write to {topic}-{it}"));
        let names = writes.chain([
            format!("commit of {}", committers_group(topic)),
            format!("commit of {LONG_COMMITTER}"),
            TRANSACTION.to_owned(),
        ]);
        let works = names.map(|it| (it, Work { succeeded: recorder.now(), due: None })).collect();
        let (history, errors) = Default::default();
        Self { plan, recorder, operator, history, works, alarm: 0, longest_stall: 0, errors }
    }

    /// Says which kinds of work have no excuse from now on.
    pub fn expect(&mut self, is_due: impl Fn(&str) -> bool) {
        self.errors.clear();
        for (name, work) in &mut self.works {
            work.due = work.due.or(Some(self.recorder.now())).filter(|_| is_due(name));
        }
    }

    /// Waits until every kind of work has succeeded again.
    pub async fn resumes(&mut self) -> Result<(), String> {
        let began = self.recorder.now();
        self.expect(|_| true);
        while self.works.values().any(|it| it.succeeded <= began) {
            self.look().await?;
        }
        Ok(())
    }

    /// Waits for a moment, and judges the stalls.
    pub async fn look(&mut self) -> Result<(), String> {
        sleep(LOOK).await;
        self.collect();
        let (now, [limit, longest]) = (
            self.recorder.now(),
            [self.plan.longest_stall(), LONGEST_STALL].map(|it| it.as_micros() as Micros),
        );
        for (name, Work { succeeded, due }) in &self.works {
            let is_overdue = due.is_some_and(|it| now >= it.max(*succeeded) + limit);
            if is_overdue || (now >= succeeded + SUSPICIOUS_STALL && self.alarm <= *succeeded) {
                let health = self.operator.health().await;
                if is_overdue || (health.is_ok() && now >= succeeded + longest) {
                    let (seconds, health) =
                        ((now - succeeded) / 1_000_000, health.err().unwrap_or("green".into()));
                    return Err(format!(
                        "no {name} for {seconds} s; health: {health}; errors: {:?}",
                        self.errors
                    ));
                }
                self.alarm = if health.is_err() { now } else { self.alarm };
                break;
            }
        }
        Ok(())
    }

    fn collect(&mut self) {
        let (History { mut events, .. }, errors) = self.recorder.take();
        for (name, at) in events.iter().filter_map(work_of) {
            if let Some(work) = self.works.get_mut(&name) {
                self.longest_stall = self.longest_stall.max(at.saturating_sub(work.succeeded));
                work.succeeded = at;
            }
        }
        self.history.events.append(&mut events);
        for (name, count) in errors.into_values().flatten() {
            *self.errors.entry(name).or_default() += count;
        }
    }
}

fn work_of(event: &Event) -> Option<(String, Micros)> {
    let is_acked = |it: &Outcome| matches!(it, Outcome::Acked { .. });
    match event {
        Event::Send(it) if is_acked(&it.outcome) && it.transaction.is_none() => {
            Some((format!("write to {}", it.partition), it.ended))
        }
        Event::Commit(it) if is_acked(&it.outcome) => Some((format!("commit of {}", it.group), it.ended)),
        Event::Transaction(it) if it.settled == Settled::Committed => {
            Some((TRANSACTION.to_owned(), it.ended))
        }
        _ => None,
    }
}
