//! Ranges of addresses in CIDR notation, as the hosts of ACLs name them (KIP-1276).

use std::net::IpAddr;
use std::str::FromStr;

use thiserror::Error;

/// The addresses of one family that begin with the same bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AddressRange {
    /// Its bits after the prefix do not count, as in Kafka.
    address: IpAddr,
    prefix_bits: u8,
}

/// Why a text is no range of addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum InvalidRange {
    #[error("expected an IP address and a prefix length, such as 10.0.0.0/8 or 2001:db8::/32")]
    Address,
    #[error("the prefix length must be a number from 0 to {0}, without leading zeros")]
    PrefixLength(u8),
    #[error("write a range of IPv4 addresses in the form of IPv4, such as 10.0.0.0/8")]
    Mapped,
}

impl FromStr for AddressRange {
    type Err = InvalidRange;

    /// Accepts only forms that Kafka reads in the same way, so that an exported range keeps its meaning.
    fn from_str(text: &str) -> Result<Self, InvalidRange> {
        let (address, length) = text.split_once('/').ok_or(InvalidRange::Address)?;
        let address: IpAddr = address.parse().map_err(|_| InvalidRange::Address)?;
        if address != address.to_canonical() {
            return Err(InvalidRange::Mapped);
        }
        let most = if address.is_ipv4() { 32 } else { 128 };
        let bits = length.parse().ok().filter(|bits: &u8| *bits <= most && bits.to_string() == length);
        Ok(Self { address, prefix_bits: bits.ok_or(InvalidRange::PrefixLength(most))? })
    }
}

impl AddressRange {
    /// The length of the prefix.
    pub fn prefix_bits(self) -> u8 {
        self.prefix_bits
    }

    /// Whether both have the same addresses.
    pub fn is_same(self, other: Self) -> bool {
        self.prefix_bits == other.prefix_bits && self.contains(other.address)
    }

    /// Whether the client is in the range. An IPv4 address in the form of IPv6 counts as IPv4.
    pub fn contains(self, client: IpAddr) -> bool {
        let common_bits = match (self.address, client.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(client)) => (own.to_bits() ^ client.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(client)) => (own.to_bits() ^ client.to_bits()).leading_zeros(),
            _ => return false,
        };
        common_bits >= self.prefix_bits.into()
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn wrong_ranges_are_refused_with_the_reason() {
        for (text, want) in [
            ("/8", InvalidRange::Address),
            ("10.0/8", InvalidRange::Address),
            ("010.0.0.0/8", InvalidRange::Address),
            ("fe80::%eth0/10", InvalidRange::Address),
            ("10.0.0.0/", InvalidRange::PrefixLength(32)),
            ("10.0.0.0/33", InvalidRange::PrefixLength(32)),
            ("10.0.0.0/+8", InvalidRange::PrefixLength(32)),
            ("10.0.0.0/008", InvalidRange::PrefixLength(32)),
            ("10.0.0.0/255.0.0.0", InvalidRange::PrefixLength(32)),
            ("::/129", InvalidRange::PrefixLength(128)),
            ("::ffff:10.0.0.0/104", InvalidRange::Mapped),
        ] {
            assert_eq!(text.parse::<AddressRange>(), Err(want), "{text}");
        }
    }

    proptest! {
        #[test]
        fn only_the_bits_of_an_ipv4_prefix_count(bits: u32, length in 0..=32, flipped in 0..32) {
            let range: AddressRange = format!("{}/{length}", Ipv4Addr::from(bits)).parse().unwrap();
            let client = Ipv4Addr::from(bits ^ (1_u32 << (31 - flipped)));
            prop_assert_eq!(range.contains(client.into()), flipped >= length);
            prop_assert_eq!(range.contains(client.to_ipv6_mapped().into()), flipped >= length);
        }

        #[test]
        fn only_the_bits_of_an_ipv6_prefix_count(bits: u128, length in 0..=128, flipped in 0..128) {
            let range: AddressRange = format!("{}/{length}", Ipv6Addr::from(bits)).parse().unwrap();
            let client = Ipv6Addr::from(bits ^ (1_u128 << (127 - flipped)));
            prop_assert_eq!(range.contains(client.into()), flipped >= length);
        }

        #[test]
        fn any_text_is_refused_or_contains_its_address(text in "(::|1\\.2\\.3\\.)?[0-9f:.%é]{0,4}/[0-9+/-]{0,3}") {
            prop_assert!(text.parse().into_iter().all(|it: AddressRange| it.contains(it.address)));
        }
    }
}
