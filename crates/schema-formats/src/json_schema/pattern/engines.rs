//! A compiled pattern. A lazy DFA takes linear time, but has no look-around and writes out each repetition.
//! Backtracking takes the rest: it is small, and its steps are counted.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use fancy_regex::{Input, Regex, RegexBuilder};
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};

use super::Fault;
use super::syntax::{CLASS_BYTES, translate};
use crate::budget::{BYTES_PER_STEP, Budget};

/// Most memory from which a DFA is built.
const NFA_BYTES: usize = 256 << 10;
/// Most memory that an engine keeps of its searches. A DFA gives up at twice as much.
const SEARCH_BYTES: usize = 1 << 20;
/// Always matches, and reads the text. fancy-regex would hand a part without look-around to an engine whose memory and
/// steps cannot be seen from here, so each part gets this one.
const PROBE: &str = r"(?![^\s\S])";
const READS_PER_STEP: usize = 4;
/// What the stack of the backtracking may grow by with a read, and its limit in the library.
const BYTES_PER_READ: usize = 64;
const STACK_BYTES: usize = 24 << 20;
/// That limit leaves out the positions of groups, of which a read may add 32 bytes. With more repeated groups than these,
/// a search gets only so many reads.
const FEW_GROUPS: usize = 2;
const READS_WITH_GROUPS: usize = 2 << 20;

pub(super) struct Engines {
    dfa: Option<Box<(DFA, Cache)>>,
    backtracking: Option<Box<Backtracking>>,
    /// The memory before any search.
    pub first_bytes: usize,
    text_bytes: usize,
}

struct Backtracking {
    regex: Regex,
    bytes: usize,
    stack_bytes: usize,
    scans: bool,
    max_reads: usize,
}

/// A text that can be read only so often. The library's own limit is fixed when it compiles, and counts only failures.
struct Metered<'a> {
    text: &'a str,
    reads_left: Cell<usize>,
}

impl Engines {
    pub fn new(pattern: &str) -> Result<Self, Fault> {
        let dfa = DFA::builder()
            .configure(DFA::config().cache_capacity(2 * SEARCH_BYTES).minimum_cache_clear_count(Some(0)))
            .thompson(
                thompson::Config::new().nfa_size_limit(Some(NFA_BYTES)).which_captures(WhichCaptures::None),
            )
            .build(&translate(pattern, "")?.text);
        let dfa = dfa.ok().map(|it| {
            let cache = it.create_cache();
            Box::new((it, cache))
        });
        let backtracking = dfa.is_none().then(|| Backtracking::new(pattern)).transpose()?;
        let engines = Self { dfa, backtracking, first_bytes: 0, text_bytes: pattern.len() };
        Ok(Self { first_bytes: engines.bytes(), ..engines })
    }

    pub fn bytes(&self) -> usize {
        let dfa =
            self.dfa.as_deref().map_or(0, |(dfa, cache)| dfa.get_nfa().memory_usage() + cache.memory_usage());
        size_of::<(DFA, Cache)>()
            + self.text_bytes
            + dfa
            + self.backtracking.as_ref().map_or(0, |it| it.bytes + it.stack_bytes)
    }

    /// As [`Self::bytes`], without the stack, whose growth the steps have paid for.
    pub fn compiled_bytes(&self) -> usize {
        self.bytes() - self.backtracking.as_ref().map_or(0, |it| it.stack_bytes)
    }

    pub fn matches(&mut self, pattern: &str, text: &str, budget: &mut Budget) -> Result<bool, Fault> {
        budget.spend(1 + text.len() / BYTES_PER_STEP).map_err(|_| Fault::TooSlow)?;
        if let Some((dfa, cache)) = self.dfa.as_deref_mut()
            && let Ok(found) = dfa.try_search_fwd(cache, &regex_automata::Input::new(text).earliest(true))
        {
            return Ok(found.is_some());
        }
        let backtracking = self.backtracking.take().map_or_else(|| Backtracking::new(pattern), Ok)?;
        self.backtracking.insert(backtracking).matches(text, budget)
    }

    /// Frees what long searches have left.
    pub fn shrink(&mut self) {
        self.backtracking.take_if(|it| it.stack_bytes > SEARCH_BYTES);
        if let Some((dfa, cache)) = self.dfa.as_deref_mut().filter(|it| it.1.memory_usage() > SEARCH_BYTES) {
            *cache = dfa.create_cache();
        }
    }
}

impl Backtracking {
    fn new(pattern: &str) -> Result<Box<Self>, Fault> {
        let it = translate(pattern, PROBE)?;
        let regex = RegexBuilder::new(&it.text)
            .backtrack_limit(usize::MAX)
            .build()
            .map_err(|_| Fault::Unsupported)?;
        let max_reads = if it.repeated_groups > FEW_GROUPS { READS_WITH_GROUPS } else { usize::MAX };
        Ok(Box::new(Self {
            regex,
            bytes: CLASS_BYTES + it.bytes,
            stack_bytes: 0,
            scans: it.scans,
            max_reads,
        }))
    }

    fn matches(&mut self, text: &str, budget: &mut Budget) -> Result<bool, Fault> {
        let price = if self.scans { 1 + text.len() / BYTES_PER_STEP } else { 1 };
        let allowed = self.max_reads.min(budget.left() * READS_PER_STEP / price);
        let text = Metered { text, reads_left: Cell::new(allowed) };
        let outcome = catch_unwind(AssertUnwindSafe(|| self.regex.is_match(&text).ok()));
        let reads = allowed - text.reads_left.get();
        budget.spent += reads * price / READS_PER_STEP;
        self.stack_bytes = self.stack_bytes.max(STACK_BYTES.min(reads * BYTES_PER_READ));
        outcome.ok().flatten().ok_or(Fault::TooSlow)
    }
}

impl Metered<'_> {
    /// Leaves the search by unwinding, which runs no panic hook.
    fn read(&self) -> &str {
        self.reads_left
            .set(self.reads_left.get().checked_sub(1).unwrap_or_else(|| resume_unwind(Box::new(()))));
        self.text
    }
}

impl Input for Metered<'_> {
    type Match<'t>
        = ()
    where
        Self: 't;

    fn len(&self) -> usize {
        self.text.len()
    }

    fn as_bytes(&self) -> &[u8] {
        self.read().as_bytes()
    }

    fn is_char_boundary(&self, at: usize) -> bool {
        self.text.is_char_boundary(at)
    }

    fn is_ascii(&self) -> bool {
        self.text.is_ascii()
    }

    fn prev_codepoint_ix(&self, at: usize) -> usize {
        self.read().prev_codepoint_ix(at)
    }

    fn make_match(&self, _: usize, _: usize) {}

    fn advance_position(&self, at: usize) -> usize {
        self.text.advance_position(at)
    }
}
