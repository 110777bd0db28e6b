//! Whole logins: our client against our server, and clients that must not get in.

use std::sync::Arc;

use proptest::prelude::*;

use crate::{
    Accounts, ClientLogin, DelegationToken, Login, Mechanism, Principal, Reason, ScramCredential, ScramHash,
    Secret, ServerFault, Step, delegation_token,
};

/// `alice` is in the JAAS text, `bob` has a password for SCRAM-SHA-256.
struct Users {
    encrypted: bool,
}

const PLAIN: Users = Users { encrypted: false };
const ENCRYPTED: Users = Users { encrypted: true };

impl Accounts for Users {
    fn password(&self, user: &str) -> Option<Secret> {
        (user == "alice").then(|| "wonderland".into())
    }

    fn scram(&self, user: &str, hash: ScramHash) -> Option<ScramCredential> {
        (user == "bob" && hash == ScramHash::Sha256).then(|| {
            ScramCredential::from_password(hash, &"builder".into(), b"salt".to_vec(), 4_096).unwrap()
        })
    }

    fn delegation_token(&self, id: &str) -> Result<Arc<DelegationToken>, Reason> {
        match id {
            "token" => Ok(Arc::new(token())),
            _ => Err(Reason::UnknownDelegationToken),
        }
    }

    fn plain_for_scram_users(&self) -> bool {
        self.encrypted
    }

    fn decoy_secret(&self) -> Secret {
        "of the cluster".into()
    }
}

/// The delegation token of `alice`, whose HMAC is `hmac`.
fn token() -> DelegationToken {
    let hmac = Secret::from("hmac");
    DelegationToken {
        id: "token".to_owned(),
        owner: Principal::user("alice"),
        requester: Principal::user("bob"),
        renewers: Vec::new(),
        issued_ms: 1,
        expires_ms: 2,
        ends_ms: 3,
        digest: delegation_token::digest(hmac.expose()),
        credentials: delegation_token::credentials(&hmac, [b"one".to_vec(), b"two".to_vec()]),
    }
}

/// Drives a login to its end, as connections do.
fn log_in(
    users: &Users,
    mechanism: Mechanism,
    user: &str,
    password: &str,
) -> Result<Principal, (Reason, String)> {
    let mut server = Login::new(mechanism, [2; 17]);
    let (mut client, mut token) = ClientLogin::new(mechanism, user, password.into(), [1; 17]);
    loop {
        match server.step(&token, users) {
            Step::Continue(answer) => token = client.step(&answer).unwrap().unwrap(),
            Step::Done { principal, token, .. } => {
                assert_eq!(client.step(&token), Ok(None));
                return Ok(principal);
            }
            Step::Refused(refusal) => return Err((refusal.reason, refusal.message)),
        }
    }
}

#[test]
fn holder_of_a_delegation_token_logs_in_as_its_owner() {
    for hash in ScramHash::ALL {
        // In base64, "hmac" is "aG1hYw==".
        for (id, hmac, want) in [
            ("token", "aG1hYw==", Ok((Principal::user("alice"), Some(2), Some("token".to_owned())))),
            ("token", "hmac", Err(Reason::WrongPassword)),
            ("other", "aG1hYw==", Err(Reason::UnknownDelegationToken)),
            // A user's password is not accepted as a delegation token.
            ("bob", "builder", Err(Reason::UnknownDelegationToken)),
        ] {
            let mut server = Login::new(Mechanism::Scram(hash), [2; 17]);
            let (mut client, mut message) = ClientLogin::by_delegation_token(hash, id, hmac.into(), [1; 17]);
            let end = loop {
                match server.step(&message, &PLAIN) {
                    Step::Continue(answer) => message = client.step(&answer).unwrap().unwrap(),
                    Step::Done { principal, token, ends_ms, delegation_token } => {
                        assert_eq!(client.step(&token), Ok(None));
                        break Ok((principal, ends_ms, delegation_token));
                    }
                    Step::Refused(refusal) => break Err(refusal.reason),
                }
            };
            assert_eq!(end, want, "{id} {hmac}");
        }
        // Without the extension, the id is no user.
        let end = log_in(&PLAIN, Mechanism::Scram(hash), "token", "aG1hYw==");
        assert_eq!(end.unwrap_err().0, Reason::UnknownUser);
    }
}

#[test]
fn users_log_in_by_the_mechanisms_that_know_them() {
    let plain = Mechanism::Plain;
    let [sha256, sha512] = ScramHash::ALL.map(Mechanism::Scram);
    for (users, mechanism, user, password, want) in [
        (&PLAIN, plain, "alice", "wonderland", None),
        (&PLAIN, plain, "alice", "wonderlanD", Some(Reason::WrongPassword)),
        (&PLAIN, plain, "alice", "", Some(Reason::NoPassword)),
        (&PLAIN, plain, "carol", "of the cluster", Some(Reason::UnknownUser)),
        (&PLAIN, plain, "bob", "builder", Some(Reason::UnknownUser)),
        (&ENCRYPTED, plain, "bob", "builder", None),
        (&ENCRYPTED, plain, "bob", "wonderland", Some(Reason::WrongPassword)),
        (&ENCRYPTED, plain, "alice", "wonderland", None),
        (&ENCRYPTED, plain, "carol", "builder", Some(Reason::UnknownUser)),
        (&PLAIN, sha256, "bob", "builder", None),
        (&PLAIN, sha256, "bob", "wonderland", Some(Reason::WrongPassword)),
        (&PLAIN, sha256, "carol", "builder", Some(Reason::UnknownUser)),
        (&PLAIN, sha512, "bob", "builder", Some(Reason::OnlyMechanism(ScramHash::Sha256))),
    ] {
        let end = log_in(users, mechanism, user, password);
        let want = want.map_or(Ok(Principal::user(user)), Err);
        assert_eq!(end.map_err(|(reason, _)| reason), want, "{mechanism} {user} {password}");
    }
}

