//! `milena tier take-over`: names the records that no disk and no object has, asks, gives them up, and lets the cluster
//! upload again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use milena_admin::failure::{Failure, Outcome};
use milena_admin::{TopicPartition, cluster, group_offsets, groups, tiers};
use milena_client::Client;
use milena_reports::tier_loss::{TierCopy, TierLossRequest};
use milena_reports::tiers::TierRequest;
use milena_tool_common::consent;
use milena_tool_common::output::{complain, printable, say};

/// Most partitions of one request.
const AT_ONCE: usize = 500;

/// What becomes of the partitions.
#[derive(Debug, Default, PartialEq)]
struct Plan {
    /// The longest copy of each partition that loses records, or needs another leader.
    kept: Vec<TierCopy>,
    /// The records that are given up, each a sentence.
    losses: Vec<String>,
    /// What cannot be mended now.
    left: Vec<String>,
}

pub(crate) async fn run(client: &Client, accepts_loss: bool) -> Outcome {
    let effects: Vec<String> = tiers::ask_about_loss(client, None, &TierLossRequest::TakeOverEffects).await?;
    let mut copies = Vec::new();
    for broker in cluster::members(client).await?.brokers.iter().filter(|it| !it.fenced) {
        let answer =
            tiers::ask_about_loss::<Vec<_>>(client, Some(broker.id), &TierLossRequest::TierCopies).await;
        copies.extend(answer.map_err(|it| it.at(&format!("broker {}", broker.id)))?);
    }
    let mut plan = Plan::of(copies);
    let must_ask = !(accepts_loss || (effects.is_empty() && plan.losses.is_empty()));
    if must_ask {
        effects.iter().for_each(|it| complain!("{}", printable(it)));
        plan.losses.iter().for_each(|it| complain!("lost: {}", printable(it)));
        for group in waiting_groups(client, &plan.kept).await?.keys() {
            let group = printable(group);
            complain!(
                "group {group} waits at lost offsets; stop its consumers first, so that it can be moved to the first surviving records"
            );
        }
        if !plan.losses.is_empty() {
            complain!(
                "a standby keeps these records, and stops copying their topics until `milena mirror resync`"
            );
        }
        consent::ask()?;
    }
    // Groups may have moved on during the question. Before the drop: a second run after an interruption would find no loss.
    for (group, offsets) in waiting_groups(client, &plan.kept).await? {
        match group_offsets::commit(client, &group, &offsets).await {
            Ok(()) => say(format_args!("group {} goes on with the first surviving records", printable(&group)))?,
            Err(error) => plan.left.push(format!(
                "group {group} was not moved ({error}), so it goes by its auto.offset.reset; unless that is earliest, stop it and run `milena group reset-offsets {group} --to earliest{}`",
                String::from_iter(offsets.keys().map(|it| format!(" --topic {}:{}", it.topic, it.partition)))
            )),
        }
    }
    for some in plan.kept.chunks(AT_ONCE) {
        tiers::ask_about_loss::<()>(client, None, &TierLossRequest::KeepTierCopies(some.to_vec())).await?;
    }
    plan.losses.iter().try_for_each(|it| say(format_args!("dropped: {}", printable(it))))?;
    let done: String =
        tiers::send(client, TierRequest::TakeOver { is_confirmed: accepts_loss || must_ask }).await?;
    say(format_args!("{}", printable(&done)))?;
    plan.left.iter().for_each(|it| complain!("error: {}", printable(it)));
    if plan.left.is_empty() { Ok(()) } else { Err(Failure::Reported) }
}

/// The groups whose next records are lost, with the first surviving offsets. Most consumers would go on at the end.
async fn waiting_groups(
    client: &Client,
    kept: &[TierCopy],
) -> Outcome<BTreeMap<String, BTreeMap<TopicPartition, i64>>> {
    let lost = BTreeMap::from_iter(kept.iter().map(|it| (&*it.name, &it.lost)));
    let mut waiting = BTreeMap::<_, BTreeMap<_, _>>::new();
    if lost.is_empty() {
        return Ok(waiting);
    }
    for group in
        groups::list(client, &[], &[]).await?.iter().filter(|it| !it.kind.eq_ignore_ascii_case("share"))
    {
        for (at, committed) in group_offsets::committed(client, &group.id).await? {
            let lost = lost.get(&*format!("{}-{}", at.topic, at.partition));
            if let Some(lost) = lost.filter(|it| it.contains(&committed.offset)) {
                waiting.entry(group.id.clone()).or_default().insert(at, lost.end);
            }
        }
    }
    Ok(waiting)
}

