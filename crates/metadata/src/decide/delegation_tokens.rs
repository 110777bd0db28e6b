//! Changes of delegation tokens (KIP-48). Times are in milliseconds since 1970.

use std::sync::Arc;

use milena_config::BrokerConfig;
use milena_security::{DelegationToken, Principal};

use super::Decision;
use crate::records::{DelegationTokenRemoved, DelegationTokenSet};
use crate::{Image, Refusal};

/// When a new token expires, and until when it can be renewed. The client may ask for a shorter life than the settings
/// allow.
pub fn lifetime(config: &BrokerConfig, asked_ms: i64, now_ms: i64) -> (i64, i64) {
    let ends_ms = now_ms.saturating_add(shorter(config.delegation_token_max_lifetime_ms(), asked_ms));
    (now_ms.saturating_add(config.delegation_token_expiry_time_ms()).min(ends_ms), ends_ms)
}

/// Adds a token.
pub fn create(token: &DelegationToken) -> Decision<()> {
    Decision { records: vec![DelegationTokenSet(token.clone()).into()], answer: () }
}

/// Renews the token with this digest for the time that the client asks for or that the settings allow. Returns the
/// expiry time.
pub fn renew(
    image: &Image,
    config: &BrokerConfig,
    digest: &[u8],
    client: &Principal,
    asked_ms: i64,
    now_ms: i64,
) -> Result<Decision<i64>, Refusal> {
    let token = find(image, digest)?;
    if token.has_expired(now_ms) {
        return Err(Refusal::DelegationTokenExpired);
    }
    check_renewer(token, client)?;
    Ok(prolong(token, shorter(config.delegation_token_expiry_time_ms(), asked_ms), now_ms))
}

/// Lets the token with this digest expire after `period_ms`, or at once if that is negative. Returns the expiry time.
pub fn expire(
    image: &Image,
    digest: &[u8],
    client: &Principal,
    period_ms: i64,
    now_ms: i64,
) -> Result<Decision<i64>, Refusal> {
    let token = find(image, digest)?;
    check_renewer(token, client)?;
    if period_ms < 0 {
        let removed = DelegationTokenRemoved { id: token.id.clone() };
        return Ok(Decision { records: vec![removed.into()], answer: now_ms });
    }
    if token.has_expired(now_ms) {
        return Err(Refusal::DelegationTokenExpired);
    }
    Ok(prolong(token, period_ms, now_ms))
}

/// Removes the expired tokens and returns them.
pub fn remove_expired(image: &Image, now_ms: i64) -> Decision<Vec<Arc<DelegationToken>>> {
    let expired: Vec<_> = image.delegation_tokens().filter(|it| it.has_expired(now_ms)).cloned().collect();
    let records = expired.iter().map(|it| DelegationTokenRemoved { id: it.id.clone() }.into()).collect();
    Decision { records, answer: expired }
}

fn find<'a>(image: &'a Image, digest: &[u8]) -> Result<&'a Arc<DelegationToken>, Refusal> {
    image.delegation_tokens().find(|token| token.digest == digest).ok_or(Refusal::DelegationTokenNotFound)
}

fn check_renewer(token: &DelegationToken, client: &Principal) -> Result<(), Refusal> {
    match token.is_of(client) {
        true => Ok(()),
        false => Err(Refusal::DelegationTokenOwnerMismatch),
    }
}

fn prolong(token: &DelegationToken, period_ms: i64, now_ms: i64) -> Decision<i64> {
    let expires_ms = now_ms.saturating_add(period_ms).min(token.ends_ms);
    let token = DelegationToken { expires_ms, ..token.clone() };
    Decision { records: vec![DelegationTokenSet(token).into()], answer: expires_ms }
}

/// The shorter of the maximum and the time that the client asks for. 0 and -1 mean the maximum.
fn shorter(most_ms: i64, asked_ms: i64) -> i64 {
    if asked_ms > 0 { asked_ms.min(most_ms) } else { most_ms }
}
