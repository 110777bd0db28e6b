//! Runs whole brokers under one seed: see `docs/internals/simulation.md`.

mod clients;
mod fault;
mod injector;
mod machine;
mod network;
mod node;
mod operator;
mod plan;
mod progress;
mod raft;
mod randomness;
mod story;
mod threads;
mod world;

use std::fmt;
use std::fs::File;
use std::io::Write;
use std::num::NonZero;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::atomic::Ordering;
use std::sync::{Mutex, mpsc};
use std::time::Duration;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use milena_bug_switches::Bug;
use milena_history_check::History;
use tracing_subscriber::filter::{EnvFilter, filter_fn};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::prelude::*;

use crate::machine::Machine;
use crate::network::CLIENTS;
use crate::plan::Plan;

/// No simulated millisecond takes this long.
const LONGEST_STEP: Duration = Duration::from_secs(20);

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs whole brokers and their clients on simulated machines. A seed draws the cluster and its faults.
#[derive(Parser)]
struct Arguments {
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Runs so many seeds, each in a process of its own.
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["log", "history", "without", "shrink"])]
    seeds: Option<NonZero<u64>>,
    /// Begins no further seed after one has failed.
    #[arg(long, requires = "seeds")]
    until_failure: bool,
    /// Seeds at the same time.
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// Prints the logs of all nodes in one order, with a filter such as `info`.
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
    /// Writes the clients' history to this file. It stays empty if the seed fails before the load has ended.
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
    Bug::ALL
        .iter()
        .copied()
        .find(|it| format!("{it:?}") == name)
        .ok_or("no mistake has this name: see crates/bug-switches/src/lib.rs")
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(number) = arguments.without.iter().find(|it| **it >= Plan::of(arguments.seed).faults.len()) {
        refuse(format!("seed {} has no fault {number}: see --plan", arguments.seed));
    }
    if arguments.plan {
        println!("{}", arguments.plan(&arguments.without));
        return ExitCode::SUCCESS;
    }
    let has_passed = match arguments.seeds {
        Some(count) => arguments.run_many(count.get()),
        None if arguments.shrink => arguments.shrink(),
        None => arguments.run_one(),
    };
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn refuse(why: String) -> ! {
    Arguments::command().error(ErrorKind::InvalidValue, why).exit()
}

impl Arguments {
    fn run_one(self) -> bool {
        let (seed, plan) = (self.seed, self.plan(&self.without));
        let stamp: fn(&mut Writer<'_>) -> fmt::Result = stamp;
        // Filters of single layers would let every span of openraft be built.
        let asked = self.log.as_deref().unwrap_or("off");
        let (wanted, shows_steps) =
            (format!("openraft=off,{asked},{}=trace", raft::TARGET), asked.contains(raft::TARGET));
        let lines = tracing_subscriber::fmt::layer().with_ansi(false).with_timer(stamp);
        let lines = lines.with_filter(filter_fn(move |it| shows_steps || it.target() != raft::TARGET));
        tracing_subscriber::registry().with(lines).with(raft::Observer).with(EnvFilter::new(wanted)).init();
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
        let create = |it: PathBuf| {
            File::create(&it).unwrap_or_else(|error| refuse(format!("{}: {error}", it.display())))
        };
        let file = self.history.map(create);
        let keep = |history: &History| {
            file.map(|mut it| it.write_all(history.to_json_lines().as_bytes()))
                .transpose()
                .expect("the disk has room");
        };
        let (ended, end) = mpsc::channel();
        let run = move || ended.send(milena_bug_switches::with(self.bug, || story::run(&plan, keep)));
        simulation.spawn(run).expect("a thread can be started");
        let verdict = await_verdict(&end);
        match &verdict {
            Ok(figures) => println!("seed {seed} passed: {figures}"),
            Err(why) => println!("seed {seed} FAILED: {why}"),
        }
        verdict.is_ok()
    }

    fn run_many(&self, count: u64) -> bool {
        let seeds = Mutex::new(self.seed..self.seed + count);
        let run = |seed| {
            let (has_passed, said) = self.in_process(seed, &[]);
            println!("{said}");
            if self.until_failure && !has_passed {
                *seeds.lock().unwrap() = 0..0;
            }
            has_passed
        };
        let work = || Vec::from_iter(std::iter::from_fn(|| seeds.lock().unwrap().next()).map(run));
        let results = milena_host::thread::on_several(self.jobs, work).concat();
        let failed = results.iter().filter(|has_passed| !**has_passed).count();
        println!("{} passed, {failed} failed", results.len() - failed);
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

/// Work takes no simulated time, so a node that never rests stops the clock.
fn await_verdict(end: &mpsc::Receiver<Result<String, String>>) -> Result<String, String> {
    let mut before_ms = None;
    loop {
        if let Ok(verdict) = end.recv_timeout(LONGEST_STEP) {
            return verdict;
        }
        let now_ms = world::NOW_MS.load(Ordering::Relaxed);
        if before_ms.replace(now_ms) == Some(now_ms) {
            return Err(format!("a process spins or hangs at {now_ms} ms"));
        }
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
