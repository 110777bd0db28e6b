//! JSON Web Tokens (RFC 7519) in their signed form: `header.claims.signature`.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value};

use super::algorithm::Algorithm;
use super::message::InitialMessage;
use super::quoted;
use super::{ClaimRules, KeySet, TokenFault};
use crate::Principal;

/// The claims that a token must have, besides a valid signature and lifetime.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenRules {
    /// Its audience must be one of these. If there are none, only tokens without an audience are accepted, as in
    /// Kafka 4.3.
    pub audiences: Vec<String>,
    /// Its issuer; none for any.
    pub issuer: Option<String>,
    /// Tolerated difference between the clocks here and at the issuer.
    pub clock_skew: Duration,
    /// Claim with the name of the user.
    pub subject_claim: String,
    /// Claim with the scopes. They give no permissions, but must be well formed.
    pub scope_claim: String,
}

/// The user that a token authenticates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenUser {
    pub name: String,
    /// When the token expires, in milliseconds since 1970.
    pub ends_ms: u64,
}

impl KeySet {
    /// The user that a token authenticates at the time `now`, in milliseconds since 1970.
    pub fn check(&self, token: &str, rules: &TokenRules, now: u64) -> Result<TokenUser, TokenFault> {
        self.check_allowing(token, rules, false, now)
    }

    /// As [`Self::check`]. With `any_audience`, rules that name no audience accept all.
    pub fn check_allowing(
        &self,
        token: &str,
        rules: &TokenRules,
        any_audience: bool,
        now: u64,
    ) -> Result<TokenUser, TokenFault> {
        let (user, ends_ms) = self.authenticate(token, (rules, &ClaimRules::default()), any_audience, now)?;
        Ok(TokenUser { name: user.name().to_owned(), ends_ms })
    }

    /// As [`Self::check_allowing`], with further rules. Returns the principal with its groups, and when the token
    /// expires.
    pub fn authenticate(
        &self,
        token: &str,
        (rules, further): (&TokenRules, &ClaimRules),
        any_audience: bool,
        now: u64,
    ) -> Result<(Principal, u64), TokenFault> {
        let token = Signed::read(token)?;
        let mut keys = self.candidates(token.key.as_deref()).peekable();
        if keys.peek().is_none() {
            return Err(TokenFault::UnknownKey(quoted(token.key.as_deref().unwrap_or_default())));
        }
        if !keys.any(|key| key.has_signed(token.algorithm, token.content, &token.signature)) {
            return Err(TokenFault::Signature);
        }
        let claims = Claims(object(token.claims)?);
        let ends_ms = claims.check(rules, any_audience, now)?;
        Ok((further.principal(&claims.0, &rules.subject_claim)?, ends_ms))
    }

    /// Whether the key that the token in a client's first message names is missing, so that a newer key set may help.
    pub fn lacks_key_of(&self, message: &[u8]) -> bool {
        let token = InitialMessage::read(message).and_then(|message| Signed::read(message.token).ok());
        token.is_some_and(|token| self.candidates(token.key.as_deref()).next().is_none())
    }
}

/// The user name in a token, not verified.
pub(crate) fn claimed_user(token: &str) -> Option<String> {
    let claims = object(token.split('.').nth(1)?).ok()?;
    Some(claims.get("sub")?.as_str()?.to_owned())
}

/// A token whose signature is not checked yet.
struct Signed<'a> {
    algorithm: Algorithm,
    key: Option<String>,
    claims: &'a str,
    /// What is signed: header and claims.
    content: &'a [u8],
    signature: Vec<u8>,
}

