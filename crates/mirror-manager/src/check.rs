//! Finds out what a mirror would copy and what prevents it, without changing anything.

use std::collections::BTreeSet;

use milena_client::Target;
use milena_group::OffsetKind;
use milena_metadata::Image;
use milena_metadata::decide::mirrors::durability;
use milena_metadata::decide::mirrors::source::follow_topics;
use milena_metadata::mirror::{Mirror, NameFilter};
use milena_registry::transfer::{GivenUp, Item};
use milena_reports::mirrors::{MirrorCheck, NewMirror};
use milena_security::Operation;
use milena_server_common::clock;
use milena_transfer::{Access, ClusterState, Kind, Part, Plan, Transfer, TransferOutcome};
use milena_wire::{ApiKey, Uuid};

use crate::MirrorManager;
use crate::copier::OLDEST_FETCH;
use crate::error::MirrorError;
use crate::followed::Followed;
use crate::source::{Catalog, QUESTION_TIMEOUT, Source, SourceAcls, Survey, UNFIT_ACLS};

/// What the source's authorized operations are when it does not tell them.
const OPERATIONS_UNKNOWN: i32 = i32::MIN;

impl MirrorManager {
    /// Returns the source's topics too. `asked` has what the operator accepts.
    pub(crate) async fn check(
        &self,
        image: &Image,
        mirror: &Mirror,
        asked: &NewMirror,
        given_up: &GivenUp,
    ) -> (MirrorCheck, Survey) {
        let (mut check, mut plan) = (MirrorCheck::default(), Plan::default());
        let survey = self
            .examine(image, (mirror, asked), given_up, &mut check, &mut plan)
            .await
            .map_err(|problem| plan.refuse(Kind::Topics, problem.to_string()))
            .unwrap_or_default();
        (check.left_out, check.problems, check.plan) =
            (plan.phrases(TransferOutcome::LeftOut), plan.phrases(TransferOutcome::Refused), plan.rows());
        (check, survey)
    }

