//! What an operator asks of a mirror, apart from its promotion.

use std::sync::Arc;

use milena_config::BrokerConfig;

use super::removal::released;
use super::{MirrorRefusal, in_state, is_protected, mirror_set, noted, point, promotion};
use crate::decide::deletions::{self, Removal};
use crate::decide::{Decision, Random};
use crate::mirror::{ClientSettings, Mirror, MirrorFault, MirrorState, MirroredTopic, NameFilter};
use crate::records::{MirrorRemoved, ProducerIdsAllocated, ProducerIdsMoved};
use crate::{Image, Record, Refusal, Resource, names};

/// The names of the topics that a command has changed.
pub type Changed = Result<Decision<Vec<String>>, MirrorRefusal>;

/// The topics of a mirror that a command is about.
#[derive(Debug, Clone, Copy)]
pub struct Selection<'a> {
    pub mirror: &'a str,
    /// Names in which `*` stands for any text. Without any, the command is about the whole mirror.
    pub topics: &'a [String],
}

/// New values for a mirror; `None` leaves one as it is.
#[derive(Debug, Clone, Default)]
pub struct MirrorUpdate {
    /// Addresses and client settings, with the id of the cluster that answers there.
    pub source: Option<(String, ClientSettings, String)>,
    /// The rate limit.
    pub bytes_per_second: Option<u64>,
}

/// Creates a mirror. The first one moves this cluster's producer ids to a random place far above those of a source,
/// because both clusters count from 0.
pub fn create(image: &Image, mirror: &Mirror, random: Random<'_>) -> Result<Decision<()>, MirrorRefusal> {
    if mirror.name.len() > 64 || names::fault(&mirror.name).is_some() {
        return Err(MirrorRefusal::InvalidName);
    }
    if image.mirrors().get(&mirror.name).is_some() {
        return Err(MirrorRefusal::Exists(mirror.name.clone()));
    }
    let mut records = vec![mirror_set(mirror.clone())];
    let (from, has_moved) = (image.next_producer_id(), image.mirrors.shared_ids_below.is_some());
    // A skip after an election has moved the ids only into a range where the source's skips end too.
    if !has_moved || from < 1 << 40 {
        // Below 2^53, which every language can hold as a number.
        let distance = (1 << 40) + ((random() % (1 << 19)) as i64 * (1 << 32));
        records.extend((!has_moved).then(|| ProducerIdsMoved { from }.into()));
        records.push(ProducerIdsAllocated { next: from.saturating_add(distance) }.into());
    }
    Ok(Decision { records, answer: () })
}

/// Changes how the source is reached, or the rate limit.
pub fn update(image: &Image, name: &str, update: &MirrorUpdate) -> Result<Decision<()>, MirrorRefusal> {
    let mut mirror = Mirror::clone(find(image, name)?);
    if let Some((bootstrap, client, found)) = update.source.clone() {
        if found != mirror.source_cluster_id {
            return Err(MirrorRefusal::OtherSource { expected: mirror.source_cluster_id, found });
        }
        (mirror.bootstrap, mirror.client) = (bootstrap, client);
    }
    mirror.bytes_per_second = update.bytes_per_second.unwrap_or(mirror.bytes_per_second);
    Ok(Decision { records: vec![mirror_set(mirror)], answer: () })
}

/// Adds patterns to those of a mirror; one that is included is no longer excluded. Copies that are no longer selected
/// become ordinary topics, and are the answer. `copies_acls` begins to copy the ACLs.
pub fn select(
    image: &Image,
    name: &str,
    (topics, groups): (&NameFilter, &NameFilter),
    copies_acls: bool,
    now_ms: i64,
) -> Changed {
    let mut mirror = Mirror::clone(find(image, name)?);
    for (filter, more) in [(&mut mirror.topics, topics), (&mut mirror.groups, groups)] {
        filter.included.retain(|it| !more.included.contains(it));
        filter.excluded.retain(|it| !more.included.contains(it) && !more.excluded.contains(it));
        filter.included.extend_from_slice(&more.included);
        filter.excluded.extend_from_slice(&more.excluded);
    }
    mirror.copies_acls |= copies_acls && mirror.state != MirrorState::Promoted;
    let dropped = image.mirrors().topics_of(name).filter(|it| !mirror.copies_topic(&it.name));
    let dropped: Vec<String> = dropped.map(|it| it.name.clone()).collect();
    let mut decision = Decision::unchanged(Vec::new());
    if !dropped.is_empty() {
        let selection = Selection { mirror: name, topics: &dropped };
        decision = promotion::fail_over(image, selection, now_ms)?;
        let next = decision.preview(image);
        decision.records.extend(selection.entries(&next)?.into_iter().map(|entry| released(entry)));
    }
    decision.records.push(mirror_set(mirror));
    Ok(decision)
}