impl<'a> Signed<'a> {
    fn read(token: &'a str) -> Result<Self, TokenFault> {
        let (content, signature) = token.rsplit_once('.').ok_or(TokenFault::Malformed)?;
        let (header, claims) = content.split_once('.').ok_or(TokenFault::Malformed)?;
        let header = object(header)?;
        let algorithm = match header.get("alg").and_then(Value::as_str) {
            None => return Err(TokenFault::Malformed),
            Some(name) if name.eq_ignore_ascii_case("none") => return Err(TokenFault::Unsigned),
            Some(name) => Algorithm::named(name).ok_or_else(|| TokenFault::Algorithm(quoted(name)))?,
        };
        if header.contains_key("crit") {
            return Err(TokenFault::Critical);
        }
        let key = match header.get("kid") {
            None => None,
            Some(id) => Some(id.as_str().ok_or(TokenFault::Malformed)?.to_owned()),
        };
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| TokenFault::Malformed)?;
        Ok(Self { algorithm, key, claims, content: content.as_bytes(), signature })
    }
}

fn object(part: &str) -> Result<Map<String, Value>, TokenFault> {
    let json = URL_SAFE_NO_PAD.decode(part).map_err(|_| TokenFault::Malformed)?;
    serde_json::from_slice(&json).map_err(|_| TokenFault::Malformed)
}

/// The issuer's claims about the user.
struct Claims(Map<String, Value>);

impl Claims {
    /// Returns when the token expires.
    fn check(&self, rules: &TokenRules, any_audience: bool, now: u64) -> Result<u64, TokenFault> {
        let skew = u64::try_from(rules.clock_skew.as_millis()).unwrap_or(u64::MAX);
        let ends_ms = self.time("exp")?.ok_or_else(|| unusable("exp"))?;
        if ends_ms.saturating_add(skew) <= now {
            return Err(TokenFault::Expired);
        }
        if self.time("iat")?.is_none_or(|issued_ms| issued_ms > ends_ms) {
            return Err(unusable("iat"));
        }
        if self.time("nbf")?.is_some_and(|begins| begins > now.saturating_add(skew)) {
            return Err(TokenFault::NotYetValid);
        }
        if let Some(expected) = &rules.issuer {
            let found = self.0.get("iss").and_then(Value::as_str).unwrap_or_default();
            if found != expected {
                return Err(TokenFault::Issuer { found: quoted(found), expected: expected.clone() });
            }
        }
        let audiences = self.texts("aud")?;
        match (&rules.audiences[..], &audiences[..]) {
            ([], []) => {}
            ([], _) if any_audience => {}
            (_, []) => return Err(TokenFault::NoAudience),
            (expected, found) if found.iter().any(|it| expected.iter().any(|expected| expected == it)) => {}
            (_, found) => return Err(TokenFault::Audience(quoted(&found.join(",")))),
        }
        let scopes = match self.0.get(&rules.scope_claim) {
            Some(Value::String(_) | Value::Array(_)) => self.texts(&rules.scope_claim)?,
            _ => Vec::new(),
        };
        if scopes.iter().map(|it| it.trim()).collect::<BTreeSet<_>>().len() < scopes.len() {
            return Err(unusable(&rules.scope_claim));
        }
        Ok(ends_ms)
    }

    /// A time in milliseconds since 1970. Claims have seconds, perhaps with a fraction.
    fn time(&self, claim: &str) -> Result<Option<u64>, TokenFault> {
        let Some(value) = self.0.get(claim) else { return Ok(None) };
        let seconds = value.as_f64().filter(|seconds| *seconds >= 0.0);
        Ok(Some((seconds.ok_or_else(|| unusable(claim))? * 1000.0) as u64))
    }

    /// A claim that is one text or a list of them; empty if it is missing.
    fn texts(&self, claim: &str) -> Result<Vec<&str>, TokenFault> {
        let values = match self.0.get(claim) {
            None | Some(Value::Null) => return Ok(Vec::new()),
            Some(Value::Array(values)) => &values[..],
            Some(value) => std::slice::from_ref(value),
        };
        let text = |value: &'_ Value| value.as_str().is_some_and(|text| !text.trim().is_empty());
        if !values.iter().all(text) {
            return Err(unusable(claim));
        }
        Ok(values.iter().filter_map(Value::as_str).collect())
    }
}

pub(super) fn unusable(claim: &str) -> TokenFault {
    TokenFault::Claim(quoted(claim))
}
