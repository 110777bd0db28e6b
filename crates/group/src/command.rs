//! A change to the groups, as it travels through Raft.

use milena_levels::{NotWhole, whole};

use crate::stored;
use crate::stored::command::Kind;

/// One entry of the `coordination` log. A [`Coordinator`](crate::Coordinator) makes most of them.
#[derive(Debug, Clone, PartialEq)]
pub struct Command(pub(crate) Kind);

/// The bytes are not a command that this broker knows.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum DecodeError {
    /// Not protobuf, cut short, or with fields that this release does not know.
    #[error("group command does not decode: {0}")]
    Malformed(#[from] NotWhole),
    /// A kind of command that a newer broker wrote.
    #[error("group command of an unknown kind")]
    UnknownKind,
}

impl Command {
    /// Whether applying it looks at every group.
    pub fn visits_all_groups(&self) -> bool {
        matches!(
            self.0,
            Kind::DeleteTopics(_) | Kind::ReleaseCopies(_) | Kind::LowerOffsets(_) | Kind::ReplaceTopic(_)
        )
    }

    /// Names the first voters of the Raft group `share`. Only the first such command counts.
    pub fn found_share_quorum(founders: Vec<u64>) -> Self {
        Self(Kind::FormShareQuorum(stored::ShareQuorum { founders, is_formed: false }))
    }

    /// Notes that the Raft group `share` has had a leader.
    pub fn share_quorum_formed() -> Self {
        Self(Kind::FormShareQuorum(stored::ShareQuorum { founders: Vec::new(), is_formed: true }))
    }

    /// Bytes for the Raft log.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.encoded_len());
        self.0.encode(&mut bytes);
        bytes
    }

    /// Length of [`Command::encode`]'s result in bytes.
    pub fn encoded_len(&self) -> usize {
        self.0.encoded_len()
    }

    /// Reads what [`Command::encode`] wrote.
    pub fn decode(bytes: impl bytes::Buf) -> Result<Self, DecodeError> {
        whole::<stored::Command>(bytes)?.kind.map(Self).ok_or(DecodeError::UnknownKind)
    }
}
