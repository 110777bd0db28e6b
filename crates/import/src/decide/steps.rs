//! The steps by which the nodes bring an Apache Kafka into their new cluster. All progress is in notes of the cluster's
//! metadata, so any node may be killed at any point.
//!
//! | stage | what happens |
//! |---|---|
//! | `reporting` | each node adds its [`NodeReport`] |
//! | `loading` | the node with the newest metadata proposes its [`Plan`] |
//! | `supplying` | the chosen replica of each internal partition proposes its groups and transactions |
//! | `starting` | the brokers register and open their logs; clients are let in when all are unfenced |

use std::cmp::Reverse;

use milena_config::BrokerConfig;
use milena_levels::Level;
use milena_metadata::decide::{Decision, features};
use milena_metadata::records::{IMPORT_STAGE, NoteSet};
use milena_metadata::{BrokerId, Image, Record};
use milena_transfer::Access;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Refusal;
use super::plan::Plan;
use super::report::{NodeReport, Reports};
use crate::some_of;

const REPORTING: &str = "reporting";
const LOADING: &str = "loading";
const SUPPLYING: &str = "supplying";
const STARTING: &str = "starting";

/// Followed by a node's id: its report.
const REPORT: &str = "report/";
/// The node that loads the plan, and the number of records that it has loaded.
const LOADED: &str = "loaded";
/// Followed by a node's id: the internal partitions that it has still to supply.
const SUPPLY: &str = "supply/";
/// The brokers that take part.
const BROKERS: &str = "brokers";
/// Stays for good in a cluster that was imported with ACLs.
const HAD_ACLS: &str = "acls";

/// Records in one command. A setting may have 32 KiB, and a command 8 MiB.
const RECORDS_AT_ONCE: usize = 200;

/// An imported node.
#[derive(Debug, Clone, Copy)]
pub struct Participant<'a> {
    pub id: i32,
    /// The id of the Apache Kafka's cluster, which the new one keeps.
    pub cluster_id: &'a str,
    pub report: &'a NodeReport,
    /// The voters of the new cluster. They stand in where Apache's metadata does not name its own.
    pub voters: &'a [i32],
    /// The brokers that are not waited for.
    pub absent: &'a [i32],
}

/// What a node does next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Propose these records.
    Propose(Vec<Record>),
    /// Wait for what the text names.
    Wait(String),
    /// Make the [`Plan`] of these reports. If that succeeds, propose the records, after which the reports stay as they are.
    Decide(Reports, Vec<Record>),
    /// Make the [`Plan`] of these reports, and [`load`] it.
    Load(Reports),
    /// Bring these internal partitions into the group `coordination`, then call [`supplied`].
    Supply(Vec<(String, i32)>),
    /// Close the import in the group `coordination`, then call [`closed`].
    Close,
    /// Start as any node does.
    Start,
}

/// The next step of `me`.
pub fn next(image: &Image, me: &Participant<'_>) -> Result<Step, Refusal> {
    let own_report = || set(&format!("{REPORT}{}", me.id), me.report);
    Ok(match image.import_note(IMPORT_STAGE) {
        None if image.cluster_id().is_none() => {
            // In one command, so that no node can take the cluster for an ordinary new one.
            let formatted = features::format(image, me.cluster_id, Level::NEWEST).records;
            Step::Propose(formatted.into_iter().chain([stage(REPORTING), own_report()]).collect())
        }
        None if image.imported_coordinator_epoch().is_none() => return Err(Refusal::FoundedEmpty),
        Some(REPORTING) => match by_node::<NodeReport>(image, REPORT)? {
            reports if reports.get(&me.id) != Some(me.report) => Step::Propose(vec![own_report()]),
            reports => decide_or_wait(reports, me),
        },
        Some(LOADING) => match read::<(i32, usize)>(image, LOADED)? {
            (node, _) if node == me.id => Step::Load(by_node(image, REPORT)?),
            (node, _) => Step::Wait(format!("node {node} to load the metadata")),
        },
        Some(SUPPLYING) => match by_node(image, SUPPLY)? {
            mut due if due.contains_key(&me.id) => Step::Supply(due.remove(&me.id).unwrap_or_default()),
            due if due.is_empty() => Step::Close,
            due => Step::Wait(format!("the groups and transactions of node {}", some_of(due.keys()))),
        },
        Some(STARTING) | None => Step::Start,
        Some(_) => return Err(Refusal::UnreadableNote(IMPORT_STAGE.to_owned())),
    })
}

/// A majority of the voters has everything that was committed, and any broker may be the last replica in an ISR.
fn decide_or_wait(reports: Reports, me: &Participant<'_>) -> Step {
    let newest = reports.iter().max_by_key(|(id, it)| (it.position, Reverse(**id)));
    let (source, newest) = newest.expect("this node has reported");
    let missing =
        |ids: &[i32]| ids.iter().copied().filter(|id| !reports.contains_key(id)).collect::<Vec<_>>();
    let voters = if newest.voters.is_empty() { me.voters } else { &newest.voters };
    let brokers: Vec<i32> =
        missing(&newest.brokers).into_iter().filter(|id| !me.absent.contains(id)).collect();
    match missing(voters) {
        _ if !brokers.is_empty() => Step::Wait(format!(
            "broker {} to start on its imported directories (milena.import.absent.brokers does without it)",
            some_of(brokers)
        )),
        silent if silent.len() * 2 >= voters.len() => Step::Wait(format!(
            "a majority of Apache Kafka's controllers to start on their imported directories; missing is node {}",
            some_of(silent)
        )),
        _ if *source != me.id => Step::Wait(format!("node {source}, which has the newest metadata")),
        _ => Step::Decide(reports, vec![stage(LOADING), set(LOADED, &(me.id, 0))]),
    }
}

