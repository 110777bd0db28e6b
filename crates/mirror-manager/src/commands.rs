//! Carries out what an operator asks of a mirror. The caller has checked the permission.

use std::collections::BTreeSet;

use milena_cluster::Explained;
use milena_metadata::decide::Decision;
use milena_metadata::decide::mirrors::MirrorRefusal;
use milena_metadata::decide::mirrors::commands::{self, MirrorUpdate, Selection};
use milena_metadata::decide::mirrors::promotion::{self, Terms};
use milena_metadata::decide::mirrors::source::follow_acls;
use milena_metadata::mirror::{ClientSettings, Mirror, NameFilter};
use milena_metadata::{Image, Record};
use milena_registry::transfer::GivenUp;
use milena_reports::mirrors::{MirrorChange, MirrorCheck, MirrorSource, NewMirror};
use milena_security::Acl;
use milena_server_common::clock;
use milena_wire::ErrorCode;
use tracing::warn;

use crate::MirrorManager;
use crate::error::MirrorError;
use crate::source::{QUESTION_TIMEOUT, Source};

/// Longest wait until all brokers have applied a change.
const TIMEOUT_MS: i32 = 15_000;

impl MirrorManager {
    /// Says what a mirror would copy. With `creates`, it creates the mirror and its topics unless the check finds a
    /// problem. `records` gets the change, for the audit log.
    pub async fn check_or_create(
        &self,
        new: NewMirror,
        creates: bool,
        records: &mut Vec<Record>,
    ) -> Result<MirrorCheck, Explained> {
        let mut mirror = mirror_of(new.clone());
        let image = self.image();
        let allowed = commands::create(&image, &mirror, &mut milena_random::word).map(drop);
        let (mut check, survey) = self.check(&image, &mirror, &new, &GivenUp::default()).await;
        check.problems.extend(allowed.err().filter(|_| creates).map(|refusal| refusal.to_string()));
        if creates && check.problems.is_empty() {
            mirror.source_cluster_id.clone_from(&check.source_cluster_id);
            self.command(records, |image| commands::create(image, &mirror, &mut milena_random::word)).await?;
            // The coordinator would create them a moment later, and does so after a failure here.
            let _ = self.follow_topics(&mirror.name, &survey.topics).await;
        }
        Ok(check)
    }

    /// Changes a mirror, and returns the names of the topics that have changed.
    pub async fn change_mirror(
        &self,
        mirror: &str,
        change: MirrorChange,
        records: &mut Vec<Record>,
    ) -> Result<Vec<String>, Explained> {
        let (now_ms, of) = (clock::unix_ms(), |topics| Selection { mirror, topics });
        match &change {
            MirrorChange::Update { source, bytes_per_second } => {
                let source = match source {
                    Some(source) => Some(self.reach(mirror, source.clone()).await?),
                    None => None,
                };
                let update = MirrorUpdate { source, bytes_per_second: *bytes_per_second };
                self.command(records, |image| commands::update(image, mirror, &update))
                    .await
                    .map(|()| Vec::new())
            }
            MirrorChange::Pause { topics } => {
                self.command(records, |image| commands::pause(image, of(topics), now_ms)).await
            }
            MirrorChange::Resume { topics, accept_loss } => {
                self.command(records, |image| commands::resume(image, of(topics), *accept_loss, now_ms)).await
            }
            MirrorChange::Promote { topics, quiet_ms, timeout_ms, accept_loss } => {
                let terms = Terms {
                    quiet_ms: (*quiet_ms).into(),
                    timeout_ms: (*timeout_ms).into(),
                    accepts_loss: *accept_loss,
                };
                self.begin_promotion(of(topics), terms, records).await
            }
            MirrorChange::Failover { topics } => {
                self.command(records, |image| promotion::fail_over(image, of(topics), now_ms)).await
            }
            MirrorChange::ConsistentFailover => self.begin_consistent_failover(mirror, records).await,
            MirrorChange::Select { topics, exclude_topics, exclude_groups, acls } => {
                let topics = NameFilter { included: topics.clone(), excluded: exclude_topics.clone() };
                let groups = NameFilter { included: Vec::new(), excluded: exclude_groups.clone() };
                self.command(records, |image| {
                    commands::select(image, mirror, (&topics, &groups), *acls, now_ms)
                })
                .await
            }
            MirrorChange::Resync { topics } => {
                let config = self.cluster.settings.broker().clone();
                self.command(records, |image| commands::resync(image, &config, of(topics), now_ms)).await
            }
            MirrorChange::Delete => {
                self.command(records, |image| commands::delete(image, mirror)).await.map(|()| Vec::new())
            }
        }
    }

