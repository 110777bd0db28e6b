//! What is wrong with the certificates of listeners.

use std::time::{Duration, SystemTime};

use milena_tls::Certificate;

use super::finding::Finding;
use super::node::{ListenerCertificate, Node};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// A certificate gets a warning this many days before it expires, as in the broker's log.
const SOON: u32 = 30;
const RENEW: &str = "write a renewed one to the same file; the broker uses it without a restart";

/// A finding for each certificate that clients refuse, or soon will.
pub(super) fn findings(node: &Node<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for ListenerCertificate { listener, certificate, missing_hosts } in &node.certificates {
        if let Some(problem) = expiry(certificate, node.now) {
            found.push(
                Finding::warning(format!("the certificate of listener {listener} {problem}")).hint(RENEW),
            );
        }
        if !missing_hosts.is_empty() {
            let hosts = missing_hosts.join(", ");
            let problem = format!(
                "advertised.listeners sends clients of listener {listener} to {hosts}, for which its certificate is not valid"
            );
            found.push(
                Finding::warning(problem)
                    .hint("use a certificate with that name, or advertise one that it has"),
            );
        }
    }
    found
}

fn expiry(certificate: &Certificate, now: SystemTime) -> Option<String> {
    if certificate.begins > now {
        return Some("is not valid yet: clients refuse to connect".to_owned());
    }
    match certificate.expires.duration_since(now) {
        Err(_) => Some("has expired: clients refuse to connect".to_owned()),
        Ok(left) if left < DAY * SOON => Some(format!("expires in {} days", left.as_secs() / DAY.as_secs())),
        Ok(_) => None,
    }
}
