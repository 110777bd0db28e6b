//! What a certificate says.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

use crate::Problem;
use crate::subject::to_rfc2253;
use crate::trust::{Reduced, parse};

/// The parts of a certificate that people and checks ask for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// The subject in the form of RFC 2253, as Kafka's principals contain it: `CN=app,O=Acme`.
    pub subject: String,
    /// The certificate is not valid before this time.
    pub begins: SystemTime,
    /// The certificate is not valid after this time.
    pub expires: SystemTime,
    /// Subject alternative names.
    pub names: BTreeSet<String>,
    /// The subject of its issuer.
    pub issuer: String,
    /// The subjects of the intermediate authorities that are served with it.
    pub intermediates: BTreeSet<String>,
    /// The end of a root that is served with it. Clients use their own copy, which may be a renewed one.
    pub root_expires: Option<SystemTime>,
}

impl Certificate {
    /// Reads a certificate in DER form.
    pub fn read(der: &[u8]) -> Result<Self, Problem> {
        let (_, certificate) = parse_x509_certificate(der).map_err(|_| Problem::Certificate)?;
        let names = certificate.subject_alternative_name().ok().flatten();
        Ok(Self {
            subject: to_rfc2253(certificate.subject()),
            issuer: to_rfc2253(certificate.issuer()),
            intermediates: BTreeSet::new(),
            root_expires: None,
            begins: time(certificate.validity().not_before.timestamp()),
            expires: time(certificate.validity().not_after.timestamp()),
            names: names
                .iter()
                .flat_map(|names| &names.value.general_names)
                .map(ToString::to_string)
                .collect(),
        })
    }

    /// This certificate as it is served with the next one of its chain. It is valid only while its intermediates are, and
    /// its issuer is the one that clients must know.
    pub(crate) fn followed_by(mut self, next: Self) -> Self {
        if next.subject == next.issuer {
            return Self { root_expires: Some(next.expires), ..self };
        }
        self.intermediates.insert(next.subject);
        Self {
            begins: self.begins.max(next.begins),
            expires: self.expires.min(next.expires),
            issuer: next.issuer,
            ..self
        }
    }

    pub fn is_valid_at(&self, now: SystemTime) -> bool {
        (self.begins..=self.expires).contains(&now)
    }
}

/// Whether a certificate is valid for a server at `host`, a name or an IP address.
pub fn names_host(certificate: &CertificateDer<'_>, host: &str) -> bool {
    ServerName::try_from(host).is_ok_and(|name| check_name(certificate, &name).is_ok())
}

/// As in Java, a certificate without alternative host names is valid for the host in its common name.
pub(crate) fn check_name(
    certificate: &CertificateDer<'_>,
    name: &ServerName<'_>,
) -> Result<(), rustls::Error> {
    let parsed = parse(certificate)?;
    if let (ServerName::DnsName(host), Some(common)) = (name, host_in_subject(&parsed)) {
        let host = host.as_ref().to_ascii_lowercase();
        let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}"));
        if common == host || Some(common) == wildcard {
            return Ok(());
        }
    }
    let reduced = Reduced::plain(certificate, &parsed).ok_or(rustls::CertificateError::BadEncoding)?;
    verify_server_name(&ParsedCertificate::try_from(&reduced.der)?, name)
}

/// The common name of a certificate that has no alternative host names.
pub(crate) fn host_in_subject(certificate: &X509Certificate<'_>) -> Option<String> {
    let names = certificate.subject_alternative_name().ok()?;
    if names.iter().flat_map(|it| &it.value.general_names).any(|it| matches!(it, GeneralName::DNSName(_))) {
        return None;
    }
    Some(certificate.subject().iter_common_name().last()?.as_str().ok()?.to_ascii_lowercase())
}

fn time(seconds: i64) -> SystemTime {
    let distance = Duration::from_secs(seconds.unsigned_abs());
    let time = match seconds < 0 {
        true => SystemTime::UNIX_EPOCH.checked_sub(distance),
        false => SystemTime::UNIX_EPOCH.checked_add(distance),
    };
    time.unwrap_or(SystemTime::UNIX_EPOCH)
}