/// Deletes a mirror that has only promoted topics.
pub fn delete(image: &Image, name: &str) -> Result<Decision<()>, MirrorRefusal> {
    find(image, name)?;
    let left = image.mirrored_topics(name).filter(|(entry, _)| entry.state != MirrorState::Promoted);
    let left: Vec<&str> = left.map(|(entry, _)| entry.name.as_str()).collect();
    if let Some(topic) = left.iter().min() {
        return Err(MirrorRefusal::HasTopics { count: left.len(), topic: (*topic).to_owned() });
    }
    let mut records: Vec<Record> = image.mirrors().topics_of(name).map(|entry| released(entry)).collect();
    records.push(MirrorRemoved { name: name.to_owned() }.into());
    Ok(Decision { records, answer: () })
}

/// Stops the copying. It ends a promotion that is under way.
pub fn pause(image: &Image, selection: Selection<'_>, now_ms: i64) -> Changed {
    let mut decision = selection.begin(image, MirrorState::Paused)?;
    for entry in selection.existing(image)?.into_iter().filter(|entry| entry.state.is_copying()) {
        decision.add(entry, [in_state(entry, MirrorState::Paused, "", now_ms)]);
    }
    Ok(decision)
}

/// Goes on copying after a pause, or cancels a promotion. With `accepts_loss` it also goes on after tombstones may have
/// been missed, and forgets the records that were lost.
pub fn resume(image: &Image, selection: Selection<'_>, accepts_loss: bool, now_ms: i64) -> Changed {
    let mut decision = selection.begin(image, MirrorState::Mirroring)?;
    for entry in selection.existing(image)? {
        let missed = entry.state == MirrorState::Failed(MirrorFault::MissedTombstones);
        let resumes = match entry.state {
            MirrorState::Paused | MirrorState::Promoting { .. } => true,
            MirrorState::Failed(_) if missed && accepts_loss => true,
            MirrorState::Failed(_) if !selection.topics.is_empty() => return Err(wrong_state(entry)),
            MirrorState::Failed(_) | MirrorState::Promoted => continue,
            MirrorState::Mirroring => false,
        };
        let accepted = indexes(image, entry).filter(|_| accepts_loss).filter_map(|index| {
            noted(image, entry.id, index, |it| {
                it.lost.clear();
                it.complete_ms = if missed { Some(now_ms) } else { it.complete_ms };
            })
        });
        decision
            .add(entry, accepted.chain(resumes.then(|| in_state(entry, MirrorState::Mirroring, "", now_ms))));
    }
    Ok(decision)
}

/// Makes failed topics equal to the source again. After a truncation their leaders cut off what the source has lost.
/// Otherwise the copy is deleted, and the mirror begins another one; so it does for a topic that is named and was
/// deleted here. A protected copy is refused.
pub fn resync(image: &Image, config: &BrokerConfig, selection: Selection<'_>, now_ms: i64) -> Changed {
    let mut decision = Decision::unchanged(Vec::new());
    let is_named = !selection.topics.is_empty();
    let adds_topics = find(image, selection.mirror)?.state != MirrorState::Promoted;
    for entry in selection.entries(image)? {
        let refused =
            |why: Refusal| MirrorRefusal::NotReplaced { topic: entry.name.clone(), why: why.to_string() };
        match (entry.state, image.topic_by_id(entry.id)) {
            (_, None) if is_named && adds_topics => decision.add(entry, [released(entry)]),
            (_, None) => {}
            (MirrorState::Failed(MirrorFault::Truncated), Some(_)) => {
                if is_protected(&image.overrides(&Resource::Topic(entry.name.clone()))) {
                    let why = Refusal::Protected { topic: entry.name.clone(), act: "a truncation" };
                    let why = format!("{why} --bootstrap-server STANDBY");
                    return Err(MirrorRefusal::NotReplaced { topic: entry.name.clone(), why });
                }
                // Consent to the loss of the oldest records does not cover the newest.
                let allowed = indexes(image, entry)
                    .filter(|_| entry.reason != crate::decide::tier_loss::GIVEN_UP)
                    .filter_map(|index| noted(image, entry.id, index, |it| it.may_truncate = true));
                decision.add(entry, allowed.chain([in_state(entry, MirrorState::Mirroring, "", now_ms)]));
            }
            // The copy of a deleted topic may be the only one.
            (MirrorState::Failed(fault), Some(topic)) if fault != MirrorFault::Deleted => {
                let removed =
                    deletions::remove(image, config, topic, Removal::Keep { now_ms }).map_err(refused)?;
                decision.add(entry, removed.into_iter().chain([released(entry)]));
            }
            _ if is_named => return Err(wrong_state(entry)),
            _ => {}
        }
    }
    Ok(decision)
}

