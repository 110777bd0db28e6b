//! What quotas limit, and their values.

use crate::AlterationError;

/// Largest part of a whole that a value without fractions may have: clients send floating point numbers.
const TOLERANCE: f64 = 1e-6;

/// What a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaKind {
    /// Bytes a second that clients write.
    ProducerByteRate,
    /// Bytes a second that clients read.
    ConsumerByteRate,
    /// Percentage of one thread's time that requests use.
    RequestPercentage,
    /// Partitions a second that are created and deleted.
    ControllerMutationRate,
    /// Connections a second from one address.
    ConnectionCreationRate,
}

impl QuotaKind {
    /// All kinds. The position of a kind is its number.
    pub const ALL: [Self; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    /// Name in requests and on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Whether it is for addresses. All others are for users and client ids.
    pub fn is_for_ips(self) -> bool {
        self == Self::ConnectionCreationRate
    }

    /// The largest value and the name of its type, if the value must be a whole number.
    fn whole(self) -> Option<(f64, &'static str)> {
        match self {
            Self::ProducerByteRate | Self::ConsumerByteRate => Some((i64::MAX as f64, "a LONG")),
            Self::ConnectionCreationRate => Some((i32::MAX.into(), "an INT")),
            Self::RequestPercentage | Self::ControllerMutationRate => None,
        }
    }
}

/// The value of a quota: a number above 0, per second.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Limit(f64);

/// A limit is never NaN.
impl Eq for Limit {}

impl Limit {
    /// Checks a value as Apache Kafka does.
    ///
    /// # Errors
    /// If a quota of this kind cannot have it.
    pub fn new(kind: QuotaKind, value: f64) -> Result<Self, AlterationError> {
        let name = kind.name();
        if value.is_nan() || value <= 0.0 {
            return Err(AlterationError::TooSmall(name));
        }
        match kind.whole() {
            Some((most, of_type)) if value > most => Err(AlterationError::TooLarge(name, of_type)),
            Some(_) if value % 1.0 > TOLERANCE => Err(AlterationError::Fraction(name)),
            _ => Ok(Self(value)),
        }
    }

    /// The value.
    pub fn get(self) -> f64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_above_zero_and_some_are_whole_numbers() {
        use AlterationError::{Fraction, TooLarge, TooSmall};
        use QuotaKind::{ConnectionCreationRate, ProducerByteRate, RequestPercentage};
        for (kind, value, want) in [
            (ProducerByteRate, 1024.0, Ok(())),
            (ProducerByteRate, 0.0, Err(TooSmall("producer_byte_rate"))),
            (ProducerByteRate, f64::NAN, Err(TooSmall("producer_byte_rate"))),
            (ProducerByteRate, 0.5, Err(Fraction("producer_byte_rate"))),
            (ProducerByteRate, 1e19, Err(TooLarge("producer_byte_rate", "a LONG"))),
            (ConnectionCreationRate, 1e10, Err(TooLarge("connection_creation_rate", "an INT"))),
            (RequestPercentage, 0.5, Ok(())),
            (RequestPercentage, -1.0, Err(TooSmall("request_percentage"))),
        ] {
            assert_eq!(Limit::new(kind, value).map(drop), want, "{kind:?} {value}");
        }
    }

    #[test]
    fn position_of_a_kind_is_its_number() {
        assert!(QuotaKind::ALL.iter().enumerate().all(|(at, kind)| *kind as usize == at));
    }
}
