//! Finds out what a mirror would copy and what prevents it, without changing anything.

use std::collections::BTreeSet;

use milena_client::Target;
use milena_metadata::Image;
use milena_metadata::decide::mirrors::source::follow_topics;
use milena_metadata::mirror::{Mirror, NameFilter};
use milena_reports::mirrors::MirrorCheck;
use milena_security::Operation;
use milena_server_common::clock;
use milena_wire::{ApiKey, Uuid};

use crate::MirrorManager;
use crate::copier::OLDEST_FETCH;
use crate::source::{Catalog, QUESTION_TIMEOUT, Source, SourceAcls, Survey, UNFIT_ACLS, sentence};

/// What the source's authorized operations are when it does not tell them.
const OPERATIONS_UNKNOWN: i32 = i32::MIN;

impl MirrorManager {
    /// Returns the source's topics too. `may_be_open`: the operator accepts topics that no ACL protects here.
    pub(crate) async fn check(
        &self,
        image: &Image,
        mirror: &Mirror,
        may_be_open: bool,
    ) -> (MirrorCheck, Survey) {
        let mut check = MirrorCheck::default();
        let survey = self.examine(image, mirror, may_be_open, &mut check).await.unwrap_or_else(|problem| {
            check.problems.push(problem);
            Survey::default()
        });
        (check, survey)
    }

    async fn examine(
        &self,
        image: &Image,
        mirror: &Mirror,
        may_be_open: bool,
        check: &mut MirrorCheck,
    ) -> Result<Survey, String> {
        let source = Source::open(mirror, QUESTION_TIMEOUT).await?;
        let brokers: Vec<i32> = source.client.metadata().brokers.keys().copied().collect();
        (check.source_cluster_id, check.brokers) = (source.cluster_id.clone(), brokers.len());
        for broker in brokers {
            let versions = source
                .client
                .versions(Target::Broker(broker))
                .await
                .map_err(|error| format!("broker {broker}: {}", sentence(error)))?;
            if versions.highest(ApiKey::Fetch, i16::MAX) < Some(OLDEST_FETCH) {
                return Err(format!(
                    "broker {broker} of the source does not serve Fetch in version {OLDEST_FETCH} or later; copy its \
                     topics with MirrorMaker"
                ));
            }
        }
        let survey = Catalog::default().survey(self, &source, mirror).await?;
        self.examine_topics(image, &source, mirror, &survey, check).await?;
        let groups = source.groups(&mirror.groups).await?;
        let reads_copy =
            |topics: Vec<&String>| topics.into_iter().any(|topic| check.topics.contains_key(topic));
        let copied = groups.groups.iter().filter(|(_, it)| reads_copy(it.topics.keys().collect()));
        check.groups = copied.map(|(name, _)| name.clone()).collect();
        check.left_out.extend(unmatched(&mirror.groups, groups.groups.keys(), "group"));
        check.left_out.extend(survey.left_out.iter().cloned().chain(groups.left_out));
        let acls = source.acls(self.image().level()).await?;
        // Without Describe on the cluster, Kafka leaves groups out of its list and reports no error.
        if matches!(acls, SourceAcls::Hidden) && !mirror.groups.excluded.iter().any(|it| it == "*") {
            let what = "groups: the source lists only those that the mirror may describe";
            match groups.groups.is_empty() {
                true => check.problems.push(format!(
                    "{what}, and these are none; allow Describe on its cluster and groups, or give --exclude-groups '*'"
                )),
                false => check.left_out.push(what.to_owned()),
            }
        }
        self.examine_acls(acls, mirror, may_be_open, check);
        Ok(survey)
    }

    async fn examine_topics(
        &self,
        image: &Image,
        source: &Source,
        mirror: &Mirror,
        survey: &Survey,
        check: &mut MirrorCheck,
    ) -> Result<(), String> {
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
        check.left_out.extend(decision.answer.iter().map(|(topic, why)| format!("topic {topic}: {why}")));
        if check.topics.is_empty() && !refused.is_empty() {
            check.problems.push("none of the source's topics can be copied".to_owned());
        }
        check.left_out.extend(unmatched(&mirror.topics, survey.layout.0.keys(), "topic"));
        if survey.topics.topics.iter().any(|it| it.id == Uuid::ZERO) {
            let note =
                "topic ids: the source has none, so a topic that is created anew there may go unnoticed";
            check.left_out.push(note.to_owned());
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
            check.problems.push(format!(
                "the mirror may not read {count} of the source's topics, such as {topic}; allow Read there, or exclude them"
            ));
        }
        Ok(())
    }

    fn examine_acls(&self, acls: SourceAcls, mirror: &Mirror, may_be_open: bool, check: &mut MirrorCheck) {
        // By default an authorizer denies what no ACL allows, so it also protects topics that have none.
        let is_protected = !matches!(acls, SourceAcls::NotEnforced);
        let allows_everyone = self.cluster.settings.broker().allow_everyone_if_no_acl_found();
        let why_open = match self.has_authorizer {
            false => Some("this cluster has no authorizer; set authorizer.class.name"),
            true if allows_everyone => Some("allow.everyone.if.no.acl.found is true here; set it to false"),
            true => None,
        };
        if let Some(why) = why_open.filter(|_| is_protected && !may_be_open) {
            check.problems.push(format!(
                "the source protects its topics by ACLs, but {why}, or give --open-to-everybody"
            ));
        }
        match acls {
            SourceAcls::Hidden if mirror.copies_acls => {
                check.problems.push(
                    "the source does not show its ACLs; allow Describe on its cluster, or leave out --acls"
                        .into(),
                );
            }
            SourceAcls::Listed(_, invalid @ 1..) if mirror.copies_acls => {
                check.problems.push(format!("{invalid} ACLs of the source {UNFIT_ACLS}; leave out --acls"));
            }
            SourceAcls::Listed(entries, _) if mirror.copies_acls => check.acls = entries.len(),
            _ if is_protected => check.left_out.push("ACLs: they are copied only with --acls".to_owned()),
            _ => {}
        }
        if is_protected && mirror.topics.included.iter().any(|it| it.contains('*')) {
            let what =
                "topics that the mirror may not describe, if there are any: the source does not list them";
            check.left_out.push(what.to_owned());
        }
        if is_protected {
            check
                .left_out
                .push("users and quotas: create them here; no Kafka tells the keys of passwords".to_owned());
        }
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