impl<'a> Selection<'a> {
    /// The selected entries in the order of their names, also those of topics that were deleted here.
    fn entries(self, image: &'a Image) -> Result<Vec<&'a Arc<MirroredTopic>>, MirrorRefusal> {
        find(image, self.mirror)?;
        let mut entries: Vec<_> = image.mirrors().topics_of(self.mirror).collect();
        let is_unused = |pattern: &&String| !entries.iter().any(|it| NameFilter::fits(pattern, &it.name));
        if let Some(pattern) = self.topics.iter().find(is_unused) {
            return Err(MirrorRefusal::NoSuchTopic {
                mirror: self.mirror.to_owned(),
                pattern: pattern.clone(),
            });
        }
        let is_named = |name: &str| self.topics.iter().any(|pattern| NameFilter::fits(pattern, name));
        entries.retain(|entry| self.topics.is_empty() || is_named(&entry.name));
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    /// The selected topics that exist.
    pub(super) fn existing(self, image: &'a Image) -> Result<Vec<&'a Arc<MirroredTopic>>, MirrorRefusal> {
        let mut entries = self.entries(image)?;
        entries.retain(|entry| image.topic_by_id(entry.id).is_some());
        Ok(entries)
    }

    /// Begins a decision. A command about the whole mirror also says in which state new topics begin.
    pub(super) fn begin(self, image: &Image, state: MirrorState) -> Changed {
        let mirror = find(image, self.mirror)?;
        let changes = self.topics.is_empty() && ![state, MirrorState::Promoted].contains(&mirror.state);
        let records = changes.then(|| mirror_set(Mirror { state, ..Mirror::clone(mirror) }));
        let records = records.into_iter().chain(point::ended_by(image, self.mirror, state));
        Ok(Decision { records: records.collect(), answer: Vec::new() })
    }
}

impl Decision<Vec<String>> {
    /// Adds the records that change a topic, and its name if there are any.
    pub(super) fn add(&mut self, entry: &MirroredTopic, records: impl IntoIterator<Item = Record>) {
        let before = self.records.len();
        self.records.extend(records);
        if self.records.len() > before {
            self.answer.push(entry.name.clone());
        }
    }
}

pub(super) fn find<'a>(image: &'a Image, name: &str) -> Result<&'a Arc<Mirror>, MirrorRefusal> {
    image.mirrors().get(name).ok_or_else(|| MirrorRefusal::Unknown(name.to_owned()))
}

pub(super) fn wrong_state(entry: &MirroredTopic) -> MirrorRefusal {
    let MirroredTopic { name, mirror, state, reason, .. } = entry;
    let remedy = match state {
        MirrorState::Failed(fault) => format!("{reason}; {}", fault.remedy(mirror, name)),
        MirrorState::Paused => format!("`milena mirror resume {mirror} --topics {name}` goes on with it"),
        _ => "this command is for failed topics".to_owned(),
    };
    MirrorRefusal::WrongState { topic: name.clone(), state: state.name(), remedy }
}

fn indexes(image: &Image, entry: &MirroredTopic) -> std::ops::Range<i32> {
    0..image.topic_by_id(entry.id).map_or(0, |topic| topic.partitions.len() as i32)
}
