//! Delegation tokens: logins without the owner's password.

use milena_client::{Client, Error, Target};
use milena_security::Principal;
use milena_wire::create_delegation_token::{CreatableRenewer, CreateDelegationTokenRequest};
use milena_wire::describe_delegation_token::{DescribeDelegationTokenOwner, DescribeDelegationTokenRequest};
use milena_wire::expire_delegation_token::ExpireDelegationTokenRequest;
use milena_wire::renew_delegation_token::RenewDelegationTokenRequest;

use super::check;

/// A token. Times are in milliseconds since 1970.
#[derive(Debug, Clone)]
pub struct Token {
    pub id: String,
    /// The password for a login by it, before it is written in base64.
    pub hmac: Vec<u8>,
    /// The principal that the token's holder acts as.
    pub owner: Principal,
    /// The principal that requested it.
    pub requester: Principal,
    /// The principals other than the owner that may renew it.
    pub renewers: Vec<Principal>,
    /// When it was made.
    pub issued_ms: i64,
    /// When it expires, unless it is renewed.
    pub expires_ms: i64,
    /// Until when it can be renewed.
    pub ends_ms: i64,
}

/// Creates a token for `owner`, or for the client itself. A lifetime of -1 is the longest that the broker allows.
pub async fn create(
    client: &Client,
    owner: Option<&Principal>,
    renewers: Vec<Principal>,
    max_lifetime_ms: i64,
) -> Result<Token, Error> {
    let request = CreateDelegationTokenRequest {
        owner_principal_type: owner.map(|owner| owner.kind().into()),
        owner_principal_name: owner.map(|owner| owner.name().into()),
        renewers: renewers
            .iter()
            .map(|it| CreatableRenewer { principal_type: it.kind().into(), principal_name: it.name().into() })
            .collect(),
        max_lifetime_ms,
    };
    let answer = client.send_to(Target::Controller, request).await?;
    check(|| "create a delegation token".to_owned(), answer.error_code, None)?;
    Ok(Token {
        id: answer.token_id.to_string(),
        hmac: answer.hmac.to_vec(),
        owner: principal(&answer.principal_type, &answer.principal_name),
        requester: principal(&answer.token_requester_principal_type, &answer.token_requester_principal_name),
        renewers,
        issued_ms: answer.issue_timestamp_ms,
        expires_ms: answer.expiry_timestamp_ms,
        ends_ms: answer.max_timestamp_ms,
    })
}

/// Renews a token. Returns when it expires. A period of -1 is the longest that the broker allows.
pub async fn renew(client: &Client, hmac: Vec<u8>, renew_period_ms: i64) -> Result<i64, Error> {
    let request = RenewDelegationTokenRequest { hmac: hmac.into(), renew_period_ms };
    let answer = client.send_to(Target::Controller, request).await?;
    check(|| "renew a delegation token".to_owned(), answer.error_code, None)?;
    Ok(answer.expiry_timestamp_ms)
}

/// Lets a token expire after a period, or at once if that is negative. Returns when it expires.
pub async fn expire(client: &Client, hmac: Vec<u8>, expiry_time_period_ms: i64) -> Result<i64, Error> {
    let request = ExpireDelegationTokenRequest { hmac: hmac.into(), expiry_time_period_ms };
    let answer = client.send_to(Target::Controller, request).await?;
    check(|| "end a delegation token".to_owned(), answer.error_code, None)?;
    Ok(answer.expiry_timestamp_ms)
}

/// The tokens of these owners and renewers, or all that the client may see.
pub async fn describe(client: &Client, owners: &[Principal]) -> Result<Vec<Token>, Error> {
    let owner = |it: &Principal| DescribeDelegationTokenOwner {
        principal_type: it.kind().into(),
        principal_name: it.name().into(),
    };
    let owners = (!owners.is_empty()).then(|| owners.iter().map(owner).collect());
    let answer = client.send_to(Target::Any, DescribeDelegationTokenRequest { owners }).await?;
    check(|| "list delegation tokens".to_owned(), answer.error_code, None)?;
    let tokens = answer.tokens.iter().map(|it| Token {
        id: it.token_id.to_string(),
        hmac: it.hmac.to_vec(),
        owner: principal(&it.principal_type, &it.principal_name),
        requester: principal(&it.token_requester_principal_type, &it.token_requester_principal_name),
        renewers: it.renewers.iter().map(|it| principal(&it.principal_type, &it.principal_name)).collect(),
        issued_ms: it.issue_timestamp,
        expires_ms: it.expiry_timestamp,
        ends_ms: it.max_timestamp,
    });
    Ok(tokens.collect())
}

fn principal(kind: &str, name: &str) -> Principal {
    format!("{kind}:{name}").parse().expect("there is a colon")
}
