//! Certificates in a form that rustls reads. It follows the rules of the web, and refuses much that Java accepts: version
//! 1, which most guides to Kafka make, `CA:TRUE` in a client's certificate, critical policies, an issuer's name in another
//! type of string.
//!
//! So rustls gets each certificate as version 3, with names in one spelling and only the extensions that it is to check.
//! The other extensions are judged in [`super::usage`], and signatures are checked over the original bytes.

use rustls::pki_types::{CertificateDer, DnsName};
use x509_parser::certificate::X509Certificate;

use super::usage::{ALTERNATIVE_NAMES, BASIC_CONSTRAINTS, NAME_CONSTRAINTS};
use crate::certificate::host_in_subject;
use crate::der::{self, OBJECT_ID, OCTET_STRING, SEQUENCE};

/// The field that says "version 3". Version 1 has none.
const VERSION_3: &[u8] = &[der::FIELD_0, 3, 2, 1, 2];
const EXTENSIONS: u8 = 0xa3;
const SET: u8 = 0x31;
const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
/// An alternative name that is a host.
const DNS_NAME: u8 = 0x82;

/// A certificate for rustls.
pub(crate) struct Reduced<'a> {
    pub der: CertificateDer<'static>,
    /// The part of `der` that its signature seems to cover.
    pub signed: Vec<u8>,
    /// The bytes that the signature covers.
    pub original: &'a [u8],
}

impl<'a> Reduced<'a> {
    /// For the key and the alternative names of a certificate.
    pub fn plain(der: &'a [u8], parsed: &X509Certificate<'_>) -> Option<Self> {
        Self::new(der, &kept(parsed, &[ALTERNATIVE_NAMES]))
    }

    /// For the beginning of a chain. As in Java, name constraints also hold for a host in the common name.
    pub fn first(der: &'a [u8], parsed: &X509Certificate<'_>) -> Option<Self> {
        let is_host = |it: &String| DnsName::try_from(it.strip_prefix("*.").unwrap_or(it)).is_ok();
        let Some(host) = host_in_subject(parsed).filter(is_host) else { return Self::plain(der, parsed) };
        let others = match parsed.extensions().iter().find(|it| it.oid.as_bytes() == ALTERNATIVE_NAMES) {
            Some(names) => der::take(SEQUENCE, names.value)?.0,
            None => &[],
        };
        let names = der::value(SEQUENCE, &[others, &der::value(DNS_NAME, &[host.as_bytes()])]);
        Self::new(der, &extension(ALTERNATIVE_NAMES, &names))
    }

    /// For an intermediate authority.
    pub fn intermediate(der: &'a [u8], parsed: &X509Certificate<'_>) -> Option<Self> {
        Self::new(der, &kept(parsed, &[ALTERNATIVE_NAMES, BASIC_CONSTRAINTS, NAME_CONSTRAINTS]))
    }

    fn new(whole: &'a [u8], extensions: &[u8]) -> Option<Self> {
        let (content, []) = der::take(SEQUENCE, whole)? else { return None };
        let (fields, signature) = der::take(SEQUENCE, content)?;
        let fields = der::values(der::take(der::FIELD_0, fields).map_or(fields, |(_version, rest)| rest))?;
        let [serial, algorithm, issuer, validity, subject, key] = *fields.first_chunk()?;
        let name = |it| Some(der::value(SEQUENCE, &[&canonical_name(der::take(SEQUENCE, it)?.0)?]));
        let extensions = der::value(EXTENSIONS, &[&der::value(SEQUENCE, &[extensions])]);
        let signed = der::value(
            SEQUENCE,
            &[VERSION_3, serial, algorithm, &name(issuer)?, validity, &name(subject)?, key, &extensions],
        );
        let original = &content[..content.len() - signature.len()];
        Some(Self { der: der::value(SEQUENCE, &[&signed, signature]).into(), signed, original })
    }
}

/// The content of a name as Java compares it: the case, runs of spaces and the type of a string do not count.
pub(super) fn canonical_name(name: &[u8]) -> Option<Vec<u8>> {
    let attribute = |whole| {
        let [id, value] = der::values(der::take(SEQUENCE, whole)?.0)?[..] else { return None };
        let text = der::take(UTF8_STRING, value).or_else(|| der::take(PRINTABLE_STRING, value));
        let Some(text) = text.and_then(|it| str::from_utf8(it.0).ok()) else { return Some(whole.to_vec()) };
        let text = text.split(' ').filter(|it| !it.is_empty()).collect::<Vec<_>>().join(" ").to_lowercase();
        Some(der::value(SEQUENCE, &[id, &der::value(UTF8_STRING, &[text.as_bytes()])]))
    };
    let mut canonical = Vec::new();
    for part in der::values(name)? {
        let attributes = der::values(der::take(SET, part)?.0)?.into_iter().map(attribute);
        let mut attributes = attributes.collect::<Option<Vec<_>>>()?;
        attributes.sort();
        canonical.extend(der::value(SET, &[&attributes.concat()]));
    }
    Some(canonical)
}

fn kept(certificate: &X509Certificate<'_>, ids: &[&[u8]]) -> Vec<u8> {
    let kept = certificate.extensions().iter().filter(|it| ids.contains(&it.oid.as_bytes()));
    kept.flat_map(|it| extension(it.oid.as_bytes(), it.value)).collect()
}

fn extension(id: &[u8], value: &[u8]) -> Vec<u8> {
    der::value(SEQUENCE, &[&der::value(OBJECT_ID, &[id]), &der::value(OCTET_STRING, &[value])])
}
