//! The users that a data directory keeps until its cluster exists.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use milena_metadata::records::ScramCredentialSet;
use milena_metadata::{Command, Record};

/// The text of the file: a command as in the metadata log.
pub fn encode(users: &[ScramCredentialSet]) -> String {
    let records = users.iter().cloned().map(Record::from).collect();
    BASE64_STANDARD.encode(Command { decided_at: 0, records }.encode())
}

/// Reads the text of the file; `None` if it is damaged.
pub fn decode(text: &str) -> Option<Vec<ScramCredentialSet>> {
    let command = Command::decode(&BASE64_STANDARD.decode(text.trim()).ok()?).ok()?;
    let user = |record| if let Record::ScramCredentialSet(it) = record { Some(it) } else { None };
    command.records.into_iter().map(user).collect()
}
