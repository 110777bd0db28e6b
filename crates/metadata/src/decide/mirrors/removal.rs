//! Copies that leave their mirror as deleted topics, and their return.
//!
//! Such a copy is not promoted, because that would write markers into its log. So it can go on where it stopped when the
//! source restores its topic. An operator's restore makes it an ordinary topic.

use std::collections::{BTreeMap, BTreeSet};

use milena_config::BrokerConfig;
use milena_wire::Uuid;

use super::promotion::{self, SourceEnds};
use super::source::SourceTopics;
use super::{in_state, point};
use crate::decide::deletions::{self, Removal};
use crate::decide::topics::MAX_PARTITIONS;
use crate::decide::{Decision, Random};
use crate::mirror::{Mirror, MirrorFault, MirrorState, MirroredTopic};
use crate::records::MirroredTopicSet;
use crate::{Image, Record};

/// Stands before the mirror's name in the entry of a copy that has left. No mirror has it in its name.
const FORMER: char = '~';
const DELETED: MirrorState = MirrorState::Failed(MirrorFault::Deleted);

/// Deletes the copies of topics that the source has deleted or replaced. A copy stays if it is protected, paused or
/// failed, or if its deletion is disabled or would be final. The caller repeats the decision until it has no records.
pub fn follow_deletions(
    image: &Image,
    config: &BrokerConfig,
    mirror: &Mirror,
    source: &SourceTopics,
    now_ms: i64,
) -> Decision<()> {
    let (ids, mut next, mut records) = (ids_by_name(source), image.clone(), Vec::new());
    let gone = image.mirrors().topics_of(&mirror.name).filter(|it| {
        source.deleted.contains(&it.name) || ids.get(&*it.name).is_some_and(|id| it.is_replaced_by(*id))
    });
    for entry in gone.filter(|it| it.state != MirrorState::Promoted) {
        let changes = match next.topic_by_id(entry.id) {
            _ if records.len() >= MAX_PARTITIONS => break,
            None => vec![released(entry)],
            Some(topic)
                if entry.state.is_copying()
                    && config.delete_topic_enable()
                    && image.undo_ms(config).is_ok() =>
            {
                let Ok(mut changes) = deletions::remove(&next, config, topic, Removal::Keep { now_ms })
                else {
                    continue;
                };
                changes.push(released(&MirroredTopic { state: DELETED, ..MirroredTopic::clone(entry) }));
                changes
            }
            Some(_) => continue,
        };
        next = next.with(image.index(), &changes);
        records.extend(changes);
    }
    Decision { records, answer: () }
}

/// Brings back the copy of a topic that the source has restored. The caller repeats the decision until it has no records.
pub fn follow_restore(
    image: &Image,
    mirror: &Mirror,
    source: &SourceTopics,
    now_ms: i64,
    random: Random<'_>,
) -> Decision<()> {
    let (ids, former) = (ids_by_name(source), format!("{FORMER}{}", mirror.name));
    let present = BTreeSet::from_iter(image.mirrors().topics_of(&mirror.name).map(|it| &it.name));
    let restored = image.mirrors().topics_of(&former).filter(|it| {
        it.state == DELETED && ids.get(&*it.name) == Some(&it.source_id) && !present.contains(&it.name)
    });
    for entry in restored.filter(|_| mirror.state != MirrorState::Promoted) {
        let entry = MirroredTopic { mirror: mirror.name.clone(), ..MirroredTopic::clone(entry) };
        let mut records = vec![in_state(&entry, mirror.state, "", now_ms)];
        match image.mirrors().point(&mirror.name) {
            Some(it) if it.is_chosen => break,
            // A failover to that point would take the topic for a later one, and cut off its transactions.
            Some(it) if !it.ends.contains_key(&entry.id) => {
                records.push(point::point_set(&mirror.name, None))
            }
            _ => {}
        }
        if let Ok(restore) =
            deletions::restore(&image.with(image.index(), &records), entry.id, &entry.name, random)
        {
            records.extend(restore.records);
            return Decision { records, answer: () };
        }
    }
    Decision::unchanged(())
}

/// Takes a topic out of its mirror.
pub(super) fn released(entry: &MirroredTopic) -> Record {
    let mirror = match entry.state {
        MirrorState::Promoted => String::new(),
        _ => format!("{FORMER}{}", entry.mirror),
    };
    MirroredTopicSet(MirroredTopic { mirror, ..entry.clone() }).into()
}

/// Whether a copy has left its mirror without a promotion.
pub(crate) fn has_left(entry: &MirroredTopic) -> bool {
    entry.mirror.starts_with(FORMER)
}

/// Promotes a restored topic if it is a copy that has left its mirror.
pub(crate) fn promote_restored(image: &Image, id: Uuid) -> Vec<Record> {
    let left = image.mirrors().topic(id).filter(|it| has_left(it)).zip(image.topic_by_id(id));
    let Some((entry, topic)) = left else { return Vec::new() };
    let entry = MirroredTopic { mirror: String::new(), ..MirroredTopic::clone(entry) };
    promotion::promoted(image, (&entry, topic), &SourceEnds::new(), "", entry.since_ms)
}

fn ids_by_name(source: &SourceTopics) -> BTreeMap<&str, Uuid> {
    source.topics.iter().filter(|it| it.id != Uuid::ZERO).map(|it| (&*it.name, it.id)).collect()
}
