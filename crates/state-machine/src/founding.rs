//! The identity of a cluster's history.

use std::fmt;
use std::str::FromStr;

/// Tells histories of one cluster id apart. Their Raft logs have different entries under the same terms and indexes, so
/// their nodes must never work together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Founding {
    /// Drawn when the cluster is founded, first gets an identity, or is recovered.
    id: u128,
    /// The id with which the history began.
    first: u128,
}

impl Founding {
    /// A history below level 12.
    pub const UNNAMED: Self = Self { id: 0, first: 0 };

    /// A history that begins now.
    pub fn new(random: u128) -> Self {
        Self { id: random, first: random }
    }

    /// A history that continues this one.
    pub fn continued(self, random: u128) -> Self {
        Self { id: random, ..self }
    }

    /// Whether both may continue one earlier history.
    pub fn is_related_to(self, other: Self) -> bool {
        self.first == other.first
    }

    /// Whether both are one history. `None` if the identities cannot tell: a node may not have read yet that its history
    /// has got one.
    pub fn is_same_as(self, other: Self) -> Option<bool> {
        let may_be = self.is_related_to(other) && [self, other].contains(&Self::UNNAMED);
        (!may_be).then_some(self == other)
    }
}

impl fmt::Display for Founding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}/{:x}", self.id, self.first)
    }
}

impl FromStr for Founding {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (id, first) = text.split_once('/').unwrap_or((text, ""));
        Ok(Self { id: u128::from_str_radix(id, 16)?, first: u128::from_str_radix(first, 16)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_history_that_began_without_identity_may_be_an_unnamed_one() {
        let (unnamed, new) = (Founding::UNNAMED, Founding::new(1));
        for (one, other, is_same, is_related) in [
            (new, new, Some(true), true),
            (new, Founding::new(2), Some(false), false),
            (new, new.continued(2), Some(false), true),
            (new, unnamed, Some(false), false),
            (unnamed, unnamed, None, true),
            (unnamed, unnamed.continued(1), None, true),
            (unnamed.continued(2), unnamed.continued(1), Some(false), true),
        ] {
            assert_eq!([one.is_same_as(other), other.is_same_as(one)], [is_same; 2], "{one} {other}");
            assert_eq!(one.is_related_to(other), is_related, "{one} {other}");
            assert_eq!(other.to_string().parse(), Ok(other));
        }
    }
}
