//! Arithmetic and messages, against RFC 7677 and values that Python's `hashlib` and `hmac` computed.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::message::{ClientFinal, ClientFirst, ServerFirst, escape};
use super::*;
use crate::login::Accounts;
use crate::{Reason, Secret, ServerFault};

#[test]
fn credentials_are_those_of_another_implementation() {
    let bytes: Vec<u8> = (0..16).collect();
    for (hash, password, salt, iterations, stored_key, server_key) in [
        (
            ScramHash::Sha256,
            "pencil".to_owned(),
            &b"salt"[..],
            4_096,
            "u+iLs9qG4xpz8n4iBFJlze/fVOjP2jhqQIXx/NAiFSQ=",
            "elQh4wT48epeZpwXBxlihIdim+BEkjp3sUAFd/ICyyI=",
        ),
        (
            ScramHash::Sha512,
            "pencil".to_owned(),
            b"salt",
            4_096,
            "/0HobAjy5SWocoXto9Y01mm66KtsLls+Ca0AFKaR+rnrJlVwYv+XjuAR2bI+a4dDffNmz3zUyHR9+Sd9Bn/TMA==",
            "oghwiUlz2cdgskC3qVBg8eY1ErXyG4HxXs/plsFjtkjRr0Ey6qLmOz6JtGuxWSvu5fU2wuEAWVRSHPNyeBmWKQ==",
        ),
        (
            ScramHash::Sha256,
            "pässword,=\u{a0}".to_owned(),
            &bytes,
            8_192,
            "tHzYiK7m7+MbowQW+CMtmMrFf6CRaTu1+37OvY4LQg4=",
            "lzYPgTMTvIOrBnzltSc7tlfosrswyfSmAYCvlI0kQVE=",
        ),
        (
            ScramHash::Sha512,
            "x".repeat(200),
            b"1i8q",
            4_096,
            "qk/0nblVUhBqzcUDiM4Bv9Kq4/uxem583d3oj3nKpqlYmVJML6cMfIIUGzWgkn6Ms7UjHrQN1w82xJryvoBS7A==",
            "CmgtIUR6w90ra4Ca0BVW7XjQOVTDpUZEs0P9yDLxQxbzuqaLnXNtyTHlpEr8Z1II0gyt/exZOo8ZOxd224OzbQ==",
        ),
    ] {
        let password = Secret::from(password);
        let made = ScramCredential::from_password(hash, &password, salt.to_vec(), iterations).unwrap();
        assert_eq!(BASE64_STANDARD.encode(made.stored_key.expose()), stored_key);
        assert_eq!(BASE64_STANDARD.encode(made.server_key.expose()), server_key);
        let salted = hash.salt_password(&password, salt, iterations);
        let from_salted =
            ScramCredential::from_salted_password(hash, &salted, salt.to_vec(), iterations).unwrap();
        assert_eq!(from_salted, made);
        assert!(made.verify(hash, &password) && !made.verify(hash, &"other".into()));
    }
}

#[test]
fn iterations_outside_kafkas_bounds_are_refused() {
    for (iterations, want) in [
        (4_095, Err(InvalidIterations::TooFew)),
        (4_096, Ok(())),
        (16_384, Ok(())),
        (16_385, Err(InvalidIterations::TooMany)),
    ] {
        let made = ScramCredential::from_salted_password(
            ScramHash::Sha256,
            &"salted".into(),
            b"salt".to_vec(),
            iterations,
        );
        assert_eq!(made.map(|_| ()), want, "{iterations}");
    }
}

/// The user of RFC 7677: `user` with the password `pencil`.
struct Example;

const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";

impl Accounts for Example {
    fn password(&self, _: &str) -> Option<Secret> {
        None
    }

    fn scram(&self, user: &str, hash: ScramHash) -> Option<ScramCredential> {
        let salt = BASE64_STANDARD.decode(SALT).unwrap();
        (user == "user").then(|| ScramCredential::from_password(hash, &"pencil".into(), salt, 4_096).unwrap())
    }

    fn decoy_secret(&self) -> Secret {
        "of the cluster".into()
    }
}

