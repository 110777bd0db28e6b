//! The enumerations of Kafka's permission model, with their codes on the wire and their names.
//!
//! Only values that an entry can have are here. "Any" and "unknown" are `None` where a code is read.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

/// A name that none of the values has.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("unknown {what} '{name}'")]
pub struct UnknownName {
    /// What was to be named, such as `Operation`.
    pub what: &'static str,
    pub name: String,
}

macro_rules! codes {
    ($(#[$doc:meta])* $type:ident: $($(#[$of:meta])* $variant:ident = $code:literal $name:literal,)*) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i8)]
        pub enum $type {
            $($(#[$of])* $variant = $code,)*
        }

        impl $type {
            /// All values, by code.
            pub const ALL: &'static [Self] = &[$(Self::$variant),*];

            /// The code on the wire and in records.
            pub const fn code(self) -> i8 {
                self as i8
            }

            /// The value with this code; nothing for codes that stand for any or for unknown values.
            pub const fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$variant),)*
                    _ => None,
                }
            }

            /// Kafka's name in capitals, such as `TRANSACTIONAL_ID`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// Kafka's name as the command line and the audit log write it, such as `TransactionalId`.
            pub const fn title(self) -> &'static str {
                match self {
                    $(Self::$variant => stringify!($variant),)*
                }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.name())
            }
        }

        /// Reads either form of the name, in any case.
        impl FromStr for $type {
            type Err = UnknownName;

            fn from_str(name: &str) -> Result<Self, UnknownName> {
                let plain = name.replace('_', "");
                let named = Self::ALL.iter().find(|value| value.title().eq_ignore_ascii_case(&plain));
                named.copied().ok_or_else(|| UnknownName { what: stringify!($type), name: name.to_owned() })
            }
        }
    };
}

codes! {
    /// What a client wants to do with a resource.
    Operation:
    All = 2 "ALL",
    Read = 3 "READ",
    Write = 4 "WRITE",
    Create = 5 "CREATE",
    Delete = 6 "DELETE",
    Alter = 7 "ALTER",
    Describe = 8 "DESCRIBE",
    ClusterAction = 9 "CLUSTER_ACTION",
    DescribeConfigs = 10 "DESCRIBE_CONFIGS",
    AlterConfigs = 11 "ALTER_CONFIGS",
    IdempotentWrite = 12 "IDEMPOTENT_WRITE",
    CreateTokens = 13 "CREATE_TOKENS",
    DescribeTokens = 14 "DESCRIBE_TOKENS",
    TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
}

codes! {
    /// The kind of a resource.
    ResourceType:
    Topic = 2 "TOPIC",
    Group = 3 "GROUP",
    Cluster = 4 "CLUSTER",
    TransactionalId = 5 "TRANSACTIONAL_ID",
    DelegationToken = 6 "DELEGATION_TOKEN",
    User = 7 "USER",
}

codes! {
    /// How an entry names its resources.
    PatternType:
    /// The resource of this name, or all if the name is `*`.
    Literal = 3 "LITERAL",
    /// All resources whose names begin with this prefix.
    Prefixed = 4 "PREFIXED",
}

codes! {
    /// What an entry does with the operations that it names.
    Permission:
    Deny = 2 "DENY",
    Allow = 3 "ALLOW",
}

impl ResourceType {
    /// The operations that exist for resources of this kind.
    pub const fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Self::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            Self::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            Self::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            Self::DelegationToken => &[Describe],
            Self::User => &[CreateTokens, DescribeTokens],
        }
    }
}

impl Operation {
    /// Its bit in the fields in which responses name the authorized operations (KIP-430).
    pub const fn bit(self) -> i32 {
        1 << self.code()
    }

    /// Whether the permission for this operation includes `asked`.
    ///
    /// Only ALLOW entries imply other operations: DENY for `Read` does not deny `Describe`.
    pub const fn implies(self, asked: Self) -> bool {
        use Operation::*;
        match asked {
            _ if self as i8 == asked as i8 || matches!(self, All) => true,
            Describe => matches!(self, Read | Write | Delete | Alter),
            DescribeConfigs => matches!(self, AlterConfigs),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_in_every_form_that_kafkas_tools_print() {
        for (text, want) in [
            ("DESCRIBE_CONFIGS", Some(Operation::DescribeConfigs)),
            ("DescribeConfigs", Some(Operation::DescribeConfigs)),
            ("describeconfigs", Some(Operation::DescribeConfigs)),
            ("any", None),
            ("", None),
        ] {
            assert_eq!(text.parse().ok(), want, "{text}");
        }
        for operation in Operation::ALL {
            assert_eq!(operation.name().parse(), Ok(*operation));
        }
    }

    /// The sums are those that clients of Apache Kafka see where everything is allowed.
    #[test]
    fn authorized_operations_have_kafkas_bits() {
        for (kind, want) in
            [(ResourceType::Topic, 3576), (ResourceType::Group, 3400), (ResourceType::Cluster, 8096)]
        {
            assert_eq!(
                kind.operations().iter().map(|operation| operation.bit()).sum::<i32>(),
                want,
                "{kind}"
            );
        }
    }
}
