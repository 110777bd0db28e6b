//! What the command line asks for.

use std::ops::RangeInclusive;

pub(crate) const USAGE: &str = "milena-sim [--transactions | --groups | --consumers | --shares | --streams | --mirrors | --tiers | --distance] [--seeds N] [--from S] [--jobs J] [--events E] [--seed X [--trace]]";

/// What is simulated.
#[derive(Clone, Copy)]
pub(crate) enum World {
    Partitions,
    Transactions,
    Groups,
    Consumers,
    Streams,
    Shares,
    Mirrors,
    Tiers,
    Distance,
}

pub(crate) struct Arguments {
    pub(crate) seeds: u64,
    pub(crate) from: u64,
    pub(crate) jobs: u64,
    pub(crate) events: u64,
    pub(crate) seed: Option<u64>,
    pub(crate) trace: bool,
    pub(crate) world: World,
    pub(crate) bugs: Option<String>,
}

impl Arguments {
    /// The seeds to run: one, or a range.
    pub(crate) fn chosen(&self) -> RangeInclusive<u64> {
        match self.seed {
            Some(seed) => seed..=seed,
            None => self.from..=self.from + self.seeds - 1,
        }
    }
}

/// Parses the command line; `None` if it is invalid.
pub(crate) fn arguments() -> Option<Arguments> {
    let jobs = std::thread::available_parallelism().map_or(1, |it| it.get() as u64);
    let mut it = Arguments {
        seeds: 100,
        from: 1,
        jobs,
        events: 100_000,
        seed: None,
        trace: false,
        world: World::Partitions,
        bugs: None,
    };
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        let number = |words: &mut dyn Iterator<Item = String>| words.next()?.parse().ok();
        match word.as_str() {
            "--seeds" => it.seeds = number(&mut words)?,
            "--from" => it.from = number(&mut words)?,
            "--jobs" => it.jobs = number(&mut words)?,
            "--events" => it.events = number(&mut words)?,
            "--seed" => it.seed = Some(number(&mut words)?),
            "--trace" => it.trace = true,
            "--transactions" => it.world = World::Transactions,
            "--groups" => it.world = World::Groups,
            "--consumers" => it.world = World::Consumers,
            "--streams" => it.world = World::Streams,
            "--shares" => it.world = World::Shares,
            "--mirrors" => it.world = World::Mirrors,
            "--tiers" => it.world = World::Tiers,
            "--distance" => it.world = World::Distance,
            "--bugs" => it.bugs = Some(String::new()),
            "--bug" => it.bugs = words.next(),
            _ => return None,
        }
    }
    Some(it)
}