/// The next records of the plan. The answer says whether all are in.
pub fn load(image: &Image, plan: &Plan) -> Result<Decision<bool>, Refusal> {
    if image.import_note(IMPORT_STAGE) != Some(LOADING) {
        return Ok(Decision::unchanged(true));
    }
    let (node, loaded) = read::<(i32, usize)>(image, LOADED)?;
    let mut records: Vec<Record> = plan.records.iter().skip(loaded).take(RECORDS_AT_ONCE).cloned().collect();
    if !records.is_empty() {
        records.push(set(LOADED, &(node, loaded + records.len())));
        return Ok(Decision { records, answer: false });
    }
    records.extend(image.import_notes().filter(|(key, _)| *key != IMPORT_STAGE).map(|(key, _)| unset(key)));
    records
        .extend(plan.suppliers.iter().map(|(node, partitions)| set(&format!("{SUPPLY}{node}"), partitions)));
    records.extend(plan.has_acls.then(|| set(HAD_ACLS, &true)));
    records.push(NoteSet::ImportedCoordinatorEpoch(plan.coordinator_epoch).into());
    records.extend([set(BROKERS, &plan.brokers), stage(SUPPLYING)]);
    Ok(Decision { records, answer: true })
}

/// Notes that `node` has supplied all its internal partitions.
pub fn supplied(image: &Image, node: i32) -> Decision<()> {
    let key = format!("{SUPPLY}{node}");
    Decision { records: image.import_note(&key).map(|_| unset(&key)).into_iter().collect(), answer: () }
}

/// Notes that the group `coordination` is complete.
pub fn closed(image: &Image) -> Decision<()> {
    let is_due = image.import_note(IMPORT_STAGE) == Some(SUPPLYING);
    Decision { records: is_due.then(|| stage(STARTING)).into_iter().collect(), answer: () }
}

/// Whether brokers may register: no import runs, or all its state is in.
pub fn admits_brokers(image: &Image) -> bool {
    image.import_note(IMPORT_STAGE).is_none_or(|stage| stage == STARTING)
}

/// Ends the import once all its brokers are unfenced, and have thereby been elected. Until then the answer says what is
/// missing.
pub fn end(image: &Image, absent: &[i32]) -> Result<Decision<Option<String>>, Refusal> {
    if !image.is_importing() {
        return Ok(Decision::unchanged(None));
    }
    let mut missing: Vec<i32> = read(image, BROKERS)?;
    missing.retain(|id| !image.is_active(BrokerId(*id)) && !absent.contains(id));
    Ok(match missing.is_empty() {
        true => Decision { records: vec![unset(BROKERS), unset(IMPORT_STAGE)], answer: None },
        false => Decision::unchanged(Some(format!("broker {} to open its logs", some_of(missing)))),
    })
}

/// Refuses a broker that would not enforce the ACLs of an imported cluster.
pub fn check_protection(image: &Image, config: &BrokerConfig) -> Result<(), Refusal> {
    check_authorizer(image.import_note(HAD_ACLS).map_or(0, |_| image.acls().len()), config)
}

/// Refuses settings without an authorizer for a cluster with this many ACLs.
pub fn check_authorizer(acls: usize, config: &BrokerConfig) -> Result<(), Refusal> {
    match Access::of(!config.authorizer_class_name().trim().is_empty(), true) < super::state::access(acls) {
        true => Err(Refusal::NoAuthorizer(acls)),
        false => Ok(()),
    }
}

fn stage(name: &str) -> Record {
    NoteSet::Import { key: IMPORT_STAGE.to_owned(), value: Some(name.to_owned()) }.into()
}

fn set(key: &str, value: &impl Serialize) -> Record {
    let value = serde_json::to_string(value).expect("numbers and texts are JSON");
    NoteSet::Import { key: key.to_owned(), value: Some(value) }.into()
}

fn unset(key: &str) -> Record {
    NoteSet::Import { key: key.to_owned(), value: None }.into()
}

fn read<T: DeserializeOwned>(image: &Image, key: &str) -> Result<T, Refusal> {
    let value = image.import_note(key).and_then(|text| serde_json::from_str(text).ok());
    value.ok_or_else(|| Refusal::UnreadableNote(key.to_owned()))
}

/// The notes whose keys are `prefix` and a node's id.
fn by_node<T: DeserializeOwned>(
    image: &Image,
    prefix: &str,
) -> Result<std::collections::BTreeMap<i32, T>, Refusal> {
    let nodes =
        image.import_notes().filter_map(|(key, _)| Some((key.strip_prefix(prefix)?.parse().ok()?, key)));
    nodes.map(|(node, key)| Ok((node, read(image, key)?))).collect()
}
