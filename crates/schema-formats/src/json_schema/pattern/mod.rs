//! Matches the regular expressions of schemas within limits of time and memory.
//!
//! Versions and subjects repeat their patterns, so all schemas of the process share the compiled ones.

mod characters;
mod deviations;
mod engines;
mod syntax;

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::Invalid;
use crate::budget::{Budget, shortened};
use engines::Engines;

/// Most memory of the compiled patterns that are kept.
const KEPT_BYTES: usize = 64 << 20;
/// Most memory of those of one schema.
const SCHEMA_BYTES: usize = KEPT_BYTES / 2;
/// Most bytes that are compiled for one value or comparison. It bounds the time if they do not stay in the cache.
const COMPILED_BYTES: usize = 4 * KEPT_BYTES;

static KEPT: Mutex<Kept> = Mutex::new(Kept { idle: BTreeMap::new(), bytes: 0 });

struct Kept {
    /// A thread takes one out while it matches, so that no other waits for it.
    idle: BTreeMap<String, Vec<Engines>>,
    bytes: usize,
}

/// Why a pattern gives no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// It is wrong in every dialect.
    Malformed,
    Unsupported,
    TooLarge,
    TooSlow,
    /// Its answer could be wrong, for this reason.
    Deviates(&'static str),
}

/// Matches the patterns for one value or comparison.
#[derive(Default)]
pub(super) struct Matcher {
    compiled_bytes: usize,
}

/// Refuses only what is wrong in every dialect.
pub(super) fn is_valid(pattern: &str) -> bool {
    !matches!(syntax::translate(pattern, ""), Err(Fault::Malformed))
}

/// Compiles the patterns of one schema.
pub(super) fn check_all<'a>(patterns: impl IntoIterator<Item = &'a str>) -> Result<(), Invalid> {
    let mut bytes = 0;
    for pattern in patterns {
        if let Some(why) = syntax::translate(pattern, "").ok().and_then(|it| it.deviations.found()) {
            return Err(Fault::Deviates(why).refusal(pattern));
        }
        bytes += Matcher::default().with_engines(pattern, |it| Ok(it.first_bytes))?;
        if bytes > SCHEMA_BYTES {
            return Err(Invalid(format!("its patterns take more than {SCHEMA_BYTES} bytes")));
        }
    }
    Ok(())
}

impl Matcher {
    /// Whether the pattern occurs anywhere in the text.
    pub fn matches(&mut self, pattern: &str, text: &str, budget: &mut Budget) -> Result<bool, Invalid> {
        self.with_engines(pattern, |it| it.matches(pattern, text, budget))
    }

    fn with_engines<T>(
        &mut self,
        pattern: &str,
        act: impl FnOnce(&mut Engines) -> Result<T, Fault>,
    ) -> Result<T, Invalid> {
        if self.compiled_bytes > COMPILED_BYTES {
            return Err(Fault::TooSlow.refusal(pattern));
        }
        let kept = KEPT.lock().unwrap().take(pattern);
        let before = kept.as_ref().map_or(0, Engines::compiled_bytes);
        let mut engines = kept.map_or_else(|| Engines::new(pattern), Ok).map_err(|it| it.refusal(pattern))?;
        let outcome = act(&mut engines);
        self.compiled_bytes += engines.compiled_bytes().saturating_sub(before);
        engines.shrink();
        KEPT.lock().unwrap().put(pattern, engines);
        outcome.map_err(|it| it.refusal(pattern))
    }
}

impl Kept {
    fn take(&mut self, pattern: &str) -> Option<Engines> {
        self.idle.get_mut(pattern)?.pop().inspect(|it| self.bytes -= it.bytes())
    }

    fn put(&mut self, pattern: &str, engines: Engines) {
        if self.bytes + engines.bytes() > KEPT_BYTES {
            (self.idle, self.bytes) = Default::default();
        }
        self.bytes += engines.bytes();
        match self.idle.get_mut(pattern) {
            Some(idle) => idle.push(engines),
            None => _ = self.idle.insert(pattern.to_owned(), vec![engines]),
        }
    }
}

impl Fault {
    fn refusal(self, pattern: &str) -> Invalid {
        let why = match self {
            Self::Malformed => "is no regular expression",
            Self::Unsupported => {
                "has an unknown class, flag or group, or nests them in a way that is not supported"
            }
            Self::Deviates(why) => why,
            Self::TooLarge => "is too large",
            Self::TooSlow => {
                "takes too many steps; anchor it with ^, and avoid repetitions within repetitions"
            }
        };
        Invalid(format!("the pattern `{}` {why}", shortened(pattern)))
    }
}
