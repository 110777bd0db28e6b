//! Decides when topics are promoted: once their source has come to rest, and everything is copied.
//!
//! The owner begins an attempt, carries out each [`Task`], and passes on its [`Report`].

use std::collections::BTreeMap;

use milena_bug_switches::{Bug, is_on};
use milena_reports::words::listed;

use crate::QuietWatch;

/// An offset of each partition that is being promoted, by topic and number.
pub type Ends = BTreeMap<(String, i32), i64>;

const KEEPS_DELETED: &str = "the copies still have records that the source has deleted";
const HAS_CHANGED: &str = "the source has changed during the last step";

/// What the owner does next. The tasks of an attempt come in this order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Task {
    /// Copies the source's topics and schemas, and reports its high watermarks.
    #[default]
    Survey,
    /// Reads the source's groups, to find out early whether waiting is of no use.
    CheckGroups,
    /// Reports the source's high watermarks.
    ReadEnds,
    /// Reports the source's last stable offsets.
    ReadStableEnds,
    /// Reports how far the copies are.
    ReadCopies,
    /// Reads the groups for the last time, and copies schemas and settings.
    CopyLastState,
    /// Reports the source's high watermarks again.
    ConfirmEnds,
    /// Stores the offsets of these groups.
    StoreOffsets,
    /// Promotes the topics at [`Promotion::ends`].
    Finish,
}

/// The result of a [`Task`].
#[derive(Debug)]
pub enum Report {
    /// It is done, and has nothing to report.
    Done,
    /// The offsets that it has read.
    Ends(Ends),
    /// The copies whose leaders have heard from the source lately.
    Copies(BTreeMap<(String, i32), CopyState>),
    /// The metadata has other partitions to promote than [`Promotion::ends`].
    Outdated,
    /// The source is not ready for it.
    Early(String),
    /// It has failed, and may succeed later.
    Failed(String),
    /// Waiting is of no use.
    Impossible(String),
}

/// How far the copy of a partition is.
#[derive(Debug, Clone, Copy)]
pub struct CopyState {
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    /// Whether it has records that the source has deleted.
    pub keeps_deleted: bool,
}

/// What follows a [`Report`].
#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    /// The attempt goes on.
    Do(Task),
    /// Another attempt follows after a pause; see [`Promotion::obstacle`].
    Wait,
    /// The topics go back to mirroring, for this reason.
    GiveUp(String),
    /// The topics are promoted.
    Promoted,
}

/// A promotion under way. Another owner may begin a new one at any time.
#[derive(Debug, Default)]
pub struct Promotion {
    watch: QuietWatch<(String, i32)>,
    /// Whether the source's topics and groups have been read since it began, or since an error.
    is_surveyed: bool,
    obstacle: Option<String>,
    quiet_ms: i64,
    task: Task,
    /// When that task was given out.
    asked_ms: i64,
    ends: Ends,
    keeps_deleted: bool,
}

impl Promotion {
    /// Begins an attempt. After its deadline, a promotion that has had to wait is given up.
    pub fn attempt(&mut self, quiet_ms: i64, is_late: bool, now_ms: i64) -> Next {
        self.quiet_ms = quiet_ms;
        match self.obstacle.clone().filter(|_| is_late) {
            Some(obstacle) => Next::GiveUp(obstacle),
            None => self.give(if self.is_surveyed { Task::ReadEnds } else { Task::Survey }, now_ms),
        }
    }

    /// Takes the result of the last task.
    ///
    /// # Panics
    /// If that task does not have such a result.
    pub fn advance(&mut self, report: Report, now_ms: i64) -> Next {
        let next = match (self.task, report) {
            (_, Report::Impossible(why)) => return Next::GiveUp(why),
            (_, Report::Early(why)) => Err(why),
            (_, Report::Outdated) => Err(HAS_CHANGED.to_owned()),
            (_, Report::Failed(why)) => {
                self.is_surveyed = false;
                Err(why)
            }
            (Task::Survey, Report::Ends(ends)) => {
                self.watch.observe(&ends, now_ms);
                Ok(Task::CheckGroups)
            }
            (Task::CheckGroups, Report::Done) => {
                self.is_surveyed = true;
                Ok(Task::ReadEnds)
            }
            (Task::ReadEnds, Report::Ends(ends)) => {
                self.watch.observe(&ends, now_ms);
                self.ends = ends;
                self.restless().map_or(Ok(Task::ReadStableEnds), Err)
            }
            (Task::ReadStableEnds, Report::Ends(stable)) => {
                self.named(|place, end| stable.get(place) < Some(&end)).map_or(Ok(Task::ReadCopies), |it| {
                    Err(format!("transactions are open in {it} at the source"))
                })
            }
            (Task::ReadCopies, Report::Copies(copies)) => {
                let offsets = |place| copies.get(place).map(|it| [it.high_watermark, it.last_stable_offset]);
                self.keeps_deleted =
                    self.ends.keys().filter_map(|it| copies.get(it)).any(|it| it.keeps_deleted);
                self.named(|place, end| {
                    offsets(place) != Some([end; 2]) && !is_on(Bug::PromoteIncompleteCopy)
                })
                .map_or(Ok(Task::CopyLastState), |it| Err(format!("the copies of {it} are not complete")))
            }
            (Task::CopyLastState, Report::Done) => Ok(Task::ConfirmEnds),
            (Task::ConfirmEnds, Report::Ends(ends))
                if ends != self.ends && !is_on(Bug::PromoteChangedSource) =>
            {
                Err(HAS_CHANGED.to_owned())
            }
            (Task::ConfirmEnds, Report::Ends(_)) => Ok(Task::StoreOffsets),
            // The deletions follow the offsets that were just stored.
            (Task::StoreOffsets, Report::Done) if self.keeps_deleted => Err(KEEPS_DELETED.to_owned()),
            (Task::StoreOffsets, Report::Done) => Ok(Task::Finish),
            (Task::Finish, Report::Done) => return Next::Promoted,
            (task, report) => panic!("{report:?} is no result of {task:?}"),
        };
        match next {
            Ok(task) => self.give(task, now_ms),
            Err(obstacle) => {
                self.obstacle = Some(obstacle);
                Next::Wait
            }
        }
    }

    /// The source's high watermarks in this attempt.
    pub fn ends(&self) -> &Ends {
        &self.ends
    }

    /// What it last waited for.
    pub fn obstacle(&self) -> Option<&str> {
        self.obstacle.as_deref()
    }

    /// Whether only the deletion of records is missing.
    pub fn awaits_deletions(&self) -> bool {
        self.obstacle() == Some(KEEPS_DELETED)
    }

    fn give(&mut self, task: Task, now_ms: i64) -> Next {
        (self.task, self.asked_ms) = (task, now_ms);
        Next::Do(task)
    }

    /// Why the source does not count as being at rest.
    fn restless(&self) -> Option<String> {
        let restless = BTreeMap::from_iter(self.watch.restless(self.quiet_ms, self.asked_ms));
        match self.named(|place, _| restless.get(place) == Some(&true)) {
            Some(names) => Some(format!("producers still write to {names} at the source")),
            None => {
                (!restless.is_empty()).then(|| "the source has not been at rest for long enough".to_owned())
            }
        }
    }

    /// Names the partitions that are meant, given their ends; `None` if there are none.
    fn named<'a>(&'a self, is_meant: impl Fn(&'a (String, i32), i64) -> bool) -> Option<String> {
        let meant = self.ends.iter().filter(|(place, end)| is_meant(place, **end));
        listed(meant.map(|((topic, index), _)| format!("{topic}-{index}")))
    }
}
