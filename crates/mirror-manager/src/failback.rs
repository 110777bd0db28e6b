//! Makes this cluster a mirror of its former standby. The client has compared the records of both.

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::Explained;
use milena_metadata::decide::Decision;
use milena_metadata::decide::mirrors::{MirrorRefusal, acls, durability, failback};
use milena_metadata::mirror::Mirror;
use milena_metadata::records::TopicDeleted;
use milena_metadata::{Image, PublicTopicId, Record};
use milena_registry::transfer::GivenUp;
use milena_reports::mirrors::{Failback, MirrorCheck};
use milena_reports::words::{listed, some_of};
use milena_security::{Acl, Permission};
use milena_server_common::clock;
use milena_wire::{ErrorCode, Uuid};

use crate::commands::mirror_of;
use crate::error::MirrorError;
use crate::source::settings::SourceSettings;
use crate::source::{QUESTION_TIMEOUT, Source, SourceAcls, SourceSchemas};
use crate::{MirrorManager, followed};

/// A command with so many records gets no further step.
const COMMAND_RECORDS: usize = 1_000;

/// A bounded decision, which is repeated until it has no records.
type Step<'a> = &'a dyn Fn(&Image) -> Result<Decision<()>, MirrorRefusal>;

impl MirrorManager {
    /// Changes nothing if the answer has problems. `records` gets the changes, for the audit log.
    pub async fn fail_back(
        &self,
        request: Failback,
        records: &mut Vec<Record>,
    ) -> Result<MirrorCheck, Explained> {
        let image = self.image();
        let mut mirror = mirror_of(request.mirror.clone());
        let source = Source::open(&mirror, QUESTION_TIMEOUT).await?;
        let theirs = source.acls().await?;
        mirror.copies_acls |= !request.keep_acls && !matches!(theirs, SourceAcls::NotEnforced);
        mirror.source_cluster_id = source.cluster_id.clone();
        let settings = SourceSettings::read(&source, &mirror, &source.groups(&mirror.groups).await?, &image)
            .await
            .values;
        let adopt_settings = |image: &Image| Ok(followed::adopt_settings(image, &mirror, &settings));
        let replaced: BTreeMap<_, _> = request
            .replaced
            .into_iter()
            .map(|(name, id)| (name, image.to_stored(PublicTopicId(Uuid(id)))))
            .collect();

        let begin = |image: &Image| failback::begin(image, &mirror, &mut milena_random::word);
        let begun = in_turn(&image, &[&begin, &adopt_settings], usize::MAX).map_err(refused)?.preview(&image);
        let deletions: Vec<Record> = replaced.values().map(|id| TopicDeleted { id: *id }.into()).collect();
        let given_up = self.own_schemas(&source, &replaced).await?;
        let (mut check, survey) =
            self.check(&begun.with(begun.index(), &deletions), &mirror, &request.mirror, &given_up).await;
        check.given_up_schemas = given_up.names();
        if let Some(names) = listed(&check.given_up_schemas).filter(|_| !request.accept_loss) {
            check.problems.push(format!("only this cluster has {names}; --accept-loss moves each to another subject, where its id still decodes records"));
        }
        let config = self.cluster.settings.broker().clone();
        let replace = |image: &Image| {
            failback::replace(
                image,
                &config,
                (&mirror, &survey.topics),
                &replaced,
                clock::unix_ms(),
                &mut milena_random::word,
            )
        };
        check
            .problems
            .extend(in_turn(&begun, &[&replace], usize::MAX).err().map(|refusal| refusal.to_string()));
        let most = durability::most_replicas(&image, &config);
        let weaker = some_of(
            survey
                .topics
                .topics
                .iter()
                .filter(|it| it.durability.replicas > most as usize)
                .map(|it| &it.name),
        );
        if !weaker.is_empty() && request.mirror.replication_factor.is_none() {
            check.problems.push(format!("{weaker} would have fewer replicas than at the source; add brokers, or accept it with --replication-factor {most}"));
        }
        let theirs = theirs.complete().ok().filter(|_| mirror.copies_acls);
        let adopted =
            theirs.as_ref().map(|it| adopted_acls(&image, &mirror, it, &mut check)).unwrap_or_default();
        let listed = source.users().await.ok().map(|it| Vec::from_iter(it.into_keys()));
        let why = if listed.is_some() {
            "the source does not list it"
        } else {
            "the source's users cannot be read"
        };
        let users = own_users(&image, listed);
        check.left_out.extend(users.iter().map(|user| format!("user {user}: {why}")));
        if !users.is_empty() && !request.keep_users {
            check.problems.push(format!("{} can log in here, but may have been removed at the source; delete the revoked users, and give --keep-users for the others", some_of(&users)));
        }
        if request.dry_run || !check.problems.is_empty() {
            return Ok(check);
        }

        if let Some(registry) = self.registry.as_ref().filter(|_| !check.given_up_schemas.is_empty()) {
            registry.give_up(&given_up).await.map_err(MirrorError::from)?;
        }
        let adopt = |image: &Image| {
            let left = Vec::from_iter(adopted.iter().filter(|it| image.acls().contains(it)).cloned());
            Ok(acls::adopt(image, &mirror.name, &left))
        };
        let follow = |image: &Image| {
            Ok(theirs
                .as_ref()
                .map_or(Decision::unchanged(()), |it| acls::follow_acls(image, &mirror.name, it)))
        };
        // Revoked rights go before the newer records arrive.
        self.command_all(records, |image| {
            in_turn(image, &[&begin, &adopt, &follow, &adopt_settings, &replace], COMMAND_RECORDS)
        })
        .await?;
        // The coordinator creates the other topics after a failure here.
        let _ = self.follow_topics(&mirror.name, &survey.topics).await;
        Ok(check)
    }

