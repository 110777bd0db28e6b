//! Logins: the mechanisms that are tried, and how each refusal reads.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use crate::fake::{Fake, Reply};
use milena_client::{Client, ClientOptions, Error, Login, LoginFault, Security};
use milena_security::jaas::JaasModule;
use milena_security::{Accounts, Login as ServerLogin, Mechanism, ScramCredential, ScramHash, Secret, Step};
use milena_wire::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use milena_wire::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use milena_wire::{ApiKey, ErrorCode, Message};

const SHA_256: Mechanism = Mechanism::Scram(ScramHash::Sha256);
const SHA_512: Mechanism = Mechanism::Scram(ScramHash::Sha512);

/// User `sam`, whose password is known for one mechanism.
struct Users(Mechanism);

impl Accounts for Users {
    fn password(&self, user: &str) -> Option<Secret> {
        (user == "sam" && self.0 == Mechanism::Plain).then(|| "secret".into())
    }

    fn scram(&self, user: &str, hash: ScramHash) -> Option<ScramCredential> {
        let is_known = user == "sam" && self.0 == Mechanism::Scram(hash);
        let password = Secret::from("secret");
        is_known.then(|| ScramCredential::from_password(hash, &password, vec![7; 16], 4_096).unwrap())
    }

    fn decoy_secret(&self) -> Secret {
        "decoy".into()
    }
}

/// A broker that offers `enabled`, and the mechanisms that clients have asked for.
async fn broker(enabled: &'static [Mechanism], users: Users) -> (Fake, Arc<Mutex<Vec<String>>>) {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let (recorded, mut login) = (asked.clone(), None);
    let fake = Fake::start(move |(header, mut body)| match header.api()? {
        ApiKey::SaslHandshake => {
            let request = SaslHandshakeRequest::decode(&mut body, header.api_version).unwrap();
            recorded.lock().unwrap().push(request.mechanism.to_string());
            let found = enabled.iter().find(|it| it.name() == &*request.mechanism);
            login = found.map(|it| ServerLogin::new(*it, [9; milena_security::RANDOM_BYTES]));
            let code = if found.is_some() { ErrorCode::None } else { ErrorCode::UnsupportedSaslMechanism };
            let mechanisms = enabled.iter().map(|it| it.name().into()).collect();
            Some(Reply::to(header, &SaslHandshakeResponse { error_code: code.code(), mechanisms }))
        }
        ApiKey::SaslAuthenticate => {
            let request = SaslAuthenticateRequest::decode(&mut body, header.api_version).unwrap();
            let mut answer = SaslAuthenticateResponse::default();
            match login.as_mut().unwrap().step(&request.auth_bytes, &users) {
                Step::Continue(token) | Step::Done { token, .. } => answer.auth_bytes = token.into(),
                Step::Refused(refusal) => {
                    answer.error_code = ErrorCode::SaslAuthenticationFailed.code();
                    answer.error_message = Some(refusal.message.into());
                }
            }
            Some(Reply::to(header, &answer))
        }
        _ => None,
    })
    .await;
    (fake, asked)
}

async fn connect(fake: &Fake, login: Login) -> Result<Client, Error> {
    let security = Security { tls: None, login: Some(login) };
    Client::connect(&fake.bootstrap(), ClientOptions { security, ..Default::default() }).await
}

#[tokio::test]
async fn the_best_mechanism_for_which_the_user_is_known_is_found() {
    for (enabled, known, encrypted, want) in [
        (&Mechanism::ALL[..], SHA_512, false, Ok(&["SCRAM-SHA-512"][..])),
        (&Mechanism::ALL, SHA_256, false, Ok(&["SCRAM-SHA-512", "SCRAM-SHA-256"])),
        (&[SHA_256], SHA_256, false, Ok(&["SCRAM-SHA-512", "SCRAM-SHA-256"])),
        // What the broker does not offer is not tried.
        (&[Mechanism::Plain], Mechanism::Plain, true, Ok(&["SCRAM-SHA-512", "PLAIN"])),
        // The password would be readable on the way.
        (&[Mechanism::Plain], Mechanism::Plain, false, Err(())),
    ] {
        let (fake, asked) = broker(enabled, Users(known)).await;
        let connected =
            connect(&fake, Login::by_any_mechanism("sam".into(), "secret".into(), encrypted)).await;
        assert_eq!(connected.is_ok(), want.is_ok(), "{enabled:?}, {known}, {encrypted}");
        if let Ok(want) = want {
            assert_eq!(*asked.lock().unwrap(), want);
        }
    }
}

