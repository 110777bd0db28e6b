//! Formats of keys and certificates.

use proptest::prelude::*;

use crate::{file, settings, text};

const SUBJECT: &str = "CN=broker,OU=dev,O=Acme,C=NL";

/// The subject of the listener's certificate, or the error.
fn read(given: &[(&str, &str)]) -> String {
    settings(given).server().map_or_else(|error| error.to_string(), |server| server.certificate.subject)
}

#[test]
fn keystores_of_every_format_are_read_whatever_their_type_setting_says() {
    for name in ["openssl.p12", "old-ciphers.p12", "java.jks", "java8.jks"] {
        for kind in ["JKS", "PKCS12", "PEM"] {
            let subject = read(&[
                ("ssl.keystore.location", &file(name)),
                ("ssl.keystore.password", "secret"),
                ("ssl.keystore.type", kind),
            ]);
            assert_eq!(subject, SUBJECT, "{name} as {kind}");
        }
    }
}

#[test]
fn pem_keys_of_every_form_are_read_before_and_after_their_certificate() {
    let directory = tempfile::tempdir().unwrap();
    for key in ["ec.pkcs8", "ec.sec1", "ec.encrypted", "ec.3des", "ec.pbes1", "rsa.pkcs1"] {
        let certificate = text(&format!("{}.certificate.pem", &key[..key.find('.').unwrap()]));
        let (key_text, authority) = (text(&format!("{key}.pem")), text("ca.pem"));
        let path = directory.path().join("broker.txt");
        for parts in [[&key_text, &certificate, &authority], [&authority, &certificate, &key_text]] {
            std::fs::write(&path, parts.map(String::as_str).concat()).unwrap();
            let location = path.to_str().unwrap();
            let subject = read(&[("ssl.keystore.location", location), ("ssl.key.password", "secret")]);
            assert_eq!(subject, SUBJECT, "{key}");
        }
        for line_end in ["\n", "\\n", " ", "\r\n"] {
            let one_line = |text: &str| text.replace('\n', line_end);
            let subject = read(&[
                ("ssl.keystore.key", &one_line(&key_text)),
                ("ssl.keystore.certificate.chain", &one_line(&certificate)),
                ("ssl.key.password", "secret"),
            ]);
            assert_eq!(subject, SUBJECT, "{key} with {line_end:?}");
        }
    }
}

#[test]
fn key_beside_a_certificate_is_read_and_watched() {
    let directory = tempfile::tempdir().unwrap();
    let files = ["tls.crt", "tls.key"].map(|name| directory.path().join(name));
    let given = [("ssl.keystore.location", files[0].to_str().unwrap())];
    for (kind, form) in [("ec", "pkcs8"), ("ec", "sec1"), ("rsa", "pkcs1")] {
        std::fs::write(&files[0], text(&format!("{kind}.certificate.pem"))).unwrap();
        std::fs::write(&files[1], text(&format!("{kind}.{form}.pem"))).unwrap();
        assert_eq!(read(&given), SUBJECT, "{form}");
    }
    assert_eq!(settings(&given).files(), files);
    std::fs::remove_file(&files[1]).unwrap();
    assert!(read(&given).contains("tls.crt: contains no private key"), "{}", read(&given));
}

#[test]
fn errors_name_the_setting_and_the_file_and_say_what_to_do() {
    let store = |name: &str| file(name);
    let (key, rsa, chain) = (text("ec.pkcs8.pem"), text("rsa.pkcs1.pem"), text("ec.certificate.pem"));
    for (given, want) in [
        (&[][..], "ssl.keystore.location: needs"),
        (&[("ssl.keystore.location", "/nowhere/at.all")], "/nowhere/at.all: cannot be read: No such file"),
        (&[("ssl.keystore.location", &store("java8.jks"))], "needs a password; set ssl.keystore.password"),
        (
            &[("ssl.keystore.location", &store("java8.jks")), ("ssl.keystore.password", "wrong")],
            "cannot be opened with the password in ssl.keystore.password",
        ),
        (
            &[("ssl.keystore.location", &store("v1.jks")), ("ssl.keystore.password", "secret")],
            "needs a password; set ssl.key.password",
        ),
        (&[("ssl.keystore.location", &store("make"))], "is neither PEM nor PKCS12"),
        (&[("ssl.keystore.location", &store("ca.pem"))], "ca.pem: contains no private key"),
        (&[("ssl.keystore.location", "")], "ssl.keystore.location: needs"),
        (&[("ssl.keystore.location", &store("ec.pkcs8.pem"))], "contains no certificate"),
        (&[("ssl.keystore.location", &store("java.jks"))], "needs a password; set ssl.keystore.password"),
        (
            &[("ssl.keystore.location", &store("java.jks")), ("ssl.keystore.password", "wrong")],
            "cannot be opened with the password in ssl.keystore.password",
        ),
        (&[("ssl.keystore.location", &store("ec.encrypted.pem"))], "needs a password; set ssl.key.password"),
        (
            &[("ssl.keystore.location", &store("ec.encrypted.pem")), ("ssl.key.password", "wrong")],
            "cannot be opened with the password in ssl.key.password",
        ),
        (
            &[("ssl.keystore.location", &store("ec.pbes1.pem")), ("ssl.key.password", "wrong")],
            "cannot be opened with the password in ssl.key.password",
        ),
        (&[("ssl.keystore.location", &store("ec.old-encryption.pem"))], "convert it with: openssl pkcs8"),
        (&[("ssl.keystore.key", &key)], "ssl.keystore.key: needs ssl.keystore.certificate.chain as well"),
        (
            &[("ssl.keystore.key", &key), ("ssl.keystore.location", "/a")],
            "ssl.keystore.key: cannot be used together with ssl.keystore.location",
        ),
        (
            &[("ssl.keystore.key", &rsa), ("ssl.keystore.certificate.chain", &chain)],
            "the private key belongs to none of the certificates",
        ),
        (
            &[("ssl.keystore.key", &key[..100]), ("ssl.keystore.certificate.chain", &chain)],
            "ssl.keystore.key: the PEM section \"PRIVATE KEY\" is incomplete or damaged",
        ),
        (
            &[("listener.name.outside.ssl.keystore.location", "/nowhere/at.all")],
            "listener.name.outside.ssl.keystore.location: /nowhere/at.all: cannot be read",
        ),
    ] {
        let error = read(given);
        assert!(error.contains(want), "{error}\n  should contain {want}");
        assert!(!error.contains("wrong") && !error.contains("MI"), "{error}");
    }
}