    async fn examine(
        &self,
        image: &Image,
        (mirror, asked): (&Mirror, &NewMirror),
        given_up: &GivenUp,
        check: &mut MirrorCheck,
        plan: &mut Plan,
    ) -> Result<Survey, MirrorError> {
        let source = Source::open(mirror, QUESTION_TIMEOUT).await?;
        let brokers: Vec<i32> = source.client.metadata().brokers.keys().copied().collect();
        (check.source_cluster_id, check.brokers) = (source.cluster_id.clone(), brokers.len());
        for broker in brokers {
            let versions = source.client.versions(Target::Broker(broker)).await.map_err(|error| {
                MirrorError::Unavailable(format!("broker {broker}: {}", MirrorError::from(error)))
            })?;
            if versions.highest(ApiKey::Fetch, i16::MAX) < Some(OLDEST_FETCH) {
                return Err(MirrorError::Refused(format!(
                    "broker {broker} of the source does not serve Fetch in version {OLDEST_FETCH} or later; copy its \
                     topics with MirrorMaker"
                )));
            }
        }
        let survey = Catalog::default().survey(self, &source, mirror).await?;
        self.examine_topics(image, &source, mirror, &survey, check, plan).await?;
        let groups = source.groups(&mirror.groups).await?;
        let reads_copy =
            |topics: Vec<&String>| topics.into_iter().any(|topic| check.topics.contains_key(topic));
        let copied = groups.groups.iter().filter(|(_, it)| reads_copy(it.topics.keys().collect()));
        check.groups = copied.map(|(name, _)| name.clone()).collect();
        unmatched(&mirror.groups, groups.groups.keys(), "group")
            .iter()
            .chain(&groups.left_out)
            .for_each(|it| plan.leave_out(Kind::Offsets, it));
        survey.left_out.iter().for_each(|it| plan.leave_out(Kind::Topics, it));
        let acls = source.acls().await?;
        // Without Describe on the cluster, Kafka leaves groups out of its list and reports no error.
        if matches!(acls, SourceAcls::Hidden) && !mirror.groups.excluded.iter().any(|it| it == "*") {
            let what = "groups: the source lists only those that the mirror may describe";
            match groups.groups.is_empty() {
                true => plan.refuse(Kind::Offsets, format!(
                    "{what}, and these are none; allow Describe on its cluster and groups, or give --exclude-groups '*'"
                )),
                false => plan.leave_out(Kind::Offsets, what),
            }
        }
        if let SourceAcls::Listed(entries, _) = &acls
            && mirror.copies_acls
            && let Some((group, why)) = self.access.as_ref().and_then(|it| it.void_denial(entries.iter()))
        {
            plan.check_groups(Transfer::Mirror, group, &why, asked.open_to_everybody);
        }
        let (access, acls) = (
            Access::of(!matches!(acls, SourceAcls::NotEnforced), false),
            examine_acls(acls, mirror, check, plan),
        );
        let (users, mut followed) = (source.users().await.ok(), Followed::default());
        followed.copy_settings(self, image, (&source, mirror, &groups), true).await?;
        followed.copy_schemas(self, &source, Some(given_up)).await;
        followed.left_out().for_each(|(kind, what)| plan.leave_out(kind, what));
        let shares =
            check.groups.iter().filter(|it| groups.groups[*it].kind == OffsetKind::ShareStart).count();
        let mut state = ClusterState::new(access, |kind| match kind {
            Kind::Topics => Part::Read(check.topics.len()),
            Kind::Offsets => Part::Read(check.groups.len() - shares),
            Kind::ShareProgress => Part::Read(shares),
            Kind::Users => users.as_ref().map_or(Part::Uncounted, |it| Part::Read(it.len())),
            Kind::Acls => acls.clone(),
            Kind::Quotas | Kind::GroupSettings => followed.settings.part(kind),
            Kind::Schemas => examine_schemas(&followed, asked, plan),
            // Only a Milena has these.
            Kind::DeletedTopics | Kind::HiddenTopics | Kind::EarlierOffsets | Kind::Mirrors
                if followed.schemas.is_absent =>
            {
                Part::Read(0)
            }
            Kind::DeletedTopics
            | Kind::HiddenTopics
            | Kind::EarlierOffsets
            | Kind::Mirrors
            | Kind::Defaults
            | Kind::ClusterSettings
            | Kind::Tokens
            | Kind::Transactions => Part::Uncounted,
        });
        state.replicas = survey.topics.topics.iter().map(|it| it.durability.replicas).max().unwrap_or(0);
        plan.append(milena_transfer::plan(Transfer::Mirror, &state, &self.target(image, asked)));
        Ok(survey)
    }

    fn target(&self, image: &Image, asked: &NewMirror) -> milena_transfer::Target {
        let config = self.cluster.settings.broker();
        milena_transfer::Target {
            access: Some(Access::of(self.has_authorizer, config.allow_everyone_if_no_acl_found())),
            may_be_open: asked.open_to_everybody,
            matches_ranges: image.acls().matches_ranges(),
            replicas: asked.replication_factor.unwrap_or_else(|| durability::most_replicas(image, &config))
                as usize,
        }
    }