impl Plan {
    /// `copies` are those of all brokers that have answered.
    fn of(copies: Vec<TierCopy>) -> Self {
        let (mut plan, mut partitions) = (Self::default(), BTreeMap::<_, Vec<_>>::new());
        for copy in copies {
            partitions.entry((copy.name.clone(), copy.folder.clone())).or_default().push(copy);
        }
        partitions.into_iter().for_each(|((name, _), copies)| plan.add(&name, copies));
        plan
    }

    fn add(&mut self, name: &str, copies: Vec<TierCopy>) {
        let asked = BTreeSet::from_iter(copies.iter().filter_map(|it| it.broker));
        let may_lack =
            copies.iter().any(|it| it.leader.is_some() || !it.lost.is_empty() || !it.holes.is_empty());
        let usable = copies.into_iter().filter(|it| it.broker.is_some() || it.replicas.is_empty());
        let Some(mut best) = usable.min_by_key(|it| {
            let in_holes: i64 = it.holes.iter().map(|it| it.end - it.start).sum();
            ((!it.lost.is_empty()).then_some(it.lost.end), in_holes, it.broker != it.leader)
        }) else {
            let unknown =
                format!("no replica of {name} says what it has; run the command again when one does");
            return self.left.extend(may_lack.then_some(unknown));
        };
        let offsets = |it: &Range<i64>| format!("offsets {} to {} of {name}", it.start, it.end - 1);
        self.left.extend(best.holes.drain(..).map(|it| {
            format!(
                "{} are lost, but older records are not, so consumers wait there; put the objects back, or save the \
                 older records with `milena topic copy` and delete them",
                offsets(&it)
            )
        }));
        if !best.lost.is_empty() {
            let absent = best.replicas.iter().filter(|it| !asked.contains(it));
            let absent =
                absent.map(|it| format!("; broker {it} is away or not in sync, and may have some of them"));
            self.losses.push(offsets(&best.lost) + &String::from_iter(absent));
        }
        let moves = best.broker != best.leader && best.leader.is_some_and(|it| asked.contains(&it));
        self.kept.extend((moves || !best.lost.is_empty()).then_some(best));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(broker: Option<i32>, lost_end: i64) -> TierCopy {
        TierCopy {
            name: "t-0".to_owned(),
            leader: Some(1),
            replicas: vec![1, 2],
            broker,
            lost: 0..lost_end,
            ..TierCopy::default()
        }
    }

    #[test]
    fn only_what_no_replica_has_is_given_up() {
        let away = "offsets 0 to 8 of t-0; broker 2 is away or not in sync, and may have some of them";
        for (leader, follower, kept, loss) in [
            (0, copy(Some(2), 9), None, None),
            (9, copy(Some(2), 9), Some(copy(Some(1), 9)), Some("offsets 0 to 8 of t-0")),
            (9, copy(Some(2), 4), Some(copy(Some(2), 4)), Some("offsets 0 to 3 of t-0")),
            (9, copy(Some(2), 0), Some(copy(Some(2), 0)), None),
            (9, copy(None, 0), Some(copy(Some(1), 9)), Some(away)),
        ] {
            let (kept, losses) = (Vec::from_iter(kept), Vec::from_iter(loss.map(str::to_owned)));
            assert_eq!(
                Plan::of(vec![follower, copy(Some(1), leader)]),
                Plan { kept, losses, left: Vec::new() }
            );
        }
    }

    #[test]
    fn partition_whose_replicas_do_not_answer_is_left_as_it_is() {
        let left = vec!["no replica of t-0 says what it has; run the command again when one does".to_owned()];
        assert_eq!(Plan::of(vec![copy(None, 9)]), Plan { left, ..Plan::default() });
    }
}
