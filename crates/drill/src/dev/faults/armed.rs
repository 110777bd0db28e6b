//! Decides which armed fault hits a request, and keeps the list of what has happened. Times count from the start.

use std::collections::VecDeque;
use std::time::Duration;

use milena_admin::failure::{Failure, Outcome};

use super::fault::{Fault, Kind};

/// Bounds the armed faults, and each list of the report.
const MOST: usize = 1000;
/// A drawn fault hits so many topics, groups or transactional ids. Otherwise a test's own producer would take them all.
const TARGETS: usize = 3;

/// What a request is about.
#[derive(Default)]
pub struct Subject<'a> {
    pub client: &'a str,
    pub topics: Vec<&'a str>,
    pub groups: Vec<&'a str>,
    /// The topic, group or transactional id that a drawn fault hits once.
    pub target: &'a str,
}

#[derive(Debug, Clone, Copy)]
pub struct Hit {
    pub id: usize,
    pub kind: Kind,
    /// When the fault ends.
    pub until: Duration,
}

pub struct Event {
    pub at: Duration,
    pub name: String,
    pub what: String,
}

pub struct Happened {
    pub what: String,
    /// The ledger's count of repeated deliveries at that time.
    pub repeats: usize,
}

struct Entry {
    id: usize,
    fault: Fault,
    is_drawn: bool,
    /// How many more targets it hits.
    left: usize,
    targets: Vec<String>,
    until: Duration,
    /// What its first hit has done.
    happened: Option<Happened>,
}

#[derive(Default)]
pub struct Armed {
    entries: Vec<Entry>,
    last_id: usize,
    /// The latest events.
    pub events: VecDeque<Event>,
    pub event_count: usize,
    /// The first faults that were drawn.
    pub drawn: Vec<Kind>,
    /// The end of the latest fault.
    pub calm_from: Duration,
    /// How often all faults were ended. Chaos ends with the first time.
    pub calms: usize,
}

impl Armed {
    /// Returns the number of the fault.
    pub fn arm(&mut self, fault: Fault, now: Duration) -> Outcome<usize> {
        if self.entries.len() >= MOST {
            let over = self.entries.iter().position(|it| it.left == 0 && it.until <= now);
            self.entries
                .remove(over.ok_or_else(|| Failure::new(format!("{MOST} faults are armed: write calm")))?);
        }
        Ok(self.push(fault, false, 1))
    }

    /// Replaces the drawn faults.
    pub fn arm_drawn(&mut self, faults: Vec<Fault>) {
        self.entries.retain(|it| !it.is_drawn);
        self.drawn.extend(faults.iter().map(|it| it.kind).take(MOST.saturating_sub(self.drawn.len())));
        for fault in faults {
            let is_single = fault.kind.lasts() || matches!(fault.kind, Kind::Kill | Kind::Restart);
            self.push(fault, true, if is_single { 1 } else { TARGETS });
        }
    }

    /// Ends all faults.
    pub fn calm(&mut self) {
        self.calms += 1;
        for entry in &mut self.entries {
            (entry.left, entry.until) = (0, Duration::ZERO);
        }
    }

    pub fn has(&self, kind: Kind) -> bool {
        self.entries.iter().any(|it| it.fault.kind == kind && it.left > 0)
    }

    /// Whether a rebalance is armed for this client id.
    pub fn aims_at(&self, client: &str) -> bool {
        let aims = |it: &Fault| it.kind == Kind::Rebalance && it.client.as_deref() == Some(client);
        self.entries.iter().any(|it| it.left > 0 && aims(&it.fault))
    }

    /// The first fault that hits the request. `fits` gets its kind, and whether it was drawn. The caller reports the
    /// hit to [`Self::happen`] or [`Self::take_back`].
    pub fn hit(
        &mut self,
        subject: &Subject,
        now: Duration,
        fits: impl Fn(Kind, bool) -> bool,
    ) -> Option<Hit> {
        let id = self.next(subject, now, fits)?;
        let entry = self.entries.iter_mut().find(|it| it.id == id)?;
        if entry.until <= now {
            entry.left -= 1;
            entry.targets.push(subject.target.to_owned());
            entry.until = now + entry.fault.length;
        }
        self.calm_from = self.calm_from.max(entry.until);
        Some(Hit { id, kind: entry.fault.kind, until: entry.until })
    }

    /// The number of the fault that would hit the request.
    pub fn next(&self, subject: &Subject, now: Duration, fits: impl Fn(Kind, bool) -> bool) -> Option<usize> {
        let is_among =
            |aim: &Option<String>, names: &[&str]| aim.as_deref().is_none_or(|it| names.contains(&it));
        // A commit that fails lets the work go on, and then a kill after the next commit would show nothing.
        let awaits_restart = self.has(Kind::Restart);
        let entry = self.entries.iter().find(|it| {
            if awaits_restart && it.fault.kind.hits_commits() {
                return false;
            }
            let is_ready = it.left > 0 && !it.targets.iter().any(|it| it == subject.target);
            (is_ready || it.until > now)
                && is_among(&it.fault.topic, &subject.topics)
                && is_among(&it.fault.group, &subject.groups)
                && is_among(&it.fault.client, &[subject.client])
                && fits(it.fault.kind, it.is_drawn)
        });
        entry.map(|it| it.id)
    }

    /// Notes what a hit has done. A fault that lasts is noted once.
    pub fn happen(&mut self, hit: Hit, now: Duration, Happened { mut what, repeats }: Happened) {
        if let Some(entry) = self.entries.iter_mut().find(|it| it.id == hit.id) {
            if !entry.fault.length.is_zero() {
                if entry.happened.is_some() {
                    return;
                }
                what += &format!(" (for {:.1} s)", entry.fault.length.as_secs_f64());
            }
            entry.happened.get_or_insert_with(|| Happened { what: what.clone(), repeats });
        }
        self.note(hit.kind.to_string(), now, what);
    }

    /// Arms a fault again whose hit has had no effect.
    pub fn take_back(&mut self, hit: Hit) {
        if let Some(entry) = self.entries.iter_mut().find(|it| it.id == hit.id) {
            entry.left += 1;
            entry.targets.pop();
        }
    }

    pub fn note(&mut self, name: String, at: Duration, what: String) {
        if self.events.len() == MOST {
            self.events.pop_front();
        }
        self.events.push_back(Event { at, name, what });
        self.event_count += 1;
        self.calm_from = self.calm_from.max(at);
    }

    /// A fault that a line has asked for, and what it has done.
    pub fn requested(&self, id: usize) -> Option<(&Fault, Option<&Happened>)> {
        let entry = self.entries.iter().find(|it| it.id == id && !it.is_drawn)?;
        Some((&entry.fault, entry.happened.as_ref()))
    }

    /// Those of them that have not happened.
    pub fn missed(&self) -> impl Iterator<Item = &Fault> {
        self.entries.iter().filter(|it| !it.is_drawn && it.happened.is_none()).map(|it| &it.fault)
    }

    fn push(&mut self, fault: Fault, is_drawn: bool, left: usize) -> usize {
        self.last_id += 1;
        let (id, targets, until) = (self.last_id, Vec::new(), Duration::ZERO);
        self.entries.push(Entry { id, fault, is_drawn, left, targets, until, happened: None });
        id
    }
}
