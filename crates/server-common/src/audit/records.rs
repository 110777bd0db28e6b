//! Puts the records of a client's change into words. Secrets are named, never printed.

use milena_metadata::decide::tiers::EXPIRED;
use milena_metadata::mirror::Mirror;
use milena_metadata::records::PartitionSet;
use milena_metadata::{BrokerId, Image, Record, Resource, Topic};

use super::Line;
use crate::events::shown_value;

pub(super) fn lines<'a>(before: &'a Image, records: &'a [Record]) -> impl Iterator<Item = Line> + 'a {
    records.iter().filter_map(|it| line(before, it))
}

/// Without a wildcard: a new kind of record does not compile until it has words here, or a reason to have none.
fn line(before: &Image, record: &Record) -> Option<Line> {
    use Record::*;
    let verb = |is_set| if is_set { "set" } else { "removed" };
    let (what, before) = match record {
        TopicCreated(it) => (format!("topic created: {}", it.name), None),
        TopicHidden(it) => {
            (format!("topic deleted: {}", it.0.name), Some(outline(before, before.topic_by_id(it.0.id)?)))
        }
        TopicDeleted(it) => {
            let topic = before.stored_topic(it.id)?;
            let what = match before.deletion(it.id) {
                Some(it) => format!("deleted topic erased: {}", it.name),
                None => format!("topic deleted: {}, for good", topic.name),
            };
            (what, Some(outline(before, topic)))
        }
        TopicRestored(it) => (
            format!("topic restored: {}", it.name),
            before.deletion(it.id).map(|it| format!("{} id={}", it.name, before.to_public(it.id))),
        ),
        PartitionSet(it) => return partition(before, it),
        TierFolderSet(it) => {
            let deleted = it.0.deleted.as_ref()?;
            let verb = if deleted.since_ms == EXPIRED { "erased" } else { "deleted" };
            let bytes: u64 = before.tiers().pointers_in(it.0.id).map(|it| it.bytes).sum();
            (format!("records in the store {verb}: {}", deleted.name), Some(format!("{bytes} bytes")))
        }
        ConfigSet(it) if matches!(&it.resource, Resource::Topic(name) if milena_metadata::names::is_hidden(name)) =>
        {
            return None;
        }
        ConfigSet(it) => (
            format!("setting {}: {} of {:?}", verb(it.value.is_some()), it.name, it.resource),
            Some(shown_value(it, before.overrides(&it.resource).get(&it.name))),
        ),
        AclAdded(it) => (format!("ACL added: {}", it.0), None),
        AclRemoved(it) => (format!("ACL removed: {}", it.0), None),
        ScramCredentialSet(it) => (
            format!(
                "password {}: {} of user {}",
                verb(it.credential.is_some()),
                it.hash.mechanism(),
                it.user
            ),
            before.credential(&it.user, it.hash).map(|_| "a hidden value".to_owned()),
        ),
        QuotaSet(it) => {
            let old =
                before.quotas().iter().find(|(entity, kind, _)| **entity == it.entity && *kind == it.kind);
            let what = format!("quota {}: {} of {}", verb(it.limit.is_some()), it.kind.name(), it.entity);
            (what, old.map(|(.., limit)| limit.get().to_string()))
        }
        DelegationTokenSet(it) => (
            format!("delegation token set: {} of {}", it.0.id, it.0.owner),
            before.delegation_token(&it.0.id).map(|it| format!("expires_ms={}", it.expires_ms)),
        ),
        DelegationTokenRemoved(it) => (
            format!("delegation token removed: {}", it.id),
            before.delegation_token(&it.id).map(|it| it.owner.to_string()),
        ),
        MirrorSet(it) => {
            (format!("mirror set: {} of {}", it.0.name, it.0.bootstrap), mirror(before, &it.0.name))
        }
        MirrorRemoved(it) => (format!("mirror removed: {}", it.name), mirror(before, &it.name)),
        MirroredTopicSet(it) => (
            format!("mirrored topic {}: {}", it.0.state.name(), it.0.name),
            before.mirrors().topic(it.0.id).map(|it| it.state.name().to_owned()),
        ),
        FeatureSet(it) => {
            (format!("feature set: {} to {}", it.name, it.level), Some(before.feature(&it.name).to_string()))
        }
        BrokerUnregistered(it) => (
            format!("broker unregistered: {}", it.id),
            before.broker(it.id).map(|it| it.peer_address.clone()),
        ),
        ControllerUnregistered(it) => (
            format!("controller unregistered: {}", it.id),
            before.controller(it.id).map(|it| it.peer_address.clone()),
        ),
        // Nodes write these by themselves, or beside a change that has its line.
        BrokerRegistered(_)
        | BrokerChanged(_)
        | ControllerRegistered(_)
        | ClusterFormatted(_)
        | ClusterSecretSet(_)
        | ProducerIdsAllocated(_)
        | ProducerIdsMoved(_)
        | NoteSet(_)
        | RegistryStageSet(_)
        | MirroredAclSet(_)
        | MirroredSettingSet(_)
        | MirroredPartitionSet(_)
        | MirrorPointSet(_)
        | TierStoreSet(_)
        | TierFolderRemoved(_)
        | TierPointerSet(_)
        | PublicIdSet(_)
        | TierOwnershipSet(_) => return None,
    };
    Some(Line { what, before })
}

/// What it takes to create the topic again.
fn outline(image: &Image, topic: &Topic) -> String {
    let settings = image.overrides(&Resource::Topic(topic.name.to_string()));
    let settings = String::from_iter(settings.iter().map(|(name, value)| format!(" {name}={value}")));
    format!(
        "id={} partitions={} replicas={}{settings}",
        image.to_public(topic.id),
        topic.partitions.len(),
        topic.replication_factor()
    )
}

/// Without its credentials.
fn mirror(image: &Image, name: &str) -> Option<String> {
    let Mirror { bootstrap, topics, groups, bytes_per_second, .. } = &**image.mirrors().get(name)?;
    Some(format!("source={bootstrap} topics={topics:?} groups={groups:?} rate={bytes_per_second}"))
}

fn partition(before: &Image, PartitionSet { topic, index, partition: new }: &PartitionSet) -> Option<Line> {
    let topic = before.topic_by_id(*topic)?;
    let (name, count) = (&topic.name, topic.partitions.len());
    let Some(old) = topic.partition(*index) else {
        return (*index as usize == count)
            .then(|| Line::new(format!("partitions added: {name}")).before(count));
    };
    let ids = |ids: &[BrokerId]| Vec::from_iter(ids.iter().map(|it| it.0));
    let what = if old.target() != new.target() {
        format!("replicas reassigned: {name}-{index} to {:?}", ids(&new.target()))
    } else {
        let how = if new.is_elected_uncleanly(old) { " uncleanly" } else { "" };
        format!(
            "leader elected{how}: {} for {name}-{index}",
            new.leader.filter(|_| old.leader != new.leader)?
        )
    };
    let leader = old.leader.map_or(-1, |it| it.0);
    Some(Line::new(what).before(format!(
        "leader={leader} replicas={:?} isr={:?}",
        ids(&old.replicas),
        ids(&old.isr)
    )))
}
