//! Gives the whole process its random bytes from the seed.
//!
//! The standard library seeds its hash maps by the C function `getrandom`, and tokio seeds itself from those. So this
//! program defines that function, and each seed runs in a process of its own.
#![allow(unsafe_code, reason = "it defines a function of the C library")]

use std::sync::Mutex;

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

pub type Dice = Xoshiro256PlusPlus;

static OF_PROCESS: Mutex<Option<Dice>> = Mutex::new(None);

/// The uses of a seed. Each has its own numbers, so that one does not shift those of another.
#[derive(Clone, Copy)]
pub enum Use {
    Process,
    Plan,
    Network,
    Machine(usize),
}

pub fn dice(seed: u64, of: Use) -> Dice {
    let stream = match of {
        Use::Process => 0,
        Use::Plan => 1,
        Use::Network => 2,
        Use::Machine(number) => 3 + number as u64,
    };
    Dice::seed_from_u64(seed ^ (stream << 56))
}

pub fn pick<T: Clone>(dice: &mut Dice, among: &[T]) -> T {
    among.choose(dice).expect("there is a choice").clone()
}

/// A thread keeps the keys of its first hash map, so the simulation needs a thread that starts after this call.
pub fn seed_process(seed: u64) {
    *OF_PROCESS.lock().unwrap() = Some(dice(seed, Use::Process));
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(into: *mut u8, len: usize, _flags: u32) -> isize {
    let mut bytes = vec![0; len];
    OF_PROCESS.lock().unwrap().get_or_insert_with(|| dice(0, Use::Process)).fill_bytes(&mut bytes);
    // SAFETY: the caller gives room for `len` bytes. With none, the pointer may be anything.
    unsafe { into.copy_from_nonoverlapping(bytes.as_ptr(), len) };
    len as isize
}
