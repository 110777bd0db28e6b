//! Handshakes in memory.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use milena_tls::rustls::pki_types::pem::PemObject;
use milena_tls::rustls::pki_types::{CertificateDer, ServerName};
use milena_tls::rustls::{ClientConnection, Error, ServerConnection};
use milena_tls::{Certificate, Client, Server};
use rcgen::{ExtendedKeyUsagePurpose, Issuer, KeyPair, date_time_ymd};

use crate::authority::{Authority, parameters, self_signed};
use crate::{file, settings, text};

/// A listener with this key and certificate, and further settings.
fn server(identity: &str, more: &[(&str, &str)]) -> Server {
    let mut given = vec![("ssl.keystore.key", identity), ("ssl.keystore.certificate.chain", identity)];
    given.extend(more);
    settings(&given).server().unwrap()
}

/// A client with these settings.
fn client(given: &[(&str, &str)]) -> Client {
    settings(given).client().unwrap()
}

/// Connects. Returns the subject of the client's certificate, or the error of the end that refuses.
pub(crate) fn connect(server: &Server, client: &Client, host: &str) -> Result<Option<String>, Error> {
    let host = ServerName::try_from(host.to_owned()).unwrap();
    let mut client = ClientConnection::new(Arc::clone(&client.config), host).unwrap();
    let mut server = ServerConnection::new(Arc::clone(&server.config)).unwrap();
    while client.is_handshaking() || server.is_handshaking() || client.wants_write() || server.wants_write() {
        let mut bytes = Vec::new();
        while client.wants_write() {
            client.write_tls(&mut bytes).unwrap();
        }
        server.read_tls(&mut &bytes[..]).unwrap();
        server.process_new_packets()?;
        bytes.clear();
        while server.wants_write() {
            server.write_tls(&mut bytes).unwrap();
        }
        client.read_tls(&mut &bytes[..]).unwrap();
        client.process_new_packets()?;
    }
    let certificate = server.peer_certificates().and_then(|chain| chain.first());
    Ok(certificate.map(|it| Certificate::read(it).unwrap().subject))
}

#[test]
fn clients_check_the_authority_and_the_name_of_a_server() {
    let (authority, other) = (Authority::new("one"), Authority::new("other"));
    let listener = server(&authority.issue("broker", &["broker.example", "127.0.0.1"]), &[]);
    let (own, other) = (authority.pem(), other.pem());
    let (own, other) = ([("ssl.truststore.certificates", &*own)], [("ssl.truststore.certificates", &*other)]);
    for (given, host, want) in [
        (&own[..], "broker.example", true),
        (&own, "127.0.0.1", true),
        (&own, "elsewhere.example", false),
        (&other, "broker.example", false),
        (&[own[0], ("ssl.endpoint.identification.algorithm", "")], "elsewhere.example", true),
        (&[own[0], ("ssl.enabled.protocols", "TLSv1.2")], "broker.example", true),
    ] {
        assert_eq!(connect(&listener, &client(given), host).is_ok(), want, "{host}");
    }
}

#[test]
fn keystore_as_truststore_lets_in_its_holders_and_not_its_whole_authority() {
    let identity = |key: &str, certificate: &str| text(key) + &text(certificate);
    let (holder, other) =
        (identity("ec.pkcs8.pem", "ec.certificate.pem"), identity("rsa.pkcs1.pem", "rsa.certificate.pem"));
    let authority = text("ca.pem");
    for (store, want) in [
        ("openssl.p12", [true, false]),
        ("java.jks", [true, false]),
        ("java8.jks", [true, false]),
        ("truststore.jks", [true, true]),
        ("ca.pem", [true, true]),
    ] {
        let location = file(store);
        let trust = [
            ("ssl.client.auth", "required"),
            ("ssl.truststore.location", &*location),
            ("ssl.truststore.password", "secret"),
        ];
        let listener = server(&holder, &trust);
        let gets_in = |identity: &String| {
            let client = client(&[
                ("ssl.keystore.key", identity),
                ("ssl.keystore.certificate.chain", identity),
                ("ssl.truststore.certificates", &authority),
            ]);
            connect(&listener, &client, "localhost").is_ok()
        };
        assert_eq!([&holder, &other].map(gets_in), want, "{store}");
    }
}

#[test]
fn listener_decides_which_clients_need_a_certificate() {
    let (authority, stranger) = (Authority::new("one"), Authority::new("other"));
    let (broker, own) = (authority.issue("broker", &["localhost"]), authority.pem());
    let mut old = parameters("old", &[]);
    old.not_after = date_time_ymd(2020, 1, 1);
    let certificates = [
        None,
        Some(authority.issue("app", &[])),
        Some(stranger.issue("app", &[])),
        Some(authority.issue_with(old)),
    ];
    let app = || Ok(Some("CN=app".to_owned()));
    for (client_auth, want) in [
        ("none", [Ok(None), Ok(None), Ok(None), Ok(None)]),
        ("requested", [Ok(None), app(), Err(()), Err(())]),
        ("required", [Err(()), app(), Err(()), Err(())]),
    ] {
        for version in ["TLSv1.2", "TLSv1.3"] {
            let listener = server(
                &broker,
                &[
                    ("ssl.client.auth", client_auth),
                    ("ssl.truststore.certificates", &own),
                    ("ssl.enabled.protocols", version),
                ],
            );
            let found = certificates.each_ref().map(|certificate| {
                let mut given = vec![("ssl.truststore.certificates", &*own)];
                if let Some(pem) = certificate {
                    given.extend([("ssl.keystore.key", &**pem), ("ssl.keystore.certificate.chain", pem)]);
                }
                connect(&listener, &client(&given), "localhost").map_err(drop)
            });
            assert_eq!(found, want, "{client_auth} {version}");
        }
    }
}

