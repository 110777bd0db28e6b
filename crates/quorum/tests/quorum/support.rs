//! A small replicated map for tests.

use bytes::Bytes;
use milena_quorum::{Changes, StateMachine, Unreadable};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// A map whose commands are `key\0value`; the answer is the previous value. Clones read the state of the machine they
/// were cloned from.
#[derive(Clone, Default)]
pub struct Map {
    state: Arc<Mutex<BTreeMap<Vec<u8>, Vec<u8>>>>,
    is_earlier: bool,
}

/// Prefix of the keys that a map of an earlier release cannot read.
const LATER: &[u8] = b"later ";
/// Its error for them.
pub const UNREADABLE: &str = "start a later release here";

impl Map {
    /// A map of an earlier release, which does not know keys that begin with `later `.
    #[allow(dead_code, reason = "not every test mixes releases")]
    pub fn earlier() -> Self {
        Self { is_earlier: true, ..Self::default() }
    }

    fn check(&self, key: &[u8]) -> Result<(), Unreadable> {
        let is_unreadable = self.is_earlier && key.starts_with(LATER);
        if is_unreadable { Err(Unreadable(UNREADABLE.to_owned())) } else { Ok(()) }
    }

    pub fn pairs(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.state.lock().unwrap().clone()
    }
}

/// The command that sets `key`.
pub fn put(key: &str, value: &str) -> Bytes {
    format!("{key}\0{value}").into()
}

impl StateMachine for Map {
    type Answer = Bytes;

    fn restore(&mut self, pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>) -> Result<(), Unreadable> {
        let pairs = pairs.map(|(key, value)| self.check(&key).map(|()| (key.to_vec(), value.to_vec())));
        let restored = pairs.collect::<Result<_, _>>()?;
        *self.state.lock().unwrap() = restored;
        Ok(())
    }

    fn apply(&mut self, _index: u64, command: &Bytes, changes: &mut Changes) -> Result<Bytes, Unreadable> {
        let cut = command.iter().position(|byte| *byte == 0).expect("a command of this map");
        let (key, value) = (command.slice(..cut), command.slice(cut + 1..));
        self.check(&key)?;
        changes.put(key.clone(), value.clone());
        Ok(match self.state.lock().unwrap().insert(key.to_vec(), value.to_vec()) {
            Some(old) => format!("was {}", String::from_utf8_lossy(&old)).into(),
            None => "absent".into(),
        })
    }

    fn applied(&mut self, _index: u64) {}
}
