//! Names from the cluster, for shell completion.

use std::time::Duration;

use clap::{Args, Command, FromArgMatches};
use clap_complete::engine::{ArgValueCandidates, CompletionCandidate};
use milena_admin::{groups, topics};
use milena_client::Client;
use milena_tool_common::connection::ConnectionArgs;
use milena_tool_common::profiles::flags;
use milena_tool_common::runtime::block_on;

/// The longest time that a shell waits for names from the cluster.
const TIMEOUT: Duration = Duration::from_millis(500);

/// Completes names of topics.
pub fn topics() -> ArgValueCandidates {
    ArgValueCandidates::new(|| {
        names(async |client| {
            let listed = topics::list(&client).await.unwrap_or_default();
            listed.into_iter().map(|it| it.name).collect()
        })
    })
}

/// Completes ids of groups.
pub fn groups() -> ArgValueCandidates {
    ArgValueCandidates::new(|| {
        names(async |client| {
            let listed = groups::list(&client, &[], &[]).await.unwrap_or_default();
            listed.into_iter().map(|it| it.id).collect()
        })
    })
}

/// Names from the cluster that the environment names; none if it does not answer at once.
fn names(ask: impl AsyncFnOnce(Client) -> Vec<String>) -> Vec<CompletionCandidate> {
    let names = block_on(async {
        let asked = async {
            // There are no flags, so the environment or the current profile gives the cluster and the login.
            let command = ConnectionArgs::augment_args(Command::new("milena"));
            let parsed = flags::parse(command, &["milena".into()]).ok()?;
            let connection = ConnectionArgs::from_arg_matches(&parsed.matches).ok()?;
            Some(ask(connection.open().await.ok()?).await)
        };
        tokio::time::timeout(TIMEOUT, asked).await.ok().flatten().unwrap_or_default()
    });
    names.into_iter().map(CompletionCandidate::new).collect()
}
