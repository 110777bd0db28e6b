//! Checks that the simulations detect injected bugs.

use std::process::ExitCode;

use milena_sim::{hunt, liveness, tiers};

use crate::arguments::{Arguments, World};

/// Injects every known bug in turn, or one, and prints the table of `crates/sim/README.md`.
pub(crate) fn hunt_bugs(only: &str, arguments: &Arguments) -> ExitCode {
    println!("| switch | the mistake | seeds until noticed | how |");
    println!("|---|---|---|---|");
    for &bug in milena_bug_switches::Bug::ALL.iter().filter(|it| only.is_empty() || format!("{it:?}") == only)
    {
        let found = hunted(bug, arguments);
        let (seeds, how) = match found {
            Some((seeds, what)) => (seeds.to_string(), what),
            None => (format!("not within {}", arguments.seeds), String::new()),
        };
        let how: String = how
            .lines()
            .next()
            .unwrap_or_default()
            .chars()
            .take(160)
            .map(|it| if it == '|' { ' ' } else { it })
            .collect();
        println!("| `{bug:?}` | {} | {seeds} | {how} |", bug.what());
    }
    ExitCode::SUCCESS
}

/// After how many seeds a mistake was noticed, and how.
fn hunted(bug: milena_bug_switches::Bug, arguments: &Arguments) -> Option<(u64, String)> {
    let (mode, seeds) = (arguments.mode, arguments.seeds);
    let first_failure = |run: fn(u64) -> Result<(), String>| {
        (1..=seeds).find_map(|seed| Some((seed, milena_bug_switches::with(Some(bug), || run(seed)).err()?)))
    };
    match arguments.world {
        World::Partitions => {
            hunt::hunt(bug, mode, seeds, arguments.events).map(|it| (it.seeds, it.violation.what))
        }
        World::Transactions => hunt::hunt_in_transactions(bug, seeds),
        World::Groups => hunt::hunt_in_groups(bug, mode, seeds),
        World::Consumers => hunt::hunt_in_consumers(bug, seeds),
        World::Streams => hunt::hunt_in_streams(bug, seeds),
        World::Shares => hunt::hunt_in_shares(bug, seeds),
        World::Mirrors => hunt::hunt_in_mirrors(bug, 1..=seeds),
        World::Tiers => first_failure(tiers::run),
        World::Distance => first_failure(liveness::run_at_a_distance),
        #[cfg(feature = "openraft")]
        World::Quorum => hunt::hunt_in_quorum(bug, seeds),
        #[cfg(feature = "openraft")]
        World::Networks => first_failure(|seed| crate::runs::on_networks(seed, false)),
    }
}