    async fn examine_topics(
        &self,
        image: &Image,
        source: &Source,
        mirror: &Mirror,
        survey: &Survey,
        check: &mut MirrorCheck,
        plan: &mut Plan,
    ) -> Result<(), MirrorError> {
        let config = self.cluster.settings.broker().clone();
        let decision = follow_topics(
            image,
            &config,
            (mirror, &survey.topics),
            clock::unix_ms(),
            &mut milena_random::word,
        );
        let refused: BTreeSet<&String> = decision.answer.iter().map(|(topic, _)| topic).collect();
        let copied = survey.topics.topics.iter().filter(|it| !refused.contains(&it.name));
        check.topics = copied.map(|it| (it.name.clone(), it.leader_epochs.len())).collect();
        decision
            .answer
            .iter()
            .for_each(|(topic, why)| plan.leave_out(Kind::Topics, format!("topic {topic}: {why}")));
        if check.topics.is_empty() && !refused.is_empty() {
            plan.refuse(Kind::Topics, "none of the source's topics can be copied".to_owned());
        }
        unmatched(&mirror.topics, survey.layout.0.keys(), "topic")
            .iter()
            .for_each(|it| plan.leave_out(Kind::Topics, it));
        if survey.topics.topics.iter().any(|it| it.id == Uuid::ZERO) {
            let note =
                "topic ids: the source has none, so a topic that is created anew there may go unnoticed";
            plan.leave_out(Kind::Topics, note.to_owned());
        }
        let names: BTreeSet<String> = check.topics.keys().cloned().collect();
        if names.is_empty() {
            return Ok(());
        }
        let layout = source.layout_at(Target::Any, Some(&names), true).await?;
        let may_read = |operations: i32| {
            operations == OPERATIONS_UNKNOWN || operations & (1 << Operation::Read as i32) != 0
        };
        let hidden: Vec<_> =
            layout.0.iter().filter(|(_, it)| !may_read(it.topic_authorized_operations)).collect();
        if let Some((topic, _)) = hidden.first() {
            let count = hidden.len();
            plan.refuse(Kind::Topics, format!(
                "the mirror may not read {count} of the source's topics, such as {topic}; allow Read there, or exclude them"
            ));
        }
        Ok(())
    }
}

fn examine_acls(acls: SourceAcls, mirror: &Mirror, check: &mut MirrorCheck, plan: &mut Plan) -> Part {
    if !matches!(acls, SourceAcls::NotEnforced) && mirror.topics.included.iter().any(|it| it.contains('*')) {
        plan.leave_out(
            Kind::Topics,
            "topics that the mirror may not describe, if there are any: the source does not list them",
        );
    }
    match acls {
        SourceAcls::NotEnforced => {}
        _ if !mirror.copies_acls => plan.leave_out(Kind::Acls, "ACLs: they are copied only with --acls"),
        SourceAcls::Hidden => plan.refuse(
            Kind::Acls,
            "the source does not show its ACLs; allow Describe on its cluster, or leave out --acls",
        ),
        SourceAcls::Listed(entries, 0) => check.acls = entries.len(),
        SourceAcls::Listed(_, invalid) => {
            plan.refuse(Kind::Acls, format!("{invalid} ACLs of the source {UNFIT_ACLS}; leave out --acls"))
        }
    }
    Part::Read(check.acls)
}

fn examine_schemas(followed: &Followed, asked: &NewMirror, plan: &mut Plan) -> Part {
    match &followed.schemas_error {
        Some(why) if asked.accept_schema_loss => Part::Unreadable(why.clone()),
        Some(why) => {
            plan.refuse(
                Kind::Schemas,
                format!("schemas: {why}; `create --accept-loss` goes on without them"),
            );
            Part::Read(0)
        }
        None if followed.schemas.is_absent => Part::Unreadable(
            "they are in a separate registry; run `milena schema import` before one is registered here"
                .to_owned(),
        ),
        None => Part::Read(followed.schemas.items.iter().filter(|it| matches!(it, Item::Schema(_))).count()),
    }
}

/// A sentence about each pattern of the filter that selects none of `names`.
fn unmatched<'a>(
    filter: &NameFilter,
    names: impl Iterator<Item = &'a String> + Clone,
    kind: &str,
) -> Vec<String> {
    let is_matched =
        |pattern: &str| pattern == "*" || names.clone().any(|name| NameFilter::fits(pattern, name));
    let sentence = |pattern| {
        format!(
            "{pattern}: it matches no {kind} that the source shows; only `*` has a meaning, and stands for any text"
        )
    };
    filter.included.iter().filter(|it| !is_matched(it)).map(sentence).collect()
}