    /// Copies the ACLs for the last time. The last of them are in the same change.
    async fn begin_promotion(
        &self,
        selection: Selection<'_>,
        terms: Terms,
        records: &mut Vec<Record>,
    ) -> Result<Vec<String>, Explained> {
        let acls = match self.copy_current_acls(selection.mirror).await {
            Err(why) if !terms.accepts_loss => {
                let text = format!(
                    "the source's ACLs cannot be copied: {why}; --accept-loss keeps those that are here"
                );
                return Err(Explained::new(ErrorCode::PolicyViolation, text));
            }
            Err(why) => {
                let mirror = selection.mirror;
                warn!(
                    mirror, %why, event = "mirror",
                    "the promotion keeps ACLs that may be older than the source's"
                );
                None
            }
            Ok(acls) => acls,
        };
        let decide = |image: &Image| {
            let copied =
                acls.as_ref().map_or(Decision::unchanged(()), |it| follow_acls(image, selection.mirror, it));
            let begun = promotion::begin(&copied.preview(image), selection, terms, clock::unix_ms())?;
            Ok(Decision { records: [copied.records, begun.records].concat(), answer: begun.answer })
        };
        self.command(records, decide).await
    }

    /// Copies the source's ACLs and returns them; `None` if the mirror does not copy them.
    async fn copy_current_acls(&self, name: &str) -> Result<Option<BTreeSet<Acl>>, MirrorError> {
        let Some(mirror) = self.image().mirrors().get(name).filter(|it| it.copies_acls).cloned() else {
            return Ok(None);
        };
        let source = Source::of(&mirror, &mut None, QUESTION_TIMEOUT).await?;
        let entries = source.acls().await?.complete()?;
        self.change_all(|image| follow_acls(image, name, &entries)).await?;
        Ok(Some(entries))
    }

    /// Connects with new addresses or credentials, so that wrong ones never replace those that work.
    async fn reach(
        &self,
        name: &str,
        source: MirrorSource,
    ) -> Result<(String, ClientSettings, String), Explained> {
        let mirror = mirror_of(NewMirror { name: name.to_owned(), source, ..NewMirror::default() });
        match Source::open(&mirror, QUESTION_TIMEOUT).await {
            Ok(source) => Ok((mirror.bootstrap, mirror.client, source.cluster_id)),
            Err(why) => Err(Explained::new(ErrorCode::InvalidConfig, why.to_string())),
        }
    }

    /// Makes a change that every live broker has applied on return.
    pub(crate) async fn command<T>(
        &self,
        records: &mut Vec<Record>,
        mut decide: impl FnMut(&Image) -> Result<Decision<T>, MirrorRefusal>,
    ) -> Result<T, Explained> {
        let noting = |image: &Image| {
            let decision = match decide(image) {
                Ok(Decision { records, answer }) => Decision { records, answer: Ok(answer) },
                Err(refusal) => Decision::unchanged(Err(Explained::new(refusal.code(), refusal.to_string()))),
            };
            records.clone_from(&decision.records);
            Ok(decision)
        };
        self.cluster.change(TIMEOUT_MS, noting).await?
    }
}

pub(crate) fn mirror_of(mut new: NewMirror) -> Mirror {
    new.exclude_topics.extend(milena_mirror::provider_topics(&new.topics));
    let filter = |included: Vec<String>, excluded| NameFilter {
        included: if included.is_empty() { vec!["*".to_owned()] } else { included },
        excluded,
    };
    Mirror {
        name: new.name,
        bootstrap: new.source.bootstrap,
        client: ClientSettings(new.source.client),
        topics: filter(new.topics, new.exclude_topics),
        groups: filter(new.groups, new.exclude_groups),
        copies_acls: new.acls,
        follows_truncation: new.follow_truncation,
        bytes_per_second: new.bytes_per_second,
        replication_factor: new.replication_factor.unwrap_or(-1),
        ..Mirror::default()
    }
}
