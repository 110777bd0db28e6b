//! The work for a whole mirror, on the broker that coordinates the groups: topics, settings, ACLs, offsets, and the
//! promotion. All that it must remember is in the metadata, so the next coordinator goes on where this one stopped.

mod acls;
mod deleted_offsets;
mod late_records;
mod logins;
mod offsets;
mod point;
mod promotion;
mod topics;
mod unlisted;
mod used_groups;

use std::collections::BTreeMap;
use std::time::Duration;

use milena_metadata::Image;
use milena_metadata::decide::mirrors::promotion::promoting;
use milena_metadata::decide::mirrors::source::LeftOut;
use milena_metadata::mirror::{Mirror, MirrorState};
use milena_mirror::Promotion;
use milena_reports::mirrors::Supervision;
use milena_reports::readiness::NEEDED;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use crate::MirrorManager;
use crate::error::MirrorError;
use crate::followed::Followed;
use crate::manager::Running;
use crate::source::{Catalog, QUESTION_TIMEOUT, Source, SourceGroups, Survey};
pub use late_records::LATE_RECORDS;
use logins::Logins;
use offsets::Round;
pub(crate) use offsets::release_offsets;
use point::PointSearch;
use used_groups::UsedGroup;

/// The pause between two rounds. A source with very many topics or groups gets four times the duration of a round.
const ROUND_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(15);
/// The pause while a promotion waits.
const PROMOTION_PAUSE: Duration = Duration::from_millis(100);
/// The interval at which ACLs and quotas are read, and the source of promoted topics is looked at.
const SLOW_INTERVAL: Duration = Duration::from_secs(5);

/// What the supervisor has seen, for reports.
#[derive(Default)]
pub(crate) struct Observed {
    /// Its ages are filled in by [`Observed::report`].
    supervision: Supervision,
    failing_since: Option<Instant>,
    /// When the offsets that are stored here were read.
    offsets_read_at: Option<Instant>,
    /// As `offsets_read_at`, also if the source refuses some groups.
    deletions_read_at: Option<Instant>,
    /// When the offsets that wait for the copies were read.
    offsets_wait_since: Option<Instant>,
    logins: Option<Logins>,
    /// Whether a failover had no obstacle a few seconds ago.
    pub(crate) is_ready: bool,
}

struct Supervisor<'a> {
    manager: &'a MirrorManager,
    running: &'a Running,
    source: Option<Source>,
    catalog: Catalog,
    followed: Followed,
    /// The source's topics in the last round.
    survey: Survey,
    /// Those of them that could not be created or extended here.
    refused: LeftOut,
    /// Offsets that wait for the copies.
    round: Option<Round>,
    /// The last group whose unlisted offsets a round has had.
    unlisted_after: Option<String>,
    /// The groups that took no offsets in the last round.
    used_groups: BTreeMap<String, UsedGroup>,
    promotion: Option<Promotion>,
    search: PointSearch,
    /// Sentences about topics that the source has created after the promotion.
    late_topics: Vec<String>,
    next_slow: Instant,
    /// Why the ACLs were not copied.
    acls_left_out: Option<String>,
}

/// Supervises while this broker is the coordinator, until it is dropped.
pub(crate) async fn run(manager: &MirrorManager, running: &Running) {
    loop {
        *running.observed.lock().unwrap() = None;
        manager.until_coordinator(true).await;
        *running.observed.lock().unwrap() = Some(Observed::default());
        let mut supervisor = Supervisor {
            manager,
            running,
            source: None,
            catalog: Catalog::default(),
            followed: Followed::default(),
            survey: Survey::default(),
            refused: LeftOut::new(),
            round: None,
            unlisted_after: None,
            used_groups: BTreeMap::new(),
            promotion: None,
            search: PointSearch::default(),
            late_topics: Vec::new(),
            next_slow: Instant::now(),
            acls_left_out: None,
        };
        tokio::select! {
            () = supervisor.run() => {}
            () = manager.until_coordinator(false) => {}
        }
    }
}

