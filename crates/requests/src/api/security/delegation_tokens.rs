//! CreateDelegationToken (38) and DescribeDelegationToken (41), versions 1 to 3, RenewDelegationToken (39) and
//! ExpireDelegationToken (40), versions 1 and 2: programs log in by a token in place of its owner's password (KIP-48).
//!
//! Codes and their order are Apache Kafka's. Without `delegation.token.secret.key` there are no tokens.

use std::sync::Arc;

use milena_cluster::Cluster;
use milena_metadata::decide::{Decision, delegation_tokens as tokens};
use milena_metadata::{Image, Refusal};
use milena_security::delegation_token::{credentials, digest, hmac};
use milena_security::{DelegationToken, Operation, Principal, ResourceType, Secret};
use milena_server_common::clock;
use milena_wire::create_delegation_token::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use milena_wire::describe_delegation_token::{
    DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, DescribedDelegationToken,
    DescribedDelegationTokenRenewer,
};
use milena_wire::expire_delegation_token::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};
use milena_wire::renew_delegation_token::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};
use milena_wire::{ErrorCode, Text};

use crate::api::context::{Caller, Context};

/// Longest wait until other brokers have applied a change. The requests have no time-out.
const TIMEOUT_MS: i32 = 30_000;

/// Creates a token for the client, or for another user if the client may.
pub(crate) async fn create(
    context: Context<Arc<Cluster>>,
    request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let client = &context.session.client.principal;
    let owner = owner(&request).unwrap_or_else(|| client.clone());
    let response = CreateDelegationTokenResponse {
        principal_type: owner.kind().into(),
        principal_name: owner.name().into(),
        token_requester_principal_type: client.kind().into(),
        token_requester_principal_name: client.name().into(),
        ..Default::default()
    };
    let refused = |code: ErrorCode| CreateDelegationTokenResponse {
        error_code: code.code(),
        issue_timestamp_ms: -1,
        expiry_timestamp_ms: -1,
        max_timestamp_ms: -1,
        ..response.clone()
    };
    // A delegation token has no groups, so it would not have the rights of this client.
    if !context.session.may_manage_tokens() || (owner == *client && client.groups().is_some()) {
        return refused(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let may_create = || context.may(Operation::CreateTokens, ResourceType::User, owner.as_str());
    if owner != *client && !may_create() {
        return refused(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    if request.renewers.iter().any(|renewer| &*renewer.principal_type != "User") {
        return refused(ErrorCode::InvalidPrincipalType);
    }
    let renewers = request.renewers.iter().map(|renewer| Principal::user(&renewer.principal_name)).collect();
    let settings = context.parts.settings().clone();
    let Some(secret) = settings.delegation_token_secret_key().map(Secret::from) else {
        return CreateDelegationTokenResponse {
            error_code: ErrorCode::DelegationTokenAuthDisabled.code(),
            ..response
        };
    };
    let (id, now_ms) = (milena_random::uuid().to_string(), clock::unix_ms());
    let (expires_ms, ends_ms) = tokens::lifetime(&settings, request.max_lifetime_ms, now_ms);
    let hmac = hmac(&secret, &id);
    let password = hmac.clone();
    let salts = [milena_random::bytes::<16>().to_vec(), milena_random::bytes::<16>().to_vec()];
    let credentials = milena_host::thread::spawn_blocking(move || credentials(&password, salts));
    // A password of the owner's name says nothing about the groups of a provider's user.
    let may_have_groups = context.session.is_of_provider;
    let token = DelegationToken {
        id,
        owner: owner.clone(),
        requester: if may_have_groups { client.clone().in_unknown_groups() } else { client.clone() },
        renewers,
        issued_ms: now_ms,
        expires_ms,
        ends_ms,
        digest: digest(hmac.expose()),
        credentials: credentials.await.expect("hashing does not panic"),
    };
    match context.parts.change(TIMEOUT_MS, |_| Ok(tokens::create(&token))).await {
        Ok(()) => CreateDelegationTokenResponse {
            issue_timestamp_ms: now_ms,
            expiry_timestamp_ms: expires_ms,
            max_timestamp_ms: ends_ms,
            token_id: token.id.into(),
            hmac: hmac.expose().to_vec().into(),
            ..response
        },
        Err(error) => CreateDelegationTokenResponse { error_code: error.code.code(), ..response },
    }
}

/// The user for whom the client asks, if it does not ask for itself.
fn owner(request: &CreateDelegationTokenRequest) -> Option<Principal> {
    let name = request.owner_principal_name.as_deref().filter(|name| !name.is_empty())?;
    let kind = request.owner_principal_type.as_deref().unwrap_or("User");
    format!("{kind}:{name}").parse().ok()
}

pub(crate) async fn renew(
    context: Context<Arc<Cluster>>,
    request: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    let (now_ms, settings) = (clock::unix_ms(), context.parts.settings().clone());
    let renew = |image: &Image, digest: &[u8], client: &Principal| {
        tokens::renew(image, &settings, digest, client, request.renew_period_ms, now_ms)
    };
    let (error_code, expiry_timestamp_ms) = change(&context, &request.hmac, renew).await;
    RenewDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() }
}

pub(crate) async fn expire(
    context: Context<Arc<Cluster>>,
    request: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let now_ms = clock::unix_ms();
    let expire = |image: &Image, digest: &[u8], client: &Principal| {
        tokens::expire(image, digest, client, request.expiry_time_period_ms, now_ms)
    };
    let (error_code, expiry_timestamp_ms) = change(&context, &request.hmac, expire).await;
    ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() }
}

/// Changes the token with this HMAC. Returns the error code, and when the token expires.
async fn change(
    context: &Context<Arc<Cluster>>,
    hmac: &[u8],
    decide: impl Fn(&Image, &[u8], &Principal) -> Result<Decision<i64>, Refusal>,
) -> (i16, i64) {
    if !context.session.may_manage_tokens() {
        return (ErrorCode::DelegationTokenRequestNotAllowed.code(), -1);
    }
    if context.parts.settings().delegation_token_secret_key().is_none() {
        return (ErrorCode::DelegationTokenAuthDisabled.code(), 0);
    }
    let (digest, client) = (digest(hmac), &context.session.client.principal);
    match context.parts.change(TIMEOUT_MS, |image| decide(image, &digest, client)).await {
        Ok(expires_ms) => (ErrorCode::None.code(), expires_ms),
        Err(error) => (error.code.code(), 0),
    }
}

/// Lists the tokens that the client owns, may renew or may describe.
pub(crate) fn describe(
    context: Context<Arc<Cluster>>,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let refused =
        |code: ErrorCode| DescribeDelegationTokenResponse { error_code: code.code(), ..Default::default() };
    if !context.session.may_manage_tokens() {
        return refused(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let settings = context.parts.settings().clone();
    let Some(secret) = settings.delegation_token_secret_key().map(Secret::from) else {
        return refused(ErrorCode::DelegationTokenAuthDisabled);
    };
    let owners: Option<Vec<Principal>> = request.owners.map(|owners| {
        let principals = owners.iter().map(|it| format!("{}:{}", it.principal_type, it.principal_name));
        principals.filter_map(|it| it.parse().ok()).collect()
    });
    let is_asked = |token: &DelegationToken| {
        owners.as_ref().is_none_or(|owners| owners.iter().any(|owner| token.concerns(owner)))
    };
    let image = context.parts.view.image();
    let tokens = image.delegation_tokens().filter(|token| is_asked(token) && may_describe(&context, token));
    DescribeDelegationTokenResponse {
        tokens: tokens.map(|token| described(token, &hmac(&secret, &token.id))).collect(),
        ..Default::default()
    }
}

fn may_describe(caller: &Caller, token: &DelegationToken) -> bool {
    token.concerns(&caller.session.client.principal)
        || caller.may(Operation::Describe, ResourceType::DelegationToken, &token.id)
        || caller.may(Operation::DescribeTokens, ResourceType::User, token.owner.as_str())
}

fn described(token: &DelegationToken, hmac: &Secret) -> DescribedDelegationToken {
    let parts =
        |principal: &Principal| -> (Text, Text) { (principal.kind().into(), principal.name().into()) };
    let (principal_type, principal_name) = parts(&token.owner);
    let (token_requester_principal_type, token_requester_principal_name) = parts(&token.requester);
    let renewers = token.renewers.iter().map(|renewer| {
        let (principal_type, principal_name) = parts(renewer);
        DescribedDelegationTokenRenewer { principal_type, principal_name }
    });
    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp: token.issued_ms,
        expiry_timestamp: token.expires_ms,
        max_timestamp: token.ends_ms,
        token_id: token.id.as_str().into(),
        hmac: hmac.expose().to_vec().into(),
        renewers: renewers.collect(),
    }
}