    /// The versions that must make way for those of the source.
    async fn own_schemas(
        &self,
        source: &Source,
        replaced: &BTreeMap<String, Uuid>,
    ) -> Result<GivenUp, MirrorError> {
        let Some(registry) = &self.registry else { return Ok(GivenUp::default()) };
        if !registry.catch_up().await {
            return Err(MirrorError::Unavailable("too few voters of the registry answer".to_owned()));
        }
        // Ours are read first: the mirror of an earlier run may go on copying.
        let (ours, mut theirs) = (registry.state(), SourceSchemas::default());
        theirs.refresh(source).await?;
        Ok(GivenUp::of(&ours, &theirs.items, |topic| !theirs.is_absent && replaced.contains_key(topic)))
    }

    /// Repeats a bounded decision until it has no records.
    async fn command_all(
        &self,
        records: &mut Vec<Record>,
        decide: impl Fn(&Image) -> Result<Decision<()>, MirrorRefusal>,
    ) -> Result<(), Explained> {
        loop {
            let mut more = Vec::new();
            let outcome = self.command(&mut more, &decide).await;
            let is_last = outcome.is_err() || more.is_empty();
            records.extend(more);
            if is_last {
                return outcome;
            }
        }
    }
}

/// The next changes of `steps`, each of which is finished before the next. Usually all fit one command, so that the
/// coordinator never reports a half-made mirror.
fn in_turn(image: &Image, steps: &[Step<'_>], most_records: usize) -> Result<Decision<()>, MirrorRefusal> {
    let (mut image, mut all) = (image.clone(), Decision::unchanged(()));
    for step in steps {
        while all.records.len() < most_records {
            let decision = step(&image)?;
            if decision.records.is_empty() {
                break;
            }
            image = decision.preview(&image);
            all.records.extend(decision.records);
        }
    }
    Ok(all)
}

/// The entries here that follow the source from now on. A denial that the source lacks stays: it may never have been copied.
fn adopted_acls(image: &Image, mirror: &Mirror, theirs: &BTreeSet<Acl>, check: &mut MirrorCheck) -> Vec<Acl> {
    let topics = check.topics.keys().cloned().collect();
    let concerned: BTreeSet<&Acl> = acls::concerned(image, mirror, &topics).collect();
    let mut adopted = Vec::new();
    for acl in image.acls().iter() {
        if theirs.contains(acl) {
            adopted.push(acl.clone());
        } else if acl.permission == Permission::Allow && concerned.contains(acl) {
            check.revoked_acls.push(acl.to_string());
            adopted.push(acl.clone());
        } else {
            check.left_out.push(format!("ACL {acl}: only this cluster has it, and it stays"));
        }
    }
    adopted
}

/// The users that the source does not list. A mirror never copies users, so only the operator knows which are revoked.
fn own_users(image: &Image, theirs: Option<Vec<String>>) -> BTreeSet<&str> {
    let mut own = BTreeSet::from_iter(image.users().map(|(user, ..)| user));
    theirs.iter().flatten().for_each(|it| _ = own.remove(it.as_str()));
    own
}

fn refused(why: impl ToString) -> Explained {
    Explained::new(ErrorCode::PolicyViolation, why.to_string())
}
