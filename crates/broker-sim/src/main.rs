//! Runs whole brokers under one seed: see `docs/internals/simulation.md`.

mod clients;
mod machine;
mod network;
mod node;
mod plan;
mod randomness;
mod threads;
mod world;

use std::fmt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::sync::atomic::Ordering;

use clap::Parser;
use milena_bug_switches::Bug;
use tracing_subscriber::fmt::format::Writer;

use crate::machine::Machine;
use crate::network::CLIENTS;
use crate::plan::Plan;

/// Runs whole brokers and their clients on simulated machines. A seed draws the cluster and its faults.
#[derive(Parser)]
struct Arguments {
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Runs so many seeds, each in a process of its own.
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["log", "history", "without", "shrink"])]
    seeds: Option<u64>,
    /// Seeds at the same time.
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// Prints the logs of all nodes in one order, with a filter such as `info`.
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
    /// Writes the clients' history to this file.
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
    /// Leaves out the faults with these numbers.
    #[arg(long, value_name = "NUMBERS", value_delimiter = ',')]
    without: Vec<usize>,
    /// Finds the faults without which the seed still fails.
    #[arg(long)]
    shrink: bool,
    /// Only prints what the seed draws.
    #[arg(long, conflicts_with = "seeds")]
    plan: bool,
    /// Makes a known mistake: see crate `bug-switches`.
    #[arg(long, value_name = "NAME", value_parser = bug)]
    bug: Option<Bug>,
}

fn bug(name: &str) -> Result<Bug, &'static str> {
    Bug::ALL.iter().copied().find(|it| format!("{it:?}") == name).ok_or("no mistake has this name")
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.plan {
        println!("{}", arguments.plan(&arguments.without));
        return ExitCode::SUCCESS;
    }
    let has_passed = match arguments.seeds {
        Some(count) => arguments.run_many(count),
        None if arguments.shrink => arguments.shrink(),
        None => arguments.run_one(),
    };
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

impl Arguments {
    fn run_one(self) -> bool {
        let (seed, plan) = (self.seed, self.plan(&self.without));
        if let Some(filter) = &self.log {
            let stamp: fn(&mut Writer<'_>) -> fmt::Result = stamp;
            tracing_subscriber::fmt()
                .with_env_filter(format!("openraft=off,{filter}"))
                .with_ansi(false)
                .with_timer(stamp)
                .init();
        }
        std::panic::set_hook(Box::new(move |panic| {
            println!(
                "seed {seed} FAILED: {}\n{}",
                panic.to_string().replace('\n', " "),
                std::backtrace::Backtrace::capture()
            );
            std::process::exit(1);
        }));
        randomness::seed_process(seed);
        let simulation = std::thread::Builder::new().stack_size(64 << 20);
        let run = simulation.spawn(move || milena_bug_switches::with(self.bug, || world::run(&plan)));
        let run = run.expect("a thread can be started").join().expect("a panic ends the process");
        if let Some((file, run)) = self.history.zip(run.as_ref().ok()) {
            std::fs::write(file, run.history.to_json_lines()).expect("the history can be written");
        }
        let verdict = run.and_then(|it| it.verdict);
        match &verdict {
            Ok(figures) => println!("seed {seed} passed: {figures}"),
            Err(why) => println!("seed {seed} FAILED: {why}"),
        }
        verdict.is_ok()
    }

    fn run_many(&self, count: u64) -> bool {
        let seeds = Mutex::new(self.seed..self.seed + count);
        let work = || {
            let results =
                std::iter::from_fn(|| seeds.lock().unwrap().next()).map(|it| self.in_process(it, &[]));
            results.inspect(|(_, said)| println!("{said}")).filter(|(has_passed, _)| !has_passed).count()
        };
        let failed: usize = milena_host::thread::on_several(self.jobs, work).into_iter().sum();
        println!("{} passed, {failed} failed", count - failed as u64);
        failed == 0
    }

    fn shrink(&self) -> bool {
        let mut without = self.without.clone();
        let (has_passed, mut said) = self.in_process(self.seed, &without);
        for fault in self.plan(&self.without).faults.iter().rev().filter(|_| !has_passed) {
            without.push(fault.number);
            match self.in_process(self.seed, &without) {
                (true, _) => _ = without.pop(),
                (false, now) => said = now,
            }
        }
        println!("{}\n{said}", self.plan(&without));
        println!("with the logs: {} --log=info", self.flags(self.seed, &without).join(" "));
        has_passed
    }

    fn plan(&self, without: &[usize]) -> Plan {
        let mut plan = Plan::of(self.seed);
        plan.faults.retain(|it| !without.contains(&it.number));
        plan
    }

    /// Whether the seed has passed, and its line.
    fn in_process(&self, seed: u64, without: &[usize]) -> (bool, String) {
        let output =
            std::env::current_exe().and_then(|it| Command::new(it).args(self.flags(seed, without)).output());
        let output = output.expect("this program can be started");
        let said = String::from_utf8_lossy(&output.stdout).lines().next().map(str::to_owned);
        (output.status.success(), said.unwrap_or(format!("seed {seed} FAILED: {}", output.status)))
    }

    fn flags(&self, seed: u64, without: &[usize]) -> Vec<String> {
        let without = without.iter().map(|it| format!("--without={it}"));
        [format!("--seed={seed}")]
            .into_iter()
            .chain(without)
            .chain(self.bug.map(|it| format!("--bug={it:?}")))
            .collect()
    }
}

/// Begins a line of the log with the simulated time, and who writes it.
fn stamp(line: &mut Writer<'_>) -> fmt::Result {
    let now_ms = world::NOW_MS.load(Ordering::Relaxed);
    write!(line, "{:3}.{:03} ", now_ms / 1_000, now_ms % 1_000)?;
    match Machine::current().map(|it| it.number) {
        None => write!(line, "faults "),
        Some(CLIENTS) => write!(line, "clients"),
        Some(id) => write!(line, "node {id} "),
    }
}
