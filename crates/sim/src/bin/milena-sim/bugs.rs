//! Checks that the simulations detect injected bugs.

use std::process::ExitCode;

use milena_sim::{Plan, hunt, liveness, mirrors, tiers};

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
    let run = |seed| match arguments.world {
        World::Partitions => hunt::partitions(&Plan::of(seed, arguments.events)),
        World::Transactions => hunt::transactions(seed),
        World::Groups => hunt::groups(seed),
        World::Consumers => hunt::consumers(seed),
        World::Streams => hunt::streams(seed),
        World::Shares => hunt::shares(seed),
        World::Mirrors => mirrors::run(seed).err(),
        World::Tiers => tiers::run(seed).err(),
        World::Distance => liveness::run_at_a_distance(seed).err(),
    };
    hunt::hunt(bug, 1..=arguments.seeds, run)
}
