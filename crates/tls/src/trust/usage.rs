//! What the extensions of a certificate allow, by the rules of Java.

use rustls::{CertificateError, Error};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

use super::refusal::Refusal;

/// What the other end must be allowed to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// A client of a listener.
    Client,
    Server,
    /// A server that is judged by the machine's authorities. They restrict intermediate ones by the extended key usage.
    PublicServer,
    /// A node that connects to another one. Its key usage does not count, so that the nodes of a cluster that 0.5.0 has
    /// formed still recognise each other.
    Node {
        /// Whether a certificate that is for servers only will do.
        may_be_server: bool,
    },
}

/// Checks the certificate of the other end itself. It may be that of an authority: `openssl req -x509` makes such ones.
pub(super) fn check_own(certificate: &X509Certificate<'_>, role: Role) -> Result<(), Error> {
    check_understood(certificate)?;
    for extension in certificate.extensions() {
        let fits = match (extension.parsed_extension(), role) {
            (ParsedExtension::ExtendedKeyUsage(usage), _) if usage.any => true,
            (ParsedExtension::ExtendedKeyUsage(usage), Role::Server | Role::PublicServer) => {
                usage.server_auth
            }
            (ParsedExtension::ExtendedKeyUsage(usage), Role::Node { may_be_server: true }) => {
                usage.client_auth || usage.server_auth
            }
            (ParsedExtension::ExtendedKeyUsage(usage), _) => usage.client_auth,
            (ParsedExtension::KeyUsage(usage), Role::Client) if !usage.digital_signature() => {
                return Err(Refusal::KeyUsage.into());
            }
            (ParsedExtension::NSCertType(kind), Role::Client) if !kind.ssl_client() => {
                return Err(Refusal::NetscapeType.into());
            }
            _ => true,
        };
        if !fits {
            return Err(CertificateError::InvalidPurpose.into());
        }
    }
    Ok(())
}

/// Checks an intermediate authority. As in Java, its extended key usage does not count under a truststore.
pub(super) fn check_intermediate(certificate: &X509Certificate<'_>, role: Role) -> Result<(), Refusal> {
    check_understood(certificate)?;
    let usage = certificate.extended_key_usage().map_err(|_| Refusal::Damaged)?;
    if role == Role::PublicServer && usage.is_some_and(|it| !it.value.server_auth && !it.value.any) {
        return Err(Refusal::NotForServers);
    }
    match certificate.is_ca() && may_sign_certificates(certificate) {
        true => Ok(()),
        false => Err(Refusal::NoAuthority),
    }
}

/// Whether a certificate in a truststore may sign others. Version 1 cannot say so; there it must have signed itself.
pub(super) fn is_root(certificate: &X509Certificate<'_>) -> bool {
    let is_old = certificate.version().0 == 0 && certificate.subject() == certificate.issuer();
    is_old || (certificate.is_ca() && may_sign_certificates(certificate))
}

fn may_sign_certificates(certificate: &X509Certificate<'_>) -> bool {
    certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|it| it.value.key_cert_sign()))
}

/// Fails for an extension that restricts the certificate in a way that is not checked.
fn check_understood(certificate: &X509Certificate<'_>) -> Result<(), Refusal> {
    certificate.extensions_map().map_err(|_| Refusal::Damaged)?;
    for extension in certificate.extensions() {
        let is_understood = match (extension.oid.as_bytes(), extension.parsed_extension()) {
            (_, ParsedExtension::KeyUsage(_) | ParsedExtension::ExtendedKeyUsage(_)) => true,
            (KEY_USAGE | EXTENDED_KEY_USAGE, _) => return Err(Refusal::Damaged),
            // rustls checks these.
            (ALTERNATIVE_NAMES | BASIC_CONSTRAINTS | NAME_CONSTRAINTS, _) => true,
            // Any policy will do, unless an authority requires one.
            (_, ParsedExtension::PolicyMappings(_) | ParsedExtension::InhibitAnyPolicy(_)) => true,
            (_, ParsedExtension::PolicyConstraints(it)) => it.require_explicit_policy.is_none(),
            (_, ParsedExtension::CertificatePolicies(all)) => {
                all.iter().all(|it| it.policy_qualifiers.is_none())
            }
            _ => false,
        };
        if extension.critical && !is_understood {
            return Err(Refusal::Critical(extension.oid.to_id_string()));
        }
    }
    Ok(())
}

const KEY_USAGE: &[u8] = &[0x55, 0x1d, 15];
pub(super) const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 17];
pub(super) const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
pub(super) const NAME_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 30];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 37];

#[cfg(test)]
mod tests {
    use rcgen::ExtendedKeyUsagePurpose::{EmailProtection, ServerAuth};
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

    use super::*;

    #[test]
    fn public_authority_for_mail_vouches_for_no_server() {
        for (usages, role, want) in [
            (vec![EmailProtection], Role::PublicServer, false),
            (vec![EmailProtection], Role::Server, true),
            (vec![EmailProtection, ServerAuth], Role::PublicServer, true),
            (vec![], Role::PublicServer, true),
        ] {
            let mut params = CertificateParams::default();
            (params.is_ca, params.extended_key_usages) = (IsCa::Ca(BasicConstraints::Unconstrained), usages);
            let made = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
            let found = check_intermediate(&crate::trust::parse(made.der()).unwrap(), role);
            assert_eq!(found.is_ok(), want, "{:?} {role:?}", params.extended_key_usages);
        }
    }
}
