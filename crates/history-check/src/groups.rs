//! Judges what the members of a group have read together. Once a group reads a topic, it gets each later record before
//! any that follows it, in whichever partition and over all rebalances. Only a commit that is no member's moves it on.

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::anomaly::Kind;
use crate::event::{Assigned, Event, Micros, Outcome, Poll, Value};
use crate::history::History;
use crate::order::Partitions;
use crate::transactions::Transactions;
use crate::verdict::Findings;

pub(crate) fn judge(
    history: &History,
    partitions: &Partitions<'_>,
    transactions: &Transactions,
    findings: &mut Findings,
) {
    let (mut assignments, mut members) = (HashMap::<u32, Vec<&Assigned>>::new(), HashSet::new());
    for event in &history.events {
        if let Event::Assigned(it) = event {
            assignments.entry(it.consumer).or_default().push(it);
            members.extend(it.membership.iter().map(|(group, ..)| (&**group, it.consumer)));
        }
    }
    assignments.values_mut().for_each(|it| it.sort_by_key(|it| it.at));
    let group_of = |poll: &Poll| {
        let all = assignments.get(&poll.consumer)?;
        let latest = all[..all.partition_point(|it| it.at <= poll.ended)].last()?;
        latest.membership.as_ref().map(|(group, ..)| &**group)
    };
    let mut moved_to = HashMap::<_, i64>::new();
    for event in &history.events {
        if let Event::Commit(it) = event
            && !members.contains(&(&*it.group, it.committer))
            && !matches!(it.outcome, Outcome::Refused { .. })
        {
            let highest = moved_to.entry((&*it.group, &*it.partition)).or_default();
            *highest = it.offset.max(*highest);
        }
    }
    // By group and partition its polls, and by group and topic the end of its first poll with records.
    let (mut polls, mut reads_since) = (BTreeMap::<_, Vec<&Poll>>::new(), HashMap::<_, Micros>::new());
    for (name, partition) in partitions {
        for (group, poll) in partition
            .polls
            .iter()
            .filter(|it| !it.records.is_empty())
            .filter_map(|it| Some((group_of(it)?, *it)))
        {
            polls.entry((group, *name)).or_default().push(poll);
            let since = reads_since.entry((group, topic_of(name))).or_insert(poll.ended);
            *since = poll.ended.min(*since);
        }
    }
    for ((group, name), polls) in polls {
        let records = || polls.iter().flat_map(|it| &it.records);
        let got: HashSet<Value> = records().map(|(_, value)| *value).collect();
        let (first, last) =
            records().fold((i64::MAX, i64::MIN), |(first, last), (at, _)| (first.min(*at), last.max(*at)));
        let (since, from) =
            (reads_since[&(group, topic_of(name))], moved_to.get(&(group, name)).copied().unwrap_or(0));
        let partition = &partitions[name];
        for send in partition
            .sends
            .iter()
            .filter(|it| !got.contains(&it.value) && !transactions.may_be_hidden(&it.value))
        {
            let was_read_at =
                |offset: &i64| partition.read_at.get(offset).is_some_and(|it| it.contains(&send.value));
            let mut offsets =
                partition.of.get(&send.value).into_iter().flatten().copied().filter(was_read_at);
            if let Some(offset) =
                offsets.find(|it| (from..last).contains(it) && (*it > first || send.began > since))
            {
                let at = polls.last().map_or(0, |it| it.ended);
                findings.add(Kind::GroupSkip, &format!("{group}/{name}"), at, || {
                    format!(
                        "no member was given value {} at offset {offset}, and one was given offset {last}",
                        send.value
                    )
                });
            }
        }
    }
}

fn topic_of(partition: &str) -> &str {
    partition.rsplit_once('-').map_or(partition, |it| it.0)
}