#[test]
fn a_refusal_does_not_reveal_which_users_exist() {
    let message = |mechanism, user| log_in(&PLAIN, mechanism, user, "wrong").unwrap_err().1;
    for (mechanism, known, want) in [
        (Mechanism::Plain, "alice", "Authentication failed: Invalid username or password"),
        (
            Mechanism::Scram(ScramHash::Sha256),
            "bob",
            "Authentication failed during authentication due to invalid credentials with SASL mechanism \
             SCRAM-SHA-256",
        ),
    ] {
        assert_eq!(message(mechanism, known), want);
        assert_eq!(message(mechanism, "carol"), want);
    }
}

#[test]
fn an_unknown_user_always_has_the_same_salt() {
    let answer = |user: &str, random| {
        let mut login = Login::new(Mechanism::Scram(ScramHash::Sha256), random);
        let token = format!("n,,n={user},r=abc");
        let Step::Continue(answer) = login.step(token.as_bytes(), &PLAIN) else { panic!("refused {user}") };
        String::from_utf8(answer).unwrap().split_once(",s=").unwrap().1.to_owned()
    };
    assert_eq!(answer("carol", [1; 17]), answer("carol", [2; 17]));
    assert_ne!(answer("carol", [1; 17]), answer("dave", [1; 17]));
    assert!(answer("carol", [1; 17]).ends_with(",i=8192"));
}

#[test]
fn salts_do_not_show_whether_a_user_exists() {
    let has_one_salt = |user: u8| {
        let [one, other] = ScramHash::ALL
            .map(|hash| ScramCredential::decoy(hash, &"secret".into(), &user.to_string(), 4096).salt);
        one == other
    };
    assert!((0..20).any(has_one_salt) && !(0..20).all(has_one_salt));
}

#[test]
fn a_client_cannot_act_as_another_user() {
    const OTHER: &str =
        "Authentication failed: Client requested an authorization id that is different from username";
    for (mechanism, token, want) in [
        (Mechanism::Plain, "alice\0alice\0wonderland", None),
        (Mechanism::Plain, "admin\0alice\0wonderland", Some(OTHER)),
        (
            Mechanism::Plain,
            "\0alice\0wonder\0land",
            Some("Invalid SASL/PLAIN response: expected 3 tokens, got 4"),
        ),
        (Mechanism::Plain, "alice", Some("Invalid SASL/PLAIN response: expected 3 tokens, got 1")),
        (Mechanism::Plain, "\0\0wonderland", Some("Authentication failed: username not specified")),
        (Mechanism::Scram(ScramHash::Sha256), "n,a=admin,n=bob,r=abc", Some(OTHER)),
    ] {
        let message = match Login::new(mechanism, [1; 17]).step(token.as_bytes(), &PLAIN) {
            Step::Refused(refusal) => Some(refusal.message),
            _ => None,
        };
        assert_eq!(message.as_deref(), want, "{token:?}");
    }
}

#[test]
fn a_login_that_is_over_stays_over() {
    let mut login = Login::new(Mechanism::Plain, [1; 17]);
    assert!(matches!(login.step(b"\0alice\0wrong", &PLAIN), Step::Refused(_)));
    let Step::Refused(refusal) = login.step(b"\0alice\0wonderland", &PLAIN) else { panic!("let in") };
    assert_eq!(refusal.reason, Reason::Over);
}

#[test]
fn a_client_notices_a_server_that_does_not_know_the_password() {
    let mechanism = Mechanism::Scram(ScramHash::Sha256);
    let (mut client, token) = ClientLogin::new(mechanism, "bob", "builder".into(), [1; 17]);
    let mut server = Login::new(mechanism, [2; 17]);
    let Step::Continue(answer) = server.step(&token, &PLAIN) else { panic!("refused") };
    client.step(&answer).unwrap();
    assert_eq!(client.step(b"v=AAAA"), Err(ServerFault::Proof));
}

proptest! {
    #[test]
    fn tokens_of_strangers_let_nobody_in(tokens in prop::collection::vec(any::<Vec<u8>>(), 1..3)) {
        for mechanism in Mechanism::ALL {
            let mut login = Login::new(mechanism, [1; 17]);
            for token in &tokens {
                let let_in = matches!(login.step(token, &PLAIN), Step::Done { .. });
                prop_assert!(!let_in);
            }
        }
    }
}