#[test]
fn certificate_in_the_truststore_is_trusted_itself() {
    let (broker, broker_certificate) = self_signed("broker");
    let (app, app_certificate) = self_signed("app");
    let listener = server(
        &broker,
        &[("ssl.client.auth", "required"), ("ssl.truststore.certificates", &app_certificate)],
    );
    let client = |pem: &str| {
        client(&[
            ("ssl.truststore.certificates", &broker_certificate),
            ("ssl.keystore.key", pem),
            ("ssl.keystore.certificate.chain", pem),
        ])
    };
    assert_eq!(connect(&listener, &client(&app), "localhost"), Ok(Some("CN=app".to_owned())));
    assert!(connect(&listener, &client(&self_signed("app").0), "localhost").is_err());
}

/// Connects with `identity` to a listener that requires a certificate and trusts `trusted`.
fn admit(trusted: &str, identity: &str) -> Result<String, String> {
    let (broker, certificate) = self_signed("broker");
    let listener =
        server(&broker, &[("ssl.client.auth", "required"), ("ssl.truststore.certificates", trusted)]);
    let given = [
        ("ssl.truststore.certificates", &*certificate),
        ("ssl.keystore.key", identity),
        ("ssl.keystore.certificate.chain", identity),
    ];
    let client = settings(&given).client().map_err(|error| error.to_string())?;
    connect(&listener, &client, "localhost").map(Option::unwrap).map_err(|error| format!("{error:?}"))
}

#[test]
fn both_ends_can_have_a_certificate_of_version_1_from_a_jks_file() {
    for version in ["TLSv1.2", "TLSv1.3"] {
        let both = settings(&[
            ("ssl.keystore.location", &file("v1.jks")),
            ("ssl.keystore.password", "secret"),
            ("ssl.key.password", "other-secret"),
            ("ssl.truststore.location", &file("v1.jks")),
            ("ssl.client.auth", "required"),
            ("ssl.enabled.protocols", version),
        ]);
        let connect = |host| connect(&both.server().unwrap(), &both.client().unwrap(), host);
        assert_eq!(connect("broker.example"), Ok(Some("CN=broker.example".to_owned())));
        assert!(format!("{:?}", connect("other.example")).contains("NotValidForName"));
    }
}

#[test]
fn common_name_is_a_host_only_without_alternative_ones() {
    let authority = Authority::new("one");
    for (common, alternatives, want) in [
        ("A.example", &[][..], true),
        ("a.example", &["127.0.0.1"], true),
        ("*.example", &[], true),
        ("*", &[], false),
        ("a.example", &["b.example"], false),
    ] {
        let listener = server(&authority.issue(common, alternatives), &[]);
        assert_eq!(listener.is_for("a.example"), want, "{common} {alternatives:?}");
    }
}

#[test]
fn certificates_that_prove_nothing_are_refused() {
    let old = |certificate| text("ec.pkcs8.pem") + &text(certificate);
    let by_client = text("rsa.pkcs1.pem") + &text("v1.by-client.pem");
    let authority = Authority::new("one");
    let mut for_servers = parameters("app", &[]);
    for_servers.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let (app, key) = (parameters("app", &[]), KeyPair::generate().unwrap());
    let by_app = parameters("admin", &[]).signed_by(&key, &Issuer::from_params(&app, &key)).unwrap();
    let app = app.self_signed(&key).unwrap().pem();
    assert_eq!(admit(&app, &(key.serialize_pem() + &app)), Ok("CN=app".to_owned()));
    for (trusted, identity, want) in [
        (text("v1.ca.pem"), old("v1.expired.pem"), "Expired"),
        (text("ca.pem"), old("v1.pem"), "UnknownIssuer"),
        (text("v1.ca.pem"), by_client.clone() + &text("v1.pem"), "NoAuthority"),
        (text("v1.pem"), by_client, "UnknownIssuer"),
        (app, key.serialize_pem() + &by_app.pem(), "UnknownIssuer"),
        (authority.pem(), authority.issue_with(for_servers), "InvalidPurpose"),
    ] {
        let error = admit(&trusted, &identity).unwrap_err();
        assert!(error.contains(want), "{error} should contain {want}");
    }
}

#[test]
fn certificate_of_version_1_with_any_byte_changed_is_refused() {
    let (whole, trusted, key) =
        (CertificateDer::from_pem_file(file("v1.pem")).unwrap(), text("v1.ca.pem"), text("ec.pkcs8.pem"));
    let admit = |der: &[u8]| {
        let body = BASE64_STANDARD.encode(der);
        admit(&trusted, &format!("{key}-----BEGIN CERTIFICATE-----{body}-----END CERTIFICATE-----")).ok()
    };
    assert_eq!(admit(&whole).as_deref(), Some("CN=broker.example"));
    for at in 0..whole.len() {
        let mut changed = whole.to_vec();
        changed[at] ^= 1;
        assert_eq!(admit(&changed), None, "byte {at}");
    }
}