#[tokio::test]
async fn refusals_have_the_brokers_words() {
    let (fake, _) = broker(&[SHA_256], Users(SHA_256)).await;
    for (mechanism, password, fault) in [
        (
            Mechanism::Plain,
            "secret",
            LoginFault::NotEnabled { mechanism: Mechanism::Plain, enabled: vec!["SCRAM-SHA-256".into()] },
        ),
        (
            SHA_256,
            "wrong",
            LoginFault::Refused {
                user: "sam".into(),
                mechanism: SHA_256,
                message: "Authentication failed during authentication due to invalid credentials with SASL mechanism \
                          SCRAM-SHA-256"
                    .into(),
            },
        ),
    ] {
        let refused = connect(&fake, Login::new(mechanism, "sam".into(), password.into())).await;
        assert_eq!(refused.err(), Some(Error::Login { address: fake.address.clone(), fault }));
    }
}

#[test]
fn mistakes_in_properties_are_named() {
    const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    for (settings, want) in [
        (vec![], None),
        (vec![("security.protocol", "plaintext "), ("sasl.mechanism", "GSSAPI")], None),
        (
            vec![("security.protocol", "TLS")],
            Some("security.protocol is TLS; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"),
        ),
        (
            vec![("security.protocol", "SASL_PLAINTEXT")],
            Some("sasl.mechanism is not set, and its default, GSSAPI"),
        ),
        (
            vec![("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", "GSSAPI")],
            Some("sasl.mechanism is GSSAPI, which is not supported; use one of PLAIN, SCRAM-SHA-256, SCRAM"),
        ),
        (
            vec![("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", "OAUTHBEARER")],
            Some("sasl.oauthbearer.token.endpoint.url is not set"),
        ),
        (
            vec![("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", "PLAIN")],
            Some(
                "sasl.jaas.config is not set; it has user and password: org.apache.kafka.common.security.plain.Plain",
            ),
        ),
        (
            vec![("security.protocol", "SSL"), ("ssl.truststore.location", "/no/such/file")],
            Some("ssl.truststore.location: /no/such/file: cannot be read: "),
        ),
    ] {
        let properties: BTreeMap<_, _> =
            settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        check(&properties, want);
    }
    for (options, want) in [
        ("username=sam password=secret;", None),
        ("username=\"sam\" password=\"secret\"", Some("`;` is missing at the end")),
        ("username=\"sam password=\"secret\";", Some("sasl.jaas.config: JAAS text, line 1, ")),
        ("username=\"sam\";", Some("sasl.jaas.config: the option password is missing or empty")),
    ] {
        let settings = [
            ("security.protocol", "SASL_PLAINTEXT".to_owned()),
            ("sasl.mechanism", "PLAIN".to_owned()),
            ("sasl.jaas.config", format!("{PLAIN} {options}")),
        ];
        check(&settings.map(|(key, value)| (key.to_owned(), value)).into(), want);
    }
}

#[test]
fn jaas_file_stands_in_for_a_missing_setting() {
    let text =
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=sam password=secret;";
    let (found, missing) = (Ok(JaasModule::from_setting(text).ok()), Err("no file".to_owned()));
    let token = ("sasl.oauthbearer.token.endpoint.url", "file:///token");
    for (mechanism, setting, file, want) in [
        ("PLAIN", None, &found, None),
        ("PLAIN", None, &missing, Some("no file")),
        ("PLAIN", Some(("sasl.jaas.config", text)), &missing, None),
        ("OAUTHBEARER", Some(token), &missing, None),
        ("OAUTHBEARER", None, &missing, Some("no file")),
    ] {
        let given = [("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", mechanism)]
            .into_iter()
            .chain(setting);
        let properties = given.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let error =
            Security::from_properties_or(&properties, |_| file.clone()).err().map(|it| it.to_string());
        assert_eq!(error.as_deref(), want, "{mechanism} {setting:?}");
    }
}

fn check(properties: &BTreeMap<String, String>, want: Option<&str>) {
    let error = Security::from_properties(properties).err().map(|it| it.to_string());
    match (&error, want) {
        (Some(error), Some(want)) => {
            assert!(error.contains(want) && !error.contains("secret"), "{properties:?}: {error}");
        }
        _ => assert_eq!(error.as_deref(), want, "{properties:?}"),
    }
}
