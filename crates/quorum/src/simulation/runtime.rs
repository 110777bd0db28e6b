//! The parts of openraft's runtime that a simulation replaces to be deterministic.

use futures_util::FutureExt;
use openraft::{AsyncRuntime, TokioRuntime};
use openraft_rt::deterministic_rng::DeterministicRng;
use std::cell::Cell;
use std::hash::{BuildHasher, RandomState};

pub(crate) use super::watch::Ordered as Watch;

pub(crate) type Rng = <Seeded as AsyncRuntime>::ThreadLocalRng;
type Seeded = DeterministicRng<TokioRuntime>;

thread_local! {
    /// Seed of this thread's next random number generator. It is random in tests that do not call [`seed`].
    static SEED: Cell<u64> = Cell::new(RandomState::new().hash_one(0));
}

/// Derives all of openraft's random numbers on this thread from `seed`.
pub fn seed(seed: u64) {
    SEED.set(seed);
}

pub(crate) fn thread_rng() -> Rng {
    SEED.set(SEED.get().wrapping_add(0x9e37_79b9_7f4a_7c15));
    let dice = Seeded::scope(SEED.get(), async { Seeded::thread_rng() });
    dice.now_or_never().expect("it waits for nothing")
}
