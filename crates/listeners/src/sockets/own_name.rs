//! The host name of this machine, which is advertised if none is configured.

use std::net::{IpAddr, ToSocketAddrs};

/// A name that is only valid on the machine itself.
const LOCALHOST: &str = "localhost";

/// The system's name resolution, replaced in tests.
trait Names {
    /// The host name of this machine.
    fn own(&self) -> String;
    /// Addresses of a name; none if it is unknown.
    fn addresses(&self, name: &str) -> Vec<IpAddr>;
    /// The full name of an address.
    fn name(&self, address: IpAddr) -> Option<String>;
}

struct System;

impl Names for System {
    fn own(&self) -> String {
        rustix::system::uname().nodename().to_string_lossy().into_owned()
    }

    fn addresses(&self, name: &str) -> Vec<IpAddr> {
        (name, 0).to_socket_addrs().map(|found| found.map(|it| it.ip()).collect()).unwrap_or_default()
    }

    fn name(&self, address: IpAddr) -> Option<String> {
        dns_lookup::lookup_addr(&address).ok()
    }
}

/// The host name to advertise to clients on other machines: the full one, as returned by Java's `getCanonicalHostName`.
/// May query a name server.
pub(crate) fn canonical_name() -> String {
    canonical(&System)
}

/// The host name to give to other nodes: the short one, if it can be resolved.
pub fn machine_name() -> String {
    let name = System.own();
    if System.addresses(&name).is_empty() { LOCALHOST.to_owned() } else { name }
}

/// Whether every machine resolves this host to itself.
pub(crate) fn is_loopback(host: &str) -> bool {
    host == LOCALHOST
        || host.starts_with("localhost.")
        || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

fn canonical(names: &impl Names) -> String {
    let Some(address) = names.addresses(&names.own()).first().copied() else { return LOCALHOST.to_owned() };
    match names.name(address) {
        Some(name) if names.addresses(&name).contains(&address) => name,
        _ => address.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lines of a hosts file: an address and its names, the full one first.
    type Lines = &'static [(&'static str, &'static [&'static str])];

    /// A host name and a hosts file.
    struct Hosts(&'static str, Lines);

    impl Names for Hosts {
        fn own(&self) -> String {
            self.0.to_owned()
        }

        fn addresses(&self, name: &str) -> Vec<IpAddr> {
            let lines = self.1.iter().filter(|(_, names)| names.contains(&name));
            lines.map(|(address, _)| address.parse().unwrap()).collect()
        }

        fn name(&self, address: IpAddr) -> Option<String> {
            let line = self.1.iter().find(|(it, _)| it.parse() == Ok(address));
            line.and_then(|(_, names)| Some((*names.first()?).to_owned()))
        }
    }

    #[test]
    fn full_host_name_is_advertised() {
        const POD: Lines = &[("10.1.2.3", &["kafka-0.kafka.default.svc", "kafka-0"])];
        const CONTAINER: Lines = &[("127.0.0.1", &["localhost"]), ("172.17.0.2", &["3f2a"])];
        const LAPTOP: Lines = &[("127.0.0.1", &["localhost", "laptop"])];
        for (own, lines, want) in [
            ("kafka-0", POD, "kafka-0.kafka.default.svc"),
            ("3f2a", CONTAINER, "3f2a"),
            ("laptop", LAPTOP, "localhost"),
            ("unknown", LAPTOP, "localhost"),
        ] {
            assert_eq!(canonical(&Hosts(own, lines)), want, "{own}");
        }
    }

    #[test]
    fn address_is_advertised_if_its_name_resolves_to_another_one() {
        struct Stale;
        impl Names for Stale {
            fn own(&self) -> String {
                "kafka".to_owned()
            }
            fn addresses(&self, name: &str) -> Vec<IpAddr> {
                vec![if name == "kafka" { [10, 0, 0, 1] } else { [10, 0, 0, 2] }.into()]
            }
            fn name(&self, _: IpAddr) -> Option<String> {
                Some("former.example.com".to_owned())
            }
        }
        assert_eq!(canonical(&Stale), "10.0.0.1");
    }

    #[test]
    fn loopback_is_known_by_name_and_address() {
        for (host, want) in [
            ("localhost", true),
            ("localhost.localdomain", true),
            ("127.0.1.1", true),
            ("::1", true),
            ("localhosts", false),
            ("10.0.0.1", false),
        ] {
            assert_eq!(is_loopback(host), want, "{host}");
        }
    }
}
