//! Distinguishes an HTTP request of a local program from one that a local proxy forwards.

use std::net::IpAddr;

/// Headers that proxies add, in lower case.
pub const HEADERS: [&str; 6] =
    ["forwarded", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip", "via"];

/// Whether the host of a request, in lower case and without port and brackets, is reached from this machine alone.
pub fn is_loopback_host(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}
