//! Distinct types for numbers that must not be confused.

use std::fmt;

use milena_wire::Uuid;

/// The id of a topic in requests and responses. Disks, replication and the Raft groups have its stored id, a plain
/// [`Uuid`]; only [`crate::Image`] converts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PublicTopicId(pub Uuid);

impl fmt::Display for PublicTopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

macro_rules! ids {
    ($($(#[$doc:meta])* $name:ident($inner:ty);)*) => {
        $(
            $(#[$doc])*
            #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
            pub struct $name(pub $inner);

            impl fmt::Display for $name {
                fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                    self.0.fmt(f)
                }
            }

            impl From<$inner> for $name {
                fn from(number: $inner) -> Self {
                    Self(number)
                }
            }
        )*
    };
}

ids! {
    /// Number of a broker (`node.id`); at least 0.
    BrokerId(i32);
    /// Identifies one run of a broker: the index of the command that registered it. Fences messages from earlier runs
    /// (KIP-903).
    BrokerEpoch(i64);
    /// Version of a partition's record; grows with every change of it (KIP-497).
    PartitionEpoch(i32);
}
