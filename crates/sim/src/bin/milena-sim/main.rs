//! `milena-sim --seeds N`: runs seeds, prints what they were, and for one that fails how to see it again.

mod arguments;
mod bugs;
mod explain;
mod runs;

use std::process::ExitCode;

use milena_sim::{Options, Plan, liveness, mirrors, run, tiers};

use arguments::{Arguments, USAGE, World, arguments};

fn main() -> ExitCode {
    let Some(arguments) = arguments() else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };
    // Invariant violations are panics, and are reported separately.
    if std::env::var_os("RUST_BACKTRACE").is_none() {
        std::panic::set_hook(Box::new(|_| {}));
    }
    if let Some(only) = &arguments.bugs {
        return bugs::hunt_bugs(only, &arguments);
    }
    match arguments.world {
        World::Partitions => match arguments.seed {
            Some(seed) => one(seed, &arguments),
            None => runs::of_partitions(&arguments),
        },
        World::Transactions => runs::of_transactions(&arguments),
        World::Groups => runs::of_groups(&arguments),
        World::Consumers => runs::of_consumers(&arguments),
        World::Streams => runs::of_streams(&arguments),
        World::Shares => runs::of_shares(&arguments),
        World::Mirrors => runs::of_verdicts(&arguments, mirrors::run),
        World::Tiers => runs::of_verdicts(&arguments, tiers::run),
        World::Distance => runs::of_verdicts(&arguments, liveness::run_at_a_distance),
    }
}

/// Runs one seed twice, to check that the run is deterministic.
fn one(seed: u64, arguments: &Arguments) -> ExitCode {
    let plan = Plan::of(seed, arguments.events);
    let options = Options { trace: arguments.trace };
    let report = run(&plan, &options);
    report.trace.iter().for_each(|line| println!("{line}"));
    if let Some(violation) = &report.violation {
        println!("seed={seed}: {}", violation.what);
    }
    let again = run(&plan, &Options::default());
    println!("{:?}", report.stats);
    println!("simulated {:.1} s, trace {:016x}", report.simulated_us as f64 / 1e6, report.trace_hash);
    if again.trace_hash != report.trace_hash {
        println!("the second run was another one: {:016x}", again.trace_hash);
        return ExitCode::FAILURE;
    }
    match report.violation {
        None => ExitCode::SUCCESS,
        Some(_) => {
            explain::plan(&plan);
            ExitCode::FAILURE
        }
    }
}
