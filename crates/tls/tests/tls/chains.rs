//! Which chains of certificates are accepted. `files/make-chains` has made them.

use std::sync::Arc;

use milena_tls::rustls::pki_types::pem::PemObject;
use milena_tls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use milena_tls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use milena_tls::rustls::{ClientConfig, Error};
use milena_tls::{Client, Settings, reason};

use crate::authority::self_signed;
use crate::handshakes::connect;
use crate::{file, settings, text};

/// The certificates that a client shows, and the authority for the truststore.
fn chain(name: &str) -> (Vec<CertificateDer<'static>>, String) {
    let all = text(&format!("chains/{name}.pem"));
    let (shown, root) = all.split_at(all.rfind("-----BEGIN").unwrap());
    (CertificateDer::pem_slice_iter(shown.as_bytes()).map(Result::unwrap).collect(), root.to_owned())
}

/// The subject of a client that shows exactly these certificates, or why it is refused.
fn admit(
    shown: Vec<CertificateDer<'static>>,
    root: &str,
    kind: fn(Settings) -> Settings,
) -> Result<String, String> {
    let (broker, certificate) = self_signed("broker");
    let listener = kind(settings(&[
        ("ssl.keystore.key", &broker),
        ("ssl.keystore.certificate.chain", &broker),
        ("ssl.client.auth", "required"),
        ("ssl.truststore.certificates", root),
    ]));
    let client = settings(&[("ssl.truststore.certificates", &certificate)]).client().unwrap();
    let mut config = ClientConfig::clone(&client.config);
    let key = PrivateKeyDer::from_pem_file(file("ec.pkcs8.pem")).unwrap();
    let key = config.crypto_provider().key_provider.load_private_key(key).unwrap();
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(CertifiedKey::new(shown, key)));
    match connect(&listener.server().unwrap(), &Client { config: Arc::new(config), ..client }, "localhost") {
        Ok(subject) => Ok(subject.unwrap()),
        Err(Error::InvalidCertificate(why)) => Err(reason(&why)),
        Err(other) => panic!("{other}"),
    }
}

const ACCEPTED: [&str; 12] = [
    "p256-sha512",
    "p384-sha512",
    "p521-sha256",
    "p521-sha384",
    "p521-sha512",
    "any-usage",
    "ca-true",
    "critical-policy",
    "below-server-usage",
    "below-policies",
    "in.example",
    "other-spelling",
];

#[test]
fn what_java_accepts_is_accepted_unless_its_signature_is_changed() {
    for name in ACCEPTED {
        let (mut shown, root) = chain(name);
        assert_eq!(admit(shown.clone(), &root, |it| it), Ok(format!("CN={name}")));
        let mut changed = shown[0].to_vec();
        *changed.last_mut().unwrap() ^= 1;
        shown[0] = changed.into();
        assert!(admit(shown, &root, |it| it).unwrap_err().starts_with("its signature is wrong"), "{name}");
    }
}

#[test]
fn refusals_have_their_true_reason() {
    for (name, want) in [
        // Java refuses these too.
        ("root-without-signing", "no trusted authority has signed it"),
        ("policy-with-notice", "the critical extension 2.5.29.32"),
        ("critical-unknown", "the critical extension 1.2.3.4"),
        ("for-servers", "a client needs clientAuth"),
        ("only-enciphers", "lacks digitalSignature"),
        ("netscape-server", "nsCertType lacks client"),
        ("below-required-policy", "the critical extension 2.5.29.36"),
        ("below-no-signing", "may not sign others"),
        ("below-client", "may not sign others"),
        ("out.example", "name constraints of an authority exclude it"),
        // Java accepts these.
        ("p256-sha1", "such as SHA-1"),
        ("p256-sha224", "signed with SHA-224"),
        ("rsa1024-sha256", "less than 2048 bits"),
        ("by-ed448", "signed with Ed448"),
        ("pss-long-salt", "a salt as long as the hash"),
        ("pss-key", "not RSA-PSS"),
    ] {
        let (shown, root) = chain(name);
        let found = admit(shown, &root, |it| it).unwrap_err();
        assert!(found.contains(want), "{name}: {found}");
    }
}

#[test]
fn key_usage_does_not_count_between_nodes() {
    let (shown, root) = chain("only-enciphers");
    assert_eq!(admit(shown, &root, Settings::between_nodes).as_deref(), Ok("CN=only-enciphers"));
}

#[test]
fn changed_usage_does_not_pass_by_the_true_certificate_behind_it() {
    let (shown, root) = chain("for-servers");
    let server_auth = [0x2b, 6, 1, 5, 5, 7, 3, 1];
    let mut changed = shown[0].to_vec();
    let at = changed.windows(8).position(|it| it == server_auth).unwrap();
    changed[at + 7] = 2;
    let found = admit(vec![changed.into(), shown[0].clone()], &root, |it| it);
    assert!(found.unwrap_err().starts_with("its signature is wrong"));
}
