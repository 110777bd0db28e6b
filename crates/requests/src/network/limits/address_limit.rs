//! Limits the connections of each address: `max.connections.per.ip` and its exceptions.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use milena_config::{BrokerConfig, host_numbers};
use tracing::warn;

use crate::host_names::addresses_of;

/// The open connections of each address, on all listeners together.
#[derive(Default)]
pub struct AddressLimit {
    open: Mutex<HashMap<IpAddr, usize>>,
    /// The last exceptions that were set, and the addresses that they mean.
    exceptions: tokio::sync::Mutex<(String, HashMap<IpAddr, usize>)>,
}

/// Permits one connection; released when dropped.
pub(crate) struct AddressPermit {
    limit: Arc<AddressLimit>,
    address: IpAddr,
}

impl AddressLimit {
    /// Takes a permit for a connection from this address. If it has as many as it may have, returns that number.
    pub(crate) async fn take(
        self: &Arc<Self>,
        address: IpAddr,
        settings: &BrokerConfig,
    ) -> Result<AddressPermit, usize> {
        let address = address.to_canonical();
        let exception = self.exception(address, settings.max_connections_per_ip_overrides()).await;
        let most = exception.unwrap_or(settings.max_connections_per_ip().max(0) as usize);
        let mut open = self.open.lock().unwrap();
        let count = open.entry(address).or_default();
        if *count >= most {
            if *count == 0 {
                open.remove(&address);
            }
            return Err(most);
        }
        *count += 1;
        Ok(AddressPermit { limit: Arc::clone(self), address })
    }

    async fn exception(&self, address: IpAddr, text: &str) -> Option<usize> {
        if text.is_empty() {
            return None;
        }
        let mut exceptions = self.exceptions.lock().await;
        if exceptions.0 != text {
            *exceptions = (text.to_owned(), addresses(text).await);
        }
        exceptions.1.get(&address).copied()
    }
}

/// What the exceptions mean, with the addresses that names have now.
async fn addresses(text: &str) -> HashMap<IpAddr, usize> {
    let mut found = HashMap::new();
    for (host, most) in host_numbers::parse(text).unwrap_or_default() {
        let of_host = addresses_of(host).await;
        if of_host.is_empty() {
            warn!(host, "max.connections.per.ip.overrides has no effect for this host: it has no address");
        }
        found.extend(of_host.into_iter().map(|address| (address, most)));
    }
    found
}

impl Drop for AddressPermit {
    fn drop(&mut self) {
        let mut open = self.limit.open.lock().unwrap();
        if let Some(count) = open.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(most: &str, exceptions: &str) -> BrokerConfig {
        let pairs = [("max.connections.per.ip", most), ("max.connections.per.ip.overrides", exceptions)];
        BrokerConfig::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into()).unwrap()
    }

    #[tokio::test]
    async fn each_address_has_its_own_connections() {
        let limit = Arc::new(AddressLimit::default());
        let two = settings("2", "");
        let (one, other) = ("10.0.0.1".parse().unwrap(), "10.0.0.2".parse().unwrap());
        let first = limit.take(one, &two).await.unwrap();
        // The same address, as a socket for both versions of IP tells it.
        let _second = limit.take("::ffff:10.0.0.1".parse().unwrap(), &two).await.unwrap();
        assert_eq!(limit.take(one, &two).await.err(), Some(2));
        let elsewhere = limit.take(other, &two).await.unwrap();
        drop(first);
        let _third = limit.take(one, &two).await.unwrap();
        drop(elsewhere);
        assert_eq!(limit.open.lock().unwrap().len(), 1);
    }

    #[tokio::test]
    async fn exceptions_are_read_again_when_they_change() {
        let limit = Arc::new(AddressLimit::default());
        let address = "127.0.0.1".parse().unwrap();
        let _first = limit.take(address, &settings("0", "localhost:1,10.0.0.1:5")).await.unwrap();
        assert_eq!(limit.take(address, &settings("9", "127.0.0.1:1")).await.err(), Some(1));
        let _second = limit.take(address, &settings("9", "10.0.0.1:0")).await.unwrap();
        assert_eq!(
            limit.take("10.0.0.1".parse().unwrap(), &settings("9", "10.0.0.1:0")).await.err(),
            Some(0)
        );
        assert_eq!(limit.open.lock().unwrap().len(), 1);
    }
}
