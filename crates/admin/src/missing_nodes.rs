//! Finds voters that the metadata quorum lacks, and nodes that cannot join it.

use milena_client::Client;

use crate::cluster::{Members, Quorum};
use crate::configs::{self, Entry, Kind};

/// The settings that say how many voters a cluster is meant to have. The first one with a value counts.
const SETTINGS: [&str; 2] = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"];

/// The settings of one of `brokers` for [`reasons`], if those depend on them.
pub(crate) async fn settings(client: &Client, quorum: Option<&Quorum>, brokers: &[i32]) -> Vec<Entry> {
    if quorum.is_some_and(may_lack_voter) {
        for broker in brokers {
            let names = [broker.to_string()];
            let described =
                configs::describe_keys(client, Kind::Broker, &names, Some(&SETTINGS), false).await;
            if let Some(entries) = described.into_iter().flatten().flatten().next() {
                return entries;
            }
        }
    }
    Vec::new()
}

/// What is missing, each a phrase.
pub(crate) fn reasons(members: &Members, quorum: &Quorum, settings: &[Entry]) -> Vec<String> {
    let listed = SETTINGS.iter().find_map(|name| {
        let value = settings.iter().find(|it| it.name == *name)?.value.as_deref()?;
        (!value.is_empty()).then(|| value.split(',').count())
    });
    let voters = quorum.voters.len();
    // Two voters survive no more failures than one.
    let lacking = listed.filter(|listed| *listed > voters.max(2) && may_lack_voter(quorum));
    let lacking =
        lacking.map(|listed| format!("only {voters} of {listed} voters left: milena cluster add-voter ID"));
    let unreached = quorum.observers.iter().filter(|node| {
        quorum.leader.is_some() && node.log_end <= 0 && members.brokers.iter().all(|it| it.id != node.id)
    });
    let unreached =
        unreached.map(|it| format!("node {} cannot join: the controller does not reach it", it.id));
    lacking.into_iter().chain(unreached).collect()
}

/// Three or five voters are a sound choice, and a cluster without observers is as small as it was made.
fn may_lack_voter(quorum: &Quorum) -> bool {
    let voters = quorum.voters.len();
    !quorum.observers.is_empty() && (voters == 1 || voters.is_multiple_of(2))
}
