//! Hashes of a schema's printed forms, with which a search passes over a version without parsing it again.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, OnceLock};

use milena_schema_formats::Form;

/// Each is computed when it is first needed. They are only in memory, because another release may print differently.
#[derive(Debug, Clone, Default)]
pub(crate) struct Digests(Arc<[OnceLock<u64>; 4]>);

impl Digests {
    /// `None` if `print` has no text yet.
    pub fn get(&self, form: Form, print: impl FnOnce() -> Option<String>) -> Option<u64> {
        let known = &self.0[form as usize];
        known.get().copied().or_else(|| print().map(|text| *known.get_or_init(|| digest(&text))))
    }
}

/// They are no part of the state.
impl PartialEq for Digests {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

pub(crate) fn digest(text: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(text)
}