impl Supervisor<'_> {
    async fn run(&mut self) {
        let (mut changes, mut judged_at) = (self.manager.cluster.view.indexes(), Instant::now());
        loop {
            let began = Instant::now();
            let outcome = self.step().await;
            let has_succeeded = outcome.is_ok();
            self.source.take_if(|it| it.is_replaced());
            self.note_outcome(outcome, began);
            let is_promoting = || promoting(&self.manager.image(), &self.running.name).next().is_some();
            if is_promoting() {
                sleep(PROMOTION_PAUSE).await;
            } else {
                let pause = if has_succeeded { began.elapsed() * 4 } else { ROUND_PAUSE };
                if judged_at.elapsed() >= SLOW_INTERVAL {
                    judged_at = Instant::now();
                    self.judge_readiness().await;
                }
                let begins = async { while changes.changed().await.is_ok() && !is_promoting() {} };
                let _ = timeout(pause.clamp(ROUND_PAUSE, LONGEST_PAUSE), begins).await;
            }
        }
    }

    async fn step(&mut self) -> Result<(), MirrorError> {
        let image = self.manager.image();
        let Some(mirror) = image.mirrors().get(&self.running.name).cloned() else { return Ok(()) };
        if promoting(&image, &mirror.name).next().is_some()
            || matches!(mirror.state, MirrorState::Promoting { .. })
        {
            return self.promote(&mirror).await;
        }
        self.promotion = None;
        self.observe(|it| {
            (it.supervision.promotion_waits_for, it.supervision.awaits_deletions) = (None, false)
        });
        let is_slow_due = Instant::now() >= self.next_slow;
        if is_slow_due {
            self.next_slow = Instant::now() + SLOW_INTERVAL;
            self.find_late_records(&mirror).await;
        }
        if mirror.state == MirrorState::Promoted {
            // A source may be switched off once all is promoted.
            self.round = None;
            let supervision = Supervision { left_out: self.late_topics.clone(), ..Supervision::default() };
            self.observe(|it| *it = Observed { supervision, ..Observed::default() });
            return Ok(());
        }
        self.publish_offsets().await?;
        let source = self.connect(&mirror).await?;
        if is_slow_due && mirror.copies_acls && mirror.state.is_copying() {
            self.copy_acls(&source, &mirror).await?;
        }
        let mut reads_logins = is_slow_due;
        self.observe(|it| reads_logins |= it.logins.is_none());
        if reads_logins && let Ok(logins) = Logins::read(self.manager, &source, &mirror).await {
            self.observe(|it| it.logins = Some(logins));
        }
        if mirror.state.is_copying() {
            self.followed.copy_schemas(self.manager, &source, None).await;
        }
        // The groups are read before the topics, so that no offset is taken for a topic that was created anew meanwhile.
        let read_at = Instant::now();
        let unlisted = self.read_unlisted((&source, &mirror), false).await;
        let groups =
            source.groups(&mirror.groups).await.and_then(|it| Ok(SourceGroups { unlisted: unlisted?, ..it }));
        if let Ok(groups) = &groups
            && is_slow_due
            && mirror.state.is_copying()
        {
            self.followed
                .copy_settings(self.manager, &self.manager.image(), (&source, &mirror, groups), false)
                .await?;
        }
        let replaced = self.sync_topics(&source, &mirror).await?;
        let mut groups = groups?;
        groups.groups.values_mut().for_each(|it| it.topics.retain(|name, _| !replaced.contains(name)));
        groups.unlisted.take_if(|_| !replaced.is_empty());
        let unread =
            groups.unsettled.iter().map(|group| format!("group {group}: its offsets cannot be read now"));
        self.observe(|it| it.supervision.left_out.extend(groups.left_out.iter().cloned().chain(unread)));
        self.report_used_groups(&groups);
        self.add_deleted_offsets(&source, &mirror, &mut groups).await?;
        self.begin_round(&source, &groups, read_at).await?;
        self.publish_offsets().await?;
        self.note_subscribers(&groups).await
    }

    async fn connect(&mut self, mirror: &Mirror) -> Result<Source, MirrorError> {
        Source::of(mirror, &mut self.source, QUESTION_TIMEOUT).await
    }

    /// Between two rounds, since the consistent point is missing for a moment in each.
    async fn judge_readiness(&self) {
        let image = self.manager.image();
        let mirror = image.mirrors().get(&self.running.name);
        let Some(mirror) = mirror.filter(|it| it.state != MirrorState::Promoted) else { return };
        let obstacles = self.manager.status_of(&image, mirror).await.failover_obstacles();
        self.observe(|it| it.is_ready = obstacles.is_some_and(|it| it.is_empty()));
    }

    fn observe(&self, act: impl FnOnce(&mut Observed)) {
        self.running.observed.lock().unwrap().as_mut().map(act);
    }

    fn note_outcome(&self, outcome: Result<(), MirrorError>, began: Instant) {
        let mirror = &self.running.name;
        self.observe(|it| {
            match (&outcome, it.failing_since) {
                (Err(error), None) => {
                    warn!(mirror, %error, event = "mirror", "the mirror does not follow its source")
                }
                (Ok(()), Some(_)) => info!(mirror, event = "mirror", "the mirror follows its source again"),
                _ => {}
            }
            it.failing_since = outcome.is_err().then(|| it.failing_since.unwrap_or(began));
            it.supervision.error = outcome.err().map(|it| it.to_string());
        });
    }
}

impl Observed {
    pub(crate) fn report(&self, image: &Image) -> Supervision {
        let logins = match &self.logins {
            Some(logins) => logins.lacking(image),
            None if self.failing_since.or(self.offsets_read_at).is_none() => Vec::new(),
            None => vec![format!("users: this coordinator could not compare them with the source's{NEEDED}")],
        };
        let age = |since: Instant| since.elapsed().as_secs_f64();
        Supervision {
            left_out: [logins, self.supervision.left_out.clone()].concat(),
            error_seconds: self.failing_since.map_or(0.0, age),
            offsets_age_seconds: self.offsets_read_at.map(age),
            deletions_age_seconds: self.deletions_read_at.map(age),
            offsets_wait_seconds: self.offsets_wait_since.map_or(0.0, age),
            ..self.supervision.clone()
        }
    }
}