#[test]
fn both_sides_speak_as_rfc_7677_does() {
    const CLIENT_FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    const SERVER_FIRST: &str =
        "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
    const CLIENT_FINAL: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                                p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
    const SERVER_FINAL: &str = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
    let hash = ScramHash::Sha256;
    let text = |token: Vec<u8>| String::from_utf8(token).unwrap();

    let nonce = "rOprNGfwEbeRWgbNEkqO".to_owned();
    let (client, token) = client::Exchange::begin(hash, "user", "pencil".into(), nonce, false);
    assert_eq!(text(token), CLIENT_FIRST);
    let (token, last) = client.prove(SERVER_FIRST.as_bytes()).unwrap();
    assert_eq!((text(token), text(last)), (CLIENT_FINAL.to_owned(), SERVER_FINAL.to_owned()));

    let nonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    let begin = || server::Exchange::begin(hash, CLIENT_FIRST.as_bytes(), nonce, &Example);
    let (server, token) = begin().map_err(|reason| reason.to_string()).unwrap();
    assert_eq!(text(token), SERVER_FIRST);
    let (user, token) = server.finish(CLIENT_FINAL.as_bytes()).unwrap();
    assert_eq!((user, text(token)), ("user".to_owned(), SERVER_FINAL.to_owned()));

    for (from, to, want) in [
        ("p=dHzb", "p=dHzc", Reason::WrongPassword),
        ("p=dHzb", "p=", Reason::Malformed),
        ("r=rOpr", "r=xOpr", Reason::OtherExchange),
        // The server's part alone was enough for Kafka before 3.9: CVE-2024-56128.
        ("r=rOprNGfwEbeRWgbNEkqO", "r=", Reason::OtherExchange),
        ("c=biws", "c=eSws", Reason::OtherExchange),
    ] {
        let token = CLIENT_FINAL.replace(from, to);
        let (server, _) = begin().map_err(|reason| reason.to_string()).unwrap();
        assert_eq!(server.finish(token.as_bytes()), Err(want), "{token}");
    }

    // franz-go names an authorization id in its first message only.
    for (id, want) in [("user", Ok("user".to_owned())), ("admin", Err(Reason::OtherAuthorizationId))] {
        let first = CLIENT_FIRST.replace("n,,", &format!("n,a={id},"));
        let begun = server::Exchange::begin(hash, first.as_bytes(), nonce, &Example);
        let finished = begun.and_then(|(server, _)| server.finish(CLIENT_FINAL.as_bytes()));
        assert_eq!(finished.map(|(user, _)| user), want);
    }
}

#[test]
fn a_client_stops_at_a_suspicious_server() {
    for (token, want) in [
        ("r=abcdef,s=c2FsdA==,i=4095", ServerFault::Iterations(4_095)),
        ("r=abcdef,s=c2FsdA==,i=4000000000", ServerFault::Iterations(4_000_000_000)),
        ("r=abc,s=c2FsdA==,i=4096", ServerFault::Nonce),
        ("r=xyz,s=c2FsdA==,i=4096", ServerFault::Nonce),
        ("e=unknown-user", ServerFault::Malformed),
    ] {
        let (client, _) =
            client::Exchange::begin(ScramHash::Sha256, "user", "pencil".into(), "abc".to_owned(), false);
        assert_eq!(client.prove(token.as_bytes()).unwrap_err(), want, "{token}");
    }
}

#[test]
fn first_messages_are_read_as_kafka_reads_them() {
    for (token, want) in [
        ("n,,n=user,r=abc", Some((None, "user"))),
        ("n,a=user,n=user,r=abc", Some((Some("user"), "user"))),
        ("n,,n=a=2Cb=3Dc,r=abc", Some((None, "a,b=c"))),
        ("n,,n=user,r=abc,tokenauth=true", Some((None, "user"))),
        ("n,,m=x,n=user,r=abc", Some((None, "user"))),
        ("y,,n=user,r=abc", None),
        ("p=tls-unique,,n=user,r=abc", None),
        ("n,,n=,r=abc", None),
        ("n,,n=user,r=", None),
        ("n,,n=us=2xer,r=abc", None),
        ("n,,n=user,r=abc,x", None),
        ("n,b=user,n=user,r=abc", None),
        ("n,,n=us\0er,r=abc", None),
        ("", None),
    ] {
        let first = ClientFirst::parse(token.as_bytes());
        let read = first.as_ref().map(|first| (first.authorization_id.as_deref(), first.user.as_str()));
        assert_eq!(read, want, "{token}");
    }
}

#[test]
fn an_extension_tells_tokens_from_users() {
    for (extensions, want) in [
        ("", false),
        (",tokenauth=true", true),
        (",other=x,tokenauth=TRUE", true),
        (",tokenauth=false", false),
        (",TokenAuth=true", false),
        (",x=tokenauth=true", false),
    ] {
        let token = format!("n,,n=user,r=abc{extensions}");
        assert_eq!(ClientFirst::parse(token.as_bytes()).map(|first| first.is_token), Some(want), "{token}");
    }
}

#[test]
fn random_text_is_a_number_of_130_bits_in_base_36() {
    let rising = std::array::from_fn(|at| at as u8 + 1);
    for (random, want) in
        [(rising, "f9war3lvskojybi3x7fo64j69"), ([255; 17], "1omfro7zwmumr3umxudzyj6scf"), ([0; 17], "0")]
    {
        assert_eq!(random_text(random), want);
    }
}

proptest::proptest! {
    #[test]
    fn messages_of_strangers_never_panic(token: Vec<u8>, text in "[nya=,rscip0-9+/]{0,40}") {
        for token in [&token[..], text.as_bytes()] {
            let _ = ClientFirst::parse(token);
            let _ = ServerFirst::parse(token);
            let _ = ClientFinal::parse(token);
        }
    }

    #[test]
    fn every_name_survives_a_message(name in "[^\0]{1,20}") {
        let token = format!("n,,n={},r=abc", escape(&name));
        proptest::prop_assert_eq!(ClientFirst::parse(token.as_bytes()).map(|first| first.user), Some(name));
    }
}
