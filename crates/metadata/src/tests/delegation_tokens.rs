//! The life of delegation tokens.

use milena_security::delegation_token::{credentials, digest};
use milena_security::{DelegationToken, Principal};

use super::*;
use crate::decide::delegation_tokens as tokens;

/// A token of `alice` that `bob` may renew. It is made at 1,000, expires at 2,000 and ends at 5,000.
pub(super) fn token(id: &str) -> DelegationToken {
    DelegationToken {
        id: id.into(),
        owner: Principal::user("alice"),
        requester: Principal::user("carol"),
        renewers: vec![Principal::user("bob")],
        issued_ms: 1_000,
        expires_ms: 2_000,
        ends_ms: 5_000,
        digest: digest(id.as_bytes()),
        credentials: credentials(&id.into(), [b"one".to_vec(), b"two".to_vec()]),
    }
}

#[test]
fn life_is_the_shorter_of_what_is_allowed_and_asked_for() {
    let config =
        config(&[("delegation.token.max.lifetime.ms", "5000"), ("delegation.token.expiry.time.ms", "1000")]);
    for (asked_ms, want) in [
        (-1, (1_100, 5_100)),
        (0, (1_100, 5_100)),
        (9_000, (1_100, 5_100)),
        (3_000, (1_100, 3_100)),
        (500, (600, 600)),
    ] {
        assert_eq!(tokens::lifetime(&config, asked_ms, 100), want, "{asked_ms}");
    }
    assert_eq!(tokens::lifetime(&config, -1, i64::MAX - 1), (i64::MAX, i64::MAX));
}

#[test]
fn owner_and_renewers_prolong_a_token_until_its_end() {
    let mut lab = Lab::of(1);
    lab.commit(tokens::create(&token("t")));
    let config = config(&[("delegation.token.expiry.time.ms", "1000")]);
    for (id, client, asked_ms, now_ms, want) in [
        ("other", "alice", -1, 1_500, Err(Refusal::DelegationTokenNotFound)),
        ("t", "carol", -1, 1_500, Err(Refusal::DelegationTokenOwnerMismatch)),
        // Any client may learn that a token has expired.
        ("t", "carol", -1, 2_001, Err(Refusal::DelegationTokenExpired)),
        ("t", "alice", -1, 2_000, Ok(3_000)),
        ("t", "bob", 9_000, 3_000, Ok(4_000)),
        ("t", "bob", 500, 3_000, Ok(3_500)),
        ("t", "alice", -1, 3_400, Ok(4_400)),
        ("t", "alice", -1, 4_300, Ok(5_000)),
        ("t", "alice", -1, 5_001, Err(Refusal::DelegationTokenExpired)),
    ] {
        let client = Principal::user(client);
        let decided = tokens::renew(lab.image(), &config, &digest(id.as_bytes()), &client, asked_ms, now_ms);
        let answer = decided.map(|decision| lab.commit(decision));
        assert_eq!(answer, want, "{id} {client} {asked_ms} at {now_ms}");
        if let Ok(expires_ms) = answer {
            assert_eq!(lab.image().delegation_token(id).unwrap().expires_ms, expires_ms);
        }
    }
}

#[test]
fn owner_and_renewers_let_a_token_expire_now_or_later() {
    let mut lab = Lab::of(1);
    lab.commit(tokens::create(&token("t")));
    for (client, period_ms, now_ms, want, is_left) in [
        ("carol", -1, 1_500, Err(Refusal::DelegationTokenOwnerMismatch), true),
        ("bob", 9_000, 1_500, Ok(5_000), true),
        ("alice", 100, 1_500, Ok(1_600), true),
        ("alice", 100, 1_601, Err(Refusal::DelegationTokenExpired), true),
        ("bob", -1, 1_601, Ok(1_601), false),
        ("bob", -1, 1_601, Err(Refusal::DelegationTokenNotFound), false),
    ] {
        let decided = tokens::expire(lab.image(), &digest(b"t"), &Principal::user(client), period_ms, now_ms);
        let answer = decided.map(|decision| lab.commit(decision));
        assert_eq!(answer, want, "{client} {period_ms} at {now_ms}");
        assert_eq!(lab.image().delegation_token("t").is_some(), is_left);
    }
}

#[test]
fn controller_removes_expired_tokens_alone() {
    let mut lab = Lab::of(1);
    for (id, expires_ms) in [("a", 2_000), ("b", 3_000), ("c", 1_999)] {
        lab.commit(tokens::create(&DelegationToken { expires_ms, ..token(id) }));
    }
    let decided = tokens::remove_expired(lab.image(), 2_000);
    let removed: Vec<_> = lab.commit(decided).iter().map(|it| it.id.clone()).collect();
    assert_eq!(removed, ["c"]);
    assert_eq!(lab.image().delegation_tokens().count(), 2);
    assert_eq!(tokens::remove_expired(lab.image(), 2_000).records, []);
}
