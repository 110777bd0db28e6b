//! Throttles of replicas that `kafka-reassign-partitions` moves: rates of brokers, and which replicas they are for.
//!
//! A broker's rates can be changed only at that broker. A broker that is down is left out, so that its replicas can be
//! moved away under a throttle. After a failure the other brokers are still changed.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use milena_admin::cluster::{self, Broker};
use milena_admin::configs::{self, Change, Kind};
use milena_admin::topics::Moves;
use milena_client::{Client, Error};

use super::reassignment_file::{Assignment, joined};
use crate::common::exception::Exception;
use crate::common::options::Refusal;

const BROKER_RATES: &[&str] = &["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const DIRECTORY_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";

/// Throttles to `rate` bytes a second the reassignments under way, and those from `current` to `wanted`.
pub async fn set(
    client: &Client,
    moves: &Moves,
    wanted: &Assignment,
    current: &Assignment,
    rate: i64,
    out: &mut impl Write,
) -> Result<(), Refusal> {
    let mut brokers = BTreeSet::new();
    // By topic: `partition:broker` of the sources, and of the destinations.
    let mut replicas: BTreeMap<&str, (BTreeSet<String>, BTreeSet<String>)> = BTreeMap::new();
    for at in wanted.keys().chain(moves.keys()) {
        let sources: Vec<i32> = match moves.get(at) {
            Some(it) => it.replicas.iter().copied().filter(|id| !it.adding.contains(id)).collect(),
            None => current.get(at).cloned().unwrap_or_default(),
        };
        let targets =
            wanted.get(at).or_else(|| moves.get(at).map(|it| &it.adding)).cloned().unwrap_or_default();
        let targets: Vec<i32> = targets.into_iter().filter(|id| !sources.contains(id)).collect();
        brokers.extend(sources.iter().chain(&targets).copied());
        let (from, to) = replicas.entry(&at.topic).or_default();
        from.extend(sources.iter().map(|id| format!("{}:{id}", at.partition)));
        to.extend(targets.iter().map(|id| format!("{}:{id}", at.partition)));
    }
    let list = |set: BTreeSet<String>| set.into_iter().collect::<Vec<_>>().join(",");
    let of_topic = |(topic, (from, to)): (&str, (BTreeSet<String>, BTreeSet<String>))| {
        let changes = [
            Change::Set(LEADER_REPLICAS.to_owned(), list(from)),
            Change::Set(FOLLOWER_REPLICAS.to_owned(), list(to)),
        ];
        (topic.to_owned(), changes.to_vec())
    };
    let rates: Vec<Change> =
        BROKER_RATES.iter().map(|name| Change::Set((*name).to_owned(), rate.to_string())).collect();
    let (live, down) = by_life(brokers, &cluster::members(client).await?.brokers);
    if !down.is_empty() {
        writeln!(out, "Setting no throttle on {}: not alive", named(&down))?;
    }
    alter(client, replicas.into_iter().map(of_topic).collect(), &live, &rates).await
}

/// Sets `rate` bytes a second for moves between the directories of `brokers`.
pub async fn set_between_dirs(client: &Client, brokers: BTreeSet<i32>, rate: i64) -> Result<(), Refusal> {
    let (live, _) = by_life(brokers, &cluster::members(client).await?.brokers);
    alter(client, Vec::new(), &live, &[Change::Set(DIRECTORY_RATE.to_owned(), rate.to_string())]).await
}

/// Takes all throttles off brokers and off the topics of `wanted`.
pub async fn clear(client: &Client, wanted: &Assignment, out: &mut impl Write) -> Result<(), Refusal> {
    let members = cluster::members(client).await?.brokers;
    let mut brokers: BTreeSet<i32> = members.iter().map(|it| it.id).collect();
    brokers.extend(wanted.values().flatten().copied());
    let (live, down) = by_life(brokers, &members);
    writeln!(out, "Clearing broker-level throttles on {}", named(&live))?;
    if !down.is_empty() {
        writeln!(
            out,
            "Leaving those on {}: not alive; clear them with --verify after a return",
            named(&down)
        )?;
    }
    let topics: BTreeSet<&str> = wanted.keys().map(|at| at.topic.as_str()).collect();
    let topics: Vec<&str> = topics.into_iter().collect();
    let plural = if topics.len() == 1 { "" } else { "s" };
    writeln!(out, "Clearing topic-level throttles on topic{plural} {}", topics.join(","))?;
    let unset = |names: &[&str]| -> Vec<Change> {
        names.iter().map(|name| Change::Unset((*name).to_owned())).collect()
    };
    let rates: Vec<&str> = BROKER_RATES.iter().copied().chain([DIRECTORY_RATE]).collect();
    let of_topic = |topic: &str| (topic.to_owned(), unset(&[LEADER_REPLICAS, FOLLOWER_REPLICAS]));
    alter(client, topics.into_iter().map(of_topic).collect(), &live, &unset(&rates)).await
}

/// Splits the brokers into live ones and the others, which are fenced or not registered.
fn by_life(brokers: BTreeSet<i32>, members: &[Broker]) -> (Vec<i32>, Vec<i32>) {
    brokers.into_iter().partition(|id| members.iter().any(|it| it.id == *id && !it.fenced))
}

fn named(brokers: &[i32]) -> String {
    format!("broker{} {}", if brokers.len() == 1 { "" } else { "s" }, joined(brokers))
}

/// Changes topics and brokers, each on its own. Topics come first: a broker that has just died fails only after a
/// time-out.
async fn alter(
    client: &Client,
    topics: Vec<(String, Vec<Change>)>,
    brokers: &[i32],
    rates: &[Change],
) -> Result<(), Refusal> {
    let mut failed = Vec::new();
    for (topic, changes) in topics {
        let altered = configs::alter(client, Kind::Topic, &topic, &changes).await;
        failed.extend(altered.err().map(|error| (format!("topic {topic}"), error)));
    }
    for broker in brokers {
        let altered = configs::alter(client, Kind::Broker, &broker.to_string(), rates).await;
        failed.extend(altered.err().map(|error| (format!("broker {broker}"), error)));
    }
    outcome(failed)
}

fn outcome(failed: Vec<(String, Error)>) -> Result<(), Refusal> {
    if failed.is_empty() {
        return Ok(());
    }
    let line = |(what, error): (String, Error)| format!("\n{what}: {}", Exception::from(error).message());
    let lines: String = failed.into_iter().map(line).collect();
    Err(Exception::terse(format!("Error changing throttles:{lines}")).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_that_are_down_are_left_out() {
        let members = [(1, false), (2, true), (3, false), (4, false)];
        let members =
            members.map(|(id, fenced)| Broker { id, host: String::new(), port: 0, rack: None, fenced });
        assert_eq!(by_life([1, 2, 3, 9].into(), &members), (vec![1, 3], vec![2, 9]));
    }

    #[test]
    fn every_failure_is_reported() {
        assert_eq!(outcome(Vec::new()), Ok(()));
        let refused = |words: &str| Error::refused("alter".to_owned(), 42, Some(words.to_owned()));
        let failed = vec![("topic t".to_owned(), refused("one")), ("broker 2".to_owned(), refused("two"))];
        let want = Exception::terse("Error changing throttles:\ntopic t: one\nbroker 2: two");
        assert_eq!(outcome(failed), Err(want.into()));
    }
}
