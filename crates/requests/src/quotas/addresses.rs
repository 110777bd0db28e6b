//! The addresses that have a quota: it may be set for the name of a host.

use std::collections::HashMap;
use std::net::IpAddr;

use milena_quotas::{Limit, Name, Quotas};
use tokio::sync::Mutex;

use crate::host_names::addresses_of;

/// The names for which quotas were set last, and the addresses that they mean.
#[derive(Default)]
pub(super) struct Addresses(Mutex<(Vec<Name>, HashMap<IpAddr, Name>)>);

impl Addresses {
    /// The quota of an address: its own, or the default.
    pub(super) async fn find(&self, quotas: &Quotas, ip: IpAddr) -> Option<(Name, Limit)> {
        let name = {
            let mut known = self.0.lock().await;
            if !quotas.ips().map(|(name, _)| name).eq(&known.0) {
                let names: Vec<_> = quotas.ips().map(|(name, _)| name.clone()).collect();
                let mut addresses = HashMap::new();
                for name in names.iter().filter(|name| **name != Name::Default) {
                    let found = addresses_of(name.get().unwrap_or_default()).await;
                    addresses.extend(found.into_iter().map(|address| (address, name.clone())));
                }
                *known = (names, addresses);
            }
            known.1.get(&ip).cloned().unwrap_or(Name::Default)
        };
        let limit = quotas.ips().find(|(of, _)| **of == name)?.1;
        Some((name, limit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use milena_quotas::{Entity, QuotaKind};

    #[tokio::test]
    async fn address_has_its_own_quota_or_the_default() {
        let kind = QuotaKind::ConnectionCreationRate;
        let (addresses, mut quotas) = (Addresses::default(), Quotas::default());
        let (one, other) = ("::1".parse().unwrap(), "10.0.0.1".parse().unwrap());
        let limit = |value: f64| Limit::new(kind, value).ok();
        let mut set = |name: Option<&str>, value: Option<f64>| {
            quotas.set(Entity::of_ip(Name::new(name)), kind, value.and_then(limit));
            quotas.clone()
        };
        for (name, value, want) in [
            (Some("0:0:0:0:0:0:0:1"), Some(1.0), (limit(1.0), None)),
            (None, Some(2.0), (limit(1.0), limit(2.0))),
            (Some("0:0:0:0:0:0:0:1"), None, (limit(2.0), limit(2.0))),
        ] {
            let quotas = set(name, value);
            let found = async |ip| addresses.find(&quotas, ip).await.map(|(_, limit)| limit);
            assert_eq!((found(one).await, found(other).await), want, "{name:?} {value:?}");
        }
    }
}
