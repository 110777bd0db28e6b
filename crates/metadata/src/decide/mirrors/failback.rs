//! The way back: a cluster replaces its topics by copies of those of its former standby.

use std::collections::BTreeMap;

use milena_config::{BrokerConfig, TopicConfig};
use milena_wire::Uuid;

use super::source::{self, SourceTopic, SourceTopics};
use super::{MirrorRefusal, commands, durability, is_protected, mirror_set, removal, settings};
use crate::decide::deletions::{self, Removal};
use crate::decide::protection;
use crate::decide::topics::MAX_PARTITIONS;
use crate::decide::{Decision, Random};
use crate::mirror::{Mirror, MirrorState};
use crate::records::ConfigSet;
use crate::{Image, Record, Refusal, Resource, Topic};

/// Creates the mirror. One of that name is replaced if it has ended. Otherwise it goes on if it has the same source, so
/// that an interrupted command can be repeated.
pub fn begin(image: &Image, mirror: &Mirror, random: Random<'_>) -> Result<Decision<()>, MirrorRefusal> {
    match image.mirrors().get(&mirror.name) {
        Some(before) if before.state == MirrorState::Promoted => {
            let mut decision = commands::delete(image, &mirror.name)?;
            decision.records.push(mirror_set(mirror.clone()));
            Ok(decision)
        }
        Some(before) if before.source_cluster_id == mirror.source_cluster_id => Ok(Decision::unchanged(())),
        _ => commands::create(image, mirror, random),
    }
}

/// Deletes each topic of `replaced` and creates its copy in the same change, so that no client can take the name. The
/// copy keeps at least its replicas, and the settings that are this cluster's. The caller repeats the decision until it
/// has no records.
pub fn replace(
    image: &Image,
    config: &BrokerConfig,
    (mirror, source): (&Mirror, &SourceTopics),
    replaced: &BTreeMap<String, Uuid>,
    now_ms: i64,
    random: Random<'_>,
) -> Result<Decision<()>, MirrorRefusal> {
    let (mut next, mut records) = (image.clone(), Vec::new());
    for theirs in &source.topics {
        let ours = image.topic(&theirs.name).filter(|it| replaced.get(&theirs.name) == Some(&it.id));
        let Some(ours) = ours.filter(|_| records.len() < MAX_PARTITIONS) else { continue };
        let local = image.overrides(&Resource::Topic(theirs.name.clone()));
        let mut overrides = theirs.overrides.as_ref().map(|it| settings::with_local(it, &local));
        if let Some(it) = overrides.as_mut().filter(|it| TopicConfig::resolve(it, config).compacts()) {
            it.remove(settings::TIERING);
        }
        let replication_factor = match mirror.replication_factor {
            -1 => durability::replicas(image, config, ours.replication_factor() as i16, theirs.durability),
            given => given,
        };
        let mut changes = remove(&next, config, ours, theirs, now_ms)?;
        changes.extend(image.mirrors().topic(ours.id).map(|entry| removal::released(entry)));
        let created = source::create(
            &next.with(image.index(), &changes),
            config,
            &Mirror { replication_factor, ..mirror.clone() },
            (&SourceTopic { overrides, ..theirs.clone() }, false),
            now_ms,
            random,
        );
        changes
            .extend(created.map_err(|why| MirrorRefusal::NotReplaced { topic: theirs.name.clone(), why })?);
        next = next.with(image.index(), &changes);
        records.extend(changes);
    }
    Ok(Decision { records, answer: () })
}

/// A protected topic gives way only to a protected one, and only if it can be restored. It keeps its setting.
fn remove(
    image: &Image,
    config: &BrokerConfig,
    ours: &Topic,
    theirs: &SourceTopic,
    now_ms: i64,
) -> Result<Vec<Record>, MirrorRefusal> {
    let (topic, can_undo) = (&theirs.name, image.undo_ms(config).is_ok());
    let passed_on = (can_undo && theirs.overrides.as_ref().is_some_and(is_protected)).then(|| {
        let resource = Resource::Topic(topic.clone());
        Record::from(ConfigSet { resource, name: protection::SETTING.to_owned(), value: None })
    });
    let image = image.with(image.index(), passed_on.as_slice());
    // The copy has the same records, so a restore must not add them to these.
    let how = if can_undo { Removal::Replace { now_ms } } else { Removal::Erase };
    deletions::remove(&image, config, ours, how).map_err(|refusal| {
        let why = match refusal {
            Refusal::Protected { .. } if can_undo => format!(
                "it is protected only here; run `milena topic alter {topic} --set milena.protected=true` at the source"
            ),
            other => other.to_string(),
        };
        MirrorRefusal::NotReplaced { topic: topic.clone(), why }
    })
}