#[test]
fn versions_and_ciphers_are_those_of_both_java_and_this_program() {
    let offered = |key: &str, value: &str| {
        let given = [
            ("ssl.keystore.location", &*file("java.jks")),
            ("ssl.keystore.password", "secret"),
            (key, value),
        ];
        settings(&given).server().map(|server| server.unsupported).map_err(|error| error.to_string())
    };
    for (key, value, want) in [
        ("ssl.enabled.protocols", "TLSv1.2", Ok(&[][..])),
        ("ssl.enabled.protocols", "TLSv1.3,TLSv1.1", Ok(&["TLSv1.1"])),
        (
            "ssl.enabled.protocols",
            "TLSv1.1",
            Err("ssl.enabled.protocols: \"TLSv1.1\" is not supported; use TLSv1.2, "),
        ),
        ("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384", Ok(&[])),
        (
            "ssl.cipher.suites",
            "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_128_CBC_SHA",
            Ok(&["TLS_RSA_WITH_AES_128_CBC_SHA"]),
        ),
        ("ssl.cipher.suites", "TLS_RSA_WITH_AES_128_CBC_SHA", Err("use TLS_AES_256_GCM_SHA384, TLS_AES_128")),
        ("ssl.client.auth", "required", Err("ssl.client.auth: needs ssl.truststore.location as well")),
        ("ssl.client.auth", "maybe", Err("use none, requested, required")),
    ] {
        match (offered(key, value), want) {
            (Ok(found), Ok(want)) => assert_eq!(found, want, "{key}={value}"),
            (Err(error), Err(want)) => assert!(error.contains(want), "{error}"),
            (found, want) => panic!("{key}={value}: {found:?}, not {want:?}"),
        }
    }
}

#[test]
fn secrets_do_not_appear_in_debug_output() {
    let settings = settings(&[("ssl.keystore.password", "hunter2"), ("ssl.keystore.key", "hunter2")]);
    assert_eq!(
        format!("{settings:?}"),
        "{\"ssl.keystore.key\": [hidden], \"ssl.keystore.password\": [hidden]}"
    );
}

#[test]
fn jks_file_that_is_cut_off_anywhere_is_refused() {
    let (whole, cut) = (std::fs::read(file("v1.jks")).unwrap(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&cut, &whole).unwrap();
    for length in (4..whole.len()).rev() {
        cut.as_file().set_len(length as u64).unwrap();
        let error = read(&[("ssl.keystore.location", cut.path().to_str().unwrap())]);
        assert!(error.ends_with("is an incomplete or damaged JKS file"), "{length}: {error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn damaged_files_are_refused_without_a_panic(
        name in prop::sample::select(vec!["java.jks", "ec.encrypted.pem", "rsa.pkcs1.pem", "ca.der", "truststore.jks"]),
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
        end in any::<prop::sample::Index>(),
    ) {
        let mut bytes = std::fs::read(file(name)).unwrap();
        let at = at.index(bytes.len());
        // A changed count of hash rounds can make the derivation of the key take minutes.
        prop_assume!(!(name.ends_with("jks") || name.contains("encrypted")) || at < 40);
        bytes[at] = byte;
        bytes.truncate(end.index(bytes.len()) + 1);
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        let path = path.to_str().unwrap();
        let _ = read(&[("ssl.keystore.location", path), ("ssl.key.password", "secret"), ("ssl.keystore.password", "secret")]);
        let _ = settings(&[("ssl.truststore.location", path), ("ssl.truststore.password", "secret")]).client();
    }
}
