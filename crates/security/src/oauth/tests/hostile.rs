//! Untrusted input.

use proptest::prelude::*;

use super::signer::Signer;
use super::{KeySet, check, claims};
use crate::{
    Accounts, ClientLogin, Login, Mechanism, Reason, ScramCredential, ScramHash, Secret, Step, TokenFault,
    TokenUser,
};

/// Accepts the tokens of one server.
struct Tokens(KeySet);

impl Accounts for Tokens {
    fn password(&self, _: &str) -> Option<Secret> {
        None
    }

    fn scram(&self, _: &str, _: ScramHash) -> Option<ScramCredential> {
        None
    }

    fn decoy_secret(&self) -> Secret {
        "secret".into()
    }

    fn token_user(&self, token: &str) -> Result<TokenUser, TokenFault> {
        check(&self.0, token)
    }
}

fn server() -> (Signer, Tokens) {
    let signer = Signer::ed25519();
    let keys = KeySet::parse(signer.key_set().as_bytes()).unwrap();
    (signer, Tokens(keys))
}

fn is_let_in(tokens: &Tokens, message: &[u8]) -> bool {
    let _ = tokens.0.lacks_key_of(message);
    let mut login = Login::new(Mechanism::OAuthBearer, [1; 17]);
    matches!(login.step(message, tokens), Step::Done { .. })
}

proptest! {
    #[test]
    fn a_changed_message_lets_nobody_else_in(at in any::<prop::sample::Index>(), byte in any::<u8>()) {
        let (signer, tokens) = server();
        let mut message = format!("n,a=jack,\u{1}auth=Bearer {}\u{1}\u{1}", signer.token(&claims(&[]))).into_bytes();
        prop_assert!(is_let_in(&tokens, &message));
        let token = 22..message.len() - 2;
        let at = token.start + at.index(token.len());
        prop_assume!(message[at] != byte);
        message[at] = byte;
        prop_assert!(!is_let_in(&tokens, &message));
    }

    #[test]
    fn words_of_strangers_are_refused(header in ".{0,60}", claims in any::<Vec<u8>>(), signature in "[A-Za-z0-9_.-]{0,90}") {
        let (signer, tokens) = server();
        let claims = String::from_utf8_lossy(&claims);
        let signed = signer.with_header(&header, &claims);
        let content = signed.rsplit_once('.').unwrap().0;
        for token in [&*header, &format!("{content}.{signature}")] {
            let message = format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}");
            prop_assert!(!is_let_in(&tokens, message.as_bytes()));
        }
    }

    #[test]
    fn any_document_is_a_key_set_or_an_error(document in any::<Vec<u8>>(), key in "\\PC{0,40}") {
        let _ = KeySet::parse(&document);
        for kind in ["RSA", "EC\",\"crv\":\"P-256", "OKP\",\"crv\":\"Ed25519"] {
            let _ = KeySet::parse(format!(r#"{{"keys":[{{"kty":"{kind}","n":{key:?},"e":"AQAB","x":{key:?},"y":"AA"}}]}}"#).as_bytes());
        }
    }
}

#[test]
fn a_client_learns_that_its_token_is_refused_and_ends_the_login_itself() {
    let (signer, tokens) = server();
    let (good, bad) = (signer.token(&claims(&[])), signer.token(&claims(&[("exp", "1")])));
    let begin = |token: String| {
        let (client, message) = ClientLogin::new(Mechanism::OAuthBearer, "", token.into(), [1; 17]);
        (client, message, Login::new(Mechanism::OAuthBearer, [1; 17]))
    };
    let (mut client, message, mut login) = begin(good);
    let Step::Done { principal, token, ends_ms, .. } = login.step(&message, &tokens) else {
        panic!("refused")
    };
    assert_eq!((principal.as_str(), ends_ms), ("User:jack", Some(1_800_000_600_000)));
    assert_eq!(client.step(&token), Ok(None));

    let (mut client, message, mut login) = begin(bad);
    let Step::Continue(answer) = login.step(&message, &tokens) else { panic!("no answer") };
    assert_eq!(answer, br#"{"status":"invalid_token"}"#);
    let message = client.step(&answer).unwrap().expect("an answer");
    let Step::Refused(refusal) = login.step(&message, &tokens) else { panic!("let in") };
    assert_eq!(refusal.message.as_bytes(), answer);
    assert_eq!(refusal.reason, Reason::Token(TokenFault::Expired));
    assert_eq!(login.user(), Some("jack"));
}
