//! The zones of clients' addresses, and the bytes that this broker exchanges with each zone.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use milena_config::{BrokerConfig, Invalid};
use milena_security::AddressRange;

use crate::meters::Counter;

/// `milena.zone.cidr.blocks`.
#[derive(Debug, Default)]
pub struct ZoneRanges(Vec<(AddressRange, Arc<str>)>);

impl ZoneRanges {
    /// Reads the setting.
    pub fn of(config: &BrokerConfig) -> Result<Self, Invalid> {
        Self::parse(config.zone_cidr_blocks())
            .map_err(|why| Invalid::Conflict(format!("milena.zone.cidr.blocks: {why}")))
    }

    /// The zone of the narrowest range that has the address.
    pub fn zone_of(&self, address: IpAddr) -> Option<Arc<str>> {
        let matching = self.0.iter().filter(|(range, _)| range.contains(address));
        matching.max_by_key(|(range, _)| range.prefix_bits()).map(|(_, zone)| Arc::clone(zone))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let mut all = Self::default();
        for part in text.split("<>").map(str::trim).filter(|it| !it.is_empty()) {
            let named =
                part.split_once('@').filter(|(zone, ranges)| !zone.is_empty() && !ranges.contains('@'));
            let (zone, ranges) =
                named.ok_or_else(|| format!("{part}: expected ZONE@CIDR,CIDR<>ZONE@CIDR"))?;
            let zone = Arc::<str>::from(zone.trim());
            for text in ranges.split(',').map(str::trim) {
                let range = text.parse::<AddressRange>().map_err(|why| format!("{zone}@{text}: {why}"))?;
                if let Some((_, other)) = all.0.iter().find(|it| it.0.is_same(range) && it.1 != zone) {
                    return Err(format!("{text} is in both {other} and {zone}"));
                }
                all.0.push((range, Arc::clone(&zone)));
            }
        }
        Ok(all)
    }
}

/// The bytes of record batches between this broker and one zone.
#[derive(Debug, Default)]
pub struct ZoneBytes {
    /// From its producers.
    pub produced: Counter,
    /// To its consumers.
    pub fetched: Counter,
    /// To its followers.
    pub replicated: Counter,
}

/// The counters of each zone. Only names from the brokers' settings may be used, which bounds their number.
#[derive(Debug, Default)]
pub struct ZoneTraffic(Mutex<BTreeMap<String, Arc<ZoneBytes>>>);

impl ZoneTraffic {
    /// The counters of a zone, or of the zone `unknown`.
    pub fn of(&self, zone: Option<&str>) -> Arc<ZoneBytes> {
        Arc::clone(self.0.lock().unwrap().entry(zone.unwrap_or("unknown").to_owned()).or_default())
    }

    /// All counters by zone.
    pub fn all(&self) -> BTreeMap<String, Arc<ZoneBytes>> {
        self.0.lock().unwrap().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn narrowest_range_decides() {
        let ranges = ZoneRanges::parse("b@10.1.0.0/16, fd00::/8 <> a@10.0.0.0/8").unwrap();
        for (address, want) in [
            ("10.0.0.1", Some("a")),
            ("::ffff:10.1.0.1", Some("b")),
            ("fd00::1", Some("b")),
            ("11.0.0.1", None),
        ] {
            assert_eq!(ranges.zone_of(address.parse().unwrap()).as_deref(), want, "{address}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (text, want) in [
            ("@::/0", "@::/0: expected ZONE@CIDR,CIDR<>ZONE@CIDR"),
            ("a@::/0,b@::/1", "a@::/0,b@::/1: expected ZONE@CIDR,CIDR<>ZONE@CIDR"),
            ("a@::/129", "a@::/129: the prefix length must be a number from 0 to 128, without leading zeros"),
            ("a@10.0.0.0/8<>b@10.1.0.0/8", "10.1.0.0/8 is in both a and b"),
        ] {
            assert_eq!(ZoneRanges::parse(text).unwrap_err(), want);
        }
    }
}
